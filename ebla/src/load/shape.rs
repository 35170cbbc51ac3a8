//! The format of a file, by the flags, its name and its first bytes.

use super::cell::Style;
use super::dialect::{Dialect, DialectFlags};
use super::export::csv_header;
use super::headerless::{has_name, has_objects};
use super::input::{HEAD_BYTES, READ_BYTES, Source, Text, has_line};
use super::json::Fields;
use super::layout::{self, HEADER_END_MAX, Layout, Name, Wanted};
use super::line::TextLines;
use super::row::Lines;
use super::typed::{Conversion, Values};
use super::{document, tsv};
use crate::cli::{Load, LoadFormat};
use crate::exit::Failure;
use crate::operations::load::{CsvFormat, FileFormat};
use ebla_schema::Schema;
use ebla_sql::LoadTarget;
use encoding_rs::{Encoding, UTF_8};
use std::fmt;
use std::io::BufReader;
use std::path::Path;
use std::sync::Arc;

/// What the user has said of a file.
#[derive(Clone, Debug)]
pub struct Shape {
    format: LoadFormat,
    encoding: Option<&'static Encoding>,
    /// Whether the field of key or value was named: then a TSV file has a header.
    names_fields: bool,
    /// Whether the lines of a TSV file have any number of cells, in place of a key and a value.
    has_cells: bool,
    style: Style,
    dialect: DialectFlags,
    wanted: Wanted,
    schema: Option<Arc<Schema>>,
    target: Option<Arc<LoadTarget>>,
}

/// How a file is read, for people and programs.
#[derive(Clone, Debug)]
pub struct ReadAs {
    format: LoadFormat,
    encoding: &'static Encoding,
    is_packed: bool,
    layout: Option<Layout>,
    /// Whether a column gives the row keys only because its name is `key`.
    pub has_implied_key: bool,
}

/// What the end of a file's name says.
fn format_of(file: &Path) -> Option<LoadFormat> {
    let name = file.file_name()?.to_str()?.to_ascii_lowercase();
    let name = name.strip_suffix(".gz").unwrap_or(&name);
    match name.rsplit_once('.')?.1 {
        "tsv" | "tab" => Some(LoadFormat::Tsv),
        "jsonl" | "ndjson" => Some(LoadFormat::Jsonl),
        "json" => Some(LoadFormat::Json),
        "csv" => Some(LoadFormat::Csv),
        _ => None,
    }
}

/// The cells of a line that are not blank, without their quotes.
fn names_in(line: &str, separators: &[char]) -> Vec<String> {
    let mut is_quoted = false;
    let cells = line.split(|c: char| {
        is_quoted ^= c == '"';
        !is_quoted && separators.contains(&c)
    });
    let names = cells.map(|cell| {
        let cell = cell.trim_matches([' ', '\u{feff}']);
        let quoted = cell.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        quoted.unwrap_or(cell).trim().replace("\"\"", "\"")
    });
    names.filter(|name| !name.is_empty()).collect()
}

impl Shape {
    /// The shape that the flags describe.
    ///
    /// # Errors
    /// When neither they nor the name of the file say what it is.
    pub fn new(args: &Load) -> Result<Self, Failure> {
        let has_cells = args.has_cells();
        let by_name = format_of(&args.file)
            .filter(|format| !has_cells || (*format == LoadFormat::Tsv && args.separator.is_none()));
        let format = args.format.or(by_name).or(has_cells.then_some(LoadFormat::Csv));
        let format = format.ok_or_else(|| {
            let hint = "give --format tsv, csv, jsonl or json";
            if args.file.as_os_str() == "-" {
                return Failure::usage(format!("cannot detect the format of standard input: {hint}"));
            }
            let name = args.file.display();
            Failure::usage(format!("the name {name} does not end in .tsv, .csv, .jsonl or .json: {hint}"))
        })?;
        if has_cells && matches!(format, LoadFormat::Json | LoadFormat::Jsonl) {
            let flags = "--separator, --header-row, --short-rows, --null and --escapes";
            return Err(Failure::usage(format!(
                "{flags} apply only to CSV and TSV files: give --format csv, or leave them out"
            )));
        }
        let key = args.key_field.clone().unwrap_or_else(|| "key".to_owned());
        let wanted = Wanted {
            fields: Fields { key, value: args.value_field.clone(), ..Fields::default() },
            separator: args.separator,
            header_row: args.header_row,
            takes_short_rows: args.short_rows,
            trusts_quotes: args.trust_quotes,
            columns: Vec::new(),
        };
        let names_fields = args.key_field.is_some() || args.value_field.is_some();
        let mut style = Style { has_hex: args.binary, rounds: args.round, ..Style::default() };
        (style.sheet.has_decimal_comma, style.sheet.has_day_first) = (args.decimal, args.dates);
        let dialect = DialectFlags { null: args.null.clone(), has_escapes: args.escapes };
        let encoding = args.encoding;
        Ok(Self {
            format,
            encoding,
            names_fields,
            has_cells,
            style,
            dialect,
            wanted,
            schema: None,
            target: None,
        })
    }

