//! Checks the mail of a promoted standby against a replay of its primary's log that uses no backup.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_consensus::FIRST_LEVEL;
use quorumail_journal::Position;
use quorumail_store::{
    Bodies, BodyId, BodyRef, FolderId, FolderInfo, MailboxId, MemoryIndex, MessageMeta, Store, StoreError,
    Uid,
};

use crate::promotion::Inheritance;
use crate::world::World;

/// The folders of a cluster, with their messages.
#[derive(Default)]
pub(crate) struct Mail(BTreeMap<(MailboxId, FolderId), Folder>);

struct Folder {
    info: FolderInfo,
    messages: Vec<(MessageMeta, Bytes)>,
}

impl Mail {
    /// Of a cluster whose replicas are equal. Each mailbox must be in one partition, which serves it.
    pub(crate) fn of(world: &World) -> Result<Mail, StoreError> {
        let mut mail = Mail::default();
        for group in world.groups() {
            let node = world
                .running()
                .into_iter()
                .find(|node| node.consensus.holds(group) && !world.may_fail(node.id));
            let store = &node.as_ref().ok_or(StoreError::Damaged("a group has no healthy replica"))?.store;
            for mailbox in mailboxes(store, group.0)? {
                if !(store.serves(group.0, mailbox)? && is_assigned(store, group.0, mailbox)) {
                    world
                        .trace
                        .violation(format!("partition {} has stray mail of mailbox {mailbox}", group.0));
                }
            }
            mail.add(world, store, group.0)?;
        }
        Ok(mail)
    }

    /// Of the primary at the cut.
    pub(crate) fn at_cut(primary: &World, inheritance: &Inheritance) -> Result<Mail, StoreError> {
        let store = Store::open_on(&MemoryIndex::default(), Arc::new(MemoryBodies::default()))?;
        let mut mail = Mail::default();
        // The directory comes first.
        for (group, archived) in &inheritance.0 {
            store.replay(*group, FIRST_LEVEL, archived.commands.clone(), &[])?;
            mail.add(primary, &store, *group)?;
        }
        Ok(mail)
    }

    fn add(&mut self, world: &World, store: &Store, group: u32) -> Result<(), StoreError> {
        let Some(export) = store.export(group)? else { return Ok(()) };
        let bodies = world.bucket.read_replica(store, group)?.bodies;
        for mailbox in export.mailboxes()?.into_iter().filter(|mailbox| is_assigned(store, group, *mailbox)) {
            for info in export.folders(mailbox)? {
                let mut messages = Vec::new();
                export.messages(mailbox, info.id, Uid(1), &mut |message| {
                    messages.push((message.meta, bodies[&message.body.id()].clone()));
                    Ok(ControlFlow::Continue(()))
                })?;
                self.0.insert((mailbox, info.id), Folder { info, messages });
            }
        }
        Ok(())
    }

    /// The first way in which this mail does not continue that `at_cut`, for a client that has seen the `last`.
    pub(crate) fn difference(&self, at_cut: &Mail, last: &Mail) -> Option<String> {
        at_cut.0.iter().find_map(|(key, expected)| {
            let Some(Folder { info, messages }) = self.0.get(key) else {
                return Some(format!("folder {key:?} is lost"));
            };
            if *messages != expected.messages || info.uid_validity != expected.info.uid_validity {
                return Some(format!("folder {key:?} has changed"));
            }
            let seen = &last.0.get(key)?.info;
            (info.uid_next < seen.uid_next || info.highest_mod_seq < seen.highest_mod_seq)
                .then(|| format!("folder {key:?} would reuse UIDs or MODSEQs of the lost commands"))
        })
    }
}

fn mailboxes(store: &Store, group: u32) -> Result<Vec<MailboxId>, StoreError> {
    store.export(group)?.map_or(Ok(Vec::new()), |export| export.mailboxes())
}

/// Only the mailboxes that move are sure to be in the directory.
fn is_assigned(store: &Store, group: u32, mailbox: MailboxId) -> bool {
    let directory = store.directory();
    directory
        .mailbox_move(mailbox)
        .and(directory.mailbox(mailbox))
        .is_none_or(|record| record.partition.0 == group)
}

#[derive(Default)]
struct MemoryBodies(Mutex<Vec<Bytes>>);

impl Bodies for MemoryBodies {
    fn read(&self, body: BodyRef, prefix: Option<u32>) -> Result<Bytes, String> {
        let (start, len) = (body.offset as usize, prefix.unwrap_or(body.len).min(body.len) as usize);
        Ok(self.0.lock()[body.record.offset as usize].slice(start..start + len))
    }

    fn keep(&self, _: u32, bodies: Vec<(BodyId, Bytes)>) -> Result<Vec<BodyRef>, String> {
        let mut records = self.0.lock();
        let keep = |(_, bytes): (BodyId, Bytes)| {
            let record = Position { segment: 1, offset: records.len() as u64, len: bytes.len() as u32 };
            records.push(bytes);
            BodyRef { record, offset: 0, len: record.len }
        };
        Ok(bodies.into_iter().map(keep).collect())
    }
}
