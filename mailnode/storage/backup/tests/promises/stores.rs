//! Stores that differ from plain S3, and temporary credentials. A proxy in front of a real server gives the replies
//! that such services are reported to give.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use parking_lot::Mutex;
use quorumail_backup::*;

use crate::{
    s3::{Fate, Network, Program, Server, config},
    world::*,
};

const NOT_IMPLEMENTED: Fate =
    Fate::Replies("501 Not Implemented", "<Error><Code>NotImplemented</Code></Error>");
const INVALID_ARGUMENT: Fate =
    Fate::Replies("400 Bad Request", "<Error><Code>InvalidArgument</Code></Error>");
const CHECKSUM_REQUIRED: Fate = Fate::Replies(
    "400 Bad Request",
    "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- HTTP header is required</Message></Error>",
);
const DENIED: Fate = Fate::Replies("403 Forbidden", "<Error><Code>InvalidAccessKeyId</Code></Error>");
const ROLE: Fate = Fate::Replies(
    "200 OK",
    "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
     <AccessKeyId>backup-access</AccessKeyId><SecretAccessKey>backup-secret</SecretAccessKey>\
     <SessionToken>current</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>\
     </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
);

pub fn through(proxy: &Network, server: &Server) -> S3 {
    S3 { endpoint: format!("http://{}", proxy.address), ..server.s3() }
}

/// Creates a repository, then writes, verifies and deletes a backup with a multipart upload. Returns the number of
/// rejected requests.
async fn backs_up(fate: fn(&str) -> Fate) -> usize {
    let server = Server::start(Program::Versitygw, false).await;
    let proxy = Network::inspecting(server.address, move |_, head| fate(head)).await;
    let mut node = Node::new();
    for number in 0..6 {
        node.append("INBOX", &noise(number, 1 << 20));
    }
    let repository = Repository::create_or_open(config(through(&proxy, &server))).await.unwrap();
    let manifest = node.back_up(&repository, None).await;
    assert!(repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap().is_good());
    let second = repository.add_key(&BackupKey::parse(&[1; 32]).unwrap()).await.unwrap();
    repository.remove_key(&second).await.unwrap();
    let reopened = Repository::create_or_open(config(server.s3())).await.unwrap();
    assert_eq!(reopened.keys().await.unwrap(), [repository.key_id()]);
    assert_eq!(reopened.list().await.unwrap().backups[0].id, manifest.id);
    proxy.failed.load(Ordering::Relaxed)
}

fn lacks_checksum(head: &str) -> bool {
    head.starts_with("put") && !head.contains("\nx-amz-checksum-sha256:")
}

#[tokio::test]
async fn every_upload_has_the_checksum_that_object_lock_requires() {
    assert_eq!(backs_up(|head| if lacks_checksum(head) { CHECKSUM_REQUIRED } else { Fate::Passes }).await, 0);
}

#[tokio::test]
async fn a_store_that_rejects_checksums_is_used_without_them() {
    let rejected =
        backs_up(|head| if head.contains("\nx-amz-checksum") { INVALID_ARGUMENT } else { Fate::Passes });
    assert!((2..=4).contains(&rejected.await), "only the first upload and the first deletion try one");
    backs_up(|head| if head.contains("\nx-amz-checksum-algorithm") { NOT_IMPLEMENTED } else { Fate::Passes })
        .await;
}

#[tokio::test]
async fn a_store_without_conditional_writes_works_with_and_without_checksums() {
    backs_up(|head| match head {
        _ if lacks_checksum(head) => CHECKSUM_REQUIRED,
        _ if head.contains("\nif-none-match") => NOT_IMPLEMENTED,
        _ => Fate::Passes,
    })
    .await;
    backs_up(|head| match head {
        _ if head.contains("\nif-none-match") => NOT_IMPLEMENTED,
        _ if head.contains("\nx-amz-checksum") => INVALID_ARGUMENT,
        _ => Fate::Passes,
    })
    .await;
}

