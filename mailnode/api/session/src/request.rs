//! What is read from a request besides its credentials.

use axum::http::{HeaderMap, header};
use quorumail_message::percent;

use crate::LOGIN_PATH;

/// Where a sign-in leads if no other page was asked for.
const HOME: &str = "/mail/";
/// The pages that a sign-in may lead to.
const SECTIONS: [&str; 4] = [HOME, "/account/", "/help/", "/jmap/download/"];
const MAX_PATH_BYTES: usize = 2048;

/// Whether the request has the header that our scripts send. Browsers do not let other sites send it.
pub fn is_from_script(headers: &HeaderMap) -> bool {
    headers.get("x-requested-with").is_some_and(|value| value == "quorumail")
}

/// `next` if it is the path of one of our pages, and otherwise that of webmail.
pub fn local_path(next: &str) -> &str {
    let is_ours = SECTIONS.iter().any(|section| next.starts_with(section)) && !next.starts_with(LOGIN_PATH);
    let is_plain = next.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if is_ours && is_plain && next.len() <= MAX_PATH_BYTES { next } else { HOME }
}

/// The sign-in page, which then leads to `next`.
pub fn login_url(next: &str) -> String {
    format!("{LOGIN_PATH}?next={}", percent::encode(local_path(next)))
}

/// A name by which users recognise a browser, such as `Firefox on Linux`. It never contains the client's own text.
pub(crate) fn browser_name(headers: &HeaderMap) -> String {
    // Browsers also name those that they imitate, so the order matters.
    const BROWSERS: &[(&str, &str)] = &[
        ("Edg", "Edge"),
        ("OPR/", "Opera"),
        ("Firefox/", "Firefox"),
        ("FxiOS/", "Firefox"),
        ("Chrome/", "Chrome"),
        ("CriOS/", "Chrome"),
        ("Safari/", "Safari"),
    ];
    const SYSTEMS: &[(&str, &str)] = &[
        ("Android", "Android"),
        ("iPhone", "iPhone"),
        ("iPad", "iPad"),
        ("Windows", "Windows"),
        ("Macintosh", "macOS"),
        ("CrOS", "ChromeOS"),
        ("Linux", "Linux"),
    ];
    let agent = headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let find = |names: &'static [(&'static str, &'static str)]| {
        names.iter().find(|(mark, _)| agent.contains(*mark)).map(|(_, name)| *name)
    };
    match (find(BROWSERS), find(SYSTEMS)) {
        (Some(browser), Some(system)) => format!("{browser} on {system}"),
        (browser, system) => browser.or(system).unwrap_or_default().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sign_in_leads_only_to_our_own_pages() {
        for ours in ["/mail/#/inbox", "/account/security", "/help/phishing?a=b"] {
            assert_eq!(local_path(ours), ours);
        }
        let long = format!("/help/{}", "a".repeat(MAX_PATH_BYTES));
        for other in
            ["", "https://example.net/", "//example.net", "/mail/\\x", "/mail/\r\nA: b", LOGIN_PATH, &long]
        {
            assert_eq!(local_path(other), HOME, "{other:?}");
        }
        assert_eq!(login_url("/help/?a=b&c"), "/account/login?next=%2Fhelp%2F%3Fa%3Db%26c");
    }

    #[test]
    fn a_browser_is_named_for_what_it_is_and_not_for_what_it_imitates() {
        for (agent, name) in [
            ("Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0", "Firefox on Linux"),
            ("Mozilla/5.0 (Windows NT 10.0) Chrome/140.0 Safari/537.36 Edg/140.0", "Edge on Windows"),
            ("Mozilla/5.0 (Linux; Android 10; K) Chrome/140.0 Mobile Safari/537.36", "Chrome on Android"),
            ("<script>", ""),
        ] {
            let headers = HeaderMap::from_iter([(header::USER_AGENT, agent.try_into().unwrap())]);
            assert_eq!(browser_name(&headers), name);
        }
    }
}
