#!/bin/sh
# Installs what the build needs and the machine lacks; does nothing when all is there.
#
# clang and libclang: RocksDB and its bindings. g++: the C++ library, and files that clang cannot compile.
# protobuf-compiler: the masters' Raft library. curl: tests run the commands of docs/http.md.
# `deps.sh check` adds what only `make check` needs, `deps.sh deb` what packs a Debian package,
# `deps.sh partitions` hosts on one machine, `deps.sh instructions` valgrind.
set -eu

needed="clang libclang-dev protobuf-compiler g++ curl"
if [ "${1:-}" = deb ] || [ "${1:-}" = check ]; then
    needed="$needed dpkg-dev help2man"
fi
if [ "${1:-}" = check ]; then
    needed="$needed iproute2 postgresql shellcheck"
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

if [ "${1:-}" = check ] && command -v python3 >/dev/null 2>&1; then
    python3 -c 'import ensurepip, venv' 2>/dev/null || missing="$missing python3-venv"
fi

if [ -n "$missing" ]; then
    echo "deps: installing$missing" >&2
    as_root=""
    if [ "$(id -u)" != 0 ]; then
        as_root="sudo"
    fi
    $as_root apt-get update -qq
    # shellcheck disable=SC2086 # a list of words
    DEBIAN_FRONTEND=noninteractive $as_root apt-get install -y -qq --no-install-recommends $missing
fi

if ! command -v cargo >/dev/null 2>&1; then
    echo "deps: cargo is missing: install Rust 1.95 or newer, see https://rustup.rs" >&2
    exit 1
fi
