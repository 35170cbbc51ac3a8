#!/bin/sh
# Starts a whole cluster on a data directory, and tells the tutorial's story with real records:
# Set, Get and Range, a split, a service in a room, and then SQL.
#
# Usage: scripts/demo.sh [--once]      --once: end after the show
#   EBLA_BIN     the binary            (target/debug/ebla)
#   EBLA_LISTEN  where to listen       (127.0.0.1:7400); with port 0, all ports are chosen from the free ones
#   EBLA_DATA    data directory        (./ebla-data); run again on it as often as you like
#   EBLA_RECORDS a JSON-lines file with a Package field, instead of this machine's index
#
# It ends only the processes that it started itself.
set -eu
cd "$(dirname "$0")/.."

bin="${EBLA_BIN:-target/debug/ebla}"
listen="${EBLA_LISTEN:-127.0.0.1:7400}"
data="${EBLA_DATA:-./ebla-data}"
log="$data.log"
once=no
[ "${1:-}" = "--once" ] && once=yes

scratch=$(mktemp -d)
server=""
subscriber=""

cleanup() {
    trap - EXIT INT TERM
    [ -z "$subscriber" ] || kill "$subscriber" 2>/dev/null || true
    if [ -n "$server" ] && kill -0 "$server" 2>/dev/null; then
        kill -TERM "$server" 2>/dev/null || true
        wait "$server" 2>/dev/null || true
        say "stopped; the rows are in $data"
    fi
    rm -rf "$scratch"
}
trap cleanup EXIT
trap 'cleanup; exit 0' INT TERM

say() { printf '%s\n' "$*"; }
heading() { printf '\n== %s\n' "$*"; }
fail() {
    printf 'demo: %s\n' "$*" >&2
    exit 1
}

port_is_taken() {
    hex=$(printf ':%04X' "${listen##*:}")
    cat /proc/net/tcp /proc/net/tcp6 2>/dev/null |
        awk -v port="$hex" '$4 == "0A" && substr($2, length($2) - 4) == port { taken = 1 } END { exit !taken }'
}

# Runs a command of the CLI, shows it and what it prints, long lines cut.
show() {
    printf '$ ebla %s\n' "$*"
    status=0
    "$bin" "$@" >"$scratch/out" 2>&1 || status=$?
    # Lines of a table are whole, long values are cut.
    head -n 14 "$scratch/out" | sed -e '/[─═]/b' -e 's/^\(.\{150\}\).*/\1 .../'
    [ "$status" = 0 ] || return "$status"
}

start_cluster() {
    [ -x "$bin" ] || fail "there is no $bin: run 'make run', which builds it"
    if port_is_taken; then
        fail "port ${listen##*:} is taken, perhaps by another cluster: stop that one, or choose another port with EBLA_LISTEN=127.0.0.1:7500 make run"
    fi
    heading "A cluster on $data: a master, three tablet servers and a worker in one process"
    set -- --data-dir "$data" --listen "$listen"
    [ "${listen##*:}" != 0 ] || set -- "$@" --http 127.0.0.1:0 --postgres 127.0.0.1:0
    : >"$scratch/ready"
    "$bin" dev "$@" >"$scratch/ready" 2>"$log" &
    server=$!
    waited=0
    until grep -q '^ready ' "$scratch/ready"; do
        if ! kill -0 "$server" 2>/dev/null; then
            tail -n 20 "$log" >&2
            server=""
            fail "the cluster did not start; its log is $log"
        fi
        [ "$waited" -lt 600 ] || fail "the cluster is not ready after 60 s; its log is $log"
        waited=$((waited + 1))
        sleep 0.1
    done
    cat "$scratch/ready"
    listen=$(sed -n 's/^ready endpoints=//p' "$scratch/ready")
    export EBLA_ENDPOINTS="$listen"
    # Beyond loopback, the cluster requires tokens.
    if [ -f "$data/admin.token" ]; then
        EBLA_TOKEN=$(cat "$data/admin.token")
        export EBLA_TOKEN
    fi
    show status
}

