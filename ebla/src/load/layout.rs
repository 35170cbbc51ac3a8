//! How a CSV file is laid out: what separates its cells, and which line names them. Both are found by
//! looking for the field of the key; where that leaves a doubt, the user is asked for a flag.

use super::csv::CsvRows;
use super::dialect::Dialect;
use super::exported::{EXPIRY_COLUMN, TYPE_COLUMN};
use super::input::{READ_BYTES, Source};
use super::json::{Fields, lacks};
use super::records::{Fault, Records, line_ends};
use super::row::Lines;
use crate::output::counted;
use std::io::{self, BufReader, Read as _};

/// Separators of cells that are tried when the user names none.
const SEPARATORS: [u8; 4] = *b",;\t|";

/// Rows among which the header is looked for.
pub const ROWS_LOOKED_AT: usize = 20;

/// Bytes of a text within which its header ends.
pub const HEADER_END_MAX: usize = 16 * 1024 * 1024;

/// What the user has said of a file.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    pub fields: Fields,
    pub separator: Option<u8>,
    /// Line of the header, 0 for none.
    pub header_row: Option<u64>,
    /// Whether cells that a row lacks at its end are empty.
    pub takes_short_rows: bool,
    /// Whether a quoted cell may hold lines that look like rows.
    pub trusts_quotes: bool,
    /// The names of the cells of a file without a header, if its table has columns.
    pub columns: Vec<String>,
}

/// How a file is laid out.
#[derive(Clone, Debug)]
pub struct Layout {
    pub separator: u8,
    /// Whether a blank follows each separator.
    pub is_spaced: bool,
    /// Line of the header, 0 for none.
    pub line: u64,
    /// Line of the first row.
    pub next_line: u64,
    /// Bytes of the text above it.
    above_bytes: u64,
    pub names: Vec<Name>,
    /// Columns of key and value; the whole row is the value by default.
    pub key: usize,
    pub value: Option<usize>,
    pub takes_short_rows: bool,
    pub trusts_quotes: bool,
    /// As in [`Fields`].
    pub makes_keys: bool,
    /// As in [`Fields`].
    pub has_composite_key: bool,
    /// Whether its table has a schema.
    pub is_typed: bool,
    /// Whether its format is `tsv`.
    pub is_tsv: bool,
    /// Whether all names of the header stand in quotes.
    pub has_quoted_names: bool,
    /// Whether the first column has no name, and no place in the table.
    pub has_index: bool,
    /// For each cell, whether its column takes both a text and NULL. It is empty without a schema.
    pub optional_texts: Vec<bool>,
    pub dialect: Dialect,
    /// Whether `COPY` decides what is a row.
    pub follows_copy: bool,
    /// Whether it would take a line that repeats the header for one.
    pub header_fits: bool,
    /// None unless `ebla export` wrote the file.
    pub exported: Option<Exported>,
    has_open_quote: bool,
}

/// The columns in which an export has the type and the expiry of a value.
#[derive(Clone, Copy, Debug)]
pub struct Exported {
    pub kind: Option<usize>,
    pub expires_ms: Option<usize>,
}

/// Name of a column; those without one are called `column1`, `column2` and so on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Name {
    pub text: String,
    pub is_given: bool,
}

impl Layout {
    /// The rows of a text that is laid out so.
    pub fn rows(self, text: Source) -> io::Result<Lines> {
        let mut text = BufReader::with_capacity(READ_BYTES, text);
        io::copy(&mut text.by_ref().take(self.above_bytes), &mut io::sink())?;
        Ok(Box::new(CsvRows::new(text, self)))
    }

    fn column(&self, field: &str, role: &str) -> Result<usize, String> {
        let places = |is_it: &dyn Fn(&str) -> bool| -> Vec<usize> {
            let names = self.names.iter().enumerate();
            names.filter(|(_, name)| is_it(&name.text)).map(|(at, _)| at).collect()
        };
        let mut found = places(&|name| name == field);
        if found.is_empty() {
            found = places(&|name| name.to_lowercase() == field.to_lowercase());
        }
        match found[..] {
            [at] => Ok(at),
            [] => Err(lacks(field, role, self.names.iter().map(|name| &name.text[..]))),
            _ => Err(format!("field {field:?} appears twice: rename one of them")),
        }
    }
}

