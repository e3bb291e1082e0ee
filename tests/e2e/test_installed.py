"""`quorumail dev` without a checkout, as after `cargo install` or from the archive of `make dist`."""

import contextlib
import imaplib
import os
import re
import shutil
import ssl
import subprocess

import pytest

import mail
from dev import BIN, free_offset, people
from test_domain_auth import Dns

INSTRUCTIONS = r"(?m)^    curl .*\n"


@pytest.fixture
def directory(tmp_path):
    (tmp_path / "empty").mkdir()
    return tmp_path / "empty"


@contextlib.contextmanager
def dev(directory, until, *arguments, program=BIN / "quorumail", path=""):
    """Runs it in `directory`, and yields the match of the pattern `until` in its output."""
    log = directory.parent / "dev.log"
    with contextlib.closing(Dns({})) as dns, open(log, "w") as output:
        command = [program, "dev", "--nodes", "1", "--base-port", str(free_offset()), "--dns-server", dns.address]
        process = subprocess.Popen([*command, *arguments], cwd=directory, env={"PATH": path}, stdout=output,
                                   stderr=output)
        try:
            mail.wait_for(lambda: process.poll() is not None or re.search(until, log.read_text()), within=90)
            assert process.poll() is None, log.read_text()
            yield re.search(until, log.read_text())
        finally:
            process.terminate()
            process.wait(60)


def test_the_sample_runs_in_an_empty_directory_and_leaves_it_empty(directory):
    with dev(directory, INSTRUCTIONS) as curl:
        assert b"Subject: Welcome to Quorumail" in subprocess.check_output(["sh", "-c", curl[0]], timeout=30)
    assert list(directory.iterdir()) == []


def test_an_edited_sample_is_kept_with_the_data(directory):
    with dev(directory, INSTRUCTIONS, "--sample", "--data", "."):
        pass
    sample = directory / "sample.yaml"
    sample.write_text(sample.read_text().replace("correct horse", "edited horse"))
    with dev(directory, INSTRUCTIONS, "--sample", "--data", ".") as curl:
        assert "edited horse" in curl[0]


def test_a_restart_sends_no_second_welcome_message_and_names_the_certificate(directory):
    for _ in range(2):
        with dev(directory, r"IMAP +(\S+):(\d+) .*\n.*\n +certificate (.+)\n", "--sample", "--data", ".") as printed:
            trusted = ssl.create_default_context(cafile=printed[3])
            with imaplib.IMAP4_SSL(printed[1], int(printed[2]), ssl_context=trusted, timeout=30) as client:
                client.login("alice@example.org", "correct horse battery staple")
                client.select("INBOX")
                assert client.search(None, 'SUBJECT "Welcome to Quorumail"') == ("OK", [b"1"])
                assert len(client.search(None, 'SUBJECT "Budget for next quarter"')[1][0].split()) == 1


def test_a_file_that_cannot_be_parsed_stops_the_start_and_an_invalid_object_is_a_warning(directory):
    file = directory / "mail.yaml"
    file.write_text("{kind: [\n---\n" + people(["alice"]))
    refused = subprocess.run([BIN / "quorumail", "dev", "-f", file], capture_output=True, text=True, timeout=60,
                             check=False)
    assert (refused.returncode, refused.stdout) == (2, "") and "mail.yaml: document 1: " in refused.stderr
    file.write_text(people(["alice", "Not Valid"]))
    with dev(directory, r"(?s)spec.address.*\nwarning: .* not applied .*\nready\n", "-f", file):
        pass


def test_a_restart_with_only_the_data_directory_keeps_the_accounts_or_refuses(directory):
    with dev(directory, INSTRUCTIONS, "--sample", "--data", "data"):
        pass
    with dev(directory, r"(?s)check with: (.*) status\n.*\nready\n", "--data", "data") as command:
        listed = subprocess.check_output(["/bin/sh", "-c", f"{command[1]} mailbox list"], cwd=directory, env={})
        assert b"alice@example.org" in listed
    (directory / "data" / "sample.yaml").unlink()
    refused = subprocess.run([BIN / "quorumail", "dev", "--data", "data"], cwd=directory, capture_output=True,
                             text=True, timeout=60, check=False)
    assert refused.returncode == 2 and "sample.yaml, which does not exist" in refused.stderr


def test_a_closed_terminal_removes_the_temporary_directory(directory, request):
    terminal, other_end = os.openpty()
    dns = Dns({})
    request.addfinalizer(dns.close)
    command = ["setsid", "--ctty", BIN / "quorumail", "dev", "--nodes", "1", "--base-port", str(free_offset()),
               "--dns-server", dns.address]
    process = subprocess.Popen(command, cwd=directory, env={**os.environ, "TMPDIR": str(directory)}, stdin=other_end,
                               stdout=other_end, stderr=other_end)
    os.close(other_end)
    try:
        with open(terminal, errors="replace") as output:
            assert any(line.startswith("Ready. ") for line in output)
            assert list(directory.iterdir())
        assert process.wait(60) == 0
    finally:
        process.kill()
    assert list(directory.iterdir()) == []


def test_a_cluster_starts_empty_with_data_or_in_a_directory_with_files(directory):
    for arguments in [["--data", "data"], []]:
        with dev(directory, r"(?s)--dev (\S+) status.*\nready\n", *arguments) as state:
            usage = [BIN / "quorumail", "--dev", state[1], "mailbox", "usage", "-o", "json"]
            assert subprocess.check_output(usage, cwd=directory, timeout=60).strip() == b"[]"


def test_a_mailnode_that_is_installed_elsewhere_is_found_in_the_path(directory, tmp_path):
    alone = shutil.copy(BIN / "quorumail", tmp_path)
    refused = subprocess.run([alone, "dev"], cwd=BIN, env={"PATH": "."}, capture_output=True, text=True, timeout=30)
    assert refused.returncode == 2 and "quorumail-server" in refused.stderr, refused
    with dev(directory, r"(?m)^ready$", "--data", ".", program=alone, path=str(BIN)):
        pass
    (tmp_path / "quorumail").unlink()
