//! Rows as lines of JSON, TSV and CSV, which a load reads back unchanged.

use super::exported::{BYTES, COUNTER, EXPIRY_COLUMN, TEXT_MARK, TYPE_COLUMN};
use super::input::misleads;
use super::tsv::ESCAPED_LINE;
use crate::output::{Notation, on_one_line};
use ebla_client::{Row, Value};

/// A row as a JSON object with all that is to come back.
pub fn json_line(notation: &Notation, row: &Row) -> String {
    serde_json::to_string(&notation.row(row, false)).expect("its keys are strings") + "\n"
}

/// Key, TAB, value as they are, or escaped and marked where a line could not say them, or would have a formula.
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
    format!("{ESCAPED_LINE}{}\t{}\n", tsv_cell(&row.key), tsv_cell(value))
}

/// What a formula begins with.
const FORMULA_SIGNS: [char; 4] = ['=', '+', '-', '@'];

/// Escaped bytes, in which a spreadsheet finds no formula.
fn tsv_cell(bytes: &[u8]) -> String {
    let escape = |text: String, sign: &char| text.replace(*sign, &format!("\\x{:02x}", u32::from(*sign)));
    let text = on_one_line(bytes);
    if has_formula(&text) { FORMULA_SIGNS.iter().fold(text, escape) } else { text }
}

/// Whether a spreadsheet finds a formula in a part of a TSV line. LibreOffice also splits it at commas and semicolons,
/// but takes only `=` for the beginning of one.
fn has_formula(text: &str) -> bool {
    let begins = |cell: &str, signs: &[char]| {
        cell.trim_start_matches(|c: char| c == '"' || c.is_whitespace()).starts_with(signs)
    };
    let is_number = |cell: &str| cell.parse::<f64>().is_ok_and(f64::is_finite);
    text.split(['\t', '\r']).any(|cell| begins(cell, &FORMULA_SIGNS) && !is_number(cell))
        || text.split([',', ';']).any(|cell| begins(cell, &['=']))
}

/// Whether a line can say them as they are, and is taken for nothing else: NULs look like UTF-16, and
/// a byte order mark in front like that of the file.
fn is_plain(key: &str, value: &str) -> bool {
    let is_marked = key.starts_with(ESCAPED_LINE) || key.starts_with('\u{feff}');
    !is_marked
        && !key.contains(|c: char| c.is_ascii_control())
        && !value.contains(['\n', '\0'])
        && !value.ends_with('\r')
        && !has_formula(key)
        && !has_formula(value)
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
    let is_formula = |part: &str| part.trim_start_matches([' ', '"']).starts_with(FORMULA_SIGNS);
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
