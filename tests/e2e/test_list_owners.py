"""What owners do to their lists is on record, and staff can undo what a stolen account has added."""

import csv
import email
import email.policy
import io
import re
import smtplib

import pytest

import mail
import portal
import repository
from browser import Browser
from console import ADMIN, AGENT, ALICE, BOB, VIEWER, Console, eventually, mailbox
from dev import Dev
from test_list_pages import held, mailing_list, page, post, received

OLGA, MAX, BOARD, TEAM, CLUB, NEWS, CREW = (
    f"{name}@example.org" for name in ("olga", "max", "board", "team", "club", "news", "crew")
)
THIEF, GUEST, TROLL = "reader@thief.example", "guest@outside.example", "troll@outside.example"


def wait_for_level(console):
    eventually(lambda: console.dev.status()["formatLevel"] >= 7)


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    rules = {"allowedSenders": ["alerts@monitor.example"], "bannedSenders": ["@spam.example"]}
    resources = [
        mailbox(OLGA, displayName="Olga Owens"),
        mailbox(MAX, displayName="Max Moreau"),
        mailing_list(BOARD, ALICE, [BOB], subscription="Closed"),
        mailing_list(TEAM, OLGA, [BOB], [MAX], posting="Moderated", **rules),
        mailing_list(CLUB, OLGA, [], [MAX], subscription="Approve"),
        mailing_list(NEWS, OLGA, posting="Owners", subscription="Open"),
        mailing_list(CREW, OLGA, [BOB], type="Group", posting="Members"),
    ]
    with Console(tmp_path_factory.mktemp("owners"), resources=resources, nodes=1) as console:
        wait_for_level(console)
        # The mailnode has learnt of the desk.
        session = portal.signed_in(console.dev, OLGA)
        eventually(lambda: session.get("/account/tickets/new").status == 200)
        yield console


def members(console, address):
    return {one["address"]: one for one in console.json("list", "members", address)}


def trail(console, address):
    """The entries about a list, oldest first."""
    entries = [one for one in console.audit("list.") if one["target"] == address]
    return [(one["actor"], one["action"], one["detail"]) for one in reversed(entries)]


def from_outside(console, author, to, subject="Hello", text="Hello"):
    """The reply code to a message from another system."""
    with smtplib.SMTP(*mail.split(console.dev.node(0)["smtp"]), "mx.outside.example", timeout=30) as client:
        try:
            client.sendmail(author, [to], f"From: {author}\r\nTo: {to}\r\nSubject: {subject}\r\n\r\n{text}\r\n")
        except smtplib.SMTPDataError as error:
            return error.smtp_code
    return 250


def ticked(preview):
    return re.findall(r'name="member" value="([^"]*)" checked', preview.text)


def test_securing_an_owner_names_what_the_account_added_and_can_undo_it(console):
    alice = portal.signed_in(console.dev, ALICE)
    assert f"{GUEST} is a member now." in alice.post(page(BOARD), {"add": GUEST}).visible
    preview = alice.post(page(BOARD), {"add": f"{THIEF}; {MAX}"})
    assert "Members added: 2." in alice.post(page(BOARD), {"import": "true", "member": ticked(preview)}).visible
    assert alice.post(page(BOARD), {"rule": "allow", "sender": THIEF}).status == 200
    assert trail(console, BOARD) == [
        (ALICE, "list.add", GUEST),
        (ALICE, "list.add", f"{THIEF}, {MAX}"),
        (ALICE, "list.allow", THIEF),
    ]
    added = members(console, BOARD)
    assert [(added[one]["origin"], added[one]["addedBy"]) for one in (THIEF, BOB)] == [("owner", ALICE), (None, None)]
    additions = console.json("mailbox", "access", ALICE)["listAdditions"]["entries"]
    assert {one["address"] for one in additions} == {GUEST, THIEF, MAX}
    viewer = console.login(VIEWER)
    assert f"{THIEF} Member Active Added by {ALICE}" in viewer.get(f"/lists/{BOARD}").visible
    assert f"{THIEF} External Member {BOARD}" in viewer.get(f"/mailboxes/{ALICE}").visible

    text = console.run("mailbox", "secure", ALICE).stdout
    assert re.search(rf"{THIEF} \(external\) +Member +{BOARD}", text) and "Remaining access: none" not in text, text
    report = console.json("mailbox", "secure", ALICE, "--undo-lists-since", added[THIEF]["addedAt"])
    undone = {(one["address"], one["kind"]) for one in report["undone"]}
    assert undone == {(MAX, "member"), (THIEF, "member"), (THIEF, "allowedSender")}
    assert members(console, BOARD).keys() == {ALICE, BOB, GUEST}

    selected = {"id": f"{BOARD} member {GUEST}", "confirmed": "yes"}
    assert viewer.post(f"/mailboxes/{ALICE}/list-additions", selected).status == 403
    assert "removed already" in console.login(AGENT).post(f"/mailboxes/{BOB}/list-additions", selected).visible
    assert "1 addition undone." in console.login(AGENT).post(f"/mailboxes/{ALICE}/list-additions", selected).visible
    assert members(console, BOARD).keys() == {ALICE, BOB}
    assert trail(console, BOARD)[-1] == (AGENT, "list.undo", f"Member {GUEST}")


