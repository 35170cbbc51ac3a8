//! The settings of a session. None of them reaches DataFusion's options.
//!
//! | File | What it holds |
//! |---|---|
//! | `known.rs` | the names, defaults and valid values |
//! | `numbers.rs` | integers and durations |
//! | `scopes.rs` | the values at the start, for the session and for the transaction |
//! | `search_path.rs` | the schemas in which unqualified names are found |
//! | `stored.rs` | the settings that a view keeps |

pub(crate) mod known;
mod numbers;
mod scopes;
mod search_path;
mod stored;

pub use scopes::check_default_settings;
pub(crate) use scopes::{Saved, Shared};
pub(crate) use stored::StoredStyle;

use crate::limits::SETTINGS_BYTES_MAX;
use ebla_pgtypes::{Error, Result, Style};
use known::{KNOWN, Kind, known};
pub(crate) use search_path::{Database, Home};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const PARTIAL: &str = "ebla.partial";
pub(crate) const PUSHDOWN: &str = "ebla.pushdown";
pub(crate) const FAST_PATH: &str = "ebla.fast_path";
pub(crate) const FRESH: &str = "ebla.fresh";
pub(crate) const BOUNDED: &str = "ebla.bounded";
pub(crate) const INDEX_SCAN: &str = "enable_indexscan";
/// `pg_dump` turns it off, to get an error instead of incomplete rows.
pub(crate) const ROW_SECURITY: &str = "row_security";
pub(crate) const AT: &str = "ebla.at";
pub(crate) const TIMEOUT: &str = "statement_timeout";
pub(crate) const LOCK_TIMEOUT: &str = "lock_timeout";
pub(crate) const IDLE_TIMEOUT: &str = "idle_session_timeout";
pub(crate) const IDLE_TRANSACTION_TIMEOUT: &str = "idle_in_transaction_session_timeout";
pub(crate) const READ_ONLY: &str = "transaction_read_only";
pub(crate) const ISOLATION: &str = "transaction_isolation";
const DEFERRABLE: &str = "transaction_deferrable";
pub(crate) const SEARCH_PATH: &str = "search_path";
const FLOAT_DIGITS: &str = "extra_float_digits";
const BYTEA_OUTPUT: &str = "bytea_output";

/// The timeout that stands for none.
pub(crate) const FOREVER: Duration = Duration::from_secs(365 * 86_400);

/// The values of all settings at one moment. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings(Arc<Values>);

#[derive(Clone, Debug, Default)]
struct Values {
    /// Those that were assigned, with names and values as `SHOW` prints them.
    assigned: BTreeMap<String, String>,
    style: Style,
    home: Home,
}

impl Settings {
    /// The names and values of all but custom settings.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&'static str, &str)> {
        KNOWN.iter().map(|(name, ..)| (*name, self.value(name)))
    }

    /// Those that a client is told, unless it knows their values from `told`.
    pub(crate) fn reported(&self, told: Option<&Self>) -> Vec<(&'static str, String)> {
        if told.is_some_and(|told| Arc::ptr_eq(&told.0, &self.0)) {
            return Vec::new();
        }
        let is_new = |name: &&str| told.is_none_or(|told| told.value(name) != self.value(name));
        known::REPORTED.into_iter().filter(is_new).map(|name| (name, self.value(name).to_owned())).collect()
    }

    pub(crate) fn get(&self, name: &str) -> Result<&str> {
        let assigned = |name: &str| self.0.assigned.get(name).map(String::as_str);
        match known(name) {
            Some((name, default, _)) => Ok(assigned(name).unwrap_or(default)),
            None => assigned(&name.to_ascii_lowercase()).ok_or_else(|| known::missing(name)),
        }
    }

    /// Empty for a custom setting that has none.
    fn value(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    /// The settings after an assignment.
    fn with(&self, name: &str, value: &str) -> Result<Self> {
        let mut changed = self.clone();
        let style = &mut Arc::make_mut(&mut changed.0).style;
        let (name, value) = match known(name) {
            Some((name, _, Kind::Time)) => (name.to_owned(), style.time.set(name, value)?),
            Some((name, _, kind @ Kind::Fixed(_))) => {
                (name.to_owned(), kind.read(name, self.value(name), value)?)
            }
            Some((name, default, kind)) => (name.to_owned(), kind.read(name, default, value)?),
            None => (known::custom(name)?, value.to_owned()),
        };
        match name.as_str() {
            FLOAT_DIGITS => style.float_digits = value.parse().ok().filter(|digits| *digits <= 0),
            BYTEA_OUTPUT => style.escapes_bytea = value == "escape",
            _ => {}
        }
        changed.put(&name, &value);
        let bytes: usize = changed.0.assigned.iter().map(|(name, value)| name.len() + value.len()).sum();
        if bytes > SETTINGS_BYTES_MAX {
            let hint = format!("all settings together have at most {SETTINGS_BYTES_MAX} bytes: reset some");
            return Err(Error::new("54000", hint));
        }
        Ok(changed)
    }

    /// Stores a value that has been checked.
    fn put(&mut self, name: &str, value: &str) {
        if self.get(name) != Ok(value) {
            Arc::make_mut(&mut self.0).assigned.insert(name.to_owned(), value.to_owned());
        }
    }

    pub(crate) fn style(&self) -> &Style {
        &self.0.style
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.value(name) == "on"
    }

    /// Whether a transaction reads at one snapshot.
    pub(crate) fn is_repeatable(&self) -> bool {
        self.value(ISOLATION) == "repeatable read" || self.is_serializable()
    }

    /// Whether they are those of `pg_dump`. A restore also turns `row_security` off, but it writes.
    pub(crate) fn is_dump(&self) -> bool {
        !self.is_on(ROW_SECURITY) && self.is_on(READ_ONLY)
    }

    pub(crate) fn is_serializable(&self) -> bool {
        self.value(ISOLATION) == "serializable"
    }

    /// The timestamp of reads; 0 for now.
    pub(crate) fn at(&self) -> u64 {
        self.value(AT).parse().unwrap_or(0)
    }

    /// None unless the setting is a duration.
    pub(crate) fn milliseconds(&self, name: &str) -> Option<u32> {
        let (name, _, Kind::Duration) = known(name)? else { return None };
        numbers::milliseconds(self.value(name))
    }

    /// None if this timeout is disabled.
    pub(crate) fn duration(&self, name: &str) -> Option<Duration> {
        let ms = self.milliseconds(name).filter(|ms| *ms > 0)?;
        Some(Duration::from_millis(ms.into()))
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.duration(TIMEOUT).unwrap_or(FOREVER)
    }
}
