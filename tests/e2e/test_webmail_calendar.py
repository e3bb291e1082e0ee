"""Calendars, invitations and contacts in webmail, in Chromium. The long variant audits and captures each screen."""

import re
from datetime import UTC, datetime

import pytest

import dav
from composer import PIXEL
from console import documents, eventually, mailbox, manifest, passwords
from dav import event, people
from webmail import Webmail

DOMAIN = "calendar.example"
ALICE, BOB, ROOM = (f"{name}@{DOMAIN}" for name in ("alice", "bob", "room"))
RESOURCES = [
    manifest("MailDomain", "own", {"domain": DOMAIN}),
    passwords(),
    mailbox(ALICE, displayName="Alice"),
    mailbox(BOB, displayName="Bob"),
    mailbox(ROOM, displayName="Room 1", room=True),
]
# The last control with this label in the open dialog.
FIELD = """
const labels = [...document.querySelectorAll("dialog[open] label")];
return labels.findLast(e => (e.querySelector("span") ?? e).textContent === arguments[0])?.control;
"""
SET = """
const [field, value] = arguments;
field.value = [...field.options ?? []].find(option => option.text === value)?.value ?? value;
for (const type of ["input", "change"]) field.dispatchEvent(new Event(type, {bubbles: true}));
"""


class Page(Webmail):
    def look(self, name):
        if self.is_thorough:
            self.capture(f"calendar-{name}")
            self.audit_page()

    def field(self, label):
        return self.until(lambda: self.script(FIELD, label), f"the field {label!r}")

    def set(self, **values):
        for label, value in values.items():
            self.script(SET, self.field(label), value)

    def submit(self, label="Save"):
        self.press(label)
        self.until(lambda: not self.all("dialog[open]"), "the dialog to close")

    def show(self, view, day=0):
        self.open(f"/mail/#app=calendar&view={view}&date={local(day)[:10]}")
        self.until(lambda: self.all(f".{view}, .placeholder-title"), view)

    def wait_for_events(self, titles):
        self.until(lambda: sorted(self.texts(".chip-title")) == sorted(titles), f"the events {titles}")

    def open_event(self, title, position=0):
        self.click_on(
            lambda: (
                self.all(f'.chip[title^="{title},"]')[position:][:1] and self.all(f'.chip[title^="{title},"]')[position]
            ),
            title,
        )


def local(day, time="00:00"):
    text = dav.at(day)
    return f"{text[:4]}-{text[4:6]}-{text[6:8]}T{time}"


@pytest.fixture(scope="module", params=["quick", pytest.param("thorough", marks=pytest.mark.long)])
def dev(request, shared_cluster):
    with shared_cluster.join(DOMAIN, {"all.yaml": documents(RESOURCES)}) as dev:
        dev.alice, dev.bob = dav.connect(dev, ALICE), dav.connect(dev, BOB)
        # Five and a half hours ahead of UTC all year.
        dev.alice.call("Settings/set", settings={"timeZone": "Asia/Colombo", "undoSendSeconds": 0})
        with Page(f"https://{dev.node(0)['https']}") as dev.page:
            dev.page.is_thorough = request.param == "thorough"
            dev.page.sign_in(ALICE)
            yield dev


def test_an_invitation_shows_its_conflict_and_is_answered_in_the_message(dev):
    page, alice, bob = dev.page, dev.alice, dev.bob
    alice.put(f"{alice.calendar}dentist.ics", event("Dentist", "X-APP:kept"))
    bob.put(f"{bob.calendar}budget.ics", event("Budget", "LOCATION:<b>Hall</b>", *people(BOB, ALICE)))
    page.open_conversation("Invitation: Budget")
    page.wait_for_text("Overlaps with “Dentist”")
    for label, status in [("Maybe", "TENTATIVE"), ("Decline", "DECLINED"), ("Accept", "ACCEPTED")]:
        page.press(label)
        page.until(lambda label=label: page.texts(".answers [aria-pressed=true]:enabled") == [label], label)
        eventually(lambda status=status: f"PARTSTAT={status}" in bob.copy_of("Budget")[1])
    page.look("invitation")


