"""Attachments, read receipts and unsaved input in the webmail, and the JMAP resources behind them."""

import zipfile
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import pytest
from selenium.webdriver.common.keys import Keys

import jmap
import mail
from composer import received, stored, text_of
from console import PASSWORD, documents, eventually, mailbox, manifest, passwords
from office_samples import INVITATION
from test_webmail_compose import answer, new_message
from webmail import Webmail

DOMAIN = "webmail.example"
ALICE, BOB, SALES, TEAM = (f"{name}@{DOMAIN}" for name in ("alice", "bob", "sales", "team"))
RESOURCES = [
    manifest("MailDomain", "own", {"domain": DOMAIN}),
    passwords(),
    mailbox(ALICE, aliases=[SALES]),
    mailbox(BOB),
    mailbox(TEAM, shares=[{"address": ALICE, "role": "Editor", "sendAs": True}]),
]
WARNS_ON_LEAVING = 'return !dispatchEvent(new Event("beforeunload", {cancelable: true}))'


@pytest.fixture(scope="module")
def dev(shared_cluster):
    with shared_cluster.join(DOMAIN, {"all.yaml": documents(RESOURCES)}) as dev:
        eventually(lambda: dev.status()["formatLevel"] >= 4)
        yield dev


@pytest.fixture(scope="module")
def alice(dev):
    return jmap.connect(dev, ALICE, PASSWORD)


@pytest.fixture(scope="module")
def browser(dev, alice):
    alice.call("Settings/set", settings={"undoSendSeconds": 0})
    with Webmail(f"https://{dev.node(0)['https']}") as browser:
        browser.sign_in(ALICE)
        yield browser


@pytest.fixture
def page(browser):
    browser.open("/help/")
    browser.script("sessionStorage.clear()")
    browser.open("/mail/")
    return browser


def from_bob(dev, message):
    mail.submit(dev.node(0)["submission"], BOB, PASSWORD, message)


def asking(subject, to=ALICE):
    message = mail.message(BOB, to, subject, size=1)
    message["Disposition-Notification-To"] = BOB
    return message


def email_id(client, subject):
    return eventually(lambda: client.call("Email/query", filter={"subject": subject})["ids"])[0]


def test_a_receipt_is_sent_once_from_the_alias_and_never_from_junk(dev, alice):
    original = asking("Tender", SALES)
    from_bob(dev, original)
    key, folders = email_id(alice, "Tender"), alice.mailboxes()
    path = f"/jmap/receipt/{alice.account}/{key}"
    alice.call("Email/set", update={key: {"mailboxIds": {folders["junk"]["id"]: True}}})
    assert alice.http("POST", path).json() == {"sent": False}
    alice.call("Email/set", update={key: {"mailboxIds": {folders["inbox"]["id"]: True}}})
    assert alice.http("GET", path).json() == {"to": [BOB], "redirected": False}
    assert jmap.connect(dev, BOB, PASSWORD).http("POST", path).status == 404
    assert not stored(dev, BOB, "INBOX", "Read: Tender")
    tabs = [jmap.connect(dev, ALICE, PASSWORD) for _ in range(3)]
    with ThreadPoolExecutor() as pool:
        assert {"sent": True} in list(pool.map(lambda tab: tab.http("POST", path).json(), tabs))
    receipt = received(dev, BOB, "Read: Tender")
    assert (receipt["From"], receipt["Return-Path"]) == (SALES, "<>")
    assert receipt.get_param("report-type") == "disposition-notification"
    assert f"Original-Message-ID: {original['Message-ID']}" in receipt.as_string()
    assert alice.call("Email/get", ids=[key])["list"][0]["keywords"].get("$mdnsent")
    assert alice.http("POST", path).json() == {"sent": False}


def test_a_message_that_was_snoozed_twice_is_found_by_its_first_date(dev, alice):
    with mail.login(dev.node(0)["imaps"], ALICE, PASSWORD) as imap:
        imap.append("INBOX", None, '"01-Mar-2020 12:00:00 +0000"', mail.message(BOB, ALICE, "Ancient").as_bytes())
    folder = alice.call("Mailbox/set", create={"new": {"name": "Snoozed"}})["created"]["new"]["id"]
    for _ in range(2):
        key = email_id(alice, "Ancient")
        alice.call("Email/set", update={key: {"mailboxIds": {folder: True}}})
        alice.call("Snooze/set", emailIds=[key], until=f"{datetime.now(UTC):%FT%TZ}")
        eventually(lambda: alice.call("Snooze/get")["until"] == {})
    for year, expected in {2019: [], 2020: [email_id(alice, "Ancient")], 2021: []}.items():
        during = {"after": f"{year}-03-01T00:00:00Z", "before": f"{year}-03-02T00:00:00Z"}
        assert alice.call("Email/query", filter=during)["ids"] == expected, year


