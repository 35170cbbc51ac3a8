//! Character classes and case, as in the locale C.UTF-8 of the GNU C library.
//!
//! They cover the characters of Unicode 14, like PostgreSQL 15. So a new letter changes no stored result of `lower`.

use regex_syntax::hir::{self, ClassUnicode, HirKind};
use std::sync::LazyLock;

const ALPHANUMERIC: &str = r"\p{Alphabetic}\p{Nd}";
/// Without the next-line control and the spaces that forbid a line break.
const SPACE: &str = r"[\s--[\x85\xA0\u2007\u202F]]";
const PRINTABLE: &str = r"[^\p{Cc}\p{Cn}\p{Zl}\p{Zp}]";

static KNOWN: LazyLock<Class> = LazyLock::new(|| Class::parse(r"\p{Any}"));
static WORD: LazyLock<Class> = LazyLock::new(|| Class::parse(&format!("{ALPHANUMERIC}_")));
/// Each character that has another case, with its lower and upper case, in order.
static CASES: LazyLock<Vec<[char; 3]>> = LazyLock::new(|| {
    let cased = Class::parse(r"\p{Changes_When_Casemapped}");
    let cases = |c: char| {
        let upper = match c {
            // The full mapping spells out the iota subscript. The simple one keeps it.
            'ᾀ'..='ᾯ' => char::from_u32(u32::from(c) | 8),
            'ᾳ' | 'ῃ' | 'ῳ' => char::from_u32(u32::from(c) + 9),
            _ => c.to_uppercase().next().filter(|_| c.to_uppercase().len() == 1),
        };
        [None, c.to_lowercase().next(), upper]
            .map(|other| other.filter(|other| KNOWN.contains(*other)).unwrap_or(c))
    };
    cased.set.iter().flat_map(|range| range.start()..=range.end()).map(cases).collect()
});

/// A set of characters.
pub(super) struct Class {
    pub(super) set: ClassUnicode,
    /// One bit for each member that is ASCII.
    ascii: u128,
}

impl Class {
    pub(super) fn new(set: ClassUnicode) -> Self {
        let members = set.iter().flat_map(|range| range.start()..=range.end()).take_while(char::is_ascii);
        let ascii = members.fold(0, |bits, c| bits | 1 << u32::from(c));
        Self { set, ascii }
    }

    fn parse(members: &str) -> Self {
        let parsed = regex_syntax::parse(&format!(r"[[{members}]&&\p{{Age=14.0}}]"));
        Self::new(match parsed.map(hir::Hir::into_kind) {
            Ok(HirKind::Class(hir::Class::Unicode(set))) => set,
            _ => ClassUnicode::empty(),
        })
    }

    #[inline]
    pub(super) fn contains(&self, c: char) -> bool {
        if c.is_ascii() {
            return self.ascii >> u32::from(c) & 1 == 1;
        }
        let ranges = self.set.ranges();
        ranges.get(ranges.partition_point(|range| range.end() < c)).is_some_and(|range| range.start() <= c)
    }
}

/// The class that `[[:name:]]` stands for.
pub(super) fn named(name: &str) -> Option<ClassUnicode> {
    static NAMED: LazyLock<[(&str, Class); 14]> = LazyLock::new(|| {
        [
            ("alnum", ALPHANUMERIC),
            ("alpha", &format!("{ALPHANUMERIC}--0-9")),
            ("ascii", r"\x00-\x7F"),
            ("blank", r" \t"),
            ("cntrl", r"\p{Cc}"),
            ("digit", "0-9"),
            ("graph", &format!("{PRINTABLE}--{SPACE}")),
            ("lower", r"\p{Lowercase}ǅǈǋǲ"),
            ("print", PRINTABLE),
            ("punct", &format!("{PRINTABLE}--[{SPACE}{ALPHANUMERIC}]")),
            ("space", SPACE),
            ("upper", r"\p{Uppercase}\p{Lt}"),
            ("word", &format!("{ALPHANUMERIC}_")),
            ("xdigit", "0-9A-Fa-f"),
        ]
        .map(|(name, members)| (name, Class::parse(members)))
    });
    NAMED.iter().find(|entry| entry.0 == name).map(|entry| entry.1.set.clone())
}

pub(super) fn is_word(c: char) -> bool {
    WORD.contains(c)
}

pub(super) fn is_space(c: char) -> bool {
    static SPACES: LazyLock<Class> = LazyLock::new(|| Class::parse(SPACE));
    SPACES.contains(c)
}

/// The entries of [`CASES`] in a range.
pub(super) fn cases(first: char, last: char) -> impl Iterator<Item = [char; 3]> {
    let rest = &CASES[CASES.partition_point(|entry| entry[0] < first)..];
    rest.iter().copied().take_while(move |entry| entry[0] <= last)
}

pub(super) fn to_lower(c: char) -> char {
    if c.is_ascii() { c.to_ascii_lowercase() } else { cases(c, c).next().map_or(c, |[_, lower, _]| lower) }
}

pub(super) fn to_upper(c: char) -> char {
    if c.is_ascii() { c.to_ascii_uppercase() } else { cases(c, c).next().map_or(c, |[.., upper]| upper) }
}
