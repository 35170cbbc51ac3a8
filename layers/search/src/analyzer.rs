//! Words as stems, and as the tokens of tantivy.

use crate::limits::{STEMS_KEPT, WORD_BYTES};
use crate::words::Revision;
use hashbrown::HashMap;
use tantivy::tokenizer::{Language, RawTokenizer, Stemmer, TextAnalyzer, Token, TokenStream, Tokenizer};
use unicode_normalization::UnicodeNormalization as _;

/// The name of [`Spaces`] in an index.
pub(crate) const TOKENIZER: &str = "spaces";

/// Most words lie in the hash table itself, which saves two cache misses.
type Word = smallvec::SmallVec<u8, 16>;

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
    pub(crate) fn accented(&mut self, revision: Revision, word: &str, written: &str) -> Option<String> {
        if self.stemmer.is_none()
            || written.is_ascii()
            || written.len() > WORD_BYTES
            || !word.contains(char::is_alphabetic)
        {
            return None;
        }
        let mut stem = String::new();
        revision.fold(self.of(&written.to_lowercase().nfc().collect::<String>()), &mut stem);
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
