//! Text as words, and words as stems. Indexes store the result, so a change here needs a new format of the index.
//!
//! A word is a run of letters and digits, without case and accents. In scripts without spaces each character is a word,
//! and queries search for pairs of them.

use crate::limits::{STEMS_KEPT, WORD_BYTES};
use hashbrown::HashMap;
use std::ops::Range;
use tantivy::tokenizer::{Language, RawTokenizer, Stemmer, TextAnalyzer, Token, TokenStream, Tokenizer};
use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

/// The name of [`Spaces`] in an index.
pub(crate) const TOKENIZER: &str = "spaces";

/// Gives each word, with its bytes in `text`.
pub(crate) fn words(text: &str, mut take: impl FnMut(&str, Range<usize>)) {
    let (mut end, mut word) = (0, String::new());
    while let Some((gap, first)) = text[end..].char_indices().find(|(_, c)| c.is_alphanumeric()) {
        let (start, is_single) = (end + gap, is_unspaced(first));
        let goes_on = |c: char| is_attached(c) || !is_single && c.is_alphanumeric() && !is_unspaced(c);
        end =
            start + first.len_utf8().max(text[start..].bytes().take_while(u8::is_ascii_alphanumeric).count());
        end += text[end..].chars().take_while(|c| goes_on(*c)).map(char::len_utf8).sum::<usize>();
        fold(&text[start..end], &mut word);
        if !word.is_empty() {
            take(&word[..word.floor_char_boundary(WORD_BYTES)], start..end);
        }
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

fn fold(word: &str, folded: &mut String) {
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
            c => plain.extend((c.is_alphanumeric() || is_combining_mark(c)).then_some(c)),
        }
    }
    folded.extend(plain.nfc());
}

/// Most words lie in the hash table itself, which saves two cache misses.
type Word = smallvec::SmallVec<[u8; 16]>;

/// A stemmer with a cache.
pub(crate) struct Stems {
    stemmer: Option<TextAnalyzer>,
    known: HashMap<Word, Word>,
}

impl Stems {
    pub(crate) fn new(language: Option<Language>) -> Self {
        let stemmer = language.map(|language| {
            TextAnalyzer::builder(RawTokenizer::default()).filter(Stemmer::new(language)).build()
        });
        Self { stemmer, known: HashMap::new() }
    }

    pub(crate) fn of<'a>(&'a mut self, word: &'a str) -> &'a str {
        let Some(stemmer) = &mut self.stemmer else { return word };
        if self.known.len() >= STEMS_KEPT {
            self.known.clear();
        }
        let mut stem = || {
            stemmer
                .token_stream(word)
                .next()
                .map(|token| token.text.as_str())
                .filter(|stem| !stem.is_empty())
                .unwrap_or(word)
                .as_bytes()
                .into()
        };
        let known = self.known.raw_entry_mut().from_key(word.as_bytes());
        let (_, stem) = known.or_insert_with(|| (word.as_bytes().into(), stem()));
        // Most stems begin their word, and need no check of UTF-8.
        word.get(..stem.len())
            .filter(|start| start.as_bytes() == &stem[..])
            .or_else(|| str::from_utf8(stem).ok())
            .unwrap_or(word)
    }

    /// The second stem of a word that was `written` with accents, if it differs. Stemmers need them to know an ending,
    /// and people leave them out.
    pub(crate) fn accented(&mut self, word: &str, written: &str) -> Option<String> {
        if self.stemmer.is_none() || written.is_ascii() || written.len() > WORD_BYTES {
            return None;
        }
        let mut stem = String::new();
        fold(self.of(&written.to_lowercase().nfc().collect::<String>()), &mut stem);
        (!stem.is_empty() && stem != self.of(word)).then_some(stem)
    }
}

/// Tantivy's tokenizer for text that is analyzed already. A space follows each word, and another one leaves a gap.
/// A word after `=` has the position of the one before.
#[derive(Clone, Default)]
pub(crate) struct Spaces(Token);

pub(crate) struct Spaced<'a> {
    rest: &'a str,
    token: &'a mut Token,
}

impl Tokenizer for Spaces {
    type TokenStream<'a> = Spaced<'a>;

    fn token_stream<'a>(&'a mut self, text: &'a str) -> Spaced<'a> {
        self.0.reset();
        Spaced { rest: text, token: &mut self.0 }
    }
}

impl TokenStream for Spaced<'_> {
    fn advance(&mut self) -> bool {
        while let Some(end) = self.rest.bytes().position(|byte| byte == b' ') {
            let is_second = self.rest.starts_with('=');
            self.rest[usize::from(is_second)..end].clone_into(&mut self.token.text);
            (self.rest, self.token.position) =
                (&self.rest[end + 1..], self.token.position.wrapping_add((!is_second).into()));
            if end > 0 {
                return true;
            }
        }
        false
    }

    fn token(&self) -> &Token {
        self.token
    }

    fn token_mut(&mut self) -> &mut Token {
        self.token
    }
}
