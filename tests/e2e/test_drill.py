"""`quorumail drill` under `quorumail dev`."""

import contextlib
import json
import re
import signal
import smtplib
import socket
import socketserver
import ssl
import subprocess
import threading

import pytest

import mail
from dev import BIN, Dev, free_offset, people
from gate import Gate
from test_domain_auth import Dns

RESOURCES = {"resources.yaml": people(["alice"])}


@contextlib.contextmanager
def cluster(directory, **options):
    with contextlib.closing(Dns({})) as dns:
        with Dev(directory, RESOURCES, extra=["--dns-server", dns.address], **options) as dev:
            yield dev


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("drill"), nodes=3) as running:
        yield running


def start(data, *arguments):
    return subprocess.Popen([BIN / "quorumail", "--dev", data, "drill", *arguments], stdout=subprocess.PIPE,
                            stderr=subprocess.PIPE, text=True)


def drill(data, *arguments):
    """Its exit status, output and errors."""
    process = start(data, *arguments)
    output, errors = process.communicate(timeout=120)
    return process.returncode, output, errors


def pids(dev):
    return {number: node["pid"] for number, node in dev.nodes.items()}


def test_a_drill_kills_one_leader_loses_nothing_and_waits_for_it(dev):
    before = pids(dev)
    status, output, errors = drill(dev.directory / "data", "-o", "json")
    assert status == 0, errors
    report = json.loads(output)
    assert (report["passed"], report["method"], report["lost"], report["doubled"]) == (True, "kill", [], [])
    assert report["acknowledged"] > 5 and report["longestPauseMillis"] > 0
    assert [number for number, pid in pids(dev).items() if pid != before[number]] == [report["node"]]
    assert f"node {report['node']} exited (signal: 9" in (dev.directory / "dev.log").read_text()
    assert all(node["ready"] for node in dev.status()["nodes"])


@pytest.mark.parametrize("end", [signal.SIGINT, pytest.param(signal.SIGKILL, marks=pytest.mark.long)])
def test_an_interrupted_drill_leaves_no_node_stopped_and_a_second_one_is_refused(dev, end):
    before = pids(dev)
    with start(dev.directory / "data") as process:
        assert "sending numbered mail" in process.stdout.readline()
        status, _, errors = drill(dev.directory / "data")
        assert status == 1 and "another drill is running" in errors
        assert any("with kill -9" in line for line in process.stdout)
        process.send_signal(end)
        assert process.wait(60) == (1 if end == signal.SIGINT else -end)
    mail.wait_for(lambda: pids(dev) != before and dev.status()["well"], within=60, what="a healthy cluster")


@pytest.mark.parametrize(("options", "reason"), [
    ({"nodes": 1, "restart": False}, "--no-restart"),
    pytest.param({"nodes": 2}, "not fully redundant", marks=pytest.mark.long),
])
def test_a_cluster_that_cannot_spare_a_node_is_refused(tmp_path, options, reason):
    with cluster(tmp_path, **options) as small:
        status, output, errors = drill(tmp_path / "data")
        assert (status, output) == (1, "") and reason in errors, errors
        assert "exited" not in (small.directory / "dev.log").read_text()


class FaultyServer(socketserver.StreamRequestHandler):
    """Acknowledges all mail and passes it on to `server.behind`, but drops message 2 and passes message 3 on twice."""

    def handle(self):
        self.wfile.write(b"220 faulty\r\n")
        while line := self.rfile.readline():
            if line.startswith(b"STARTTLS"):
                self.wfile.write(b"220 go on\r\n")
                self.request = self.server.tls.wrap_socket(self.request, server_side=True)
                self.setup()
            elif line.startswith(b"DATA"):
                self.wfile.write(b"354 go on\r\n")
                self.pass_on(b"".join(iter(self.rfile.readline, b".\r\n")))
                self.wfile.write(b"250 taken\r\n")
            else:
                self.wfile.write(b"250-faulty\r\n250 STARTTLS\r\n" if line.startswith(b"EHLO") else b"250 ok\r\n")

    def pass_on(self, message):
        recipient = re.search(rb"To: <(.*)>", message)[1].decode()
        number = int(re.search(rb"X-Quorumail-Probe: \w+-(\d+)", message)[1])
        for _ in range({2: 0, 3: 2}.get(number, 1)):
            with smtplib.SMTP(*self.server.behind, local_hostname="faulty.example", timeout=60) as client:
                client.sendmail("", [recipient], message)


class Forwarder(Gate):
    """A gate on a given port."""

    def __init__(self, address, server):
        self.server, self.changed, self.left = server, threading.Condition(), None
        self.listener = socket.create_server(address)
        self.listen()


@pytest.mark.long
def test_a_server_that_loses_and_doubles_mail_fails_the_drill(dev, tmp_path):
    """The drill gets a state directory whose addresses lead through a faulty SMTP server."""
    data, offset = dev.directory / "data", free_offset()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(data / "pki/public/tls.crt", data / "pki/public/tls.key")
    for name in ["pki", "node-0", "node-1", "node-2"]:
        (tmp_path / name).symlink_to(data / name)
    state = json.loads((data / "cluster.json").read_text())
    with contextlib.ExitStack() as stack:
        for number, node in dev.nodes.items():
            host, _ = mail.split(node["smtp"])
            for listener, port in [("admin", 9443), ("imaps", 2993)]:
                stack.enter_context(Forwarder((host, port + offset), node[listener]).listener)
            server = stack.enter_context(socketserver.ThreadingTCPServer((host, 2525 + offset), FaultyServer))
            server.tls, server.behind = tls, mail.split(node["smtp"])
            threading.Thread(target=server.serve_forever, daemon=True).start()
            stack.callback(server.shutdown)
            state["admin"][number] = f"{host}:{9443 + offset}"
        (tmp_path / "cluster.json").write_text(json.dumps(state))
        status, output, errors = drill(tmp_path)
    assert status == 1 and "1 lost, 1 doubled" in output and "passed" not in output, (output, errors)
    assert "acknowledged messages were lost: 2; messages were stored twice: 3" in errors
