//! Release links: whoever has one may release one message into the INBOX of its recipient, until it expires.
//!
//! A link's token is `MAILBOX-NUMBER.EXPIRY.MAC`. The MAC is keyed BLAKE3, with a random key for each mailbox that lives
//! in the replicated store. Numbers are never reused, so a link that was used once finds no message again.

use std::sync::Arc;

use quorumail_access::groups;
use quorumail_access::locale;
use quorumail_store::{MailboxRecord, QuarantineKey, QuarantinedMessage, Timestamp};
use quorumail_token::{Token, TokenError, compat};

use crate::{MessageId, Quarantine, QuarantineError, Releaser};

pub use crate::text::Summary;

/// Path below which the links are served.
pub const PATH: &str = "/quarantine/release";

/// Why a link does not release its message.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// This cluster did not issue it, or its mailbox was deleted.
    #[error("the link is not valid")]
    Invalid,
    /// It was issued here, and its time is over.
    #[error("the link has expired")]
    Expired,
    /// The link is valid, but its message cannot be released.
    #[error(transparent)]
    Quarantine(#[from] QuarantineError),
}

fn sign(key: &QuarantineKey, id: MessageId, expiry: i64) -> String {
    compat::sign_release(&key.0, &id.to_string(), expiry)
}

fn check(token: &Token<'_>, key: &QuarantineKey, now: Timestamp) -> Result<(), LinkError> {
    compat::verify_release(token, &key.0, now.0.div_euclid(1000)).map(|_| ()).map_err(|error| match error {
        TokenError::Invalid => LinkError::Invalid,
        TokenError::Expired => LinkError::Expired,
    })
}

impl Quarantine {
    /// The URL that releases a message.
    pub(crate) fn link(&self, key: &QuarantineKey, message: &QuarantinedMessage) -> String {
        let token = sign(key, MessageId::of(message), self.expiry(message).0.div_euclid(1000));
        format!("{}{PATH}/{token}", self.origin)
    }

    /// What a link would release. Changes nothing.
    pub async fn inspect_link(&self, token: &str) -> Result<Summary, LinkError> {
        let (mailbox, message) = self.resolve(token).await?;
        Ok(self.summary_in(&locale::of_mailbox(&self.groups, &mailbox).await, &mailbox, &message))
    }

    /// Releases the message of a link.
    pub async fn release_by_link(&self, token: &str) -> Result<Summary, LinkError> {
        let (mailbox, message) = self.resolve(token).await?;
        self.release(&mailbox, message.number, Releaser::User, None).await?;
        Ok(self.summary_in(&locale::of_mailbox(&self.groups, &mailbox).await, &mailbox, &message))
    }

    async fn resolve(&self, token: &str) -> Result<(Arc<MailboxRecord>, QuarantinedMessage), LinkError> {
        let resolved = async {
            let token = Token::parse(token).ok_or(LinkError::Invalid)?;
            let id: MessageId = token.unverified_payload().parse().map_err(|_| LinkError::Invalid)?;
            let mailbox = self.mailbox(id).await?.ok_or(LinkError::Invalid)?;
            let state = self.state(&mailbox).await?.ok_or(LinkError::Invalid)?;
            check(&token, &state.key, groups::now())?;
            let (message, _) = self.message(&mailbox, id.number, 0).await?;
            if message.hold_reason().needs_administrator() {
                return Err(LinkError::from(QuarantineError::Dangerous));
            }
            Ok((mailbox, message))
        };
        resolved.await.inspect_err(|error| self.metrics.count_refused_link(error))
    }

    /// The mailbox of a message; `None` if it does not exist or was deleted.
    pub async fn mailbox(&self, id: MessageId) -> Result<Option<Arc<MailboxRecord>>, QuarantineError> {
        if let Some(record) = self.groups.directory().mailbox(id.mailbox) {
            return Ok(Some(record));
        }
        self.groups.directory_is_current().await?;
        Ok(self.groups.directory().mailbox(id.mailbox))
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::MailboxId;

    use super::*;

    const KEY: QuarantineKey = QuarantineKey([7; 32]);

    fn token() -> String {
        sign(&KEY, MessageId { mailbox: MailboxId(12), number: 7 }, 5000)
    }

    fn verify(text: &str, key: &QuarantineKey, now: i64) -> Result<(), LinkError> {
        check(&Token::parse(text).ok_or(LinkError::Invalid)?, key, Timestamp(now))
    }

    #[test]
    fn a_token_is_valid_with_its_key_until_it_expires() {
        assert!(verify(&token(), &KEY, 5_000_999).is_ok());
        assert!(matches!(verify(&token(), &KEY, 5_001_000), Err(LinkError::Expired)));
        assert!(matches!(verify(&token(), &QuarantineKey([8; 32]), 0), Err(LinkError::Invalid)));
    }

    #[test]
    fn a_token_with_any_character_changed_or_cut_off_is_invalid() {
        let token = token();
        for at in 0..token.len() {
            let mut changed = token.clone();
            changed.replace_range(at..=at, if &token[at..=at] == "3" { "4" } else { "3" });
            for text in [&changed, &token[..at]] {
                assert!(matches!(verify(text, &KEY, 0), Err(LinkError::Invalid)), "{text}");
            }
        }
    }

    #[test]
    fn the_format_of_release_0_2_is_issued_and_the_common_one_is_accepted_too() {
        assert_eq!(token(), "12-7.5000.069d60bdf92b904284c9f47534f78373");
        let common = quorumail_token::sign(&KEY.0, "12-7", 5000);
        assert!(verify(&common, &KEY, 0).is_ok());
        assert!(matches!(verify(&common, &KEY, 5_000_000), Err(LinkError::Expired)));
        assert!(matches!(verify(&common[..token().len()], &KEY, 0), Err(LinkError::Invalid)));
    }
}
