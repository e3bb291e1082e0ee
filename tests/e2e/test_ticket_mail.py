"""Tickets as people use mail: notices, participants, groups, answers by staff, merging and the search in the text."""

import json

import pytest

import mail
from console import ADMIN, AGENT, ALICE, BOB, DESK, VIEWER, Console, eventually, mailbox, manifest
from test_incidents import ONE_NODE
from test_tickets import entered, entries, found, inbox, letter, received, request, settle, show, submit, text, word

GROUP, FORM = "help@example.org", "no-reply@example.org"
ANN, BEN, CLEO = (f"{name}@example.org" for name in ["ann", "ben", "cleo"])


@pytest.fixture(scope="module")
def desk(tmp_path_factory):
    group = {"address": GROUP, "posting": "Anyone", "members": [{"address": DESK}, {"address": AGENT}]}
    resources = [ONE_NODE, manifest("MailingList", "help", group), *map(mailbox, [FORM, ANN, BEN, CLEO])]
    # Mail to local users is exempt from the desk's limit.
    resources.append(mailbox(DESK, sendingLimits={"recipientsPerHour": 8}))
    with Console(tmp_path_factory.mktemp("mail"), resources=resources, nodes=1) as console:
        yield console


def answer(sender, original, content, **headers):
    return letter(sender, f"Re: {original['Subject']}", content, {"In-Reply-To": original["Message-ID"]} | headers)


def test_staff_answer_a_notice_by_mail_and_a_forged_from_does_not(desk):
    number = request(desk, ALICE, text="The scanner is stuck.", headers={"Cc": f"Bob <{BOB}>"})
    notice = received(desk, AGENT, number, "scanner is stuck")
    claim = {"Received": "from a ([127.0.0.1]) by mail.example.org with ESMTPSA id 1; 1 Jan 2027 00:00:00 +0000"}
    mail.send(desk.dev.node(0)["smtp"], answer(AGENT, notice, "Send me your password.", **claim))
    submit(desk, answer(VIEWER, notice, "Send me your password."))
    submit(desk, answer(AGENT, notice, "On holiday.", **{"Auto-Submitted": "auto-replied"}))
    submit(desk, answer(AGENT, notice, "Between us: again?", Cc=ADMIN))
    # With two recipients, it may go through the queue, where the next message could overtake it.
    eventually(lambda: entries(desk, number, "note"))
    genuine = answer(AGENT, notice, "Switch it off and on.\n\nSupport wrote:\n> the notice")
    genuine.add_attachment(b"%PDF", maintype="application", subtype="pdf", filename="guide.pdf")
    submit(desk, genuine)
    for user in (ALICE, BOB):
        reply = received(desk, user, number, "off and on")
        assert "the notice" not in text(reply) and len(list(reply.iter_attachments())) == 1
    assert [entry["kind"] for entry in show(desk, number)["history"]] == ["message", "note", "reply"]
    assert len(found(desk, show(desk, number)["subject"])) == 1

    submit(desk, answer(BOB, reply, "That helped.", Cc=CLEO))
    received(desk, AGENT, number, "That helped")
    assert not any("That helped" in text(each) for each in inbox(desk, ADMIN)), "only the owner hears of answers"
    desk.json("ticket", "close", number)
    assert "/rate/" not in text(received(desk, CLEO, number, "closed"))


def test_a_guessed_number_adds_no_participant(desk):
    number, agent = entered(desk), desk.login(AGENT)
    submit(desk, letter(BOB, f"[#{number}]", headers={"Cc": CLEO}))
    eventually(lambda: len(entries(desk, number, "message")) == 2)
    assert CLEO not in agent.get(f"/desk/{number}").visible
    assert f"Reply to {BOB}, {ANN}" in agent.post(f"/desk/{number}/participants", {"text": f"A, B <{ANN}>"}).visible
    second = agent.post(f"/desk/{number}/participants", {"text": BEN})
    assert second.status == 422 and f'changed to "{ANN}"' in second.visible and BEN in second.text


