"""Writing mail in the webmail, in Chromium. The browser reaches the nodes through a load balancer."""

import pytest
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.ui import Select

import jmap
import mail
import portal
from composer import PIXEL, Balancer, Composer, received, stored, text_of
from console import ALICE, BOB, PASSWORD, documents, eventually, mailbox, manifest, passwords
from dev import Dev
from webmail import Webmail

CAROL, SALES = "carol@example.org", "sales@example.org"
RESOURCES = [
    manifest("MailCluster", "mail", {"partitions": 2, "smtp": {"maxMessageSize": "2Mi"}}),
    manifest("MailDomain", "example-org", {"domain": "example.org"}),
    passwords(),
    mailbox(ALICE, displayName="Alice Archer", aliases=[SALES]),
    mailbox(BOB, displayName="Bob Baker"),
    mailbox(CAROL, displayName="Carol Clark"),
]


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with Dev(tmp_path_factory.mktemp("compose"), {"all.yaml": documents(RESOURCES)}, nodes=3, restart=False) as dev:
        portal.wait_for_level(dev)
        yield dev


@pytest.fixture(scope="module")
def balancer(dev):
    with Balancer(dev.all("https")) as balancer:
        yield balancer


@pytest.fixture(scope="module")
def browser(dev, balancer):
    set_undo_delay(dev, 0)
    with Webmail(balancer.url) as browser:
        browser.sign_in(ALICE, PASSWORD)
        yield browser


@pytest.fixture
def page(browser):
    # Unsaved text of the previous test would be reopened.
    browser.open("/help/")
    browser.driver.execute_script("sessionStorage.clear()")
    browser.open("/mail/")
    return browser


def set_undo_delay(dev, seconds):
    jmap.connect(dev, ALICE).call("Settings/set", settings={"undoSendSeconds": seconds})


def new_message(page):
    page.press("New message")
    return Composer(page)


def answer(page, subject, how):
    page.open_conversation(subject)
    page.press(how)
    return Composer(page)


def test_a_formatted_message_reaches_all_recipients_with_a_text_alternative(dev, page):
    composer = new_message(page)
    composer.field("to").send_keys("bak")
    composer.wait_for("Bob Baker")
    composer.field("to").send_keys(Keys.ENTER)
    composer.press("Add Bcc")
    composer.transfer("paste", composer.field("bcc"), {"text/plain": f"Clark, Carol <{CAROL}>;\n{SALES}\n{CAROL}"})
    assert composer.recipients("bcc") == [f"Clark, Carol {CAROL}", SALES]
    composer.field("subject").send_keys("Plan for <Friday>")
    composer.type("Hello ")
    composer.press("Bold")
    composer.type("Bob")
    composer.press("Bold")
    composer.type(" & co,", Keys.ENTER)
    composer.press("Bulleted list")
    composer.type("Grüße", Keys.ENTER)
    composer.press("Link")
    page.focused.send_keys("example.net/plan", Keys.ENTER)
    page.audit_page()
    page.capture("webmail-compose")
    composer.shortcut(Keys.ENTER)
    composer.wait_until_closed()

    message = received(dev, BOB, "Plan for <Friday>")
    assert (message["From"], message["To"]) == (f"Alice Archer <{ALICE}>", f"Bob Baker <{BOB}>")
    assert text_of(message) == "Hello Bob & co,\n- Grüße\n- example.net/plan\n"
    html = text_of(message, "html")
    assert "<b>Bob</b>" in html and "&amp; co" in html and '<a href="https://example.net/plan">' in html
    assert "Bcc" not in received(dev, CAROL, "Plan for <Friday>")
    [sent] = stored(dev, ALICE, "Sent", "Plan for <Friday>")
    assert CAROL in sent["Bcc"] and "\\Draft" not in sent.flags
    assert not stored(dev, ALICE, "Drafts", "Plan for <Friday>")


@pytest.mark.long
def test_mistakes_are_explained_and_nothing_is_sent(dev, page):
    composer = new_message(page)
    composer.press("Send")
    composer.wait_for("Add at least one recipient.")
    composer.write("bob@example", "Mistakes", "Still here")
    composer.press("Send")
    composer.wait_for("“bob@example” is not a valid mail address.")
    composer.field("to").send_keys(Keys.BACKSPACE, ".org,", "nobody@example.org")
    composer.press("Send")
    composer.wait_for("The message was not sent. The server says: nobody@example.org")
    page.audit_page()
    page.capture("webmail-compose-error")
    assert not stored(dev, BOB, "INBOX", "Mistakes")
    composer.press("Remove nobody@example.org")
    composer.send()
    assert text_of(received(dev, BOB, "Mistakes")) == "Still here\n"


