//! From a file to its text: opened, unpacked, decoded, with lines that end in LF. Readers of rows see
//! UTF-8, or the bytes as they are where the file says nothing of its encoding.

use super::decode::{Decoded, encoding_of};
use crate::cli::LoadFormat;
use anyhow::Context as _;
use encoding_rs::{Encoding, UTF_8};
use flate2::bufread::GzDecoder;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Cursor, Read};
use std::path::Path;

/// Bytes that readers of rows take at a time.
pub const READ_BYTES: usize = 256 * 1024;

/// Bytes of a file that are looked at before its rows are read; more while its layout is unclear.
pub const HEAD_BYTES: usize = 64 * 1024;

/// First bytes of a file that gzip wrote.
const GZIP: &[u8] = b"\x1f\x8b\x08";

/// First bytes of files that hold no text, and what to do with them.
const NO_TEXT: [(&[u8], &str); 8] = [
    (b"PK\x03\x04", "a workbook or a zip archive: save it as CSV UTF-8 or unpack it"),
    (b"\xd0\xcf\x11\xe0", "an Excel workbook: save it as CSV UTF-8"),
    (
        b"\x28\xb5\x2f\xfd",
        "compressed with zstd: decompress it, for example with `zstd -dc FILE | ebla load TABLE - --format \
         ...`",
    ),
    (
        b"BZh91AY&SY",
        "compressed with bzip2: decompress it, for example with `bzip2 -dc FILE | ebla load TABLE - \
         --format ...`",
    ),
    (GZIP, "compressed with gzip more than twice: decompress it, for example with `gzip -dc FILE`"),
    (
        b"\xfd7zXZ\0",
        "compressed with xz: decompress it, for example with `xz -dc FILE | ebla load TABLE - --format ...`",
    ),
    (b"\xff\xfe\0\0", "UTF-32: convert it, for example with `iconv -f UTF-32 -t UTF-8`"),
    (b"\0\0\xfe\xff", "UTF-32: convert it, for example with `iconv -f UTF-32 -t UTF-8`"),
];

/// What stands at this place of a tar archive, as POSIX and GNU write it. Text may have the letters there.
const TAR: (usize, [&[u8]; 2]) = (257, [b"ustar\0", b"ustar  \0"]);

/// How often a file may be packed with gzip: some programs pack what was packed.
const GZIP_LAYERS_MAX: usize = 2;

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
        let (mut source, mut is_packed) = (file, false);
        for _ in 0..GZIP_LAYERS_MAX {
            let (head, same) = peek(source, HEAD_BYTES, |head| head.len() >= GZIP.len())?;
            source = same;
            if !head.starts_with(GZIP) {
                break;
            }
            is_packed = true;
            source = Box::new(Unpacked::new(source));
        }
        let (head, mut source) = peek(source, HEAD_BYTES, has_line)?;
        if let Some(what) = no_text(&head) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("the file is {what}")));
        }
        let (encoding, mark_bytes) = encoding_of(&head, named);
        io::copy(&mut source.by_ref().take(mark_bytes), &mut io::sink())?;
        if encoding != UTF_8 {
            source = Box::new(Decoded::new(source, encoding));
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
    let (at, marks) = TAR;
    if head.get(at..).is_some_and(|rest| marks.iter().any(|mark| rest.starts_with(mark))) {
        return Some("a tar archive: unpack it, for example with `tar -xf FILE`, and load the files in it");
    }
    NO_TEXT.iter().find(|(mark, _)| head.starts_with(mark)).map(|(_, what)| *what)
}

/// The text of a file that gzip wrote: of all its parts, without the zeros that tapes and some programs put
/// behind them.
struct Unpacked {
    /// None at the end.
    part: Option<GzDecoder<BufReader<Source>>>,
}

impl Unpacked {
    fn new(packed: Source) -> Self {
        Self { part: Some(GzDecoder::new(BufReader::with_capacity(READ_BYTES, packed))) }
    }
}

impl Read for Unpacked {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(part) = &mut self.part {
            let read = part.read(out).map_err(damaged)?;
            if read > 0 || out.is_empty() {
                return Ok(read);
            }
            let packed = part.get_mut();
            let next = loop {
                match packed.fill_buf()?.first().copied() {
                    Some(0) => packed.consume(1),
                    next => break next,
                }
            };
            if next.is_some_and(|byte| byte != GZIP[0]) {
                let message = "other data follows the compressed stream: the file may be damaged; `gzip -dc \
                    FILE` shows what can be read";
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }
            let ended = self.part.take().map(GzDecoder::into_inner);
            self.part = ended.filter(|_| next.is_some()).map(GzDecoder::new);
        }
        Ok(0)
    }
}

/// Says what it means that a text cannot be unpacked. Other errors are those of the file.
fn damaged(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            let hint = "the file is cut off or damaged; `gzip -dc FILE` shows what can be read";
            io::Error::new(error.kind(), format!("{hint} ({error})"))
        }
        _ => error,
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
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use std::io::Write as _;

    fn text(file: &[u8], format: LoadFormat) -> io::Result<(String, &'static str)> {
        let mut text = Text::new(Box::new(Cursor::new(file.to_vec())), format, None)?;
        let mut read = String::new();
        text.source.read_to_string(&mut read)?;
        Ok((read, text.encoding.name()))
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
            (utf16(""), "UTF-16LE"),
            (gzip(marked.as_bytes()), "UTF-8"),
            (gzip(&utf16("\u{feff}")), "UTF-16LE"),
            // Packed files one behind the other are one.
            ([gzip(&marked.as_bytes()[..5]), gzip(&marked.as_bytes()[5..])].concat(), "UTF-8"),
            ([gzip(&marked.as_bytes()[..5]), vec![0; 700], gzip(&marked.as_bytes()[5..])].concat(), "UTF-8"),
            ([gzip(marked.as_bytes()), vec![0; 700]].concat(), "UTF-8"),
            (gzip(&gzip(marked.as_bytes())), "UTF-8"),
            (plain.replace('\n', "\r").into_bytes(), "UTF-8"),
        ] {
            assert_eq!(text(&file, LoadFormat::Tsv).unwrap(), (plain.to_owned(), encoding), "{file:?}");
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
            (&gzip(&gzip(&gzip(b"id,v\n"))), "more than twice"),
            (&[gzip(b"id,v\n"), b"id,v\n".to_vec()].concat(), "other data follows"),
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
