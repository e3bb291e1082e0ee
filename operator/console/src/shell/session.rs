//! Sessions. A session is a signed cookie, so it is valid on every replica and while the mail cluster is down.

use axum::http::HeaderMap;
use jiff::Timestamp;
use quorumail_desk::{Desk, link};

use super::{cookies, page::User, selection};

#[derive(Default)]
pub(super) struct Sessions {}

impl Sessions {
    pub(super) async fn authenticate(&self, desks: &[Desk], headers: &HeaderMap) -> Option<(Desk, User)> {
        let cookie = cookies::get(headers, cookies::SESSION)?;
        let (desk, token) = cookie.rsplit_once('~')?;
        let desk = selection::by_id(desks, desk)?;
        let address = link::verify(desk, "session", token, Timestamp::now()).ok()?;
        Some((desk.clone(), User { role: desk.role_of(&address)?, address }))
    }
}
