//! Joining and leaving a list: requests, confirmations and approvals.

use std::time::Duration;

use bytes::Bytes;
use quorumail_access::groups;
use quorumail_locale::{Locale, translate};
use quorumail_message::{Address, list};
use quorumail_store::{CommandId, ListRecord, MemberDelivery, Op, QueueId, SubscriberChange, Subscription};

use crate::{
    Incoming, ListFailure, Lists, derive,
    entries::{MailingListEntry, Origin, attribution},
    entry_id, failed, policy, refused, requests,
    token::{self, Asked},
};

/// Between two mails of the same purpose to one address, which somebody else may have named.
const ASK_AGAIN: Duration = Duration::from_secs(600);

/// Addresses of which this is remembered; with more, all are forgotten.
const MAX_ASKED: usize = 10_000;

/// A request by mail that its author must confirm.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Confirmable {
    Membership(Asked),
    Delivery(MemberDelivery),
}

impl Confirmable {
    /// In English, the list's address follows it.
    pub(crate) fn action(self, locale: &Locale) -> String {
        match self {
            Self::Membership(Asked::Join) => translate!(locale, "subscribe to"),
            Self::Membership(Asked::Leave) => translate!(locale, "unsubscribe from"),
            Self::Delivery(MemberDelivery::Posts) => translate!(locale, "get each post of"),
            Self::Delivery(MemberDelivery::Digest) => translate!(locale, "get a daily digest of"),
            Self::Delivery(MemberDelivery::Nothing) => translate!(locale, "get no posts of"),
        }
    }
}

impl Lists {
    /// Whether somebody may become a member by mail. Who left a closed list could never be one again otherwise.
    fn may_join(&self, record: &ListRecord, who: &Address) -> bool {
        record.subscription != Subscription::Closed
            || policy::listed(record, &self.groups.directory().names_from(who, &record.address)).is_some()
    }

    /// Somebody wants to come or go.
    pub(crate) async fn asked(
        &self,
        record: &ListRecord,
        asked: Asked,
        incoming: &Incoming<'_>,
    ) -> Result<(), ListFailure> {
        let Some(who) = incoming.author.address.as_ref() else { return Ok(()) };
        if asked == Asked::Join {
            self.check_not_banned(record, who).await?;
        }
        let is_known = incoming.author.is_ours && incoming.author.is_shown;
        // Others learn it when they confirm: whoever writes in somebody's name must not be told here whether that is a member.
        if asked == Asked::Join && is_known && !self.may_join(record, who) {
            return Err(refused(
                550,
                "5.7.1",
                format!("list {} does not accept subscriptions by mail", record.address),
            ));
        }
        if asked == Asked::Join
            && record.subscription == Subscription::Approve
            && !self.has_moderator(record).await?
        {
            let text = format!("list {} has no moderator to approve subscriptions", record.address);
            return Err(refused(550, "5.7.1", text));
        }
        let at_once = match asked {
            Asked::Join => record.subscription == Subscription::Open,
            Asked::Leave => true,
        };
        if (is_known && at_once) || (asked == Asked::Leave && requests::is_proven_click(record, incoming)) {
            return self.carry_out(record, asked, who, incoming.id).await;
        }
        let token = token::confirmation(record, asked, who, groups::now());
        self.ask_to_confirm(record, who, Confirmable::Membership(asked), &token, incoming.id).await
    }

    /// Sends `token` to the address that a request names.
    pub(crate) async fn ask_to_confirm(
        &self,
        record: &ListRecord,
        who: &Address,
        wanted: Confirmable,
        token: &str,
        request: QueueId,
    ) -> Result<(), ListFailure> {
        let question = format!("{} {wanted:?} {}", record.id, who.key());
        if !self.may_ask(&question) {
            return Ok(());
        }
        let list = &record.address;
        let wording = |locale: &Locale| {
            let action = wanted.action(locale);
            let text = translate!(
                locale,
                "We received a request for {who} to\n{action} the mailing list {list}.\n\n\
                 To confirm, reply to this message within three days; no changes are needed.\n\
                 Or send this line to {address}:\n\n  {command}\n\nOtherwise, ignore this message.\n",
                who,
                action,
                list,
                address = list::part(list, "request", ""),
                command = format!("confirm {token}"),
            );
            (translate!(locale, "Confirm that you want to {action} {list}", action, list), text)
        };
        let (id, confirm) =
            (entry_id(record, "confirm", request, &who.key()), list::part(list, "confirm", token));
        let told = self.send_notice(record, id, &[who], Some(&confirm), &wording).await;
        if told.is_err() {
            // The sender tries again, and must not be taken for one who was asked already.
            self.asked.lock().remove(&question);
        }
        told
    }

