#!/bin/sh
# Builds the example of `embedded/` as a program of its own outside the checkout, and runs it twice:
# embedding-check.sh TARGET_DIR [--alone]
#
# The program takes the profile and the features of this workspace, so that no foreign crate is compiled again. With
# --alone it has nothing but the lines of docs/embedding.md, and everything is compiled: that takes minutes.
set -eu
cd "$(dirname "$0")/.."
checkout=$PWD
target=$1

place=$(mktemp -d)
trap 'rm -rf "$place"' EXIT
mkdir "$place/src"
cp embedded/examples/visits.rs "$place/src/main.rs"
cp Cargo.lock "$place"
cat >"$place/Cargo.toml" <<END
[package]
name = "visits-outside"
edition = "2024"

[dependencies]
ebla-embedded = { path = "$checkout/embedded" }
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
END
if [ "${2:-}" != --alone ]; then
    {
        printf 'ebla-features = { path = "%s/libs/features" }\n\n' "$checkout"
        sed -n '/^\[profile\.dev/,/^$/p' Cargo.toml
    } >>"$place/Cargo.toml"
    export CXX="${CXX:-$checkout/scripts/compile-rocksdb.sh}"
fi

cd "$place"
cargo build --quiet --target-dir "$target" 2>log || {
    cat log >&2
    exit 1
}
for runs in 1 2; do
    said=$("$target/debug/visits-outside" data)
    if [ "$said" != "runs: Counter($runs)" ]; then
        echo "embedding-check: run $runs printed: $said" >&2
        exit 1
    fi
done
echo "embedding-check: ok"
