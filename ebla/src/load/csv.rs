//! Rows of cells below a line that names them. Cells are text as it stands: numbers, dates and what
//! looks like a formula too. Only the cells of an export (`exported.rs`) and of a dump (`dialect.rs`)
//! are decoded.

use super::dialect::{Backslash, Cell};
use super::exported::Cells;
use super::json::utf8;
use super::layout::{Exported, Layout, Name};
use super::oddity::Oddity;
use super::records::{Fault, Records};
use super::row::{Line, LoadedRow, NO_KEY, Parsed, is_blank};
use crate::output::counted;
use ebla_kernel::limits::VALUE_BYTES_MAX;
use std::io::{self, BufRead};

/// Rows of a CSV text. Only an SQL table gets blank ones.
pub struct CsvRows<R> {
    records: Records<R>,
    /// Of each column that is part of the value, its place and its name as JSON.
    members: Vec<(usize, String)>,
    /// Columns without a name that follow one with a name, and are neither key nor value. Text in them
    /// may be the rest of a cell that was cut.
    nameless: Vec<usize>,
    /// Whether the header stood again since the last row, as in files that were joined.
    repeats_header: bool,
    /// The rows so far.
    count: u64,
    layout: Layout,
}

impl<R: BufRead> CsvRows<R> {
    /// The rows of a text that begins behind the header.
    pub fn new(reader: R, layout: Layout) -> Self {
        let records = Records::new(reader, layout.separator, layout.next_line).in_dialect(&layout.dialect);
        let records = if layout.is_spaced { records.spaced() } else { records };
        // PostgreSQL writes a single NULL as an empty line.
        let has_empty_rows = layout.makes_keys && layout.names.len() == 1;
        let records = if has_empty_rows { records.with_empty_lines() } else { records };
        let names = layout.names.iter().enumerate();
        let members = names.map(|(at, name)| (at, serde_json::Value::from(name.text.clone()).to_string()));
        let is_nameless = |(at, name): (usize, &Name)| {
            (!name.is_given && at != layout.key && Some(at) != layout.value).then_some(at)
        };
        let behind_names = layout.names.iter().enumerate().skip_while(|(_, name)| !name.is_given);
        let nameless = behind_names.filter_map(is_nameless).collect();
        Self { records, members: members.collect(), nameless, repeats_header: false, count: 0, layout }
    }

    fn parse(&mut self) -> Result<Option<Parsed>, String> {
        let (records, layout) = (&self.records, &self.layout);
        if let Some(fault) = records.fault() {
            return Err(fault.to_string());
        }
        if records.cells().all(is_blank) && !self.keeps_blank_row() {
            return Ok(None);
        }
        self.count += 1;
        utf8(records.raw())?;
        let (values, mut noted) = self.values()?;
        let cells: Vec<_> = values.iter().map(|value| value.as_deref().unwrap_or_default()).collect();
        self.check_shape(&cells)?;
        if !layout.trusts_quotes && layout.exported.is_none() && records.merges_rows(layout.names.len()) {
            return Err("a quoted cell holds lines that look like rows: remove the stray quotes, or give \
                        --trust-quotes if it is one value"
                .to_owned());
        }
        if layout.follows_copy && records.raw().contains(&0) {
            return Err(
                "text cannot contain a zero byte: remove it, or give the file's --encoding".to_owned()
            );
        }
        let is_header = self.is_header(&cells);
        if let Some(word) = self.doubtful_word().filter(|_| !is_header) {
            return Err(format!(
                "{word} could be a text or NULL: give --null '' for a text, or --null {word}"
            ));
        }
        if is_header && !layout.header_fits {
            self.repeats_header = true;
            return Ok(None);
        }
        let cell = |at: usize| cells.get(at).copied().unwrap_or_default();
        let stray = self.nameless.iter().find(|at| !cell(**at).trim().is_empty());
        if let Some(at) = stray.filter(|_| layout.value.is_some()) {
            return Err(format!(
                "cell {} has text, but line {} does not name its column: put text that contains the separator \
                 into quotes, or name the column",
                at + 1,
                layout.line
            ));
        }
        let lacks_key = layout.makes_keys || (layout.has_composite_key && cell(layout.key).is_empty());
        let key = if lacks_key { NO_KEY } else { cell(layout.key) };
        let row = match (layout.value, layout.exported) {
            (Some(at), Some(Exported { kind, expires_ms })) => {
                let (kind, expires_ms) = (kind.map_or("", cell), expires_ms.map_or("", cell));
                Cells { key, value: cell(at), kind, expires_ms }.row()?
            }
            (Some(at), None) => LoadedRow::new(key.to_owned(), cell(at).to_owned()),
            (None, _) => LoadedRow::new(key.to_owned(), self.object(&values)),
        };
        row.check()?;
        let oddity = if self.repeats_header {
            Some(Oddity::HeaderAgain)
        } else if is_header {
            Some(Oddity::HeaderAsRow)
        } else if stray.is_some() {
            Some(Oddity::NamelessColumn)
        } else {
            self.oddity(key, &cells)
        };
        let is_settled = matches!(layout.dialect.backslash, Backslash::Text | Backslash::Escape);
        let is_told = |oddity: &Oddity| match oddity {
            Oddity::Escapes => !is_settled,
            other => *other != Oddity::Missing || !layout.is_typed,
        };
        Oddity::add(&mut noted, oddity.filter(is_told));
        self.repeats_header = false;
        Ok(Some((row, noted)))
    }

