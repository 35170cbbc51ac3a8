"""Every listed function and operator gives PostgreSQL's outcome on edge values, however a value is written.

STATEMENTS=1000000 makes a long run, and SEED another one.
"""

import os
import random
import re
from collections import Counter

import pytest

from harness import ROOT, postgres, size
from harness.oracle import live

from .edges import ZONES
from .generator import ROWS, Generator, templates, type_names
from .oracle import Answer, allowed_difference, is_refusal, outcome

CALLS_PER_TABLE = size(60, 200)


class Comparison:
    def __init__(self, ours, theirs):
        self.ours, self.theirs, self.types = ours, theirs, type_names(theirs)
        self.counts, self.faults = Counter(), []

    def compare(self, sql, values=()):
        got = outcome(self.ours, sql, values)
        if " WHERE id = " in sql and (planned := outcome(self.ours, f"SET LOCAL ebla.fast_path = off; {sql}")) != got:
            self.faults.append(f"{sql}\n  fast path {got}\n  planner {planned}")
        # What is too large for Ebla would keep PostgreSQL busy.
        expected = None if is_refusal(got) and got.state != "0A000" else outcome(self.theirs, sql, values)
        if got == expected:
            verdict = "same"
        else:
            verdict = "refused" if is_refusal(got) else allowed_difference(sql, got, expected) or "wrong"
        self.counts[verdict] += 1
        if verdict == "wrong":
            self.faults.append(f"{sql} {values or ''}\n  got {got}\n  expected {expected}")
        return got

    def call(self, generator, template):
        first, *_ = [self.compare(*statement) for statement in generator.statements(template)]
        if not isinstance(first, Answer) or not first.rows or template.is_aggregate:
            return
        kind = self.types[first.columns[0][1]]
        generator.keep(kind, first.rows[0][0])
        if kind == "bool":
            queries = generator.partition(template)
            parts = [*map(self.compare, queries)]
            if all(isinstance(part, Answer) for part in parts):
                ids = sorted(int(id) for part in parts for (id,) in part.rows)
                assert ids == [*range(ROWS)], queries

    def run(self, names, seed, statements):
        rng, listed, pending = random.Random(seed), [*templates(self.theirs, names)], []
        while self.counts.total() < statements:
            generator = Generator(rng, f"edges_{self.counts.total()}")
            for sql in [f"SET TIME ZONE '{rng.choice(['UTC', *ZONES.split('|')])}'", *generator.setup()]:
                assert isinstance(got := self.compare(sql), Answer), got
            for _ in range(CALLS_PER_TABLE):
                pending = pending or rng.sample(listed, len(listed))
                self.call(generator, pending.pop())
            self.compare(f"DROP TABLE {generator.table}")


def test_generated_calls(dev):
    comparison = Comparison(dev.connect(), postgres())
    # Lower OIDs belong to input and output functions, which cannot be called.
    listed = "SELECT proname FROM pg_proc WHERE oid >= 10000 UNION SELECT oprname FROM pg_operator"
    names = comparison.ours.execute(listed).fetchall()
    assert len(names) > 250
    seed, statements = int(os.environ.get("SEED", "1")), int(os.environ.get("STATEMENTS", size("250", "2000")))
    try:
        comparison.run([name for (name,) in names], seed, statements)
    finally:
        # A wrong result can become an argument, for which no answer is recorded.
        print(dict(comparison.counts))
        if comparison.faults:
            pytest.fail("\n".join(comparison.faults[:50]), pytrace=False)
    assert comparison.counts["refused"] < 0.02 * comparison.counts.total()


def test_the_examples_of_allowed_differences_differ(dev):
    ours, theirs = dev.connect(), postgres()
    listed = (ROOT / "docs/reference/postgres.md").read_text().partition("## Allowed differences")[2]
    examples = re.findall(r"\| `(SELECT .*)` \|", listed)
    assert examples
    for sql in examples:
        values = ["1"] * sql.count("$")
        assert isinstance(got := outcome(ours, sql, values), Answer), sql
        # Each build of PostgreSQL has another version, so that is not recorded.
        for db in live([theirs]) if "version()" in sql else [theirs]:
            assert got != outcome(db, sql, values), sql
