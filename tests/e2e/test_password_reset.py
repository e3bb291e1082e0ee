"""Password resets by the support desk, password changes at /account/password, and unused mailboxes."""

import base64
import contextlib
import json
import os
import re
import smtplib
import subprocess

import pytest

import dav
from console import (
    ADMIN,
    AGENT,
    ALICE,
    BOB,
    DESK,
    PASSWORD,
    VIEWER,
    Console,
    Session,
    documents,
    eventually,
    mailbox,
    manifest,
    passwords,
)
from dev import BIN, Dev
from mail import login, message, no_verification, opens, send, split
from portal import Client, url

FACTS = {"postalAddress": "12 Mill Lane, Leeds LS1 4AB", "phone": "+44 113 496 0123", "memberNumber": "M-0042"}
NEW = "plum kettle orbit"
APPROVER, DEPUTY, GUESSED, DORMANT = (f"{name}@example.org" for name in ("approver", "deputy", "guessed", "dormant"))


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    known = [mailbox(address, identity=FACTS) for address in (ALICE, ADMIN, DESK, DEPUTY, GUESSED)]
    approver = mailbox(APPROVER, identity=FACTS, aliases=["board@example.org"], forwarding={"to": [DEPUTY]})
    desk = {"approvers": {"lists": ["board@example.org"]}}
    with Console(tmp_path_factory.mktemp("reset"), desk, [*known, approver, mailbox(DORMANT)], nodes=3) as running:
        yield running


def change(dev, address, current, new, path="/account/password", **fields):
    """Fills in the password form."""
    session = Session(f"https://{dev.all('https')[-1]}")
    form = {"address": address, "current": current, "new": new, "repeat": new}
    return session.post(path, form | {"csrf": session.get(path).field("csrf")} | fields)


def works(dev, address, password):
    return opens(dev.node(0)["imaps"], address, password)


def subjects(dev, address, password):
    with login(dev.node(0)["imaps"], address, password) as imap:
        imap.select("INBOX")
        return re.findall(r"Subject: ([^\\]*)", str(imap.fetch("1:*", "(BODY.PEEK[HEADER.FIELDS (SUBJECT)])")))


def submission(address, user, password):
    client = smtplib.SMTP(*split(address), timeout=60, local_hostname="client.test.example")
    try:
        client.starttls(context=no_verification())
        client.login(user, password)
    except BaseException:
        client.close()
        raise
    return client


def cli(dev, *arguments):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=120)


def test_a_caller_is_verified_gets_a_one_time_password_and_chooses_a_new_one(console):
    dev = console.dev
    with contextlib.ExitStack() as stack:
        readers = [login(address, ALICE, PASSWORD, timeout=60) for address in dev.all("imaps")]
        senders = [submission(address, ALICE, PASSWORD) for address in dev.all("submission")]
        for close in [reader.shutdown for reader in readers] + [sender.close for sender in senders]:
            stack.callback(close)
        readers[0].select("INBOX")
        readers[0].send(b"i IDLE\r\n")
        assert readers[0].readline().startswith(b"+")
        bystander = stack.enter_context(login(dev.node(0)["imaps"], BOB, PASSWORD))

        browser = stack.enter_context(console.browser(AGENT))
        browser.open("/reset/")
        browser.audit_page()
        browser.screenshot("reset-find")
        browser.fill("Caller's mail address", "Alice@example.org")
        browser.click("Continue")
        assert "Mill Lane" not in browser.driver.page_source and "0042" not in browser.driver.page_source
        browser.fill("Postal address", "12 mill lane leeds ls14ab")
        browser.fill("Phone number", "(0113) 496-0123")
        browser.fill("Member number", "m 0043")
        browser.click("Check and reset")
        assert "do not match" in browser.text and works(dev, ALICE, PASSWORD)
        browser.audit_page()
        browser.screenshot("reset-verify")
        browser.fill("Member number", "m 0042")
        browser.click("Check and reset")
        browser.audit_page()
        browser.screenshot("reset-done")
        one_time = browser.all("#one-time-password")[0].text

        for reader in readers:
            assert next(line for line in iter(reader.readline, b"") if line.startswith(b"* BYE"))
            assert reader.readline() == b""
        assert [sender.getreply()[0] for sender in senders] == [421] * 3
        assert bystander.noop()[0] == "OK"
        assert not any(opens(address, ALICE, PASSWORD) for address in dev.all("imaps"))
        assert not works(dev, ALICE, one_time)
        with pytest.raises(smtplib.SMTPAuthenticationError):
            submission(dev.node(0)["submission"], ALICE, one_time)

        browser.navigate(browser.all("#account-page")[0].click)
        browser.audit_page()
        browser.screenshot("account")
        browser.fill("Mail address", ALICE)
        browser.fill("Current password", one_time.upper().replace("-", " "))
        browser.fill("New password", NEW)
        browser.fill("New password again", NEW)
        browser.click("Change password")
        assert "Your password was changed" in browser.text
        browser.audit_page()

    assert all(opens(address, ALICE, NEW) for address in dev.all("imaps"))
    assert subjects(dev, ALICE, NEW) == ["Your password was reset", "Your password was changed"]
    assert change(dev, ALICE, one_time, "a second new password").status == 403
    entries = [entry for entry in console.audit("password.") if entry["target"] == ALICE]
    assert [(entry["actor"], entry["action"]) for entry in entries] == [
        (AGENT, "password.reset"),
        (AGENT, "password.reset-refused"),
    ]
    assert entries[0]["detail"] == "Verified by recorded facts: postal address, phone number, member number"
    logs = "".join(path.read_text(errors="replace") for path in dev.directory.rglob("*.log"))
    assert not any(secret in logs + json.dumps(entries) for secret in (one_time, one_time.replace("-", ""), NEW))


