//! Text of other encodings as UTF-8. Nothing is replaced: bytes that are no text of the encoding are an
//! error that names them.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use std::io::{self, Read};
use std::ops::Range;

/// Bytes that are decoded at a time.
const READ_BYTES: usize = 64 * 1024;

/// The encoding of a text with these first bytes, and how many of them are its byte order mark.
///
/// A mark is certain. Without one, the name that the user gave counts, then UTF-16 where the bytes
/// show it. Older code pages look alike, so they are never guessed.
pub fn encoding_of(head: &[u8], named: Option<&'static Encoding>) -> (&'static Encoding, u64) {
    if let Some((encoding, bytes)) = Encoding::for_bom(head) {
        return (encoding, bytes as u64);
    }
    let shows = |encoding: &&'static Encoding| {
        let units = units(head, encoding);
        is_ascii_in_units(&units) || is_table_in_units(&units, head)
    };
    let unmarked = || [UTF_16LE, UTF_16BE].into_iter().find(shows);
    (named.or_else(unmarked).unwrap_or(UTF_8), 0)
}

/// Pairs of bytes as UTF-16 has them.
fn units(head: &[u8], encoding: &'static Encoding) -> Vec<u16> {
    let unit = if encoding == UTF_16LE { u16::from_le_bytes } else { u16::from_be_bytes };
    let (pairs, _) = head.as_chunks::<2>();
    pairs.iter().map(|pair| unit(*pair)).collect()
}

/// Whether units are text for certain: without a NUL, most of it ASCII. The bytes of a binary TSV file
/// are not, because its tabs and line ends are single bytes.
fn is_ascii_in_units(units: &[u16]) -> bool {
    let ascii = units.iter().filter(|unit| (1..0x80).contains(*unit)).count();
    2 * ascii > units.len() && !units.contains(&0)
}

/// Whether units are a table in another script: a separator and a line end take two bytes each, no unit is
/// another control character, and either some belong to an alphabet or the bytes are not UTF-8. So
/// keys of single bytes that end in a NUL are none.
fn is_table_in_units(units: &[u16], head: &[u8]) -> bool {
    let has = |wanted: &[u8]| units.iter().any(|unit| wanted.iter().any(|byte| *unit == u16::from(*byte)));
    let is_text = |unit: &u16| *unit >= 0x20 || matches!(*unit, 0x09 | 0x0a | 0x0d);
    has(b"\t,;|")
        && has(b"\n\r")
        && units.iter().all(is_text)
        && (units.iter().any(|unit| (0x80..0x1100).contains(unit))
            || std::str::from_utf8(head).is_err_and(|error| error.error_len().is_some()))
}

/// A source of text in some encoding, as UTF-8.
pub struct Decoded<R> {
    from: R,
    encoding: &'static Encoding,
    decoder: Decoder,
    /// What was read, and where in it those bytes are that are not decoded yet.
    bytes: Box<[u8]>,
    rest: Range<usize>,
    is_at_end: bool,
    /// The decoded text, and the range of it that the reader has not taken yet.
    text: Box<[u8]>,
    ready: Range<usize>,
    /// Lines that have ended.
    lines: u64,
    /// What is wrong behind the text that is ready.
    error: Option<io::Error>,
}

impl<R: Read> Decoded<R> {
    pub fn new(from: R, encoding: &'static Encoding) -> Self {
        Self {
            from,
            encoding,
            decoder: encoding.new_decoder_without_bom_handling(),
            bytes: vec![0; READ_BYTES].into(),
            rest: 0..0,
            is_at_end: false,
            text: vec![0; READ_BYTES].into(),
            ready: 0..0,
            lines: 0,
            error: None,
        }
    }

    /// Reads when nothing is left, and decodes what there is.
    fn decode(&mut self) -> io::Result<()> {
        if self.rest.is_empty() {
            match self.from.read(&mut self.bytes)? {
                // The last bytes stay where they are: they may be half a character.
                0 => self.is_at_end = true,
                read => self.rest = 0..read,
            }
        }
        let bytes = &self.bytes[self.rest.clone()];
        let (result, read, written) =
            self.decoder.decode_to_utf8_without_replacement(bytes, &mut self.text, self.is_at_end);
        self.rest.start += read;
        self.ready = 0..written;
        self.lines += self.text[..written].iter().filter(|byte| **byte == b'\n').count() as u64;
        if let DecoderResult::Malformed(bytes, behind) = result {
            self.error = Some(self.malformed(bytes, behind));
        }
        Ok(())
    }

