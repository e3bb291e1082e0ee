//! Resolves the URLs of CATENATE. RFC 4469.
//!
//! A URL is read through the session's own mailbox, so it reaches exactly what FETCH could.

use std::sync::Arc;

use quorumail_memory::ALLOWANCE;

use super::{Reply, Session, Stop, printable_ascii, streaming::StoredBody, upload::Upload};
use crate::{
    Failure, Mailbox, Octets,
    fetch::{self, Section, Source},
    url::MessageUrl,
};

/// Copies of a message that finding a part takes: the message, and its structure and filtered header fields.
const PARSE_COPIES: usize = 2;

/// RFC 4469 4.1. The same for every cause, so that it does not reveal which folders exist.
fn bad_url(url: &[u8]) -> Stop {
    let shown = printable_ascii(&String::from_utf8_lossy(url)).replace(']', "%5D");
    let code = format!("[BADURL {}]", if shown.is_empty() { "\"\"" } else { &shown });
    Reply::no(&code, "the URL does not name a message or part that you can read").into()
}

impl Session {
    /// Appends what a URL names to the current message.
    pub(super) async fn catenate(
        &self,
        mailbox: &Arc<dyn Mailbox>,
        url: &[u8],
        upload: &mut Upload,
    ) -> Result<(), Stop> {
        let parsed = MessageUrl::parse(url).ok_or_else(|| bad_url(url))?;
        let body = match self.open_url(mailbox, &parsed).await {
            Ok(Some(body)) => body,
            Err(failure @ (Failure::Unavailable | Failure::Unreadable)) => return Err(failure.into()),
            Ok(None) | Err(_) => return Err(bad_url(url)),
        };
        upload.count_part(body.size)?;
        let (message, _memory) = body.load(PARSE_COPIES).await?;
        let found = fetch::locate(&parsed.section, &mut Source::new(message.clone(), Vec::new(), None));
        let mut part = match found.ok_or_else(|| bad_url(url))? {
            Section::Range(range) => message.slice(range),
            Section::Fields(fields) => fields,
        };
        self.check_room(upload, part.len())?;
        while !part.is_empty() {
            upload.extend(part.split_to(part.len().min(ALLOWANCE))).await;
        }
        Ok(())
    }

    async fn open_url(
        &self,
        mailbox: &Arc<dyn Mailbox>,
        url: &MessageUrl,
    ) -> Result<Option<StoredBody>, Failure> {
        let folder = match (&url.folder, &self.view) {
            (Some(name), _) => self.ask(mailbox.folder(name)).await?,
            (None, Some(view)) => view.folder.clone(),
            (None, None) => return Ok(None),
        };
        if url.uid_validity.is_some_and(|validity| validity != folder.uid_validity) {
            return Ok(None);
        }
        let mut found = self.ask(mailbox.messages(folder.id, &[url.uid], Octets::Nothing, &[])).await?;
        let Some(found) = found.pop().flatten() else { return Ok(None) };
        let body = self.ask(mailbox.body(folder.id, url.uid)).await?;
        Ok(body.map(|body| StoredBody {
            shared: self.shared.clone(),
            body,
            size: found.message.size as usize,
        }))
    }
}
