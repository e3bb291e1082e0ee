//! SEARCH: which messages match. RFC 9051 6.4.4.
//!
//! A key is compiled into a [`Plan`], which is evaluated with what is known of a message so far. Only when that does
//! not decide does the session learn more: from the index, the folder's list, the header and, last, the whole message.

use quorumail_text::{Scope, Searchable, TextKey};
use roaring::RoaringBitmap;

use crate::{
    Message, Millis,
    command::{SearchKey, SearchReturn},
    date, mime,
    response::{Out, put},
    sequence::{Runs, SequenceSet},
    uid_set::UidSet,
};

/// Whether `test` holds for the key or one within it. The parser bounds the depth.
fn mentions(key: &SearchKey, test: fn(&SearchKey) -> bool) -> bool {
    match key {
        SearchKey::And(keys) | SearchKey::Any(keys) => keys.iter().any(|key| mentions(key, test)),
        SearchKey::Or(a, b) => mentions(a, test) || mentions(b, test),
        SearchKey::Not(key) => mentions(key, test),
        key => test(key),
    }
}

/// Whether a key asks for MODSEQ, so that the response reports the highest one (RFC 7162 3.1.5).
pub(crate) fn asks_mod_seq(key: &SearchKey) -> bool {
    mentions(key, |key| matches!(key, SearchKey::ModSeq(_)))
}

/// Whether a key names messages by sequence number.
pub(crate) fn uses_numbers(key: &SearchKey) -> bool {
    mentions(key, |key| matches!(key, SearchKey::Sequence(set) if !set.is_saved()))
}

/// What `*`, `$` and ages refer to.
pub(crate) struct Context<'a> {
    pub(crate) last_number: u32,
    pub(crate) last_uid: u32,
    pub(crate) saved: &'a UidSet,
    pub(crate) now: Millis,
}

/// A compiled key, and what it needs to know of messages.
#[derive(Default)]
pub(crate) struct Plan {
    /// All must hold.
    tests: Vec<Test>,
    /// The UIDs of `$`.
    saved: Option<UidSet>,
    /// Number of tests, nested ones included.
    pub(crate) size: usize,
    /// The keys for the backend's index.
    pub(crate) indexed: Vec<TextKey>,
    pub(crate) needs_header: bool,
    pub(crate) needs_hash: bool,
    pub(crate) needs_thread_id: bool,
    pub(crate) needs_list: bool,
    pub(crate) needs_recent: bool,
    pub(crate) needs_save_dates: bool,
    pub(crate) needs_body: bool,
}

enum Test {
    All(Vec<Test>),
    Any(Vec<Test>),
    Not(Box<Test>),
    Numbers(Vec<(u32, u32)>),
    Uids(Vec<(u32, u32)>),
    Saved,
    Recent,
    Flag(String),
    /// The value lies in this inclusive range.
    Within(Value, i128, i128),
    /// With its position in [`Plan::indexed`].
    Text(TextKey, Option<usize>),
    EmailId(String),
    ThreadId(String),
}

#[derive(Clone, Copy)]
enum Value {
    Size,
    ModSeq,
    ReceivedDay,
    ReceivedMillis,
    SentDay,
    SavedDay,
}

/// A message as far as it is known.
#[derive(Clone, Copy, Default)]
pub(crate) struct Subject<'a> {
    pub(crate) number: u32,
    pub(crate) uid: u32,
    pub(crate) recent: bool,
    /// The UIDs that match each of [`Plan::indexed`], if the index decided this message.
    pub(crate) hits: Option<&'a [RoaringBitmap]>,
    pub(crate) save_date: Option<Millis>,
    pub(crate) message: Option<&'a Message>,
    pub(crate) header: Option<&'a [u8]>,
    pub(crate) content_hash: Option<[u8; 16]>,
    pub(crate) thread_id: Option<&'a [u8]>,
    pub(crate) text: Option<&'a Searchable>,
}

impl Plan {
    pub(crate) fn new(key: &SearchKey, context: &Context<'_>) -> Self {
        let mut plan = Self::default();
        plan.tests = vec![plan.compile(key, context)];
        plan
    }

