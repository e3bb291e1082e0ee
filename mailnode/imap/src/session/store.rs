//! STORE. RFC 9051 6.4.6; RFC 7162 (CONDSTORE).

use std::sync::Arc;

use super::{Done, Reply, Session, messages::Steps};
use crate::{
    Closed, Flags, Mailbox, Message, Stored,
    command::{FetchItem, Store},
    fetch::{self, Force},
    sequence::Runs,
};

impl Session {
    pub(super) async fn store(&mut self, mailbox: Arc<dyn Mailbox>, store: Store) -> Done {
        self.writable()?;
        if store.unchanged_since.is_some() {
            self.use_condstore();
        }
        let numbers = self.begin(&mailbox, &store.set, store.uid).await?;
        let folder = self.selected().folder.id;
        let (mut missing, mut left) = (false, Runs::default());
        let mut steps = Steps::new(numbers);
        while let Some(uids) = steps.next(self.selected(), &mut missing) {
            let change =
                mailbox.store(folder, &uids, store.change, store.flags.clone(), store.unchanged_since);
            let Stored { mod_seq, messages, modified } = self.ask(change).await?;
            missing |= messages.len() + modified.len() < uids.len();
            self.selected().changed_by_us(mod_seq);
            self.write_stored(&store, messages).await?;
            // RFC 7162 3.1.3: numbers or UIDs, as the command had them.
            for uid in modified {
                let name = if store.uid { Some(uid) } else { self.selected().number_of(uid) };
                name.into_iter().for_each(|name| left.push(name, name));
            }
        }
        if !left.is_empty() {
            return Ok(Reply {
                code: format!("[MODIFIED {left}]"),
                ..Reply::ok("conditional STORE failed for some messages")
            });
        }
        if missing && !store.uid {
            return Err(Reply::no("[EXPUNGEISSUED]", "some of the requested messages no longer exist").into());
        }
        Ok(Reply::ok("stored"))
    }

    async fn write_stored(&mut self, store: &Store, messages: Vec<(u32, u64, Flags)>) -> Result<(), Closed> {
        let items: &[FetchItem] = if store.uid { &[FetchItem::Uid] } else { &[] };
        let force = Force { flags: !store.silent, mod_seq: self.condstore };
        let view = self.view.as_mut().expect("STORE is only run with a folder selected");
        let messages: Vec<Message> = messages
            .into_iter()
            .map(|(uid, mod_seq, flags)| Message { uid, mod_seq, flags, internal_date: 0, size: 0 })
            .collect();
        messages.iter().for_each(|message| view.note_keywords(message));
        view.write_new_keywords(&mut self.connection.out);
        if force == Force::default() {
            return Ok(());
        }
        for message in &messages {
            if let Some(number) = self.view.as_ref().and_then(|view| view.number_of(message.uid)) {
                fetch::write(&mut self.connection.out, number, message, items, force);
                self.connection.flush_when_full().await?;
            }
        }
        Ok(())
    }
}
