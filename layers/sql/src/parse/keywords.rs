//! The classes of keywords, as `pg_get_keywords()` lists them.

use datafusion::sql::sqlparser::tokenizer::Token;
use ebla_pgtypes::strings::{FUNCTION_WORDS, RESERVED_WORDS};
use std::collections::HashSet;
use std::sync::LazyLock;

type Words = LazyLock<HashSet<&'static str>>;

static RESERVED: Words = LazyLock::new(|| RESERVED_WORDS.split(' ').collect());
static ONLY_FOR_FUNCTIONS: Words = LazyLock::new(|| FUNCTION_WORDS.split(' ').collect());
static LABELS_AFTER_AS: Words = LazyLock::new(|| {
    "array as char character create day except fetch filter for from grant group having hour intersect into isnull \
    limit minute month notnull offset on order over overlaps precision returning second to union varying where \
    window with within without year".split(' ').collect()
});

/// The text of a word without quotes. It is empty for any other token.
pub(super) fn unquoted(token: &Token) -> &str {
    match token {
        Token::Word(word) if word.quote_style.is_none() => &word.value,
        _ => "",
    }
}

/// Whether it is one of the `words`, which `|` separates.
pub(super) fn is_among(token: &Token, words: &str) -> bool {
    let text = unquoted(token).as_bytes();
    !text.is_empty()
        && words.as_bytes().split(|byte| *byte == b'|').any(|word| word.eq_ignore_ascii_case(text))
}

fn is_word_outside(token: &Token, words: &Words) -> bool {
    matches!(token, Token::Word(_)) && !words.contains(&*unquoted(token).to_ascii_lowercase())
}

pub(super) fn is_function_name(token: &Token) -> bool {
    is_word_outside(token, &RESERVED)
}

/// Whether it can name a table or a column.
pub(super) fn is_name(token: &Token) -> bool {
    is_function_name(token) && is_word_outside(token, &ONLY_FOR_FUNCTIONS)
}

/// Whether it can name a result column without `AS`.
pub(super) fn is_bare_label(token: &Token) -> bool {
    is_word_outside(token, &LABELS_AFTER_AS)
}
