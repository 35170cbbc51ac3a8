#!/bin/sh
# Builds examples/go with Debian's packages alone, and runs it against the worker of the binary in EBLA_BIN.
#
# The stubs are generated into a temporary directory, so nothing is written into the checkout. Go's build cache is kept.
set -eu
cd "$(dirname "$0")/.."

fail() {
    echo "go-check: $1" >&2
    exit 1
}

for tool in go jq protoc protoc-gen-go protoc-gen-go-grpc; do
    command -v "$tool" >/dev/null 2>&1 || fail "$tool is missing: run scripts/deps.sh check"
done
ebla=$(sh scripts/binary.sh)

place=$(mktemp -d)
dev=""
cleanup() {
    if [ -n "$dev" ] && kill -KILL "$dev" 2>/dev/null; then
        wait "$dev" 2>/dev/null || true
    fi
    rm -rf "$place"
}
trap cleanup EXIT
trap 'exit 1' INT TERM

mkdir "$place/src"
protoc -I proto/proto --go_out="$place/src" --go-grpc_out="$place/src" proto/proto/ebla/v1/*.proto
# With -trimpath, the cache does not depend on the name of the temporary directory.
GO111MODULE=off GOPATH="$place:/usr/share/gocode" GOCACHE="${XDG_CACHE_HOME:-$HOME/.cache}/ebla/go-build" CGO_ENABLED=0 \
    go build -trimpath -o "$place/example" examples/go/main.go

: >"$place/log"
"$ebla" dev --servers 1 --memory 128MiB --data-dir "$place/data" \
    --listen 127.0.0.1:0 --http 127.0.0.1:0 --postgres 127.0.0.1:0 >>"$place/log" 2>&1 &
dev=$!
deadline=$(($(date +%s) + 90))
until grep -q '^ready endpoints=' "$place/log"; do
    if ! kill -0 "$dev" 2>/dev/null || [ "$(date +%s)" -gt "$deadline" ]; then
        fail "ebla dev did not start: $(cat "$place/log")"
    fi
    sleep 0.1
done
endpoints=$(sed -n 's/^ready endpoints=\([^ ]*\).*/\1/p' "$place/log")
workers=$("$ebla" worker list --endpoints "$endpoints" --output json)
worker=$(echo "$workers" | jq -er '.[0].address') || fail "ebla dev has no worker"

"$place/example" -worker "$worker" >"$place/out" || fail "the example failed, and ebla dev printed: $(cat "$place/log")"
diff -u - "$place/out" >&2 <<END || fail "the example printed something else"
read: 3500 BC
committed: 2 rows
news: hello
END
echo "go-check: ok"
