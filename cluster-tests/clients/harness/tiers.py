"""What differs between `make test`, `make chaos` and `make latency`. The crate cluster-tests/tiers has the rules."""

import os
from typing import TypeVar

from .waiting import TIMEOUT_S

T = TypeVar("T")

TIER = os.environ.get("EBLA_TIER", "")
assert TIER in ("", "chaos", "latency"), f"EBLA_TIER is {TIER!r}: set it to chaos or latency, or unset it"


def size(small: T, full: T) -> T:
    """Chooses a number of rows, rounds or seeds. `small` is the least that shows the behaviour."""
    return full if TIER else small


def slow(test: T) -> T:
    """Marks a test that takes seconds, so that only the full tiers collect it."""
    vars(test)["__test__"] = size(False, True)
    return test


def measures_speed() -> bool:
    """Whether the test has the machine to itself, and may assert a speed."""
    test = os.environ["PYTEST_CURRENT_TEST"]
    assert "_in_time" in test, f"{test} asserts a speed: end its name with _in_time"
    return TIER == "latency"


def limit(seconds: float) -> float:
    """An upper limit on a latency: `seconds` in `make latency`, or else the deadline of all waits."""
    return seconds if measures_speed() else TIMEOUT_S