#[tokio::test]
async fn one_of_two_promotions_wins_without_conditional_writes() {
    let server = Server::start(Program::Versitygw, false).await;
    let repository = Repository::create_or_open(config(server.s3())).await.unwrap();
    // Both find no fence, and the faster one has read its own back before the other's arrives.
    let promote = async |successor: &str, speed: usize| {
        let proxy = Network::inspecting(server.address, move |_, head| match head {
            _ if head.contains("\nif-none-match") => NOT_IMPLEMENTED,
            _ if head.starts_with("put") && head.contains("/fences/") => Fate::Slow(speed),
            _ => Fate::Passes,
        })
        .await;
        let standby = Repository::open(config(through(&proxy, &server))).await.unwrap();
        standby.put_fence(&Fence::new(UID, successor, BackupId::new(now()), now())).await.unwrap()
    };

    let (east, west) = tokio::join!(promote("east", 20), promote("west", 4));

    assert_eq!(east, west);
    assert_eq!(repository.fence(UID).await.unwrap(), Some(east));
}

#[tokio::test]
async fn a_conditional_write_is_repeated_after_a_conflict() {
    const CONFLICT: Fate =
        Fate::Replies("409 Conflict", "<Error><Code>ConditionalRequestConflict</Code></Error>");
    let (server, writes) = (Server::start(Program::Versitygw, false).await, AtomicUsize::new(0));
    let proxy = Network::inspecting(server.address, move |_, head| {
        let is_first_try =
            head.contains("\nif-none-match") && writes.fetch_add(1, Ordering::Relaxed) & 1 == 0;
        if is_first_try { CONFLICT } else { Fate::Passes }
    })
    .await;

    let created = Repository::create_or_open(config(through(&proxy, &server))).await.unwrap();

    assert_eq!(proxy.failed.load(Ordering::Relaxed), 2);
    assert_eq!(Repository::open(config(server.s3())).await.unwrap().id(), created.id());
}

