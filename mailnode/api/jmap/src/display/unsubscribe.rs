//! Leaves a mailing list with one click. RFC 8058.

use std::sync::Arc;

use axum::{
    extract::{Path, State},
    http::StatusCode,
    response::Response,
};
use quorumail_message::{headers, mime};
use serde_json::json;

use super::authentication::are_signed;
use crate::{
    Jmap,
    account::Account,
    blobs,
    error::Problem,
    http::{self, Authenticated},
    outbound,
};

const FIELDS: [&str; 2] = ["List-Unsubscribe", "List-Unsubscribe-Post"];
const FORM: &str = "List-Unsubscribe=One-Click";

pub(super) async fn post(
    State(jmap): State<Arc<Jmap>>,
    Authenticated(user): Authenticated,
    Path((account, email)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let _slot = jmap.open.uploads.take(user.account.id).ok_or_else(Problem::unavailable)?;
    let (account, hostname) = (Account::open(&jmap, &user, &account).await?, jmap.hostname.as_str());
    let url =
        one_click_url(&blobs::read(&account, &email, 2).await?.ok_or_else(Problem::not_found)?.0, hostname);
    let status = match url {
        Some(url) => {
            outbound::post(
                &url,
                hostname,
                &[("content-type", "application/x-www-form-urlencoded")],
                FORM.into(),
            )
            .await
        }
        None => None,
    };
    let is_done = status.is_some_and(|status| status.is_success());
    Ok(http::json(StatusCode::OK, json!({"unsubscribed": is_done}).to_string()))
}

/// RFC 8058 3.1 and 4. Of several fields of one name, a signature covers the last.
fn one_click_url(message: &[u8], hostname: &str) -> Option<String> {
    let [urls, form] = FIELDS.map(|name| {
        let field = headers::fields(message).filter(|field| field.is(name)).last()?;
        Some(quorumail_text::decode_header(&mime::value(field.raw)).replace(char::is_whitespace, ""))
    });
    if !form?.eq_ignore_ascii_case(FORM) || !are_signed(message, hostname, &FIELDS) {
        return None;
    }
    urls?.split(['<', '>']).find(|url| url.starts_with("https://")).map(str::to_owned)
}
