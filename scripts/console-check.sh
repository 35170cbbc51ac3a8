#!/bin/sh
# Drives the console of `ebla dev` in Chromium.
set -eu
cd "$(dirname "$0")/.."

browser="" project=""
# shellcheck source=/dev/null
. scripts/browser-tools.sh
tests=cluster-tests/tests/console

# The files that have types.
"$project/node_modules/.bin/tsc" --project "$tests"
"$project/node_modules/.bin/biome" lint --error-on-warnings ebla/console/feeds.js ebla/console/search.js ebla/console/sql.js \
    ebla/console/files.js ebla/console/upload.js ebla/console/cell.js ebla/console/cells.js
NODE_PROJECT="$project" exec node "$tests/console_test.mjs" "${EBLA_BIN:-target/debug/ebla}" "$browser"
