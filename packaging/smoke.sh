#!/bin/sh
# Installs a package, starts its services as their units say, uses them, and removes the package:
# smoke.sh PACKAGE. `scripts/deb-check.sh` runs it in a copy of a machine.
set -eu
unset EBLA_ENDPOINTS

dpkg --no-triggers --install "$1" >/dev/null
for service in ebla-master ebla-server ebla-worker; do
    # systemd makes the state directory and splits the options into words.
    install -d -o ebla -g ebla -m 700 "/var/lib/$service"
    command=$(sed -n 's/^ExecStart=//p' "/usr/lib/systemd/system/$service.service")
    (
        # shellcheck source=/dev/null
        . "/etc/default/$service"
        # shellcheck source=/dev/null
        . /etc/ebla/auth.env
        export EBLA_AUTH
        eval "exec setpriv --reuid ebla --regid ebla --clear-groups $command"
    ) >"/tmp/$service.log" 2>&1 &
done

EBLA_TOKEN=$(cat /etc/ebla/admin.token)
export EBLA_TOKEN
tries=0
until ebla table create packed --timeout 1s >/tmp/client.log 2>&1; do
    tries=$((tries + 1))
    if [ "$tries" = 30 ]; then
        tail -n 20 /tmp/ebla-master.log /tmp/ebla-server.log /tmp/client.log >&2
        exit 1
    fi
    sleep 0.5
done
ebla set packed key value >/dev/null
[ "$(ebla get packed key)" = value ]
EBLA_TOKEN="" ebla get packed key 2>&1 | grep -q "requires a token"
until ebla worker list | grep -q 7430 || [ $((tries += 1)) -gt 60 ]; do sleep 0.5; done
ebla sql "SELECT upper(value) FROM packed" | grep -q VALUE
[ -s /usr/share/man/man1/ebla-server-list.1.gz ]
completed=$(bash -c '. /usr/share/bash-completion/completions/ebla
    COMP_WORDS=(ebla table cr) COMP_CWORD=2; _ebla; echo "${COMPREPLY[@]}"')
[ "$completed" = create ]

dpkg --no-triggers --purge ebla >/dev/null 2>&1
# Purging keeps the data.
[ -s /var/lib/ebla-server/IDENTITY ]
