//! Generates the pages of `docs/reference/` that need no build: errors, metrics and limits.
//! `ebla/tests/program/reference.rs` generates the others.
//!
//! The code decides which rows exist, and fills their names, types and numbers. People write the other cells.

use ebla_tidy::constants::{Constant, Constants};
use ebla_tidy::reference::{header, regenerate, row};
use ebla_tidy::{Source, cells, check, read, sources};
use std::collections::{BTreeMap, BTreeSet};

/// The sources of the product.
fn product() -> Vec<Source> {
    sources().into_iter().filter(|source| !source.is_test() && !source.path.starts_with("bench/")).collect()
}

/// The text between `start` and `end`, wherever `start` occurs.
fn between<'a>(text: &'a str, start: &'a str, end: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(start).skip(1).filter_map(move |rest| Some(rest.split_once(end)?.0))
}

/// `FailedPrecondition` as gRPC writes it: `FAILED_PRECONDITION`.
fn canonical(code: &str) -> String {
    let mut name = String::new();
    for (at, letter) in code.char_indices() {
        if at > 0 && letter.is_ascii_uppercase() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// Every reason with its gRPC code and its exit code. Those that only the command line has lack the former.
fn reasons() -> BTreeMap<String, [String; 2]> {
    let exit = read("ebla/src/exit.rs");
    let number = |name: &str| {
        let start = format!("const {name}: u8 = ");
        between(&exit, &start, ";").next().unwrap_or_else(|| panic!("no exit code {name}")).to_owned()
    };
    let mut reasons = BTreeMap::new();
    // `Self { code: USAGE, reason: "BAD_REQUEST", ... }`
    for (code, rest) in between(&exit, "Self { code: ", "\",").filter_map(|it| it.split_once(", reason: \""))
    {
        reasons.insert(rest.to_owned(), ["-".to_owned(), number(code)]);
    }
    // `Reason::BadQuery | Reason::BadRequest => USAGE,`
    let arms = between(&exit, "fn code_of", "\n}")
        .flat_map(|body| body.split(','))
        .filter_map(|arm| arm.split_once("=>"));
    let exits: BTreeMap<&str, &str> = arms
        .flat_map(|(names, code)| between(names, "Reason::", " ").map(|name| (name.trim(), code.trim())))
        .collect();
    // `BadRequest = "BAD_REQUEST", InvalidArgument;`
    for line in read("proto/src/error.rs").lines() {
        if let [name, reason, code] = line.trim().split('"').collect::<Vec<_>>()[..]
            && let (Some(name), Some(code)) = (name.strip_suffix(" = "), code.strip_prefix(", "))
        {
            reasons.insert(reason.to_owned(), [canonical(code.trim_end_matches(';')), number(exits[name])]);
        }
    }
    assert!(reasons.len() > 40, "the reasons were not found in the sources: {reasons:?}");
    reasons
}

#[test]
fn errors() {
    let mut complaints = Vec::new();
    regenerate("errors", |old| {
        let mut table = header(&["Reason", "gRPC code", "Exit", "Meaning", "What to do"]);
        for (reason, [code, exit]) in reasons() {
            let name = format!("`{reason}`");
            let written = old.lines().map(cells).find(|row| row.len() == 5 && row[0] == name);
            let (meaning, next) = written.map(|row| (row[3], row[4])).unwrap_or_default();
            if meaning.is_empty() || next.is_empty() {
                complaints.push(format!("docs/reference/errors.md: write what {name} means, and what to do"));
            }
            table += &row(&[&name, &code, &exit, meaning, next]);
        }
        table
    });
    check(complaints);
}

/// What `{what}` stands for in names of metrics: see `tabletserver/src/copies/backup/work.rs`.
const WHAT: [&str; 2] = ["export", "import"];

/// `libs/inspect/src/metrics.rs` gives buckets to these histograms. The others are exported as summaries.
const WITH_BUCKETS: &str = "_statement_seconds";

/// Every metric with its type and its labels, in backticks.
fn exported() -> BTreeMap<String, (&'static str, BTreeSet<String>)> {
    let mut metrics = BTreeMap::new();
    for source in product() {
        for kind in ["counter", "gauge", "histogram"] {
            // `counter!("ebla_kv_requests_total", "call" => "get")`
            for arguments in between(&source.text, &format!("{kind}!("), ")") {
                let parts: Vec<&str> = arguments.split('"').collect();
                let Some(name) = parts.get(1).filter(|name| name.starts_with("ebla_")) else { continue };
                let kind =
                    if kind == "histogram" && !name.ends_with(WITH_BUCKETS) { "summary" } else { kind };
                let labels = parts.windows(2).filter(|pair| pair[1].starts_with(" =>"));
                for what in WHAT {
                    let name = format!("`{}`", name.replace("{what}", what));
                    let (_, known) = metrics.entry(name).or_insert((kind, BTreeSet::new()));
                    known.extend(labels.clone().map(|pair| format!("`{}`", pair[0])));
                }
            }
        }
    }
    assert!(metrics.len() > 30, "the metrics were not found in the sources: {metrics:?}");
    metrics
}

/// People also choose the sections and the order. A new metric is added to the last table.
#[test]
fn metrics() {
    let (mut exported, mut complaints) = (exported(), Vec::new());
    let mut described = |name: &str, (kind, labels): (&str, BTreeSet<String>), meaning: &str| {
        if meaning.is_empty() {
            complaints.push(format!(
                "docs/reference/metrics.md: write what {name} means, and move it to its section"
            ));
        }
        row(&[name, kind, &Vec::from_iter(labels).join(", "), meaning])
    };
    regenerate("metrics", |old| {
        let mut text = String::new();
        for line in old.lines() {
            match cells(line)[..] {
                [name, .., meaning] if name.starts_with('`') => {
                    text.extend(exported.remove(name).map(|metric| described(name, metric, meaning)));
                }
                _ => text.extend([line, "\n"]),
            }
        }
        text.extend(exported.into_iter().map(|(name, metric)| described(&name, metric, "")));
        text
    });
    check(complaints);
}

/// The limits that the messages of a source name, such as `KEY_BYTES_MAX` in "above {KEY_BYTES_MAX}".
fn limits_in(source: &Source) -> impl Iterator<Item = &str> {
    let names =
        source.code().flat_map(|(_, line)| between(line, "{", "}")).filter_map(|it| it.split(':').next());
    names.filter(|name| !name.contains(' ') && (name.ends_with("_MAX") || name.ends_with("_MIN")))
}

/// A number as the manual writes it: `10,000`.
fn count(number: u64) -> String {
    if number < 1_000 {
        number.to_string()
    } else {
        format!("{},{:03}", count(number / 1_000), number % 1_000)
    }
}

/// A value in the largest unit that divides it. The type or the name of the constant says what it measures.
fn amount(constant: &Constant<'_>, value: u64) -> String {
    let has = |word| constant.name.split('_').any(|it| it == word);
    let units: &[(u64, &str)] = if constant.is_duration || has("MS") {
        &[(3_600_000, " h"), (60_000, " min"), (1_000, " s"), (1, " ms")]
    } else if has("BYTES") {
        &[(1 << 30, " GiB"), (1 << 20, " MiB"), (1 << 10, " KiB"), (1, " bytes")]
    } else {
        &[(1, "")]
    };
    let (size, unit) = units.iter().find(|(size, _)| value.is_multiple_of(*size)).expect("1 divides all");
    format!("{}{unit}", count(value / size))
}

/// The last section has each limit that a message names and that has no row above, with its doc comment.
const OTHER_LIMITS: &str = "## Other limits\n";

/// People choose the rows. The last cell of a row links to a constant, whose value fills the second.
#[test]
fn limits() {
    let (sources, mut complaints) = (product(), Vec::new());
    let constants = Constants::new(&sources);
    let limit = |constant: &Constant<'_>| Some(amount(constant, constants.value(constant)?));
    let link = |constant: &Constant<'_>| format!("[`{}`](../../{})", constant.name, constant.path);
    let named = sources
        .iter()
        .flat_map(|source| limits_in(source).filter_map(|name| constants.find(name, &source.path)));
    let mut others: BTreeMap<String, &Constant<'_>> =
        named.map(|constant| (link(constant), constant)).collect();
    assert!(others.len() > 20, "the limits were not found in the sources: {:?}", others.keys());
    regenerate("limits", |old| {
        let mut text = String::new();
        for line in old.split(OTHER_LIMITS).next().unwrap_or_default().lines() {
            let mut line = format!("{line}\n");
            if let [what, _, exceeded, linked] = cells(&line)[..]
                && let Some((name, path)) = linked.trim_start_matches("[`").split_once("`](../../")
            {
                // The link follows a constant that has moved within its crate.
                let is_in_crate =
                    |it: &&Constant<'_>| it.path.split("/src/").next() == path.split("/src/").next();
                let constant = constants.find(name, path.trim_end_matches(')')).filter(is_in_crate);
                match constant.and_then(|constant| Some((limit(constant)?, link(constant)))) {
                    Some((limit, link)) => {
                        others.remove(&link);
                        line = row(&[what, &limit, exceeded, &link]);
                    }
                    None => complaints
                        .push(format!("docs/reference/limits.md: {linked} is gone, or has no plain value")),
                }
            }
            text += &line;
        }
        text += &format!("{OTHER_LIMITS}\nError messages also name these limits.\n\n");
        text += &header(&["Constant", "Limit", "Its comment in the code"]);
        text.extend(others.iter().map(|(link, it)| row(&[link, &limit(it).unwrap_or_default(), &it.doc])));
        text
    });
    check(complaints);
}

#[test]
fn constants_are_evaluated_as_rust_does() {
    let source = |path: &str, text: &str| Source { path: path.to_owned(), text: text.to_owned() };
    let limits = "
use ebla_kernel::limits::{OTHER, PAGE};
const A: u64 = (8 << 20) - 1_024;
const B: u64 = 1 << 2 + 10 - 4 - 3 * 2;
const C: u64 =
    PAGE as u64 / 4 * 3;
const D: Duration = Duration::from_secs(B);
const E: u64 = if cfg!(test) { 1 } else { 2 };
";
    let sources = [
        source("kernel/src/limits.rs", "pub const PAGE: usize = 4 * 1024;\npub const B: u64 = 1;\n"),
        source("ebla/src/limits.rs", limits),
        source("ebla/src/load.rs", "const PAGE: usize = 1;\n"),
    ];
    let constants = Constants::new(&sources);
    let values =
        ["A", "B", "C", "D", "E"].map(|name| constants.value(constants.find(name, "ebla/src/limits.rs")?));
    assert_eq!(values, [Some(8_387_584), Some(4), Some(3_072), Some(4_000), None]);
}
