#!/bin/sh
# Lints the protos with buf. The linter is a pinned npm package in a cache directory of its
# own; only contributors need it.
set -eu
cd "$(dirname "$0")/.."

version=1.76.0
home="${XDG_CACHE_HOME:-$HOME/.cache}/ebla/buf-$version"
buf="$home/node_modules/.bin/buf"

if [ ! -x "$buf" ]; then
    if ! command -v npm >/dev/null 2>&1; then
        echo "lint-protos: npm is missing: install Node.js 26 or newer, see https://nodejs.org/en/download" >&2
        exit 1
    fi
    mkdir -p "$home"
    npm install --silent --no-audit --no-fund --prefix "$home" "@bufbuild/buf@$version" >&2
fi
cd proto
"$buf" lint
echo "lint-protos: ok"
