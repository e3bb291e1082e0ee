"""An ordinary office day in the webmail, in Chromium. The long variant also audits and captures each screen."""

import base64
import email
import email.policy
import json
import subprocess

import pytest
from selenium.webdriver.common.keys import Keys

import jmap
import mail
from browser import SIZES
from composer import PIXEL, Composer, received, stored, text_of
from console import ALICE, BOB, PASSWORD, documents, eventually, mailbox, manifest, passwords
from dev import Dev
from office_samples import INVITATION, winmail
from push_service import PushService
from test_webmail_compose import answer, new_message
from webmail import Webmail

TEAM = "team@example.org"
RESOURCES = [
    manifest("MailCluster", "mail", {"partitions": 2, "nodes": 1, "hostname": "mail.example.org"}),
    manifest("MailDomain", "example-org", {"domain": "example.org"}),
    passwords(),
    mailbox(ALICE, quota={"storage": "2200Ki"}),
    mailbox(BOB),
    mailbox(TEAM, shares=[{"address": ALICE, "role": "Editor", "sendAs": True}]),
]
CLAUSES = '<style>.old{text-decoration:line-through} td,.new{color:#c00}</style><ol start="7" type="I"><li>Price ' \
          '<span class="old">90</span> <span class="new">80</span></li><li value="9">Term</li></ol>'


class Office(Webmail):
    def look(self, name):
        if self.is_thorough:
            self.capture(f"office-{name}")
            self.audit_page()

    def choose(self, *labels):
        for label in labels:
            self.press(label)

    def open_file(self, name):
        self.click_on(lambda: self.all(f'.attachment[title="{name}"]')[-1:] and self.all(f'[title="{name}"]')[-1], name)

    def devtools(self, command, **arguments):
        return self.driver.execute_cdp_cmd(command, arguments)

    def printed(self):
        return base64.b64decode(self.devtools("Page.printToPDF")["data"])


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with PushService(tmp_path_factory.mktemp("push")) as service:
        yield service


@pytest.fixture(scope="module", params=["quick", pytest.param("thorough", marks=pytest.mark.long)])
def dev(request, tmp_path_factory, service):
    with Dev(tmp_path_factory.mktemp("office"), {"all.yaml": documents(RESOURCES)}, 1, by=service.launcher) as dev:
        eventually(lambda: dev.status()["formatLevel"] >= 4)
        service.requests.clear()
        with Office(f"https://{dev.node(0)['https']}") as dev.browser:
            dev.browser.is_thorough = request.param == "thorough"
            dev.browser.sign_in(ALICE)
            yield dev


@pytest.fixture
def alice(dev):
    return jmap.connect(dev, ALICE)


@pytest.fixture
def page(dev, alice):
    dev.browser.open("/help/")
    dev.browser.script("sessionStorage.clear()")
    alice.call("Settings/set", settings={"undoSendSeconds": 0})
    alice.call("Email/set", destroy=alice.call("Email/query")["ids"])
    dev.browser.open("/mail/")
    yield dev.browser
    assert not [entry for entry in dev.browser.driver.get_log("browser") if entry["source"] != "network"]


def letter(subject, html="<p>Hello</p>", to=ALICE):
    message = mail.message(BOB, to, subject)
    message.set_content(html, subtype="html")
    return message


def arrive(dev, *messages):
    for message in messages:
        mail.submit(dev.node(0)["submission"], BOB, PASSWORD, message, BOB, [ALICE])


