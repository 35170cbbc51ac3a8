//! `ebla export`: all rows of a table at one timestamp, a line each, as `ebla load` takes them back.

use super::load::{BYTES, COUNTER, ESCAPED_LINE, EXPIRY_COLUMN, TEXT_MARK, TYPE_COLUMN, misleads};
use super::log::print_topic;
use super::{connect, key_bounds, note, series, timestamp};
use crate::cli::{Export, ExportFormat, Global};
use crate::exit::Failure;
use crate::output::{Format, Output, counted};
use ebla_client::{Client, Hlc, Offset, ReadLog, Row, Scan, Shape, Value};
use ebla_kernel::text::escape;
use futures::StreamExt as _;
use std::fmt::Write as _;
use std::io::{self, BufWriter, Write as _};
use std::process::ExitCode;

/// Bytes that are kept in memory before they are handed to stdout.
const BUFFER_BYTES: usize = 256 * 1024;

/// Streams the rows to stdout; nothing else goes there, whatever the output format.
pub async fn run(global: &Global, args: Export) -> anyhow::Result<ExitCode> {
    let (from, to, prefix) = key_bounds(&args.keys, global);
    let client = connect(global, args.wait).await?;
    let at = timestamp(&client, &args.table, args.at).await?;
    let shape = client.shape(&args.table).await?;
    if args.merged.is_some() && !shape.is_crdt() {
        let hint = "--merged is for tables with the shape crdt: leave it out, the export has all rows";
        return Err(Failure::usage(hint).into());
    }
    match shape {
        Shape::Rows | Shape::Crdt { .. } => {}
        Shape::Log { .. } => return export_log(&client, &args, at).await,
        Shape::Series { .. } => {
            if !from.is_empty() || !to.is_empty() {
                let hint = "--from and --to are for rows with keys: choose series with --prefix";
                return Err(Failure::usage(hint).into());
            }
            if args.format != ExportFormat::Jsonl {
                let hint = "points are exported as jsonl, which `ebla series write --file` takes";
                return Err(Failure::usage(hint).into());
            }
            series::export(&client, &args.table, prefix, at).await?;
            return Ok(ExitCode::SUCCESS);
        }
    }
    let scan = Scan { from, to, prefix, at, ..Scan::default() };
    // Asked first, so that a missing table is an error even of an empty range.
    client.route(&args.table, &scan.from).await?;
    let mut rows = client.scan_merged(&args.table, scan, args.merged.map_or(0, u32::from))?;
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, io::stdout());
    // Not with --hex: bytes are written so that they can be read back.
    let plain = Output::new(Format::Jsonl, false);
    if args.format == ExportFormat::Csv {
        out.write_all(csv_header().as_bytes())?;
    }
    let (mut counters, mut expiring) = (0, 0);
    while let Some(row) = rows.next().await {
        let row = row?;
        counters += u64::from(matches!(row.value, Value::Counter(_)));
        expiring += u64::from(row.expires_ms.is_some());
        let line = match args.format {
            ExportFormat::Jsonl => json_line(&plain, &row),
            ExportFormat::Tsv => tsv_line(&row),
            ExportFormat::Csv => csv_line(&row),
        };
        out.write_all(line.as_bytes())?;
    }
    out.flush()?;
    if args.format == ExportFormat::Tsv && counters + expiring > 0 {
        note(&format!(
            "note: tsv has {} as text and leaves out the expiry of {}: --format jsonl and csv keep both",
            counted(counters, "counter", "counters"),
            counted(expiring, "row", "rows")
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// The messages of all topics, as `ebla log read -o jsonl` prints those of one.
async fn export_log(client: &Client, args: &Export, at: Option<Hlc>) -> anyhow::Result<ExitCode> {
    let keys = &args.keys;
    let has_bounds = keys.from.is_some() || keys.to.is_some() || keys.prefix.is_some();
    if has_bounds || args.format != ExportFormat::Jsonl {
        let hint =
            "a log is exported whole, as jsonl: for one topic use `ebla log read --topic TOPIC -o jsonl`";
        return Err(Failure::usage(hint).into());
    }
    let at = match at {
        Some(at) => at,
        None => client.now(&args.table).await?,
    };
    let read = ReadLog { before: Some(Offset::end_of(at)), ..ReadLog::default() };
    let mut out = Output::new(Format::Jsonl, false);
    for topic in client.log_topics(&args.table).await? {
        print_topic(client, &args.table, &topic, read, &mut out).await?;
    }
    out.end_stream()?;
    Ok(ExitCode::SUCCESS)
}

/// A row as a JSON object with all that is to come back.
pub fn json_line(plain: &Output, row: &Row) -> String {
    let mut object = plain.row_json(row, false);
    if let Some(expires_ms) = row.expires_ms {
        object["expires_ms"] = expires_ms.into();
    }
    format!("{object}\n")
}

/// Key, TAB, value as they are, or escaped and marked where a line could not say them.
pub fn tsv_line(row: &Row) -> String {
    let number;
    let value = match &row.value {
        Value::Bytes(bytes) => &bytes[..],
        Value::Counter(count) => {
            number = count.to_string();
            number.as_bytes()
        }
    };
    if let (Ok(key), Ok(text)) = (std::str::from_utf8(&row.key), std::str::from_utf8(value))
        && is_plain(key, text)
    {
        let line = format!("{key}\t{text}");
        if !misleads(line.as_bytes()) {
            return line + "\n";
        }
    }
    format!("{ESCAPED_LINE}{}\t{}\n", on_one_line(&row.key), on_one_line(value))
}

/// Whether a line can say them as they are, and is taken for nothing else: NULs look like UTF-16, and
/// a byte order mark in front like that of the file.
fn is_plain(key: &str, value: &str) -> bool {
    let is_marked = key.starts_with(ESCAPED_LINE) || key.starts_with('\u{feff}');
    !is_marked
        && !key.contains(|c: char| c.is_ascii_control())
        && !value.contains(['\n', '\0'])
        && !value.ends_with('\r')
}

/// The first line of a CSV export. Without a byte order mark, Excel does not read it as UTF-8.
pub fn csv_header() -> String {
    format!("\u{feff}key,value,{TYPE_COLUMN},{EXPIRY_COLUMN}\n")
}

/// A row below [`csv_header`].
pub fn csv_line(row: &Row) -> String {
    let (value, kind) = match &row.value {
        Value::Bytes(bytes) => (csv_cell(bytes), BYTES),
        Value::Counter(count) => (format!("{TEXT_MARK}{count}"), COUNTER),
    };
    let expires_ms = row.expires_ms.map(|ms| format!("{TEXT_MARK}{ms}")).unwrap_or_default();
    format!("{},{value},{kind},{expires_ms}\n", csv_cell(&row.key))
}

/// Bytes as a cell that a spreadsheet shows as text and saves unchanged.
fn csv_cell(bytes: &[u8]) -> String {
    let text = match std::str::from_utf8(bytes).ok().filter(|text| !needs_escapes(text)) {
        Some(text) if stays_text(text) => text.to_owned(),
        Some(text) => format!("{TEXT_MARK}{text}"),
        None => format!("{ESCAPED_LINE}{}", on_one_line(bytes).replace(';', "\\x3b")),
    };
    let needs_quotes = text.contains([',', ';', '|', '\t', '\n', '"']) || text.ends_with(' ');
    if needs_quotes { format!("\"{}\"", text.replace('"', "\"\"")) } else { text }
}

/// Whether a spreadsheet would change control characters of a text, or find a formula inside of it. One that
/// expects another separator ignores the quotes, and begins a cell behind that separator or a line end.
fn needs_escapes(text: &str) -> bool {
    let is_formula = |part: &str| part.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@']);
    text.contains(|c: char| c.is_ascii_control() && !matches!(c, '\t' | '\n'))
        || text.ends_with('\n')
        || text.split([';', '\t', '\n']).skip(1).any(is_formula)
}

/// The first three letters of months in common languages, and of English weekdays.
const DATE_WORDS: &str = "abr ago agu apr ara aug avg avr bal bir cze dec des dez dic dis dub eki elo ene eyl \
    feb fev fri gen giu gru haz hei hel huh ian iul iun jan jou jui jul jun kas kes kov kwi lap led lie lip lis \
    lok lug lut maa maf mag mai maj mar may mei mon mrt mrz nis noi nov oca oct okt ott out paz pro rug sat sau \
    sep set sie spa srp sty sun syy sze tam tem thu tou tue vas wed wrz";

/// Truth values in common languages.
const TRUTH_WORDS: &str = "true false wahr falsch vrai faux verdadero verdadeiro vero falso waar onwaar sant \
    sann sand falskt falsk usann tosi epätosi prawda fałsz pravda nepravda igaz hamis doğru yanlış истина ложь";

/// Whether no spreadsheet takes a text for a formula, a number, a date, an amount or a truth value.
fn stays_text(text: &str) -> bool {
    let (word, rest) = text.split_at(text.find(|c: char| !c.is_alphabetic()).unwrap_or(text.len()));
    if word.is_empty() {
        return text.is_empty() || text.starts_with(['{', '[', '<', '_', '/']);
    }
    let lower = word.to_lowercase();
    if !text.contains(char::is_numeric) {
        return !rest.trim().is_empty() || !TRUTH_WORDS.split(' ').any(|truth| truth == lower);
    }
    // Such as `EUR 5`, `kr 5`, `R$ 5`, and the Japanese era in `H30.1.1`.
    let is_symbol = word.len() <= 3 && (word != lower || ["kr", "lei"].contains(&word));
    let may_be_date = !word.is_ascii() || DATE_WORDS.split(' ').any(|date| lower.starts_with(date));
    rest.starts_with([':', '_']) || !(is_symbol || may_be_date)
}

/// Bytes escaped, and control characters too.
fn on_one_line(bytes: &[u8]) -> String {
    let escaped = escape(bytes);
    let mut line = String::with_capacity(escaped.len());
    for character in escaped.chars() {
        if character.is_ascii_control() {
            write!(line, "\\x{:02x}", u32::from(character)).expect("a string takes everything");
        } else {
            line.push(character);
        }
    }
    line
}
