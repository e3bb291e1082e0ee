"""Tickets: from mail to rating, with hostile input, automatic mail, concurrent agents and a killed node."""

import email
import email.policy
import json
import re
import smtplib
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

import mail
from console import ADMIN, AGENT, ALICE, BOB, DESK, PASSWORD, VIEWER, Console, eventually, mailbox

# Acknowledgements are limited for each sender, so the tests that count them have senders of their own.
ROBOT, VICTIM, HURRIED = "robot@example.org", "victim@example.org", "hurried@example.org"
CROWD = [f"user{number}@example.org" for number in range(4)]
SPEC = {
    "categories": ["Accounts", "Delivery"],
    "tiers": [
        {"name": "Gold", "firstResponse": {"businessHours": "2h", "otherwise": "2h"}, "requesters": [ALICE]},
        {"name": "Instant", "firstResponse": {"businessHours": "1s", "otherwise": "1s"}, "requesters": [HURRIED]},
    ],
}
MARKUP = "<img src=x onerror=alert(1)><script>alert(2)</script>"


@pytest.fixture(scope="module")
def desk(tmp_path_factory):
    users = [mailbox(address) for address in (ROBOT, VICTIM, HURRIED, *CROWD)]
    with Console(tmp_path_factory.mktemp("tickets"), nodes=3, desk=SPEC, resources=users) as console:
        yield console


def word():
    return uuid.uuid4().hex[:12]


def letter(sender, subject, text="Please help.", headers=None):
    message = mail.message(sender, DESK, subject)
    message.set_content(text)
    for name, value in (headers or {}).items():
        message[name] = value
    return message


def submit(desk, message, node=0):
    sender = message["From"].addresses[0].addr_spec
    recipients = [each.addr_spec for name in ("To", "Cc") if message[name] for each in message[name].addresses]
    mail.submit(desk.dev.node(node)["submission"], sender, PASSWORD, message, sender, recipients)


def found(desk, search):
    return desk.json("ticket", "list", "--state", "all", "--search", search, "--limit", "1000")


def show(desk, number):
    return desk.json("ticket", "show", number)


def entries(desk, number, kind):
    return [entry for entry in show(desk, number)["history"] if entry["kind"] == kind]


def request(desk, sender, subject="", **content):
    """Mails a request and returns the number of the ticket that it opens."""
    key = word()
    submit(desk, letter(sender, f"{subject} {key}".strip(), **content))
    return eventually(lambda: found(desk, key))[0]["number"]


def entered(desk, requester=BOB):
    """A ticket that staff opened without telling the requester."""
    ticket = desk.json("ticket", "open", "--requester", requester, "--subject", word(), "-m", "Help", "--silent")
    return ticket["number"]


def inbox(desk, address, about=None):
    """The messages in an INBOX, or those about one ticket."""
    folders = mail.contents(mail.login(desk.dev.node(0)["imaps"], address, PASSWORD))
    parsed = [email.message_from_bytes(raw, policy=email.policy.default) for *_, raw in folders["INBOX"][1].values()]
    return [message for message in parsed if about is None or re.search(rf"#{about}\b", message["Subject"])]


def text(message):
    return message.get_body(["plain"]).get_content()


def received(desk, address, number, phrase):
    """Waits for mail about a ticket that contains the phrase."""
    return eventually(lambda: [each for each in inbox(desk, address, number) if phrase in text(each)])[-1]


def link(message):
    return re.search(r"https://\S+", text(message))[0]


def settle(desk):
    """Waits until the desk has handled the mail so far, and its own mail has arrived."""
    number = request(desk, VIEWER)
    desk.json("ticket", "close", number)
    received(desk, VIEWER, number, "closed")


