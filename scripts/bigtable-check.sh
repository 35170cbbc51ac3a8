#!/bin/sh
# Runs Google's Python client for Bigtable against a cluster of real processes. The client lives in a virtual environment
# in a cache directory. It gets no credentials, and as root it runs in a network namespace that has only loopback.
set -eu
cd "$(dirname "$0")/.."

if ! command -v python3 >/dev/null 2>&1; then
    echo "bigtable-check: SKIPPED, python3 is not installed: the Bigtable gateway was NOT tested" >&2
    exit 0
fi
tests=cluster-tests/tests/bigtable
sum=$(cksum <"$tests/requirements.txt" | tr ' ' '-')
venv="${XDG_CACHE_HOME:-$HOME/.cache}/ebla/bigtable-$sum"

if [ ! -e "$venv/ready" ]; then
    rm -rf "$venv"
    python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet --no-compile --requirement "$tests/requirements.txt" >&2
    touch "$venv/ready"
fi
"$venv/bin/ruff" check --quiet --no-cache "$tests"

set -- env PYTHONDONTWRITEBYTECODE=1 NO_GCE_CHECK=true no_proxy=127.0.0.1 "$venv/bin/python" "$tests/bigtable_test.py" "$@"
if unshare --net ip link set lo up 2>/dev/null; then
    exec unshare --net sh -c 'ip link set lo up && exec "$@"' sh "$@"
fi
exec "$@"
