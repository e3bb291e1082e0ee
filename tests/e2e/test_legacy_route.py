"""A domain that is shared with Postfix. That connects from 127.0.0.1, the trusted gateway; others use 127.0.1.1."""

import base64
import contextlib
import json
import os
import smtplib
import ssl
import subprocess

import pytest

import mail
from console import PASSWORD, documents, eventually, mailbox, manifest, passwords
from dev import Dev
from imap_wire import metric
from smtp_server import Controller
from test_domain_auth import Dns
from test_password_reset import cli
from test_remote import Postfix, Sink, free_port, sink

MOVED, STAYING, UNLISTED, EARLY = (f"{name}@example.org" for name in ["moved", "staying", "unlisted", "early"])
GROUP, CREW, STAFF, EVERYONE = (f"{name}@example.org" for name in ["group", "crew", "staff", "everyone"])
SENDER, GATEWAY = "news@partner.test", "127.0.0.1"
ZONE = {
    "example.org": "v=spf1 ip4:127.0.0.1 -all",
    "partner.test": "v=spf1 ip4:192.0.2.1 ip4:127.0.1.1 -all",
    "_dmarc.partner.test": "v=DMARC1; p=reject",
}


def cluster(**spec):
    smtp = {"dmarc": "Enforce", "trustedGateways": [f"{GATEWAY}/32"], "retry": {"initial": "1s", "max": "2s"}}
    return manifest("MailCluster", "mail", {"nodes": 1, "partitions": 2, "smtp": smtp} | spec)


def domain(name, port, namespace=None, route=None, **spec):
    route = {"host": "127.0.0.1", "port": port, "unknownRecipients": True} | (route or {})
    spec |= {"domain": name, "dkim": {"algorithms": []}, "legacyRoute": route}
    return manifest("MailDomain", name, spec, namespace)


def mailing_list(address, *members, **spec):
    spec |= {"address": address, "members": [{"address": member} for member in members]}
    return manifest("MailingList", address.split("@")[0], spec)


@contextlib.contextmanager
def running(directory, files):
    with contextlib.closing(Dns(ZONE)) as dns, Dev(directory, files, 1, extra=["--dns-server", dns.address]) as dev:
        eventually(lambda: metric(dev.node(0), "quorumail_format_level") >= 4)
        yield dev


def connect(dev, source="127.0.1.1"):
    return smtplib.SMTP(*mail.split(dev.node(0)["smtp"]), "client.test", timeout=60, source_address=(source, 0))


def reply_to(dev, recipient, **source):
    with connect(dev, **source) as client:
        client.ehlo()
        client.mail(SENDER)
        return client.rcpt(recipient)[0]


def send(dev, *recipients, sender=SENDER):
    message = mail.message(sender, recipients[0], "Hello")
    with connect(dev) as client:
        assert client.send_message(message, to_addrs=recipients) == {}
    return message["X-Token"]


def here(dev, user, token):
    """Each copy of a message, with its folder."""
    with mail.login(dev.node(0)["imaps"], user, PASSWORD) as imap:
        found = [(name, imap.fetch("1:*", "(BODY.PEEK[])")[1]) for name in ["INBOX", "Junk"] if mail.tokens(imap, name)]
    texts = [(name, part[1].decode()) for name, parts in found for part in parts if isinstance(part, tuple)]
    return [(name, text) for name, text in texts if token in text]


def queue(dev):
    return json.loads(cli(dev, "-o", "json", "queue", "list").stdout)


