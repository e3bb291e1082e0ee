//! The digest: one message that tells a user what is new in their quarantine, with release links.
//!
//! One command appends it to the INBOX and marks its messages as notified, and only if no other digest came first. So
//! each message is announced once, whichever nodes try. For a mailbox that only forwards, the command queues it instead.

use askama::Template;
use bytes::Bytes;
use quorumail_access::groups::{self, INBOX};
use quorumail_access::locale;
use quorumail_compose::{Message, Part};
use quorumail_events::{Generated, Stored};
use quorumail_locale::{Locale, translate};
use quorumail_message::Domain;
use quorumail_store::{
    Applied, MAX_QUARANTINE_BATCH, MailboxId, MailboxRecord, OriginKind, QuarantineChange, QuarantineState,
    QueueId, Refusal, Timestamp,
};

use crate::{Quarantine, QuarantineError, queries::location, text::Summary};

/// Messages that one digest lists. The others are only counted.
const MAX_LISTED: usize = 100;

/// One message of a digest.
struct Item {
    summary: Summary,
    /// `None` if only an administrator may release it.
    link: Option<String>,
}

/// The content of a digest.
struct Digest {
    locale: Locale,
    mailbox: String,
    items: Vec<Item>,
    /// New messages beyond the listed ones.
    unlisted: usize,
}

#[derive(Template)]
#[template(path = "digest.html")]
struct Html<'a> {
    digest: &'a Digest,
}

impl Digest {
    fn title(&self) -> String {
        match self.items.len() + self.unlisted {
            1 => translate!(self.locale, "1 new message in your quarantine"),
            count => translate!(self.locale, "{count} new messages in your quarantine", count),
        }
    }

    fn text(&self) -> String {
        let Self { locale, mailbox, items, unlisted } = self;
        let mut text = translate!(
            locale,
            "{title}\n\n\
             Mail for {mailbox} was held because it may be unwanted or dangerous.\n\
             To get a message, open its link and press \"Release\". If you do nothing, it is\n\
             deleted when it expires. Sender addresses can be forged.\n",
            title = self.title(),
            mailbox,
        );
        for Item { summary: Summary { from, subject, received, expires, reason, .. }, link } in items {
            text += &translate!(
                locale,
                "\nFrom:     {from}\nSubject:  {subject}\nReceived: {received}\nExpires:  {expires}\nReason:   {reason}\n",
                from,
                subject,
                received,
                expires,
                reason = locale.phrase(reason),
            );
            text += &match link {
                Some(link) => translate!(locale, "Release:  {link}\n", link),
                None => translate!(locale, "Only an administrator can release this message.\n"),
            };
        }
        if *unlisted > 0 {
            text += &translate!(
                locale,
                "\nNot listed: {unlisted} more. Ask your administrator if you are missing a message.\n",
                unlisted
            );
        }
        locale.marked(&(text + &translate!(locale, "\nRelease links never ask for your password.")))
    }

    /// A `multipart/alternative` message (RFC 2046 5.1.4), marked as automatic (RFC 3834 5).
    fn to_message(&self, host: &Domain, id: QueueId, now: Timestamp) -> Bytes {
        let html = Html { digest: self }.render().expect("the template formats only strings and numbers");
        let parts = [
            Part::encoded_text("text/plain", &self.text()),
            Part::encoded_text("text/html", &self.locale.page(&html)),
        ];
        let sender = locale::sender_name(translate!(self.locale, "Mail quarantine"));
        let header = Message::notice(&sender, host, &self.mailbox, id).subject(self.title());
        header.finish(now.0, Part::multipart("alternative", parts)).into()
    }
}

impl Quarantine {
    /// Sends the digest of one mailbox, or of all, without waiting for the schedule. Returns how many were delivered.
    pub async fn send_digests(&self, mailbox: Option<&MailboxRecord>) -> Result<u32, QuarantineError> {
        if let Some(mailbox) = mailbox {
            let Some(state) = self.state(mailbox).await? else { return Ok(0) };
            return self.send_digest(mailbox, &state).await.map(u32::from);
        }
        self.groups.directory_is_current().await?;
        let mut sent = 0;
        for group in self.groups.partitions() {
            let mut states = self.states(group, MailboxId(0)).await?;
            while let Some(last) = states.last() {
                let next = MailboxId(last.mailbox.0 + 1);
                for state in &states {
                    let Some(mailbox) = self.groups.directory().mailbox(state.mailbox) else { continue };
                    match self.send_digest(&mailbox, state).await {
                        Err(QuarantineError::OverQuota) => {}
                        delivered => sent += u32::from(delivered?),
                    }
                }
                states = self.states(group, next).await?;
            }
        }
        Ok(sent)
    }

