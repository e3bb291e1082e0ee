//! Accounts: from what resources ask to what the mailnodes are told.
//!
//! Pure but for the salt of a password hash. [`Desired`] is compared with a [`Listing`] of what the mailnodes hold by
//! revision, an opaque fingerprint that is put with every entry and listed back: equal revisions mean that nothing has
//! to be said, so that a resynchronisation of many accounts hashes no password twice.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
};

use argon2::{Algorithm, Argon2, Block, Params, Version};
use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use parking_lot::Mutex;
use quorumail_authentication as authentication;
use quorumail_client::ownership::{Owner, REVISION_PREFIX, domain_of};
use quorumail_crds::{
    MailDomainSpec, MailboxSpec, MailingListSpec,
    mailbox::Quota,
    maildomain::MtaStsMode,
    mailinglist::{Archive, ListRole, Posting, ReplyTo, Subscription},
};
use quorumail_password::{HashError, Value, classify, strip_bom};
use quorumail_proto::admin::{self, DirectoryChange, directory_change::Change};

pub use quorumail_client::admin::Listing;

/// Changes that are sent in one call.
pub const BATCH: usize = 200;
/// A mailbox with more shares is sent alone, so that a batch stays within the size of a request.
const MAX_BATCHED_SHARES: usize = 20;
/// So does a mailbox whose Sieve script and automatic reply are longer.
const MAX_BATCHED_TEXT_BYTES: usize = 16 << 10;
/// Longest password or hash that is taken from a Secret, in bytes.
pub const MAX_CREDENTIAL: usize = 1024;
/// RFC 9106 4 leaves the cost to the application; this is the least that OWASP's password storage guide recommends, since
/// mail programs log in often: 19 MiB, two passes, one lane.
const ARGON2: (u32, u32, u32) = (19_456, 2, 1);

/// Text that is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Hidden(String);

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

impl From<String> for Hidden {
    fn from(text: String) -> Self {
        Self(text)
    }
}

/// How a person proves to own a mailbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Credential {
    /// Nobody can log in.
    None,
    /// A password, hashed before it is sent.
    Password(Hidden),
    /// A password that the operator drew, hashed before it is sent.
    Generated(Hidden),
    /// A hash in the form that the mailnodes verify.
    Hash(Hidden),
}

/// Why the value of a Secret cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    /// Nothing but line ends.
    #[error("is empty")]
    Empty,
    /// More than [`MAX_CREDENTIAL`].
    #[error("is longer than {MAX_CREDENTIAL} bytes")]
    TooLong,
    /// A password that nobody can type.
    #[error("is not UTF-8 text, or has control characters")]
    NotText,
    /// It looks like a hash that the mailnodes cannot verify.
    #[error(transparent)]
    Hash(#[from] HashError),
}

impl Credential {
    /// The password itself; none for a hash or a disabled login.
    pub fn plaintext(&self) -> Option<&str> {
        match self {
            Self::Password(password) | Self::Generated(password) => Some(&password.0),
            Self::None | Self::Hash(_) => None,
        }
    }

    /// From the value of a Secret, without the byte order mark and trailing line ends that `--from-file` brings in.
    pub fn from_secret(value: &[u8]) -> Result<Self, CredentialError> {
        let text = std::str::from_utf8(value).map_err(|_| CredentialError::NotText)?;
        let text = strip_bom(text).trim_end_matches(['\r', '\n']);
        if text.len() > MAX_CREDENTIAL {
            return Err(CredentialError::TooLong);
        }
        if text.chars().any(char::is_control) {
            return Err(CredentialError::NotText);
        }
        match classify(text)? {
            Value::Literal("") => Err(CredentialError::Empty),
            Value::Literal(password) => Ok(Self::Password(Hidden(password.to_owned()))),
            Value::Hash(hash) => Ok(Self::Hash(Hidden(hash))),
        }
    }

    /// The same, of a password that the operator drew.
    pub fn generated(self) -> Self {
        match self {
            Self::Password(password) => Self::Generated(password),
            other => other,
        }
    }

    /// What goes into a revision.
    fn parts(&self) -> (&'static str, &str) {
        match self {
            Self::None => ("none", ""),
            Self::Password(password) | Self::Generated(password) => ("password", &password.0),
            Self::Hash(hash) => ("hash", &hash.0),
        }
    }

