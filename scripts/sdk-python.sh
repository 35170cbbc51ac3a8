#!/bin/sh
# Builds the wheel of the Python package, installs it outside the checkout, and runs the tests of
# cluster-tests/clients/sdk against the binary in EBLA_BIN. Arguments go to pytest.
set -eu
cd "$(dirname "$0")/.."

tools=$(sh scripts/clients.sh --tools)
place=$(mktemp -d)
trap 'rm -rf "$place"' EXIT

"$tools/maturin" build --quiet --manifest-path sdk/python/Cargo.toml --profile test --features shared-build \
    --compatibility linux --out "$place"
"$tools/pip" install --quiet --no-index --target "$place/python" "$place"/ebla-*-abi3-*.whl
sh scripts/sdk-js.sh build "$place/js"

PYTHONPATH=$place/python EBLA_JS_SCENARIO=$place/js/scenario.mjs sh scripts/clients.sh sdk -n2 "$@"
