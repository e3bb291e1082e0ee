"""Clusters of `quorumail dev` that share a bucket: primaries, standbys and recoveries."""

import contextlib
import ctypes
import imaplib
import json
import os
import re
import select
import shutil
import signal
import smtplib
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import mail
from dev import BIN, Dev, people
from imap_wire import PASSWORD, metric
from released_data import resource
from repository import ACCESS_KEY, SECRET_KEY, Bucket

Json = Any
ALICE, BOB = "alice@example.org", "bob@example.org"
ACCOUNTS = people(["alice", "bob"])
COLD = {"after": "1s"}
# Seconds for any one step, on a busy machine.
TIMEOUT = 180
SYS_PIDFD_OPEN = 434


def pidfd_open(pid: int) -> int:
    """Portable builds of Python, such as conda-forge's, lack `os.pidfd_open`."""
    handle = ctypes.CDLL(None, use_errno=True).syscall(SYS_PIDFD_OPEN, pid, 0)
    if handle < 0:
        raise OSError(ctypes.get_errno(), f"cannot open process {pid}: {os.strerror(ctypes.get_errno())}")
    return handle


def source(bucket: Bucket) -> Json:
    """The `source` of a standby or a recovery."""
    secret = {"name": "bucket"}
    ((provider, fields),) = bucket.fields().items()
    access = {"credentialsSecretRef": secret} if bucket.credentials() else {"workloadIdentity": True}
    return {provider: fields | access | {"caSecretRef": secret}, "encryptionKeySecretRef": secret}


def bucket_resources(bucket: Bucket, key: str | None = None) -> str:
    """The Secret that `source` names, and a BackupPolicy for the bucket."""
    values = {"key": key or bucket.key.read_text(), "ca.crt": bucket.certificate.read_text()}
    values |= bucket.credentials()
    target = source(bucket)
    spec = {"encryptionKeySecretRef": target.pop("encryptionKeySecretRef"), "target": target, "schedule": "@daily"}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "bucket"}, "stringData": values}
    return "\n---\n".join([json.dumps(secret), resource("BackupPolicy", "daily", **spec)])


def bucket_flags(bucket: Bucket) -> list[str]:
    """Options that open the bucket without environment variables."""
    flags = [*bucket.flags, "--key-file", str(bucket.key)]
    for name, value in [("access-key", ACCESS_KEY), ("secret-key", SECRET_KEY)]:
        path = bucket.directory / name
        if not path.exists():
            path.write_text(value)
        flags += [f"--{name}-file", str(path)]
    return flags


def objects(bucket: Bucket, pattern: str) -> set[Path]:
    return {path for path in bucket.objects.glob(pattern) if path.is_file()}


def damage(path: Path, how: str) -> None:
    """`how` is `Missing` or `Damaged`."""
    if how == "Missing":
        path.unlink()
    else:
        content = path.read_bytes()
        # The header stays, so that the object does not look like one of a newer format.
        path.write_bytes(content[:24] + bytes(len(content) - 24))


@contextlib.contextmanager
def damaged_packs(bucket: Bucket, how: str) -> Iterator[None]:
    packs = {path: path.read_bytes() for path in objects(bucket, "packs/*/*")}
    assert packs
    for path in packs:
        damage(path, how)
    yield
    for path, content in packs.items():
        path.write_bytes(content)


def seconds(instant: str | None) -> float:
    return datetime.fromisoformat(instant).timestamp() if instant else 0.0


