"""Every kind of outbound mail passes a stand-in with the documented rules of Amazon SES, and of Azure's relay."""

import contextlib
import email
import email.policy
import email.utils
import os
import signal
import smtplib
from types import SimpleNamespace

import pytest

import dav
import mail
from console import PASSWORD, documents, mailbox, manifest, passwords
from dev import Dev
from smtp_server import Controller
from test_domain_auth import Dns
from test_remote import free_port

ALICE, AWAY, NEXT, RULES, LIST, BOUNCES = (
    f"{name}@example.org" for name in ["alice", "away", "next", "rules", "all", "bounces"]
)
PAT = "pat@partner.example"
NAMES = {
    "partner.example": "v=spf1 ip4:127.0.0.0/8 -all",
    "_dmarc.partner.example": "v=DMARC1; p=none; rua=mailto:rua@partner.example",
}
# Of the fields that SES allows only once, those that mail has several times or that we write.
SINGLE = ["DKIM-Signature", "Delivered-To", "From", "Sender", "Reply-To", "Return-Path", "Comments", "List-Unsubscribe"]


class Provider:
    """Applies the rules that both providers share; `is_verified` judges the addresses of senders."""

    def __init__(self, is_verified):
        self.is_verified, self.messages, self.refusals = is_verified, {}, []

    def refusal(self, envelope, message):
        fields = [str(value) for name in ["From", "Sender", "Return-Path"] for value in message.get_all(name, [])]
        senders = [envelope.mail_from, *(address for _, address in email.utils.getaddresses(fields))]
        if envelope.mail_from == "<>":
            return "501 Invalid MAIL FROM address provided"
        if len(envelope.rcpt_tos) > 50:
            return "554 Transaction failed: Recipient count exceeds 50."
        if repeated := [name for name in SINGLE if len(message.get_all(name, [])) > 1]:
            return f"554 Transaction failed: Duplicate header '{repeated[0]}'."
        if unverified := [sender for sender in senders if not self.is_verified(sender.lower())]:
            return f"554 Message rejected: Email address is not verified: {unverified[0]}"
        return None

    async def handle_DATA(self, server, session, envelope):
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        if refusal := self.refusal(envelope, message):
            self.refusals.append(refusal)
            return refusal
        for recipient in envelope.rcpt_tos:
            self.messages.setdefault(recipient, []).append(message)
        return "250 Ok"

    def received(self, recipient):
        """The one message for this recipient."""
        mail.wait_for(lambda: self.refusals or recipient in self.messages, within=90, what=f"mail for {recipient}")
        assert self.refusals == []
        [message] = self.messages[recipient]
        return message


# By provider: which senders it accepts, and the other settings of the guide.
GUIDE = {
    "AmazonSES": (lambda address: address.endswith(("@example.org", ".example.org")), {}),
    "AzureCommunicationServices": (
        lambda address: address in {ALICE, AWAY, NEXT, RULES, LIST, BOUNCES},
        {"relayBounceSender": BOUNCES},
    ),
}


@pytest.fixture(
    scope="module", params=["AmazonSES", pytest.param("AzureCommunicationServices", marks=pytest.mark.long)]
)
def world(request, tmp_path_factory):
    is_verified, settings = GUIDE[request.param]
    provider = Provider(is_verified)
    controller = Controller(provider, hostname="127.0.0.1", port=free_port(), ready_timeout=30)
    smtp = {"relay": {"host": "127.0.0.1", "port": controller.port, "provider": request.param}, **settings}
    cluster = {"partitions": 1, "hostname": "mail.example.org", "smtp": smtp, "reports": {"from": BOUNCES}}
    members = [{"address": "member@remote.example"}]
    resources = [
        manifest("MailCluster", "mail", cluster),
        manifest("MailDomain", "example-org", {"domain": "example.org"}),
        manifest("MailingList", "all", {"address": LIST, "posting": "Anyone", "members": members}),
        passwords(),
        mailbox(ALICE, autoReply={"text": "Back soon."}),
        mailbox(AWAY, forwarding={"to": [NEXT]}),
        mailbox(NEXT, forwarding={"to": ["home@remote.example"]}),
        mailbox(RULES, sieve='redirect "redirected@remote.example";'),
        mailbox(BOUNCES),
    ]
    with contextlib.ExitStack() as stack:
        controller.start()
        stack.callback(controller.stop)
        dns = stack.enter_context(contextlib.closing(Dns(NAMES)))
        files, extra = {"all.yaml": documents(resources)}, ["--dns-server", dns.address]
        dev = stack.enter_context(Dev(tmp_path_factory.mktemp("provider"), files, extra=extra))
        yield SimpleNamespace(dev=dev, provider=provider)


def arrives(world, recipient, author=PAT, options=()):
    """Delivers a message with two signatures and a Sender of another system."""
    header = [
        "DKIM-Signature: v=1; d=partner.example; s=one",
        "DKIM-Signature: v=1; d=partner.example; s=two",
        f"From: Pat <{author}>",
        "Sender: assistant@partner.example",
        f"To: {recipient}",
        f"Message-ID: {email.utils.make_msgid(domain='partner.example')}",
        "Subject: hello",
    ]
    with smtplib.SMTP(*mail.split(world.dev.node(0)["smtp"]), "client.partner.example", timeout=60) as client:
        client.sendmail(author, [recipient], "\r\n".join([*header, "", "Text.", ""]), rcpt_options=options)


def test_mail_of_users_forwarders_lists_and_the_system_passes_the_provider(world):
    many = [f"user{number}@remote.example" for number in range(60)]
    mail.submit(world.dev.node(0)["submission"], ALICE, PASSWORD, mail.message(ALICE, many[0], "hi"), recipients=many)
    for recipient in [AWAY, RULES, LIST]:
        arrives(world, recipient)
    arrives(world, ALICE, author="answered@partner.example")
    arrives(world, BOUNCES, author="notified@partner.example", options=["NOTIFY=SUCCESS"])

    assert {str(world.provider.received(recipient)["From"]) for recipient in many} == {ALICE}
    for recipient, sender in [("home", AWAY), ("redirected", RULES), ("member", LIST)]:
        message = world.provider.received(f"{recipient}@remote.example")
        [author], [reply_to] = message["From"].addresses, message["Reply-To"].addresses
        assert (author.display_name, author.addr_spec) == (f"Pat via {sender.split('@')[0]}", sender)
        assert (reply_to.addr_spec, message.get_content().strip()) == (PAT, "Text.")
    assert world.provider.received("answered@partner.example")["From"].addresses[0].addr_spec == ALICE
    assert world.provider.received("notified@partner.example").get_content_type() == "multipart/report"


@pytest.mark.long
def test_invitations_and_reports_pass_the_provider(world):
    alice = dav.connect(world.dev, ALICE)
    alice.put(f"{alice.calendar}out.ics", dav.event("out", *dav.people(ALICE, "guest@remote.example")))
    assert "text/calendar" in {
        part.get_content_type() for part in world.provider.received("guest@remote.example").walk()
    }

    # A node sends its reports before it stops.
    arrives(world, ALICE)
    os.kill(world.dev.node(0)["pid"], signal.SIGTERM)
    assert world.provider.received("rua@partner.example")["From"].addresses[0].addr_spec == BOUNCES
