//! Posts to a list and mail to its owners: whether they are accepted, and how they are rewritten and stored.

use bytes::Bytes;
use mail_parser::MessageParser;
use quorumail_access::{
    groups::{self, CommandFailure},
    mailbox::SHARED_NAMESPACE,
};
use quorumail_authentication::suspect;
use quorumail_events::{Action, Generated, Handled};
use quorumail_message::{Address, headers, list};
use quorumail_screening::assessment::without_assessment;
use quorumail_store::{
    CommandId, ListPost, ListRecord, ListRole, Op, PostState, Posting, Refusal, Subscription,
};
use quorumail_text::Footers;

use crate::{
    Author, Incoming, LOOP, ListFailure, Lists,
    author::{self, from_address, written_authors},
    derive, entry_id, failed, held, link,
    metrics::PostOutcome,
    policy::{self, Judgement, SenderRule, Standing},
    refused, requests, token,
};

/// Characters of a subject that are kept for people.
pub(crate) const SUBJECT_CHARS: usize = 200;
/// How the subjects of out-of-office replies begin, in lower case.
const AWAY_SUBJECTS: [&str; 4] = ["automatic reply:", "auto-reply:", "autoreply:", "out of office"];

/// The post with the list's footer. One that is signed or encrypted, or has no readable text, stays as it is.
fn with_footer(post: Bytes, footer: &str) -> Bytes {
    if footer.trim().is_empty() {
        return post;
    }
    let mut footers = Footers::default();
    footers.push(footer, None);
    footers.add_to(&post).map_or(post, Bytes::from)
}

/// Why a post is probably not meant for the members.
fn mistake(record: &ListRecord, post: &[u8]) -> Option<String> {
    if requests::is_misdirected(post) {
        let address = list::part(&record.address, "request", "");
        return Some(format!("the message looks like a command for {address}"));
    }
    // Exchange marks its out-of-office replies as auto-generated, as alerts are marked, and translates their subject.
    let is_from_exchange = ["X-MS-Exchange-Inbox-Rules-Loop", "X-Auto-Response-Suppress", "In-Reply-To"]
        .iter()
        .all(|name| headers::has_field(post, name));
    let has_subject = || {
        let header = MessageParser::default().parse_headers(post);
        let subject = header.as_ref().and_then(|header| header.subject()).unwrap_or_default().to_lowercase();
        AWAY_SUBJECTS.iter().any(|start| subject.starts_with(start))
    };
    (list::is_automatic(post) && (is_from_exchange || has_subject()))
        .then(|| "the message looks like an automatic reply".to_owned())
}

impl Lists {
    /// What happens with a post of this author, without keeping it.
    pub async fn judged(
        &self,
        record: &ListRecord,
        incoming: &Incoming<'_>,
    ) -> Result<Judgement, ListFailure> {
        let judged = match crate::group::Stamp::of(&incoming.body) {
            Some(stamp) => Box::pin(self.judge_for_group(record, incoming, stamp)).await,
            None => {
                let record = self.opened_to_inner_member(record, &incoming.author).await?;
                self.judge(&record, incoming).await
            }
        };
        if matches!(judged, Err(ListFailure::Refused(..))) {
            self.metrics.count_post(PostOutcome::Refused);
        }
        judged
    }

