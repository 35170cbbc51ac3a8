//! The rows of `ebla export --format csv`. Only the header tells such a file from others, whose cells are
//! loaded as they stand.
//!
//! ```text
//! key,value,ebla_type,ebla_expires_ms
//! agent,'007,bytes,'1798281140000
//! visits,'-5,counter,
//! \:k\xff,'=1+1,bytes,
//! ```

use super::row::LoadedRow;
use super::tsv::ESCAPED_LINE;
use bytes::Bytes;
use ebla_client::Value;
use ebla_kernel::text::unescape;

/// The columns behind `key` and `value`.
pub const TYPE_COLUMN: &str = "ebla_type";
pub const EXPIRY_COLUMN: &str = "ebla_expires_ms";

/// The types of values.
pub const BYTES: &str = "bytes";
pub const COUNTER: &str = "counter";

/// Begins a cell that a spreadsheet must keep as text.
pub const TEXT_MARK: char = '\'';

/// The cells of a row. Those that the file lacks are empty.
pub struct Cells<'a> {
    pub key: &'a str,
    pub value: &'a str,
    pub kind: &'a str,
    pub expires_ms: &'a str,
}

impl Cells<'_> {
    /// The row that was exported.
    pub fn row(&self) -> Result<LoadedRow, String> {
        let value = match self.kind.trim().to_ascii_lowercase().as_str() {
            "" | BYTES => Value::Bytes(bytes(self.value)?),
            COUNTER => Value::Counter(unmarked(self.value).parse().map_err(|_| {
                "the value of a counter is not a signed 64-bit number: write all of its digits".to_owned()
            })?),
            _ => return Err(format!("{TYPE_COLUMN} is neither {BYTES} nor {COUNTER}: give one of them")),
        };
        let expires_ms = Some(unmarked(self.expires_ms)).filter(|text| !text.is_empty());
        let expires_ms = expires_ms.map(str::parse).transpose().map_err(|_| {
            format!("{EXPIRY_COLUMN} is not a number of milliseconds since 1970: write all of its digits")
        })?;
        Ok(LoadedRow { key: bytes(self.key)?, value, expires_ms, is_new: false })
    }
}

fn unmarked(cell: &str) -> &str {
    cell.strip_prefix(TEXT_MARK).unwrap_or(cell)
}

fn bytes(cell: &str) -> Result<Bytes, String> {
    let Some(escaped) = cell.strip_prefix(ESCAPED_LINE) else { return Ok(unmarked(cell).to_owned().into()) };
    let why = || format!("after {ESCAPED_LINE}, a backslash must begin \\xNN: write one as \\x5c");
    unescape(escaped).map(Bytes::from).ok_or_else(why)
}
