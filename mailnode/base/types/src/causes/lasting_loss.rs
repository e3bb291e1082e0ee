//! The losses of a migration that follow from a lasting property of one item.
//!
//! An administrator may accept such a cause in advance. No failure to read or write belongs here, because an outage of the
//! source would then make mailboxes Done. The id of an accepted cause is a hash of its sentence.

macro_rules! lasting_losses {
    ($($name:ident = $start:literal $(, $end:literal)?;)*) => {
        /// Why an item was not copied, or not whole, and will not be in a later pass.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum LastingLoss {
            $(#[doc = concat!($start $(, "…", $end)?)] $name,)*
        }

        impl LastingLoss {
            const ALL: &[Self] = &[$(Self::$name),*];

            /// The words before and after the detail.
            const fn words(self) -> (&'static str, &'static str) {
                match self {
                    $(Self::$name => ($start, concat!($($end)?)),)*
                }
            }
        }
    };
}

// A sentence with two parts has a detail between them. A sentence comes before one that is its beginning.
lasting_losses! {
    // Sizes.
    ItemOverLimit = "it has ", ", over the limit of 4 MiB";
    MessageOverLimit = "it is larger than ", " bytes";
    TooLarge = "it is too large";
    LabelTooLong = "its name is too long for a label";
    // Mail, events and contacts.
    ReplacedByExchange = "Exchange serves \"Retrieval using the IMAP4 protocol failed\" in its place; save it \
                          with Outlook";
    NoValidTime = "it has no valid time";
    WithoutAttendees = "it was copied without the people who have no mail address";
    WithoutAttachments = "it was copied without its attachments";
    UnreadableRecurrence = "its recurrence cannot be read";
    UnsupportedRecurrence = "its recurrence has no equivalent";
    NoFrequency = "its recurrence rule has no valid FREQ";
    LongRecurrence = "its recurrence rule has too many values";
    CopiedInUtc = "the series has a custom time zone, and was copied in UTC";
    CustomTimeZone = "the series has a custom time zone";
    // Rules, forwarding and out-of-office replies.
    BrokenAtSource = "Exchange reports an error in it";
    AfterLostRule = "an earlier rule that is lost may stop it; it is in the script, but does not run";
    OneReplyText = "colleagues get the text for external senders here";
    ExcludedWords = "it excludes words, which Gmail also finds in attachments";
    NoCondition = "it has no condition";
    RestrictedReply = "it is only for colleagues or contacts, and here every sender would get it";
    NameWithoutAddress = "it names somebody without a mail address";
    LabelGone = "its label no longer exists";
    NoSupportedAction = "none of its actions has an equivalent";
    UnsupportedAction = "the action ", " has no equivalent";
    OmittedActions = "this action has no equivalent: ", "";
    UnsupportedCondition = "the condition ", " has no equivalent";
    EmptyCondition = "the condition ", " has an empty text";
    UnsupportedOperator = "the search operator ", ": has no equivalent";
    UnsupportedTerm = "the search term ", " has no equivalent";
    SkippedRedirects = "the script is active, but its rules do not forward, because this user may not; see \
                        allowUserForwarding and permissions.send";
    MayNotForward = "this user may not forward mail; see allowUserForwarding and permissions.send";
    // Rights.
    SharedOutside = "a calendar is shared here only within the organization";
    UnsupportedRole = "its role has no equivalent here";
    NotInSendAs = "the sender's Mailbox lacks the address in permissions.sendAs; it is added for you only if the \
                   Mailbox belongs to a MailDirectory, and may need an approval";
    UnknownUser = "there is no such user here; share with groups in the Mailbox's spec.shares";
}

impl LastingLoss {
    /// The sentence of a loss that has no detail.
    pub const fn text(self) -> &'static str {
        self.words().0
    }

    /// The sentence of a loss that names a size, an action or the like.
    pub fn naming(self, detail: impl std::fmt::Display) -> String {
        let (start, end) = self.words();
        format!("{start}{detail}{end}")
    }

    /// The loss with which a reason begins; `None` for a failure, and for a loss of a later version.
    pub fn decode(reason: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|loss| {
            let (start, end) = loss.words();
            reason.strip_prefix(start).is_some_and(|rest| rest.contains(end))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_loss_is_read_back_and_a_quoted_one_is_not() {
        for &loss in LastingLoss::ALL {
            let has_detail = loss.text().ends_with(' ');
            let reason = if has_detail { loss.naming("x") } else { loss.text().to_owned() };
            assert_eq!(LastingLoss::decode(&reason), Some(loss), "{reason}");
            assert_eq!(LastingLoss::decode(&format!("the API returned 500: {reason}")), None);
        }
        assert_eq!(LastingLoss::decode("it has not arrived"), None);
    }
}
