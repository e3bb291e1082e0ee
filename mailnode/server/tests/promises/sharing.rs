//! ACLs and other users' folders on real nodes. RFC 4314.

use quorumail_proto::admin::{DeleteMailbox, Domain, Mailbox, Share, directory_change::Change};
use quorumail_server::config::Port;

use crate::{
    forgery::{put, text},
    kit::{
        Cluster, PASSWORD,
        clients::{Imap, Smtp},
        mailbox,
    },
};

const ALICE: &str = "#users/alice@example.org";
const TEAM: &str = "#users/team@example.org";

/// Alice, Bob and Carol, each in a partition of their own, at the format level that has ACLs.
async fn start(nodes: usize) -> Cluster {
    let cluster = Cluster::start(nodes, 4).await;
    cluster.accounts(0, &["alice", "bob", "carol"]).await;
    put(&cluster, vec![team(vec![share("nobody", "", "lr")])]).await;
    cluster
}

fn share(user: &str, folder: &str, rights: &str) -> Share {
    let grantee = format!("{user}@example.org");
    Share { grantee, folder: folder.to_owned(), rights: rights.to_owned(), ..Share::default() }
}

/// Has no login, and room for 100 messages.
fn team(shares: Vec<Share>) -> Change {
    Change::PutMailbox(Mailbox {
        shares,
        may_login: false,
        quota_messages: 100,
        ..mailbox("team@example.org")
    })
}

async fn login(cluster: &Cluster, node: usize, user: &str) -> Imap {
    Imap::login(cluster.address(node, Port::Imap), &format!("{user}@example.org")).await.unwrap()
}

fn append(folder: &str, flags: &str) -> String {
    let message = text("someone@example.net");
    format!("APPEND {folder} ({flags}) {{{}+}}\r\n{message}", message.len())
}

async fn status(client: &mut Imap, command: &str) -> String {
    client.command(command).await.unwrap().0
}

async fn refused(client: &mut Imap, command: &str, start: &str) {
    let status = status(client, command).await;
    assert!(status.starts_with(start), "{command}: {status}");
}

async fn count(client: &mut Imap, folder: &str) -> u32 {
    let reply = client.ok(&format!("STATUS {folder} (MESSAGES)")).await;
    reply.split("(MESSAGES ").nth(1).unwrap().split(')').next().unwrap().parse().unwrap()
}

/// The words of the last response of a command, after the folder's name.
async fn words(client: &mut Imap, command: &str) -> String {
    client.ok(command).await.lines().last().unwrap().splitn(4, ' ').nth(3).unwrap().to_owned()
}

/// The other users' folders that LIST shows.
async fn shared(client: &mut Imap) -> Vec<String> {
    let lines = client.ok("LIST \"\" #users/*").await;
    lines.lines().map(|line| line.rsplit(' ').next().unwrap().trim_matches('"').to_owned()).collect()
}