    fn compile(&mut self, key: &SearchKey, context: &Context<'_>) -> Test {
        use SearchKey as Key;
        use Value::{ModSeq, ReceivedDay, ReceivedMillis, SavedDay, SentDay, Size};
        const MIN: i128 = i128::MIN;
        const MAX: i128 = i128::MAX;
        let ago = |seconds: &u32| i128::from(context.now) - i128::from(*seconds) * 1000;
        self.size += 1;
        match key {
            Key::All => Test::All(Vec::new()),
            Key::Never => Test::Any(Vec::new()),
            Key::And(keys) => Test::All(keys.iter().map(|key| self.compile(key, context)).collect()),
            Key::Any(keys) => Test::Any(keys.iter().map(|key| self.compile(key, context)).collect()),
            Key::Or(a, b) => Test::Any(vec![self.compile(a, context), self.compile(b, context)]),
            Key::Not(key) => Test::Not(Box::new(self.compile(key, context))),
            Key::Sequence(set) => self.set(set, context, Test::Numbers(set.ranges(context.last_number))),
            Key::Uid(set) => self.set(set, context, Test::Uids(set.ranges(context.last_uid))),
            Key::Recent => {
                self.needs_recent = true;
                Test::Recent
            }
            Key::Flag(flag) => {
                self.needs_list = true;
                Test::Flag(flag.clone())
            }
            Key::Larger(size) => self.within(Size, i128::from(*size) + 1, MAX),
            Key::Smaller(size) => self.within(Size, MIN, i128::from(*size) - 1),
            Key::ModSeq(at_least) => self.within(ModSeq, (*at_least).into(), MAX),
            Key::Before(day) => self.within(ReceivedDay, MIN, i128::from(*day) - 1),
            Key::On(day) => self.within(ReceivedDay, (*day).into(), (*day).into()),
            Key::Since(day) => self.within(ReceivedDay, (*day).into(), MAX),
            Key::SentBefore(day) => self.within(SentDay, MIN, i128::from(*day) - 1),
            Key::SentOn(day) => self.within(SentDay, (*day).into(), (*day).into()),
            Key::SentSince(day) => self.within(SentDay, (*day).into(), MAX),
            Key::SavedBefore(day) => self.within(SavedDay, MIN, i128::from(*day) - 1),
            Key::SavedOn(day) => self.within(SavedDay, (*day).into(), (*day).into()),
            Key::SavedSince(day) => self.within(SavedDay, (*day).into(), MAX),
            Key::Older(seconds) => self.within(ReceivedMillis, MIN, ago(seconds)),
            Key::Younger(seconds) => self.within(ReceivedMillis, ago(seconds), MAX),
            Key::Header(name, needle) => self.text(TextKey::new(Scope::Field(name.clone()), needle)),
            Key::Body(needle) => self.text(TextKey::new(Scope::Body, needle)),
            Key::Text(needle) => self.text(TextKey::new(Scope::Text, needle)),
            Key::EmailId(id) => {
                self.needs_hash = true;
                Test::EmailId(id.clone())
            }
            Key::ThreadId(id) => {
                self.needs_thread_id = true;
                Test::ThreadId(id.clone())
            }
        }
    }

    /// RFC 5182 2.1: `$` means the same messages whether it stands for numbers or for UIDs.
    fn set(&mut self, set: &SequenceSet, context: &Context<'_>, explicit: Test) -> Test {
        if !set.is_saved() {
            return explicit;
        }
        self.saved.get_or_insert_with(|| context.saved.clone());
        Test::Saved
    }

    fn within(&mut self, value: Value, low: i128, high: i128) -> Test {
        match value {
            Value::SentDay => self.needs_header = true,
            Value::SavedDay => self.needs_save_dates = true,
            _ => self.needs_list = true,
        }
        Test::Within(value, low, high)
    }

    fn text(&mut self, key: TextKey) -> Test {
        if key.needs_body() {
            self.needs_body = true;
        } else {
            self.needs_header = true;
        }
        let slot = key.is_indexed().then_some(self.indexed.len());
        self.indexed.extend(slot.map(|_| key.clone()));
        Test::Text(key, slot)
    }

    /// Whether a message matches; `None` if too little is known of it.
    pub(crate) fn matches(&self, subject: &Subject<'_>) -> Option<bool> {
        self.combine(&self.tests, false, subject)
    }

    /// One test with the `decisive` outcome decides, even if others are open.
    fn combine(&self, tests: &[Test], decisive: bool, subject: &Subject<'_>) -> Option<bool> {
        let mut outcome = Some(!decisive);
        for test in tests {
            match self.evaluate(test, subject) {
                Some(found) if found == decisive => return Some(decisive),
                Some(_) => {}
                None => outcome = None,
            }
        }
        outcome
    }