def test_every_part_of_a_message_is_shown_or_listed(dev, page, service):
    photo, parts, inner = letter("Photo", '<img src="cid:used">'), letter("Parts"), letter("Inner", "<p>Inside</p>")
    for name in ["used", "unused"]:
        photo.add_related(PIXEL, "image", "png", cid=f"<{name}>", filename=f"{name}.png", disposition="inline")
    tnef = winmail("<p>Grüße from Outlook</p>", "Übersicht 2027.txt", "Zürich".encode())
    parts.add_alternative(INVITATION, subtype="calendar", params={"method": "REQUEST"})
    parts.add_attachment(tnef, "application", "ms-tnef", filename="winmail.dat")
    parts.add_attachment(inner, filename="inner.eml")
    broken = {"cut.dat": ("ms-tnef", tnef[:-9]), "bad.pdf": ("pdf", b"%PDF"), "svg.png": ("xml", b"<svg/>")}
    for name, (subtype, content) in broken.items():
        parts.add_attachment(content, "application", subtype, filename=name)
    sign = ["openssl", "smime", "-sign", "-nodetach", "-stream", "-signer", service.pem, "-subject", "Signed"]
    signed = subprocess.check_output([*sign, "-from", BOB], input=inner.as_bytes())
    arrive(dev, photo, parts, email.message_from_bytes(signed, policy=email.policy.SMTP))
    page.open_conversation("Photo")
    page.until(lambda: page.texts(".attachment-name") == ["unused.png"], "the photo")
    page.open_file("unused.png")
    page.until(lambda: page.all(".viewer img"), "the image")
    page.keys(Keys.ESCAPE)
    page.open_conversation("Signed")
    page.wait_for_body("Inside")
    page.open_conversation("Parts")
    page.wait_for_body("Grüße from Outlook")
    for text in ["Budget <b>review", "Room 4, Köln", "July 5, 2027", "8:00", "9:30", "2 weeks, Monday"]:
        page.wait_for_text(text)
    page.look("parts")
    for name, text in {"Übersicht 2027.txt": "Zürich", **dict.fromkeys(broken, "cannot be shown")}.items():
        page.open_file(name)
        page.wait_for_text(text)
        page.press("Close")
    page.open_file("inner.eml")
    page.wait_for_body("Inside")
    page.look("attached")
    page.choose("Close", "Message actions", "View source")
    page.wait_for_text("Content-Type: application/ms-tnef")


@pytest.mark.long
def test_a_wide_table_scrolls_and_a_long_message_prints_in_full(dev, page):
    words = [f"column{number}" for number in range(18)], [f"line{number}" for number in range(200)]
    arrive(dev, letter("Long", f"<table><tr><td>{'<td>'.join(words[0])}</table>{'<br>'.join(words[1])}"))
    page.open_conversation("Long")
    assert page.texts(".row-preview")[0].startswith("column0 column1 ")
    assert page.script("""const {body} = document.querySelector("iframe").contentDocument;
        const scroller = body.querySelector("table").parentNode;
        return !body.style.zoom && scroller.scrollWidth > scroller.clientWidth""")
    pdf = page.printed()
    text = subprocess.check_output(["pdftotext", "-layout", "-", "-"], input=pdf).decode()
    assert all(word in text for word in [*words[0], *words[1], BOB]) and "Inbox" not in text, text
    copy = letter("Printed")
    copy.add_attachment(pdf, "application", "octet-stream", filename="long.pdf")
    arrive(dev, copy)
    page.open_conversation("Printed")
    page.open_file("long.pdf")
    page.until(lambda: "line3" in str(page.texts(".pdf canvas")), "the first page")
    page.look("pdf")


@pytest.mark.long
def test_forwarded_and_pasted_text_keeps_its_meaning(dev, page):
    arrive(dev, letter("Contract", CLAUSES))
    composer = answer(page, "Contract", "Forward")
    composer.field("to").send_keys(BOB, ",")
    composer.type("")
    page.choose("Colour", "Blue")
    composer.type("See", Keys.ENTER)
    composer.transfer("paste", composer.editor, {"text/html": CLAUSES, "text/plain": "Price"})
    page.look("colours")
    composer.send()
    message = received(dev, BOB, "Fwd: Contract")
    assert text_of(message).count("VII. Price ~~90~~ 80\nIX. Term") == 2, text_of(message)
    html = text_of(message, "html")
    assert html.count('start="7"') == html.count("rgb(204, 0, 0)") == 2 and 'color:#1a56db">See' in html, html
    page.choose("Message actions", "Forward as attachment")
    composer = Composer(page)
    composer.write(BOB, " whole", "")
    composer.send()
    [attached] = received(dev, BOB, "Fwd: Contract whole").iter_attachments()
    assert attached.get_filename() == "Contract.eml" and CLAUSES in attached.get_content().get_content()