    pub(crate) async fn confirmed(
        &self,
        record: &ListRecord,
        token: &str,
        incoming: &Incoming<'_>,
    ) -> Result<(), ListFailure> {
        let author = incoming.author.address.as_ref();
        let now = groups::now();
        let change = [author, incoming.reverse_path]
            .into_iter()
            .flatten()
            .find_map(|who| Some((who, token::confirmed_delivery(record, token, who, now)?)));
        if let Some((who, delivery)) = change {
            return self.change_delivery(record, who, delivery, incoming.id).await;
        }
        let who = [author, incoming.reverse_path].into_iter().flatten();
        let found = who.map(|who| (who, token::confirmed(record, token, who, now)));
        let Some((who, asked)) = found.into_iter().find_map(|(who, asked)| Some((who, asked?))) else {
            return Err(refused(
                550,
                "5.7.1",
                "the confirmation has expired or is not valid for this sender",
            ));
        };
        if asked == Asked::Join {
            self.check_not_banned(record, who).await?;
        }
        if asked == Asked::Join && !self.may_join(record, who) {
            return Err(refused(
                550,
                "5.7.1",
                format!("list {} does not accept subscriptions by mail", record.address),
            ));
        }
        if asked == Asked::Join && record.subscription == Subscription::Approve {
            self.change(record, incoming.id, who, SubscriberChange::Ask).await?;
            return self.notify_of_join_request(record, who, incoming.id).await;
        }
        self.carry_out(record, asked, who, incoming.id).await
    }

    /// Somebody comes or goes, and is told so.
    async fn carry_out(
        &self,
        record: &ListRecord,
        asked: Asked,
        who: &Address,
        id: QueueId,
    ) -> Result<(), ListFailure> {
        match asked {
            Asked::Join => self.subscribe(record, who, id, attribution(Origin::Mail, None)).await,
            Asked::Leave => {
                self.take_out(record, who, id).await?;
                self.notify_member(record, who, id, Asked::Leave).await
            }
        }
    }

    /// Makes somebody a member who has asked for it, and notifies them.
    pub(crate) async fn subscribe(
        &self,
        record: &ListRecord,
        who: &Address,
        id: QueueId,
        origin: MailingListEntry,
    ) -> Result<(), ListFailure> {
        let names = self.groups.directory().names_from(who, &record.address);
        if let Some(name) = policy::listed(record, &names) {
            self.change(record, id, name, SubscriberChange::Join { listed: true }).await?;
            // Perhaps they asked by another of their addresses.
            self.change(record, id, who, SubscriberChange::Refuse).await?;
        } else {
            self.admit(record, id, who, origin).await?;
        }
        self.notify_member(record, who, id, Asked::Join).await
    }

    async fn notify_member(
        &self,
        record: &ListRecord,
        who: &Address,
        id: QueueId,
        done: Asked,
    ) -> Result<(), ListFailure> {
        let list = &record.address;
        let wording = |locale: &Locale| {
            let text = match done {
                Asked::Join => {
                    translate!(locale, "{who} is now subscribed to the mailing list {list}.\n", who, list)
                }
                Asked::Leave => translate!(
                    locale,
                    "{who} has been unsubscribed from the mailing list {list}.\n",
                    who,
                    list
                ),
            };
            (translate!(locale, "Your subscription to {list}", list), text)
        };
        self.send_notice(record, entry_id(record, "welcome", id, &who.key()), &[who], None, &wording).await
    }

