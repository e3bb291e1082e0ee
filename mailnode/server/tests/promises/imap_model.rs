//! Several IMAP connections on one folder, on different nodes, against a model.
//!
//! Each client keeps a cache that it updates from responses alone, as a mail program does. Whenever a client has been
//! told everything, its cache must equal the model. `SEED` runs another history.

use std::collections::{BTreeMap, BTreeSet};

use quorumail_server::config::Port;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use crate::kit::{Cluster, clients::Imap};

const NODES: usize = 3;
const STEPS: usize = 400;
const USER: &str = "alice@example.org";
const FLAGS: [&str; 5] = ["\\Seen", "\\Deleted", "\\Flagged", "$Work", "$Later"];
/// What each client enables.
const DIALECTS: [&str; 4] = ["NOTHING", "CONDSTORE", "QRESYNC", "IMAP4rev2 QRESYNC"];

type Flags = BTreeSet<String>;
/// Flags by UID.
type Messages = BTreeMap<u32, Flags>;

struct Client {
    imap: Imap,
    dialect: &'static str,
    cache: Messages,
    exists: usize,
    /// Kept as RFC 7162 6 describes.
    mod_seq: u64,
    uid_validity: u64,
    /// UIDs that had `\Recent` in this connection.
    recent: BTreeSet<u32>,
}

