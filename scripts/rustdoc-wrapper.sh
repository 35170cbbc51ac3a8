#!/bin/sh
# Stands in for rustdoc in `cargo test --doc`, and writes a library's documentation instead of running its examples.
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
exec rustdoc "$@" --document-private-items --deny warnings --out-dir "$DOC_DIR"
