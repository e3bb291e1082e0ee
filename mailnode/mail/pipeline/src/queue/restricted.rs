//! Forwarding of mail that must not leave the cluster.
//!
//! Nobody may read a mailbox that only forwards. Its local targets therefore get such mail, and the others a notice.

use std::sync::Arc;

use bytes::Bytes;
use quorumail_access::locale;
use quorumail_access::{
    data::MailboxData,
    groups::{self, CommandFailure},
};
use quorumail_authentication::suspect;
use quorumail_compose::{Message, Part};
use quorumail_events::Generated;
use quorumail_locale::{Locale, translate};
use quorumail_message::{Address, MailParameters, headers};
use quorumail_screening::Verdict;
use quorumail_sieve::TrackingKey;
use quorumail_store::{
    Forwarding, MAILBOX_DATA_LEVEL, OriginKind, QueueEntry, QueueId, QueueOrigin, Resolution,
};

use super::Outbox;
use crate::{
    forwarding::Route,
    rules,
    sieve::{
        Report, derive,
        tracking::{Tracking, unavailable},
    },
};

/// Between two notices of one mailbox for the same restriction.
const NOTICE_INTERVAL_SECONDS: u64 = 24 * 3600;

/// Why a message must not be forwarded to other systems.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Restriction {
    /// Receivers would count it against us.
    Spam,
    /// Its failure could not be reported (RFC 5321 4.5.5).
    NoSender,
    /// Our return path would make it look authentic.
    Suspect,
    /// An outgoing mail rule refuses it for some targets, which may also be local.
    Rule,
}

impl Restriction {
    pub(crate) fn of(reverse_path: Option<&Address>, verdict: Verdict, message: &[u8]) -> Option<Self> {
        if verdict != Verdict::Deliver {
            Some(Self::Spam)
        } else if reverse_path.is_none() {
            Some(Self::NoSender)
        } else {
            suspect::is_marked(message).then_some(Self::Suspect)
        }
    }

    /// The name in metrics.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Spam => "spam",
            Self::NoSender => "no_sender",
            Self::Suspect => "suspect",
            Self::Rule => "rule",
        }
    }

    /// The text of a notice. It quotes nothing that the sender chose.
    fn notice(self, locale: &Locale, mailbox: &Address) -> String {
        let reason = match self {
            Self::Spam => translate!(locale, "It is probably spam."),
            Self::NoSender => translate!(locale, "It is a bounce or an automatic reply."),
            Self::Suspect => translate!(locale, "Its sender could not be verified, and may be forged."),
            Self::Rule => translate!(locale, "A mail rule of the organisation does not allow it."),
        };
        locale.marked(&translate!(
            locale,
            "A message for {mailbox} was not forwarded to you.\n{reason}\n\n\
             It is waiting in that mailbox. Sign in to read it, or ask your administrator.\n\
             You get this notice at most once a day, so more messages may be waiting.\n",
            mailbox,
            reason
        ))
    }
}

