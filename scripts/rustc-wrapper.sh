#!/bin/sh
# Cargo's wrapper of rustc for the crates of this workspace (.cargo/config.toml): rustc-wrapper.sh rustc ...
#
# It changes development builds in several ways for which Cargo has no setting. Release builds stay as they are.
case " $* " in
    *" opt-level=3 "* | *"/release/deps "* | *" --print"* | *" -vV "*) exec "$@" ;;
esac

# Test programs and examples compile without optimization, which would take far longer than it saves.
# Tests start the program `ebla` thousands of times. Linked to a fixed address, it needs no relocations at each start.
case " $* " in
    *" --test "* | *"/examples/"*) set -- "$@" -C opt-level=0 ;;
    *" --crate-name ebla "*" --crate-type bin "*) set -- "$@" -C relocation-model=static ;;
esac

# With TESTS_UNLINKED set, test programs are only checked.
case "${TESTS_UNLINKED:-} $* " in
    1*" --test "*)
        for argument; do
            shift
            [ "$argument" != --emit=dep-info,link ] || argument=--emit=dep-info,metadata
            set -- "$@" "$argument"
        done
        ;;
esac

# Clippy compiles as fast as rustc, so a separate pass would check every crate twice. Lints never fail a build:
# `make check-lint` fails on the warnings that Cargo has stored.
if clippy-driver --version >/dev/null 2>&1; then
    exec clippy-driver "$@" --cap-lints warn
fi
for argument; do
    [ "${before:-}" != --out-dir ] || : >"$argument/without-clippy"
    before=$argument
done
exec "$@"
