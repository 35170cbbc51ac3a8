#!/bin/sh
# Runs a cargo command that compiles, and fails if clippy has warned of any crate: lint-rust.sh TARGET_DIR build ...
#
# scripts/rustc-wrapper.sh runs clippy. Cargo repeats the warnings of crates that need no compilation.
set -eu
if [ -e "$1/debug/deps/without-clippy" ]; then
    echo "lint-rust: crates were compiled without clippy: run 'rustup component add clippy' and 'cargo clean'" >&2
    exit 1
fi
shift

log=$(mktemp)
trap 'rm -f "$log"' EXIT
{ cargo "$@" --locked --color never 2>&1 || echo "lint-rust: cargo has failed"; } |
    tee "$log" | grep -v '^ *Executable ' || true
! grep -E '^warning: .* generated [0-9]+ warning|^lint-rust: ' "$log"