    /// The format that the flags or the name of the file give.
    pub fn format(&self) -> LoadFormat {
        self.format
    }

    /// Converts the rows for a table with this schema.
    pub fn of_table(self, schema: Option<Arc<Schema>>) -> Self {
        Self { schema, ..self }
    }

    /// Also applies the rules of SQL.
    pub fn with_target(self, target: Option<Arc<LoadTarget>>) -> Self {
        let schema = target.as_ref().map(|target| Arc::clone(target.schema())).or(self.schema);
        Self { schema, target, ..self }
    }

    /// Accepts a file without keys if the primary key has a default, or if the table has none.
    fn allow_missing_keys(&mut self, head: &[u8]) {
        let Some(target) = &self.target else { return };
        let (schema, fields) = (target.schema(), &mut self.wanted.fields);
        if schema.key().is_some_and(|pattern| !target.has_default(&pattern.columns[0].column)) {
            return;
        }
        let head = String::from_utf8_lossy(head);
        let separators: Vec<char> = match self.format {
            LoadFormat::Json | LoadFormat::Jsonl => {
                fields.makes_keys = schema.key().is_some() || !head.contains("\"key\"");
                return;
            }
            LoadFormat::Tsv => vec!['\t'],
            LoadFormat::Csv => {
                self.wanted.separator.map_or_else(|| vec![',', ';', '|', '\t'], |own| vec![own.into()])
            }
        };
        let is_column =
            |name: &str| schema.fields().iter().any(|column| column.name.eq_ignore_ascii_case(name));
        for line in head.split(['\r', '\n']) {
            let names = names_in(line, &separators);
            if names.iter().any(|name| name.eq_ignore_ascii_case(&fields.key)) {
                return;
            }
            if !names.is_empty() && names.iter().all(|name| is_column(name)) {
                (fields.key, fields.makes_keys, self.names_fields) = (names[0].clone(), true, true);
                return;
            }
        }
    }

    /// Looks for the first column of the schema's key instead of `key`, unless flags or the file say otherwise.
    fn follow_schema(&mut self, head: &[u8], is_export: bool) {
        let Some(pattern) =
            self.schema.as_deref().and_then(Schema::key).filter(|_| !self.names_fields && !is_export)
        else {
            return;
        };
        let name = &pattern.columns[0].column.name;
        if self.format != LoadFormat::Tsv || self.has_cells || has_name(head, [&name[..]].into_iter()) {
            (self.wanted.fields.key, self.names_fields) = (name.clone(), true);
            self.wanted.fields.has_composite_key = self.target.is_some() && pattern.columns.len() > 1;
        }
    }

    /// Takes the cells of a file without a header in the order of the table's columns. Tells whether it does.
    fn follow_columns(&mut self, head: &[u8]) -> bool {
        let Some(schema) = self.schema.clone().filter(|_| self.wanted.fields.value.is_none()) else {
            return false;
        };
        let names = || schema.fields().iter().map(|column| &column.name[..]);
        let may_have_cells =
            self.format == LoadFormat::Tsv && !self.names_fields && schema.message().is_none();
        if may_have_cells && !has_objects(head, &schema) {
            self.has_cells = true;
            self.wanted.header_row = self.wanted.header_row.or((!has_name(head, names())).then_some(0));
        }
        let fields = &mut self.wanted.fields;
        if self.wanted.header_row != Some(0) || (self.names_fields && !names().any(|name| name == fields.key))
        {
            return false;
        }
        // `COPY` leaves out generated columns.
        let is_given = |name: &&str| self.target.as_ref().is_none_or(|target| !target.is_generated(name));
        self.wanted.columns = names().filter(is_given).map(str::to_owned).collect();
        let makes_keys = schema.key().is_none() && self.target.is_some() && !self.names_fields;
        if let Some(first) = self.wanted.columns.first().filter(|_| makes_keys) {
            (fields.key, fields.makes_keys) = (first.clone(), true);
        }
        true
    }

