//! Finds texts in the messages of a folder: in the full-text index, and by reading what it leaves undecided.

use std::sync::Arc;

use bytes::Bytes;
use quorumail_message::mime;
use quorumail_store::{Octets, SearchGaps, Uid};
use quorumail_text::{Scope, Searchable, TextHits, TextKey};
use roaring::RoaringBitmap;
use serde_json::Value;

use crate::{
    groups::WHOLE_READ_COPIES,
    mailbox::{FolderKey, Mailbox, MailboxError},
};

/// The digest with the first 60 KiB of a message's header. It stays on the node when the body becomes cold.
const HEADER_DIGEST: u8 = 4;
/// The digest with JMAP's tree of parts, in JSON.
const STRUCTURE_DIGEST: u8 = 20;
/// As the name of a [`Scope::Field`], it stands for the names of attached files. No real field has a colon.
pub const FILE_NAME_FIELD: &str = ":filename";
/// Most headers that are asked for at a time.
const HEADERS_AT_ONCE: usize = 256;

/// A message has the text if it matches any of these keys.
pub type Text = Vec<TextKey>;

/// Splits what a user searches for into terms, all of which must be found. Words in double or single quotes are one
/// term, in which a backslash escapes the next character. RFC 8621 4.4.1.
pub fn search_terms(text: &str) -> Vec<String> {
    // Phones replace the quotes that a user types.
    let text = text.replace(['“', '”', '„', '«', '»'], "\"");
    let (mut terms, mut rest) = (Vec::new(), text.trim_start());
    // Once a quote is not closed, no later one is.
    let mut quotes = vec!['"', '\''];
    while let Some(first) = rest.chars().next() {
        let phrase = if quotes.contains(&first) { split_phrase(&rest[1..], first) } else { None };
        let (term, after) = phrase.unwrap_or_else(|| {
            quotes.retain(|quote| *quote != first);
            let (word, after) = rest.split_at(rest.find(char::is_whitespace).unwrap_or(rest.len()));
            (word.trim_start_matches('"').to_owned(), after)
        });
        terms.extend((!term.trim().is_empty()).then_some(term));
        rest = after.trim_start();
    }
    terms
}

/// The phrase up to the closing quote, and the text after it.
fn split_phrase(text: &str, quote: char) -> Option<(String, &str)> {
    let (mut phrase, mut characters) = (String::new(), text.chars());
    loop {
        match characters.next()? {
            '\\' => phrase.push(characters.next()?),
            end if end == quote => return Some((phrase, characters.as_str())),
            other => phrase.push(other),
        }
    }
}

impl Mailbox {
    /// For each text, the messages among `uids` that have it, themselves or in a file. A corrupt message has none.
    pub(super) async fn find_texts(
        &self,
        folder: FolderKey,
        texts: &[Text],
        uids: RoaringBitmap,
    ) -> Result<(Vec<RoaringBitmap>, SearchGaps), MailboxError> {
        let mut found = self.find_in_messages(folder, texts, uids.clone()).await?;
        let is_for_files = |key: &&TextKey| key.needs_body() || is_file_name(key);
        // A key for the text of files covers their names.
        let key_of =
            |text: &Text| text.iter().filter(is_for_files).max_by_key(|key| key.needs_body()).cloned();
        let (owners, keys): (Vec<usize>, Vec<TextKey>) =
            texts.iter().enumerate().filter_map(|(owner, text)| Some((owner, key_of(text)?))).unzip();
        if keys.is_empty() {
            return Ok((found, SearchGaps::default()));
        }
        let hits = self.search_files(folder, &keys, uids, false).await?;
        for (owner, uid) in hits.matching.into_iter().filter_map(|(key, uid)| Some((*owners.get(key)?, uid)))
        {
            found[owner].insert(uid);
        }
        Ok((found, hits.gaps))
    }

    async fn find_in_messages(
        &self,
        folder: FolderKey,
        texts: &[Text],
        uids: RoaringBitmap,
    ) -> Result<Vec<RoaringBitmap>, MailboxError> {
        // The index holds file names only among all header text, so it gives candidates, which are then checked.
        let (mut all, mut names) = (texts.to_vec(), Vec::new());
        for (owner, text) in all.iter_mut().enumerate() {
            names.extend(text.extract_if(.., |key| is_file_name(key)).map(|key| (owner, key)));
        }
        all.extend(
            names.iter().map(|(_, key)| vec![TextKey::new(Scope::Text, key.needle()).ignoring_accents()]),
        );
        let mut found = self.find_keys(folder, &all, uids).await?;
        for ((owner, key), candidates) in names.iter().zip(found.split_off(texts.len())) {
            let named = self.with_file_name(folder, key, candidates - &found[*owner]).await?;
            found[*owner] |= named;
        }
        Ok(found)
    }

    async fn with_file_name(
        &self,
        folder: FolderKey,
        key: &TextKey,
        uids: RoaringBitmap,
    ) -> Result<RoaringBitmap, MailboxError> {
        let marks = [["filename", "; name", ";name"].map(|mark| TextKey::new(Scope::Text, mark)).to_vec()];
        let uids: Vec<Uid> =
            self.find_keys(folder, &marks, uids).await?.into_iter().flatten().map(Uid).collect();
        let (mut found, mut rest, mut at_once) = (RoaringBitmap::new(), uids.as_slice(), HEADERS_AT_ONCE);
        while !rest.is_empty() {
            let page = &rest[..rest.len().min(at_once)];
            let messages = match self.messages(folder, page, Octets::Nothing, vec![STRUCTURE_DIGEST]).await {
                Err(MailboxError::Unreadable) if page.len() > 1 => {
                    at_once = page.len() / 2;
                    continue;
                }
                Err(MailboxError::Unreadable) => Vec::new(),
                read => read?,
            };
            (rest, at_once) = (&rest[messages.len().max(1)..], HEADERS_AT_ONCE);
            for message in messages.into_iter().flatten() {
                let structure: Option<Value> =
                    message.digests.first().and_then(|json| serde_json::from_slice(json).ok());
                if structure.is_some_and(|structure| has_file_name(&structure["root"], key)) {
                    found.insert(message.meta.uid.0);
                }
            }
        }
        Ok(found)
    }

