"""Journal segments that are removed or cut short are found without a read of their mail, and repaired."""

import os

import pytest

import mail
from imap_wire import metric
from sites import ALICE, TIMEOUT

# The size of a message that is stored uncompressed.
SHORT = 100
REPAIRS = 'quorumail_repairs_total{kind="body"}'


def with_message(sites, nodes):
    """A cluster whose scrub is off, with one message in Alice's INBOX."""
    site = sites.primary(nodes=nodes, tuning={"bytesPerSecond": {"scrub": "0"}})
    site.deliver("precious", size=SHORT)
    mail.wait_for(lambda: site.tokens() == ["precious"], what="the delivery")
    return site


def replicas(site, *flags):
    [copy] = site.command("verify", *flags, check=False)["copies"]
    return copy


def files_with_message(site, node, pattern="*"):
    journal = site.data / f"node-{node}" / "data" / "journal"
    files = [path for path in journal.glob(pattern) if path.suffix in (".seg", ".kept")]
    return [path for path in files if b"Subject: precious" in path.read_bytes()]


def corrupt_log(site, node):
    [log] = mail.wait_for(lambda: files_with_message(site, node), what="the message in the log")
    with log.open("r+b") as file:
        os.pwrite(file.fileno(), b"#", file.read().index(b"Subject: precious"))


def move_to_kept_segment(site, node):
    """A repair writes its copy there."""
    corrupt_log(site, node)
    assert replicas(site, "--full")["result"] == "equal"
    mail.wait_for(lambda: metric(site.node(node), 'quorumail_repairs_total{kind="log"}') == 1, what="a new floor")


def lose(site, node, fault, pattern="*.kept"):
    [path] = files_with_message(site, node, pattern)
    if fault == "removed":
        path.unlink()
    else:
        os.truncate(path, path.read_bytes().index(b"Subject: precious"))


@pytest.mark.parametrize("fault", ["removed", pytest.param("shortened", marks=pytest.mark.long)])
def test_a_routine_verification_and_a_start_repair_the_mail_of_a_lost_segment(sites, fault):
    site = with_message(sites, nodes=3)
    move_to_kept_segment(site, 1)
    assert replicas(site)["findings"] == []

    lose(site, 1, fault)
    copy = replicas(site)
    assert copy["result"] == "equal" and "on mailnode 1 were repaired" in str(copy["findings"]), copy

    site.stop()
    lose(site, 1, fault)
    site = sites.restart(site).wait_ready(TIMEOUT)
    mail.wait_for(lambda: metric(site.node(1), REPAIRS) == 1, TIMEOUT, what="the repair")
    assert len(files_with_message(site, 1)) == 1


@pytest.mark.long
def test_a_start_with_a_damaged_log_repairs_the_mail_in_it(sites):
    site = with_message(sites, nodes=3)
    # Damage before further synced records is no torn write.
    site.deliver("later", size=SHORT)
    mail.wait_for(lambda: len(site.contents(node=1)["INBOX"][1]) == 2, what="the delivery")
    site.stop()
    corrupt_log(site, 1)

    site = sites.restart(site).wait_ready(TIMEOUT)

    mail.wait_for(lambda: metric(site.node(1), REPAIRS) == 1, 40, what="the repair")
    assert len(files_with_message(site, 1, "*.kept")) == 1


@pytest.mark.long
def test_a_single_node_names_the_mail_of_a_lost_segment(sites):
    site = with_message(sites, nodes=1)

    lose(site, 0, "removed", "*.seg")

    copy = replicas(site)
    assert (copy["result"], copy["mailboxes"]) == ("differs", [ALICE])
    assert "ReplicaUnreadable" in [problem["runbook"] for problem in site.status()["problems"]]
