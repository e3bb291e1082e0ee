//! `quorumail dev --welcome`: sends a first message and explains how to read it.

use std::{path::Path, sync::Arc};

use jiff::Timestamp;
use quorumail_compose::{Message, Part};
use quorumail_core::{mailnode_config::port, secret_keys::CERT_KEY};
use quorumail_crds::{Mailbox, extension::Extended};
use quorumail_desk::Desk;
use quorumail_message::Address;
use quorumail_smtp_client::{
    Credentials, Options, Outcome, Outgoing, Target, Timeouts, Tls, TlsMode, deliver,
};

use crate::{
    layout::Place,
    office, own_command,
    resources::Manifests,
    sample,
    secrets::from_secret,
    state::{self, State},
};

/// The sender is under `.invalid` (RFC 2606), so that no SPF or DMARC record can reject the message.
const SENDER: &str = "welcome@quorumail.invalid";
/// In the state directory: the address that got the message.
const WELCOMED: &str = "welcomed";

/// The mailbox that has the welcome message.
pub(crate) struct Welcome {
    address: Address,
    password: String,
    /// False if an earlier run sent it.
    is_new: bool,
}

/// Sends the welcome message through the node at `place` to the first mailbox with a plaintext password, unless an
/// earlier run did. `dir` is the state directory.
pub(crate) async fn send(
    resources: &Manifests,
    desks: &[Desk],
    place: Place,
    dir: &Path,
) -> Result<Welcome, String> {
    // Mail to a desk would become a ticket.
    let is_personal =
        |mailbox: &&Arc<Extended<Mailbox>>| desks.iter().all(|desk| desk.address() != mailbox.spec.address);
    let (address, password) = resources
        .mailboxes
        .iter()
        .filter(is_personal)
        .find_map(|mailbox| login(mailbox, resources, dir))
        .ok_or("no active Mailbox has a plaintext or generated password")?;
    let (record, recipient) = (dir.join(WELCOMED), address.to_string());
    let is_new = !state::read_text(&record).is_ok_and(|welcomed| welcomed == recipient);
    if is_new {
        deliver_through(place, None, std::slice::from_ref(&address), &message(&address)).await?;
        state::write(&record, recipient.as_bytes()).map_err(|error| error.to_string())?;
    }
    Ok(Welcome { address, password, is_new })
}

impl Welcome {
    /// Every way to read the message, and how to log in to the console.
    pub(crate) fn instructions(
        &self,
        resources: &Manifests,
        desk: Option<&Desk>,
        place: Place,
        dir: &Path,
    ) -> String {
        let Self { address, password, is_new } = self;
        let headline = if *is_new {
            format!("A welcome message is in the inbox of {address}.")
        } else {
            format!("An earlier run sent the welcome message to {address}.")
        };
        let console = desk.map(|desk| console_instructions(desk, resources, dir)).unwrap_or_default();
        format!(
            "{console}\n{headline} {}\nPress Ctrl-C to stop.",
            instructions(address, password, place, dir)
        )
    }

    /// The few lines that a terminal shows of the sample.
    pub(crate) fn summary(
        &self,
        desk: Option<&Desk>,
        place: Place,
        state: &State,
        has_backup: bool,
    ) -> String {
        let word = |path: &Path| shell_word(&path.display().to_string());
        let (program, dir) = (own_command(), state.path());
        let (repository, key_file) = office::backup_paths(dir);
        let (imaps, submissions) = (place.at(port::IMAPS), place.at(port::SUBMISSIONS));
        let backups =
            format!("{program} backup list --from {} --key-file {}", word(&repository), word(&key_file));
        let rows = [
            (
                "Webmail",
                Some(format!("https://{}/mail/ (accept the self-signed certificate)", place.at(port::HTTPS))),
            ),
            ("User", Some(self.address.to_string())),
            ("Password", Some(self.password.clone())),
            ("Console", desk.map(|desk| desk.url("/"))),
            ("Mail apps", Some(format!("IMAP {imaps} and SMTP {submissions}, with TLS"))),
            ("Resources", Some(format!("{} (edits apply at once)", dir.join(sample::FILE).display()))),
            ("Backup", has_backup.then_some(backups)),
            ("Kill a node", Some(format!("{program} --dev {} drill", word(dir)))),
        ];
        let lines = rows.into_iter().filter_map(|(label, text)| Some(format!("{label:13}{}\n", text?)));
        let end = if state.is_temporary() { " and deletes the mail; --data DIR keeps it" } else { "" };
        format!("{}\nReady. Ctrl-C stops the nodes{end}.", lines.collect::<String>())
    }
}