    /// What the mailnodes are told. Costs tens of milliseconds for a password that somebody chose.
    pub fn hashed(&self, hasher: &mut Hasher) -> Result<String, argon2::Error> {
        match self {
            Self::None => Ok(String::new()),
            Self::Hash(hash) => Ok(hash.0.clone()),
            Self::Password(password) => hasher.argon2id(&password.0, ARGON2),
            Self::Generated(password) => hasher.argon2id(&password.0, ARGON2_LEAST),
        }
    }

    /// As [`Self::hashed`], but returns the mailbox's `current` hash if that was made here of the same password.
    fn rehashed(&self, current: Option<&str>, hasher: &mut Hasher) -> Result<String, argon2::Error> {
        if let (Some(password), Some(current)) = (self.plaintext(), current) {
            let is_random =
                matches!(self, Self::Generated(_)) || crate::mailbox::is_generated(password.as_bytes());
            let salt = current
                .rsplit('$')
                .nth(1)
                .and_then(|salt| STANDARD_NO_PAD.decode(salt).ok()?.try_into().ok());
            let mut costs = std::iter::once(ARGON2).chain(is_random.then_some(ARGON2_LEAST));
            let cost = costs.find(|cost| current.starts_with(&phc_prefix(*cost)));
            if let (Some(salt), Some(cost)) = (salt, cost)
                && hasher.salted(password, cost, salt)? == current
            {
                return Ok(current.to_owned());
            }
        }
        self.hashed(hasher)
    }
}

/// Hashes passwords with argon2id, one after the other.
pub struct Hasher {
    /// What argon2 works in: 19 MiB once a password was hashed that somebody chose.
    scratch: Vec<Block>,
}

/// Passwords that are hashed at the same time, whatever there is to do: so much memory it takes, and so many processors.
pub const HASHERS: usize = 2;

static ALL: [Mutex<Hasher>; HASHERS] = [const { Mutex::new(Hasher::new()) }; HASHERS];

/// Works with one of the [`HASHERS`], and blocks until one is free.
pub fn with_hasher<R>(work: impl FnOnce(&mut Hasher) -> R) -> R {
    let free = ALL.iter().find_map(Mutex::try_lock);
    work(&mut free.unwrap_or_else(|| ALL[0].lock()))
}

/// Gives back the memory of hashers that have nothing to do.
pub fn rest() {
    ALL.iter().filter_map(Mutex::try_lock).for_each(|mut hasher| *hasher = Hasher::new());
}

impl Hasher {
    /// Without memory yet.
    pub(crate) const fn new() -> Self {
        Self { scratch: Vec::new() }
    }

    /// A hash in the PHC string format, with a fresh salt.
    fn argon2id(&mut self, password: &str, cost: (u32, u32, u32)) -> Result<String, argon2::Error> {
        self.salted(password, cost, rand::random())
    }

    fn salted(
        &mut self,
        password: &str,
        cost: (u32, u32, u32),
        salt: [u8; 16],
    ) -> Result<String, argon2::Error> {
        let (memory, passes, lanes) = cost;
        let params = Params::new(memory, passes, lanes, None)?;
        let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
        let mut hash = [0; Params::DEFAULT_OUTPUT_LEN];
        let blocks = argon2.params().block_count();
        if self.scratch.len() < blocks {
            self.scratch.resize(blocks, Block::default());
        }
        argon2.hash_password_into_with_memory(
            password.as_bytes(),
            &salt,
            &mut hash,
            &mut self.scratch[..blocks],
        )?;
        let (salt, hash) = (STANDARD_NO_PAD.encode(salt), STANDARD_NO_PAD.encode(hash));
        Ok(format!("{}{salt}${hash}", phc_prefix(cost)))
    }
}

fn phc_prefix((memory, passes, lanes): (u32, u32, u32)) -> String {
    format!("$argon2id$v=19$m={memory},t={passes},p={lanes}$")
}

/// The least that Argon2 allows: a random password of 128 bits is found by nobody who tries, however cheap that is.
const ARGON2_LEAST: (u32, u32, u32) = (8, 1, 1);

/// Of a password that a program drew, for an account that logs in every minute.
pub(crate) fn hash_of_random(password: &str) -> Result<String, argon2::Error> {
    Hasher::new().argon2id(password, ARGON2_LEAST)
}

/// A key that mail of a domain is signed with.
#[derive(Clone, PartialEq, Eq)]
pub struct DkimKey {
    /// Names it under the domain.
    pub selector: String,
    /// How it signs.
    pub algorithm: authentication::Algorithm,
    /// PKCS #8, DER. Never printed.
    pub private: Vec<u8>,
}