def test_a_request_goes_from_mail_to_rating(desk, tmp_path):
    first = letter(f"Alice <{ALICE}>", "Cannot send from my phone", "Since Monday my phone says 535.")
    first.add_attachment(b"\x89PNG\xff", maintype="image", subtype="png", filename="error.png")
    submit(desk, first)
    ticket = eventually(lambda: found(desk, "phone alice"))[0]
    number = ticket["number"]
    promise = datetime.fromisoformat(ticket["due"]) - datetime.fromisoformat(ticket["receivedAt"])
    assert (ticket["tier"], promise) == ("Gold", timedelta(hours=2))
    acknowledgement = received(desk, ALICE, number, "received your request")
    assert acknowledgement["In-Reply-To"] == first["Message-ID"]
    assert acknowledgement["Auto-Submitted"].startswith("auto-")
    (tmp_path / "guide.pdf").write_bytes(b"%PDF\x00\xff")

    with desk.browser(AGENT) as browser:
        browser.open("/desk/")
        browser.audit_page()
        browser.screenshot("tickets")
        browser.click(f"#{number} Cannot send")
        assert "my phone says 535" in browser.text
        browser.fill("Category", "Accounts")
        browser.fill("Priority", "High")
        browser.click("Save changes")
        browser.click("Add an internal note")
        browser.fill("Note", "Probably the old password.")
        browser.fill("Minutes of work", 5)
        browser.click("Add note")
        browser.fill("Reply to", "Please enter your new password on the phone.")
        browser.fill("Attach files", tmp_path / "guide.pdf")
        browser.fill("Minutes spent", 10)
        browser.click("Send reply")
        reply = received(desk, ALICE, number, "new password")
        assert [part.get_content() for part in reply.iter_attachments()] == [b"%PDF\x00\xff"]
        assert reply["Auto-Submitted"] is None and first["Message-ID"] in reply["References"]
        assert show(desk, number)["state"] == "waiting"

        answer = "It works. Can you also sort my archive?\n\nSupport wrote:\n> Please enter your new password"
        submit(desk, letter(ALICE, "Another subject", answer, {"In-Reply-To": reply["Message-ID"]}))
        eventually(lambda: show(desk, number)["state"] == "open")
        browser.open(f"/desk/{number}")
        browser.click("Offer work outside")
        browser.fill("Work and terms", "Sort the archive: 2 hours at 40 €.")
        browser.audit_page()
        browser.click("Send for acceptance")
        browser.open(link(received(desk, ALICE, number, "2 hours at 40 €")))
        browser.fill("I accept")
        browser.fill("Your name", "Alice")
        browser.audit_page()
        browser.screenshot("ticket-accept")
        browser.click("Send answer")
        assert "You have accepted" in browser.text

        browser.open(f"/desk/{number}")
        browser.screenshot("ticket")
        browser.fill("Reply to", "The archive is sorted.")
        browser.click("Send and close")
        browser.open(link(received(desk, ALICE, number, "archive is sorted")))
        browser.fill("Very satisfied")
        browser.fill("Comment", "Quick and kind.")
        browser.audit_page()
        browser.screenshot("ticket-rate")
        browser.click("Send rating")
        browser.open(f"/desk/{number}")
        assert "Quick and kind." in browser.text
        for path in ("/desk/new", "/request/"):
            browser.open(path)
            browser.audit_page()
            browser.screenshot(path.strip("/").replace("/", "-"))

    ticket = show(desk, number)
    fields = ("state", "owner", "category", "priority", "minutesSpent", "rating")
    assert [ticket[field] for field in fields] == ["closed", AGENT, "Accounts", "high", 15, 5]
    assert [entry["text"] for entry in entries(desk, number, "accepted")] == ["Sort the archive: 2 hours at 40 €."]
    assert not any("old password" in text(message) for message in inbox(desk, ALICE))
    actions = {entry["action"] for entry in desk.audit("ticket") if entry["target"] == f"#{number}"}
    assert actions == {f"ticket.{name}" for name in "open change note reply answer offer accept close rate".split()}


def test_markup_stays_text_and_attachments_are_only_downloaded(desk):
    key = word()
    message = letter(f'"{MARKUP}" <{BOB}>', f"{MARKUP} {key}", f"{MARKUP}\x1b[2J secret")
    message.add_attachment(MARKUP.encode(), maintype="text", subtype="html", filename="<b>page.html")
    submit(desk, message)
    number = eventually(lambda: found(desk, key))[0]["number"]
    agent, viewer = desk.login(AGENT), desk.login(VIEWER)

    for path, times in [(f"/desk/?q={key}", 2), (f"/desk/{number}", 3)]:
        page = agent.get(path)
        assert page.visible.count(MARKUP) == times
        assert not re.search("<script|<img src=x|<b>", page.text)
    assert "\x1b" not in desk.run("ticket", "show", number).stdout
    file = agent.get(f"/desk/{number}/files/1/1")
    assert file.body == MARKUP.encode()
    assert file.headers["Content-Type"] == "application/octet-stream"
    assert file.headers["Content-Disposition"].startswith("attachment")
    assert agent.get(f"/desk/{number}/files/1/2").status == 404

    page = viewer.get(f"/desk/{number}")
    assert key in page.visible and "secret" not in page.text and "page.html" not in page.text
    assert viewer.get(f"/desk/{number}/files/1").status == 403


