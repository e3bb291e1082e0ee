//! The commands and their arguments, apart from FETCH and SEARCH.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use quorumail_listener::sasl;

use super::{
    fetch,
    lexer::{Lexer, ParseError, Parsed},
    metadata, notify, qresync, quota, search, sort,
};
use crate::{
    FlagChange, Flags, SpecialUse,
    command::{Command, List, StatusItem, Store},
};

pub(super) fn command(lexer: &mut Lexer<'_>) -> Parsed<Command> {
    let name = lexer.word()?;
    Ok(match name.as_str() {
        "CAPABILITY" => Command::Capability,
        "NOOP" => Command::Noop,
        "LOGOUT" => Command::Logout,
        "STARTTLS" => Command::StartTls,
        "NAMESPACE" => Command::Namespace,
        "IDLE" => Command::Idle,
        "COMPRESS" => compress(lexer)?,
        "GETQUOTA" | "GETQUOTAROOT" | "SETQUOTA" => Command::Quota(quota::quota(&name, lexer)?),
        "GETMETADATA" => Command::GetMetadata(metadata::get(lexer)?),
        "SETMETADATA" => Command::SetMetadata(metadata::set(lexer)?),
        "NOTIFY" => Command::Notify(notify::notify(lexer)?),
        "SETACL" | "DELETEACL" | "GETACL" | "LISTRIGHTS" | "MYRIGHTS" => super::acl::acl(lexer, &name)?,
        "ID" => id(lexer)?,
        "CHECK" => Command::Check,
        "CLOSE" => Command::Close,
        "UNSELECT" => Command::Unselect,
        "EXPUNGE" => Command::Expunge(None),
        "UID" => {
            lexer.space()?;
            return uid(lexer);
        }
        "AUTHENTICATE" | "LOGIN" | "ENABLE" | "SELECT" | "EXAMINE" | "CREATE" | "DELETE" | "RENAME"
        | "SUBSCRIBE" | "UNSUBSCRIBE" | "LIST" | "LSUB" | "STATUS" | "APPEND" | "SEARCH" | "FETCH"
        | "STORE" | "COPY" | "MOVE" | "SORT" | "THREAD" | "XLIST" => {
            lexer.space()?;
            return with_arguments(&name, lexer);
        }
        _ => return Err(ParseError("unknown command")),
    })
}

fn with_arguments(name: &str, lexer: &mut Lexer<'_>) -> Parsed<Command> {
    match name {
        "AUTHENTICATE" => authenticate(lexer),
        "LOGIN" => {
            let user = lexer.text()?;
            lexer.space()?;
            Ok(Command::Login { user, password: sasl::text(&lexer.astring()?).into_owned() })
        }
        "ENABLE" => enable(lexer),
        "SELECT" | "EXAMINE" => qresync::select(lexer, name == "EXAMINE"),
        "CREATE" => create(lexer),
        "DELETE" => Ok(Command::Delete(lexer.folder()?)),
        "RENAME" => {
            let from = lexer.folder()?;
            lexer.space()?;
            Ok(Command::Rename { from, to: lexer.folder()? })
        }
        "SUBSCRIBE" | "UNSUBSCRIBE" => {
            Ok(Command::Subscribe { folder: lexer.folder()?, subscribed: name == "SUBSCRIBE" })
        }
        "LIST" | "XLIST" => list(lexer),
        "LSUB" => {
            let reference = lexer.pattern()?;
            lexer.space()?;
            Ok(Command::List(List {
                lsub: true,
                reference,
                patterns: vec![lexer.pattern()?],
                ..List::default()
            }))
        }
        "STATUS" => {
            let folder = lexer.folder()?;
            lexer.space()?;
            let items = status_items(lexer)?;
            Ok(Command::Status { folder, items })
        }
        "APPEND" => append(lexer),
        _ => on_messages(name, lexer, false),
    }
}

fn uid(lexer: &mut Lexer<'_>) -> Parsed<Command> {
    let name = lexer.word()?;
    lexer.space()?;
    match name.as_str() {
        "EXPUNGE" => Ok(Command::Expunge(Some(lexer.sequence_set()?))),
        "FETCH" | "STORE" | "SEARCH" | "COPY" | "MOVE" | "SORT" | "THREAD" => on_messages(&name, lexer, true),
        _ => Err(ParseError("this command cannot be used with UID")),
    }
}

