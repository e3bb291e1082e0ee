//! `quorumail mailbox move` and `quorumail mailbox moves`.
//!
//! The cluster carries out a move by itself. These commands only request and watch it, so they may be interrupted.

use std::time::{Duration, Instant};

use clap::Args;
use jiff::Timestamp;
use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_core::rebalance;
use quorumail_desk::{
    Desk,
    audit::{self, Entry},
};
use quorumail_proto::admin::{
    CancelMoveRequest, GetMoveResponse, MailboxMove, StartMoveRequest, mailbox_move::Phase,
};
use serde::Serialize;
use tonic::Code;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    partition::Layout,
    progress::Bar,
};

/// A move is polled at a tenth of the time that it has taken, within these bounds.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(25);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a move is watched while no mailnode answers.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Args)]
pub(super) struct MoveArgs {
    /// Address of the mailbox.
    address: String,
    /// Target partition, as shown by `partition list` [default: the smallest other one with room].
    #[arg(long, value_name = "PARTITION", value_parser = clap::value_parser!(u32).range(1..))]
    to: Option<u32>,
    /// Cancel the move in progress; the mailbox stays where it was.
    #[arg(long, conflicts_with = "to")]
    cancel: bool,
    /// Return once the request is accepted; `mailbox moves` shows the progress.
    #[arg(long)]
    no_wait: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Move {
    address: String,
    from: u32,
    to: u32,
    state: &'static str,
    requested_at: Option<Timestamp>,
    copied_bytes: Option<u64>,
    total_bytes: Option<u64>,
    reason: Option<String>,
}

impl From<MailboxMove> for Move {
    fn from(one: MailboxMove) -> Self {
        Self {
            state: state(one.phase()),
            address: one.address,
            from: one.source,
            to: one.target,
            requested_at: output::instant(one.requested_at),
            copied_bytes: one.copied_bytes,
            total_bytes: one.total_bytes,
            reason: Some(one.reason).filter(|reason| !reason.is_empty()),
        }
    }
}

fn state(phase: Phase) -> &'static str {
    match phase {
        Phase::Queued => "queued",
        Phase::Copying => "copying",
        Phase::Switched => "purging",
        Phase::Undoing => "undoing",
        Phase::Done => "moved",
        Phase::Undone => "undone",
        Phase::Unspecified => "unknown",
    }
}

fn is_finished(one: &MailboxMove) -> bool {
    matches!(one.phase(), Phase::Done | Phase::Undone)
}

pub(super) async fn run(target: &Target, format: Format, args: &MoveArgs) -> Result<(), Failure> {
    let admin = target.connect().await?;
    let mailbox = admin.get_move(&args.address).await.map_err(failure)?;
    let mover = Mover { admin: &admin, desk: target.find_desk().await?, format };
    let mut one = match (args.cancel, args.to) {
        (true, _) => mover.cancel(mailbox).await?,
        (false, Some(to)) => mover.start(&mailbox, to, "").await?,
        (false, None) => mover.start(&mailbox, choose_target(&admin, &mailbox).await?, "").await?,
    };
    if !args.no_wait {
        if format == Format::Table && !args.cancel {
            eprintln!(
                "moving {0} to partition {1}. Ctrl-C only stops waiting; to cancel: \
                 quorumail mailbox move {0} --cancel",
                one.address, one.target
            );
        }
        one = mover.wait(one, "").await?;
    }
    let outcome = if args.cancel { Ok(()) } else { not_undone(&one) };
    if outcome.is_ok() || format != Format::Table {
        output::print(format, &Move::from(one), summary)?;
    }
    outcome
}

pub(super) async fn list(target: &Target, format: Format) -> Result<(), Failure> {
    let moves = target.connect().await?.list_moves().await.map_err(failure)?;
    let moves: Vec<Move> = moves.into_iter().map(Move::from).collect();
    output::print(format, &moves, |moves| table(moves, Timestamp::now()))
}

async fn choose_target(admin: &AdminClient, mailbox: &GetMoveResponse) -> Result<u32, Failure> {
    let (address, partition) = (&mailbox.address, mailbox.partition);
    let layout = Layout::from(admin.partition_usage().await.map_err(failure)?);
    let listed = layout.movable.iter().find(|one| one.address == *address).cloned();
    // One that is not listed is being moved or is unavailable, and the mailnodes refuse it with that reason.
    let mailbox = listed.unwrap_or_else(|| rebalance::Mailbox {
        address: address.clone(),
        partition,
        bytes: 0,
        load: 0.0,
    });
    rebalance::target_for(&layout.partitions, &mailbox).ok_or_else(|| {
        Failure::Failed(format!("no other partition has room for {address}; see `quorumail partition list`"))
    })
}

