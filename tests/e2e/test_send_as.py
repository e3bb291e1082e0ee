"""`permissions.sendAs` from a resource file to the submission port (`quorumail dev`)."""

import smtplib

import mail
from dev import Dev, people
from test_lists import PASSWORD, one, resource


def application(*send_as: str) -> str:
    return resource("Mailbox", "app", {
        "address": "app@example.org",
        "passwordSecretRef": {"name": "people", "key": "alice"},
        "permissions": {"sendAs": send_as},
    })


def test_a_mailbox_sends_signed_mail_as_another_address_only_while_it_is_allowed(tmp_path):
    resources = {"people.yaml": people(["alice"]), "app.yaml": application("billing@example.org")}
    with Dev(tmp_path, resources, nodes=3) as dev:
        def submit(message, sender=None):
            """The reply code for the message."""
            try:
                mail.submit(dev.node(0)["submission"], "app@example.org", PASSWORD, message, sender=sender)
            except smtplib.SMTPResponseException as refusal:
                return refusal.smtp_code
            return 250

        invoice = mail.message("billing@example.org", "alice@example.org", "invoice")
        assert submit(invoice) == 250
        assert " d=example.org;" in one(dev, "alice", "X-Token", invoice["X-Token"])["DKIM-Signature"]
        assert submit(mail.message("alice@example.org", "alice@example.org", "forged"), "app@example.org") == 550

        dev.write("app.yaml", application())
        mail.wait_for(lambda: submit(invoice, "app@example.org") == 550, what="the end of the permission")
        assert submit(invoice) == 553
