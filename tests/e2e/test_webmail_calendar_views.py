"""The calendar's page in Chromium: dragging with a mouse, a finger and the keyboard, bars, and search."""

import pytest
from selenium.webdriver import ActionChains, Keys

import dav
from console import documents, eventually, mailbox, manifest, passwords
from dav import calendar, event, people
from test_webmail_calendar import Page, local

DOMAIN = "views.example"
ALICE, BOB, ROOM = (f"{name}@{DOMAIN}" for name in ("alice", "bob", "room"))
RESOURCES = [
    manifest("MailDomain", "own", {"domain": DOMAIN}),
    passwords(),
    mailbox(ALICE, displayName="Alice"),
    mailbox(BOB, displayName="Bob"),
    mailbox(ROOM, displayName="Room 1", room=True),
]
# The point in the window for a day and an hour. Without an hour, it is in the day's cell.
POINT = """
const [date, hour] = arguments;
const day = `[data-day="${Date.parse(date)}"]`;
const box = document.querySelector(hour === null ? `.day-cell${day}` : `.week-column${day}`).getBoundingClientRect();
return [box.left + box.width / 3, hour === null ? box.bottom - 1 : box.top + box.height * hour / 24];
"""
CENTER = "const box = arguments[0].getBoundingClientRect(); return [box.x + box.width / 2, box.y + box.height / 2]"


class Grid(Page):
    def point(self, day, hour=None):
        return self.script(POINT, local(day)[:10], hour)

    def chip(self, title, part=""):
        return self.until(lambda: self.all(f'.chip[title^="{title},"] {part}'), title)[0]

    def mouse(self, kind, point):
        state = {"button": "left", "buttons": int(kind != "mouseReleased"), "clickCount": 1}
        self.driver.execute_cdp_cmd("Input.dispatchMouseEvent", {"type": kind, "x": point[0], "y": point[1], **state})

    def touch(self, kind, *points):
        touches = [{"x": x, "y": y} for x, y in points]
        self.driver.execute_cdp_cmd("Input.dispatchTouchEvent", {"type": kind, "touchPoints": touches})

    def drag(self, start, end):
        for kind, point in [("mousePressed", start), ("mouseMoved", end), ("mouseReleased", end)]:
            self.mouse(kind, point)

    def settle(self):
        self.until(lambda: not self.all(".chip.draft, dialog[open]"), "the move to end")

    def week(self, day, titles):
        self.show("week", day)
        self.wait_for_events(titles)


def times(client, day):
    """The start and end of each occurrence from that Monday to Friday, in hours after the Monday's midnight."""
    midnight = int(dav.MONDAY.timestamp()) + (day * 24 - 9) * 3600
    found = client.call("Event/query", ids=[client.id_of(client.calendar)], start=midnight, end=midnight + 5 * 86_400)
    return sorted(tuple((one["when"][edge] - midnight) / 3600 for edge in ("start", "end")) for one in found["list"])


@pytest.fixture(scope="module")
def dev(shared_cluster):
    with shared_cluster.join(DOMAIN, {"all.yaml": documents(RESOURCES)}) as dev:
        dev.alice, dev.bob = dav.connect(dev, ALICE), dav.connect(dev, BOB)
        dev.alice.call("Settings/set", settings={"timeZone": "UTC"})
        with Grid(f"https://{dev.node(0)['https']}") as dev.page:
            dev.page.is_thorough = True
            dev.page.sign_in(ALICE)
            yield dev