def test_a_reply_to_all_comes_from_the_address_that_was_written_to(dev, page):
    original = mail.message(f"Bob Baker <{BOB}>", SALES, "Offer")
    original["Cc"] = CAROL
    original.set_content("What does it cost?\n> Earlier text\n")
    mail.submit(dev.node(0)["submission"], BOB, PASSWORD, original, BOB, [SALES])
    composer = answer(page, "Offer", "Reply all")
    assert SALES in composer.sender
    assert (composer.recipients("to"), composer.recipients("cc")) == ([f"Bob Baker {BOB}"], [CAROL])
    page.keys("Ten.")
    composer.press("Original message")
    composer.wait_for("What does it cost?")
    page.capture("webmail-reply")
    composer.send()

    reply = received(dev, CAROL, "Re: Offer")
    assert SALES in reply["From"] and reply["In-Reply-To"] == reply["References"] == original["Message-ID"]
    assert text_of(reply).startswith("Ten.\n\nOn ")
    assert text_of(reply).endswith(f"Bob Baker <{BOB}> wrote:\n> What does it cost?\n> > Earlier text\n")
    eventually(lambda: "\\Answered" in stored(dev, ALICE, "INBOX", "Offer")[0].flags)


@pytest.mark.long
def test_a_forward_keeps_formatting_images_and_attachments(dev, page):
    original = mail.message(BOB, ALICE, "Figures")
    original.set_content('<p style="color:#c00">Up!</p><img src="cid:chart@example.org">', subtype="html")
    original.add_related(PIXEL, "image", "png", cid="<chart@example.org>")
    original.add_attachment(b"1,2,3", "application", "octet-stream", filename="Übersicht.csv")
    mail.submit(dev.node(0)["submission"], BOB, PASSWORD, original)
    composer = answer(page, "Figures", "Forward")
    page.wait("return document.querySelector('.composer .original img')?.naturalWidth === 1")
    composer.field("to").send_keys(CAROL)
    composer.send()

    forward = received(dev, CAROL, "Fwd: Figures")
    files = {part["Content-ID"] or part.get_filename(): part for part in forward.walk() if part.get_filename()}
    assert {name: part.get_content() for name, part in files.items()} == {
        "<chart@example.org>": PIXEL,
        "Übersicht.csv": b"1,2,3",
    }
    assert '<p style="color:#c00">Up!</p><img src="cid:chart@example.org">' in text_of(forward, "html")
    assert f"From: {BOB}" in text_of(forward)
    eventually(lambda: "$forwarded" in stored(dev, ALICE, "INBOX", "Figures")[0].flags.lower())


@pytest.mark.long
def test_a_draft_keeps_its_files_is_never_duplicated_and_can_be_reopened(dev, page, tmp_path):
    (tmp_path / "notes.bin").write_bytes(b"chosen")
    (tmp_path / "huge.bin").write_bytes(bytes(3 << 20))
    composer = new_message(page)
    composer.write(BOB, "Files", "First. ")
    composer.element("input[type=file]").send_keys(f"{tmp_path / 'notes.bin'}\n{tmp_path / 'huge.bin'}")
    composer.wait_for("“huge.bin” was not attached")
    dropped = [("dropped.bin", "", b"dropped"), ("unwanted.bin", "", b"x")]
    composer.transfer("drop", composer.editor, files=dropped)
    composer.transfer("paste", composer.editor, files=[("pasted.png", "image/png", PIXEL)])
    composer.press("Remove unwanted.bin")
    composer.lose_response_to('"draft":')
    composer.shortcut("s")
    page.wait("return window.isResponseLost")
    composer.type("Second. ")
    composer.wait_for("Draft saved")
    page.audit_page()
    page.capture("webmail-compose-files")
    composer.press("Save and close")
    composer.wait_until_closed()
    [draft] = stored(dev, ALICE, "Drafts", "Files")
    assert "\\Draft" in draft.flags

    page.open_draft("Files")
    composer = Composer(page)
    page.wait("return document.querySelector('.composer .editor img')?.naturalWidth === 1")
    composer.type("Third. ")
    composer.shortcut("s")
    eventually(lambda: ["Third." in text_of(each) for each in stored(dev, ALICE, "Drafts", "Files")] == [True])
    composer.send()
    message = received(dev, BOB, "Files")
    files = {part.get_filename(): part for part in message.walk() if part.get_filename()}
    contents = {name: part.get_content() for name, part in files.items()}
    assert contents == {"notes.bin": b"chosen", "dropped.bin": b"dropped", "pasted.png": PIXEL}
    assert f'src="cid:{files["pasted.png"]["Content-ID"][1:-1]}"' in text_of(message, "html")
    assert all(word in text_of(message) for word in ("First.", "Second.", "Third."))
    assert not stored(dev, ALICE, "Drafts", "Files")


@pytest.mark.long
def test_a_discarded_draft_can_be_brought_back(dev, page):
    composer = new_message(page)
    composer.write(BOB, "Second thoughts", "Keep me")
    composer.wait_for("Draft saved")
    composer.press("Discard draft")
    eventually(lambda: not stored(dev, ALICE, "Drafts", "Second thoughts"))
    page.press("Undo")
    composer = Composer(page)
    assert composer.editor.text == "Keep me"
    page.focused.send_keys(Keys.ESCAPE)
    composer.wait_until_closed()
    assert [len(stored(dev, ALICE, folder, "Second thoughts")) for folder in ("Drafts", "Trash")] == [1, 0]


