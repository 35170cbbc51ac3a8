#!/bin/sh
# Runs psql and psycopg against a cluster of real processes, and compares answers with those of PostgreSQL. psycopg lives
# in a virtual environment in a cache directory. Arguments go to unittest, such as `-k pages`.
set -eu
cd "$(dirname "$0")/.."

if ! command -v python3 >/dev/null 2>&1 || ! ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1; then
    echo "sql-check: SKIPPED, python3 or postgresql is not installed: SQL was NOT tested with real clients" >&2
    exit 0
fi
tests=cluster-tests/tests/sql
venv="${XDG_CACHE_HOME:-$HOME/.cache}/ebla/sql-$(cksum <"$tests/requirements.txt" | tr ' ' '-')"

if [ ! -e "$venv/ready" ]; then
    python3 -m venv --clear "$venv"
    "$venv/bin/pip" install --quiet --no-compile --requirement "$tests/requirements.txt" >&2
    touch "$venv/ready"
fi
"$venv/bin/ruff" check --quiet --no-cache "$tests"
exec "$venv/bin/python" -B -W ignore::ResourceWarning -m unittest discover --start-directory "$tests" "$@"
