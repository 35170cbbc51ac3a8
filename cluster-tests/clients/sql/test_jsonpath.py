"""Generated paths give PostgreSQL's items and errors. STATEMENTS=100000 makes a long run, and SEED another one."""

import os
import random
import re

from harness import size

from .oracle import Failure, outcome

# Each name in capitals is a rule. Its first alternative does not recurse.
GRAMMAR = {
    "PATH": "VALUE;$STEP;strict $STEPSTEP;$STEPSTEP;lax TEST;Strict VALUE;strict TEST",
    "VALUE": "$STEP;$STEP;$.aSTEPSTEP;ATOM;ATOM;-VALUE;+ATOM;VALUE MATH VALUE;(VALUE)STEP;(TEST)STEP",
    "ATOM": r'1;0;2.50;-1.5;.5;1.;1e1;"ab";"A\u0062";"\d";true;null;$x;$"y";$z;$',
    "MATH": "+;-;*;/;%",
    "STEP": '.a;.b;."c d";.type;.*;[*];[*];[INDEX];[INDEX, INDEX];[INDEX to INDEX];.**;.**{1};.**{2 to last};.**{last}'
    + ";.type();.size();.double();.abs();.floor();.ceiling(); ? (@ ORDER ATOM); ? (@STEP ORDER VALUE); ? (TEST); ? (@ TEXT)",
    "INDEX": "0;1;last;last - 1;1.9;1e10;VALUE",
    "ORDER": "==;!=;<>;<;<=;>;>=",
    "TEXT": 'starts with "a";starts with $y;like_regex "^b$" flag "FLAGFLAG";like_regex "a.b" flag "FLAG"',
    "FLAG": ";i;s;m;q",
    "TEST": "VALUE ORDER ATOM;VALUE ORDER VALUE;VALUE TEXT;TEST && TEST;TEST || TEST;!(TEST);(TEST) is unknown;exists(VALUE)",
}
DOCUMENTS = [
    '{"a": [1, 2.50, -3.7], "b": {"a": "ab", "b": null}, "c d": true, "type": "1e2"}',
    r'[{"a": 1}, {"a": [0, "a\nb", [2]], "b": false}, [{"a": 3}], "ab", "B", null]',
    '{"a": {"a": 2, "b": []}, "b": 1}',
    '[1, "2", 0]',
    "-0.5",
]
VARIABLES = """'{"x": 2, "y": ["a"]}'"""
CALLS = ["$1::jsonb @? $2", "$1::jsonb @@ $2"] + [
    f"jsonb_path_{name}($1, $2, {VARIABLES}, {silent})"
    for name in ("exists", "match", "query", "query_array", "query_first")
    for silent in ("true", "false")
]


def expand(rng, text, depth=5):
    def choose(rule):
        forms = GRAMMAR[rule[0]].split(";")
        return expand(rng, rng.choice(forms) if depth > 0 else forms[0], depth - 1)

    return re.sub("|".join(GRAMMAR), choose, text)


def test_generated_paths(both):
    rng, faults, refusals = random.Random(os.environ.get("SEED", "1")), [], 0
    statements = int(os.environ.get("STATEMENTS", size("210", "1000")))
    for number in range(statements):
        path = expand(rng, "PATH")
        if number % 8 == 0:
            lost = rng.randrange(len(path))
            path = path[:lost] + path[lost + 1 :]
        # Minor releases of PostgreSQL 15 differ in an operator's variables.
        calls = CALLS[2:] if re.search(r'\$[\w"]', path) else CALLS
        sql, values = f"SELECT {rng.choice(calls)}", [rng.choice(DOCUMENTS), path]
        ours, theirs = (outcome(db, sql, values, ordered=True) for db in both)
        refusals += ours == Failure("0A000")
        if ours not in (theirs, Failure("0A000")):
            faults.append(f"{sql} {values}\n  got {ours}\n  expected {theirs}")
    assert not faults, "\n".join(faults[:20])
    assert refusals < statements / 100


def test_an_operator_has_no_variables(both):
    assert outcome(both[0], "SELECT '1'::jsonb @? '$x'") == Failure("42704")
