//! The settings of a session. None of them reaches the engine.

use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::limits::SETTING_BYTES_MAX;
use ebla_schema::{Datum, Type};
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) const PARTIAL: &str = "ebla.partial";
pub(crate) const PUSHDOWN: &str = "ebla.pushdown";
pub(crate) const FRESH: &str = "ebla.fresh";
pub(crate) const BOUNDED: &str = "ebla.bounded";
pub(crate) const INDEX_SCAN: &str = "enable_indexscan";
pub(crate) const AT: &str = "ebla.at";
pub(crate) const TIMEOUT: &str = "statement_timeout";
pub(crate) const ISOLATION: &str = "default_transaction_isolation";
pub(crate) const READ_ONLY: &str = "default_transaction_read_only";

/// The timeout that stands for none.
const FOREVER: Duration = Duration::from_secs(365 * 86_400);

/// Whether a setting can take a value, which is in lower case.
type Accepts = fn(&str) -> bool;

const FIXED: Accepts = |_| false;
const SWITCH: Accepts = |value| switch(value).is_some();
/// Drivers set these, and they have no effect.
const IGNORED: Accepts = |_| true;

/// Names, defaults, and other possible values.
const KNOWN: [(&str, &str, Accepts); 27] = [
    (PARTIAL, "off", SWITCH),
    (PUSHDOWN, "on", SWITCH),
    (FRESH, "off", SWITCH),
    (BOUNDED, "off", SWITCH),
    (INDEX_SCAN, "on", SWITCH),
    (AT, "now", |value| value.parse::<u64>().is_ok()),
    (TIMEOUT, "1min", |value| duration(value).is_some()),
    (ISOLATION, "read committed", |value| matches!(value, "repeatable read" | "read uncommitted")),
    (READ_ONLY, "off", SWITCH),
    ("application_name", "", IGNORED),
    ("client_min_messages", "notice", IGNORED),
    ("extra_float_digits", "1", IGNORED),
    ("idle_in_transaction_session_timeout", "0", IGNORED),
    ("jit", "off", IGNORED),
    ("lock_timeout", "0", IGNORED),
    ("bytea_output", "hex", FIXED),
    ("client_encoding", "UTF8", |value| matches!(value, "utf-8" | "unicode" | "sql_ascii")),
    ("datestyle", "ISO, MDY", |value| value.starts_with("iso")),
    ("integer_datetimes", "on", FIXED),
    ("intervalstyle", "postgres", FIXED),
    ("max_identifier_length", "63", FIXED),
    ("search_path", "public", |value| value.contains("public")),
    ("server_encoding", "UTF8", FIXED),
    ("server_version", "15.0", FIXED),
    ("server_version_num", "150000", FIXED),
    ("standard_conforming_strings", "on", FIXED),
    ("timezone", "UTC", |value| matches!(value, "etc/utc" | "gmt" | "+00:00")),
];

/// Those that differ from their defaults.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings(BTreeMap<&'static str, String>);

impl Settings {
    pub(crate) fn defaults() -> impl Iterator<Item = (&'static str, &'static str)> {
        KNOWN.into_iter().map(|(name, default, _)| (name, default))
    }

    pub(crate) fn get(&self, name: &str) -> Result<&str> {
        let (name, default, _) = known(name)
            .ok_or_else(|| bad_query("42704", format!("there is no setting {name:?}: see pg_settings")))?;
        Ok(self.0.get(name).map_or(default, String::as_str))
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let (name, default, accepts) =
            known(name).ok_or_else(|| unsupported(format!("the setting {name:?}")))?;
        if value.eq_ignore_ascii_case("default") || value.eq_ignore_ascii_case(default) {
            self.0.remove(name);
        } else {
            refuse_if(
                value.len() > SETTING_BYTES_MAX || !accepts(&value.to_lowercase()),
                &format!("this value of {name}"),
            )?;
            self.0.insert(name, value.to_owned());
        }
        Ok(())
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.get(name).ok().and_then(switch) == Some(true)
    }

    pub(crate) fn is_repeatable(&self) -> bool {
        self.0.get(ISOLATION).is_some_and(|level| level.eq_ignore_ascii_case("repeatable read"))
    }

    /// The timestamp of reads; 0 for now.
    pub(crate) fn at(&self) -> u64 {
        self.0.get(AT).and_then(|at| at.parse().ok()).unwrap_or(0)
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.0
            .get(TIMEOUT)
            .and_then(|value| duration(&value.to_lowercase()))
            .unwrap_or(crate::limits::TIMEOUT_DEFAULT)
    }
}

fn known(name: &str) -> Option<(&'static str, &'static str, Accepts)> {
    KNOWN.into_iter().find(|(known, ..)| known.eq_ignore_ascii_case(name))
}

fn switch(value: &str) -> Option<bool> {
    Datum::parse(value, &Type::Boolean).map(|value| value == Datum::Boolean(true))
}

fn duration(value: &str) -> Option<Duration> {
    let (count, unit) = value.split_at(value.find(|c: char| !c.is_ascii_digit()).unwrap_or(value.len()));
    let (_, ms) = [("", 1), ("ms", 1), ("s", 1_000), ("min", 60_000), ("h", 3_600_000)]
        .into_iter()
        .find(|(name, _)| *name == unit.trim())?;
    let duration = Duration::from_millis(count.parse::<u64>().ok()?.saturating_mul(ms));
    Some(if duration.is_zero() { FOREVER } else { duration.min(FOREVER) })
}