def test_an_event_is_dragged_resized_and_put_back(dev):
    page, alice = dev.page, dev.alice
    alice.put(f"{alice.calendar}gym.ics", event("Gym", "X-APP:kept"))
    page.week(0, ["Gym"])
    page.drag(page.point(0, 9.5), page.point(1, 11))
    eventually(lambda: times(alice, 0) == [(34.5, 35.5)])
    page.settle()
    page.wait_for_text("New time: Tuesday")
    page.drag(page.script(CENTER, page.chip("Gym", ".chip-handle")), page.point(1, 13))
    page.until(lambda: "1:00" in "".join(page.texts(".toasts .toast")), "the new end")
    assert times(alice, 0) == [(34.5, 37)]
    page.press("Undo")
    eventually(lambda: times(alice, 0) == [(34.5, 35.5)])
    assert "X-APP:kept" in alice.copy_of("Gym")[1]

    page.settle()
    page.drag(page.point(3, 15.9), page.point(3, 14.1))
    page.set(Title="Drawn")
    page.submit()
    page.drag(page.point(4, 10.7), page.point(4, 10.7))
    page.submit()
    assert times(alice, 0)[1:] == [(86, 88), (106.5, 107.5)]


@pytest.mark.long
def test_a_series_asks_which_occurrences_and_a_meeting_asks_before_it_notifies(dev):
    page, alice, bob = dev.page, dev.alice, dev.bob
    alice.put(f"{alice.calendar}daily.ics", event("Daily", "RRULE:FREQ=DAILY;COUNT=3", *people(ALICE, BOB), day=7))
    page.week(7, ["Daily"] * 3)
    page.drag(page.point(8, 9.5), page.point(8, 12.5))
    page.wait_for_text("The attendees are notified")
    page.look("move")
    page.submit("Cancel")
    assert times(alice, 7) == [(9, 10), (33, 34), (57, 58)]
    for day, hour, scope, starts in [
        (8, 9.5, "All events of the series", [10, 34, 58]),
        (8, 10.5, "This and the following events", [10, 35, 59]),
        (9, 11.5, "This event", [10, 35, 60]),
    ]:
        page.settle()
        page.drag(page.point(day, hour), page.point(day, hour + 1))
        page.press(scope)
        page.submit("Save and notify")
        expected = [(start, start + 1) for start in starts]
        eventually(lambda expected=expected: times(alice, 7) == times(bob, 7) == expected)


@pytest.mark.long
def test_a_dragged_series_lands_where_it_is_dropped_and_undo_restores_it(dev):
    page, alice, rule = dev.page, dev.alice, f"RRULE:FREQ=WEEKLY;BYDAY=MO,WE;UNTIL={dav.at(114)}"
    alice.put(f"{alice.calendar}swim.ics", event("Swim", rule, day=112))
    page.week(112, ["Swim"] * 2)

    def move(start, end, scope, notice):
        page.drag(page.point(start, 9.5), page.point(end, 9.5))
        page.press(scope)
        page.submit()
        page.wait_for_text(notice)
        page.settle()

    move(114, 115, "All events of the series", "New time: Thursday")
    assert times(alice, 112) == [(33, 34), (81, 82)]
    notice, switch = page.all(".toasts")[0].rect, page.all(".sidebar [href*='app=contacts']")[0].rect
    assert notice["y"] + notice["height"] <= switch["y"]
    page.press("Undo")
    page.until(lambda: page.all(".chip[title*=Wednesday]"), "the earlier days")
    assert times(alice, 112) == [(9, 10), (57, 58)] and rule in alice.copy_of("Swim")[1]

    move(114, 115, "This event", "New time: Thursday")
    move(115, 116, "All events of the series", "has no event at this time: Friday")
    assert times(alice, 112) == [(33, 34), (81, 82)] and not page.all(".toast-action")
    page.open_event("Swim")
    page.set(**{"Apply to": "All events of the series"})
    page.press("Edit")
    page.set(Repeat="Monthly", Start=local(114, "09:00"))
    page.wait_for_text("edited individually are deleted")
    page.look("new-rule")
    page.submit("Cancel")


