//! Keeps further copies of a recalled message out of the folders and inside the cluster, also those already queued.

use quorumail_access::groups;
use quorumail_message::Address;
use quorumail_proto::{admin::CoveringBlock, message};
use quorumail_store::{
    Directory, HoldCause, Indicators, MailboxId, MailboxRecord, QueueClass, QueueEntry, Revision,
    meets_criteria,
    recall::{Criteria, RecallBlock},
};

use crate::decision::Decision;

/// Why a queued message must not leave the cluster; `None` if it may. A tenant's block covers mail from its domains.
pub(crate) fn hold_cause(directory: &Directory, entry: &QueueEntry, body: &[u8]) -> Option<HoldCause> {
    let blocks = directory.recall_blocks()?;
    entry.recipients.iter().find(|recipient| recipient.class == QueueClass::Remote)?;
    let sender = entry.reverse_path.as_ref();
    let account = sender.and_then(|address| directory.owner(address)).map(|account| account.id);
    let domain = sender.map(|address| address.domain()).filter(|name| !directory.is_unverified(name));
    let domain = domain.and_then(|name| directory.domain(name));
    let revision = domain.as_ref().map_or("", |domain| domain.revision.as_str());
    find(&blocks, revision, account, &Indicators::of(body))
        .map(|block| HoldCause::Recall(block.recall.clone()))
}

/// The first block that stops a message for this mailbox, of the tenant that `revision` names.
fn find<'a>(
    blocks: &'a [RecallBlock],
    revision: &str,
    mailbox: Option<MailboxId>,
    message: &Indicators<'_>,
) -> Option<&'a RecallBlock> {
    let namespace = Revision::parse(revision).namespace;
    blocks.iter().find(|block| covers(block, namespace, mailbox) && meets_criteria(&block.criteria, message))
}

/// Whether a block is in force for a mailbox of this tenant.
fn covers(block: &RecallBlock, namespace: Option<&str>, mailbox: Option<MailboxId>) -> bool {
    block.expires > groups::now()
        && (block.namespace.is_empty() || namespace == Some(block.namespace.as_str()))
        && mailbox.is_none_or(|id| !block.exempt.contains(&id))
}

/// The blocks that are in force for the mail to and from a mailbox.
pub fn covering_blocks(directory: &Directory, mailbox: &MailboxRecord) -> Vec<CoveringBlock> {
    let Some(blocks) = directory.recall_blocks() else { return Vec::new() };
    let namespace = Revision::parse(&mailbox.revision).namespace;
    let primary = [mailbox.address.key(), format!("@{}", mailbox.address.domain())];
    let describe = |block: &RecallBlock| {
        let sender = &block.criteria.sender;
        let owner = sender.parse::<Address>().ok().and_then(|address| directory.owner(&address));
        let is_own = primary.contains(sender) || owner.is_some_and(|owner| owner.id == mailbox.id);
        let mut others = block.criteria.clone();
        others.sender.clear();
        message!(CoveringBlock {
            recall: block.recall.clone(),
            expires: block.expires.0,
            own_sender: if is_own { sender.clone() } else { String::new() },
            stops_all_mail: primary.contains(sender) && others == Criteria::default(),
        })
    };
    blocks.iter().filter(|block| covers(block, namespace, Some(mailbox.id))).map(describe).collect()
}

/// Raises the verdict to the quarantine if a recall blocks the message for this mailbox. No allow list overrides that.
pub(crate) fn apply_blocks(
    directory: &Directory,
    mailbox: &MailboxRecord,
    message: &Indicators<'_>,
    mut decision: Decision,
) -> Decision {
    let Some(blocks) = directory.recall_blocks() else { return decision };
    if let Some(block) = find(&blocks, &mailbox.revision, Some(mailbox.id), message) {
        decision.block_by_recall(&block.recall);
    }
    decision
}
