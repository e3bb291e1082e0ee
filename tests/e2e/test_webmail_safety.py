"""Safe display: hostile mail in Chromium, remote images, attachments, warnings and phishing reports."""

import http.server
import re
import ssl
import subprocess
import threading

import pytest
from selenium.webdriver.common.keys import Keys

import jmap
import mail
import portal
from composer import PIXEL, Composer, received, stored, text_of
from console import AGENT, ALICE, BOB, DESK, PASSWORD, Console, eventually, mailbox
from dev import ROOT
from webmail import Webmail

OUTSIDER = "news@shop.test"
FRAME = "document.querySelector('.message-frame')?.contentDocument"


class Spy(http.server.ThreadingHTTPServer):
    """An HTTPS server on the loopback interface that answers with an image, and counts connections and requests."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.server.requests.append((self.path, self.headers["Referer"]))
            self.send_response(200)
            self.send_header("Content-Type", "image/png")
            self.send_header("Cache-Control", "no-store")
            self.end_headers()
            self.wfile.write(PIXEL)

        def log_message(self, *_):
            pass

    def __init__(self, directory):
        super().__init__(("127.0.0.1", 0), self.Handler)
        key = directory / "spy.pem"
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=spy".split()
        subprocess.run([*command, "-keyout", key, "-out", key], check=True, capture_output=True)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(key)
        self.url = f"https://127.0.0.1:{self.server_port}"
        self.connections, self.requests = 0, []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def get_request(self):
        connection, address = super().get_request()
        self.connections += 1
        return self.tls.wrap_socket(connection, server_side=True, do_handshake_on_connect=False), address

    def handle_error(self, *_):
        """Chromium drops its first connection to a server with a self-signed certificate."""


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    resources = [mailbox(BOB, displayName="Bob Baker")]
    with Console(tmp_path_factory.mktemp("safety"), resources=resources, nodes=1) as console:
        console.dns.texts |= {
            "shop.test": "v=spf1 ip4:127.0.0.0/8 -all",
            "_dmarc.shop.test": "v=DMARC1; p=reject",
            "bank.test": "v=spf1 -all",
            "_dmarc.bank.test": "v=DMARC1; p=none",
        }
        yield console


@pytest.fixture(scope="module")
def dev(console):
    return console.dev


@pytest.fixture(scope="module")
def alice(dev):
    client = jmap.connect(dev, ALICE)
    client.call("Settings/set", settings={"undoSendSeconds": 0})
    return client


@pytest.fixture(scope="module")
def browser(dev, alice):
    with Webmail(portal.url(dev)) as browser:
        browser.sign_in(ALICE, PASSWORD)
        yield browser


@pytest.fixture
def page(browser):
    browser.open("/mail/")
    return browser


@pytest.fixture
def spy(tmp_path):
    with Spy(tmp_path) as spy:
        yield spy
        spy.shutdown()


def html_mail(subject, html, sender=OUTSIDER, **fields):
    message = mail.message(sender, ALICE, subject)
    message.set_content(html, subtype="html")
    for name, value in fields.items():
        message[name.replace("_", "-")] = value
    return message


def deliver(dev, alice, message):
    """Returns the email id."""
    mail.send(dev.node(0)["smtp"], message, sender=message["From"].addresses[0].addr_spec)
    [email] = alice.call("Email/query", filter={"header": ["Message-ID", message["Message-ID"]]})["ids"]
    return email


def show(page, subject, text):
    page.open_conversation(subject)
    page.wait(f"return {FRAME}?.readyState === 'complete' && {FRAME}.body.textContent.includes({text!r})")


def in_frame(page, expression):
    return page.driver.execute_script(f"const frame = {FRAME}; return {expression}")


def assert_no_contact(page, spy):
    """A request of the browser's own comes after any that the mail could have caused, and shows that the spy works."""
    assert not page.driver.execute_script("return window.ran")
    assert spy.connections == 0, spy.requests
    page.open(f"{spy.url}/control")
    assert {path for path, _ in spy.requests} - {"/favicon.ico"} == {"/control"}