    /// Reads the header of a file of cells, and finds its dialect.
    fn layout(&mut self, text: Text) -> anyhow::Result<(Layout, Text)> {
        let (is_tsv, mut hint) = (self.format == LoadFormat::Tsv, "");
        if is_tsv {
            self.wanted.separator = self.wanted.separator.or(Some(b'\t'));
            if self.schema.is_none() {
                hint = "; a TSV file without a header needs neither --key-field nor --value-field";
            }
        }
        let (mut layout, text) = layout_of(text, &self.wanted, hint)?;
        let (head, text) = text.peek(HEAD_BYTES, |_| false)?;
        (layout.is_tsv, layout.is_typed) = (is_tsv, self.schema.is_some());
        layout.dialect = Dialect::new(&head, &layout, self.dialect.clone());
        layout.follows_copy = self.target.is_some() && layout.value.is_none();
        let Some(schema) = self.schema.as_deref().filter(|_| layout.value.is_none()) else {
            return Ok((layout, text));
        };
        layout.header_fits = layout.follows_copy
            && schema.fields().iter().all(|column| {
                let name = layout.names.iter().find(|it| it.text.eq_ignore_ascii_case(&column.name));
                name.is_none_or(|name| LoadTarget::parse(&name.text, column).is_some())
            });
        let is_nameless = |first: &Name| !first.is_given && schema.place_of_member(&first.text).is_none();
        layout.has_index =
            !schema.is_open && layout.key != 0 && layout.names.first().is_some_and(is_nameless);
        // Spreadsheets that write a decimal comma mostly separate cells by semicolons.
        if self.style.sheet.has_decimal_comma.is_none() && layout.separator != b';' {
            (self.style.sheet.has_decimal_comma, self.style.assumes_point) = (Some(false), true);
        }
        let is_optional_text = |name: &Name| {
            let column = schema.fields().iter().find(|it| it.name.eq_ignore_ascii_case(&name.text));
            column.is_some_and(|column| column.kind.is_string() && !column.not_null)
        };
        layout.optional_texts = layout.names.iter().map(is_optional_text).collect();
        (self.style.keeps_empty, self.style.follows_copy) = (layout.dialect.keeps_empty, layout.follows_copy);
        Ok((layout, text))
    }

    /// Looks at the first bytes of a file and reads its rows as they say.
    ///
    /// # Errors
    /// When it cannot be read, or leaves a doubt that a flag would end.
    pub fn open(mut self, file: Source) -> anyhow::Result<(ReadAs, Lines)> {
        let (head, text) = Text::new(file, self.format, self.encoding)?.peek(HEAD_BYTES, has_line)?;
        let first_line = head.split(|byte| *byte == b'\n').next().unwrap_or_default().trim_ascii();
        let is_export = self.wanted.fields.is_exported(first_line)
            || first_line == csv_header().trim_start_matches('\u{feff}').trim().as_bytes();
        let has_no_header = !is_export && self.follow_columns(&head);
        let names_keys = self.names_fields || is_export || has_no_header;
        self.follow_schema(&head, is_export);
        if !names_keys {
            self.allow_missing_keys(&head);
        }
        let Fields { key: key_field, value: value_field, makes_keys, .. } = self.wanted.fields.clone();
        // A file that gives such a table its keys uses it as a key-value table.
        self.target = self.target.take().filter(|target| makes_keys || !target.has_only_columns());
        let format = self.format_of_text(&head);
        let has_implied_key = !names_keys
            && key_field == "key"
            && format != LoadFormat::Tsv
            && self.schema.as_deref().is_some_and(has_ordinary_key_column);
        let (encoding, is_packed) = (text.encoding, text.is_packed);
        let mut read_as = ReadAs { format, encoding, is_packed, layout: None, has_implied_key };
        let by_line = |text: Text| BufReader::with_capacity(READ_BYTES, text.source);
        let fields = self.wanted.fields.clone();
        let lines: Lines = match format {
            LoadFormat::Tsv => Box::new(TextLines::new(by_line(text), Box::new(tsv::parse))),
            LoadFormat::Jsonl => {
                Box::new(TextLines::new(by_line(text), Box::new(move |_, line| fields.parse(line))))
            }
            LoadFormat::Json => Box::new(document::Elements::new(by_line(text), fields)),
            LoadFormat::Csv => {
                let (layout, text) = self.layout(text)?;
                read_as.layout = Some(layout.clone());
                layout.rows(text.source)?
            }
        };
        let Some(schema) = self.schema else { return Ok((read_as, lines)) };
        let values = match &read_as.layout {
            Some(layout) if layout.value.is_none() => Values::Cells,
            None if !is_export && value_field.is_none() && format != LoadFormat::Tsv => Values::Objects,
            Some(_) | None => Values::Final,
        };
        Ok((
            read_as,
            Conversion { schema, target: self.target, values, style: self.style, key_field }.apply(lines),
        ))
    }

