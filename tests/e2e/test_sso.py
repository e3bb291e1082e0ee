"""Single sign-on against oauth2-mock-server: the web pages, the console, IMAP, SMTP and JMAP."""

import base64
import contextlib
import imaplib
import itertools
import json
import smtplib
import socket
import time
from urllib.parse import parse_qs, urlsplit

import pytest

import mail
import portal
from browser import Browser
from console import ALICE, BOB, PASSWORD, STAFF, TLS, Console, documents, eventually, mailbox, manifest, passwords
from dev import Dev
from imap_wire import metric
from issuer import CLIENT_ID, CLIENT_SECRET, Issuer
from test_password_reset import cli
from test_sign_in import SECURITY, turn_on, wrong_code

# Carol's Mailbox names no password. She is a Viewer of the desk.
CAROL, SUSPENDED, SENDER = "carol@example.org", "suspended@example.org", "sender@example.org"
# Staff of the cluster's desk and of a tenant's.
BOTH = "both@club.example"
CAREFUL = "careful@example.org"
BUTTON = "Sign in with Example ID"
CONSOLE_START = "/login/sso/default.mail"
MECHANISMS = ["OAUTHBEARER", "XOAUTH2"]
# Throttles count by client address, so each client comes from another one.
SOURCES = (f"127.0.1.{n}" for n in itertools.count(1))


def mail_cluster(issuer, nodes, /, **sso):
    spec = {"nodes": nodes, "partitions": 2, "sso": issuer.spec() | sso, "allowedNamespaces": ["club"]}
    spec["allowedDomains"] = [{"namespace": "club", "domains": ["club.example"]}]
    return manifest("MailCluster", "mail", spec)


def tenant():
    cluster = {"clusterRef": {"name": "mail", "namespace": "default"}}
    desk = {"address": "help@club.example", "displayName": "Club Help", "staff": [{"address": BOTH, "role": "Admin"}]}
    return [
        passwords("club"),
        manifest("MailDomain", "club", {"domain": "club.example", "dkim": {"algorithms": []}} | cluster, "club"),
        *(mailbox(address, "club", **cluster) for address in (desk["address"], BOTH)),
        manifest("SupportDesk", "help", desk | cluster, "club"),
    ]


def carol(**spec):
    return manifest("Mailbox", "carol", {"address": CAROL} | spec)


@pytest.fixture(scope="module")
def issuer(tmp_path_factory):
    with Issuer(tmp_path_factory.mktemp("issuer")) as issuer:
        yield issuer


@pytest.fixture(scope="module")
def console(issuer, tmp_path_factory):
    resources = [
        mail_cluster(issuer, 3),
        issuer.secret(),
        manifest("MailDomain", "example-org", {"domain": "example.org", "aliases": ["example.net"]}),
        carol(),
        mailbox(CAREFUL),
        mailbox(SUSPENDED, suspended=True),
        mailbox(SENDER, permissions={"login": False}),
        *tenant(),
    ]
    roles = STAFF | {CAROL: "Viewer", BOTH: "Viewer"}
    staff = [{"address": address, "role": role} for address, role in roles.items()]
    with Console(tmp_path_factory.mktemp("sso"), {"staff": staff}, resources, nodes=3) as console:
        yield console


@pytest.fixture
def dev(console):
    return console.dev


def sasl(mechanism, user, token):
    head = f"user={user}" if mechanism == "XOAUTH2" else f"n,a={user}," if user else "n,,"
    return f"{head}\x01auth=Bearer {token}\x01\x01"


def encoded(text):
    return base64.b64encode(text.encode()).decode()


