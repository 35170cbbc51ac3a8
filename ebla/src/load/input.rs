//! From a file to its text: opened, unpacked, decoded, with lines that end in LF. Readers of rows see
//! UTF-8, or the bytes as they are where the file says nothing of its encoding.

use crate::cli::LoadFormat;
use anyhow::Context as _;
use encoding_rs::{Encoding, UTF_8};
use encoding_rs_rw::{DecodingReader, MalformedError};
use flate2::read::MultiGzDecoder;
use std::fs::File;
use std::io::{self, BufReader, Cursor, Read};
use std::path::Path;

/// Bytes that readers of rows take at a time.
pub const READ_BYTES: usize = 256 * 1024;

/// Bytes of a file that are looked at before its rows are read; more while its layout is unclear.
pub const HEAD_BYTES: usize = 64 * 1024;

/// First bytes of a file that gzip wrote.
const GZIP: &[u8] = b"\x1f\x8b\x08";

/// Files that hold no text: where their signature stands, and what they are. As TSV, they would load as garbage.
const NO_TEXT: [(usize, &[u8], &str); 10] = [
    (0, b"PK\x03\x04", "a workbook or a zip archive: save it as CSV UTF-8 or unpack it"),
    (0, b"\xd0\xcf\x11\xe0", "an Excel workbook: save it as CSV UTF-8"),
    (0, b"\x28\xb5\x2f\xfd", "compressed with zstd: decompress it with `zstd -dc FILE`"),
    (0, b"BZh91AY&SY", "compressed with bzip2: decompress it with `bzip2 -dc FILE`"),
    (0, GZIP, "compressed with gzip twice: decompress it with `gzip -dc FILE`"),
    (0, b"\xfd7zXZ\0", "compressed with xz: decompress it with `xz -dc FILE`"),
    (0, b"\xff\xfe\0\0", "UTF-32: convert it with `iconv -f UTF-32 -t UTF-8`"),
    (0, b"\0\0\xfe\xff", "UTF-32: convert it with `iconv -f UTF-32 -t UTF-8`"),
    (257, b"ustar\0", "a tar archive: unpack it with `tar -xf FILE`"),
    (257, b"ustar  \0", "a tar archive: unpack it with `tar -xf FILE`"),
];

/// What is read from.
pub type Source = Box<dyn Read + Send>;

/// A file as text.
pub struct Text {
    pub source: Source,
    pub encoding: &'static Encoding,
    pub is_packed: bool,
}

/// Opens a file, or stdin for `-`; with its size where it has one.
pub fn open(path: &Path) -> anyhow::Result<(Source, Option<u64>)> {
    if path == Path::new("-") {
        return Ok((Box::new(io::stdin()), None));
    }
    let open = || {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            return Err(io::Error::other("it is a directory"));
        }
        Ok((file, metadata.is_file().then_some(metadata.len())))
    };
    let (file, size) = open().with_context(|| format!("cannot read {}", path.display()))?;
    Ok((Box::new(file), size))
}

/// The text of a file of JSON objects, one on each line, however it was saved.
///
/// # Errors
/// As [`Text::new`].
pub fn json_lines(file: Source) -> io::Result<Source> {
    Text::new(file, LoadFormat::Jsonl, None).map(|text| text.source)
}

impl Text {
    /// The text of a file, whose encoding may have been named.
    ///
    /// # Errors
    /// When it cannot be read, or is no text.
    pub fn new(file: Source, format: LoadFormat, named: Option<&'static Encoding>) -> io::Result<Self> {
        let (head, mut source) = peek(file, HEAD_BYTES, |head| head.len() >= GZIP.len())?;
        let is_packed = head.starts_with(GZIP);
        if is_packed {
            source = Box::new(Unpacked(MultiGzDecoder::new(source)));
        }
        let (head, mut source) = peek(source, HEAD_BYTES, has_line)?;
        if let Some(what) = no_text(&head) {
            return Err(invalid(format!("the file is {what}")));
        }
        let (encoding, mark_bytes) = match Encoding::for_bom(&head).or(named.map(|named| (named, 0))) {
            Some(known) => known,
            // As TSV, UTF-16 would load as garbage.
            None if head
                .trim_ascii_start()
                .iter()
                .take_while(|byte| **byte != b'\n')
                .any(|byte| *byte == 0) =>
            {
                return Err(invalid(
                    "the first line has a zero byte: save the file as UTF-8, or give `ebla load` its encoding: \
                     --encoding utf-16le or utf-16be, or utf-8 to keep such bytes",
                ));
            }
            None => (UTF_8, 0),
        };
        source.read_exact(&mut vec![0; mark_bytes])?;
        if encoding != UTF_8 {
            let decoder = encoding.new_decoder_without_bom_handling();
            let text = DecodingReader::new(BufReader::with_capacity(READ_BYTES, source), decoder);
            source = Box::new(Decoded { text, encoding, line: 1 });
        }
        let (head, mut source) = peek(source, HEAD_BYTES, has_line)?;
        if ends_lines_in_cr(&head, format) {
            source = Box::new(CrLines(source));
        }
        Ok(Self { source, encoding, is_packed })
    }

