//! Text as words. Indexes store the result, so a change here needs a new [`Revision`].
//!
//! A word is a run of letters and digits, without case and accents. In scripts without spaces each character is a word,
//! and queries search for pairs of them.

use crate::limits::WORD_BYTES;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

/// The word for punctuation in a script without spaces. No pair of characters spans it.
pub(crate) const PAUSE: &str = ",";

/// Begins a word with its signs. It is longer than any typo, so no query word stands for such a term.
const SIGNED: &str = "~~~";

/// Digits alone are joined from this length on, as in a phone number. `1-2` is not `12`.
const JOINED_DIGITS_MIN: usize = 5;

/// The zeros of the digits that normalization leaves alone.
const ZEROS: [u32; 17] = [
    0x660, 0x6f0, 0x966, 0x9e6, 0xa66, 0xae6, 0xb66, 0xbe6, 0xc66, 0xce6, 0xd66, 0xe50, 0xed0, 0xf20, 0x1040,
    0x17e0, 0x1810,
];

/// How a generation of an index finds its words and ranks its hits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Revision {
    /// That of release 0.3.0.
    #[default]
    First,
    /// Adds compounds, signs, emoji and the variants of scripts.
    Second,
}

/// A word of a text.
pub(crate) struct Word<'a> {
    pub text: &'a str,
    pub bytes: Range<usize>,
    /// Its compound up to here, without hyphens and apostrophes, and its first byte.
    pub joined: Option<(&'a str, usize)>,
}

impl<'a> Word<'a> {
    fn new(text: &'a str, bytes: Range<usize>) -> Self {
        Self { text: &text[..text.floor_char_boundary(WORD_BYTES)], bytes, joined: None }
    }
}

