"""DANE, MTA-STS and relays per domain, against nsd, unbound and Postfix. Ports 25 and 443 of loopback addresses need
root."""

import contextlib
import hashlib
import http.server
import json
import os
import smtplib
import ssl
import subprocess
import threading
import urllib.request
from types import SimpleNamespace

import pytest

import mail
from dev import Dev, people
from signed_dns import UNSIGNED, signed_dns
from smtp_server import Controller
from test_mail_log import events
from test_relay import ALICE, PASSWORD, Relay, authenticate, resource
from test_remote import Postfix, free_port

# A network of this process's own, because the ports are fixed.
NET = f"127.{100 + os.getpid() // 256 % 100}.{os.getpid() % 256}"
# Postfix listens with a certificate of the trusted CA, one of a private CA, one of X.509 version 1, and without TLS.
HOSTS = {"trusted": 1, "private": 2, "legacy": 3, "legacy-tls12": 4, "plain": 5}
WEB = f"{NET}.9"
BOGUS = "b0" * 32

# Domain: its Postfix listener, its TLSA record, and the mode and MX pattern of its MTA-STS policy.
DOMAINS = {
    "none.test": ("plain", None, None),
    "ee.test": ("private", "3 1 1 {private_key}", None),
    "ta.test": ("private", "2 0 1 {private_ca}", None),
    "ta-other-name.test": ("private", "2 0 1 {private_ca}", None),
    "legacy.test": ("legacy", "3 1 1 {legacy_key}", None),
    "legacy-tls12.test": ("legacy-tls12", "3 1 1 {legacy_key}", None),
    "mismatch.test": ("trusted", "3 1 1 {private_key}", ("enforce", "mx.mismatch.test")),
    "both.test": ("private", "3 1 1 {private_key}", ("enforce", "elsewhere.test")),
    "stripped.test": ("plain", "3 1 1 {private_key}", None),
    "unusable.test": ("private", "1 1 1 {legacy_key}", None),
    "unusable-plain.test": ("plain", "1 1 1 {legacy_key}", None),
    "bogus.test": ("private", f"3 1 1 {BOGUS}", None),
    UNSIGNED: ("trusted", "3 1 1 {private_key}", None),
    "sts.test": ("trusted", None, ("enforce", "*.sts.test")),
    "sts-untrusted.test": ("private", None, ("enforce", "mx.sts-untrusted.test")),
    "sts-unlisted.test": ("trusted", None, ("enforce", "elsewhere.test")),
    "sts-plain.test": ("plain", None, ("enforce", "mx.sts-plain.test")),
    "sts-testing.test": ("private", None, ("testing", "mx.sts-testing.test")),
    "sts-broken.test": ("plain", None, ("nonsense", "mx.sts-broken.test")),
}


def openssl(directory, *arguments):
    return subprocess.run(["openssl", *arguments], cwd=directory, check=True, capture_output=True).stdout


