#!/bin/sh
# Lints and runs the Python tests in cluster-tests/tests/NAME: unittest.sh NAME [arguments of unittest, such as -k pages]
# Their requirements live in a virtual environment in a cache directory. Any suite may import sql/cluster.py.
set -eu
cd "$(dirname "$0")/.."
name=$1
shift

if ! command -v python3 >/dev/null 2>&1; then
    echo "$name-check: SKIPPED, python3 is not installed: real clients were NOT tested" >&2
    exit 0
fi
tests=cluster-tests/tests/$name
venv="${XDG_CACHE_HOME:-$HOME/.cache}/ebla/$name-$(cksum <"$tests/requirements.txt" | tr ' ' '-')"

if [ ! -e "$venv/ready" ]; then
    python3 -m venv --clear "$venv"
    "$venv/bin/pip" install --quiet --no-compile --requirement "$tests/requirements.txt" >&2
    touch "$venv/ready"
fi
"$venv/bin/ruff" check --quiet --no-cache "$tests"
export PYTHONPATH=cluster-tests/tests/sql
exec "$venv/bin/python" -B -W ignore::ResourceWarning -m unittest discover --start-directory "$tests" "$@"