def test_a_series_with_attendees_is_created_changed_and_ended(dev):
    page, alice, bob = dev.page, dev.alice, dev.bob
    bob.put(f"{bob.calendar}busy.ics", event("Busy", day=1, hour=-4))
    page.press("Calendar")
    page.show("week", 1)
    page.wait_for_events(["Budget", "Dentist"])
    page.press("New event")
    page.set(Title="Stand-up", Start=local(1, "10:30"), Where="Kitchen", Repeat="Daily", Reminder="30 minutes before")
    page.set(**{"Last day (optional)": local(4)[:10]})
    page.field("Attendees").send_keys(f"{BOB}\n{ROOM}\n")
    page.wait_for_text("Busy at this time: ")
    page.look("editor")
    page.submit("Save and notify")
    page.wait_for_events(["Budget", "Dentist", *["Stand-up"] * 4])
    (text,) = (dav.unfolded(text) for text in alice.contents(alice.calendar).values() if "Stand-up" in text)
    assert f"DTSTART;TZID=Asia/Colombo:{dav.at(1)[:8]}T103000" in text and "TRIGGER:-PT30M" in text
    eventually(lambda: "Stand-up" in str(bob.contents(bob.calendar)))
    page.look("week")

    page.open_event("Stand-up", 1)
    page.wait_for_text("Kitchen")
    page.look("event")
    page.press("Edit")
    page.set(Title="Review")
    # An answer that arrives meanwhile is no conflict.
    path, text = bob.copy_of(re.search(r"UID:(\S+)", text)[1])
    bob.put(path, re.sub(rf"PARTSTAT=[\w-]+(?=.*:mailto:{BOB})", "PARTSTAT=TENTATIVE", text))
    eventually(lambda: "PARTSTAT=TENTATIVE" in dav.unfolded("".join(alice.contents(alice.calendar).values())))
    page.submit("Save and notify")
    page.wait_for_events(["Budget", "Dentist", "Review", *["Stand-up"] * 3])
    page.open_event("Stand-up", 1)
    page.set(**{"Apply to": "This and the following events"})
    page.press("Edit")
    page.set(Title="Retro", Start=local(3, "12:00"))
    page.submit("Save and notify")
    page.wait_for_events(["Budget", "Dentist", "Review", "Stand-up", "Retro", "Retro"])
    page.open_event("Retro")
    page.set(**{"Apply to": "This and the following events"})
    page.press("Delete")
    page.wait_for_text("The attendees get a cancellation.")
    page.click_on(lambda: page.all(".button.danger")[0], "Delete")
    page.wait_for_events(["Budget", "Dentist", "Review", "Stand-up"])

    # An edit keeps what another app has written, and asks before it overwrites a newer title.
    page.open_event("Dentist")
    page.press("Edit")
    page.set(Title="Doctor")
    alice.put(f"{alice.calendar}dentist.ics", event("Dentist", "X-APP:newer").replace("Y:Dentist", "Y:Surgeon"))
    page.press("Save")
    page.wait_for_text("also changed elsewhere")
    page.look("conflict")
    page.press("Keep editing")
    assert "SUMMARY:Surgeon" in alice.copy_of("Dentist")[1]
    page.field("All day").click()
    page.press("Save")
    page.submit("Save anyway")
    assert {"X-APP:newer", f"DTSTART;VALUE=DATE:{dav.at()[:8]}"} <= set(alice.copy_of("Dentist")[1].split())
    for view in ["month", "agenda"]:
        page.show(view)
        page.wait_for_events(["Budget", "Doctor", "Review", "Stand-up"])
        page.look(view)


def test_a_calendar_is_created_filled_from_a_file_and_shared(dev, tmp_path):
    page, bob = dev.page, dev.bob
    page.show("week", 70)
    page.press("New calendar")
    page.set(Name="Choir")
    page.submit()
    (tmp_path / "choir.ics").write_text(event("Concert", day=70))
    page.press("Actions for Choir")
    page.script("HTMLInputElement.prototype.click = () => {}")
    page.press("Import a file")
    page.all("#chosen-file")[0].send_keys(str(tmp_path / "choir.ics"))
    page.wait_for_events(["Concert"])
    page.press("Actions for Choir")
    page.press("Share")
    page.set(**{"Colleague's address": BOB})
    page.click_on(lambda: page.all("dialog .primary")[0], "Share")
    page.wait_for_text(f"{BOB} Read")
    page.look("sharing")
    page.submit("Close")
    assert {"displayname": "Choir (Alice)"} in bob.find(bob.calendars, "d:displayname").values()
    page.press("Choir")
    page.wait_for_events([])


def test_a_contact_gets_a_photo_and_completes_an_address(dev, tmp_path):
    page, alice = dev.page, dev.alice
    (tmp_path / "face.png").write_bytes(PIXEL)
    page.open("/mail/#app=contacts")
    page.press("New contact")
    page.set(Name="Zoë Quinn", Email="zq@example.net", Phone="+1 555 0100")
    page.script("HTMLInputElement.prototype.click = () => {}")
    page.press("Choose a photo")
    page.all("#chosen-file")[0].send_keys(str(tmp_path / "face.png"))
    page.until(lambda: page.all("img.photo"), "the photo")
    page.look("contact-editor")
    page.submit()
    (text,) = alice.contents(alice.book).values()
    assert "N:Quinn;Zoë;;;" in text and "PHOTO;ENCODING=b;TYPE=JPEG:/9j/" in text
    page.wait_for_text("zq@example.net")
    page.look("contacts")
    page.press("Organisation")
    page.wait_for_text("Room 1")
    page.press("Mail")
    page.press("New message")
    page.until(lambda: page.all(".composer [role=combobox]"), "the composer")[0].send_keys("zoe")
    page.until(lambda: page.texts(".suggestions li") == ["Zoë Quinnzq@example.net"], "the suggestion")


def test_a_reminder_appears_while_webmail_is_open(dev):
    page, alice = dev.page, dev.alice
    alarm = ["BEGIN:VALARM", "ACTION:DISPLAY", "TRIGGER:-P7D", "END:VALARM"]
    soon = (datetime.now(UTC) - dav.MONDAY).days + 2
    alice.put(f"{alice.calendar}soon.ics", event("Deadline", *alarm, day=soon))
    page.open("/help/")
    page.open("/mail/")
    page.press("Open")
    page.wait_for_text("7 days before")
