//! GraphQL names for tables and columns.

use std::collections::HashSet;

/// Escapes what GraphQL cannot spell as SQL/XML does: `a-b` becomes `a_x002D_b`.
pub(crate) fn spelled(name: &str) -> String {
    let mut spelled = String::new();
    for (at, c) in name.char_indices() {
        let is_plain = match c {
            // Two leading underscores are reserved, and an escape begins with one.
            '_' => at > 0 || name[1..].starts_with(|next: char| next.is_ascii_alphanumeric()),
            _ => c.is_ascii_alphabetic() || at > 0 && c.is_ascii_digit(),
        };
        if is_plain {
            spelled.push(c);
        } else {
            spelled += &format!("_x{:04X}_", u32::from(c));
        }
    }
    spelled
}

/// The name of a type, as the names of fields begin with it.
pub(crate) fn lowered(name: &str) -> String {
    let mut name = name.to_owned();
    name.get_mut(..1).into_iter().for_each(str::make_ascii_lowercase);
    name
}

/// The names that are taken in one scope.
pub(crate) struct Scope(pub HashSet<String>);

impl Scope {
    /// Appends underscores until all names that are `derived` from it are free, and takes those.
    pub(crate) fn claim_with(&mut self, mut name: String, derived: impl Fn(&str) -> Vec<String>) -> String {
        while derived(&name).iter().any(|it| self.0.contains(it)) {
            name.push('_');
        }
        self.0.extend(derived(&name));
        name
    }

    pub(crate) fn claim(&mut self, name: String) -> String {
        self.claim_with(name, |name| vec![name.to_owned()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn every_name_becomes_a_valid_one(name in "[_a1 é😀-]{1,5}") {
            let spelled = spelled(&name);
            prop_assert!(apollo_compiler::Name::new(&spelled).is_ok() && !spelled.starts_with("__"));
        }

        #[test]
        fn a_valid_name_stays(name in "_?[a-zA-Z][_a-z0-9]{0,8}") {
            prop_assert_eq!(spelled(&name), name);
        }
    }
}
