"""Crosses functions, operators and casts with edge values, and gives each value in five ways.

The result of one call can be an argument of the next, so calls are also nested.
"""

import re
from dataclasses import dataclass

from harness.oracle import recorded

from .edges import VALUES, WORDS

ROWS = 40
CALLS_PER_ROW = 25
RESULT_CHARACTERS_MAX = 400
# Their results depend on the server or the moment.
UNREPEATABLE = re.compile(
    r"now|version|(statement|transaction)_timestamp|(current|session|has|inet|obj|col|shobj|txid)_.*|to_reg.*|"
    r"_?pg_(?!size).*|format_type|acl.*|oidvectortypes|row_security_active"
)
# `T` stands for one type in each use.
CONSTRUCTS = [
    ("{} BETWEEN {} AND {}", "T T T"),
    ("{} NOT BETWEEN SYMMETRIC {} AND {}", "T T T"),
    ("{} IN ({}, {})", "T T T"),
    ("{} NOT IN ({}, {})", "T T T"),
    ("{} IS DISTINCT FROM {}", "T T"),
    ("({}, {}) < ({}, {})", "T int4 T int4"),
    ("{} = ANY (ARRAY[{}, {}])", "anyelement anyelement anyelement"),
    ("{} < ALL (coalesce({}))", "anyelement anyarray"),
    ("({})[{}]", "anyarray int4"),
    ("({})[({}):({})]", "anyarray int4 int4"),
    ("CASE WHEN {} THEN {} ELSE {} END", "bool T T"),
    ("CASE {} WHEN {} THEN 1 END", "T T"),
    ("coalesce({}, {})", "T T"),
    ("nullif({}, {})", "T T"),
    ("greatest({}, {})", "T T"),
    ("least({}, {})", "T T"),
]
# An argument sometimes has a neighbour of its parameter's type, so that overload resolution has work.
NEIGHBOURS = [
    ["int2", "int4", "int8", "numeric", "numeric(12,2)", "numeric(38,18)", "float4", "float8"],
    ["text", "varchar(12)", "bpchar(4)"],
    ["date", "timestamp", "timestamptz"],
]
TARGETS = [*VALUES, "varchar(2)", "numeric(3,-1)", "timestamp(0)", "time(2)", "interval day to minute"]
POLYMORPHIC = {"any", "anyelement", "anynonarray", "anyarray", "anycompatible", "anycompatiblearray"}
COLUMNS = {kind: [re.sub(r"\W", "_", f"{side}_{kind}") for side in "ab"] for kind in VALUES}
# Higher OIDs can differ between builds.
TYPES = r"SELECT oid, regexp_replace(typname, '^_(.*)', '\1[]') FROM pg_type WHERE oid < 10000 ORDER BY 1"
OVERLOADS = """
    SELECT proname, prokind = 'a', proretset, proargtypes::oid[] FROM pg_proc
    WHERE proname = ANY(%(names)s) AND provolatile <> 'v' AND pronargs > 0 AND prokind <> 'w'
      AND oid NOT IN (SELECT aggfnoid FROM pg_aggregate WHERE aggkind <> 'n')
    UNION ALL
    SELECT oprname, false, false, array_remove(ARRAY[oprleft, oprright], 0) FROM pg_operator
    WHERE oprname = ANY(%(names)s) ORDER BY 1, 4"""


@dataclass
class Template:
    name: str
    text: str
    parameters: list
    is_aggregate: bool = False
    is_set: bool = False


@dataclass
class Argument:
    kind: str
    value: str | None
    # A column that has this value, or a call on columns.
    column: str | None

    def literal(self):
        return "NULL" if self.value is None else "'" + self.value.replace("'", "''") + "'"

    def typed(self):
        return f"{self.literal()}::{self.kind}"

    def bare(self):
        """As people write it, so its type may be another one."""
        is_number = self.kind in NEIGHBOURS[0] and self.value and self.value[-1].isdigit()
        return self.value if is_number else self.literal()


@recorded
def type_names(theirs):
    return dict(theirs.execute(TYPES).fetchall())


@recorded
def overloads(theirs, names):
    return theirs.execute(OVERLOADS, {"names": names}).fetchall()


def templates(theirs, names):
    """All of PostgreSQL's overloads of these names for our types, and the casts and constructs."""
    types, known = type_names(theirs), {kind.partition("(")[0] for kind in VALUES} | POLYMORPHIC
    names = [name for name in names if not UNREPEATABLE.fullmatch(name)]
    for name, is_aggregate, is_set, oids in overloads(theirs, sorted(names)):
        parameters, holes = [types[oid] for oid in oids], ["{}"] * len(oids)
        if name[0].isalpha():
            text = f'pg_catalog."{name}"({", ".join(holes)}{" ORDER BY id" * is_aggregate})'
        else:
            text = " ".join([*holes[1:], name, "{}"])
        # The age of one timestamp counts from today.
        if known.issuperset(parameters) and (name, len(oids)) != ("age", 1):
            yield Template(name, text, parameters, is_aggregate, is_set)
    yield from [Template("cast", f"CAST({{}} AS {target})", ["any"]) for target in TARGETS] * 3
    yield from [Template("construct", text, parameters.split()) for text, parameters in CONSTRUCTS] * 6


