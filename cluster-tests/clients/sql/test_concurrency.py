"""Concurrent transactions commit nothing that their isolation level forbids in PostgreSQL.

`schedules.py` generates them, and `lockstep.py` judges them. SEED is the first seed, and SEEDS their number.
"""

import os
from collections import Counter

import pytest

from harness import Dev, before_expiry, postgres, shared, size
from harness.oracle import recorded

from .lockstep import ANOMALY, WAITS, Follower, Leader, committed, statements
from .schedules import RESET, generate, tables, violations
from .test_isolation import LEVELS

# A server that stalls for this long can lose row locks.
LEASE_S = 4
READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE = LEVELS
SCHEMA = tables(
    "parent ON DELETE RESTRICT ON UPDATE CASCADE DEFERRABLE INITIALLY DEFERRED",
    "parent (code) ON DELETE CASCADE ON UPDATE CASCADE",
    "child ON DELETE CASCADE",
)
# Few seeds have these. The transactions a and b commit at the end, in this order.
CASES = {
    "a cascade meets a child beyond the snapshot": (
        REPEATABLE_READ,
        "a SELECT * FROM child",
        "x INSERT INTO child VALUES (3, NULL, 2)",
        "a DELETE FROM parent WHERE id = 2",
    ),
    "a cascade takes the child that it has waited for": (
        READ_COMMITTED,
        "a INSERT INTO child VALUES (3, NULL, 2)",
        "b DELETE FROM parent WHERE id = 2",
    ),
    "a child waits for a cascade of its parent's key": (
        READ_COMMITTED,
        "a UPDATE parent SET code = 4 WHERE id = 1",
        "b INSERT INTO child VALUES (3, NULL, 1)",
    ),
    "a deferred check waits for a locked parent": (
        READ_COMMITTED,
        "b SELECT * FROM parent WHERE id = 2 FOR UPDATE",
        "a INSERT INTO child VALUES (3, 2, NULL)",
    ),
    "a reference to a unique key waits for a locked parent": (
        READ_COMMITTED,
        "a SELECT * FROM parent WHERE id = 2 FOR UPDATE",
        "x INSERT INTO child VALUES (3, NULL, 2)",
    ),
    "RESTRICT precedes a later cascade": (READ_COMMITTED, "a DELETE FROM parent WHERE id = 1"),
}


def leader():
    return Leader(shared(postgres).connection)


def follower():
    return Follower(Dev())


@recorded
def lead(_, schema, level, schedule):
    return [*map(tuple, shared(leader).lead(schema, level, schedule))]


def listing(trace):
    return "\n".join(f"  {session} {sql}  -- {results}" for session, sql, results in trace)


def compare(schema, level, schedule):
    """Returns the verdict and PostgreSQL's trace. It prints both traces if Ebla is at fault."""
    ebla, trace = shared(follower), lead(shared(postgres), schema, level, schedule)

    def attempt(_):
        ebla.reset(schema, level)
        verdict = ebla.follow(trace)
        if verdict != "same":
            ebla.finish("COMMIT")
            assert ebla.observer.execute(violations(schema)).fetchall() == []
        return verdict

    try:
        return before_expiry(attempt, LEASE_S), trace
    except BaseException:
        print(f"{schema};\n{RESET}\nPostgreSQL:\n{listing(trace)}\nEbla, at {level}:\n{listing(ebla.trace)}")
        raise


def compare_case(level, *lines):
    lines = "a BEGIN", "b BEGIN", *lines, "a COMMIT", "b COMMIT"
    return compare(SCHEMA, level, [line.split(" ", 1) for line in lines])


@pytest.mark.parametrize("name", CASES)
def test_a_case_runs_as_in_postgresql(name):
    verdict, _ = compare_case(*CASES[name])
    assert verdict == "same", listing(shared(follower).trace)


def test_a_child_may_reference_a_parent_that_was_locked_and_kept_its_keys():
    changes = "a SELECT * FROM parent WHERE id = 2 FOR UPDATE", "a UPDATE parent SET n = 1 WHERE id = 2"
    verdict, _ = compare_case(REPEATABLE_READ, "b SELECT * FROM child", *changes, "b INSERT INTO child VALUES (3, NULL, 2)")
    assert verdict == "no key has changed"


def test_write_skew_has_no_serial_order_and_aborts():
    reads = "a SELECT * FROM parent", "b SELECT * FROM child"
    verdict, trace = compare_case(SERIALIZABLE, *reads, "a UPDATE child SET n = 1", "b UPDATE parent SET n = 1")
    assert (verdict, *trace[-1][2].values()) == ("aborts more", ANOMALY)


@pytest.mark.timeout(0)  # each step has a deadline
def test_generated_schedules():
    first, count = int(os.environ.get("SEED", "0")), int(os.environ.get("SEEDS", size("9", "450")))
    totals = Counter()
    for seed in range(first, first + count):
        try:
            verdict, trace = compare(*generate(seed))
        except BaseException:
            print(f"Rerun: SEED={seed} SEEDS=1 scripts/clients.sh sql/test_concurrency.py -n0 -k generated")
            raise
        totals[verdict] += 1
        if verdict == "same":
            totals["commits"] += len([*committed(trace)])
            totals[WAITS] += sum(it.has_waited for it in statements(trace))
    print(totals)
    # A server that always aborts or waits must not pass. A short run of other seeds can have too few by chance.
    if count >= 100 or not {"SEED", "SEEDS"} & {*os.environ}:
        assert min(totals["same"], totals["commits"]) >= count * 0.6 and totals[WAITS] >= count / 10, totals
