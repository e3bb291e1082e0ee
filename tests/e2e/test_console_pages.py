"""The console's pages for running the mail service, with the cluster's desk and a tenant's desk."""

import re
import smtplib
import socket
import time

import pytest

import mail
from console import ADMIN, AGENT, ALICE, BOB, DESK, PASSWORD, VIEWER, Console, eventually, mailbox, manifest, passwords

CHAIR, DORA = "chair@club.example", "dora@club.example"
NEWS, BOARD = "news@example.org", "board@club.example"
CAROL, ERIN, FULL = "carol@example.org", "erin@example.org", "full@example.org"
STRANGER, PEST = "stranger@elsewhere.example", "pest@elsewhere.example"
SCRIPT = "<script>alert(1)</script>"
# More than one page of mailboxes.
MEMBERS = [f"member{number:02}@example.org" for number in range(55)]
# Of PASSWORD; it saves hashing one for each of them.
HASH = "$6$pages$V6wQzYoTCe6xeKkS9StwQZr4aHA3p0DrcgoReuOWBcr2kuml1BMKlPbsvemSTUVs8x4MOBKY.upfxBrBQYBwe1"


def resources(relay_port):
    cluster = {
        "nodes": 3,
        "partitions": 2,
        "hostname": "mail.example.org",
        "smtp": {"relay": {"host": "127.0.0.1", "port": relay_port}},
        "filters": {"blockedAttachments": {"extensions": ["bin"], "action": "Quarantine"}},
        "allowedNamespaces": ["club"],
        "allowedDomains": [{"namespace": "club", "domains": ["club.example"]}],
    }
    home = {"clusterRef": {"name": "mail", "namespace": "default"}}
    wary = {"filters": {"deny": [PEST]}}

    def moderated(address, moderator, *members):
        members = [{"address": moderator, "role": "Moderator"}] + [{"address": each} for each in members]
        return {"address": address, "posting": "Moderated", "members": members}

    club_desk = {"address": "help@club.example", "staff": [{"address": CHAIR, "role": "Admin"}]}
    return [
        manifest("MailCluster", "mail", cluster),
        mailbox(ALICE, displayName=f"Alice {SCRIPT}", aliases=["sales@example.org"], quota={"storage": "1Mi"}, **wary),
        mailbox(CAROL),
        mailbox(ERIN),
        mailbox(FULL, quota={"storage": "100Ki"}),
        mailbox("away@example.org", forwarding={"to": ["private@elsewhere.example"]}),
        *[mailbox(address, passwordSecretRef={"name": "hashed", "key": "hash"}) for address in MEMBERS],
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "hashed"}, "stringData": {"hash": HASH}},
        manifest("MailingList", "news", moderated(NEWS, ADMIN, ALICE, BOB)),
        passwords("club"),
        manifest("MailDomain", "club", {"domain": "club.example", "dkim": {"algorithms": ["Ed25519"]}} | home, "club"),
        *[mailbox(address, "club", **home) for address in ("help@club.example", CHAIR)],
        mailbox(DORA, "club", **home, **wary),
        mailbox("leaving@club.example", "club", **home),
        manifest("MailingList", "board", moderated(BOARD, CHAIR, DORA) | home, "club"),
        manifest("SupportDesk", "club", club_desk | home, "club"),
    ]


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    # The relay's port is bound and not listening, so outgoing mail stays in the queue.
    with socket.socket() as relay:
        relay.bind(("127.0.0.1", 0))
        manifests = resources(relay.getsockname()[1])
        with Console(tmp_path_factory.mktemp("pages"), nodes=3, resources=manifests, restart=False) as console:
            console.viewer, console.agent, console.admin, console.tenant = map(
                console.login, [VIEWER, AGENT, ADMIN, CHAIR]
            )
            yield console


def receive(console, recipients, subject, author=STRANGER, **options):
    message = mail.message(author, recipients[0], subject, size=100, **options)
    mail.send(console.dev.node(0)["smtp"], message, sender=STRANGER, recipients=recipients)
    return message


def submit(console, sender, recipient, subject="hello"):
    message = mail.message(sender, recipient, subject, size=100)
    mail.submit(console.dev.node(0)["submission"], sender, PASSWORD, message)
    return message


def imap(console, address):
    return mail.login(console.dev.node(0)["imaps"], address, PASSWORD)


