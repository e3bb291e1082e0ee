"""Self-service at /account/ in Chromium: each page, and what it does to real mail."""

import contextlib
import json
import re
import smtplib
from types import SimpleNamespace

import pytest

import mail
import managesieve
import portal
import repository
from browser import Browser
from console import ADMIN, AGENT, ALICE, BOB, PASSWORD, Console, eventually, mailbox, manifest
from dev import Dev
from filters import Rspamd, points
from test_approvals import decide, link
from test_verdicts import remote_host

STRANGER, FAR = "stranger@elsewhere.example", "alice@far.example"
# Each test has users of its own.
NAMES = "away carol ping pong banned sorter scripter picky held tidy owner guest asker watched gated"
AWAY, CAROL, PING, PONG, BANNED, SORTER, SCRIPTER, PICKY, HELD, TIDY, OWNER, GUEST, ASKER, WATCHED, GATED = (
    f"{name}@example.org" for name in NAMES.split()
)
PAGES = ["", "out-of-office", "forwarding", "filters", "filters/new", "senders", "quarantine", "storage", "deleted"]
PAGES += ["sharing", "lists", "tickets", "tickets/new", "activity"]


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    directory = tmp_path_factory.mktemp("account")
    with contextlib.ExitStack() as stack:
        rspamd, remote = stack.enter_context(Rspamd(directory / "rspamd")), stack.enter_context(remote_host())
        filters = {
            "rspamd": rspamd.spec(onFailure="Defer", timeout="60s"),
            "quarantine": {"digest": {"enabled": False}},
            "blockedAttachments": {"extensions": ["bin"], "action": "Quarantine"},
        }
        relay = {"host": "127.0.0.1", "port": remote.port, "tls": "None"}
        resources = [
            manifest("MailCluster", "mail", {"partitions": 2, "filters": filters, "smtp": {"relay": relay}}),
            *(mailbox(f"{name}@example.org") for name in NAMES.split()),
            mailbox(ALICE, displayName="Alice Example", aliases=["a.example@example.org"], quota={"storage": "1Gi"}),
            mailbox(PICKY, filters={"deny": ["pest.example"]}),
            mailbox(TIDY, quota={"storage": "1Mi"}),
            mailbox(OWNER, shares=[{"address": BOB, "folder": "Sent", "role": "Reader"}]),
        ]
        console = stack.enter_context(Console(directory / "dev", resources=resources, nodes=1))
        browser = stack.enter_context(Browser(portal.url(console.dev)))
        world = SimpleNamespace(console=console, node=console.dev.node(0), browser=browser, remote=remote)
        eventually(lambda: client(world, ALICE).get("/account/tickets/new").status == 200)
        yield world


def client(world, user):
    return portal.signed_in(world.console.dev, user)


def visit(world, user, page):
    """The browser on a page of this user's account."""
    world.browser.driver.delete_all_cookies()
    portal.sign_in(world.browser, user, next=f"/account/{page}")
    return world.browser


def inspect(browser, name):
    browser.audit_page()
    browser.screenshot(f"account-{name}")


def item(browser, text):
    return next(row for row in browser.all(".items > li") if text in row.text)


def press(browser, row, button):
    """Presses a button in the list item that contains the text `row`."""
    controls = item(browser, row).find_elements("css selector", "button, a")
    browser.navigate(next(one for one in controls if button in (one.text, one.get_attribute("aria-label"))).click)


def imap(world, user):
    return mail.login(world.node["imaps"], user, PASSWORD)


def send(world, to, subject="Hello", sender=STRANGER, score=0, also=(), **options):
    """Sends a message, by submission if the sender is local, and returns its token."""
    message = mail.message(sender, to, subject, **options)
    if score:
        message["X-Test"] = points(score)
    if sender.endswith("@example.org"):
        mail.submit(world.node["submission"], sender, PASSWORD, message, recipients=[to, *also])
    else:
        mail.send(world.node["smtp"], message, recipients=[to, *also])
    return message["X-Token"]