class Imap(imaplib.IMAP4_SSL):
    def __init__(self, dev, source=None):
        self.source = source or next(SOURCES)
        super().__init__(*mail.split(dev.node(0)["imaps"]), ssl_context=TLS)

    def _create_socket(self, timeout):
        return TLS.wrap_socket(socket.create_connection((self.host, self.port), 60, (self.source, 0)))

    def with_token(self, user, token, mechanism="OAUTHBEARER"):
        """Returns `OK` or the text of the refusal. `challenges` is what the server sent meanwhile."""
        self.challenges = []

        def respond(challenge):
            self.challenges.append(challenge)
            return sasl(mechanism, user, token) if len(self.challenges) == 1 else "\x01"

        try:
            return self.authenticate(mechanism, respond)[0]
        except imaplib.IMAP4.error as error:
            return str(error)


def imap_login(dev, user, token, source=None):
    with Imap(dev, source) as imap:
        return imap.with_token(user, token)


@contextlib.contextmanager
def submission(dev):
    host, port = mail.split(dev.node(1)["submissions"])
    source = (next(SOURCES), 0)
    with smtplib.SMTP_SSL(host, port, "client.test", timeout=60, context=TLS, source_address=source) as smtp:
        smtp.ehlo()
        yield smtp


def jmap_session(dev, token):
    client = portal.Client(portal.url(dev, 2), next(SOURCES))
    return client.get("/.well-known/jmap", {"Authorization": f"Bearer {token}"})


def return_url(client, issuer, address, start="/account/sso", **claims):
    """Starts a sign-in and confirms it at the provider."""
    issuer.set(claims={"email": address} | claims, userInfo={})
    return issuer.confirm(client.get(start, follow=False).headers["Location"])


def logs(dev):
    return "".join(path.read_text(errors="replace") for path in dev.directory.rglob("*.log") if path.is_file())


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_a_mailbox_without_a_password_sends_and_reads_mail_with_a_token(dev, issuer, mechanism):
    token, message = issuer.token(CAROL), mail.message(CAROL, CAROL, "With a token")
    with submission(dev) as smtp:
        assert mechanism in smtp.esmtp_features["auth"].split()
        smtp.auth(mechanism, lambda _=None: sasl(mechanism, CAROL, token))
        smtp.send_message(message)
    with Imap(dev) as imap:
        assert f"AUTH={mechanism}" in imap.capabilities
        assert imap.with_token(CAROL, token, mechanism) == "OK"
        eventually(lambda: message["X-Token"] in mail.tokens(imap))
    assert jmap_session(dev, token).status == 200
    assert json.loads(jmap_session(dev, token).body)["username"] == CAROL


def test_tokens_are_accepted_with_every_algorithm_and_every_name_of_the_mailbox(dev, issuer):
    for key in ["RS256", "PS256", "ES256", "EdDSA"]:
        assert imap_login(dev, ALICE, issuer.token(ALICE, key)) == "OK", key
    for user in [None, "Alice@Example.org", "alice@example.net"]:
        assert imap_login(dev, user, issuer.token(ALICE)) == "OK", user


def test_a_long_token_fits_in_every_protocol(dev, issuer):
    token = issuer.token(ALICE, groups=[f"group-{number:030}" for number in range(295)])
    assert 15_000 < len(token) <= 16_384
    assert imap_login(dev, ALICE, token) == "OK"
    with Imap(dev) as imap:
        imap.send(f"a AUTHENTICATE XOAUTH2 {encoded(sasl('XOAUTH2', ALICE, token))}\r\n".encode())
        assert imap.readline().startswith(b"a OK")
    with submission(dev) as smtp:
        assert smtp.docmd("AUTH", f"XOAUTH2 {encoded(sasl('XOAUTH2', ALICE, token))}")[0] == 235
    assert jmap_session(dev, token).status == 200


