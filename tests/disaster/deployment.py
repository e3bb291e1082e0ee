"""The clusters and the bucket of one chain, and the administrator who runs them by the manual."""

import contextlib
import json
import math
import os
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import NamedTuple

import mail
import users
from checks import Violation
from dev import BIN
from expectations import MESSAGE, Expectations, Json, Required, covered_from, until
from locked_bucket import PRUNER, LockedBucket
from refusals import MAX_REFUSALS, Ways, exhausted, take_way
from sites import TIMEOUT, Site, Sites, bucket_resources, objects, seconds, source

FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
# Seconds for which a problem in a status must last before the administrator acts on it.
PATIENCE = 4
# Seconds within which a node retries, and so notices that its advice was followed.
RETRY_TIMEOUT = 45


class Reply(NamedTuple):
    """`text` is the whole output, and `json` is None if there is none."""

    is_success: bool
    json: Json
    text: str


class Abandoned(NamedTuple):
    """A history that the live cluster has left. After a promotion, `site` still has its volumes."""

    facts: Required
    site: Site | None


class Deployment(Sites):
    """`live` serves the users, and must have the facts in `required`."""

    def __init__(self, directory: Path, log: Callable[[str], None], is_locked: bool) -> None:
        super().__init__(directory, LockedBucket(directory / "s3") if is_locked else None)
        self.log, self.expectations = log, Expectations()
        self.required: Required = {}
        self.standby_site: Site | None = None
        self.abandoned: Abandoned | None = None
        # What the live cluster's volumes held at their snapshot.
        self.at_snapshot: Required | None = None
        # The cluster UID of the last backup, and the instant up to which the product says that it can restore it.
        self.uid, self.promised = "", 0.0
        # Instants of that history, each between two changes.
        self.instants: list[float] = []
        self.archives = False
        self.site_count = 0
        # By their place in the bucket: where the objects that have vanished are kept, as earlier versions would be.
        self.vanished: dict[Path, Path] = {}

    def begin(self, archives: bool) -> None:
        if isinstance(self.bucket, LockedBucket):
            self.bucket.lock()
        self.live, self.archives = self.primary(), archives
        self.protect()

    def start_site(self, **spec: Json) -> Site:
        self.site_count += 1
        site = self.start(f"site-{self.site_count}", **spec)
        mail.wait_for(lambda: site.nodes or site.process.poll() is not None, TIMEOUT, what="a node")
        return site

    def source(self) -> Json:
        return source(self.bucket) | {"cluster": self.uid}

    def run(self, *words: str, site: Site | None = None, uses_bucket: bool = True, clock: int = 0) -> Reply:
        """`clock` is the number of seconds that the command's clock is ahead."""
        environment = os.environ | {"QUORUMAIL_BACKUP_KEY_FILE": str(self.bucket.key)} | self.bucket.secrets
        if clock:
            assert FAKETIME, "libfaketime is not installed; run `make packages`"
            environment |= {"LD_PRELOAD": str(FAKETIME), "FAKETIME": f"{clock:+}", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        line = [BIN / "quorumail", *(["--dev", site.data] if site else []), "-o", "json", *words]
        line += self.bucket.flags if uses_bucket else []
        done = subprocess.run(line, env=environment, capture_output=True, text=True, timeout=2 * TIMEOUT)
        output = json.loads(done.stdout) if done.stdout.startswith(("{", "[")) else None
        text = f"{done.stderr.strip()} {json.dumps(output) if output else done.stdout}".strip()
        if words[-1] not in ("status", "list"):
            self.log(f"  {' '.join(words)}: exit {done.returncode} {text[:1500 if done.returncode else 300]}")
        return Reply(done.returncode == 0, output, text)

    def ways(self) -> Ways:
        """The advice that any request may get."""
        restore = self.put_back if self.vanished else None
        return {
            "try again when": self.wait_for_lock,
            "are being archived again": lambda: time.sleep(PATIENCE),
            "use credentials that may delete": self.become_pruner if isinstance(self.bucket, LockedBucket) else None,
            r"put the missing objects back|restore repository\.json|restore the object": restore,
            "run a verification": restore and self.verify_and_put_back,
        }

    def insist(self, *words: str, site: Site | None = None, clock: int = 0, ways: Ways | None = None) -> Json:
        """Runs a command until it succeeds, and follows the advice of each refusal."""
        credentials = dict(self.bucket.secrets)
        try:
            for _ in range(MAX_REFUSALS):
                reply = self.run(*words, site=site, clock=clock)
                if reply.is_success:
                    return reply.json
                take_way(" ".join(words), reply.text, {**(ways or {}), **self.ways()})
        finally:
            self.bucket.secrets = credentials
        raise exhausted(" ".join(words), reply.text)

    def become_pruner(self) -> None:
        self.bucket.secrets["AWS_ACCESS_KEY_ID"] = PRUNER

    def wait_for_lock(self) -> None:
        """A running process releases its lock within seconds. That of a killed one expires, as if an hour passed."""
        held = {lock: lock.stat().st_mtime for lock in objects(self.bucket, "locks/*")}
        time.sleep(PATIENCE)
        for lock, written in held.items():
            with contextlib.suppress(FileNotFoundError):
                if lock.stat().st_mtime == written:
                    os.utime(lock, (written - 3600,) * 2)

    def lose(self, paths: list[Path]) -> None:
        self.log(f"  objects vanish: {' '.join(str(path.relative_to(self.bucket.objects)) for path in paths)}")
        for path in paths:
            self.vanished[path] = path.rename(self.directory / f"vanished-{time.monotonic_ns()}")

    def put_back(self) -> None:
        self.log("  the vanished objects are put back")
        for path, version in self.vanished.items():
            if not path.exists():
                path.parent.mkdir(parents=True, exist_ok=True)
                version.rename(path)
        self.vanished.clear()

    def verify_and_put_back(self) -> None:
        if self.run("backup", "verify").is_success:
            raise Violation("a refusal advises a verification, which finds nothing")
        self.put_back()

    def update_secret(self, site: Site) -> None:
        site.write("bucket.yaml", bucket_resources(self.bucket))

    def key_ways(self, site: Site) -> Ways:
        return {"provide (?:the key|one of these keys)": lambda: self.update_secret(site)}

    def work(self, random: Random, large: int = 0) -> None:
        before = len(self.expectations.begun)
        users.Users(self.live, self.expectations, self.required).work(random, large)
        facts = list(self.expectations.begun)[before:]
        self.log(f"  users add {', '.join(f'{fact.kind} {fact.name}' for fact in facts)}")

    def back_up(self, clock: int = 0) -> Json:
        began = time.time()
        backup = self.insist("backup", "now", site=self.live, clock=clock)
        listed = self.run("backup", "list").json or []
        uid = next((each["clusterUid"] for each in listed if each["id"] == backup["id"]), None)
        if not uid:
            raise Violation(f"backup {backup['id']} has succeeded, but is not listed")
        if uid != self.uid:
            self.instants.clear()
        self.uid, self.promised = uid, began
        return backup

    def start_archive(self, site: Site) -> None:
        # It starts, but fails, while the repository has no backup of the cluster or lacks runs.
        ways = {"take a backup": self.back_up if site is self.live else None}
        self.insist("backup", "archive", "start", "--max-lag", "2", site=site, ways=ways)

    def protect(self) -> None:
        """What a BackupPolicy does for a new cluster."""
        self.back_up()
        if self.archives:
            self.start_archive(self.live)

    def need_archive(self) -> None:
        if not self.archives:
            self.archives = True
            self.protect()

    def save(self) -> None:
        """Returns once the product says that the repository has everything."""
        if not self.archives:
            self.back_up()
            return
        now = time.time()

        def poll() -> tuple[bool, str | None]:
            status = self.run("backup", "archive", "status", site=self.live, uses_bucket=False)
            is_done = status.is_success and seconds(status.json["through"]) > now
            return is_done, None if status.is_success else status.text

        self.await_state("the archive", poll, {"take a backup": self.back_up})
        self.promised = max(self.promised, now)
        self.instants.append(now)

    def await_state(self, subject: str, poll: Callable[[], tuple[bool, str | None]], ways: Ways) -> None:
        """`poll` returns whether the state is reached, and any problem. One that lasts counts as a refusal."""
        deadline, sound_at, refusals = time.monotonic() + TIMEOUT, time.monotonic(), 0
        handled = None
        while True:
            is_done, problem = poll()
            if is_done:
                return
            if time.monotonic() > deadline:
                raise Violation(f"waited {TIMEOUT} s for {subject}, which reports {problem or 'no problem'}")
            if not problem:
                sound_at = time.monotonic()
            elif time.monotonic() > sound_at + (RETRY_TIMEOUT if problem[:40] == handled else PATIENCE):
                self.log(f"  {subject} reports: {problem[:1500]}")
                if (refusals := refusals + 1) > MAX_REFUSALS:
                    raise exhausted(subject, problem)
                take_way(subject, problem, {**ways, **self.ways()})
                # The rest of the text may have a lag that grows.
                sound_at, handled = time.monotonic(), problem[:40]
            time.sleep(0.2)

    def takeover_status(self, site: Site, part: str = "standby") -> tuple[Json, str | None]:
        """A part of `standby status`, and its problem."""
        if site.process.poll() is not None:
            raise Violation(f"{site.directory.name} has exited: {site.stderr()[-1500:]}")
        status = (self.run("standby", "status", site=site, uses_bucket=False).json or {}).get(part) or {}
        problem = status.get("problem")
        return status, problem and f"{problem['reason']}: {problem['message']}"

    def take_over(self, site: Site, history: Required, promised: float, not_after: float = math.inf) -> None:
        """`site` has opened, in place of a cluster that had the facts in `history`."""
        status, _ = self.takeover_status(site)
        self.log(f"  {site.directory.name} is open: lossless {status['lossless']}, until {status['completeUntil']}")
        self.required = until(history, covered_from(status["lossless"], seconds(status["completeUntil"]), promised))
        self.live, self.at_snapshot, self.abandoned = site, None, None
        self.audit(not_after)

    def drop_standby(self) -> None:
        if self.standby_site:
            self.standby_site.stop()
            self.standby_site = None

    def audit(self, not_after: float = math.inf) -> None:
        found = None

        def poll() -> tuple[bool, str | None]:
            nonlocal found
            found = users.observe(self.live)
            return (True, None) if found else (False, self.takeover_status(self.live, "remoteBodies")[1])

        self.await_state("a read of all mail", poll, self.key_ways(self.live))
        self.expectations.check(found, self.required, not_after)
        self.expectations.check_identifiers(found)
        self.required |= dict.fromkeys(found.facts() - self.required.keys(), time.time())

    def drill(self) -> None:
        """Restores the latest state to files. Only the loss of objects may keep that from succeeding."""
        target, promised = self.directory / "drill", self.promised
        choice = ["--until", "latest"] if self.archives else []
        may_fail = bool(self.vanished) and not self.is_verified()

        def choose(*words: str) -> None:
            nonlocal promised
            choice[:], promised = words, seconds(words[1]) if words[0] == "--until" else 0

        for _ in range(MAX_REFUSALS):
            shutil.rmtree(target, ignore_errors=True)
            reply = self.run("restore", "--all", "--of", self.uid, *choice, "--to-maildir", str(target))
            if not (reply.is_success or may_fail):
                raise Violation(f"a restore fails although nothing was lost, or verification passes: {reply.text}")
            if reply.is_success or reply.json:
                break
            take_way("a restore", reply.text, {r"`(--until|--backup) ([^\s`]+)`": choose, **self.ways()})
        else:
            raise exhausted("a restore", reply.text)
        # A partial restore has named the damaged objects. What it has written must still be right.
        owed = [fact for fact in until(self.required, promised) if fact.kind == MESSAGE and reply.is_success]
        try:
            self.expectations.check(users.observe_maildirs(target), owed)
        except Violation as violation:
            raise Violation(f"in a restore: {violation}") from None

    def is_verified(self) -> bool:
        """Whether either verification vouches for the newest backup and its archive."""
        copies = (self.run("verify", "--wait", "5", site=self.live).json or {}).get("copies", [])
        equal = {copy["copy"] for copy in copies if copy["result"] == "equal"}
        needed = {"backup", "archive"} if self.archives else {"backup"}
        return equal >= needed or self.run("backup", "verify").is_success
