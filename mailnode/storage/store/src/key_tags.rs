//! The first byte of each key of a group, with the owner of such keys and the body that their values name.
//!
//! A tag exists only as a row of this table, and two rows with one number do not compile. The numbers are stored.

/// What a key belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    /// This replica: it is not compared with other replicas, and not in snapshots.
    Replica,
    /// The group. It stays when a mailbox moves, even if it names one.
    Group,
    /// The mailbox whose id follows the tag. It moves with the mailbox.
    Mailbox,
    /// The record space whose name follows. It moves if that is a mailbox's.
    RecordSpace,
}

/// The type of a value that names a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyHolder {
    Message,
    Kept,
    Quarantined,
    /// Holds no reference: its body may be gone.
    Event,
    Queued,
    Posted,
    DigestPost,
    Chunk,
    MovedBody,
}

macro_rules! tags {
    ($($(#[$doc:meta])* $name:ident = $number:literal: $owner:ident $(, $holder:ident)?;)*) => {
        $($(#[$doc])* pub const $name: u8 = $number;)*

        /// `None` for a tag that this version does not know.
        #[deny(unreachable_patterns)]
        pub(crate) fn owner_of(tag: u8) -> Option<Owner> {
            match tag {
                $($name => Some(Owner::$owner),)*
                _ => None,
            }
        }

        /// The name of a tag's constant.
        pub(crate) fn name_of(tag: u8) -> Option<&'static str> {
            match tag {
                $($name => Some(stringify!($name)),)*
                _ => None,
            }
        }

        /// `None` if the values under this tag name no body.
        pub(crate) fn body_holder(tag: u8) -> Option<BodyHolder> {
            match tag {
                $($($name => Some(BodyHolder::$holder),)?)*
                _ => None,
            }
        }
    };
}

tags! {
    POSITION = 1: Replica;
    /// Slot of the ring of remembered commands: index, id and, from level 3 on, the mailbox if the command has one.
    RECENT = 2: Group;
    /// Remembered command: index and outcome.
    REMEMBERED = 3: Group;

    COUNTERS = 10: Group;
    DOMAIN = 11: Group;
    /// Name of a domain, its own or an alias: the domain.
    DOMAIN_NAME = 12: Group;
    /// Domain: number of addresses of live mailboxes in it.
    DOMAIN_USE = 13: Group;
    MAILBOX = 14: Group;
    /// Address of a live mailbox, its own or an alias: the mailbox.
    ADDRESS = 15: Group;
    /// Address: the mailbox that had it last, deleted and not forgotten.
    DELETED = 16: Group;
    /// Partition: number of mailboxes that live in it.
    PARTITION = 17: Group;
    /// Domain: its DKIM keys; absent if it has none.
    DKIM_KEYS = 18: Group;
    /// Mailing list, by id.
    LIST = 19: Group;
    /// Address of a mailing list: its id.
    LIST_ADDRESS = 20: Group;
    /// Domain: its MTA-STS mode; absent if it has no policy.
    STS_MODE = 21: Group;
    /// Mailing list that has an archive.
    LIST_ARCHIVE = 22: Group;
    /// The value that distinguishes the cluster from others that had its name.
    FOUNDING = 23: Group;
    /// Live mailbox: its forwarding; absent if it has none.
    FORWARDING = 24: Group;
    /// The time until which accounts of a lost cluster may still be restored; absent once all are there.
    EXPECTED = 25: Group;
    /// Address and number of a mailing list that is deleted and not forgotten.
    DELETED_LIST = 26: Group;
    /// Prefix of the key of a directory record that has tagged fields (`entries.rs`).
    TAGGED = 27: Group;

    HEAD = 30: Mailbox;
    FOLDER = 31: Mailbox;
    FOLDER_NAME = 32: Mailbox;
    MESSAGE = 33: Mailbox, Message;
    /// Message by MODSEQ of its last change.
    CHANGED = 34: Mailbox;
    /// Expunged UID by MODSEQ.
    VANISHED = 35: Mailbox;
    /// Expunged UIDs by block (`uids.rs`).
    HOLES = 36: Mailbox;
    /// UID of a message with `\Deleted`, so that EXPUNGE need not look for them.
    MARKED = 37: Mailbox;
    /// Keywords that messages of a folder have or had.
    KEYWORDS = 38: Mailbox;
    /// Digests of a message (`digests.rs`).
    DIGESTS = 39: Replica;
    /// The restore state of a folder (`restore.rs`).
    RESTORE = 40: Mailbox;
    /// UIDs reserved for the messages of a restore's source, by block (`uids.rs`); all are also holes.
    RESERVED = 41: Mailbox;
    /// Source of a message that was imported: the UID that it got.
    IMPORTED = 42: Mailbox;
    /// The counters of a mailbox's deleted mail (`vault.rs`).
    VAULT = 43: Mailbox;
    /// Deleted message that is kept, by mailbox and number.
    KEPT = 44: Mailbox, Kept;
    /// The total of the deleted mail that is kept for all mailboxes.
    VAULT_TOTAL = 45: Group;

    QUEUE = 50: Group, Queued;
    /// Marks a queue entry or list post as restored from a backup. It outlives the entry, which is thus restored only once.
    BROUGHT_BACK = 51: Group;
    /// Queue entry: its parameters, if it has any (`queue_parameters.rs`).
    QUEUE_PARAMETERS = 95: Group;

    /// Body: number of references and length, then where this replica keeps it, unless it is remote.
    BODY = 60: Group;
    /// Chunk of an upload that waits to be claimed.
    CHUNK = 61: Group, Chunk;
    /// Number of such chunks.
    CHUNKS = 62: Group;

    /// Counts of a mailing list in its home (`lists.rs`).
    LIST_HEAD = 70: Group;
    /// Post of a list that is being expanded, with its body.
    LIST_POST = 71: Group, Posted;
    /// The record of an address of a list.
    LIST_MEMBER = 72: Group;
    /// Post of a list that waits for a moderator, with its body.
    LIST_HELD = 73: Group, Posted;
    /// Mailing list whose archive was opened here: its mailbox has the number of the list.
    LIST_OPENED = 74: Group;
    /// Post of a list that waits for a digest, with its body (`list_digests.rs`).
    LIST_DIGEST = 215: Group, DigestPost;

    /// Counters and link key of a mailbox's quarantine (`quarantine.rs`).
    QUARANTINE = 80: Mailbox;
    /// Quarantined message, by mailbox and number.
    QUARANTINED = 81: Mailbox, Quarantined;
    /// Identity of a quarantined message, by mailbox, so that a restore does not add it a second time.
    QUARANTINED_IDENTITY = 82: Mailbox;
    /// Directory: the blocks of all recalls (`recall.rs`).
    RECALL_BLOCKS = 83: Group;

    /// A bucket of the greylist (`greylist.rs`).
    GREYLIST = 85: Group;
    /// Mailbox: the recipients that it submitted recently (`sending.rs`).
    SENT = 86: Mailbox;
    /// Mailbox: the recipients of its recent Sieve redirects (`sending.rs`).
    REDIRECTED = 210: Mailbox;

    /// Report about a domain, by day of arrival (`reports.rs`).
    REPORT = 90: Group;
    /// Report of the outcomes of a domain's outgoing mail, by day (`outcomes.rs`).
    OUTCOMES = 91: Group;

    /// Record of a support desk, by space and key (`desk.rs`).
    DESK_RECORD = 100: RecordSpace;
    /// Record space: the highest version that it has assigned.
    DESK_SPACE = 101: RecordSpace;

    /// Mailbox, in the directory: the password that a user or the support desk set (`credentials.rs`).
    PASSWORD = 110: Group;
    /// Mailbox, in the directory: its login history.
    LOGINS = 111: Group;
    /// Mailbox, in the directory: its sign-in rules and enrolment period (`sign_in.rs`).
    SIGN_IN_RULES = 112: Group;
    /// Mailbox, in the directory: its second factor and app passwords (`security.rs`).
    SECURITY = 170: Group;
    /// Mailbox, in the directory: its browser sessions.
    SESSIONS = 171: Group;
    /// Mailbox, in the directory: its passkeys (`passkeys.rs`).
    PASSKEYS = 174: Group;
    /// Mailbox, in the directory: the encrypted key of its second factor.
    SEALED_TOTP = 229: Group;
    /// Mailbox, in the directory: its user at the identity provider (`sign_on.rs`).
    SIGN_ON = 228: Group;
    /// Mailbox, in the directory: its user's forwarding and sender lists (`mail_settings.rs`).
    MAIL_SETTINGS = 175: Group;

    /// Mailbox, in the directory: the ACL entries of its folders (`sharing.rs`).
    ACL = 125: Group;
    /// Address that a share names, and the share's mailbox: the mailbox that the share is bound to.
    SHARE_BINDING = 126: Group;

    /// Mailbox, in the directory: how often its sessions were ended (`epochs.rs`).
    EPOCHS = 195: Group;
    /// Address, in the directory: its former holders, and the bindings of references to it (`references.rs`).
    ADDRESS_HISTORY = 196: Group;
    /// Name of a desk, in the directory: the addresses of its staff and approvers.
    STAFF = 197: Group;
    /// Removed name and the account that had it, in the directory (`removals.rs`).
    REMOVAL = 198: Group;

    /// Mailbox, in the directory: the addresses that it was renamed from (`renames.rs`).
    PREVIOUS_ADDRESSES = 205: Group;
    /// Domain, in the directory: the names that it was renamed from.
    PREVIOUS_DOMAINS = 206: Group;

    /// Post that is being expanded, and whose copies are queued as held (`post_controls.rs`).
    POST_HOLD = 226: Group;

    /// In any group: the backup that holds its remote bodies (`base.rs`).
    BASE = 230: Group;
    /// In any group: its latest takeover from another cluster (`takeover.rs`).
    SUCCESSION = 234: Group;
    /// In any group: whether it is sealed (`demotion.rs`).
    DEMOTION = 235: Group;

    /// Address, in the directory: the id that its next mailbox gets (`reserved_ids.rs`).
    RESERVED_ID = 249: Group;
    /// In any group: the index and time of its last command (`history.rs`).
    LAST_COMMAND = 250: Group;
    /// In any group: the epochs of its history.
    HISTORY_EPOCHS = 251: Group;
    /// In any group: a process that has opened one of these epochs.
    PROPOSER = 252: Group;
    /// In any group: its generation (`generations.rs`).
    GENERATION = 253: Group;
    /// In the directory: the latest fork of the cluster's history.
    FORK = 254: Group;

    /// Mailbox: its legal hold, in its partition (`legal_hold.rs`).
    LEGAL_HOLD = 242: Mailbox;
    /// Directory: the id of a deleted mailbox that was restored, by its identity (`lifecycle.rs`).
    RESTORED_MAILBOX = 243: Group;
    /// Directory: a change of a legal hold, by number.
    HOLD_CHANGE = 244: Group;
    /// Directory: the number of the last such change.
    LAST_HOLD_CHANGE = 245: Group;
    /// Mailbox: its keep period, in the directory and in its partition (`keep.rs`).
    KEEP_PERIOD = 246: Mailbox;
    /// Mailbox: the number of kept copies in its vault (`vault.rs`).
    KEPT_COPIES = 247: Mailbox;

    /// A slot of the table that finds shared chunks by their hash (`shared_bodies.rs`).
    SHARED_BODY = 120: Group;

    /// Flags of the messages in a block of UIDs (`flag_blocks.rs`).
    FLAG_BLOCK = 135: Mailbox;
    /// Digests of a message, by folder, family and UID, for families other than 0 (`digests.rs`).
    DIGEST_FAMILY = 136: Replica;
    /// Folder: the messages whose digests were computed ahead (`index_ahead.rs`).
    DIGESTED = 238: Replica;
    /// Present once the derived data of the base has been imported (`derived/`).
    DERIVED_LOADED = 239: Replica;

    /// Mailbox that is used through JMAP: the head of its history (`email_history.rs`).
    EMAIL_HISTORY = 160: Mailbox;
    /// Event of that history, by mailbox, MODSEQ, folder and UID.
    EMAIL_EVENT = 161: Mailbox, Event;
    /// The email index of a mailbox (`emails/layout.rs`).
    EMAIL_INDEX = 162: Replica;

    /// Mailbox, in the directory: its latest move to another partition (`moves/`).
    MOVE = 180: Group;
    /// Number of unfinished moves, in the directory.
    UNFINISHED_MOVES = 181: Group;
    /// Mailbox that has moved or is moving: whether this partition serves it.
    RESIDENCE = 182: Group;
    /// Key that changed in the source of a move, by mailbox and number.
    MOVE_LOG = 183: Group;
    /// The target's copy of a body, by mailbox and the source's body id. Holds a reference.
    MOVED_BODY = 184: Group, MovedBody;
    /// Mailbox: the log index from which its keys of [`MOVED_OUTCOME`] are removed.
    MOVED_OUTCOMES_EXPIRY = 185: Group;
    /// Mailbox: the last key that the cleanup after its move has removed.
    MOVE_CLEANUP = 186: Group;
    /// Outcome of a command from before the end of a move, by mailbox and command id.
    MOVED_OUTCOME = 187: Mailbox;
}

/// Whether this version knows the tag. A later version may store others, whose meaning is unknown here.
pub(crate) fn is_known(tag: u8) -> bool {
    owner_of(tag).is_some()
}

/// Whether a key is local to this replica.
pub(crate) fn is_local(key: &[u8]) -> bool {
    key.first().is_some_and(|tag| owner_of(*tag) == Some(Owner::Replica))
}

/// The tags of the keys that move with a mailbox, and start with its id.
pub(crate) fn of_mailbox() -> impl Iterator<Item = u8> {
    (0..=u8::MAX).filter(|tag| owner_of(*tag) == Some(Owner::Mailbox))
}
