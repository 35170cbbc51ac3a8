#!/bin/sh
# Drives the console of `ebla dev` in Chromium. The libraries for that are npm packages in a cache directory,
# made again when package.json changes; only contributors need them.
set -eu
cd "$(dirname "$0")/.."

browser=""
for name in "${CHROMIUM:-chromium}" chromium-browser google-chrome; do
    browser=${browser:-$(command -v "$name" || true)}
done
if [ -z "$browser" ] || ! command -v npm >/dev/null 2>&1; then
    echo "console-check: SKIPPED, npm or Chromium is not installed: the console was NOT tested" >&2
    exit 0
fi
tests=cluster-tests/tests/console
sum=$(cksum <"$tests/package.json" | tr ' ' '-')
project="${XDG_CACHE_HOME:-$HOME/.cache}/ebla/console-$sum"

if [ ! -e "$project/ready" ]; then
    rm -rf "$project"
    mkdir -p "$project"
    cp "$tests/package.json" "$project/"
    npm install --silent --no-audit --no-fund --prefix "$project" >&2
    touch "$project/ready"
fi
# The files that have types.
"$project/node_modules/.bin/tsc" --project "$tests"
"$project/node_modules/.bin/biome" lint --error-on-warnings ebla/console/feeds.js ebla/console/search.js ebla/console/sql.js \
    ebla/console/files.js ebla/console/upload.js
NODE_PROJECT="$project" exec node "$tests/console_test.mjs" "${EBLA_BIN:-target/debug/ebla}" "$browser"