def test_each_way_of_joining_has_its_origin(console):
    bob, moderator = portal.signed_in(console.dev, BOB), portal.signed_in(console.dev, MAX)
    post(console.dev, MAX, "news-join@example.org", "join")
    bob.post(page(NEWS), {"join": "true"})
    assert [members(console, NEWS)[one]["origin"] for one in (MAX, BOB)] == ["mail", "accountPage"]
    # Subscribing again does not hide who added a member.
    portal.signed_in(console.dev, OLGA).post(page(NEWS), {"add": ADMIN})
    post(console.dev, ADMIN, "news-join@example.org", "join")
    assert members(console, NEWS)[ADMIN]["addedBy"] == OLGA

    bob.post(page(CLUB), {"join": "true"})
    moderator.post(page(CLUB), {"admit": BOB})
    portal.signed_in(console.dev, VIEWER).post(page(CLUB), {"join": "true"})
    [notice] = eventually(lambda: received(console.dev, MAX, f"{VIEWER} has asked"))
    reply_to = email.message_from_string(notice, policy=email.policy.default)["Reply-To"].addresses[0].addr_spec
    assert from_outside(console, MAX, reply_to, text="approve") == 250
    assert [members(console, CLUB)[one]["addedBy"] for one in (BOB, VIEWER)] == [MAX, None]
    assert trail(console, CLUB) == [(MAX, "list.admit", BOB), ("unverified reply", "list.admit", VIEWER)]
    additions = console.json("mailbox", "access", MAX)["listAdditions"]
    assert [[one["address"] for one in additions[key]] for key in ("entries", "unattributed")] == [[BOB], [VIEWER]]


def test_an_owner_allows_and_bans_senders_but_overrules_no_resource(console):
    olga = portal.signed_in(console.dev, OLGA)

    def rule(address, kind, sender):
        return olga.post(page(address), {"rule": kind, "sender": sender}).status

    for kind, sender in [("ban", OLGA), ("ban", "max+x@example.org"), ("ban", "alerts@monitor.example")]:
        assert rule(TEAM, kind, sender) == 422, sender
    assert rule(TEAM, "allow", "eve@spam.example") == rule(NEWS, "allow", GUEST) == rule(TEAM, "ban", "@a.test") == 422
    assert olga.post(page(TEAM), {"clear": "@spam.example"}).status == 404
    assert portal.signed_in(console.dev, MAX).post(page(TEAM), {"rule": "ban", "sender": TROLL}).status == 403

    for address in (CLUB, CREW):
        assert rule(address, "ban", TROLL) == rule(address, "allow", GUEST) == 200
        assert from_outside(console, "Troll+new@outside.example", address) == 550
        assert from_outside(console, GUEST, address, f"Allowed on {address}") == 250
        eventually(lambda address=address: received(console.dev, OLGA, f"Subject: Allowed on {address}"))
    assert from_outside(console, TROLL, "club-join@example.org") == 550
    assert "is banned from this list" in olga.post(page(CLUB), {"add": TROLL}).visible
    assert olga.post(page(CREW), {"clear": TROLL}).status == 200
    assert from_outside(console, TROLL, CREW) == 250

    agent, selected = console.login(AGENT), {"id": f"{CREW} allowedSender {GUEST}", "confirmed": "yes"}
    assert "1 addition undone." in agent.post(f"/lists/{CREW}/senders", selected).visible
    assert from_outside(console, GUEST, CREW) == 250
    assert {one["from"] for one in console.json("list", "held", CREW)} == {TROLL, GUEST}
    assert [action for _, action, _ in trail(console, CREW)] == ["list.ban", "list.allow", "list.unban", "list.undo"]


def test_a_moderator_rejects_several_posts_with_a_reason(console):
    moderator = portal.signed_in(console.dev, MAX)
    for subject in ("First", "Second", "Third"):
        post(console.dev, AGENT, CLUB, subject)
    assert eventually(lambda: received(console.dev, MAX, f'Subject: "Second" to {CLUB} requires approval'))
    assert f"{CLUB} Held posts: 3" in moderator.get("/account/lists").visible
    form = {"decide": "reject", "post": [held(moderator, CLUB, subject) for subject in ("First", "Third")]}
    assert moderator.post(page(CLUB), form | {"reason": "x" * 1001}).status == 422
    assert "Posts rejected: 2." in moderator.post(page(CLUB), form | {"reason": "Off topic."}).visible
    eventually(lambda: len(received(console.dev, AGENT, "> Off topic.")) == 2)
    assert [one["subject"] for one in console.json("list", "held", CLUB)] == ["Second"]


