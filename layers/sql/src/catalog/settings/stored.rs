//! The settings that a view keeps from the session that creates it.

use super::known::{KNOWN, Kind};
use super::{BYTEA_OUTPUT, FLOAT_DIGITS, Settings};
use ebla_pgtypes::{Result, Style};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A [`Style`], as the names and values of the settings that differ from their defaults.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoredStyle(BTreeMap<String, String>);

impl StoredStyle {
    pub(crate) fn of(settings: &Settings) -> Self {
        let changed = KNOWN
            .iter()
            .filter(|(name, _, kind)| {
                matches!(kind, Kind::Time) || [FLOAT_DIGITS, BYTEA_OUTPUT].contains(name)
            })
            .filter(|(name, default, _)| settings.value(name) != *default);
        Self(changed.map(|&(name, ..)| (name.to_owned(), settings.value(name).to_owned())).collect())
    }

    pub(crate) fn load(&self) -> Result<Style> {
        let settings =
            self.0.iter().try_fold(Settings::default(), |all, (name, value)| all.with(name, value))?;
        Ok(settings.style().clone())
    }
}