/// Hands a message to the node at `place`: as a submission with `login`, or else as another server would.
pub(crate) async fn deliver_through(
    place: Place,
    login: Option<&(Address, String)>,
    recipients: &[Address],
    message: &[u8],
) -> Result<(), String> {
    let port = if login.is_some() { port::SUBMISSION } else { port::SMTP };
    let target = Target { host: place.host.to_string(), address: (place.host, port + place.offset).into() };
    let options = Options {
        helo: "localhost".to_owned(),
        tls_mode: TlsMode::None,
        tls: Arc::new(Tls::with_roots(rustls::RootCertStore::empty())),
        credentials: login
            .map(|(user, password)| Credentials { username: user.to_string(), password: password.clone() }),
        timeouts: Timeouts::default(),
    };
    let outgoing = Outgoing { reverse_path: login.map(|(user, _)| user), recipients, eight_bit: false };
    let delivery = deliver(&target, outgoing, message, &options).await;
    for (address, outcome) in recipients.iter().zip(&delivery.outcomes) {
        if let Outcome::Deferred(answer) | Outcome::Failed(answer) = outcome {
            return Err(format!("{address}: {}", answer.text));
        }
    }
    Ok(())
}

/// The address and password of an active mailbox, unless the password is a hash.
pub(crate) fn login(mailbox: &Mailbox, resources: &Manifests, dir: &Path) -> Option<(Address, String)> {
    if mailbox.spec.suspended {
        return None;
    }
    let address = mailbox.spec.address.to_lowercase();
    let password = match mailbox.spec.password_secret_ref {
        Some(_) => from_secret(mailbox, resources).ok()?.plaintext()?.to_owned(),
        None => state::credentials(dir).ok()?.remove(&address)?,
    };
    Some((address.parse().ok()?, password))
}

/// How to log in to the console, as the staff member with the highest role.
fn console_instructions(desk: &Desk, resources: &Manifests, dir: &Path) -> String {
    let logins = desk.spec().staff.iter().rev().filter_map(|member| {
        let mailbox = resources.mailboxes.iter().find(|mailbox| mailbox.spec.address == member.address)?;
        Some((member.role, login(mailbox, resources, dir)?))
    });
    let login = match logins.max_by_key(|(role, _)| *role) {
        Some((role, (address, password))) => format!("{address} ({role})\n    password    {password}"),
        None => "an address in the SupportDesk's spec.staff, with its mailbox's password".to_owned(),
    };
    format!(
        "
Staff open the console in a browser:

    console     {console}
    log in as   {login}
    status page {status}

Mail to {address} becomes a ticket there.
",
        console = desk.url("/"),
        status = desk.url("/status/"),
        address = desk.address(),
    )
}

fn message(to: &Address) -> Vec<u8> {
    let now = Timestamp::now();
    let text = "This message arrived by SMTP and was on the disks of a majority of its replicas\n\
                before it was acknowledged. You can read it through any node.";
    Message::default()
        .from("Quorumail", SENDER)
        .to([to])
        .subject("Welcome to Quorumail")
        .message_id(format!("{}.{SENDER}", now.as_nanosecond()))
        .auto_generated()
        .finish(now.as_millisecond(), Part::text(text))
}

fn instructions(address: &Address, password: &str, place: Place, dir: &Path) -> String {
    let (imaps, submissions) = (place.at(port::IMAPS), place.at(port::SUBMISSIONS));
    let https = place.at(port::HTTPS);
    let login = shell_quoted(&format!("{address}:{password}"));
    let certificate = state::pki_dir(dir, "public").join(CERT_KEY).display().to_string();
    format!(
        "Read it in a browser (accept the self-signed certificate):

    webmail     https://{https}/mail/
    user name   {address}
    password    {password}

Or in a mail client, with the same login:

    IMAP        {imaps} with TLS
    SMTP        {submissions} with TLS
    certificate {certificate}

Or in another terminal:

    curl --insecure --noproxy '*' --user {login} 'imaps://{imaps}/INBOX;MAILINDEX=1'
"
    )
}

/// The text as one word of a shell command, quoted only if it must be.
pub(crate) fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    if is_plain { text.to_owned() } else { shell_quoted(text) }
}

fn shell_quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}
