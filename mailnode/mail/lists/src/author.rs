//! The author of a post: whether they stay in From, what proves their login, and which domains sign for them.
//!
//! The proof is the Received field that the accepting node wrote (RFC 3848), together with the list's decision to keep
//! From. Both are in the stored message, above anything that a sender wrote, and neither scripts nor rules can edit
//! Received or From. So the proof needs no key, and is the same after moderation, a restore, a takeover or an upgrade.

use bytes::Bytes;
use quorumail_authentication::{self as authentication, PublishedPolicy};
use quorumail_message::{Address, Domain, headers, list, percent};
use quorumail_screening::{Assessment, assessment::FIELD, marks};
use quorumail_store::{Directory, ListRecord};

use crate::{Incoming, Lists};

/// Begins the value of an assessment field, which no sender can write and which never leaves the cluster.
const ORGANIZER_MARK: &str = "calendar-author=";
const CALENDAR_TYPE: &[u8] = b"text/calendar";

/// The author in the From field of a list's post or copy, if they logged in here to send it.
pub fn logged_in(post: &[u8]) -> Option<Address> {
    // A list keeps the From address of a submitted message only if the account may send as it.
    let is_proven = marks::is_submitted(post) == Some(true)
        && marks::own_values(post, "List-Id").next().is_some()
        && list::names_its_author(post);
    authentication::author(post).filter(|_| is_proven)?.parse().ok()
}

/// The outside author of a list's post or copy with a calendar, if SPF or DKIM proved them when the post arrived. The
/// list may have replaced From since.
pub fn proven_organizer(post: &[u8]) -> Option<Address> {
    let marked =
        marks::own_values(post, FIELD).find_map(|value| percent::decode(value.strip_prefix(ORGANIZER_MARK)?));
    Address::parse_foreign(&marked?).ok()
}

/// A list's rewritten post, which has lost its assessment, with the mark that [`proven_organizer`] reads.
pub(crate) fn with_organizer_mark(incoming: &Incoming<'_>, rewritten: Bytes) -> Bytes {
    let (author, body) = (&incoming.author, &incoming.body);
    let is_proven = || {
        author.is_shown
            && !author.is_ours
            && Assessment::of_message(body).author_authenticated
            && body.windows(CALENDAR_TYPE.len()).any(|word| word.eq_ignore_ascii_case(CALENDAR_TYPE))
    };
    let of_outer_list = proven_organizer(body).filter(|_| author.has_passed);
    match of_outer_list.or_else(|| from_address(body).filter(|_| is_proven())) {
        Some(organizer) => {
            headers::prepend(&format!("{FIELD}: {ORGANIZER_MARK}{}\r\n", list::uri(&organizer)), &rewritten)
        }
        None => rewritten,
    }
}

/// All valid addresses in the From fields.
pub(crate) fn written_authors(message: &[u8]) -> Vec<Address> {
    let written = authentication::from::authors(message).unwrap_or_default();
    written.iter().filter_map(|author| Address::parse_foreign(author).ok()).collect()
}

/// The only address in the From field.
pub(crate) fn from_address(message: &[u8]) -> Option<Address> {
    Address::parse_foreign(&authentication::author(message)?).ok()
}

/// The domains that sign the copies of a post. `hosted` is [`hosted_domain`].
pub(crate) fn signing_domains(
    list: &Address,
    post: &[u8],
    hosted: impl Fn(&Domain) -> Option<Domain>,
) -> Vec<Domain> {
    let Some(from) = from_address(post) else { return Vec::new() };
    let (own, claimed) = (list.domain(), from.domain());
    let is_from_list = marks::is_submitted(post).is_none() || !marks::replaced_authors(post).is_empty();
    let mut domains = vec![own.clone()];
    // After a rename, the From field of a waiting post has the previous name of the list's domain.
    if logged_in(post).is_some() || (is_from_list && hosted(claimed).as_ref() == Some(own)) {
        domains.push(claimed.clone());
    } else if !is_from_list && is_below_hosted(claimed, hosted) {
        // The list's signature could align with that From address (RFC 9989 4.4).
        domains.clear();
    }
    domains.dedup();
    domains
}