def test_tokens_are_neither_offered_nor_accepted_without_tls(dev, issuer):
    response = encoded(sasl("OAUTHBEARER", ALICE, issuer.token(ALICE)))
    with imaplib.IMAP4(*mail.split(dev.node(0)["imap"]), timeout=60) as imap:
        assert "OAUTH" not in " ".join(imap.capabilities)
        imap.send(f"a AUTHENTICATE OAUTHBEARER {response}\r\n".encode())
        assert imap.readline().startswith(b"a NO [PRIVACYREQUIRED]")
        imap.starttls(TLS)
        assert "AUTH=OAUTHBEARER" in imap.capabilities
    with smtplib.SMTP(*mail.split(dev.node(0)["submission"]), "client.test", timeout=60) as smtp:
        assert b"OAUTH" not in smtp.ehlo()[1]
        assert smtp.docmd("AUTH", f"OAUTHBEARER {response}")[0] == 504
        smtp.starttls(context=TLS)
        assert b"OAUTHBEARER XOAUTH2" in smtp.ehlo()[1]


def test_bad_tokens_are_refused_alike_and_never_logged(dev, issuer):
    header, claims, signature = issuer.token(ALICE).split(".")
    unsigned = base64.urlsafe_b64encode(b'{"alg":"none"}').decode().rstrip("=")
    bad = {
        "wrong audience": (ALICE, issuer.token(ALICE, aud=CLIENT_ID)),
        "wrong issuer": (ALICE, issuer.token(ALICE, iss="https://other.example")),
        "expired": (ALICE, issuer.token(ALICE, exp=int(time.time()) - 600)),
        "unverified": (ALICE, issuer.token(ALICE, email_verified=False)),
        "forged": (ALICE, issuer.token(ALICE, forged=True)),
        "altered": (BOB, f"{header}.{issuer.token(BOB).split('.')[1]}.{signature}"),
        "unsigned": (ALICE, f"{unsigned}.{claims}."),
        "a password": (ALICE, PASSWORD),
        "no address": (ALICE, issuer.token("alice")),
        "unknown": ("nobody@example.org", issuer.token("nobody@example.org")),
        "suspended": (SUSPENDED, issuer.token(SUSPENDED)),
    }
    discovery = f"{issuer.url}/.well-known/openid-configuration"
    error = {"status": "invalid_token", "scope": "openid email", "openid-configuration": discovery}
    for case, (user, token) in bad.items():
        with submission(dev) as smtp:
            code, challenge = smtp.docmd("AUTH", f"OAUTHBEARER {encoded(sasl('OAUTHBEARER', user, token))}")
            assert code == 334 and json.loads(base64.b64decode(challenge)) == error, case
            assert smtp.docmd("AQ==")[0] == 535, case
        assert jmap_session(dev, token).status == 401, case

    with Imap(dev) as imap:
        assert "[AUTHENTICATIONFAILED]" in imap.with_token(BOB, issuer.token(ALICE))
        assert json.loads(imap.challenges[1]) == error
        assert "[AUTHENTICATIONFAILED]" in imap.with_token(*bad["expired"], "XOAUTH2")
        assert json.loads(imap.challenges[1])["status"] == "401"
        assert imap.with_token(ALICE, issuer.token(ALICE)) == "OK"

    text = eventually(lambda: "the token is for another user" in (text := logs(dev)) and text)
    assert "the token is for another audience" in text and "invalid_token" in text
    assert [part for token in issuer.tokens for part in token.split(".")[1:] if part[-40:] in text] == []


def test_a_mailbox_that_may_not_log_in_can_only_send(dev, issuer):
    token = issuer.token(SENDER)
    assert "[AUTHENTICATIONFAILED]" in imap_login(dev, SENDER, token)
    assert jmap_session(dev, token).status == 401
    with submission(dev) as smtp:
        assert smtp.auth("XOAUTH2", lambda _=None: sasl("XOAUTH2", SENDER, token))[0] == 235