def test_only_an_admin_resets_admins_approvers_the_desk_and_users_without_facts(console):
    agent = console.login(AGENT)
    for address in (ADMIN, APPROVER, DEPUTY, DESK):
        assert FACTS["phone"] not in agent.get(f"/reset/?address={address}").text
        for form in ({"method": "facts"} | FACTS, {"method": "callback", "confirmed": "on"}):
            assert agent.post("/reset/", {"address": address} | form).status == 403
        assert works(console.dev, address, PASSWORD)
    for form, status in [({"method": "facts"}, 422), ({"method": "callback", "confirmed": "on"}, 422)]:
        assert agent.post("/reset/", {"address": VIEWER} | form).status == status
    other = {"address": VIEWER, "method": "other", "how": "In person"}
    assert agent.post("/reset/", other).status == 403

    viewer, admin = console.login(VIEWER), console.login(ADMIN)
    other["stamp"] = admin.get(f"/reset/?address={VIEWER}").field("stamp")
    one_time = re.search(r"\w{4}-\w{4}-\w{4}", admin.post("/reset/", other).visible)[0]
    assert admin.post("/reset/", other).status == 409, "reloading the page must not reset again"
    assert console.audit("password.reset")[0]["detail"] == "Verified another way: In person"
    eventually(lambda: "/login" in viewer.get("/unused/").url)
    assert console.visitor().log_in(VIEWER, one_time).status != 303


def test_guessing_the_facts_is_throttled_and_a_call_back_still_works(console):
    agent = console.login(AGENT)
    form = {"address": GUESSED, "method": "facts"} | FACTS
    for guess in range(5):
        refusal = agent.post("/reset/", form | {"memberNumber": f'"><b>{guess}'})
        assert "do not match" in refusal.visible and refusal.field("memberNumber") == f'"><b>{guess}'
    assert "too many wrong answers" in agent.post("/reset/", form).visible
    assert agent.post("/reset/", {"address": GUESSED, "method": "callback"}).status == 422
    assert works(console.dev, GUESSED, PASSWORD)
    assert agent.post("/reset/", {"address": GUESSED, "method": "callback", "confirmed": "on"}).status == 200
    assert console.audit("password.reset")[0]["detail"] == "Verified by calling back on the listed number"


def test_the_account_page_refuses_bad_input_and_expired_passwords(console):
    dev = console.dev
    for current, new, fields, status, text in [
        (PASSWORD, NEW, {"csrf": "0" * 32}, 403, "form has expired"),
        (PASSWORD, NEW, {"repeat": NEW + "s"}, 422, "differ"),
        (PASSWORD, "plum kettle", {}, 422, "at least 12"),
        (PASSWORD, "x" * 20_000, {}, 413, "could not be read"),
        ("not the password", NEW, {}, 403, "is wrong"),
    ]:
        page = change(dev, BOB, current, new, **fields)
        assert (page.status, text in page.visible) == (status, True), page.visible
        assert "default-src 'none'" in page.headers["Content-Security-Policy"] and new not in page.text
    assert change(dev, '"><script>', PASSWORD, NEW).field("address") == '"><script>'
    assert works(dev, BOB, PASSWORD)

    one_time = console.json("mailbox", "reset", BOB, "--valid-for", "1s")["password"]
    assert console.audit("password.reset")[0]["actor"].startswith("cli:")
    # Refused either way, so it stays unused until it has expired.
    eventually(lambda: "has expired" in change(dev, BOB, one_time, one_time).visible)
    assert change(dev, BOB, one_time, NEW).status == 403


