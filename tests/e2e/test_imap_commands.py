"""MULTIAPPEND, CATENATE, REPLACE, QUOTA, METADATA and NOTIFY on three nodes."""

import json
import re
import smtplib
import time

import pytest

import mail
from dev import Dev, people
from imap_wire import Wire, literal, metric

MAX_SIZE = 3 << 20
# Each test has its own users.
USERS = """multi limits catenate source guest binary largest replace full quota reader meta owner peer watcher
           secret lender borrower""".split()
QUOTAS = {"full": {"messages": 3, "storage": "4Ki"}, "quota": {"messages": 100, "storage": "1Mi"}}


def resources():
    documents = people(USERS).split("\n---\n")
    for at, text in enumerate(documents[2:], 2):
        mailbox = json.loads(text)
        if quota := QUOTAS.get(mailbox["metadata"]["name"]):
            mailbox["spec"]["quota"] = quota
        documents[at] = json.dumps(mailbox)
    cluster = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "dev"},
               "spec": {"nodes": 3, "partitions": 4, "smtp": {"maxMessageSize": "3Mi"}}}
    return {"all.yaml": "\n---\n".join([json.dumps(cluster), *documents])}


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with Dev(tmp_path_factory.mktemp("commands"), resources(), nodes=3) as dev:
        mail.wait_for(lambda: all(metric(dev.node(n), "quorumail_format_level") >= 3 for n in range(3)), within=60)
        yield dev


@pytest.fixture
def login(dev):
    sessions = []

    def session(user, node=0):
        sessions.append(Wire(dev.node(node), user))
        return sessions[-1]

    yield session
    for each in sessions:
        each.close()


