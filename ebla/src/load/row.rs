//! A row as a file has it, and the line that it stood on.

use super::oddity::Oddity;
use bytes::Bytes;
use ebla_client::Value;
use ebla_kernel::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use std::io;

/// What some programs write in front of UTF-8. In files that were joined it stands in their midst.
pub const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Stands for the key of a line that has none, until the table gives it one.
pub const NO_KEY: &str = "ebla:no-key";

/// The rows of a file, and what is none, in their order.
pub type Lines = Box<dyn Iterator<Item = io::Result<Line>> + Send>;

/// A line with something on it, counted from 1. Rows may take several: this is the first.
#[derive(Debug)]
pub struct Line {
    pub number: u64,
    /// Its row, or why it is none.
    pub parsed: Result<Parsed, String>,
}

/// A row, and what is odd about it.
pub type Parsed = (LoadedRow, Option<Oddity>);

/// What a line says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoadedRow {
    pub key: Bytes,
    pub value: Value,
    /// When it expires, milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// Whether its key is not from the file. It then must not replace a row.
    pub is_new: bool,
}

impl LoadedRow {
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { key: key.into(), value: Value::Bytes(value.into()), expires_ms: None, is_new: false }
    }

    /// Bytes of key and value.
    pub fn bytes(&self) -> usize {
        let value = match &self.value {
            Value::Bytes(value) => value.len(),
            Value::Counter(_) => size_of::<i64>(),
        };
        self.key.len() + value
    }

    /// Refuses what no table takes.
    pub fn check(&self) -> Result<(), String> {
        match (self.key.len(), self.bytes() - self.key.len()) {
            (0, _) => Err("the key is empty".to_owned()),
            (bytes, _) if bytes > KEY_BYTES_MAX => {
                Err(format!("a key of {bytes} bytes is above the limit of {KEY_BYTES_MAX}"))
            }
            (_, bytes) if bytes > VALUE_BYTES_MAX => {
                Err(format!("a value of {bytes} bytes is above the limit of {VALUE_BYTES_MAX}"))
            }
            _ => Ok(()),
        }
    }
}

/// Whether a text has nothing but blanks, and perhaps the Ctrl-Z with which DOS ended files.
pub fn is_blank(text: &[u8]) -> bool {
    text.iter().all(|byte| byte.is_ascii_whitespace() || *byte == 0x1a)
}