def save(composer, text):
    composer.type(text)
    composer.shortcut("s")
    composer.wait_for("Draft saved")


@pytest.mark.long
def test_a_forgotten_tab_destroys_no_newer_draft(dev, page):
    composer, first = new_message(page), page.driver.current_window_handle
    composer.write(BOB, "Tabs", "")
    save(composer, "old")
    page.driver.switch_to.new_window()
    page.resize(*SIZES["desktop"])
    page.open("/mail/")
    page.open_draft("Tabs")
    save(Composer(page), "newer ")
    page.driver.close()
    page.driver.switch_to.window(first)
    composer.type("x")
    composer.wait_for("separate draft")
    composer.wait_for("Draft saved")
    assert sorted(map(text_of, stored(dev, ALICE, "Drafts", "Tabs"))) == ["newer old\n", "oldx\n"]


@pytest.mark.long
def test_a_draft_of_most_of_the_quota_is_sent_and_leaves_no_deleted_mail(dev, page, tmp_path):
    (file := tmp_path / "big.bin").write_bytes(bytes(1_000_000))
    composer = new_message(page)
    composer.write(BOB, "Heavy", "")
    composer.element("input[type=file]").send_keys(str(file))
    composer.wait_for("977 KiB")
    page.press("Save and close")
    composer.wait_until_closed()
    page.open_draft("Heavy")
    composer = Composer(page)
    # The attachment's only source goes with the replaced version.
    composer.lose_response_to("replaceDrafts")
    save(composer, "a")
    composer.send()
    assert next(received(dev, BOB, "Heavy").iter_attachments()).get_content() == file.read_bytes()
    page.open("/account/deleted")
    assert "Heavy" not in page.text and not stored(dev, ALICE, "Drafts", "Heavy")


def test_a_scheduled_answer_as_a_team_is_in_its_sent_folder_until_it_is_cancelled(dev, page):
    mail.submit(dev.node(0)["submission"], BOB, PASSWORD, letter("Question", to=TEAM))
    page.open_folder("Inbox", TEAM)
    composer = answer(page, "Question", "Reply")
    composer.type("Soon")
    assert page.all(".conversation .composer")
    page.look("reply")
    page.open_folder("Drafts")
    assert composer.editor.text == "Soon"
    page.choose("More options", "Send later")
    page.look("later")
    page.press("Send later")
    [copy] = eventually(lambda: stored(dev, TEAM, "Sent", "Re: Question"))
    assert "08:00:00" in copy["Date"]
    page.press("Show")
    page.wait_for_text("Cancel sending")
    page.look("scheduled")
    page.press("Cancel sending")
    page.wait_for_text("was not sent")
    assert not stored(dev, TEAM, "Sent", "Re: Question") and not stored(dev, BOB, "INBOX", "Re: Question")
    page.open_draft("Question")
    Composer(page).send()
    eventually(lambda: stored(dev, TEAM, "Sent", "Re: Question"))


@pytest.mark.long
def test_deleting_a_scheduled_message_cancels_it(dev, page):
    new_message(page).write(BOB, "Regretted", "Tomorrow")
    page.choose("More options", "Send later")
    page.press("Send later")
    page.wait_for_text("1 scheduled message")
    page.open_folder("Sent")
    page.press("Select Regretted")
    page.press("Delete")
    page.wait_for_text("was not sent")
    page.until(lambda: "scheduled message" not in page.page_text)
    assert stored(dev, ALICE, "Drafts", "Regretted") and not stored(dev, ALICE, "Sent", "Regretted")