def text(subject, size=0):
    return b"Subject: %s\r\n\r\n" % subject.encode() + b"".join(b"%098d\r\n" % line for line in range(size // 100))


def shared(owner, folder):
    return f'"#users/{owner}@example.org/{folder}"'


def test_multiappend_stores_all_messages_in_order(login):
    client = login("multi")
    bodies = [text("a"), text("b", 2_500_000), text("c", 50_000), text("d", 2_200_000), text("e")]
    first = [r'APPEND INBOX (\Seen) "01-Feb-2020 10:00:00 +0000" ', literal(bodies[0])]
    client.send("t ", *first, f" {{{len(bodies[1])}}}\r\n")
    assert client.line().startswith("+")
    client.send(bodies[1], *(b" ($Work) " + literal(body) for body in bodies[2:]), "\r\n")
    assert re.match(r"OK \[APPENDUID \d+ 1:5\]", client.finish()[1])
    other = login("multi", 1)
    assert other.bodies("INBOX") == bodies
    assert other.ok("SEARCH SEEN ON 1-Feb-2020") + other.ok("SEARCH KEYWORD $Work") == ["* SEARCH 1", "* SEARCH 3 4 5"]


def test_a_multiappend_that_fails_stores_nothing_and_the_session_goes_on(login):
    client, one = login("limits"), b" " + literal(text("a"))
    for rest, refusal in [
        (b" {0+}\r\n" + one, "NO"),
        (b" {0}", "NO"),
        (b' "yesterday"' + one + one, "BAD invalid date"),
        (b" " + literal(b"x" * 2 * MAX_SIZE) + one, "NO [TOOBIG]"),
        (b" " + literal(b"a\0b") + one, "BAD NUL"),
        (b" CATENATE (URL /INBOX/;UID=9 TEXT" + one + b")", "NO [BADURL /INBOX/;UID=9]"),
        (one * 1000, "NO [LIMIT]"),
    ]:
        untagged, status = client.run("APPEND INBOX", one, rest)
        assert status.startswith(refusal) and not untagged, (rest[:30], status)
        assert client.ok("NOOP") == []
    assert client.status("APPEND Missing", one, one).startswith("NO [TRYCREATE]")
    interrupted = login("limits", 1)
    interrupted.send("t APPEND INBOX", one, one, " {100}\r\n")
    assert interrupted.line().startswith("+")
    interrupted.close()
    assert client.count("INBOX") == 0
    assert " 1:1000]" in client.status("APPEND INBOX", one * 1000)


def test_catenate_joins_text_and_parts_of_stored_messages(login):
    client, attachment = login("catenate"), text("attached", 1_500_000)
    header = b"Content-Type: multipart/mixed; boundary=b\r\n\r\n"
    original = header + b"--b\r\n\r\nold\r\n--b\r\nX: 1\r\n\r\n" + attachment + b"\r\n--b--\r\n"
    client.ok('CREATE "Entw&APw-rfe 1"')
    validity = re.search(r"APPENDUID (\d+)", client.status('APPEND "Entw&APw-rfe 1" ', literal(original)))[1]
    url = f"/Entw%C3%BCrfe%201;UIDVALIDITY={validity}/;UID=1"
    client.ok(f'APPEND Sent CATENATE (URL "{url}/;SECTION=HEADER" TEXT ', literal(b"--b\r\n\r\nnew\r\n--b\r\n"),
              f' URL "{url}/;section=2.MIME" URL ', literal(f"{url}/;SECTION=2".encode()),
              " TEXT ", literal(b"\r\n--b--\r\n"), f') CATENATE (URL "{url}/;PARTIAL=8.4")')
    assert client.bodies("Sent") == [original.replace(b"old", b"new"), b"Type"]
    client.ok("APPEND Drafts CATENATE (URL ;UID=2)")
    assert client.bodies("Drafts") == [b"Type"]
    for bad in [f"{url}/;SECTION=7", url.replace(validity, "1"), "/Missing/;UID=1", "imap://bob@host/INBOX/;UID=1"]:
        assert client.status(f'APPEND Drafts CATENATE (URL "{bad}")').startswith(f"NO [BADURL {bad}]")
    assert client.status(f'APPEND Drafts CATENATE (URL "{url}" URL "{url}" URL "{url}")').startswith("NO [TOOBIG]")


def test_catenate_and_replace_need_rights_on_a_shared_folder(login):
    owner, guest = login("source"), login("guest", 1)
    owner.append("INBOX", text("theirs"))
    catenate = 'APPEND Drafts CATENATE (URL "/%23users/source@example.org/INBOX/;UID=1")'
    unknown = guest.status(catenate)
    assert unknown.startswith("NO [BADURL")
    owner.ok("SETACL INBOX guest@example.org li")
    assert guest.status(catenate) == unknown
    owner.ok("SETACL INBOX guest@example.org lri")
    guest.ok(catenate)
    guest.ok("SELECT ", shared("source", "INBOX"))
    assert guest.status("REPLACE 1 Drafts ", literal(text("mine"))).startswith("NO [NOPERM]")
    owner.ok("SETACL INBOX guest@example.org lrte")
    assert guest.status("APPEND ", shared("source", "INBOX"), b" {1+}\r\na" * 2).startswith("NO [NOPERM]")
    guest.ok("REPLACE 1 Drafts ", literal(text("mine")))
    assert (guest.bodies("Drafts"), owner.count("INBOX")) == ([text("theirs"), text("mine")], 0)


def test_binary_and_utf8_messages_are_appended(login):
    client, data = login("binary"), bytes(range(256)) * 200
    header = b"Content-Type: image/png\r\nContent-Transfer-Encoding: binary\r\n\r\n"
    client.ok("APPEND INBOX ", literal(header + data, b"~"))
    assert client.bodies("INBOX", "BINARY.PEEK[1]") == [data]
    assert b"\0" not in client.bodies("INBOX")[0]
    assert client.status("APPEND INBOX ", literal(b"Subject: \0\r\n\r\n", b"~")).startswith("NO [UNKNOWN-CTE]")
    client = login("binary")
    client.ok("ENABLE UTF8=ACCEPT")
    client.ok('CREATE "Grüße"')
    client.ok(r'APPEND "Grüße" (\Seen) UTF8 (', literal(text("ü"), b"~"), ")")
    client.ok("APPEND ", literal("Grüße".encode()), " CATENATE (UTF8 (", literal(text("ß"), b"~"), "))")
    assert client.bodies('"Grüße"') == [text("ü"), text("ß")]


def test_a_delivered_message_of_the_maximum_size_can_be_appended(dev, login):
    start = b"From: a@outside.example\r\n" + text("largest", MAX_SIZE - 300)
    with smtplib.SMTP(*mail.split(dev.node(0)["smtp"]), timeout=60, local_hostname="client.test.example") as smtp:
        smtp.sendmail("a@outside.example", "largest@example.org", start.ljust(MAX_SIZE - 2, b"x") + b"\r\n")
    client = login("largest")
    [delivered] = mail.wait_for(lambda: client.bodies("INBOX"), within=60)
    limit = int(re.search(r"APPENDLIMIT=(\d+)", client.ok("CAPABILITY")[0])[1])
    assert MAX_SIZE < len(delivered) <= limit
    client.append("Archive", delivered)
    assert client.status(f"APPEND Archive {{{limit + 1}}}").startswith("NO [TOOBIG]")


def test_replace_swaps_a_message_or_leaves_it(login):
    client, other = login("replace"), login("replace", 1)
    assert client.status("REPLACE 1 Drafts {5}").startswith("BAD")
    client.append("Drafts", text("first"))
    client.append("Drafts", text("bystander"), r"\Deleted")
    client.ok("EXAMINE Drafts")
    assert client.status("REPLACE 1 Drafts {5}").startswith("NO")
    client.ok("SELECT Drafts")
    assert client.status("REPLACE 1 Missing ", literal(text("lost"))).startswith("NO [TRYCREATE]")
    assert client.status("REPLACE 3 Drafts ", literal(text("lost"))).startswith("BAD")
    untagged = client.ok(r"REPLACE 1 Drafts (\Draft) ", literal(text("second")))
    untagged = [line for line in untagged if "RECENT" not in line]
    assert re.match(r"\* OK \[APPENDUID \d+ 3\]", untagged[0]) and untagged[1:] == ["* 3 EXISTS", "* 1 EXPUNGE"]
    assert other.bodies("Drafts") == [text("bystander"), text("second")]
    other.ok("UID REPLACE 3 Sent CATENATE (URL ;UID=3 TEXT ", literal(b"more\r\n"), ")")
    assert client.status("REPLACE 2 Drafts ", literal(text("late"))).startswith("NO")
    assert (client.bodies("Drafts"), client.bodies("Sent")) == ([text("bystander")], [text("second") + b"more\r\n"])


def test_quota_counts_a_whole_multiappend_and_the_difference_of_a_replace(login):
    client, one = login("full"), b" " + literal(text("a", 1000))
    assert client.status("APPEND INBOX", one * 4).startswith("NO [OVERQUOTA]")
    assert client.count("INBOX") == 0
    client.ok("APPEND INBOX", one * 3)
    client.ok("SELECT INBOX")
    client.ok("REPLACE 1 INBOX ", literal(text("b", 2000)))
    assert client.status("REPLACE 1 INBOX ", literal(text("c", 2000))).startswith("NO [OVERQUOTA]")
    assert client.bodies("INBOX") == [text("a", 1000), text("a", 1000), text("b", 2000)]


def test_quota_shows_the_usage_of_the_folders_owner(dev, login):
    client, reader = login("quota"), login("reader", 1)
    client.append("INBOX", text("a", 3000), r"\Deleted")
    client.append("Sent", text("b", 100))
    usage = "(STORAGE 4 1024 MESSAGE 2 100)"
    assert client.ok("GETQUOTAROOT inbox") == ['* QUOTAROOT INBOX ""', f'* QUOTA "" {usage}']
    with mail.login(dev.node(2)["imaps"], "quota@example.org", "a password") as imap:
        assert imap.getquota('""') == ("OK", [f'"" {usage}'.encode()])
    assert client.status('SETQUOTA "" (STORAGE 9999)').startswith("NO [NOPERM]")
    assert client.ok("STATUS INBOX (DELETED DELETED-STORAGE)") == ["* STATUS INBOX (DELETED 1 DELETED-STORAGE 3014)"]
    assert reader.ok("GETQUOTAROOT INBOX") == ["* QUOTAROOT INBOX"]
    root, folder = '"#users/quota@example.org"', shared("quota", "Sent")
    client.ok("SETACL Sent reader@example.org l")
    assert reader.status(f"GETQUOTA {root}") == reader.status('GETQUOTA "#users/nobody@example.org"')
    assert reader.status(f"GETQUOTAROOT {folder}").startswith("NO")
    client.ok("SETACL Sent reader@example.org lr")
    assert reader.ok(f"GETQUOTAROOT {folder}") == [f"* QUOTAROOT {folder} {root}", f"* QUOTA {root} {usage}"]
    assert reader.ok(f"GETQUOTA {root}") == [f"* QUOTA {root} {usage}"]


def test_metadata_is_stored_within_limits_and_follows_its_folder(login):
    client, other = login("meta"), login("meta", 1)
    client.ok('SETMETADATA "" (/private/a "server" /shared/comment ', literal(b"\0\1", b"~"), ")")
    assert other.ok('GETMETADATA "" (/private/a /private/b /shared/comment)') == [
        '* METADATA "" (/private/a "server" /private/b NIL /shared/comment ~{2}\r\n\0\1)']
    client.ok("CREATE Work")
    client.ok('SETMETADATA Work (/Private/A "1" /private/a/b "22" /private/a/b/c "333" /private/ab "4" /shared/a "5")')
    client.ok("RENAME Work Job")
    assert other.ok("GETMETADATA (DEPTH 1) Job /private/a") == ['* METADATA Job (/private/a "1" /private/a/b "22")']
    assert other.run("GETMETADATA Job (MAXSIZE 1 DEPTH infinity) (/private)") == (
        ['* METADATA Job (/private/a "1" /private/ab "4")'], "OK [METADATA LONGENTRIES 3] done")
    assert other.ok("GETMETADATA Sent /private/specialuse") == [r'* METADATA Sent (/private/specialuse "\\Sent")']
    for name in ["/private", "/other/a", "/private/a/", "/private//a", '"/private/*"', "/private/" + "a" * 200]:
        assert client.status(f'SETMETADATA Job ({name} "x")').startswith("BAD"), name
    assert client.status('SETMETADATA Missing (/private/a "x")').startswith("NO [NONEXISTENT]")
    assert client.status("SETMETADATA Job (/private/a {32769}").startswith("NO [METADATA MAXSIZE 32768]")
    large = literal(b"x" * 32768)
    for number in range(31):
        client.ok(f"SETMETADATA Job (/private/{number} ", large, ")")
    assert client.status("SETMETADATA Job (/shared/a NIL /private/z ", large, ")").startswith("NO [METADATA TOOMANY]")
    assert other.ok("GETMETADATA Job /shared/a") == ['* METADATA Job (/shared/a "5")']
    client.ok("DELETE Job")
    client.ok("CREATE Job")
    assert other.ok("GETMETADATA (DEPTH infinity) Job (/private /shared)") == []
    client.ok("SETMETADATA Job (/private/z ", large, ")")


def test_private_metadata_on_a_shared_folder_stays_private(login):
    owner, peer, folder = login("owner"), login("peer", 1), shared("owner", "INBOX")
    everything = "GETMETADATA (DEPTH infinity) {} (/private /shared)".format
    owner.ok('SETMETADATA INBOX (/private/comment "owner" /shared/comment "all")')
    assert peer.status(everything(folder)).startswith("NO [NONEXISTENT]")
    owner.ok("SETACL INBOX peer@example.org lr")
    assert peer.ok(everything(folder)) == [f'* METADATA {folder} (/shared/comment "all")']
    peer.ok(f'SETMETADATA {folder} (/private/comment "peer")')
    assert peer.status(f"SETMETADATA {folder} (/shared/comment NIL)").startswith("NO [NOPERM]")
    owner.ok("SETACL INBOX peer@example.org lrw")
    peer.ok(f'SETMETADATA {folder} (/shared/comment "both" /private/a ', literal(b"x" * 32768), ")")
    assert "TOOMANY" in peer.status(f"SETMETADATA {folder} (/private/b ", literal(b"x" * 32768), ")")
    assert owner.ok(everything("INBOX")) == ['* METADATA INBOX (/private/comment "owner" /shared/comment "both")']
    assert peer.ok(f"GETMETADATA {folder} /private/comment") == [f'* METADATA {folder} (/private/comment "peer")']


def test_notify_reports_messages_folders_and_metadata_between_commands_and_in_idle(login):
    client, actor = login("watcher"), login("watcher", 1)
    for bad in ["(selected (MessageNew))", "(personal (FlagChange))", "(selected (MailboxName))", "(all NONE)"]:
        assert client.status(f"NOTIFY SET {bad}").startswith("BAD"), bad
    assert client.status("NOTIFY SET (personal (Weather))").startswith("NO [BADEVENT (MessageNew")
    client.ok("SELECT INBOX")
    messages = "MessageNew MessageExpunge FlagChange"
    initial = client.ok(
        "NOTIFY SET STATUS "
        "(selected-delayed (MessageNew (BODY.PEEK[HEADER.FIELDS (Subject)]) MessageExpunge FlagChange)) "
        f"(mailboxes (INBOX Sent) ({messages})) (subtree Work ({messages})) "
        "(personal (MailboxName SubscriptionChange MailboxMetadataChange ServerMetadataChange))")
    assert len(initial) == 1 and initial[0].startswith("* STATUS Sent (MESSAGES 0 UIDNEXT 1 UIDVALIDITY")
    actor.append("INBOX", text("hello"))
    assert "* 1 EXISTS" in (lines := client.until("FETCH")) and "UID 1" in lines[-1] and "Subject: hello" in lines[-1]
    actor.ok("SELECT INBOX")
    actor.ok(r"STORE 1 +FLAGS (\Deleted)")
    client.until(r"^\* 1 FETCH .*\\Deleted")
    actor.ok("EXPUNGE")
    actor.append("Trash")
    actor.append("Sent")
    assert re.match(r"\* STATUS Sent \(MESSAGES 1 UIDNEXT 2 .*UNSEEN 1", client.line())
    actor.ok('SETMETADATA "" (/private/a "x")')
    assert client.line() == '* METADATA "" /private/a'
    client.idle()
    client.until(r"^\* 1 EXPUNGE")
    for command, response in [
        ("CREATE Work", r'LIST \(.*HasNoChildren\) "/" Work$'),
        ("CREATE Work/Sub", r'LIST \(.*HasChildren\) "/" Work$'),
        ("APPEND Work/Sub {1+}\r\nx", r"STATUS Work/Sub \(MESSAGES 1 "),
        ("UNSUBSCRIBE Junk", r'LIST \(\\Junk \\HasNoChildren\) "/" Junk$'),
        ('SETMETADATA Work (/shared/comment "x")', "METADATA Work /shared/comment$"),
        ("RENAME Work Job", r'"/" Job \("OLDNAME" \(Work\)\)$'),
        ("DELETE Job/Sub", r'LIST \(\\NonExistent\) "/" Job/Sub$'),
    ]:
        actor.ok(command)
        client.until(response)
    client.send("DONE\r\n")
    client.finish()
    client.ok("NOTIFY NONE")
    actor.append("Sent")
    assert client.ok("NOOP") == []


def test_notify_reports_only_folders_that_the_user_has_rights_on(login):
    owner, client, folder = login("secret"), login("reader", 2), re.escape(shared("secret", "Sent"))
    owner.ok("SETACL Drafts reader@example.org l")
    named = '(subtree "#users/secret@example.org" (MessageNew MessageExpunge MailboxName))'
    named += f' (mailboxes {shared("secret", "INBOX")} (MessageNew MessageExpunge))'
    lines = client.ok(f"NOTIFY SET STATUS {named}")
    assert lines == [rf'* LIST (\NoAccess) "/" {shared("secret", "Drafts")}']
    owner.ok("CREATE Hidden")
    for name in ["INBOX", "Drafts", "Hidden"]:
        owner.append(name)
    owner.ok("SETACL Sent reader@example.org lr")
    assert re.match(rf'\* LIST \(\\HasNoChildren\) "/" {folder}$', client.line())
    owner.append("Sent")
    assert re.match(rf"\* STATUS {folder} \(MESSAGES 1 ", client.line())
    owner.ok("DELETEACL Sent reader@example.org")
    assert re.match(rf'\* LIST \(\\NonExistent\) "/" {folder}$', client.line())
    owner.append("Sent")
    owner.ok("DELETEACL Drafts reader@example.org")
    assert client.line() == rf'* LIST (\NonExistent) "/" {shared("secret", "Drafts")}'


def test_notify_reports_a_folder_as_gone_if_it_is_revoked_while_the_folders_are_read(login):
    owner, client, folder = login("lender"), login("borrower", 2), shared("lender", "Sent")
    client.ok('NOTIFY SET (subtree "#users/lender@example.org" (MailboxName))')
    # A session pauses for 50 ms between two reads.
    for milliseconds in range(60):
        owner.ok("SETACL Sent borrower@example.org lr")
        assert client.line() == rf'* LIST (\HasNoChildren) "/" {folder}'
        # This change starts another read, at a varying time relative to the revocation.
        owner.append("Sent")
        time.sleep(milliseconds / 1000)
        owner.ok("DELETEACL Sent borrower@example.org")
        assert client.line() == rf'* LIST (\NonExistent) "/" {folder}'
