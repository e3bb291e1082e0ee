//! Console logins and password resets through the admin port.

use quorumail_proto::admin::{
    DirectoryChange, GetCredentialFingerprintRequest, Mailbox, ResetPasswordRequest, VerifyLoginRequest,
    accounts_client::AccountsClient, directory_change::Change, verify_login_response::Outcome,
};
use quorumail_server::config::Port;
use tonic::{Code, transport::Channel};

use crate::kit::{Cluster, PASSWORD, PATIENCE, clients::Imap, mailbox};

const ONE_TIME: &str = "abcd-efgh-jkmn";

fn accounts(cluster: &Cluster) -> AccountsClient<Channel> {
    AccountsClient::new(cluster.channel(0))
}

async fn verify(cluster: &Cluster, name: &str, password: &str) -> (Outcome, String) {
    let request = VerifyLoginRequest {
        address: format!("{name}@example.org"),
        password: password.to_owned(),
        client_ip: "192.0.2.1".to_owned(),
        ..Default::default()
    };
    let answer = accounts(cluster).verify_login(request).await.unwrap().into_inner();
    (answer.outcome(), answer.fingerprint)
}

async fn fingerprint(cluster: &Cluster, name: &str) -> String {
    let request = GetCredentialFingerprintRequest { address: format!("{name}@example.org") };
    accounts(cluster).get_credential_fingerprint(request).await.unwrap().into_inner().fingerprint
}

/// Repeats the request until the new cluster has reached its format level.
async fn reset(cluster: &Cluster, name: &str) -> Result<bool, Code> {
    let request = ResetPasswordRequest {
        address: format!("{name}@example.org"),
        password: ONE_TIME.to_owned(),
        expires: 4_000_000_000_000,
        contact: "support@example.org".to_owned(),
        id: vec![7; 16],
        turn_off_totp: false,
    };
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        match accounts(cluster).reset_password(request.clone()).await {
            Err(status) if status.code() == Code::Unavailable && tokio::time::Instant::now() < deadline => {
                tokio::time::sleep(std::time::Duration::from_millis(200)).await;
            }
            answer => {
                return answer.map(|answer| answer.into_inner().notified).map_err(|status| status.code());
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_verifies_console_logins_without_a_quorum() {
    let cluster = Cluster::start(3, 1).await;
    cluster.accounts(0, &["alice", "forgetful"]).await;
    let suspended = Mailbox { suspended: true, ..mailbox("suspended@example.org") };
    cluster.apply(0, vec![DirectoryChange { change: Some(Change::PutMailbox(suspended)) }]).await;
    let mut session = Imap::login(cluster.address(1, Port::Imap), "forgetful@example.org").await.unwrap();
    assert_eq!(reset(&cluster, "nobody").await, Err(Code::NotFound));
    assert_eq!(reset(&cluster, "forgetful").await, Ok(true));
    assert!(session.line().await.unwrap().starts_with("* BYE"));
    // A repeated request changes nothing, and brings this node's directory up to date.
    assert_eq!(reset(&cluster, "forgetful").await, Ok(true));
    cluster.kill(1);
    cluster.kill(2);

    let accepted = verify(&cluster, "Alice", PASSWORD).await;
    assert_eq!(accepted, (Outcome::Accepted, fingerprint(&cluster, "alice").await));
    assert!(!accepted.1.is_empty());
    for (name, password) in [("alice", "wrong"), ("suspended", PASSWORD), ("forgetful", ONE_TIME)] {
        assert_eq!(verify(&cluster, name, password).await, (Outcome::Refused, String::new()), "{name}");
    }
    for name in ["suspended", "forgetful", "nobody"] {
        assert_eq!(fingerprint(&cluster, name).await, "", "{name}");
    }
    let guesses = futures::future::join_all((0..16).map(|_| verify(&cluster, "nobody", "guess"))).await;
    assert!(guesses.iter().any(|(outcome, _)| *outcome == Outcome::Throttled), "{guesses:?}");
}