impl From<&quorumail_types::DkimKey> for DkimKey {
    fn from(key: &quorumail_types::DkimKey) -> Self {
        let algorithm = match key.algorithm {
            quorumail_types::DkimAlgorithm::Rsa => authentication::Algorithm::Rsa,
            quorumail_types::DkimAlgorithm::Ed25519 => authentication::Algorithm::Ed25519,
        };
        Self { selector: key.selector.clone(), algorithm, private: key.private.to_vec() }
    }
}

impl DkimKey {
    fn to_proto(&self) -> admin::DkimKey {
        let algorithm = match self.algorithm {
            authentication::Algorithm::Rsa => admin::dkim_key::Algorithm::Rsa,
            authentication::Algorithm::Ed25519 => admin::dkim_key::Algorithm::Ed25519,
        };
        admin::DkimKey {
            selector: self.selector.clone(),
            algorithm: algorithm.into(),
            private_key: self.private.clone(),
        }
    }
}

impl fmt::Debug for DkimKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DkimKey").field("selector", &self.selector).finish_non_exhaustive()
    }
}

/// A domain as it should be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredDomain {
    /// Whose it is.
    pub owner: Owner,
    /// In lower case.
    pub domain: String,
    /// In lower case.
    pub aliases: Vec<String>,
    /// Takes mail for unknown addresses.
    pub catch_all: Option<String>,
    /// What its mail is signed with.
    pub keys: Vec<DkimKey>,
    /// Whether it has an MTA-STS policy, and which.
    pub sts: Option<MtaStsMode>,
    /// Its spam settings, if it overrides any.
    pub filters: Option<admin::FilterPolicy>,
}

impl DesiredDomain {
    /// From a resource and the keys that sign now.
    pub fn new(spec: &MailDomainSpec, owner: Owner, keys: Vec<DkimKey>) -> Self {
        Self {
            owner,
            domain: spec.domain.to_lowercase(),
            aliases: sorted(&spec.aliases),
            catch_all: spec.catch_all.as_ref().map(|a| a.to_lowercase()),
            keys,
            sts: spec.mta_sts.as_ref().map(|policy| policy.mode),
            filters: crate::filter_policy::to_proto(spec.filters.as_ref()),
        }
    }
}

/// A mailbox as it should be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredMailbox {
    /// Whose it is.
    pub owner: Owner,
    /// In lower case.
    pub address: String,
    /// May be empty.
    pub display_name: String,
    /// In lower case.
    pub aliases: Vec<String>,
    /// For logging in.
    pub credential: Credential,
    /// Zero: no limit.
    pub quota_bytes: u64,
    /// Zero: no limit.
    pub quota_messages: u64,
    /// Its own sending limit, as in `MailboxRecord::recipients_per_hour`.
    pub recipients_per_hour: u32,
    /// When its old mail is deleted or archived.
    pub retention: Option<admin::Retention>,
    /// Nobody can log in or send.
    pub suspended: bool,
    /// May submit mail.
    pub may_send: bool,
    /// Mail for it is accepted.
    pub may_receive: bool,
    /// May read.
    pub may_login: bool,
    /// Where its mail is sent on to, in lower case.
    pub forward_to: Vec<String>,
    /// Whether what is sent on stays as well.
    pub keep_forwarded: bool,
    /// Whether its user may forward mail, if its resource or its domain says so.
    pub user_forwarding: Option<bool>,
    /// Addresses that it may send as besides its own, in lower case.
    pub send_as: Vec<String>,
    /// What it grants to others. The plan resolves it from the resource's shares.
    pub shares: BTreeSet<crate::accounts::shares::Grant>,
    /// Its Sieve script; may be empty.
    pub sieve: String,
    /// Its out-of-office reply.
    pub auto_reply: Option<admin::AutoReply>,
    /// Its spam settings, if it overrides any.
    pub filters: Option<admin::FilterPolicy>,
}

