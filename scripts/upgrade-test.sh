#!/bin/sh
# Tests a rolling upgrade from the previous release to this checkout. `make upgrade-test` runs it.
#
# FROM names the commit of that release. It is built once, and only its binary is kept, in ~/.cache/ebla/releases.
# EBLA_OLD names a binary to use instead.
set -eu
cd "$(dirname "$0")/.."

# Release 0.5.0.
from=${FROM:-2b7342d3}

fail() {
    echo "upgrade-test: $1" >&2
    exit 1
}

# Builds a commit with the development profile and the Cargo configuration of this checkout, so RocksDB's cached objects
# are reused. The target directory is its own, because a shared one would lose the binary under test.
build() (
    echo "upgrade-test: building $from once, for $2" >&2
    mkdir -p "${2%/*}"
    place=$(mktemp -d "$2.XXXXXX")
    trap 'rm -rf "$place"' EXIT
    trap 'exit 1' HUP INT TERM
    git archive "$1" | tar -x -C "$place"
    {
        git show "$1:Cargo.toml" | awk '/^\[/ { profile = /^\[profile/ } !profile'
        awk '/^\[/ { profile = /^\[profile\.dev/ } profile' Cargo.toml
    } >"$place/Cargo.toml"
    CARGO_INCREMENTAL=0 cargo build --locked --manifest-path "$place/Cargo.toml" --target-dir "$place/target" --bin ebla
    mv "$place/target/debug/ebla" "$2"
)

# Runs one test. Cargo alone would succeed if no test had that name.
run() {
    cargo test --locked --workspace --test "$1" -- --list | grep -xF "$2: test" || fail "$1 lists no test $2"
    cargo test --locked --workspace --test "$1" -- --exact "$2" --include-ignored --nocapture
}

for tool in curl psql; do
    command -v "$tool" >/dev/null || fail "$tool is missing: run \`sh scripts/deps.sh test\`"
done
if [ -z "${EBLA_OLD:-}" ]; then
    if ! commit=$(git rev-parse --quiet --verify "$from^{commit}"); then
        [ "$(git rev-parse --is-shallow-repository)" != true ] ||
            fail "this shallow clone lacks $from: run \`git fetch --unshallow\`, or set EBLA_OLD to that release's binary"
        fail "there is no commit $from: set FROM to the commit of a release, or EBLA_OLD to its binary"
    fi
    EBLA_OLD=${XDG_CACHE_HOME:-$HOME/.cache}/ebla/releases/ebla-$commit
    [ -x "$EBLA_OLD" ] || build "$commit" "$EBLA_OLD"
fi
# Tests run in another directory.
EBLA_OLD=$(realpath -m "$EBLA_OLD")
export EBLA_OLD
"$EBLA_OLD" --version || fail "cannot run $EBLA_OLD: set EBLA_OLD to the binary of a release"

export EBLA_TIER=latency
run processes upgrade::clients_do_not_notice_an_upgrade_and_are_answered_in_time
run crossing upgrade
