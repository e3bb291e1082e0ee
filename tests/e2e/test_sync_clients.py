"""mbsync and offlineimap3 end with the same mail on both sides although their node is killed while they work."""

import hashlib
import re
import ssl
import subprocess
from collections import Counter

import pytest

import mail
from dev import Dev, people

pytestmark = pytest.mark.long

PASSWORD = "a password"
EACH_SIDE = 200


def mbsync(directory, user, address):
    host, port = mail.split(address["imap"])
    (directory / "config").write_text(
        f'IMAPAccount q\nHost {host}\nPort {port}\nUser {user}\nPass "{PASSWORD}"\nSSLType None\nAuthMechs LOGIN\n'
        "PipelineDepth 4\n\nIMAPStore remote\nAccount q\n\n"
        f"MaildirStore local\nPath {directory}/mail/\nInbox {directory}/mail/INBOX\n\n"
        "Channel c\nFar :remote:\nNear :local:\nPatterns INBOX\nCreate Both\nExpunge Both\nSyncState *\n"
    )
    return ["mbsync", "-c", directory / "config", "c"]


def offlineimap(directory, user, address):
    host, port = mail.split(address["imaps"])
    certificate = ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((host, port), timeout=30))
    (directory / "config").write_text(
        f"[general]\naccounts = q\nmetadata = {directory}/state\nfsync = false\n"
        "[Account q]\nlocalrepository = local\nremoterepository = remote\n"
        f"[Repository local]\ntype = Maildir\nlocalfolders = {directory}/mail\n"
        f"[Repository remote]\ntype = IMAP\nremotehost = {host}\nremoteport = {port}\nremoteuser = {user}\n"
        f"remotepass = {PASSWORD}\ncert_fingerprint = {hashlib.sha256(certificate).hexdigest()}\n"
        "folderfilter = lambda name: name == 'INBOX'\n"
    )
    return ["offlineimap", "-c", directory / "config", "-o", "-u", "quiet"]


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with Dev(tmp_path_factory.mktemp("sync"), {"people.yaml": people(["mbsync", "offlineimap"])}, nodes=3) as dev:
        yield dev


def text(token):
    return f"From: a@example.org\nDate: Mon, 1 Jun 2026 12:00:00 +0000\nX-Token: {token}\n\n" + "a line\n" * 500


@pytest.mark.parametrize("client", [mbsync, offlineimap])
def test_a_synchronisation_continues_on_another_node(dev, tmp_path, client):
    user, inbox = f"{client.__name__}@example.org", tmp_path / "mail" / "INBOX"
    remote = mail.wait_for(lambda: mail.login(dev.node(0)["imaps"], user, PASSWORD), within=90)
    for name in ["cur", "new", "tmp"]:
        (inbox / name).mkdir(parents=True)
    for number in range(EACH_SIDE):
        assert remote.append("INBOX", None, None, text(f"r{number}").encode())[0] == "OK"
        (inbox / "cur" / f"{number}.test:2,S").write_text(text(f"l{number}"))

    def files():
        return [*(inbox / "cur").iterdir(), *(inbox / "new").iterdir()]

    def by_token():
        return [(re.search(r"X-Token: (\w+)", path.read_text())[1], path) for path in files()]

    def synchronise():
        done = subprocess.run(client(tmp_path, user, dev.node(0)), capture_output=True, text=True, timeout=240)
        assert done.returncode == 0, done.stdout + done.stderr
        return True

    victim = dev.node(1)
    mail.wait_for(lambda: mail.opens(victim["imaps"], user, PASSWORD), within=90)
    with subprocess.Popen(client(tmp_path, user, victim), stdout=subprocess.DEVNULL, stderr=subprocess.STDOUT) as first:
        try:
            mail.wait_for(lambda: len(files()) > EACH_SIDE + 10, within=120, every=0.002, what="the first downloads")
            dev.kill(1)
            first.wait(240)
        finally:
            first.kill()
    mail.wait_for(synchronise, within=120, every=1, what="a complete synchronisation")

    expected = {f"{side}{number}" for side in "lr" for number in range(EACH_SIDE)}
    held = mail.tokens(remote)
    assert set(held) == expected and held == Counter(token for token, _ in by_token())
    # offlineimap uploads again the one message whose acknowledgement it missed.
    assert held.total() - len(expected) <= (client is offlineimap), held.most_common(3)

    remote.select("INBOX")
    [flagged] = remote.uid("SEARCH", "HEADER", "X-Token", "r199")[1][0].split()
    remote.uid("STORE", flagged, "+FLAGS", r"(\Flagged)")
    dict(by_token())["r198"].unlink()
    synchronise()
    assert "F" in dict(by_token())["r199"].name.split(":2,")[1]
    assert mail.tokens(remote)["r198"] == 0
    remote.logout()
    mail.wait_for(lambda: dev.node(1)["pid"] != victim["pid"], within=90, what="the node's restart")
