//! Character classes: `[a-z]`, `[[:alpha:]]`, `\d` and `\p{Greek}`.
//!
//! Case folding comes before negation, so `(?i)[^k]` matches neither `k` nor `K`.

use crate::escape::code_point;
use crate::limits::NODE_BYTES;
use crate::{Alphabet, Fault, eat, next_char};
use regex_syntax::hir::{Class, ClassBytes, ClassBytesRange, ClassUnicode, ClassUnicodeRange, Hir, HirKind};
use std::sync::LazyLock;

const BAD_RANGE: Fault = Fault::Syntax("invalid character class range");
const UNKNOWN: Fault = Fault::Syntax("unknown character class");

/// The first and last character of each range, in pairs.
const DIGIT: &[u8] = b"09";
const WORD: &[u8] = b"09AZ__az";
/// Unlike `[:space:]`, `\s` has no vertical tab.
const SPACE: &[u8] = b"\t\n\x0C\r  ";

const POSIX: [(&str, &[u8]); 14] = [
    ("alnum", b"09AZaz"),
    ("alpha", b"AZaz"),
    ("ascii", b"\0\x7F"),
    ("blank", b"\t\t  "),
    ("cntrl", b"\0\x1F\x7F\x7F"),
    ("digit", DIGIT),
    ("graph", b"!~"),
    ("lower", b"az"),
    ("print", b" ~"),
    ("punct", b"!/:@[`{~"),
    ("space", b"\t\r  "),
    ("upper", b"AZ"),
    ("word", WORD),
    ("xdigit", b"09AFaf"),
];

/// Scripts whose full name has four letters. Every other such name is an ISO 15924 code, which RE2 refuses.
const SHORT_SCRIPTS: [&str; 9] = ["ahom", "cham", "kawi", "lisu", "miao", "modi", "newa", "thai", "toto"];

/// The characters that have another case. Folding visits each character, so it is limited to these.
static CASED: LazyLock<ClassUnicode> =
    LazyLock::new(|| property("Cased").expect("regex-syntax is built with its Unicode tables"));

/// Reads classes, and counts the memory of the pattern.
pub struct Classes {
    pub alphabet: Alphabet,
    /// The flag `i`.
    pub folds_case: bool,
    bytes_left: usize,
    /// Length of the pattern from its last `:]` on. It saves a search at every `[:`.
    posix_tail: usize,
}

impl Classes {
    pub fn new(pattern: &str, alphabet: Alphabet, bytes_max: usize) -> Self {
        let posix_tail = pattern.rfind(":]").map_or(usize::MAX, |at| pattern.len() - at);
        Self { alphabet, folds_case: false, bytes_left: bytes_max, posix_tail }
    }

    /// Counts memory.
    pub fn spend(&mut self, bytes: usize) -> Result<(), Fault> {
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(Fault::TooLarge)?;
        Ok(())
    }

    /// The node for one character.
    pub fn literal(&mut self, code: u32) -> Result<Hir, Fault> {
        let class = self.folded(ClassUnicode::new(range(code, code)))?;
        self.node(&class)
    }

    /// The node for any character but these.
    pub fn any_but(&mut self, excluded: &[u8]) -> Result<Hir, Fault> {
        self.node(&self.negated(&ascii(excluded)))
    }

    /// Reads a class, if `rest` begins with one.
    pub fn read(&mut self, rest: &mut &str) -> Result<Option<Hir>, Fault> {
        let class = if eat(rest, "[") { Some(self.bracketed(rest)?) } else { self.escaped(rest)? };
        class.map(|class| self.node(&class)).transpose()
    }

    /// Reads what follows a `[`. A `]` in first place is a character, and so is a `-` that begins no range.
    fn bracketed(&mut self, rest: &mut &str) -> Result<ClassUnicode, Fault> {
        let is_negated = eat(rest, "^");
        let (mut ranges, mut is_first) = (Vec::new(), true);
        while std::mem::take(&mut is_first) || !eat(rest, "]") {
            let named = match self.posix(rest)? {
                Some(class) => Some(class),
                None => self.escaped(rest)?,
            };
            let class = match named {
                Some(class) => class,
                None => {
                    let class = self.span(rest)?;
                    self.folded(class)?
                }
            };
            self.spend(size_of_val(class.ranges()))?;
            ranges.extend(class.iter().copied());
        }
        let class = ClassUnicode::new(ranges);
        Ok(if is_negated { self.negated(&class) } else { class })
    }

    /// Reads `a` or `a-z`.
    fn span(&self, rest: &mut &str) -> Result<ClassUnicode, Fault> {
        let character = |rest: &mut &str| match next_char(rest) {
            None => Err(Fault::Syntax("missing closing ]")),
            Some('\\') => code_point(rest, self.alphabet),
            Some(character) => Ok(character.into()),
        };
        let first = character(rest)?;
        let last = if !rest.starts_with("-]") && eat(rest, "-") { character(rest)? } else { first };
        if first <= last { Ok(ClassUnicode::new(range(first, last))) } else { Err(BAD_RANGE) }
    }