def test_a_filled_form_is_discarded_only_after_a_question(page):
    page.open("/mail/#app=contacts")
    page.press("New contact")
    page.until(lambda: page.all("dialog input"), "the form")
    page.keys("Eva")
    assert page.script(WARNS_ON_LEAVING)
    for _ in range(2):
        page.keys(Keys.ESCAPE)
        page.wait_for_text("Discard your changes?")
        page.keys(Keys.ESCAPE)
        page.until(lambda: len(page.all("dialog[open]")) == 1, "the form alone")
    assert page.all("dialog input")[0].get_property("value") == "Eva"
    page.press("Close")
    page.press("Discard")
    page.until(lambda: not page.all("dialog"), "the form to close")
    assert not page.script(WARNS_ON_LEAVING)


@pytest.mark.long
def test_a_typed_signature_is_kept_and_serves_an_alias_but_no_shared_address(dev, page, alice):
    page.open_settings()
    eventually(lambda: page.all(".signatures .editor"))[0].send_keys("Alice, room 7")
    page.until(lambda: page.script(WARNS_ON_LEAVING), "the change")
    page.press("Close")
    page.press("Keep editing")
    page.press("Save signature")
    page.wait_for_text("Saved.")
    page.press("Close")
    from_bob(dev, mail.message(BOB, SALES, "Price"))
    composer = answer(page, "Price", "Reply")
    assert SALES in composer.sender and "Alice, room 7" in composer.editor.text
    identities = alice.call("Identity/get")
    assert [one["email"] for one in identities["list"] if one["id"] in identities["aliasIds"]] == [SALES]


@pytest.mark.long
def test_a_forgotten_attachment_is_noticed_and_a_receipt_comes_back(dev, page):
    composer = new_message(page)
    composer.write(BOB, "Plan", "Anbei der Plan")
    page.press("More options")
    page.press("Ask for a read receipt")
    composer.press("Send")
    page.wait_for_text("You wrote “Anbei”, but no file is attached.")
    page.press("Send anyway")
    assert received(dev, BOB, "Plan")["Disposition-Notification-To"] == f"<{ALICE}>"
    bob = jmap.connect(dev, BOB, PASSWORD)
    assert bob.http("POST", f"/jmap/receipt/{bob.account}/{email_id(bob, 'Plan')}").json() == {"sent": True}
    page.click_row("Read: Plan")
    page.wait_for_text("opened your message")


@pytest.mark.long
def test_the_reader_decides_about_each_receipt(dev, page):
    for subject, choice in {"Declined": "Do not send", "Agreed": "Send receipt"}.items():
        from_bob(dev, asking(subject))
        page.open_conversation(subject)
        page.press(choice)
        eventually(lambda subject=subject: "$mdnsent" in received(dev, ALICE, subject).flags.lower())
    assert "was displayed" in text_of(received(dev, BOB, "Read: Agreed"))
    assert not stored(dev, BOB, "INBOX", "Read: Declined")


@pytest.mark.long
def test_all_files_are_downloaded_and_a_forwarded_invitation_stays_one(dev, page, tmp_path):
    message = mail.message(BOB, ALICE, "Papers", size=1)
    message.add_alternative(INVITATION.replace("example.org", DOMAIN), subtype="calendar", params={"method": "REQUEST"})
    for name, content in [("Büro.bin", b"1"), ("büro.bin", b"2"), ("../up.bin", b"")]:
        message.add_attachment(content, "application", "octet-stream", filename=name)
    from_bob(dev, message)
    page.open_conversation("Papers")
    page.wait_for_text("Room 4")
    with zipfile.ZipFile(page.download("Download all", tmp_path)) as archive:
        files = {name: archive.read(name) for name in archive.namelist()}
    assert b"METHOD:REQUEST" in files.pop("Unnamed.ics")
    assert files == {"Büro.bin": b"1", "büro (2).bin": b"2", "_up.bin": b""}
    composer = answer(page, "Papers", "Forward")
    composer.field("to").send_keys(BOB, ",")
    composer.send()
    invitation = next(received(dev, BOB, "Fwd: Papers").iter_attachments())
    assert (invitation.get_filename(), invitation.get_param("method")) == ("invite.ics", "REQUEST")
    assert "Köln" in invitation.get_content()
