//! What all pages share: the server, access control, login, layout and formatting.

mod access_page;
mod assets;
mod body;
mod cookies;
mod csrf;
pub(crate) mod error;
mod format;
pub(crate) mod guard;
mod login;
mod navigation;
pub(crate) mod page;
pub(crate) mod pager;
mod passkeys;
pub(crate) mod response;
pub(crate) mod route;
mod router;
mod selection;
pub(crate) mod server;
mod session;
mod sso;
pub(crate) mod table;
mod throttle;

pub(crate) fn routes() -> Vec<route::Route> {
    [login::routes(), sso::routes(), passkeys::routes(), access_page::routes(), assets::routes()]
        .into_iter()
        .flatten()
        .collect()
}