    /// The format, unless it is certainly a kindred one: JSON that takes several lines, a TSV file of
    /// which the user has named fields.
    fn format_of_text(&self, head: &[u8]) -> LoadFormat {
        let line = head.trim_ascii_start().split(|byte| *byte == b'\n').next().unwrap_or_default();
        match self.format {
            LoadFormat::Jsonl if line.starts_with(b"[") || line.trim_ascii() == b"{" => LoadFormat::Json,
            LoadFormat::Tsv if self.names_fields || self.has_cells => LoadFormat::Csv,
            format => format,
        }
    }
}

/// Whether a table has a column `key`, but no primary key.
fn has_ordinary_key_column(schema: &Schema) -> bool {
    schema.key().is_none() && schema.fields().iter().any(|column| column.name.eq_ignore_ascii_case("key"))
}

/// Finds the layout of a text at its beginning, of which more is read while that leaves a doubt.
///
/// # Errors
/// When it cannot be read, or leaves a doubt: what that is, and `hint`.
fn layout_of(mut text: Text, wanted: &Wanted, hint: &str) -> anyhow::Result<(Layout, Text)> {
    let mut bytes = HEAD_BYTES;
    loop {
        let (head, same) = text.peek(bytes, |_| false)?;
        text = same;
        let is_whole = head.len() < bytes;
        match layout::find(&head, is_whole, wanted) {
            Ok(layout) => return Ok((layout, text)),
            Err(_) if !is_whole && bytes < HEADER_END_MAX => bytes = HEADER_END_MAX.min(4 * bytes),
            Err(why) => return Err(Failure::usage(explain(why + hint, &head)).into()),
        }
    }
}

/// Adds what is likely when the first bytes are no text of a table.
fn explain(why: String, head: &[u8]) -> String {
    let head = head.trim_ascii_start();
    if head.starts_with(b"<") {
        format!("the file is HTML or XML, despite its name: save it as CSV UTF-8 ({why})")
    } else if head.contains(&0) {
        format!("{why}; the file contains NULs: if it is UTF-16, give --encoding utf-16le")
    } else if std::str::from_utf8(head).is_err_and(|error| error.error_len().is_some()) {
        format!("{why}; the file is not UTF-8: give its encoding, such as --encoding windows-1252")
    } else {
        why
    }
}

impl ReadAs {
    /// Whether the file is as the name says, so that people need not be told.
    pub fn is_plain(&self) -> bool {
        self.layout.is_none() && self.encoding == UTF_8 && !self.is_packed
    }

    /// For programs.
    pub fn report(&self) -> FileFormat {
        let csv = self.layout.as_ref().map(|layout| CsvFormat {
            separator: layout.separator.into(),
            export: layout.exported.is_some(),
            header_line: layout.line,
            fields: layout.names.iter().map(|name| name.text.clone()).collect(),
        });
        FileFormat { format: self.name(), encoding: self.encoding.name(), gzip: self.is_packed, csv }
    }

    fn name(&self) -> &'static str {
        match self.format {
            LoadFormat::Tsv => "tsv",
            LoadFormat::Jsonl => "jsonl",
            LoadFormat::Json => "json",
            LoadFormat::Csv => "csv",
        }
    }
}

