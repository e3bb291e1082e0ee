//! Messages that wait for a moderator: who learns of them, and what becomes of them.

use bytes::Bytes;
use mail_parser::MessageParser;
use quorumail_access::groups::{self, CommandFailure, Groups, QueryFailure};
use quorumail_events::{Action, Handled};
use quorumail_locale::{Locale, translate};
use quorumail_message::{Address, list};
use quorumail_store::{ListPost, ListRecord, Op, PostState, Query, QueueId, Refusal, Reply, Resolution};

use crate::{
    Incoming, ListFailure, Lists, TIMEOUT,
    entries::{MailingListEntry, Origin, attribution},
    entry_id, failed,
    held::{known_author, quoted_text},
    notices::proven_author,
    refused, token, worker,
};

/// The actor in the audit trail for a reply that has the token, but is not proven to be a moderator's.
const UNVERIFIED: &str = "unverified reply";
/// Characters of a post's subject that the subject of its notice repeats.
const NAMED_CHARS: usize = 80;

/// What becomes of a post that waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// It goes to the members.
    Approve,
    /// It goes away, as a moderator says.
    Refuse,
    /// It goes away, since no moderator said anything.
    Expire,
}

impl Lists {
    /// What a moderator says: the first word of the text decides.
    pub(crate) async fn moderated(
        &self,
        record: &ListRecord,
        token: &str,
        incoming: &Incoming<'_>,
    ) -> Result<(), ListFailure> {
        let Some(approve) = decision(&incoming.body) else {
            let text = "the reply must begin with the word approve or refuse";
            return Err(refused(550, "5.6.0", text));
        };
        let gone = || refused(550, "5.7.1", "no request is pending for this address");
        let origin = self.replying_moderator(record, incoming);
        let actor = if origin.by.is_empty() { UNVERIFIED.to_owned() } else { origin.by.clone() };
        let held =
            self.posts(record).await?.into_iter().filter(|post| matches!(post.state, PostState::Held(_)));
        if let Some(post) = held.into_iter().find(|post| token::of_post(record, post.id) == token) {
            let (decision, action) =
                if approve { (Decision::Approve, "list.approve") } else { (Decision::Refuse, "list.reject") };
            self.audit(record, &actor, action, &[format!("post {} from {}", post.id, post.author)]).await?;
            return match self.decide(record, post.id, decision).await {
                Err(CommandFailure::Refused(Refusal::NotFound(_))) => Err(gone()),
                Err(error) => Err(failed(error)),
                Ok(()) => Ok(()),
            };
        }
        let remembered = self.subscribers(record).await?;
        let asker = remembered.iter().find(|subscriber| {
            subscriber.asked.is_some() && token::of_asker(record, &subscriber.address) == token
        });
        let asker = asker.ok_or_else(gone)?;
        self.audit(
            record,
            &actor,
            if approve { "list.admit" } else { "list.refuse" },
            &[asker.address.key()],
        )
        .await?;
        self.answer(record, &asker.address, approve, incoming.id, origin).await
    }

    /// Anybody who has read a moderator's mail can reply, under any name.
    fn replying_moderator(&self, record: &ListRecord, incoming: &Incoming<'_>) -> MailingListEntry {
        let Some(who) = proven_author(incoming).filter(|who| self.is_moderator(record, who)) else {
            return attribution(Origin::Moderator, None);
        };
        let directory = self.groups.directory();
        let account = directory.owner(who).filter(|_| directory.is_hosted_for(who, &record.address));
        let mut origin = attribution(Origin::Moderator, account.as_deref());
        if account.is_none() {
            origin.by = who.key();
        }
        origin
    }

    /// Whether anybody learns of what waits. Another list does not: it takes no notices. It is not known
    /// while somebody who would may be on their way back.
    pub(crate) async fn has_moderator(&self, record: &ListRecord) -> Result<bool, ListFailure> {
        let directory = self.groups.directory();
        let moderators = |record: &ListRecord| -> Vec<(Resolution, bool)> {
            record.moderators().map(|address| directory.resolve_at(address, groups::now())).collect()
        };
        let learns =
            |(found, _): &(Resolution, bool)| matches!(found, Resolution::Mailbox(_) | Resolution::NotLocal);
        if moderators(record).iter().any(learns) {
            return Ok(true);
        }
        // A refusal is for good, and the replica here may lag behind.
        let current = self.groups.directory_is_current().await;
        current.map_err(|error| ListFailure::Unavailable(error.to_string()))?;
        let found = directory.list(record.id).map(|record| moderators(&record)).unwrap_or_default();
        let somebody = found.iter().any(learns);
        if !somebody && found.iter().any(|(_, may_come)| *may_come) {
            let text = format!("the moderators of {} may be awaiting restore", record.address);
            return Err(ListFailure::Unavailable(text));
        }
        Ok(somebody)
    }

