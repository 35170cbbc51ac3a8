#!/usr/bin/env python3
"""Writes the declarations of Ebla's catalog from the PostgreSQL 15 that psql reaches by PGHOST and PGPORT.

Run it after adding a type. In `tables.txt` it keeps the defaults, and the tables that PostgreSQL lacks.
"""

import re
import subprocess
import textwrap
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
OBJECTS = ROOT / "layers/pgtypes/src/objects"
TABLES = ROOT / "layers/sql/src/catalog/system/tables.txt"

OWN = re.findall(r"entry\(\[(\d+), \d+\]", (OBJECTS.parent / "types.rs").read_text())
# Ebla's types, the pseudo-types, and the arrays of both.
TYPES = f"SELECT unnest(ARRAY[oid, typarray]) FROM pg_type WHERE oid IN ({', '.join(OWN)}) OR typtype = 'p'"
FUNCTIONS = "ARRAY[typinput, typoutput, typreceive, typsend, typmodin, typmodout, typanalyze, typsubscript]::oid[]"
METHODS = "SELECT oid FROM pg_am WHERE amname IN ('heap', 'btree', 'gin')"

FILES = {
    "types.txt": f"""
        SELECT oid, typname, format_type(oid, NULL), typcategory, typelem, typarray, typcollation, typlen, typalign,
            typstorage, array_to_string({FUNCTIONS}, ' ')
        FROM pg_type WHERE oid IN ({TYPES}) ORDER BY 1""",
    "support.txt": f"""
        SELECT oid, proname, proargtypes, prorettype, provolatile, proisstrict FROM pg_proc
        WHERE oid IN (SELECT unnest({FUNCTIONS}) FROM pg_type WHERE oid IN ({TYPES}))
            OR oid IN (SELECT amhandler FROM pg_am WHERE oid IN ({METHODS})) OR proname ~ '^enum_(in|out|recv|send)$'
        ORDER BY 1""",
    "classes.txt": f"""
        SELECT c.oid, opcname, opcmethod, opcfamily, opfname, opcintype, opckeytype, opcdefault
        FROM pg_opclass c JOIN pg_opfamily f ON f.oid = opcfamily
        WHERE opcmethod IN ({METHODS}) AND opcintype IN ({TYPES}) AND opcname !~ 'range|cidr' ORDER BY 1""",
}

# A domain has its base type. A type that Ebla lacks has the closest one.
COLUMNS = f"""
    SELECT relname, c.oid, reltype, (SELECT typarray FROM pg_type WHERE oid = reltype), attname,
        CASE WHEN t.oid IN ({TYPES}) AND t.typtype <> 'p' THEN regexp_replace(t.typname, '^_(.*)', '\\1[]')
            WHEN t.typname = 'xid' THEN 'oid' WHEN t.typname ~ '^_|anyarray' THEN 'text[]' ELSE 'text' END
    FROM pg_class c JOIN pg_attribute ON attrelid = c.oid JOIN pg_type d ON d.oid = atttypid
        JOIN pg_type t ON t.oid = CASE d.typtype WHEN 'd' THEN d.typbasetype ELSE d.oid END
    WHERE c.oid < 16384 AND relkind IN ('r', 'v') AND attnum > 0 ORDER BY attnum"""


def ask(query: str) -> str:
    return subprocess.check_output(["psql", "-XAt", "-v", "ON_ERROR_STOP=1", "-c", query], text=True)


def tables() -> str:
    lines, defaults = {}, {}
    for line in TABLES.read_text().splitlines():
        head, columns = line.split(": ", 1)
        name = head.split()[0]
        lines[name] = line
        for column, default in re.findall(r"(\w+) \S+( = [^,]+)", columns):
            defaults[name, column] = default
    declared: dict[str, list[str]] = {}
    for name, oid, row, array, column, kind in (row.split("|") for row in ask(COLUMNS).splitlines()):
        # Only these row types do not follow their relations.
        head = f"{name} {oid}" if int(row) == int(oid) + 2 else f"{name} {oid} {row} {array}"
        declared.setdefault(head, []).append(f"{column} {kind}{defaults.get((name, column), '')}")
    lines |= {head.split()[0]: f"{head}: {', '.join(columns)}" for head, columns in declared.items()}
    return "".join(lines[name] + "\n" for name in sorted(lines, key=lambda name: (name[:3] != "pg_", name)))


assert ask("SHOW server_version_num").startswith("15"), "the server must be PostgreSQL 15"
for file, query in FILES.items():
    (OBJECTS / file).write_text(ask(query))
keywords = ask("SELECT concat(word, '|', catcode, '|', barelabel) FROM pg_get_keywords()")
(OBJECTS / "keywords.txt").write_text(textwrap.fill(keywords, 110) + "\n")
TABLES.write_text(tables())
