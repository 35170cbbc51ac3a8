#!/bin/sh
# Compiles tests and programs, and fails if clippy has warned of any: lint-rust.sh ARGUMENTS OF CARGO TEST
#
# scripts/rustc-wrapper.sh runs clippy. Cargo repeats the warnings of crates that need no compilation.
set -eu
clippy-driver --version

log=$(mktemp)
trap 'rm -f "$log"' EXIT
{ cargo test --locked --no-run --color never "$@" 2>&1 || echo "lint-rust: cargo has failed"; } |
    tee "$log" | grep -v '^ *Executable ' || true
! grep -E '^warning: .* generated [0-9]+ warning|^lint-rust: ' "$log"
