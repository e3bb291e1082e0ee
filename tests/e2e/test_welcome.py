"""`quorumail dev --welcome`: the first message, and how to read it."""

import re
import subprocess

import pytest

import mail
from browser import Browser
from console import Session
from dev import ROOT, Dev, people
from portal import sign_in, wait_for_level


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
        read = subprocess.run(["sh", "-c", command], capture_output=True, text=True, timeout=30, check=True,
                              env={"PATH": "/usr/bin:/bin", "ALL_PROXY": "http://127.0.0.1:1"})
    assert "To: alice@example.org" in read.stdout
    assert "Subject: Welcome to Quorumail" in read.stdout


def test_the_printed_login_opens_the_console_of_the_quickstart(tmp_path):
    def printed_login():
        pattern = r"console +(https://\S+)\n +log in as +(\S+) \(Admin\)\n +password +(.+)\n"
        return re.search(pattern, (tmp_path / "dev.log").read_text())

    resources = {"resources.yaml": (ROOT / "manifests/samples/quickstart.yaml").read_text()}
    with Dev(tmp_path, resources, nodes=1, extra=["--welcome"]) as dev:
        url, address, password = mail.wait_for(printed_login, within=30, what="the instructions").groups()
        assert url == f"https://{dev.node(0)['console']}/"
        session = Session(url)
        assert session.log_in(address, password).status == 303
        assert "bob@example.org" in session.get("/mailboxes/").visible


def test_the_printed_link_shows_the_welcome_message_in_a_browser(tmp_path):
    def printed_login():
        pattern = r"webmail +(https://\S+)/mail/\n +user name +(\S+)\n +password +(.+)\n"
        return re.search(pattern, (tmp_path / "dev.log").read_text())

    with Dev(tmp_path, {"resources.yaml": people(["alice"])}, nodes=1, extra=["--welcome"]) as dev:
        wait_for_level(dev)
        url, address, password = mail.wait_for(printed_login, within=60, what="the instructions").groups()
        with Browser(url) as browser:
            sign_in(browser, address, password, "/mail/")
            browser.wait("return document.body.innerText.includes('Welcome to Quorumail')")