/// The layout of a text that begins so, or `is_whole` so.
///
/// # Errors
/// Says what cannot be told, and with which flag the user says it. More of the text may tell it.
pub fn find(head: &[u8], is_whole: bool, wanted: &Wanted) -> Result<Layout, String> {
    let marked = marked_separator(head);
    let first_line = if marked.is_some() { 2 } else { 1 };
    let separators = wanted.separator.or(marked).map_or(SEPARATORS.to_vec(), |separator| vec![separator]);
    let layouts =
        |line| separators.iter().filter_map(move |separator| layout_at(head, line, *separator, wanted));
    let mut layout = match wanted.header_row {
        Some(0) if !wanted.columns.is_empty() => {
            let fits = |layout: &Layout| separators.len() == 1 || layout.names.len() == wanted.columns.len();
            let layout = layouts(first_line).find(fits).ok_or_else(|| {
                let columns = wanted.columns.join(", ");
                format!("the first row does not have a cell for each of the columns {columns}: add a header")
            })?;
            Layout { line: first_line, is_spaced: false, ..layout }
        }
        Some(line) => {
            let line = line.max(first_line);
            let found: Vec<_> = layouts(line).collect();
            if found.is_empty() && !head.trim_ascii().is_empty() {
                return Err(no_line(head, is_whole, line));
            }
            widest(found)?
        }
        None => {
            let found =
                separators.iter().filter_map(|separator| header_below(head, first_line, *separator, wanted));
            let found: Vec<_> = found.collect::<Result<_, _>>()?;
            let (with_key, mut others): (Vec<_>, Vec<_>) =
                found.into_iter().partition(|layout| layout.column(&wanted.fields.key, "key").is_ok());
            // With a wrong separator, the first line of several cells is one further down.
            let first = others.iter().map(|layout| layout.line).min();
            others.retain(|layout| Some(layout.line) == first);
            let likely = [with_key, others].into_iter().find(|layouts| !layouts.is_empty());
            widest(likely.unwrap_or_else(|| layouts(first_line).collect()))?
        }
    };
    if layout.has_open_quote && wanted.header_row != Some(0) {
        return Err(format!("line {}: a quote in the header is not closed: close it", layout.line));
    }
    if !is_whole && from_line(head, layout.next_line).is_empty() {
        return Err(format!(
            "line {}: the header does not end within the first {HEADER_END_MAX} bytes of the file: check for a \
             quote that is not closed",
            layout.line
        ));
    }
    if wanted.header_row == Some(0) {
        layout.next_line = layout.line;
        (layout.line, layout.has_quoted_names) = (0, false);
        let numbered = (1..=layout.names.len()).map(|at| format!("column{at}"));
        let names = if wanted.columns.is_empty() { numbered.collect() } else { wanted.columns.clone() };
        layout.names = names.into_iter().map(|text| Name { text, is_given: true }).collect();
    }
    let above = head.len() - from_line(head, layout.next_line).len();
    layout.above_bytes = above as u64;
    let header = from_line(&head[..above], layout.line);
    with_columns(layout, header, wanted)
}

/// Why a line cannot be the header.
fn no_line(head: &[u8], is_whole: bool, line: u64) -> String {
    let last = head.len() - line_ends(head).last().unwrap_or_default();
    let lines = line_ends(head).count() as u64 + u64::from(last > 0);
    let why = if !is_whole {
        format!("not within the first {HEADER_END_MAX} bytes of the file")
    } else if lines < line {
        format!("not in the file, which has {}", counted(lines, "line", "lines"))
    } else {
        "blank, and so are all below it".to_owned()
    };
    format!("line {line} is {why}: give --header-row the line that names the fields")
}

/// A text from a line on, the first of which is 1.
fn from_line(text: &[u8], line: u64) -> &[u8] {
    match line_ends(text).zip(2..).find(|(_, next)| *next == line) {
        Some((begin, _)) => &text[begin..],
        None if line > 1 => &[],
        None => text,
    }
}