impl Revision {
    /// Gives the words in order. Their bytes do not overlap.
    pub(crate) fn words(self, text: &str, mut take: impl FnMut(Word<'_>)) {
        let (is_new, mut word, mut compound) = (self == Self::Second, String::new(), Compound::default());
        let (mut end, mut was_unspaced) = (0, false);
        let begins = |c: char| self.is_letter(c) || is_new && (is_emoji(c) || is_fraction(c));
        while let Some((gap, first)) = text[end..].char_indices().find(|(_, c)| begins(*c)) {
            let (start, is_unspaced) = (end + gap, self.is_unspaced(first));
            if std::mem::replace(&mut was_unspaced, is_unspaced)
                && is_unspaced
                && is_new
                && text[end..start].contains(is_pause)
            {
                take(Word::new(PAUSE, end..start));
            }
            let is_single = !self.is_in_run(first);
            let goes_on = |c: char| is_attached(c) || !is_single && self.is_in_run(c);
            end = start
                + first.len_utf8().max(text[start..].bytes().take_while(u8::is_ascii_alphanumeric).count());
            end += text[end..].chars().take_while(|c| goes_on(*c)).map(char::len_utf8).sum::<usize>();
            self.fold(&text[start..end], &mut word);
            if is_new
                && is_fraction(first)
                && let Some((numerator, denominator)) = word.split_at_checked(1)
            {
                take(Word::new(numerator, start..end));
                take(Word::new(denominator, end..end));
                continue;
            }
            let after = text[end..].strip_prefix(is_joiner).filter(|_| is_new && !is_single);
            let joined =
                compound.add(&word, start, after.is_some_and(|rest| rest.starts_with(|c| self.is_in_run(c))));
            if !word.is_empty() {
                take(Word { joined, ..Word::new(&word, start..end) });
            }
        }
    }

    fn is_letter(self, c: char) -> bool {
        c.is_alphanumeric() && (c.is_ascii() || self == Self::First || !(is_joiner(c) || is_fraction(c)))
    }

    fn is_unspaced(self, c: char) -> bool {
        is_unspaced(c) && (self == Self::First || digit(c).is_none())
    }

    fn is_in_run(self, c: char) -> bool {
        self.is_letter(c) && !self.is_unspaced(c)
    }

    pub(crate) fn fold(self, word: &str, folded: &mut String) {
        folded.clear();
        if word.is_ascii() {
            folded.push_str(word);
            return folded.make_ascii_lowercase();
        }
        let mut plain = String::new();
        for c in word.nfkd().flat_map(char::to_lowercase) {
            match c {
                // The short i of Cyrillic is a letter of its own.
                '\u{306}' if plain.ends_with('и') => plain.push(c),
                // Accents, the vowel points of Hebrew and Arabic, and variation selectors.
                '\u{300}'..='\u{36f}'
                | '\u{591}'..='\u{5c7}'
                | '\u{64b}'..='\u{65f}'
                | '\u{640}'
                | '\u{fe00}'..='\u{fe0f}'
                | '\u{e0100}'.. => {}
                'ß' => plain.push_str("ss"),
                'æ' => plain.push_str("ae"),
                'œ' => plain.push_str("oe"),
                'ø' => plain.push('o'),
                'ł' => plain.push('l'),
                'đ' => plain.push('d'),
                'ı' => plain.push('i'),
                'ς' => plain.push('σ'),
                'þ' if self == Self::Second => plain.push_str("th"),
                '\u{670}' if self == Self::Second => {}
                c if self == Self::Second
                    && let Some(usual) = usual_form(c) =>
                {
                    plain.push(usual)
                }
                c => plain.extend((c.is_alphanumeric() || is_combining_mark(c)).then_some(c)),
            }
        }
        folded.extend(plain.nfc());
    }

    /// The term for a word with the signs that belong to it, as in `C++`, `.NET` or `kim@example`.
    pub(crate) fn signed(self, text: &str, word: &Word<'_>) -> Option<String> {
        let (before, after) = (&text[..word.bytes.start], &text[word.bytes.end..]);
        let run = |signs: &[u8]| after.bytes().take(3).take_while(|byte| signs.contains(byte)).count();
        let inner = Some(run(b"-._/@:&"))
            .filter(|count| *count > 0 && after[*count..].starts_with(char::is_alphanumeric));
        let trailing = &after[..inner.unwrap_or_else(|| run(b"+#%"))];
        let leading = before
            .strip_suffix(['.', '#', '@', '$'])
            .filter(|rest| !rest.ends_with(|c: char| c.is_alphanumeric() || c == '.'));
        let leading = leading.map_or("", |rest| &before[rest.len()..]);
        (self == Self::Second && leading.len() + trailing.len() > 0)
            .then(|| [SIGNED, leading, word.text, trailing].concat())
    }
}

/// Words that hyphens or apostrophes link.
#[derive(Default)]
struct Compound {
    text: String,
    /// None between two compounds.
    start: Option<usize>,
}

impl Compound {
    /// Gives the compound up to this word, unless that is its first.
    fn add(&mut self, word: &str, start: usize, goes_on: bool) -> Option<(&str, usize)> {
        let Some(start) = self.start else {
            if goes_on {
                word.clone_into(&mut self.text);
                self.start = Some(start);
            }
            return None;
        };
        self.text.push_str(word);
        self.start = goes_on.then_some(start);
        let is_telling = self.text.len() >= JOINED_DIGITS_MIN || self.text.contains(char::is_alphabetic);
        (is_telling && self.text.len() <= WORD_BYTES).then_some((&self.text, start))
    }
}

/// Whether it is Chinese, Japanese, Korean, Thai, Lao, Burmese or Khmer.
pub(crate) fn is_unspaced(c: char) -> bool {
    !c.is_ascii()
        && matches!(u32::from(c), 0xe00..=0xeff | 0x1000..=0x109f | 0x1100..=0x11ff | 0x1780..=0x17ff | 0x2e80..=0x9fff
            | 0xac00..=0xd7ff | 0xf900..=0xfaff | 0xff66..=0xffdc | 0x2_0000..=0x3_ffff)
}

/// Whether it belongs to the character before it: a mark, a soft hyphen, or the rest of a Korean syllable.
fn is_attached(c: char) -> bool {
    !c.is_ascii()
        && (is_combining_mark(c) || matches!(u32::from(c), 0xad | 0x1160..=0x11ff | 0xff9e | 0xff9f))
}

/// Hyphens, apostrophes, Hebrew's geresh, and Persian's zero-width non-joiner.
fn is_joiner(c: char) -> bool {
    matches!(c, '-' | '\'' | '`' | '´' | '‘' | '’' | '\u{2b9}'..='\u{2bf}' | '\u{5f3}' | '\u{5f4}' | '\u{200c}' | '\u{2010}'..='\u{2013}')
}

fn is_pause(c: char) -> bool {
    ",.;:!?、。，．；：！？｡､".contains(c)
}

/// Its numerator has one digit.
fn is_fraction(c: char) -> bool {
    matches!(c, '¼'..='¾' | '⅐'..='⅞')
}

/// Without the skin tones, so those match each other.
fn is_emoji(c: char) -> bool {
    matches!(u32::from(c), 0x231a | 0x231b | 0x23f0..=0x23f3 | 0x2600..=0x2767 | 0x2b50 | 0x1_f1e6..=0x1_f1ff | 0x1_f300..=0x1_f3fa | 0x1_f400..=0x1_faff)
}

fn digit(c: char) -> Option<char> {
    ZEROS.iter().find_map(|zero| char::from_digit(u32::from(c).checked_sub(*zero)?, 10))
}

/// What other keyboards of its script give for a character.
fn usual_form(c: char) -> Option<char> {
    match c {
        'ð' => Some('d'),
        'ħ' => Some('h'),
        // Kaf, yeh, heh and alef, as Arabic, Persian and Urdu write them.
        '\u{6a9}' => Some('\u{643}'),
        '\u{6cc}' | '\u{649}' => Some('\u{64a}'),
        '\u{629}' | '\u{6c1}' | '\u{6d5}' => Some('\u{647}'),
        '\u{671}' => Some('\u{627}'),
        // Katakana becomes hiragana.
        'ァ'..='ヶ' => char::from_u32(u32::from(c) - 0x60),
        _ if is_emoji(c) => Some(c),
        _ => digit(c),
    }
}
