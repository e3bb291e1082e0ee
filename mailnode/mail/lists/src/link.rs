//! The `List-Unsubscribe` fields of a member's copy, with a one-click link (RFC 8058) that only the list can create.
//!
//! `quorumail-web` serves the link.

use quorumail_message::{Address, Domain, list};
use quorumail_store::ListRecord;

use crate::token;

/// Path below which the links are served.
pub const PATH: &str = "/lists/leave";
/// RFC 5322 2.1.1: octets of a line, less those of the field's name.
const MAX_LINK: usize = 900;
/// Ends of names that mean something only where they are used: of Services in Kubernetes, and RFC 6761 6.3, 6762 3, and what ICANN
/// keeps free for private use.
const PRIVATE: [&str; 4] = ["svc", "localhost", "local", "internal"];

/// Fields of a copy that say how its reader leaves: by mail (RFC 2369 3.2), and with one click at `host` where there is one.
/// Without a link when that would be too long for a line.
pub fn fields(record: &ListRecord, member: &Address, host: Option<&Domain>) -> String {
    let mail = format!("<mailto:{}>", list::uri(&list::part(&record.address, "leave", "")));
    let link = host.map(|host| link(host, record, member)).filter(|link| link.len() <= MAX_LINK);
    match link {
        Some(link) => format!(
            "List-Unsubscribe: <{link}>,\r\n {mail}\r\nList-Unsubscribe-Post: List-Unsubscribe=One-Click\r\n"
        ),
        None => format!("List-Unsubscribe: {mail}\r\n"),
    }
}

/// Whether people elsewhere may know the host by this name.
pub fn is_public(host: &Domain) -> bool {
    host.as_str().rsplit_once('.').is_some_and(|(_, last)| !PRIVATE.contains(&last))
}

fn link(host: &Domain, record: &ListRecord, member: &Address) -> String {
    let token = token::of_leaving(record, member);
    format!("https://{host}{PATH}/{}/{}/{token}", list::uri(&record.address), list::uri(member))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::list;

    #[test]
    fn a_copy_says_how_to_leave_by_mail_and_where_it_can_with_one_click() {
        let (list, alice): (_, Address) = (list(), "alice@example.org".parse().unwrap());
        let mail = "<mailto:announce-leave@example.org>";
        assert_eq!(fields(&list, &alice, None), format!("List-Unsubscribe: {mail}\r\n"));
        let host = "mail.example.org".parse().unwrap();
        let token = token::of_leaving(&list, &alice);
        assert_eq!(
            fields(&list, &alice, Some(&host)),
            format!(
                "List-Unsubscribe: <https://mail.example.org/lists/leave/announce@example.org/alice@example.org/{token}>,\r\n \
                 {mail}\r\nList-Unsubscribe-Post: List-Unsubscribe=One-Click\r\n"
            )
        );
    }

    #[test]
    fn a_name_inside_of_kubernetes_is_no_place_for_a_link() {
        let is_public = |host: &str| is_public(&host.parse().unwrap());
        assert!(is_public("mail.example.org") && is_public("svc.example"));
        for host in ["mail.ns.svc", "mail.ns.svc.cluster.local", "mail", "localhost", "mail.internal"] {
            assert!(!is_public(host), "{host}");
        }
    }
}
