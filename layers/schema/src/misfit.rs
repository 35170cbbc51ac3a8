//! What does not fit a schema.

use crate::datum::Datum;
use crate::limits::ELEMENTS_MAX;
use ebla_client::{Error, Reason};
use std::fmt;

/// Why a row does not fit. It never quotes the value, which may be encrypted at rest.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Misfit {
    /// The path of the field; empty for the row as a whole.
    pub field: String,
    /// What is wrong, and what to do.
    pub why: String,
}

impl Misfit {
    /// A misfit of `field`.
    pub fn new(field: &str, why: impl Into<String>) -> Self {
        Self { field: field.to_owned(), why: why.into() }
    }

    pub(crate) fn undeclared(field: &str) -> Self {
        Self::new(field, "is not in the schema: declare it, or set the schema with --open")
    }

    pub(crate) fn missing(field: &str) -> Self {
        Self::new(field, "must not be null: give it a value")
    }

    /// Whether the field lacks a value that it must have.
    #[must_use]
    pub fn is_missing(&self) -> bool {
        *self == Self::missing(&self.field)
    }

    /// The refusal of a write to `key`.
    #[must_use]
    pub fn refusal(&self, key: Option<&[u8]>) -> Error {
        let subject = key
            .map_or_else(|| "the value".to_owned(), |key| format!("row {:?}", String::from_utf8_lossy(key)));
        Error::new(Reason::SchemaMismatch, format!("{subject} does not fit the schema: {self}"))
            .with_fact("field", &self.field)
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.field.is_empty() {
            write!(f, "field {:?} ", self.field)?;
        }
        f.write_str(&self.why)
    }
}

/// The state of one row's decoder. The decoder records the first misfit and continues.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) first: Option<Misfit>,
    /// Whether undeclared fields are misfits.
    pub(crate) is_closed: bool,
    pub(crate) elements: usize,
}

impl Findings {
    /// Gives the NULL that stands for the misfit.
    pub(crate) fn note(&mut self, misfit: impl FnOnce() -> Misfit) -> Datum<'static> {
        self.first.get_or_insert_with(misfit);
        Datum::Null
    }

    /// Decodes the field `name`, and puts that name before the path of a new misfit.
    #[inline]
    pub(crate) fn within<T>(&mut self, name: &str, decode: impl FnOnce(&mut Self) -> T) -> T {
        let had_none = self.first.is_none();
        let decoded = decode(self);
        if had_none && let Some(Misfit { field, .. }) = &mut self.first {
            *field = if field.is_empty() { name.to_owned() } else { format!("{name}.{field}") };
        }
        decoded
    }

    /// Whether the row may have so many more elements.
    pub(crate) fn admits(&mut self, elements: usize) -> bool {
        self.elements += elements;
        if self.elements > ELEMENTS_MAX {
            self.note(|| Misfit::new("", format!("has more than {ELEMENTS_MAX} elements: split the row")));
        }
        self.elements <= ELEMENTS_MAX
    }
}