    /// The cells of the record in its dialect, without a number that R or pandas have given the row.
    fn values(&self) -> Result<(Vec<Cell<'_>>, Option<Oddity>), String> {
        let (records, layout) = (&self.records, &self.layout);
        let (mut values, mut all) = (Vec::with_capacity(layout.names.len()), None);
        for (at, text) in records.cells().enumerate() {
            let text = std::str::from_utf8(text).unwrap_or_default();
            let (value, oddity) = if records.is_quoted(at) {
                layout.dialect.quoted(text)?
            } else {
                layout.dialect.bare(text)?
            };
            values.push(value);
            Oddity::add(&mut all, oddity);
        }
        // R's `write.table` leaves their column out of the header.
        let is_extra =
            layout.has_quoted_names && records.is_quoted(0) && values.len() == layout.names.len() + 1;
        let ends_in_separator =
            || records.raw().iter().rfind(|byte| !b"\r\n".contains(byte)) == Some(&layout.separator);
        let is_extra = is_extra && !ends_in_separator();
        if !is_extra && !layout.has_index {
            return Ok((values, all));
        }
        let first = values.first().and_then(|value| value.as_deref()).unwrap_or_default();
        if first.parse::<u64>().is_ok_and(|number| (self.count - 1..=self.count).contains(&number)) {
            values.splice(..1, (!is_extra).then_some(None));
            Oddity::add(&mut all, Some(Oddity::RowNumber));
        } else if !first.is_empty() && !is_extra {
            return Err(
                "the first column has no name, and is more than the number of the row: name it, or export \
                        the file without its index or row names"
                    .to_owned(),
            );
        }
        Ok((values, all))
    }

    /// A cell such as `NA` whose column takes both readings.
    fn doubtful_word(&self) -> Option<&str> {
        let (records, layout) = (&self.records, &self.layout);
        let cells = records.cells().zip(&layout.optional_texts).enumerate();
        let bare = cells.filter(|(at, (_, is_optional))| **is_optional && !records.is_quoted(*at));
        bare.filter_map(|(_, (cell, _))| std::str::from_utf8(cell).ok())
            .find(|text| layout.dialect.may_be_null(text))
    }

    /// Whether `COPY` makes a row of a blank record: it has all cells, and its key is not NULL.
    fn keeps_blank_row(&self) -> bool {
        let (records, layout) = (&self.records, &self.layout);
        let has_key = layout.makes_keys
            || records.is_quoted(layout.key)
            || records.cells().nth(layout.key).is_some_and(|cell| !cell.is_empty());
        layout.follows_copy && has_key && records.cells().count() == layout.names.len()
    }