    /// Somebody is a member no more, by whichever of their addresses they were; whether they were one.
    pub async fn take_out(
        &self,
        record: &ListRecord,
        who: &Address,
        id: QueueId,
    ) -> Result<bool, ListFailure> {
        let (names, remembered) = self.known_as(record, who).await?;
        let leaving = policy::leaving(record, &names, &remembered);
        if leaving.iter().any(|(_, listed)| *listed) {
            self.check_subscribable(record)?;
        }
        for (name, listed) in &leaving {
            self.change(record, id, name, SubscriberChange::Leave { listed: *listed }).await?;
        }
        // A later subscription starts with single posts.
        self.set_delivery(record, who, MemberDelivery::Posts).await?;
        Ok(!leaving.is_empty())
    }

    /// A member leaves with the link of a copy. Whether the link is right; when they left before, nothing happens.
    pub async fn leave(&self, list: &Address, who: &Address, token: &str) -> Result<bool, ListFailure> {
        if self.groups.directory_is_current().await.is_err() {
            return Err(ListFailure::Unavailable("the directory cannot be read".to_owned()));
        }
        let record = self.groups.directory().list_named(list);
        let Some(record) = record.filter(|record| token::is_of_leaving(record, who, token)) else {
            return Ok(false);
        };
        self.check_subscribable(&record)?;
        self.take_out(&record, who, groups::random_queue_id()).await?;
        Ok(true)
    }

    /// What an administrator says to somebody who asked to become a member.
    pub async fn answer_asker(
        &self,
        record: &ListRecord,
        who: &Address,
        approve: bool,
        id: QueueId,
    ) -> Result<(), ListFailure> {
        self.answer(record, who, approve, id, attribution(Origin::Administrator, None)).await
    }

    /// Admits or refuses a subscription request. `origin` says who does.
    pub(crate) async fn answer(
        &self,
        record: &ListRecord,
        who: &Address,
        approve: bool,
        id: QueueId,
        origin: MailingListEntry,
    ) -> Result<(), ListFailure> {
        if approve {
            self.check_not_banned(record, who).await?;
            return self.subscribe(record, who, id, origin).await;
        }
        self.change(record, id, who, SubscriberChange::Refuse).await
    }

    /// Changes what is remembered of an address; once for one `id`.
    pub async fn change(
        &self,
        record: &ListRecord,
        id: QueueId,
        who: &Address,
        change: SubscriberChange,
    ) -> Result<(), ListFailure> {
        let command = CommandId(derive("change", id, &format!("{} {} {change:?}", record.id, who.key())));
        let op = Op::ChangeSubscriber { list: record.id, address: who.clone(), change };
        let origin = match change {
            SubscriberChange::Leave { .. } => self.origin_of(record, who).await?,
            _ => None,
        };
        self.once(record, command, op, Bytes::new()).await.map_err(failed)?;
        if let Some(origin) = origin {
            self.delete_unused(record, who, &origin).await;
        }
        Ok(())
    }

    pub(crate) async fn notify_of_join_request(
        &self,
        record: &ListRecord,
        who: &Address,
        id: QueueId,
    ) -> Result<(), ListFailure> {
        let moderators: Vec<&Address> = record.moderators().collect();
        if moderators.is_empty() {
            return Ok(());
        }
        let answer = list::part(&record.address, "moderate", &token::of_asker(record, who));
        let list = &record.address;
        let wording = |locale: &Locale| {
            let text = translate!(
                locale,
                "{who} has asked to subscribe to the mailing list {list}.\n\n\
                 Reply to this message with approve as the first word to accept the request, or\n\
                 with refuse to reject it.\n",
                who,
                list
            );
            (translate!(locale, "{who}: Subscription request for {list}", who, list), text)
        };
        self.send_notice(
            record,
            entry_id(record, "asker", id, &who.key()),
            &moderators,
            Some(&answer),
            &wording,
        )
        .await
    }

    /// Whether enough time has passed since an address was last asked: somebody else may have named it.
    pub(crate) fn may_ask(&self, what: &str) -> bool {
        let now = std::time::Instant::now();
        let mut asked = self.asked.lock();
        if asked.get(what).is_some_and(|last| now.duration_since(*last) < ASK_AGAIN) {
            return false;
        }
        if asked.len() >= MAX_ASKED {
            asked.clear();
        }
        asked.insert(what.to_owned(), now);
        true
    }
}