impl DesiredMailbox {
    /// From a resource, the Secret it refers to, and the limits of its domain for those that have none of their own.
    pub fn new(
        spec: &MailboxSpec,
        owner: Owner,
        credential: Credential,
        default_quota: Option<&Quota>,
    ) -> Self {
        let quota = spec.quota.as_ref().or(default_quota);
        Self {
            owner,
            address: spec.address.to_lowercase(),
            display_name: spec.display_name.clone().unwrap_or_default(),
            aliases: sorted(&spec.aliases),
            credential,
            quota_bytes: quota.and_then(|q| q.storage.as_ref()).map_or(0, |s| s.bytes()),
            quota_messages: quota.and_then(|q| q.messages).map_or(0, u64::from),
            recipients_per_hour: spec.sending_limits.map_or(0, |limits| {
                limits.recipients_per_hour.unwrap_or(quorumail_types::UNLIMITED_RECIPIENTS)
            }),
            retention: crate::retention::to_proto(spec.retention.as_ref()),
            suspended: spec.suspended,
            may_send: spec.permissions.send,
            may_receive: spec.permissions.receive,
            may_login: spec.permissions.login,
            forward_to: spec.forwarding.as_ref().map(|forwarding| sorted(&forwarding.to)).unwrap_or_default(),
            keep_forwarded: spec.forwarding.as_ref().is_some_and(|forwarding| forwarding.keep_copy),
            user_forwarding: spec.allow_user_forwarding,
            send_as: sorted(&spec.permissions.send_as),
            shares: BTreeSet::new(),
            sieve: spec.sieve.clone().unwrap_or_default(),
            auto_reply: spec.auto_reply.as_ref().map(|reply| admin::AutoReply {
                subject: reply.subject.clone().unwrap_or_default(),
                text: reply.text.clone(),
                start: reply.start.as_ref().map(|start| start.0.as_millisecond()),
                end: reply.end.as_ref().map(|end| end.0.as_millisecond()),
            }),
            filters: crate::filter_policy::to_proto(spec.filters.as_ref()),
        }
    }
}

/// A mailing list as it should be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredList {
    /// Whose it is.
    pub owner: Owner,
    /// In lower case.
    pub address: String,
    /// By address, in lower case.
    pub members: BTreeMap<String, ListRole>,
    /// Whose messages go to the members at once.
    pub posting: Posting,
    /// Before each subject; may be empty.
    pub subject_prefix: String,
    /// Whether answers go to the list.
    pub reply_to_list: bool,
    /// Who becomes a member by mail.
    pub subscription: Subscription,
    /// Zero: no limit.
    pub max_bytes: u64,
    /// Whether what goes to the members is kept for them.
    pub archive: bool,
}

impl DesiredList {
    /// From a resource. `selected`: addresses of the mailboxes that its selector means.
    pub fn new(spec: &MailingListSpec, owner: Owner, selected: impl IntoIterator<Item = String>) -> Self {
        let mut members: BTreeMap<String, ListRole> =
            selected.into_iter().map(|address| (address.to_lowercase(), ListRole::Member)).collect();
        for member in &spec.members {
            let role = members.entry(member.address.to_lowercase()).or_default();
            *role = (*role).max(member.role);
        }
        Self {
            owner,
            address: spec.address.to_lowercase(),
            members,
            posting: spec.posting,
            subject_prefix: spec.subject_prefix.clone().unwrap_or_default(),
            reply_to_list: spec.reply_to == ReplyTo::List,
            subscription: spec.subscription,
            max_bytes: spec.max_message_size.as_ref().map_or(0, |size| size.bytes()),
            archive: spec.archive == Archive::Members,
        }
    }

    fn to_proto(&self, revision: String) -> admin::MailingList {
        let member = |(address, role): (&String, &ListRole)| admin::ListMember {
            address: address.clone(),
            role: match role {
                ListRole::Member => admin::list_member::Role::Member,
                ListRole::Moderator => admin::list_member::Role::Moderator,
                ListRole::Owner => admin::list_member::Role::Owner,
            }
            .into(),
        };
        admin::MailingList {
            address: self.address.clone(),
            members: self.members.iter().map(member).collect(),
            posting: match self.posting {
                Posting::Members => admin::mailing_list::Posting::Members,
                Posting::Moderated => admin::mailing_list::Posting::Moderated,
                Posting::Anyone => admin::mailing_list::Posting::Anyone,
                Posting::Owners => admin::mailing_list::Posting::Owners,
            }
            .into(),
            subject_prefix: self.subject_prefix.clone(),
            reply_to_list: self.reply_to_list,
            subscription: match self.subscription {
                Subscription::Open => admin::mailing_list::Subscription::Open,
                Subscription::Confirm => admin::mailing_list::Subscription::Confirm,
                Subscription::Approve => admin::mailing_list::Subscription::Approve,
                Subscription::Closed => admin::mailing_list::Subscription::Closed,
            }
            .into(),
            max_bytes: self.max_bytes,
            revision,
            secret: Vec::new(),
            archive: self.archive,
        }
    }
}

