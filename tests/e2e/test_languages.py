"""The service's mail and public pages in each user's language, and the organisation's name, logo and links."""

import base64
import email
import email.policy
import re
import socket
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest

import mail
import portal
from console import AGENT, ALICE, BOB, PASSWORD, Console, eventually, mailbox, manifest
from webmail import Webmail

CARLA, DAAN, EMI, LIST = "carla@example.org", "daan@example.org", "emi@example.org", "board@example.org"
NAME = "Müller & <Söhne> $(POD_NAME)"
LOGO = b"""<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 60 30"><script>document.title = "ran"</script>
<rect width="60" height="30" rx="6" fill="#0a7d55"/><circle cx="30" cy="15" r="9" fill="#fff"/></svg>"""
LINKS = [
    {"label": "Impressum", "url": "https://example.org/legal?a=1&b=2"},
    {"label": "Save", "url": "mailto:privacy@example.org"},
]


def speaking(tags):
    return {"Accept-Language": tags}


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    organisation = {"name": NAME, "logo": base64.encodebytes(LOGO).decode(), "links": LINKS, "language": "de-CH"}
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        relay = {"host": "127.0.0.1", "port": closed.getsockname()[1], "tls": "None"}
        cluster = {"partitions": 2, "organisation": organisation, "welcome": {}, "smtp": {"relay": relay}}
        members = [{"address": DAAN, "role": "Moderator"}]
        resources = [
            manifest("MailCluster", "mail", cluster),
            manifest("MailingList", "board", {"address": LIST, "posting": "Moderated", "members": members}),
            *map(mailbox, (CARLA, DAAN, EMI)),
        ]
        with Console(tmp_path_factory.mktemp("languages"), resources=resources) as console:
            portal.wait_for_level(console.dev)
            yield console


def received(console, address, subject):
    """Waits for a message whose subject matches."""

    def find():
        with mail.login(console.dev.node(0)["imaps"], address, PASSWORD) as client:
            count = int(client.select("INBOX")[1][0])
            parts = client.fetch("1:*", "(BODY.PEEK[])")[1] if count else []
        found = [email.message_from_bytes(each[1], policy=email.policy.default) for each in parts if len(each) == 2]
        return [message for message in found if re.search(subject, message["Subject"])]

    return eventually(find, within=30)[0]


def text_of(message):
    return message.get_body(("plain",)).get_content()


def visit(console, address, tags):
    """The user opens an account page in a browser with these languages."""
    session = portal.signed_in(console.dev, address)
    assert session.get("/account/", speaking(tags)).status == 200
    return session


def test_a_user_without_a_browser_gets_mail_in_the_language_of_the_organisation(console):
    welcome = received(console, BOB, "^Willkommen")
    assert welcome["From"].addresses[0].display_name == NAME
    assert "/help/phishing" in text_of(welcome) and "Von einem Sprachmodell übersetzt." in text_of(welcome)


def test_notices_follow_the_browser_in_which_the_user_last_was(console):
    carla = visit(console, CARLA, "it-IT,it;q=0.9")
    carla.post("/account/forwarding", {"to": BOB, "keep": "true"}, headers=speaking("it-IT"))
    assert BOB in text_of(received(console, CARLA, "inoltro"))
    carla.post("/account/forwarding", {"stop": "true"}, headers=speaking("en-US"))
    assert "Mail is no longer forwarded." in text_of(received(console, CARLA, "^Your forwarding was changed$"))


def test_a_moderator_and_an_author_each_read_their_own_language_and_the_commands_stay(console):
    visit(console, DAAN, "nl")
    visit(console, EMI, "ja")
    node = console.dev.node(0)
    mail.submit(node["submission"], EMI, PASSWORD, mail.message(EMI, LIST, "Save {list}", size=1))
    assert "Save {list}" in text_of(received(console, EMI, "承認"))
    notice = received(console, DAAN, r"Save \{list\}.*goedk")
    assert "approve" in text_of(notice) and "moderated" not in text_of(notice)
    reply = mail.message(DAAN, notice["Reply-To"], "Re")
    reply.set_content("approve")
    mail.submit(node["submission"], DAAN, PASSWORD, reply)
    received(console, DAAN, r"Save \{list\}$")


