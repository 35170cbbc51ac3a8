//! The names, defaults and valid values of settings.

use super::{
    AT, BOUNDED, BYTEA_OUTPUT, DEFERRABLE, FAST_PATH, FLOAT_DIGITS, FRESH, IDLE_TIMEOUT,
    IDLE_TRANSACTION_TIMEOUT, INDEX_SCAN, ISOLATION, LOCK_TIMEOUT, PARTIAL, PUSHDOWN, READ_ONLY,
    ROW_SECURITY, SEARCH_PATH, TIMEOUT, numbers,
};
use crate::limits::TIMEOUT_DEFAULT;
use ebla_pgtypes::objects::names::{of_path, truncated};
use ebla_pgtypes::strings::{is_letter, parse_boolean};
use ebla_pgtypes::{Error, Result, session};

/// The values that a setting takes.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Switch,
    Integer(i32, i32),
    Duration,
    Choice(&'static [&'static str]),
    Text,
    /// Printable ASCII, as long as an identifier.
    Label,
    Encoding,
    Path,
    Timestamp,
    /// `TimeStyle` reads it.
    Time,
    /// PostgreSQL takes all values of the inner kind, and Ebla only the default.
    Fixed(&'static Kind),
    /// A fact about the server.
    ReadOnly,
}

/// A name, its default and its kind.
type Setting = (&'static str, &'static str, Kind);

pub(super) const KNOWN: &[Setting] = &[
    (AT, "now", Kind::Timestamp),
    (BOUNDED, "off", Kind::Switch),
    (FAST_PATH, "on", Kind::Switch),
    (FRESH, "off", Kind::Switch),
    (PARTIAL, "off", Kind::Switch),
    (PUSHDOWN, "on", Kind::Switch),
    (INDEX_SCAN, "on", Kind::Switch),
    (TIMEOUT, TIMEOUT_DEFAULT, Kind::Duration),
    (LOCK_TIMEOUT, "0", Kind::Duration),
    (IDLE_TIMEOUT, "0", Kind::Duration),
    (IDLE_TRANSACTION_TIMEOUT, "0", Kind::Duration),
    (ISOLATION, "read committed", ISOLATION_LEVELS),
    (READ_ONLY, "off", Kind::Switch),
    (DEFERRABLE, "off", Kind::Switch),
    ("default_transaction_isolation", "read committed", ISOLATION_LEVELS),
    ("default_transaction_read_only", "off", Kind::Switch),
    ("default_transaction_deferrable", "off", Kind::Switch),
    (SEARCH_PATH, "\"$user\", public", Kind::Path),
    ("TimeZone", "UTC", Kind::Time),
    ("DateStyle", "ISO, MDY", Kind::Time),
    ("IntervalStyle", "postgres", Kind::Time),
    (FLOAT_DIGITS, "1", Kind::Integer(-15, 3)),
    (BYTEA_OUTPUT, "hex", Kind::Choice(&["hex", "escape"])),
    ("application_name", "", Kind::Label),
    ("client_encoding", "UTF8", Kind::Encoding),
    ("client_min_messages", "notice", Kind::Choice(&MESSAGE_LEVELS)),
    (ROW_SECURITY, "on", Kind::Switch),
    // These govern features that Ebla does not have, so every value holds.
    ("check_function_bodies", "on", Kind::Switch),
    ("escape_string_warning", "on", Kind::Switch),
    ("jit", "off", Kind::Switch),
    ("synchronize_seqscans", "on", Kind::Switch),
    ("xmloption", "content", Kind::Choice(&["content", "document"])),
    // Ebla has only PostgreSQL's default behavior.
    ("array_nulls", "on", Kind::Fixed(&Kind::Switch)),
    ("default_table_access_method", "heap", Kind::Fixed(&Kind::Text)),
    ("default_tablespace", "", Kind::Fixed(&Kind::Text)),
    ("default_with_oids", "off", Kind::Fixed(&Kind::Switch)),
    ("lc_messages", "C", Kind::Fixed(&Kind::Text)),
    ("lc_monetary", "C", Kind::Fixed(&Kind::Text)),
    ("lc_numeric", "C", Kind::Fixed(&Kind::Text)),
    ("lc_time", "C", Kind::Fixed(&Kind::Text)),
    ("quote_all_identifiers", "off", Kind::Fixed(&Kind::Switch)),
    ("role", "none", Kind::Fixed(&Kind::Text)),
    ("session_authorization", session::NAME, Kind::Fixed(&Kind::Text)),
    ("standard_conforming_strings", "on", Kind::Fixed(&Kind::Switch)),
    ("timezone_abbreviations", "Default", Kind::Fixed(&Kind::Text)),
    // PostgreSQL 15 lacks it, but `pg_dump` and `pg_restore` set it from version 17 on.
    ("transaction_timeout", "0", Kind::Fixed(&Kind::Duration)),
    ("transform_null_equals", "off", Kind::Fixed(&Kind::Switch)),
    ("in_hot_standby", "off", Kind::ReadOnly),
    ("integer_datetimes", "on", Kind::ReadOnly),
    ("is_superuser", "off", Kind::ReadOnly),
    ("lc_collate", "C", Kind::ReadOnly),
    ("lc_ctype", "C.UTF-8", Kind::ReadOnly),
    ("max_identifier_length", "63", Kind::ReadOnly),
    ("max_index_keys", "32", Kind::ReadOnly),
    ("max_prepared_transactions", "0", Kind::ReadOnly),
    ("server_encoding", "UTF8", Kind::ReadOnly),
    ("server_version", "15.0", Kind::ReadOnly),
    ("server_version_num", "150000", Kind::ReadOnly),
];

