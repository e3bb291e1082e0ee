"""Reading and organising mail in the webmail, in Chromium. The browser reaches the nodes through a load balancer.

The tests share one mailbox. The first ones look at the sample Inbox; those that change mail get a folder of their own.
"""

import contextlib
import email
import re
import urllib.request

import pytest
from selenium.webdriver import ActionChains
from selenium.webdriver.common.keys import Keys

import jmap
import mail
import portal
import webmail_samples as samples
from browser import SIZES
from composer import Balancer
from console import ALICE, BOB, PASSWORD, documents, eventually, mailbox, manifest, passwords
from dev import Dev
from webmail import Webmail
from webmail_samples import append, letter

TEAM = "team@example.org"
RESOURCES = [
    manifest("MailCluster", "mail", {"partitions": 2}),
    manifest("MailDomain", "example-org", {"domain": "example.org"}),
    passwords(),
    mailbox(ALICE, quota={"storage": "2Gi"}),
    mailbox(BOB, shares=[{"address": ALICE, "folder": "INBOX", "role": "Reader"}]),
    mailbox(TEAM, shares=[{"address": ALICE, "role": "Editor"}]),
]
# Chromium's driver cannot start a native drag, so this fires its events.
DRAG = """
const [source, target] = arguments, options = {bubbles: true, cancelable: true, dataTransfer: new DataTransfer()};
source.dispatchEvent(new DragEvent("dragstart", options));
if (!target.dispatchEvent(new DragEvent("dragover", options))) target.dispatchEvent(new DragEvent("drop", options));
source.dispatchEvent(new DragEvent("dragend", options));
"""
TOP_ROW = """
const {left, top} = document.querySelector(".rows").getBoundingClientRect();
return document.elementFromPoint(left + 100, top + 20).closest(".row").querySelector(".row-subject")?.textContent;
"""


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with Dev(tmp_path_factory.mktemp("webmail"), {"all.yaml": documents(RESOURCES)}, nodes=3, restart=False) as dev:
        portal.wait_for_level(dev)
        yield dev


@pytest.fixture(scope="module")
def imap(dev):
    """Alice's mail program, on a node that no test kills."""
    with mail.login(dev.node(2)["imaps"], ALICE, PASSWORD, timeout=90) as client:
        samples.fill_inbox(client)
        yield client


@pytest.fixture(scope="module")
def browser(dev, imap):
    with Balancer(dev.all("https")) as balancer, Webmail(balancer.url) as browser:
        browser.sign_in(ALICE)
        yield browser


@pytest.fixture
def page(browser):
    browser.resize(*SIZES["desktop"])
    browser.open("/mail/")
    browser.wait_for_list()
    yield browser
    errors = [entry["message"] for entry in browser.driver.get_log("browser") if entry["source"] != "network"]
    assert errors == []


@pytest.fixture
def folder(page, imap):
    """Creates and opens a folder with unread messages, which the list shows in the order given."""
    created = []

    def create(name, *subjects):
        assert imap.create(f'"{name}"')[0] == "OK"
        created.append(name)
        for age, subject in enumerate(subjects):
            append(imap, name, letter(subject, hours_ago=age + 1))
        page.open_folder(name)
        page.wait_for_subjects(list(subjects))

    yield create
    imap.select("INBOX", readonly=True)
    for name in created:
        imap.delete(f'"{name}"')


def stored(imap, folder, *criteria):
    """The subjects in a folder as IMAP sees them, sorted."""
    assert imap.select(f'"{folder}"', readonly=True)[0] == "OK"
    uids = imap.uid("SEARCH", *(criteria or ["ALL"]))[1][0].split()
    parts = imap.uid("FETCH", b",".join(uids), "(BODY.PEEK[HEADER.FIELDS (Subject)])")[1] if uids else []
    return sorted(email.message_from_bytes(part[1])["Subject"] for part in parts if isinstance(part, tuple))


def count(imap, folder, item="MESSAGES"):
    return int(re.search(rb"(\d+)\)", imap.status(f'"{folder}"', f"({item})")[1][0])[1])


@contextlib.contextmanager
def offline(page):
    def block(patterns):
        page.driver.execute_cdp_cmd("Network.enable", {})
        page.driver.execute_cdp_cmd("Network.setBlockedURLs", {"urls": patterns})

    block(["*/jmap*"])
    try:
        yield
    finally:
        block([])