def test_a_bounce_is_translated_for_its_reader_but_not_for_programs(console):
    visit(console, ALICE, "fr-FR")
    mail.submit(console.dev.node(0)["submission"], ALICE, PASSWORD, mail.message(ALICE, "far@example.net", "Far"))
    (entry,) = eventually(lambda: console.json("queue", "list"))
    assert console.run("queue", "bounce", entry["id"]).returncode == 0
    bounce = received(console, ALICE, "^Votre message")
    assert "destinataires" in text_of(bounce) and "Action: failed" in bounce.as_string()


def test_the_help_form_and_its_confirmation_are_in_the_visitors_language(console):
    visitor, spanish = console.visitor(), speaking("es-ES")
    form = visitor.get("/request/", spanish)
    assert 'lang="es"' in form.text and "How can we help?" not in form.text and "Get help" not in form.text
    refused = visitor.post("/request/", {"requester": "nobody", "subject": "Save", "text": "Save"}, headers=spanish)
    assert "Introduzca una dirección de correo" in refused.visible
    assert ">Save</textarea>" in refused.text
    visitor.post("/request/", {"requester": AGENT, "subject": "Save", "text": "Save"}, headers=spanish)
    assert "Hemos recibido" in text_of(received(console, AGENT, r"^\[#\d+\] .*solicitud"))
    assert 'lang="en"' in console.login(AGENT).get("/desk/", spanish).text


def test_the_status_page_follows_each_visitor_and_leaves_what_staff_wrote(console):
    start = datetime.now(UTC).replace(hour=14, minute=5) + timedelta(days=2)
    window = {"start": f"{start:%Y-%m-%dT%H:%M}", "end": f"{start + timedelta(hours=1):%Y-%m-%dT%H:%M}"}
    fields = {"title": "Outage", "description": "Thank you", "sending": "on"} | window
    assert console.login(AGENT).post("/incidents/new/maintenance", fields).status == 200

    def status_with(text, tags):
        page = console.visitor().get("/status/", speaking(tags))
        return text in page.text and page

    for tags, heading, time in [
        ("de", "Geplante Wartung", f"{start:%d.%m.%Y}, 14:05"),
        ("sv-SE,en", "Planned maintenance", f"{start:%Y-%m-%d} 14:05"),
        ("en-US", "Planned maintenance", f"{start:%b %-d, %Y}, 2:05 PM"),
    ]:
        page = eventually(partial(status_with, time, tags))
        assert heading in page.visible and ">Outage</h3>" in page.text and "Thank you" in page.visible


def test_every_page_shows_the_organisation_and_its_logo_runs_no_script(console):
    def check(name):
        page.until(lambda: page.script("return document.querySelector('.own-logo')?.naturalWidth"), "the logo")
        assert NAME in page.page_text
        links = page.script("return [...document.links].map(a => ({label: a.textContent, url: a.href}))")
        assert all(link in links for link in LINKS)
        page.audit_page()
        page.screenshot(f"organisation-{name}")

    subject = "Re: تقرير Excel الشهري"
    mail.send(console.dev.node(0)["smtp"], mail.message("far@example.net", ALICE, subject, size=900_000))
    with Webmail(portal.url(console.dev)) as page:
        page.open("/account/login")
        check("sign-in")
        page.sign_in(ALICE)
        check("webmail")
        with page.preferring("de-DE"):
            page.open("/account/storage")
            check("account")
            assert page.texts("bdi[dir=rtl]") == [subject]
            for path in ("/status/", "/request/"):
                page.open(console.url + path)
                check(path.strip("/"))
        for logo in (page.script("return document.querySelector('.own-logo').src"), "/account/logo"):
            page.open(logo)
            assert page.driver.title != "ran" and page.all("rect")