def test_repeated_bad_tokens_are_throttled_but_lock_nobody_out(dev, issuer):
    client = portal.Client(portal.url(dev), next(SOURCES))
    forged = {"Authorization": f"Bearer {issuer.token(ALICE, forged=True)}"}
    statuses = (client.get("/.well-known/jmap", forged).status for _ in range(100))
    assert next(statuses) == 401 and 429 in statuses
    assert imap_login(dev, ALICE, issuer.token(ALICE), client.source) == "OK"
    assert client.sign_in(ALICE).status == 303


def test_a_browser_signs_in_to_the_pages_and_the_console(console, dev, issuer):
    issuer.set(claims={"email": CAROL, "email_verified": True})
    with Browser(portal.url(dev)) as browser:
        browser.open("/account/devices")
        browser.audit_page()
        browser.screenshot("sso-sign-in")
        browser.click(BUTTON)
        browser.click("Confirm")
        assert browser.driver.current_url == f"{browser.url}/account/devices"
        assert CAROL in browser.text and "need an app password" in browser.text
        assert issuer.set()["authorization"] == f"Basic {encoded(f'{CLIENT_ID}:{CLIENT_SECRET}')}"

        browser.open(f"{console.url}/access/")
        browser.wait("return location.pathname === '/login' && document.readyState === 'complete'")
        browser.audit_page()
        browser.screenshot("sso-console")
        browser.click(BUTTON)
        browser.click("Confirm")
        browser.wait("return location.pathname === '/access/' && document.readyState === 'complete'")
        assert "Staff and roles" in browser.text

        issuer.set(claims={"email": BOTH})
        browser.open(f"{console.url}{CONSOLE_START}?next=/access/")
        browser.click("Confirm")
        assert "Example Support" in browser.text
        browser.audit_page()
        browser.screenshot("sso-choose-desk")
        browser.click("Club Help")
        browser.click("Confirm")
        browser.wait("return location.pathname === '/access/' && document.readyState === 'complete'")
        assert BOTH in browser.text and CAROL not in browser.text

        issuer.set(claims={"email": "nobody@example.org"})
        browser.open("/account/sso")
        browser.click("Confirm")
        assert "nobody@example.org has no mailbox here" in browser.text
        browser.audit_page()
        browser.screenshot("sso-refused")
    assert CLIENT_SECRET not in logs(dev)


def test_a_sign_in_finishes_on_another_node_and_leads_only_to_our_pages(dev, issuer):
    for target, expected in [("/help/", "/help/"), ("//other.example/", "/mail/")]:
        first = portal.Client(portal.url(dev, 0), next(SOURCES))
        url = return_url(first, issuer, ALICE, f"/account/sso?next={target}")
        second = first.at(portal.url(dev, 1))
        response = second.get(url, {"Host": urlsplit(url).netloc}, follow=False)
        assert (response.status, response.headers["Location"]) == (303, expected)
        assert ALICE in second.at(portal.url(dev, 2)).get("/account/devices").visible
    asked = parse_qs(urlsplit(first.get("/account/sso?fresh=1", follow=False).headers["Location"]).query)
    assert (asked["prompt"], asked["max_age"], asked["code_challenge_method"]) == (["login"], ["60"], ["S256"])


def test_an_old_session_at_the_provider_is_no_recent_sign_in(dev, issuer):
    for age, is_recent in [(30 * 86400, False), (5, True)]:
        client = portal.Client(portal.url(dev), next(SOURCES))
        client.get(return_url(client, issuer, BOB, auth_time=int(time.time()) - age), follow=False)
        client.post(f"{SECURITY}/app-password", {"name": "New tablet"})
        page = client.get(SECURITY, follow=False)
        assert (page.status, "New tablet" in page.text) == (200, is_recent)


def test_the_address_may_come_from_user_info_about_the_same_user(dev, issuer):
    for more, status in [({}, 303), ({"sub": "another"}, 403), ({"email_verified": False}, 403)]:
        client = portal.Client(portal.url(dev), next(SOURCES))
        url = return_url(client, issuer, ALICE)
        issuer.set(claims={}, userInfo={"email": ALICE} | more)
        assert client.get(url, follow=False).status == status, more