def test_unused_mailboxes_are_found_and_archived(console, tmp_path):
    def unused(period):
        return {each["address"]: each for each in console.json("mailbox", "unused", "--for", period)["mailboxes"]}

    send(console.dev.node(0)["smtp"], message("a@sender.example", DORMANT, "unread"))
    assert works(console.dev, AGENT, PASSWORD)
    eventually(lambda: unused("0s").get(AGENT, {}).get("lastLogin") and unused("0s").get(DORMANT, {}).get("messages"))
    assert unused("0s")[DORMANT]["lastLogin"] is None and unused("90d") == {}
    assert not any(address == DESK or "probe" in address for address in unused("0s"))
    with console.browser(AGENT) as browser:
        browser.open("/unused/")
        assert "No unused mailboxes" in browser.text and "Logins are recorded since" in browser.text
        browser.fill("Days without a login", "0")
        browser.click("Show")
        assert DORMANT in browser.text
        browser.audit_page()
        browser.screenshot("unused")

    assert console.run("mailbox", "archive", DESK, "--to-maildir", tmp_path).returncode == 1
    (tmp_path / "in.ics").write_text(dav.event("Farewell"))
    assert console.run("collection", "import", DORMANT, tmp_path / "in.ics", "--into", "../Work").returncode == 0
    for _ in range(2):
        done = console.run("mailbox", "archive", DORMANT, "--to-maildir", tmp_path)
        assert done.returncode == 0, done.stderr
    assert ["UID:Farewell" in path.read_text() for path in (tmp_path / f"{DORMANT}.collections").iterdir()] == [True]
    assert unused("0s")[DORMANT]["suspended"]
    assert [b"Subject: unread" in path.read_bytes() for path in (tmp_path / DORMANT).glob("[cn]*/*")] == [True]
    assert [entry["target"] for entry in console.audit("mailbox.archive")] == [DORMANT] * 2


def test_commands_that_bypass_the_desk_are_in_its_audit_trail(console):
    console.run("mailbox", "passwd", DORMANT, "--stdin", stdin="a secret from the pipe")
    assert console.run("queue", "retry", "--all", "--class", "remote").returncode == 0
    for action, target, detail in [
        ("mailbox.passwd", DORMANT, f"mailbox passwd {DORMANT} --stdin"),
        ("queue.retry", "cluster", "queue retry --all --class remote"),
    ]:
        entry = console.audit(action)[0]
        assert (entry["actor"][:4], entry["target"], entry["detail"]) == ("cli:", target, detail)


def test_one_browser_stays_signed_in_to_the_console_and_the_account_pages(console):
    staff, user = console.login(AGENT), Client(url(console.dev))
    # Browsers share cookies between the ports of a host, as under `make dev`.
    user.cookies = staff.cookies
    assert eventually(lambda: user.sign_in(AGENT).status == 303)
    assert staff.get("/access/", follow=False).status == 200
    staff.post("/logout")
    assert user.get("/account/security", follow=False).status == 200


@pytest.mark.long
def test_without_a_desk_a_chosen_password_outlasts_edits_restarts_and_a_lost_cluster(tmp_path):
    def files(secret=PASSWORD, **spec):
        domain = manifest("MailDomain", "example-org", {"domain": "example.org"})
        return documents([domain, passwords(password=secret), mailbox(ALICE, **spec), mailbox(BOB)])

    def rename(dev, name):
        """An unrelated change of the Mailbox."""
        dev.write("all.yaml", files(displayName=name))
        eventually(lambda: name in cli(dev, "mailbox", "unused", "--for", "0s", "-o", "json").stdout)

    (tmp_path / "key").write_bytes(base64.b64encode(os.urandom(32)))
    repository = [f"file://{tmp_path}/backups", "--key-file", tmp_path / "key"]
    with Dev(tmp_path / "first", {"all.yaml": files()}, nodes=1) as dev:
        one_time = eventually(lambda: cli(dev, "mailbox", "reset", ALICE).stdout.strip())
        assert "was changed" in change(dev, ALICE, one_time, NEW, path="/account/").visible
        rename(dev, "Edited")
        assert works(dev, ALICE, NEW)
        assert cli(dev, "backup", "now", "--to", *repository).returncode == 0
    with Dev(tmp_path / "first", {}, nodes=1) as dev:
        rename(dev, "Restarted")
        assert works(dev, ALICE, NEW) and not works(dev, ALICE, PASSWORD)
    with Dev(tmp_path / "second", {"all.yaml": files()}, nodes=1) as dev:
        restored = cli(dev, "restore", "--all", "--from", *repository)
        assert restored.returncode == 0, restored.stderr
        rename(dev, "Restored")
        assert works(dev, ALICE, NEW) and not works(dev, ALICE, PASSWORD)
        dev.write("all.yaml", files("another password"))
        eventually(lambda: works(dev, ALICE, "another password"))
        assert not works(dev, ALICE, NEW)
        archived = cli(dev, "mailbox", "archive", ALICE, "--to-mbox", tmp_path / "mbox")
        assert archived.returncode == 0, archived.stderr
        assert not works(dev, ALICE, "another password")