def copies(console, address, message):
    with imap(console, address) as client:
        return mail.tokens(client)[message["X-Token"]]


def expunge_inbox(console, address):
    with imap(console, address) as client:
        client.select("INBOX")
        client.store("1:*", "+FLAGS", r"(\Deleted)")
        client.expunge()


def can_log_in(console, address):
    return mail.opens(console.dev.node(0)["imaps"], address, PASSWORD)


def ids(response):
    return re.findall(r'name="id" value="([^"]*)"', response.text)


def confirm(session, path, fields=None):
    """Posts a form, and then the form of the page that asks whether it is meant."""
    asked = session.post(path, fields or {})
    assert asked.status == 200 and asked.field("confirmed") == "yes", asked.visible
    form = asked.text[asked.text.index("<main") :]
    return session.post(path, re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)"', form))


def is_audited(console, action, actor, target):
    return any(entry["actor"] == actor and entry["target"] == target for entry in console.audit(action))


def queued(console, recipient):
    """The entry for this recipient as the CLI reports it, or None."""
    entries = console.json("queue", "list")
    return next((entry for entry in entries if entry["recipients"][0]["address"] == recipient), None)


def enqueue(console, sender, recipient):
    submit(console, sender, recipient)
    return eventually(lambda: (entry := queued(console, recipient))["recipients"][0]["attempts"] and entry)["id"]


def quarantined(console, address, subject):
    """The id of a message in the quarantine, or None."""
    messages = console.json("quarantine", "list", "--mailbox", address)
    return next((message["id"] for message in messages if message["subject"] == subject), None)


def quarantine(console, address, subject):
    """Mail from a denied author is quarantined when another recipient accepts it."""
    message = receive(console, [address, BOB], subject, author=PEST)
    return message, eventually(lambda: quarantined(console, address, subject))


def hold_post(console, address, subject):
    message = submit(console, DORA if address == BOARD else BOB, address, subject)
    posts = eventually(lambda: [post for post in console.json("list", "held", address) if subject in post["subject"]])
    return message, posts[0]["id"]


def test_mailboxes_are_paged_and_found_by_alias_and_name_with_their_usage(console):
    first, second = (console.viewer.get(f"/mailboxes/?q=member&page={page}").visible for page in (1, 2))
    assert [address in first for address in MEMBERS] == [True] * 50 + [False] * 5
    assert [address in second for address in MEMBERS] == [False] * 50 + [True] * 5
    for search in ("SALES", "alice+%3Cscript"):
        found = console.viewer.get(f"/mailboxes/?q={search}")
        assert ALICE in found.visible and BOB not in found.visible
        assert SCRIPT in found.visible and SCRIPT not in found.text
    receive(console, [CAROL], "one")
    eventually(lambda: "Messages 1 " in console.viewer.get(f"/mailboxes/{CAROL}").visible)
    eventually(lambda: "of 1.0 MiB" in console.viewer.get("/mailboxes/sales@example.org").visible)
    assert console.viewer.get("/mailboxes/nobody@example.org").status == 404


def test_tables_sort_across_their_pages_and_a_nearly_full_mailbox_is_found(console):
    def listed(query):
        return re.findall(r'href="/mailboxes/\w+%40[^"]*">([^<]*)', console.viewer.get(f"/mailboxes/?{query}").text)

    assert listed("q=member&sort=-mailbox") == MEMBERS[::-1][:50]
    assert listed("state=full") == []
    for address, size in [(MEMBERS[54], 9000), (MEMBERS[52], 4000), (FULL, 95_000)]:
        message = mail.message(STRANGER, address, "large", size=size)
        mail.send(console.dev.node(0)["smtp"], message, sender=STRANGER, recipients=[address])
    eventually(lambda: listed("q=member&sort=-storage")[:3] == [MEMBERS[54], MEMBERS[52], MEMBERS[0]])
    assert listed("q=member&sort=storage&page=2")[-2:] == [MEMBERS[52], MEMBERS[54]]
    eventually(lambda: listed("state=full") == [FULL])
    page = console.viewer.get("/mailboxes/?state=full&sort=-storage")
    assert '<meter class="warn"' in page.text and page.field("sort") == "-storage"
    assert "example.org" not in console.tenant.get("/mailboxes/?sort=-storage").visible
    for order, first in [("-members", NEWS), ("members", BOARD)]:
        assert re.search(r'href="/lists/[^"?]+">([^<]+)', console.viewer.get(f"/lists/?sort={order}").text)[1] == first
    for order, first in [("-mailboxes", "example.org"), ("mailboxes", "club.example")]:
        assert re.search(r'href="/domains/([^"?]+)', console.viewer.get(f"/domains/?sort={order}").text)[1] == first


