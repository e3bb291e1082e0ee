"""Debian's rspamd, clamd, spamd and opendkim on loopback, each with a configuration that never calls outside.

    with Rspamd(tmp_path / "rspamd") as rspamd, Clamd(tmp_path / "clamd") as clamd:
        spec = {"filters": {"rspamd": rspamd.spec(), "clamav": clamd.spec()}}

Both spam filters reject or flag GTUBE, and score a message with `points(n)` in its text n points.
"""

import hashlib
import io
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tarfile
import tempfile
import time
import urllib.request
import zipfile
from pathlib import Path
from typing import Self

import mail

HOST = "127.0.0.1"
CREATE_CLASSIFIER = (
    Path(__file__).parents[2] / "operator/control/mail-controller/src/mailcluster/filters/create-classifier.lua"
)
# Assembled at run time, so that no scanner flags this file.
EICAR = rb"*H+H$!ELIF-TSET-SURIVITNA-DRADNATS-RACIE$}7)CC7)^P(45XZP\4[PA@%P!O5X"[::-1]
GTUBE = "XJS*C4JDBQADN1.NSBN3*2IDNEN*" + "-".join(["GTUBE", "STANDARD", "ANTI", "UBE", "TEST", "EMAIL"]) + "*C.34X"
# Harmless bytes that only `Clamd` takes for malware, and its name for them.
VIRUS, VIRUS_NAME = b"harmless bytes that stand for a virus in tests", "Quorumail.Test.Virus"
# Text that makes rspamd answer "soft reject".
SOFT_REJECT = "test-soft-reject"
# The scores that spamd has rules for. rspamd takes any.
SPAMD_POINTS = [3, 6, 7, 11, 12, 16, 20]


def points(score: int) -> str:
    """Text that makes a spam filter give this score."""
    return f"test-score-{score}-points"


def zipped(content: bytes, name: str = "invoice.txt") -> bytes:
    """A zip archive with one compressed file."""
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w", zipfile.ZIP_DEFLATED) as writer:
        writer.writestr(name, content + b"\n" * 200)
    return archive.getvalue()


