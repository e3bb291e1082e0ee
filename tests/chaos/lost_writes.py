"""Takes synced data away from the disk of a node that is down."""

import os
import shutil
import subprocess

from sandbox import Disk

# Seconds within which the peers remember what a node has written.
MEMORY_DELAY = 5


def shorten_log(disk: Disk, share: float) -> None:
    """Keeps this share of the bytes that the newest segment has been written with."""
    segment = max((disk.path / "data" / "journal").glob("*.seg"))
    os.truncate(segment, int(len(segment.read_bytes().rstrip(b"\0")) * share))


class Snapshot:
    def __init__(self, disk: Disk) -> None:
        self.directory = disk.path / "data"
        self.copy = disk.path.with_name(f"{disk.path.name}-snapshot")
        subprocess.run(["cp", "-a", self.directory, self.copy], check=True)

    def restore(self) -> None:
        shutil.rmtree(self.directory)
        subprocess.run(["cp", "-a", "--sparse=never", self.copy, self.directory], check=True)
        subprocess.run(["sync", "--file-system", self.directory], check=True)
        shutil.rmtree(self.copy)