def test_a_domain_shows_the_records_that_the_cli_prints(console):
    assert "club.example" in console.viewer.get("/domains/").visible
    page, lines = console.viewer.get("/domains/example.org").visible, console.run("domain", "dns", "--zone").stdout
    lines = [line for line in lines.splitlines() if line.split()[0].endswith("example.org.")]
    assert len(lines) >= 4 and all(" ".join(line.split()) in page for line in lines)


def test_an_admin_suspends_resumes_deletes_and_restores_a_mailbox(console):
    admin, path = console.admin, f"/mailboxes/{ERIN}"
    message = receive(console, [ERIN], "keep me")
    confirm(admin, f"{path}/suspend")
    eventually(lambda: not can_log_in(console, ERIN))
    eventually(lambda: ERIN in admin.get("/mailboxes/?state=suspended").visible)
    admin.post(f"{path}/resume")
    eventually(lambda: can_log_in(console, ERIN))

    assert admin.post(f"{path}/delete", {"confirmed": "yes"}).status == 422
    assert console.audit("mailbox.delete") == []
    assert "being deleted" in admin.post(f"{path}/delete", {"confirmed": ERIN}).visible
    eventually(lambda: ERIN in admin.get("/restore/").visible and admin.get(path).status == 404)
    assert ERIN not in console.tenant.get("/restore/").visible
    assert console.tenant.post("/restore/mailbox", {"address": ERIN, "confirmed": "yes"}).status == 404

    assert "being restored" in confirm(admin, "/restore/mailbox", {"address": ERIN}).visible
    eventually(lambda: "Messages 1 " in admin.get(path).visible)
    assert message["Message-ID"] in admin.get(f"/trace/?to={ERIN}").visible
    for action in ("mailbox.suspend", "mailbox.resume", "mailbox.delete", "restore.mailbox"):
        assert is_audited(console, action, ADMIN, ERIN), action


def test_an_admin_cannot_lock_out_the_desk_or_themselves(console):
    for address in (ADMIN, DESK, "help@club.example"):
        for action in ("suspend", "delete"):
            assert console.admin.post(f"/mailboxes/{address}/{action}", {"confirmed": address}).status == 400


def test_queued_mail_is_held_released_returned_and_deleted(console):
    agent, far = console.agent, "far@elsewhere.example"
    entry, other = enqueue(console, BOB, far), enqueue(console, BOB, "other@elsewhere.example")
    assert ids(agent.get("/queues/?class=remote&q=far@")) == [entry]
    # To the admin API, a class without ids means every entry.
    assert agent.post("/queues/", {"action": "delete", "class": "remote", "confirmed": "yes"}).status == 400
    assert agent.post("/queues/", {"action": "retry", "id": "nonsense"}).status == 400
    assert "1 message held" in agent.post("/queues/", {"action": "hold", "id": entry}).visible
    assert ids(agent.get("/queues/?class=held")) == [entry]
    assert "1 message released" in agent.post("/queues/sender", {"action": "release", "sender": BOB}).visible
    assert queued(console, far)["recipients"][0]["class"] == "remote"
    assert "scheduled for another attempt" in agent.post("/queues/retry").visible

    assert far in agent.post("/queues/", {"action": "delete", "id": entry}).visible and queued(console, far)
    assert "1 message deleted" in confirm(agent, "/queues/", {"action": "delete", "id": entry}).visible
    assert not queued(console, far) and is_audited(console, "queue.delete", AGENT, entry)
    assert "1 message returned" in confirm(agent, "/queues/", {"action": "bounce", "id": other}).visible
    eventually(lambda: f"stored in INBOX of {BOB}" in agent.get(f"/trace/?id={other}").visible)


