//! The classes of keywords, as `pg_get_keywords()` lists them.

use datafusion::sql::sqlparser::tokenizer::Token;
use std::collections::HashSet;
use std::sync::LazyLock;

type Words = LazyLock<HashSet<&'static str>>;

static RESERVED: Words = LazyLock::new(|| {
    "all analyse analyze and any array as asc asymmetric both case cast check collate column constraint create \
    current_catalog current_date current_role current_time current_timestamp current_user default deferrable desc \
    distinct do else end except false fetch for foreign from grant group having in initially intersect into lateral \
    leading limit localtime localtimestamp not null offset on only or order placing primary references returning \
    select session_user some symmetric table then to trailing true union unique user using variadic when where \
    window with".split(' ').collect()
});

static ONLY_FOR_FUNCTIONS: Words = LazyLock::new(|| {
    "authorization binary collation concurrently cross current_schema freeze full ilike inner is isnull join left \
    like natural notnull outer overlaps right similar tablesample verbose".split(' ').collect()
});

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
    let text = unquoted(token);
    !text.is_empty() && words.split('|').any(|word| word.eq_ignore_ascii_case(text))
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