def issue(directory, name, *options, ca=None):
    """Writes NAME.key, and NAME.crt with the chain."""
    signer = ["-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", "-addext", "basicConstraints=CA:FALSE"] if ca else []
    openssl(directory, "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-subj",
            f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt", *signer, *options)
    if ca:
        with open(directory / f"{name}.crt", "a") as chain:
            chain.write((directory / f"{ca}.crt").read_text())


def make_certificates(directory):
    """Returns the digests for TLSA records."""
    names = [f"DNS:{label}.{domain}" for domain in DOMAINS for label in ["mx", "mta-sts"]]
    issue(directory, "trusted-ca")
    issue(directory, "private-ca")
    issue(directory, "trusted", "-addext", f"subjectAltName=IP:127.0.0.1,{','.join(names)}", ca="trusted-ca")
    issue(directory, "private", "-addext", "subjectAltName=DNS:mx.ta.test", ca="private-ca")
    openssl(directory, "req", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=old",
            "-keyout", "legacy.key", "-out", "csr")
    openssl(directory, "x509", "-req", "-in", "csr", "-signkey", "legacy.key", "-out", "legacy.crt")
    selected = {f"{name}_key": openssl(directory, "pkey", "-in", f"{name}.key", "-pubout", "-outform", "DER")
                for name in ["private", "legacy"]}
    selected["private_ca"] = openssl(directory, "x509", "-in", "private-ca.crt", "-outform", "DER")
    return {name: hashlib.sha256(data).hexdigest() for name, data in selected.items()}


def records(digests):
    # An MX host that is an alias: its TLSA records are those of the target (RFC 7672 2.2.3).
    found = ["alias.test. MX 10 mx.alias.test.", "mx.alias.test. CNAME mx.ta.test."]
    for domain, (host, tlsa, policy) in DOMAINS.items():
        found += [f"{domain}. MX 10 mx.{domain}.", f"mx.{domain}. A {NET}.{HOSTS[host]}"]
        found += [f"_25._tcp.mx.{domain}. TLSA {tlsa.format(**digests)}"] if tlsa else []
        found += [f'_mta-sts.{domain}. TXT "v=STSv1; " "id=1"', f"mta-sts.{domain}. A {WEB}"] if policy else []
    return found


class Policies(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        mode, mx = DOMAINS[self.headers["Host"].removeprefix("mta-sts.")][2]
        body = f"version: STSv1\r\nmode: {mode}\r\nmx: {mx}\r\nmax_age: 86400\r\n".encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def mx_hosts(directory):
    postfix = Postfix(directory / "postfix", free_port(), ("127.0.0.1", 1))
    # Not appended: every daemon warns about a repeated setting, and postlogd blocks if its own socket is full by then.
    settings = ["virtual_mailbox_domains=static:all", "virtual_mailbox_maps=static:friend/", "smtpd_peername_lookup=no"]
    subprocess.run(["postconf", "-c", postfix.etc, "-e", *settings], check=True, timeout=60)
    with open(postfix.etc / "master.cf", "a") as master:
        for host, number in HOSTS.items():
            files = directory / host.removesuffix("-tls12")
            options = [] if host == "plain" else ["security_level=may", f"chain_files={files}.key,{files}.crt"]
            options += ["protocols=!TLSv1.3"] if host == "legacy-tls12" else []
            master.write(f"{NET}.{number}:25 inet n - n - - smtpd {' '.join(f'-o smtpd_tls_{o}' for o in options)}\n")
    return postfix


@pytest.fixture(scope="module")
def internet(tmp_path_factory):
    directory = tmp_path_factory.mktemp("outbound-tls")
    digests = make_certificates(directory)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(directory / "trusted.crt", directory / "trusted.key")
    with contextlib.ExitStack() as stack:
        web = stack.enter_context(http.server.ThreadingHTTPServer((WEB, 443), Policies))
        web.socket = tls.wrap_socket(web.socket, server_side=True)
        threading.Thread(target=web.serve_forever, daemon=True).start()
        stack.callback(web.shutdown)
        dns = signed_dns(directory / "dns", records(digests), lambda zone: zone.replace(BOGUS, digests["private_key"]))
        validating, ordinary = stack.enter_context(dns)
        postfix = stack.enter_context(mx_hosts(directory))
        yield SimpleNamespace(validating=validating, ordinary=ordinary, postfix=postfix,
                              ca=directory / "trusted-ca.crt", tls=tls)


def cluster(directory, internet, dns, smtp, options=("--private-mta-sts",)):
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "relay"},
              "stringData": {"username": "relay-user", "password": "relay-secret"}}
    resources = {"people.yaml": people(["alice"]), "secret.yaml": json.dumps(secret),
                 "cluster.yaml": resource("MailCluster", "dev", {"nodes": 1, "partitions": 1, "smtp": smtp})}
    return Dev(directory, resources, nodes=1, extra=["--dns-server", dns, *options],
               by=["env", f"SSL_CERT_FILE={internet.ca}"])


@pytest.fixture(scope="module")
def dev(internet, tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("dev"), internet, internet.validating, {}) as dev:
        yield dev


def attempt(dev, domain):
    """Submits a message, and returns the mail log's event for its first attempt, with the message's token."""
    recipient = f"u{os.urandom(6).hex()}@{domain}"
    message = mail.message(ALICE, recipient, "hello")
    with smtplib.SMTP(*mail.split(dev.node(0)["submission"]), timeout=60) as client:
        client.starttls(context=mail.no_verification())
        client.login(ALICE, PASSWORD)
        client.send_message(message)
    found = mail.wait_for(lambda: events(dev, event="delivery", to=recipient), within=60)
    return {**found[0], "token": message["X-Token"].encode()}


def metric(dev, name):
    with urllib.request.urlopen(f"http://{dev.node(0)['http']}/metrics", timeout=30) as page:
        values = dict(line.rsplit(" ", 1) for line in page.read().decode().splitlines() if line and line[0] != "#")
    return float(values.get(f"quorumail_delivery_{name}", 0))


def sessions(dev, policy, result):
    return metric(dev, f'tls_sessions_total{{policy="{policy}",result="{result}"}}')