/// The current name of the domain that the cluster serves under this name. Another tenant's unverified claim does not
/// count.
pub(crate) fn hosted_domain(directory: &Directory, list: &Address, name: &Domain) -> Option<Domain> {
    let record = directory.domain(name).filter(|_| !directory.is_hidden_from(&list.at(name), list))?;
    Some(record.domain.clone())
}

/// The domain and its parents.
fn ancestors(domain: &Domain) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(domain.as_str()), |name| Some(name.split_once('.')?.1))
}

/// Whether the domain or one of its parents is hosted.
fn is_below_hosted(domain: &Domain, hosted: impl Fn(&Domain) -> Option<Domain>) -> bool {
    ancestors(domain).filter_map(|name| name.parse::<Domain>().ok()).any(|name| hosted(&name).is_some())
}

/// Whether an outside author whose domain has this policy can stay in From.
fn policy_permits(published: &PublishedPolicy, list: &Address, author: &Address, message: &[u8]) -> bool {
    // Within one organizational domain, the list's signature and return path would make a forgery pass DMARC.
    let aligns = ancestors(list.domain()).any(|name| name == published.organization);
    !published.needs_rewriting && (!aligns || marks::passed_dmarc(message, author.domain().as_str()))
}

impl Lists {
    /// Whether `author`, the address in From, stays there. The list's changes break the author's signatures, so the
    /// copies fail DMARC unless we sign for that domain.
    pub(crate) async fn keeps_from(
        &self,
        record: &ListRecord,
        incoming: &Incoming<'_>,
        author: &Address,
    ) -> bool {
        let (directory, domain) = (self.groups.directory(), author.domain());
        if marks::is_submitted(&incoming.body) == Some(true) {
            // A list in the author's domain needs no keys: its return path passes SPF for that domain.
            return incoming.author.is_ours
                && incoming.author.is_shown
                && (domain == record.address.domain() || directory.dkim_keys(domain).is_some());
        }
        let Some(checker) = &self.checker else { return false };
        if !directory.list_settings(record.id).rewrites_from_only_for_dmarc
            || is_below_hosted(domain, |name| hosted_domain(&directory, &record.address, name))
        {
            return false;
        }
        match checker.dmarc_policy(domain.as_str()).await {
            Ok(published) => policy_permits(&published, &record.address, author, &incoming.body),
            Err(error) => {
                tracing::info!(list = %record.address, %domain, %error, "DMARC policy unknown; rewriting From");
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorumail_authentication::{Checker, testkit::Dns};

    use super::*;
    use crate::testkit::{self, post};

    fn signers(post: &[u8]) -> String {
        let hosted = |name: &Domain| match name.as_str() {
            "example.org" | "renamed.example" => Some("example.org".parse::<Domain>().unwrap()),
            "second.example" => Some(name.clone()),
            _ => None,
        };
        let domains = signing_domains(&testkit::list().address, post, hosted);
        domains.iter().map(Domain::as_str).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_a_login_gets_the_signature_of_a_hosted_from_address() {
        for (protocol, from, is_hidden, expected) in [
            ("ESMTPSA", "bob@example.org", false, "example.org"),
            ("ESMTPSA", "bob@second.example", false, "example.org second.example"),
            ("ESMTPSA", "bob@second.example", true, "example.org"),
            ("ESMTPS", "bob@second.example", true, "example.org"),
            ("ESMTPS", "eve@outside.test", false, "example.org"),
            // As when the domain was added while the post was held.
            ("ESMTPS", "bob@second.example", false, ""),
            ("ESMTPS", "bob@example.org", false, ""),
            ("ESMTPS", "bob@sub.example.org", false, ""),
        ] {
            assert_eq!(signers(&post(protocol, from, is_hidden)), expected, "{protocol} {from} {is_hidden}");
        }
    }

    #[test]
    fn mail_in_the_name_of_the_list_is_signed_also_after_a_rename() {
        let rewritten = String::from_utf8(post("ESMTPS", "eve@outside.test", true).to_vec()).unwrap();
        let before = rewritten.replace("@example.org", "@renamed.example");
        assert_eq!(signers(before.as_bytes()), "example.org renamed.example");
        assert_eq!(signers(b"From: announce@example.org\r\n\r\nWritten by the list.\r\n"), "example.org");
    }

    #[test]
    fn the_fields_that_a_sender_wrote_prove_no_login() {
        let bob: Address = "bob@example.org".parse().unwrap();
        assert_eq!(logged_in(&post("ESMTPSA", "bob@example.org", false)), Some(bob));
        let earlier = post("ESMTPSA", "bob@example.org", false);
        for top in ["", "List-Id: <announce.example.org>\r\n"] {
            let replayed = [top.as_bytes(), testkit::received("ESMTPS").as_bytes(), &earlier[..]].concat();
            assert_eq!(logged_in(&replayed), None);
            assert_eq!(signers(&replayed), "");
        }
        let unjudged = testkit::received("ESMTPSA") + "List-Id: <x>\r\nFrom: bob@example.org\r\n\r\n";
        assert_eq!(logged_in(unjudged.as_bytes()), None);
    }

    #[test]
    fn only_the_proven_outside_author_of_a_calendar_is_marked() {
        let marked = |top: &str, media_type: &str, is_shown: bool, has_passed: bool| {
            let received = testkit::received("ESMTPS");
            let body =
                format!("{top}{received}From: pat@partner.test\r\nContent-Type: {media_type}\r\n\r\n").into();
            let author = crate::Author { is_shown, has_passed, ..crate::Author::default() };
            let id = quorumail_store::QueueId(1);
            let incoming = Incoming { id, reverse_path: None, author, body, eight_bit: false };
            proven_organizer(&with_organizer_mark(&incoming, post("ESMTPS", "pat@partner.test", true)))
        };
        let proven = Assessment { author_authenticated: true, ..Assessment::default() }.to_header();
        assert_eq!(marked(&proven, "Text/Calendar", true, false), "pat@partner.test".parse().ok());
        assert_eq!(marked("", "text/calendar", true, false), None);
        assert_eq!(marked(&proven, "text/calendar", false, false), None);
        assert_eq!(marked(&proven, "text/plain", true, false), None);
        let earlier = format!("{FIELD}: {ORGANIZER_MARK}sam%40partner.test\r\n");
        assert_eq!(marked(&earlier, "text/calendar", false, true), "sam@partner.test".parse().ok());
        assert_eq!(marked(&earlier, "text/calendar", true, false), None);
        assert_eq!(proven_organizer((testkit::received("ESMTPS") + &earlier + "\r\n").as_bytes()), None);
    }

    #[tokio::test]
    async fn an_author_in_the_organization_of_the_list_stays_only_after_passing_dmarc() {
        let dns = Dns::start().await;
        dns.txt("_dmarc.school.test", "v=DMARC1; p=none");
        let checker = Checker::new(&[dns.address], "", Duration::from_secs(10)).unwrap();
        let published = checker.dmarc_policy("staff.school.test").await.unwrap();
        let author: Address = "dean@staff.school.test".parse().unwrap();
        let permits = |list: &str, result: &str| {
            let field = format!(
                "Authentication-Results: mx; dmarc={result} header.from=staff.school.test\r\n{}",
                testkit::received("ESMTPS")
            );
            policy_permits(&published, &list.parse().unwrap(), &author, field.as_bytes())
        };
        assert!(permits("all@example.org", "fail") && permits("all@lists.school.test", "pass"));
        assert!(!permits("all@lists.school.test", "fail"));
    }
}
