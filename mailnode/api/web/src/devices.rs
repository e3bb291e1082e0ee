//! `/account/devices`: the settings for mail programs, and a configuration profile for Apple devices.
//!
//! A phone fetches the profile without a session. It therefore depends on the address's domain only, and reveals neither
//! whether the mailbox exists nor anything about it.

use std::sync::Arc;

use askama::Template;
use axum::{
    Router,
    extract::{Query, State},
    http::{HeaderMap, header},
    response::{IntoResponse, Response},
    routing::get,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use qrcode::{QrCode, render::svg};
use quorumail_message::Address;
use serde::Deserialize;
use uuid::Uuid;

use crate::{
    origin::origin,
    portal::{Layout, PageError, PageResult, Portal, Visit, render},
};

const PATH: &str = "/account/devices";
const PROFILE_PATH: &str = "/account/mail.mobileconfig";

pub(crate) fn routes() -> Router<Arc<Portal>> {
    Router::new().route(PATH, get(page)).route(PROFILE_PATH, get(profile))
}

#[derive(Template)]
#[template(path = "devices/page.html")]
struct DevicesPage<'a> {
    layout: Layout,
    host: &'a str,
    origin: String,
    profile_path: String,
    /// A `data:` URL.
    qr_code: Option<String>,
    needs_app_password: bool,
}

async fn page(visit: Visit, headers: HeaderMap) -> Response {
    let (portal, address) = (&visit.portal, &visit.user.account.address);
    let origin = origin(&headers, &portal.hostname);
    let encoded = quorumail_message::percent::encode(&address.to_string());
    let profile_path = format!("{PROFILE_PATH}?address={encoded}");
    let has_totp = portal.auth.credential(Some(address)).is_some_and(|found| found.totp().is_some());
    // After single sign-on, the user may not know the mailbox's password.
    let is_signed_on = visit.user.session().is_some_and(|session| session.single_sign_on);
    render(&DevicesPage {
        layout: visit.layout("Devices", PATH),
        host: portal.hostname.as_str(),
        qr_code: qr_code(&format!("{origin}{profile_path}")),
        origin,
        profile_path,
        needs_app_password: has_totp || is_signed_on,
    })
}

/// `None` if the text is too long.
fn qr_code(text: &str) -> Option<String> {
    let image = QrCode::new(text).ok()?.render::<svg::Color<'_>>().build();
    Some(format!("data:image/svg+xml;base64,{}", STANDARD.encode(image)))
}

#[derive(Deserialize)]
struct ProfileQuery {
    #[serde(default)]
    address: String,
}

#[derive(Template)]
#[template(path = "devices/profile.xml")]
struct Profile<'a> {
    host: &'a str,
    address: &'a Address,
    profile_uuid: Uuid,
    account_uuid: Uuid,
    dav_accounts: [(&'static str, Uuid); 2],
}

/// The same for every download, so that a device replaces its profile instead of adding a second account.
fn stable_uuid(purpose: &str, address: &Address) -> Uuid {
    let mut bytes = [0; 16];
    let mut hasher = blake3::Hasher::new_derive_key("quorumail configuration profile 1");
    hasher.update(format!("{purpose} {}", address.key()).as_bytes()).finalize_xof().fill(&mut bytes);
    uuid::Builder::from_random_bytes(bytes).into_uuid()
}

async fn profile(State(portal): State<Arc<Portal>>, Query(query): Query<ProfileQuery>) -> PageResult {
    let address = query.address.parse::<Address>().ok();
    let Some(address) =
        address.filter(|address| portal.groups.directory().domain(address.domain()).is_some())
    else {
        return Err(PageError::not_found("This link needs an address in one of this server's mail domains."));
    };
    let profile = Profile {
        host: portal.hostname.as_str(),
        address: &address,
        profile_uuid: stable_uuid("profile", &address),
        account_uuid: stable_uuid("account", &address),
        dav_accounts: ["CalDAV", "CardDAV"].map(|protocol| (protocol, stable_uuid(protocol, &address))),
    };
    let headers = [
        (header::CONTENT_TYPE, "application/x-apple-aspen-config"),
        (header::CONTENT_DISPOSITION, "attachment; filename=\"mail.mobileconfig\""),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((headers, profile.render().map_err(|_| PageError::unavailable())?).into_response())
}
