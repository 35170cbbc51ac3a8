#!/bin/sh
# Stands in for rustdoc in `cargo test --doc`, and checks a library's documentation instead of running its examples.
#
# `cargo doc` would check every dependency again. `cargo test --doc` passes the libraries that are already built.
set -eu
case " $* " in
    *" --test "*) ;;
    *) exec rustdoc "$@" ;;
esac
for argument; do
    shift
    [ "$argument" = --test ] || set -- "$@" "$argument"
done
# `--check` writes no pages, which halves the time. The flag is not stable yet.
RUSTC_BOOTSTRAP=1 exec rustdoc "$@" --document-private-items --deny warnings -Zunstable-options --check