def test_the_first_load_is_small_and_fetches_all_files_at_once(dev, page):
    entries = page.script("return performance.getEntries().filter(e => e.responseEnd).map(e => e.toJSON())")
    assert 20_000 < sum(entry["encodedBodySize"] for entry in entries) < 300 * 1024
    # The page names every file, and there are no more than a browser fetches at once.
    named = page.script("return [...document.head.querySelectorAll('link, script')].map(e => e.href ?? e.src)")
    assert {entry["name"] for entry in entries if "/mail/assets/" in entry["name"]} <= set(named)
    assert len(named) <= 6

    # The path for mail programs' settings lies under /mail/ too.
    request = urllib.request.Request(f"{portal.url(dev)}/mail/config-v1.1.xml", headers={"Host": "example.org"})
    assert b"<clientConfig" in urllib.request.urlopen(request, context=mail.no_verification(), timeout=60).read()


def test_a_conversation_folds_what_was_read_and_offers_its_attachments(page, imap, tmp_path):
    assert page.unread_count("Inbox") == 4
    page.wait_for_text("of 2 GiB used")
    page.until(lambda: "Facilities, Bob, me8" in page.row(samples.THREAD).get_attribute("textContent"))
    page.audit_page()
    page.capture("webmail-inbox")

    page.open_conversation(samples.THREAD)
    page.wait_for_body("Here is the floor plan")
    assert (len(page.all(".message")), len(page.all(".message.expanded"))) == (3, 1)
    page.until(lambda: page.unread_count("Inbox") == 3)
    assert count(imap, "INBOX", "UNSEEN") == 3
    page.wait("return document.querySelector('.attachment img').naturalWidth === 96")
    page.audit_page()
    page.capture("webmail-conversation")

    page.find("a, button", "Floor plan").click()
    page.until(lambda: page.all(".viewer-bar"), "the viewer")
    saved = page.download("Download", tmp_path)
    page.press("Close")
    assert (saved.name, saved.read_bytes()) == ("Floor plan.pdf", samples.PLAN)
    page.press("5 more messages")
    page.until(lambda: len(page.all(".message")) == 8)
    page.all(".message-toggle")[2].click()
    page.wait_for_body("Support needs eight")


@pytest.mark.long
def test_a_newsletter_and_right_to_left_mail_are_readable(page):
    page.open_conversation(samples.NEWSLETTER)
    page.wait_for_body("The Weekly Build")
    page.capture("webmail-newsletter")
    page.open_conversation(samples.HEBREW)
    page.wait_for_body("הרשמתך")
    directions = "return [...document.querySelectorAll(arguments[0])].map(e => getComputedStyle(e).direction)"
    assert page.script(directions, ".conversation > h2, .row.open .row-subject") == ["rtl", "rtl"]
    page.capture("webmail-right-to-left")


def test_search_takes_words_and_operators_and_marks_matches(page):
    page.search("payment")
    page.wait_for_subjects([samples.INVOICE])
    assert page.texts(".row mark") == ["Payment"]
    page.audit_page()
    page.capture("webmail-search")
    for text, subjects in [
        ("has:attachment", [f"Re: {samples.THREAD}", samples.INVOICE]),
        ("from:bob subject:lunch", ["Lunch on Thursday?"]),
        ("is:unread in:website", ["Draft of the new home page"]),
        ('to:facilities "away from the kitchen"', [f"Re: {samples.THREAD}"]),
        ("الاجتماع after:2020-01-01", [samples.ARABIC]),
        ("before:2020-01-01", []),
    ]:
        page.search(text)
        page.wait_for_subjects(subjects)
    page.wait_for_text("No messages found")
    page.search("after:tomorrow")
    page.wait_for_text("“tomorrow” is not a date")
    page.open_folder("Flagged")
    page.wait_for_subjects(["Your train tickets to Lyon"])


@pytest.mark.long
def test_a_phone_shows_one_pane_and_back_and_reload_keep_the_place(page):
    page.resize(*SIZES["phone"])
    page.open_conversation(samples.INVOICE)
    assert "Lunch on Thursday?" not in page.page_text
    page.navigate(page.driver.refresh)
    page.wait_for_body("Payment is due")
    page.driver.back()
    page.wait_for_text("Lunch on Thursday?")
    page.press("Folders")
    page.audit_page()
    page.capture("webmail-drawer")
    page.resize(*SIZES["phone"])
    page.folder("Receipts").click()
    page.wait_for_text("No mail in Receipts")
    assert not page.all(".drawer-open")
    page.driver.back()
    page.wait_for_text("Lunch on Thursday?")
    page.open("/mail/#folder=gone")
    page.wait_for_text("This folder was deleted")


