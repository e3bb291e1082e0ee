//! `quorumail verify`.

use std::{fmt::Write as _, time::Duration};

use clap::Args;
use quorumail_client::proofs::{CopyKind, CopyProof, Proofs, Verdict};
use quorumail_desk::health::copies;
use quorumail_restore::verification::{Verified, VerifyOptions, verify};

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    progress::Bar,
    repository::OptionalFromArgs,
};

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    from: OptionalFromArgs,
    /// Also read every message on the replicas and in the backup [default: only the backup's new messages].
    #[arg(long)]
    full: bool,
    /// Compare this backup instead of the newest, without the archive and standbys. The result is not recorded.
    #[arg(long, value_name = "ID", requires = "repository")]
    backup: Option<String>,
    /// Seconds to wait for the archive, and then for standbys, to catch up.
    #[arg(long, value_name = "SECONDS", default_value_t = 180)]
    wait: u32,
    /// Stop reading messages after this time. The next verification continues there [default: no limit].
    #[arg(long, value_name = "SECONDS", conflicts_with = "backup")]
    read_for: Option<u32>,
    /// Verify nothing, and remove the results for a repository that is no longer used.
    #[arg(long, value_name = "REPOSITORY", conflicts_with_all = ["full", "backup"])]
    forget: Option<String>,
}

async fn forget(target: &Target, format: Format, repository: &str) -> Result<(), Failure> {
    let gone = target.connect().await?.forget_repository(repository).await?;
    if gone.is_empty() {
        return Err(Failure::Failed(format!(
            "there are no results for {repository}; see `quorumail status`"
        )));
    }
    output::print(format, &gone, |gone| {
        gone.iter().map(|proof| format!("removed the result for {}\n", copies::name(proof))).collect()
    })
}

pub(super) async fn run(target: &Target, format: Format, args: &VerifyArgs) -> Result<(), Failure> {
    if let Some(repository) = &args.forget {
        return forget(target, format, repository).await;
    }
    let mut options = VerifyOptions::default();
    (options.repository, options.backup) = (args.from.config(target).await?, args.backup.clone());
    (options.full, options.wait) = (args.full, Duration::from_secs(args.wait.into()));
    options.read_for = args.read_for.map(|seconds| Duration::from_secs(seconds.into()));
    let unknown = |reason: String| Failure::Failed(format!("the result is unknown: {reason}"));
    let admin = target.connect().await?;
    let bar = Bar::counting();
    let show =
        |copy: CopyKind, done: u32, total: u32| bar.set(done.into(), total.into(), copy.name().to_owned());
    let verified = tokio::select! {
        verified = verify(&admin, &options, &show) => verified.map_err(|error| error.to_string()),
        _ = tokio::signal::ctrl_c() => Err("the verification was interrupted".to_owned()),
    };
    bar.clear();
    let verified = verified.map_err(unknown)?;
    output::print(format, &verified, |verified| describe(verified, &options))?;
    if let Some(reason) = &verified.not_recorded {
        eprintln!("warning: the result was not recorded, so the cluster's status does not show it: {reason}");
    }
    let with = |result: Verdict| {
        let copies = verified.copies.iter().filter(|copy| copy.result == result);
        copies.map(|copy| copy.copy.name()).collect::<Vec<_>>().join(", ")
    };
    match verified.result {
        Verdict::Equal if verified.is_out_of_time => Err(Failure::Failed(
            "not all messages were read within --read-for; repeat the command to continue".to_owned(),
        )),
        Verdict::Equal => Ok(()),
        Verdict::Differs => Err(Failure::Failed(format!("these copies differ: {}", with(Verdict::Differs)))),
        _ => {
            Err(unknown(format!("these copies could not be compared completely: {}", with(Verdict::Unknown))))
        }
    }
}

/// Whether a backup that this version of Quorumail made may hold wrong bytes that only the cluster can reveal.
pub(super) fn is_unprovable(version: &str) -> bool {
    ["0.1.", "0.2.", "0.3."].iter().any(|old| version.starts_with(old))
}

