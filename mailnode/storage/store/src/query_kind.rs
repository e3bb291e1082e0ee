//! The first byte of each encoded query, and the code that answers it.
//!
//! Two kinds with one byte do not compile, and neither does a kind without an answer.

use bytes::Bytes;

use crate::{
    Base, BodyQuery, CopyQuery, DigestRowsQuery, FileQuery, MoveQuery, OriginQuery, OutcomeQuery, Query,
    Reply, SearchQuery, Store, StoreError, database::records, emails::EmailQuery,
};

macro_rules! query_kinds {
    ($($(#[$doc:meta])* $name:ident = $byte:literal,)*) => {
        /// The queries beside [`Query`], whose formats are far below these bytes.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[repr(u8)]
        pub(crate) enum QueryKind {
            $($(#[$doc])* $name = $byte,)*
        }

        impl QueryKind {
            fn of(query: &[u8]) -> Option<Self> {
                match query.first()? {
                    $($byte => Some(Self::$name),)*
                    _ => None,
                }
            }
        }
    };
}

query_kinds! {
    Body = 128,
    Outcomes = 129,
    Search = 140,
    DigestRows = 141,
    Copies = 142,
    Files = 143,
    Emails = 160,
    ProvisionalEmails = 161,
    Move = 180,
    Origins = 210,
    ExpandingPosts = 226,
    /// Precedes another query, for which the replica may fetch remote bodies.
    MayFetch = 230,
    Takeover = 234,
    Base = 238,
    History = 250,
}

impl Store {
    /// As [`Store::query_bytes`], but a [`StoreError::remote_miss`] is returned as an error. Other failures may be.
    pub fn try_query_bytes(&self, group: u32, query: Bytes) -> Result<Bytes, StoreError> {
        if let Some(reply) = QueryKind::of(&query).and_then(|kind| self.answer_kind(kind, group, &query)) {
            return reply;
        }
        let reply = match Query::decode(&query) {
            Ok(query) => self.try_query(group, &query)?,
            Err(error) => Reply::Unreadable(error.to_string()),
        };
        Ok(reply.encode())
    }

    /// `None` if the query cannot be decoded.
    fn answer_kind(&self, kind: QueryKind, group: u32, query: &Bytes) -> Option<Result<Bytes, StoreError>> {
        let is_alone = query.len() == 1;
        Some(match kind {
            QueryKind::Body => {
                let (query, is_checked) = BodyQuery::decode(query)?;
                let answer = || self.query_body(group, &query, is_checked);
                match query {
                    BodyQuery::Locate(mailbox, ..) => self.answer_if_served(group, mailbox, answer),
                    _ => answer(),
                }
            }
            QueryKind::Search => {
                let query = SearchQuery::decode(query)?;
                let answer = || self.search_or_miss(group, &query).map(SearchQuery::encode_reply);
                self.answer_if_served(group, query.mailbox, answer)
            }
            QueryKind::Files => self.search_files(group, &FileQuery::decode(query)?),
            QueryKind::Copies => {
                let query = CopyQuery::decode(query)?;
                self.answer_if_served(group, query.mailbox, || self.find_copies(group, &query))
            }
            QueryKind::DigestRows => {
                let query = DigestRowsQuery::decode(query)?;
                self.answer_if_served(group, query.mailbox, || self.digest_rows(group, &query))
            }
            QueryKind::Emails | QueryKind::ProvisionalEmails => {
                let (query, provisional) = EmailQuery::decode(query)?;
                let answer =
                    || Ok(EmailQuery::encode_reply(&self.emails_or_miss(group, &query, provisional)?));
                self.answer_if_served(group, query.mailbox, answer)
            }
            QueryKind::Move => Ok(self.query_move(group, &MoveQuery::decode(query)?).encode()),
            QueryKind::Origins => Ok(self.answer_origins(group, &OriginQuery::decode(query)?)),
            QueryKind::Outcomes => {
                self.outcomes(group, &OutcomeQuery::decode(query)?).map(|page| page.encode())
            }
            QueryKind::ExpandingPosts if is_alone => self.answer_expanding_posts(group),
            QueryKind::Takeover if is_alone => Ok(self.answer_takeover(group)),
            QueryKind::Base if is_alone => {
                self.base(group).map(|base| [Base::QUERY, &records::encode(&base)[..]].concat().into())
            }
            QueryKind::History if is_alone => self.history(group).map(|history| history.encode().into()),
            // A later version has added arguments.
            QueryKind::ExpandingPosts | QueryKind::Takeover | QueryKind::Base | QueryKind::History => {
                return None;
            }
            // The caller removes this byte.
            QueryKind::MayFetch => return None,
        })
    }
}
