"""Radicale on loopback, as the source of a migration and as a peer in benchmarks."""

import contextlib
import http.client
import socket
import subprocess

import dav
from console import PASSWORD
from dev import ROOT
from mail import split, wait_for
from test_remote import free_port


class PlainClient(dav.Client):
    def connection(self):
        return http.client.HTTPConnection(*split(self.address), timeout=600)


@contextlib.contextmanager
def running(directory, user="master"):
    """Yields a client of `user`, who may read and write everything."""
    tools = subprocess.run([ROOT / "tests" / "python-tools.sh"], check=True, stdout=subprocess.PIPE, text=True)
    address = f"127.0.0.1:{free_port()}"
    directory.mkdir(parents=True)
    (directory / "users").write_text(f"{user}:{PASSWORD}\n")
    (directory / "config").write_text(
        f"[server]\nhosts = {address}\n[rights]\ntype = authenticated\n[logging]\nlevel = error\n"
        f"[auth]\ntype = htpasswd\nhtpasswd_filename = {directory}/users\nhtpasswd_encryption = plain\n"
        f"[storage]\nfilesystem_folder = {directory}/data\n"
    )

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex(split(address)) == 0

    with subprocess.Popen([f"{tools.stdout.strip()}/radicale", "--config", directory / "config"]) as process:
        try:
            wait_for(is_listening, within=60, what="Radicale")
            yield PlainClient(address, user)
        finally:
            process.terminate()