# Leaves the records in $records and their number in $count.
find_records() {
    records="${EBLA_RECORDS:-}"
    source="$records"
    if [ -z "$records" ]; then
        records="$scratch/packages.jsonl"
        source="this machine's Debian package index"
        apt-cache dumpavail 2>/dev/null | awk -f scripts/packages-to-jsonl.awk >"$records" || true
        if [ ! -s "$records" ]; then
            records=data/packages-sample.jsonl
            source="the sample in $records (this machine has no package index)"
        fi
    fi
    count=$(wc -l <"$records" | tr -d ' ')
}

load_records() {
    find_records
    heading "Load $count records: $source"
    if ! "$bin" table describe packages >/dev/null 2>&1; then
        show table create packages
    fi
    say "\$ ebla load packages $records --format jsonl --key-field Package --replace"
    "$bin" load packages "$records" --format jsonl --key-field Package --replace
}

show_rows() {
    heading "Set and Get: a write returns when two servers have it on disk"
    "$bin" table describe demo >/dev/null 2>&1 || show table create demo
    show set demo greeting hello
    show get demo greeting
    heading "A counter, which continues to rise when you run the demo again"
    show add demo visits 42
    heading "Range: rows are sorted by key"
    show range packages --prefix lib --limit 8 --keys-only
    show range packages --prefix lib --count
    found=$("$bin" range packages --count -o json | tr -dc '0-9')
    say "packages has $found rows, $count records were loaded"
    [ "$found" -ge "$count" ] || fail "rows are missing: report this as a bug with $log"
}

show_split() {
    ids=$("$bin" -o jsonl tablet list packages | sed -n 's/.*"id":\([0-9]*\).*/\1/p')
    # Run again and again, the demo would make crumbs of the table.
    if [ "$(printf '%s\n' "$ids" | wc -l)" -lt 4 ]; then
        heading "An operator splits the table while it serves: no row moves, and the leaders spread out within seconds"
        show tablet split "$(printf '%s\n' "$ids" | head -n 1)" --parts 4
    else
        heading "The table is already split"
    fi
    show tablet list packages
    show range packages --count
}

# Prints a text field of the JSON object on stdin.
field() { sed -n "s/.*\"$1\": *\"\([^\"]*\)\".*/\1/p"; }

# The service: it answers each request on stdin with the description of the package that it names.
describe_packages() {
    while read -r request; do
        description=$("$bin" get packages "$(say "$request" | field message)" | field Description)
        "$bin" room publish "$(say "$request" | field reply_to)" "$description" >/dev/null
    done
}

show_room() {
    heading "A service in a room: it looks up the packages that callers ask for"
    say "\$ ebla room subscribe describe --group librarians -o jsonl | describe_packages &"
    mkfifo "$scratch/requests"
    describe_packages <"$scratch/requests" &
    service=$!
    "$bin" room subscribe describe --group librarians --limit 2 -o jsonl 2>"$scratch/subscribed" >"$scratch/requests" &
    subscriber=$!
    until grep -qs '^subscribed' "$scratch/subscribed"; do
        kill -0 "$subscriber" 2>/dev/null || fail "the service did not start: $(cat "$scratch/subscribed")"
        sleep 0.1
    done
    cat "$scratch/subscribed"
    show room request describe bash
    show room request describe coreutils
    wait "$subscriber" "$service"
    subscriber=""
}

show_query() {
    heading "SQL on the same rows: a schema turns their fields into columns"
    show schema set packages --open --columns 'Package text, Description text, Section text'
    show sql 'SELECT "Section", count(*) FROM packages GROUP BY 1 ORDER BY 2 DESC LIMIT 5'
}

farewell() {
    heading "The cluster runs until ^C. From another terminal:"
    [ "$listen" = 127.0.0.1:7400 ] || say "  export EBLA_ENDPOINTS=$listen"
    say "  $bin get packages vim"
    say "  $bin range packages --prefix python3- --limit 20 --keys-only"
    say "  $bin set demo greeting 'hello from over here'"
    say "  $bin tablet list packages"
    say "  $bin sql"
    say "  $bin --help"
    sed -n 's/^HTTP at /In a browser: /p' "$log"
    say "Rows: $data   Log: $log"
    status=0
    wait "$server" || status=$?
    server=""
    [ "$status" = 0 ] || fail "the cluster ended unexpectedly with status $status; its log is $log"
}

start_cluster
load_records
show_rows
show_split
show_room
show_query
[ "$once" = yes ] || farewell