    async fn find_keys(
        &self,
        folder: FolderKey,
        texts: &[Text],
        uids: RoaringBitmap,
    ) -> Result<Vec<RoaringBitmap>, MailboxError> {
        let mut found = vec![RoaringBitmap::new(); texts.len()];
        // Apart, because a single key that the index cannot answer would have every message read whole.
        for is_indexed in [true, false] {
            let (mut owners, mut keys) = (Vec::new(), Vec::new());
            for (owner, text) in texts.iter().enumerate() {
                for key in text.iter().filter(|key| key.is_indexed() == is_indexed) {
                    owners.push(owner);
                    keys.push(key.clone());
                }
            }
            if keys.is_empty() {
                continue;
            }
            let keys: Arc<[TextKey]> = keys.into();
            let mut hits = TextHits::all_undecided(keys.len(), uids.clone());
            if is_indexed {
                std::mem::swap(&mut hits.undecided, &mut hits.remaining);
            }
            while !hits.remaining.is_empty() {
                let step = self.search_text(folder, &keys, &hits.remaining).await?;
                hits.extend(step);
            }
            self.decide(folder, &keys, &mut hits).await?;
            for (owner, matching) in owners.into_iter().zip(hits.matching) {
                found[owner] |= matching;
            }
        }
        Ok(found)
    }

    /// Reads the undecided messages.
    async fn decide(
        &self,
        folder: FolderKey,
        keys: &Arc<[TextKey]>,
        hits: &mut TextHits,
    ) -> Result<(), MailboxError> {
        let needs_body = keys.iter().any(TextKey::needs_body);
        let undecided: Vec<Uid> = hits.undecided.iter().map(Uid).collect();
        // Up to this position messages are read one by one.
        let (mut next, mut singly) = (0, if needs_body { undecided.len() } else { 0 });
        while next < undecided.len() {
            let end = if next < singly { next + 1 } else { undecided.len().min(next + HEADERS_AT_ONCE) };
            match self.match_first(folder, keys, &undecided[next..end], needs_body, &mut hits.matching).await
            {
                Ok(read) => next += read.max(1),
                Err(MailboxError::Unreadable) if end == next + 1 => next = end,
                Err(MailboxError::Unreadable) => singly = end,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Matches the headers of the first of `uids`, or the `whole` of a single message. Returns how many it read.
    async fn match_first(
        &self,
        folder: FolderKey,
        keys: &Arc<[TextKey]>,
        uids: &[Uid],
        whole: bool,
        matching: &mut [RoaringBitmap],
    ) -> Result<usize, MailboxError> {
        let memory = self.groups.memory();
        let (reserved, octets, digests) = if whole {
            let found = self.messages(folder, uids, Octets::Nothing, Vec::new()).await?.pop().flatten();
            let size = found.map_or(0, |found| found.meta.size as usize);
            (memory.load(size, WHOLE_READ_COPIES).await, Octets::Whole, Vec::new())
        } else {
            (memory.read().await, Octets::Nothing, vec![HEADER_DIGEST])
        };
        let reserved = reserved.map_err(|_| MailboxError::Unavailable)?;
        let found = self.messages(folder, uids, octets, digests).await?;
        let (read, keys) = (found.len(), Arc::clone(keys));
        let matched = tokio::task::spawn_blocking(move || {
            let _reserved = reserved;
            let messages = found.into_iter().flatten();
            messages
                .map(|message| {
                    (
                        message.meta.uid,
                        matches(&keys, message.digests.first().unwrap_or(&message.octets), whole),
                    )
                })
                .collect::<Vec<_>>()
        });
        for (uid, positions) in matched.await.map_err(|_| MailboxError::Unavailable)? {
            for position in positions {
                matching[position].insert(uid.0);
            }
        }
        Ok(read)
    }
}

fn is_file_name(key: &TextKey) -> bool {
    matches!(key.scope(), Scope::Field(name) if name == FILE_NAME_FIELD)
}

fn has_file_name(part: &Value, key: &TextKey) -> bool {
    part["name"].as_str().is_some_and(|name| key.is_in(&quorumail_text::fold(name)))
        || part["parts"].as_array().into_iter().flatten().any(|child| has_file_name(child, key))
}

/// The positions of the keys that a message matches.
fn matches(keys: &[TextKey], octets: &Bytes, whole: bool) -> Vec<usize> {
    let header = &octets[..mime::header_end(octets).unwrap_or(octets.len())];
    let text = whole.then(|| Searchable::of(octets));
    (0..keys.len()).filter(|position| keys[*position].matches(header, text.as_ref()) == Some(true)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_words_are_one_term() {
        assert_eq!(search_terms(r#" a "b c"  'd \' e' don't"#), ["a", "b c", "d ' e", "don't"]);
        assert_eq!(search_terms(r#"'tis "open end"#), ["'tis", "open", "end"]);
        assert_eq!(search_terms("„a b“ “c d”"), ["a b", "c d"]);
        assert!(search_terms(r#" "" " " "#).is_empty());
    }
}