    /// The error of bytes that end `behind` bytes before those that are next.
    fn malformed(&self, bytes: u8, behind: u8) -> io::Error {
        let end = self.rest.start.saturating_sub(usize::from(behind));
        let wrong = &self.bytes[end.saturating_sub(usize::from(bytes))..end];
        let wrong: Vec<_> = wrong.iter().map(|byte| format!("{byte:02X}")).collect();
        let (line, name) = (self.lines + 1, self.encoding.name());
        let message = format!(
            "line {line}: the bytes {} are not valid {name}: give the file's encoding, such as --encoding windows-1252",
            wrong.join(" ")
        );
        io::Error::new(io::ErrorKind::InvalidData, message)
    }
}

impl<R: Read> Read for Decoded<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.ready.is_empty() {
            if let Some(error) = self.error.take() {
                return Err(error);
            }
            if self.is_at_end {
                return Ok(0);
            }
            self.decode()?;
        }
        let taken = out.len().min(self.ready.len());
        out[..taken].copy_from_slice(&self.text[self.ready.start..][..taken]);
        self.ready.start += taken;
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use encoding_rs::{SHIFT_JIS, WINDOWS_1252};

    fn decode(bytes: &[u8], encoding: &'static Encoding) -> io::Result<String> {
        let mut text = String::new();
        Decoded::new(bytes, encoding).read_to_string(&mut text)?;
        Ok(text)
    }

    #[test]
    fn old_code_pages_are_read_where_they_are_named() {
        assert_eq!(decode(b"\xc4\x80", WINDOWS_1252).unwrap(), "Ä€");
        assert_eq!(decode(b"\x83\x65\x83X\x83g", SHIFT_JIS).unwrap(), "テスト");
        let long = "ü".repeat(READ_BYTES);
        let units: Vec<u8> = long.encode_utf16().flat_map(u16::to_be_bytes).collect();
        assert_eq!(decode(&units, UTF_16BE).unwrap(), long);
    }

    #[test]
    fn wrong_bytes_are_named_with_their_line() {
        let error = decode(b"a\nb \x81\x20 c", SHIFT_JIS).unwrap_err().to_string();
        assert!(error.contains("line 2") && error.contains("81") && error.contains("--encoding"), "{error}");
        // Half a character at the end.
        assert!(decode(b"a\0b", UTF_16LE).is_err());
        assert!(decode(b"a\0\x00\xd8", UTF_16LE).is_err());
    }

    #[test]
    fn utf16_shows_itself_and_binary_rows_do_not() {
        let name = |bytes: &[u8]| encoding_of(bytes, None).0.name();
        assert_eq!(name(b"a\0\t\0b\0\n\0"), "UTF-16LE");
        assert_eq!(name(b"\0a\0\t\0b\0\n"), "UTF-16BE");
        for text in ["日本\t東京\n中国\t北京\n", "Москва\tРоссия\r\n", "नाम;शहर\n", "城市,国家\r"]
        {
            let units = || text.encode_utf16();
            assert_eq!(name(&units().flat_map(u16::to_le_bytes).collect::<Vec<_>>()), "UTF-16LE", "{text}");
            assert_eq!(name(&units().flat_map(u16::to_be_bytes).collect::<Vec<_>>()), "UTF-16BE", "{text}");
            assert_eq!(name(text.as_bytes()), "UTF-8", "{text}");
        }
        for rows in [
            &b"ab\0\tcd\0\n"[..],
            b"\0\x01\t\0\x02\n\0\x03\t\0\x04\n",
            b"\x01\0\t\x02\0\n",
            b"\x01\0\0\0\t\x02\0\0\0\n",
            b"a\tb\n",
            b"\xe4\t\xf6\n",
            b"",
        ] {
            assert_eq!(name(rows), "UTF-8", "{rows:?}");
        }
        assert_eq!(encoding_of(b"\xe4", Some(WINDOWS_1252)).0, WINDOWS_1252);
        assert_eq!(encoding_of(b"\xff\xfea\0", Some(WINDOWS_1252)), (UTF_16LE, 2));
    }
}
