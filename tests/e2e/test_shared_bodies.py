"""A message to many mailboxes is stored once for each partition, and every recipient gets its own copy once."""

import base64
import os
import re
import time
import urllib.request
from contextlib import contextmanager

import pytest

import mail
import repository
from console import documents, manifest
from dev import Dev, people
from test_backup import archiving, complete

PASSWORD, PARTITIONS, SIZE = "a password", 3, 200_000
# What a body of SIZE bytes of base64 takes when it is compressed, rounded up.
STORED = SIZE * 4 // 5
NAMES = [f"user{number}" for number in range(50)]
ADDRESSES = [f"{name}@example.org" for name in NAMES]
LIST = {"address": "all@example.org", "posting": "Anyone", "members": [{"address": each} for each in ADDRESSES]}


@contextmanager
def cluster(directory, nodes, names, *more):
    manifests = [manifest("MailCluster", "dev", {"nodes": nodes, "partitions": PARTITIONS}), *more]
    with Dev(directory, {"cluster.yaml": documents(manifests), "people.yaml": people(names)}, nodes=nodes) as dev:
        mail.wait_for(lambda: all(metric(dev, "quorumail_format_level", node) >= 5 for node in range(nodes)), within=60)
        yield dev


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    """One node, because a change of leader on a busy machine would store the bodies once more."""
    with cluster(tmp_path_factory.mktemp("shared"), 1, NAMES, manifest("MailingList", "all", LIST)) as one:
        yield one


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


def assert_delivered(dev, message, text, addresses, node=0):
    for address in addresses:
        found = mail.wait_for(lambda address=address: copies(dev, address, message, node), within=90, what=address)
        assert len(found) == 1, address
        header, body = found[0].split(b"\r\n\r\n", 1)
        assert body == text and re.findall(rb"Delivered-To: (user\S+)", header) == [address.encode()], header


@pytest.mark.parametrize("recipients", [ADDRESSES, [LIST["address"]]], ids=["recipients", "list members"])
def test_fifty_mailboxes_take_about_one_body_for_each_partition(dev, recipients):
    message, text = large(recipients[0])
    before = metric(dev, "quorumail_journal_bytes_total")
    delivered = metric(dev, "quorumail_delivery_seconds_count")
    mail.send(dev.node(0)["smtp"], message, recipients=recipients)
    mail.wait_for(lambda: metric(dev, "quorumail_delivery_seconds_count") == delivered + len(ADDRESSES), within=90)
    assert_delivered(dev, message, text, ADDRESSES[::7])
    # One more body is the queue's, and 50 recipients' own header fields are less than another.
    written = metric(dev, "quorumail_journal_bytes_total") - before
    assert PARTITIONS * STORED < written < (PARTITIONS + 2) * STORED, written


def test_a_node_that_dies_during_the_deliveries_loses_and_repeats_nothing(tmp_path):
    some = ADDRESSES[:6]
    sent = [large(some[0], size) for size in (20_000, 20_000, 1_500_000)]
    with cluster(tmp_path, 3, NAMES[:6]) as dev:
        pid = dev.node(1)["pid"]
        for message, _ in sent:
            # A node queues in the partitions that it leads, and delivers from them.
            mail.send(dev.node(1)["smtp"], message, recipients=some)
        dev.kill(1)
        for message, text in sent:
            assert_delivered(dev, message, text, some)
        mail.wait_for(lambda: dev.node(1)["pid"] != pid and all(n["ready"] for n in dev.status()["nodes"]), within=90)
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