@pytest.mark.parametrize(("domain", "tls", "policy", "result"), [
    ("none.test", "opportunistic", "no-policy-found", "starttls-not-supported"),
    ("ee.test", "dane", "tlsa", "success"),
    ("ta.test", "dane", "tlsa", "success"),
    ("alias.test", "dane", "tlsa", "success"),
    ("legacy.test", "dane", "tlsa", "success"),
    ("legacy-tls12.test", "dane", "tlsa", "success"),
    ("both.test", "dane", "tlsa", "success"),
    ("unusable.test", "encrypted", "tlsa", "success"),
    (UNSIGNED, "opportunistic", "no-policy-found", "success"),
    ("sts.test", "mta-sts", "sts", "success"),
    ("sts-testing.test", "mta-sts-testing", "sts", "certificate-not-trusted"),
    ("sts-broken.test", "opportunistic", "sts", "sts-policy-invalid"),
])
def test_mail_is_delivered_under_the_policy_of_its_domain(dev, internet, domain, tls, policy, result):
    before = sessions(dev, policy, result)
    event = attempt(dev, domain)
    assert (event["status"], event["tls"]) == ("delivered", tls), event
    mail.wait_for(lambda: any(event["token"] in message for message in internet.postfix.received()))
    assert (sessions(dev, policy, result), metric(dev, "dane_active")) == (before + 1, 1)


@pytest.mark.parametrize(("domain", "reason", "policy", "result"), [
    ("mismatch.test", "DANE: no TLSA record matches", "tlsa", "tlsa-invalid"),
    ("ta-other-name.test", "DANE: the server's certificate is not valid for", "tlsa", "certificate-host-mismatch"),
    ("stripped.test", "DANE: the server does not offer STARTTLS", "tlsa", "starttls-not-supported"),
    ("unusable-plain.test", "DANE: the server does not offer STARTTLS", "tlsa", "starttls-not-supported"),
    ("bogus.test", "the TLSA records for DANE cannot be looked up", "tlsa", "dnssec-invalid"),
    ("sts-untrusted.test", "MTA-STS policy: the server's certificate was not issued", "sts", "certificate-not-trusted"),
    ("sts-unlisted.test", "does not list this MX host", "sts", "certificate-host-mismatch"),
    ("sts-plain.test", "MTA-STS policy: the server does not offer STARTTLS", "sts", "starttls-not-supported"),
])
def test_mail_is_deferred_when_the_host_fails_the_policy(dev, domain, reason, policy, result):
    before = sessions(dev, policy, result)
    event = attempt(dev, domain)
    assert event["status"] == "deferred" and reason in event["reply"], event
    assert sessions(dev, policy, result) > before


def test_without_a_validating_resolver_mail_flows_and_dane_is_reported_inactive(internet, tmp_path):
    with cluster(tmp_path, internet, internet.ordinary, {}, options=()) as dev:
        # The last has a policy, but on a loopback address.
        for domain in ["stripped.test", "bogus.test", "sts-plain.test"]:
            event = attempt(dev, domain)
            assert (event["status"], event["tls"]) == ("delivered", "opportunistic"), event
        assert (metric(dev, "dane_active"), sessions(dev, "sts", "sts-policy-fetch-error")) == (0, 1)
        assert (tmp_path / "data" / "node-0" / "mailnode.log").read_text().count("DANE is inactive") == 1


def test_policies_can_be_turned_off_and_domains_routed_to_relays(internet, tmp_path):
    relay = Relay()
    controller = Controller(relay, hostname="127.0.0.1", port=free_port(), ssl_context=internet.tls, ready_timeout=30,
                            authenticator=authenticate, auth_require_tls=False, auth_exclude_mechanism=["PLAIN"])
    relays = [
        {"domains": ["*.partner.test", "sts.test"], "host": "127.0.0.1", "port": controller.port, "implicitTls": True,
         "secretRef": {"name": "relay"}},
        {"domains": ["old.partner.test"], "host": "mx.none.test", "tls": "None"},
    ]
    smtp = {"mtaSts": False, "dane": False, "relays": relays}
    controller.start()
    try:
        with cluster(tmp_path, internet, internet.validating, smtp) as dev:
            for domain, via, tls in [
                ("stripped.test", "mx.stripped.test", "opportunistic"),
                ("sts-plain.test", "mx.sts-plain.test", "opportunistic"),
                ("sts.test", "127.0.0.1", "verified"),
                ("a.b.partner.test", "127.0.0.1", "verified"),
                ("old.partner.test", "mx.none.test", "none"),
            ]:
                event = attempt(dev, domain)
                assert (event["status"], event["via"], event["tls"]) == ("delivered", via, tls), event
            assert len(relay.messages) == 2
    finally:
        controller.stop()
