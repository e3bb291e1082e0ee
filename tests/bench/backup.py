"""Backups and restores beside restic, which copies the same mail as a Maildir: time, stored bytes, memory.

    QUORUMAIL_BIN=target/release python3 tests/bench/backup.py [--mib 512] [--nodes 3] [--elsewhere DIR]
    QUORUMAIL_CLUSTER_BIN=$(out/cluster bin) QUORUMAIL_BIN=target/release python3 tests/bench/backup.py --copies-only --s3 [--mib 4096]
    QUORUMAIL_BIN=target/release python3 tests/bench/backup.py --copies-only --mib 1024 --messages-of 1KiB --partitions 2 --nodes 1

Mail of 2 to 200 KiB, a third of it text, the rest base64 of random bytes, as attachments are. Both write into a directory on the
same disk. Quorumail backs up from its nodes while they run and restores into a Maildir; restic reads that Maildir and restores
it. Each is sealed and compressed; the file cache is dropped before every step (as root). Then what senders notice: SMTP at full load and at
40 % of it, turns without and with backups of everything one after the other, into the disk that the mail is on as well and, with
`--elsewhere`, into a directory on another one (as /dev/shm); how far the archive falls behind meanwhile; and how long a restore into a
new cluster takes. A disk pauses now and then whatever is written to it, and at 40 % of the load one pause can be the 99th percentile of a
whole turn. So what counts is the median of the 99th percentiles of many short windows, and how many windows had a pause is told beside it;
`--mail-in /dev/shm` has the mail where the disk has no say.

Memory depends on how many messages there are and not on how long they are: with `--messages-of` a gigabyte has a million of them, and with
few `--partitions` each has as many as one of a large cluster."""

import argparse
import base64
import concurrent.futures
import imaplib
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import statistics
import threading
import time
import urllib.request
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "e2e"))

from bench import load  # noqa: E402
from dev import BIN, Dev, people  # noqa: E402
from mail import wait_for  # noqa: E402
from repository import BUCKET, Bucket, Directory  # noqa: E402
from restart import drop_cache  # noqa: E402

PASSWORD = "a password"
# Of the archive, in seconds.
MAX_LAG = 10
# Turns at a part of the load for each at full load.
MORE_TURNS = 4
# Seconds of one window, and milliseconds from which on its 99th percentile is a pause.
WINDOW, PAUSE = 2, 50
NAMES = [f"user{i}" for i in range(8)]
WORDS = [word.strip(".,;:()") for word in __doc__.split()]