def test_the_trace_shows_what_became_of_a_message(console):
    message = receive(console, [CAROL], "traced")
    path = f"/trace/?id={message['Message-ID'].replace('<', '%3C').replace('>', '%3E')}"
    eventually(lambda: f"stored in INBOX of {CAROL}" in console.viewer.get(path).visible)
    assert f"Delivered {STRANGER} to {CAROL}" in console.viewer.get(path).visible
    with pytest.raises(smtplib.SMTPRecipientsRefused, match="550"):
        receive(console, ["typo@example.org"], "lost")
    eventually(lambda: "Refused" in console.viewer.get("/trace/?to=typo@example.org&hours=1").visible)
    refused = console.viewer.get("/trace/?id=nonsense&from=kept@example.org")
    assert (refused.status, refused.field("from")) == (422, "kept@example.org")


def test_quarantined_mail_is_read_as_text_released_and_deleted(console):
    agent = console.agent
    message, held = quarantine(console, ALICE, SCRIPT)
    assert held in ids(agent.get(f"/quarantine/?mailbox={ALICE}"))
    assert console.viewer.post("/quarantine/read", {"read": held}).status == 403
    read = agent.post("/quarantine/read", {"read": held})
    assert "All replicas hold the same line" in read.visible and SCRIPT in read.visible and SCRIPT not in read.text
    assert "1 message released" in agent.post("/quarantine/", {"action": "release", "id": held}).visible
    assert copies(console, ALICE, message) == 1

    _, unwanted = quarantine(console, ALICE, "unwanted")
    confirm(agent, "/quarantine/", {"action": "delete", "id": unwanted})
    assert not quarantined(console, ALICE, "unwanted")
    assert all(is_audited(console, f"quarantine.{action}", AGENT, ALICE) for action in ("read", "release", "delete"))


def test_only_an_admin_releases_a_blocked_attachment(console):
    message = receive(console, [ALICE], "invoice", attachment=b"MZ")
    fields = {"action": "release", "id": eventually(lambda: quarantined(console, ALICE, "invoice"))}
    assert "Attachments: data.bin" in console.agent.post("/quarantine/read", {"read": fields["id"]}).visible
    assert console.agent.post("/quarantine/", fields | {"confirmed": "yes"}).status == 403
    confirm(console.admin, "/quarantine/", fields)
    assert copies(console, ALICE, message) == 1


def test_held_posts_are_approved_and_rejected_and_members_removed(console):
    agent, path = console.agent, f"/held/{NEWS}"
    (good, good_id), (bad, bad_id) = hold_post(console, NEWS, "good"), hold_post(console, NEWS, SCRIPT)
    listed = agent.get("/held/")
    assert {good_id, bad_id} <= set(ids(listed)) and SCRIPT not in listed.text
    assert "All replicas hold" in agent.post(path, {"id": good_id, "action": "read"}).visible
    assert "rejected" in confirm(agent, path, {"id": bad_id, "action": "reject"}).visible
    assert "approved" in agent.post(path, {"id": good_id, "action": "approve"}).visible
    eventually(lambda: copies(console, ALICE, good) == 1)
    assert copies(console, ALICE, bad) == 0 and is_audited(console, "held.reject", AGENT, NEWS)
    assert agent.post(path, {"id": bad_id, "action": "approve"}).status == 404

    members = f"/lists/{NEWS}/members"
    assert f"{ALICE} Member Unsubscribed" in confirm(agent, members, {"id": ALICE, "action": "remove"}).visible
    assert "1 member reinstated" in agent.post(members, {"id": ALICE, "action": "reinstate"}).visible
    eventually(lambda: f"{NEWS} List Active After moderation 3 0" in agent.get("/lists/").visible)


def test_deleted_messages_come_back_by_selection_and_by_period(console):
    agent, path = console.agent, f"/restore/messages?address={CAROL}"
    older, newer = receive(console, [CAROL], "older"), receive(console, [CAROL], "newer")
    expunge_inbox(console, CAROL)
    assert "newer" not in console.viewer.get(path).visible
    agent.post("/restore/messages", {"address": CAROL, "id": ids(agent.get(path))[0]})
    assert (copies(console, CAROL, older), copies(console, CAROL, newer)) == (0, 1)
    agent.post("/restore/messages", {"address": CAROL, "hours": "1"})
    assert (copies(console, CAROL, older), copies(console, CAROL, newer)) == (1, 1)
    assert is_audited(console, "restore.messages", AGENT, CAROL)


