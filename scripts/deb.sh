#!/bin/sh
# Packs a binary of this checkout for Debian: deb.sh EBLA_BINARY DIRECTORY [COMMAND]. Prints the path of the
# package. With a command it is quicker: only that has manual pages, and the package is larger.
set -eu
cd "$(dirname "$0")/.."
binary=$1
out=$2

fail() {
    echo "deb: $1" >&2
    exit 1
}

for tool in cargo dpkg-deb dpkg-shlibdeps help2man python3 strip; do
    command -v "$tool" >/dev/null || fail "$tool is missing: run \`sh scripts/deps.sh deb\`"
done
std_notices=$(rustc --print sysroot)/share/doc/rust/COPYRIGHT-library.html
[ -s "$std_notices" ] || fail "$std_notices is missing: use a toolchain from rustup"

place=$(mktemp -d)
trap 'rm -rf "$place"' EXIT
root="$place/debian/ebla"
control="$root/DEBIAN"
doc="$root/usr/share/doc/ebla"

version=$("$binary" --version | cut -d ' ' -f 2)
if commit=$(git log -1 --format=%cd.%h --date=format:%Y%m%d%H%M 2>/dev/null); then
    version="$version+git$commit"
    SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
    export SOURCE_DATE_EPOCH
fi

mkdir -p "$control" "$root/usr/bin" "$root/usr/share/man/man1" "$doc" "$out"
# Names of functions stay, for backtraces.
strip --strip-debug -o "$root/usr/bin/ebla" "$binary"
install -m 755 "$root/usr/bin/ebla" "$place/ebla"
for service in ebla-master ebla-server ebla-worker; do
    install -D -m 644 "packaging/$service.service" "$root/usr/lib/systemd/system/$service.service"
    install -D -m 644 "packaging/$service.default" "$root/etc/default/$service"
done
install -D -m 644 packaging/completion.bash "$root/usr/share/bash-completion/completions/ebla"
cat packaging/copyright LICENSE-APACHE LICENSE-MIT >"$doc/copyright"
python3 packaging/notices.py >"$doc/third-party-notices"
gzip -9n "$doc/third-party-notices"
install -m 644 "$std_notices" "$doc/rust-std-notices.html"
gzip -9n <CHANGELOG.md >"$doc/changelog.gz"

# The manual pages of a command and of all below it, out of their --help: `pages table create`. Each call has
# its own variables, because a pipe begins another shell.
pages() {
    name=$(echo ebla "$@" | tr ' ' -)
    title=$(echo "$name" | tr a-z A-Z | sed 's/-/\\\\-/g')
    help=$("$place/ebla" "$@" -h)
    about=$(echo "$help" | head -n 1)
    help2man --no-info --section 1 --version-string "$version" --name "$about" "$place/ebla $*" >"$place/page"
    # The fourth line names the command for apropos.
    sed -e "s/^\.TH EBLA /.TH $title /" -e "4s/^ebla[a-z -]* \\\\-/$name \\\\-/" "$place/page" |
        gzip -9n >"$root/usr/share/man/man1/$name.1.gz"
    echo "$help" | awk '/^  [a-z]/ { print $1 }' |
        while read -r command; do [ "$command" = help ] || pages "$@" "$command"; done
}
pages ${3:+"$3"}

# dpkg-shlibdeps looks for a source package around the binary.
printf 'Source: ebla\n\nPackage: ebla\nArchitecture: any\n' >"$place/debian/control"
libraries=$(cd "$place" && dpkg-shlibdeps -O debian/ebla/usr/bin/ebla | sed -n 's/^shlibs:Depends=//p')

install -m 755 packaging/postinst packaging/prerm packaging/postrm "$control"
(cd "$root" && find etc -type f | sort | sed 's|^|/|') >"$control/conffiles"
architecture=$(dpkg --print-architecture)
cat >"$control/control" <<CONTROL
Package: ebla
Version: $version
Architecture: $architecture
Maintainer: Ebla maintainers <maintainers@ebla.invalid>
Section: database
Priority: optional
Depends: $libraries, passwd
Installed-Size: $(du -sk "$root" | cut -f 1)
Description: tablet cluster database
 Ebla keeps rows in key order on many servers, and serves reads and writes
 while its masters are down. Workers run SQL, feeds and search.
 .
 The package starts nothing: first edit ebla-master, ebla-server and
 ebla-worker in /etc/default.
CONTROL

package="$out/ebla_${version}_$architecture.deb"
level=9
[ $# -lt 3 ] || level=1
dpkg-deb --root-owner-group -Zgzip "-z$level" --build "$root" "$package" >/dev/null
echo "$package"