def copies(world, user, token, folder="INBOX"):
    with imap(world, user) as session:
        return mail.tokens(session, folder)[token]


def arrives(world, user, token, folder="INBOX"):
    assert eventually(lambda: copies(world, user, token, folder)) == 1


def inbox(world, user, containing):
    with imap(world, user) as session:
        return [body for _, _, body in mail.contents(session)["INBOX"][1].values() if containing.encode() in body]


def drained(world):
    """Waits until the queue has done everything, so that what has not arrived will not."""
    eventually(lambda: not world.console.json("queue", "list"))


def sieve(world, user, command, literal=None):
    with managesieve.login(world.node["managesieve"], user, PASSWORD) as session:
        return session.ok(command, literal)


def test_the_overview_leads_to_every_page(world):
    browser = visit(world, ALICE, "")
    assert "a.example@example.org" in browser.text and "of 1.0 GiB used" in browser.text
    assert "Not available" not in browser.text
    inspect(browser, "overview")
    links = {one.get_dom_attribute("href") for one in browser.all("main a, nav.side a")}
    session = client(world, ALICE)
    assert {path: session.get(path).status for path in links} == dict.fromkeys(links, 200) and len(links) >= 14


def test_pages_need_a_session_and_forms_its_token(world):
    anonymous, session = portal.Client(portal.url(world.console.dev)), client(world, ALICE)
    for page in PAGES:
        assert anonymous.get(f"/account/{page}", follow=False).headers["Location"].startswith(portal.LOGIN), page
    forms = ["out-of-office", "forwarding", "filters", "filters/1", "filters/adopt", "senders", "quarantine", "storage"]
    forms += ["storage/empty", "deleted", "sharing", "sharing/revoke", "tickets/new", "tickets/1"]
    forms += ["lists/a@example.org"]
    for token in ("", client(world, BOB).csrf()):
        for form in forms:
            assert session.post(f"/account/{form}", {"csrf": token, "to": FAR}).status == 403, form
    assert FAR not in session.get("/account/forwarding").visible
    assert session.post("/account/tickets/new", {"subject": "Long", "text": "x" * 20_001}).status == 422
    assert session.get("/account/no-such-page").status == 404


def test_an_out_of_office_reply_is_sent_only_within_its_period(world):
    browser = visit(world, AWAY, "out-of-office")
    browser.fill("Send an out-of-office reply")
    browser.fill("Start", "2099-07-01T09:00")
    browser.fill("End", "2099-06-01T09:00")
    browser.fill("Time zone", "UTC+02:00")
    browser.fill("Subject", "Hiking <b>")
    browser.fill("Message", "I am back in August.")
    browser.click("Save")
    assert "The end must be after the start." in browser.text
    browser.fill("End", "2099-08-01T09:00")
    browser.click("Save")
    assert "Starts on Jul 1, 2099, 7:00 AM UTC" in browser.text
    assert browser.all("[name=start]")[0].get_attribute("value") == "2099-07-01T09:00"
    inspect(browser, "out-of-office")
    arrives(world, AWAY, send(world, AWAY, sender=ALICE))

    browser.fill("Start", "")
    browser.click("Save")
    send(world, AWAY, sender=BOB)
    (reply,) = eventually(lambda: inbox(world, BOB, "I am back in August."))
    assert b"Subject: Hiking <b>" in reply and not inbox(world, ALICE, "I am back in August.")


