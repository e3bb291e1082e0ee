//! Distribution groups: lists that pass a message on unchanged. ADR 68.
//!
//! Mail to a group is stored and expanded like a post. What a post lacks for that, such as the envelope sender, is in
//! a [`Stamp`] in its header. The stamp alone makes it a group's mail, so neither a deletion nor a change of the type
//! affects what has been accepted.

mod expansion;
mod stamp;

use bytes::Bytes;
use mail_parser::MessageParser;
use quorumail_access::groups;
use quorumail_message::{Address, headers, list};
use quorumail_store::{Directory, ListRecord, ListRole, Resolution, Timestamp};
use quorumail_token::constant_time_eq;

pub use self::stamp::{GroupCopy, Stamp, accepted_post, logged_in, post_field, stamped};
use crate::{
    Author, Incoming, LOOP, ListFailure, Lists, entry_id,
    policy::{self, Judgement, SenderRule, Standing},
    posting::SUBJECT_CHARS,
    refused, token,
};

/// Marks mail that a user sends with a group's address as its reverse-path. A bounce returns it with the header.
const TOKEN_FIELD: &str = "X-Quorumail-Bounce-Token";
/// Our queue and the next one may each keep a message for five days (RFC 5321 4.5.4.1).
const TOKEN_DAYS: i64 = 10;
/// Octets of a bounce that are searched for a token.
const MAX_SEARCHED: usize = 256 * 1024;
/// Tokens of one bounce that are tried.
const MAX_TOKENS: usize = 8;
/// Most members of a group without owners who are sent the bounce of an outside member's copy.
const MAX_BOUNCE_READERS: usize = 20;

fn day(time: Timestamp) -> i64 {
    time.0.div_euclid(24 * 60 * 60 * 1000)
}

fn token_field(group: &ListRecord, at: Timestamp) -> String {
    format!("{TOKEN_FIELD}: {}\r\n", token::of_sent_mail(group, day(at)))
}

/// The header field for mail that a user sends at this time, if its reverse-path is a group.
pub fn bounce_field(directory: &Directory, reverse_path: &Address, at: Timestamp) -> Option<String> {
    let group = directory.list_named(reverse_path).filter(|list| directory.is_group(list.id))?;
    Some(token_field(&group, at))
}

/// Whether a bounce returns mail that was recently sent as the group.
fn returns_own_mail(group: &ListRecord, bounce: &[u8], now: Timestamp) -> bool {
    let text = String::from_utf8_lossy(&bounce[..bounce.len().min(MAX_SEARCHED)]);
    let fields = text.lines().filter_map(|line| line.split_once(':'));
    let tokens = fields.filter(|(name, _)| name.trim().eq_ignore_ascii_case(TOKEN_FIELD));
    tokens.take(MAX_TOKENS).any(|(_, found)| {
        let mut days = day(now) - TOKEN_DAYS..=day(now) + 1;
        days.any(|day| constant_time_eq(found.trim(), &token::of_sent_mail(group, day)))
    })
}

/// The message as all members get it, and its subject; `None` unless it is a group's mail.
pub(crate) fn unchanged(record: &ListRecord, message: &[u8]) -> Option<(Bytes, String)> {
    Stamp::of(message)?;
    let header = MessageParser::default().parse_headers(message);
    let subject = header.as_ref().and_then(|header| header.subject()).unwrap_or_default();
    let shown = subject.chars().map(|c| if c.is_control() { ' ' } else { c }).take(SUBJECT_CHARS).collect();
    Some((headers::prepend(&format!("X-Loop: {}\r\n", record.address.key()), message), shown))
}

impl Lists {
    /// Refuses a request to join or leave a group.
    pub(crate) fn check_subscribable(&self, record: &ListRecord) -> Result<(), ListFailure> {
        if !self.groups.directory().is_group(record.id) {
            return Ok(());
        }
        let text = format!("{} is a group; its administrators decide who is a member", record.address);
        Err(refused(550, "5.7.1", text))
    }

    /// Unlike a list, a group takes spam, bounces and automatic mail: each member's own settings decide on them.
    pub(crate) async fn judge_for_group(
        &self,
        record: &ListRecord,
        incoming: &Incoming<'_>,
        stamp: Stamp,
    ) -> Result<Judgement, ListFailure> {
        let (address, body) = (&record.address, &incoming.body);
        if list::has_passed(body, address) {
            let text = format!("mail loop detected: the message has already passed through group {address}");
            return Err(refused(554, LOOP, text));
        }
        let is_own_bounce = incoming.reverse_path.is_none() && returns_own_mail(record, body, groups::now());
        let judgement = if is_own_bounce {
            Judgement::Relay
        } else {
            self.judge_author(record, &incoming.author, body).await?
        };
        // RFC 3463 3.8: mailing list expansion prohibited.
        if judgement == Judgement::Refuse {
            return Err(refused(550, "5.7.2", format!("only owners may post to group {address}")));
        }
        if let Judgement::Hold(why) = &judgement {
            // Groups that moderate each other would hold each other's notices without end.
            let is_notice = incoming.author.address.as_ref().is_some_and(|from| list::is_notice(body, from));
            if is_notice || !self.has_moderator(record).await? {
                return Err(refused(550, "5.7.2", format!("group {address} refuses the message: {why}")));
            }
        }
        self.check_reach(record, stamp, body).await?;
        Ok(judgement)
    }