/// The warning for such backups; empty without any.
pub(super) fn unprovable_warning(backups: &[String]) -> String {
    let (subject, id) = match backups {
        [] => return String::new(),
        [id] => (format!("backup {id}"), id.as_str()),
        _ => (format!("{} backups", backups.len()), "ID"),
    };
    format!(
        "warning: a version before 0.4.0 made {subject}, so the repository cannot prove the content. If all volumes \
         were ever rolled back, messages may have the wrong bytes; `quorumail verify --backup {id}` finds them\n"
    )
}

/// The lines for `quorumail status`.
pub(super) fn summary(proofs: &Proofs, now: jiff::Timestamp) -> String {
    let used: Vec<&CopyProof> = copies::in_use(&proofs.copies).collect();
    let has_several = used.iter().filter(|proof| proof.copy == CopyKind::Backup).count() > 1;
    let copy = |proof: &&CopyProof| {
        let name = if has_several { copies::name(proof) } else { proof.copy.name().to_owned() };
        proof.proven_until.map_or_else(|| format!("{name} not proven"), |at| format!("{name} until {at:.0}"))
    };
    let mut text = match &used[..] {
        [] => "proven: no copy yet; see `quorumail verify`\n".to_owned(),
        used => format!("proven: {}\n", used.iter().map(copy).collect::<Vec<_>>().join(", ")),
    };
    for reading in &proofs.unfinished {
        let _ = writeln!(text, "note: {reading}");
    }
    if let Some(fork) = proofs.fork.as_ref().filter(|fork| fork.is_recent(now)) {
        let _ = writeln!(text, "note: {fork}");
    }
    text
}

/// One row for each copy.
fn table(copies: &[CopyProof]) -> String {
    let instant =
        |at: Option<jiff::Timestamp>| at.map_or_else(|| "never".to_owned(), |at| format!("{at:.0}"));
    let rows = copies.iter().map(|proof| {
        let has_bodies = matches!(proof.copy, CopyKind::Replicas | CopyKind::Backup);
        [
            proof.copy.name().to_owned(),
            proof.result.name().to_owned(),
            instant(proof.proven_until),
            if has_bodies { instant(proof.fully_read_at) } else { "-".to_owned() },
        ]
    });
    output::table(["COPY", "RESULT", "PROVEN UNTIL", "FULLY READ"], rows)
}

fn describe(verified: &Verified, options: &VerifyOptions) -> String {
    let mut text = table(&verified.copies);
    // Writing to a string cannot fail.
    for proof in &verified.copies {
        for finding in &proof.findings {
            let _ = writeln!(text, "{}: {finding}", proof.copy.name());
        }
        if !proof.mailboxes.is_empty() {
            let _ = writeln!(
                text,
                "{}: these mailboxes differ: {}",
                proof.copy.name(),
                proof.mailboxes.join(", ")
            );
        }
    }
    let _ = write!(text, "compared {} records", verified.records);
    if let Some(backup) = &verified.backup {
        let _ =
            write!(text, ", and read {} of mail from backup {backup}", output::bytes(verified.read_bytes));
    }
    let is_absent = |copy: &CopyKind| verified.copies.iter().all(|proof| proof.copy != *copy);
    let absent: Vec<_> =
        [CopyKind::Archive, CopyKind::Standby].into_iter().filter(is_absent).map(CopyKind::name).collect();
    if options.repository.is_none() {
        text += "\nbackups, the archive and standbys were not compared; add --from or --policy";
    } else if !absent.is_empty() {
        let _ = write!(text, "\nthis repository has no running {} to compare", absent.join(" and no "));
    }
    if options.full && verified.result == Verdict::Equal && verified.unfinished.is_empty() {
        let earlier = |proof: &CopyProof| proof.fully_read_at.filter(|at| *at < proof.checked_at);
        if let Some(began) = verified.copies.iter().filter_map(earlier).min() {
            let _ = write!(
                text,
                "\nnote: this finished the full verification that began at {began:.0}, and read only what that had \
                 left; repeat the command to read everything"
            );
        }
    }
    for reading in &verified.unfinished {
        let _ = write!(text, "\nnote: {reading}");
    }
    if let Some(fork) = &verified.fork {
        let _ = write!(text, "\nnote: {fork}");
    }
    text
}