fn sorted(names: &[String]) -> Vec<String> {
    names.iter().map(|n| n.to_lowercase()).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Makes revisions. Keyed, so that a revision tells nothing about the password that went into it.
#[derive(Clone)]
pub struct FingerprintKey([u8; 32]);

impl fmt::Debug for FingerprintKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FingerprintKey")
    }
}

impl FingerprintKey {
    /// From a secret of the cluster that stays the same, such as the private key of its authority.
    pub fn derive(secret: &str) -> Self {
        Self(blake3::derive_key("quorumail.io directory revision v1", secret.as_bytes()))
    }

    /// The revision of a domain.
    pub fn domain(&self, domain: &DesiredDomain) -> String {
        let mut hash = Fields::new(self, "domain");
        hash.text(&domain.domain);
        hash.list(&domain.aliases);
        hash.text(domain.catch_all.as_deref().unwrap_or_default());
        for key in &domain.keys {
            hash.text(&key.selector);
            hash.bytes(&key.private);
        }
        hash.text(match domain.sts {
            None => "",
            Some(MtaStsMode::Testing) => "testing",
            Some(MtaStsMode::Enforce) => "enforce",
        });
        let filters = hash.filters(domain.filters.as_ref());
        domain.owner.mark(&(hash.finish() + filters))
    }

    /// The revision of a mailbox.
    pub fn mailbox(&self, mailbox: &DesiredMailbox) -> String {
        let mut hash = Fields::new(self, "mailbox");
        hash.text(&mailbox.address);
        hash.text(&mailbox.display_name);
        hash.list(&mailbox.aliases);
        let (kind, value) = mailbox.credential.parts();
        hash.text(kind);
        hash.text(value);
        hash.number(mailbox.quota_bytes);
        hash.number(mailbox.quota_messages);
        for flag in [mailbox.suspended, mailbox.may_send, mailbox.may_receive, mailbox.may_login] {
            hash.number(u64::from(flag));
        }
        let mut limit = "";
        if mailbox.recipients_per_hour != 0 {
            hash.text("sendingLimits");
            hash.number(mailbox.recipients_per_hour.into());
            limit = quorumail_types::Revision::SENDING_LIMIT_MARK;
        }
        // Those that forward nothing keep the revision that they have.
        if !mailbox.forward_to.is_empty() {
            hash.list(&mailbox.forward_to);
            hash.number(u64::from(mailbox.keep_forwarded));
        }
        let marks = limit.to_owned()
            + hash.sieve(mailbox)
            + hash.shares(mailbox)
            + hash.retention(mailbox.retention)
            + hash.user_forwarding(mailbox.user_forwarding);
        let filters = hash.filters(mailbox.filters.as_ref());
        if mailbox.send_as.is_empty() {
            return mailbox.owner.mark(&(hash.finish() + &marks + filters));
        }
        hash.text("sendAs");
        hash.list(&mailbox.send_as);
        mailbox.owner.mark(&(hash.finish() + &marks + filters + quorumail_types::Revision::SEND_AS_SUFFIX))
    }

    /// The revision of a mailing list.
    pub fn list(&self, list: &DesiredList) -> String {
        let mut hash = Fields::new(self, "list");
        hash.text(&list.address);
        hash.number(list.members.len() as u64);
        for (address, role) in &list.members {
            hash.text(address);
            hash.number(*role as u64);
        }
        hash.number(list.posting as u64);
        hash.text(&list.subject_prefix);
        hash.number(u64::from(list.reply_to_list));
        hash.number(list.subscription as u64);
        hash.number(list.max_bytes);
        hash.number(u64::from(list.archive));
        list.owner.mark(&hash.finish())
    }
}

/// Batches of steps for one call each: a list may be as large as many mailboxes, and goes alone.
pub fn batches(steps: &[Step]) -> Vec<&[Step]> {
    let alone = |step: &Step| match step {
        Step::PutMailbox(mailbox) => {
            let texts = mailbox.sieve.len() + mailbox.auto_reply.as_ref().map_or(0, |reply| reply.text.len());
            mailbox.shares.len() > MAX_BATCHED_SHARES || texts > MAX_BATCHED_TEXT_BYTES
        }
        step => matches!(step, Step::PutList(_)),
    };
    let runs = steps.chunk_by(|a, b| !alone(a) && !alone(b));
    runs.flat_map(|run| run.chunks(BATCH)).collect()
}

