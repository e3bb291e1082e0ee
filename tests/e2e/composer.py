"""The webmail's composer and message frame as a test drives them, and the mail that results, read over IMAP."""

import base64
import contextlib
import email
import email.policy
import socket
import threading

from selenium.webdriver import ActionChains
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

import mail
from console import PASSWORD

# A PNG of one pixel.
PIXEL = base64.b64decode(
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mPQqr/yHwAE0QJ94jqzegAAAABJRU5ErkJggg=="
)

# Fires an event that carries text or files at an element, as pasting or dropping does.
TRANSFER = """
const [target, type, texts, files] = arguments;
const data = new DataTransfer();
for (const [format, text] of Object.entries(texts)) data.setData(format, text);
for (const [name, type, bytes] of files) data.items.add(new File([Uint8Array.from(bytes)], name, {type}));
const options = {bubbles: true, cancelable: true};
target.dispatchEvent(type === "paste"
    ? new ClipboardEvent(type, {...options, clipboardData: data})
    : new DragEvent(type, {...options, dataTransfer: data}));
"""
# The server carries out the next request whose body contains arguments[0], but the page never learns of it.
LOSE_RESPONSE = """
const [wanted, original] = [arguments[0], window.fetch];
window.isResponseLost = false;
window.fetch = async (url, options) => {
    if (!options?.body?.includes(wanted)) return original(url, options);
    window.fetch = original;
    await original(url, options);
    window.isResponseLost = true;
    throw new TypeError("Failed to fetch");
};
"""


class Composer:
    """The composer of a `Webmail` page, once it is open."""

    def __init__(self, page):
        self.page, self.driver = page, page.driver
        page.until(lambda: page.script("return document.activeElement.closest('.composer')"), "the composer")

    def element(self, selector):
        return self.driver.find_element(By.CSS_SELECTOR, f".composer {selector}")

    def field(self, name):
        """`from`, `to`, `cc`, `bcc` or `subject`."""
        return self.element(f"#compose-{name}")

    @property
    def editor(self):
        return self.element(".editor")

    @property
    def sender(self):
        return self.driver.execute_script("return arguments[0].selectedOptions[0].text", self.field("from"))

    def recipients(self, name):
        script = "return [...arguments[0].parentNode.querySelectorAll('.recipient')].map(chip => chip.textContent)"
        return self.driver.execute_script(script, self.field(name))

    def write(self, to, subject, text):
        self.field("to").send_keys(to, ",")
        self.field("subject").send_keys(subject)
        self.type(text)

    def type(self, *keys):
        """Types at the editor's cursor."""
        self.driver.execute_script("arguments[0].focus()", self.editor)
        self.page.keys(*keys)

    def shortcut(self, key):
        """Presses a key with Ctrl."""
        ActionChains(self.driver).key_down(Keys.CONTROL).send_keys(key).key_up(Keys.CONTROL).perform()

    def press(self, label):
        self.page.find(".composer button", label).click()

    def transfer(self, event, target, texts=None, files=()):
        """`event` is `paste` or `drop`; a file is its name, media type and content."""
        files = [(name, media_type, list(content)) for name, media_type, content in files]
        self.driver.execute_script(TRANSFER, target, event, texts or {}, files)

    def lose_response_to(self, text):
        self.driver.execute_script(LOSE_RESPONSE, text)

    def wait_for(self, text):
        self.page.until(lambda: text in self.element("").text, repr(text))

    def wait_until_closed(self):
        self.page.until(lambda: not self.page.all(".composer"), "the composer to close")

    def send(self):
        self.press("Send")
        self.wait_until_closed()


def stored(dev, user, folder, subject, node=0):
    """The messages of a folder with this subject, each with its IMAP flags in `flags`."""
    found = []
    with mail.login(dev.node(node)["imaps"], user, PASSWORD) as client:
        client.select(folder, readonly=True)
        for uid in client.uid("SEARCH", "SUBJECT", f'"{subject}"')[1][0].split():
            for item in client.uid("FETCH", uid, "(FLAGS BODY.PEEK[])")[1]:
                if isinstance(item, tuple):
                    message = email.message_from_bytes(item[1], policy=email.policy.default)
                    message.flags = item[0].decode()
                    found += [message] if message["Subject"] == subject else []
    return found


def received(dev, user, subject, node=0):
    """Waits for a message in the INBOX, which must be the only one with its subject."""
    [message] = mail.wait_for(lambda: stored(dev, user, "INBOX", subject, node), within=90, every=0.3, what=subject)
    return message


def text_of(message, subtype="plain"):
    return message.get_body([subtype]).get_content().replace("\r\n", "\n")


class Balancer:
    """Passes each connection to the first of the `backends` (`host:port`) that accepts it, as a Service would."""

    def __init__(self, backends):
        self.backends = list(backends)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"https://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=[self.listener.accept()[0]], daemon=True).start()

    def _serve(self, client):
        with client:
            for backend in self.backends:
                with contextlib.suppress(OSError), socket.create_connection(mail.split(backend)) as server:
                    threading.Thread(target=self._copy, args=[client, server], daemon=True).start()
                    self._copy(server, client)
                    return

    @staticmethod
    def _copy(source, target):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