async fn until_bye(client: &mut Imap) -> String {
    let mut seen = String::new();
    while !seen.contains("* BYE") {
        seen += &client.line().await.unwrap();
    }
    seen
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_works_on_every_node_and_its_revocation_ends_open_sessions() {
    let cluster = start(3).await;
    let (mut alice, mut bob) = (login(&cluster, 0, "alice").await, login(&cluster, 1, "bob").await);
    let work = format!("{ALICE}/Work");
    assert!(bob.ok("CAPABILITY").await.contains(" ACL RIGHTS=texk LIST-MYRIGHTS"));
    assert!(bob.ok("NAMESPACE").await.contains("((\"\" \"/\")) ((\"#users/\" \"/\")) ((\"#lists/\""));
    alice.ok("CREATE Work").await;
    alice.ok(&append("Work", "")).await;

    alice.ok("SETACL Work bob lr").await;
    assert_eq!(shared(&mut bob).await, [work.as_str()]);
    assert_eq!(words(&mut alice, "GETACL Work").await, "alice@example.org lrswipkxteacd bob@example.org lr");
    assert_eq!(words(&mut alice, "LISTRIGHTS Work bob").await, "bob \"\" l r s w i p k x t e a c d");
    assert_eq!(words(&mut bob, &format!("MYRIGHTS {work}")).await, "lr");
    assert_eq!(words(&mut bob, "LIST \"\" #users/* RETURN (MYRIGHTS)").await, "lr");
    bob.ok(&format!("SUBSCRIBE {work}")).await;
    assert!(bob.ok("LSUB \"\" *").await.contains(&work));
    assert!(!alice.ok("LSUB \"\" *").await.contains("Work"));
    let (selected, lines) = bob.command(&format!("SELECT {work}")).await.unwrap();
    assert!(selected.starts_with("OK [READ-ONLY]") && lines.contains("[PERMANENTFLAGS ()]"), "{lines}");
    assert!(bob.ok("FETCH 1 BODY[]").await.contains("Subject: hello"));
    assert!(alice.ok("STATUS Work (UNSEEN)").await.contains("UNSEEN 1"));

    let mut idle = login(&cluster, 2, "bob").await;
    idle.ok(&format!("SELECT {work}")).await;
    idle.start("IDLE").await.unwrap();
    alice.ok(&append("Work", "")).await;
    while idle.line().await.unwrap() != "* 2 EXISTS" {}

    alice.ok("DELETEACL Work bob@example.org").await;
    bob.start("FETCH 1 BODY[]").await.unwrap();
    let last = bob.line().await.unwrap();
    assert!(last.starts_with("* BYE") || last.contains(" NO [NONEXISTENT]"), "{last}");
    until_bye(&mut idle).await;
    assert!(shared(&mut login(&cluster, 1, "bob").await).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hidden_folder_or_another_tenant_cannot_be_told_from_a_missing_one() {
    let cluster = start(1).await;
    let tenant =
        Domain { domain: "tenant.test".to_owned(), revision: "r1-0@tenant".to_owned(), ..Domain::default() };
    let for_tom = Share { grantee: "tom@tenant.test".to_owned(), ..share("", "", "lr") };
    put(
        &cluster,
        vec![Change::PutDomain(tenant), Change::PutMailbox(mailbox("tom@tenant.test")), team(vec![for_tom])],
    )
    .await;
    let (mut alice, mut bob) = (login(&cluster, 0, "alice").await, login(&cluster, 0, "bob").await);
    alice.ok("SETACL Sent bob l").await;
    alice.ok("SETACL Drafts bob rswikxtea").await;
    bob.ok(&append("INBOX", "")).await;
    bob.ok("SELECT INBOX").await;

    let commands = [
        "SELECT ?",
        "STATUS ? (MESSAGES)",
        "MYRIGHTS ?",
        "GETACL ?",
        "SETACL ? bob lr",
        "DELETE ?",
        "CREATE ?",
        "CREATE ?/below",
        "RENAME ? Mine",
        "RENAME Junk ?",
        "SUBSCRIBE ?",
        &append("?", ""),
    ];
    for command in std::iter::once("COPY 1 ?").chain(commands) {
        let missing = status(&mut bob, &command.replace('?', "#users/nobody@example.org/INBOX")).await;
        for name in [
            "alice@example.org/INBOX",
            "alice@example.org/Drafts",
            "alice@example.org/None",
            "carol@example.org/INBOX",
        ] {
            let command = command.replace('?', &format!("#users/{name}"));
            assert_eq!(status(&mut bob, &command).await, missing, "{command}");
        }
    }
    refused(&mut bob, &format!("SELECT {ALICE}/Sent"), "NO [NOPERM]").await;
    refused(&mut bob, &format!("GETACL {ALICE}/Sent"), "NO [NOPERM]").await;
    let listed = bob.ok("LIST \"\" #users/* RETURN (STATUS (MESSAGES))").await;
    assert!(listed.lines().count() == 1 && !listed.contains("\\Sent"), "{listed}");

    let unknown = status(&mut alice, "SETACL INBOX nobody@tenant.test lr").await;
    assert!(unknown.starts_with("NO"), "{unknown}");
    assert_eq!(status(&mut alice, "SETACL INBOX tom@tenant.test lr").await, unknown);
    let mut tom = Imap::login(cluster.address(0, Port::Imap), "tom@tenant.test").await.unwrap();
    assert!(shared(&mut tom).await.is_empty());
    refused(&mut tom, &format!("SELECT {TEAM}/INBOX"), "NO [NONEXISTENT]").await;
    for (command, start) in [("anyone lr", "NO"), ("-bob r", "NO"), ("alice l", "NO"), ("bob lrZ", "BAD")] {
        refused(&mut alice, &format!("SETACL INBOX {command}"), start).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_permitted_flags_change_and_lost_rights_apply_to_the_selected_folder() {
    let cluster = start(1).await;
    let (mut alice, mut bob) = (login(&cluster, 0, "alice").await, login(&cluster, 0, "bob").await);
    let inbox = format!("{ALICE}/INBOX");
    alice.ok(&append("INBOX", "\\Deleted \\Draft old")).await;
    alice.ok("SETACL INBOX bob lrwi").await;
    alice.ok("EXAMINE INBOX").await;
    let flags = async |alice: &mut Imap, number: u32| {
        alice.ok("NOOP").await;
        let reply = alice.ok(&format!("FETCH {number} FLAGS")).await;
        let flags = reply.split("FLAGS (").nth(1).unwrap().split(')').next().unwrap();
        let mut flags: Vec<_> = flags.split_whitespace().filter(|flag| *flag != "\\Recent").collect();
        flags.sort_unstable();
        flags.join(" ")
    };

    let (selected, lines) = bob.command(&format!("SELECT {inbox}")).await.unwrap();
    assert!(selected.starts_with("OK [READ-WRITE]"), "{selected}");
    assert!(lines.contains("[PERMANENTFLAGS (\\Answered \\Flagged \\Draft old \\*)]"), "{lines}");
    bob.ok("FETCH 1 BODY[]").await;
    bob.ok("STORE 1 FLAGS (\\Flagged \\Seen)").await;
    assert_eq!(flags(&mut alice, 1).await, "\\Deleted \\Flagged");
    bob.ok(&append(&inbox, "\\Seen \\Deleted \\Answered")).await;
    assert_eq!(flags(&mut alice, 2).await, "\\Answered");
    for command in ["STORE 1 +FLAGS (\\Seen)", "STORE 1 -FLAGS (\\Deleted)", "EXPUNGE", "MOVE 1 INBOX"] {
        refused(&mut bob, command, "NO [NOPERM]").await;
    }

    alice.ok("SETACL INBOX bob -w").await;
    refused(&mut bob, "STORE 1 -FLAGS (\\Flagged)", "NO [NOPERM]").await;
    bob.ok("CLOSE").await;
    assert_eq!((count(&mut bob, &inbox).await, count(&mut bob, "INBOX").await), (2, 0));
    alice.ok("SETACL INBOX bob +e").await;
    bob.ok(&format!("SELECT {inbox}")).await;
    assert!(bob.ok("EXPUNGE").await.contains("* 1 EXPUNGE"));
}

#[tokio::test(flavor = "multi_thread")]
async fn moves_between_mailboxes_count_against_the_owners_quota_and_lose_nothing() {
    let cluster = start(1).await;
    put(&cluster, vec![team(vec![share("bob", "", "lrswipkxte")])]).await;
    let mut bob = login(&cluster, 0, "bob").await;
    let archive = format!("{TEAM}/Archive");
    bob.ok(&append("INBOX", "\\Flagged")).await;
    bob.ok("SELECT INBOX").await;
    for _ in 0..7 {
        bob.ok("COPY 1:* INBOX").await;
    }

    refused(&mut bob, &format!("COPY 1:* {archive}"), "NO [OVERQUOTA]").await;
    assert_eq!(count(&mut bob, &archive).await, 0);
    refused(&mut bob, &format!("MOVE 1:* {archive}"), "NO [OVERQUOTA]").await;
    let moved = count(&mut bob, &archive).await;
    assert!(moved > 0 && moved + count(&mut bob, "INBOX").await == 128, "{moved}");

    bob.ok(&format!("SELECT {archive}")).await;
    assert!(bob.ok("MOVE 1:* INBOX").await.contains("[COPYUID "));
    assert_eq!((count(&mut bob, &archive).await, count(&mut bob, "INBOX").await), (0, 128));
    bob.ok("SELECT INBOX").await;
    let last = bob.ok("FETCH 128 (FLAGS BODY.PEEK[])").await;
    assert!(
        last.contains("\\Flagged") && !last.contains("\\Deleted") && last.contains("Subject: hello"),
        "{last}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acl_is_inherited_follows_a_rename_and_goes_with_its_folder() {
    let cluster = start(1).await;
    let (mut alice, mut bob) = (login(&cluster, 0, "alice").await, login(&cluster, 0, "bob").await);
    let names = |names: &[&str]| names.iter().map(|name| format!("{ALICE}/{name}")).collect::<Vec<_>>();
    alice.ok("CREATE Work").await;
    alice.ok("SETACL Work bob lrkx").await;
    alice.ok("CREATE Work/a/b").await;
    bob.ok(&format!("CREATE {ALICE}/Work/c")).await;
    alice.ok("RENAME Work Job").await;
    assert_eq!(shared(&mut bob).await, names(&["Job", "Job/a", "Job/a/b", "Job/c"]));
    refused(&mut bob, &format!("CREATE {ALICE}/Top"), "NO [NOPERM]").await;
    refused(&mut bob, &format!("RENAME {ALICE}/Job/c Mine"), "NO [CANNOT]").await;

    bob.ok(&format!("RENAME {ALICE}/Job/c {ALICE}/Job/d")).await;
    bob.ok(&format!("DELETE {ALICE}/Job/d")).await;
    alice.ok("DELETEACL Job/a/b bob").await;
    refused(&mut bob, &format!("RENAME {ALICE}/Job/a {ALICE}/Job/e"), "NO [NOPERM]").await;
    alice.ok("DELETE Job").await;
    alice.ok("CREATE Job").await;
    assert_eq!(shared(&mut bob).await, names(&["Job/a"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn shares_of_the_resource_and_acls_of_users_do_not_override_each_other() {
    let cluster = start(1).await;
    let manager = Share { send_as: true, ..share("alice", "", "lrswipkxtea") };
    put(&cluster, vec![team(vec![manager.clone(), share("bob", "Archive", "lr")])]).await;
    let (mut alice, mut bob) = (login(&cluster, 0, "alice").await, login(&cluster, 0, "bob").await);
    let archive = format!("{TEAM}/Archive");
    let send = async |user: &str| {
        let mut smtp = Smtp::connect(cluster.address(0, Port::Submission)).await.unwrap();
        assert!(smtp.login(user, PASSWORD).await.unwrap().starts_with("235"));
        smtp.send("team@example.org", &["carol@example.org"], &text("team@example.org")).await.unwrap()
    };
    assert!(send("alice@example.org").await.starts_with("250"));
    assert!(send("bob@example.org").await.starts_with("553"));
    alice.ok(&format!("CREATE {archive}/2025")).await;
    assert_eq!(shared(&mut bob).await, [archive.clone(), format!("{archive}/2025")]);

    refused(&mut alice, &format!("DELETEACL {archive} bob"), "NO [CANNOT]").await;
    assert!(words(&mut alice, &format!("LISTRIGHTS {archive} bob")).await.starts_with("bob lr s w"));
    alice.ok(&format!("SETACL {archive} bob lrs")).await;
    alice.ok(&format!("SETACL {TEAM}/Sent bob lr")).await;
    assert_eq!(words(&mut bob, &format!("MYRIGHTS {archive}")).await, "lrs");
    bob.ok(&format!("SELECT {archive}")).await;
    bob.start("IDLE").await.unwrap();
    assert!(bob.line().await.unwrap().starts_with('+'));

    put(&cluster, vec![team(vec![Share { send_as: false, ..manager }])]).await;
    until_bye(&mut bob).await;
    assert_eq!(shared(&mut login(&cluster, 0, "bob").await).await, [format!("{TEAM}/Sent")]);
    assert!(send("alice@example.org").await.starts_with("553"));
}

#[tokio::test(flavor = "multi_thread")]
async fn grants_survive_a_restart_but_do_not_pass_to_a_later_mailbox_with_the_address() {
    let cluster = start(1).await;
    let shares = || team(vec![share("dave", "INBOX", "lr")]);
    let create = || Change::PutMailbox(mailbox("dave@example.org"));
    let delete = |keep_seconds| {
        Change::DeleteMailbox(DeleteMailbox { address: "dave@example.org".to_owned(), keep_seconds })
    };
    let visible = async || shared(&mut login(&cluster, 0, "dave").await).await;
    put(&cluster, vec![shares()]).await;
    put(&cluster, vec![create()]).await;
    login(&cluster, 0, "alice").await.ok("SETACL INBOX dave lr").await;

    cluster.kill(0);
    cluster.spawn(0);
    cluster.wait_ready(0).await;
    put(&cluster, vec![delete(3600), create()]).await;
    assert_eq!(visible().await, [format!("{ALICE}/INBOX"), format!("{TEAM}/INBOX")]);

    put(&cluster, vec![delete(0)]).await;
    put(&cluster, vec![create(), shares()]).await;
    assert!(visible().await.is_empty());
    put(&cluster, vec![team(Vec::new()), shares()]).await;
    assert_eq!(visible().await, [format!("{TEAM}/INBOX")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_takes_200_entries_and_revoked_ones_make_room() {
    let cluster = start(1).await;
    let users = (0..=200).map(|n| Mailbox { address: format!("u{n}@example.org"), ..Mailbox::default() });
    put(&cluster, users.map(Change::PutMailbox).collect()).await;
    let mut alice = login(&cluster, 0, "alice").await;
    for n in 0..200 {
        alice.ok(&format!("SETACL INBOX u{n} lr")).await;
    }
    let refusal = status(&mut alice, "SETACL INBOX u200 lr").await;
    assert!(refusal.starts_with("NO") && refusal.contains("at most 200"), "{refusal}");
    alice.ok("DELETEACL INBOX u0").await;
    alice.ok("SETACL INBOX u200 lr").await;
}