#[tokio::test]
async fn an_absent_key_in_a_bulk_deletion_is_no_error() {
    let server = Server::start(Program::Versitygw, false).await;
    let absent = Mutex::new(vec!["keys", "copies/keys"]);
    // As Garage replies.
    let proxy = Network::inspecting(server.address, move |_, head| {
        if !head.contains("?delete") {
            return Fate::Passes;
        }
        let key = format!("clusters/one/{}/0123456789abcdef", absent.lock().pop().unwrap());
        let error =
            format!("<Error><Code>NoSuchKey</Code><Key>{key}</Key><Message>Key not found</Message></Error>");
        Fate::Replies("200 OK", format!("<DeleteResult>{error}</DeleteResult>").leak())
    })
    .await;
    let repository = Repository::create_or_open(config(through(&proxy, &server))).await.unwrap();

    repository.remove_key("0123456789abcdef").await.unwrap();

    assert_eq!(proxy.failed.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn an_object_in_glacier_is_blamed_on_neither_the_credentials_nor_damage() {
    const ARCHIVED: Fate = Fate::Replies("403 Forbidden", "<Error><Code>InvalidObjectState</Code></Error>");
    let server = Server::start(Program::Versitygw, false).await;
    let proxy = Network::inspecting(server.address, |_, head| {
        if head.starts_with("get") && head.contains("/backups/2") { ARCHIVED } else { Fate::Passes }
    })
    .await;
    let id =
        Node::new().back_up(&Repository::create_or_open(config(server.s3())).await.unwrap(), None).await.id;
    let repository = Repository::open(config(through(&proxy, &server))).await.unwrap();

    let error = repository.manifest(&id).await.unwrap_err();

    assert!(error.reason() == "StorageFailed" && error.to_string().contains("Glacier"), "{error}");
    assert_eq!(proxy.failed.load(Ordering::Relaxed), 1, "it is not retried");
}

#[tokio::test]
async fn folder_markers_and_unknown_prefixes_are_ignored() {
    let server = Server::start(Program::Versitygw, false).await;
    let shipped = format!("archive/{UID}/shipped/");
    let folders = ["keys/", "copies/keys/", "backups/", "locks/", "repacks/", "packs/", "damaged/", &shipped];
    for marker in folders.iter().flat_map(|folder| [(*folder).to_owned(), format!("{folder}new/")]) {
        server.put(&marker, "").await;
    }
    for (name, content) in [("", ""), ("unknown/object", "content")] {
        server.put(name, content).await;
    }
    let repository = Repository::create_or_open(config(server.s3())).await.unwrap();
    let id = Node::with_mail().back_up(&repository, None).await.id;

    let reopened = Repository::open(config(server.s3())).await.unwrap();

    assert_eq!(reopened.keys().await.unwrap(), [repository.key_id()]);
    let found = reopened.verify(Which::All, Depth::Full, |_| {}).await.unwrap();
    assert!(found.is_good() && found.backups == 1, "{found:?}");
    settle(std::time::Duration::from_secs(10)).await;
    let deleted = reopened.delete(&[id.to_string()], false, NO_GRACE, false).await.unwrap();
    assert!(deleted.packs > 0 && deleted.held_back.is_empty(), "{deleted:?}");
    assert!(server.objects().iter().any(|name| name.ends_with("unknown/object")));
}

#[tokio::test]
async fn temporary_credentials_are_sent_and_their_expiry_is_reported() {
    let server = Server::start(Program::Volume, false).await;
    let proxy = Network::inspecting(server.address, |_, head| match head {
        _ if head.contains("\nx-amz-security-token: current\r") => Fate::Passes,
        _ if head.contains("\nx-amz-security-token") => {
            Fate::Replies("400 Bad Request", "<Error><Code>ExpiredToken</Code></Error>")
        }
        _ => DENIED,
    })
    .await;
    let open = async |s3: S3, credentials| {
        let mut config = config(s3);
        config.limits.temporary_credentials = Some(credentials);
        assert!(!format!("{config:?}").contains("current"));
        Repository::create_or_open(config).await
    };
    let token = |token: &str| TemporaryCredentials::SessionToken(token.to_owned());
    let s3 = through(&proxy, &server);
    let repository = open(s3.clone(), token("current")).await.unwrap();
    assert_eq!(open(s3.clone(), token("old")).await.unwrap_err().reason(), "AccessDenied");
    assert_eq!(open(s3.clone(), token("two\nlines")).await.unwrap_err().reason(), "BadConfiguration");

    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&requests);
    let sts = Network::inspecting(server.address, move |_, head| {
        seen.lock().push(head.to_owned());
        match head.contains("webidentitytoken=valid-jwt") {
            true => ROLE,
            false => Fate::Replies("400 Bad Request", "<Error><Code>InvalidIdentityToken</Code></Error>"),
        }
    })
    .await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let identity = WebIdentity::from_variables(|name| match name {
        "AWS_ROLE_ARN" => Some("backups".to_owned()),
        "AWS_WEB_IDENTITY_TOKEN_FILE" => Some(file.path().display().to_string()),
        "AWS_ENDPOINT_URL_STS" => Some(format!("http://{}", sts.address)),
        _ => None,
    });
    let identity = TemporaryCredentials::WebIdentity(identity.unwrap());
    let keyless = S3 { access_key: String::new(), secret_key: String::new(), ..s3 };
    std::fs::write(&file, "valid-jwt").unwrap();
    assert_eq!(open(keyless.clone(), identity.clone()).await.unwrap().id(), repository.id());
    assert!(matches!(&requests.lock()[..], [only] if only.contains("rolearn=backups")));
    std::fs::write(&file, "revoked-jwt").unwrap();
    let error = open(keyless, identity).await.unwrap_err();
    assert!(error.reason() == "AccessDenied" && !error.to_string().contains("revoked-jwt"), "{error}");
}
