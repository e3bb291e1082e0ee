//! Cookies (RFC 6265). All are `Secure` and `HttpOnly`, and their prefix `__Host-` keeps other hosts from setting them.

use axum::{
    http::{HeaderMap, HeaderValue, header},
    response::Response,
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

/// Browsers drop cookies over 4 KiB.
const MAX_NOTICE_BYTES: usize = 2048;
const NOTICE_SECONDS: u64 = 60;

/// The value of the request's cookie with this name.
pub fn get<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Another application on this host may have set a cookie that is not UTF-8.
    let fields = headers.get_all(header::COOKIE).into_iter();
    fields
        .flat_map(|field| field.as_bytes().split(|byte| *byte == b';'))
        .find_map(|pair| str::from_utf8(pair.trim_ascii()).ok()?.strip_prefix(name)?.strip_prefix('='))
}

/// The name and the attributes of a cookie.
#[derive(Debug, Clone, Copy)]
pub struct Cookie {
    name: &'static str,
    same_site: &'static str,
}

impl Cookie {
    /// A cookie that browsers send only with requests from our own site.
    pub const fn strict(name: &'static str) -> Self {
        Self { name, same_site: "Strict" }
    }

    /// A cookie that browsers also send when they follow a link from another site.
    pub const fn lax(name: &'static str) -> Self {
        Self { name, same_site: "Lax" }
    }

    /// Its value in a request.
    pub fn get(self, headers: &HeaderMap) -> Option<&str> {
        get(headers, self.name)
    }

    /// The `Set-Cookie` value. Without `max_age`, in seconds, the browser drops the cookie when it closes. Characters
    /// that could end the value are left out.
    pub fn header(self, value: &str, max_age: Option<u64>) -> HeaderValue {
        let Self { name, same_site } = self;
        let value = value.replace(|c: char| !c.is_ascii_graphic() || c == ';', "");
        let lifetime = max_age.map(|seconds| format!("Max-Age={seconds}; ")).unwrap_or_default();
        let text = format!("{name}={value}; {lifetime}Path=/; Secure; HttpOnly; SameSite={same_site}");
        let mut header = HeaderValue::try_from(text).expect("the cookie is printable ASCII");
        header.set_sensitive(true);
        header
    }

    /// Adds [`Self::header`] to a response.
    pub fn set(self, response: &mut Response, value: &str, max_age: Option<u64>) {
        response.headers_mut().append(header::SET_COOKIE, self.header(value, max_age));
    }

    /// Removes it from the browser.
    pub fn remove(self, response: &mut Response) {
        self.set(response, "", Some(0));
    }

    /// Sets it to a message for the page after a redirect. Any server can show the message, and no link can forge it.
    pub fn set_notice(self, response: &mut Response, notice: &str) {
        let value = URL_SAFE_NO_PAD.encode(&notice[..notice.floor_char_boundary(MAX_NOTICE_BYTES)]);
        self.set(response, &value, Some(NOTICE_SECONDS));
    }

    /// The message of [`Self::set_notice`], unless it is empty.
    pub fn notice(self, headers: &HeaderMap) -> Option<String> {
        String::from_utf8(URL_SAFE_NO_PAD.decode(self.get(headers)?).ok()?)
            .ok()
            .filter(|text| !text.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_cookies_neither_hide_nor_imitate_ours() {
        let field = HeaderValue::from_bytes(b"x=\xff; \xc2\xa0__Host-a=1; __Host-ab=2; __Host-a=3").unwrap();
        assert_eq!(get(&HeaderMap::from_iter([(header::COOKIE, field)]), "__Host-a"), Some("3"));
    }

    #[test]
    fn a_value_cannot_add_attributes() {
        let header = Cookie::strict("__Host-a").header("1;\r\n b", Some(5));
        assert_eq!(header, "__Host-a=1b; Max-Age=5; Path=/; Secure; HttpOnly; SameSite=Strict");
    }
}
