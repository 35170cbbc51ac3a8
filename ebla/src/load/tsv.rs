//! Lines of key, TAB, value. Bytes are taken as they are: quotes, other tabs and bytes that are not
//! UTF-8 belong to the row. Lines that begin with [`ESCAPED_LINE`] are those that `ebla export`
//! has escaped.

use super::oddity::{Oddity, may_be_total};
use super::row::{BYTE_ORDER_MARK, LoadedRow, Parsed, is_blank};
use bytes::Bytes;
use ebla_kernel::text::unescape;

/// What a TSV line begins with whose key and value are escaped as `\xNN`.
pub const ESCAPED_LINE: &str = "\\:";

/// The row of a line; none when it is blank.
pub fn parse(number: u64, line: &[u8]) -> Result<Option<Parsed>, String> {
    let line = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line);
    // Files from Windows end their lines in CR LF, some in CR CR LF; a value's own last CR can be had as JSON.
    let line = &line[..line.iter().rposition(|byte| *byte != b'\r').map_or(0, |last| last + 1)];
    let Some(tab) = line.iter().position(|byte| *byte == b'\t') else {
        return if is_blank(line) { Ok(None) } else { Err(no_tab(line)) };
    };
    let (key, value) = (&line[..tab], &line[tab + 1..]);
    if key.is_empty() && value.trim_ascii().is_empty() {
        return Ok(None);
    }
    let (row, oddity) = match key.strip_prefix(ESCAPED_LINE.as_bytes()) {
        Some(key) => (unescaped(key, value)?, None),
        None => {
            let whole = Bytes::copy_from_slice(line);
            let row = LoadedRow::new(whole.slice(..tab), whole.slice(tab + 1..));
            (row, oddity(number, key, value))
        }
    };
    row.check()?;
    Ok(Some((row, oddity)))
}

fn no_tab(line: &[u8]) -> String {
    let why = "no TAB between key and value";
    match line.iter().find(|byte| matches!(byte, b',' | b';' | b'|')) {
        Some(_) => format!("{why}: --format csv reads other separators, and quoted fields of several lines"),
        None => why.to_owned(),
    }
}

fn unescaped(key: &[u8], value: &[u8]) -> Result<LoadedRow, String> {
    let bytes = |text| std::str::from_utf8(text).ok().and_then(unescape);
    let row = bytes(key).zip(bytes(value)).map(|(key, value)| LoadedRow::new(key, value));
    row.ok_or_else(|| format!("after {ESCAPED_LINE}, keys and values must have their bytes escaped as \\xNN"))
}

/// What the first column is often called.
const HEADERS: [&str; 6] = ["key", "id", "name", "code", "sku", "email"];

/// Whether nothing about a row can be odd, which a quick look tells: so are most rows.
fn is_ordinary(key: &[u8], value: &[u8]) -> bool {
    let lacks = |text: &[u8], odd: &[u8]| text.is_ascii() && !odd.iter().any(|byte| text.contains(byte));
    let is_end =
        |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\''));
    is_end(key.first())
        && is_end(key.last())
        && is_end(value.first())
        && is_end(value.last())
        && lacks(key, b"\0\\+")
        && lacks(value, b"\0\\\t")
        && !key.starts_with(b"--")
        && !may_be_total(key)
        && key != b"NULL"
        && value != b"NULL"
}

/// What a spreadsheet or Windows may have meant otherwise.
fn oddity(number: u64, key: &[u8], value: &[u8]) -> Option<Oddity> {
    if number > 1 && is_ordinary(key, value) {
        return None;
    }
    let (Ok(key), Ok(text)) = (std::str::from_utf8(key), std::str::from_utf8(value)) else {
        return Some(Oddity::OtherBytes);
    };
    if key.contains('\0') || text.contains('\0') {
        return Some(Oddity::Nul);
    }
    if number == 1 && HEADERS.iter().any(|name| key.eq_ignore_ascii_case(name)) {
        return Some(Oddity::Header);
    }
    let of_format = if inside_quotes(key).is_some() || is_quoted(text) {
        Some(Oddity::Quotes)
    } else if number == 1 && text.trim().is_empty() {
        Some(Oddity::Title)
    } else {
        text.contains('\t').then_some(Oddity::Columns)
    };
    Oddity::of_text(key, &[text]).or(of_format)
}

