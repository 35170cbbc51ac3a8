//! Odd rows: `ebla load` loads them as they are, and names them, because spreadsheets, databases and people
//! may have meant something else.

use std::fmt;

/// An odd row. The command names the first one of each kind.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Oddity {
    /// Key or value is not UTF-8.
    OtherBytes,
    /// Key or value has a NUL.
    Nul,
    /// The key begins or ends with a blank or an invisible mark.
    BlankAtKey,
    /// Key or value stands in the quotes of a spreadsheet.
    Quotes,
    /// Key or value stands in quotes that no reader removes.
    OtherQuotes,
    /// The value has the separator, so it may be several columns.
    Columns,
    /// The line looks like the names of the columns.
    Header,
    /// The header stands again above the row.
    HeaderAgain,
    /// The row of an SQL table equals the header.
    HeaderAsRow,
    /// The key is the name of a column.
    OtherHeader,
    /// The first line has a key and no value.
    Title,
    /// The key is a line of dashes, as some databases print it below a header.
    Rule,
    /// The key is a word that stands below a table beside its sums.
    Total,
    /// The key is a number as a spreadsheet shows a long one.
    Shortened,
    /// Key or value is what databases write where there is none.
    Missing,
    /// Key or value has backslashes as databases write them.
    Escapes,
    /// A column without a name has text.
    NamelessColumn,
    /// A field of the object stands in it twice.
    FieldTwice,
    /// A quoted cell holds lines that look like rows.
    RowsInCell,
    /// `COPY` reads the cell of this column differently.
    UnlikeCopy(String),
    /// A quoted empty cell of this text column is NULL.
    QuotedNull(String),
    /// This word is read as NULL, and could be a text.
    ReadAsNull(String),
    /// An empty cell is an empty text, and could stand for NULL.
    EmptyText,
    /// A TSV cell has lost quotes that it did not need.
    QuotesRemoved,
    /// A cell of this column is read as hexadecimal, and could be base64.
    ReadAsHex(String),
    /// The first cell only counts the rows, and is not loaded.
    RowNumber,
    /// More than one of the others.
    Several(Vec<Self>),
}

impl Oddity {
    /// Adds to what is odd about a row.
    pub fn add(all: &mut Option<Self>, more: Option<Self>) {
        let Some(more) = more else { return };
        *all = Some(match all.take() {
            None => more,
            Some(earlier) => Self::Several([earlier.each(), more.each()].concat()),
        });
    }

    /// The single ones.
    pub fn each(self) -> Vec<Self> {
        if let Self::Several(all) = self { all } else { vec![self] }
    }

    /// Finds what its author may have meant otherwise in a key or a value, in any format.
    pub fn of_text(key: &str, values: &[&str]) -> Option<Self> {
        let any = |is_odd: fn(&str) -> bool| is_odd(key) || values.iter().any(|value| is_odd(value));
        if has_blank_at_end(key) {
            Some(Self::BlankAtKey)
        } else if is_total(key) {
            Some(Self::Total)
        } else if is_rule(key) {
            Some(Self::Rule)
        } else if is_shortened(key) {
            Some(Self::Shortened)
        } else if any(is_missing) {
            Some(Self::Missing)
        } else if any(is_in_other_quotes) {
            Some(Self::OtherQuotes)
        } else {
            any(has_escapes).then_some(Self::Escapes)
        }
    }
}

impl fmt::Display for Oddity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::UnlikeCopy(column) => {
                let how = "a load decodes base64, and applies the offset of a timestamp";
                return write!(f, "COPY would give column {column:?} another value: {how}");
            }
            Self::QuotedNull(column) => {
                return write!(f, "\"\" is NULL in column {column:?}: for an empty text, use COPY or JSON");
            }
            Self::ReadAsNull(mark) => {
                return write!(f, "{mark} without quotes is read as NULL: if it is a text, give --null ''");
            }
            Self::ReadAsHex(column) => {
                return write!(f, "column {column:?} is read as hexadecimal: if it is not, give --binary base64");
            }
            Self::Several(all) => return all.iter().try_for_each(|one| write!(f, "{one}. ")),
            Self::EmptyText => "an empty cell of a text column is an empty text: if it is NULL, give --null ''",
            Self::QuotesRemoved => {
                "the quotes around a cell are removed: if PostgreSQL or MySQL wrote them, give --escapes backslash"
            }
            Self::RowNumber => "the first cell has no name and only counts the rows, so it is not loaded",
            Self::OtherBytes => {
                "not UTF-8, loaded byte by byte: if it is text, give its encoding, such as --encoding windows-1252"
            }
            Self::Nul => "has a NUL, which is loaded too: if the file is UTF-16, give --encoding utf-16le",
            Self::BlankAtKey => "the key begins or ends with a blank or invisible mark, which is loaded too",
            Self::Quotes => "the quotes around a field are loaded too: --format csv removes them",
            Self::OtherQuotes => {
                "the quotes around a text are loaded too: only double quotes at the beginning and end of a CSV cell are removed"
            }
            Self::Columns => "the value has a TAB, which is loaded too: --format csv reads columns",
            Self::Header => "looks like a header but is loaded as a row: --format csv reads its field names",
            Self::HeaderAgain => "follows a line that repeats the header: such lines are skipped",
            Self::HeaderAsRow => "repeats the header, and is loaded as a row, as COPY does",
            Self::OtherHeader => {
                "the key is the name of a column: if this is another header, load the rows below it on \
                 their own"
            }
            Self::Title => "has no value, like a title, and is loaded as a row",
            Self::Rule => "the key has only dashes, like a line below a header, and is loaded as a row",
            Self::Total => "may be a row of totals, and is loaded like the others",
            Self::Shortened => {
                "the key may be a long number that a spreadsheet has shortened: show its column with all digits, and save the file again"
            }
            Self::Missing => "a missing value is loaded as the text that stands for it: null, NULL or \\N",
            Self::Escapes => {
                "has backslashes, which are loaded too: if MySQL or PostgreSQL wrote a file of columns, give --escapes backslash"
            }
            Self::NamelessColumn => {
                "has text in a column without a name, which is loaded too: a number or text that contains the separator needs quotes"
            }
            Self::FieldTwice => "a field appears twice in the object: the last one counts",
            Self::RowsInCell => {
                "a quoted cell holds several lines that look like rows, and is loaded as one value: check for a stray quote"
            }
        })
    }
}