def test_a_ticket_shows_screenshots_but_no_file_that_only_claims_to_be_one(desk):
    screenshot = (Path(__file__).parents[2] / "docs/images/console-overview.png").read_bytes()
    drawing = f'<svg xmlns="http://www.w3.org/2000/svg">{MARKUP}</svg>'.encode()
    message = letter(BOB, key := word(), "This is what I see.")
    message.add_attachment(screenshot, maintype="image", subtype="png", disposition="inline")
    message.add_attachment(drawing, maintype="image", subtype="png", filename="fake.png")
    message.add_attachment(drawing, maintype="image", subtype="svg+xml", filename="drawing.svg")
    submit(desk, message)
    number = eventually(lambda: found(desk, key))[0]["number"]
    agent, images = desk.login(AGENT), f"/desk/{number}/images/1"

    assert re.findall(r'<img src="(/desk/[^"]*)', agent.get(f"/desk/{number}").text) == [f"{images}/1", f"{images}/2"]
    image = agent.get(f"{images}/1")
    assert image.body == screenshot and image.headers["Content-Type"] == "image/png"
    assert "sandbox" in image.headers["Content-Security-Policy"]
    assert [agent.get(f"{images}/{file}").status for file in (2, 3, 4)] == [404] * 3
    assert desk.login(VIEWER).get(f"{images}/1").status == 403


def test_only_the_requester_reopens_a_ticket_by_its_number(desk):
    original = letter(BOB, key := word())
    submit(desk, original)
    number = eventually(lambda: found(desk, key))[0]["number"]
    desk.json("ticket", "close", number, "--silent")

    other = request(desk, ALICE, f"Re: [#{number}]", headers={"In-Reply-To": original["Message-ID"]})
    assert other != number and show(desk, number)["state"] == "closed"
    assert key not in received(desk, ALICE, other, "received your request").as_string()

    submit(desk, letter(BOB, f"Re: [#{number}]", "Still broken."))
    eventually(lambda: show(desk, number)["state"] == "open")
    assert [entry["actor"] for entry in entries(desk, number, "message")] == [BOB, BOB]


def test_automatic_mail_opens_nothing_and_a_responder_cannot_loop(desk):
    number, key = entered(desk, ROBOT), word()
    desk.json("ticket", "close", number, "--silent")
    for headers in [{"Auto-Submitted": "auto-replied"}, {"Precedence": "bulk"}, {"List-Id": "<news.example.org>"}]:
        submit(desk, letter(ROBOT, f"[#{number}] {key}", headers=headers))
    submit(desk, letter(DESK, key))
    settle(desk)
    assert (found(desk, key), inbox(desk, ROBOT), show(desk, number)["state"]) == ([], [], "closed")
    assert desk.login(VIEWER).get("/desk/ignored").visible.count(key) == 4

    # A responder that neither marks nor threads its mail answers until the desk stops acknowledging.
    for turn in range(12):
        submit(desk, letter(ROBOT, f"{key} {turn}"))
    settle(desk)
    assert len(found(desk, key)) == 12
    eventually(lambda: len(inbox(desk, ROBOT)) >= 10)
    assert len(inbox(desk, ROBOT)) == 10


def test_a_reply_that_cannot_be_delivered_is_noted_on_its_ticket(desk):
    number = entered(desk, "nobody@example.org")
    desk.json("ticket", "reply", number, "-m", "Are you there?")
    assert eventually(lambda: entries(desk, number, "bounce"))[0]["detail"]
    assert show(desk, number)["state"] == "open"


def test_a_second_delivery_counts_once_and_broken_mime_blocks_nothing(desk):
    twice, broken = letter(BOB, key := word()), word()
    submit(desk, twice)
    submit(desk, twice, node=1)
    with smtplib.SMTP(*mail.split(desk.dev.node(0)["submission"]), local_hostname="client.test.example") as client:
        client.starttls(context=mail.no_verification())
        client.login(BOB, PASSWORD)
        parts = "--b\nContent-Type: message/rfc822\n\nContent-Type: multipart/digest; boundary=c\n\n--c\n\n--b--\n--b"
        header = f"From: {BOB}\nSubject: {broken}\nContent-Type: multipart/mixed; boundary=b"
        client.sendmail(BOB, DESK, f"{header}\n\n{parts}")
    settle(desk)
    (ticket,) = found(desk, key)
    assert len(entries(desk, ticket["number"], "message")) == 1
    assert len(found(desk, broken)) == 1