def message(chance, number):
    size = int(2048 * 100 ** chance.random())
    text = []
    while sum(map(len, text)) < size // 3:
        text.append(" ".join(chance.choice(WORDS) for _ in range(10)) + "\r\n")
    attached = base64.encodebytes(chance.randbytes(size // 2)).replace(b"\n", b"\r\n")
    head = f"From: bench@example.org\r\nSubject: message {number}\r\nMIME-Version: 1.0\r\n\r\n".encode()
    return head + "".join(text).encode() + attached


def fill(dev, mib):
    """Appends mail over IMAP until there is so much; answers messages and bytes."""
    counts = []

    def one(number, name):
        chance, bytes_left, count = random.Random(number), mib * (1 << 20) // len(NAMES), 0
        host, port = dev.node(number % len(dev.nodes))["imap"].rsplit(":", 1)
        client = imaplib.IMAP4(host, int(port))
        client.login(f"{name}@example.org", PASSWORD)
        total = 0
        while total < bytes_left:
            raw = message(chance, count)
            assert client.append("INBOX", None, None, raw)[0] == "OK"
            total, count = total + len(raw), count + 1
        client.logout()
        counts.append((count, total))

    threads = [threading.Thread(target=one, args=each) for each in enumerate(NAMES)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(counts) == len(NAMES), "a client broke off"
    return sum(count for count, _ in counts), sum(total for _, total in counts)


def take_in(dev, directory, mib, length, content=None):
    """Takes in messages of one length until there is so much, through mbox files: one by one over IMAP it would take hours."""
    counts = []

    def one(number, name):
        chance, mbox, wanted = random.Random(number), directory / f"{name}.mbox", mib * (1 << 20) // len(NAMES) // length
        with open(mbox, "wb") as file:
            for message in range(wanted):
                date = time.strftime("%a %b %e %H:%M:%S %Y", time.gmtime(1_600_000_000 + message))
                head = f"From MAILER-DAEMON {date}\nFrom: bench@example.org\nSubject: message {message}\n"
                encoded = base64.encodebytes(chance.randbytes(length * 2 // 3))
                file.write(head.encode() + (content(chance, encoded) if content else b"\n" + encoded) + b"\n")
        command = ["-o", "json", "mailbox", "import", "--from-mbox", str(mbox), f"{name}@example.org"]
        done = subprocess.run([str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), *command], capture_output=True, text=True,
                              timeout=7200)
        mbox.unlink()
        assert done.returncode == 0, done.stderr
        told = json.loads(done.stdout)
        assert told["messages"] == wanted, told
        counts.append((told["messages"], told["bytes"]))

    threads = [threading.Thread(target=one, args=each) for each in enumerate(NAMES)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(counts) == len(NAMES), "an import broke off"
    return sum(count for count, _ in counts), sum(total for _, total in counts)


def kibibytes(text):
    """Bytes of what is written as `24KiB`."""
    return int(text.removesuffix("KiB")) * 1024


def size(directory):
    return sum(path.stat().st_size for path in Path(directory).rglob("*") if path.is_file())


def peak(pid):
    """Most memory that a process has had since it was last reset, in MiB."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) / 1024 for line in lines if line.startswith("VmHWM:"))


def forget_peaks(pids):
    for pid in pids:
        Path(f"/proc/{pid}/clear_refs").write_text("5")


def watched(place, command, dev=None):
    """Runs a command of the CLI; answers its peak of memory in MiB."""
    process, most = place.start(command, dev), 0.0
    while process.poll() is None:
        try:
            most = max(most, peak(process.pid))
        except (OSError, StopIteration):  # it has just ended
            break
        time.sleep(0.05)
    place.finish(process, within=3600)
    return most


def timed(work):
    drop_cache()
    begun = time.monotonic()
    work()
    return time.monotonic() - begun


class Restic:
    """A repository of restic's, where the other's is: in a directory beside it or in the same bucket."""

    def __init__(self, place):
        self.directory = place.objects.parent / "restic"
        s3 = isinstance(place, Bucket)
        self.options = ["--cacert", str(place.certificate)] if s3 else []
        repository = f"s3:https://127.0.0.1:{place.port}/{BUCKET}/restic" if s3 else str(self.directory)
        self.environment = {**os.environ, **place.secrets, "RESTIC_PASSWORD": "a password of the bench", "RESTIC_REPOSITORY": repository}

    def __call__(self, *arguments):
        subprocess.run(["restic", "--no-cache", "-q", *self.options, *arguments], check=True, env=self.environment, timeout=3600)


def show(title, seconds, total, note=""):
    print(f"{title:34} {seconds:7.1f} s {total / seconds / 1e6:8.1f} MB/s {note}", flush=True)


def smtp(dev, seconds, rate=0):
    """SMTP at a rate, or at full load; messages a second and the 99th percentile in milliseconds."""
    told = load("smtp", "--targets", ",".join(dev.all("smtp")), "--recipients", ",".join(f"{name}@example.org" for name in NAMES),
                "--imap", dev.node(0)["imap"], "--password", PASSWORD, "--seconds", seconds,
                "--rate", rate)
    return told["accepted_per_second"], told["p99_ms"]


def senders(dev, directory, rounds, seconds, rate=0, elsewhere=None):
    """What senders notice at a rate, or at full load; answers messages a second without backups. Turns without a backup, with backups
    at full speed, and with one that is held back, as `bytesPerSecond` does."""
    kinds = {"without": None, "with backups": [], "with backups at 4 MiB/s": ["--rate", "4Mi"]}
    if elsewhere:
        kinds["with backups elsewhere"] = []
    figures = {kind: [] for kind in kinds}
    for turn in range(rounds):
        # What was before leaves work behind, as compaction: no kind always follows the same one.
        for kind, extra in list(kinds.items())[::-1 if turn % 2 else 1]:
            over = threading.Event()

            def back_up(extra=extra, kind=kind):
                while not over.is_set():
                    # A new repository each time: all of it has to be read, sealed and written. It stays: a disk that discards
                    # what was deleted keeps everybody waiting meanwhile, which is not what backups do.
                    place = Directory(Path(tempfile.mkdtemp(prefix="load-", dir=elsewhere if kind.endswith("elsewhere") else directory)))
                    process = place.start(["backup", "now"], dev, extra)
                    while process.poll() is None and not over.is_set():
                        time.sleep(0.05)
                    if process.poll() is None:
                        process.kill()
                    process.communicate()

            worker = None if extra is None else threading.Thread(target=back_up)
            if worker:
                worker.start()
            figures[kind] += [smtp(dev, WINDOW, rate) for _ in range(max(seconds // WINDOW, 1))]
            over.set()
            if worker:
                worker.join()
    base = statistics.median(p99 for _, p99 in figures["without"])
    for kind, seen in figures.items():
        taken, p99 = (statistics.median(column) for column in zip(*seen))
        low, _, high = statistics.quantiles((one for _, one in seen), n=4)
        pauses = sum(one >= PAUSE for _, one in seen)
        print(f"SMTP {kind:26} {taken:8.0f} messages/s, p99 {p99:6.1f} ms ({p99 / base:.2f} of that without); half of {len(seen)} windows from "
              f"{low:.1f} to {high:.1f} ms, {pauses} of {PAUSE} ms and more", flush=True)
    return statistics.median(taken for taken, _ in figures["without"])


def syncs(directory, seconds):
    """How long a disk has those wait who only write 8 KiB and sync them, three at once, hundreds of times a second each."""
    def one(number):
        block, times, end = os.urandom(8192), [], time.monotonic() + seconds
        with open(directory / f"syncs-{number}", "wb", buffering=0) as file:
            os.posix_fallocate(file.fileno(), 0, 64 << 20)
            while (begun := time.monotonic()) < end:
                os.pwrite(file.fileno(), block, len(times) % 8192 * 8192)
                os.fdatasync(file.fileno())
                times.append((time.monotonic() - begun) * 1000)
                time.sleep(0.001)
        return times

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        times = sorted(took for times in pool.map(one, range(3)) for took in times)
    print(f"the disk alone: {len(times) / seconds:.0f} syncs/s, p99 {times[len(times) * 99 // 100]:.1f} ms, at most {times[-1]:.0f} ms", flush=True)


def metric(dev, name):
    """A metric without labels, of every node."""
    values = []
    for node in sorted(dev.nodes):
        text = urllib.request.urlopen(f"http://{dev.node(node)['http']}/metrics", timeout=30).read().decode()
        values += [float(line.split()[1]) for line in text.splitlines() if line.startswith(f"{name} ")]
    return values


def archive(dev, directory, seconds):
    """How far the archive falls behind at full load, and what it ships."""
    place = Directory(directory / "archive")
    # An archive goes on from a backup.
    place.run("backup", "now", dev=dev, within=3600)
    place.run("backup", "archive", "start", "--max-lag", str(MAX_LAG), dev=dev)
    wait_for(lambda: sum(metric(dev, "quorumail_archive_running")) == len(dev.nodes), what="every node to ship")
    lags, over = [], threading.Event()

    def watch():
        while not over.wait(0.5):
            lags.append(max(metric(dev, "quorumail_archive_lag_seconds")))

    watcher = threading.Thread(target=watch)
    watcher.start()
    before = sum(metric(dev, "quorumail_archive_bytes_total"))
    rate, p99 = smtp(dev, seconds)
    over.set()
    watcher.join()
    shipped = sum(metric(dev, "quorumail_archive_bytes_total")) - before
    print(f"archive (maxLag {MAX_LAG} s) at {rate:.0f} messages/s for {seconds} s, p99 {p99:.1f} ms: {shipped / 1e6:.1f} MB shipped, "
          f"at most {max(lags):.1f} s behind", flush=True)
    quorumail = [str(BIN / "quorumail"), "--dev", str(dev.directory / "data")]
    subprocess.run([*quorumail, "backup", "archive", "stop"], check=True, capture_output=True, timeout=60)


def beside_restic(directory, arguments, place):
    cluster = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "bench"},
               "spec": {"nodes": arguments.nodes, "partitions": arguments.partitions}}
    resources = {"people.yaml": people(NAMES, password=PASSWORD), "cluster.yaml": json.dumps(cluster)}
    with Dev(directory / "dev", resources, nodes=None) as dev:
        start = time.monotonic()
        if arguments.messages_of:
            messages, total = take_in(dev, directory, arguments.mib, arguments.messages_of)
        else:
            messages, total = fill(dev, arguments.mib)
        print(f"{messages:,} messages, {total / 1e6:,.0f} MB, taken in within {time.monotonic() - start:.0f} s, "
              f"{arguments.nodes} nodes, {os.cpu_count()} cores", flush=True)
        pids = [dev.node(node)["pid"] for node in range(arguments.nodes)]
        forget_peaks(pids)
        before = max(map(peak, pids))
        took = timed(lambda: place.run("backup", "now", dev=dev, within=3600))
        after = max(map(peak, pids))
        show("Quorumail, first backup", took, total, f"stored {size(place.objects) / total:.2f} of it, a node had {before:.0f} MiB and then at most {after:.0f}")
        stored = size(place.objects)
        took = timed(lambda: place.run("backup", "now", dev=dev, within=3600))
        show("Quorumail, second backup", took, total, f"{(size(place.objects) - stored) / 1024:.0f} KiB more")
    most = []

    def watch(what, *command, dev=None):
        took = timed(lambda: most.append(watched(place, list(command), dev)))
        show(f"Quorumail, {what}", took, total, f"at most {most[-1]:.0f} MiB")
        return took

    with Dev(directory / "new", {}, nodes=arguments.nodes) as dev:
        took = watch("restore into a cluster", "restore", "--all", dev=dev)
        print(f"RTO {took / (total / (1 << 30)):.0f} s/GiB", flush=True)
        watch("again, and all of it compared", "restore", "--all", "--verify", dev=dev)
    shutil.rmtree(directory / "new")
    maildir = directory / "maildir"
    watch("restore into a Maildir", "restore", "--all", "--to-maildir", str(maildir))
    watch("verify", "backup", "verify")
    if not shutil.which("restic"):
        return print("left out: restic is not installed")
    restic, back = Restic(place), directory / "back"
    restic("init")
    took = timed(lambda: restic("backup", str(maildir)))
    show("restic, first backup", took, total, f"stored {size(restic.directory) / total:.2f} of it")
    took = timed(lambda: restic("backup", str(maildir)))
    show("restic, second backup", took, total)
    took = timed(lambda: restic("restore", "latest", "--target", str(back)))
    show("restic, restore", took, total)
    begun = time.monotonic()
    os.sync()
    show("restic, until that is on the disk", took + time.monotonic() - begun, total, "as Quorumail's is when it ends")
    took = timed(lambda: restic("check", "--read-data"))
    show("restic, check --read-data", took, total)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mib", type=int, default=512)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--partitions", type=int, default=16, help="of the copies")
    parser.add_argument("--messages-of", type=kibibytes, metavar="1KiB", help="copies of messages that all have this length, for what memory takes")
    parser.add_argument("--mailboxes", type=int, default=len(NAMES), help="at most as many as there are by default")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=10)
    parser.add_argument("--elsewhere", type=Path, help="a directory on another disk")
    parser.add_argument("--mail-in", type=Path, help="where the mail of the senders is, and backups that are not elsewhere")
    parser.add_argument("--load-only", action="store_true", help="only what senders notice")
    parser.add_argument("--copies-only", action="store_true", help="only backups and restores beside restic")
    parser.add_argument("--s3", action="store_true", help="both into a bucket of versitygw, over TLS, instead of a directory")
    arguments = parser.parse_args()
    del NAMES[arguments.mailboxes:]
    with tempfile.TemporaryDirectory(prefix="backup-") as directory:
        directory = Path(directory)
        if not arguments.load_only:
            place = (Bucket if arguments.s3 else Directory)(directory / "backups")
            try:
                beside_restic(directory, arguments, place)
            finally:
                place.close()
        if arguments.copies_only:
            return
        # What the copies left stays as well until all is measured.
        with tempfile.TemporaryDirectory(prefix="backup-", dir=arguments.mail_in) as directory:
            directory = Path(directory)
            syncs(directory, 2 * arguments.seconds)
            with (Dev(directory / "load", {"people.yaml": people(NAMES, password=PASSWORD)}, nodes=arguments.nodes) as dev,
                  tempfile.TemporaryDirectory(prefix="backup-", dir=arguments.elsewhere) as elsewhere):
                elsewhere = arguments.elsewhere and Path(elsewhere)
                fill(dev, min(arguments.mib, 128))
                most = senders(dev, directory, arguments.rounds, arguments.seconds, elsewhere=elsewhere)
                # A processor that has nothing left answers later whatever is added; mail seldom is all that it can take.
                senders(dev, directory, arguments.rounds * MORE_TURNS, arguments.seconds, most * 0.4, elsewhere)
                archive(dev, directory, 3 * arguments.seconds)


if __name__ == "__main__":
    main()
