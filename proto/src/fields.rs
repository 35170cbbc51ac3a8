//! Reads a protobuf message in place, for fast paths that must not allocate.
//!
//! It expects the fields in the order of their numbers, as encoders write them. A caller that has bytes left at the end
//! hands the message to the generated decoder.

use prost::encoding::decode_varint;

/// The tag of a field whose content has its length before it.
pub(crate) const fn bytes_field(number: u8) -> u8 {
    (number << 3) | 2
}

/// The tag of a field that is a number.
pub(crate) const fn number_field(number: u8) -> u8 {
    number << 3
}

/// The rest of a message. A field that is not the next one has its default, and a malformed one is none. Only numbers
/// up to 15 are supported.
#[derive(Debug)]
pub struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    /// Begins at the first field.
    #[must_use]
    pub fn of(message: &'a [u8]) -> Self {
        Self(message)
    }

    /// Whether all fields were read.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this field of bytes is the next one. A repeated field may have empty elements.
    #[inline]
    pub(crate) fn has_bytes(&self, field: u8) -> bool {
        self.0.first() == Some(&bytes_field(field))
    }

    /// A varint.
    #[inline]
    pub fn number(&mut self, field: u8) -> Option<u64> {
        self.behind(number_field(field))
    }

    /// Bytes or a message.
    #[inline]
    pub fn bytes(&mut self, field: u8) -> Option<&'a [u8]> {
        let length = self.behind(bytes_field(field))?.try_into().ok()?;
        self.0.split_off(..length)
    }

    /// A string.
    #[inline]
    pub fn text(&mut self, field: u8) -> Option<&'a str> {
        str::from_utf8(self.bytes(field)?).ok()
    }

    /// The varint behind `tag`. Most have one byte.
    #[inline]
    fn behind(&mut self, tag: u8) -> Option<u64> {
        match self.0.strip_prefix(&[tag]) {
            None => Some(0),
            Some([short @ ..0x80, rest @ ..]) => {
                self.0 = rest;
                Some((*short).into())
            }
            Some(long) => self.long(long),
        }
    }

    #[inline(never)]
    fn long(&mut self, from: &'a [u8]) -> Option<u64> {
        self.0 = from;
        decode_varint(&mut self.0).ok()
    }
}