/// Finds the columns of key and value below a header, whose names become part of the rows unless a column
/// is the value.
fn with_columns(mut layout: Layout, header: &[u8], wanted: &Wanted) -> Result<Layout, String> {
    let said = |layout: &Layout, why: String| match layout.line {
        0 => why,
        line => format!("line {line}: {why}"),
    };
    let another = "; if another line names the fields, give --header-row LINE, 0 for none";
    let key = layout.column(&wanted.fields.key, "key");
    layout.key = key.map_err(|why| said(&layout, why + if layout.line > 0 { another } else { "" }))?;
    let [kind, expires_ms] = [TYPE_COLUMN, EXPIRY_COLUMN].map(|name| layout.column(name, "value").ok());
    let is_export = kind.or(expires_ms).is_some();
    let is_own = |name: &str| {
        [&wanted.fields.key[..], "value", TYPE_COLUMN, EXPIRY_COLUMN]
            .iter()
            .any(|own| name.eq_ignore_ascii_case(own))
    };
    let added = layout.names.iter().find(|name| name.is_given && !is_own(&name.text));
    if let Some(Name { text, .. }) = added.filter(|_| is_export && wanted.fields.value.is_none()) {
        let why =
            format!("an export has no field {text:?}: remove it, or leave it out with --value-field value");
        return Err(said(&layout, why));
    }
    if let Some(field) = wanted.fields.value.as_deref().or(is_export.then_some("value")) {
        let value = layout.column(field, "value").map_err(|why| said(&layout, why))?;
        let kind = kind.filter(|_| field.eq_ignore_ascii_case("value"));
        layout.exported = is_export.then_some(Exported { kind, expires_ms });
        layout.value = Some(value);
        return Ok(layout);
    }
    if layout.line > 0 && std::str::from_utf8(header).is_err() {
        return Err(said(&layout, "some names of fields cannot be read".to_owned()));
    }
    let is_again =
        |(at, name): (usize, &Name)| layout.names[..at].contains(name).then_some(name.text.clone());
    match layout.names.iter().enumerate().find_map(is_again) {
        None => Ok(layout),
        Some(name) => {
            let why = format!(
                "field {name:?} appears twice: rename one of them, or load one field with --value-field"
            );
            Err(said(&layout, why))
        }
    }
}

/// The separator in a first line such as `sep=;`, which is meant for Excel.
fn marked_separator(head: &[u8]) -> Option<u8> {
    let line = &head[..line_ends(head).next().unwrap_or(head.len())];
    let line = line.strip_prefix(b"\"").unwrap_or(line);
    let (mark, rest) = line.split_at_checked(4)?;
    let is_separator = |byte: &u8| *byte == b'\t' || (byte.is_ascii_punctuation() && *byte != b'"');
    rest.first().copied().filter(is_separator).filter(|_| mark.eq_ignore_ascii_case(b"sep="))
}

/// The layout in which `line` is the header; none when there is no such line.
fn layout_at(head: &[u8], line: u64, separator: u8, wanted: &Wanted) -> Option<Layout> {
    let text = from_line(head, line);
    let mut records = Records::new(text, separator, line);
    let mut number = records.read().ok()??;
    let mut names = names_of(&records);
    let mut next_line = records.next_line();
    let is_spaced = names.len() > 1 && names[1..].iter().all(|name| name.starts_with(' '));
    if is_spaced {
        records = Records::new(text, separator, line).spaced();
        number = records.read().ok()??;
        (names, next_line) = (names_of(&records), records.next_line());
    }
    let name = |(at, name): (usize, &String)| match name.trim() {
        "" => Name { text: format!("column{}", at + 1), is_given: false },
        name => Name { text: name.to_owned(), is_given: true },
    };
    Some(Layout {
        separator,
        is_spaced,
        line: number,
        next_line,
        above_bytes: 0,
        names: names.iter().enumerate().map(name).collect(),
        key: 0,
        value: None,
        takes_short_rows: wanted.takes_short_rows,
        trusts_quotes: wanted.trusts_quotes,
        makes_keys: wanted.fields.makes_keys,
        has_composite_key: wanted.fields.has_composite_key,
        is_typed: false,
        is_tsv: false,
        has_quoted_names: (0..names.len()).all(|at| records.is_quoted(at)),
        has_index: false,
        optional_texts: Vec::new(),
        dialect: Dialect::default(),
        follows_copy: false,
        header_fits: false,
        exported: None,
        has_open_quote: records.fault() == Some(Fault::OpenQuote),
    })
}

fn names_of(records: &Records<impl io::BufRead>) -> Vec<String> {
    records.cells().map(|cell| String::from_utf8_lossy(cell).into_owned()).collect()
}

/// The layout whose header is the first row that names the key, below no more than a title; without
/// such a row, the first that is no title.
fn header_below(
    head: &[u8],
    first_line: u64,
    separator: u8,
    wanted: &Wanted,
) -> Option<Result<Layout, String>> {
    let key = &wanted.fields.key;
    let mut next_line = first_line;
    let mut other: Option<Layout> = None;
    for _ in 0..ROWS_LOOKED_AT {
        let Some(layout) = layout_at(head, next_line, separator, wanted) else { break };
        next_line = layout.next_line;
        match &other {
            _ if layout.column(key, "key").is_err() => {
                let is_title = layout.names.iter().filter(|name| name.is_given).count() < 2
                    || layout.names[0].text.starts_with('#');
                other = other.or((!is_title).then_some(layout));
            }
            None => return Some(Ok(layout)),
            Some(other) => {
                let line = layout.line;
                return Some(Err(format!(
                    "line {} names no field {key:?}, but line {line} does: if that is the header, give \
                     --header-row {line}, else name the key's field with --key-field",
                    other.line
                )));
            }
        }
    }
    other.map(Ok)
}