    fn evaluate(&self, test: &Test, subject: &Subject<'_>) -> Option<bool> {
        Some(match test {
            Test::All(tests) => self.combine(tests, false, subject)?,
            Test::Any(tests) => self.combine(tests, true, subject)?,
            Test::Not(test) => !self.evaluate(test, subject)?,
            Test::Numbers(ranges) => holds(ranges, subject.number),
            Test::Uids(ranges) => holds(ranges, subject.uid),
            Test::Saved => self.saved.as_ref().is_some_and(|saved| saved.contains(subject.uid)),
            Test::Recent => subject.recent,
            Test::Flag(flag) => subject.message?.flags.iter().any(|have| have.eq_ignore_ascii_case(flag)),
            Test::Within(value, low, high) => {
                let value: i128 = match value {
                    Value::Size => subject.message?.size.into(),
                    Value::ModSeq => subject.message?.mod_seq.into(),
                    Value::ReceivedDay => date::day_of(subject.message?.internal_date).into(),
                    Value::ReceivedMillis => subject.message?.internal_date.into(),
                    Value::SavedDay => date::day_of(subject.save_date?).into(),
                    Value::SentDay => match sent_day(subject.header?) {
                        Some(day) => day.into(),
                        None => return Some(false),
                    },
                };
                (*low..=*high).contains(&value)
            }
            Test::Text(key, slot) => match subject.hits.zip(*slot) {
                Some((hits, slot)) => hits[slot].contains(subject.uid),
                None => key.matches(subject.header?, subject.text)?,
            },
            Test::EmailId(id) => {
                *id == quorumail_text::email_id_of(subject.content_hash?, subject.message?.internal_date)
            }
            Test::ThreadId(id) => id.as_bytes() == subject.thread_id?,
        })
    }
}

fn holds(ranges: &[(u32, u32)], number: u32) -> bool {
    let after = ranges.partition_point(|&(low, _)| low <= number);
    after > 0 && number <= ranges[after - 1].1
}

fn sent_day(header: &[u8]) -> Option<i64> {
    date::day_of_field(&String::from_utf8_lossy(&mime::field(header, "Date")?))
}

/// The messages that a response with only MIN, MAX or both is about; otherwise all. RFC 4731 3.2, RFC 5182 2.4.
pub(crate) fn returned(wanted: SearchReturn, found: &[u32]) -> Vec<u32> {
    if wanted.all || wanted.count || !(wanted.min || wanted.max) {
        return found.to_vec();
    }
    let ends = [found.first().filter(|_| wanted.min), found.last().filter(|_| wanted.max)];
    let mut ends: Vec<u32> = ends.into_iter().flatten().copied().collect();
    ends.dedup();
    ends
}

