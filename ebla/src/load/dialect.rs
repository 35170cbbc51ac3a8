//! How a file of cells writes NULL, quotes and backslashes.
//!
//! | Writer | NULL | An empty cell | Quotes | Backslashes |
//! |---|---|---|---|---|
//! | spreadsheets, pandas, `COPY` as CSV, `bcp` | an empty cell | NULL | enclose a cell | text |
//! | R | `NA` | | enclose every text | text |
//! | a *dump*: `COPY` as text, MySQL | `\N`, `NULL` | an empty text | text | escapes |
//!
//! The beginning of a file shows which it is. Where it leaves a doubt, a line is rejected or gets a note.

use super::layout::Layout;
use super::oddity::{Oddity, is_escaped};
use std::borrow::Cow;

/// NULL in a dump.
const NULL_ESCAPE: &str = "\\N";

/// What a backslash means.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Backslash {
    /// It is text, and a cell that looks escaped gets a note.
    #[default]
    Noted,
    /// It is text, as the user has said.
    Text,
    /// It begins an escape.
    Escape,
    /// A cell that looks escaped is rejected.
    Doubtful,
}

/// What the user has said.
#[derive(Clone, Debug, Default)]
pub struct DialectFlags {
    pub null: Option<String>,
    pub has_escapes: Option<bool>,
}

/// The default is CSV without NULLs.
#[derive(Clone, Debug, Default)]
pub struct Dialect {
    pub backslash: Backslash,
    /// Whether quotes are text.
    pub keeps_quotes: bool,
    /// Whether an empty cell is an empty text.
    pub keeps_empty: bool,
    /// The only mark of NULL, if the user has named one.
    pub null: Option<String>,
    has_nulls: bool,
    /// Whether it is a TSV file for a table with a schema.
    is_typed_tsv: bool,
    /// Whether every text has quotes, so that a word without them is none.
    quotes_texts: bool,
    /// Whether it has the cell `\N`, so that `NULL` is a word.
    has_null_escape: bool,
}

/// The text of a cell, or none for NULL.
pub type Cell<'a> = Option<Cow<'a, str>>;

impl Dialect {
    /// The dialect of a text that begins with `head`. Only a table with a schema gets NULLs that no flag has named.
    pub fn new(head: &[u8], layout: &Layout, flags: DialectFlags) -> Self {
        let head = String::from_utf8_lossy(head);
        let cells = || head.split(['\t', '\n']);
        let is_typed_tsv = layout.is_tsv && layout.is_typed && layout.value.is_none();
        // The programs of Windows that write TABs escape nothing.
        let may_be_dump = is_typed_tsv && !layout.has_quoted_names && !head.contains("\r\n");
        let has_null_escape = cells().any(|cell| cell == NULL_ESCAPE);
        let has_marks = has_null_escape || cells().any(|cell| cell == "NULL");
        let shows_escapes = has_null_escape || cells().any(|cell| cell.starts_with("\\\\x"));
        let shows_text =
            cells().any(|cell| cell != NULL_ESCAPE && !cell.ends_with('\\') && !is_escaped(cell));
        let backslash = match flags.has_escapes {
            Some(true) => Backslash::Escape,
            Some(false) => Backslash::Text,
            None if !may_be_dump || shows_text => Backslash::Noted,
            None if shows_escapes => Backslash::Escape,
            None => Backslash::Doubtful,
        };
        let is_dump = (may_be_dump && (has_marks || layout.line == 0))
            || (layout.is_tsv && backslash == Backslash::Escape && !layout.has_quoted_names);
        Self {
            backslash,
            keeps_quotes: is_dump,
            keeps_empty: flags.null.as_ref().map_or(is_dump, |mark| !mark.is_empty()),
            has_nulls: layout.value.is_none() && (layout.is_typed || flags.null.is_some()),
            null: flags.null,
            is_typed_tsv,
            has_null_escape,
            quotes_texts: layout.has_quoted_names,
        }
    }

    /// Reads a cell that stood in quotes.
    pub fn quoted<'a>(&self, text: &'a str) -> Result<(Cell<'a>, Option<Oddity>), String> {
        let is_needless = self.is_typed_tsv
            && !self.quotes_texts
            && !text.is_empty()
            && !text.contains(['\t', '\n', '"', ',']);
        Ok((Some(self.unescaped(text)?), is_needless.then_some(Oddity::QuotesRemoved)))
    }

    /// Reads any other cell.
    pub fn bare<'a>(&self, text: &'a str) -> Result<(Cell<'a>, Option<Oddity>), String> {
        if self.has_nulls && self.is_null(text) {
            let is_certain =
                text.is_empty() || self.null.is_some() || (text == NULL_ESCAPE && self.is_typed_tsv);
            return Ok((None, (!is_certain).then(|| Oddity::ReadAsNull(text.to_owned()))));
        }
        if self.backslash == Backslash::Doubtful && text.contains('\\') && is_escaped(text) {
            return Err(
                "a backslash may begin an escape: give --escapes backslash if PostgreSQL or MySQL wrote the \
                        file, and otherwise --escapes none"
                    .to_owned(),
            );
        }
        // Only escapes prove that it is a dump.
        let oddity = match text {
            _ if self.backslash == Backslash::Escape => None,
            "" => (self.keeps_empty && self.null.is_none()).then_some(Oddity::EmptyText),
            _ => (self.keeps_quotes && text.starts_with('"')).then_some(Oddity::Quotes),
        };
        Ok((Some(self.unescaped(text)?), oddity))
    }

    /// Whether a cell without quotes is a word that some programs write for NULL, and nothing shows that this one does not.
    pub fn may_be_null(&self, text: &str) -> bool {
        matches!(text, "NULL" | "NA") && self.null.is_none() && !self.has_null_escape && !self.is_null(text)
    }

    fn is_null(&self, text: &str) -> bool {
        match (&self.null, text) {
            (Some(mark), _) => mark == text,
            (None, "") => !self.keeps_empty,
            (None, NULL_ESCAPE) => true,
            (None, "NULL") => self.quotes_texts || (self.is_typed_tsv && !self.has_null_escape),
            (None, "NA") => self.quotes_texts,
            (None, _) => false,
        }
    }

    fn unescaped<'a>(&self, text: &'a str) -> Result<Cow<'a, str>, String> {
        if self.backslash != Backslash::Escape || !text.contains('\\') {
            return Ok(text.into());
        }
        let (mut plain, mut characters) = (String::with_capacity(text.len()), text.chars());
        while let Some(character) = characters.next() {
            plain.push(match (character == '\\').then(|| characters.next()) {
                None => character,
                Some(Some('b')) => '\u{8}',
                Some(Some('f')) => '\u{c}',
                Some(Some('n')) => '\n',
                Some(Some('r')) => '\r',
                Some(Some('t')) => '\t',
                Some(Some('v')) => '\u{b}',
                Some(Some('Z')) => '\u{1a}',
                Some(Some('0')) => return Err("text cannot contain a zero byte: remove \\0".to_owned()),
                Some(Some(other)) if !other.is_alphanumeric() => other,
                Some(_) => {
                    return Err("a backslash begins no escape: double it, or give --escapes none".to_owned());
                }
            });
        }
        Ok(plain.into())
    }
}
