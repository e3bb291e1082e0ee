//! COPY, MOVE and EXPUNGE. RFC 9051 6.4.3, 6.4.7, 6.4.8; RFC 4315 (UIDPLUS), RFC 6851 (MOVE).

use std::sync::Arc;

use super::{
    Done, Reply, Session,
    messages::{CHANGED_AT_ONCE, Steps},
    or_try_create,
};
use crate::{
    Failure, FlagChange, Flags, Mailbox, SHARED_NAMESPACE, USERS_NAMESPACE,
    response::put,
    sequence::{Runs, SequenceSet},
};

/// Messages of one step from or to a shared folder. They are transferred one by one, within the backend's time limit.
const TRANSFERRED_AT_ONCE: usize = 50;

impl Session {
    pub(super) async fn copy(
        &mut self,
        mailbox: Arc<dyn Mailbox>,
        uid: bool,
        set: SequenceSet,
        folder: &str,
        remove: bool,
    ) -> Done {
        if remove {
            self.writable()?;
        }
        let numbers = self.begin(&mailbox, &set, uid).await?;
        let from = self.selected().folder.id;
        let (mut validity, mut sources, mut targets) = (0, Runs::default(), Runs::default());
        let mut failed = None;
        let mut steps = Steps::new(numbers);
        let is_transfer = is_shared(folder) || is_shared(&self.selected().folder.name);
        let at_once = if is_transfer { TRANSFERRED_AT_ONCE } else { usize::MAX };
        while failed.is_none()
            && let Some(uids) = steps.next(self.selected())
        {
            for uids in uids.chunks(at_once) {
                match self.ask(mailbox.copy(from, uids, folder, remove)).await {
                    // The name now refers to another folder, so the earlier copies may be gone.
                    Ok((uid_validity, _)) if validity != 0 && uid_validity != validity => {
                        failed = Some(Failure::Unavailable);
                        break;
                    }
                    Ok((uid_validity, pairs)) => {
                        validity = uid_validity;
                        for (source, target) in pairs {
                            sources.push(source, source);
                            targets.push(target, target);
                        }
                    }
                    Err(failure) => {
                        failed = Some(failure);
                        break;
                    }
                }
            }
        }
        if failed.is_some() && !remove && !targets.is_empty() {
            self.take_back(&mailbox, folder, validity, &targets).await;
            targets = Runs::default();
        }
        let mut code = String::new();
        if !targets.is_empty() {
            code = format!("[COPYUID {validity} {sources} {targets}]");
        }
        if remove && !code.is_empty() {
            // RFC 6851 4.3: a MOVE reports COPYUID before the expunges, even if it moved only some of the messages.
            put!(&mut self.connection.out, "* OK {code} moved\r\n");
            code.clear();
        }
        self.sync_after(&mailbox).await?;
        match failed {
            Some(failure) => Err(or_try_create(failure)),
            None => Ok(Reply { code, ..Reply::ok(if remove { "moved" } else { "copied" }) }),
        }
    }

    /// RFC 9051 6.4.7: a COPY that fails leaves the target as it was. Of one that was made in several steps, the copies
    /// are expunged again, as far as the target can be asked.
    async fn take_back(&mut self, mailbox: &Arc<dyn Mailbox>, folder: &str, validity: u32, copies: &Runs) {
        let Ok(target) = self.ask(mailbox.folder(folder)).await else { return };
        // In another folder of this name, the UIDs belong to other messages.
        if target.uid_validity != validity {
            return;
        }
        let copies: Vec<u32> = copies.iter().collect();
        for uids in copies.chunks(CHANGED_AT_ONCE) {
            let deleted = Flags::from(["\\Deleted".to_owned()]);
            let mark = mailbox.store(target.id, uids, FlagChange::Add, deleted, None);
            if self.ask(mark).await.is_err()
                || self.ask(mailbox.expunge(target.id, Some(uids))).await.is_err()
            {
                return;
            }
        }
    }

    pub(super) async fn expunge(&mut self, mailbox: Arc<dyn Mailbox>, set: Option<SequenceSet>) -> Done {
        self.writable()?;
        let folder = self.selected().folder.id;
        match set {
            None => {
                while !self.ask(mailbox.expunge(folder, None)).await?.is_empty() {
                    self.sync_after(&mailbox).await?;
                }
            }
            Some(set) => {
                let numbers = self.begin(&mailbox, &set, true).await?;
                let mut steps = Steps::new(numbers);
                while let Some(uids) = steps.next(self.selected()) {
                    self.ask(mailbox.expunge(folder, Some(&uids))).await?;
                }
            }
        }
        self.sync_after(&mailbox).await?;
        Ok(Reply::ok("expunged"))
    }
}

fn is_shared(name: &str) -> bool {
    name.starts_with(USERS_NAMESPACE) || name.starts_with(SHARED_NAMESPACE)
}
