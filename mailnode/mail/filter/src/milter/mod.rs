//! The client of the milter protocol, versions 2 to 6, as Sendmail's libmilter defines it (mfdef.h, mfapi.h).
//!
//! The SMTP session is replayed on a new connection once the message is complete. A refusal at any step therefore
//! applies to the whole message. Edits take effect only if the milter completes the session.

mod draft;
pub mod reply;
mod session;

use quorumail_config::content_filters::MilterMail;

pub(crate) use self::draft::Draft;
use self::session::Connection;
use crate::{Error, Finding, Session};

pub(crate) struct Milter {
    pub(crate) address: String,
    pub(crate) mail: MilterMail,
}

impl Milter {
    pub(crate) fn applies_to(&self, session: &Session) -> bool {
        match self.mail {
            MilterMail::All => true,
            MilterMail::Inbound => session.user.is_none(),
            MilterMail::Submission => session.user.is_some(),
        }
    }

    pub(crate) async fn filter(
        &self,
        session: &Session,
        client_name: Option<&str>,
        draft: &mut Draft,
    ) -> Result<Finding, Error> {
        let mut connection = Connection::open(&self.address).await?;
        let finding = connection.replay(session, client_name, draft).await?;
        connection.quit();
        Ok(finding)
    }

    /// Checks that the milter negotiates a session.
    pub(crate) async fn probe(&self) -> Result<(), Error> {
        Connection::open(&self.address).await.map(Connection::quit)
    }
}
