//! A [`Provider`] against a small issuer on loopback.

use std::{collections::HashMap, sync::Arc, time::Duration};

use axum::{
    Form, Json, Router,
    extract::State,
    http::{HeaderMap, StatusCode},
    routing::{get, post},
};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use parking_lot::Mutex;
use ring::{
    digest, hmac,
    signature::{Ed25519KeyPair, KeyPair as _},
};
use serde_json::{Value, json};
use url::Url;

use crate::{Error, MAX_TOKEN, Provider, Settings, cache::Timing};

const ALICE: &str = "alice@example.org";
const RETURN: &str = "https://mail.example.org/return";
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default)]
struct Issuer {
    url: String,
    document: Value,
    /// The published keys, by their seeds.
    keys: Vec<u8>,
    is_down: bool,
    fetches: usize,
    /// The status and body of the token endpoint.
    answer: (StatusCode, Value),
    /// The form and the Authorization header of the last token request.
    redeemed: (HashMap<String, String>, Option<String>),
}

type Shared = Arc<Mutex<Issuer>>;

fn key(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

async fn document(State(issuer): State<Shared>) -> (StatusCode, Json<Value>) {
    let mut issuer = issuer.lock();
    issuer.fetches += 1;
    (if issuer.is_down { StatusCode::BAD_GATEWAY } else { StatusCode::OK }, Json(issuer.document.clone()))
}

async fn key_set(State(issuer): State<Shared>) -> Json<Value> {
    let mut keys =
        vec![json!({"kty": "oct", "kid": "1", "k": "c2VjcmV0"}), json!({"kty": "RSA", "alg": "RSA-OAEP"})];
    for seed in issuer.lock().keys.clone() {
        let x = URL_SAFE_NO_PAD.encode(key(seed).public_key());
        keys.push(json!({"kty": "OKP", "crv": "Ed25519", "kid": seed.to_string(), "x": x}));
    }
    Json(json!({"keys": keys}))
}

async fn redeem(
    State(issuer): State<Shared>,
    headers: HeaderMap,
    Form(form): Form<HashMap<String, String>>,
) -> (StatusCode, Json<Value>) {
    let mut issuer = issuer.lock();
    issuer.redeemed = (form, headers.get("authorization").map(|value| value.to_str().unwrap().to_owned()));
    (issuer.answer.0, Json(issuer.answer.1.clone()))
}

async fn start() -> (Shared, Settings) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let published = json!({
        "issuer": url,
        "authorization_endpoint": format!("{url}/authorize?tenant=a"),
        "token_endpoint": format!("{url}/token"),
        "jwks_uri": format!("{url}/keys"),
    });
    let issuer = Issuer { url: url.clone(), document: published, keys: vec![1], ..Issuer::default() };
    let issuer = Arc::new(Mutex::new(issuer));
    let router = Router::new()
        .route("/.well-known/openid-configuration", get(document))
        .route("/keys", get(key_set))
        .route("/token", post(redeem))
        .with_state(Arc::clone(&issuer));
    tokio::spawn(async move { axum::serve(listener, router).await });
    let settings = Settings {
        issuer: url,
        client_id: "mail".to_owned(),
        client_secret_file: None,
        address_claim: "email".to_owned(),
        audiences: Vec::new(),
        ca_file: None,
        display_name: "Example".to_owned(),
    };
    (issuer, settings)
}

/// Header and claims. A null in `changes` removes the claim.
fn unsigned(issuer: &Shared, header: Value, changes: Value) -> String {
    let expires = jsonwebtoken::get_current_timestamp() + 600;
    let mut claims = json!({"iss": issuer.lock().url.clone(), "aud": "mail", "exp": expires, "email": ALICE});
    let fields = claims.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".")
}

fn sign(message: &str, seed: u8) -> String {
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(key(seed).sign(message.as_bytes())))
}

fn token(issuer: &Shared, seed: u8, changes: Value) -> String {
    sign(&unsigned(issuer, json!({"alg": "EdDSA", "kid": seed.to_string()}), changes), seed)
}

#[track_caller]
fn assert_refused(result: Result<String, Error>, words: &str) {
    assert!(matches!(&result, Err(Error::Refused(reason)) if reason.contains(words)), "{words}: {result:?}");
}

#[track_caller]
fn assert_unavailable(result: Result<String, Error>, words: &str) {
    assert!(
        matches!(&result, Err(Error::Unavailable(reason)) if reason.contains(words)),
        "{words}: {result:?}"
    );
}

