#!/bin/sh
# Runs the README's demo twice on one data directory, in a place of its own, and looks at
# what it prints: the second run must find the rows and continue counting.
set -eu
cd "$(dirname "$0")/.."

place=$(mktemp -d)
trap 'rm -rf "$place"' EXIT
export EBLA_DATA="$place/data"
export EBLA_LISTEN=127.0.0.1:0
export EBLA_RECORDS=data/packages-sample.jsonl

expect() {
    if ! grep -q -- "$1" "$place/out"; then
        cat "$place/out" >&2
        echo "demo-check: the demo did not print: $1" >&2
        exit 1
    fi
}

for visits in 42 84; do
    sh scripts/demo.sh --once >"$place/out" 2>&1 || {
        cat "$place/out" >&2
        exit 1
    }
    expect '^ready endpoints='
    expect '^hello$'
    expect 'lib32gphobos3'
    expect 'is split at .* serve\|is already split'
    expect '^GNU Bourne Again SHell$'
    expect '^libs  *[0-9]'
    expect "^$visits\b"
done
echo "demo-check: ok"
