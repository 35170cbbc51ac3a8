#!/bin/sh
# Makes targets one after the other, up to the first that fails, and prints how long each took: check.sh PART...
set -u

times="" status=0
began=$(date +%s)
for part; do
    echo "== make $part"
    since=$(date +%s)
    ${MAKE:-make} --no-print-directory "$part" || status=$?
    result=$([ $status = 0 ] && echo ok || echo FAILED)
    times="$times$(printf '\n%-16s %5d s  %s' "$part" $(($(date +%s) - since)) "$result")"
    [ $status = 0 ] || break
done
printf '%s\n%-16s %5d s\n' "$times" total $(($(date +%s) - began))
exit $status
