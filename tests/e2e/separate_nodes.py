"""A cluster of `quorumail dev` whose mailnodes a test starts, kills and gives other volumes one by one."""

import os
import shutil
import signal
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import mail
from dev import BIN, Dev


class SeparateNodes:
    def __init__(self, directory: Path, resources: dict[str, str], nodes: int) -> None:
        """`quorumail dev` founds the cluster and ends. All nodes are then started again."""
        with Dev(directory, resources, nodes=nodes) as dev:
            mail.wait_for(lambda: dev.status()["formatLevel"] >= 5, what="the format level")
            self.facts = dict(dev.nodes)
        self.directory = directory
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> SeparateNodes:
        self.start(*self.facts)
        return self

    def __exit__(self, *_: object) -> None:
        self.kill(*self.processes)

    def start(self, *nodes: int) -> None:
        for node in nodes:
            command = [BIN / "mailnode", "--config", self.log(node).with_name("mailnode.yaml")]
            with open(self.log(node), "ab") as log:
                self.processes[node] = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self, *nodes: int) -> None:
        """kill -9 of all at once."""
        processes = [self.processes.pop(node) for node in nodes]
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for process in processes:
                process.send_signal(number)
        for process in processes:
            process.wait()

    def stop(self, node: int) -> None:
        """A clean stop, which syncs the index."""
        process = self.processes.pop(node)
        process.terminate()
        process.wait()

    def log(self, node: int) -> Path:
        return self.directory / "data" / f"node-{node}" / "mailnode.log"

    def volume(self, node: int) -> Path:
        return self.log(node).parent / "data"

    def snapshot(self, node: int) -> Path:
        """Copies the volume of a running node at one instant."""
        copy, process = self.directory / f"snapshot-{node}", self.processes[node]
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)
        subprocess.run(["cp", "-a", self.volume(node), copy], check=True)
        process.send_signal(signal.SIGCONT)
        return copy

    def restore(self, node: int, snapshot: Path, part: str = "") -> None:
        shutil.rmtree(self.volume(node) / part)
        (snapshot / part).rename(self.volume(node) / part)

    def newest_segment(self, node: int) -> Path:
        return max((self.volume(node) / "journal").glob("*.seg"))

    def why_not_ready(self, node: int) -> str:
        """Empty if the node is ready."""
        try:
            urllib.request.urlopen(f"http://{self.facts[node]['http']}/readyz", timeout=5).close()
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except OSError as error:
            return str(error)
        return ""

    def wait_ready(self, *nodes: int) -> None:
        mail.wait_for(lambda: not any(map(self.why_not_ready, nodes)), within=90, what=f"readiness of {nodes}")

    def quorumail(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = [str(BIN / "quorumail"), "--dev", str(self.directory / "data"), *words]
        return subprocess.run(command, capture_output=True, text=True, input="", timeout=180, check=False)