class Daemon:
    """A filter process. `stop()` and `start()` keep its `address`."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory, self.log = directory, directory / "log"
        self.reserved: list[socket.socket] = []
        self.port = self.reserve_port()
        self.address = f"{HOST}:{self.port}"
        self.command: list[str | Path] = []
        self.process: subprocess.Popen | None = None

    def reserve_port(self) -> int:
        """A port that stays bound, without listening, so that no other test gets it while the filter is down."""
        holder = socket.socket()
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind((HOST, 0))
        self.reserved.append(holder)
        return holder.getsockname()[1]

    def write(self, name: str, text: str) -> Path:
        path = self.directory / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        return path

    def spec(self, **more: object) -> dict:
        """Its entry in `spec.filters`."""
        return {"address": self.address, **more}

    def ask(self, request: bytes) -> bytes:
        with socket.create_connection((HOST, self.port), timeout=30) as connection:
            connection.sendall(request)
            return connection.recv(4096)

    def answers(self) -> bool:
        socket.create_connection((HOST, self.port), timeout=5).close()
        return True

    def start(self) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log, start_new_session=True)
        try:
            mail.wait_for(lambda: self.process.poll() is not None or self.answers(), within=90, what="a ready filter")
            assert self.process.poll() is None, f"{self.command[0]} exited:\n{self.log.read_text()[-3000:]}"
        except AssertionError:
            self.stop()
            raise

    def stop(self) -> None:
        """Kills the process and its workers."""
        if self.process and self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait(30)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        for holder in self.reserved:
            holder.close()


class Rspamd(Daemon):
    """A normal worker at `address`, a controller at `controller` that needs `PASSWORD`, and a milter at `milter`."""

    PASSWORD = "controller-password"
    RULES = """
    rspamd_config:register_symbol({name = 'TEST_SCORE', score = 1.0, callback = function(task)
      local text = tostring(task:get_content())
      if text:find('SOFT_REJECT', 1, true) then task:set_pre_result('soft reject', 'Try again later', 'test') end
      local score = text:match('test%-score%-(%d+)%-points')
      if score then return true, tonumber(score) end
    end})
    rspamd_config:register_symbol({name = 'TEST_ENVELOPE', score = 0.0, callback = function(task)
      local recipients = {}
      for _, one in ipairs(task:get_recipients('smtp') or {}) do table.insert(recipients, one.addr) end
      require('rspamd_logger').errx(task, 'envelope id=%s ip=%s helo=%s from=%s to=%s user=%s;',
        task:get_queue_id(), tostring(task:get_from_ip()), task:get_helo(),
        ((task:get_from('smtp') or {})[1] or {}).addr, table.concat(recipients, ','), task:get_user())
    end})
    """.replace("SOFT_REJECT", SOFT_REJECT)

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.controller, self.milter = (f"{HOST}:{self.reserve_port()}" for _ in range(2))
        # No rule asks DNS, but rspamd wants a name server.
        resolver = socket.socket(type=socket.SOCK_DGRAM)
        resolver.bind((HOST, 0))
        self.reserved.append(resolver)
        # The whole list of top-level domains takes 20 seconds to compile.
        suffixes = self.write("suffixes", "org\nexample\n")
        (directory / "languages").mkdir(exist_ok=True)
        config = self.write("rspamd.conf", f"""
            options {{
              pidfile = "{directory}/pid"; tempdir = "{directory}"; hs_cache_dir = "{directory}";
              url_tld = "{suffixes}"; disable_hyperscan = true; disable_monitoring = true; filters = "";
              dns {{ nameserver = ["{HOST}:{resolver.getsockname()[1]}"]; timeout = 0.1s; retransmits = 1; }}
            }}
            lang_detection {{ languages = "{directory}/languages"; }}
            logging {{ type = "console"; level = "warning"; }}
            lua = "{self.write("rules.lua", self.RULES)}";
            actions {{ reject = 15; add_header = 6; greylist = 4; }}
            classifier "bayes" {{
              tokenizer {{ name = "osb"; }}
              cache {{ path = "{directory}/learned.sqlite"; }}
              backend = "sqlite3"; min_tokens = 3; min_learns = 1000;
              statfile {{ symbol = "BAYES_HAM"; path = "{directory}/ham.sqlite"; spam = false; }}
              statfile {{ symbol = "BAYES_SPAM"; path = "{directory}/spam.sqlite"; spam = true; }}
            }}
            worker "normal" {{ bind_socket = "{self.address}"; count = 1; }}
            worker "controller" {{
              bind_socket = "{self.controller}"; count = 1; static_dir = "{directory}/languages";
              password = "{self.PASSWORD}"; enable_password = "{self.PASSWORD}";
            }}
            worker "rspamd_proxy" {{
              bind_socket = "{self.milter}"; count = 1; milter = yes;
              upstream "local" {{ default = yes; self_scan = yes; }}
            }}
        """)
        places = [f"--var={name}={directory}" for name in ("DBDIR", "RUNDIR", "LOGDIR", "CONFDIR", "LOCAL_CONFDIR")]
        self.command = ["rspamd", "--no-fork", "--insecure", "--config", config, *places]
        subprocess.run(["rspamadm", *places, "lua", "--batch", "--script", CREATE_CLASSIFIER], check=True,
                       stdin=subprocess.DEVNULL, capture_output=True)

    def answers(self) -> bool:
        return b"200" in self.ask(b"GET /ping HTTP/1.0\r\n\r\n") and self.learned() is not None

    def learned(self) -> dict[str, int]:
        """How many messages it has learned as `spam` and as `ham`."""
        request = urllib.request.Request(f"http://{self.controller}/stat", headers={"Password": self.PASSWORD})
        with urllib.request.urlopen(request, timeout=30) as response:
            files = json.load(response)["statfiles"]
        return {file["symbol"].removeprefix("BAYES_").lower(): file["revision"] for file in files}

    def envelopes(self) -> list[dict[str, str]]:
        """The id, ip, helo, from, to and user of each message that it scanned."""
        lines = re.findall(r"envelope (id=.*);", self.log.read_text(errors="replace"))
        return [dict(item.split("=", 1) for item in line.split()) for line in lines]

    def learning_spec(self, secret: str = "rspamd", **more: object) -> tuple[dict, dict]:
        """Its entry in `spec.filters` with training enabled, and the Secret that this refers to."""
        spec = self.spec(controllerAddress=self.controller, passwordSecretRef={"name": secret}, **more)
        return spec, {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": secret},
                      "stringData": {"password": self.PASSWORD}}


class Clamd(Daemon):
    """Knows `VIRUS` anywhere in a file, and `EICAR` as a whole file, as the official signatures do."""

    def __init__(self, directory: Path, max_stream: str = "30M", knows_eicar: bool = True) -> None:
        super().__init__(directory)
        self.write("database/test.ndb", f"{VIRUS_NAME}:0:*:{VIRUS.hex()}\n")
        if knows_eicar:
            self.write("database/test.hdb", f"{hashlib.md5(EICAR).hexdigest()}:{len(EICAR)}:Eicar-Test-Signature\n")
        config = self.write("clamd.conf", f"""Foreground yes
            TCPAddr {HOST}
            TCPSocket {self.port}
            DatabaseDirectory {directory}/database
            TemporaryDirectory {directory}
            StreamMaxLength {max_stream}
            AlertExceedsMax yes
        """.replace("    ", ""))
        self.command = ["/usr/sbin/clamd", "--config-file", config]

    def add_daily_database(self, age_days: int) -> None:
        """Writes an unsigned daily database, whose date VERSION reports. Takes effect at the next start."""
        built = int(time.time()) - age_days * 86400
        head = f"ClamAV-VDB:{time.strftime('%d %b %Y %H-%M +0000', time.gmtime(built))}:1:1:1:X:X:test:{built}"
        signature = f"Quorumail.Test.Daily:0:*:{b'other harmless bytes'.hex()}\n".encode()
        index = f"{head}\ndaily.ndb:{len(signature)}:{hashlib.sha256(signature).hexdigest()}\n".encode()
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w", format=tarfile.USTAR_FORMAT) as writer:
            for name, content in [("COPYING", b"test\n"), ("daily.info", index), ("daily.ndb", signature)]:
                entry = tarfile.TarInfo(name)
                entry.size = len(content)
                writer.addfile(entry, io.BytesIO(content))
        (self.directory / "database" / "daily.cud").write_bytes(head.encode().ljust(512) + archive.getvalue())

    def answers(self) -> bool:
        return self.ask(b"zPING\0").startswith(b"PONG")


class Spamd(Daemon):
    """SpamAssassin without network tests, with rules for GTUBE and `SPAMD_POINTS` only. It accepts TELL."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        # Started by root, it works as nobody, who cannot enter pytest's directories.
        self.home = tempfile.TemporaryDirectory(prefix="spamd-")
        self.directory = directory = Path(self.home.name)
        if os.geteuid() == 0:
            shutil.chown(directory, "nobody")
        plugins = "".join(f"loadplugin Mail::SpamAssassin::Plugin::{name}\n" for name in ("Check", "Bayes"))
        self.write("site/init.pre", plugins)
        rules = [f"body GTUBE /{re.escape(GTUBE)}/", "score GTUBE 1000", "required_score 5", "dns_available no"]
        rules += [f"bayes_path {directory}/bayes", "bayes_auto_learn 0"]
        for score in SPAMD_POINTS:
            rules += [f"body TEST_{score} /{points(score)}/", f"score TEST_{score} {score}"]
        self.write("rules/10_test.cf", "\n".join(rules) + "\n")
        self.command = ["/usr/sbin/spamd", "--local", "--nouser-config", "--allow-tell", "--syslog=stderr",
                        f"--listen={self.address}", "--max-children=2", f"--helper-home-dir={directory}",
                        f"--configpath={directory}/rules", f"--siteconfigpath={directory}/site"]

    def answers(self) -> bool:
        return b"PONG" in self.ask(b"PING SPAMC/1.5\r\n\r\n")

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        self.home.cleanup()


class Opendkim(Daemon):
    """Signs the mail of users who logged in, for `domain` with the selector `milter`, and verifies other mail.

    `record` is the public key's TXT record. It looks keys up in a file, not in DNS, and discards mail whose signature
    is wrong.
    """

    def __init__(self, directory: Path, domain: str = "example.org") -> None:
        super().__init__(directory)
        subprocess.run(["opendkim-genkey", "-D", directory, "-d", domain, "-s", "milter"], check=True)
        self.record = "".join(re.findall(r'"([^"]*)"', (directory / "milter.txt").read_text()))
        # Loopback clients would count as internal, and all their mail would be signed.
        config = self.write("opendkim.conf", f"""Socket inet:{self.port}@{HOST}
            Mode sv
            Domain {domain}
            Selector milter
            KeyFile {directory}/milter.private
            RequireSafeKeys no
            Canonicalization simple/simple
            InternalHosts {self.write("internal", "192.0.2.1")}
            TestPublicKeys {self.write("keys", f"milter._domainkey.{domain} {self.record}{os.linesep}")}
            AlwaysAddARHeader yes
            On-BadSignature discard
            TemporaryDirectory {directory}
        """.replace("    ", ""))
        self.command = ["/usr/sbin/opendkim", "-f", "-x", config]
