"""Files that other mail programs wrote are imported correctly, or named with exit status 1."""

import base64
import json
import random
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

import mail
from dev import people
from shared_cluster import Guest
from test_import import PASSWORD, command, here, imported

DOMAIN, NAMES = "files.example", ["alice", "bob", "carol"]
ALICE, BOB, CAROL = (f"{name}@{DOMAIN}" for name in NAMES)


@pytest.fixture(scope="module")
def dev(shared_cluster):
    with shared_cluster.join(DOMAIN, {"people.yaml": people(NAMES, DOMAIN)}) as running:
        yield running


@pytest.fixture
def home():
    """A directory that Dovecot's unprivileged user can reach, with a configuration for doveadm."""
    with tempfile.TemporaryDirectory() as name:
        shutil.chown(name, "nobody")
        Path(name, "dovecot.conf").write_text(
            f"base_dir = {name}/run\nssl = no\nmail_uid = nobody\nmail_gid = nogroup\nmail_plugins = zlib\n"
            "stats_writer_socket_path =\n"
        )
        yield Path(name)


def doveadm(home: Path, settings: list[str], *words: str, stdin: bytes = b"") -> None:
    options = [word for setting in settings for word in ["-o", setting]]
    subprocess.run(
        [shutil.which("doveadm"), "-c", home / "dovecot.conf", *options, *words],
        input=stdin,
        env={"USER": "nobody", "HOME": str(home)},
        check=True,
        timeout=60,
    )


def bodies(dev: Guest, address: str) -> dict[str, list[bytes]]:
    return {name: [body.replace(b"\r\n", b"\n") for *_, body in held] for name, held in here(dev, address).items()}


def test_a_maildir_that_dovecot_compressed_arrives_unpacked(dev, home):
    location = f"mail_location=maildir:{home}/Maildir"
    # Longer than a block of any of the formats.
    attachment = base64.encodebytes(random.Random(1).randbytes(800_000))
    expected = {}
    for folder, target, compression in [
        ("INBOX", "INBOX", "gz"),
        ("Sent Items", "Sent", "bz2"),
        ("Entwürfe", "Entw&APw-rfe", "zstd"),
        ("Work.2026", "Work/2026", "lz4"),
    ]:
        message = f"Subject: {compression}\n\n".encode() + attachment
        if folder != "INBOX":
            doveadm(home, [location], "mailbox", "create", folder)
        doveadm(home, [location, f"plugin/zlib_save={compression}"], "save", "-m", folder, stdin=message)
        expected[target] = [message]
    assert not any(path.read_bytes().startswith(b"Subject") for path in home.rglob("new/*"))

    assert imported(dev, ALICE, "--from-maildir", home / "Maildir")["messages"] == 4
    assert bodies(dev, ALICE) == expected
    assert imported(dev, ALICE, "--from-maildir", home / "Maildir")["alreadyThere"] == 4


def test_mboxes_that_dovecot_wrote_arrive_as_it_serves_them(dev, home):
    settings = [f"mail_location=mbox:{home}/mail"]
    messages = [
        b"Subject: 1\n\n>From here\n\nFrom a@b Thu Jan  1 00:00:01 2026\nSubject: forwarded\n\nx\n",
        b"Subject: 2\n\nFrom 9:00 to 10:30 we meet\n",
    ]
    doveadm(home, settings, "mailbox", "create", "Entwürfe", "Emptied")
    # Expunging the last message leaves the pseudo message.
    doveadm(home, settings, "save", "-m", "Emptied", stdin=messages[1])
    doveadm(home, settings, "expunge", "mailbox", "Emptied", "all")
    assert b"FOLDER INTERNAL DATA" in (home / "mail/Emptied").read_bytes()
    for message in messages:
        doveadm(home, settings, "save", "-m", "Entwürfe", stdin=message)
        assert imported(dev, BOB, "--from-mbox", home / "mail")["messages"] == 1
    assert bodies(dev, BOB) == {"Entw&APw-rfe": messages}


def test_each_file_that_is_not_imported_is_named(dev, tmp_path):
    files = {
        "new/1.good": b"Subject: good\n\nx\n",
        "new/2.crypted": b"CRYPTED\x03\x07\x02",
        "new/3.crypted": b"CRYPTED\x03\x07\x02",
        "new/4.nul": b"Subject: nul\r\nX: \0\r\n\r\nx\r\n",
        "new/5.binary": b"Subject: binary\r\n\r\na\0b",
        "stray.mbox": b"From a@b Thu Jan  1 00:00:01 2026\nSubject: stray\n\n",
    }
    (tmp_path / "new").mkdir()
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)

    def run(*words):
        line = command(dev, CAROL, "--from-maildir", tmp_path, *words)
        return subprocess.run(line, capture_output=True, text=True, timeout=120, check=False)

    planned = run("--dry-run")
    assert planned.returncode == 1 and "stray.mbox" in planned.stderr, planned
    done = run()
    problems = json.loads(done.stdout)["problems"]
    assert done.returncode == 1 and len(problems) == 4, done
    assert [name for name in files if name not in str(problems)] == ["new/1.good", "new/5.binary"]
    encoded = b"Subject: binary\nContent-Transfer-Encoding: base64\n\nYQBi\n"
    assert bodies(dev, CAROL) == {"INBOX": [files["new/1.good"], encoded]}
    client = mail.login(dev.node(0)["imaps"], CAROL, PASSWORD)
    with pytest.raises(client.error, match="NUL"):
        client.append("INBOX", None, None, files["new/4.nul"])
    client.logout()