def test_forwarding_sends_mail_on_with_or_without_a_copy_and_leaves_a_notice(world):
    browser = visit(world, CAROL, "forwarding")
    for wrong, error in [(CAROL, "is this mailbox"), ("nobody@example.org", "does not exist"), ("x", "not a mail")]:
        browser.fill("Forward to", wrong)
        browser.click("Save")
        assert error in browser.text
    browser.fill("Forward to", f"{FAR}, {BOB}")
    browser.click("Save")
    inspect(browser, "forwarding")
    assert len(inbox(world, CAROL, FAR)) == 1, "the notice"
    assert "by the user's own setting" in world.console.run("diagnose", CAROL).stdout
    kept = send(world, CAROL)
    for user in (CAROL, BOB):
        arrives(world, user, kept)

    browser.fill("Keep a copy", False)
    browser.click("Save")
    passed, spam = send(world, CAROL), send(world, CAROL, score=7)
    arrives(world, CAROL, spam, "Junk")
    drained(world)
    browser.click("Stop forwarding")
    stayed = send(world, CAROL)
    arrives(world, CAROL, stayed)
    drained(world)
    assert [len(world.remote.holding(token)) for token in (kept, passed, spam, stayed)] == [1, 1, 0, 0]
    assert copies(world, CAROL, passed) == 0 and len(inbox(world, CAROL, "Your forwarding was changed")) == 3


def test_users_who_forward_to_each_other_lose_nothing(world):
    for user, other in [(PING, PONG), (PONG, PING)]:
        assert "is saved" in client(world, user).post("/account/forwarding", {"to": other}).visible
    token = send(world, PING)
    arrives(world, PING, token)
    drained(world)
    assert (copies(world, PING, token), copies(world, PONG, token)) == (1, 0)


def test_an_administrator_can_forbid_forwarding_which_also_stops_what_exists(world):
    session = client(world, BANNED)
    assert "is saved" in session.post("/account/forwarding", {"to": FAR}).visible
    sieve(world, BANNED, 'PUTSCRIPT "out"', 'redirect "other@far.example"; discard;')
    sieve(world, BANNED, 'SETACTIVE "out"')
    world.console.apply(mailbox(BANNED, allowUserForwarding=False))
    eventually(lambda: "Not in effect" in session.get("/account/forwarding").visible)
    token = send(world, BANNED)
    arrives(world, BANNED, token)
    drained(world)
    assert world.remote.holding(token) == []
    rule = {"name": "Out", "part": "From", "test": "contains", "value": "@", "forward": FAR}
    assert session.post("/account/forwarding", {"to": BOB}).status == 403
    assert session.post("/account/filters/1", rule).status == 403

    # The operator has left the user's setting alone.
    world.console.apply(mailbox(BANNED))
    eventually(lambda: "Not in effect" not in session.get("/account/forwarding").visible)
    token = send(world, BANNED)
    eventually(lambda: world.remote.holding(token))


def add_rule(browser, name, conditions, folder):
    browser.click("New rule")
    browser.fill("Name", name)
    for number, (part, test, value) in enumerate(conditions):
        if number:
            browser.click("Add a condition")
        browser.all("[name=part]")[number].send_keys(part)
        browser.all("[name=test]")[number].send_keys(test)
        browser.all("[name=value]")[number].send_keys(value)
    browser.fill("Move to folder", folder)


def test_filter_rules_sort_mail_in_their_order(world):
    odd = 'say "hi" \\ ${x} <b>'
    with imap(world, SORTER) as session:
        session.create("Invoices")
    browser = visit(world, SORTER, "filters")
    conditions = [("Subject", "contains", odd), ("From", "ends with", "elsewhere.example")]
    add_rule(browser, "Invoices", conditions, "Invoices")
    browser.fill("Flag")
    inspect(browser, "filter-rule")
    browser.click("Save")
    add_rule(browser, "Strangers", [("From", "contains", "stranger")], "Archive")
    browser.click("Save")
    assert f'Subject contains "{odd}" and From ends with' in browser.text
    inspect(browser, "filters")
    arrives(world, SORTER, send(world, SORTER, f"Re: {odd}"), "Invoices")
    arrives(world, SORTER, send(world, SORTER, "say hi"), "Archive")
    with imap(world, SORTER) as session:
        session.select("Invoices")
        assert b"\\Flagged" in session.fetch("1", "(FLAGS)")[1][0]

    press(browser, "Strangers", "Move up")
    arrives(world, SORTER, send(world, SORTER, odd), "Archive")
    press(browser, "Strangers", "Turn off")
    arrives(world, SORTER, send(world, SORTER, "say hi"))
    press(browser, "Invoices", "Edit")
    assert client(world, BOB).get(browser.driver.current_url).status == 404
    browser.fill("Forward a copy to", FAR)
    browser.click("Save")
    token = send(world, SORTER, odd)
    assert eventually(lambda: world.remote.holding(token)) and inbox(world, SORTER, "A filter now forwards mail")
    press(browser, "Invoices", "Delete")
    arrives(world, SORTER, send(world, SORTER, odd))


