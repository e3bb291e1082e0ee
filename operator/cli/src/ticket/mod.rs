//! `quorumail ticket`.

mod import;
mod view;

use std::{fs, io::Write as _, path::PathBuf};

use clap::{ArgGroup, Args, Subcommand};
use quorumail_desk::{
    Desk, DeskError, outbox,
    tickets::{
        self, Action, Change, Channel, Closing, Field, File, Filter, NewTicket, Priority, States, Submission,
        Ticket,
    },
};

use crate::{
    Failure, actor,
    connect::Target,
    output::{self, Format},
};

/// Tickets or history entries in one read.
const PAGE: u32 = 100;

#[derive(Debug, Subcommand)]
pub(super) enum TicketCommand {
    /// List tickets, the next one due first.
    List(ListArgs),
    /// Show a ticket with its history.
    Show {
        /// Ticket number.
        number: u64,
    },
    /// Open a ticket, for example after a call.
    Open(OpenArgs),
    /// Mail a reply to the requester.
    Reply {
        #[command(flatten)]
        step: Step,
        /// File to attach; may be repeated.
        #[arg(long, value_name = "FILE")]
        attach: Vec<PathBuf>,
    },
    /// Add an internal note, or record time spent.
    Note {
        #[command(flatten)]
        step: Step,
        /// File to attach; may be repeated.
        #[arg(long, value_name = "FILE")]
        attach: Vec<PathBuf>,
        /// The requester was answered in person, which counts as the first response.
        #[arg(long)]
        answered: bool,
    },
    /// Ask the requester to accept work that the agreed support does not cover.
    Offer(Step),
    /// Change the owner, state, priority, category, tier, subject or requester.
    Set(SetArgs),
    /// Close a ticket, and ask the requester for a rating.
    Close {
        #[command(flatten)]
        step: Step,
        /// Send no mail.
        #[arg(long)]
        silent: bool,
        /// Spam or a duplicate: send no mail, and leave it out of reports.
        #[arg(long, conflicts_with = "silent")]
        dismiss: bool,
    },
    /// Reopen a closed ticket.
    Reopen(Step),
    /// Save an attachment or an original message.
    Download {
        /// Ticket number.
        number: u64,
        /// History entry, as shown by `show`.
        entry: u32,
        /// Attachment, as shown by `show` [default: the whole message].
        attachment: Option<usize>,
        /// The new file to write.
        #[arg(long, value_name = "FILE")]
        save: PathBuf,
    },
    /// Import tickets from another system, without mailing their requesters.
    Import {
        /// One JSON object per line; `-` reads standard input.
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// active, new, open, waiting, closed or all.
    #[arg(long, default_value = "active")]
    state: States,
    /// Only tickets of this owner; `none` for unassigned ones.
    #[arg(long, value_name = "ADDRESS")]
    owner: Option<String>,
    /// Only tickets in this category.
    #[arg(long)]
    category: Option<String>,
    /// low, normal, high or urgent.
    #[arg(long)]
    priority: Option<Priority>,
    /// Whole words of the subject, or of the requester's name or address.
    #[arg(long, value_name = "WORDS")]
    search: Option<String>,
    /// Maximum number of tickets.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    limit: u32,
}

#[derive(Debug, Args)]
pub(super) struct OpenArgs {
    /// One line.
    #[arg(long)]
    subject: String,
    /// The request; `-` reads standard input.
    #[arg(short = 'm', long)]
    text: String,
    /// Where replies go.
    #[arg(long, value_name = "ADDRESS")]
    requester: Option<String>,
    /// The requester's name.
    #[arg(long)]
    name: Option<String>,
    /// An Agent or Admin of the desk.
    #[arg(long, value_name = "ADDRESS")]
    owner: Option<String>,
    /// One of the desk's categories.
    #[arg(long)]
    category: Option<String>,
    /// low, normal, high or urgent.
    #[arg(long, default_value = "normal")]
    priority: Priority,
    /// The requester was answered in a call, which counts as the first response.
    #[arg(long)]
    answered: bool,
    /// Time spent.
    #[arg(long, default_value_t = 0)]
    minutes: u32,
    /// Do not mail the ticket's number to the requester.
    #[arg(long)]
    silent: bool,
}

#[derive(Debug, Args)]
pub(super) struct Step {
    /// Ticket number.
    number: u64,
    /// The text; `-` reads standard input.
    #[arg(short = 'm', long)]
    text: Option<String>,
    /// Time spent.
    #[arg(long, default_value_t = 0)]
    minutes: u32,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("fields").required(true).multiple(true)))]
