"""Contacts, groups and edits of events through webmail's methods and forms, as another app then sees them."""

import pytest

import dav
from console import documents, mailbox, manifest, passwords
from dav import card, event
from test_webmail_calendar import Page

DOMAIN = "contacts.example"
ALICE = f"alice@{DOMAIN}"
RESOURCES = [
    manifest("MailDomain", "own", {"domain": DOMAIN}),
    passwords(),
    mailbox(ALICE),
]
KIND, MEMBER = "X-ADDRESSBOOKSERVER-KIND:group", "X-ADDRESSBOOKSERVER-MEMBER:"
CARDS = {
    "Eva": ["EMAIL:eva@example.net", "ORG:Acme;Sales", "TEL;TYPE=CELL:+49 171 555", "ADR;TYPE=HOME:;;Kade 3;Ede;;26;"],
    "Ben": ["TEL;TYPE=FAX:123"],
    "Choir": [KIND, f"{MEMBER}urn:uuid:Eva", f"{MEMBER}urn:uuid:Ben"],
}


@pytest.fixture(scope="module")
def dev(shared_cluster):
    with shared_cluster.join(DOMAIN, {"all.yaml": documents(RESOURCES)}) as dev:
        dev.alice = alice = dav.connect(dev, ALICE)
        for name, lines in CARDS.items():
            alice.put(f"{alice.book}{name}.vcf", card(name, *lines))
        yield dev


def test_a_contact_is_found_by_company_and_number(dev):
    for text in ["acme", "Acme, Eva", "0171 555"]:
        assert [one["name"] for one in dev.alice.call("Card/query", text=text)["list"]] == ["Eva.vcf"]


def test_groups_are_shared_with_a_phone_and_complete_to_their_members(dev):
    alice = dev.alice
    (group,) = alice.call("Contact/suggest", text="cho")["groups"]
    assert [(one["name"], one["email"]) for one in group["members"]] == [("Eva", "eva@example.net"), ("Ben", None)]
    fields = {"name": "Board", "isGroup": True, "members": ["mailto:EVA@example.net", "mailto:guest@example.net"]}
    name = alice.call("Card/set", bookId=alice.id_of(alice.book), fields=fields)["name"]
    lines = {KIND, "N:Board;;;;", f"{MEMBER}urn:uuid:Eva", f"{MEMBER}mailto:guest@example.net"}
    assert lines <= set(alice.get(alice.book + name).splitlines())


def test_an_html_description_is_readable_and_survives_a_move_to_tuesday(dev):
    alice, html = dev.alice, 'DESCRIPTION:<b>Plan</b><br><a href="https://example.net/a">Notes</a>'
    alice.put(f"{alice.calendar}a.ics", event("a", html, "RRULE:FREQ=WEEKLY;BYDAY=MO"))
    target = {"calendarId": alice.id_of(alice.calendar), "name": "a.ics"}
    shown = alice.call("Event/get", **target)
    assert shown["descriptionText"] == "Plan\nNotes (https://example.net/a)"
    when = shown["fields"]["when"]
    when |= {"start": when["start"] + 86400, "end": when["end"] + 86400}
    alice.call("Event/set", **target, fields={"when": when})
    assert {html, "RRULE:FREQ=WEEKLY;BYDAY=TU"} <= set(alice.copy_of("a")[1].splitlines())


@pytest.mark.long
def test_the_forms_correct_one_value_and_a_group_becomes_recipients(dev):
    alice = dev.alice
    with Page(f"https://{dev.node(0)['https']}") as page:
        page.sign_in(ALICE)
        page.open("/mail/#app=contacts")

        def show(name):
            page.wait_for_text(name)
            page.click_on(lambda: next(one for one in page.all(".contact") if name in one.text), name)

        before = alice.get(f"{alice.book}Eva.vcf")
        show("Eva")
        page.wait_for_text("(Mobile)")
        page.press("Edit")
        page.set(Postcode="27")
        # Meanwhile, a phone puts another address in front.
        before = before.replace("ADR;", "BDAY;X-APPLE-OMIT-YEAR=1604:1604-03-04\r\nADR:;;Dam 1;;;;\r\nADR;")
        alice.put(f"{alice.book}Eva.vcf", before)
        page.submit()
        assert alice.get(f"{alice.book}Eva.vcf") == before.replace(";26;", ";27;")
        show("Eva")
        page.wait_for_text("March 4")
        page.submit("Close")

        show("Choir")
        page.press("Edit")
        page.field("Members").send_keys("tenor@example.net\n")
        page.submit()
        lines = {*CARDS["Choir"], f"{MEMBER}mailto:tenor@example.net"}
        assert lines <= set(alice.get(f"{alice.book}Choir.vcf").splitlines())

        page.press("Mail")
        page.press("New message")
        page.until(lambda: page.all(".composer [role=combobox]"), "the composer")[0].send_keys("choi")
        page.wait_for_text("2 addresses; members without one: 1")
        page.click_on(lambda: page.all(".suggestions li")[0], "the group")
        page.until(lambda: len(page.all(".composer .recipient")) == 2, "two recipients")
