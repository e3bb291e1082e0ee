"""`make dev`: the first thing that a new user runs."""

import subprocess

import pytest

import mail
from dev import ROOT, Dev, people


@pytest.mark.parametrize("resources", [
    pytest.param((ROOT / "manifests/samples/quickstart.yaml").read_text(), id="quickstart"),
    pytest.param(people(["alice"], password="it's $(not) `a` command"), id="password-with-shell-syntax"),
])
def test_the_printed_command_reads_the_welcome_message(tmp_path, resources):
    def printed_command():
        lines = (tmp_path / "dev.log").read_text().splitlines()
        return next((line for line in lines if line.startswith("    curl ")), None)

    with Dev(tmp_path, {"resources.yaml": resources}, extra=["--welcome"]):
        command = mail.wait_for(printed_command, within=30, what="the instructions")
        read = subprocess.run(["sh", "-c", command], capture_output=True, text=True, timeout=30, check=True)
    assert "To: alice@example.org" in read.stdout
    assert "Subject: Welcome to Quorumail" in read.stdout
