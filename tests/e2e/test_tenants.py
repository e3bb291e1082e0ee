"""A tenant's unverified domain captures no mail of other namespaces (`quorumail dev`)."""

import email
import json
import smtplib
import subprocess

import pytest

import mail
from dev import BIN, Dev
from test_domain_auth import Dns, records
from test_remote import sink

PASSWORD = "a password"
ALICE, CLAIMED = "alice@home.example", "ceo@bank.example"


def resource(kind, namespace, name, **spec):
    if namespace != "mail":
        spec["clusterRef"] = {"name": "mail", "namespace": "mail"}
    metadata = {"name": name, "namespace": namespace}
    return {"apiVersion": "quorumail.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec}


def domain(namespace, name, **spec):
    return resource("MailDomain", namespace, name, domain=name, dkim={"algorithms": ["Ed25519"]}, **spec)


def mailbox(namespace, address, **spec):
    secret = {"name": "people", "key": "all"}
    return resource("Mailbox", namespace, address.replace("@", "."), address=address, passwordSecretRef=secret, **spec)


def mailing_list(namespace, address, *members, **spec):
    members = [{"address": member} for member in members]
    return resource("MailingList", namespace, address.replace("@", "."), address=address, members=members, **spec)


def resources(relay_port):
    objects = [
        resource("MailCluster", "mail", "mail", nodes=1, partitions=2, hostname="mail.home.example",
                 smtp={"relay": {"host": "127.0.0.1", "port": relay_port}, "sendingLimits": {"recipientsPerHour": 50}},
                 allowedNamespaces=["listed", "other"],
                 allowedDomains=[{"namespace": "listed", "domains": ["listed.example"]}]),
        domain("mail", "home.example"),
        mailbox("mail", ALICE),
        mailbox("mail", "away@home.example", forwarding={"to": [CLAIMED]}),
        mailbox("mail", "full@home.example", quota={"storage": "1Ki"}),
        mailing_list("mail", "news@home.example", CLAIMED, ALICE, posting="Members", archive="Members"),
        domain("listed", "listed.example"),
        domain("listed", "forbidden.example"),
        mailbox("listed", "info@listed.example", sendingLimits={}),
        domain("other", "bank.example", catchAll=CLAIMED),
        mailbox("other", CLAIMED),
        mailbox("other", "desk@bank.example", forwarding={"to": [CLAIMED]}),
        mailing_list("other", "staff@bank.example", CLAIMED, posting="Anyone"),
        domain("other", "proven.example"),
        mailbox("other", "info@proven.example", sendingLimits={"recipientsPerHour": 1000}),
    ]
    objects += [{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "people", "namespace": namespace},
                 "stringData": {"all": PASSWORD}} for namespace in ["mail", "listed", "other"]]
    return "\n---\n".join(map(json.dumps, objects))


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    relay, controller = sink()
    dns = Dns({})
    files = {"all.yaml": resources(controller.port)}
    try:
        with Dev(tmp_path_factory.mktemp("tenants"), files, nodes=1, extra=["--dns-server", dns.address]) as dev:
            dev.relay, dev.dns = relay, dns
            yield dev
    finally:
        controller.stop()
        dns.close()


def submit(dev, sender, *recipients):
    message = mail.message(sender, recipients[0], "hello")
    mail.submit(dev.node(0)["submission"], sender, PASSWORD, message, recipients=list(recipients))
    return message["X-Token"]


def stored(dev, address, token):
    """The messages in the inbox that contain the token."""
    with mail.login(dev.node(0)["imaps"], address, PASSWORD) as client:
        client.select("INBOX", readonly=True)
        numbers = client.search(None, "ALL")[1][0].split()
        messages = [client.fetch(number, "(BODY.PEEK[])")[1][0][1] for number in numbers]
    return [email.message_from_bytes(raw) for raw in messages if token.encode() in raw]


