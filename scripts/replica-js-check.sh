#!/bin/sh
# Checks /v1/replica.js and examples/todo in Chromium. An argument selects the tests whose names match it.
set -eu
cd "$(dirname "$0")/.."

browser="" project=""
# shellcheck source=/dev/null
. scripts/browser-tools.sh
tests=cluster-tests/tests/browser_replicas

"$project/node_modules/.bin/tsc" --project "$tests"
"$project/node_modules/.bin/tsc" --checkJs --noEmit --strict --noImplicitAny false --skipLibCheck --target es2024 --module preserve \
    --baseUrl "$project/node_modules" --typeRoots "$project/node_modules/@types" --types node "$tests"/*.mjs bench/pouchdb/measure.mjs
"$project/node_modules/.bin/biome" lint --error-on-warnings layers/replica/js examples/todo bench/pouchdb "$tests"
NODE_PROJECT="$project" EBLA_BIN="${EBLA_BIN:-target/debug/ebla}" CHROMIUM="$browser" exec node "$tests/main.mjs" "$@"