@pytest.mark.long
def test_a_lost_response_does_not_send_a_message_twice(dev, page):
    composer = new_message(page)
    composer.write(BOB, "Once", "Only once")
    composer.lose_response_to("EmailSubmission/set")
    composer.send()
    assert page.driver.execute_script("return window.isResponseLost")
    [sent] = stored(dev, ALICE, "Sent", "Once")
    client = jmap.connect(dev, ALICE)
    [email] = client.call("Email/query", filter={"header": ["Message-ID", sent["Message-ID"]]})["ids"]
    assert len(client.call("EmailSubmission/query", filter={"emailIds": [email]})["ids"]) == 1
    received(dev, BOB, "Once")


@pytest.mark.long
def test_sending_can_be_undone(dev, page, request):
    request.addfinalizer(lambda: set_undo_delay(dev, 0))
    set_undo_delay(dev, 120)
    page.open("/mail/")
    composer = new_message(page)
    composer.write(BOB, "Too hasty", "Wait")
    composer.send()
    page.press("Undo")
    composer = Composer(page)
    assert composer.editor.text == "Wait"
    composer.press("Save and close")
    composer.wait_until_closed()
    statuses = [each["undoStatus"] for each in jmap.connect(dev, ALICE).call("EmailSubmission/get")["list"]]
    assert statuses.count("canceled") == 1 and "pending" not in statuses
    places = [(ALICE, "Drafts"), (ALICE, "Sent"), (BOB, "INBOX")]
    assert [len(stored(dev, user, folder, "Too hasty")) for user, folder in places] == [1, 0, 0]


@pytest.mark.long
def test_each_address_has_its_signature(dev, page, request):
    client = jmap.connect(dev, ALICE)
    ids = {identity["email"]: identity["id"] for identity in client.call("Identity/get")["list"]}
    blank = {key: {"textSignature": "", "htmlSignature": ""} for key in ids.values()}
    request.addfinalizer(lambda: client.call("Identity/set", update=blank))
    client.call("Identity/set", update={ids[SALES]: {"textSignature": "The sales team"}})
    page.open_settings()
    eventually(lambda: page.all(".signatures .editor"))[0].send_keys("Alice, room 7")
    page.press("Save signature")
    page.wait_for_text("Saved.")
    page.audit_page()
    page.capture("webmail-signature")
    page.focused.send_keys(Keys.ESCAPE)

    composer = new_message(page)
    composer.write(BOB, "Signed", "Regards")
    assert "Alice, room 7" in composer.editor.text
    Select(composer.field("from")).select_by_value(ids[SALES])
    composer.send()
    message = received(dev, BOB, "Signed")
    assert SALES in message["From"] and text_of(message) == "Regards\n\n-- \nThe sales team\n"


@pytest.mark.long
def test_unsaved_text_survives_a_reload(dev, page):
    composer = new_message(page)
    page.driver.execute_script("window.fetch = () => Promise.reject(new TypeError('Failed to fetch'))")
    composer.write(BOB, "Offline", "Written on a train")
    composer.wait_for("Not saved yet")
    leave = "return dispatchEvent(new Event('beforeunload', {cancelable: true}))"
    assert not page.driver.execute_script(leave), "the page can be left without a warning"
    page.driver.refresh()
    composer = Composer(page)
    composer.wait_for("Draft saved")
    assert page.driver.execute_script(leave)
    assert [text_of(draft) for draft in stored(dev, ALICE, "Drafts", "Offline")] == ["Written on a train\n"]


# Last, because the node stays down.
@pytest.mark.long
def test_a_draft_and_the_login_survive_the_death_of_the_serving_node(dev, page):
    composer = new_message(page)
    composer.write(BOB, "Failover", "Before. ")
    composer.wait_for("Draft saved")
    composer.transfer("drop", composer.editor, files=[("plan.bin", "", b"uploaded to the first node")])
    composer.wait_for("26 B")
    composer.type("During. ")
    dev.kill(0)
    composer.type("After.")
    composer.wait_for("Draft saved")
    [draft] = mail.wait_for(lambda: stored(dev, ALICE, "Drafts", "Failover", node=1), within=90)
    assert text_of(draft) == "Before. During. After.\n"
    composer.send()

    message = received(dev, BOB, "Failover", node=1)
    assert text_of(message) == "Before. During. After.\n"
    assert [part.get_content() for part in message.iter_attachments()] == [b"uploaded to the first node"]
    assert not stored(dev, ALICE, "Drafts", "Failover", node=2)
    page.open("/mail/")
    page.open_folder("Sent")
    page.wait_for_text("Failover")