    /// The first bytes of the text, up to where they are enough; they are read again. Fewer than
    /// `bytes`, if that is not enough, are the whole text.
    pub fn peek(self, bytes: usize, is_enough: impl Fn(&[u8]) -> bool) -> io::Result<(Vec<u8>, Self)> {
        let (head, source) = peek(self.source, bytes, is_enough)?;
        Ok((head, Self { source, ..self }))
    }
}

/// Whether a TSV file that begins with this line, which lacks its LF, would be taken for a packed file, or for
/// one whose lines end in CR.
pub fn misleads(line: &[u8]) -> bool {
    no_text(line).is_some() || (line.len() >= HEAD_BYTES && ends_lines_in_cr(line, LoadFormat::Tsv))
}

/// What a file is that holds no text.
fn no_text(head: &[u8]) -> Option<&'static str> {
    let has = |at: usize, mark| head.get(at..).is_some_and(|rest| rest.starts_with(mark));
    NO_TEXT.iter().find(|(at, mark, _)| has(*at, mark)).map(|(_, _, what)| *what)
}

/// The error of a file that cannot be read any further.
pub fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

/// Adds the next step to the errors of gzip.
struct Unpacked(MultiGzDecoder<Source>);

impl Read for Unpacked {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.read(out).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                let hint = "the file is cut off, damaged or padded; `gzip -dc FILE` shows what can be read";
                io::Error::new(error.kind(), format!("{hint} ({error})"))
            }
            _ => error,
        })
    }
}

/// Adds the line and the next step to the error of malformed bytes.
struct Decoded {
    text: DecodingReader<BufReader<Source>>,
    encoding: &'static Encoding,
    line: usize,
}

impl Read for Decoded {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.text.read(out).map_err(|error| match MalformedError::wrapped_in(&error) {
            Some(_) => invalid(format!(
                "line {}: some bytes are not valid {}: give the file's encoding, such as --encoding windows-1252",
                self.line,
                self.encoding.name()
            )),
            None => error,
        })?;
        self.line += memchr::memchr_iter(b'\n', &out[..read]).count();
        Ok(read)
    }
}

/// Whether a line has ended. More is not waited for: a program may write its rows one by one.
pub fn has_line(head: &[u8]) -> bool {
    head.contains(&b'\n')
}