    /// Applies `posting`, the size limit, and the allowed and banned senders.
    async fn judge_author(
        &self,
        record: &ListRecord,
        author: &Author,
        body: &Bytes,
    ) -> Result<Judgement, ListFailure> {
        if author.has_passed {
            return Ok(Judgement::Relay);
        }
        self.check_none_banned(record, &crate::author::written_authors(body)).await?;
        let record = self.opened_to_inner_member(record, author).await?;
        let mut standing = Standing::Stranger;
        if let Some(who) = author.address.as_ref().filter(|_| author.is_shown) {
            let (names, remembered) = self.known_as(&record, who).await?;
            standing = policy::standing(&record, &names, &remembered);
            let directory = self.groups.directory();
            let is_allowed =
                |name: &Address| policy::sender_rule(&directory, &record, name) == Some(SenderRule::Allowed);
            if is_allowed(who) || names.iter().any(is_allowed) {
                standing = standing.max(Standing::Member(ListRole::Member));
            }
        }
        self.judge_standing(&record, author, standing, body.len()).await
    }

    /// Refuses a message that no member would get.
    async fn check_reach(&self, record: &ListRecord, stamp: Stamp, body: &Bytes) -> Result<(), ListFailure> {
        let directory = self.groups.directory();
        // Usually one member settles it, without reading the inner groups.
        if record.members.iter().any(|member| is_local_mailbox(&directory, record, &member.address)) {
            return Ok(());
        }
        self.check_members(record).await?;
        let (expansion, address) = (self.flattened(record, stamp, body).await?, &record.address);
        if !expansion.members.is_empty() {
            Ok(())
        } else if expansion.withheld.is_empty() {
            // RFC 3463 3.3: mailing list expansion problem.
            Err(refused(550, "5.2.4", format!("group {address} has no members who get its mail")))
        } else {
            Err(refused(
                550,
                "5.7.1",
                format!("group {address} does not relay spam, bounces or suspect mail"),
            ))
        }
    }

    /// Passes the bounce of an outside member's copy on to the owners, or to the members of a small group without any.
    pub(crate) async fn bounced_to_group(
        &self,
        record: &ListRecord,
        return_token: &str,
        incoming: &Incoming<'_>,
    ) -> Result<(), ListFailure> {
        let body = &incoming.body;
        let is_bounce = list::is_permanent_failure(body)
            || (incoming.reverse_path.is_none() && !list::is_automatic_answer(body));
        if !is_bounce || token::bounced(record, return_token, std::iter::empty()).is_none() {
            return Ok(());
        }
        let directory = self.groups.directory();
        let readers = bounce_readers(record, |address| is_local_mailbox(&directory, record, address));
        if readers.is_empty() {
            tracing::warn!(group = %record.address, "a copy for an outside member bounced; no owner to notify");
            return Ok(());
        }
        let id = entry_id(record, "bounce", incoming.id, "");
        self.enqueue(record, id, Some(incoming.id), None, &readers, body.clone()).await
    }
}

fn is_local_mailbox(directory: &Directory, group: &ListRecord, address: &Address) -> bool {
    let found = directory.resolve_from(address, Some(&group.address));
    matches!(found, Resolution::Mailbox(mailbox) if mailbox.permissions.receive)
}

fn bounce_readers(group: &ListRecord, is_local: impl Fn(&Address) -> bool) -> Vec<&Address> {
    let mut readers: Vec<_> = group.members.iter().filter(|member| is_local(&member.address)).collect();
    if readers.len() > MAX_BOUNCE_READERS || readers.iter().any(|member| member.role == ListRole::Owner) {
        readers.retain(|member| member.role == ListRole::Owner);
    }
    readers.into_iter().map(|member| &member.address).collect()
}

#[cfg(test)]
mod tests {
    use quorumail_store::{ListMember, ListSecret};

    use super::*;
    use crate::testkit;

    const DAY: i64 = 24 * 60 * 60 * 1000;

    #[test]
    fn a_bounce_is_recognised_for_ten_days_and_only_by_the_group_that_sent_the_mail() {
        let (group, sent) = (testkit::list(), Timestamp(20_000 * DAY));
        let bounce = format!("Subject: Undelivered\r\n\r\n{}To: x@y.test\r\n", token_field(&group, sent));
        let after = |days: i64| returns_own_mail(&group, bounce.as_bytes(), sent.plus_millis(days * DAY));
        assert_eq!([0, 10, 11].map(after), [true, true, false]);
        let other = ListRecord { secret: ListSecret([8; 32]), ..group.clone() };
        assert!(!returns_own_mail(&other, bounce.as_bytes(), sent));
        for forged in [String::new(), format!("{TOKEN_FIELD}:\r\n"), format!("{TOKEN_FIELD}: aaaa\r\n")] {
            assert!(!returns_own_mail(&group, forged.as_bytes(), sent), "{forged}");
        }
    }

    #[test]
    fn bounces_of_outside_members_go_to_the_owners_and_never_to_a_crowd() {
        let names = |group: &ListRecord, remote: &str| -> Vec<String> {
            let readers = bounce_readers(group, |address| address.local() != remote);
            readers.into_iter().map(|address| address.local().to_owned()).collect()
        };
        let mut group = testkit::list();
        assert_eq!(names(&group, ""), ["carol"]);
        assert_eq!(names(&group, "carol"), ["alice", "bob"]);
        group.members.extend((0..MAX_BOUNCE_READERS).map(|number| ListMember {
            address: format!("m{number}@example.org").parse().unwrap(),
            role: ListRole::Member,
        }));
        assert!(names(&group, "carol").is_empty());
    }

    #[test]
    fn mail_without_a_stamp_is_a_lists() {
        assert_eq!(unchanged(&testkit::list(), b"Subject: hello\r\n\r\n"), None);
    }
}