#[tokio::test]
async fn a_token_is_accepted_only_with_valid_claims() {
    let (issuer, settings) = start().await;
    let provider = Provider::new(settings.clone());
    for changes in [json!({}), json!({"aud": ["other", "mail"], "email_verified": true})] {
        assert_eq!(provider.verify_bearer(&token(&issuer, 1, changes)).await.unwrap(), ALICE);
    }
    let now = jsonwebtoken::get_current_timestamp();
    for (changes, words) in [
        (json!({"aud": "other"}), "another audience"),
        (json!({"aud": []}), "another audience"),
        (json!({"aud": null}), "no claim \"aud\""),
        (json!({"iss": "https://other.example"}), "another issuer"),
        (json!({"iss": null}), "no claim \"iss\""),
        (json!({"exp": now - 600}), "expired"),
        (json!({"exp": null}), "no claim \"exp\""),
        (json!({"nbf": now + 600}), "not valid yet"),
        (json!({"email_verified": false}), "not verified"),
        (json!({"email_verified": "false"}), "not verified"),
        (json!({"email": [ALICE]}), "no claim \"email\""),
        (json!({"groups": "x".repeat(MAX_TOKEN)}), "longer than"),
    ] {
        assert_refused(provider.verify_bearer(&token(&issuer, 1, changes)).await, words);
    }

    let provider = Provider::new(Settings {
        audiences: vec!["imap".to_owned()],
        address_claim: "upn".to_owned(),
        ..settings
    });
    let for_imap = token(&issuer, 1, json!({"aud": "imap", "upn": "bob@example.org"}));
    assert_eq!(provider.verify_bearer(&for_imap).await.unwrap(), "bob@example.org");
    assert_refused(provider.verify_bearer(&token(&issuer, 1, json!({}))).await, "another audience");
}

#[tokio::test]
async fn a_token_is_accepted_only_with_the_signature_of_a_published_key() {
    let (issuer, settings) = start().await;
    let provider = Provider::new(settings);
    let message = |algorithm: &str| unsigned(&issuer, json!({"alg": algorithm, "kid": "1"}), json!({}));
    let keyed = |secret: &[u8]| {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), message("HS256").as_bytes());
        format!("{}.{}", message("HS256"), URL_SAFE_NO_PAD.encode(tag))
    };
    for (forged, words) in [
        (sign(&message("EdDSA"), 2), "not signed with a key"),
        (sign(&message("RS256"), 1), "not signed with a key"),
        (format!("{}.", message("EdDSA")), "not signed with a key"),
        (format!("{}.", message("none")), "not a JWT"),
        (keyed(b"secret"), "not a JWT"),
        (keyed(key(1).public_key().as_ref()), "not a JWT"),
        (String::new(), "not a JWT"),
    ] {
        assert_refused(provider.verify_bearer(&forged).await, words);
    }
    let without_key_id = sign(&unsigned(&issuer, json!({"alg": "EdDSA"}), json!({})), 1);
    assert_eq!(provider.verify_bearer(&without_key_id).await.unwrap(), ALICE);
}

#[tokio::test]
async fn a_rotated_key_is_fetched_but_unknown_keys_cannot_flood_the_provider() {
    let (issuer, settings) = start().await;
    let provider = Provider::with_timing(settings.clone(), Timing { pause: HOUR, ..Timing::default() });
    for seed in 2..20 {
        assert_refused(
            provider.verify_bearer(&token(&issuer, seed, json!({}))).await,
            "not signed with a key",
        );
    }
    assert_eq!(issuer.lock().fetches, 1);

    let provider = Provider::with_timing(settings, Timing { pause: Duration::ZERO, ..Timing::default() });
    provider.prefetch().await.unwrap();
    issuer.lock().keys = vec![2];
    assert_eq!(provider.verify_bearer(&token(&issuer, 2, json!({}))).await.unwrap(), ALICE);
    assert_refused(provider.verify_bearer(&token(&issuer, 1, json!({}))).await, "not signed with a key");
}

#[tokio::test]
async fn known_keys_outlast_an_outage_up_to_their_maximum_age() {
    let (issuer, settings) = start().await;
    let timing = Timing { refresh_interval: Duration::ZERO, max_age: HOUR, pause: Duration::ZERO };
    let lasting = Provider::with_timing(settings.clone(), timing);
    let expiring = Provider::with_timing(settings, Timing { max_age: Duration::ZERO, ..timing });
    lasting.prefetch().await.unwrap();
    expiring.prefetch().await.unwrap();
    let valid = token(&issuer, 1, json!({}));

    issuer.lock().is_down = true;
    for _ in 0..3 {
        assert_eq!(lasting.verify_bearer(&valid).await.unwrap(), ALICE);
    }
    assert_unavailable(lasting.verify_bearer(&token(&issuer, 2, json!({}))).await, "502");
    assert_unavailable(expiring.verify_bearer(&valid).await, "502");

    issuer.lock().is_down = false;
    assert_eq!(expiring.verify_bearer(&valid).await.unwrap(), ALICE);
}