def arrives(dev, address, token):
    return mail.wait_for(lambda: stored(dev, address, token), what=f"mail for {address}")[0]


def is_relayed(dev, address, token):
    def relayed():
        return any(address in sent.rcpt_tos and token.encode() in sent.content for sent in dev.relay.messages)

    return mail.wait_for(relayed, what=f"relayed mail for {address}") and not stored(dev, address, token)


@pytest.mark.parametrize("recipient", [CLAIMED, "away@home.example", "news@home.example"])
def test_mail_of_other_namespaces_is_routed_as_remote(dev, recipient):
    assert is_relayed(dev, CLAIMED, submit(dev, ALICE, recipient))


@pytest.mark.parametrize("recipient", ["anyone@bank.example", "desk@bank.example", "staff@bank.example"])
def test_mail_from_outside_and_from_the_tenant_reaches_it(dev, recipient):
    arrives(dev, CLAIMED, submit(dev, "info@proven.example", recipient))
    message = mail.message("x@elsewhere.example", recipient, "hello")
    mail.send(dev.node(0)["smtp"], message)
    arrives(dev, CLAIMED, message["X-Token"])


def test_the_tenant_gets_its_own_bounces_and_not_those_of_the_real_owner(dev):
    dev.relay.answers.append("550 5.1.1 no such user")
    arrives(dev, CLAIMED, submit(dev, CLAIMED, "nobody@remote.example"))

    message = mail.message(CLAIMED, "full@home.example", "from the real bank")
    mail.send(dev.node(0)["smtp"], message, recipients=["full@home.example", ALICE])
    arrives(dev, ALICE, message["X-Token"])
    bounce = [BIN / "quorumail", "--dev", dev.directory / "data", "queue", "bounce", "--all", "--class", "local"]
    subprocess.run(bounce, check=True, capture_output=True, timeout=60)
    assert is_relayed(dev, CLAIMED, message["X-Token"])


def test_the_tenant_does_not_pass_for_the_domain_s_owner(dev):
    assert "dmarc=fail" in arrives(dev, ALICE, submit(dev, CLAIMED, ALICE))["Authentication-Results"]
    with pytest.raises(smtplib.SMTPDataError):
        submit(dev, CLAIMED, "news@home.example")
    for address, may_read in [(ALICE, True), (CLAIMED, False)]:
        with mail.login(dev.node(0)["imaps"], address, PASSWORD) as client:
            assert (client.select('"#lists/news@home.example"', readonly=True)[0] == "OK") == may_read


def test_a_listed_domain_is_local_and_a_forbidden_one_is_not_served(dev):
    arrives(dev, "info@listed.example", submit(dev, ALICE, "info@listed.example"))
    assert "namespace listed may not claim domain forbidden.example" in (dev.directory / "dev.log").read_text()
    with pytest.raises(smtplib.SMTPRecipientsRefused, match="relay access denied"):
        mail.send(dev.node(0)["smtp"], mail.message("x@elsewhere.example", "info@forbidden.example", "hello"))


def test_a_published_record_verifies_a_domain(dev):
    address = "info@proven.example"
    assert is_relayed(dev, address, submit(dev, ALICE, address))
    keys = {name: text for name, text in records(dev).items() if name.endswith("_domainkey.proven.example")}
    dev.dns.texts.update(keys)
    dev.write("touched.yaml", "")
    mail.wait_for(lambda: stored(dev, address, submit(dev, ALICE, address)), within=60, every=1, what="local delivery")


@pytest.mark.parametrize("sender", ["info@listed.example", "info@proven.example"])
def test_a_tenant_cannot_raise_the_sending_limit(dev, sender):
    submit(dev, sender, *(f"user{number}@remote.example" for number in range(51)))
    held = [BIN / "quorumail", "--dev", dev.directory / "data", "queue", "list", "--class", "held", "-o", "json"]
    assert f"{sender} (50 recipients per hour)" in subprocess.check_output(held, text=True, timeout=60)