/// Requests and watches moves, and records them in the audit trail if there is a support desk.
pub(super) struct Mover<'a> {
    pub(super) admin: &'a AdminClient,
    pub(super) desk: Option<Desk>,
    pub(super) format: Format,
}

impl Mover<'_> {
    /// Moves a mailbox of a rebalancing plan, and waits for the end. `prefix` begins the text of the progress bar.
    pub(super) async fn carry_out(&self, address: &str, to: u32, prefix: &str) -> Result<(), Failure> {
        let mailbox = self.admin.get_move(address).await.map_err(failure)?;
        let started = self.start(&mailbox, to, ", to rebalance").await?;
        not_undone(&self.wait(started, prefix).await?)
    }

    async fn start(
        &self,
        mailbox: &GetMoveResponse,
        target: u32,
        purpose: &str,
    ) -> Result<MailboxMove, Failure> {
        self.record("mailbox.move", &mailbox.address, format!("To partition {target}{purpose}")).await?;
        let number = mailbox.latest.as_ref().map_or(0, |latest| latest.number) + 1;
        let request = StartMoveRequest { address: mailbox.address.clone(), target, number };
        self.admin.start_move(&request).await.map_err(|error| match error {
            AdminError::Unreachable(_) => {
                Failure::Failed(format!("{error}; the move may have started: see `quorumail mailbox moves`"))
            }
            error => failure(error),
        })
    }

    async fn cancel(&self, mailbox: GetMoveResponse) -> Result<MailboxMove, Failure> {
        let GetMoveResponse { address, partition, latest } = mailbox;
        let Some(latest) = latest.filter(|latest| !is_finished(latest)) else {
            return Err(Failure::Failed(format!(
                "{address} is not being moved; it is in partition {partition}"
            )));
        };
        self.record("mailbox.move-cancel", &address, format!("To partition {}", latest.target)).await?;
        let reason = format!("cancelled by {}", crate::actor());
        self.admin
            .cancel_move(&CancelMoveRequest { address, number: latest.number, reason })
            .await
            .map_err(failure)
    }

    async fn record(&self, action: &str, address: &str, detail: String) -> Result<(), Failure> {
        let Some(desk) = &self.desk else { return Ok(()) };
        Ok(audit::log(desk, Entry::new(crate::actor(), action, address).detail(detail)).await?)
    }

    /// Returns the move once it has finished.
    async fn wait(&self, started: MailboxMove, prefix: &str) -> Result<MailboxMove, Failure> {
        let bar = Bar::new();
        let finished = self.poll(started, prefix, &bar).await;
        bar.clear();
        finished
    }

    async fn poll(&self, mut one: MailboxMove, prefix: &str, bar: &Bar) -> Result<MailboxMove, Failure> {
        let (mut answered, mut copied, mut total) = (Instant::now(), 0, 0);
        while !is_finished(&one) {
            total = one.total_bytes.unwrap_or(total);
            copied = if one.phase() == Phase::Switched { total } else { one.copied_bytes.unwrap_or(copied) };
            if self.format == Format::Table {
                bar.set(copied, total, format!("{prefix}{}: {}", one.address, state(one.phase())));
            }
            tokio::time::sleep((bar.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
            let polled = self.admin.get_move(&one.address).await;
            match polled {
                Ok(mailbox) => {
                    one = updated(one, mailbox.latest)?;
                    answered = Instant::now();
                }
                Err(AdminError::Unreachable(_)) if answered.elapsed() < UNREACHABLE_TIMEOUT => {}
                Err(error @ AdminError::Unreachable(_)) => {
                    let advice = "the move continues once they are back: see `quorumail mailbox moves`";
                    return Err(Failure::Failed(format!("{error}; {advice}")));
                }
                Err(error) => return Err(failure(error)),
            }
        }
        Ok(one)
    }
}

/// What has become of a move, given the latest move of its mailbox.
fn updated(mut watched: MailboxMove, latest: Option<MailboxMove>) -> Result<MailboxMove, Failure> {
    match latest {
        Some(latest) if latest.number == watched.number => Ok(latest),
        // The next move begins where this one has left the mailbox.
        Some(next) if next.number == watched.number + 1 => {
            watched.set_phase(if next.source == watched.target { Phase::Done } else { Phase::Undone });
            Ok(MailboxMove { copied_bytes: None, total_bytes: None, ..watched })
        }
        _ => Err(Failure::Failed(format!(
            "{} was moved again or recreated meanwhile; `quorumail mailbox usage` shows where it is",
            watched.address
        ))),
    }
}

fn not_undone(one: &MailboxMove) -> Result<(), Failure> {
    match one.phase() {
        Phase::Undoing | Phase::Undone => Err(Failure::Failed(summary(&one.clone().into()))),
        _ => Ok(()),
    }
}

/// A refusal is about the request, not about the node that answered.
pub(super) fn failure(error: AdminError) -> Failure {
    match error {
        AdminError::Refused { code: Code::InvalidArgument, message, .. } => Failure::Usage(message),
        AdminError::Refused { code: Code::Unimplemented, node, .. } => Failure::Failed(format!(
            "mailnode {node} runs an older version; this command needs format level 3, so finish the upgrade first"
        )),
        AdminError::Refused { message, .. } if !message.is_empty() => Failure::Failed(message),
        other => other.into(),
    }
}

impl Move {
    /// The reason on one line, after `separator`.
    fn reason_after(&self, separator: &str) -> String {
        let reason = self.reason.as_ref().map(|reason| reason.replace(char::is_control, " "));
        reason.map(|reason| format!("{separator}{reason}")).unwrap_or_default()
    }
}

fn summary(one: &Move) -> String {
    let Move { address, from, to, .. } = one;
    match one.state {
        "moved" => format!("{address} moved from partition {from} to {to}"),
        "undoing" | "undone" => format!("{address} stays in partition {from}{}", one.reason_after(": ")),
        _ => format!(
            "{address} is moving from partition {from} to {to}; `quorumail mailbox moves` shows the progress"
        ),
    }
}

fn table(moves: &[Move], now: Timestamp) -> String {
    if moves.is_empty() {
        return "no mailbox is being moved".to_owned();
    }
    let rows = moves.iter().map(|one| {
        let copied = match (one.copied_bytes, one.total_bytes) {
            (Some(copied), Some(total)) => {
                format!("{} of {}", output::bytes(copied), output::bytes(total.max(copied)))
            }
            _ => "-".to_owned(),
        };
        let age =
            one.requested_at.map(|at| output::span(now.duration_since(at).as_secs())).unwrap_or_default();
        let state = format!("{}{}", one.state, one.reason_after(": "));
        [one.address.clone(), one.from.to_string(), one.to.to_string(), copied, age, state]
    });
    output::table(["ADDRESS", "FROM", "TO", "COPIED", "AGE", "STATE"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(number: u64, source: u32, target: u32, phase: Phase) -> MailboxMove {
        let address = "a@example.org".to_owned();
        MailboxMove {
            address,
            number,
            source,
            target,
            phase: phase.into(),
            requested_at: 1000,
            ..Default::default()
        }
    }

    #[test]
    fn the_result_of_a_move_is_known_even_if_the_next_has_begun() {
        let result = |latest| updated(one(3, 1, 2, Phase::Copying), latest).ok().map(|one| one.phase());
        assert_eq!(result(Some(one(3, 1, 2, Phase::Switched))), Some(Phase::Switched));
        assert_eq!(result(Some(one(4, 2, 5, Phase::Queued))), Some(Phase::Done));
        assert_eq!(result(Some(one(4, 1, 2, Phase::Done))), Some(Phase::Undone));
        assert_eq!((result(Some(one(5, 2, 1, Phase::Queued))), result(None)), (None, None));
    }

    #[test]
    fn a_move_that_was_undone_is_a_failure_with_its_reason() {
        let undone = MailboxMove { reason: "the disk\nis full".to_owned(), ..one(1, 1, 2, Phase::Undone) };
        let text = not_undone(&undone).unwrap_err().to_string();
        assert_eq!(text, "a@example.org stays in partition 1: the disk is full");
        assert!(not_undone(&one(1, 1, 2, Phase::Done)).is_ok());
    }

    #[test]
    fn the_table_shows_progress_and_age() {
        let copying =
            MailboxMove { copied_bytes: Some(1024), total_bytes: Some(2048), ..one(1, 1, 2, Phase::Copying) };
        let text = table(&[copying.into()], Timestamp::from_second(31).unwrap());
        assert!(text.contains("1.0 KiB of 2.0 KiB  30s  copying"), "{text}");
    }
}
