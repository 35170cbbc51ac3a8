#!/bin/sh
# Lints the JavaScript, and tests it in Chromium against the binary in EBLA_BIN.
#
#   browser-check.sh                     the replicas, and the console with a sample of its controls
#   browser-check.sh console [PATTERN]   the console; the pattern selects tests by name
#   browser-check.sh firefox [PATTERN]   the same in Firefox
#   browser-check.sh replicas [PATTERN]  /v1/replica.js and examples/todo
#
# The npm packages are cached. They are installed again when package.json changes.
set -eu
cd "$(dirname "$0")/.."

fail() {
    echo "browser-check: $1" >&2
    exit 1
}

browser=""
for name in "${CHROMIUM:-chromium}" chromium-browser google-chrome; do
    browser=${browser:-$(command -v "$name" || true)}
done
[ -n "$browser" ] || fail "Chromium is missing: run scripts/deps.sh check, or set CHROMIUM"
command -v npm >/dev/null 2>&1 || fail "npm is missing: install Node.js 26 or newer, see https://nodejs.org/en/download"

manifest=cluster-tests/tests/console/package.json
project="${XDG_CACHE_HOME:-$HOME/.cache}/ebla/console-$(cksum <"$manifest" | tr ' ' '-')"
if [ ! -e "$project/ready" ]; then
    rm -rf "$project"
    mkdir -p "$project"
    cp "$manifest" "$project/"
    npm install --silent --no-audit --no-fund --prefix "$project" >&2
    touch "$project/ready"
fi
export PATH="$project/node_modules/.bin:$PATH" NODE_PROJECT="$project" CHROMIUM="$browser"
EBLA_BIN=$(sh scripts/binary.sh)
export EBLA_BIN

console() {
    tests=cluster-tests/tests/console
    # The files that have types.
    tsc --project "$tests"
    grep -l '^// @ts-check' ebla/console/*.js | xargs biome lint --error-on-warnings "$tests/data_steps.mjs"
    node "$tests/console_test.mjs" "$EBLA_BIN" "$1" "$2"
}

replicas() {
    tests=cluster-tests/tests/browser_replicas
    tsc --project "$tests"
    tsc --checkJs --noEmit --strict --noImplicitAny false --skipLibCheck --target esnext --module preserve \
        --typeRoots "$project/node_modules/@types,$project/node_modules" --types node \
        "$tests"/*.mjs bench/pouchdb/measure.mjs
    biome lint --error-on-warnings layers/replica/js examples/todo bench/pouchdb "$tests"
    node "$tests/main.mjs" "$1"
}

# One control for each way to write. All of them would take minutes longer, so `make controls` runs those.
SAMPLE='row.save|cell.add|grid.save|sql.run|log.append|room.publish|file.upload|table.set|table.drop|token.rotate|server.drain'

case "${1:-}" in
    console) console "$browser" "${2:-}" ;;
    firefox)
        firefox=$(command -v firefox-esr || command -v firefox) || fail "Firefox is missing: install Debian's firefox-esr"
        console "$firefox" "${2:-}"
        ;;
    replicas) replicas "${2:-}" ;;
    "")
        replicas ""
        console "$browser" "^(?!control: )|^control: ($SAMPLE)"
        ;;
    *) fail "unknown suite $1: give console, firefox or replicas" ;;
esac