    async fn judge(&self, record: &ListRecord, incoming: &Incoming<'_>) -> Result<Judgement, ListFailure> {
        if list::has_passed(&incoming.body, &record.address) {
            return Err(refused(
                554,
                LOOP,
                format!("mail loop detected: the message has already passed through list {}", record.address),
            ));
        }
        // Lists that have each other for moderators, here or in two clusters, would tell each other of their notices without end.
        let is_notice = |author: &Address| list::is_notice(&incoming.body, author);
        if incoming.reverse_path.is_none()
            || list::is_automatic_answer(&incoming.body)
            || incoming.author.address.as_ref().is_some_and(is_notice)
        {
            return Err(refused(550, "5.7.1", "automatic replies are not accepted by mailing lists"));
        }
        self.check_authors(record, incoming).await?;
        let standing = match incoming.author.address.as_ref().filter(|_| incoming.author.is_shown) {
            // The other list has decided, and nobody would learn of a refusal.
            _ if incoming.author.has_passed => Standing::Member(ListRole::Owner),
            Some(author) => {
                let (names, remembered) = self.known_as(record, author).await?;
                match policy::standing(record, &names, &remembered) {
                    Standing::Stranger if self.has_rule(record, author, SenderRule::Allowed) => {
                        Standing::Member(ListRole::Member)
                    }
                    standing => standing,
                }
            }
            None => Standing::Stranger,
        };
        // RFC 3463 3.8: mailing list expansion prohibited.
        let prohibited = |text: String| Err(refused(550, "5.7.2", text));
        let judgement =
            match self.judge_standing(record, &incoming.author, standing, incoming.body.len()).await? {
                // The list would sign it.
                Judgement::Relay if suspect::is_marked(&incoming.body) => {
                    Judgement::Hold(suspect::explanation(&incoming.body).to_owned())
                }
                Judgement::Relay if !incoming.author.has_passed => {
                    mistake(record, &incoming.body).map_or(Judgement::Relay, Judgement::Hold)
                }
                Judgement::Hold(why)
                    if standing == Standing::Stranger
                        && record.posting == Posting::Members
                        && self.groups.directory().lets_organisation_post(record.id) =>
                {
                    Judgement::Hold(format!("{why} or proven to be in the organisation"))
                }
                judgement => judgement,
            };
        match judgement {
            Judgement::Relay => Ok(Judgement::Relay),
            Judgement::Refuse => prohibited(format!("only owners may post to list {}", record.address)),
            Judgement::Hold(why) => {
                if self.has_moderator(record).await? {
                    return Ok(Judgement::Hold(why));
                }
                prohibited(format!("{why}, and list {} has no moderator", record.address))
            }
        }
    }

    /// Applies `posting`, unless the author is an allowed address, and the size limit. An owner's permission only
    /// saves the approval of each post.
    pub(crate) async fn judge_standing(
        &self,
        record: &ListRecord,
        author: &Author,
        standing: Standing,
        size: usize,
    ) -> Result<Judgement, ListFailure> {
        let judgement = policy::judge(record, standing, size);
        let Some(who) = author.address.as_ref().filter(|_| author.is_shown && judgement != Judgement::Relay)
        else {
            return Ok(judgement);
        };
        let is_allowed = policy::is_named(&self.groups.directory(), record, &self.sender_names(record, who))
            || (judgement != Judgement::Refuse && self.is_allowed_by_owner(record, who).await?);
        Ok(if is_allowed { policy::judge_size(record, size) } else { judgement })
    }

    /// Whether the resource has the rule for this address, or for another address of its mailbox.
    pub(crate) fn has_rule(&self, record: &ListRecord, who: &Address, rule: SenderRule) -> bool {
        let (directory, names) = (self.groups.directory(), self.sender_names(record, who));
        names.iter().any(|name| policy::sender_rule(&directory, record, name) == Some(rule))
    }

    /// Refuses a post with a banned address in From, unless an outer list has decided on it.
    async fn check_authors(&self, record: &ListRecord, incoming: &Incoming<'_>) -> Result<(), ListFailure> {
        if incoming.author.has_passed {
            return Ok(());
        }
        let mut all = written_authors(&incoming.body);
        all.extend(incoming.author.address.clone());
        self.check_none_banned(record, &all).await
    }

    /// Refuses posts to a list that would distribute them to nobody.
    pub async fn check_members(&self, record: &ListRecord) -> Result<(), ListFailure> {
        if self.has_recipients(record).await? {
            return Ok(());
        }
        // A refusal is permanent, and this replica may lag behind.
        let current = self.groups.directory_is_current().await;
        current.map_err(|error| ListFailure::Unavailable(error.to_string()))?;
        let directory = self.groups.directory();
        if let Some(current) = directory.list(record.id)
            && self.has_recipients(&current).await?
        {
            return Ok(());
        }
        // A selector loses its members with their Mailboxes.
        let is_pending = |one: &quorumail_store::Removal| one.is_deleted_account() && one.is_unconfirmed();
        if directory.lacks_accounts(groups::now()) || !directory.removals_where(is_pending).is_empty() {
            let text = format!("the members of {} may be awaiting restore", record.address);
            return Err(ListFailure::Unavailable(text));
        }
        self.metrics.count_post(PostOutcome::Refused);
        // RFC 3463 3.3: mailing list expansion problem.
        Err(refused(550, "5.2.4", format!("list {} has no members who get its mail", record.address)))
    }