@pytest.mark.long
def test_templates_plain_text_and_a_logo(dev, page, alice):
    composer = new_message(page)
    composer.write(BOB, "Thanks", "We have it.")
    page.choose("More options", "Save as a template")
    page.wait_for_text("Saved in Templates")
    page.press("Discard draft")
    composer = new_message(page)
    page.choose("More options", "Plain text", "More options", "Insert a template", "Thanks")
    page.until(lambda: composer.editor.get_property("value"), "the template")
    composer.field("to").send_keys(BOB, ",")
    page.look("plain")
    composer.send()
    message = received(dev, BOB, "Thanks")
    assert (message.get_content_type(), text_of(message).strip()) == ("text/plain", "We have it.")
    page.open_settings()
    page.until(lambda: page.all(".signature-box .editor"), "the signature")
    composer.transfer("paste", page.all(".signature-box .editor")[0], files=[("logo.png", "image/png", PIXEL)])
    page.until(lambda: page.all(".signature-box img"), "the logo")
    page.press("Save signature")
    page.wait_for_text("Saved.")
    page.press("Close")
    composer = new_message(page)
    composer.write(BOB, "Logo", "Hi")
    composer.send()
    message = received(dev, BOB, "Logo")
    [logo] = [part for part in message.walk() if part.get_content_type() == "image/png"]
    assert f'cid:{logo["Content-ID"].strip("<>")}' in text_of(message, "html")
    alice.call("Identity/set", update={alice.call("Identity/get")["list"][0]["id"]: {"htmlSignature": ""}})


def test_mail_is_found_sorted_snoozed_and_swiped(dev, page, alice):
    letters = [letter(subject) for subject in ["Apple", "Berry", "Cherry"]]
    letters[0].add_attachment(b"1", "application", "pdf", filename="Jahresübersicht.pdf")
    arrive(dev, *letters)
    mail.submit(dev.node(0)["submission"], ALICE, PASSWORD, mail.message(ALICE, ALICE, "Date", size=1))
    for text, subjects in {"ÜBERSICHT": ["Apple"], "disposition": [], "filename:pdf OR berry": ["Berry", "Apple"],
                           "from:me": ["Date"]}.items():
        page.search(text)
        page.wait_for_subjects(subjects)
    page.open_folder("Inbox")
    page.choose("Sort", "By subject")
    page.wait_for_subjects(["Apple", "Berry", "Cherry", "Date"])
    page.open_conversation("Apple")
    page.press("Archive")
    page.until(lambda: page.texts(".conversation > h2") == ["Berry"], "the next conversation")
    page.keys("b")
    page.wait_for_text("Another time")
    page.keys(Keys.ENTER)
    page.wait_for_subjects(["Cherry", "Date"])
    for subject, xs, folder in [("Cherry", (80, 200, 360), "Archive"), ("Date", (360, 200, 40), "Trash")]:
        box = page.row(subject).rect
        points = [[{"x": box["x"] + x, "y": box["y"] + 20}] for x in xs]
        for kind, at in zip(["touchStart", "touchMove", "touchMove", "touchEnd"], [*points, []], strict=True):
            page.devtools("Input.dispatchTouchEvent", type=kind, touchPoints=at)
        eventually(lambda where=(folder, subject): stored(dev, ALICE, *where))
    page.open_folder("Snoozed")
    page.open_conversation("Berry")
    page.wait_for_text("Snoozed until")