/// A client is told these at the start, and when they change.
pub(super) const REPORTED: [&str; 13] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];

/// The names of PostgreSQL's other settings: those that a session can change, and those of the server.
const OF_SESSIONS: &str = include_str!("of_sessions.txt");
const OF_SERVERS: &str = include_str!("of_servers.txt");

const ISOLATION_LEVELS: Kind =
    Kind::Choice(&["read committed", "read uncommitted", "repeatable read", "serializable"]);

const MESSAGE_LEVELS: [&str; 11] =
    ["debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning", "error"];

/// How the names of PostgreSQL's other encodings begin.
const ENCODINGS: &str =
    "abc alt big5 euc gb iso8859 johab koi8 latin mskanji mule shiftjis sjis tcvn uhc vscii win";

pub(crate) fn known(name: &str) -> Option<Setting> {
    KNOWN.iter().find(|(known, ..)| known.eq_ignore_ascii_case(name)).copied()
}

fn is_among(names: &str, name: &str) -> bool {
    !name.contains('.') && names.split_ascii_whitespace().any(|other| other.eq_ignore_ascii_case(name))
}

/// The error for a name that has no value.
pub(super) fn missing(name: &str) -> Error {
    if is_among(OF_SESSIONS, name) || is_among(OF_SERVERS, name) {
        return Error::unsupported(format!("the setting {name}"));
    }
    Error::new("42704", format!("there is no setting \"{name:.100}\": see SHOW ALL"))
}

fn read_only(name: &str) -> Error {
    Error::new("55P02", format!("a session cannot change {name}: remove the assignment"))
}

/// Checks and folds the name of a custom setting, such as `app.tenant`.
pub(super) fn custom(name: &str) -> Result<String> {
    if !name.contains('.') {
        return Err(if is_among(OF_SERVERS, name) { read_only(name) } else { missing(name) });
    }
    let is_identifier = |part: &str| {
        part.starts_with(is_letter) && part.chars().all(|c| is_letter(c) || c.is_ascii_digit() || c == '$')
    };
    let name = name.to_ascii_lowercase();
    if name == "ebla.lenient" {
        return Err(Error::new("42704", "ebla.lenient is gone: remove it, and write PostgreSQL's SQL"));
    }
    if name.starts_with("ebla.") || !name.split('.').all(is_identifier) {
        let hint =
            format!("\"{name:.100}\" cannot name a setting: see SHOW ALL, or use a name such as app.x");
        return Err(Error::new("42602", hint));
    }
    Ok(name)
}

impl Kind {
    /// Checks a value, and returns it as `SHOW` prints it.
    pub(super) fn read(self, name: &str, default: &str, value: &str) -> Result<String> {
        let invalid = |valid: &str| {
            Error::new("22023", format!("invalid value \"{value:.100}\" for {name}: give {valid}"))
        };
        let refused = || Error::unsupported(format!("{name} = \"{value:.100}\""));
        let folded = value.to_ascii_lowercase();
        match self {
            Self::Switch => parse_boolean(value)
                .map(|is_on| if is_on { "on" } else { "off" }.to_owned())
                .ok_or_else(|| invalid("on or off")),
            Self::Integer(least, most) => numbers::integer(value)
                .filter(|number| (least..=most).contains(number))
                .map(|number| number.to_string())
                .ok_or_else(|| invalid(&format!("an integer from {least} to {most}"))),
            Self::Duration => numbers::milliseconds(value)
                .map(numbers::duration_text)
                .ok_or_else(|| invalid("a duration such as '30s', up to 24 days")),
            Self::Choice(choices) if choices.contains(&folded.as_str()) => Ok(folded),
            Self::Choice(choices) => Err(invalid(&format!("one of {}", choices.join(", ")))),
            Self::Text | Self::Time => Ok(value.to_owned()),
            Self::Label => Ok(truncated(value)
                .bytes()
                .map(|byte| if matches!(byte, b' '..=b'~') { byte.into() } else { '?' })
                .collect()),
            Self::Encoding => match folded.replace(|c: char| !c.is_ascii_alphanumeric(), "").as_str() {
                // Old versions of JDBC expect this spelling back.
                _ if value == "UNICODE" => Ok(value.to_owned()),
                "utf8" | "unicode" => Ok("UTF8".to_owned()),
                "sqlascii" => Ok("SQL_ASCII".to_owned()),
                other if ENCODINGS.split(' ').any(|start| other.starts_with(start)) => Err(refused()),
                _ => Err(invalid("UTF8")),
            },
            Self::Path => match of_path(value) {
                Some(names) if names.iter().any(|name| name == "information_schema") => Err(refused()),
                Some(_) => Ok(value.to_owned()),
                None => Err(invalid("names with commas between them")),
            },
            Self::Timestamp if folded == default || value.parse::<u64>().is_ok() => Ok(folded),
            Self::Timestamp => Err(invalid("a timestamp as a number, or now")),
            Self::Fixed(kind) => {
                Some(kind.read(name, default, value)?).filter(|it| it == default).ok_or_else(refused)
            }
            Self::ReadOnly => Err(read_only(name)),
        }
    }
}
