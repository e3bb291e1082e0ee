"""Mail arrives by SMTP, and its user reads, answers and files it by IMAP."""

import random

import mail
from dev import people
from journey import ALICE, BOB, STRANGER, Journey


class SmtpAndImap(Journey):
    def test_a_message_is_read_passed_on_and_filed_and_a_restart_changes_nothing(self):
        cluster = self.start({"people.yaml": people(["alice", "bob"])})
        # Larger than one chunk of the store.
        contract = random.Random(1).randbytes(1_200_000)

        cluster.send(mail.message(STRANGER, ALICE, "Vertrag für März", attachment=contract))
        [received] = cluster.inbox(ALICE)
        self.assertEqual((received["Subject"], received["Return-Path"]), ("Vertrag für März", f"<{STRANGER}>"))
        [attachment] = received.iter_attachments()
        self.assertTrue(attachment.get_content() == contract, "the attachment has changed")

        question = mail.message(ALICE, BOB, "Can we sign this?")
        question["References"] = received["Message-ID"]
        # RFC 5321 4.5.2: a line that starts with a dot must survive both transfers.
        question.set_content("See below.\n.\n..and the rest\n")
        cluster.submit(question)
        delivered = cluster.wait_for_message(BOB, "Can we sign this?")
        self.assertEqual(delivered.get_content().splitlines(), ["See below.", ".", "..and the rest"])
        self.assertEqual(delivered["References"], received["Message-ID"])

        with cluster.login(ALICE) as client:
            client.select("INBOX")
            [uid] = client.uid("SEARCH", "UNSEEN", "FROM", STRANGER)[1][0].split()
            # RFC 9051 6.4.5: a fetch without PEEK sets \Seen.
            self.assertEqual(client.uid("FETCH", uid, "(BODY[1])")[0], "OK")
            self.assertEqual(client.uid("STORE", uid, "+FLAGS", "($Forwarded)")[0], "OK")
            self.assertEqual(client.create("Contracts")[0], "OK")
            self.assertEqual(client.uid("MOVE", uid, "Contracts")[0], "OK")
        before = mail.contents(cluster.login(ALICE))
        [(flags, _, _)] = before["Contracts"][1].values()
        self.assertEqual((flags, before["INBOX"][1]), ({rb"\Seen", b"$Forwarded"}, {}))

        self.assertEqual(cluster.stop(), 0)
        cluster = self.start({})
        self.assertTrue(mail.contents(cluster.login(ALICE)) == before, "Alice's mailbox has changed")
        self.assertEqual(cluster.subjects(BOB), ["Can we sign this?"])
