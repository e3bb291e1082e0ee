//! The session object (RFC 8620 2): capabilities, limits, accounts and URLs.

use std::{sync::Arc, time::Duration};

use axum::{
    extract::State,
    http::{HeaderMap, StatusCode, header, uri::Authority},
    response::Response,
};
use quorumail_access::{mailbox::ListArchive, read_scope};
use quorumail_locale::Organisation;
use quorumail_session::User;
use quorumail_store::{MailboxRecord, Rights};
use serde_json::{Value, json};

use crate::{
    Jmap,
    account::{account_id, id_of},
    args::{COLLATION, Object},
    email::MAX_MAILBOXES_PER_EMAIL,
    error::Problem,
    http::{self, Authenticated},
    limits::{
        MAX_CALLS_IN_REQUEST, MAX_CONCURRENT_REQUESTS, MAX_CONCURRENT_UPLOADS, MAX_OBJECTS_IN_GET,
        MAX_OBJECTS_IN_SET, MAX_SHARED_ACCOUNTS,
    },
    mailbox::MAX_NAME_BYTES,
    methods::{CORE, MAIL, QUOTA, SUBMISSION, VACATION, VAPID, WEBMAIL},
    push::ServerKey,
    submission::MAX_DELAY_SECONDS,
};

/// For the directory to show the latest shares. Without its majority, this node's replica will do.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(1);

/// Mail stays readable while a partition takes no writes, and so cannot store a first key.
const KEY_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) async fn get(
    State(jmap): State<Arc<Jmap>>,
    Authenticated(user): Authenticated,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mailbox = jmap.open_mailbox(&user).await?;
    let _ = tokio::time::timeout(DIRECTORY_TIMEOUT, jmap.groups.directory_is_current()).await;
    let owners = mailbox.sharing_owners()?;
    let own_id = account_id(&user.account);
    let mut accounts = Object::from_iter([(own_id.clone(), account(&jmap, &user.account, &user))]);
    for owner in owners.iter().take(MAX_SHARED_ACCOUNTS) {
        accounts.insert(account_id(owner), account(&jmap, owner, &user));
    }
    let archives = read_scope::run(mailbox.list_archives()).await;
    for archive in archives.iter().take(MAX_SHARED_ACCOUNTS) {
        accounts.insert(id_of(archive.mailbox), archive_account(&jmap, archive));
    }
    let primary = [MAIL, SUBMISSION, VACATION, QUOTA, WEBMAIL].map(|name| (name.to_owned(), json!(own_id)));
    let origin = origin(&headers, jmap.hostname.as_str());
    let mut session = json!({
        "capabilities": capabilities(&jmap),
        "accounts": accounts,
        "primaryAccounts": Object::from_iter(primary),
        "username": user.account.address.to_string(),
        "apiUrl": format!("{origin}/jmap/api"),
        "downloadUrl": format!("{origin}/jmap/download/{{accountId}}/{{blobId}}/{{name}}?type={{type}}"),
        "uploadUrl": format!("{origin}/jmap/upload/{{accountId}}"),
        "eventSourceUrl": format!("{origin}/jmap/events?types={{types}}&closeafter={{closeafter}}&ping={{ping}}"),
        "state": state(&user, &owners),
    });
    // RFC 9749 3. Older nodes would refuse a request that names the capability.
    if mailbox.has_atomic_edits()
        && let Ok(Ok(key)) = tokio::time::timeout(KEY_TIMEOUT, ServerKey::of(&mailbox.data())).await
    {
        session["capabilities"][VAPID] = json!({"applicationServerKey": key.public()});
    }
    Ok(http::json(StatusCode::OK, session.to_string()))
}

/// Changes with the accounts. The limits are left out: they can differ between nodes, and the state must not. So are
/// list archives, because finding them would cost each request a query for each list.
pub(crate) fn state(user: &User, owners: &[Arc<MailboxRecord>]) -> String {
    let accounts = std::iter::once(&user.account).chain(owners);
    let described: Vec<_> = accounts.map(|owner| (owner.id.0, owner.address.to_string())).collect();
    crate::args::state_of(&described)
}

