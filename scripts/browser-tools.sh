# shellcheck shell=sh
# Sourced by the checks that drive Chromium. Sets $browser, and $project: a cache directory with their npm packages,
# made again when package.json changes. Only contributors need them.

browser=""
for name in "${CHROMIUM:-chromium}" chromium-browser google-chrome; do
    browser=${browser:-$(command -v "$name" || true)}
done
if [ -z "$browser" ] || ! command -v npm >/dev/null 2>&1; then
    echo "$(basename "$0" .sh): SKIPPED, npm or Chromium is not installed: NOTHING was tested in a browser" >&2
    exit 0
fi
manifest=cluster-tests/tests/console/package.json
sum=$(cksum <"$manifest" | tr ' ' '-')
project="${XDG_CACHE_HOME:-$HOME/.cache}/ebla/console-$sum"

if [ ! -e "$project/ready" ]; then
    rm -rf "$project"
    mkdir -p "$project"
    cp "$manifest" "$project/"
    npm install --silent --no-audit --no-fund --prefix "$project" >&2
    touch "$project/ready"
fi
