//! The help and the shell completion. The top-level help lists the commands in groups; clap itself has only one heading
//! for all commands.

use clap::{Command, CommandFactory as _};
use clap_complete::Shell;

use crate::{Cli, Failure, output};

/// Headings and their commands, in the order of the help. Running the service comes first.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "Run the service",
        &["dev", "init", "plan", "status", "mailbox", "list", "domain", "queue", "backup", "restore"],
    ),
    (
        "Monitor and troubleshoot",
        &["diagnose", "deliverability", "trace", "probe", "drill", "report", "check", "support-bundle"],
    ),
    (
        "Maintain the cluster and its copies",
        &["node", "partition", "verify", "standby", "volume", "search-index"],
    ),
    ("Filter and review mail", &["policy", "quarantine", "search", "recall"]),
    ("Move users and data", &["migration", "directory", "removal", "collection"]),
    ("Support desk", &["ticket", "incident", "approval", "audit"]),
    ("Set up your shell", &["completion"]),
];

/// Replaces the list of commands in the help of `program` with the grouped one, and gives the global options a
/// heading of their own in the help of each command.
pub(super) fn grouped(program: Command) -> Command {
    let header = *program.get_styles().get_header();
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n\
         {{before-help}}{header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    let listing = listing(&program);
    program
        .mut_args(
            |option| if option.is_global_set() { option.help_heading("Global options") } else { option },
        )
        .help_template(template)
        .before_help(listing)
        .after_help("Run `quorumail help COMMAND` for the subcommands and options of a command.")
}

pub(super) fn print_completion(shell: Shell) -> Result<(), Failure> {
    // Not straight to standard output: the generator panics if the reader goes away.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "quorumail", &mut script);
    output::line(String::from_utf8_lossy(&script).trim_end())
}

fn listing(program: &Command) -> String {
    let (header, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());
    let width = program.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut text = String::new();
    for (heading, names) in GROUPS {
        text.push_str(&format!("{header}{heading}:{header:#}\n"));
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            text.push_str(&format!("  {literal}{:width$}{literal:#}  {about}\n", command.get_name()));
        }
        text.push('\n');
    }
    text.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The help that a command line prints, and its exit status.
    fn help(line: &str) -> (String, i32) {
        let error = grouped(Cli::command()).try_get_matches_from(line.split(' ')).unwrap_err();
        (error.to_string(), error.exit_code())
    }

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let program = Cli::command();
        let mut visible: Vec<&str> = program
            .get_subcommands()
            .filter(|command| !command.is_hide_set())
            .map(Command::get_name)
            .collect();
        let mut listed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible);
    }

    #[test]
    fn every_way_to_ask_for_help_lists_the_same_groups_with_the_main_job_first() {
        let mut listings = Vec::new();
        for (line, status) in
            [("quorumail --help", 0), ("quorumail -h", 0), ("quorumail help", 0), ("quorumail", 2)]
        {
            let (text, code) = help(line);
            assert_eq!(code, status, "{line}");
            let (commands, options) = text.split_once("\n\nOptions:\n").unwrap();
            assert!(commands.contains("\n\nRun the service:\n  dev "), "{text}");
            assert!(commands.contains("Inspect and manage the mail queues"), "{text}");
            assert!(options.contains("--namespace") && options.contains("--version"), "{text}");
            listings.push(commands.to_owned());
        }
        listings.dedup();
        assert_eq!(listings.len(), 1, "{listings:#?}");
    }

    #[test]
    fn the_own_options_of_a_command_come_before_the_global_ones() {
        for (line, option) in [("quorumail trace -h", "--limit"), ("quorumail backup now --help", "--repack")]
        {
            let (text, _) = help(line);
            let (own, global) = text.split_once("\nGlobal options:\n").unwrap();
            assert!(own.contains(option) && !global.contains(option), "{text}");
            for shared in ["--namespace", "--output"] {
                assert!(global.contains(shared) && !own.contains(shared), "{text}");
            }
        }
    }

    #[test]
    fn the_help_of_mailbox_shows_list() {
        let (text, _) = help("quorumail mailbox --help");
        let usage = text.lines().find(|line| line.starts_with("  usage ")).unwrap();
        assert!(usage.contains("list]"), "{text}");
        assert!(!text.contains("Run the service"), "{text}");
    }
}
