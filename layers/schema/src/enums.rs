//! Enumerated types. Rows, keys and indexes store the labels, so a new label changes no stored value.

use crate::limits::{LABELS_MAX, NAME_BYTES_MAX};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

/// A named list of labels, in their sort order. Clones share it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Enum(Arc<Stored>);

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Stored {
    name: String,
    labels: Vec<String>,
}

impl From<Stored> for Enum {
    fn from(stored: Stored) -> Self {
        Self(Arc::new(stored))
    }
}

impl From<Enum> for Stored {
    fn from(Enum(stored): Enum) -> Self {
        Arc::unwrap_or_clone(stored)
    }
}

impl Enum {
    /// A type with these labels.
    ///
    /// # Errors
    /// If there are too many, or one is too long or repeated.
    pub fn new(name: String, labels: Vec<String>) -> Result<Self, String> {
        if labels.len() > LABELS_MAX || labels.iter().any(|label| label.len() > NAME_BYTES_MAX) {
            return Err(format!(
                "an enum has at most {LABELS_MAX} labels of {NAME_BYTES_MAX} bytes: use text"
            ));
        }
        let mut seen = HashSet::new();
        match labels.iter().find(|label| !seen.insert(*label)) {
            Some(label) => Err(format!("the label {label:?} appears twice: remove one")),
            None => Ok(Stored { name, labels }.into()),
        }
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Its labels.
    #[must_use]
    pub fn labels(&self) -> &[String] {
        &self.0.labels
    }

    /// The index of a label.
    #[must_use]
    pub fn position(&self, label: &str) -> Option<usize> {
        self.labels().iter().position(|own| own == label)
    }

    /// Its labels as SQL strings, with commas between them.
    pub(crate) fn list(&self) -> String {
        let quoted = self.labels().iter().map(|label| format!("'{}'", label.replace('\'', "''")));
        quoted.collect::<Vec<_>>().join(", ")
    }
}

impl fmt::Display for Enum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "enum {}({})", crate::column::quoted_name(self.name()), self.list())
    }
}

#[cfg(test)]
mod tests {
    use super::Enum;
    use crate::Type;
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn a_declaration_reads_back(name in "[aé\" (]{1,4}", labels in prop::collection::btree_set("[a', )]{0,4}", 0..4)) {
            let kind = Type::Enum(Enum::new(name, labels.into_iter().collect()).unwrap());
            prop_assert_eq!(kind.to_string().parse(), Ok(kind));
        }
    }
}