fn number_after(text: &str, label: &str) -> Option<u64> {
    text.split_once(label)?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

fn expand(set: &str) -> impl Iterator<Item = u32> {
    set.split(',').flat_map(|range| {
        let (first, last) = range.split_once(':').unwrap_or((range, range));
        first.parse::<u32>().unwrap()..=last.parse().unwrap()
    })
}

fn change(flags: &mut Flags, sign: &str, given: &Flags) {
    *flags = match sign {
        "+" => &*flags | given,
        "-" => &*flags - given,
        _ => given.clone(),
    };
}

async fn connect(cluster: &Cluster, node: usize, dialect: &str) -> Imap {
    let mut imap = Imap::login(cluster.address(node, Port::Imap), USER).await.unwrap();
    imap.ok(&format!("ENABLE {dialect}")).await;
    imap
}

impl Client {
    async fn new(cluster: &Cluster, node: usize, dialect: &'static str) -> Self {
        let (imap, cache, recent) = (connect(cluster, node, dialect).await, Messages::new(), BTreeSet::new());
        let mut client = Self { imap, dialect, cache, exists: 0, mod_seq: 0, uid_validity: 0, recent };
        client.run("SELECT INBOX").await;
        client
    }

    fn has_qresync(&self) -> bool {
        self.dialect.contains("QRESYNC")
    }

    /// Runs a command, and then fetches the messages that it announced.
    async fn run(&mut self, command: &str) -> String {
        let status = self.exchange(command).await;
        if self.cache.len() < self.exists {
            self.exchange(&format!("FETCH {}:{} (UID FLAGS)", self.cache.len() + 1, self.exists)).await;
        }
        assert_eq!(self.cache.len(), self.exists, "{}: after {command}", self.dialect);
        status
    }

    async fn exchange(&mut self, command: &str) -> String {
        let (status, untagged) = self.imap.command(command).await.unwrap();
        let context = format!("{}: {command}\n{untagged}{status}", self.dialect);
        assert!(status.starts_with("OK") || status.starts_with("NO [EXPUNGEISSUED]"), "{context}");
        let (mut reported, mut highest) = (None, self.mod_seq);
        for line in untagged.lines() {
            self.take_in(line, command, &context);
            highest = highest.max(number_after(line, "MODSEQ (").unwrap_or(0));
            reported = number_after(line, "[HIGHESTMODSEQ ").or(reported);
        }
        self.mod_seq = number_after(&status, "[HIGHESTMODSEQ ").or(reported).unwrap_or(highest);
        self.uid_validity = number_after(&untagged, "[UIDVALIDITY ").unwrap_or(self.uid_validity);
        status
    }

    fn take_in(&mut self, line: &str, command: &str, context: &str) {
        // RFC 9051 7.5.1.
        let may_expunge = !["FETCH", "STORE", "SEARCH"].iter().any(|verb| command.starts_with(verb));
        match line.split(' ').collect::<Vec<_>>()[1..] {
            ["VANISHED", "(EARLIER)", set] => expand(set).for_each(|uid| drop(self.cache.remove(&uid))),
            ["VANISHED", set] => {
                assert!(may_expunge && self.has_qresync(), "{context}");
                for uid in expand(set) {
                    assert!(self.cache.remove(&uid).is_some(), "{context}");
                    self.exists -= 1;
                }
            }
            [number, "EXPUNGE"] => {
                assert!(may_expunge && !self.has_qresync(), "{context}");
                let uid = self.uid_of(number.parse().unwrap());
                self.cache.remove(&uid);
                self.exists -= 1;
            }
            [number, "EXISTS"] => {
                let exists = number.parse().unwrap();
                assert!(exists >= self.exists, "{context}");
                self.exists = exists;
            }
            [_, "RECENT"] => assert!(!self.dialect.contains("rev2"), "{context}"),
            [number, "FETCH", ..] => self.fetched(number.parse().unwrap(), line, command, context),
            _ => {}
        }
    }

    fn fetched(&mut self, number: usize, line: &str, command: &str, context: &str) {
        let Some((_, flags)) = line.split_once("FLAGS (") else { return };
        let mut flags: Flags =
            flags.split_once(')').unwrap().0.split_whitespace().map(str::to_owned).collect();
        let uid =
            number_after(line, "UID ").map_or_else(|| self.uid_of(number), |uid| uid.try_into().unwrap());
        if flags.remove("\\Recent") {
            self.recent.insert(uid);
        }
        self.cache.insert(uid, flags);
        // While it resynchronizes, a client does not know all numbers yet.
        if !command.starts_with("SELECT") {
            assert_eq!(self.uid_of(number), uid, "{context}");
        }
    }

    fn uid_of(&self, number: usize) -> u32 {
        *self.cache.keys().nth(number - 1).unwrap()
    }

    /// Drops the connection without notice, and catches up on another.
    async fn reconnect(&mut self, cluster: &Cluster, random: &mut StdRng) {
        self.imap = connect(cluster, random.random_range(0..NODES), self.dialect).await;
        self.exists = 0;
        let (validity, mod_seq) = (self.uid_validity, self.mod_seq);
        if !self.has_qresync() {
            self.cache.clear();
            self.run("SELECT INBOX").await;
        } else if random.random() {
            self.exchange(&format!("SELECT INBOX (QRESYNC ({validity} {mod_seq}))")).await;
        } else {
            self.exchange("SELECT INBOX").await;
            self.exchange(&format!("UID FETCH 1:* (FLAGS) (CHANGEDSINCE {mod_seq} VANISHED)")).await;
        }
        assert_eq!(self.cache.len(), self.exists, "{}", self.dialect);
    }

    async fn store(&mut self, number: usize, flags: &Flags, model: &mut Messages, random: &mut StdRng) {
        let uid = self.uid_of(number);
        let sign = *["+", "+", "-", ""].choose(random).unwrap();
        let silent = if random.random() { ".SILENT" } else { "" };
        let target = if random.random() { format!("STORE {number}") } else { format!("UID STORE {uid}") };
        self.run(&format!("{target} {sign}FLAGS{silent} ({})", list(flags))).await;
        if let Some(stored) = model.get_mut(&uid) {
            change(stored, sign, flags);
            if !silent.is_empty() {
                change(self.cache.get_mut(&uid).unwrap(), sign, flags);
            }
        }
    }
}

fn list(flags: &Flags) -> String {
    flags.iter().map(String::as_str).collect::<Vec<_>>().join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_follow_the_responses_agree_with_the_model() {
    let seed = std::env::var("SEED").map_or(7162, |seed| seed.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let cluster = Cluster::start(NODES, 1).await;
    cluster.accounts(0, &["alice"]).await;
    let mut clients = Vec::new();
    for (at, dialect) in DIALECTS.into_iter().enumerate() {
        crate::imap_protocol::wait_for_level(&cluster, at % NODES).await;
        clients.push(Client::new(&cluster, at % NODES, dialect).await);
    }
    let (mut model, mut recent, mut appended) = (Messages::new(), Vec::new(), BTreeSet::new());
    for step in 0..STEPS {
        let client = &mut clients[random.random_range(0..DIALECTS.len())];
        let flags: Flags = FLAGS.iter().filter(|_| random.random_bool(0.3)).map(|&f| f.to_owned()).collect();
        let number = random.random_range(1..=client.exists.max(1));
        let action = if client.exists == 0 { 0 } else { random.random_range(0..20) };
        match action {
            0..4 => {
                let status =
                    client.run(&format!("APPEND INBOX ({}) {{8+}}\r\nA: b\r\n\r\n", list(&flags))).await;
                let uid = number_after(&status, &format!("APPENDUID {} ", client.uid_validity)).unwrap();
                let uid = u32::try_from(uid).unwrap();
                assert!(appended.insert(uid));
                model.insert(uid, flags);
            }
            4..10 => client.store(number, &flags, &mut model, &mut random).await,
            10..12 => drop(client.run(&format!("FETCH {number} (FLAGS)")).await),
            12 => drop(client.run("SEARCH FLAGGED").await),
            13 => {
                client.run("EXPUNGE").await;
                model.retain(|_, flags| !flags.contains("\\Deleted"));
            }
            14 => {
                let uid = client.uid_of(number);
                client.run(&format!("UID MOVE {uid} Trash")).await;
                model.remove(&uid);
            }
            15..18 => {
                recent.extend(std::mem::take(&mut client.recent));
                client.reconnect(&cluster, &mut random).await;
            }
            _ => drop(client.run("NOOP").await),
        }
        if !(4..13).contains(&action) {
            assert_eq!(client.cache, model, "seed {seed}, step {step}, action {action}, {}", client.dialect);
        }
    }
    for client in &mut clients {
        client.run("NOOP").await;
        assert_eq!(client.cache, model, "seed {seed}, {}", client.dialect);
        recent.extend(&client.recent);
    }
    let distinct: BTreeSet<u32> = recent.iter().copied().collect();
    assert_eq!(distinct.len(), recent.len(), "seed {seed}: a message was recent in two sessions");
    assert!(model.keys().all(|uid| distinct.contains(uid)), "seed {seed}: a message was never recent");
    assert!(appended.len() > model.len());
}
