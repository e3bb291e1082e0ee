"""The users' pages as a test drives them: signing in with a browser or an HTTP client, and authenticator codes."""

import base64
import hmac
import struct
import time
from urllib.parse import urlencode

from console import PASSWORD, Session, eventually

LOGIN = "/account/login"
# What webmail sends with each request. With the session cookie, JMAP needs it on a POST.
SCRIPT = {"X-Requested-With": "quorumail"}


def url(dev, node=0):
    """The base URL of a node's pages."""
    return f"https://{dev.node(node)['https']}"


def wait_for_level(dev):
    """A new cluster needs a few seconds to reach the format level that sessions require."""
    eventually(lambda: dev.status()["formatLevel"] >= 3)


def totp(key, steps=0):
    """The code that an authenticator app shows for a Base32 key, `steps` times 30 s from now (RFC 6238)."""
    counter = struct.pack(">Q", int(time.time()) // 30 + steps)
    digest = hmac.digest(base64.b32decode(key.replace(" ", "")), counter, "sha1")
    (number,) = struct.unpack_from(">I", digest, digest[-1] & 15)
    return f"{(number & 0x7FFFFFFF) % 1_000_000:06}"


def sign_in(browser, address, password=PASSWORD, next="/account/"):
    """Signs a `Browser` in, which then shows `next`."""
    browser.open(f"{LOGIN}?{urlencode({'next': next})}")
    browser.fill("Mail address", address)
    browser.fill("Password", password)
    browser.click("Sign in")
    assert LOGIN not in browser.driver.current_url, browser.text


class Client(Session):
    """An HTTP client for the users' pages. Once it has signed in, `post` sends the session's CSRF token."""

    token = None

    def csrf(self):
        if not self.token:
            self.token = self.get("/account/password").field("csrf")
        return self.token

    def sign_in(self, address, password=PASSWORD, code=None, **fields):
        """Returns the last response without following it: 303 on success. `code` is sent if the page asks for one."""
        csrf = self.get(f"{LOGIN}?fresh=1").field("csrf")
        form = {"csrf": csrf, "address": address, "password": password} | fields
        response = self.post(LOGIN, form, follow=False)
        if code is not None and response.field("challenge"):
            form = {"csrf": csrf, "challenge": response.field("challenge"), "code": code} | fields
            response = self.post(LOGIN, form, follow=False)
        self.token = None
        return response

    def at(self, other):
        """The same browser, sent to the node with the base URL `other`."""
        client = Client(other, self.source)
        client.cookies = dict(self.cookies)
        return client


def signed_in(dev, address, password=PASSWORD, node=0):
    """A `Client` with a session. Waits while the cluster is not ready for sessions."""
    client = Client(url(dev, node))
    response = eventually(lambda: (response := client.sign_in(address, password)).status != 503 and response)
    assert response.status == 303, f"{address} cannot sign in: {response.status} {response.visible}"
    return client