def test_the_web_form_mails_none_of_its_text_and_keeps_what_was_typed(desk):
    visitor, key = desk.visitor(), word()
    form = {"name": "Winner", "requester": "not an address", "subject": f"Winner {key}", "text": "Winner, pay here"}
    refused = visitor.post("/request/", form)
    assert refused.status == 422 and "Winner, pay here" in refused.visible

    for token in ["a", "a", "b", "c", "d"]:
        page = visitor.post("/request/", form | {"requester": VICTIM, "token": token})
        assert "Your request is number" in page.visible
    tickets = found(desk, key)
    assert len(tickets) == 4
    desk.json("ticket", "close", tickets[0]["number"])
    received(desk, VICTIM, tickets[0]["number"], "closed")
    settle(desk)
    messages = inbox(desk, VICTIM)
    assert len(messages) == 3 + 1
    assert not any("Winner" in message["Subject"] + message["To"] + text(message) for message in messages)


def test_a_call_is_entered_without_an_address_and_counts_as_answered(desk):
    agent, key = desk.login(AGENT), word()
    page = agent.post("/desk/new", {"name": "Bob", "subject": key, "text": "Locked out", "answered": "on"})
    assert "Locked out" in page.visible
    (ticket,) = found(desk, key)
    assert (ticket["channel"], ticket["respondedAt"]) == ("phone", ticket["receivedAt"])
    refused = agent.post(f"/desk/{ticket['number']}/reply", {"text": "Hello"})
    assert refused.status == 422 and "no mail address" in refused.visible


def test_a_link_works_once_and_only_when_its_form_is_sent(desk):
    number, visitor = entered(desk), desk.visitor("127.0.0.21")
    links = []
    for work in ["Five hours", "Nine hours"]:
        desk.json("ticket", "offer", number, "-m", work)
        links.append(link(received(desk, BOB, number, work)))
    replaced, current = links
    altered = current[:-8] + ("A" if current[-8] != "A" else "B") + current[-7:]
    answer = {"answer": "decline", "name": "Bob"}

    submit(desk, letter(BOB, f"[#{number}]", f"Why so long? €\n\n> {current}"))
    quoting = eventually(lambda: entries(desk, number, "message")[1:])[0]
    original = desk.login(AGENT).get(f"/desk/{number}/files/{quoting['id']}").body
    for seen_by_staff in [quoting["text"], text(email.message_from_bytes(original, policy=email.policy.default))]:
        assert current[:-64] + "x" * 64 in seen_by_staff

    assert "Nine hours" in visitor.get(current).visible
    for url in [replaced, altered]:
        assert visitor.post(url, answer).status in (400, 403, 404)
    assert visitor.post(current.replace("/accept/", "/rate/"), {"score": 5}).status in (400, 403, 404)
    assert show(desk, number)["awaitsAcceptance"]
    assert visitor.post(current, answer).status == 200
    assert visitor.post(current, answer | {"answer": "accept"}).status == 404
    assert [entry["text"] for entry in entries(desk, number, "declined")] == ["Nine hours"]

    desk.json("ticket", "close", number)
    rating = link(received(desk, BOB, number, "How did we do"))
    assert visitor.get(rating).status == 200 and show(desk, number)["rating"] is None
    assert [visitor.post(rating, {"score": score}).status for score in (6, 2, 5)] == [422, 200, 404]
    assert show(desk, number)["rating"] == 2


def test_two_agents_lose_nothing_and_a_repeated_reply_is_sent_once(desk):
    number, agent, admin = entered(desk), desk.login(AGENT), desk.login(ADMIN)
    path = f"/desk/{number}"
    agent.csrf(), admin.csrf()
    forms = [(agent, "reply", {"text": "Only once", "token": "t"})] * 3
    forms += [(admin, "note", {"text": f"Note {index}", "minutes": 1}) for index in range(3)]
    forms += [(admin, "change", {"priority": "low", "was_priority": "normal", "category": "", "was_category": ""})]
    forms += [(agent, "change", {"priority": "normal", "was_priority": "normal", "category": "Delivery"})]
    with ThreadPoolExecutor(len(forms)) as pool:
        statuses = pool.map(lambda form: form[0].post(f"{path}/{form[1]}", form[2], follow=False).status, forms)
        assert set(statuses) == {303}
    ticket = show(desk, number)
    assert (ticket["priority"], ticket["category"], ticket["minutesSpent"]) == ("low", "Delivery", 3)
    assert agent.post(f"{path}/change", {"priority": "high", "was_priority": "normal"}).status == 422

    seen = agent.get(path).field("seen")
    submit(desk, letter(BOB, f"[#{number}]", "One more thing."))
    settle(desk)
    refused = agent.post(f"{path}/close", {"text": "All done", "seen": seen})
    assert refused.status == 422 and "One more thing." in refused.visible and "All done" in refused.visible
    received(desk, BOB, number, "Only once")
    assert len(inbox(desk, BOB, number)) == 1


