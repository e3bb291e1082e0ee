"""A message to many mailboxes is stored once for each partition, and every recipient gets its own copy once."""

import base64
import json
import os
import re
import time
import urllib.request

import pytest

import mail
import repository
from console import manifest
from dev import Dev, people
from test_backup import archiving, complete

PASSWORD, PARTITIONS, SIZE = "a password", 3, 200_000
NAMES = [f"user{number}" for number in range(50)]
ADDRESSES = [f"{name}@example.org" for name in NAMES]
CLUSTER = json.dumps(manifest("MailCluster", "dev", {"nodes": 3, "partitions": PARTITIONS}))
LIST = {"address": "all@example.org", "posting": "Anyone", "members": [{"address": each} for each in ADDRESSES]}


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    resources = {"cluster.yaml": CLUSTER, "people.yaml": people(NAMES)}
    resources["list.yaml"] = json.dumps(manifest("MailingList", "all", LIST))
    with Dev(tmp_path_factory.mktemp("shared"), resources) as cluster:
        mail.wait_for(lambda: all(metric(cluster, "quorumail_format_level", node) >= 3 for node in range(3)), within=60)
        yield cluster


def metric(dev, name, node=0):
    text = urllib.request.urlopen(f"http://{dev.node(node)['http']}/metrics", timeout=10).read().decode()
    return float(re.search(rf"^{name} (\S+)$", text, re.M).group(1))


def large(to, size=SIZE):
    """A message of about `size` bytes, and the text that must arrive."""
    text = base64.encodebytes(os.urandom(size * 3 // 4))
    message = mail.message("sender@elsewhere.example", to, "To many")
    message.set_content(text.decode())
    return message, text.replace(b"\n", b"\r\n")


def copies(dev, address, message, node=0):
    client = mail.login(dev.node(node)["imaps"], address, PASSWORD)
    client.select("INBOX", readonly=True)
    uids = client.uid("SEARCH", "HEADER", "X-Token", message["X-Token"])[1][0].decode().split()
    found = [client.uid("FETCH", uid, "(BODY.PEEK[])")[1][0][1] for uid in uids]
    client.logout()
    return found


def assert_delivered(dev, message, text, addresses=ADDRESSES, node=0):
    for address in addresses:
        found = mail.wait_for(lambda address=address: copies(dev, address, message, node), within=90, what=address)
        assert len(found) == 1, address
        header, body = found[0].split(b"\r\n\r\n", 1)
        assert body == text and re.findall(rb"Delivered-To: (user\S+)", header) == [address.encode()], header


@pytest.mark.parametrize("recipients", [ADDRESSES, [LIST["address"]]], ids=["recipients", "list members"])
def test_fifty_mailboxes_take_about_one_body_for_each_partition(dev, recipients):
    message, text = large(recipients[0])
    before = metric(dev, "quorumail_journal_bytes_total")
    mail.send(dev.node(0)["smtp"], message, recipients=recipients)
    assert_delivered(dev, message, text)
    # One more body is the queue's, and 50 recipients' own header fields are less than another.
    written = metric(dev, "quorumail_journal_bytes_total") - before
    assert PARTITIONS * SIZE < written < (PARTITIONS + 2) * SIZE, written


def test_a_node_that_dies_during_the_deliveries_loses_and_repeats_nothing(dev):
    some, pid = ADDRESSES[:12], dev.node(1)["pid"]
    sent = [large(some[0], size) for size in (1_500_000, 20_000, 20_000, 20_000)]
    for message, _ in sent:
        # A node queues in the partitions that it leads, and delivers from them.
        mail.send(dev.node(1)["smtp"], message, recipients=some)
    dev.kill(1)
    for message, text in sent:
        assert_delivered(dev, message, text, some)
    mail.wait_for(lambda: dev.node(1)["pid"] != pid and all(each["ready"] for each in dev.status()["nodes"]), within=90)
    assert_delivered(dev, *sent[-1], some, node=1)


def test_backups_and_the_archive_restore_every_recipients_copy(dev, tmp_path):
    some, place = ADDRESSES[:6], repository.Directory(tmp_path / "backups")
    backed_up, archived = large(some[0]), large(some[0])
    mail.send(dev.node(0)["smtp"], backed_up[0], recipients=some)
    assert_delivered(dev, *backed_up, some)
    place.backup(dev)
    archiving(place, dev)
    mail.send(dev.node(0)["smtp"], archived[0], recipients=some)
    assert_delivered(dev, *archived, some)
    complete(dev, after=time.time())

    place.run("restore", "--all", "--until", "latest", "--to-maildir", str(tmp_path / "out"))
    for address in some:
        restored = [path.read_bytes() for path in (tmp_path / "out" / address).glob("[cn][ue][rw]/*")]
        for message, _ in (backed_up, archived):
            assert copies(dev, address, message)[0] in restored, address