/// The origin under which the client reached this node, which behind a load balancer only the client knows.
fn origin(headers: &HeaderMap, hostname: &str) -> String {
    let host = headers.get(header::HOST).and_then(|value| Authority::try_from(value.as_bytes()).ok());
    let host = host.as_ref().map(Authority::as_str).filter(|host| !host.contains('@'));
    format!("https://{}", host.unwrap_or(hostname))
}

fn capabilities(jmap: &Jmap) -> Value {
    json!({
        CORE: {
            "maxSizeUpload": jmap.max_message_size,
            "maxConcurrentUpload": MAX_CONCURRENT_UPLOADS,
            "maxSizeRequest": jmap.max_size_request(),
            "maxConcurrentRequests": MAX_CONCURRENT_REQUESTS,
            "maxCallsInRequest": MAX_CALLS_IN_REQUEST,
            "maxObjectsInGet": MAX_OBJECTS_IN_GET,
            "maxObjectsInSet": MAX_OBJECTS_IN_SET,
            "collationAlgorithms": [COLLATION],
        },
        MAIL: {},
        SUBMISSION: {},
        VACATION: {},
        QUOTA: {},
        WEBMAIL: {
            "hostname": jmap.hostname.as_str(),
            "helpUrl": "/help/",
            "accountUrl": "/account/",
            "organisation": organisation(),
        },
    })
}

/// What webmail shows of `spec.organisation`.
fn organisation() -> Value {
    let Organisation { name, logo, links, .. } = Organisation::of_node();
    json!({"name": name, "logoUrl": logo.as_ref().map(|_| "/account/logo"), "links": links})
}

/// A shared account is never read-only as a whole: the user can subscribe to its folders and order them.
fn account(jmap: &Jmap, owner: &MailboxRecord, user: &User) -> Value {
    let is_own = owner.id == user.account.id;
    let mut capabilities = mail_capabilities(jmap, is_own || may_create_at_top(jmap, owner, user));
    if is_own {
        capabilities[SUBMISSION] = submission(jmap);
        for name in [VACATION, QUOTA, WEBMAIL] {
            capabilities[name] = json!({});
        }
    }
    json!({
        "name": owner.address.to_string(),
        "isPersonal": is_own,
        "isReadOnly": false,
        "accountCapabilities": capabilities,
    })
}

fn archive_account(jmap: &Jmap, archive: &ListArchive) -> Value {
    json!({
        "name": archive.address.to_string(),
        "isPersonal": false,
        "isReadOnly": true,
        "accountCapabilities": mail_capabilities(jmap, false),
    })
}

fn mail_capabilities(jmap: &Jmap, may_create_at_top: bool) -> Value {
    json!({
        CORE: {},
        MAIL: {
            "maxMailboxesPerEmail": MAX_MAILBOXES_PER_EMAIL,
            "maxMailboxDepth": null,
            "maxSizeMailboxName": MAX_NAME_BYTES,
            // Base64 with its line ends takes 78 bytes for 57.
            "maxSizeAttachmentsPerEmail": jmap.max_message_size / 78 * 57,
            "emailQuerySortOptions": crate::search::SORT_PROPERTIES,
            "mayCreateTopLevelMailbox": may_create_at_top,
        },
    })
}

fn may_create_at_top(jmap: &Jmap, owner: &MailboxRecord, user: &User) -> bool {
    let grants = jmap.groups.directory().grants(owner, &user.account);
    grants.declared("").contains(Rights::LOOKUP | Rights::CREATE)
}

/// RFC 8621 1.3.2.
fn submission(jmap: &Jmap) -> Value {
    let latest = jiff::Timestamp::now() + Duration::from_secs(MAX_DELAY_SECONDS.into());
    json!({
        "maxDelayedSend": MAX_DELAY_SECONDS,
        "submissionExtensions": {
            "FUTURERELEASE": [MAX_DELAY_SECONDS.to_string(), format!("{latest:.0}")],
            "DSN": [],
            "REQUIRETLS": [],
            "SIZE": [jmap.max_message_size.to_string()],
            "SMTPUTF8": [],
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_use_the_host_of_the_request_if_it_is_one() {
        for (host, expected) in [
            ("[::1]:8443", "https://[::1]:8443"),
            ("webmail.example.org", "https://webmail.example.org"),
            ("a@example.org", "https://mail.example.org"),
            ("example.org/path", "https://mail.example.org"),
        ] {
            let headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
            assert_eq!(origin(&headers, "mail.example.org"), expected);
        }
    }
}