    /// Moderators are told; a failure is logged, for the message is safe and can be seen with the command.
    pub(crate) async fn notify_moderators(&self, record: &ListRecord, post: &ListPost, message: &[u8]) {
        let moderators: Vec<&Address> = record.moderators().collect();
        if moderators.is_empty() {
            return;
        }
        let PostState::Held(why) = &post.state else { return };
        let answer = list::part(&record.address, "moderate", &token::of_post(record, post.id));
        let wording = |locale: &Locale| {
            let author = if post.author.is_empty() {
                translate!(locale, "an unknown sender")
            } else {
                post.author.clone()
            };
            let text = translate!(
                locale,
                "A message to the mailing list {list} requires your approval: {why}.\n\n  \
                 From:    {author}\n  Subject: {subject}\n  Id:      {id}\n\n\
                 Reply to this message with approve as the first word to distribute the message\n\
                 to the members, or with refuse to reject it. Without a reply, it is discarded\n\
                 after {days} days.\n",
                list = record.address,
                why = locale.clause(why),
                author,
                subject = post.subject,
                id = post.id,
                days = worker::HELD_DAYS,
            );
            (
                notice_subject(locale, record, &post.subject, &author),
                text + &self.held_details(locale, record, message),
            )
        };
        let id = entry_id(record, "held", post.id, "");
        if let Err(error) = self.send_notice(record, id, &moderators, Some(&answer), &wording).await {
            tracing::warn!(post = %post.id, ?error, "failed to notify moderators of a held message");
        }
    }

    /// Lets a held post go to the members, or away; of the latter its author learns.
    pub async fn decide(
        &self,
        record: &ListRecord,
        post: QueueId,
        decision: Decision,
    ) -> Result<(), CommandFailure> {
        self.decide_with_reason(record, post, decision, "").await
    }

    /// The same, with a `reason` that the notice to the author quotes.
    pub async fn decide_with_reason(
        &self,
        record: &ListRecord,
        post: QueueId,
        decision: Decision,
        reason: &str,
    ) -> Result<(), CommandFailure> {
        if decision != Decision::Approve {
            // First, so that none goes away in silence whatever fails in between. It is told once, however often this is tried.
            self.notify_author(record, post, decision, reason).await?;
        }
        let op = Op::DecidePost { list: record.id, post, approve: decision == Decision::Approve };
        let group = Groups::group(record.partition);
        self.groups.propose(group, groups::random_command(), op, Bytes::new(), TIMEOUT).await?;
        let (action, reason) = match decision {
            Decision::Approve => (Action::Released, "approved by a moderator"),
            Decision::Refuse => (Action::Deleted, "rejected by a moderator"),
            Decision::Expire => (Action::Expired, "no moderator decided in time"),
        };
        let (to, reason) = (vec![record.address.to_string()], reason.to_owned());
        Handled { id: post.to_string(), action, place: "moderation", to, reason }.record();
        Ok(())
    }

    /// Tells the author of a held post that it goes away, if a login, SPF or DKIM has proven who that is.
    async fn notify_author(
        &self,
        record: &ListRecord,
        post: QueueId,
        decision: Decision,
        reason: &str,
    ) -> Result<(), CommandFailure> {
        let query = Query::ListPost { list: record.id, post };
        let (post, body) = match self.groups.query(Groups::group(record.partition), &query, TIMEOUT).await {
            Ok(Reply::ListPost(Some(found))) => found,
            // Whose it is cannot be read: it goes all the same.
            Ok(_) | Err(QueryFailure::Unreadable(_)) => return Ok(()),
            Err(error) => return Err(CommandFailure::Unavailable(error.to_string())),
        };
        let Some(author) = known_author(&post, &body) else { return Ok(()) };
        let list = &record.address;
        let wording = |locale: &Locale| {
            let mut text = match decision {
                Decision::Expire => translate!(
                    locale,
                    "Your message to the mailing list {list}\n\
                     was discarded after waiting {days} days for moderator approval.",
                    list,
                    days = worker::HELD_DAYS
                ),
                Decision::Approve | Decision::Refuse => {
                    translate!(
                        locale,
                        "Your message to the mailing list {list}\nwas rejected by a moderator.",
                        list
                    )
                }
            };
            text += &translate!(locale, "\n\n  Subject: {subject}\n", subject = post.subject);
            if !reason.is_empty() {
                text +=
                    &translate!(locale, "\nThe moderator wrote:\n\n{reason}", reason = quoted_text(reason));
            }
            (translate!(locale, "Your message to {list} was not distributed", list), text)
        };
        let id = entry_id(record, "refused", post.id, "");
        let told = self.send_notice(record, id, &[&author], None, &wording).await;
        told.map_err(|failure| match failure {
            ListFailure::Refused(_, _, text) | ListFailure::Full(text) | ListFailure::Unavailable(text) => {
                CommandFailure::Unavailable(text)
            }
        })
    }
}

