"""A user's first day in webmail, in Chromium: menus, panes, the search form, blocking, and the region's formats."""

import re
import smtplib

import pytest
from selenium.webdriver import ActionChains, Keys

import dav
import mail
import screenshots
from browser import AXE, axe_source
from composer import Composer, stored
from console import PASSWORD, documents, eventually, mailbox, manifest, passwords
from dev import ROOT
from webmail import Webmail
from webmail_samples import letter

DOMAIN = "first-day.example"
ALICE, BOB, TEAM = (f"{name}@{DOMAIN}" for name in ("alice", "bob", "team"))
PEST = "pest@example.net"
RESOURCES = [
    manifest("MailDomain", "own", {"domain": DOMAIN}),
    passwords(),
    mailbox(ALICE),
    mailbox(BOB, displayName="Bob Baker"),
    mailbox(TEAM, shares=[{"address": ALICE, "role": "Editor"}]),
]
# Where each of some words begins within an element, from the left.
POSITIONS = """
const [element, words] = arguments, text = element.firstChild;
return words.map(word => {
  const range = new Range(), at = text.data.indexOf(word);
  range.setStart(text, at);
  range.setEnd(text, at + word.length);
  return range.getBoundingClientRect().left;
});
"""


@pytest.fixture(scope="module")
def dev(shared_cluster):
    with shared_cluster.join(DOMAIN, {"all.yaml": documents(RESOURCES)}) as dev:
        dev.alice = dav.connect(dev, ALICE)
        yield dev


@pytest.fixture(scope="module")
def browser(dev):
    with Webmail(f"https://{dev.node(0)['https']}") as browser:
        browser.sign_in(ALICE)
        yield browser


@pytest.fixture
def page(dev, browser):
    browser.open("/help/")
    dev.alice.call("Settings/set", settings={"timeZone": "UTC"})
    browser.open("/mail/")
    browser.wait_for_list()
    return browser


def look(page, name):
    page.capture(f"first-day-{name}")
    page.audit_page()


def append(dev, subject, sender=BOB, user=ALICE, folder="INBOX", at=None):
    with mail.login(dev.node(0)["imaps"], user, PASSWORD) as imap:
        assert imap.append(folder, None, at, letter(subject, sender=sender, to=user).as_bytes())[0] == "OK"


def menu(page):
    return page.until(lambda: page.texts(".menu-item"), "the menu")


def right_click(page, element):
    ActionChains(page.driver).context_click(element).perform()
    return menu(page)


def is_refused(dev, sender):
    try:
        mail.send(dev.node(0)["smtp"], mail.message(sender, ALICE, "Once more"))
    except (smtplib.SMTPRecipientsRefused, smtplib.SMTPDataError):
        return True
    return False


def test_a_sender_is_blocked_from_the_context_menu_and_undo_allows_them_again(dev, page):
    append(dev, "Cheap pens", f"Pest <{PEST.title()}>")
    dev.alice.call("SenderList/set", address=PEST, list="allow")
    right_click(page, page.row("Cheap pens"))
    page.press("Block sender")
    page.press("Block")
    page.wait_for_text("is blocked.")
    page.script("document.querySelector('.toast-action').focus()")
    assert is_refused(dev, PEST)
    page.press("Undo")
    page.wait_for_text("Undone")
    assert not is_refused(dev, PEST)
    assert dev.alice.call("SenderList/set", address=PEST, list="deny")["previous"] == "allow"
    page.open("/account/senders")
    assert PEST in page.text.partition("Denied senders")[2]


def test_blocking_the_address_of_a_list_warns_that_all_its_posts_are_meant(dev, page):
    post = letter("Via the club", sender="Pest via club <club@lists.example>", to=ALICE)
    post["List-Id"] = "The club <club.lists.example>"
    with mail.login(dev.node(0)["imaps"], ALICE, PASSWORD) as imap:
        imap.append("INBOX", None, None, post.as_bytes())
    right_click(page, page.row("Via the club"))
    page.press("Block sender")
    page.wait_for_text("This is the address of a mailing list.")
    page.press("Cancel")


def test_only_another_address_can_be_denied_and_only_for_the_own_mailbox(dev):
    for address in [ALICE.upper(), "example.net", "a b@example.net", ""]:
        assert dev.alice.error("SenderList/set", address=address, list="deny") == "invalidArguments"
    assert dev.alice.error("SenderList/set", address=PEST, list="junk") == "invalidArguments"
    team = dav.connect(dev, TEAM).call("Settings/get")["accountId"]
    refusal = dev.alice.error("SenderList/set", accountId=team, address=PEST, list="deny")
    assert refusal == "accountNotSupportedByMethod"


