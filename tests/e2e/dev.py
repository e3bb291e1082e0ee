"""`quorumail dev` as a test drives it: real processes, killed with -9, on loopback addresses."""

import json
import os
import queue
import signal
import socket
import subprocess
import threading
import time
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BIN = Path(os.environ.get("QUORUMAIL_BIN", ROOT / "target" / "debug")).resolve()
PORTS = [2525, 2587, 2465, 2143, 2993, 2995, 4190, 8080, 8081, 8090, 8443, 9443, 9444]


# By port: UDP sockets that reserve it against parallel test processes, also while its node is down.
RESERVED = {}
# Browsers and fetch() refuse to connect to these. https://fetch.spec.whatwg.org/#port-blocking
BLOCKED = {1719, 1720, 1723, 2049, 3659, 4045, 4190, 5060, 5061, 6000, 6566, *range(6665, 6670), 6679, 6697, 10080}
# Offsets that this process has used. They come first, because their ports are reserved already.
USED = []
# By domain: default DKIM keys of earlier clusters. Generating an RSA key takes longer than starting a node.
DKIM_KEYS = {}


def listeners(nodes, offset):
    """The addresses of all nodes, as in operator/control/dev/src/layout.rs. On macOS, they share 127.0.0.1."""
    try:
        with socket.socket() as probe:
            probe.bind((f"127.0.0.{nodes}", 0))
    except OSError:
        return [("127.0.0.1", port + offset + 10_000 * node) for node in range(nodes) for port in PORTS]
    return [(f"127.0.0.{node + 1}", port + offset) for node in range(nodes) for port in PORTS]


def free_offset(nodes=5):
    """An offset at which no port of any node is taken, so that runs can stand side by side."""
    # Ports above 22100 are for the tests of the server crate, which run at the same time and reserve none.
    start = 1000 + (os.getpid() * 37) % 11600
    for offset in USED + list(range(start, 12600, 100)) + list(range(1000, start, 100)):
        if BLOCKED & {port + offset for port in PORTS}:
            continue
        addresses, locks = listeners(nodes, offset), {}
        try:
            # Reserved first, because on macOS a probe keeps a port's owner from binding it.
            for port in sorted({port for _, port in addresses} - RESERVED.keys()):
                locks[port] = socket.socket(type=socket.SOCK_DGRAM)
                locks[port].bind(("127.0.0.1", port))
            for address in addresses:
                with socket.socket() as probe:
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    probe.bind(address)
        except OSError:
            for lock in locks.values():
                lock.close()
            continue
        RESERVED.update(locks)
        if offset not in USED:
            USED.append(offset)
        return offset
    raise RuntimeError("no free ports on loopback")


def libfaketime(name="libfaketime.so.1"):
    """The path of the library that gives programs another date."""
    path = next(Path("/usr/lib").glob(f"*/faketime/{name}"), None)
    assert path, "libfaketime is not installed; run `make packages`"
    return str(path)