@pytest.mark.long
def test_an_invitation_and_a_readers_event_do_not_move(dev):
    page, alice, bob = dev.page, dev.alice, dev.bob
    bob.put(f"{bob.calendar}asked.ics", event("Asked", *people(BOB, ALICE), day=14))
    bob.create(f"{bob.calendars}team/", "Team")
    bob.put(f"{bob.calendars}team/theirs.ics", event("Theirs", day=15))
    bob.share(f"{bob.calendars}team/", ALICE, "Reader")
    eventually(lambda: times(alice, 14))
    page.open("/help/")
    page.week(14, ["Asked", "Theirs"])
    assert page.chip("Asked").accessible_name.endswith("not answered")
    assert page.chip("Theirs").accessible_name.endswith("Team (Bob)")
    page.drag(page.point(15, 9.5), page.point(15, 12))
    page.drag(page.point(14, 9.5), page.point(14, 12))
    page.wait_for_text("Only the organiser can move this meeting.")
    assert not page.all(".chip.draft, dialog[open]") and times(alice, 14) == [(9, 10)]
    page.look("states")


@pytest.mark.long
def test_the_keyboard_and_a_finger_move_an_event(dev):
    page, alice = dev.page, dev.alice
    alice.put(f"{alice.calendar}call.ics", event("Call", day=21))
    page.week(21, ["Call"])
    page.script("arguments[0].focus()", page.chip("Call"))
    keys = ActionChains(page.driver).key_down(Keys.SHIFT).send_keys(Keys.RIGHT, Keys.DOWN)
    keys.key_down(Keys.ALT).send_keys(Keys.DOWN).key_up(Keys.ALT).key_up(Keys.SHIFT).perform()
    page.wait_for_text("Enter saves")
    page.keys(Keys.ENTER)
    eventually(lambda: times(alice, 21) == [(33.25, 34.5)])
    page.settle()
    assert page.focused == page.chip("Call")
    page.wait_for_text("New time: Tuesday")
    page.keys("z")
    eventually(lambda: times(alice, 21) == [(9, 10)])

    page.keys("d")
    page.until(lambda: page.all(".day .chip[title*='Monday']"), "the day")
    page.driver.execute_cdp_cmd("Emulation.setTouchEmulationEnabled", {"enabled": True})
    page.touch("touchStart", page.point(21, 9.5))
    page.until(lambda: page.all(".chip.draft"), "the hold")
    page.touch("touchMove", page.point(21, 11.5))
    page.touch("touchEnd")
    page.driver.execute_cdp_cmd("Emulation.setTouchEmulationEnabled", {"enabled": False})
    eventually(lambda: times(alice, 21) == [(11, 12)])
    page.settle()
    page.look("day")


@pytest.mark.long
def test_an_event_of_several_days_is_one_bar_that_can_be_dragged(dev):
    page, alice = dev.page, dev.alice
    dates = [f"DTSTART;VALUE=DATE:{dav.at(70)[:8]}", f"DTEND;VALUE=DATE:{dav.at(73)[:8]}"]
    lines = ["BEGIN:VEVENT", "UID:Fair", f"DTSTAMP:{dav.at()}", "SUMMARY:Fair", *dates, "END:VEVENT"]
    alice.put(f"{alice.calendar}fair.ics", calendar(*lines))
    for view, start, end, expected in [("week", 71, 72, (24, 96)), ("month", 72, 71, (0, 72))]:
        page.show(view, 71)
        page.wait_for_events(["Fair"])
        _, y = page.script(CENTER, page.chip("Fair"))
        page.drag([page.point(start)[0], y], [page.point(end)[0], y])
        eventually(lambda expected=expected: times(alice, 70) == [expected])
        page.settle()


@pytest.mark.long
def test_the_header_searches_events_and_contacts(dev):
    page, alice = dev.page, dev.alice
    alice.put(f"{alice.calendar}audit.ics", event("Yearly audit", day=200))
    for name in ["Ada", "Grace"]:
        alice.put(f"{alice.book}{name}.vcf", dav.card(name))
    page.open("/mail/#app=contacts")
    page.wait_for_text("Ada")
    page.all("#search")[0].send_keys("gra")
    page.until(lambda: page.texts(".contact") == ["Grace"], "one contact")
    page.show("week")
    page.search("audit")
    page.wait_for_events(["Yearly audit"])
    page.look("search")
    page.search("nothing like it")
    page.wait_for_text("No events found")
