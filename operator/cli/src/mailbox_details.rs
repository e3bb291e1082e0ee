//! `quorumail mailbox show`: one mailbox, as the mailnodes serve it.

use jiff::Timestamp;
use quorumail_client::trace::escape;
use quorumail_proto::admin::address_state::Kind;
use serde::Serialize;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
};

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Details {
    address: String,
    display_name: String,
    aliases: Vec<String>,
    suspended: bool,
    may_login: bool,
    may_send: bool,
    may_receive: bool,
    legal_hold: bool,
    /// Those of the resource, then those of the user.
    forward_to: Vec<String>,
    send_as: Vec<String>,
    quota_bytes: Option<u64>,
    quota_messages: Option<u64>,
    partition: u32,
    /// `None` while the partition cannot be read.
    #[serde(flatten)]
    stored: Option<Stored>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    bytes: u64,
    messages: u64,
    last_login: Option<Timestamp>,
    two_step_verification: bool,
}

pub(super) async fn show(target: &Target, format: Format, address: &str) -> Result<(), Failure> {
    let admin = target.connect().await?;
    let address = address.trim().to_lowercase();
    let state = admin.addresses(std::slice::from_ref(&address)).await?.addresses.pop().unwrap_or_default();
    let missing = |hint: &str| Failure::Failed(format!("there is no mailbox {}{hint}", escape(&address)));
    let mailbox = match (state.kind(), state.mailbox) {
        (Kind::Mailbox, Some(mailbox)) => mailbox,
        (Kind::Invalid, _) => return Err(Failure::Usage(format!("{address:?} is not a mail address"))),
        (Kind::List, _) => {
            return Err(missing("; it is a mailing list, which `quorumail list status` shows"));
        }
        (Kind::CatchAll, _) => {
            return Err(missing(&format!("; its mail goes to the catch-all {}", state.owner)));
        }
        (Kind::NotLocal, _) => return Err(missing("; its domain is not served")),
        _ => return Err(missing("")),
    };
    let usage = admin.partial_usage(vec![state.owner.clone()]).await?;
    let stored = match usage.rows.first() {
        Some(usage) => Some(Stored {
            bytes: usage.bytes,
            messages: usage.messages,
            last_login: output::instant(usage.last_login.saturating_mul(1_000)),
            two_step_verification: admin
                .accounts(vec![state.owner.clone()])
                .await?
                .iter()
                .any(|one| one.has_totp),
        }),
        None => None,
    };
    let limit = |quota: u64| (quota > 0).then_some(quota);
    let details = Details {
        address: state.owner,
        display_name: mailbox.display_name,
        aliases: mailbox.aliases,
        suspended: mailbox.suspended,
        may_login: mailbox.may_login,
        may_send: mailbox.may_send,
        may_receive: mailbox.may_receive,
        legal_hold: mailbox.legal_hold,
        forward_to: [mailbox.forward_to, state.user_forward_to].concat(),
        send_as: mailbox.send_as,
        quota_bytes: limit(mailbox.quota_bytes),
        quota_messages: limit(mailbox.quota_messages),
        partition: state.partition,
        stored,
    };
    output::print(format, &details, text)?;
    crate::require_complete(usage.missing)
}

fn text(details: &Details) -> String {
    let restrictions = [
        (details.suspended, "suspended"),
        (!details.may_login, "may not log in"),
        (!details.may_send, "may not send"),
        (!details.may_receive, "may not receive"),
        (details.legal_hold, "under legal hold"),
    ];
    let state: Vec<&str> =
        restrictions.iter().filter(|(applies, _)| *applies).map(|(_, text)| *text).collect();
    let mut rows = vec![
        ("Address", details.address.clone()),
        ("Name", details.display_name.clone()),
        ("Aliases", details.aliases.join(", ")),
        ("State", if state.is_empty() { "active".to_owned() } else { state.join(", ") }),
        ("Forwards to", details.forward_to.join(", ")),
        ("Sends as", details.send_as.join(", ")),
        ("Partition", details.partition.to_string()),
    ];
    if let Some(stored) = &details.stored {
        let of = |used: String, quota: Option<String>| {
            quota.map_or(used.clone(), |all| format!("{used} of {all}"))
        };
        rows.extend([
            ("Size", of(output::bytes(stored.bytes), details.quota_bytes.map(output::bytes))),
            ("Messages", of(stored.messages.to_string(), details.quota_messages.map(|all| all.to_string()))),
            ("Last login", stored.last_login.map(|at| at.to_string()).unwrap_or_default()),
            ("Two-step", if stored.two_step_verification { "on" } else { "off" }.to_owned()),
        ]);
    }
    let line = |(label, value): (&str, String)| {
        format!(
            "{:13}{}",
            format!("{label}:"),
            if value.is_empty() { "-".to_owned() } else { escape(&value) }
        )
    };
    rows.into_iter().map(line).collect::<Vec<_>>().join("\n")
}