@pytest.mark.long
def test_a_script_from_another_program_is_never_replaced_or_deactivated_unasked(world):
    own = 'require "fileinto"; fileinto "Archive";'
    sieve(world, SCRIPTER, 'PUTSCRIPT "roundcube"', own)
    sieve(world, SCRIPTER, 'SETACTIVE "roundcube"')
    browser = visit(world, SCRIPTER, "filters")
    add_rule(browser, "All", [("From", "contains", "@")], "Trash")
    browser.click("Save")
    assert "from another program filters your mail" in browser.text
    inspect(browser, "filters-other-script")
    arrives(world, SCRIPTER, send(world, SCRIPTER), "Archive")
    browser.click("Use the rules on this page")
    arrives(world, SCRIPTER, send(world, SCRIPTER), "Trash")
    assert sieve(world, SCRIPTER, 'GETSCRIPT "roundcube"') == [own]

    edited = sieve(world, SCRIPTER, 'GETSCRIPT "account-filters"')[0].replace('create "Trash"', 'create "Sent"')
    sieve(world, SCRIPTER, 'PUTSCRIPT "account-filters"', edited)
    press(browser, "All", "Delete")
    assert "Another program has changed these rules" in browser.text
    arrives(world, SCRIPTER, send(world, SCRIPTER), "Sent")
    browser.open("/account/filters")
    browser.click("Use the rules on this page")
    arrives(world, SCRIPTER, send(world, SCRIPTER), "Trash")
    kept = re.search(r'"account-filters-[\d-]+"', browser.text)[0]
    assert sieve(world, SCRIPTER, f"GETSCRIPT {kept}") == [edited]


def test_own_lists_allow_and_deny_senders_but_do_not_override_the_administrator(world):
    arrives(world, PICKY, send(world, PICKY, sender=BOB, score=7), "Junk")
    browser = visit(world, PICKY, "senders")
    for sender, button in [(BOB.upper(), "Allow"), ("pest.example", "Allow"), ("@elsewhere.example", "Deny")]:
        browser.fill("Address or domain", sender)
        browser.click(button)
    browser.fill("Address or domain", "example.org")
    browser.click("Deny")
    assert "would refuse your own mail" in browser.text
    inspect(browser, "senders")
    arrives(world, PICKY, send(world, PICKY, sender=BOB, score=7))
    for sender in (STRANGER, "ads@pest.example"):
        with pytest.raises(smtplib.SMTPDataError, match="does not accept mail from this sender"):
            send(world, PICKY, sender=sender)
    arrives(world, BOB, send(world, BOB))
    press(browser, "elsewhere.example", "Remove")
    arrives(world, PICKY, send(world, PICKY))


def test_users_release_and_delete_their_own_quarantine_but_no_dangerous_mail(world):
    wanted = send(world, HELD, "Your order <script>alert(1)</script>", score=11)
    unwanted = send(world, HELD, "عرض خاص لك اليوم فقط", score=11)
    dangerous = send(world, HELD, "Invoice attached", attachment=b"MZ")
    browser = visit(world, HELD, "quarantine")
    assert "<script>" in browser.text and "Release" not in item(browser, "Invoice attached").text.split()
    inspect(browser, "quarantine")
    rows = browser.all(".items > li")
    ids = {row.text.split()[0]: row.find_element("name", "delete").get_attribute("value") for row in rows}
    assert client(world, HELD).post("/account/quarantine", {"release": ids["Invoice"]}).status == 403
    other = client(world, BOB)
    for verb in ("release", "delete"):
        assert other.post("/account/quarantine", {verb: ids["Your"]}).status == 404
    assert "is empty" in other.get("/account/quarantine").visible

    press(browser, "Your order", "Release")
    press(browser, "عرض", "Delete")
    assert [copies(world, HELD, token) for token in (wanted, unwanted, dangerous)] == [1, 0, 0]
    assert len(browser.all(".items > li")) == 1