def test_user_info_says_whether_an_address_is_verified_if_the_token_does_not(dev, issuer):
    for is_verified, status in [(False, 403), (True, 303)]:
        client = portal.Client(portal.url(dev), next(SOURCES))
        url = return_url(client, issuer, ALICE)
        issuer.set(userInfo={"email_verified": is_verified})
        assert client.get(url, follow=False).status == status


@pytest.mark.long
def test_a_mailbox_stays_bound_to_its_user_through_a_rename_and_a_restore(issuer, tmp_path):
    cluster = mail_cluster(issuer, 1, tokenAddressClaim="sub", trustUnverifiedAddresses=True)
    domain = manifest("MailDomain", "example-org", {"domain": "example.org", "dkim": {"algorithms": []}})
    files = {"all.yaml": documents([cluster, issuer.secret(), domain])}
    (tmp_path / "key").write_text(encoded("k" * 32))
    repository = [f"file://{tmp_path}/backups", "--key-file", tmp_path / "key"]

    def admitted(dev, address):
        """The users whose access tokens, in Okta's form, open the mailbox."""
        tokens = {user: issuer.token(None, sub=address, cid="app", uid=user) for user in ["successor", "first"]}
        return [user for user, token in tokens.items() if imap_login(dev, address, token) == "OK"]

    with Dev(tmp_path / "first", files | {"carol.yaml": documents([carol()])}, nodes=1) as dev:
        eventually(lambda: metric(dev.node(0), "quorumail_format_level") >= 4)
        client = portal.Client(portal.url(dev))
        url = return_url(client, issuer, CAROL, sub="first", email_verified=False)
        assert client.get(url, follow=False).status == 303
        assert admitted(dev, CAROL) == ["first"]
        dev.write("carol.yaml", documents([carol(address=ALICE, previousAddresses=[CAROL])]))
        assert eventually(lambda: admitted(dev, ALICE)) == ["first"]
        assert cli(dev, "backup", "now", "--to", *repository).returncode == 0
    with Dev(tmp_path / "second", files, nodes=1) as dev:
        assert cli(dev, "restore", "--all", "--from", *repository).returncode == 0
        assert admitted(dev, ALICE) == ["first"]
        assert cli(dev, "mailbox", "reset", ALICE).returncode == 0
        assert admitted(dev, ALICE) == ["successor"]


def test_single_sign_on_alone_neither_removes_nor_bypasses_the_second_factor(dev, issuer):
    client = portal.Client(portal.url(dev), next(SOURCES))
    client.get(return_url(client, issuer, CAREFUL), follow=False)
    key, recovery_codes = turn_on(client, password="")
    for action in ("turn-off", "recovery-codes", "app-password"):
        assert 'name="code"' in client.get(f"{SECURITY}/{action}").text
        assert client.post(f"{SECURITY}/{action}", {"name": "Phone"}).status == 403
    code = portal.totp(key, 1)
    assert client.post(f"{SECURITY}/app-password", {"name": "Phone", "code": code}).status == 200
    for refused in (code, wrong_code(key)):
        assert client.post(f"{SECURITY}/turn-off", {"code": refused}).status == 403
    client.post(f"{SECURITY}/turn-off", {"code": recovery_codes[0]})
    assert f"{SECURITY}/turn-on" in client.get(SECURITY).text


def test_a_sign_in_fails_with_a_bad_response_or_an_unusable_mailbox(dev, issuer):
    def refusal(client, url):
        status = client.get(url, follow=False).status
        assert client.get("/account/devices", follow=False).status == 303
        return status

    for address, claims in [
        (ALICE, {"nonce": "another"}),
        (ALICE, {"aud": "another"}),
        (ALICE, {"exp": int(time.time()) - 600}),
        (ALICE, {"email_verified": False}),
        (SUSPENDED, {}),
        (SENDER, {}),
    ]:
        client = portal.Client(portal.url(dev), next(SOURCES))
        assert refusal(client, return_url(client, issuer, address, **claims)) == 403, (address, claims)

    owner, other = (portal.Client(portal.url(dev), next(SOURCES)) for _ in range(2))
    url = return_url(owner, issuer, ALICE)
    assert refusal(other, url) == 400
    return_url(other, issuer, ALICE)
    assert refusal(other, url) == 403
    assert owner.get(url, follow=False).status == 303