class OldServer(Postfix):
    """Has two users and a group, and routes four addresses to the cluster."""

    def __init__(self, directory, port, dev):
        host, smtp_port = mail.split(dev.node(0)["smtp"])
        super().__init__(directory, port, (host, smtp_port))
        routed = [MOVED, EARLY, "all@example.org", EVERYONE]
        users = ", ".join(f"{user}={user}/" for user in [STAYING, UNLISTED, GROUP, CREW, *routed])
        routes = ", ".join(f"{user}=smtp:[{host}]:{smtp_port}" for user in routed)
        settings = [
            "virtual_mailbox_domains=example.org",
            f"virtual_mailbox_maps=inline:{{{users}}}",
            f"transport_maps=inline:{{{routes}}}",
            "default_transport=error",
            "smtpd_peername_lookup=no",
            "smtpd_authorized_xclient_hosts=127.0.0.1",
        ]
        subprocess.run(["postconf", "-c", self.etc, "-e", *settings], check=True)

    def copies(self, user, token):
        return [text for file in (self.base / "mail" / user).glob("new/*") if token in (text := file.read_text())]

    def take(self, sender, recipient, client="127.0.0.1"):
        message = mail.message(sender, recipient, "Through the old server")
        self.relay(sender, recipient, message.as_string(), client)
        return message["X-Token"]

    def relay(self, sender, recipient, text, client):
        with smtplib.SMTP("127.0.0.1", self.port, "client.test", timeout=60) as smtp:
            assert smtp.docmd("XCLIENT", f"ADDR={client}")[0] == 220
            smtp.sendmail(sender, [recipient], text)


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    directory, port = tmp_path_factory.mktemp("legacy"), free_port()
    resources = [
        cluster(filters={"blockedAttachments": {"extensions": ["exe"]}}),
        passwords(),
        domain("example.org", port),
        mailbox(MOVED),
        mailbox(STAYING, delivery="Legacy", forwarding={"to": [MOVED]}),
        mailbox("mistyped@example.org", delivery="Legacy"),
        mailbox("sales@example.org", forwarding={"to": [STAYING, UNLISTED]}),
        mailing_list("all@example.org", MOVED, STAYING, UNLISTED),
        mailing_list(STAFF, MOVED, posting="Organisation", aliases=[EVERYONE]),
        mailing_list("empty@example.org", posting="Anyone"),
    ]
    files = {"all.yaml": documents(resources), "early.yaml": documents([mailbox(EARLY, delivery="Legacy")])}
    with running(directory / "dev", files) as dev, OldServer(directory / "old", port, dev) as old:
        eventually(lambda: reply_to(dev, "mistyped@example.org") == 550 and reply_to(dev, UNLISTED) == 250)
        yield dev, old


def test_mail_reaches_each_user_once_on_the_right_side(shared):
    dev, old = shared
    submitted = mail.message(MOVED, STAYING, "To colleagues")
    mail.submit(dev.node(0)["submission"], MOVED, PASSWORD, submitted, recipients=[MOVED, STAYING, UNLISTED])
    for token in [
        submitted["X-Token"],
        send(dev, MOVED, STAYING, UNLISTED),
        send(dev, MOVED, "sales@example.org"),
        old.take(STAYING, "all@example.org"),
    ]:
        eventually(lambda token=token: old.copies(STAYING, token) and old.copies(UNLISTED, token) and not queue(dev))
        assert [len(old.copies(user, token)) for user in (STAYING, UNLISTED)] == [1, 1]
        assert [len(here(dev, user, token)) for user in (MOVED, STAYING)] == [1, 0]
    assert "legacy server 127.0.0.1" in cli(dev, "mailbox", "access", STAYING).stdout


def test_mail_that_the_old_server_must_not_get_is_refused_in_the_dialogue(shared):
    dev, _ = shared
    assert reply_to(dev, "nobody@example.org") == 550
    assert reply_to(dev, UNLISTED, source=GATEWAY) == 550
    assert reply_to(dev, "anyone@partner.test", source=GATEWAY) == 554
    message = mail.message(SENDER, STAYING, "A program")
    message.add_attachment(b"MZ", maintype="application", subtype="octet-stream", filename="setup.exe")
    with connect(dev) as client, pytest.raises(smtplib.SMTPDataError, match="550"):
        client.send_message(message)