/// Hashes fields with their lengths, so that no two different lists of fields look alike.
struct Fields(blake3::Hasher);

impl Fields {
    fn new(key: &FingerprintKey, kind: &str) -> Self {
        let mut fields = Self(blake3::Hasher::new_keyed(&key.0));
        fields.text(kind);
        fields
    }

    fn number(&mut self, number: u64) {
        self.0.update(&number.to_le_bytes());
    }

    fn text(&mut self, text: &str) {
        self.bytes(text.as_bytes());
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.0.update(bytes);
    }

    fn list(&mut self, list: &[String]) {
        self.number(list.len() as u64);
        list.iter().for_each(|item| self.text(item));
    }

    /// Adds a mailbox's script and automatic reply, if it has one of them, and returns the mark for its revision.
    fn sieve(&mut self, mailbox: &DesiredMailbox) -> &'static str {
        if mailbox.sieve.is_empty() && mailbox.auto_reply.is_none() {
            return "";
        }
        self.text("sieve");
        self.text(&mailbox.sieve);
        if let Some(reply) = &mailbox.auto_reply {
            self.text(&reply.subject);
            self.text(&reply.text);
            for time in [reply.start, reply.end] {
                self.text(&time.map(|millis| millis.to_string()).unwrap_or_default());
            }
        }
        quorumail_types::Revision::SIEVE_MARK
    }

    /// Adds a mailbox's retention, if it has one, and returns the mark for its revision.
    fn retention(&mut self, retention: Option<admin::Retention>) -> &'static str {
        let Some(admin::Retention { trash_seconds, junk_seconds, archive_seconds }) = retention else {
            return "";
        };
        self.text("retention");
        [trash_seconds, junk_seconds, archive_seconds].into_iter().for_each(|seconds| self.number(seconds));
        quorumail_types::Revision::RETENTION_MARK
    }

    /// Adds whether the user may forward mail, if that is set, and returns the mark for the revision.
    fn user_forwarding(&mut self, is_allowed: Option<bool>) -> &'static str {
        let Some(is_allowed) = is_allowed else { return "" };
        self.text("allowUserForwarding");
        self.number(u64::from(is_allowed));
        quorumail_types::Revision::USER_FORWARDING_MARK
    }

    /// Adds the settings, if there are any, and returns the mark that announces them in the fingerprint.
    fn filters(&mut self, filters: Option<&admin::FilterPolicy>) -> &'static str {
        let Some(admin::FilterPolicy { junk, quarantine, reject, allow, deny }) = filters else { return "" };
        self.text("filters");
        [junk, quarantine, reject].into_iter().for_each(|threshold| self.number(u64::from(*threshold)));
        self.list(allow);
        self.list(deny);
        quorumail_types::Revision::FILTERS_MARK
    }

    /// Returns the mark of the fingerprint. Mailboxes without shares keep their revision.
    fn shares(&mut self, mailbox: &DesiredMailbox) -> &'static str {
        if mailbox.shares.is_empty() {
            return "";
        }
        self.text("shares");
        self.number(mailbox.shares.len() as u64);
        for grant in &mailbox.shares {
            [&grant.grantee, &grant.folder, &grant.rights].into_iter().for_each(|text| self.text(text));
            [grant.send_as, grant.selected].into_iter().for_each(|flag| self.number(flag.into()));
        }
        quorumail_types::Revision::SHARES_MARK
    }

    fn finish(self) -> String {
        format!("{REVISION_PREFIX}{}", self.0.finalize().to_hex())
    }
}

/// What the directory should hold, and what should go from it. Keys are domains and addresses in lower case.
#[derive(Debug, Clone, Default)]
pub struct Desired {
    /// Domains to serve.
    pub domains: BTreeMap<String, DesiredDomain>,
    /// Mailboxes to have.
    pub mailboxes: BTreeMap<String, DesiredMailbox>,
    /// Mailboxes to remove, with the seconds for which their mail is kept.
    pub remove_mailboxes: BTreeMap<String, u64>,
    /// Mailing lists to have.
    pub lists: BTreeMap<String, DesiredList>,
    /// Mailing lists to remove, with the seconds for which all that they have is kept.
    pub remove_lists: BTreeMap<String, u64>,
    /// Domains to remove, after the mailboxes.
    pub remove_domains: BTreeSet<String>,
    /// Domains that are neither put nor removed for now.
    pub leave_domains: BTreeSet<String>,
}

