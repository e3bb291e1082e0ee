//! What a method knows of its request.

use std::{collections::BTreeMap, sync::Arc};

use quorumail_access::mailbox::Mailbox;
use quorumail_session::User;

use crate::{Jmap, account::Account, args::MethodResult, error::MethodError};

/// The context of the method calls of one request. They run in order, in one read scope, and to their end even if the
/// client disconnects.
pub(crate) struct Call<'a> {
    pub(crate) jmap: &'a Arc<Jmap>,
    pub(crate) user: &'a User,
    /// The user's own mailbox, through which shared folders are reached as well.
    pub(crate) mailbox: Arc<Mailbox>,
    /// The ids of created objects by creation id. RFC 8620 3.3.
    pub(crate) created_ids: BTreeMap<String, String>,
    /// Responses that follow that of the current method.
    pub(crate) implicit: Vec<(&'static str, MethodResult)>,
    /// Bytes that the responses of this request may still take.
    pub(crate) response_bytes_left: usize,
    /// Whether the request accepts provisional answers.
    pub(crate) provisional: bool,
}

impl Call<'_> {
    /// An account with its current folders. Fails with `accountNotFound` unless the user has access to it.
    pub(crate) async fn account(&self, id: &str) -> Result<Account, MethodError> {
        let account = Account::read(self.jmap, &self.user.account, &self.mailbox, id).await?;
        Ok(Account { provisional: self.provisional, ..account })
    }

    /// For methods that only the user's own account has. Costs no query for that account.
    pub(crate) async fn require_own_account(&self, id: &str) -> Result<(), MethodError> {
        if id == crate::account::account_id(&self.user.account) {
            return Ok(());
        }
        self.account(id).await?;
        Err(MethodError::new("accountNotSupportedByMethod"))
    }

    /// Replaces `#creationId` by the object's id. An unknown creation id stays as it is, and so is not found.
    pub(crate) fn resolve(&self, id: &str) -> String {
        let created = id.strip_prefix('#').and_then(|creation_id| self.created_ids.get(creation_id));
        created.map_or(id, String::as_str).to_owned()
    }

    /// Makes a creation id known before the method has returned.
    pub(crate) fn created(&mut self, creation_id: &str, id: &str) {
        self.created_ids.insert(creation_id.to_owned(), id.to_owned());
    }

    /// Adds the response of an implicit call, such as the `Email/set` of an `EmailSubmission/set`.
    pub(crate) fn also_respond(&mut self, name: &'static str, result: MethodResult) {
        self.implicit.push((name, result));
    }

    /// For a method whose result can be large: fails once the `bytes` that it has collected cannot be returned.
    pub(crate) fn check_response_size(&self, bytes: usize) -> Result<(), MethodError> {
        if bytes > self.response_bytes_left {
            return Err(MethodError::too_large("the response would be too large; ask for less at a time"));
        }
        Ok(())
    }
}
