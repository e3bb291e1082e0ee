"""Mail is stored compressed, and clients see no difference, even if a frame is damaged."""

import os
import re
import urllib.request

import mail
from dev import Dev, people
from test_shared_bodies import PASSWORD, metric

# The start of a zstd frame (RFC 8878 3.1.1).
FRAME = re.compile(re.escape(b"\x28\xb5\x2f\xfd"))


def test_a_message_takes_less_space_and_a_damaged_frame_is_repaired(tmp_path):
    message = b"Subject: long\r\n\r\n" + b"".join(os.urandom(38).hex().encode() + b"\r\n" for _ in range(4000))
    with Dev(tmp_path, {"people.yaml": people(["alice"])}, nodes=3) as dev:
        mail.wait_for(lambda: all(metric(dev, "quorumail_format_level", node) >= 5 for node in range(3)), within=60)
        client = mail.login(dev.node(1)["imaps"], "alice@example.org", PASSWORD)
        assert client.append("INBOX", None, None, message)[0] == "OK"
        client.select("INBOX", readonly=True)

        def fetch(part=""):
            return client.fetch("1", f"(BODY.PEEK[]{part})")[1][0][1]

        assert f"RFC822.SIZE {len(message)}".encode() in client.fetch("1", "(RFC822.SIZE)")[1][0]
        assert (fetch(), fetch("<131000.200>")) == (message, message[131_000:131_200])

        def frames():
            segments = (dev.directory / "data").glob("node-1/data/journal/*.seg")
            return [(path, found.start()) for path in segments for found in FRAME.finditer(path.read_bytes())]

        path, start = mail.wait_for(frames, what="compressed mail on the disk")[-1]
        assert metric(dev, "quorumail_journal_bytes_total", 1) < 0.8 * len(message)
        with path.open("r+b") as file:
            os.pwrite(file.fileno(), b"????", start)

        fetched = set()

        def is_repaired():
            fetched.add(fetch())
            with urllib.request.urlopen(f"http://{dev.node(1)['http']}/metrics", timeout=10) as metrics:
                return b'quorumail_repairs_total{kind="body"} 1' in metrics.read()

        mail.wait_for(is_repaired, what="the repair")
        assert fetched == {message}
        client.logout()
