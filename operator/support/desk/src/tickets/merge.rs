//! Merging a ticket into another.

use super::{Event, EventKind, edit::Edit, input::invalid, parties::MAX_PARTICIPANTS};
use crate::{Desk, DeskError, records::retry};

/// The latest entries that are copied; they fit into one batch. The merged ticket keeps all of them.
const MAX_COPIED: u32 = 50;

/// Closes ticket `from`, and gives its messages, its parties and later answers to ticket `into`.
pub async fn merge(desk: &Desk, actor: &str, from: u64, into: u64) -> Result<(), DeskError> {
    retry(|| async {
        let mut source = Edit::load(desk, from).await?;
        let mut target = match Edit::load_merged(desk, into).await {
            Err(DeskError::NotFound(why)) => return invalid(why),
            loaded => loaded?,
        };
        let into = target.ticket.number;
        match source.parties.merged_into {
            Some(done) if done == into => return Ok(()),
            Some(other) => return invalid(format!("This ticket was already merged into #{other}.")),
            None if from == into => return invalid("A ticket cannot be merged into itself."),
            None => {}
        }
        add_parties(&source, &mut target)?;
        copy_history(&source, &mut target).await?;
        if source.ticket.is_active() {
            target.ticket.activate(target.now);
            source.ticket.close(source.now);
        }
        (source.ticket.dismissed, source.parties.merged_into) = (true, Some(into));
        let detail = format!("Merged #{from} into #{into}.");
        for edit in [&mut source, &mut target] {
            edit.audit(actor, "merge", &detail);
            edit.log(Event { detail: detail.clone(), ..Event::new(EventKind::Change, actor, "") });
        }
        target.commit_with(Some(source)).await.map(drop)
    })
    .await
}

fn add_parties(source: &Edit<'_>, target: &mut Edit<'_>) -> Result<(), DeskError> {
    let participants = &mut target.parties.participants;
    participants.extend(source.parties.participants.clone());
    if !source.ticket.requester.is_empty() {
        participants.insert(source.ticket.requester.clone(), source.ticket.received_at);
    }
    if target.ticket.requester.is_empty() && !participants.is_empty() {
        return invalid("The other ticket has no address to reply to. Merge that one into this one.");
    }
    if participants.len() > MAX_PARTICIPANTS {
        return invalid(format!("A ticket may have at most {MAX_PARTICIPANTS} participants."));
    }
    Ok(())
}

/// The copies are notes, because the target's requester can read all other entries on their account page.
async fn copy_history(source: &Edit<'_>, target: &mut Edit<'_>) -> Result<(), DeskError> {
    let from = source.ticket.number;
    for event in super::history(source.desk, from, source.ticket.events, MAX_COPIED).await? {
        if !event.text.is_empty() || !event.attachments.is_empty() {
            let detail = format!("{} in #{from}. {}", event.kind.label(), event.detail);
            target.log_at(event.at, Event { kind: EventKind::Note, detail, minutes: 0, ..event });
        }
    }
    // Reports leave the source out from now on.
    if !source.ticket.dismissed {
        target.ticket.minutes_spent += source.ticket.minutes_spent;
    }
    Ok(())
}
