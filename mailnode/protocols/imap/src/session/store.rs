//! STORE. RFC 9051 6.4.6; RFC 7162 (CONDSTORE).

use std::sync::Arc;

use super::{Done, Reply, Session, Stop, messages::Steps};
use crate::{
    FlagRun, FlagTable, Mailbox, Stored,
    command::{FetchItem, Store},
    sequence::Runs,
};

/// From this many messages on, flags are changed by ranges if the backend can.
const BY_RANGES: u32 = 32;

impl Session {
    pub(super) async fn store(&mut self, mailbox: Arc<dyn Mailbox>, store: Store) -> Done {
        self.writable()?;
        if store.unchanged_since.is_some() {
            self.use_condstore();
        }
        let numbers = self.begin(&mailbox, &store.set, store.uid).await?;
        let (asked, mut modified, mut found) = (numbers.len(), Runs::default(), None);
        if let Some(backend) = mailbox.flag_ranges().filter(|_| asked >= BY_RANGES) {
            found = self.store_ranges(backend, &numbers, &store, &mut modified).await?;
        }
        let found = match found {
            Some(found) => found,
            None => {
                modified = Runs::default();
                self.store_each(&mailbox, numbers, &store, &mut modified).await?
            }
        };
        if !modified.is_empty() {
            // RFC 7162 3.1.3: numbers or UIDs, as the command had them.
            if !store.uid {
                let view = self.selected();
                modified = modified.iter().filter_map(|uid| view.number_of(uid)).collect();
            }
            return Ok(Reply {
                code: format!("[MODIFIED {modified}]"),
                ..Reply::ok("conditional STORE failed for some messages")
            });
        }
        // RFC 2180 4.2.1: with .SILENT, expunged messages are no error.
        if found < asked && !store.uid && !store.silent {
            return Err(Reply::no("[EXPUNGEISSUED]", "some of the requested messages no longer exist").into());
        }
        Ok(Reply::ok("stored"))
    }

    /// Like [`Session::store_ranges`], with lists of UIDs.
    async fn store_each(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        numbers: Runs,
        store: &Store,
        modified: &mut Runs,
    ) -> Result<u32, Stop> {
        let (folder, items) = (self.selected().folder.id, self.items_after(store));
        let (mut steps, mut found) = (Steps::new(numbers), 0);
        while let Some(uids) = steps.next(self.selected()) {
            let change =
                mailbox.store(folder, &uids, store.change, store.flags.clone(), store.unchanged_since);
            let Stored { mod_seq, messages, modified: skipped } = self.ask(change).await?;
            found += (messages.len() + skipped.len()) as u32;
            skipped.into_iter().for_each(|uid| modified.push(uid, uid));
            self.selected().changed_by_us(mod_seq);
            let mut table = FlagTable::default();
            for (uid, mod_seq, flags) in messages {
                if table.sets.last() != Some(&flags) {
                    table.sets.push(flags);
                }
                table.runs.push(FlagRun { uids: (uid, uid), mod_seq, set: table.sets.len() - 1 });
            }
            self.write_flag_table(&table, &items).await?;
        }
        Ok(found)
    }

    /// The items of the FETCH responses that a STORE causes; none if it causes no responses.
    pub(super) fn items_after(&self, store: &Store) -> Vec<FetchItem> {
        // RFC 7162 3.1.3: the new MODSEQ is reported even with .SILENT.
        let responds = !store.silent || self.condstore;
        let items = [
            (FetchItem::Uid, responds && (store.uid || self.changes_carry_uid())),
            (FetchItem::Flags, !store.silent),
            (FetchItem::ModSeq, self.condstore),
        ];
        items.into_iter().filter_map(|(item, wanted)| wanted.then_some(item)).collect()
    }

    /// RFC 7162 3.2.4, RFC 9051 7.5.2.
    pub(super) fn changes_carry_uid(&self) -> bool {
        self.enabled.qresync || self.enabled.rev2
    }
}