pub(super) struct SetArgs {
    /// Ticket number.
    number: u64,
    /// An Agent or Admin of the desk, or `none`.
    #[arg(long, group = "fields", value_name = "ADDRESS")]
    owner: Option<String>,
    /// open or waiting.
    #[arg(long, group = "fields")]
    state: Option<String>,
    /// low, normal, high or urgent.
    #[arg(long, group = "fields")]
    priority: Option<String>,
    /// One of the desk's categories; empty removes it.
    #[arg(long, group = "fields")]
    category: Option<String>,
    /// One of the desk's tiers. Recalculates the deadlines.
    #[arg(long, group = "fields")]
    tier: Option<String>,
    /// One line.
    #[arg(long, group = "fields")]
    subject: Option<String>,
    /// Where replies go.
    #[arg(long, group = "fields", value_name = "ADDRESS")]
    requester: Option<String>,
}

pub(super) async fn run(target: &Target, format: Format, command: TicketCommand) -> Result<(), Failure> {
    let desk = &target.desk().await?;
    let (ticket, done) = match command {
        TicketCommand::List(args) => return list(desk, format, args).await,
        TicketCommand::Show { number } => return show(desk, format, number).await,
        TicketCommand::Import { file } => return import::run(desk, format, &file).await,
        TicketCommand::Download { number, entry, attachment, save } => {
            let file = tickets::download(desk, number, entry, attachment).await?;
            let saved = fs::File::create_new(&save).and_then(|mut new| new.write_all(&file.content));
            return saved
                .map_err(|error| Failure::Failed(format!("failed to write {}: {error}", save.display())));
        }
        TicketCommand::Open(args) => (open(desk, args).await?, "opened"),
        TicketCommand::Reply { step, attach } => {
            (act(desk, step, Action::Reply, &attach).await?, "reply sent")
        }
        TicketCommand::Note { step, attach, answered } => {
            (act(desk, step, Action::Note { answered }, &attach).await?, "note added")
        }
        TicketCommand::Offer(step) => (act(desk, step, Action::Offer, &[]).await?, "sent for acceptance"),
        TicketCommand::Set(args) => (set(desk, args).await?, "changed"),
        TicketCommand::Close { step, silent, dismiss } => {
            let closing = match (silent, dismiss) {
                (_, true) => Closing::Dismissed,
                (true, _) => Closing::Silent,
                _ => Closing::Resolved,
            };
            (act(desk, step, Action::Close(closing), &[]).await?, "closed")
        }
        TicketCommand::Reopen(step) => (act(desk, step, Action::Reopen, &[]).await?, "reopened"),
    };
    // The change is durable, and the operator sends its mail if this fails.
    if let Err(error) = outbox::flush(desk).await {
        eprintln!("mail is queued and will be sent later: {error}");
    }
    output::print(format, &view::Summary::of(&ticket), |_| format!("ticket #{}: {done}", ticket.number))
}

