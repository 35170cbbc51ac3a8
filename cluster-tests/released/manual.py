#!/usr/bin/env python3
"""Records the examples of a manual, so that later releases can run them.

usage: manual.py CHECKOUT DIRECTORY     (`make.py` calls it for this checkout)

DIRECTORY gets
  examples.rs  each Rust example as a function, for `cluster-tests/tests/processes/released/examples.rs`
  examples.md  those in Python and JavaScript, for `clients/harness/examples.py` and `sdk/js/test/examples.mjs`

An example is named after its page and its place among those of its language there, such as `client_2`.
"""
import re
import sys
from collections.abc import Iterator
from pathlib import Path

NOTE = "`released/manual.py` has recorded these examples from the manual of the release."
RULE = "Change one only by an upgrade step of the changelog, and quote that step in a comment."

RUST_HEAD = f"""//! {NOTE}
//! {RULE}

#![allow(unused_imports, unused_variables, clippy::ptr_arg, reason = "examples are fragments")]

use super::given::*;
"""

# A string with an address or a path of the reader's machine.
PLACE = r'"(?:[^" ]+:\d{4}|\.?/[^" ]+|\w+\.png)"'


def blocks(checkout: str, languages: str) -> Iterator[tuple[str, str]]:
    """The name and the code of each example."""
    root = Path(checkout)
    pages = {"readme": root / "README.md", "package": root / "sdk/js/README.md"}
    pages |= {page.stem.replace("-", "_"): page for page in sorted(root.glob("docs/*.md"))}
    pages |= {"reference_" + page.stem.replace("-", "_"): page for page in sorted(root.glob("docs/reference/*.md"))}
    for name, page in pages.items():
        found = re.findall(rf"^```(?:{languages})\n(.*?)^```$", page.read_text("utf-8"), re.DOTALL | re.MULTILINE)
        yield from ((f"{name}_{number}", code) for number, code in enumerate(found, 1))


def function(name: str, code: str) -> str:
    body = re.sub(PLACE, r"local(\g<0>)", code) + ("run_main(main)" if "fn main()" in code else "Ok(())")
    body = re.sub(r"(?m)^(?=.)", "    ", body)
    return f"\npub async fn {name}(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {{\n{body}\n}}\n"


def record(checkout: str, out: str) -> None:
    functions = (function(*example) for example in blocks(checkout, "rust(?:,ignore)?"))
    Path(out, "examples.rs").write_text(RUST_HEAD + "".join(functions), "utf-8")
    text = f"# Examples\n\n{NOTE}\n{RULE}\n"
    for language, fences in ("python", "python"), ("js", "js|ts"):
        text += "".join(f"\n```{language} {name}\n{code}```\n" for name, code in blocks(checkout, fences))
    Path(out, "examples.md").write_text(text, "utf-8")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    record(*sys.argv[1:])
