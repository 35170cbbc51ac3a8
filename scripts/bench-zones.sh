#!/bin/sh
# Measures a table whose every copy takes writes, in three zones with 80 ms between them. Each zone is a network
# namespace with a master, a tablet server and clients. Then the third zone is cut off while all zones write, and
# joined again.
#
# Needs root, iproute2, curl and python3. Everything runs in namespaces that end with it.
#
#   EBLA_BIN  the program under test
#   TIME      length of each measurement, 10s        CALLERS  callers that write at once, 256
#   CUT       time without the third zone, 10m       RATE     sets per second in each zone meanwhile, 500
set -eu
if [ "${INSIDE:-}" != yes ]; then
    cd "$(dirname "$0")/.."
    EBLA_BIN=$(realpath "${EBLA_BIN:-target/release/ebla}")
    test -x "$EBLA_BIN" || { echo "there is no $EBLA_BIN: build it, or name another with EBLA_BIN" >&2; exit 1; }
    place=$(mktemp -d)
    trap 'rm -rf "$place"' EXIT
    export EBLA_BIN place INSIDE=yes
    # All processes end with the first one of the namespace.
    unshare --mount --net --pid --fork --kill-child --mount-proc sh scripts/bench-zones.sh
    exit
fi
TIME=${TIME:-10s} CALLERS=${CALLERS:-256} CUT=${CUT:-10m} RATE=${RATE:-500}

mkdir -p /run/netns
mount -t tmpfs tmpfs /run/netns
for zone in 1 2 3; do ip netns add "zone$zone"; done
python3 scripts/far-zones.py 40 >"$place/network" &
network=$!
until grep -qs ready "$place/network"; do
    kill -0 "$network"
    sleep 0.1
done
for zone in 1 2 3; do
    ip -n "zone$zone" addr add "10.77.0.$zone/24" dev eth0
    ip -n "zone$zone" link set eth0 mtu 65000 up
    ip -n "zone$zone" link set lo up
done

# Runs a command in a zone.
at() {
    zone=$1
    shift
    ip netns exec "zone$zone" env "EBLA_ZONE=zone$zone" "EBLA_ENDPOINTS=10.77.0.$zone:7410" "$@"
}

masters=10.77.0.1:7401,10.77.0.2:7401,10.77.0.3:7401
for zone in 1 2 3; do
    at $zone "$EBLA_BIN" master --auth off --id $zone --data-dir "$place/master-$zone" \
        --peers 1=10.77.0.1:7401,2=10.77.0.2:7401,3=10.77.0.3:7401 >"$place/master-$zone.log" 2>&1 &
    at $zone "$EBLA_BIN" tabletserver --auth off --masters $masters --listen "10.77.0.$zone:7410" --zone "zone$zone" \
        --http "10.77.0.$zone:7480" --data-dir "$place/server-$zone" >"$place/server-$zone.log" 2>&1 &
done
waited=0
until at 1 "$EBLA_BIN" table create carts --shape crdt --spread zone --replicas 3 >"$place/created" 2>&1; do
    waited=$((waited + 1))
    if [ "$waited" -gt 60 ]; then
        cat "$place/created" >&2
        exit 1
    fi
    sleep 0.5
done
at 1 "$EBLA_BIN" table create orders --leader-zone zone1 --replicas 3 >/dev/null 2>&1
# `ebla bench` uses tables that have this row.
for table in carts orders; do
    at 1 "$EBLA_BIN" set $table 'ebla bench' '{"rows":100000,"value_bytes":100}' >/dev/null
done

# Sets rows of a table in a zone: prints sets per second and the median in milliseconds.
sets() {
    zone=$1 table=$2
    shift 2
    at "$zone" "$EBLA_BIN" bench -o json --table "$table" --workload set "$@" 2>"$place/bench-$zone.log" |
        sed -n 's/.*"per_s":\([0-9.]*\),"p50_ms":\([0-9.]*\).*/\1 \2/p'
}

# The row that a zone writes last.
url() { echo "http://10.77.0.$1:7480/v1/tables/carts/rows/$2"; }
write_last() { at "$1" curl -fsS -o "$place/answer" -X PUT -d 1 "$(url "$1" "$2")"; }
# Waits until a zone shows such rows, and notes when it did.
see() {
    zone=$1
    shift
    at "$zone" python3 -c '
import http.client, sys, time
server = http.client.HTTPConnection(sys.argv[1])
for row in sys.argv[2:]:
    while True:
        server.request("GET", "/v1/tables/carts/rows/" + row)
        answer = server.getresponse()
        answer.read()
        if answer.status == 200:
            break
        time.sleep(0.005)
print(time.time_ns())' "10.77.0.$zone:7480" "$@" >"$place/seen-$zone"
}
ms_since() { echo $((($(cat "$place"/seen-* | sort -n | tail -n 1) - $1) / 1000000)); }

began=$(date +%s%N)
dd if=/dev/zero of="$place/synced" bs=4096 count=200 oflag=dsync 2>/dev/null
sync_ms=$(awk "BEGIN { print ($(date +%s%N) - $began) / 200 / 1000000 }")
alone=$(sets 3 carts --callers 1 --duration "$TIME")
ordinary=$(sets 1 orders --callers "$CALLERS" --duration "$TIME")
many=$(sets 1 carts --callers "$CALLERS" --duration "$TIME")

# Each zone writes under load, and last a row of its own. A copy that shows it has all that came before.
writers=
for zone in 1 2 3; do
    sets $zone carts --rate "$RATE" --duration "$TIME" >/dev/null &
    writers="$writers $!"
done
wait $writers
watchers=
for zone in 1 2 3; do
    see $zone last-1 last-2 last-3 &
    watchers="$watchers $!"
done
sleep 1
for zone in 1 2 3; do write_last $zone "last-$zone"; done
began=$(date +%s%N)
wait $watchers
equal_ms=$(ms_since "$began")

kill -USR1 "$network"
writers=
for zone in 1 2 3; do
    sets $zone carts --rate "$RATE" --duration "$CUT" >/dev/null &
    writers="$writers $!"
done
wait $writers
write_last 3 back
before=$(sets 1 carts --callers "$CALLERS" --duration "$TIME")
rm "$place"/seen-*
see 1 back &
watcher=$!
kill -USR2 "$network"
began=$(date +%s%N)
after=$(sets 1 carts --callers "$CALLERS" --duration "$TIME")
wait $watcher
caught_up_ms=$(ms_since "$began")

ratio() { awk "BEGIN { printf \"%.2f\", ${1%% *} / ${2%% *} }"; }
cat <<END
A round trip between two zones takes 80 ms. A sync of the disk takes $sync_ms ms.

| Figure | Measured |
|---|---|
| set at the nearest copy, p50 | ${alone#* } ms |
| throughput of $CALLERS callers, relative to an ordinary table | $(ratio "$many" "$ordinary") (${many%% *} and ${ordinary%% *} sets per second) |
| convergence of all copies after the last write | $equal_ms ms |
| catch-up after $CUT without a zone, at $RATE sets per second | $caught_up_ms ms |
| throughput of other zones in the first $TIME of the catch-up, relative to before | $(ratio "$after" "$before") |
END
