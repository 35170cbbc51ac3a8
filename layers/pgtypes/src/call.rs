//! The arguments of one call of a function.

use crate::{Context, Error, Result};
use ebla_schema::{Datum, Type};

/// What a function computes its result from. An accessor fails with XX000 on an argument of another type.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// In the order of the parameters, with defaults. Variadic arguments follow one by one.
    pub arguments: &'a [Datum<'a>],
    /// The actual types of the arguments.
    pub types: &'a [Type],
    /// The actual type of the result.
    pub result: &'a Type,
    /// The session and the statement.
    pub context: &'a Context,
}

impl<'a> Call<'a> {
    /// A `boolean`.
    pub fn boolean(&self, index: usize) -> Result<bool> {
        let Some(Datum::Boolean(value)) = self.arguments.get(index) else { return Err(Error::mistyped()) };
        Ok(*value)
    }

    /// An integer or an OID.
    pub fn integer(&self, index: usize) -> Result<i64> {
        let Some(Datum::Integer(value)) = self.arguments.get(index) else { return Err(Error::mistyped()) };
        Ok(*value)
    }

    /// A `real` or a `double`.
    pub fn float(&self, index: usize) -> Result<f64> {
        let Some(Datum::Double(value)) = self.arguments.get(index) else { return Err(Error::mistyped()) };
        Ok(*value)
    }

    /// A string, or the source of JSON.
    pub fn text(&self, index: usize) -> Result<&'a str> {
        let Some(Datum::Text(text)) = self.arguments.get(index) else { return Err(Error::mistyped()) };
        Ok(text)
    }

    /// A `bytea`.
    pub fn bytes(&self, index: usize) -> Result<&'a [u8]> {
        let Some(Datum::Bytes(bytes)) = self.arguments.get(index) else { return Err(Error::mistyped()) };
        Ok(bytes)
    }

    /// The elements of an array, or the fields of a record.
    pub fn list(&self, index: usize) -> Result<&'a [Datum<'a>]> {
        let Some(Datum::List(items)) = self.arguments.get(index) else { return Err(Error::mistyped()) };
        Ok(items)
    }
}