/// What to do with entries that were put from resources which are not there any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Orphans {
    /// Removes domains that have no mailbox; mailboxes stay. The operator's choice: deletion of a Mailbox comes through
    /// its finalizer, and a missing object alone never takes an account away.
    RemoveEmptyDomains,
    /// Removes all; what mailboxes and lists have is kept for this many seconds. For `quorumail dev`, where files are all there is.
    RemoveAll {
        /// Seconds for which it is kept.
        keep_seconds: u64,
    },
}

/// One thing to tell the mailnodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Makes or changes a domain.
    PutDomain(DesiredDomain),
    /// Makes or changes a mailbox.
    PutMailbox(Box<DesiredMailbox>),
    /// Removes a mailbox.
    DeleteMailbox {
        /// Its address.
        address: String,
        /// Seconds for which its mail is kept.
        keep_seconds: u64,
    },
    /// Makes or changes a mailing list.
    PutList(Box<DesiredList>),
    /// Removes a mailing list.
    DeleteList {
        /// Its address.
        address: String,
        /// Seconds for which all that it has is kept.
        keep_seconds: u64,
    },
    /// Removes a domain.
    DeleteDomain(String),
}

impl Step {
    /// The domain or address that it is about.
    pub fn subject(&self) -> &str {
        match self {
            Self::PutDomain(domain) => &domain.domain,
            Self::PutMailbox(mailbox) => &mailbox.address,
            Self::DeleteMailbox { address, .. } | Self::DeleteList { address, .. } => address,
            Self::PutList(list) => &list.address,
            Self::DeleteDomain(domain) => domain,
        }
    }

    /// What is sent. Hashes the password where there is one: call it off the async threads.
    pub fn to_change(
        &self,
        key: &FingerprintKey,
        hasher: &mut Hasher,
    ) -> Result<DirectoryChange, argon2::Error> {
        self.to_update(key, hasher, &HashMap::new())
    }

    /// The addresses of the mailboxes that these steps put.
    pub fn mailboxes(steps: &[Self]) -> Vec<String> {
        let puts = steps.iter().filter(|step| matches!(step, Self::PutMailbox(_)));
        puts.map(|step| step.subject().to_owned()).collect()
    }

    /// As [`Self::to_change`], given the `hashes` that the mailnodes hold by address. An unchanged password keeps its
    /// hash, because another hash ends a password that the user or the support desk has set.
    pub fn to_update(
        &self,
        key: &FingerprintKey,
        hasher: &mut Hasher,
        hashes: &HashMap<String, String>,
    ) -> Result<DirectoryChange, argon2::Error> {
        let change = match self {
            Self::PutDomain(domain) => Change::PutDomain(admin::Domain {
                domain: domain.domain.clone(),
                aliases: domain.aliases.clone(),
                catch_all: domain.catch_all.clone().unwrap_or_default(),
                revision: key.domain(domain),
                filters: domain.filters.clone(),
                dkim_keys: domain.keys.iter().map(DkimKey::to_proto).collect(),
                sts_mode: match domain.sts {
                    None => admin::StsMode::None,
                    Some(MtaStsMode::Testing) => admin::StsMode::Testing,
                    Some(MtaStsMode::Enforce) => admin::StsMode::Enforce,
                }
                .into(),
            }),
            Self::PutMailbox(mailbox) => Change::PutMailbox(admin::Mailbox {
                address: mailbox.address.clone(),
                display_name: mailbox.display_name.clone(),
                aliases: mailbox.aliases.clone(),
                password_hash: mailbox
                    .credential
                    .rehashed(hashes.get(&mailbox.address).map(String::as_str), hasher)?,
                quota_bytes: mailbox.quota_bytes,
                quota_messages: mailbox.quota_messages,
                recipients_per_hour: mailbox.recipients_per_hour,
                retention: mailbox.retention,
                suspended: mailbox.suspended,
                may_send: mailbox.may_send,
                may_receive: mailbox.may_receive,
                may_login: mailbox.may_login,
                revision: key.mailbox(mailbox),
                forward_to: mailbox.forward_to.clone(),
                keep_forwarded: mailbox.keep_forwarded,
                user_forwarding: mailbox.user_forwarding,
                send_as: mailbox.send_as.clone(),
                shares: mailbox.shares.iter().map(admin::Share::from).collect(),
                sieve: mailbox.sieve.clone(),
                auto_reply: mailbox.auto_reply.clone(),
                filters: mailbox.filters.clone(),
            }),
            Self::DeleteMailbox { address, keep_seconds } => Change::DeleteMailbox(admin::DeleteMailbox {
                address: address.clone(),
                keep_seconds: *keep_seconds,
            }),
            Self::PutList(list) => Change::PutList(list.to_proto(key.list(list))),
            Self::DeleteList { address, keep_seconds } => Change::DeleteList(admin::DeleteList {
                address: address.clone(),
                keep_seconds: *keep_seconds,
            }),
            Self::DeleteDomain(domain) => {
                Change::DeleteDomain(admin::DeleteDomain { domain: domain.clone() })
            }
        };
        Ok(DirectoryChange { change: Some(change) })
    }
}