#[tokio::test]
async fn a_provider_with_a_bad_configuration_is_not_used() {
    for (field, value, words) in [
        ("issuer", json!("https://other.example"), "calls itself"),
        ("authorization_endpoint", json!("javascript:alert(1)"), "does not use HTTPS"),
        ("token_endpoint", json!("http://id.example.invalid/token"), "does not use HTTPS"),
        ("jwks_uri", json!(null), "unexpected document"),
        ("padding", json!("x".repeat(600_000)), "larger than"),
    ] {
        let (issuer, settings) = start().await;
        issuer.lock().document[field] = value;
        assert_unavailable(Provider::new(settings).verify_bearer(&token(&issuer, 1, json!({}))).await, words);
    }
}

/// Starts a flow, and returns its secret and the parameters of its authorization request.
async fn authorize(provider: &Provider) -> (String, HashMap<String, String>) {
    let started = provider.start(RETURN, false).await.unwrap();
    (started.secret, Url::parse(&started.url).unwrap().query_pairs().into_owned().collect())
}

#[tokio::test]
async fn a_flow_finishes_on_another_node_with_pkce_and_the_clients_secret() {
    let (issuer, mut settings) = start().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "s3:cret\n").unwrap();
    settings.client_secret_file = Some(file.path().to_owned());
    let (secret, asked) = authorize(&Provider::new(settings.clone())).await;
    assert_eq!(
        [&asked["tenant"], &asked["redirect_uri"], &asked["code_challenge_method"]],
        ["a", RETURN, "S256"]
    );
    let answer = json!({"id_token": token(&issuer, 1, json!({"nonce": asked["nonce"]}))});
    issuer.lock().answer = (StatusCode::OK, answer);
    let query = format!("code=c&state={}", asked["state"]);

    assert_eq!(Provider::new(settings.clone()).finish(RETURN, &secret, &query).await.unwrap(), ALICE);
    let (form, authorization) = issuer.lock().redeemed.clone();
    let challenge = URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, form["code_verifier"].as_bytes()));
    assert_eq!(challenge, asked["code_challenge"]);
    assert_eq!(authorization.unwrap(), format!("Basic {}", STANDARD.encode("mail:s3%3Acret")));

    issuer.lock().document["token_endpoint_auth_methods_supported"] = json!(["client_secret_post"]);
    assert_eq!(Provider::new(settings).finish(RETURN, &secret, &query).await.unwrap(), ALICE);
    let (form, authorization) = issuer.lock().redeemed.clone();
    assert_eq!((form["client_secret"].as_str(), authorization), ("s3:cret", None));
}

#[tokio::test]
async fn a_flow_accepts_only_its_own_response() {
    let (issuer, settings) = start().await;
    let provider = Provider::new(settings);
    let ((secret, asked), (other_secret, other)) = (authorize(&provider).await, authorize(&provider).await);
    let state = &asked["state"];
    let query = format!("code=c&state={state}");
    for (secret, query, words) in [
        (&other_secret, query.clone(), "state differs"),
        (&secret, "code=c".to_owned(), "state differs"),
        (&secret, format!("{query}&iss=https://other.example"), "another issuer"),
        (&secret, format!("error=access_denied%0A&state={state}"), "\"access_denied\""),
    ] {
        assert_refused(provider.finish(RETURN, secret, &query).await, words);
    }
    assert!(issuer.lock().redeemed.0.is_empty());

    for (changes, words) in [
        (json!({}), "nonce differs"),
        (json!({"nonce": other["nonce"]}), "nonce differs"),
        (json!({"nonce": asked["nonce"], "aud": ["mail", "other"], "azp": "other"}), "another client"),
    ] {
        let answer = json!({"id_token": token(&issuer, 1, changes)});
        issuer.lock().answer = (StatusCode::OK, answer);
        assert_refused(provider.finish(RETURN, &secret, &query).await, words);
    }
    issuer.lock().answer = (StatusCode::BAD_REQUEST, json!({"error": "invalid_grant"}));
    assert_refused(provider.finish(RETURN, &secret, &query).await, "used or expired");
    issuer.lock().answer = (StatusCode::UNAUTHORIZED, json!({"error": "invalid_client"}));
    assert_unavailable(provider.finish(RETURN, &secret, &query).await, "invalid_client");
}