/// Whether a key begins or ends with something that people do not see.
fn has_blank_at_end(key: &str) -> bool {
    let is_unseen =
        |c: char| c.is_whitespace() || matches!(c, '\0' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}');
    key.starts_with(is_unseen) || key.ends_with(is_unseen)
}

/// What people write beside the sums of a table.
const TOTALS: [&str; 9] =
    ["total", "totals", "grand total", "sum", "summe", "gesamt", "totale", "итого", "合计"];

fn is_total(key: &str) -> bool {
    key.len() <= 16 && TOTALS.contains(&key.trim_end_matches(':').to_lowercase().as_str())
}

/// The same of an ASCII key at a quick look, which takes some others for one, too.
pub fn may_be_total(key: &[u8]) -> bool {
    key.ends_with(b":") || TOTALS.iter().any(|total| key.eq_ignore_ascii_case(total.as_bytes()))
}

fn is_rule(key: &str) -> bool {
    key.len() > 1 && key.bytes().all(|byte| byte == b'-')
}

/// Whether a key is like `4.00638E+12`, which may have been any of a million numbers.
fn is_shortened(key: &str) -> bool {
    let is_number = |text: &str, marks: &str| {
        text.contains(|c: char| c.is_ascii_digit())
            && text.chars().all(|c| c.is_ascii_digit() || marks.contains(c))
    };
    key.split_once("E+").is_some_and(|(digits, power)| is_number(digits, ".,") && is_number(power, ""))
}

fn is_missing(text: &str) -> bool {
    matches!(text, "\\N" | "NULL")
}

/// Whether a text is like `'a'`, like the formula `="007"`, or has a blank in front of its quotes.
fn is_in_other_quotes(text: &str) -> bool {
    let is_between =
        |begin: &str, end: char| text.trim().strip_prefix(begin).is_some_and(|behind| behind.ends_with(end));
    is_between("'", '\'') || is_between("=\"", '"') || (text.starts_with(' ') && is_between("\"", '"'))
}

/// What follows a backslash in the files of MySQL and PostgreSQL.
const ESCAPED: &str = "\\0bfnrtvZ\"',;|\t\r\n";

/// Whether all backslashes of a text may be those of a database. JSON has its own.
fn has_escapes(text: &str) -> bool {
    text.contains('\\') && !text.starts_with(['{', '[', '"']) && is_escaped(text)
}

/// Whether each backslash of a text begins an escape of a database.
pub fn is_escaped(text: &str) -> bool {
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        if character == '\\' && characters.next().is_none_or(|escaped| !ESCAPED.contains(escaped)) {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_that_other_programs_mean_otherwise_are_told() {
        for (key, value, oddity) in [
            ("Total:", "1", Oddity::Total),
            ("----", "----", Oddity::Rule),
            ("4.00638E+12", "1", Oddity::Shortened),
            ("4,00638E+12", "1", Oddity::Shortened),
            ("a", "\\N", Oddity::Missing),
            ("NULL", "1", Oddity::Missing),
            ("'a'", "1", Oddity::OtherQuotes),
            ("a", "=\"007\"", Oddity::OtherQuotes),
            ("a", " \"1\"", Oddity::OtherQuotes),
            ("a", "C:\\\\x", Oddity::Escapes),
            ("a", "two\\\nlines", Oddity::Escapes),
        ] {
            assert_eq!(Oddity::of_text(key, &["v", value]), Some(oddity), "{key} {value}");
        }
    }

    #[test]
    fn ordinary_texts_are_not() {
        for text in [
            "-",
            "-1",
            "1E5",
            "E+",
            "1.5E+x",
            "N",
            "null",
            "'t Hooft",
            "rock 'n'",
            "\"a\"",
            "=1+1",
            "C:\\Users",
            "{\"a\":\"b\\n\"}",
        ] {
            assert_eq!(Oddity::of_text(text, &[text]), None, "{text}");
        }
    }
}
