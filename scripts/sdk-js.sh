#!/bin/sh
# Builds and checks the TypeScript package in a copy of its sources, so nothing is written into the checkout.
#
#   sdk-js.sh [SUITE...]  lints it, and runs the suites in sdk/js/test against the binary in EBLA_BIN
#   sdk-js.sh build DIR   only installs it into DIR, beside DIR/scenario.mjs
#
# The npm packages are cached. They are installed again when package.json changes.
set -eu

command -v npm >/dev/null 2>&1 || {
    echo "sdk-js: npm is missing: install Node.js 26 or newer, see https://nodejs.org/en/download" >&2
    exit 1
}
root=$(realpath "$(dirname "$0")/..")
[ "${1:-}" = build ] || EBLA_BIN=$(sh "$root/scripts/binary.sh")
export EBLA_BIN npm_config_audit=false npm_config_fund=false npm_config_update_notifier=false npm_config_prefer_offline=true

manifest=$root/sdk/js/package.json
tools="${XDG_CACHE_HOME:-$HOME/.cache}/ebla/sdk-js-$(cksum <"$manifest" | tr ' ' '-')"
mkdir -p "$tools"
(
    flock 9
    if [ ! -e "$tools/ready" ]; then
        rm -rf "$tools/node_modules"
        cp "$manifest" "$tools/"
        npm install --loglevel error --ignore-scripts --prefix "$tools" >&2
        touch "$tools/ready"
    fi
) 9>"$tools/lock"

copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
tar -C "$root" -c --exclude node_modules --exclude dist --exclude '*.tgz' \
    .gitignore Cargo.toml LICENSE-APACHE LICENSE-MIT package.json docs/typescript.md layers/replica/js sdk/js \
    cluster-tests/released/0.5.0/examples.md | tar -C "$copy" -x
package=$copy/sdk/js
ln -s "$tools/node_modules" "$package/node_modules"
(cd "$package" && npm pack --loglevel error --foreground-scripts >&2)

if [ "${1:-}" = build ]; then
    mkdir -p "${2:?give the directory to install into}"
    npm install --loglevel error --no-save --prefix "$2" "$package"/ebla-*.tgz >&2
    cp "$package/test/scenario.mjs" "$2/"
    exit
fi

CHROMIUM=$(command -v "${CHROMIUM:-chromium}" || command -v chromium-browser || command -v google-chrome || true)
export CHROMIUM
cd "$package"
npm run --silent lint
node test/main.mjs "$@"