    async fn has_recipients(&self, record: &ListRecord) -> Result<bool, ListFailure> {
        // Usually one member settles it, without reading all subscribers.
        if let Some(first) = record.members.first()
            && self.subscriber(record, &first.address).await?.is_none()
        {
            return Ok(true);
        }
        let remembered = self.subscribers(record).await?;
        Ok(!self.recipients(record, &remembered).is_empty())
    }

    pub(crate) async fn post(&self, record: &ListRecord, incoming: &Incoming<'_>) -> Result<(), ListFailure> {
        let judgement = self.judged(record, incoming).await?;
        self.check_members(record).await?;
        let (body, subject) = match crate::group::unchanged(record, &incoming.body) {
            Some(unchanged) => unchanged,
            None => match self.rewritten(record, incoming).await {
                (body, subject) if matches!(judgement, Judgement::Hold(_)) => {
                    (held::with_author_mark(record.id, incoming, body), subject)
                }
                rewritten => rewritten,
            },
        };
        let (id, state) = match judgement {
            Judgement::Hold(why) => (token::held_id(incoming.id), PostState::Held(why)),
            _ => (incoming.id, PostState::Expanding(None)),
        };
        let post = ListPost {
            id,
            list: record.id,
            state,
            author: incoming.author.address.as_ref().map(Address::to_string).unwrap_or_default(),
            subject,
            arrived: groups::now(),
            size: 0,
            eight_bit: incoming.eight_bit,
        };
        let held = matches!(post.state, PostState::Held(_)).then(|| post.clone());
        let command = CommandId(derive("post", id, &record.id.to_string()));
        match self.once(record, command, Op::PostToList(post), body).await {
            Ok(()) | Err(CommandFailure::Refused(Refusal::AlreadyExists(_))) => {}
            Err(error) => return Err(failed(error)),
        }
        if let Some(post) = held {
            // A held post has an id of its own, which its copies name as their parent.
            let (parent, to) = (Some(incoming.id.to_string()), vec![record.address.to_string()]);
            Generated { id: id.to_string(), parent, cause: "list", to }.record();
            if let PostState::Held(why) = &post.state {
                let (to, reason) = (vec![record.address.to_string()], why.clone());
                Handled { id: id.to_string(), action: Action::Held, place: "moderation", to, reason }
                    .record();
            }
            self.metrics.count_post(PostOutcome::Held);
            self.notify_moderators(record, &post, &incoming.body).await;
            self.notify_author_of_hold(record, &post, incoming).await;
        }
        Ok(())
    }

    /// Keeps a post out of a backup in the list's home. It comes back once.
    pub async fn bring_back(
        &self,
        record: &ListRecord,
        post: ListPost,
        body: Bytes,
    ) -> Result<(), CommandFailure> {
        let op = Op::BringBack(Box::new(Op::PostToList(post)));
        self.once(record, groups::random_command(), op, body).await
    }

    /// The message as all members get it, and its subject.
    async fn rewritten(&self, record: &ListRecord, incoming: &Incoming<'_>) -> (Bytes, String) {
        let from = from_address(&incoming.body);
        let from = from.as_ref();
        let keeps_from = match from {
            Some(author) => self.keeps_from(record, incoming, author).await,
            None => false,
        };
        let header = MessageParser::default().parse_headers(incoming.body.as_ref());
        let subject = header.as_ref().and_then(|header| header.subject()).unwrap_or_default();
        let name = header.as_ref().and_then(|header| header.from()?.first()?.name()).unwrap_or_default();
        let hidden = (!keeps_from).then(|| (from.or(incoming.reverse_path).unwrap_or(&record.address), name));
        let archive = self.archive(record);
        let rewriting = list::Rewriting {
            list: &record.address,
            prefix: &record.subject_prefix,
            reply_to_list: record.reply_to_list,
            takes_posts: record.posting != Posting::Owners,
            takes_members: record.subscription != Subscription::Closed,
            archive: archive.as_deref(),
            subject,
            hidden_author: hidden,
        };
        let shown =
            subject.chars().map(|c| if c.is_control() { ' ' } else { c }).take(SUBJECT_CHARS).collect();
        // A suspect post is distributed only with a moderator's approval, and members may then forward it. The list has
        // judged its score for all of them.
        let body = list::rewrite(&without_assessment(&suspect::unmarked(&incoming.body)), &rewriting);
        let body = with_footer(body, &self.groups.directory().list_settings(record.id).footer);
        (author::with_organizer_mark(incoming, body), shown)
    }

