#!/bin/sh
# Checks what differs from the commit BASE, including new files. `changed.sh --list` only prints the commands.
#
# BASE defaults to the point where the branch left its upstream, or else to HEAD. A touched crate gets its own tests,
# and the tests of its feature. The crates that depend on it only get clippy.
set -eu
cd "$(dirname "$0")/.."
mode=${1:-}
base=${BASE:-$(git merge-base HEAD '@{upstream}' 2>/dev/null || echo HEAD)}
files=$(git diff --name-only --no-renames "$base" -- && git ls-files --others --exclude-standard)
[ -n "$files" ] || exec echo "changed: nothing differs from $base: give another commit, such as BASE=HEAD~1"

# Prints the tests that use a file from outside: `clients PATH`, `processes FILTER` or `make TARGET`.
outer_tests() {
    case $1 in
        sdk/* | examples/go/* | cluster-tests/clients/sdk/*) echo make check-sdk ;;
        ebla/console/* | cluster-tests/tests/console/*) printf 'make %s\n' check-browser controls ;;
        layers/replica/js/* | examples/todo/* | cluster-tests/tests/*.mjs) echo make check-browser ;;
        packaging/* | scripts/deb* | scripts/demo*) echo make check-package ;;
        cluster-tests/released/*/examples.md) echo clients test_examples.py && echo make check-sdk ;;
        docs/tutorial.md) echo clients test_tutorial.py ;;
        *.md) ;;
        *.slt) echo clients sql/test_slt.py ;;
        cluster-tests/clients/*test_*.py) [ ! -e "$1" ] || echo clients "${1#*/clients/}" ;;
        cluster-tests/clients/*) echo make test-clients ;;
        cluster-tests/released/*) echo processes released:: ;;
        cluster-tests/tests/processes/main.rs) echo processes cli:: ;;
        cluster-tests/tests/processes/*) echo "${1#*/processes/}" | sed 's|^\([a-z_]*\).*|processes \1::|' ;;
        cluster-tests/tests/crossing/*) echo crossing matrix:: ;;
        */tests/*) ;;
        layers/sql/* | layers/pgtypes/*) echo tests ebla-sql ;;
        layers/schema/*) echo clients sql/test_tables.py ;;
        layers/feed/*) echo clients sql/test_feeds.py ;;
        layers/search/*) echo clients sql/test_search.py ;;
        layers/files/*) echo clients files ;;
        layers/replica/*) echo clients replicas/test_commands.py replicas/test_socket.py ;;
        layers/redis/* | gateways/redis/*) echo clients redis_api ;;
        layers/wide/* | gateways/bigtable/*) echo clients test_bigtable.py ;;
        gateways/graphql/*) echo clients graphql_api ;;
        gateways/postgres/*) echo clients sql/test_port.py sql/test_sessions.py sql/test_copy.py ;;
        gateways/query/* | gateways/base/*) echo clients test_grpc_at_workers.py ;;
        gateways/s3/*) echo clients s3 ;;
        libs/backup/*) echo processes backups:: ;;
        libs/lua/*) echo tests ebla-redis ;;
        libs/tls/*) echo processes tls:: ;;
        kernel/*) echo tests ebla-sim ;;
        client/* | proto/*) echo processes copies:: splits:: released::examples released::protos ;;
        master/* | tabletserver/*) echo processes copies:: splits:: ;;
        ebla/* | cluster-tests/src/* | libs/service/*) echo processes cli:: http:: ;;
        Cargo.toml | Cargo.lock) echo lint check-lint ;;
    esac
}

# Prints the checks of the file itself, and of its crate.
own_checks() {
    case $1 in *.py | *.sh | *.proto) echo make check-files ;; esac
    case $1 in *.py | *.md | *.mjs | cluster-tests/clients/*) return ;; esac
    dir=$(dirname "$1")
    while [ ! -e "$dir/Cargo.toml" ]; do dir=$(dirname "$dir"); done
    crate=$(awk -F '"' '/^name = / { print $2; exit }' "$dir/Cargo.toml")
    # The whole workspace: a single crate has other features, and would need a cache of its own.
    echo lint check-lint
    # Its tests are the whole suite.
    [ "$crate" = ebla-cluster-tests ] || echo tests "$crate"
}

plan=$(echo "$files" | while read -r file; do own_checks "$file" && outer_tests "$file"; done)

# Runs a command with the plan's items of one kind, if there are any: run KIND PREFIX COMMAND...
run() {
    items=$(echo "$plan" | awk -v kind="$1" -v prefix="$2" '$1 == kind { for (i = 2; i <= NF; i++) print prefix $i }' | sort -u)
    [ -n "$items" ] || return 0
    shift 2
    # shellcheck disable=SC2086 # a list of words
    set -- "$@" $items
    echo "== $*"
    [ "$mode" = --list ] || "$@"
}

run lint "" "${MAKE:-make}"
run tests --package= cargo test --locked --quiet
run processes "" cargo test --locked --workspace --test processes --
run crossing "" cargo test --locked --workspace --test crossing --
run clients "" sh scripts/clients.sh
run make "" "${MAKE:-make}"
