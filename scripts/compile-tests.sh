#!/bin/sh
# Cargo's wrapper of rustc for the crates of this workspace (.cargo/config.toml): compile-tests.sh rustc ...
#
# The development profile optimizes our libraries a little, because real processes and the simulator run them.
# Cargo has no separate setting for test programs and examples, and optimizing those takes far longer than it
# saves. So this script compiles them without optimization. Release builds stay as they are.
case " $* " in
    *" opt-level=1 "*) ;;
    *) exec "$@" ;;
esac
case " $* " in
    *" --test "* | *"/examples/"*) exec "$@" -C opt-level=0 ;;
    *) exec "$@" ;;
esac