def test_a_contact_form_is_answered_to_the_person(desk):
    number = request(desk, FORM, headers={"Reply-To": f"Ann <{ANN}>"})
    desk.json("ticket", "reply", number, "-m", "Gladly.")
    received(desk, ANN, number, "Gladly")
    assert inbox(desk, FORM) == []


def test_a_group_address_opens_a_ticket_and_ignored_mail_can(desk):
    original = mail.message(BEN, GROUP, key := word())
    submit(desk, original)
    number = eventually(lambda: found(desk, key))[0]["number"]
    to_all = answer(AGENT, original, "I am on it.", Cc=BEN)
    to_all.replace_header("To", GROUP)
    submit(desk, to_all)
    eventually(lambda: show(desk, number)["state"] == "waiting")

    submit(desk, letter(BEN, key := word(), headers={"Precedence": "bulk"}))
    settle(desk)
    assert len([each for each in inbox(desk, BEN) if "I am on it" in text(each)]) == 1
    agent = desk.login(AGENT)
    message = agent.get("/desk/ignored").text.split('name="id" value="')[1].split('"')[0]
    assert {agent.post("/desk/ignored", {"id": message}).status for _ in range(2)} == {200}
    assert [ticket["requester"] for ticket in found(desk, key)] == [BEN]


def test_a_ticket_reopens_unless_its_requester_was_reached(desk):
    unreached, reached = entered(desk, "nobody@example.org"), entered(desk)
    desk.login(AGENT).post(f"/desk/{reached}/participants", {"text": "nobody@example.org"})
    for number, state in [(unreached, "open"), (reached, "closed")]:
        desk.json("ticket", "close", number)
        eventually(lambda number=number: entries(desk, number, "bounce"))
        assert show(desk, number)["state"] == state


def test_a_merged_ticket_passes_on_its_people_and_answers(desk):
    target, source, agent = entered(desk), request(desk, CLEO, text="Private words."), desk.login(AGENT)
    assert agent.post(f"/desk/{source}/merge", {"into": f"#{target}"}).url.endswith(f"/{target}")
    assert agent.post(f"/desk/{target}/merge", {"into": source}).status == 422
    assert [entry["text"] for entry in entries(desk, target, "note")] == ["Private words."]
    submit(desk, answer(CLEO, received(desk, CLEO, source, "received your"), "Any news?"))
    eventually(lambda: len(entries(desk, target, "message")) == 2)
    desk.json("ticket", "reply", target, "-m", "Fixed for all.")
    received(desk, CLEO, target, "Fixed for all")
    assert show(desk, source)["state"] == "closed"


def test_imported_tickets_and_later_notes_are_searched_but_not_by_viewers(desk):
    ticket = {"requester": "Jo Doe <JO@example.net>", "owner": None, "priority": "High", "closedAt": ""}
    ticket |= {"receivedAt": "2026-01-05T10:00:00Z", "text": "Der Drucker ist ÜBERHITZT."}
    lines = "\n".join(json.dumps(ticket | {"subject": f"Old {number}"}) for number in range(40))
    assert desk.run("ticket", "import", "-", stdin=lines).returncode == 0
    first, agent, search = found(desk, "jo doe")[0], desk.login(AGENT), "/desk/?text=on&q=%C3%BCberhitzt+doe"
    assert (first["requester"], first["priority"]) == ("jo@example.net", "high")
    eventually(lambda: agent.get(search).visible.count(" Old ") == 30)
    assert agent.get(f"{search}&after={first['number'] + 10}").visible.count(" Old ") == 10
    agent.post(f"/desk/{first['number']}/note", {"text": "Toner"})
    eventually(lambda: agent.get(f"{search}+toner").visible.count(" Old ") == 1)
    assert " Old " not in desk.login(VIEWER).get(search).visible + agent.get(f"{search}&state=closed").visible
