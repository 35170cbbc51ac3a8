#!/bin/sh
# Makes targets one after the other, up to the first that fails, and prints how long each took: check.sh PART...
#
# In A,B+C,D the parts A and B run beside C and D. They get only the CPU time that those leave.
set -u

results=$(mktemp -d)
trap 'rm -rf "$results"' EXIT
# Parts in the background ignore Ctrl-C.
trap 'kill 0' INT
status=0 made=""
began=$(date +%s)

# Makes parts, but none that was made before, and notes their times: run A,B [COMMAND THAT RUNS MAKE]
run() {
    list=$1
    shift
    for part in $(echo "$list" | tr , ' '); do
        echo "== make $part"
        since=$(date +%s)
        # shellcheck disable=SC2086
        if "$@" ${MAKE:-make} --no-print-directory $made "$part"; then result=ok; else result=FAILED; fi
        printf '%-16s %5d s  %s%s\n' "$part" $(($(date +%s) - since)) $result "${1:+, beside others}" >>"$results/times"
        [ $result = ok ] || return 1
        made="$made --assume-old=$part"
    done
}

for parts; do
    beside=""
    case $parts in *+*)
        run "${parts%+*}" chrt --idle 0 >"$results/beside" 2>&1 &
        beside=$!
        ;;
    esac
    run "${parts#*+}" || status=1
    if [ -n "$beside" ]; then
        wait "$beside" || status=1
        cat "$results/beside"
    fi
    [ $status = 0 ] || break
done
printf '\n%s\n%-16s %5d s\n' "$(cat "$results/times")" total $(($(date +%s) - began))
exit $status
