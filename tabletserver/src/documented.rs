//! Compares the worked bytes of `docs/internals/formats.md` with what the code writes.
//!
//! A block of worked bytes is fenced and named: ```` ```bytes NAME ````. Its lines hold bytes
//! in hexadecimal, then, after `;`, what they mean.

/// The page. It is read at run time, so that an edit of it rebuilds nothing. Tests run in their crate's folder.
pub(crate) fn page() -> String {
    std::fs::read_to_string("../docs/internals/formats.md").expect("the manual lies beside the crate")
}

/// Panics unless the block `name` holds exactly `bytes`.
pub(crate) fn check(name: &str, bytes: &[u8]) {
    let text = page();
    let fence = format!("```bytes {name}\n");
    let (_, block) = text.split_once(&fence).unwrap_or_else(|| panic!("no block {name}"));
    let (block, _) = block.split_once("```").expect("a block ends");
    let code = block.lines().map(|line| line.split(';').next().unwrap_or(""));
    let documented: Vec<String> =
        code.flat_map(|line| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>()).collect();
    let written: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(documented.join(" "), written.join(" "), "worked bytes of {name}");
}