def test_large_messages_are_found_deleted_and_brought_back(world):
    large = send(world, TIDY, "Holiday photos", size=600_000)
    send(world, TIDY, "Minutes of the board meeting", size=300_000)
    with imap(world, TIDY) as session:
        for number in range(60):
            session.append("Trash", None, None, bytes(mail.message(BOB, TIDY, f"Old news {number}", size=1000)))
    browser = visit(world, TIDY, "storage")
    rows = [row.text for row in browser.all(".items > li")]
    assert "Nearly full" in browser.text and "Holiday photos" in rows[0] and "Minutes" in rows[1] and len(rows) == 20
    inspect(browser, "storage")
    other, message = client(world, BOB), browser.all("[name=message]")[0].get_attribute("value")
    assert other.post("/account/storage", {"message": message}).status == 404
    browser.fill("Holiday photos")
    browser.click("Delete selected")
    browser.click("Empty Trash")
    assert "Deleted 60 messages from Trash." in browser.text and "Nearly full" not in browser.text
    assert copies(world, TIDY, large) == 0

    browser.open("/account/deleted")
    rows = [row.text for row in browser.all(".items > li")]
    assert len(rows) == 50 and "Old news 59" in rows[0] and "Old news 10" in rows[-1]
    browser.click("Deleted earlier")
    assert len(browser.all(".items > li")) == 11 and "Deleted earlier" not in browser.text
    inspect(browser, "deleted")
    message = browser.all("[name=message]")[-1].get_attribute("value")
    assert other.post("/account/deleted", {"message": message}).status == 404
    browser.fill("Holiday photos")
    browser.click("Restore selected")
    assert copies(world, TIDY, large) == 1
    browser.click("Restore all on this page")
    assert "Restored 50 messages" in browser.text and len(browser.all(".items > li")) == 10


def test_a_shared_folder_opens_for_the_colleague_until_it_is_revoked(world):
    shared = f'"#users/{OWNER}/Projects/2027"'
    with imap(world, OWNER) as session:
        session.create("Projects/2027")
    browser = visit(world, OWNER, "sharing")
    browser.fill("Folder", "Projects")
    browser.fill("Colleague's address", STRANGER)
    browser.fill("Include its existing subfolders")
    browser.click("Share")
    assert "There is no such user in your organization." in browser.text
    browser.fill("Colleague's address", GUEST)
    browser.click("Share")
    assert not item(browser, f"Sent with {BOB}").find_elements("tag name", "button"), "the administrator's share"
    inspect(browser, "sharing")
    guest = client(world, GUEST)
    assert f"Projects/2027 of {OWNER} Read" in guest.get("/account/sharing").visible
    assert guest.post("/account/sharing/revoke", {"folder": shared.strip('"'), "colleague": GUEST}).status == 404
    with imap(world, GUEST) as session:
        assert session.myrights(shared)[1][0].endswith(b" lr")
    press(browser, "Projects/2027", "Stop sharing")
    with imap(world, GUEST) as session:
        assert session.select(shared, readonly=True)[0] == "NO"


