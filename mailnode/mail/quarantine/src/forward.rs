//! Released messages and digests of a mailbox that forwards.

use bytes::Bytes;
use quorumail_access::groups::{self, Groups, WHOLE_READ_COPIES};
use quorumail_access::locale;
use quorumail_authentication::suspect;
use quorumail_compose::{Message, Part};
use quorumail_events::{Action, Generated, Handled};
use quorumail_locale::translate;
use quorumail_message::{Address, MailParameters, headers};
use quorumail_screening::{
    assessment::{FIELD, without_assessment},
    marks,
};
use quorumail_store::{
    ACCOUNTS_LEVEL, Applied, CommandId, Forwarding, MailboxRecord, Operation, OriginKind, QuarantineChange,
    QueueClass, QueueEntry, QueueId, QueueOrigin, QueueRecipient, Resolution,
};

use crate::{Quarantine, QuarantineError, TIMEOUT, queries::location, review::QueuedHold};

/// The fields of final delivery and of the verdict, at the top of a held message.
const DELIVERY_FIELDS: [&str; 7] = [
    "Return-Path",
    "X-Original-To",
    "Delivered-To",
    "X-Spam-Flag",
    "X-Spam-Score",
    "X-Spam-Level",
    "X-Spam-Status",
];

/// The assessment of a forwarded release. Senders cannot forge it: acceptance removes their assessment fields.
fn released_field() -> String {
    format!("{FIELD}: quarantine=released\r\n")
}

/// Whether an accepted message was forwarded on its release, and so must not be quarantined again.
pub fn is_released(message: &[u8]) -> bool {
    let assessment = headers::fields(message).find(|field| field.is(FIELD));
    assessment.is_some_and(|field| field.raw == released_field().as_bytes())
}

impl Quarantine {
    /// The administrator's and the user's forwarding together, with the targets that receive mail.
    pub(crate) fn forwarding(&self, mailbox: &MailboxRecord) -> Forwarding {
        let directory = self.groups.directory();
        let mut all = directory
            .forwarding(mailbox.id)
            .as_deref()
            .cloned()
            .unwrap_or(Forwarding { to: Vec::new(), keep_copy: true });
        if all.keep_copy
            && mailbox.permissions.send
            && !mailbox.suspended
            && let Some(own) = directory.user_forwarding(mailbox)
        {
            all.to.retain(|address| !own.to.contains(address));
            all.to.extend(own.to);
            all.keep_copy = own.keep_copy;
        }
        let is_supported = self.groups.consensus.level() >= ACCOUNTS_LEVEL;
        all.to.retain(|address| is_supported && self.is_target(mailbox, address));
        all.keep_copy |= all.to.is_empty();
        all
    }

    /// Whether the address receives mail and is not the mailbox's own.
    pub(crate) fn is_target(&self, mailbox: &MailboxRecord, address: &Address) -> bool {
        match self.groups.directory().resolve_from(address, Some(&mailbox.address)) {
            Resolution::Mailbox(target) => target.permissions.receive && target.id != mailbox.id,
            Resolution::List(..) | Resolution::NotLocal => true,
            Resolution::NoSuchUser => false,
        }
    }

    /// Releases a message to where the mailbox's mail goes. Also returns whether the INBOX gets it.
    pub(crate) async fn deliver_released(
        &self,
        mailbox: &MailboxRecord,
        number: u64,
        force: bool,
        command: Option<CommandId>,
    ) -> Result<(Applied, bool), QuarantineError> {
        let release = QuarantineChange::Release { number, force, quota: mailbox.quota };
        let mut all = self.forwarding(mailbox);
        let scripts = self.scripts(mailbox).await?;
        if all.to.is_empty() && scripts.is_none() {
            return Ok((self.change(location(mailbox), command, release, Bytes::new()).await?, true));
        }
        let held = match self.message(mailbox, number, 0).await {
            // A repeated command gets its remembered outcome.
            Err(QuarantineError::NotFound) if command.is_some() => {
                return Ok((
                    self.change(location(mailbox), command, release, Bytes::new()).await?,
                    all.keep_copy,
                ));
            }
            found => found?.0,
        };
        if held.hold_reason().needs_administrator() && !force {
            return Err(QuarantineError::Dangerous);
        }
        let memory = self.groups.memory().load(held.size as usize, WHOLE_READ_COPIES).await;
        let _memory = memory.map_err(|_| {
            QuarantineError::Unavailable("this node has no memory left for the message".to_owned())
        })?;
        let mut message = without_assessment(&self.message(mailbox, number, held.size).await?.1);
        message = marks::without_tag(&message);
        let mut hold = None;
        if let Some(scripts) = scripts {
            let redirects = scripts.evaluate(mailbox, &message).await?;
            let added = self.add_redirects(mailbox, &mut all, redirects);
            if added > 0 {
                hold = scripts.count(mailbox, added, command.unwrap_or_else(groups::random_command)).await?;
            }
        }
        self.remove_refused(mailbox, &mut all, held.queue_id, &message).await?;
        let Forwarding { to, keep_copy } = all;
        if to.is_empty() {
            return Ok((self.change(location(mailbox), command, release, Bytes::new()).await?, true));
        }
        message = without_delivery_fields(&message);
        let id = groups::random_queue_id();
        let is_remote = |address: &Address| {
            self.groups.directory().resolve_from(address, Some(&mailbox.address)) == Resolution::NotLocal
        };
        if suspect::is_marked(&message) && to.iter().any(is_remote) {
            message = self.signed(self.attached(mailbox, id, &message).await).await;
        }
        message = headers::prepend(&released_field(), &message);
        let (change, kind) = if keep_copy {
            (release, OriginKind::ForwardedCopy)
        } else {
            (QuarantineChange::Delete { numbers: vec![number] }, OriginKind::Forwarded)
        };
        let applied = self
            .forward(mailbox, command, change, (id, kind), (to.as_slice(), hold.as_deref()), message)
            .await?;
        let (parent, to) =
            (held.queue_id.map(|id| id.to_string()), to.iter().map(Address::to_string).collect());
        Generated { id: id.to_string(), parent, cause: "forward", to }.record();
        if let Some(reason) = hold {
            Handled { id: id.to_string(), action: Action::Held, place: "queue", to: Vec::new(), reason }
                .record();
        }
        Ok((applied, keep_copy))
    }

