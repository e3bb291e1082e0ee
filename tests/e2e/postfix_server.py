"""Debian's Postfix, with its own directories and port."""

import pwd
import shutil
import socket
import subprocess
from collections import deque
from pathlib import Path

import mail

# A port stays free until its server starts, so the kernel may offer it again to the next caller.
RECENT_PORTS = deque(maxlen=256)


def free_port():
    for _ in range(100):
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            port = probe.getsockname()[1]
        if port not in RECENT_PORTS:
            RECENT_PORTS.append(port)
            return port
    raise RuntimeError("every free port was given to another server of this test run")


class Postfix:
    """A Postfix of the test's own: own folders and port; sends example.org to our MX and keeps remote.example."""

    def __init__(self, directory, port, our_mx):
        self.base = Path(directory)
        self.etc, self.spool, self.data = self.base / "etc", self.base / "spool", self.base / "data"
        for folder in [self.etc, self.spool, self.data, self.base / "mail"]:
            folder.mkdir(parents=True)
        shutil.chown(self.data, "postfix", "postfix")
        shutil.chown(self.base / "mail", "postfix", "postfix")
        for folder in [self.base, *self.base.parents]:
            if folder != Path("/"):
                folder.chmod(folder.stat().st_mode | 0o011)
        self.port = port
        self.log = self.base / "log"
        uid = pwd.getpwnam("postfix").pw_uid
        (self.etc / "main.cf").write_text(
            "compatibility_level = 3.6\n"
            f"queue_directory = {self.spool}\ndata_directory = {self.data}\nmaillog_file = {self.log}\n"
            f"maillog_file_prefixes = {self.base}\ninet_interfaces = 127.0.0.1\ninet_protocols = ipv4\n"
            "myhostname = postfix.remote.example\nmydestination =\nmynetworks = 127.0.0.0/8\n"
            f"virtual_mailbox_domains = remote.example\nvirtual_mailbox_base = {self.base}/mail\n"
            f"virtual_mailbox_maps = inline:{{{{friend@remote.example = friend/}}}}\n"
            f"virtual_minimum_uid = 1\nvirtual_uid_maps = static:{uid}\nvirtual_gid_maps = static:{uid}\n"
            f"transport_maps = inline:{{{{example.org = smtp:[{our_mx[0]}]:{our_mx[1]}}}}}\n"
            "smtp_tls_security_level = may\n"
            "minimal_backoff_time = 2s\nmaximal_backoff_time = 4s\nqueue_run_delay = 2s\n"
        )
        master = Path("/etc/postfix/master.cf")
        lines = (master if master.exists() else Path("/usr/share/postfix/master.cf.dist")).read_text().splitlines()
        listener = f"127.0.0.1:{self.port} inet"
        lines = [line.replace("smtp      inet", listener, 1) if line.startswith("smtp      inet") else line
                 for line in lines]
        lines = [" ".join(f if i != 4 else "n" for i, f in enumerate(line.split()))
                 if line and line[0] not in "# \t" else line for line in lines]
        (self.etc / "master.cf").write_text("\n".join(lines) + "\n")

    def __enter__(self):
        subprocess.run(["postfix", "-c", str(self.etc), "start"], check=True, capture_output=True, timeout=60)
        mail.wait_for(lambda: mail.smtplib.SMTP("127.0.0.1", self.port, timeout=5).quit(), within=30, what="Postfix")
        return self

    def __exit__(self, *_):
        subprocess.run(["postfix", "-c", str(self.etc), "stop"], check=True, capture_output=True, timeout=60)

    def received(self):
        folder = self.base / "mail" / "friend" / "new"
        return [f.read_bytes() for f in folder.iterdir()] if folder.exists() else []
