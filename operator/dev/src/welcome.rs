//! `quorumail dev --welcome`: sends a first message and explains how to read it.

use std::{path::Path, sync::Arc};

use jiff::Timestamp;
use quorumail_core::mailnode_config::port;
use quorumail_message::{Address, rfc5322_date};
use quorumail_smtp_client::{Options, Outcome, Outgoing, Target, Timeouts, Tls, TlsMode, deliver};

use crate::{apply::from_secret, layout::Place, resources::Resources, state};

/// The sender is under `.invalid` (RFC 2606), so that no SPF or DMARC record can reject the message.
const SENDER: &str = "welcome@quorumail.invalid";

/// Sends the welcome message through the node at `place` to the first mailbox with a plaintext password, and returns
/// the instructions for reading it. `dir` is the state directory.
pub(crate) async fn send(resources: &Resources, place: Place, dir: &Path) -> Result<String, String> {
    let (address, password) =
        first_login(resources, dir).ok_or("no active Mailbox has a plaintext or generated password")?;
    let target =
        Target { host: place.host.to_string(), address: (place.host, port::SMTP + place.offset).into() };
    let options = Options {
        helo: "localhost".to_owned(),
        tls_mode: TlsMode::None,
        tls: Arc::new(Tls::with_roots(rustls::RootCertStore::empty())),
        credentials: None,
        timeouts: Timeouts::default(),
    };
    let outgoing =
        Outgoing { reverse_path: None, recipients: std::slice::from_ref(&address), eight_bit: false };
    let delivery = deliver(&target, outgoing, message(&address).as_bytes(), &options).await;
    if let Some(Outcome::Deferred(answer) | Outcome::Failed(answer)) = delivery.outcomes.first() {
        return Err(format!("{address}: {}", answer.text));
    }
    Ok(instructions(&address, &password, place))
}

fn first_login(resources: &Resources, dir: &Path) -> Option<(Address, String)> {
    resources.mailboxes.iter().filter(|mailbox| !mailbox.spec.suspended).find_map(|mailbox| {
        let address = mailbox.spec.address.to_lowercase();
        let password = match mailbox.spec.password_secret_ref {
            Some(_) => from_secret(mailbox, resources).ok()?.plaintext()?.to_owned(),
            None => state::credentials(dir).ok()?.remove(&address)?,
        };
        Some((address.parse().ok()?, password))
    })
}

fn message(to: &Address) -> String {
    let now = Timestamp::now();
    format!(
        "From: Quorumail <{SENDER}>\r\n\
         To: {to}\r\n\
         Subject: Welcome to Quorumail\r\n\
         Date: {date}\r\n\
         Message-ID: <{id}.{SENDER}>\r\n\
         Auto-Submitted: auto-generated\r\n\
         \r\n\
         This message arrived by SMTP and was on the disks of a majority of its replicas\r\n\
         before it was acknowledged. You can read it through any node.\r\n",
        date = rfc5322_date(now.as_millisecond()),
        id = now.as_nanosecond(),
    )
}

fn instructions(address: &Address, password: &str, place: Place) -> String {
    let (imaps, submissions) = (place.at(port::IMAPS), place.at(port::SUBMISSIONS));
    let login = shell_quoted(&format!("{address}:{password}"));
    format!(
        "
A welcome message is in the inbox of {address}. Read it in another terminal:

    curl --insecure --user {login} 'imaps://{imaps}/INBOX;MAILINDEX=1'

Or set up a mail client (accept the self-signed certificate):

    user name   {address}
    password    {password}
    IMAP        {imaps} with TLS
    SMTP        {submissions} with TLS

Press Ctrl-C to stop."
    )
}

fn shell_quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}