def test_mail_through_a_gateway_is_judged_by_its_original_client(shared):
    dev, old = shared
    genuine, forged = (old.take(SENDER, MOVED, client) for client in ["192.0.2.1", "192.0.2.2"])
    [(folder, text)] = eventually(lambda: here(dev, MOVED, genuine))
    assert folder == "INBOX" and "spf=pass" in text and "Received: from postfix.remote.example" in text
    [(folder, text)] = eventually(lambda: here(dev, MOVED, forged))
    assert folder == "Junk" and "spf=fail" in text

    message = mail.message(SENDER, MOVED, "Not from a gateway")
    message["Received"] = "from client.test (unknown [192.0.2.1]) by postfix.remote.example"
    with connect(dev, "127.0.1.2") as client, pytest.raises(smtplib.SMTPDataError, match="DMARC"):
        client.send_message(message)


def test_mail_in_a_loop_waits_for_the_other_half_of_the_cut_over(shared):
    dev, _ = shared
    token = send(dev, EARLY)
    eventually(lambda: "keeps returning" in str(queue(dev)))
    dev.write("early.yaml", documents([mailbox(EARLY, delivery="Local")]))
    eventually(lambda: not queue(dev))
    assert len(here(dev, EARLY, token)) == 1


def test_a_list_changes_nothing_until_its_delivery_is_local(shared):
    dev, old = shared
    dev.write("group.yaml", documents([mailing_list(GROUP, MOVED, aliases=[CREW], delivery="Legacy")]))
    eventually(lambda: GROUP in cli(dev, "list", "status").stdout)
    token = send(dev, GROUP, CREW)
    eventually(lambda: old.copies(GROUP, token) and old.copies(CREW, token) and not queue(dev))
    assert not here(dev, MOVED, token)

    local = mailing_list(GROUP, MOVED, aliases=[CREW], posting="Anyone")
    dev.write("group.yaml", documents([local, mailing_list("marker@example.org", MOVED)]))
    eventually(lambda: reply_to(dev, "marker@example.org") == 250)
    token = send(dev, GROUP, CREW)
    [(_, text)] = eventually(lambda: here(dev, MOVED, token))
    assert f"<mailto:{GROUP}>" in text and not old.copies(GROUP, token) and not old.copies(CREW, token)


def test_only_proven_authors_of_the_organisation_post_to_its_list(shared):
    dev, old = shared
    eventually(lambda: reply_to(dev, EVERYONE, source=GATEWAY) == 250)
    submitted = mail.message("sales@example.org", STAFF, "From a colleague who is no member")
    mail.submit(dev.node(0)["submission"], "sales@example.org", PASSWORD, submitted)
    for token in [submitted["X-Token"], old.take(STAYING, EVERYONE), old.take(UNLISTED, EVERYONE)]:
        eventually(lambda token=token: here(dev, MOVED, token))
    for sender in [SENDER, STAYING, UNLISTED]:
        with pytest.raises(smtplib.SMTPDataError, match="proven to be in the organisation"):
            send(dev, STAFF, sender=sender)


def test_a_list_without_members_refuses_mail_and_other_recipients_get_it(shared):
    dev, _ = shared
    message = mail.message(SENDER, MOVED, "Also for nobody")
    with connect(dev) as client:
        [(code, text)] = client.send_message(message, to_addrs=["empty@example.org", MOVED]).values()
    assert code == 550 and text.startswith(b"5.2.4")
    eventually(lambda: here(dev, MOVED, message["X-Token"]))


def test_mail_that_returns_from_the_old_server_keeps_its_dmarc_result_unless_it_was_changed(shared):
    dev, old = shared
    token = send(dev, UNLISTED)
    [text] = eventually(lambda: old.copies(UNLISTED, token))
    # What an alias does, if the old server sees the cluster at an address outside the sender's SPF record.
    for returned in [text, text.replace("Subject: Hello", "Subject: Changed")]:
        old.relay(SENDER, MOVED, returned, "192.0.2.9")
    eventually(lambda: len(here(dev, MOVED, token)) == 2)
    found = {folder: ("Subject: Changed" in copy, "dmarc=pass" in copy) for folder, copy in here(dev, MOVED, token)}
    assert found == {"INBOX": (False, True), "Junk": (True, False)}

    with connect(dev, "127.0.1.2") as client, pytest.raises(smtplib.SMTPDataError, match="DMARC"):
        client.sendmail(SENDER, [MOVED], text)


