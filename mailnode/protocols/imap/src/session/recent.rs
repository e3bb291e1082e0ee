//! `\Recent` for IMAP4rev1 clients. RFC 3501 2.3.2, 7.3.2.
//!
//! A folder has one replicated mark: the first UID that no session has claimed. The read-write session that moves the
//! mark past a message is the only one in which that message is recent.

use std::{sync::Arc, time::Duration};

use tokio::time::timeout;

use super::Session;
use crate::{Mailbox, response::put};

/// A client does not wait longer than this for a flag of so little consequence.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(2);

impl Session {
    /// Decides which of the messages that arrived since the last call are recent here, and reports the count.
    pub(super) async fn report_recent(&mut self, mailbox: &Arc<dyn Mailbox>) {
        if self.claim_recent(mailbox).await {
            let count = self.selected().count_recent();
            put!(&mut self.connection.out, "* {count} RECENT\r\n");
        }
    }

    /// Returns whether there were UIDs to decide on.
    pub(super) async fn claim_recent(&mut self, mailbox: &Arc<dyn Mailbox>) -> bool {
        let (Some(view), Some(state)) = (&mut self.view, mailbox.folder_state()) else { return false };
        let (folder, uid_next, read_only) = (view.folder.id, view.folder.uid_next, view.read_only);
        let Some(undecided) = view.recent_undecided_from().filter(|from| *from < uid_next) else {
            return false;
        };
        let claim = async {
            // RFC 3501 6.3.2: EXAMINE shows the flag without taking it from later sessions.
            if read_only {
                state.counts(folder).await.map(|counts| counts.map_or(uid_next, |counts| counts.recent_from))
            } else {
                state.claim_recent(folder, undecided, uid_next).await
            }
        };
        // RFC 3501 2.3.2: if it cannot be determined whether this session is the first, the messages are recent.
        let first = timeout(CLAIM_TIMEOUT, claim).await.ok().and_then(Result::ok).unwrap_or(undecided);
        view.add_recent(first);
        true
    }
}
