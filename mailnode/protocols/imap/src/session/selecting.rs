//! SELECT, EXAMINE and CLOSE. RFC 9051 6.3.2, 6.3.3, 6.4.1.

use std::sync::Arc;

use super::{Done, Reply, Session, Stop, acl::permanent_flags, listing::special_use_attribute};
use crate::{Failure, FolderMarks, Mailbox, Selection, response::put, view::View};

impl Session {
    pub(super) async fn select(
        &mut self,
        mailbox: Arc<dyn Mailbox>,
        folder: &str,
        read_only: bool,
        condstore: bool,
    ) -> Done {
        self.deselect();
        let (selection, marks) = self.open(&mailbox, folder).await?;
        // RFC 9051 6.3.2: what cannot be changed is opened as by EXAMINE.
        let read_only = read_only || selection.folder.read_only;
        self.condstore |= condstore;
        let object_id = mailbox.object_id(&selection.folder)?;
        let mut view = View::new(selection, read_only);
        view.qresync = self.enabled.qresync;
        view.track_recent(marks.map(|marks| marks.recent_from));
        let out = &mut self.connection.out;
        view.write_flags(out);
        let permanent = permanent_flags(&mailbox, &view);
        put!(out, "* OK [PERMANENTFLAGS ({permanent})] flags permitted\r\n");
        view.write_exists(out);
        self.view = Some(view);
        if self.enabled.rev2 {
            self.write_selected_name();
        } else {
            self.write_recent_and_unseen(&mailbox, marks).await;
        }
        let (out, view) = (&mut self.connection.out, self.view.as_ref().expect("it was just selected"));
        put!(out, "* OK [UIDVALIDITY {}] UIDs valid\r\n", view.folder.uid_validity);
        put!(out, "* OK [UIDNEXT {}] predicted next UID\r\n", view.folder.uid_next);
        put!(out, "* OK [HIGHESTMODSEQ {}] highest\r\n", view.folder.highest_mod_seq);
        put!(out, "* OK [MAILBOXID ({object_id})] stable id\r\n");
        let code = if read_only { "[READ-ONLY]" } else { "[READ-WRITE]" };
        Ok(Reply { code: code.to_owned(), ..Reply::ok("selected") })
    }

    /// RFC 9051 6.3.2: a SELECT closes the current folder even if it fails.
    pub(super) fn deselect(&mut self) {
        if self.view.take().is_some() {
            // RFC 7162 3.2.11.
            self.connection.out.line("* OK [CLOSED] the previous folder is closed");
        }
    }

    async fn open(
        &self,
        mailbox: &Arc<dyn Mailbox>,
        name: &str,
    ) -> Result<(Selection, Option<FolderMarks>), Stop> {
        match mailbox.folder_state() {
            Some(state) if !self.enabled.rev2 => Ok(self.ask(state.select_marked(name)).await?),
            _ => Ok((self.ask(mailbox.select(name)).await?, None)),
        }
    }

    /// RFC 3501 6.3.1; IMAP4rev2 has neither.
    async fn write_recent_and_unseen(&mut self, mailbox: &Arc<dyn Mailbox>, marks: Option<FolderMarks>) {
        self.claim_recent(mailbox).await;
        let view = self.selected();
        let recent = view.count_recent();
        let first_unseen = marks.and_then(|marks| view.number_of(marks.first_unseen?));
        put!(&mut self.connection.out, "* {recent} RECENT\r\n");
        if let Some(number) = first_unseen {
            put!(&mut self.connection.out, "* OK [UNSEEN {number}] first unseen message\r\n");
        }
    }

    /// RFC 9051 6.3.2.
    fn write_selected_name(&mut self) {
        let folder = &self.selected().folder;
        let (name, attribute) = (folder.name.clone(), folder.special_use.map_or("", special_use_attribute));
        if let Some((_, given)) = self.normalized.take() {
            return self.write_old_name(&name, &given);
        }
        put!(&mut self.connection.out, "* LIST ({attribute}) \"/\" ");
        self.put_folder_name(&name);
        self.connection.out.put(b"\r\n");
    }

    pub(super) async fn close(&mut self, mailbox: Arc<dyn Mailbox>) -> Done {
        let Some(view) = self.view.take() else { return Ok(Reply::ok("closed")) };
        if !view.read_only {
            loop {
                match self.ask(mailbox.expunge(view.folder.id, None)).await {
                    Ok(expunged) if !expunged.is_empty() => {}
                    // RFC 4314 4: without the right to expunge, it only closes.
                    Ok(_) | Err(Failure::ReadOnly) => break,
                    Err(failure) => return Err(failure.into()),
                }
            }
        }
        Ok(Reply::ok("closed"))
    }

    /// Tells the client what a change has brought about. The change has been made: when the folder cannot be asked now,
    /// the client hears of it later.
    pub(super) async fn sync_after(&mut self, mailbox: &Arc<dyn Mailbox>) -> Result<(), Stop> {
        match self.sync(mailbox, true).await {
            Err(Stop::Closed(closed)) => Err(closed.into()),
            Ok(()) | Err(Stop::Refused(_)) => Ok(()),
        }
    }
}
