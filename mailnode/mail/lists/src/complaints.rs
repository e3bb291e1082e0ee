//! Unsubscribes a member who has reported a post as spam.

use quorumail_access::groups;
use quorumail_locale::{Locale, translate};
use quorumail_message::Address;
use quorumail_opaque::boxed;
use quorumail_store::{ListPart, QueueId, Resolution};

use crate::{ListFailure, Lists, entry_id, token};

impl Lists {
    /// Takes a complaint about a message with this return path. Only a member's own token has an effect (ADR 20), and
    /// none in a group, whose members cannot leave.
    #[boxed]
    pub async fn complained(&self, return_path: &Address) -> Result<(), ListFailure> {
        let directory = self.groups.directory();
        let Resolution::List(record, ListPart::Bounces(token)) = directory.resolve(return_path) else {
            return Ok(());
        };
        if directory.is_group(record.id) {
            return Ok(());
        }
        let remembered = self.subscribers(&record).await?;
        let others = remembered.iter().map(|subscriber| &subscriber.address);
        let Some(member) = token::bounced(&record, &token, others) else { return Ok(()) };
        if !self.recipients(&record, &remembered).iter().any(|(_, address)| *address == member) {
            return Ok(());
        }
        // First, so that no member leaves unnoticed whatever fails in between.
        let day = groups::now().0.div_euclid(24 * 60 * 60 * 1000);
        let id = entry_id(&record, "complained", QueueId(0), &format!("{day} {}", member.key()));
        let list = &record.address;
        let wording = |locale: &Locale| {
            let text = translate!(
                locale,
                "{member} has reported a post of the mailing list {list} as spam,\n\
                 and no longer gets its posts. To return, the member can subscribe again.\n",
                member,
                list
            );
            (translate!(locale, "{member} is unsubscribed from {list}", member, list), text)
        };
        self.notify_owners(&record, &member, id, &wording).await?;
        self.take_out(&record, &member, groups::random_queue_id()).await?;
        tracing::info!(%list, %member, "unsubscribed a member who has reported a post as spam");
        Ok(())
    }
}