    /// Where mail programs find the archive of a list: none where it has none, or others do not know this host. Without `;AUTH=*` they would
    /// log in as anonymous (RFC 5092 3.2).
    fn archive(&self, record: &ListRecord) -> Option<String> {
        let has_one = link::is_public(&self.hostname) && self.groups.directory().has_archive(record.id);
        has_one.then(|| {
            let (folder, address) = (list::percent(SHARED_NAMESPACE.trim_end_matches('/')), &record.address);
            format!("imap://;AUTH=*@{}/{folder}/{}", self.hostname, list::uri(address))
        })
    }

    pub(crate) async fn to_owners(
        &self,
        record: &ListRecord,
        incoming: &Incoming<'_>,
    ) -> Result<(), ListFailure> {
        if list::has_passed(&incoming.body, &list::part(&record.address, "owner", "")) {
            return Err(refused(
                554,
                LOOP,
                "mail loop detected: the message has already been sent to the list owners",
            ));
        }
        let owners = record.members.iter().filter(|member| member.role == ListRole::Owner);
        let (local, mut outside): (Vec<&Address>, Vec<&Address>) = owners
            .map(|member| &member.address)
            .partition(|owner| self.groups.directory().is_hosted_for(owner, &record.address));
        if local.is_empty() && outside.is_empty() {
            return Err(refused(550, "5.1.1", format!("list {} has no owners", record.address)));
        }
        if suspect::is_marked(&incoming.body) {
            // Relayed from our address, it would pass SPF.
            outside.clear();
            if local.is_empty() {
                return Err(refused(
                    550,
                    "5.7.1",
                    format!("{}, so the message is not relayed", suspect::explanation(&incoming.body)),
                ));
            }
        }
        let loops = format!("X-Loop: {}\r\n", list::part(&record.address, "owner", "").key());
        let body = headers::prepend(&loops, &incoming.body);
        for owner in outside {
            // RFC 7208 2.4: other systems take mail from us only with a return path in our domains.
            let path = incoming.reverse_path.map(|_| token::bounces(record, owner));
            let id = entry_id(record, "owners", incoming.id, &owner.key());
            self.enqueue(record, id, Some(incoming.id), path.as_ref(), &[owner], body.clone()).await?;
        }
        if local.is_empty() {
            return Ok(());
        }
        let id = entry_id(record, "owners", incoming.id, "");
        self.enqueue(record, id, Some(incoming.id), incoming.reverse_path, &local, body).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit;

    #[test]
    fn an_out_of_office_reply_is_a_mistake_and_an_alert_is_none() {
        let is_mistake = |fields: &str| {
            let post = format!("Auto-Submitted: auto-generated\r\n{fields}\r\n\r\nText\r\n");
            mistake(&testkit::list(), post.as_bytes()).is_some()
        };
        let ticket = "X-Auto-Response-Suppress: All\r\nIn-Reply-To: <a@b>\r\nSubject: Re: disk full";
        assert!(!is_mistake(ticket) && !is_mistake("Subject: Cron <root@host>"));
        assert!(is_mistake(&format!("X-MS-Exchange-Inbox-Rules-Loop: pat@example.net\r\n{ticket}")));
        assert!(is_mistake("Subject: Automatic reply: lunch"));
        assert_eq!(mistake(&testkit::list(), b"Subject: Out of office on Monday\r\n\r\nText\r\n"), None);
    }
}