class Dev:
    """One `quorumail dev`. `node(i)` is the newest JSON line of node i. With `nodes=None` the MailCluster says how many.
    `by`: a command that takes its command line, and becomes it."""

    def __init__(self, directory, resources, nodes=1, restart=True, data=None, extra=(), by=(), own_keys=False):
        self.directory = Path(directory)
        self.directory.mkdir(parents=True, exist_ok=True)
        self.files = self.directory / "resources"
        self.files.mkdir(exist_ok=True)
        for name, text in resources.items():
            (self.files / name).write_text(text)
        self.shared_keys = None
        if not (own_keys or data or by or "FAKETIME" in os.environ):
            self._share_keys("".join(resources.values()))
        self.log = open(self.directory / "dev.log", "ab")
        command = [*by, str(BIN / "quorumail"), "dev", "-f", str(self.files)]
        command += [] if nodes is None else ["--nodes", str(nodes)]
        command += ["--base-port", str(free_offset()), "--data", str(data or self.directory / "data")]
        command += [] if restart else ["--no-restart"]
        self.process = subprocess.Popen([*command, *extra], stdout=subprocess.PIPE, stderr=self.log, cwd=directory)
        self.nodes = {}
        self.lines = queue.Queue()
        self.is_ready = threading.Event()
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def _share_keys(self, resources):
        """Gives a new cluster without DKIM settings the keys that its domains had in earlier clusters."""
        data = self.directory / "data"
        if not data.exists() and "dkim" not in resources:
            data.mkdir(0o700)
            self.shared_keys = data / "dkim.json"
            self.shared_keys.write_text(json.dumps({name: DKIM_KEYS[name] for name in DKIM_KEYS if name in resources}))

    def _read(self):
        for line in self.process.stdout:
            text = line.decode().strip()
            if text == "ready":
                self.is_ready.set()
            elif text.startswith("{"):
                fact = json.loads(text)
                self.nodes[fact["node"]] = fact
        self.process.stdout.close()

    def wait_ready(self, within=90):
        end = time.monotonic() + within
        while not self.is_ready.wait(0.1):
            if self.process.poll() is not None or time.monotonic() > end:
                tail = (self.directory / "dev.log").read_text(errors="replace")[-4000:]
                raise AssertionError(f"quorumail dev is not ready (exit {self.process.poll()}):\n{tail}")
        if self.shared_keys:
            DKIM_KEYS.update(json.loads(self.shared_keys.read_text()))
            self.shared_keys = None
        return self

    def node(self, index):
        return self.nodes[index]

    def all(self, port):
        return [self.nodes[i][port] for i in sorted(self.nodes)]

    def kill(self, index):
        """kill -9 of a node."""
        os.kill(self.nodes[index]["pid"], signal.SIGKILL)

    def status(self):
        """What `quorumail status` says."""
        command = [str(BIN / "quorumail"), "--dev", str(self.directory / "data"), "status", "-o", "json"]
        done = subprocess.run(command, capture_output=True, timeout=60)
        # 1: something is not well, which is told.
        assert done.returncode in (0, 1) and done.stdout, done.stderr
        return json.loads(done.stdout)

    def complaints(self, most=40):
        """Of each node, how long its disk took and how often commands were repeated, and the last lines of its log that tell of something
        wrong, without the heartbeats that a busy machine is late with."""
        found = []
        for number, fact in sorted(self.nodes.items()):
            metrics = urllib.request.urlopen(f"http://{fact['http']}/metrics", timeout=10).read().decode().splitlines()
            log = (self.directory / "data" / f"node-{number}" / "mailnode.log").read_text(errors="replace").splitlines()
            found += [f"node {number}", *(line for line in metrics if line.startswith(("quorumail_journal_sync", "quorumail_proposal_retries")))]
            found += [line[:400] for line in log if '"INFO"' not in line and "heartbeat" not in line][-most:]
        return "\n".join(found)

    def write(self, name, text):
        """Edits a watched resource file, as an editor does: a new file renamed over the old."""
        temporary = self.files / f".{name}.new"
        temporary.write_text(text)
        temporary.rename(self.files / name)

    def stop(self):
        """Ends it as Ctrl-C does; answers the exit status."""
        if self.process.poll() is None:
            self.process.terminate()
            try:
                self.process.wait(60)
            except subprocess.TimeoutExpired:
                self.process.kill()
                raise
        self.log.close()
        return self.process.returncode

    def __enter__(self):
        try:
            return self.wait_ready()
        except BaseException:
            # Python does not call __exit__ in this case, and the nodes would slow down all later tests.
            self.stop()
            raise

    def __exit__(self, *_):
        self.stop()


def people(names, domain="example.org", password="a password"):
    """Resources: a domain, a mailbox for every name, one Secret."""
    lines = [
        "{apiVersion: quorumail.io/v1alpha1, kind: MailDomain, metadata: {name: %s}, spec: {domain: %s}}"
        % (domain.replace(".", "-"), domain),
        json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "people"},
                    "stringData": {name: password for name in names}}),
    ]
    for name in names:
        lines.append(
            json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox", "metadata": {"name": name},
                        "spec": {"address": f"{name}@{domain}", "passwordSecretRef": {"name": "people", "key": name}}})
        )
    return "\n---\n".join(lines) + "\n"
