//! Pipelined STOREs share one change, and each gets the result that it would have got alone.

use std::sync::atomic::Ordering;

use crate::testkit::Server;

/// Sends the commands in one piece to an INBOX of six messages. Returns the responses, and the flags of each message.
async fn pipelined(server: &Server, commands: &[&str]) -> (Vec<String>, Vec<String>) {
    (0..6).for_each(|_| assert!(server.memory.deliver("INBOX", "Subject: a\r\n\r\n") > 0));
    let mut client = server.inbox().await;
    let lines: String = (1..).zip(commands).map(|(tag, command)| format!("t{tag} {command}\r\n")).collect();
    client.send(lines + "end NOOP\r\n").await;
    let (responses, _) = client.until("end").await;
    let flags = |uid| Vec::from_iter(server.memory.flags("INBOX", uid)).join(" ");
    (responses, (1..=6).map(flags).collect())
}

#[tokio::test]
async fn only_neighbours_with_the_same_silent_change_are_joined() {
    let server = Server::start().await;
    let commands = [
        "UID STORE 3 +FLAGS.SILENT (\\Seen)",
        "UID STORE 1:2 +FLAGS.SILENT (\\Seen)",
        "UID STORE 99 +FLAGS.SILENT (\\Seen)",
        "UID STORE 2 -FLAGS.SILENT (\\Seen)",
        "UID STORE 4 +FLAGS.SILENT (\\Seen)",
        "UID STORE 5 +FLAGS.SILENT (\\Flagged)",
        "UID STORE 6 +FLAGS (\\Flagged)",
    ];

    let (responses, flags) = pipelined(&server, &commands).await;

    let mut expected: Vec<_> = (1..=7).map(|tag| format!("t{tag} OK stored")).collect();
    expected.insert(6, "* 6 FETCH (UID 6 FLAGS (\\Flagged))".to_owned());
    assert_eq!(responses, expected);
    assert_eq!(flags, ["\\Seen", "", "\\Seen", "\\Seen", "\\Flagged", "\\Flagged"]);
    assert_eq!(server.memory.store_calls.load(Ordering::SeqCst), 5);
}

#[tokio::test]
async fn a_refusal_for_one_message_does_not_fail_the_commands_around_it() {
    let server = Server::start().await;
    *server.memory.unchangeable.lock().unwrap() = Some(2);
    let commands = [1, 2, 3].map(|uid| format!("UID STORE {uid} +FLAGS.SILENT (\\Seen)"));

    let (responses, flags) = pipelined(&server, &commands.each_ref().map(String::as_str)).await;

    assert_eq!(responses.iter().map(|line| &line[..5]).collect::<Vec<_>>(), ["t1 OK", "t2 NO", "t3 OK"]);
    assert_eq!(flags[..3], ["\\Seen", "", "\\Seen"]);
}
