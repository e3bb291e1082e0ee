//! Stores that differ from plain S3, and temporary credentials. A proxy in front of a real server gives the replies
//! that such services are reported to give.

use std::sync::{Arc, atomic::Ordering};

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

fn through(proxy: &Network, server: &Server) -> S3 {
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