def test_a_paste_is_bounded_and_previewed(console):
    olga, before = portal.signed_in(console.dev, OLGA), members(console, NEWS)
    assert olga.post(page(NEWS), {"add": ""}, files={"file": ("a.xlsx", b"PK\x03\x04\0\0")}).status == 415
    many = [f"m{number}@outside.example" for number in range(501)]
    assert olga.post(page(NEWS), {"add": "\n".join(many)}).status == 422
    preview = olga.post(page(NEWS), {"add": ""}, files={"file": ("a.txt", "\n".join(many[:60]).encode())})
    assert 40 < len(ticked(preview)) <= 50 and "at most 50 outside addresses a day" in preview.visible
    assert members(console, NEWS) == before


@pytest.mark.long
def test_an_owner_pastes_imports_exports_and_moderates_in_the_browser(console, tmp_path):
    for subject in ("Lunch on Friday", "Minutes of the last meeting", "Cheap watches", "New office plants"):
        post(console.dev, BOB, TEAM, subject)
    with Browser(portal.url(console.dev)) as browser:
        portal.sign_in(browser, OLGA)
        assert "Held posts: " in browser.text
        browser.open("/account/lists")
        assert "Held posts: 4" in browser.text
        browser.click(TEAM)
        pasted = f'"Ng, Al" <al@outside.example>; {ADMIN}, pat@partner\njo.outside.example; {BOB}; al@outside.example'
        browser.fill("Addresses of new members", pasted)
        browser.click("Add members")
        for text in ("Can be added: 3", "Is this address complete?", "Will not be added: 3", "is given twice"):
            assert text in browser.text
        assert members(console, TEAM).keys() == {OLGA, MAX, BOB}
        browser.audit_page()
        browser.screenshot("account-list-preview")
        browser.click("Add the ticked addresses")
        assert "Members added: 2." in browser.text and "Ng, Al" in browser.text and "pat@partner" not in browser.text

        (tmp_path / "new.csv").write_bytes("Name;E-Mail\r\n=Zoë();zoe@outside.example\r\n".encode("utf-16"))
        browser.fill("Or import a CSV or text file", str(tmp_path / "new.csv"))
        browser.click("Add members")
        browser.click("Add the ticked addresses")
        browser.fill("Address of a sender", TROLL)
        browser.fill("Ban")
        browser.click("Add sender")
        browser.audit_page()
        browser.screenshot("account-list-owner")
        (tmp_path / "download").mkdir()
        exported = browser.download("Export as CSV", tmp_path / "download").read_text("utf-8-sig")
        rows = {row["address"]: row for row in csv.DictReader(io.StringIO(exported))}
        assert [rows[one]["name"][:5] for one in (OLGA, "zoe@outside.example")] == ["Olga ", "'=Zoë"]
        assert [rows[one]["origin"] for one in (BOB, ADMIN)] == ["Declared", f"Added by {OLGA}"]

        for box in browser.all("[name=post]")[2:]:
            box.click()
        browser.fill("Reason for a rejection", "Please use the wiki.")
        browser.click("Reject")
        assert "Posts rejected: 2." in browser.text
        eventually(lambda: len(received(console.dev, BOB, "> Please use the wiki.")) == 2)
        late = post(console.dev, BOB, TEAM, "After the page was shown")
        browser.fill("All of these")
        browser.click("Approve")
        assert "Posts approved: 2." in browser.text and "After the page was shown" in browser.text
    eventually(lambda: received(console.dev, ADMIN, "Lunch on Friday") and received(console.dev, ADMIN, "Minutes of"))
    assert not received(console.dev, ADMIN, late)
    actions = [action for _, action, _ in trail(console, TEAM)]
    assert actions == ["list.add", "list.add", "list.ban", "list.export", "list.reject", "list.approve"]

    with console.browser(AGENT) as browser:
        browser.open(f"/lists/{TEAM}")
        browser.audit_page()
        browser.screenshot("console-list-origins")
        browser.open(f"/mailboxes/{OLGA}")
        browser.audit_page()
        browser.screenshot("console-list-additions")
        browser.all(f"[value='{TEAM} member {ADMIN}']")[0].click()
        browser.click("Undo")
        browser.click("Undo")
        assert "1 addition undone." in browser.text and ADMIN not in members(console, TEAM)


