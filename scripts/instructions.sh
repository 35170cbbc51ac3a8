#!/bin/sh
# Counts the instructions of fixed pieces of work, and fails when one of them takes over 10 % more than
# the count that was last accepted.
#
#     scripts/instructions.sh            compares; the first run writes the counts instead
#     scripts/instructions.sh --write    accepts the counts of now
#
# The pieces are the tests in tabletserver/src/instruction_tests.rs. The accepted counts are in
# scripts/instructions.txt, with the compilers and the target that they hold for.
set -eu
cd "$(dirname "$0")/.."

accepted=scripts/instructions.txt
slack=10

case "${1:-}" in
    "" | --write) ;;
    *)
        echo "instructions: unknown argument $1: give --write or nothing" >&2
        exit 2
        ;;
esac

# RocksDB is most of a read, so its compiler counts too.
made_with="$(rustc -vV | awk '/^release:/ { release = $2 } /^host:/ { host = $2 }
    END { print "rustc " release " for " host }'), $(${CXX:-c++} --version | head -n 1)"

# Without the feature, rustix asks the kernel where its clocks are, and reads memory that valgrind has unmapped.
binary=$(cargo test --locked --release -p ebla-tabletserver --features rustix/use-libc-auxv --lib --no-run \
    --message-format=json-render-diagnostics | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1)
if [ -z "$binary" ]; then
    echo "instructions: the tests of ebla-tabletserver were not built: see the messages above" >&2
    exit 1
fi

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

"$binary" --list --format terse instruction_tests:: | sed -n 's/: test$//p' >"$scratch/pieces"
while read -r piece; do
    name=${piece##*::}
    echo "instructions: counting $name" >&2
    if ! valgrind --tool=callgrind --toggle-collect='*counted_work*' --callgrind-out-file="$scratch/profile" \
        "$binary" --exact "$piece" --test-threads=1 >"$scratch/log" 2>&1 </dev/null; then
        cat "$scratch/log" >&2
        echo "instructions: $name failed: see the messages above" >&2
        exit 1
    fi
    echo "$name $(awk '/^totals:/ { print $2 }' "$scratch/profile")" >>"$scratch/counts"
done <"$scratch/pieces"
if [ ! -s "$scratch/counts" ]; then
    echo "instructions: tabletserver/src/instruction_tests.rs has no tests: was the file renamed?" >&2
    exit 1
fi
if ! awk 'NF != 2 || $2 < 1000 { bad = 1 } END { exit bad }' "$scratch/counts"; then
    echo "instructions: callgrind did not find the function counted_work: is it inlined or renamed?" >&2
    exit 1
fi

write() {
    {
        echo "# Instructions of each piece of work: \`make instructions\` compares, ARGS=--write accepts new ones."
        echo "# $made_with"
        cat "$scratch/counts"
    } >"$accepted"
}

if [ ! -f "$accepted" ]; then
    write
    cat "$scratch/counts"
    echo "instructions: these are the first counts: commit $accepted" >&2
    exit 0
fi

is_worse=0
awk -v slack="$slack" '
    BEGIN { printf "%-28s %15s %15s %9s\n", "piece", "instructions", "before", "change" }
    /^#/ { next }
    FNR == NR { before[$1] = $2; next }
    # As text: the numbers of some versions of awk end at 2^31.
    !($1 in before) { printf "%-28s %15s %15s %9s\n", $1, $2, "-", "new"; next }
    {
        change = 100 * ($2 / before[$1] - 1)
        printf "%-28s %15s %15s %+8.1f%%\n", $1, $2, before[$1], change
        if (change > slack) worse = 1
        if (change < -slack) print "instructions: keep what " $1 " has gained with ARGS=--write" >"/dev/stderr"
    }
    END { exit worse }
' "$accepted" "$scratch/counts" || is_worse=1

if [ "${1:-}" = --write ]; then
    write
    echo "instructions: $accepted has the new counts" >&2
    exit 0
fi

if [ "$(sed -n 's/^# //p' "$accepted" | sed -n 2p)" != "$made_with" ]; then
    cat >&2 <<EOF
instructions: the accepted counts do not hold here, so the changes above say nothing of the code.
  accepted: $(sed -n 's/^# //p' "$accepted" | sed -n 2p)
  here:     $made_with
To compare two versions of the code on this machine, check out the older one and run
\`make instructions ARGS=--write\`. Then check out the newer one and run \`make instructions\`.
To change to these compilers for good, run \`make instructions ARGS=--write\` and commit $accepted.
EOF
    exit 1
fi
if [ "$is_worse" = 1 ]; then
    echo "instructions: a piece takes over $slack % more than before: find out why, or accept it with ARGS=--write" >&2
    exit 1
fi
