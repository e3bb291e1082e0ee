//! Turns a mailbox's out-of-office setting into the `vacation` action that sends it.

use mail_builder::mime::MimePart;
use quorumail_access::auto_reply::OutOfOffice;
use quorumail_sieve::vacation::Vacation;

/// RFC 8621 8: without a body the server provides one.
const DEFAULT_TEXT: &str = "I am away at the moment and will read your message when I return.";

pub(super) fn vacation(setting: &OutOfOffice) -> Vacation {
    let OutOfOffice { start, subject, text, html, .. } = setting;
    let text = match (text.trim(), html.trim()) {
        ("", "") => DEFAULT_TEXT.to_owned(),
        ("", html) => quorumail_text::plain_text(html).trim().to_owned(),
        _ => text.clone(),
    };
    // Another absence is announced again, even with the same text.
    let handle = format!("{:?}\0{subject}\0{text}", start.map(|start| start.0));
    if html.trim().is_empty() {
        return Vacation::plain(subject, &text, handle);
    }
    let parts = vec![MimePart::new("text/plain", text), MimePart::new("text/html", html.as_str())];
    let mut entity = Vec::<u8>::new();
    MimePart::new("multipart/alternative", parts).write_part(&mut entity);
    Vacation { mime: true, ..Vacation::plain(subject, &String::from_utf8_lossy(&entity), handle) }
}