@pytest.mark.long
def test_a_list_post_can_be_left_and_filtered(dev, page, service):
    with mail.login(dev.node(0)["imaps"], ALICE, PASSWORD) as imap:
        for result in ["pass", "fail"]:
            imap.append("INBOX", None, None, (
                f"Authentication-Results: mail.example.org; dkim={result} header.d=example.net\r\n"
                "DKIM-Signature: d=example.net; h=From:List-Unsubscribe:\r\n List-Unsubscribe-Post\r\n"
                f"From: ann@example.net\r\nTo: news@example.net\r\nSubject: {result}\r\nList-Id: <news.example.net>\r\n"
                f"List-Unsubscribe: <mailto:leave@example.net>,\r\n <{service.url}/leave>\r\n"
                "List-Unsubscribe-Post: List-Unsubscribe=One-Click\r\n\r\nNews\r\n").encode())
    for result, text in {"pass": "You are unsubscribed", "fail": "Unsubscribe by mail"}.items():
        page.open_conversation(result)
        assert page.control("Reply all")
        page.choose("Unsubscribe", "Unsubscribe")
        page.wait_for_text(text)
    assert [body for _, body in service.requests["/leave"]] == [b"List-Unsubscribe=One-Click"]
    page.look("unsubscribe")
    page.choose("Close", "Message actions", "Filter messages like this")
    page.until(lambda: page.all('input[name=value][value="news.example.net"]'), "the rule")


def test_all_pages_have_the_chosen_language_and_time_zone(dev, page, alice):
    away = {"isEnabled": True, "textBody": "Save", "toDate": "2099-07-01T00:00:00Z"}
    alice.call("VacationResponse/set", update={"singleton": away})
    with mail.login(dev.node(0)["imaps"], ALICE, PASSWORD) as imap:
        imap.append("INBOX", None, '"01-Mar-2020 23:30:00 +0000"', letter("Late").as_bytes())
    page.open_settings()
    page.fill("Time zone", "Asia/Tokyo")
    page.fill("Language", "Deutsch (machine-translated)")
    page.look("settings")
    page.press("Close")
    for text in ["Posteingang", "2. März 2020", "Ihre Abwesenheitsnotiz ist eingeschaltet"]:
        page.wait_for_text(text)
    page.open_conversation("Late")
    page.look("german")
    for language, path, text in [("de", "/account/", "Ein bis 01.07.2099, 09:00 JST"),
                                 ("es", "/help/webmail", "Traducido por un modelo"),
                                 ("fr", "/account/out-of-office", "Fuseau horaire")]:
        alice.call("Settings/set", settings={"language": language, "timeZone": "Asia/Tokyo"})
        page.open(path)
        assert text in page.text and page.script("return document.documentElement.lang") == language
        page.look(language)
    assert page.texts("textarea") == ["Save"] and page.all('[value="2099-07-01T09:00"]')
    page.open("/mail/")
    page.press("Désactiver")
    page.until(lambda: not page.texts(".connection p"), "the banner to go")
    assert b"Se connecter" in alice.http("GET", "/account/login", headers={"Accept-Language": "sv,fr-BE;q=0.8"}).body


@pytest.mark.long
def test_webmail_is_installable_and_notifies_of_new_mail(dev, page, alice, service):
    page.wait_for_list()
    assert page.devtools("Page.getInstallabilityErrors")["installabilityErrors"] == []
    page.devtools("Browser.grantPermissions", permissions=["notifications"])
    # The test takes the place of the browser's connection to its push service.
    subscription = {"endpoint": f"{service.url}/browser", "keys": service.keys}
    page.script("PushManager.prototype.subscribe = async () => ({toJSON: () => arguments[0]})", subscription)
    page.open_settings()
    page.press("Notify me of new mail and reminders on this device")
    page.devtools("ServiceWorker.enable")
    shown = "return navigator.serviceWorker.ready.then(r => r.getNotifications()).then(all => all.map(n => n.title))"
    for number, title in enumerate(["Notifications are on", BOB]):
        message = json.dumps(eventually(lambda at=number: service.pushed("/browser", alice)[at:])[0])
        page.devtools("ServiceWorker.deliverPushMessage", origin=page.url, registrationId="0", data=message)
        page.until(lambda title=title: title in page.script(shown), title)
        arrive(dev, letter("Ring"))