impl Outbox<'_> {
    /// Removes the targets that must not get the message from the route, and returns them.
    pub(super) fn restrict(&self, route: &mut Route, restriction: Restriction) -> Vec<Address> {
        let directory = self.queue.groups.directory();
        let is_withheld =
            |address: &mut Address| match directory.resolve_from(address, Some(&self.mailbox.address)) {
                Resolution::Mailbox(_) => false,
                // A list shows suspect mail to its moderators.
                Resolution::List(..) => restriction != Restriction::Suspect,
                Resolution::NoSuchUser | Resolution::NotLocal => true,
            };
        route.to.extract_if(.., is_withheld).collect()
    }

    /// Removes the targets for which a mail rule refuses the message, and returns them.
    pub(super) async fn remove_refused(
        &self,
        to: &mut Vec<Address>,
        sender: Option<&Address>,
        message: &Bytes,
    ) -> Result<Vec<Address>, CommandFailure> {
        let Self { queue, mailbox, entry, .. } = *self;
        let (metrics, id) = (Some(&queue.verdicts.metrics), Some(entry.id));
        let found = rules::refused_targets(&queue.groups, metrics, id, (mailbox, sender), to, message);
        let refused = Box::pin(found).await.map_err(CommandFailure::Unavailable)?;
        to.retain(|address| !refused.contains(address));
        Ok(refused)
    }

    /// The reverse-path of what the mailbox forwards.
    pub(super) fn forward_path(&self) -> Option<&Address> {
        self.entry.reverse_path.as_ref().map(|_| &self.mailbox.address)
    }

    /// Serves the targets of a user's forwarding or redirect, after the mailbox has kept the message instead.
    pub(crate) async fn redirect_restricted(
        &self,
        to: Vec<Address>,
        restriction: Restriction,
        is_limited: bool,
        report: &mut Report,
    ) -> Result<(), CommandFailure> {
        let Self { queue, mailbox, entry, body, .. } = *self;
        if headers::was_delivered_to(body, &mailbox.address) {
            return Ok(());
        }
        if restriction == Restriction::Rule {
            return self.notify(&to, restriction).await;
        }
        let forwarding = Forwarding { to, keep_copy: true };
        let mut route = queue
            .follow(mailbox, &forwarding, entry.reverse_path.as_ref(), body)
            .await
            .map_err(unavailable)?;
        let withheld = self.restrict(&mut route, restriction);
        self.remove_refused(&mut route.to, self.forward_path(), body).await?;
        if !route.to.is_empty() {
            self.redirect(&route, &Default::default(), is_limited, report).await?;
        }
        self.notify(&withheld, restriction).await
    }

    /// Notifies these targets that mail waits in the mailbox, unless another delivery has done so recently.
    pub(super) async fn notify(
        &self,
        to: &[Address],
        restriction: Restriction,
    ) -> Result<(), CommandFailure> {
        let Self { queue, mailbox, entry: parent, command, .. } = *self;
        if to.is_empty() || queue.groups.consensus.level() < MAILBOX_DATA_LEVEL {
            return Ok(());
        }
        let (data, now) = (MailboxData::new(Arc::clone(&queue.groups), mailbox), groups::now());
        let tracking = Tracking { data: &data, table: "notice", delivery: command, now };
        if !tracking.insert(TrackingKey([restriction as u8; 16]), NOTICE_INTERVAL_SECONDS, false).await? {
            return Ok(());
        }
        let (command, host, address) = (derive(command, "notice"), &queue.hostname, &mailbox.address);
        let id = QueueId(command.0);
        let locale = locale::of_mailbox(&queue.groups, mailbox).await;
        let message = Message::default()
            .from(&locale::system_name(&locale), format!("postmaster@{host}"))
            .to([address])
            .message_id(format!("{id}@{host}"))
            .auto_generated()
            .subject(translate!(locale, "Mail is waiting in {address}", address))
            .finish(now.0, Part::text(&restriction.notice(&locale, address)));
        let directory = queue.groups.directory();
        let message = queue.signer.signed_report(&directory, host, message.into(), now).await;
        let mut to = to.to_vec();
        self.remove_refused(&mut to, None, &message).await?;
        if to.is_empty() {
            return Ok(());
        }
        let entry = QueueEntry {
            id,
            reverse_path: None,
            recipients: to.iter().map(|to| queue.lists.queued_from(Some(address), to, now)).collect(),
            arrived: now,
            size: u32::try_from(message.len()).unwrap_or(u32::MAX),
            eight_bit: !message.is_ascii(),
            parameters: MailParameters::default(),
        };
        let origin = Some(QueueOrigin::of(OriginKind::Automatic, mailbox));
        queue.enqueue(directory.home(mailbox), entry, origin, message, command).await.map_err(unavailable)?;
        let (parent, to) = (Some(parent.id.to_string()), to.iter().map(Address::to_string).collect());
        Generated { id: id.to_string(), parent, cause: "notice", to }.record();
        Ok(())
    }
}