def self_signed(directory, name):
    files = directory / f"{name}.crt", directory / f"{name}.key"
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", files[1]]
    command = ["openssl", "req", "-x509", *key, "-out", files[0], "-days", "2", "-subj", "/CN=old.test"]
    subprocess.run(command, check=True, capture_output=True, timeout=60)
    return files


def test_a_route_trusts_a_self_signed_certificate_only_if_it_is_pinned(shared, tmp_path):
    dev, _ = shared
    own, other = self_signed(tmp_path, "own"), self_signed(tmp_path, "other")
    context, handler, port = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), Sink(), free_port()
    context.load_cert_chain(*own)
    server = Controller(handler, hostname="127.0.0.1", port=port, tls_context=context, require_starttls=True)
    routes = {
        "pinned.test": {"certificates": other[0].read_text() + own[0].read_text()},
        "other.test": {"certificates": other[0].read_text()},
        "public.test": {},
    }
    server.start()
    try:
        domains = [domain(name, port, route={"requireTls": True} | route) for name, route in routes.items()]
        dev.write("pinned.yaml", documents(domains))
        eventually(lambda: [reply_to(dev, f"a@{name}") for name in routes] == [250, 451, 451])
        send(dev, "a@pinned.test")
        assert eventually(lambda: handler.messages)[0].rcpt_tos == ["a@pinned.test"]
    finally:
        server.stop()


@pytest.mark.long
def test_the_route_is_restored_and_only_known_users_get_mail_while_it_is_down(tmp_path):
    handler, controller = sink()
    resources = [cluster(), passwords(), domain("example.org", controller.port), mailbox(STAYING, delivery="Legacy")]
    (tmp_path / "key").write_bytes(base64.b64encode(os.urandom(32)))
    repository = [f"file://{tmp_path}/backups", "--key-file", tmp_path / "key"]
    with contextlib.ExitStack() as old_server:
        old_server.callback(controller.stop)
        with running(tmp_path / "first", {"all.yaml": documents(resources)}) as dev:
            eventually(lambda: "legacy server" in cli(dev, "mailbox", "access", STAYING).stdout)
            assert cli(dev, "backup", "now", "--to", *repository).returncode == 0
        with running(tmp_path / "second", {"all.yaml": documents([cluster()])}) as dev:
            assert cli(dev, "restore", "--all", "--from", *repository).returncode == 0
            send(dev, UNLISTED)
            assert eventually(lambda: handler.messages)[0].rcpt_tos == [UNLISTED]
            old_server.close()
            assert reply_to(dev, "other@example.org") == 451
            send(dev, STAYING)
            assert STAYING in str(queue(dev))


def test_a_tenant_needs_an_allowed_host_and_a_verified_domain(tmp_path):
    _, controller = sink()
    tenants = ["granted", "unlisted", "unverified"]
    spec = {
        "allowedNamespaces": tenants,
        "allowedDomains": [{"namespace": name, "domains": [f"{name}.test"]} for name in tenants[:2]],
        "allowedHosts": [{"namespace": name, "hosts": [f"127.0.0.1:{controller.port}"]} for name in tenants[::2]],
    }
    reference = {"name": "mail", "namespace": "default"}
    domains = [domain(f"{name}.test", controller.port, name, clusterRef=reference) for name in tenants]
    try:
        with running(tmp_path, {"all.yaml": documents([cluster(**spec), *domains])}) as dev:
            eventually(lambda: reply_to(dev, "a@granted.test") == 250)
            assert [reply_to(dev, f"a@{name}.test") for name in tenants[1:]] == [550, 550]
            assert "spec.allowedHosts" in (tmp_path / "dev.log").read_text()
    finally:
        controller.stop()
