//! The synonyms of an index. Only queries use them.

use crate::analyzer::Stems;
use crate::limits::{SYNONYM_WORDS_MAX, SYNONYMS_MAX};
use crate::words::Revision;
use crate::{Result, bad_request};
use std::collections::HashMap;
use tantivy::tokenizer::Language;

/// For the stems of each phrase, the words of those that it also finds.
pub(crate) struct Synonyms {
    by_stems: HashMap<Vec<String>, Vec<Vec<String>>>,
    language: Option<Language>,
}

impl Synonyms {
    /// A rule is `A, B, C` for equals, or `A => B, C` for one direction.
    pub(crate) fn new(rules: &[String], language: Option<Language>) -> Result<Self> {
        let (mut by_stems, mut stems) = (HashMap::<_, Vec<_>>::new(), Stems::new(language));
        for rule in rules {
            let wrong = || {
                bad_request(format!(
                    "the synonyms {rule:?} are not accepted: give 'tv, television' or 'shoe => boot', with 1 to {SYNONYM_WORDS_MAX} \
                 words in each, no + or #, and at most {SYNONYMS_MAX} synonyms for one"
                ))
            };
            let sides = rule
                .split_once("=>")
                .or(rule.contains(',').then_some((rule, rule)))
                .filter(|(_, to)| !to.contains("=>") && !rule.contains(['+', '#']));
            let (from, to) = sides.and_then(|(from, to)| phrases(from).zip(phrases(to))).ok_or_else(wrong)?;
            for typed in from {
                let found =
                    by_stems.entry(typed.iter().map(|word| stems.of(word).to_owned()).collect()).or_default();
                found.extend(to.iter().filter(|other| **other != typed).cloned());
                found.sort();
                found.dedup();
                if found.len() > SYNONYMS_MAX {
                    return Err(wrong());
                }
            }
        }
        Ok(Self { by_stems, language })
    }

    /// None if there are no synonyms.
    pub(crate) fn stems(&self) -> Option<Stems> {
        (!self.by_stems.is_empty()).then(|| Stems::new(self.language))
    }

    pub(crate) fn of(&self, stems: &[String]) -> &[Vec<String>] {
        self.by_stems.get(stems).map_or(&[], Vec::as_slice)
    }
}

fn phrases(list: &str) -> Option<Vec<Vec<String>>> {
    let phrase = |text| {
        let mut words = Vec::new();
        Revision::Second.words(text, |word| words.push(word.text.to_owned()));
        (1..=SYNONYM_WORDS_MAX).contains(&words.len()).then_some(words)
    };
    list.split(',').map(phrase).collect()
}
