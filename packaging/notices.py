"""Prints the licence notices of all third-party code that is linked into `ebla`.

The notices come from the sources that Cargo builds, so they include the C and C++ libraries that crates bundle.
Build scripts, macros and tests are not linked, and are left out. The script fails if it finds no licence for a crate.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TypedDict

ROOT = Path(__file__).resolve().parent.parent
NOTICE_NAME = re.compile(r"(\w+-|un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
COMMENT = re.compile(r"/\*.*?\*/|(?://[^\n]*\n)+", re.DOTALL)

# No code of these directories is linked.
UNUSED_DIRECTORIES = {"contrib", "examples", "images", "programs", "range_tree", "tests"}
# RocksDB and zstd offer the GPL as an alternative. Ebla takes them under Apache-2.0 and BSD-3-Clause.
UNUSED_LICENCES = {"rocksdb/COPYING", "zstd/COPYING"}

# Bundled code whose notice is only in a comment.
SOURCES_WITH_NOTICES = {
    "librocksdb-sys": ["rocksdb/include/rocksdb/db.h", "rocksdb/util/xxhash.h", "rocksdb/util/xxph3.h"],
    "libsqlite3-sys": ["sqlite3/sqlite3.h"],
    "lua-src": ["lua-5.1.5/lua.h"],
    "lz4-sys": ["liblz4/lib/xxhash.c"],
    # The licence of protobuf, whose well-known types are compiled in.
    "protox": ["tests/data/google/unittest_no_field_presence.proto"],
    "tonic-health": ["proto/health.proto"],
    "tonic-reflection": ["proto/reflection_v1.proto"],
    "tonic-types": ["proto/error_details.proto", "proto/status.proto"],
    "zstd-sys": ["zstd/lib/dictBuilder/divsufsort.c"],
}


class Crate(TypedDict):
    """A package in the output of `cargo metadata`."""

    name: str
    version: str
    source: str | None
    license: str | None
    authors: list[str]
    repository: str | None
    manifest_path: str


def cargo(arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments.split(), "--locked"], cwd=ROOT, encoding="utf-8")


def linked_crates() -> list[Crate]:
    # `cargo metadata` alone would add what the features of other workspace members need.
    tree = cargo("tree --package ebla --edges normal,no-proc-macro --prefix none")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    crates: list[Crate] = json.loads(cargo("metadata --format-version 1 --filter-platform host-tuple"))["packages"]
    # A build script compiles these sources into the program.
    linked |= {(crate["name"], f"v{crate['version']}") for crate in crates if crate["name"] == "lua-src"}
    return [crate for crate in crates if crate["source"] and (crate["name"], f"v{crate['version']}") in linked]


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace")


def shipped_notices(crate: Crate) -> Iterator[tuple[str, str]]:
    """Yields the path and the text of each notice in a crate."""
    root = Path(crate["manifest_path"]).parent
    for directory, subdirectories, files in os.walk(root):
        subdirectories[:] = sorted(set(subdirectories) - UNUSED_DIRECTORIES)
        for file in sorted(filter(NOTICE_NAME.match, files)):
            path = str(Path(directory, file).relative_to(root))
            if path not in UNUSED_LICENCES:
                yield path, read(root / path)
    for path in SOURCES_WITH_NOTICES.get(crate["name"], []):
        source = read(root / path) if (root / path).exists() else ""
        comments = [comment for comment in COMMENT.findall(source) if "copyright" in comment.lower()]
        if not comments:
            sys.exit(f"notices: {root / path} has no notice: update SOURCES_WITH_NOTICES in {__file__}")
        yield path, "\n".join(comments)


def standard_licence(crate: Crate) -> str:
    """The text for a crate that names its licence, but ships no file for it."""
    choices = re.split(r" OR | ?/ ?", crate["license"] or "")
    if not any(" AND " in choice for choice in choices):
        if "Apache-2.0" in choices:
            return read(ROOT / "LICENSE-APACHE")
        if "MIT" in choices:
            holders = ", ".join(crate["authors"]) or f"the authors of {crate['name']}"
            return re.sub(r"Copyright \(c\).*", f"Copyright (c) {holders}", read(ROOT / "LICENSE-MIT"))
    sys.exit(f"notices: {crate['name']} ships no text for its licence, {crate['license']}: add one in {__file__}")


def main() -> None:
    lines = ["Third-party code in Ebla", "", "Each crate lists its notices. Their numbered texts follow the list."]
    numbers: dict[str, int] = {}
    for crate in linked_crates():
        notices = dict(shipped_notices(crate))
        # A file in a subdirectory covers only bundled code.
        if all("/" in path or path.startswith("NOTICE") for path in notices):
            notices["standard text (the crate ships none)"] = standard_licence(crate)
        lines += ["", f"{crate['name']} v{crate['version']}: {crate['license'] or 'see its notices'}"]
        lines += [f"    {origin}" for origin in [crate["repository"], *crate["authors"]] if origin]
        for path, text in notices.items():
            number = numbers.setdefault(text.strip("\n"), len(numbers) + 1)
            lines.append(f"    [{number}] {path}")
    for text, number in numbers.items():
        lines += ["", f" [{number}] ".center(80, "="), "", text]
    sys.stdout.buffer.write("\n".join([*lines, ""]).encode())


if __name__ == "__main__":
    main()