class Generator:
    """A table of random edge values, and statements on them."""

    def __init__(self, rng, table):
        self.rng, self.table = rng, table
        self.rows = [
            {column: Argument(kind, rng.choice([*VALUES[kind], None]), column) for kind, column in self.columns()}
            for _ in range(ROWS)
        ]
        # The current row, the last call on it, and the results that stand in for some of its columns.
        self.id, self.stored, self.results = 0, None, {}

    @staticmethod
    def columns():
        return [(kind, column) for kind, columns in COLUMNS.items() for column in columns]

    def setup(self):
        columns = ", ".join(f"{column} {kind}" for kind, column in self.columns())
        yield f"CREATE TABLE {self.table} (id int PRIMARY KEY, {columns})"
        rows = (f"({id}, {', '.join(map(Argument.literal, row.values()))})" for id, row in enumerate(self.rows))
        yield f"INSERT INTO {self.table} VALUES {', '.join(rows)}"
        yield f"SELECT * FROM {self.table}"

    def arguments(self, template, row):
        choice = self.rng.choice
        element, same = choice(["int4", "text", "numeric"]), choice([kind for kind in VALUES if kind != "json"])
        for index, parameter in enumerate(template.parameters):
            if words := WORDS.get((template.name, index)) if parameter == "text" else None:
                yield Argument("text", choice(words), None)
                continue
            if parameter in POLYMORPHIC - {"any"}:
                kind = element + "[]" * (parameter in ("anyarray", "anycompatiblearray"))
            elif parameter == "T":
                kind = same
            else:
                kind = choice([kind for kind in VALUES if parameter in ("any", kind.partition("(")[0])])
            if self.rng.random() < 0.15:
                kind = choice(next((group for group in NEIGHBOURS if kind in group), [kind]))
            yield row[COLUMNS[kind][index % 2]]

    def statements(self, template):
        """Statements with the values of their parameters."""
        if self.rng.randrange(CALLS_PER_ROW) == 0:
            self.id, self.results = self.rng.randrange(ROWS), {}
        is_nested = not template.is_aggregate and self.rng.random() < 0.5
        id = self.id if is_nested else self.rng.randrange(ROWS)
        arguments = [*self.arguments(template, self.rows[id] | (self.results if is_nested else {}))]
        stored = template.text.format(*(each.column or each.typed() for each in arguments))
        self.stored = stored if is_nested and not template.is_set else None
        if template.is_aggregate:
            rows = f"FROM {self.table} WHERE id BETWEEN {id} AND {id + self.rng.randrange(-1, 4)}"
            yield f"SELECT {stored} {rows}", ()
            yield f"SELECT {stored.replace(' ORDER BY id', '')} OVER (ORDER BY id ROWS 1 PRECEDING) {rows}", ()
            return
        limit, loose = " LIMIT 20" * template.is_set, self.rng.choice(arguments)

        def select(texts, rest=""):
            return f"SELECT {template.text.format(*texts)}{rest}{limit}"

        yield select(each.typed() for each in arguments), ()
        yield select(f"({each.bare() if each is loose else each.typed()})" for each in arguments), ()
        numbered = [f"${n}" + f"::{each.kind}" * (each is not loose) for n, each in enumerate(arguments, 1)]
        yield select(numbered), [each.value for each in arguments]
        yield f"SELECT {stored} FROM {self.table} WHERE id = {id}{limit}", ()
        if self.rng.random() < 0.5:
            yield select(f"(SELECT {each.typed()})" for each in arguments), ()
        else:
            inner = ", ".join(f"{each.typed()} AS v{n}" for n, each in enumerate(arguments))
            yield select((f"v{n}" for n in range(len(arguments))), f" FROM (SELECT {inner}) AS s"), ()

    def keep(self, kind, value):
        """Offers the result of the last call to later ones."""
        if self.stored and kind in COLUMNS and len(f"{self.stored}{value}") <= RESULT_CHARACTERS_MAX:
            self.results[self.rng.choice(COLUMNS[kind])] = Argument(kind, value, f"({self.stored})")

    def partition(self, template):
        """Three queries that must share the rows of the table among them, if the template is a predicate."""
        arguments = [*self.arguments(template, self.rng.choice(self.rows))]
        stored = self.rng.choice(arguments)
        forms = [[each.column or each.typed(), each.typed(), f"({each.bare()})"] for each in arguments]
        texts = (form[0] if each is stored else self.rng.choice(form) for each, form in zip(arguments, forms))
        p = template.text.format(*texts)
        return [f"SELECT id FROM {self.table} WHERE {condition}" for condition in [p, f"NOT ({p})", f"({p}) IS NULL"]]