    /// Makes sure that a rejected record which begins in `line` hides no other lines.
    fn reject(&mut self, line: u64, why: String) -> String {
        let (records, columns) = (&mut self.records, self.layout.names.len());
        let is_swollen = records.cells().count() != columns || records.raw().len() > VALUE_BYTES_MAX;
        if is_swollen && records.looks_like_rows(columns) {
            records.keep_first_line();
            return Fault::OpenQuote.to_string();
        }
        match records.next_line() - 1 {
            last if last > line => format!("{why}; its quoted text continues to line {last}"),
            _ => why,
        }
    }

    /// What about a row may be meant otherwise.
    fn oddity(&self, key: &str, cells: &[&str]) -> Option<Oddity> {
        let layout = &self.layout;
        if layout.exported.is_some() {
            return None;
        }
        if !layout.trusts_quotes && self.records.looks_like_rows(layout.names.len()) {
            return Some(Oddity::RowsInCell);
        }
        let is_key = |name: &Name| name.is_given && name.text == key.trim();
        if layout.line > 0 && layout.names.iter().any(is_key) {
            return Some(Oddity::OtherHeader);
        }
        if self.records.raw().contains(&0) {
            return Some(Oddity::Nul);
        }
        match layout.value {
            Some(at) => Oddity::of_text(key, &[cells.get(at).copied().unwrap_or_default()]),
            None => Oddity::of_text(key, cells),
        }
    }

    /// Refuses rows that have been cut, or cut into.
    fn check_shape(&self, cells: &[&str]) -> Result<(), String> {
        let (names, line) = (&self.layout.names, self.layout.line);
        let differs = || {
            let header = if line > 0 { format!("line {line}") } else { "the first row".to_owned() };
            format!("{} where {header} has {}", counted(cells.len() as u64, "cell", "cells"), names.len())
        };
        if cells.iter().skip(names.len()).any(|cell| !cell.is_empty()) {
            return Err(format!("{}: put text that contains the separator into quotes", differs()));
        }
        let is_short = names.iter().skip(cells.len()).any(|name| name.is_given);
        if is_short && !self.layout.takes_short_rows {
            return Err(format!("{}: add the missing cells, or --short-rows if they are empty", differs()));
        }
        Ok(())
    }

    /// Whether the header stands again.
    fn is_header(&self, cells: &[&str]) -> bool {
        let is_name = |(at, name): (usize, &Name)| {
            let cell = cells.get(at).map(|cell| cell.trim()).unwrap_or_default();
            cell == if name.is_given { &name.text[..] } else { "" }
        };
        self.layout.line > 0 && self.layout.names.iter().enumerate().all(is_name)
    }

