"""Labels, accents in searches, other languages and scripts, and the calendar's small month, in Chromium."""

from datetime import timedelta

import pytest
from selenium.webdriver import Keys

import dav
import mail
from console import PASSWORD, documents, eventually, mailbox, manifest, passwords
from webmail import Webmail

pytestmark = pytest.mark.long

DOMAIN = "labels.example"
ALICE, BOB = (f"{name}@{DOMAIN}" for name in ("alice", "bob"))
RESOURCES = [manifest("MailDomain", "own", {"domain": DOMAIN}), passwords(), mailbox(ALICE), mailbox(BOB)]
BYTES = "return performance.getEntries().reduce((sum, entry) => sum + (entry.encodedBodySize ?? 0), 0)"
# The titles of the events whose first line is cut off or lies under another event.
UNREADABLE = """
return [...document.querySelectorAll(".week-column .chip-title")].filter(title => {
  const {left, right, top} = title.getBoundingClientRect();
  const isCovered = x => document.elementFromPoint(x, top + 6)?.closest(".chip") !== title.closest(".chip");
  return [left + 2, right - 2].some(isCovered) || title.scrollWidth > title.clientWidth;
}).map(title => title.textContent);
"""


@pytest.fixture(scope="module")
def dev(shared_cluster):
    with shared_cluster.join(DOMAIN, {"all.yaml": documents(RESOURCES)}) as dev:
        dev.alice = dav.connect(dev, ALICE)
        dev.alice.call("Settings/set", settings={"timeZone": "UTC"})
        yield dev


@pytest.fixture(scope="module")
def browser(dev):
    with Webmail(f"https://{dev.node(0)['https']}") as browser:
        browser.sign_in(ALICE)
        yield browser


@pytest.fixture
def page(browser):
    browser.open("/help/")
    browser.open("/mail/")
    browser.wait_for_list()
    return browser


def look(page, name):
    page.capture(name)
    page.audit_page()


def append(dev, subject, text="Hello", flags=None, sender=BOB):
    message = mail.message(sender, ALICE, subject)
    message.set_content(text)
    with mail.login(dev.node(0)["imaps"], ALICE, PASSWORD) as imap:
        assert imap.append("INBOX", flags, None, message.as_bytes())[0] == "OK"


def found_by_imap(dev, *criteria):
    with mail.login(dev.node(0)["imaps"], ALICE, PASSWORD) as imap:
        imap.select("INBOX", readonly=True)
        return len(imap.search(None, *criteria)[1][0].split())


def labels_of(page, subject):
    return [tag.get_property("textContent") for tag in page.row(subject).find_elements("css selector", ".labels bdi")]


def edit_label(page, name):
    """With the keyboard: the button is invisible until it has the focus."""
    page.until(lambda: page.control(f"Edit the label {name}"), name).send_keys(Keys.ENTER)
    return page.until(lambda: page.all("dialog input"), "the form")[0]


def test_the_tags_of_thunderbird_are_labels_that_can_be_renamed_and_deleted(dev, page):
    append(dev, "Tagged", flags="($Label1 b=c3=bcro=202 NonJunk)")
    page.until(lambda: labels_of(page, "Tagged") == ["Important", "büro 2"], "the labels")
    page.press("büro 2")
    page.wait_for_subjects(["Tagged"])
    field = edit_label(page, "büro 2")
    field.send_keys(Keys.CONTROL, "a", Keys.NULL, "work", Keys.ENTER)
    page.wait_for_text("This name is in use.")
    look(page, "labels-edit")
    field.send_keys(Keys.CONTROL, "a", Keys.NULL, "<b>Office", Keys.ENTER)
    page.until(lambda: page.texts("#list-title") == ["<b>Office"], "the new name")
    page.driver.refresh()
    page.until(lambda: labels_of(page, "Tagged") == ["Important", "<b>Office"], "the stored name")
    assert found_by_imap(dev, "KEYWORD", "b=c3=bcro=202") == 1

    edit_label(page, "<b>Office")
    page.press("Delete label")
    page.until(lambda: page.all("dialog .danger"), "the question")[0].click()
    page.until(lambda: "<b>Office" not in page.page_text, "the label to go")
    # The label goes at once, and its messages lose the keyword afterwards.
    page.until(lambda: found_by_imap(dev, "KEYWORD", "b=c3=bcro=202") == 0, "the keyword to go")
    page.until(lambda: labels_of(page, "Tagged") == ["Important"], "the remaining label")


def test_labels_are_set_by_keyboard_with_the_keywords_of_thunderbird(dev, page):
    append(dev, "Budget")
    page.open_conversation("Budget")
    for typed, expected in [("to do", ["To Do"]), ("R&D/Köln", ["To Do", "R&D/Köln"])]:
        page.keys("l")
        page.until(lambda: page.all("dialog input:focus"), "the field")
        page.keys(typed, Keys.ENTER)
        page.until(lambda expected=expected: page.texts(".conversation .labels bdi") == expected, typed)
    eventually(lambda: found_by_imap(dev, "KEYWORD", "$label4", "KEYWORD", "r=26d/k=c3=b6ln") == 1)
    look(page, "labels-conversation")
    page.press("Change labels")
    page.press("R&D/Köln")
    look(page, "labels-picker")
    page.press("Apply")
    eventually(lambda: found_by_imap(dev, "KEYWORD", "r=26d/k=c3=b6ln") == 0)
    page.keys("z")
    eventually(lambda: found_by_imap(dev, "KEYWORD", "r=26d/k=c3=b6ln") == 1)
    page.search("label:r&d/köln")
    page.wait_for_subjects(["Budget"])
    look(page, "labels-search")


