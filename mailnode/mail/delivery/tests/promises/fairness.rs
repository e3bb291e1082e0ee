//! No sender, mailing or recipient holds up another.

use std::{sync::atomic::Ordering, time::Duration};

use quorumail_delivery::{Config, Limits, Relay, Retry, Tls};
use quorumail_model::{PartitionId, QueueId};

use crate::world::{P1, Remote, Scene, address, now, quick, until};

const HOUR: Duration = Duration::from_secs(3600);
/// More than the window holds.
const BACKLOG: u128 = 1000;

/// Nothing is retried during a test.
fn config(limits: Limits) -> Config {
    Config { limits, retry: Retry { initial: HOUR, max: HOUR, give_up_after: 100 * HOUR }, ..quick() }
}

fn at_relay() -> Scene {
    let relay = Relay { host: "relay".into(), port: 26, tls: Tls::None, credentials: None };
    let scene =
        Scene::with(Config { relay: Some(relay), ..config(Limits { entries: 200, ..quick().limits }) });
    scene.systems.gated.lock().insert("relay".into());
    scene
}

fn move_entry(scene: &Scene, id: QueueId, partition: PartitionId, new_id: QueueId) {
    let mut entries = scene.world.entries.lock();
    let (mut entry, body) = entries.remove(&(P1, id)).unwrap();
    entry.id = new_id;
    entries.insert((partition, new_id), (entry, body));
}

/// Queues a list's post, with the member of each copy at `domain(n)`.
fn post(scene: &Scene, number: u128, domain: impl Fn(u128) -> String) {
    for n in 0..BACKLOG {
        let domain = domain(n);
        let path = format!("all-bounces+abcdefgh-m{n}={domain}@here.org");
        let id = scene.world.enqueue(Some(&path), &[&format!("m{n}@{domain}")], now() - 1000);
        move_entry(scene, id, P1, QueueId((number << 64) | n));
    }
}

/// Ends the gated transactions one at a time. Returns how many end before that of a letter from another sender.
async fn copies_before_a_letter(scene: &Scene, to: &str) -> usize {
    let at_once = || scene.systems.at_once.load(Ordering::SeqCst);
    until("ten transactions", || at_once() == 10).await;
    scene.world.enqueue(Some("bob@here.org"), &[to], now());
    loop {
        // The clock is paused, so this ends when the worker has nothing left to do.
        tokio::time::sleep(2 * scene.config.limits.poll).await;
        let taken = scene.systems.taken.lock().clone();
        if let Some(copies) = taken.iter().position(|taken| *taken == address(to)) {
            return copies;
        }
        assert!(taken.len() < 20, "the letter is still waiting");
        scene.systems.gate.add_permits(1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_letter_overtakes_two_posts_at_a_relay() {
    let scene = at_relay();
    post(&scene, 1, |_| "x.org".into());
    post(&scene, 2, |n| format!("d{n}.org"));
    assert!(copies_before_a_letter(&scene, "friend@x.org").await < 20);
}

#[tokio::test(start_paused = true)]
async fn a_letter_overtakes_a_post_that_takes_all_slots() {
    let scene = Scene::with(config(Limits { total: 10, entries: 200, ..quick().limits }));
    scene.systems.gated.lock().extend((0..BACKLOG).map(|n| format!("mx.d{n}.org")));
    post(&scene, 1, |n| format!("d{n}.org"));
    assert!(copies_before_a_letter(&scene, "friend@d90.org").await < 20);
}

#[tokio::test(start_paused = true)]
async fn a_letter_overtakes_a_mail_merge_in_several_partitions() {
    let (scene, partitions) = (at_relay(), [1, 2, 3, 4].map(PartitionId));
    for (n, partition) in (0..BACKLOG).zip(partitions.iter().cycle()) {
        let id = scene.world.enqueue(Some("alice@here.org"), &[&format!("m{n}@x.org")], now() - 1000);
        move_entry(&scene, id, *partition, id);
    }
    scene.node.led.send_replace(partitions.to_vec());
    assert!(copies_before_a_letter(&scene, "friend@x.org").await < 20);
}

#[tokio::test(start_paused = true)]
async fn twelve_messages_that_get_421_do_not_delay_a_letter_to_another_user() {
    let scene = Scene::with(config(Limits { rest: Limits::default().rest, ..quick().limits }));
    scene.systems.script("mx.x.org", std::iter::repeat_n(Remote::Says(421, "4.7.0 try later"), 12));
    let start = tokio::time::Instant::now();
    for _ in 0..12 {
        let id = scene.world.enqueue(Some("alice@z.org"), &["stuck@x.org"], now());
        until("the deferral", || scene.world.entry(id).unwrap().recipients[0].attempts == 1).await;
    }
    let letter = scene.world.enqueue(Some("alice@z.org"), &["bob@x.org"], now());
    until("the letter", || scene.world.entry(letter).is_none()).await;
    assert!(start.elapsed() < Duration::from_secs(2), "one pause of a second");
}

fn with_three_hosts() -> Scene {
    let scene = Scene::with(config(quick().limits));
    let records = vec![(1, "first".into()), (2, "second".into()), (3, "third".into())];
    scene.systems.mx.lock().insert("x.org".into(), Ok(records));
    scene
}

#[tokio::test]
async fn the_next_mx_gets_only_the_deferred_recipients() {
    let scene = with_three_hosts();
    scene.systems.script("first", [Remote::SaysOfFirst(451, "4.3.0 later")]);
    scene.world.enqueue(Some("alice@z.org"), &["a@x.org", "b@x.org"], now());
    until("delivery", || scene.world.is_empty()).await;
    assert_eq!(scene.systems.sent.lock()[1..], [("second".to_owned(), vec![address("a@x.org")])]);
    assert_eq!(*scene.systems.taken.lock(), ["b@x.org", "a@x.org"].map(address));
}

#[tokio::test]
async fn the_last_reply_stands_if_no_mx_takes_the_deferred_recipients() {
    for (second, error, hosts) in
        [(Remote::Unreachable, "451 4.3.0 later", 3), (Remote::Says(450, "4.2.1 busy"), "450 4.2.1 busy", 2)]
    {
        let scene = with_three_hosts();
        scene.systems.script("first", [Remote::SaysOfFirst(451, "4.3.0 later")]);
        scene.systems.script("second", [second]);
        scene.systems.script("third", [Remote::Unreachable]);
        let id = scene.world.enqueue(Some("alice@z.org"), &["a@x.org", "b@x.org"], now());
        until("the record", || scene.world.entry(id).unwrap().recipients.len() == 1).await;
        let left = scene.world.entry(id).unwrap().recipients.remove(0);
        assert_eq!(
            (&left.address, left.attempts, left.wait_reason().to_string().as_str()),
            (&address("a@x.org"), 1, error)
        );
        assert_eq!(scene.systems.sent.lock().len(), hosts);
    }
}