fn inside_quotes(field: &str) -> Option<&str> {
    field.strip_prefix('"')?.strip_suffix('"')
}

/// Whether a spreadsheet has quoted a value: it does so for a quote, a comma or a line end inside, so the
/// last quote may stand on another line. JSON has a backslash before a quote.
fn is_quoted(value: &str) -> bool {
    if !value.starts_with('"') || value.contains('\\') {
        return false;
    }
    let is_open = value.matches('"').count() % 2 == 1;
    is_open || inside_quotes(value).is_some_and(|inside| inside.contains(['"', ',']))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::limits::KEY_BYTES_MAX;

    fn row(key: &'static str, value: &'static str) -> Result<Option<Parsed>, String> {
        Ok(Some((LoadedRow::new(key, value), None)))
    }

    #[test]
    fn a_line_is_cut_at_its_first_tab() {
        assert_eq!(parse(2, b"k\t"), row("k", ""));
        assert_eq!(parse(1, b"k\tv\r"), row("k", "v"));
        assert_eq!(parse(1, b"k\tv\r\r"), row("k", "v"));
        assert_eq!(parse(2, b"\xef\xbb\xbfk\tv"), row("k", "v"));
        for bad in [&b"no tab"[..], b"a,b", b"\tv", b"\\:a\tb\\"] {
            assert!(parse(1, bad).is_err(), "{bad:?}");
        }
        assert!(parse(1, &[vec![b'k'; KEY_BYTES_MAX + 1], b"\tv".to_vec()].concat()).is_err());
    }

    #[test]
    fn blank_lines_are_no_rows_and_a_blank_key_is_one() {
        for blank in [&b""[..], b"\r", b"   ", b"\t\t", b"\t \r", b"\xef\xbb\xbf\r", b"\x1a"] {
            assert_eq!(parse(1, blank), Ok(None), "{blank:?}");
        }
        assert_eq!(parse(1, b" \t"), Ok(Some((LoadedRow::new(" ", ""), Some(Oddity::BlankAtKey)))));
    }

    #[test]
    fn lines_of_an_export_give_their_rows_back() {
        let escaped = LoadedRow::new(&b"a\t\xff"[..], &b"\\\n"[..]);
        assert_eq!(parse(1, b"\\:a\\x09\\xff\t\\x5c\\x0a"), Ok(Some((escaped, None))));
    }

    #[test]
    fn what_may_be_meant_otherwise_is_loaded_and_said() {
        for (line, oddity) in [
            (&b"\xe4\tv"[..], Oddity::OtherBytes),
            (b"k\0\tv", Oddity::Nul),
            (b"Key\tValue", Oddity::Header),
            (b"k \tv", Oddity::BlankAtKey),
            (b"k\t\"say \"\"hi\"\"\"", Oddity::Quotes),
            (b"\"k\"\t\"v\"", Oddity::Quotes),
            (b"k\t\"two", Oddity::Quotes),
            (b"Prices\t", Oddity::Title),
            (b"k\tv\t", Oddity::Columns),
            (b"k\ta\tb", Oddity::Columns),
            (b"id\tprice", Oddity::Header),
        ] {
            let (row, said) = parse(1, line).unwrap().unwrap();
            assert_eq!(said, Some(oddity), "{line:?}");
            assert_eq!(row.bytes(), line.len() - 1, "{line:?}");
        }
        // On any line.
        for (line, oddity) in [
            (&b"k\ta\tb"[..], Oddity::Columns),
            (b"k\t\\N", Oddity::Missing),
            (b"k\tNULL", Oddity::Missing),
            (b"k\tC:\\\\x", Oddity::Escapes),
            (b"'k'\t1", Oddity::OtherQuotes),
            (b"---\t---", Oddity::Rule),
            (b"Total\t15", Oddity::Total),
            (b"SUM:\t15", Oddity::Total),
            (b"4.00638E+12\t1", Oddity::Shortened),
        ] {
            assert_eq!(parse(2, line).unwrap().unwrap().1, Some(oddity), "{line:?}");
        }
        assert_eq!(parse(2, b"k\t{\"a\":\"b, c\"}"), row("k", "{\"a\":\"b, c\"}"));
    }
}