@pytest.mark.long
def test_changes_by_other_clients_appear_at_once_also_in_a_second_tab(dev, page, imap):
    first = page.driver.current_window_handle
    page.driver.switch_to.new_window("tab")
    page.open("/mail/")
    page.wait_for_list()
    markup = "<img src=x onerror=alert(1)> & more"
    mail.submit(dev.node(1)["submission"], BOB, PASSWORD, letter(markup))
    page.row(markup)
    page.driver.close()
    page.driver.switch_to.window(first)

    assert "unread" in page.row(markup).get_attribute("class")
    imap.select("INBOX")
    imap.store("*", "+FLAGS", "(\\Seen \\Flagged)")
    page.until(lambda: page.row(markup).get_attribute("class") == "row flagged")
    imap.store("*", "+FLAGS", "(\\Deleted)")
    imap.expunge()
    page.until(lambda: markup not in page.subjects())


def test_commands_change_the_mailbox_and_can_be_undone(page, imap, folder):
    folder("Commands", "One", "Two", "Three")
    page.open_conversation("One")
    page.press("Flag")
    eventually(lambda: stored(imap, "Commands", "FLAGGED", "SEEN") == ["One"])
    page.press("Mark as unread")
    eventually(lambda: count(imap, "Commands", "UNSEEN") == 3)

    for command, destination in [("Archive", "Archive"), ("Delete", "Trash")]:
        page.open_conversation("Two")
        page.press(command)
        page.wait_for_subjects(["One", "Three"])
        eventually(lambda destination=destination: "Two" in stored(imap, destination))
        page.press("Undo")
        page.wait_for_subjects(["One", "Two", "Three"])
        assert "Two" not in stored(imap, destination)

    page.open_conversation("Three")
    page.press("Mark as junk")
    page.open_folder("Junk")
    page.open_conversation("Three")
    page.press("Not junk")
    eventually(lambda: "Three" in stored(imap, "INBOX"))
    assert stored(imap, "Junk") == []


@pytest.mark.long
def test_archiving_a_conversation_leaves_the_replies_in_sent(page, imap, folder):
    folder("Threads")
    question = letter("Question", hours_ago=3)
    answer = letter("Re: Question", sender=ALICE, to=BOB, hours_ago=2, answers=question)
    append(imap, "Threads", question)
    append(imap, "Sent", answer, "\\Seen")
    append(imap, "Threads", letter("Re: Question", hours_ago=1, answers=answer))
    page.until(lambda: page.texts(".row-count") == ["3"])
    page.press("Select Re: Question")
    page.press("Archive")
    page.wait_for_text("2 messages moved to Archive")
    eventually(lambda: stored(imap, "Archive", "SUBJECT", "Question") == ["Question", "Re: Question"])
    assert "Re: Question" in stored(imap, "Sent")


@pytest.mark.long
def test_selected_mail_is_moved_by_dialog_or_drag_and_deleted_only_after_a_question(page, imap, folder):
    folder("Selection", "A", "B", "C", "D", "E")
    page.press("Select A")
    ActionChains(page.driver).key_down(Keys.SHIFT).click(page.control("Select C")).key_up(Keys.SHIFT).perform()
    page.wait_for_text("3 selected")
    page.audit_page()
    page.capture("webmail-selection")
    page.press("Move to folder")
    page.wait_for_text("Projects/Office move")
    page.audit_page()
    page.keys("office", Keys.ENTER)
    eventually(lambda: stored(imap, "Projects/Office move") == ["A", "B", "C"])

    for subject in "DE":
        page.script(DRAG, page.row(subject).find_element("css selector", "a"), page.folder("Trash"))
    page.open_folder("Trash")
    page.open_conversation("D")
    page.press("Delete permanently")
    page.press("Cancel")
    assert stored(imap, "Trash") == ["D", "E"]
    page.press("Delete permanently")
    page.wait_for_text("does not go to the Trash")
    page.press("Delete permanently")
    eventually(lambda: stored(imap, "Trash") == ["E"])
    page.press("Folder actions")
    page.press("Empty Trash")
    page.press("Delete permanently")
    page.wait_for_text("No mail in Trash")
    assert stored(imap, "Trash") == []


