#!/bin/sh
# Runs psql and psycopg against a cluster of real processes, and compares answers with those of PostgreSQL.
# Arguments go to unittest, such as `-k pages`.
set -eu
cd "$(dirname "$0")/.."

if ! command -v python3 >/dev/null 2>&1 || ! ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1; then
    echo "sql-check: SKIPPED, python3 or postgresql is not installed: SQL was NOT tested with real clients" >&2
    exit 0
fi
exec sh scripts/unittest.sh sql "$@"