/// Writes an ESEARCH answer (RFC 4731 3.1). `mod_seq`: the highest of the messages found, when it was asked for.
pub(crate) fn write_extended(
    out: &mut Out,
    tag: &str,
    uid: bool,
    wanted: SearchReturn,
    found: &Runs,
    mod_seq: Option<u64>,
) {
    put!(out, "* ESEARCH (TAG \"{tag}\")");
    if uid {
        out.put(b" UID");
    }
    if let Some((min, max)) = found.ends() {
        if wanted.min {
            put!(out, " MIN {min}");
        }
        if wanted.max {
            put!(out, " MAX {max}");
        }
        if wanted.all {
            put!(out, " ALL {found}");
        }
    }
    if wanted.count {
        put!(out, " COUNT {}", found.len());
    }
    if let Some(highest) = mod_seq {
        put!(out, " MODSEQ {highest}");
    }
    out.put(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flags, command::Command, parse::parse};

    const MAIL: &str = "From: =?ISO-8859-1?Q?J=FCrgen?= =?utf-8?B?IE3DvGxsZXI=?= <j@x>\r\nSubject: Hallo\r\n\tWelt\r\n\
        Date: Fri, 1 May 2020 23:30:00 -0500\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\
        Content-Transfer-Encoding: base64\r\nContent-Type: text/plain; charset=utf-8\r\n\r\nR3LDnMOfZSBh\r\ndXMgS8O2bG4=\r\n\
        --b\r\nContent-Type: application/x\r\n\r\nbinary\r\n--b--\r\n";

    fn plan(keys: &str) -> Plan {
        let command = parse(&format!("t SEARCH {keys}").into()).unwrap().command;
        let Command::Search(search) = command else { panic!("{command:?}") };
        let saved = UidSet::from_ranges([(7, 7)]);
        Plan::new(&search.key, &Context { last_number: 3, last_uid: 9, saved: &saved, now: 60_000 })
    }

    fn message(flags: &[&str]) -> Message {
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect::<Flags>();
        Message { uid: 7, size: 100, mod_seq: 5, internal_date: 0, flags }
    }

    fn found(keys: &str) -> bool {
        let (message, text) = (message(&["\\Seen", "Work"]), Searchable::of(MAIL.as_bytes()));
        let thread_id = quorumail_text::thread_id(MAIL.as_bytes());
        let subject = Subject {
            number: 3,
            uid: 7,
            recent: true,
            hits: None,
            save_date: Some(86_400_000),
            message: Some(&message),
            header: Some(&MAIL.as_bytes()[..mime::header_end(MAIL.as_bytes()).unwrap()]),
            content_hash: Some(quorumail_text::content_hash(MAIL.as_bytes())),
            thread_id: Some(thread_id.as_bytes()),
            text: Some(&text),
        };
        plan(keys).matches(&subject).unwrap()
    }

    #[test]
    fn text_is_compared_decoded_and_without_case() {
        assert!(found("FROM \"jürgen MU\u{308}LLER\" SUBJECT \"hallo welt\" SUBJECT \"\" NOT CC \"\""));
        assert!(found("BODY \"grüsse aus köln\" TEXT \"grüße\" TEXT \"jürgen\" NOT BODY \"jürgen\""));
        assert!(!found("TEXT binary"));
    }

    #[test]
    fn keys_combine() {
        assert!(found("SEEN KEYWORD work UNDELETED RECENT NOT NEW NOT OLD"));
        assert!(found("OR DRAFT UID 5:* NOT 1:2 6:* $ UID $"));
        assert!(found("SENTON 1-May-2020 SENTSINCE 1-May-2020 NOT SENTBEFORE 1-May-2020"));
        assert!(found("ON 1-Jan-1970 BEFORE 2-Jan-1970 NOT SINCE 2-Jan-1970"));
        assert!(found(
            "SAVEDATESUPPORTED SAVEDON 2-Jan-1970 SAVEDSINCE 2-Jan-1970 NOT SAVEDBEFORE 2-Jan-1970"
        ));
        assert!(found("OLDER 60 YOUNGER 60 NOT OLDER 61 NOT YOUNGER 59"));
        assert!(found("LARGER 99 NOT LARGER 100 NOT SMALLER 100 MODSEQ 5 NOT MODSEQ 6"));
        let (email, thread) =
            (quorumail_text::email_id(MAIL.as_bytes(), 0), quorumail_text::thread_id(MAIL.as_bytes()));
        assert!(found(&format!(
            "EMAILID {email} THREADID {thread} NOT EMAILID {thread} NOT THREADID {email}"
        )));
    }

    #[test]
    fn long_or_chains_are_accepted_in_every_shape() {
        let n = 2000;
        for last in ["SEEN", "DRAFT"] {
            for chain in [
                format!("{}{last}", "OR DRAFT ".repeat(n)),
                format!("{}{last}{}", "OR ".repeat(n), " DRAFT".repeat(n)),
                format!("{}{last}{}", "(OR (DRAFT SEEN) ".repeat(n), ")".repeat(n)),
                format!("{}{last}{}", "(OR ".repeat(n), " DRAFT)".repeat(n)),
            ] {
                assert_eq!(found(&chain), last == "SEEN");
            }
        }
        for refused in [format!("{}ALL", "OR ALL ".repeat(5000)), "OR ".repeat(20_000)] {
            let why = parse(&format!("t SEARCH {refused}").into()).unwrap_err().why;
            assert!(why.contains("too many"), "{why}");
        }
        let alternating = format!("t SEARCH {}ALL{}", "OR ALL (ALL ".repeat(100), ")".repeat(100));
        assert!(parse(&alternating.into()).unwrap_err().why.contains("too deeply"));
    }

    #[test]
    fn no_more_is_wanted_than_decides() {
        let message = message(&[]);
        let named = Subject { number: 1, uid: 7, ..Subject::default() };
        let listed = Subject { message: Some(&message), ..named };
        assert_eq!(plan("BODY x SEEN").matches(&listed), Some(false));
        assert_eq!(plan("BODY x ALL").matches(&listed), None);
        assert_eq!(plan("OR BODY x ALL").matches(&listed), Some(true));
        assert_eq!(plan("SEEN 2:3").matches(&named), Some(false));
        assert_eq!(plan("SEEN").matches(&named), None);
        let hits = [RoaringBitmap::from([7])];
        assert_eq!(plan("BODY x").matches(&Subject { hits: Some(&hits), ..named }), Some(true));
    }

    #[test]
    fn extended_answers_are_written_as_asked() {
        let shown = |found: &[u32], mod_seq| {
            let mut out = Out::default();
            let all = SearchReturn { min: true, max: true, all: true, count: true };
            write_extended(&mut out, "a1", true, all, &found.iter().copied().collect(), mod_seq);
            String::from_utf8(out.into_bytes()).unwrap()
        };
        assert_eq!(
            shown(&[2, 3, 9], Some(7)),
            "* ESEARCH (TAG \"a1\") UID MIN 2 MAX 9 ALL 2:3,9 COUNT 3 MODSEQ 7\r\n"
        );
        assert_eq!(shown(&[], None), "* ESEARCH (TAG \"a1\") UID COUNT 0\r\n");
    }
}