def test_the_console_gives_the_role_of_the_staff_list_and_audits_the_login(console, issuer):
    stranger = console.visitor(next(SOURCES))
    refused = stranger.get(return_url(stranger, issuer, BOB, CONSOLE_START))
    assert refused.status == 403 and "is not on the staff list" in refused.visible
    assert stranger.get(return_url(stranger, issuer, CAROL, CONSOLE_START, nonce="another")).status == 403
    assert stranger.get("/access/", follow=False).status == 303
    assert stranger.get("/login/sso/other.mail").status == 404

    viewer = console.visitor(next(SOURCES))
    assert viewer.get(return_url(viewer, issuer, CAROL, CONSOLE_START)).status == 200
    assert viewer.get("/access/", follow=False).status == 200
    assert "This needs the role" in viewer.get("/reset/").visible
    entries = [(entry["action"], entry["target"], entry["detail"]) for entry in console.audit("login")]
    assert ("login", CAROL, f"from {viewer.source}, with single sign-on") in entries
    assert ("login.refused", BOB, f"from {stranger.source}, with single sign-on") in entries

    console.apply(carol(suspended=True))
    eventually(lambda: viewer.get("/access/", follow=False).status == 303)
    console.apply(carol())
    eventually(lambda: jmap_session(console.dev, issuer.token(CAROL)).status == 200)


def test_a_node_starts_and_takes_passwords_while_the_provider_is_down(issuer, tmp_path):
    domain = manifest("MailDomain", "example-org", {"domain": "example.org", "dkim": {"algorithms": []}})
    resources = [mail_cluster(issuer, 1), issuer.secret(), domain, passwords(), mailbox(ALICE)]
    token = issuer.token(ALICE)
    issuer.set(down=True)
    try:
        with Dev(tmp_path, {"all.yaml": documents(resources)}, nodes=1) as dev:
            assert mail.opens(dev.node(0)["imaps"], ALICE, PASSWORD)
            assert "[UNAVAILABLE]" in imap_login(dev, ALICE, token)
            response = portal.signed_in(dev, ALICE).get("/account/sso", follow=False)
            assert response.status == 503 and "use your password" in response.visible
            assert "502 Bad Gateway" in logs(dev)

            issuer.set(down=False)
            eventually(lambda: imap_login(dev, ALICE, token) == "OK")
            issuer.set(down=True)
            assert imap_login(dev, ALICE, token) == "OK"
    finally:
        issuer.set(down=False)


def configured(issuer, directory, /, **sso):
    return Dev(directory, {"all.yaml": documents([mail_cluster(issuer, 1, **sso), issuer.secret()])}, nodes=1)


def test_an_issuer_without_tls_is_refused_like_any_invalid_mailcluster(issuer, tmp_path):
    with pytest.raises(AssertionError, match=r"(?s)\(exit 2\).*must be an https:// URL"):
        configured(issuer, tmp_path, issuer="http://id.example.invalid").__enter__()
    assert not (tmp_path / "data" / "node-0" / "mailnode.yaml").exists()


def test_a_missing_client_secret_is_explained(issuer, tmp_path):
    dev = configured(issuer, tmp_path, clientSecretRef={"name": "sso"})
    try:
        assert dev.process.wait(60) != 0
    finally:
        dev.stop()
    assert "spec.sso.clientSecretRef needs a Secret sso with the key `password`" in logs(dev)