fn on_messages(name: &str, lexer: &mut Lexer<'_>, uid: bool) -> Parsed<Command> {
    match name {
        "SEARCH" => return search::search(lexer, uid),
        "SORT" => return sort::sort(lexer, uid),
        "THREAD" => return sort::thread(lexer, uid),
        _ => {}
    }
    let set = lexer.sequence_set()?;
    lexer.space()?;
    match name {
        "FETCH" => fetch::fetch(lexer, uid, set),
        "STORE" => {
            let unchanged_since = if lexer.peek() == Some(b'(') {
                let modifiers = lexer.list(|l| modifier(l, "UNCHANGEDSINCE"))?;
                lexer.space()?;
                modifiers.first().copied()
            } else {
                None
            };
            let (change, silent) = match lexer.maybe_quoted(|l| Ok(l.store_word()))?.as_str() {
                "FLAGS" => (FlagChange::Replace, false),
                "FLAGS.SILENT" => (FlagChange::Replace, true),
                "+FLAGS" => (FlagChange::Add, false),
                "+FLAGS.SILENT" => (FlagChange::Add, true),
                "-FLAGS" => (FlagChange::Remove, false),
                "-FLAGS.SILENT" => (FlagChange::Remove, true),
                _ => return Err(ParseError("STORE requires FLAGS, +FLAGS or -FLAGS")),
            };
            let flags = flags(lexer)?;
            Ok(Command::Store(Store { uid, set, change, silent, flags, unchanged_since }))
        }
        "COPY" | "MOVE" => Ok(Command::Copy { uid, set, folder: lexer.folder()?, remove: name == "MOVE" }),
        _ => Err(ParseError("unknown command")),
    }
}

/// A modifier with a MODSEQ. RFC 7162 3.1.
fn modifier(lexer: &mut Lexer<'_>, known: &str) -> Parsed<u64> {
    if lexer.word()? != known {
        return Err(ParseError("unknown modifier"));
    }
    lexer.space()?;
    lexer.number64()
}

/// With the space before them, and with or without parentheses. RFC 9051 9 (store-att-flags). As in Dovecot, there may
/// be none in both forms.
fn flags(lexer: &mut Lexer<'_>) -> Parsed<Flags> {
    if lexer.peek_list().is_some() {
        lexer.space()?;
        return Ok(lexer.list(Lexer::flag)?.into_iter().collect());
    }
    let mut flags = Flags::new();
    while lexer.more() {
        flags.insert(lexer.flag()?);
    }
    Ok(flags)
}

fn authenticate(lexer: &mut Lexer<'_>) -> Parsed<Command> {
    let mechanism = lexer.word()?;
    let initial = if lexer.more() { Some(initial_response(&lexer.astring()?)?) } else { None };
    Ok(Command::Authenticate { mechanism, initial })
}

/// RFC 4959 3: `=` stands for an empty response.
fn initial_response(text: &Bytes) -> Parsed<Vec<u8>> {
    if text.as_ref() == b"=" {
        return Ok(Vec::new());
    }
    STANDARD.decode(text).map_err(|_| ParseError("invalid base64 in initial response"))
}

fn enable(lexer: &mut Lexer<'_>) -> Parsed<Command> {
    let mut names = vec![lexer.word()?];
    while lexer.more() {
        names.push(lexer.word()?);
    }
    Ok(Command::Enable(names))
}

/// RFC 2971 3.1: NIL, or pairs of a string and a string or NIL. Dovecot also accepts atoms, and no argument.
fn id(lexer: &mut Lexer<'_>) -> Parsed<Command> {
    if lexer.peek_list().is_some() {
        lexer.space()?;
        lexer.list(Lexer::astring)?;
    } else if lexer.more() && lexer.word()? != "NIL" {
        return Err(ParseError("expected a list or NIL"));
    }
    Ok(Command::Id)
}

/// RFC 4978 3.
fn compress(lexer: &mut Lexer<'_>) -> Parsed<Command> {
    lexer.space()?;
    if lexer.word()? == "DEFLATE" {
        Ok(Command::Compress)
    } else {
        Err(ParseError("unknown compression algorithm, use DEFLATE"))
    }
}

/// RFC 6154 3: CREATE name (USE (\Drafts)).
fn create(lexer: &mut Lexer<'_>) -> Parsed<Command> {
    let folder = lexer.folder()?;
    let mut special_use = Vec::new();
    if lexer.more() {
        lexer.open()?;
        if lexer.word()? != "USE" {
            return Err(ParseError("unknown CREATE parameter"));
        }
        lexer.space()?;
        special_use = lexer.list(|l| {
            l.expect(b'\\', "a special-use attribute must start with \\")?;
            special_use_of(&l.word()?).ok_or(ParseError("unknown special-use attribute"))
        })?;
        lexer.close()?;
    }
    Ok(Command::Create { folder, special_use })
}