/// Reads the first bytes, and gives a source back that has them still.
fn peek(mut from: Source, bytes: usize, is_enough: impl Fn(&[u8]) -> bool) -> io::Result<(Vec<u8>, Source)> {
    let mut head = Vec::new();
    while head.len() < bytes && !is_enough(&head) {
        let filled = head.len();
        head.resize(filled + HEAD_BYTES, 0);
        let read = loop {
            match from.read(&mut head[filled..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read?,
            }
        };
        head.truncate(filled + read);
        if read == 0 {
            break;
        }
    }
    let source = Cursor::new(head.clone()).chain(from);
    Ok((head, Box::new(source)))
}

/// Whether lines end in CR alone, as old Macs and some spreadsheets on new ones write them. The
/// values of a TSV file may hold a CR: there, several lines must have their TAB. The cells of a CSV file
/// may hold a LF, so its reader knows all line ends.
fn ends_lines_in_cr(head: &[u8], format: LoadFormat) -> bool {
    if has_line(head) {
        return false;
    }
    let mut lines = head.split(|byte| *byte == b'\r');
    match format {
        LoadFormat::Tsv => lines.filter(|line| line.contains(&b'\t')).count() > 1,
        LoadFormat::Jsonl | LoadFormat::Json => lines.nth(1).is_some(),
        LoadFormat::Csv => false,
    }
}

/// A text whose lines end in CR, with LF instead.
struct CrLines(Source);

impl Read for CrLines {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(out)?;
        out[..read].iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use encoding_rs::{ISO_2022_JP, SHIFT_JIS, UTF_16BE, UTF_16LE, WINDOWS_1252};
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use std::io::Write as _;

    fn text(file: &[u8], format: LoadFormat) -> io::Result<(String, &'static str)> {
        let text = Text::new(Box::new(Cursor::new(file.to_vec())), format, None)?;
        Ok((io::read_to_string(text.source)?, text.encoding.name()))
    }

    /// Decodes a file that arrives in pieces of this size.
    fn decode(file: &[u8], encoding: &'static Encoding, piece_bytes: usize) -> io::Result<String> {
        let pieces = file.chunks(piece_bytes).map(|piece| Box::new(Cursor::new(piece.to_vec())) as Source);
        let file = pieces.reduce(|front, piece| Box::new(front.chain(piece))).unwrap();
        io::read_to_string(Text::new(file, LoadFormat::Tsv, Some(encoding))?.source)
    }

    fn gzip(text: &[u8]) -> Vec<u8> {
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(text).unwrap();
        packed.finish().unwrap()
    }

    #[test]
    fn a_file_is_its_text_however_it_was_saved() {
        let plain = "kä\t1\nb\t2\n";
        let utf16 = |mark: &str| -> Vec<u8> {
            format!("{mark}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect()
        };
        let marked = format!("\u{feff}{plain}");
        for (file, encoding) in [
            (plain.as_bytes().to_vec(), "UTF-8"),
            (marked.clone().into_bytes(), "UTF-8"),
            (utf16("\u{feff}"), "UTF-16LE"),
            (gzip(marked.as_bytes()), "UTF-8"),
            (gzip(&utf16("\u{feff}")), "UTF-16LE"),
            // Packed files one behind the other are one.
            ([gzip(&marked.as_bytes()[..5]), gzip(&marked.as_bytes()[5..])].concat(), "UTF-8"),
            (plain.replace('\n', "\r").into_bytes(), "UTF-8"),
        ] {
            assert_eq!(text(&file, LoadFormat::Tsv).unwrap(), (plain.to_owned(), encoding), "{file:?}");
        }
    }

    #[test]
    fn a_named_encoding_counts_unless_the_file_has_a_mark() {
        let text = "k\t\u{fffd}\n😀ü\t😀\n";
        let units: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let japanese = "a\n値b値\t値\n";
        for bytes in 1..20 {
            assert_eq!(decode(&units, UTF_16BE, bytes).unwrap(), text);
            assert_eq!(decode(&[b"\xfe\xff", &units[..]].concat(), WINDOWS_1252, bytes).unwrap(), text);
            assert_eq!(decode(&ISO_2022_JP.encode(japanese).0, ISO_2022_JP, bytes).unwrap(), japanese);
            assert_eq!(decode(b"\xc4\x80", WINDOWS_1252, bytes).unwrap(), "Ä€");
            assert_eq!(decode(b"k\0\tv", UTF_8, bytes).unwrap(), "k\0\tv");
        }
    }

    #[test]
    fn malformed_bytes_are_an_error_with_their_line() {
        for (file, encoding) in
            [(&b"a\nb \x81\x20 c"[..], SHIFT_JIS), (b"a\0\n\0b", UTF_16LE), (b"a\0\n\0\x00\xd8", UTF_16LE)]
        {
            let error = decode(file, encoding, 3).unwrap_err().to_string();
            assert!(error.contains("line 2") && error.contains("--encoding"), "{error}");
        }
    }

    #[test]
    fn a_cr_may_belong_to_a_value() {
        for file in ["a\tone\rtwo", "a\tone\rb\ttwo\n"] {
            assert_eq!(text(file.as_bytes(), LoadFormat::Tsv).unwrap().0, file);
        }
    }

    #[test]
    fn what_is_no_text_is_refused() {
        let tar = [&b"prices.csv"[..], &[0; 247], b"ustar\x0000", &[0; 248], b"id,v\n"].concat();
        for (file, what) in [
            (&tar[..], "a tar archive"),
            (&gzip(&tar), "a tar archive"),
            (&gzip(&gzip(b"id,v\n")), "gzip twice"),
            (&[gzip(b"id,v\n"), b"id,v\n".to_vec()].concat(), "gzip -dc"),
            (&[gzip(b"id,v\n"), vec![0; 700]].concat(), "padded"),
            (b"a\0\t\0b\0\n\0", "--encoding utf-16le"),
            (b"\n\0a\0\t\0b\0", "--encoding utf-16le"),
            (b"PK\x03\x04.....", "save it as CSV"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"\x28\xb5\x2f\xfd....", "zstd -dc"),
        ] {
            let error = text(file, LoadFormat::Csv).unwrap_err().to_string();
            assert!(error.contains(what), "{error}");
        }
        let packed = gzip(&b"a\t1\n".repeat(1000));
        for end in [packed.len() / 2, packed.len() - 4] {
            let error = text(&packed[..end], LoadFormat::Tsv).unwrap_err().to_string();
            assert!(error.contains("cut off"), "{error}");
        }
    }
}
