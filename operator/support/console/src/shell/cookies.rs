//! The console's cookies. Only the session grants anything, so only it is strict. If a link in a mail arrived without
//! the CSRF cookie, that would be replaced, and the forms in other tabs would stop working.

use quorumail_pages::cookie::Cookie;

/// The signed session.
pub(super) const SESSION: Cookie = Cookie::strict("__Host-session");
/// The random value that CSRF tokens are derived from.
pub(super) const CSRF: Cookie = Cookie::lax("__Host-csrf");
/// The message for the page after a redirect.
pub(super) const FLASH: Cookie = Cookie::lax("__Host-flash");
/// The desk of the last page, where the console serves several.
pub(super) const DESK: Cookie = Cookie::lax("__Host-desk");
/// The secret of a single sign-on that is under way.
pub(super) const SIGN_ON: Cookie = Cookie::lax("__Host-sign-on");
