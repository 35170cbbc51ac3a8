#!/bin/sh
# Cargo's C++ compiler in this workspace (.cargo/config.toml): compile-rocksdb.sh -O3 ... -o c.o -c rocksdb/db/c.cc
#
# RocksDB is the largest part of a first build. This script shortens it in four ways:
#
# - It uses clang, which the bindings need anyway, and which is faster than g++.
# - It precompiles the headers that most files include.
# - It leaves out the parts that Ebla never calls. The linker names a function that is missing.
# - It keeps each object in ~/.cache/ebla/rocksdb for all profiles and checkouts. That directory may be deleted.
#
# Set CXX to build with another compiler, and without this script.
set -eu

compiler=$(command -v clang++) || exec c++ "$@"

# Separates the source and the object from the flags.
source="" object="" previous=""
for argument; do
    case $previous in
        -c) source=$argument ;;
        -o) object=$argument ;;
    esac
    previous=$argument
done
case $source in
    rocksdb/*.cc) ;;
    *) exec "$compiler" "$@" ;;
esac
for argument; do
    shift
    case $argument in
        -c | -o | "$source" | "$object") ;;
        *) set -- "$@" "$argument" ;;
    esac
done

is_unused() {
    case ${1#rocksdb/} in
        utilities/transactions/snapshot_checker.cc) return 1 ;;
        db/experimental.cc | db/repair.cc | db/db_impl/db_impl_follower.cc) ;;
        table/adaptive/* | table/external_table.cc | table/sst_file_dumper.cc | test_util/transaction_* | tools/*) ;;
        utilities/agg_merge/* | utilities/backup/* | utilities/blob_db/* | utilities/cache_dump_* | utilities/cassandra/*) ;;
        utilities/debug.cc | utilities/env_mirror.cc | utilities/fault_injection_* | utilities/leveldb_options/*) ;;
        utilities/option_change_migration/* | utilities/persistent_cache/* | utilities/secondary_index/*) ;;
        utilities/simulator_cache/* | utilities/sorted_run_builder/* | utilities/transactions/*) ;;
        *) return 1 ;;
    esac
}
if is_unused "$source"; then
    exec "$compiler" "$@" -w -x c++ -c /dev/null -o "$object"
fi

# Prints all that the objects depend on. The working directory names the version of RocksDB. Each profile has the
# headers of the compression libraries at another path, so their contents count.
inputs() {
    pwd
    ls -lL "$compiler"
    for flag; do
        case $flag in
            /*) cat "$flag"/*.h 2>/dev/null || true ;;
            *) printf '%s\n' "$flag" ;;
        esac
    done
}
kept=${XDG_CACHE_HOME:-${HOME:-$OUT_DIR}/.cache}/ebla/rocksdb/$(inputs "$@" | cksum | tr ' ' -)/${source%.cc}.o
if cp "$kept" "$object" 2>/dev/null; then
    exit 0
fi

# Several calls run at once: the first one precompiles, and the others wait for it.
headers=$OUT_DIR/headers.pch
(
    flock 9
    [ -e "$headers" ] || "$compiler" "$@" -w -fpch-instantiate-templates -x c++-header "${0%.sh}.h" -o "$headers"
) 9>"$headers.lock" || true

# Some files clash with headers that they do not include themselves, and some clangs fail with new C++ libraries.
"$compiler" -include-pch "$headers" "$@" -w -c "$source" -o "$object" 2>/dev/null ||
    "$compiler" "$@" -w -c "$source" -o "$object" 2>/dev/null ||
    c++ "$@" -w -c "$source" -o "$object"

# A build goes on if the cache takes nothing.
{ mkdir -p "${kept%/*}" && cp "$object" "$kept.$$" && mv "$kept.$$" "$kept"; } 2>/dev/null || true