def hostile_cases(spy):
    table = (ROOT / "mailnode/formats/sanitize/tests/hostile.txt").read_text()
    cases = dict(case.split("\n", 1) for case in table.split("\n== ")[1:])
    return {name: html.replace("SERVER", spy.url).replace("RUN", "top.ran=1") for name, html in cases.items()}


def test_hostile_mail_runs_no_script_and_makes_no_request_when_read_forwarded_or_pasted(dev, alice, page, spy):
    # One part for each case, so that an unclosed tag cannot hide the cases after it from the server.
    cases = hostile_cases(spy)
    message = html_mail("Hostile", "<p>Start</p>")
    for html in [*cases.values(), "<p>End of the cases</p>"]:
        message.add_attachment(html, subtype="html", disposition="inline")
    deliver(dev, alice, message)
    show(page, "Hostile", "End of the cases")
    assert in_frame(page, "frame.querySelectorAll('.qm-mail').length") == len(cases) + 2
    assert not in_frame(page, "frame.querySelector('script, iframe, form, input, svg, object, link, base, video')")
    assert in_frame(page, "[...frame.links].map(link => link.href)") == ["https://example.net/"]
    location = page.driver.current_url

    page.press("Forward")
    composer = Composer(page)
    composer.press("Edit as simple text")
    for html in cases.values():
        composer.transfer("paste", composer.editor, {"text/html": f"<p>Pasted</p>{html}"})
    eventually(lambda: composer.editor.text.count("Pasted") == len(cases))
    assert not page.all(".composer .editor :is([style], [id], [src], style, script, form, svg, iframe)")
    # The only classes are the editor's own, for colours.
    for element in page.all(".composer .editor [class]"):
        assert element.get_attribute("class").removeprefix("qm-style-").isdigit()
    assert not [entry for entry in page.driver.get_log("browser") if "Content Security Policy" in entry["message"]]
    composer.press("Discard draft")
    assert page.driver.current_url == location
    assert_no_contact(page, spy)


@pytest.mark.long
def test_the_frame_stops_hostile_mail_even_without_the_sanitiser(dev, alice, page, spy):
    deliver(dev, alice, html_mail("Second line of defence", "<p>Harmless</p>"))
    show(page, "Second line of defence", "Harmless")
    # No policy covers preconnecting, which is why the sanitiser must remove it. Chromium also does it for frames.
    cases = [html for name, html in hostile_cases(spy).items() if name not in ("link elements", "frames")]
    insert = "const frame = %s; frame.body.append(frame.createRange().createContextualFragment(arguments[0]))"
    for html in cases:
        page.driver.execute_script(insert % FRAME, html)
    assert in_frame(page, "frame.scripts.length") > 0
    assert not page.driver.execute_script("return window.ran")
    page.open(f"{spy.url}/control")
    assert {path for path, _ in spy.requests} - {"/favicon.ico"} == {"/control"}
    page.driver.get_log("browser")


@pytest.mark.long
def test_a_reply_loads_nothing_and_passes_on_no_script(dev, alice, page, spy):
    html = '<style>* { display: none }</style><p class="toast" onclick="top.ran=1">Quote me</p>'
    html += f'<img src="{spy.url}/a"><script>top.ran=1</script>'
    deliver(dev, alice, html_mail("Tracked", html, Reply_To=BOB))
    show(page, "Tracked", "Quote me")
    page.press("Reply")
    composer = Composer(page)
    composer.press("Original message")
    composer.wait_for("Quote me")
    composer.send()
    quoted = text_of(received(dev, BOB, "Re: Tracked"), "html")
    assert "<p>Quote me</p>" in quoted and "top.ran" not in quoted and "display" not in quoted
    assert_no_contact(page, spy)


