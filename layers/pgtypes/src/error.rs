//! An error with PostgreSQL's SQLSTATE.

use crate::types::sql_name;
use ebla_schema::Type;
use std::fmt::{self, Display};

/// Characters of a value that a message shows.
const SHOWN_CHARS: usize = 100;

/// Why a value or a call has no result.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Error {
    /// The SQLSTATE.
    pub state: &'static str,
    /// The cause and the next step.
    pub message: String,
}

/// The result of this crate's functions.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// An error with any SQLSTATE.
    #[cold]
    pub fn new(state: &'static str, message: impl Display) -> Self {
        Self { state, message: message.to_string() }
    }

    /// Refuses what PostgreSQL can do.
    pub fn unsupported(what: impl Display) -> Self {
        Self::new("0A000", format!("{what} is not supported: see docs/sql.md"))
    }

    /// Text that is no value of a type. `form` describes a valid one.
    #[must_use]
    pub fn syntax(state: &'static str, text: &str, kind: &Type, form: &str) -> Self {
        let shown: String = text.chars().take(SHOWN_CHARS).collect();
        Self::new(state, format!("invalid input syntax for type {}: {shown:?}: give {form}", sql_name(kind)))
    }

    /// A value whose representation does not match its type.
    #[must_use]
    pub fn mistyped() -> Self {
        Self::new("XX000", "a value does not match its type: report this as a bug")
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