    /// Reads `[:alpha:]` or `[:^alpha:]`, if `rest` begins with one.
    fn posix(&mut self, rest: &mut &str) -> Result<Option<ClassUnicode>, Fault> {
        let inside = rest.strip_prefix("[:").filter(|inside| inside.len() >= self.posix_tail);
        let Some((mut name, after)) = inside.and_then(|inside| inside.split_once(":]")) else {
            return Ok(None);
        };
        *rest = after;
        let is_negated = eat(&mut name, "^");
        let (_, pairs) = POSIX.iter().find(|(known, _)| *known == name).ok_or(UNKNOWN)?;
        let class = self.folded(ascii(pairs))?;
        Ok(Some(if is_negated { self.negated(&class) } else { class }))
    }

    /// Reads `\d`, `\s`, `\w`, `\p` or their negations, if `rest` begins with one.
    fn escaped(&mut self, rest: &mut &str) -> Result<Option<ClassUnicode>, Fault> {
        let [b'\\', letter @ (b'd' | b'D' | b's' | b'S' | b'w' | b'W' | b'p' | b'P'), ..] = *rest.as_bytes()
        else {
            return Ok(None);
        };
        *rest = &rest[2..];
        let mut is_negated = letter.is_ascii_uppercase();
        let class = match letter.to_ascii_lowercase() {
            b'd' => ascii(DIGIT),
            b's' => ascii(SPACE),
            b'w' => ascii(WORD),
            _ => {
                let parts = if eat(rest, "{") { rest.split_once('}') } else { rest.split_at_checked(1) };
                let (mut name, after) = parts.ok_or(UNKNOWN)?;
                *rest = after;
                is_negated ^= eat(&mut name, "^");
                unicode(name).ok_or(UNKNOWN)?
            }
        };
        let class = self.folded(class)?;
        Ok(Some(if is_negated { self.negated(&class) } else { class }))
    }

    /// Adds the other cases of each character, if the flag `i` is set.
    fn folded(&mut self, mut class: ClassUnicode) -> Result<ClassUnicode, Fault> {
        if self.folds_case {
            let mut cased = class.clone();
            match self.alphabet {
                Alphabet::Unicode => cased.intersect(&CASED),
                Alphabet::Latin1 => cased.intersect(&ascii(b"AZaz")),
            }
            self.spend(cased.iter().map(ClassUnicodeRange::len).sum())?;
            cased.case_fold_simple();
            class.union(&cased);
        }
        Ok(class)
    }

    fn negated(&self, class: &ClassUnicode) -> ClassUnicode {
        let mut others = ClassUnicode::new([ClassUnicodeRange::new('\0', self.alphabet.last())]);
        others.difference(class);
        others
    }

    fn node(&mut self, class: &ClassUnicode) -> Result<Hir, Fault> {
        let node = Hir::class(match self.alphabet {
            Alphabet::Unicode => Class::Unicode(class.clone()),
            Alphabet::Latin1 => Class::Bytes(ClassBytes::new(class.iter().filter_map(|range| {
                let last = u8::try_from(range.end()).unwrap_or(u8::MAX);
                Some(ClassBytesRange::new(u8::try_from(range.start()).ok()?, last))
            }))),
        });
        // Adjacent characters share one node.
        let is_literal = matches!(node.kind(), HirKind::Literal(_));
        self.spend(size_of_val(class.ranges()) + if is_literal { 0 } else { NODE_BYTES })?;
        Ok(node)
    }
}

/// The characters from one code point to another, without surrogates.
fn range(first: u32, last: u32) -> Option<ClassUnicodeRange> {
    let (first, last) =
        (char::from_u32(first).unwrap_or('\u{E000}'), char::from_u32(last).unwrap_or('\u{D7FF}'));
    (first <= last).then(|| ClassUnicodeRange::new(first, last))
}

fn ascii(pairs: &[u8]) -> ClassUnicode {
    ClassUnicode::new(
        pairs.as_chunks().0.iter().map(|&[first, last]| ClassUnicodeRange::new(first.into(), last.into())),
    )
}

/// A general category or a script. As in Go, case, spaces, `_` and `-` do not count in its name.
fn unicode(name: &str) -> Option<ClassUnicode> {
    let name = name.replace(['_', '-', ' '], "").to_ascii_lowercase();
    // `regex-syntax` would ignore the prefix "is".
    if !name.bytes().all(|letter| letter.is_ascii_lowercase()) || name.starts_with("is") {
        return None;
    }
    if name == "cs" || name == "surrogate" {
        return Some(ClassUnicode::empty());
    }
    let may_be_script = name.len() != 4 || SHORT_SCRIPTS.contains(&name.as_str());
    property(&format!("gc={name}")).or_else(|| property(&format!("sc={name}")).filter(|_| may_be_script))
}

/// The characters that have a Unicode property. `regex-syntax` offers its tables only through its parser.
fn property(query: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(&format!(r"\p{{{query}}}")).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(only) => {
            let only = next_char(&mut std::str::from_utf8(&only.0).ok()?)?;
            Some(ClassUnicode::new([ClassUnicodeRange::new(only, only)]))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cased_characters_fold() {
        let uncased = Classes::new("", Alphabet::Unicode, 0).negated(&CASED);
        let mut folded = ClassUnicode::new(uncased.iter().copied());
        folded.case_fold_simple();
        assert_eq!(folded.ranges(), uncased.ranges());
    }
}
