"""Takes the way forward that a refusal names."""

import re
from collections.abc import Callable, Mapping

from checks import Violation

# By a pattern of the advice, in order of preference: what follows it, given the pattern's groups. None: it is not open
# now, like a backup of a cluster that is lost.
Ways = Mapping[str, Callable[..., object] | None]
# Refusals of one request after which their advice counts as useless.
MAX_REFUSALS = 8


def take_way(subject: str, refusal: str, ways: Ways) -> None:
    for pattern, follow in ways.items():
        if follow and (advice := re.search(pattern, refusal, re.IGNORECASE)):
            follow(*advice.groups())
            return
    raise Violation(f"{subject} was refused with no way forward: {refusal}")


def exhausted(subject: str, refusal: str) -> Violation:
    return Violation(f"{subject} is still refused after its advice was followed {MAX_REFUSALS} times: {refusal}")