def test_a_search_in_the_contacts_finds_a_colleague_once(dev, page):
    page.open("/mail/#app=contacts")
    page.wait_for_text("A search also finds your colleagues.")
    page.all("#search")[0].send_keys("baker")
    page.until(lambda: page.texts(".contacts h2, .contact > span.truncate") == ["Organisation", BOB], "the colleague")
    dev.alice.put(f"{dev.alice.book}bob.vcf", dav.card("Bobby Baker", f"EMAIL:{BOB}"))
    page.driver.refresh()
    page.until(lambda: page.texts(".contacts h2, .contact > bdi:not(.muted)") == ["Bobby Baker"], "only the contact")


@pytest.mark.long
def test_a_colleague_who_was_found_can_be_written_to(page):
    page.open("/mail/#app=contacts&find=team")
    page.wait_for_text(TEAM)
    look(page, "contacts")
    page.all(".contact")[0].click()
    page.press(TEAM)
    composer = Composer(page)
    assert composer.recipients("to") == [TEAM]
    composer.press("Discard draft")
    composer.wait_until_closed()


@pytest.mark.long
def test_the_context_menu_opens_by_keyboard_and_acts_on_the_selection(dev, page):
    for subject in ("One", "Two", "Three"):
        append(dev, subject)
    append(dev, "For the team", PEST, TEAM)
    link = page.row("One").find_element("css selector", "a")
    for keys in ([Keys.SHIFT, Keys.F10], ["."]):
        link.send_keys(*keys)
        assert "Mark as read" in menu(page) and page.focused.text == "Reply"
        page.keys(Keys.ESCAPE)
        page.until(lambda: not page.all(".menu") and page.focused == link, "the focus to return")
    right_click(page, page.row("One"))
    # An audit changes the size of the window, which closes a menu.
    page.script(axe_source())
    assert page.driver.execute_async_script(AXE) == [] and page.all(".menu")
    page.keys(Keys.ESCAPE)
    for subject in ("One", "Two"):
        page.press(f"Select {subject}")
    assert "Reply" in right_click(page, page.row("Three"))
    page.keys(Keys.ESCAPE)
    assert not {"Reply", "Block sender"} & set(right_click(page, page.row("Two")))
    page.press("Archive")
    eventually(lambda: all(stored(dev, ALICE, "Archive", subject) for subject in ("One", "Two")))
    assert stored(dev, ALICE, "INBOX", "Three")

    assert "New subfolder" in right_click(page, page.folder("Archive"))
    page.keys(Keys.ESCAPE)
    page.open_folder("Inbox", TEAM)
    assert "Block sender" not in right_click(page, page.row("For the team"))


@pytest.mark.long
def test_panes_keep_their_width_within_limits_and_the_list_can_be_compact(dev, page):
    append(dev, "Narrow")

    def width(pane):
        return page.all(pane)[0].rect["width"]

    before, sidebar, height = width(".list"), width(".sidebar"), page.row("Narrow").rect["height"]
    page.open_conversation("Narrow")
    ActionChains(page.driver).drag_and_drop_by_offset(page.all(".list > .splitter")[0], 120, 0).perform()
    dragged = width(".list")
    assert dragged == pytest.approx(before + 120, abs=1)
    page.all(".sidebar > .splitter")[0].send_keys(Keys.RIGHT, Keys.RIGHT)
    page.open_settings()
    page.fill("Use a compact list")
    page.press("Close")
    eventually(lambda: dev.alice.call("Settings/get")["settings"].get("compactList"))
    page.driver.refresh()
    assert page.row("Narrow").rect["height"] < 0.7 * height
    assert (width(".list"), width(".sidebar")) == (dragged, sidebar + 32)
    look(page, "compact")
    page.all(".list > .splitter")[0].send_keys(Keys.END)
    assert width(".reader") > 400
    page.all(".sidebar > .splitter")[0].send_keys(Keys.ENTER)
    ActionChains(page.driver).double_click(page.all(".list > .splitter")[0]).perform()
    assert (width(".list"), width(".sidebar")) == (before, sidebar)


@pytest.mark.long
def test_the_search_form_writes_a_search_and_shows_it_again(dev, page):
    for subject, sender, year in [("Old rent", BOB, 2019), ("New rent", BOB, 2021), ("Other rent", PEST, 2021)]:
        append(dev, subject, sender, folder="Trash", at=f'"01-Mar-{year} 12:00:00 +0000"')
    page.press("Search options")
    page.wait_for_text("Received since")
    for label, value in [("Sender", "bob"), ("Words in the subject", "rent"), ("Folder", "Trash")]:
        page.fill(label, value)
    page.find("label", "Received since").find_element("css selector", "input").send_keys("01012020")
    look(page, "search-form")
    page.press("Search")
    page.wait_for_subjects(["New rent"])
    assert page.all("#search")[0].get_property("value") == "from:bob subject:rent in:Trash after:2020-01-01"
    page.press("Search options")
    fields = page.until(lambda: page.all("dialog .input"), "the form")
    assert [field.get_property("value") for field in fields] == ["", "bob", "", "rent", "Trash", "2020-01-01", ""]


