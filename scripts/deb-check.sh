#!/bin/sh
# Packs a binary, checks its notices, and installs and starts it in a throw-away copy of this machine's root:
# deb-check.sh EBLA_BINARY. All files that the copy writes stay in memory and go with its mounts. The copy has
# its own network. Needs root.
set -eu
cd "$(dirname "$0")/.."

fail() {
    echo "deb-check: $1" >&2
    exit 1
}

for tool in ip nm setpriv unshare; do
    command -v "$tool" >/dev/null || fail "$tool is missing: run \`sh scripts/deps.sh check\`"
done

place=$(mktemp -d)
trap 'rm -rf "$place"' EXIT
package=$(sh scripts/deb.sh "$1" "$place" server)

dpkg-deb --extract "$package" "$place/files"
nm --no-sort "$place/files/usr/bin/ebla" | grep -q ebla_kernel || fail "the program has no symbols: do not strip it"
doc=$place/files/usr/share/doc/ebla
grep -q 'Rust Standard Library' "$doc/rust-std-notices.html" || fail "the standard library has no notice"
gunzip "$doc/third-party-notices.gz"
cargo tree --locked --package ebla --edges normal,no-proc-macro --prefix none >"$place/crates"
missing=$(awk 'FILENAME == ARGV[1] { if (/^[^ ]/) crate = $1 " " $2; if (/^    \[[0-9]+\] /) noticed[crate]; next }
    $1 !~ /^ebla/ && !(($1 " " $2 ":") in noticed) { print $1 }' "$doc/third-party-notices" "$place/crates")
[ -z "$missing" ] || fail "packaging/notices.py gives no notice for: $missing"
# Words from the notices of RocksDB, LevelDB, zstd, lz4, xxHash, SQLite and ring, and from a NOTICE file.
for words in 'Facebook, Inc' 'The LevelDB Authors' 'For Zstandard software' 'LZ4 Library' 'xxHash - ' \
    'here is a blessing' 'Brian Smith' 'Apache DataFusion$'; do
    grep -q "$words" "$doc/third-party-notices" || fail "packaging/notices.py gives no notice with: $words"
done

unshare --mount --net --pid --fork true || fail "the installation needs namespaces: run this as root"
cp packaging/smoke.sh "$place"
mkdir "$place/copy"

status=0
# shellcheck disable=SC2016 # the inner shell expands them
unshare --mount --net --pid --fork --kill-child sh -eu -c '
    ip link set lo up
    mount --make-rprivate /
    mount -t tmpfs tmpfs "$1/copy"
    cd "$1/copy"
    mkdir upper work root
    mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root || exit 99
    cp "$1/smoke.sh" "$2" root/tmp
    cd root
    mount -t proc proc proc
    mount --rbind /dev dev
    exec chroot . sh /tmp/smoke.sh "/tmp/$(basename "$2")"
' sh "$place" "$package" || status=$?
case $status in
    0) echo "deb-check: ok" ;;
    99) fail "the installation needs overlay mounts: run this on a machine that has them" ;;
    *) exit 1 ;;
esac