def test_a_search_ignores_accents_in_webmail_but_not_in_imap(dev, page):
    append(dev, "Contract", sender=f"María García <maria@{DOMAIN}>")
    append(dev, "Journey", "Garcia flies to Łódź.")
    for text, subjects in [
        ("garcia", ["Contract", "Journey"]),
        ('from:"maria garcia"', ["Contract"]),
        ("GARCÍA lodz", ["Journey"]),
    ]:
        page.search(text)
        page.until(lambda subjects=subjects: sorted(page.subjects()) == subjects, text)
    assert page.texts(".row mark") == ["Garcia", "Łódź"]
    assert found_by_imap(dev, "FROM", "garcia") == 0


def test_the_flag_does_not_cover_a_right_to_left_preview(dev, page):
    append(dev, "Hebrew", "שלום עולם " * 30, flags="(\\Flagged)")
    row = page.row("Hebrew")
    preview, flag = (row.find_element("css selector", part).rect for part in (".row-preview", ".row-flag .icon"))
    assert preview["x"] + preview["width"] <= flag["x"]
    look(page, "right-to-left")


def test_a_german_page_says_so_in_german_when_it_cannot_start_and_loads_under_120_kib(page):
    page.driver.execute_cdp_cmd("Network.enable", {})
    page.driver.execute_cdp_cmd("Network.setBlockedURLs", {"urls": ["*/jmap*"]})
    try:
        with page.preferring("de-DE"):
            page.driver.refresh()
            page.wait_for_text("Keine Verbindung.")
            look(page, "outage-german")
            page.driver.execute_cdp_cmd("Network.setBlockedURLs", {"urls": []})
            page.wait_for_text("Posteingang")
            page.driver.refresh()
            page.wait_for_list()
            assert 20_000 < page.script(BYTES) < 120 * 1024
    finally:
        page.driver.execute_cdp_cmd("Network.setBlockedURLs", {"urls": []})


def test_the_small_month_picks_a_day_by_keyboard_and_by_mouse(page):
    page.open("/mail/#app=calendar&view=day&date=2031-01-31")
    page.until(lambda: page.all(".date-picker [aria-selected=true] button"), "the month")[0].send_keys(Keys.PAGE_DOWN)
    page.until(lambda: page.focused.accessible_name == "Friday, February 28, 2031", "the end of February")
    page.keys(Keys.DOWN)
    page.until(lambda: page.focused.accessible_name == "Friday, March 7, 2031", "the next week")
    assert page.texts(".date-picker h2") == ["March 2031"] and len(page.all(".date-picker [tabindex='0']")) == 1
    page.keys(Keys.ENTER)
    page.until(lambda: page.texts(".calendar-bar h1") == ["March 7, 2031"], "the day")
    page.press("Next month")
    page.press("Tuesday, April 15, 2031")
    page.until(lambda: page.texts(".calendar-bar h1") == ["April 15, 2031"], "the day")
    look(page, "calendar-small-month")


def test_overlapping_events_keep_their_titles_readable(dev, page):
    hours = {"Workshop": (0, 7), "Call": (0, 1), "Standup": (0, 0.5), "Interview": (2, 4), "Team lunch": (3, 4)}
    for title, (start, end) in hours.items():
        times = [f"DTSTAMP:{dav.at()}", f"DTSTART:{dav.at(1, start)}", f"DTEND:{dav.at(1, end)}"]
        lines = ["BEGIN:VEVENT", f"UID:{title}", f"SUMMARY:{title}", *times, "END:VEVENT"]
        dev.alice.put(f"{dev.alice.calendar}{title.split()[0]}.ics", dav.calendar(*lines))
    page.open(f"/mail/#app=calendar&view=week&date={dav.MONDAY + timedelta(days=1):%F}")
    page.until(lambda: sorted(page.texts(".chip-title")) == sorted(hours), "the events")
    assert page.script(UNREADABLE) == []
    widths = {chip.get_attribute("title").split(",")[0]: chip.rect["width"] for chip in page.all(".chip")}
    assert widths["Call"] > 60 and widths["Team lunch"] > 2 * widths["Call"]
    days, columns = ([round(each.rect["x"]) for each in page.all(part)] for part in (".day-name", ".week-column"))
    assert days == pytest.approx(columns, abs=1)
    size = page.script("return [innerWidth, innerHeight]")
    page.resize(390, 844)
    try:
        on_phone = [column.rect["width"] for column in page.all(".week-column")]
        assert max(on_phone) > 1.4 * min(on_phone)
    finally:
        page.resize(*size)
    look(page, "calendar-overlap")