fn special_use_of(word: &str) -> Option<SpecialUse> {
    Some(match word {
        "ARCHIVE" => SpecialUse::Archive,
        "DRAFTS" => SpecialUse::Drafts,
        "JUNK" => SpecialUse::Junk,
        "SENT" => SpecialUse::Sent,
        "TRASH" => SpecialUse::Trash,
        _ => return None,
    })
}

/// RFC 5258 3 with the options of RFC 5819 and RFC 6154.
fn list(lexer: &mut Lexer<'_>) -> Parsed<Command> {
    let (mut list, mut with_rights) = (List::default(), false);
    if lexer.peek() == Some(b'(') {
        list.extended = true;
        for option in lexer.list(Lexer::word)? {
            match option.as_str() {
                "SUBSCRIBED" => list.select_subscribed = true,
                "SPECIAL-USE" => list.select_special_use = true,
                "RECURSIVEMATCH" => list.recursive = true,
                // There are no remote folders.
                "REMOTE" => {}
                _ => return Err(ParseError("unknown LIST selection option")),
            }
        }
        // RFC 5258 3: RECURSIVEMATCH must not be the only one.
        if list.recursive && !list.select_subscribed && !list.select_special_use {
            return Err(ParseError("RECURSIVEMATCH requires another selection option"));
        }
        list.return_subscribed = list.select_subscribed;
        lexer.space()?;
    }
    list.reference = lexer.pattern()?;
    lexer.space()?;
    if lexer.peek() == Some(b'(') {
        list.extended = true;
        list.patterns = lexer.list(Lexer::pattern)?;
    } else {
        list.patterns = vec![lexer.pattern()?];
    }
    if lexer.more() {
        list.extended = true;
        if lexer.word()? != "RETURN" {
            return Err(ParseError("expected RETURN"));
        }
        lexer.space()?;
        lexer.list(|l| return_option(l, &mut list, &mut with_rights))?;
    }
    if list.patterns.is_empty() {
        return Err(ParseError("missing pattern"));
    }
    Ok(if with_rights { Command::ListWithRights(list) } else { Command::List(list) })
}

fn return_option(lexer: &mut Lexer<'_>, list: &mut List, with_rights: &mut bool) -> Parsed<()> {
    match lexer.word()?.as_str() {
        "SUBSCRIBED" => list.return_subscribed = true,
        "MYRIGHTS" => *with_rights = true,
        // Both are always in the answer.
        "CHILDREN" | "SPECIAL-USE" => {}
        "STATUS" => {
            lexer.space()?;
            list.status = status_items(lexer)?;
        }
        _ => return Err(ParseError("unknown LIST return option")),
    }
    Ok(())
}

fn status_items(lexer: &mut Lexer<'_>) -> Parsed<Vec<StatusItem>> {
    let items = lexer.list(|l| {
        Ok(match l.word()?.as_str() {
            "MESSAGES" => StatusItem::Messages,
            "RECENT" => StatusItem::Recent,
            "DELETED" => StatusItem::Deleted,
            "UIDNEXT" => StatusItem::UidNext,
            "UIDVALIDITY" => StatusItem::UidValidity,
            "UNSEEN" => StatusItem::Unseen,
            "SIZE" => StatusItem::Size,
            "HIGHESTMODSEQ" => StatusItem::HighestModSeq,
            "DELETED-STORAGE" => StatusItem::DeletedStorage,
            "MAILBOXID" => StatusItem::MailboxId,
            "APPENDLIMIT" => StatusItem::AppendLimit,
            _ => return Err(ParseError("unknown STATUS item")),
        })
    })?;
    if items.is_empty() { Err(ParseError("STATUS requires at least one item")) } else { Ok(items) }
}

/// The basic form, as a whole. After login, sessions read APPEND with [`super::append`].
fn append(lexer: &mut Lexer<'_>) -> Parsed<Command> {
    let folder = lexer.folder()?;
    lexer.space()?;
    let (flags, date) = super::append::options(lexer)?;
    if lexer.peek() != Some(b'{') {
        return Err(ParseError("the message must be a literal"));
    }
    let body = lexer.literal()?;
    // RFC 9051 6.3.12 wants a message; RFC 3502 4 gives the empty literal the meaning "cancelled".
    if body.is_empty() {
        return Err(ParseError("the message is empty"));
    }
    Ok(Command::Append { folder, flags, date, body })
}