impl fmt::Display for ReadAs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "read as {}, {}", self.name(), self.encoding.name())?;
        if self.is_packed {
            f.write_str(", unpacked with gzip")?;
        }
        let Some(layout) = &self.layout else { return Ok(()) };
        if layout.exported.is_some() {
            f.write_str(", written by ebla export")?;
        }
        let separator = char::from(layout.separator).escape_default();
        match layout.line {
            0 => write!(f, ", cells separated by '{separator}', no header"),
            line => write!(f, ", cells separated by '{separator}', header in line {line}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;
    use std::io::Cursor;

    fn open(args: &[&str], file: &str) -> anyhow::Result<(ReadAs, Vec<bool>)> {
        #[derive(clap::Parser)]
        struct Flags {
            #[command(flatten)]
            load: Load,
        }
        let args = Flags::parse_from([&["load", "t"], args].concat()).load;
        let (read_as, lines) =
            Shape::new(&args)?.open(Box::new(Cursor::new(file.to_owned().into_bytes())))?;
        Ok((read_as, lines.map(|line| line.unwrap().parsed.is_ok()).collect()))
    }

    #[test]
    fn the_end_of_a_name_tells_what_is_in_a_file() {
        let told = |name: &str| format_of(Path::new(name));
        assert_eq!(told("a/rows.TSV"), Some(LoadFormat::Tsv));
        assert_eq!(
            (told("rows.jsonl"), told("r.ndjson.gz")),
            (Some(LoadFormat::Jsonl), Some(LoadFormat::Jsonl))
        );
        assert_eq!((told("a.b.csv"), told("rows.json")), (Some(LoadFormat::Csv), Some(LoadFormat::Json)));
        assert_eq!((told("rows.txt"), told("tsv"), told("-"), told("a.gz")), (None, None, None, None));
        assert!(open(&["rows.txt"], "").is_err());
        assert!(open(&["a.tsv", "--format", "json", "--header-row", "1"], "").is_err());
    }

    #[test]
    fn the_text_tells_kindred_formats_apart() {
        for (args, text, format, rows) in [
            (&["a.jsonl"][..], "[\n{\"key\":1},\n{\"key\":2}]", "json", 2),
            (&["a.jsonl"], "{\n\"key\":1\n}\n{\n\"key\":2\n}", "json", 2),
            (&["a.jsonl"], "{\"key\":1}\n{\"key\":2}", "jsonl", 2),
            (&["a.json"], "{\"key\":1}\n{\"key\":2}", "json", 2),
            (&["a.tsv"], "id\tv\na\t1\n", "tsv", 2),
            (&["a.tsv", "--key-field", "id"], "id\tv\na\t1\n", "csv", 1),
            (&["a.tsv", "--key-field", "id", "--value-field", "price"], "ID\tPrice\na7\t1.10\n", "csv", 1),
            (&["a.tsv", "--key-field", "id"], "Prices\n\n\"id\"\tv\na\t1\n", "csv", 1),
            (&["a.tsv", "--value-field", "v"], "key\tv\na\t1\n", "csv", 1),
            (&["-", "--separator", ";"], "key;v\na;1\n", "csv", 1),
        ] {
            let (read_as, read) = open(args, text).unwrap();
            assert_eq!((read_as.name(), read), (format, vec![true; rows]), "{text}");
        }
    }

    #[test]
    fn a_field_that_a_tsv_file_lacks_is_an_error() {
        for (flag, role) in [("--key-field", "key"), ("--value-field", "value")] {
            let why = open(&["a.tsv", flag, "idd"], "key\tid\na\t1\n").unwrap_err().to_string();
            let says = |what: &str| why.contains(what);
            assert!(says(&format!("no field \"idd\" for the {role}")) && says("\"key\", \"id\""), "{why}");
            assert!(says("without a header"), "{why}");
        }
    }

    #[test]
    fn a_header_is_read_whole_however_long() {
        let names: Vec<_> = (0..20_000).map(|at| format!("name{at}")).collect();
        let cells = vec!["1"; names.len()].join(",");
        for above in ["", "A title\n\n"] {
            let text = format!("{above}{},id\n{cells},a\n", names.join(","));
            let (read_as, rows) =
                open(&["a.csv", "--key-field", "id", "--value-field", "name7"], &text).unwrap();
            assert_eq!((read_as.layout.unwrap().names.len(), rows), (names.len() + 1, vec![true]), "{above}");
        }
    }

    #[test]
    fn what_is_no_table_is_named() {
        for (text, what) in [("<table><tr>", "HTML"), ("k\0,v\0\0\n", "utf-16le")] {
            let why = open(&["a.csv"], text).unwrap_err().to_string();
            assert!(why.contains(what), "{why}");
        }
    }
}
