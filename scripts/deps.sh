#!/bin/sh
# Installs what the build needs and the machine lacks; does nothing when all is there.
#
# clang and libclang: RocksDB and its bindings. g++: the C++ library, and files that clang cannot compile.
# protobuf-compiler: the masters' Raft library. curl: tests run the commands of docs/http.md.
# `deps.sh test` adds what `make test` needs, `deps.sh check` also the rest of `make check`,
# `deps.sh deb` what packs a Debian package, `deps.sh image` also a container image,
# `deps.sh partitions` hosts on one machine, `deps.sh instructions` valgrind.
set -eu

needed="clang libclang-dev protobuf-compiler g++ curl"
if [ "${1:-}" = deb ] || [ "${1:-}" = image ] || [ "${1:-}" = check ]; then
    needed="$needed dpkg-dev help2man python3"
fi
if [ "${1:-}" = image ]; then
    needed="$needed buildah debootstrap"
fi
if [ "${1:-}" = test ] || [ "${1:-}" = check ]; then
    needed="$needed ca-certificates iproute2 jq mount postgresql redis-tools"
    # Python often comes from elsewhere.
    python3 -c 'import ensurepip, venv' 2>/dev/null || needed="$needed python3 python3-venv"
fi
if [ "${1:-}" = check ]; then
    needed="$needed rsync shellcheck"
    needed="$needed golang-go golang-google-grpc-dev protoc-gen-go protoc-gen-go-grpc"
    # Otherwise gRPC gets version 1.3 of this library, which panics on the messages of protoc-gen-go.
    needed="$needed golang-github-golang-protobuf-1-5-dev"
    # The Node.js of Debian and Ubuntu is too old.
    if ! command -v npm >/dev/null 2>&1 || ! node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2>/dev/null; then
        echo "deps: Node.js 26 or newer with npm is missing: install it, see https://nodejs.org/en/download" >&2
        exit 1
    fi
    # Ubuntu has it only as a snap.
    if grep -qs '^ID=debian' /etc/os-release; then
        needed="$needed chromium"
    fi
fi
if [ "${1:-}" = partitions ]; then
    needed="$needed iproute2 nftables"
fi
if [ "${1:-}" = instructions ]; then
    needed="$needed valgrind"
fi

if ! command -v dpkg-query >/dev/null 2>&1; then
    for tool in clang protoc g++; do
        command -v "$tool" >/dev/null 2>&1 || {
            echo "deps: $tool is missing and this is not Debian: install the equivalents of: $needed" >&2
            exit 1
        }
    done
    exit 0
fi

missing=""
for package in $needed; do
    state=$(dpkg-query -W -f='${Status}' "$package" 2>/dev/null || true)
    case "$state" in
        *"ok installed") ;;
        *) missing="$missing $package" ;;
    esac
done

if [ -n "$missing" ]; then
    echo "deps: installing$missing" >&2
    as_root=""
    if [ "$(id -u)" != 0 ]; then
        as_root="sudo"
        command -v sudo >/dev/null 2>&1 || {
            echo "deps: sudo is missing: as root, run apt-get install$missing" >&2
            exit 1
        }
    fi
    $as_root apt-get update -qq
    # shellcheck disable=SC2086 # a list of words
    $as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $missing
fi

if ! command -v cargo >/dev/null 2>&1; then
    echo "deps: cargo is missing: install Rust 1.100 or newer, see https://rustup.rs" >&2
    exit 1
fi