/// Of layouts that differ in their separator the one with the most columns.
fn widest(mut layouts: Vec<Layout>) -> Result<Layout, String> {
    layouts.sort_by_key(|layout| std::cmp::Reverse(layout.names.len()));
    let is_in_doubt = |layouts: &[Layout]| layouts.len() > 1 && layouts[1].names.len() > 1;
    if is_in_doubt(&layouts) {
        let shown = |layout: &Layout| char::from(layout.separator).escape_default().to_string();
        let (one, other) = (shown(&layouts[0]), shown(&layouts[1]));
        return Err(format!(
            "line {}: both '{one}' and '{other}' may separate its cells: choose one with --separator",
            layouts[0].line
        ));
    }
    layouts.into_iter().next().ok_or_else(|| "no line names the fields: the file is empty".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(key: &str) -> Wanted {
        let fields = Fields { key: key.to_owned(), ..Fields::default() };
        Wanted { fields, ..Wanted::default() }
    }

    /// Separator, line of the header, names.
    fn found(text: &str, wanted: &Wanted) -> Result<(char, u64, Vec<String>), String> {
        let layout = find(text.as_bytes(), true, wanted)?;
        let names = layout.names.into_iter().map(|name| name.text).collect();
        Ok((char::from(layout.separator), layout.line, names))
    }

    #[test]
    fn the_separator_is_the_one_that_gives_the_key() {
        for (text, separator) in [
            ("id,a\n", ','),
            ("id;\"a;b\",c\n", ';'),
            ("a\tid\n", '\t'),
            ("a, b|id|c\n", '|'),
            ("sep=^\r\nid^a\n", '^'),
            ("id\n", ','),
        ] {
            assert_eq!(found(text, &wanted("id")).unwrap().0, separator, "{text}");
        }
    }

    #[test]
    fn a_header_stands_below_a_title_or_where_the_user_says() {
        let two = |line| Ok((',', line, vec!["id".to_owned(), "a".to_owned()]));
        assert_eq!(found("Sales,\n\n,\nid,a\n1,2\n", &wanted("id")), two(4));
        let below = "by,Ann\nid,a\n1,2\n";
        assert!(found(below, &wanted("id")).unwrap_err().contains("give --header-row 2"));
        assert_eq!(found(below, &Wanted { header_row: Some(2), ..wanted("id") }), two(2));
        let none = Wanted { header_row: Some(0), ..wanted("column2") };
        assert_eq!(found("1,2\n", &none), Ok((',', 0, vec!["column1".to_owned(), "column2".to_owned()])));
    }

    #[test]
    fn a_header_that_is_cut_is_none() {
        for head in ["id,a,b", "Title\n\nid,a"] {
            let why = find(head.as_bytes(), false, &wanted("id")).unwrap_err();
            assert!(why.contains("does not end within"), "{head}: {why}");
            assert!(find(head.as_bytes(), true, &wanted("id")).is_ok(), "{head}");
        }
        assert!(find(b"id,a\n1", false, &wanted("id")).is_ok());
    }

    #[test]
    fn a_header_row_that_is_not_there_is_named() {
        let why = |text: &str| found(text, &Wanted { header_row: Some(5), ..wanted("id") }).unwrap_err();
        assert!(why("id,a\n1,2\n").contains("line 5 is not in the file, which has 2 lines"));
        assert!(why("id,a\n1,2").contains("2 lines"));
        assert!(why("id,a\n\n\n\n\n\n").contains("blank"));
        assert!(why("").contains("empty"));
    }

    #[test]
    fn a_doubt_is_said_with_the_flag_that_ends_it() {
        for (text, flag) in [
            ("name,a\n", "--key-field; there is \"name\", \"a\""),
            ("name;a\n1,5;2\n", "there is \"name\", \"a\""),
            ("Names\n\nname,a\n", "line 3: no field \"id\""),
            ("name,a\n", "--header-row"),
            ("name;a,b\n", "--separator"),
            ("id,a,a\n", "--value-field"),
            ("id,id\n", "appears twice"),
            ("id,\"a\n1,2\n", "line 1: a quote in the header is not closed"),
            ("", "empty"),
            ("\n\n", "empty"),
        ] {
            let why = found(text, &wanted("id")).unwrap_err();
            assert!(why.contains(flag), "{text}: {why}");
        }
        assert_eq!(find(b"x,ID\n", true, &wanted("id")).unwrap().key, 1);
    }
}