    /// The row as a JSON object; columns without a name are in it where they are not empty.
    fn object(&self, values: &[Cell<'_>]) -> String {
        let mut object = String::with_capacity(2 * self.records.raw().len());
        for (at, name) in &self.members {
            let lacking = (!self.layout.is_typed).then_some("");
            let cell = values.get(*at).map_or(lacking, |value| value.as_deref());
            if cell.is_none_or(str::is_empty) && !self.layout.names[*at].is_given {
                continue;
            }
            object.push(if object.is_empty() { '{' } else { ',' });
            object.push_str(name);
            object.push(':');
            object.push_str(&serde_json::Value::from(cell).to_string());
        }
        object.push('}');
        object
    }
}

impl<R: BufRead> Iterator for CsvRows<R> {
    type Item = io::Result<Line>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let number = match self.records.read() {
                Ok(number) => number?,
                Err(error) => return Some(Err(error)),
            };
            if let Some(parsed) = self.parse().transpose() {
                let parsed = parsed.map_err(|why| self.reject(number, why));
                return Some(Ok(Line { number, parsed }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::layout::{Wanted, find};
    use super::*;
    use crate::load::json::Fields;
    use ebla_client::Value;

    /// A line with key and value, or why there is none.
    type Line = (u64, Result<(String, String), String>);

    fn layout(text: &str, value: Option<&str>) -> Layout {
        let fields = Fields { key: "key".to_owned(), value: value.map(str::to_owned), ..Fields::default() };
        let wanted = Wanted { fields, ..Wanted::default() };
        find(text.as_bytes(), true, &wanted).unwrap()
    }

    fn rows(text: &str, value: Option<&str>) -> Vec<Line> {
        let layout = layout(text, value);
        let rows = layout.rows(Box::new(io::Cursor::new(text.to_owned().into_bytes()))).unwrap();
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let pair = |(row, _): Parsed| {
            let Value::Bytes(value) = &row.value else { panic!("a counter") };
            (text(&row.key), text(value))
        };
        rows.map(|line| line.unwrap()).map(|line| (line.number, line.parsed.map(pair))).collect()
    }

    fn row(line: u64, key: &str, value: &str) -> Line {
        (line, Ok((key.to_owned(), value.to_owned())))
    }

    #[test]
    fn a_row_is_an_object_unless_a_field_is_the_value() {
        let text =
            "key;price;\"when\"\r\na;1.10;2024-03-05\r\n\r\nb;=1+1;\"two\r\nlines \"\"x\"\"; \"\r\nc;;\r\n";
        assert_eq!(rows(text, Some("price")), [row(2, "a", "1.10"), row(4, "b", "=1+1"), row(6, "c", "")]);
        assert_eq!(
            rows(text, None),
            [
                row(2, "a", r#"{"key":"a","price":"1.10","when":"2024-03-05"}"#),
                row(4, "b", r#"{"key":"b","price":"=1+1","when":"two\r\nlines \"x\"; "}"#),
                row(6, "c", r#"{"key":"c","price":"","when":""}"#),
            ]
        );
    }

    #[test]
    fn what_spreadsheets_leave_is_no_data() {
        let plain = rows("key,v\na,1\nb,2", None);
        let values = |text: &str| -> Vec<_> { rows(text, None).into_iter().map(|(_, row)| row).collect() };
        for text in [
            "key,v,,\na,1,,\nb,2,,\n,,,\n , ,,\n\n",
            "key,v\r\na,1\r\nb,2\r\n\u{1a}",
            "sep=,\nkey,v\na,1\nb,2\n",
            "Report,\n,\nkey,v\na,1\nb,2\n",
            "# made, by hand\n key , v\na,1\nb,2\n",
            "key, v\na, 1\nb, \"2\"\n",
            "\"key\",\"v\"\n\"a\",\"1\"\n\"b\",\"2\"",
        ] {
            assert_eq!(values(text), plain.iter().map(|(_, row)| row.clone()).collect::<Vec<_>>(), "{text}");
        }
        let old_mac = "key,v\ra,1\r\rb,\"two\nlines\"\r";
        assert_eq!(rows(old_mac, Some("v")), [row(2, "a", "1"), row(4, "b", "two\nlines")]);
        assert!(rows("key,v", None).is_empty());
        assert_eq!(rows(",key\n0,a\n,b\n", None)[0], row(2, "a", r#"{"column1":"0","key":"a"}"#));
    }

    #[test]
    fn joined_files_are_read_like_one() {
        for (file, b) in [
            ("key,v\na,1\n\u{feff}key,v\nb,2\n", 4),
            ("\"key\",v\r\na,1\r\n\r\n\u{feff}\"key\",v\r\n\"b\",2\r\n", 5),
            ("key, v\na, 1\n\u{feff}\"key\", v\nb, 2", 4),
            ("key,v\na,1\n\u{feff}\u{feff}b,2\n", 3),
        ] {
            assert_eq!(rows(file, Some("v")), [row(2, "a", "1"), row(b, "b", "2")], "{file:?}");
        }
        // Only the beginning of a character is like the mark.
        assert_eq!(rows("key,v\n\u{fefc},1\n\u{ff21},2", Some("v"))[0], row(2, "\u{fefc}", "1"));
        let mut again = CsvRows::new(&b"key,v\nb,2\nc,3\n"[..], layout("key,v\n", Some("v")));
        let mut oddity = || again.next().unwrap().unwrap().parsed.unwrap().1;
        assert_eq!((oddity(), oddity()), (Some(Oddity::HeaderAgain), None));
        // The other file has its columns in another order.
        let mut other = CsvRows::new(&b"v,key\n1,a\n"[..], layout("key,v\n", Some("v")));
        assert_eq!(other.next().unwrap().unwrap().parsed.unwrap().1, Some(Oddity::OtherHeader));
    }

    #[test]
    fn text_without_a_column_name_is_not_cut_off_in_silence() {
        for text in ["key,v,\na,1,50,\n", "key,v,\na,1,50\n", "key,v,,w\na,1,50,,\n", "v,key,\n1,50,a\n"] {
            let rows = rows(text, Some("v"));
            assert!(
                rows[0].1.as_ref().is_err_and(|why| why.contains("does not name its column")),
                "{rows:?}"
            );
        }
        // The whole row keeps it, and some programs number their rows in front.
        assert_eq!(rows("key,v,\na,1,50,\n", None), [row(2, "a", r#"{"key":"a","v":"1","column3":"50"}"#)]);
        assert_eq!(rows(",key,v\n0,a,1\n", Some("v")), [row(2, "a", "1")]);
        assert_eq!(rows("key,v,\na,1,50\n", Some("column3")), [row(2, "a", "50")]);
    }

    #[test]
    fn stray_quotes_hide_no_rows() {
        let lines = |text: &str| -> Vec<_> {
            rows(text, Some("v")).into_iter().map(|(line, row)| (line, row.map(|(_, v)| v).ok())).collect()
        };
        let some = |value: &str| Some(value.to_owned());
        for text in [
            "key,v\na,\"open\nb,1\nc,2\n",
            "key,v\r\na,\"open\r\nb,1\r\nc,\"2\"",
            "key, v\na, \"open\nb, 1\nc, \"2\"\n",
            "key,v\n\"a,open\nb,1\nc,2\n",
        ] {
            assert_eq!(lines(text), [(2, None), (3, some("1")), (4, some("2"))], "{text}");
        }
        let text = "key,v\na,\"open\nb,\"1\n2\"\nc,3\n";
        assert_eq!(lines(text), [(2, None), (3, some("1\n2")), (5, some("3"))]);
        // Two of them make valid CSV.
        assert_eq!(lines("key,v\n\"a,1\nb,2\nc,5\"\n"), [(2, None), (3, some("2")), (4, some("5\""))]);
        assert_eq!(lines("key,v\na,\"1\nb,2\nc,5\"\nd,6\n"), [(2, None), (5, some("6"))]);
        assert_eq!(lines("key,v,w\r\na,\"1,x\r\nb,2\",y\r\n"), [(2, None)]);
        assert_eq!(lines("key,v\na,\"1\nb,5\"\n"), [(2, None)]);
        assert_eq!(lines("key,v\na,\"1\nshort\nb,5\"\n"), [(2, None)]);
        for text in ["Dear Ann,\nyes, gladly", "1 Main St\nSalem, OR\nUSA"] {
            assert_eq!(lines(&format!("key,v\na,\"{text}\"\n")), [(2, some(text))]);
        }
        let mut trusting = layout("key,v\n", Some("v"));
        trusting.trusts_quotes = true;
        let mut valid = CsvRows::new(&b"a,\"1\nb,2\nc,5\"\n"[..], trusting);
        assert_eq!(valid.next().unwrap().unwrap().parsed.unwrap().1, None);
        // The lines of a cell that is meant so do not become rows.
        let rows = rows("key,v\n,\"1\nb,2\nc,3\"\n", Some("v"));
        assert!(rows.len() == 1 && rows[0].1.as_ref().unwrap_err().contains("to line 4"), "{rows:?}");
    }

    #[test]
    fn rows_that_were_cut_or_cut_into_are_refused() {
        for (line, why) in [
            ("a", "1 cell where line 1 has 2"),
            ("a,1,5", "into quotes"),
            ("a,\"5\" pipe\"", "quoted text twice"),
            ("a,\"5\" pipe", "quoted text twice"),
            ("a,\"open", "not closed"),
            (",1", "key is empty"),
        ] {
            let rows = rows(&format!("key,v\n{line}\n"), None);
            let said = rows[0].1.as_ref().unwrap_err();
            assert!(rows.len() == 1 && said.contains(why), "{line}: {said}");
        }
        assert_eq!(rows("key,v\na,5\" pipe\n", Some("v")), [row(2, "a", "5\" pipe")]);
    }
}