    /// A notice with the message attached. Forwarded as it is, a forgery would pass SPF with our return path.
    async fn attached(&self, mailbox: &MailboxRecord, id: QueueId, message: &[u8]) -> Bytes {
        let locale = locale::of_mailbox(&self.groups, mailbox).await;
        let text = translate!(
            locale,
            "The sender of the attached message could not be verified, and may be forged."
        );
        let parts = [Part::text(&locale.marked(&text)), Part::verbatim("message/rfc822", message)];
        let sender = locale::sender_name(translate!(locale, "Mail quarantine"));
        Message::notice(&sender, &self.hostname, &mailbox.address, id)
            .subject(translate!(locale, "A message was released from the quarantine"))
            .finish(groups::now().0, Part::multipart("mixed", parts))
            .into()
    }

    /// One of our own notices, ready to be sent.
    pub(crate) async fn signed(&self, notice: Bytes) -> Bytes {
        let directory = self.groups.directory();
        self.signer
            .signed_report(&directory, &self.hostname, without_delivery_fields(&notice), groups::now())
            .await
    }

    /// Applies a change and queues the message for the targets, in one command; as held if there is a reason to `hold` it.
    pub(crate) async fn forward(
        &self,
        mailbox: &MailboxRecord,
        command: Option<CommandId>,
        change: QuarantineChange,
        (id, kind): (QueueId, OriginKind),
        (to, hold): (&[Address], Option<&str>),
        message: Bytes,
    ) -> Result<Applied, QuarantineError> {
        let (directory, now) = (self.groups.directory(), groups::now());
        let mut message = headers::prepend(&headers::delivered_to(&mailbox.address), &message);
        let recipient = |address: &Address| QueueRecipient {
            address: address.clone(),
            class: if hold.is_some() {
                QueueClass::Held
            } else {
                directory.queue_class(address, Some(&mailbox.address))
            },
            attempts: 0,
            next_attempt: now,
            last_error: hold.unwrap_or_default().to_owned(),
        };
        let mut entry = QueueEntry {
            id,
            reverse_path: Some(mailbox.address.clone()),
            recipients: to.iter().map(recipient).collect(),
            arrived: now,
            // The store sets it.
            size: 0,
            eight_bit: !message.is_ascii(),
            parameters: MailParameters::default(),
        };
        let mut origin = QueueOrigin::of(kind, mailbox);
        if let Some(scripts) = &self.redirects {
            scripts.apply_rules(&mut entry, &mut origin, &mut message).await?;
        }
        let held = QueuedHold::of(&entry, Some(&origin), &message);
        let operation = Operation::ForwardFromQuarantine { mailbox: mailbox.id, change, entry, origin };
        let command = command.unwrap_or_else(groups::random_command);
        let group = Groups::group(mailbox.partition);
        let applied = self.groups.execute(group, command, operation, message, TIMEOUT).await?;
        if let Some(held) = held {
            Box::pin(held.announce(&self.groups, &self.hostname)).await;
        }
        Ok(applied)
    }
}

fn without_delivery_fields(message: &Bytes) -> Bytes {
    let own = headers::fields(message)
        .take_while(|field| marks::is_mark(field) || DELIVERY_FIELDS.iter().any(|name| field.is(name)));
    message.slice(own.map(|field| field.raw.len()).sum::<usize>()..)
}
