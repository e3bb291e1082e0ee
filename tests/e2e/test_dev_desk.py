"""A SupportDesk under `quorumail dev`: the console's port, and changes that must not touch the user's files."""

import contextlib
import socket
import subprocess

import mail
from console import ADMIN, ALICE, DESK, PASSWORD, Console, Session, documents, eventually, manifest
from dev import BIN, Dev, free_offset, people

SUPPORT = documents([manifest("SupportDesk", "support", {"address": DESK})])


def test_a_busy_console_port_matters_only_with_a_desk(tmp_path):
    offset, log = free_offset(), tmp_path / "dev.log"
    with socket.create_server(("127.0.0.1", 8090 + offset)):
        (tmp_path / "desk.yaml").write_text(SUPPORT)
        command = [BIN / "quorumail", "dev", "-f", tmp_path / "desk.yaml", "--base-port", str(offset)]
        refused = subprocess.run(command, capture_output=True, text=True, timeout=60)
        assert refused.returncode == 2 and "--base-port" in refused.stderr, refused.stderr
    dev = Dev(tmp_path, {"people.yaml": people(["support"])}, nodes=1)
    with contextlib.ExitStack() as stack:
        stack.callback(dev.stop)
        address = eventually(lambda: dev.all("console"))[0]
        with socket.create_server(mail.split(address)):
            dev.wait_ready()
            command = [BIN / "quorumail", "--dev", tmp_path / "data", "audit"]
            done = subprocess.run(command, capture_output=True, text=True, timeout=60)
            assert done.returncode == 1 and "no SupportDesk" in done.stderr, done.stderr
            dev.write("desk.yaml", SUPPORT)
            eventually(lambda: f"failed to listen on {address} for the console" in log.read_text())
            assert dev.process.poll() is None
        dev.write("desk.yaml", SUPPORT + "# The port is free now.\n")

        def serves():
            with contextlib.suppress(OSError):
                return Session(f"https://{address}").get("/login").status == 200

        eventually(serves)


def test_a_change_in_the_console_survives_a_restart_and_leaves_the_files_alone(tmp_path):
    def opens(console):
        return mail.opens(console.dev.node(0)["imaps"], ALICE, PASSWORD)

    with Console(tmp_path, nodes=1) as console:
        before = (console.dev.files / "all.yaml").read_text()
        assert console.login(ADMIN).post(f"/mailboxes/{ALICE}/suspend").status == 200
        eventually(lambda: not opens(console))
        assert (console.dev.files / "all.yaml").read_text() == before
    with Console(tmp_path, nodes=1) as console:
        assert not opens(console)
        alice = {"address": ALICE, "passwordSecretRef": {"name": "people", "key": "password"}, "suspended": False}
        console.apply(manifest("Mailbox", "alice", alice))
        eventually(lambda: opens(console))