async fn list(desk: &Desk, format: Format, args: ListArgs) -> Result<(), Failure> {
    let ListArgs { state: states, owner, category, priority, search, limit } = args;
    let filter = Filter {
        states,
        owner: owner.map(or_nobody),
        category,
        priority,
        search: search.unwrap_or_default(),
    };
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let wanted = (limit as usize - found.len()).min(PAGE as usize);
        let page = tickets::list(desk, &filter, after.as_deref(), wanted).await?;
        found.extend(page.tickets);
        after = page.next;
        if after.is_none() || found.len() == limit as usize {
            break;
        }
    }
    let rows: Vec<_> = found.iter().map(view::Summary::of).collect();
    output::print(format, &rows, |_| view::list_table(&found))?;
    if after.is_some() {
        eprintln!("there may be more tickets; raise --limit");
    }
    Ok(())
}

async fn show(desk: &Desk, format: Format, number: u64) -> Result<(), Failure> {
    let ticket = tickets::get(desk, number).await?;
    let mut history = Vec::new();
    for skipped in (0..ticket.events).step_by(PAGE as usize) {
        let count = PAGE.min(ticket.events - skipped);
        history.extend(tickets::history(desk, number, skipped + count, count).await?);
    }
    output::print(format, &view::Details::of(&ticket, &history), |_| view::show_text(&ticket, &history, desk))
}

async fn open(desk: &Desk, args: OpenArgs) -> Result<Ticket, Failure> {
    let new = NewTicket {
        requester: args.requester.unwrap_or_default(),
        name: args.name.unwrap_or_default(),
        subject: args.subject,
        text: read_text(args.text)?,
        channel: if args.answered { Channel::Phone } else { Channel::Staff },
        actor: actor(),
        owner: args.owner.map(or_nobody).unwrap_or_default(),
        category: args.category.unwrap_or_default(),
        priority: args.priority,
        answered: args.answered,
        minutes: args.minutes,
        acknowledge: !args.silent,
        token: String::new(),
    };
    Ok(tickets::open(desk, new).await?)
}

async fn set(desk: &Desk, args: SetArgs) -> Result<Ticket, Failure> {
    let values = [
        (Field::Owner, args.owner.map(or_nobody)),
        (Field::State, args.state),
        (Field::Priority, args.priority),
        (Field::Category, args.category),
        (Field::Tier, args.tier),
        (Field::Subject, args.subject),
        (Field::Requester, args.requester),
    ];
    let changes = values.into_iter().filter_map(|(field, to)| Some(Change { field, from: None, to: to? }));
    act(desk, Step { number: args.number, text: None, minutes: 0 }, Action::Change(changes.collect()), &[])
        .await
}

async fn act(desk: &Desk, step: Step, action: Action, attach: &[PathBuf]) -> Result<Ticket, Failure> {
    let read = |path: &PathBuf| {
        // One byte too many is enough to have the file refused.
        let (mut content, limit) = (Vec::new(), tickets::MAX_FILE_BYTES as u64 + 1);
        let result = fs::File::open(path)
            .and_then(|file| std::io::copy(&mut std::io::Read::take(file, limit), &mut content));
        result.map_err(|error| Failure::Failed(format!("failed to read {}: {error}", path.display())))?;
        Ok(File { name: path.to_string_lossy().into_owned(), content })
    };
    let submission = Submission {
        actor: actor(),
        text: read_text(step.text.unwrap_or_default())?,
        files: attach.iter().map(read).collect::<Result<_, Failure>>()?,
        minutes: step.minutes,
        ..Submission::default()
    };
    tickets::act(desk, step.number, &action, submission).await.map_err(|error| match error {
        DeskError::Unavailable(_) => Failure::Failed(format!(
            "{error}; check with `ticket show {}` before you repeat this",
            step.number
        )),
        other => other.into(),
    })
}

fn or_nobody(owner: String) -> String {
    if owner == "none" { String::new() } else { owner }
}

fn read_text(text: String) -> Result<String, Failure> {
    if text != "-" {
        return Ok(text);
    }
    std::io::read_to_string(std::io::stdin())
        .map_err(|error| Failure::Failed(format!("failed to read standard input: {error}")))
}
