"""A memory cgroup for the servers of a benchmark. Its limit includes the page cache that they fill. See cgroups(7)."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from mail import wait_for

MOUNT = Path("/sys/fs/cgroup")


@dataclass(frozen=True)
class MemoryLimit:
    # None if there is no limit.
    group: Path | None

    @property
    def launcher(self) -> list[str]:
        """A command that joins the group, and then becomes the command in its arguments."""
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.group / "cgroup.procs")] if self.group else []

    def adopt(self, pids: list[int]) -> None:
        """Moves running processes into the group. The memory that they already have is not counted."""
        for pid in pids if self.group else []:
            with suppress(ProcessLookupError):
                (self.group / "cgroup.procs").write_text(str(pid))


def layout(limit: int) -> tuple[Path, dict[str, int], str]:
    """The parent of the new group, the settings that limit it and keep it from swapping, and the file of its events."""
    if v1 := re.search(r"^\d+:memory:/(.*)$", Path("/proc/self/cgroup").read_text(), re.MULTILINE):
        # Below this process's own group, whose limits therefore still apply.
        return MOUNT / "memory" / v1[1], {"memory.limit_in_bytes": limit, "memory.swappiness": 0}, "memory.oom_control"
    # In v2, only the root may have both processes and children with a memory limit.
    swap = {"memory.swap.max": 0} if len(Path("/proc/swaps").read_text().splitlines()) > 1 else {}
    return MOUNT, {"memory.max": limit} | swap, "memory.events"


def remove(group: Path) -> None:
    # The group is busy until its last process has exited.
    wait_for(lambda: group.rmdir() is None, within=60, what=f"the removal of {group}")


@contextmanager
def memory_limit(mib: int) -> Iterator[MemoryLimit]:
    """Has no group if `mib` is 0, or if none can be created. Fails if the kernel killed a process at the limit."""
    group = None
    try:
        if mib:
            parent, settings, events = layout(mib << 20)
            (new := parent / f"quorumail-bench-{os.getpid()}").mkdir()
            group = new
            for name, value in settings.items():
                # Without O_CREAT, so that a directory that is no cgroup does not pass for one.
                with (group / name).open("r+") as file:
                    file.write(str(value))
    except OSError as error:
        print(f"NO MEMORY LIMIT: failed to create a cgroup ({error})", flush=True)
        if group:
            remove(group)
        group = None
    try:
        yield MemoryLimit(group)
    finally:
        if group:
            kills = re.search(r"^oom_kill ([1-9]\d*)$", (group / events).read_text(), re.MULTILINE)
            remove(group)
            if kills:
                raise RuntimeError(f"the limit of {mib} MiB killed {kills[1]} processes, so the figures are invalid")
