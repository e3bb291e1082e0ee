"""The full-text index of HTML office mail: its size and CPU time, and searches beside Dovecot with fts-xapian.

With --release, that release's development build is measured instead of Dovecot; use today's development build too."""

import argparse
import imaplib
import os
import quopri
import random
import statistics
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from bench import PASSWORD, Dev, Dovecot, people
from comparison import show

import mail
from imap_wire import metric
from release import RELEASES

USER = "user0@example.org"
AT_ONCE = 200
HEAD = """<html xmlns:v="urn:schemas-microsoft-com:vml" xmlns:o="urn:schemas-microsoft-com:office:office"
xmlns:w="urn:schemas-microsoft-com:office:word" xmlns="http://www.w3.org/TR/REC-html40"><head>
<meta name="Generator" content="Microsoft Word 15 (filtered medium)"><style><!--
@font-face {font-family:"Cambria Math"; panose-1:2 4 5 3 5 4 6 3 2 4;}
@font-face {font-family:Calibri; panose-1:2 15 5 2 2 2 4 3 2 4;}
p.MsoNormal, li.MsoNormal, div.MsoNormal {margin:0cm; font-size:11.0pt; font-family:"Calibri",sans-serif;}
a:link, span.MsoHyperlink {mso-style-priority:99; color:#0563C1; text-decoration:underline;}
.MsoChpDefault {mso-style-type:export-only; mso-fareast-language:EN-US;}
@page WordSection1 {size:612.0pt 792.0pt; margin:70.85pt 70.85pt 2.0cm 70.85pt;}
--></style><!--[if gte mso 9]><xml><o:shapedefaults v:ext="edit" spidmax="1026" /></xml><![endif]--></head>
<body lang="EN-GB" link="#0563C1" vlink="#954F72" style="word-wrap:break-word"><div class="WordSection1">"""
PARAGRAPH = """<p class="MsoNormal"><span lang="EN-US" style="font-size:10.0pt;color:#1F497D">{}<o:p></o:p></span></p>
<p class="MsoNormal"><span style="mso-fareast-language:EN-US"><o:p>&nbsp;</o:p></span></p>
"""
SEARCHES = {"a rare word": "needle77x", "a common word": "regards", "no match": "nowhere"}


def office_mail(count: int) -> Iterator[bytes]:
    """As Outlook writes it: plain text and HTML. Words follow Zipf's law."""
    rng = random.Random(106)
    words = ["".join(rng.choices("etaoinshrdlucmfwyp", k=rng.randint(3, 9))) for _ in range(20_000)]
    drawn = rng.choices(words, [1 / rank for rank in range(1, len(words) + 1)], k=500_000)
    for number in range(count):
        starts = [rng.randrange(len(drawn) - 25) for _ in range(rng.randint(2, 8))]
        texts = [" ".join(drawn[start:start + 25]) for start in starts] + [f"needle{number % 1000}x regards"]
        html = HEAD + "".join(map(PARAGRAPH.format, texts)) + "</div></body></html>"
        header = (f"From: sender{number % 200}@far.test\nTo: {USER}\nSubject: {texts[0][:40]}\n"
                  f"Message-ID: <{number}@far.test>\nContent-Type: multipart/alternative; boundary=b\n")
        parts = [f"--b\nContent-Type: text/{kind}; charset=utf-8\nContent-Transfer-Encoding: quoted-printable\n\n"
                 + quopri.encodestring(text.encode()).decode()
                 for kind, text in [("plain", "\n\n".join(texts)), ("html", html)]]
        yield "\n".join([header, *parts, "--b--\n"]).replace("\n", "\r\n").encode()


def connect(address: str) -> imaplib.IMAP4:
    client = imaplib.IMAP4(*mail.split(address), timeout=7200)
    client.login(USER, PASSWORD)
    return client


def fill(address: str, count: int) -> None:
    messages = office_mail(count)
    with connect(address) as client:
        while batch := [message for _, message in zip(range(AT_ONCE), messages, strict=False)]:
            client.send(b"a APPEND INBOX" + b"".join(b" {%d+}\r\n%s" % (len(one), one) for one in batch) + b"\r\n")
            while not (line := client.readline()).startswith(b"a "):
                pass
            if not line.startswith(b"a OK"):
                raise RuntimeError(line)


def search(address: str, word: str, times: int = 1) -> tuple[float, int]:
    """The median time in ms, and the number of results."""
    with connect(address) as client:
        client.select("INBOX")
        seconds = []
        for _ in range(times):
            start = time.monotonic()
            found = client.search(None, "BODY", word)[1][0].split()
            seconds.append(time.monotonic() - start)
    return statistics.median(seconds) * 1000, len(found)


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def quorumail(directory: Path, count: int, launcher: list[str]) -> dict[str, tuple[float, int]]:
    resources, data = {"people.yaml": people(["user0"], password=PASSWORD)}, directory / "data"
    with Dev(directory, resources, data=data, by=launcher) as dev:
        node = dev.node(0)
        fill(node["imap"], count)
        before, indexed = cpu_seconds(node["pid"]), metric(node, "quorumail_search_indexed_messages_total")
        search(node["imap"], "nowhere")
        cpu, total = cpu_seconds(node["pid"]) - before, metric(node, "quorumail_search_indexed_messages_total")
        show("CPU to index a message, µs", cpu / (total - indexed) * 1e6)
        show("index bytes for a message", metric(node, "quorumail_search_index_written_bytes_total") / total)
        figures = {name: search(node["imap"], word, 5) for name, word in SEARCHES.items()}
    with Dev(directory, resources, data=data, by=launcher) as dev:
        return figures | {"a rare word after a restart": search(dev.node(0)["imap"], SEARCHES["a rare word"])}


def dovecot(directory: Path, count: int) -> dict[str, tuple[float, int]]:
    server = Dovecot(directory / "dovecot", ["user0"], PASSWORD, lmtp=True)
    server.config.write_text(
        server.config.read_text() + "mail_plugins = fts fts_xapian\ndefault_vsz_limit = 0\n"
        "plugin {\n fts = xapian\n fts_xapian = partial=3 full=20\n fts_enforced = yes\n}\n")
    address = f"127.0.0.1:{server.imap}"
    with server:
        fill(address, count)
        show("Dovecot: time to index a message, µs", search(address, "nowhere")[0] / count * 1000)
        figures = {name: search(address, word, 5) for name, word in SEARCHES.items()}
    mail.wait_for(lambda: not (server.base / "run" / "master.pid").exists(), what="the end of Dovecot")
    with server:
        return figures | {"a rare word after a restart": search(address, SEARCHES["a rare word"])}


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--messages", type=int, default=100_000)
    options.add_argument("--release", choices=[release.version for release in RELEASES])
    options.add_argument("--alone", action="store_true", help="measure nothing beside it")
    arguments = options.parse_args()
    with tempfile.TemporaryDirectory(prefix="bench-") as directory:
        ours = quorumail(Path(directory) / "ours", arguments.messages, [])
        if arguments.alone:
            theirs = ours
        elif arguments.release:
            print(f"{arguments.release}:")
            launcher = next(one for one in RELEASES if one.version == arguments.release).launcher()
            theirs = quorumail(Path(directory) / "release", arguments.messages, launcher)
        else:
            theirs = dovecot(Path(directory), arguments.messages)
    for name, (time_ms, results) in ours.items():
        show(f"{name}: ms, for {results} results", time_ms)
        if not arguments.alone:
            show(f"  times that of the other, for {theirs[name][1]} results", time_ms / theirs[name][0], 1)


if __name__ == "__main__":
    main()