@pytest.mark.long
def test_a_reply_has_one_prefix_and_stays_in_its_conversation(dev, page):
    append(dev, "AW: Angebot")
    right_click(page, page.row("AW: Angebot"))
    page.press("Reply")
    composer = Composer(page)
    assert composer.field("subject").get_property("value") == "Re: Angebot"
    composer.send()
    page.open_conversation("AW: Angebot")
    page.until(lambda: len(page.all(".conversation .message")) == 2, "the reply")


@pytest.mark.long
def test_an_arabic_subject_with_a_latin_word_keeps_its_order_behind_a_prefix(dev, page):
    words = ["موعد", "Zoom", "غداً"]
    subject = f"Re: {' '.join(words)}"
    append(dev, subject)
    page.open_conversation(subject)
    for element in [page.row(subject).find_element("css selector", ".row-subject"), *page.all(".conversation > h2")]:
        first, second, third = page.script(POSITIONS, element, words)
        assert first > second > third
    look(page, "arabic")


@pytest.mark.long
@pytest.mark.parametrize(
    ("languages", "inbox", "monday", "week", "away"),
    [
        ("nl-NL,en-US", "Postvak IN", True, "wk 53", "Begint op 01-07-2099, 15:00 UTC"),
        ("sv-SE,en-US", "Inbox", True, "W53", "Starts on 2099-07-01 15:00 UTC"),
        ("ja", "受信トレイ", False, None, "2099/07/01 15:00 UTCに開始"),
        ("de-DE", "Posteingang", True, "KW 53", "01.07.2099, 15:00 UTC"),
        ("it-IT", "Posta in arrivo", True, "S53", "Inizia il 01/07/2099, 15:00 UTC"),
        ("pt-BR", "Caixa de entrada", False, None, "Começa em 01/07/2099, 15:00 UTC"),
    ],
)
def test_a_browser_gets_its_language_and_its_regions_clock_and_weeks(dev, page, languages, inbox, monday, week, away):
    append(dev, languages, at='"01-Mar-2020 15:30:00 +0000"')
    reply = {"isEnabled": True, "textBody": "Away", "fromDate": "2099-07-01T15:00:00Z"}
    dev.alice.call("VacationResponse/set", update={"singleton": reply})
    with page.preferring(languages):
        page.driver.refresh()
        page.folder(inbox)
        page.search(f"subject:{languages[:2]} before:2020-03-02")
        page.open_conversation(languages)
        assert page.all(".conversation time")[0].get_attribute("title").endswith("15:30")
        page.capture(f"first-day-{languages[:2]}-mail")
        page.open("/mail/#app=calendar&view=week&date=2026-12-30")
        days = page.until(lambda: page.texts(".week-days .day-label"), "the week")
        assert days[0] == ("28" if monday else "27") and page.texts(".week-number") == [week] * monday
        assert not re.search("[AP]M", "".join(page.texts(".hour-labels")))
        look(page, f"{languages[:2]}-week")
        page.open("/mail/#app=calendar&view=month&date=2027-01-01")
        page.until(lambda: page.all(".month"), "the month")
        assert page.texts(".week-number") == ["53", "1", "2", "3", "4"] * monday
        page.capture(f"first-day-{languages[:2]}-month")
        page.open("/account/")
        assert away in page.text
        look(page, f"{languages[:2]}-account")


@pytest.mark.long
def test_the_guides_show_their_screenshots(page):
    for guide in ("webmail", "phishing", "organise"):
        page.open(f"/help/{guide}")
        images = page.all(".screenshot")
        assert images
        for image in images:
            page.script("arguments[0].scrollIntoView()", image)
            page.until(lambda image=image: image.get_property("naturalWidth"), image.get_attribute("src"))
        page.screenshot(f"guide-{guide}")
        page.audit_page()


@pytest.mark.long
def test_the_script_still_takes_every_screenshot_of_the_guides(tmp_path):
    screenshots.take(tmp_path / "node", tmp_path)
    taken = {file.name: file.stat().st_size for file in (tmp_path / screenshots.GUIDES).iterdir()}
    assert set(taken) == {file.name for file in (ROOT / screenshots.GUIDES).iterdir()}
    assert all(3_000 < size < 80_000 for size in taken.values()), taken
