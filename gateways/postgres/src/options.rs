//! The settings in a startup message.

use crate::wire::refusal;
use ebla_client::Error;
use ebla_pgtypes::session::{Login, NAME};
use ebla_sql::Session;

/// Applies the port's defaults, `options` and the other parameters. Later ones override earlier ones.
pub(crate) fn configure(
    session: &mut Session,
    defaults: &[(String, String)],
    parameters: &[(&str, &str)],
) -> Result<(), Error> {
    let given =
        |wanted| parameters.iter().find(|(name, value)| *name == wanted && !value.is_empty()).map(|it| it.1);
    let user = given("user").unwrap_or(NAME);
    session.log_in(Login { user, database: given("database").unwrap_or(user) });
    defaults.iter().try_for_each(|(name, value)| session.set(name, value))?;
    let mut words =
        parameters.iter().filter(|(name, _)| *name == "options").flat_map(|(_, text)| words(text));
    while let Some(mut word) = words.next() {
        if word == "-c" {
            word.extend(words.next());
        }
        let assignment = word.strip_prefix("-c").or_else(|| word.strip_prefix("--"));
        let (name, value) = assignment
            .and_then(|assignment| assignment.split_once('='))
            .ok_or_else(|| refusal("42601", format!("invalid option {word:?}: write -c name=value")))?;
        session.set(&name.replace('-', "_"), value)?;
    }
    let mut settings =
        parameters.iter().filter(|(name, _)| !matches!(*name, "user" | "database" | "options"));
    settings.try_for_each(|(name, value)| session.set(name, value))
}

/// Splits at white space. A backslash escapes the next character.
fn words(text: &str) -> Vec<String> {
    let (mut chars, mut words, mut word) = (text.chars(), Vec::new(), String::new());
    while let Some(c) = chars.next() {
        match c {
            '\\' => word.extend(chars.next()),
            _ if c.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(c),
        }
    }
    words.into_iter().chain([word]).filter(|word| !word.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn escaped_words_read_back(given in prop::collection::vec(r"[a\\ é]{1,4}", 0..4)) {
            let escaped: Vec<_> = given.iter().map(|word| word.replace('\\', r"\\").replace(' ', r"\ ")).collect();
            prop_assert_eq!(words(&escaped.join("  ")), given);
        }
    }
}
