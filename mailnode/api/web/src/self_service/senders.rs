//! The user's allow and deny lists. Those of the Mailbox and the MailDomain apply as well.

use askama::Template;
use quorumail_access::mail_settings;
use quorumail_message::{Address, Domain};
use quorumail_store::MailSettings;

use super::forms::Fields;
use crate::portal::{
    Layout, PageError, PageResult, Submitted, Visit, done, format, render, render_with_status,
};

pub(super) const PATH: &str = "/account/senders";
const TITLE: &str = "Allow and deny lists";

#[derive(Template)]
#[template(path = "self_service/senders.html")]
struct Page {
    layout: Layout,
    /// What the user typed.
    sender: String,
    lists: [List; 2],
}

struct List {
    title: &'static str,
    explanation: &'static str,
    senders: Vec<String>,
}

async fn page(visit: &Visit, layout: Layout, sender: &str) -> Result<Page, PageError> {
    let MailSettings { allow, deny, .. } =
        mail_settings::get(&visit.portal.groups, visit.user.account.id).await?;
    let lists = [
        List {
            title: "Allowed senders",
            explanation: "Their mail is not treated as spam, as long as it provably comes from them. Malware is still \
                          stopped, and so are senders that your administrator denies.",
            senders: allow,
        },
        List {
            title: "Denied senders",
            explanation: "Their mail is refused. If it has other recipients who accept it, your copy goes to the \
                          quarantine.",
            senders: deny,
        },
    ];
    Ok(Page { layout, sender: sender.to_owned(), lists })
}

pub(super) async fn show(visit: Visit) -> PageResult {
    Ok(render(&page(&visit, visit.layout(TITLE, PATH), "").await?))
}

pub(super) async fn change(Submitted(visit, form): Submitted<Fields>) -> PageResult {
    match store(&visit, &form).await {
        Ok(notice) => Ok(done(PATH, &notice)),
        Err(error) => {
            let layout = visit.layout(TITLE, PATH).with_error(error.text);
            Ok(render_with_status(error.status, &page(&visit, layout, form.get("sender")).await?))
        }
    }
}

async fn store(visit: &Visit, form: &Fields) -> Result<String, PageError> {
    let (groups, account) = (&visit.portal.groups, &visit.user.account);
    let (sender, list) = match form.get("remove") {
        "" => (parse(form.get("sender"))?, form.get("list")),
        sender => (format::one_line(sender, usize::MAX), ""),
    };
    let notice = match list {
        "allow" => format!("Mail from {sender} is allowed."),
        "deny" if covers(&sender, &account.address) => {
            return Err(PageError::invalid(format!(
                "Denying {sender} would refuse your own mail. Deny single addresses instead."
            )));
        }
        "deny" => format!("Mail from {sender} is denied."),
        _ if form.get("remove").is_empty() => return Err(PageError::invalid("Choose Allow or Deny.")),
        _ => format!("{sender} is no longer listed."),
    };
    let edit = |own: &mut MailSettings| {
        for (name, senders) in [("allow", &mut own.allow), ("deny", &mut own.deny)] {
            senders.retain(|listed| *listed != sender);
            if name == list {
                senders.push(sender.clone());
                senders.sort();
            }
        }
    };
    mail_settings::change(groups, account.id, edit).await?;
    Ok(notice)
}

/// An address or a domain, as the lists hold it. `@example.org` and `*@example.org` mean the domain.
fn parse(text: &str) -> Result<String, PageError> {
    let text = text.strip_prefix("*@").or_else(|| text.strip_prefix('@')).unwrap_or(text);
    let address = text.parse::<Address>().ok().map(|address| address.to_string());
    let domain =
        || text.parse::<Domain>().ok().map(|domain| domain.to_string()).filter(|name| name.contains('.'));
    let sender = address.or_else(domain).map(|sender| sender.to_lowercase());
    sender.ok_or_else(|| {
        PageError::invalid("Enter an address such as name@example.org, or a domain such as example.org.")
    })
}

/// Whether an entry matches this address. A domain includes its subdomains.
fn covers(entry: &str, address: &Address) -> bool {
    let address = address.key();
    address
        .strip_suffix(entry)
        .is_some_and(|rest| rest.is_empty() || (!entry.contains('@') && rest.ends_with(['@', '.'])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_is_an_address_or_a_domain() {
        for (text, sender) in [
            ("Bob@Example.NET", "bob@example.net"),
            ("*@example.net", "example.net"),
            ("@a.example", "a.example"),
        ] {
            assert_eq!(parse(text).as_deref(), Ok(sender));
        }
        for text in ["", "bob", "a b@example.net", "<script>", "*.example.net"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_entry_covers_its_address_or_its_domain_with_subdomains() {
        let own = "alice@mail.example.org".parse().unwrap();
        assert!(
            ["alice@mail.example.org", "mail.example.org", "example.org"]
                .iter()
                .all(|entry| covers(entry, &own))
        );
        assert!(
            !["ice@mail.example.org", "ample.org", "bob@mail.example.org"]
                .iter()
                .any(|entry| covers(entry, &own))
        );
    }
}