class Site(Dev):
    """A cluster whose MailCluster has this `spec`."""

    def __init__(self, directory: Path, bucket: Bucket, spec: Json, files: dict[str, str]) -> None:
        self.bucket, self.spec, self.data = bucket, spec, directory / "data"
        files = {"cluster.yaml": self.manifest(), "bucket.yaml": bucket_resources(bucket)} | files
        super().__init__(directory, files, nodes=None, own_keys="standby" in spec or "recovery" in spec)

    def manifest(self) -> str:
        return resource("MailCluster", "mail", **{k: v for k, v in self.spec.items() if v is not None})

    def change(self, **spec: Json) -> None:
        """`None` removes a field."""
        self.spec |= spec
        self.write("cluster.yaml", self.manifest())

    def promote(self, **fields: Json) -> Site:
        self.change(standby=self.spec["standby"] | {"promote": True} | fields)
        return self

    def stderr(self) -> str:
        return (self.directory / "dev.log").read_text(errors="replace")

    def command(self, *words: str, check: bool = True) -> Json:
        """The JSON output. Without `check`, the command may report a problem."""
        if self.process.poll() is not None:
            raise RuntimeError(f"quorumail dev has exited:\n{self.stderr()[-4000:]}")
        line = [BIN / "quorumail", "--dev", self.data, "-o", "json", *words]
        done = subprocess.run(line, capture_output=True, text=True, timeout=3600)
        assert done.stdout and not (check and done.returncode), f"{words}: {done.stdout}{done.stderr}"
        return json.loads(done.stdout)

    def progress(self, part: str = "standby") -> Json:
        status = self.command("standby", "status", check=False)
        assert part in status, status
        return status[part]

    def wait_until(self, state: str, within: int = TIMEOUT) -> Json:
        mail.wait_for(lambda: self.nodes or self.process.poll(), within, what="the first node")
        return self.command("standby", "status", "--wait", state, "--timeout", str(within))

    def wait_for_reason(self, reason: str | None, part: str = "standby") -> None:
        def has_reason() -> bool:
            status = self.progress(part)
            assert (status["problem"] or {}).get("reason") == reason, status
            return True

        mail.wait_for(has_reason, TIMEOUT, 0.3, f"the reason {reason}")

    def catch_up(self) -> None:
        """Waits until a standby has everything that was acknowledged so far."""
        now = time.time()
        mail.wait_for(lambda: seconds(self.progress()["completeUntil"]) > now, TIMEOUT, 0.3, "the standby")

    def start_archive(self, max_lag: int = 2) -> None:
        self.bucket.run("backup", "archive", "start", "--max-lag", str(max_lag), dev=self)

    def verify(self, *flags: str) -> Json:
        """The result for each copy. The exit status must say whether all are equal."""
        process = self.bucket.start(["verify", *flags], self)
        output, errors = process.communicate(timeout=2 * TIMEOUT)
        assert output, errors
        copies = {copy["copy"]: copy for copy in json.loads(output)["copies"]}
        assert (process.returncode == 0) == all(copy["result"] == "equal" for copy in copies.values()), output
        return copies

    def wait_archived(self) -> None:
        """Waits until the repository can restore everything that was acknowledged so far."""
        now = time.time()

        def end() -> float:
            clusters = self.bucket.run("backup", "archive", "window")
            return max((seconds(window["latest"]) for cluster in clusters for window in cluster["windows"]), default=0)

        mail.wait_for(lambda: end() > now, TIMEOUT, 0.3, "the archive")

    def metrics(self, name: str) -> list[float]:
        """The value on each node."""
        return [metric(self.node(node), f"quorumail_{name}") or 0 for node in sorted(self.nodes)]

    def corrupt(self, subject: str) -> None:
        """Overwrites a byte of a message in every node's journal. The message must be too short to be compressed."""
        wanted, places = f"Subject: {subject}".encode(), 0
        for path in self.data.glob("node-*/data/journal/*"):
            with path.open("r+b") as file:
                for found in re.finditer(re.escape(wanted), file.read()):
                    os.pwrite(file.fileno(), b"#", found.start())
                    places += 1
                os.fsync(file.fileno())
        assert places

    def deliver(self, subject: str, to: str = ALICE, size: int = 20_000) -> None:
        """The subject is the message's token too."""
        mail.send(self.node(0)["smtp"], mail.message("x@elsewhere.example", to, subject, size, token=subject))

    def login(self, address: str = ALICE, node: int = 0) -> imaplib.IMAP4:
        return mail.login(self.node(node)["imaps"], address, PASSWORD)

    def contents(self, address: str = ALICE, node: int = 0) -> Json:
        return mail.contents(self.login(address, node))

    def tokens(self) -> list[str]:
        with self.login() as client:
            return sorted(mail.tokens(client).elements())

    def status(self) -> Json:
        """The output of `quorumail status`, without the problems of the disk that the tests run on."""
        status = super().status()
        status["problems"] = [one for one in status["problems"] if one["runbook"] not in ("DiskFilling", "DiskSlow")]
        return status

    def is_closed(self) -> bool:
        """Whether all nodes run, but are unready and greet no mail client."""
        for node in self.nodes.values():
            with contextlib.suppress(urllib.error.HTTPError), urllib.request.urlopen(f"http://{node['http']}/readyz"):
                return False
            with contextlib.suppress(OSError), smtplib.SMTP(*mail.split(node["smtp"]), "client.example", 10):
                return False
            with contextlib.suppress(OSError, imaplib.IMAP4.error), imaplib.IMAP4(*mail.split(node["imap"]), 10):
                return False
        return bool(self.nodes)

    def destroy(self) -> None:
        """Kills all its processes with SIGKILL, and waits for their end."""
        mail.wait_for(lambda: len(self.nodes) == self.spec["nodes"], TIMEOUT, what="all nodes")
        pids = [node["pid"] for node in self.nodes.values()]
        handles = [pidfd_open(pid) for pid in pids]
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        self.process.kill()
        self.process.wait()
        for handle in handles:
            select.select([handle], [], [], TIMEOUT)
            os.close(handle)


