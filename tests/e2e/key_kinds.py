"""Which kinds of keys a small data directory holds, read from the write-ahead journal of its fjall index."""

import re
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

from dev import ROOT

# Lengths of the entries that start and end a batch, by their first byte.
MARKERS = {1: 13, 3: 13}
# The entry's first byte, whether it is a removal, compression, keyspace, and the lengths of its key and stored value.
ITEM = struct.Struct("<x?x8xH4xI")


def writes(index: Path) -> Iterator[tuple[bytes, bool]]:
    """Each key that was written, in order, and whether it was removed."""
    [journal] = index.rglob("*.jnl")
    data, offset = journal.read_bytes(), 0
    while offset < len(data) and data[offset]:
        if data[offset] in MARKERS:
            offset += MARKERS[data[offset]]
            continue
        is_removal, key_length, value_length = ITEM.unpack_from(data, offset)
        offset += ITEM.size
        yield data[offset:offset + key_length], is_removal
        offset += key_length + value_length


def tags(commit: str) -> dict[str, int]:
    """The constants of the store's keys.rs in a commit."""
    command = ["git", "grep", "-h", "const ", commit, "--", "*/store/src/keys.rs"]
    source = subprocess.check_output(command, cwd=ROOT, text=True)
    return {name: int(tag) for name, tag in re.findall(r"const (\w+): u8 = (\d+);", source)}


def coverage(commit: str, indexes: list[Path]) -> dict[str, list[str]]:
    """A commit's kinds of keys, by whether they are `present` in some index, were all `removed`, or are `absent`."""
    known, histories = tags(commit), [list(writes(index)) for index in indexes]

    def has(name: str, keys: list[tuple[bytes, bool]]) -> bool:
        # A key starts with the number of its space, which is 0 for the root.
        prefixes = (bytes([known[name]]), bytes([known["TAGGED"], known[name]]))
        return any(key[4:].startswith(prefixes) and any(key[:4]) != name.startswith("ROOT_")
                   for key, is_removal in keys if not is_removal)

    written = [write for history in histories for write in history]
    final = [write for history in histories for write in dict(history).items()]
    found: dict[str, list[str]] = {"present": [], "removed": [], "absent": []}
    for name in known:
        found["present" if has(name, final) else "removed" if has(name, written) else "absent"].append(name)
    return found
