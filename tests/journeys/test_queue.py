"""Mail for other servers stays in the queue until each recipient has it, or its sender has a bounce."""

import mail
from dev import people
from journey import ALICE, Journey, wait_for
from receiver import Receiver

READY, BUSY, UNKNOWN = (f"{name}@remote.example" for name in ["ready", "busy", "unknown"])


class Queue(Journey):
    def test_each_recipient_is_delivered_deferred_or_bounced_on_its_own_also_across_a_restart(self):
        receiver = Receiver({BUSY: "451 4.2.1 Mailbox busy", UNKNOWN: "550 5.1.1 No such user"})
        smtp = {"relay": {"host": "127.0.0.1", "port": self.serve(receiver)}, "retry": {"initial": "1s", "max": "2s"}}
        cluster = self.start({"people.yaml": people(["alice"])}, smtp=smtp)
        message = mail.message(ALICE, READY, "invitation")

        cluster.submit(message, [READY, BUSY, UNKNOWN])

        wait_for(lambda: receiver.attempts[BUSY] >= 2, "a retry")
        self.assertEqual([recipients for recipients, _ in receiver.messages], [[READY]])
        [entry] = wait_for(lambda: [each for each in cluster.command("queue", "list") if BUSY in str(each)], "an entry")
        self.assertIn("Mailbox busy", str(cluster.command("queue", "show", entry["id"])))

        # RFC 3464 2.3: the bounce has one block of fields for the message, then one for each recipient.
        [bounce] = wait_for(lambda: cluster.inbox(ALICE), "a bounce")
        [status] = [part for part in bounce.walk() if part.get_content_type() == "message/delivery-status"]
        [fields] = status.get_payload()[1:]
        self.assertEqual((fields["Final-Recipient"].split(";")[1].strip(), fields["Action"], fields["Status"]),
                         (UNKNOWN, "failed", "5.1.1"))

        self.assertEqual(cluster.stop(), 0)
        del receiver.replies[BUSY]
        cluster = self.start({}, smtp=smtp)

        cluster.wait_for_empty_queue()
        self.assertEqual([recipients for recipients, _ in receiver.messages], [[READY], [BUSY]])
        for _, content in receiver.messages:
            self.assertIn(message["X-Token"].encode(), content)
            self.assertIn(b"DKIM-Signature:", content)
        self.assertEqual((receiver.attempts[UNKNOWN], len(cluster.inbox(ALICE))), (1, 1))