def test_staff_are_warned_once_of_a_deadline(desk):
    number = entered(desk, HURRIED)
    for address in (AGENT, ADMIN):
        assert link(received(desk, address, number, "first response is due")).endswith(f"/desk/{number}")
    # The next warning shows that the desk has looked at the deadlines again.
    received(desk, AGENT, entered(desk, HURRIED), "first response is due")
    assert len([each for each in inbox(desk, AGENT, number) if "due soon" in each["Subject"]]) == 1
    assert inbox(desk, VIEWER, number) == []


def test_the_list_is_sorted_by_due_time_across_pages_and_filters(desk):
    key, start = word(), datetime.now(UTC) - timedelta(days=30)
    rows = [
        {"subject": f"{key} {index}", "receivedAt": (start + timedelta(hours=index)).isoformat()}
        | ({"owner": ADMIN} if index % 2 else {})
        | ({"closedAt": (start + timedelta(hours=index + 1)).isoformat()} if index >= 290 else {})
        for index in range(300)
    ]
    lines = "\n".join(json.dumps(row) for row in reversed(rows))
    refused = desk.run("ticket", "import", "-", stdin=lines + '\n{"subject": "no time"}')
    assert refused.returncode == 2 and "line 301" in refused.stderr and found(desk, key) == []
    for imported in (300, 0):
        assert json.loads(desk.run("ticket", "import", "-", "-o", "json", stdin=lines).stdout)["imported"] == imported

    def listed(*filters):
        tickets = desk.json("ticket", "list", "--search", key, "--limit", "1000", *filters)
        return [int(ticket["subject"].split()[1]) for ticket in tickets]

    assert listed("--state", "all") == [*range(290), *range(299, 289, -1)]
    assert listed("--state", "new", "--priority", "normal", "--owner", "none") == list(range(0, 290, 2))
    assert listed("--state", "closed", "--owner", ADMIN) == [299, 297, 295, 293, 291]
    page = desk.login(VIEWER).get("/desk/").visible
    active = len(desk.json("ticket", "list", "--limit", "1000"))
    assert f"Active {active} " in page and "100 or more tickets are overdue" in page


def test_a_node_killed_amid_ticket_mail_loses_and_doubles_nothing(desk):
    key, rounds = word(), 9

    def send(sender):
        for index in range(rounds):
            if sender == CROWD[0] and index in (2, 6):
                killed = desk.dev.node(node := index // 4 + 1)["pid"]
                desk.dev.kill(node)
                eventually(lambda node=node, killed=killed: desk.dev.node(node)["pid"] != killed)
            message = letter(sender, f"{key} {index}")
            # As any sender does, repeat a message whose outcome is unknown.
            mail.wait_for(lambda message=message: submit(desk, message) is None, within=90)
            mail.wait_for(lambda index=index: index % 3 or found(desk, f"{key} {sender} {index}"), within=90)

    with ThreadPoolExecutor(len(CROWD)) as pool:
        list(pool.map(send, CROWD))
    mail.wait_for(lambda: settle(desk) is None, within=120)

    tickets = found(desk, key)
    expected = [(sender, f"{key} {index}") for sender in CROWD for index in range(rounds)]
    assert sorted((ticket["requester"], ticket["subject"]) for ticket in tickets) == expected
    for sender in CROWD:
        eventually(lambda sender=sender: len(inbox(desk, sender)) >= rounds)
        subjects = [f"[#{each['number']}] {each['subject']}" for each in tickets if each["requester"] == sender]
        assert sorted(message["Subject"] for message in inbox(desk, sender)) == sorted(subjects)
    openings = Counter(entry["target"] for entry in desk.audit("ticket.open"))
    assert {openings[f"#{ticket['number']}"] for ticket in tickets} == {1}