    /// Announces the messages that were new in `state`. Returns `false` if there are none, or if another digest has
    /// covered them since.
    pub(crate) async fn send_digest(
        &self,
        mailbox: &MailboxRecord,
        state: &QuarantineState,
    ) -> Result<bool, QuarantineError> {
        let Some((digest, through)) = self.compose(mailbox, state).await? else { return Ok(false) };
        let id = groups::random_queue_id();
        let message = digest.to_message(&self.hostname, id, groups::now());
        let change = QuarantineChange::Digest { after: state.notified, through, quota: mailbox.quota };
        let route = self.digest_route(mailbox, &message).await?;
        let targets = (!route.keep_copy).then_some(route.to);
        let applied = match &targets {
            Some(to) => {
                self.forward(
                    mailbox,
                    None,
                    change,
                    (id, OriginKind::Automatic),
                    (to.as_slice(), None),
                    self.signed(message).await,
                )
                .await
            }
            None => self.change(location(mailbox), None, change, message).await,
        };
        match applied {
            Ok(_) if targets.is_some() => {}
            Ok(Applied::Appended { .. }) => {}
            Ok(_) => {
                self.metrics.count_digest("over_quota");
                return Err(QuarantineError::OverQuota);
            }
            Err(QuarantineError::Refused(Refusal::Conflict(_)) | QuarantineError::NotFound) => {
                return Ok(false);
            }
            Err(error) => return Err(error),
        }
        self.metrics.count_digest("delivered");
        let (id, mailbox) = (id.to_string(), digest.mailbox);
        if let Some(to) = targets {
            Generated { id, parent: None, cause: "digest", to: to.iter().map(ToString::to_string).collect() }
                .record();
            return Ok(true);
        }
        Generated { id: id.clone(), parent: None, cause: "digest", to: vec![mailbox.clone()] }.record();
        Stored { id, mailbox, folder: INBOX.to_owned(), reason: String::new() }.record();
        Ok(true)
    }

    /// The digest of the messages after the last notified one, and the highest number that it covers.
    async fn compose(
        &self,
        mailbox: &MailboxRecord,
        state: &QuarantineState,
    ) -> Result<Option<(Digest, u64)>, QuarantineError> {
        if state.pending == 0 {
            return Ok(None);
        }
        let (group, _) = location(mailbox);
        let (mut listed, mut count, mut through) = (Vec::new(), 0, state.notified);
        while through < state.last {
            let page =
                self.page(group, Some(mailbox.id), (mailbox.id, through), MAX_QUARANTINE_BATCH).await?;
            let Some(last) = page.last() else { break };
            (count, through) = (count + page.len(), last.number);
            listed.extend(page);
            // The messages most likely to be wanted come first.
            listed.sort_by_key(|message| (message.hold_reason().needs_administrator(), message.score));
            listed.truncate(MAX_LISTED);
        }
        let locale = locale::of_mailbox(&self.groups, mailbox).await;
        let items = listed.iter().map(|message| Item {
            summary: self.summary_in(&locale, mailbox, message),
            link: (!message.hold_reason().needs_administrator()).then(|| self.link(&state.key, message)),
        });
        let digest = Digest {
            mailbox: mailbox.address.to_string(),
            items: items.collect(),
            unlisted: count - listed.len(),
            locale,
        };
        Ok((count > 0).then_some((digest, through)))
    }
}

#[cfg(test)]
mod tests {
    use mail_parser::MessageParser;

    use super::*;

    #[test]
    fn a_digest_has_text_and_html_and_a_subject_stays_text() {
        let item = |subject: &str, link: Option<&str>| Item {
            summary: Summary {
                mailbox: "alice@example.org".to_owned(),
                from: "a@x.org".to_owned(),
                subject: subject.to_owned(),
                received: "then".to_owned(),
                expires: "later".to_owned(),
                reason: "why".to_owned(),
            },
            link: link.map(str::to_owned),
        };
        let items = vec![item("<img src=x> \u{fc}", Some("https://h/one")), item("invoice", None)];
        let digest =
            Digest { locale: Locale::default(), mailbox: "alice@example.org".to_owned(), items, unlisted: 3 };

        let message = digest.to_message(&"mail.example.org".parse().unwrap(), QueueId(1), Timestamp(0));

        assert!(message.is_ascii() && message.split(|byte| *byte == b'\n').all(|line| line.len() < 80));
        let parsed = MessageParser::default().parse(message.as_ref()).unwrap();
        assert_eq!(parsed.subject(), Some("5 new messages in your quarantine"));
        let (text, html) = (parsed.body_text(0).unwrap(), parsed.body_html(0).unwrap());
        assert!(text.contains("<img src=x> \u{fc}") && !html.contains("<img"), "{text}\n{html}");
        for body in [text, html] {
            assert_eq!(body.matches("https://").count(), 1, "{body}");
            assert!(body.contains("Only an administrator") && body.contains("3 more"), "{body}");
        }
    }
}
