#!/bin/sh
# Builds the wheel of the Python package, installs it outside the checkout, and runs the tests of
# cluster-tests/clients/sdk against the binary in EBLA_BIN. Arguments go to pytest.
set -eu
cd "$(dirname "$0")/.."

tools=$(sh scripts/clients.sh --tools)
place=$(mktemp -d)
trap 'rm -rf "$place"' EXIT

# These levels reuse the libraries of the profile `test`. With that profile itself, cargo would build a test program.
"$tools/maturin" build --quiet --manifest-path sdk/python/Cargo.toml --features shared-build --compatibility linux \
    --config profile.dev.package.ebla-client.opt-level=1 --config profile.dev.package.ebla-kernel.opt-level=1 \
    --config profile.dev.package.ebla-proto.opt-level=1 --out "$place"
"$tools/pip" install --quiet --no-index --target "$place/python" "$place"/ebla-*-abi3-*.whl
sh scripts/sdk-js.sh build "$place/js"

PYTHONPATH=$place/python EBLA_JS_SCENARIO=$place/js/scenario.mjs sh scripts/clients.sh sdk -n2 "$@"