@pytest.mark.long
def test_keys_do_what_the_help_lists(page, imap, folder):
    folder("Keys", "First", "Second", "Third")
    page.keys("jjs")
    eventually(lambda: stored(imap, "Keys", "FLAGGED") == ["Second"])
    page.keys("o")
    page.until(lambda: page.texts(".conversation > h2") == ["Second"])
    page.keys("j")
    page.until(lambda: page.texts(".conversation > h2") == ["Third"])
    page.keys("e")
    page.wait_for_subjects(["First", "Second"])
    page.keys("z")
    page.wait_for_subjects(["First", "Second", "Third"])
    page.keys("?")
    page.wait_for_text("Next conversation")
    page.audit_page()
    page.capture("webmail-shortcuts")
    page.keys("e", Keys.ESCAPE)
    page.until(lambda: not page.all("dialog"))
    page.keys("/", "e#", Keys.ESCAPE, "gs")
    page.until(lambda: page.texts("h1") == ["Sent"])
    assert stored(imap, "Keys") == ["First", "Second", "Third"]


@pytest.mark.long
def test_folders_are_created_renamed_moved_and_deleted(page, imap):
    def names():
        return [name for name in mail.folders(imap)[0] if "Tax" in name]

    page.press("New folder")
    page.keys("Receipts", Keys.ENTER)
    page.wait_for_text("A folder with this name is already there")
    page.audit_page()
    page.fill("Name", "Tax")
    page.press("Create")
    page.open_folder("Tax")
    page.press("Actions for Tax")
    page.press("Rename or move")
    page.fill("Name", "Taxes")
    page.fill("Inside", "Receipts")
    page.press("Save")
    eventually(lambda: names() == ["Receipts/Taxes"])
    page.until(lambda: not page.all("dialog"))
    page.script(DRAG, page.folder("Taxes").find_element("css selector", "a"), page.folder("Projects"))
    eventually(lambda: names() == ["Projects/Taxes"])

    append(imap, "Projects/Taxes", letter("Assessment"))
    page.until(lambda: page.unread_count("Taxes") == 1)
    page.press("Folder actions")
    page.press("Delete folder")
    page.wait_for_text("Delete “Taxes” and the message in it?")
    page.press("Delete folder")
    page.until(lambda: page.texts("h1") == ["Inbox"])
    assert names() == []


@pytest.mark.long
def test_shared_mailboxes_offer_what_the_rights_allow(dev, page):
    mail.submit(dev.node(1)["submission"], BOB, PASSWORD, letter("For the team", to=TEAM))
    mail.submit(dev.node(1)["submission"], TEAM, PASSWORD, letter("For Bob", sender=TEAM, to=BOB))
    page.open_folder("Inbox", BOB)
    page.open_conversation("For Bob")
    page.wait_for_body("Some text.")
    assert page.all(".reader .commands :is([aria-label=Archive], [aria-label^=Delete])") == []

    page.open_folder("Inbox", TEAM)
    page.open_conversation("For the team")
    page.press("Archive")
    with mail.login(dev.node(1)["imaps"], TEAM, PASSWORD) as team:
        eventually(lambda: stored(team, "Archive") == ["For the team"])


@pytest.mark.long
def test_the_newest_mail_of_a_large_import_is_usable_before_it_is_indexed(dev, page):
    page.open("about:blank")
    client = jmap.connect(dev, TEAM, PASSWORD)
    imported = client.call("Mailbox/set", create={"new": {"name": "Imported"}})["created"]["new"]["id"]
    samples.append_many(dev.node(2)["imaps"], TEAM, "Imported", 5000)

    def provisional(name, **arguments):
        calls = [[name, {"accountId": client.account, **arguments}, "0"]]
        response = client.post({"using": jmap.ALL, "methodCalls": calls, "provisional": True})
        return response.json()["methodResponses"][0][1]

    query = {"filter": {"inMailbox": imported}, "limit": 2, "calculateTotal": True}
    early = provisional("Email/query", **query)
    assert early["queryState"].startswith("provisional-")
    newest = early["ids"][0]
    assert newest in provisional("Email/set", update={newest: {"keywords/$seen": True}})["updated"]
    assert b"Subject: Report 5000" in client.download(newest).body
    assert provisional("Email/get", ids=[newest], properties=["keywords"])["list"][0]["keywords"] == {"$seen": True}

    page.open("/mail/")
    page.open_folder("Imported", TEAM)
    page.open_conversation("Report 4999")
    complete = client.call("Email/query", **query)
    assert (complete["ids"], complete["total"]) == (early["ids"], 5000)
    page.wait_for_text("5,000 conversations")