def test_a_ticket_is_opened_read_and_answered_without_its_internal_notes(world):
    browser, desk = visit(world, ASKER, "tickets"), world.console
    browser.click("New ticket")
    browser.fill("Subject", "My phone shows <no> new mail")
    browser.fill("Message", "Since Monday it asks for my password again and again.")
    browser.audit_page()
    browser.click("Send")
    assert "My phone shows <no> new mail" in browser.text
    (acknowledgement,) = eventually(lambda: inbox(world, ASKER, "We have received your request"))
    # Only mail to a confirmed address repeats the subject.
    assert b"My phone shows <no> new mail" in acknowledgement
    number = int(re.search(rb"Its number is #(\d+)", acknowledgement)[1])
    desk.json("ticket", "note", number, "-m", "Internal: asked twice before")
    desk.json("ticket", "reply", number, "-m", "Please create an app password and enter that on the phone.")
    browser.open("/account/tickets")
    assert "Waiting for you" in browser.text
    inspect(browser, "tickets")
    desk.json("ticket", "close", number, "--silent", "-m", "Internal: no answer")
    browser.click(f"#{number}")
    assert "create an app password" in browser.text and "Internal" not in browser.driver.page_source

    other = client(world, BOB)
    assert "My phone" not in other.get("/account/tickets").visible
    assert other.get(f"/account/tickets/{number}").status == 404
    assert other.post(f"/account/tickets/{number}", {"text": "Me too"}).status == 404
    twice = {"token": browser.all("[name=token]")[0].get_attribute("value"), "text": "That did not help."}
    browser.fill("Your reply", twice["text"])
    browser.click("Send")
    assert twice["text"] in browser.text
    session = client(world, ASKER)
    session.post(f"/account/tickets/{number}", twice)
    eventually(lambda: "on its way" not in session.get(f"/account/tickets/{number}").visible)
    ticket = desk.json("ticket", "show", number)
    assert (ticket["state"], ticket["requester"]) == ("open", ASKER)
    assert [event["text"] for event in ticket["history"]].count(twice["text"]) == 1
    browser.open(f"/account/tickets/{number}")
    inspect(browser, "ticket")


def test_users_see_what_staff_did_to_their_own_account(world):
    send(world, WATCHED, score=11)
    (held,) = world.console.json("quarantine", "list", "--mailbox", WATCHED)
    assert world.console.login(AGENT).post("/quarantine/read", {"read": held["id"]}).status == 200
    browser = visit(world, WATCHED, "activity")
    assert "Read a message in your quarantine" in browser.text and AGENT in browser.text
    inspect(browser, "activity")
    for user in (BOB, AGENT):
        assert "Nothing is recorded" in client(world, user).get("/account/activity").visible


@pytest.mark.long
def test_a_lost_cluster_gets_forwarding_and_lists_back(world, tmp_path):
    session = client(world, ALICE)
    session.post("/account/senders", {"sender": "pest.example", "list": "deny"})
    session.post("/account/forwarding", {"to": GUEST, "keep": "true"})
    place = repository.Directory(tmp_path / "backups")
    place.backup(world.console.dev)
    cluster = json.dumps(manifest("MailCluster", "dev", {"nodes": 1, "partitions": 2}))
    with Dev(tmp_path / "new", {"cluster.yaml": cluster}, nodes=1) as new:
        assert place.run("restore", "--all", dev=new)["problems"] == []
        restored = SimpleNamespace(node=new.node(0))
        arrives(restored, GUEST, send(restored, ALICE))
        with pytest.raises(smtplib.SMTPDataError, match="does not accept mail from this sender"):
            send(restored, ALICE, sender="ads@pest.example")


def test_where_forwarding_needs_approval_users_cannot_bypass_it(world):
    """Runs last, because it changes the desk."""
    desk, session = world.console, client(world, GATED)
    desk.apply(desk={"approvers": {"permissions": [ADMIN]}})
    eventually(lambda: "needs an approval" in session.get("/account/forwarding").visible)
    desk.apply(mailbox(GATED, allowUserForwarding=True))
    (request,) = eventually(lambda: desk.json("approval", "list")["requests"])
    assert "allowed, to any address" in desk.run("approval", "show", request["id"]).stdout
    assert session.post("/account/forwarding", {"to": FAR}).status == 403
    assert decide(desk, link(desk, ADMIN, GATED)).status == 200
    eventually(lambda: session.post("/account/forwarding", {"to": FAR}).status == 200)
