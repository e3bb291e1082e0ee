"""A data directory and a backup repository written by each released version, and what clients saw in them.

write_released_data.py writes the files in `samples/`, and test_released_data.py reads them. This is the part that all
samples have, and none of it expires. released_features.py adds the records of format level 3, released_level4.py and
released_takeover.py those of level 4, released_level5.py and released_fork.py those of level 5, and
released_level6.py and released_unfinished.py those of level 6.
"""

import hashlib
import json
import smtplib
import subprocess
from pathlib import Path
from typing import Any

import mail
from dev import BIN, Dev, people
from release import Release
from repository import Directory

SAMPLES = Path(__file__).parent / "samples"
PASSWORD = "a password"
USERS = ["alice", "bob", "carol"]
ARCHIVE = "#lists/team@example.org"
FRIEND = "friend@remote.example"
BACKUP_KEY = "the key of the sample repository"


def resource(kind: str, name: str, **spec: Any) -> str:
    return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})


def cluster(release: Release, relay_port: int, partitions: int = 2, **more: Any) -> str:
    """A MailCluster of one node that relays to a port on loopback."""
    spec: dict[str, Any] = {"smtp": {"relay": {"host": "127.0.0.1", "port": relay_port}}}
    if release.level >= 3:
        spec["filters"] = {
            "blockedAttachments": {"extensions": ["bin"], "action": "Quarantine"},
            "greylisting": {"exemptNetworks": ["127.0.0.1/32"]},
            "quarantine": {"digest": {"enabled": False}},
        }
    return resource("MailCluster", "dev", nodes=1, partitions=partitions, **spec, **more)


def accounts() -> str:
    password = {"name": "people", "key": "alice"}
    members = [{"address": "alice@example.org", "role": "Owner"}, {"address": "bob@example.org"}]
    return "\n---\n".join([
        people(["alice"]),
        resource("MailDomain", "other", domain="other.example", aliases=["alias.example"], catchAll="bob@example.org"),
        resource("Mailbox", "bob", address="bob@example.org", aliases=["robert@example.org", "info@other.example"],
                 quota={"messages": 500}, passwordSecretRef=password),
        resource("Mailbox", "carol", address="carol@example.org", passwordSecretRef=password,
                 forwarding={"to": ["bob@example.org"], "keepCopy": True}),
        resource("Mailbox", "dora", address="dora@example.org", passwordSecretRef=password, suspended=True),
        resource("MailingList", "team", address="team@example.org", members=members, subjectPrefix="[team]",
                 archive="Members"),
    ])


def ask(dev: Dev, *words: str) -> Any:
    """Runs a command of `quorumail` against the cluster and returns its output, parsed if it is JSON."""
    command = [str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), "-o", "json", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, f"{words}: {done.stderr}"
    return json.loads(done.stdout) if done.stdout.startswith(("{", "[")) else done.stdout


def login(dev: Dev, user: str) -> Any:
    return mail.login(dev.node(0)["imaps"], f"{user}@example.org", PASSWORD)


def mailboxes(dev: Dev) -> dict[str, Any]:
    """Everything that IMAP clients see, as JSON."""
    found = {}
    for user in USERS:
        client = login(dev, user)
        subscribed = mail.folders(client)[1]
        folders = {
            name: {"uidValidity": int(validity), "messages": {str(uid): summary(*one) for uid, one in messages.items()}}
            for name, (validity, messages) in mail.contents(client).items()
        }
        found[user] = {"subscribed": subscribed, "folders": folders}
    return found


def summary(flags: frozenset[bytes], date: bytes, content: bytes) -> dict[str, Any]:
    digest = hashlib.sha256(content).hexdigest()
    return {"flags": sorted(flag.decode() for flag in flags), "date": date.decode(), "sha256": digest}


def check_routing(dev: Dev) -> None:
    """Sends one message through each kind of directory record, and waits until all have arrived."""
    routes = [
        ("alice@example.org", [("alice", "INBOX")]),
        ("robert@example.org", [("bob", "INBOX")]),
        ("info@alias.example", [("bob", "INBOX")]),
        ("anybody@other.example", [("bob", "INBOX")]),
        ("carol@example.org", [("carol", "INBOX"), ("bob", "INBOX")]),
        ("team@example.org", [("bob", "INBOX"), ("bob", f'"{ARCHIVE}"'), ("alice", "INBOX")]),
    ]
    clients = {user: login(dev, user) for user in USERS}
    for recipient, targets in routes:
        message = mail.message("alice@example.org", recipient, f"to {recipient}", size=200)
        mail.submit(dev.node(0)["submission"], "alice@example.org", PASSWORD, message)
        for user, folder in targets:
            mail.wait_for(lambda c=clients[user], f=folder, token=message["X-Token"]: mail.tokens(c, f)[token] == 1,
                          what=f"mail to {recipient} in {folder} of {user}")
    for client in clients.values():
        client.logout()


def fill(dev: Dev) -> None:
    """Creates routed mail, folders, flags, a message in chunks, deleted mail and a queued message."""
    check_routing(dev)
    mail.send(dev.node(0)["smtp"], mail.message("x@elsewhere.example", "alice@example.org", "large", size=1_200_000))
    client = login(dev, "alice")
    for folder in ["Projects/2026", "Entw&APw-rfe"]:
        assert client.create(folder)[0] == "OK"
    assert client.subscribe("Projects/2026")[0] == client.unsubscribe("Junk")[0] == "OK"
    for number, flags in enumerate([None, r"(\Seen)", r"(\Seen \Flagged)", r"(\Answered $Forwarded)", "(label)"]):
        assert client.append("Projects/2026", flags, 1_500_000_000 + number * 86_400, note(number))[0] == "OK"
    client.select("Projects/2026")
    assert client.uid("COPY", "3:4", "Entw&APw-rfe")[0] == "OK"
    assert client.uid("STORE", "2", "+FLAGS", r"(\Deleted)")[0] == client.expunge()[0] == "OK"
    client.logout()
    mail.wait_for(lambda: ask(dev, "queue", "list") == [], what="an empty queue")
    with smtplib.SMTP(*mail.split(dev.node(0)["submission"]), "client.example", 30) as smtp:
        smtp.login("alice@example.org", PASSWORD)
        smtp.send_message(mail.message("alice@example.org", FRIEND, "queued", size=200, token="queued"),
                          mail_options=["ENVID=sample", "RET=HDRS"] if smtp.has_extn("DSN") else [])
    [entry] = ask(dev, "queue", "list")
    ask(dev, "queue", "hold", entry["id"])


def note(number: int) -> bytes:
    return f"From: ann@example.net\r\nSubject: note {number}\r\nX-Token: note-{number}\r\n\r\nText.\r\n".encode()


def repository(directory: Path) -> Directory:
    """The repository in a directory, with the key of the sample."""
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "key").write_text(BACKUP_KEY)
    return Directory(directory)


def unpack(release: Release, name: str, parent: Path) -> None:
    """Extracts the sample `data`, `repository`, `takeover`, `fork` or `unfinished` as a directory of that name."""
    archive = SAMPLES / release.commit / f"{name}.tar.xz"
    subprocess.run(["tar", "-xf", archive, "--touch", "--no-same-owner", "-C", parent], check=True)


def expected(release: Release) -> dict[str, Any]:
    """What the released version showed when the samples were written."""
    return json.loads((SAMPLES / release.commit / "expected.json").read_text())