@pytest.mark.long
def test_a_long_list_renders_few_rows_keeps_its_place_and_is_changed_as_a_whole(dev, page, imap, folder):
    folder("Reports")
    samples.append_many(dev.node(2)["imaps"], ALICE, "Reports", 600)
    page.wait_for_text("600 conversations")
    for rows, subject in [(300, "Report 300"), (305, "Report 295"), (280, "Report 320")]:
        page.script("document.querySelector('.rows').scrollTop = arguments[0] * 80", rows)
        page.until(lambda subject=subject: page.script(TOP_ROW) == subject, subject)
        assert len(page.all(".row")) < 25
    append(imap, "Reports", letter("Newest"))
    page.wait_for_text("601 conversations")
    page.until(lambda: page.script(TOP_ROW) == "Report 320")
    page.script("document.querySelector('.rows').scrollTop = 1e9")
    page.row("Report 1")

    page.press("Select all")
    page.press("Select Report 2")
    page.wait_for_text("600 selected")
    page.press("Delete")
    page.wait_for_text("600 messages moved to Trash")
    page.wait_for_subjects(["Report 2"])
    page.keys("z")
    page.wait_for_text("601 conversations")
    assert count(imap, "Trash") == 0
    page.press("Folder actions")
    page.press("Mark all as read")
    page.wait_for_text("601 messages marked as read")
    assert count(imap, "Reports", "UNSEEN") == 0


def test_settings_are_stored_on_the_server(dev, page):
    client = jmap.connect(dev, ALICE)
    page.open_settings()
    page.audit_page()
    page.capture("webmail-settings")
    page.fill("Theme", "Dark")
    page.press("Group messages into conversations")
    try:
        stored = {"theme": "dark", "conversations": False} | page.script(
            "return {browserLanguages: navigator.languages.join(),"
            " browserTimeZone: Intl.DateTimeFormat().resolvedOptions().timeZone}"
        )
        eventually(lambda: client.call("Settings/get")["settings"] == stored)
        page.script("localStorage.clear()")
        page.open("/mail/")
        page.until(lambda: re.fullmatch(r"\d+ messages", "".join(page.texts(".list-summary"))))
        assert page.script("return getComputedStyle(document.body).backgroundColor") == "rgb(17, 21, 28)"
        page.open_conversation(samples.THREAD)
        assert len(page.all(".message")) == 1
    finally:
        client.call("Settings/set", settings={})


@pytest.mark.long
def test_changes_made_offline_are_sent_later(page, imap, folder):
    folder("Offline", "Kept", "Archived offline")
    with offline(page):
        page.press("Select Archived offline")
        page.press("Archive")
        page.wait_for_subjects(["Kept"])
        page.wait_for_text("No connection to the server")
        page.capture("webmail-offline")
        assert count(imap, "Offline") == 2
    eventually(lambda: stored(imap, "Offline") == ["Kept"])
    page.until(lambda: "No connection" not in page.page_text)


@pytest.mark.long
def test_signing_out_ends_the_session_and_a_link_survives_signing_in(page):
    page.open_conversation(samples.INVOICE)
    link = page.driver.current_url
    page.press("Account menu")
    page.press("Sign out")
    page.wait("return location.pathname === '/account/login'")
    page.open(link)
    page.wait("return location.pathname === '/account/login' && document.readyState === 'complete'")
    page.fill("Mail address", ALICE)
    page.fill("Password", PASSWORD)
    page.click("Sign in")
    page.wait_for_body("Payment is due")


@pytest.mark.long
def test_changes_and_live_updates_go_on_when_the_node_is_killed(dev, page, imap, folder):
    folder("Failover", "Before", "During")
    dev.kill(0)
    page.press("Select During")
    page.press("Archive")
    mail.wait_for(lambda: stored(imap, "Failover") == ["Before"], within=90, what="the move")
    append(imap, "Failover", letter("After"))
    page.wait_for_subjects(["After", "Before"])