@pytest.mark.long
def test_origins_follow_a_rename_a_deletion_and_a_restore(tmp_path):
    def account(name, address, **spec):
        return mailbox(address, **spec) | {"metadata": {"name": name}}

    def origins(session):
        return re.findall(r"Added by \S+(?: \(deleted account\))?", session.get(f"/lists/{TEAM}").visible)

    team = mailing_list(TEAM, OLGA)
    team["spec"]["members"].append({"address": MAX, "role": "Owner"})
    new = "olga.new@example.org"
    with Console(tmp_path / "lost", resources=[account("one", OLGA), account("two", MAX), team], nodes=1) as console:
        wait_for_level(console)
        assert portal.signed_in(console.dev, OLGA).post(page(TEAM), {"add": GUEST}).status == 200
        owner = portal.signed_in(console.dev, MAX)
        assert owner.post(page(TEAM), {"add": THIEF}).status == 200
        assert owner.post(page(TEAM), {"rule": "ban", "sender": TROLL}).status == 200
        console.apply(account("one", new, previousAddresses=[OLGA]), account("two", "other@example.org"))
        viewer, deleted = console.login(VIEWER), f"Added by {MAX} (deleted account)"
        eventually(lambda: origins(viewer) == [f"Added by {new}", deleted, deleted])
        console.apply(account("three", MAX, holder="2"))
        eventually(lambda: console.run("mailbox", "access", MAX).returncode == 0)
        assert console.json("mailbox", "access", MAX)["listAdditions"]["entries"] == []
        before = members(console, TEAM)
        place = repository.Directory(tmp_path / "backups")
        place.backup(console.dev)

    with Dev(tmp_path / "fresh", {}) as fresh:
        eventually(lambda: fresh.status()["formatLevel"] >= 7)
        assert place.run("restore", "--all", dev=fresh)["problems"] == []
        console.dev = fresh
        assert [members(console, TEAM)[one] for one in (GUEST, THIEF)] == [before[GUEST], before[THIEF]]
        additions = [console.json("mailbox", "access", one)["listAdditions"]["entries"] for one in (new, MAX)]
        assert [[one["address"] for one in entries] for entries in additions] == [[GUEST], []]
        assert from_outside(console, TROLL, TEAM) == 550


@pytest.mark.long
def test_an_approval_keeps_the_owner_on_record_and_adds_nobody_for_a_secured_account(tmp_path):
    approver = "security@example.org"
    resources = [mailbox(approver), mailing_list(BOARD, ALICE)]
    with Console(tmp_path, {"approvers": {"permissions": [approver]}}, resources, nodes=1) as console:
        wait_for_level(console)
        alice = portal.signed_in(console.dev, ALICE)
        eventually(lambda: alice.get("/account/tickets/new").status == 200)
        assert alice.post(page(BOARD), {"rule": "allow", "sender": GUEST}).status == 403

        def ask(member):
            assert "once an approver agrees" in alice.post(page(BOARD), {"add": member}).visible
            [letter] = eventually(lambda: received(console.dev, approver, member))
            text = email.message_from_string(letter, policy=email.policy.default).get_body(["plain"]).get_content()
            return re.search(r"https://\S+/approve/\S+", text)[0]

        def states():
            return [one["state"] for one in console.json("approval", "list", "--all")["requests"]]

        console.visitor().post(ask(GUEST), {"decision": "approve"})
        eventually(lambda: states() == ["applied"])
        assert f"Added by {ALICE}, approved by {approver}" in alice.get(page(BOARD)).visible
        link = ask(THIEF)
        assert console.json("mailbox", "secure", ALICE)["stopped"] == [f"Request to add {THIEF} to {BOARD}"]
        console.visitor().post(link, {"decision": "approve"})
        eventually(lambda: states() == ["failed", "applied"])
        assert members(console, BOARD).keys() == {ALICE, GUEST}


def test_the_held_posts_of_a_banned_sender_are_marked_and_not_approved(console):
    olga, pest = portal.signed_in(console.dev, OLGA), "pest@outside.example"
    for author, subject in [(pest, "Cheap pens"), ("friend@outside.example", "Regatta")]:
        assert from_outside(console, author, TEAM, subject) == 250
    assert "The sender is banned" in olga.post(page(TEAM), {"rule": "ban", "sender": pest}).visible
    done = olga.post(page(TEAM), {"decide": "approve", "all": olga.get(page(TEAM)).field("all")})
    assert "Still held, because the sender is banned: " in done.visible and "Cheap pens" in done.visible
    eventually(lambda: received(console.dev, BOB, "Regatta"))
    assert not received(console.dev, BOB, "Cheap pens")
