//! Mail that a list itself sends, and how it is queued.

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, Groups};
use quorumail_access::locale;
use quorumail_compose::{Message, Part};
use quorumail_events::Generated;
use quorumail_locale::{Locale, translate};
use quorumail_message::{Address, headers, list};
use quorumail_screening::Assessment;
use quorumail_store::{
    CommandId, ListRecord, ListRole, Op, QueueEntry, QueueId, QueueRecipient, Refusal, SUSPENDING_BOUNCES,
    Timestamp,
};

use crate::{Incoming, ListFailure, Lists, TIMEOUT, derive, entry_id, failed};

/// Returns the subject and the text of a notice, in the locale of its recipients.
pub(crate) type Wording<'a> = &'a (dyn Fn(&Locale) -> (String, String) + Sync);

/// The mail log's event for an entry that a list queues.
pub(crate) fn generated(entry: &QueueEntry, parent: Option<QueueId>) -> Generated {
    Generated {
        id: entry.id.to_string(),
        parent: parent.map(|id| id.to_string()),
        cause: "list",
        to: entry.recipients.iter().map(|recipient| recipient.address.to_string()).collect(),
    }
}

/// The author, if a login, SPF or DKIM proves the From address. Mail to any other may be backscatter.
pub(crate) fn proven_author<'a>(incoming: &'a Incoming<'_>) -> Option<&'a Address> {
    let author = &incoming.author;
    let is_proven = if author.is_ours {
        author.is_shown
    } else {
        Assessment::of_message(&incoming.body).author_authenticated
    };
    author.address.as_ref().filter(|_| is_proven)
}

impl Lists {
    /// A mail of the list itself. It says that a program wrote it, and reports on it come back to the list, which takes no notice of them:
    /// nothing comes of it but what a person answers. With the null reverse-path it would stay in mailboxes that forward, and what is for
    /// nobody, since anybody may be named as the author of mail from elsewhere, would wait in the queue for a person to look.
    pub(crate) async fn send_notice(
        &self,
        record: &ListRecord,
        id: QueueId,
        to: &[&Address],
        reply_to: Option<&Address>,
        wording: Wording<'_>,
    ) -> Result<(), ListFailure> {
        let locale = locale::of_recipients(&self.groups, to).await;
        let (subject, text) = wording(&locale);
        let now = groups::now();
        let body: Bytes = Message::default()
            .from(record.address.local(), list::part(&record.address, "owner", ""))
            .to(to)
            .addresses("Reply-To", reply_to)
            .subject(subject)
            .message_id(format!("{id}@{}", self.hostname))
            .auto_generated()
            .field("X-Loop", record.address.key())
            .finish(now.0, Part::text(&locale.marked(&text)))
            .into();
        let directory = self.groups.directory();
        let signed =
            self.signer.sign_as(&directory, record.address.domain(), &body, now.0.div_euclid(1000)).await;
        let reports = list::part(&record.address, "bounces", "");
        self.enqueue(record, id, None, Some(&reports), to, headers::prepend(&signed, &body)).await
    }

    /// Reports a suspension to the owners, or to the moderators if there are none; once for one `day`.
    pub(crate) async fn notify_of_suspension(
        &self,
        record: &ListRecord,
        member: &Address,
        day: i64,
    ) -> Result<(), ListFailure> {
        let (list, days) = (&record.address, SUSPENDING_BOUNCES);
        let id = entry_id(record, "suspended", QueueId(0), &format!("{day} {}", member.key()));
        let wording = |locale: &Locale| {
            let mut text = translate!(
                locale,
                "{member} no longer gets the posts of the mailing list {list},\n\
                 because its server has reported on {days} days that the address is invalid.\n\n",
                member,
                list,
                days
            );
            text.extend(
                self.page(record)
                    .map(|page| translate!(locale, "You can resume the member at\n{page}\n\n", page)),
            );
            let command = format!("quorumail list resume {list} {member}");
            text +=
                &translate!(locale, "An administrator can resume the member with\n\n  {command}\n", command);
            (translate!(locale, "{member} is suspended from {list}", member, list), text)
        };
        self.notify_owners(record, member, id, &wording).await
    }

    /// Sends a notice about a member to the other owners, or to the moderators if there are none.
    pub(crate) async fn notify_owners(
        &self,
        record: &ListRecord,
        member: &Address,
        id: QueueId,
        wording: Wording<'_>,
    ) -> Result<(), ListFailure> {
        let with_role = |role: ListRole| -> Vec<&Address> {
            let others = record.members.iter().filter(|other| other.role == role && other.address != *member);
            others.map(|other| &other.address).collect()
        };
        let owners = with_role(ListRole::Owner);
        let to = if owners.is_empty() { with_role(ListRole::Moderator) } else { owners };
        if to.is_empty() {
            return Ok(());
        }
        self.send_notice(record, id, &to, None, wording).await
    }

    pub(crate) async fn enqueue(
        &self,
        record: &ListRecord,
        id: QueueId,
        parent: Option<QueueId>,
        reverse_path: Option<&Address>,
        to: &[&Address],
        body: Bytes,
    ) -> Result<(), ListFailure> {
        let now = groups::now();
        let recipients =
            to.iter().map(|address| self.queued_from(Some(&record.address), address, now)).collect();
        let entry = QueueEntry {
            id,
            reverse_path: reverse_path.cloned(),
            recipients,
            arrived: now,
            size: u32::try_from(body.len()).unwrap_or(u32::MAX),
            eight_bit: !body.is_ascii(),
            parameters: Default::default(),
        };
        let event = generated(&entry, parent);
        let command = CommandId(derive("enqueue", id, ""));
        let group = Groups::group(record.partition);
        match self.groups.propose(group, command, Op::Enqueue(entry), body, TIMEOUT).await {
            Ok(_) => {
                event.record();
                Ok(())
            }
            Err(CommandFailure::Refused(Refusal::AlreadyExists(_))) => Ok(()),
            Err(error) => Err(failed(error)),
        }
    }

    /// A recipient that was never tried.
    pub fn queued(&self, address: &Address, now: Timestamp) -> QueueRecipient {
        self.queued_from(None, address, now)
    }

    /// The same, of mail that `account`, a list or a mailbox, sends.
    pub fn queued_from(
        &self,
        account: Option<&Address>,
        address: &Address,
        now: Timestamp,
    ) -> QueueRecipient {
        let class = self.groups.directory().queue_class(address, account);
        QueueRecipient {
            address: address.clone(),
            class,
            attempts: 0,
            next_attempt: now,
            last_error: String::new(),
        }
    }
}