def test_every_list_of_subjects_is_audited(console):
    def views():
        return [(one["actor"].split(":")[0], one["target"], one["detail"]) for one in console.audit("subjects.view")]

    receive(console, [CAROL], "deleted secret")
    expunge_inbox(console, CAROL)
    (_, held), (_, post) = quarantine(console, ALICE, "held secret"), hold_post(console, NEWS, "posted secret")
    deleted, before = f"/restore/messages?address={CAROL}", views()
    assert "secret" not in console.viewer.get(deleted).visible and views() == before
    assert "deleted secret" in console.agent.get(deleted).visible
    assert "held secret" in console.viewer.get(f"/quarantine/?mailbox={ALICE}").visible
    assert "posted secret" in console.viewer.get(f"/held/?list={NEWS}").visible
    assert "deleted secret" in console.run("mailbox", "deleted", CAROL).stdout
    assert views()[::-1][len(before) :] == [
        (AGENT, CAROL, "deleted mail"),
        (VIEWER, ALICE, "quarantine"),
        (VIEWER, NEWS, "held posts"),
        ("cli", CAROL, f"mailbox deleted {CAROL}"),
    ]
    confirm(console.agent, "/quarantine/", {"action": "delete", "id": held})
    confirm(console.agent, f"/held/{NEWS}", {"id": post, "action": "reject"})


def test_without_a_backup_policy_the_pages_say_what_to_run(console):
    assert "backup now" in console.viewer.get("/backups/").visible
    assert f"--mailbox {CAROL}" in console.admin.get(f"/restore/backup?address={CAROL}").visible
    assert "--mailbox ADDRESS" in console.admin.get("/restore/backup?address=a%3Breboot").visible


def test_a_tenant_sees_and_changes_only_its_own(console):
    tenant = console.tenant
    entry, own_entry = enqueue(console, BOB, "secret@elsewhere.example"), enqueue(console, DORA, "pal@far.example")
    (_, held), (_, own_held) = quarantine(console, ALICE, "private"), quarantine(console, DORA, "for the club")
    (_, post), (_, own_post) = hold_post(console, NEWS, "private"), hold_post(console, BOARD, "minutes")

    for path in ["/", "/mailboxes/", "/domains/", "/lists/", "/held/", "/queues/", "/quarantine/", "/restore/"]:
        page = tenant.get(path)
        assert page.status == 200 and "example.org" not in page.visible, path
    assert "no spam filter" in console.viewer.get("/").visible and "Advice" not in tenant.get("/").visible
    assert "Node 0" not in tenant.get("/").visible and DORA in tenant.get("/mailboxes/").visible
    listed = [ids(tenant.get(path)) for path in ("/queues/", "/quarantine/", "/held/")]
    assert listed == [[own_entry], [own_held], [own_post]]
    for path, status in [
        (f"/mailboxes/{ALICE}", 404),
        ("/mailboxes/sales@example.org", 404),
        ("/domains/example.org", 404),
        (f"/lists/{NEWS}", 404),
        (f"/quarantine/?mailbox={ALICE}", 422),
        (f"/restore/messages?address={CAROL}", 422),
        (f"/trace/?to={ALICE}", 422),
        ("/backups/", 403),
        ("/restore/backup", 403),
    ]:
        assert tenant.get(path).status == status, path
    assert "No message found" in tenant.get(f"/trace/?id={entry}").visible
    assert ids(tenant.get(f"/held/?list={NEWS}")) == []

    for path, fields, status in [
        (f"/mailboxes/{ALICE}/suspend", {}, 404),
        (f"/mailboxes/{ALICE}/resume", {}, 404),
        (f"/mailboxes/{ALICE}/secure", {}, 404),
        (f"/mailboxes/{ALICE}/delete", {}, 404),
        (f"/lists/{NEWS}/members", {"action": "remove", "id": ALICE}, 404),
        (f"/held/{NEWS}", {"action": "read", "id": post}, 404),
        (f"/held/{BOARD}", {"action": "approve", "id": post}, 404),
        ("/queues/", {"action": "delete", "id": entry}, 404),
        ("/queues/", {"action": "release", "id": own_entry}, 403),
        ("/queues/retry", {}, 403),
        ("/queues/sender", {"action": "delete", "sender": BOB}, 403),
        ("/quarantine/read", {"read": held}, 404),
        ("/quarantine/", {"action": "release", "id": held}, 404),
        ("/restore/messages", {"address": CAROL, "hours": "all"}, 404),
    ]:
        assert tenant.post(path, fields | {"confirmed": ALICE}).status == status, (path, fields)

    # Of a mixed selection, only its own part is affected.
    for path, both in [("/queues/", [entry, own_entry]), ("/quarantine/", [held, own_held])]:
        assert "1 message deleted" in confirm(tenant, path, {"action": "delete", "id": both}).visible
    assert queued(console, "secret@elsewhere.example") and not queued(console, "pal@far.example")
    assert quarantined(console, ALICE, "private") and not quarantined(console, DORA, "for the club")

    leaving = "leaving@club.example"
    tenant.post(f"/mailboxes/{leaving}/delete", {"confirmed": leaving})
    eventually(lambda: leaving in tenant.get("/restore/").visible and tenant.get(f"/mailboxes/{leaving}").status == 404)
    confirm(tenant, "/restore/mailbox", {"address": leaving})
    eventually(lambda: "Messages 0 " in tenant.get(f"/mailboxes/{leaving}").visible)


