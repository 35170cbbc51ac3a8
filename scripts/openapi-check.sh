#!/bin/sh
# Holds the HTTP server of `ebla dev` against its OpenAPI document. schemathesis makes the requests. It lives in a
# virtual environment in a cache directory, made again when requirements.txt changes.
set -eu
cd "$(dirname "$0")/.."

if ! command -v python3 >/dev/null 2>&1; then
    echo "openapi-check: SKIPPED, python3 is not installed: the OpenAPI document was NOT checked" >&2
    exit 0
fi
tests=cluster-tests/tests/openapi
sum=$(cksum <"$tests/requirements.txt" | tr ' ' '-')
venv="${XDG_CACHE_HOME:-$HOME/.cache}/ebla/openapi-$sum"
if [ ! -e "$venv/ready" ]; then
    rm -rf "$venv"
    python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet --no-compile --requirement "$tests/requirements.txt" >&2
    touch "$venv/ready"
fi

place=$(mktemp -d)
port=$((20000 + $$ % 6000 * 2))
web=http://127.0.0.1:$((port + 1))
"${EBLA_BIN:-target/debug/ebla}" dev --servers 1 --data-dir "$place/data" --listen "127.0.0.1:$port" \
    --http "${web#http://}" >"$place/out" 2>"$place/log" &
server=$!
trap 'kill "$server" 2>/dev/null || true; wait "$server" 2>/dev/null || true; rm -rf "$place"' EXIT

waited=0
until grep -q '^ready ' "$place/out"; do
    waited=$((waited + 1))
    if [ "$waited" -gt 300 ] || ! kill -0 "$server" 2>/dev/null; then
        cat "$place/log" >&2
        echo "openapi-check: the cluster does not become ready" >&2
        exit 1
    fi
    sleep 0.1
done
for table in '{"name":"demo"}' '{"name":"metrics","shape":"series"}' '{"name":"shop","shape":"log"}' \
    '{"name":"media","shape":"files"}'; do
    curl --fail --silent --show-error --data "$table" "$web/v1/tables" >/dev/null
done

# It leaves files where it runs, so that is not the checkout.
config=$PWD/schemathesis.toml
cd "$place"
if ! "$venv/bin/schemathesis" --config-file "$config" run "$web/v1/openapi.json" --no-color \
    --seed 1 --max-examples 10 --generation-database none >"$place/told" 2>&1; then
    cat "$place/told" >&2
    tail -n 20 "$place/log" >&2
    exit 1
fi
echo "openapi-check: ok"
