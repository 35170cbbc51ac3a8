#!/bin/sh
# Cargo's C++ compiler in this workspace (.cargo/config.toml): compile-rocksdb.sh -O1 ... -o c.o -c rocksdb/db/c.cc
#
# RocksDB is the largest part of a first build. This script shortens development builds in five ways:
#
# - It uses clang, which the bindings need anyway, and which is faster than g++.
# - It compiles the sources in groups (a unity build, which RocksDB supports), so that headers and templates are
#   compiled once for each group. The first source of a group gets the whole object, and the others an empty one.
# - It leaves out the parts that Ebla never calls. The linker names a function that is missing.
# - It does not optimize the parts that Ebla links but rarely calls.
# - It keeps each object in ~/.cache/ebla/rocksdb for all checkouts. That directory may be deleted.
#
# A release uses the system's compiler on all sources, with no cache. Set CXX to do the same for development.
set -eu

# Cargo sets this for build scripts.
[ "${PROFILE:-}" = debug ] || exec c++ "$@"

# Larger groups take less CPU in all, but more memory, and they keep fewer cores busy.
GROUP_SOURCES=48

UNUSED='^(db/(experimental|repair|db_impl/db_impl_follower)\.cc'
UNUSED="$UNUSED"'|table/(adaptive/|external_table\.cc|sst_file_dumper\.cc)|test_util/transaction_|tools/'
UNUSED="$UNUSED"'|utilities/(agg_merge/|backup/|blob_db/|cache_dump_|cassandra/|debug\.cc|env_mirror\.cc'
UNUSED="$UNUSED"'|fault_injection_|leveldb_options/|option_change_migration/|persistent_cache/|secondary_index/'
UNUSED="$UNUSED"'|simulator_cache/|sorted_run_builder/|transactions/))'
USED_AFTER_ALL=utilities/transactions/snapshot_checker.cc

COLD='^(db/(blob/|compaction/compaction_(picker_fifo|picker_universal|service_job)|event_helpers|forward_iterator'
COLD="$COLD"'|db_impl/(compacted_|db_impl_(debug|experimental|readonly|secondary))|import_column_|internal_stats|wide/)'
COLD="$COLD"'|env/(env_chroot|env_encryption|file_system_tracer|fs_on_demand|fs_remap|mock_env)'
COLD="$COLD"'|memtable/(hash_|vectorrep|wbwi_)|monitoring/(in_memory_|persistent_|statistics|thread_status)|options/'
COLD="$COLD"'|table/(block_based/block_based_table_factory|cuckoo/|plain/)|trace_replay/|utilities/)'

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
# The crate of the bindings lists the sources. Without that list, or outside it, a source is compiled alone.
grep -qsxF "${source#rocksdb/}" rocksdb_lib_sources.txt || exec "$compiler" "$@"
for argument; do
    shift
    case $argument in
        -c | -o | "$source" | "$object") ;;
        *) set -- "$@" "$argument" ;;
    esac
done

# Prints the includes of the group that this source begins, if any, among the sources that grep selects with these flags.
# The crate brings its own build_version.cc.
includes() {
    { grep -Ev "$UNUSED|^util/build_version\.cc|^$" rocksdb_lib_sources.txt && echo "$USED_AFTER_ALL"; } | grep "$@" |
        awk -v first="${source#rocksdb/}" -v size=$GROUP_SOURCES '
            (NR - 1) % size == 0 { inside = ($0 == first) }
            inside { print "#include \"" $0 "\"" }'
}
group=$(includes -Ev "$COLD")
if [ -z "$group" ]; then
    group=$(includes -E "$COLD")
    [ "${OPT_LEVEL:-}" != 1 ] || set -- "$@" -O0
fi
if [ -z "$group" ]; then
    exec "$compiler" -x c++ -c /dev/null -o "$object"
fi

# Prints all that the object depends on. The working directory names the version of RocksDB. Each profile has the
# headers of the compression libraries at another path, so their contents count.
inputs() {
    pwd
    ls -lL "$compiler"
    echo "$group"
    for flag; do
        case $flag in
            /*) cat "$flag"/*.h 2>/dev/null || true ;;
            *) printf '%s\n' "$flag" ;;
        esac
    done
}
kept=${XDG_CACHE_HOME:-${HOME:-$OUT_DIR}/.cache}/ebla/rocksdb/$(inputs "$@" | cksum | tr ' ' -).o
if cp "$kept" "$object" 2>/dev/null; then
    exit 0
fi

# With huge pages the compiler is a little faster.
export GLIBC_TUNABLES="${GLIBC_TUNABLES:-glibc.malloc.hugetlb=1}"

# Some clangs fail with new C++ libraries.
echo "$group" >"$object.cc"
"$compiler" "$@" -w -c "$object.cc" -o "$object" 2>/dev/null || c++ "$@" -w -c "$object.cc" -o "$object"

# A build goes on if the cache takes nothing.
{ mkdir -p "${kept%/*}" && cp "$object" "$kept.$$" && mv "$kept.$$" "$kept"; } 2>/dev/null || true
