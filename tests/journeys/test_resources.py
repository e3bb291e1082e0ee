"""An administrator declares accounts in files, and the running cluster follows each edit."""

import smtplib

import mail
from dev import people
from journey import ALICE, BOB, CAROL, STRANGER, Journey, mailbox, resource, wait_for

SALES = "sales@example.org"


def accepts(cluster, recipient):
    with smtplib.SMTP(*mail.split(cluster.node(0)["smtp"]), "client.example", 30) as client:
        client.ehlo()
        client.mail(STRANGER)
        code, text = client.rcpt(recipient)
    assert code in (250, 550), (code, text)
    return code == 250


class Resources(Journey):
    def test_a_mailbox_follows_its_resource_from_creation_to_removal_and_back(self):
        cluster = self.start({"people.yaml": people(["alice"])})
        self.assertFalse(accepts(cluster, BOB))

        # A new file creates the mailbox.
        cluster.write("bob.yaml", mailbox(BOB))
        wait_for(lambda: accepts(cluster, BOB), "Bob's mailbox")
        cluster.send(mail.message(STRANGER, BOB, "first"))

        # An edit gives it an alias.
        cluster.write("bob.yaml", mailbox(BOB, aliases=[SALES]))
        wait_for(lambda: accepts(cluster, SALES), "Bob's alias")
        cluster.send(mail.message(STRANGER, SALES, "second"))
        self.assertEqual(cluster.subjects(BOB), ["first", "second"])

        # A bad resource is reported by name, and does not hold up the good one beside it.
        cluster.write("more.yaml", "\n---\n".join([mailbox("dora@undeclared.example"), mailbox(CAROL)]))
        report = wait_for(lambda: [line for line in cluster.stderr().splitlines() if "Mailbox dora" in line],
                          "a report of the bad Mailbox")
        self.assertIn("undeclared.example", report[0])
        wait_for(lambda: accepts(cluster, CAROL), "Carol's mailbox")

        # Once its cause is fixed, it is applied too.
        cluster.write("domain.yaml", resource("MailDomain", "second", domain="undeclared.example",
                                              dkim={"algorithms": ["Ed25519"]}))
        wait_for(lambda: accepts(cluster, "dora@undeclared.example"), "Dora's mailbox")

        # A removal closes the mailbox and its alias, and no other.
        (cluster.files / "bob.yaml").unlink()
        wait_for(lambda: not accepts(cluster, BOB), "the removal of Bob's mailbox")
        self.assertEqual([accepts(cluster, address) for address in [SALES, ALICE, CAROL]], [False, True, True])
        self.assertIn(BOB, [row["address"] for row in cluster.command("mailbox", "deleted")])

        # Its mail returns with the resource.
        cluster.write("bob.yaml", mailbox(BOB))
        wait_for(lambda: accepts(cluster, BOB), "the return of Bob's mailbox")
        self.assertEqual(cluster.subjects(BOB), ["first", "second"])
