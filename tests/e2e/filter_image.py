"""A container image with Debian's rspamd and ClamAV, built from this machine's files without a registry."""

import hashlib
import io
import json
import re
import subprocess
import tarfile
from pathlib import Path

import filters

NAME = "quorumail.test/filters:1"
PROGRAMS = ["/usr/bin/rspamd", "/usr/bin/rspamadm", "/usr/sbin/clamd", "/usr/bin/freshclam",
            "/bin/sh", "/bin/cp", "/bin/sleep"]
DIRECTORIES = ["/etc/rspamd", "/usr/share/rspamd/lualib", "/usr/share/rspamd/plugins", "/usr/share/rspamd/rules",
               "/usr/share/rspamd/languages"]
FILES = {
    "var/lib/clamav/test.ndb": f"{filters.VIRUS_NAME}:0:*:{filters.VIRUS.hex()}\n",
    # The whole list of top-level domains takes 20 seconds to compile.
    "usr/share/rspamd/effective_tld_names.dat": "org\nexample\n",
    "usr/share/rspamd/www/index.html": "",
    "etc/ssl/certs/ca-certificates.crt": Path("/etc/ssl/certs/ca-certificates.crt").read_text(),
}


def add(archive: tarfile.TarFile, name: str, content: bytes) -> None:
    entry = tarfile.TarInfo(name)
    entry.size = len(content)
    archive.addfile(entry, io.BytesIO(content))


def layer() -> bytes:
    linked = subprocess.run(["ldd", *PROGRAMS], check=True, capture_output=True, text=True).stdout
    libraries = sorted(set(re.findall(r"(/\S+) \(0x", linked)))
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", dereference=True) as archive:
        # Without the cache, the linker misses the libraries of a compiler that is installed beside the system's.
        for path in [*PROGRAMS, *libraries, "/etc/ld.so.cache", *DIRECTORIES]:
            archive.add(path)
        # As in ClamAV's image for Debian 13.
        signatures = tarfile.TarInfo("var/lib/clamav")
        signatures.type, signatures.mode, signatures.uid, signatures.gid = tarfile.DIRTYPE, 0o700, 1000, 1000
        archive.addfile(signatures)
        for name, text in FILES.items():
            add(archive, name, text.encode())
    return buffer.getvalue()


def write(path: Path) -> Path:
    """Saves the image as a docker archive."""
    root = layer()
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    config = {"architecture": architecture, "os": "linux", "config": {"Env": ["PATH=/usr/sbin:/usr/bin:/bin"]},
              "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(root).hexdigest()}"]}}
    manifest = [{"Config": "config.json", "RepoTags": [NAME], "Layers": ["layer.tar"]}]
    with tarfile.open(path, "w") as archive:
        add(archive, "layer.tar", root)
        add(archive, "config.json", json.dumps(config).encode())
        add(archive, "manifest.json", json.dumps(manifest).encode())
    return path