@pytest.mark.long
def test_html_and_svg_attachments_never_run_in_our_origin(dev, alice, page, spy, tmp_path):
    script = f"<script>localStorage.ran = 1; fetch('{spy.url}/script')</script>"
    message = html_mail("Documents", '<p>See the files</p><img src="cid:drawing">')
    message.add_attachment(f"{script}<img src='{spy.url}/image'>", subtype="html", filename="page.html")
    drawing = f"<svg xmlns='http://www.w3.org/2000/svg'>{script}</svg>".encode()
    message.add_attachment(drawing, "image", "svg+xml", filename="drawing.svg", cid="<drawing>")
    email = deliver(dev, alice, message)
    show(page, "Documents", "See the files")
    [found] = alice.call("Email/get", ids=[email], properties=["attachments"])["list"]
    for part in found["attachments"]:
        directory = tmp_path / part["partId"]
        directory.mkdir()
        behavior = {"behavior": "allow", "downloadPath": str(directory)}
        page.driver.execute_cdp_cmd("Browser.setDownloadBehavior", behavior)
        path = f"/jmap/download/{alice.account}/{part['blobId']}/{part['name']}?type={part['type'].replace('+', '%2B')}"
        page.driver.execute_script("location.href = arguments[0]", path)
        eventually((directory / part["name"]).exists)
        assert "sandbox" in alice.http("GET", path).headers["Content-Security-Policy"]
    assert len(found["attachments"]) == 2 and not page.driver.execute_script("return localStorage.ran")
    assert_no_contact(page, spy)


@pytest.mark.long
def test_remote_images_load_only_on_request_and_without_a_referrer(dev, alice, page, spy):
    for subject in ("Spring sale", "Summer sale"):
        html = f'<p>{subject}</p><img id="own" src="cid:logo"><img id="remote" src="{spy.url}/{subject[:6]}">'
        message = html_mail(subject, html)
        message.add_related(PIXEL, "image", "png", cid="<logo>")
        deliver(dev, alice, message)
    is_loaded = f"return {FRAME}?.getElementById('%s')?.naturalWidth === 1"
    show(page, "Spring sale", "Spring sale")
    page.wait(is_loaded % "own")
    page.wait_for_text("Images are blocked")
    assert spy.connections == 0
    page.press("Load images")
    page.wait(is_loaded % "remote")
    assert spy.requests == [("/Spring", None)]

    page.open("/mail/")
    show(page, "Spring sale", "Spring sale")
    page.press("Always for this sender")
    eventually(lambda: alice.call("Settings/get")["settings"].get("imageSenders") == [OUTSIDER])
    page.open("/mail/")
    show(page, "Summer sale", "Summer sale")
    page.wait(is_loaded % "remote")
    page.press("Block them")
    eventually(lambda: alice.call("Settings/get")["settings"]["imageSenders"] == [])


@pytest.mark.long
def test_the_frame_fits_its_content_and_links_open_safely(dev, alice, page, spy):
    rows = "<tr><td>A line of the newsletter</td></tr>" * 80
    links = f'<a href="{spy.url}/offer">Offer</a> <a href="mailto:bob@example.org?subject=Hi%20there">Write</a>'
    deliver(dev, alice, html_mail("Wide", f'{links}<table width="640" bgcolor="#eef">{rows}</table>'))
    show(page, "Wide", "newsletter")
    fits = f"""const root = {FRAME}.documentElement, table = {FRAME}.querySelector('table').getBoundingClientRect();
        return innerWidth === %d && root.scrollWidth <= root.clientWidth && table.bottom <= root.clientHeight
            && root.clientHeight < table.bottom + 40"""
    for width in (375, 1280):
        page.resize(width, 860)
        page.wait(fits % width)

    own_window = page.driver.current_window_handle
    page.driver.switch_to.frame(page.all(".message-frame")[0])
    page.all("a")[0].click()
    [tab] = eventually(lambda: set(page.driver.window_handles) - {own_window})
    page.driver.switch_to.window(tab)
    page.wait("return location.pathname === '/offer'")
    assert page.driver.execute_script("return window.opener") is None and ("/offer", None) in spy.requests
    page.driver.close()
    page.driver.switch_to.window(own_window)
    in_frame(page, "frame.links[1].click()")
    composer = Composer(page)
    assert (composer.recipients("to"), composer.field("subject").get_property("value")) == ([BOB], "Hi there")
    page.focused.send_keys(Keys.ESCAPE)
    composer.wait_until_closed()


