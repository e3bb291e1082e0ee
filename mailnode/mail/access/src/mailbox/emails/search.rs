//! Queries of emails: the full-text index finds the messages with the texts, and the email index does the rest.

use std::collections::BTreeMap;

use quorumail_store::{
    FolderId, SearchGaps,
    emails::{Answer, Page, QueryChanges, Request, Search, TextMatches, Window},
};
use roaring::RoaringBitmap;

use super::{Emails, EmailsError, INDEX_TIMEOUT, MailboxError, Text, unexpected};

/// While a mailbox keeps changing, its new messages are searched this many times. After that the results may lack mail
/// that arrived or moved during the call.
const TEXT_ROUNDS: usize = 4;

impl Emails<'_> {
    /// The state and a window of the results. [`Filter::Text`](super::Filter::Text) refers to `texts`, whose matches
    /// replace [`Search::texts`]. RFC 8620 5.5.
    pub async fn query(
        &self,
        search: Search,
        texts: &[Text],
        window: Window,
    ) -> Result<(String, Page), EmailsError> {
        self.query_with_gaps(search, texts, window).await.map(|(state, page, _)| (state, page))
    }

    /// Like [`Emails::query`], and counts the messages that could not be searched completely.
    pub async fn query_with_gaps(
        &self,
        search: Search,
        texts: &[Text],
        window: Window,
    ) -> Result<(String, Page, SearchGaps), EmailsError> {
        let mut gaps = SearchGaps::default();
        match self.search(search, texts, &mut gaps, |search| Request::Query(search, window)).await? {
            (state, Answer::Query(page)) => Ok((state, page, gaps)),
            _ => unexpected("Query").map_err(EmailsError::from),
        }
    }

    /// The state, and how the results of [`Emails::query`] changed since an earlier one. RFC 8620 5.6.
    pub async fn query_changes(
        &self,
        search: Search,
        texts: &[Text],
        since: &str,
        max: u32,
    ) -> Result<(String, QueryChanges), EmailsError> {
        let request = |search| Request::QueryChanges { search, since: since.to_owned(), max };
        match self.search(search, texts, &mut SearchGaps::default(), request).await? {
            (state, Answer::QueryChanges(changes)) => Ok((state, changes)),
            _ => unexpected("QueryChanges").map_err(EmailsError::from),
        }
    }

    async fn search(
        &self,
        mut search: Search,
        texts: &[Text],
        gaps: &mut SearchGaps,
        request: impl Fn(Search) -> Request,
    ) -> Result<(String, Answer), EmailsError> {
        if texts.is_empty() {
            return self.ask(request(search)).await;
        }
        search.texts = vec![TextMatches::new(); texts.len()];
        let deadline = tokio::time::Instant::now() + INDEX_TIMEOUT;
        let (mut searched, mut rounds) = (BTreeMap::new(), 0);
        loop {
            let found =
                tokio::time::timeout_at(deadline, self.search_new(&mut search, texts, &mut searched, gaps))
                    .await;
            let searched_state = found.map_err(|_| MailboxError::Unavailable)??;
            let (state, answer) = self.ask(request(search.clone())).await?;
            rounds += 1;
            if state == searched_state || rounds == TEXT_ROUNDS {
                return Ok((state, answer));
            }
        }
    }

    /// Adds the matches among the messages that are not yet `searched`. Returns the state that the matches cover.
    async fn search_new(
        &self,
        search: &mut Search,
        texts: &[Text],
        searched: &mut BTreeMap<FolderId, RoaringBitmap>,
        gaps: &mut SearchGaps,
    ) -> Result<String, MailboxError> {
        let (state, Answer::Uids(folders)) = self.read(Request::Uids(search.filter.clone())).await? else {
            return unexpected("Uids");
        };
        for (folder, uids) in folders {
            let known = searched.entry(folder).or_default();
            let new = uids.0 - &*known;
            let Some(key) = self.folder_key(folder).filter(|_| !new.is_empty()) else { continue };
            *known |= &new;
            let (found, more) = match self.mailbox.find_texts(key, texts, new).await {
                // Deleted meanwhile.
                Err(MailboxError::NonExistent) => continue,
                other => other?,
            };
            *gaps += more;
            for (matches, uids) in search.texts.iter_mut().zip(found).filter(|(_, uids)| !uids.is_empty()) {
                matches.entry(folder).or_default().0 |= uids;
            }
        }
        Ok(state)
    }
}