def test_a_tenant_traces_neither_other_recipients_nor_their_forwarding(console):
    receive(console, [DORA, CAROL], "shared")
    submit(console, DORA, "away@example.org")
    eventually(lambda: "private@elsewhere" in console.admin.get(f"/trace/?from={DORA}").visible)
    assert CAROL in console.admin.get("/trace/?to=club.example").visible
    received, sent = (console.tenant.get(f"/trace/?{side}=club.example").visible for side in ("to", "from"))
    assert DORA in received and CAROL not in received
    assert "away@example.org" in sent and "private@elsewhere" not in sent
    assert "No message found" in console.tenant.get(f"/trace/?from={DORA}&to=private@elsewhere.example").visible


@pytest.mark.long
def test_the_pages_are_accessible_at_both_widths(console):
    enqueue(console, CAROL, "friend@elsewhere.example")
    quarantine(console, ALICE, "You have won")
    hold_post(console, NEWS, "Summer party")
    receive(console, [BOB], "deleted by mistake")
    expunge_inbox(console, BOB)
    with console.browser(ADMIN) as browser:
        for path, *clicks in [
            ["/"],
            ["/mailboxes/?q=al"],
            [f"/mailboxes/{ALICE}"],
            [f"/mailboxes/{ALICE}", "Delete"],
            ["/domains/"],
            ["/domains/example.org"],
            ["/lists/"],
            [f"/lists/{NEWS}"],
            ["/held/"],
            ["/held/", "Read"],
            ["/queues/"],
            [f"/trace/?from={CAROL}"],
            ["/quarantine/"],
            ["/quarantine/", "You have won"],
            ["/backups/"],
            ["/restore/"],
            [f"/restore/messages?address={BOB}"],
        ]:
            browser.open(path)
            for text in clicks:
                browser.click(text)
            browser.audit_page()


def test_where_git_manages_the_resources_the_change_is_shown_and_not_made(console):
    console.apply(desk={"managedByGit": True})
    eventually(lambda: "Git manages" in console.admin.get(f"/mailboxes/{BOB}").visible)
    shown = console.admin.post(f"/mailboxes/{BOB}/suspend", {"confirmed": "yes"}).visible
    assert "name: bob" in shown and "suspended: true" in shown
    assert "remove this Mailbox" in console.admin.post(f"/mailboxes/{BOB}/delete", {"confirmed": BOB}).visible
    assert "State Active" in console.admin.get(f"/mailboxes/{BOB}").visible
    assert not is_audited(console, "mailbox.", ADMIN, BOB)


def test_the_overview_charts_the_cluster_and_answers_while_it_is_down(console):
    """Last, because the nodes stay down."""
    viewer = console.viewer
    eventually(lambda: re.search(r"[1-9]\d* received", viewer.get("/").visible), within=120)
    page = eventually(lambda: "Open tickets 0" in (page := viewer.get("/")).visible and page)
    assert page.text.count('<svg class="chart"') == 4 and "The fullest disk reached" in page.visible

    for nodes, verdict in [([1, 2], "has no quorum"), ([0], "is down")]:
        for node in nodes:
            console.dev.kill(node)
        begun = time.monotonic()
        page = viewer.get("/")
        # A call that waits for a quorum takes 30 s to fail.
        assert time.monotonic() - begun < 20
        assert page.status == 200 and f"The mail service {verdict}" in page.visible
        assert "The fullest disk reached" in page.visible and "Open tickets – not available" in page.visible
    assert ALICE in viewer.get("/mailboxes/").visible
