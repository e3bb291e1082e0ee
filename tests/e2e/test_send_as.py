"""`permissions.sendAs` from a resource file to the submission port (`quorumail dev`)."""

import email
import email.policy
import smtplib

import mail
from dev import people
from test_lists import PASSWORD, resource

DOMAIN = "send-as.example"


def application(*send_as: str) -> str:
    return resource("Mailbox", "app", {
        "address": f"app@{DOMAIN}",
        "passwordSecretRef": {"name": "people", "key": "alice"},
        "permissions": {"sendAs": send_as},
    })


def inbox(dev, address):
    _, messages = mail.contents(mail.login(dev.node(0)["imaps"], address, PASSWORD))["INBOX"]
    return [email.message_from_bytes(text, policy=email.policy.default) for *_, text in messages.values()]


def test_a_mailbox_sends_signed_mail_as_another_address_only_while_it_is_allowed(shared_cluster):
    resources = {"people.yaml": people(["alice"], DOMAIN), "app.yaml": application(f"billing@{DOMAIN}")}
    with shared_cluster.join(DOMAIN, resources) as dev:
        def submit(message, sender=None):
            """The reply code for the message."""
            try:
                mail.submit(dev.node(0)["submission"], f"app@{DOMAIN}", PASSWORD, message, sender=sender)
            except smtplib.SMTPResponseException as refusal:
                return refusal.smtp_code
            return 250

        invoice = mail.message(f"billing@{DOMAIN}", f"alice@{DOMAIN}", "invoice")
        assert submit(invoice) == 250
        [delivered] = mail.wait_for(lambda: inbox(dev, f"alice@{DOMAIN}"), what="the invoice")
        assert delivered["X-Token"] == invoice["X-Token"] and f" d={DOMAIN};" in delivered["DKIM-Signature"]
        assert submit(mail.message(f"alice@{DOMAIN}", f"alice@{DOMAIN}", "forged"), f"app@{DOMAIN}") == 550

        dev.write("app.yaml", application())
        mail.wait_for(lambda: submit(invoice, f"app@{DOMAIN}") == 550, what="the end of the permission")
        assert submit(invoice) == 553