class Sites(contextlib.ExitStack):
    """Starts a bucket and clusters, and stops them on exit. A cluster must have its ports before the next starts."""

    def __init__(self, directory: Path, bucket: Bucket | None = None, **defaults: Json) -> None:
        super().__init__()
        self.directory, self.defaults = directory, {"nodes": 1, "partitions": 2} | defaults
        self.bucket = self.enter_context(contextlib.closing(bucket or Bucket(directory / "s3")))

    def start(self, name: str, files: dict[str, str] | None = None, **spec: Json) -> Site:
        site = Site(self.directory / name, self.bucket, self.defaults | spec, files or {})
        self.callback(site.stop)
        return site

    def restart(self, site: Site) -> Site:
        site.stop()
        return self.start(site.directory.name, **site.spec)

    def snapshot(self, site: Site) -> Site:
        """Stops a cluster, copies its volumes for `roll_back`, and starts it again."""
        site.stop()
        for volume in site.data.glob("node-*/data"):
            subprocess.run(["cp", "-a", "--sparse=always", volume, volume.with_name("snapshot")], check=True)
        return self.restart(site).wait_ready(TIMEOUT)

    def roll_back(self, site: Site) -> Site:
        site.stop()
        for volume in site.data.glob("node-*/data"):
            shutil.rmtree(volume)
            subprocess.run(["cp", "-a", "--sparse=always", volume.with_name("snapshot"), volume], check=True)
        return self.restart(site).wait_ready(TIMEOUT)

    def primary(self, accounts: str = ACCOUNTS, name: str = "primary", **spec: Json) -> Site:
        site = self.start(name, {"people.yaml": accounts}, **spec).wait_ready(TIMEOUT)
        newest = site.metrics("format_level_known")
        mail.wait_for(lambda: site.metrics("format_level") == newest, TIMEOUT, what="the newest format level")
        return site

    def standby(self, name: str = "standby", files: dict[str, str] | None = None, **spec: Json) -> Site:
        return self.start(name, files, standby={"source": source(self.bucket)}, **spec)

    def recovery(self, fields: Json = None, **spec: Json) -> Site:
        return self.start("recovery", recovery={"source": source(self.bucket)} | (fields or {}), **spec)