NEWSLETTER = {"List_Unsubscribe": "<https://shop.test/leave>"}
FORGED_RESULTS = {"Authentication_Results": "localhost; dmarc=pass header.from=bank.test"}


@pytest.mark.parametrize(
    ("sender", "html", "fields", "kinds"),
    [
        (OUTSIDER, '<a href="https://click.test/1">www.paper.test</a>', NEWSLETTER, []),
        (OUTSIDER, "Hello", {"Authentication_Results": "mx.shop.test; dmarc=fail"}, []),
        ("alerts@bank.test", "Hello", FORGED_RESULTS, ["authenticationFailed"]),
        (BOB, "Hello", {}, ["authenticationFailed"]),
        (f'"it@example.org" <{OUTSIDER}>', "Hello", {}, ["misleadingName"]),
        (f"Bob Baker <{OUTSIDER}>", "Hello", {}, ["impersonation"]),
        ("it@examp1e.org", "Hello", {}, ["lookAlikeDomain"]),
        (OUTSIDER, '<a href="https://click.test/1">https://example.org/login</a>', NEWSLETTER, ["misleadingLink"]),
    ],
)
def test_suspicious_mail_gets_a_warning_and_ordinary_mail_does_not(dev, alice, sender, html, fields, kinds):
    email = deliver(dev, alice, html_mail("Check", html, sender, **fields))
    warnings = alice.http("GET", f"/jmap/safety/{alice.account}/{email}").json()["warnings"]
    assert [warning["kind"] for warning in warnings] == kinds


def test_a_phishing_report_opens_one_ticket_and_moves_the_message_to_junk(console, dev, alice, page):
    html = '<p>Your mailbox is full.</p><p><a href="https://login.evil.test/">https://example.org/login</a></p>'
    email = deliver(dev, alice, html_mail("Act now", html, "Bob Baker <it@examp1e.org>"))
    show(page, "Act now", "Your mailbox is full.")
    page.wait_for_text("This message may be a scam")
    page.audit_page()
    page.capture("webmail-warning")
    page.find(".body-warning button", "Report phishing").click()
    page.wait_for_text("Reported to the support desk and moved to Junk.")
    [junk] = stored(dev, ALICE, "Junk", "Act now")
    assert "$Phishing" in junk.flags and not stored(dev, ALICE, "INBOX", "Act now")

    again = alice.http("POST", f"/jmap/phishing/{alice.account}/{email}")
    assert again.json() == {"reported": True, "moved": True}
    subject = "Phishing report: mail from it@examp1e.org"
    [attached] = received(dev, DESK, subject).iter_attachments()
    assert attached.get_content()["Message-ID"] == junk["Message-ID"]
    agent = console.login(AGENT)
    eventually(lambda: subject in agent.get("/desk/").visible)


def test_pictures_and_videos_between_the_text_are_shown_or_linked(dev, alice):
    message = mail.message(OUTSIDER, ALICE, "Holiday")
    message.add_attachment(PIXEL, "image", "png", disposition="inline", filename="beach.png", cid="<unused>")
    message.add_attachment(b"film", "video", "quicktime", disposition="inline", filename="wave.mov")
    view = alice.http("GET", f"/jmap/view/{alice.account}/{deliver(dev, alice, message)}").body.decode()
    assert [alice.http("GET", url).body for url in re.findall(r'(?:src|href)="([^"]+)"', view)] == [PIXEL, b"film"]


def test_another_users_message_is_not_found(dev, alice):
    email = deliver(dev, alice, html_mail("Private", "For Alice"))
    bob = jmap.connect(dev, BOB)
    for method, resource in [("GET", "view"), ("GET", "safety"), ("POST", "phishing")]:
        for account in (alice.account, bob.account):
            assert bob.http(method, f"/jmap/{resource}/{account}/{email}").status == 404
        assert portal.Client(portal.url(dev)).request(method, f"/jmap/{resource}/{alice.account}/{email}").status == 401
