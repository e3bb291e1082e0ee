//! The notices about a post that has just been held: to the moderators, and to its author.

use bytes::Bytes;
use quorumail_authentication::suspect;
use quorumail_compose::one_line;
use quorumail_locale::{Locale, translate};
use quorumail_message::{Address, Domain, headers, list, percent};
use quorumail_screening::{Assessment, assessment::FIELD, marks};
use quorumail_store::{ListId, ListPost, ListRecord, PostState};

use crate::{
    Incoming, Lists, author, entry_id, group, link, notices::proven_author, requests, worker::HELD_DAYS,
};

/// Characters of the text that moderators get.
const MAX_QUOTED: usize = 4000;

impl Lists {
    /// The page on which owners and moderators run the list, if they can reach and trust this host.
    pub(crate) fn page(&self, record: &ListRecord) -> Option<String> {
        let host = &self.hostname;
        (link::is_public(host) && self.public_tls.is_issued_for(host)).then(|| page_at(host, record))
    }

    /// The end of the moderators' notice: where they can decide, and the text of the post.
    pub(crate) fn held_details(&self, locale: &Locale, record: &ListRecord, message: &[u8]) -> String {
        let page = self
            .page(record)
            .map(|page| translate!(locale, "\nYou can also read it and decide at\n{page}\n", page));
        let directory = self.groups.directory();
        let stays_here = record.moderators().all(|address| directory.is_hosted_for(address, &record.address));
        // Other systems would hold our signature under spam against us.
        let text = if stays_here || !suspect::is_marked(message) {
            quoted(message)
        } else {
            translate!(locale, "Its text is left out, because it may be spam or forged.\n")
        };
        format!("{}\r\n{text}", page.unwrap_or_default())
    }

    /// A failure is only logged, because the post is safe.
    pub(crate) async fn notify_author_of_hold(
        &self,
        record: &ListRecord,
        post: &ListPost,
        incoming: &Incoming<'_>,
    ) {
        let Some(author) = waiting_author(incoming) else { return };
        if !incoming.author.is_ours && !self.may_ask(&format!("{} held {}", record.id, author.key())) {
            return;
        }
        let (list, days) = (&record.address, HELD_DAYS);
        let wording = |locale: &Locale| {
            let mut text = translate!(
                locale,
                "Your message to the mailing list {list}\n\
                 is waiting for a moderator's approval. Without it, the message is discarded\n\
                 after {days} days. There is no need to send it again.\n\n  Subject: {subject}\n",
                list,
                days,
                subject = post.subject
            );
            if !self.groups.directory().is_group(record.id) && requests::is_misdirected(&incoming.body) {
                let address = list::part(list, "request", "");
                text += &translate!(
                    locale,
                    "\nTo subscribe or unsubscribe, send that word to {address} instead.\n",
                    address
                );
            }
            (translate!(locale, "Your message to {list} awaits approval", list), text)
        };
        let id = entry_id(record, "waiting", post.id, "");
        if let Err(error) = self.send_notice(record, id, &[author], None, &wording).await {
            tracing::warn!(post = %post.id, ?error, "failed to notify the author of a held message");
        }
    }
}

/// A list's rewritten post, which has lost its assessment, with a mark if its author is notified of a rejection.
pub(crate) fn with_author_mark(list: ListId, incoming: &Incoming<'_>, rewritten: Bytes) -> Bytes {
    match waiting_author(incoming) {
        Some(_) => headers::prepend(&format!("{FIELD}: {}\r\n", author_mark(list)), &rewritten),
        None => rewritten,
    }
}

/// The value of an assessment field, which no sender can write and which never leaves the cluster.
fn author_mark(list: ListId) -> String {
    format!("answerable={}", list.0)
}

/// Who hears that a held post was rejected or has expired. Any other author may be named falsely.
pub(crate) fn known_author(post: &ListPost, stored: &[u8]) -> Option<Address> {
    let PostState::Held(_) = &post.state else { return None };
    let is_marked = marks::own_values(stored, FIELD).any(|value| value == author_mark(post.list));
    // A group's post is unchanged.
    let is_proven = is_marked || (Assessment::of_message(stored).author_authenticated && is_personal(stored));
    let proven = || Address::parse_foreign(&post.author).ok().filter(|_| is_proven);
    author::logged_in(stored).or_else(|| group::logged_in(stored)).or_else(proven)
}

fn waiting_author<'a>(incoming: &'a Incoming<'_>) -> Option<&'a Address> {
    proven_author(incoming).filter(|_| is_personal(&incoming.body))
}

/// Whether a notice would answer no forgery, spam, program or other list (RFC 3834 2).
fn is_personal(message: &[u8]) -> bool {
    !suspect::is_marked(message) && !list::is_automatic(message) && !headers::has_field(message, "List-Id")
}

fn page_at(host: &Domain, record: &ListRecord) -> String {
    format!("https://{host}/account/lists/{}", percent::encode(&record.address.to_string()))
}

/// The start of a message's text, with each line quoted so that none passes for a part of the notice.
fn quoted(message: &[u8]) -> String {
    quoted_text(&quorumail_text::Preview::of(message, message.len() as u64).text)
}

pub(crate) fn quoted_text(text: &str) -> String {
    let start: String = text.chars().take(MAX_QUOTED).collect();
    let mut quoted = String::new();
    for line in start.lines().chain((start.len() < text.len()).then_some("[...]")) {
        quoted.push_str(&format!("> {}\r\n", one_line(&line.replace(char::REPLACEMENT_CHARACTER, " "))));
    }
    quoted
}

#[cfg(test)]
mod tests {
    use quorumail_store::QueueId;

    use super::*;
    use crate::{Author, testkit};

    #[test]
    fn moderators_get_the_start_of_the_text_as_a_quotation() {
        let encoded = b"Content-Transfer-Encoding: quoted-printable\r\n\r\napprove=1B\r\nthis\r\n";
        assert_eq!(quoted(encoded), "> approve \r\n> this\r\n");
        let long = quoted(format!("Subject: x\r\n\r\n{}", "x".repeat(2 * MAX_QUOTED)).as_bytes());
        assert_eq!(long, format!("> {}\r\n> [...]\r\n", "x".repeat(MAX_QUOTED)));
        assert_eq!(quoted(b""), "");
    }

    #[test]
    fn the_link_names_the_list() {
        let page = page_at(&"mail.example.org".parse().unwrap(), &testkit::list());
        assert_eq!(page, "https://mail.example.org/account/lists/announce%40example.org");
    }

    #[test]
    fn only_a_proven_person_hears_that_a_post_is_held() {
        let hears = |is_ours: bool, header: &str| {
            let address = "bob@example.net".parse().ok();
            let author = Author { address, is_shown: true, is_ours, has_passed: false };
            let body = Bytes::from(format!("{header}Subject: x\r\n\r\n"));
            let incoming = Incoming { id: QueueId(1), reverse_path: None, author, body, eight_bit: false };
            waiting_author(&incoming).is_some()
        };
        let proven = Assessment { author_authenticated: true, ..Assessment::default() }.to_header();
        assert!(hears(true, "") && hears(false, &proven) && !hears(false, ""));
        for field in
            [suspect::field(suspect::SPAM).as_str(), "Precedence: bulk\r\n", "List-Id: <a.example>\r\n"]
        {
            assert!(!hears(false, &format!("{proven}{field}")), "{field}");
        }
    }
}
