"""Generates tables with keys, and interleaved transactions on a few of their rows.

A schedule is a list of sessions and their statements. The sessions a, b and c run one transaction each, and x is in
autocommit. A statement deletes or rekeys at most one parent, so that no outcome depends on the order of rows.
"""

import random
import re

from .test_isolation import LEVELS

SEEDS_PER_SCHEMA = 9
ACTIONS = "CASCADE", "CASCADE", "CASCADE", "SET NULL", "SET DEFAULT", "RESTRICT", "NO ACTION"
DEFERRALS = "", "", "DEFERRABLE", "DEFERRABLE INITIALLY DEFERRED", "DEFERRABLE INITIALLY DEFERRED"

RESET = """DELETE FROM toy; DELETE FROM child; DELETE FROM parent;
INSERT INTO parent VALUES (1, 1, 0), (2, 2, 0), (3, 3, 0);
INSERT INTO child VALUES (1, 1, 1, 0), (2, 3, 1, 0); INSERT INTO toy VALUES (1, 2)"""
CONTENTS = "SELECT * FROM parent; SELECT * FROM child; SELECT * FROM toy"

# A word in braces is replaced by one of its choices. {p} is a parent, and {n} differs in each statement.
CHOICES = {
    "statement": ["{read}", "{lock}", "{lock}", "{advisory}", *["{parent}", "{removal}", "{child}", "{birth}"] * 2],
    "write": ["{parent}", "{removal}", "{child}", "{birth}"],
    "read": [
        "SELECT * FROM parent WHERE {key} = {p}",
        "SELECT * FROM child WHERE {link} = {p}",
        "SELECT sum(n) FROM {table}",
        "SELECT child.id, parent.n FROM child JOIN parent ON parent.id = one",
    ],
    "lock": [
        "SELECT * FROM parent WHERE {key} = {p} FOR UPDATE",
        "SELECT * FROM parent WHERE {key} = {p} FOR {strength}",
        "SELECT * FROM parent WHERE id = {p} FOR {strength} NOWAIT",
        "SELECT * FROM child WHERE {link} = {p} FOR {strength}",
        "SELECT * FROM {table} WHERE n = 0 ORDER BY id LIMIT 2 FOR {strength} SKIP LOCKED",
    ],
    "advisory": ["SELECT pg_advisory_xact_lock{shared}(1)", "SELECT pg_try_advisory_xact_lock(1)"],
    "parent": [
        "UPDATE parent SET n = n + {n} WHERE {key} = {p} RETURNING *",
        "UPDATE parent SET n = {n} + (SELECT count(*) FROM child) WHERE id = {p} AND n = 0",
        "INSERT INTO parent VALUES ({new}, {new}, {n})",
        "INSERT INTO parent VALUES ({p}, {p}, {n}) ON CONFLICT DO NOTHING",
        "INSERT INTO parent VALUES ({p}, {p}, {n}) ON CONFLICT ({key}) DO UPDATE SET n = parent.n + {n} RETURNING *",
    ],
    "removal": ["DELETE FROM parent WHERE {key} = {p}", "UPDATE parent SET {key} = {new} WHERE id = {p}"],
    "child": [
        "UPDATE child SET n = n + {n} WHERE {link} = {p}",
        "UPDATE child SET {link} = {p} WHERE id = {c}",
        "DELETE FROM child WHERE id = {c} RETURNING *",
        "INSERT INTO child VALUES ({c}, {p}, 3, {n}) ON CONFLICT (id) DO UPDATE SET one = excluded.one",
        "INSERT INTO toy VALUES ({n}, {c})",
    ],
    "birth": ["INSERT INTO child (id, {link}) VALUES ({n}, {p})", "INSERT INTO child VALUES (3, {p}, {p}, {n})"],
    "c": ["1", "1", "2", "3"],
    "key": ["id", "code"],
    "link": ["one", "two"],
    "new": ["4", "4", "5", "{p}"],
    "shared": ["", "_shared"],
    "strength": ["UPDATE", "NO KEY UPDATE", "SHARE", "KEY SHARE"],
    "table": ["parent", "child"],
}


def tables(one, two, toy):
    """The definitions, given what each foreign key references, and how."""
    return f"""CREATE TABLE parent (id int PRIMARY KEY, code int UNIQUE, n int);
CREATE TABLE child (id int PRIMARY KEY,
    one int DEFAULT 3 REFERENCES {one},
    two int DEFAULT 3 REFERENCES {two},
    n int DEFAULT 0);
CREATE TABLE toy (id int PRIMARY KEY, child int REFERENCES {toy})"""


def violations(schema):
    """A query for duplicates and orphans."""
    key = "code" if "parent (code)" in schema else "id"
    return f"""SELECT 'code', code FROM parent GROUP BY code HAVING count(*) > 1
UNION ALL SELECT 'one', id FROM child WHERE one IS NOT NULL AND one NOT IN (SELECT id FROM parent)
UNION ALL SELECT 'two', id FROM child WHERE two IS NOT NULL AND two NOT IN (SELECT {key} FROM parent)
UNION ALL SELECT 'toy', id FROM toy WHERE child IS NOT NULL AND child NOT IN (SELECT id FROM child)"""


def generate_schema(rng):
    def reference(target):
        return f"{target} ON DELETE {rng.choice(ACTIONS)} ON UPDATE {rng.choice(ACTIONS)} {rng.choice(DEFERRALS)}"

    two = reference(rng.choice(["parent", "parent (code)"])) + rng.choice(["", "", " CHECK (two IS NOT NULL)"])
    return tables(reference("parent"), two, reference("child"))


def generate_transaction(rng):
    body = ["{read}"] * rng.randint(0, 1) + ["{statement}"] * rng.randint(1, 3)
    if rng.random() < 0.15:
        body.insert(rng.randint(0, len(body)), f"SET CONSTRAINTS ALL {rng.choice(['DEFERRED', 'IMMEDIATE'])}")
    if rng.random() < 0.3:
        start, end = sorted(rng.sample(range(len(body) + 1), 2))
        body[start:end] = ["SAVEPOINT s", *body[start:end], rng.choice(["ROLLBACK TO s", "ROLLBACK TO s", "RELEASE s"])]
    return ["BEGIN", *body, "COMMIT" if rng.random() < 0.9 else "ROLLBACK"]


def generate(seed):
    """A schema, an isolation level and a schedule. Adjacent seeds share their schema."""
    rng, schedule = random.Random(seed), []
    # Most statements mean the same parent: one with children, one without, or a missing one.
    choices = CHOICES | {"p": [rng.choice("111224")] * 12 + [*"1234"]}

    def expand(text):
        return re.sub(r"{(\w+)}", lambda word: expand(rng.choice(choices[word[1]])), text)

    programs = {
        name: ["{write}"] * 2 if name == "x" else generate_transaction(rng)
        for name in rng.choice(["ab", "ab", "abc", "abx"])
    }
    turns = [name for name, program in programs.items() for _ in program]
    rng.shuffle(turns)
    for number, name in enumerate(turns, 10):
        choices["n"] = [str(number)]
        schedule.append((name, expand(programs[name].pop(0))))
    return generate_schema(random.Random(seed // SEEDS_PER_SCHEMA)), LEVELS[seed % len(LEVELS)], schedule
