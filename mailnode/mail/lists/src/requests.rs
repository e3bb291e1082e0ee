//! Commands by mail at `list-request@`, as users of Mailman know them, and the Unsubscribe button of Apple Mail.

use mail_parser::MessageParser;
use quorumail_access::groups;
use quorumail_locale::{Locale, translate};
use quorumail_message::{Address, headers, list};
use quorumail_store::{GROUPS_LEVEL, ListPart, ListRecord, MemberDelivery, QueueId};

use crate::{
    Incoming, ListFailure, Lists, entry_id,
    notices::proven_author,
    refused,
    subscription::Confirmable,
    token::{self, Asked},
};

/// Bytes of a message that are searched for a command.
const MAX_EXAMINED: usize = 64 * 1024;
/// Lines of its text that are searched.
const MAX_LINES: usize = 10;
const APPLE_UNSUBSCRIBE: &str = "X-Apple-Unsubscribe";
fn commands(locale: &Locale) -> String {
    translate!(
        locale,
        "  subscribe       join the list
  unsubscribe     leave the list
  set digest      get the posts of a day in one message
  set nomail      stay a member, but get no posts
  set mail        get each post
  confirm TOKEN   confirm one of these requests
  help            get this text"
    )
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Command {
    Help,
    Membership(Asked),
    Delivery(MemberDelivery),
    Confirm(String),
}

impl Command {
    /// The command in the subject, or else the first one in the text.
    fn of_message(message: &[u8]) -> Option<Self> {
        let parsed = MessageParser::default().parse(&message[..message.len().min(MAX_EXAMINED)])?;
        let text = parsed.body_text(0).unwrap_or_default();
        let lines = text.lines().filter(|line| !line.trim().is_empty()).take(MAX_LINES);
        let own = lines.take_while(|line| !matches!(line.trim(), "--" | "end"));
        parsed.subject().into_iter().chain(own).find_map(Self::of_line)
    }

    /// The whole line must match: neither "Leave request" nor `unsubscribe address=…` removes the sender.
    fn of_line(line: &str) -> Option<Self> {
        let line = line.to_lowercase();
        let words: Vec<&str> = line.split_whitespace().skip_while(|word| *word == "re:").collect();
        Some(match words.as_slice() {
            ["help" | "info"] => Self::Help,
            ["subscribe" | "join"] | ["subscribe", "me"] => Self::Membership(Asked::Join),
            ["unsubscribe" | "leave"] | ["unsubscribe", "me"] => Self::Membership(Asked::Leave),
            ["set", "digest"] | ["set", "digest", "on" | "plain" | "mime"] => {
                Self::Delivery(MemberDelivery::Digest)
            }
            ["set", "nomail"] | ["set", "delivery", "off"] => Self::Delivery(MemberDelivery::Nothing),
            ["set", "mail"] | ["set", "digest", "off"] | ["set", "delivery", "on"] => {
                Self::Delivery(MemberDelivery::Posts)
            }
            ["confirm", token] => Self::Confirm((*token).to_owned()),
            _ => return None,
        })
    }
}

/// Whether a post is a request to join, to leave or to change the delivery, and so belongs to `list-request@`.
pub(crate) fn is_misdirected(post: &[u8]) -> bool {
    let Some(parsed) = MessageParser::default().parse(&post[..post.len().min(MAX_EXAMINED)]) else {
        return false;
    };
    let is_request = |line: &str| {
        let command = Command::of_line(line.trim_end().trim_end_matches(['.', '!']));
        matches!(command, Some(Command::Membership(_) | Command::Delivery(_)))
    };
    let (subject, text) = (parsed.subject().unwrap_or_default(), parsed.body_text(0).unwrap_or_default());
    let first = text.lines().find(|line| !line.trim().is_empty());
    // "Leave" and "Join" are also the subjects of real posts.
    first.is_some_and(is_request)
        || (is_request(subject) && (first.is_none() || subject.to_lowercase().contains("subscribe")))
}

/// Whether a user has pressed Unsubscribe in Apple Mail, which marks the resulting message as an auto-reply.
pub(crate) fn is_unsubscribe_button(part: &ListPart, message: &[u8]) -> bool {
    headers::has_field(message, APPLE_UNSUBSCRIBE)
        && match part {
            ListPart::Leave => true,
            ListPart::Confirm(token) if token.is_empty() => {
                Command::of_message(message) == Some(Command::Membership(Asked::Leave))
            }
            _ => false,
        }
}

/// Whether the Unsubscribe button was pressed by a proven author, who expects no further question. The message
/// must be addressed to this list, or anybody could replay other signed mail of that author.
pub(crate) fn is_proven_click(record: &ListRecord, incoming: &Incoming<'_>) -> bool {
    let is_for_leaving = |to: Address| {
        ["leave", "unsubscribe", "request"]
            .iter()
            .any(|word| list::part(&record.address, word, "").key() == to.key())
    };
    headers::has_field(&incoming.body, APPLE_UNSUBSCRIBE)
        && proven_author(incoming).is_some()
        && addressee(&incoming.body).is_some_and(is_for_leaving)
}

/// The address in To, unless there are several such fields: a signature may cover only one of them.
fn addressee(message: &[u8]) -> Option<Address> {
    if headers::fields(message).filter(|field| field.is("To")).count() != 1 {
        return None;
    }
    let header = MessageParser::default().parse_headers(message)?;
    let address = header.to()?.first()?.address()?;
    address.parse().ok()
}

impl Lists {
    /// Runs the command in a message to `list-request@`.
    pub(crate) async fn requested(
        &self,
        record: &ListRecord,
        incoming: &Incoming<'_>,
    ) -> Result<(), ListFailure> {
        let (Some(command), Some(who)) = (Command::of_message(&incoming.body), &incoming.author.address)
        else {
            let text = "no command or no single author; send help, subscribe or unsubscribe as the subject";
            return Err(refused(550, "5.6.0", text));
        };
        match command {
            Command::Help => self.send_help(record, who, incoming.id).await,
            Command::Membership(asked) => self.asked(record, asked, incoming).await,
            Command::Confirm(token) => self.confirmed(record, &token, incoming).await,
            Command::Delivery(_) if self.groups.consensus.level() < GROUPS_LEVEL => {
                Err(refused(550, "5.3.3", "this command needs every mailnode to run this version"))
            }
            Command::Delivery(delivery) if incoming.author.is_ours && incoming.author.is_shown => {
                self.change_delivery(record, who, delivery, incoming.id).await
            }
            Command::Delivery(delivery) => {
                let token = token::of_delivery(record, delivery, who, groups::now());
                self.ask_to_confirm(record, who, Confirmable::Delivery(delivery), &token, incoming.id).await
            }
        }
    }

    /// Sets how a member gets the posts, by whichever of the member's addresses they go to, and reports it.
    pub(crate) async fn change_delivery(
        &self,
        record: &ListRecord,
        who: &Address,
        delivery: MemberDelivery,
        request: QueueId,
    ) -> Result<(), ListFailure> {
        let remembered = self.subscribers(record).await?;
        let names = self.groups.directory().names_from(who, &record.address);
        let keys: Vec<String> = names.iter().map(Address::key).collect();
        let member = self.recipients(record, &remembered).into_iter().find(|(key, _)| keys.contains(key));
        let Some((_, member)) = member else {
            let text = format!("the sender is not a member of list {}, or is suspended", record.address);
            return Err(refused(550, "5.7.1", text));
        };
        self.set_delivery(record, &member, delivery).await?;
        let list = &record.address;
        let wording = |locale: &Locale| {
            let action = Confirmable::Delivery(delivery).action(locale);
            let text =
                translate!(locale, "{who} will now {action} the mailing list {list}.\n", who, action, list);
            (translate!(locale, "Your subscription to {list}", list), text)
        };
        self.send_notice(record, entry_id(record, "delivery", request, &who.key()), &[who], None, &wording)
            .await
    }

    async fn send_help(
        &self,
        record: &ListRecord,
        who: &Address,
        request: QueueId,
    ) -> Result<(), ListFailure> {
        let question = format!("{} help {}", record.id, who.key());
        if !self.may_ask(&question) {
            return Ok(());
        }
        let [address, owner] = ["request", "owner"].map(|word| list::part(&record.address, word, ""));
        let wording = |locale: &Locale| {
            let text = translate!(
                locale,
                "Send one of these commands to {address},\nas the subject or as the text of a message:\n\n\
                 {commands}\n\nTo reach the owners of the list, write to {owner}.\n",
                address,
                commands = commands(locale),
                owner
            );
            (translate!(locale, "Commands of the mailing list {list}", list = record.address), text)
        };
        let id = entry_id(record, "help", request, &who.key());
        let sent = self.send_notice(record, id, &[who], Some(&address), &wording).await;
        if sent.is_err() {
            self.asked.lock().remove(&question);
        }
        sent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEAVE: Option<Command> = Some(Command::Membership(Asked::Leave));

    fn command(subject: &str, text: &str) -> Option<Command> {
        Command::of_message(format!("Subject: {subject}\r\n\r\n{text}\r\n").as_bytes())
    }

    #[test]
    fn a_command_stands_in_the_subject_or_on_a_line_of_the_text() {
        assert_eq!(command("Unsubscribe", "help"), LEAVE);
        assert_eq!(command("hello", "Dear list,\r\n\r\n  leave\r\nhelp"), LEAVE);
        assert_eq!(command("", "JOIN"), Some(Command::Membership(Asked::Join)));
        assert_eq!(command("Re: confirm Jabc", ""), Some(Command::Confirm("jabc".to_owned())));
        assert_eq!(command("set digest", ""), Some(Command::Delivery(MemberDelivery::Digest)));
        assert_eq!(command("set digest off", ""), Some(Command::Delivery(MemberDelivery::Posts)));
        assert_eq!(command("set nomail", ""), Some(Command::Delivery(MemberDelivery::Nothing)));
    }

    #[test]
    fn prose_quotations_and_signatures_are_no_commands() {
        assert_eq!(command("Leave request", "unsubscribe address=bob@example.org"), None);
        assert_eq!(command("Re: hello", "> unsubscribe\r\n-- \r\nunsubscribe"), None);
        assert_eq!(Command::of_message(b""), None);
    }

    #[test]
    fn a_post_that_only_asks_to_leave_is_misdirected() {
        for (subject, text, expected) in [
            ("unsubscribe", "unsubscribe", true),
            ("Unsubscribe", "Sent from my phone", true),
            ("Re: lunch", "Unsubscribe!\r\n\r\n> Who comes?", true),
            ("leave", "", true),
            ("Leave", "I am away in May.", false),
            ("Help", "", false),
            ("Our newsletter", "News\r\n\r\nUnsubscribe", false),
        ] {
            let post = format!("Subject: {subject}\r\n\r\n{text}\r\n");
            assert_eq!(is_misdirected(post.as_bytes()), expected, "{post}");
        }
    }

    #[test]
    fn apples_automatic_message_can_only_unsubscribe() {
        let apple = |subject: &str| format!("X-Apple-Unsubscribe: true\r\nSubject: {subject}\r\n\r\nBye\r\n");
        let is_button =
            |part: ListPart, subject: &str| is_unsubscribe_button(&part, apple(subject).as_bytes());
        assert!(is_button(ListPart::Leave, "") && is_button(ListPart::Confirm(String::new()), "unsubscribe"));
        assert!(!is_button(ListPart::Join, "") && !is_button(ListPart::Confirm(String::new()), "subscribe"));
        assert!(!is_button(ListPart::Confirm("token".to_owned()), "unsubscribe"));
        assert!(!is_unsubscribe_button(&ListPart::Leave, b"Auto-Submitted: auto-replied\r\n\r\n"));
    }

    #[test]
    fn a_second_to_field_names_no_addressee() {
        assert_eq!(addressee(b"To: <a-leave@example.org>\r\n\r\n"), "a-leave@example.org".parse().ok());
        assert_eq!(addressee(b"To: a-leave@example.org\r\nTo: bob@example.org\r\n\r\n"), None);
    }
}