/// What has to be said so that the directory holds what is desired, in the order in which it has to be said: removals
/// free names that others may take, and a domain comes before its mailboxes.
pub fn diff(desired: &Desired, listing: &Listing, key: &FingerprintKey, orphans: Orphans) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut going = BTreeMap::new();
    for (address, keep_seconds) in &desired.remove_mailboxes {
        if listing.mailboxes.contains_key(address) && !desired.mailboxes.contains_key(address) {
            going.insert(address, *keep_seconds);
        }
    }
    if let Orphans::RemoveAll { keep_seconds } = orphans {
        for (address, entry) in &listing.mailboxes {
            if entry.revision.starts_with(REVISION_PREFIX) && !desired.mailboxes.contains_key(address) {
                going.entry(address).or_insert(keep_seconds);
            }
        }
    }
    let orphaned = |revision: &str| match orphans {
        Orphans::RemoveAll { keep_seconds } if revision.starts_with(REVISION_PREFIX) => Some(keep_seconds),
        _ => None,
    };
    let going_lists: BTreeMap<&String, u64> = listing
        .lists
        .iter()
        .filter(|(address, _)| !desired.lists.contains_key(*address))
        .filter_map(|(address, entry)| {
            let named = desired.remove_lists.get(address).copied();
            Some((address, named.or_else(|| orphaned(&entry.revision))?))
        })
        .collect();
    let staying = listing.mailboxes.keys().filter(|address| !going.contains_key(address));
    let lists = listing.lists.keys().filter(|address| !going_lists.contains_key(address));
    let staying = staying.chain(lists).chain(desired.lists.keys());
    let in_use: BTreeSet<&str> =
        staying.chain(desired.mailboxes.keys()).map(|address| domain_of(address)).collect();
    let gone = |domain: &String, revision: &str| {
        let orphan = revision.starts_with(REVISION_PREFIX) && !in_use.contains(domain.as_str());
        let named = desired.domains.contains_key(domain) || desired.leave_domains.contains(domain);
        !named && (desired.remove_domains.contains(domain) || orphan)
    };
    let going_domains: Vec<_> = listing
        .domains
        .iter()
        .filter(|(domain, entry)| gone(domain, &entry.revision))
        .map(|(d, _)| d.clone())
        .collect();

    let of_going = |address: &&String| going_domains.iter().any(|domain| domain_of(address) == domain);
    for address in listing.probes.iter().filter(of_going) {
        steps.push(Step::DeleteMailbox { address: address.clone(), keep_seconds: 0 });
    }
    for (address, keep_seconds) in going {
        steps.push(Step::DeleteMailbox { address: address.clone(), keep_seconds });
    }
    for (address, keep_seconds) in going_lists {
        steps.push(Step::DeleteList { address: address.clone(), keep_seconds });
    }
    steps.extend(going_domains.into_iter().map(Step::DeleteDomain));
    for (name, domain) in &desired.domains {
        if listing.domains.get(name).is_none_or(|entry| entry.revision != key.domain(domain)) {
            steps.push(Step::PutDomain(domain.clone()));
        }
    }
    for (address, mailbox) in &desired.mailboxes {
        if listing.mailboxes.get(address).is_none_or(|entry| entry.revision != key.mailbox(mailbox)) {
            steps.push(Step::PutMailbox(Box::new(mailbox.clone())));
        }
    }
    for (address, list) in &desired.lists {
        if listing.lists.get(address).is_none_or(|entry| entry.revision != key.list(list)) {
            steps.push(Step::PutList(Box::new(list.clone())));
        }
    }
    steps
}

#[cfg(test)]
#[path = "directory_tests.rs"]
mod tests;