/// The post comes first, because mail programs cut off long subjects.
fn notice_subject(locale: &Locale, record: &ListRecord, subject: &str, author: &str) -> String {
    let (list, subject) = (&record.address, subject.trim());
    if subject.is_empty() {
        return translate!(locale, "A message from {author} to {list} requires approval", author, list);
    }
    let cut = subject.char_indices().nth(NAMED_CHARS).map(|(end, _)| format!("{}...", &subject[..end]));
    translate!(
        locale,
        "\"{subject}\" to {list} requires approval",
        subject = cut.as_deref().unwrap_or(subject),
        list
    )
}

/// The first word of a message's own text, where it decides something.
fn decision(message: &[u8]) -> Option<bool> {
    let parsed = MessageParser::default().parse(message)?;
    let text = parsed.body_text(0)?;
    first_word(&text).or_else(|| first_word(below_quotation(&text)?))
}

fn first_word(text: &str) -> Option<bool> {
    let word = text.split(|c: char| !c.is_alphabetic()).find(|word| !word.is_empty())?.to_lowercase();
    match word.as_str() {
        "approve" | "approved" => Some(true),
        "refuse" | "refused" | "reject" | "rejected" => Some(false),
        _ => None,
    }
}

/// What follows the quotation, if only an attribution precedes it. An empty line must come first, because the rest of
/// a wrapped line could be the words of the held post.
fn below_quotation(text: &str) -> Option<&str> {
    let above = text.split_once("\n>")?.0.trim();
    let is_attribution = above.ends_with(':') && above.lines().count() <= 2;
    let (_, below) = text.rsplit_once("\n>")?.1.split_once('\n')?;
    let (gap, own) = below.split_once('\n')?;
    ((is_attribution || above.is_empty() || above.starts_with('>')) && gap.trim().is_empty()).then_some(own)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit;

    #[test]
    fn without_other_proof_only_who_logged_in_learns_what_became_of_a_message() {
        let post = ListPost {
            id: QueueId(1),
            list: testkit::list().id,
            state: PostState::Held("the author is not a member".to_owned()),
            author: "bob@example.org".to_owned(),
            subject: String::new(),
            arrived: groups::now(),
            size: 0,
            eight_bit: false,
        };
        let told =
            |protocol, is_hidden| known_author(&post, &testkit::post(protocol, "bob@example.org", is_hidden));
        assert_eq!(told("ESMTPSA", false), Some("bob@example.org".parse().unwrap()));
        assert_eq!((told("ESMTPSA", true), told("ESMTPS", true), told("ESMTPS", false)), (None, None, None));
    }

    #[test]
    fn the_subject_of_a_notice_names_the_post() {
        let named =
            |subject: &str| notice_subject(&Locale::default(), &testkit::list(), subject, "bob@example.net");
        assert_eq!(named("Lunch"), "\"Lunch\" to announce@example.org requires approval");
        assert_eq!(named(" "), "A message from bob@example.net to announce@example.org requires approval");
        assert!(named(&"é".repeat(200)).starts_with(&format!("\"{}...\" to ", "é".repeat(NAMED_CHARS))));
    }

    #[test]
    fn a_moderator_decides_with_the_first_word() {
        let says = |text: &str| decision(format!("Subject: Re: x\r\n\r\n{text}").as_bytes());
        assert_eq!(says("approve\r\n> quoted"), Some(true));
        assert_eq!(says("\r\n  Refuse, please\r\n"), Some(false));
        assert_eq!(says("I am away and cannot approve"), None);
        assert_eq!((says(""), decision(b"")), (None, None));
        assert_eq!(says("Approved, thanks"), Some(true));
        assert_eq!(
            says("On Monday, team wrote:\r\n> A message\r\n> > approve\r\n\r\nrefuse\r\n"),
            Some(false)
        );
        assert_eq!(says("On Monday, team wrote:\r\n> > a wrapped\r\napprove\r\napprove\r\n"), None);
        assert_eq!(says("Not sure.\r\n> A message\r\n\r\napprove\r\n"), None);
    }
}
