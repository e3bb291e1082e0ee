//! Remote hosts cannot delay local mail.

use std::sync::atomic::Ordering;

use quorumail_delivery::{Config, Limits};

use crate::world::{Mailbox, Remote, Scene, address, now, quick, until};

/// A node whose remote slots, bytes and window are all held by a host that does not respond.
async fn stalled() -> Scene {
    let limits = Limits { total: 2, bytes_in_flight: 2048, entries: 20, ..quick().limits };
    let scene = Scene::with(Config { limits, ..quick() });
    scene.systems.gated.lock().insert("mx.silent.org".into());
    scene.world.local.lock().entry("a@here.org".into()).or_default();
    for _ in 0..300 {
        scene.world.enqueue(Some("alice@z.org"), &["bob@silent.org"], now() - 1000);
    }
    until("all slots to be taken", || scene.systems.at_once.load(Ordering::SeqCst) == 2).await;
    scene
}

#[tokio::test]
async fn local_mail_passes_a_full_window_of_stuck_entries() {
    let scene = stalled().await;
    let id = scene.world.enqueue(Some("x@x.org"), &["a@here.org"], now());
    until("local delivery", || scene.world.entry(id).is_none()).await;
    assert_eq!(scene.world.mailboxes.lock().len(), 1);
}

#[tokio::test]
async fn local_recipients_are_served_and_retried_while_the_remote_ones_of_their_message_wait() {
    let scene = stalled().await;
    scene.world.local.lock().entry("a@here.org".into()).or_default().push_back(Mailbox::IsFull);
    let id = scene.world.enqueue(Some("x@x.org"), &["bob@silent.org", "a@here.org"], now());
    until("local delivery", || scene.world.entry(id).unwrap().recipients.len() == 1).await;
    assert!(scene.systems.taken.lock().is_empty());

    scene.systems.gate.add_permits(1000);
    until("everything to be done", || scene.world.is_empty()).await;
    assert_eq!((scene.world.mailboxes.lock().len(), scene.systems.taken.lock().len()), (1, 301));
}

#[tokio::test]
async fn a_bounce_reaches_its_local_sender_while_remote_delivery_is_stuck() {
    let scene = stalled().await;
    scene.world.enqueue(Some("a@here.org"), &["nobody@here.org", "bob@silent.org"], now());
    until("the bounce", || !scene.world.mailboxes.lock().is_empty()).await;
    assert_eq!(scene.world.mailboxes.lock()[0].1, address("a@here.org"));
}

#[tokio::test]
async fn a_deferral_is_recorded_while_another_destination_takes_long() {
    let scene = Scene::new();
    scene.systems.gated.lock().insert("mx.silent.org".into());
    scene.systems.script("mx.x.org", [Remote::Says(451, "4.7.1 greylisted")]);
    let id = scene.world.enqueue(Some("alice@z.org"), &["bob@x.org", "eve@silent.org"], now());
    let last_error = || scene.world.entry(id).unwrap().recipients.remove(0).wait_reason().to_string();
    until("the record", || last_error() == "451 4.7.1 greylisted").await;
}
