//! OIDs, and the objects that they stand for.
//!
//! | File | What it holds |
//! |---|---|
//! | `values.rs` | input, output and casts of `oid` and its alias types |
//! | `names.rs` | qualified names, schemas and the search path |
//! | `relations.rs` | the tables, views and indexes that a caller may know |
//! | `types.rs`, `routines.rs` | what `pg_type` and `pg_proc` show |
//! | `classes.rs` | operator classes, and what else describes the keys of an index |
//! | `privileges.rs` | the privileges of the only role |
//! | `types.txt`, `support.txt`, `classes.txt`, `keywords.txt` | PostgreSQL's types, their input and output functions, its operator classes and keywords. `scripts/catalog.py` writes them |
//! | `information.rs` | functions about the role, the database, comments and missing kinds of objects |
//! | `vectors.rs` | `int2vector` and `oidvector` |

pub mod classes;
mod information;
pub mod names;
mod privileges;
pub mod relations;
pub mod routines;
pub mod types;
mod values;
pub mod vectors;

use crate::values::text;
use crate::{Call, Error, Function, Result, Value};
use ebla_schema::{Datum, Type};
use relations::Relations;
pub(crate) use values::{cast, input, output, sort_key};

/// The OID of the only role.
pub const ROLE: u32 = 10;
/// The OID of the default database.
pub const DATABASE: u32 = 1;
/// The OID of the only tablespace.
pub const TABLESPACE: u32 = 1_663;
/// PostgreSQL's number for the encoding.
pub const UTF8: i64 = 6;
/// Lower OIDs belong to built-in objects.
pub const FIRST_USER_OID: u32 = 16_384;

/// What only the SQL layer knows about objects. A function that needs a missing part refuses.
#[derive(Debug, Default)]
pub struct Catalog {
    /// None unless the statement has loaded them.
    pub relations: Option<Relations>,
    /// Reads the name of a type with the parser of SQL.
    pub parse_type: Option<fn(&str, &Self) -> Result<Type>>,
}

impl Catalog {
    pub(crate) fn loaded(&self) -> Result<&Relations> {
        self.relations.as_ref().ok_or_else(|| Error::unsupported("a lookup of a relation in this place"))
    }
}

pub(crate) fn functions() -> Vec<Function> {
    let groups = [
        classes::functions(),
        information::functions(),
        privileges::functions(),
        relations::functions(),
        routines::functions(),
        types::functions(),
        values::functions(),
        vectors::functions(),
    ];
    groups.into_iter().flatten().map(Function::stable).collect()
}

/// The rows of a generated file, whose fields `|` separates.
fn generated<T, const N: usize>(file: &'static str, row: impl Fn([&'static str; N]) -> Option<T>) -> Vec<T> {
    let read = |line: &'static str| row(line.split('|').collect::<Vec<_>>().try_into().ok()?);
    file.lines().map(|line| read(line).expect("scripts/catalog.py writes valid rows")).collect()
}

impl Call<'_> {
    pub(crate) fn oid(&self, index: usize) -> Result<u32> {
        self.integer(index)?.try_into().map_err(|_| Error::mistyped())
    }
}

/// The result of `pg_*_is_visible` for an object of `pg_catalog`, which is always in the search path.
fn visible_if(exists: bool) -> Value {
    if exists { Datum::Boolean(true) } else { Datum::Null }
}

/// Refuses an unknown OID that may be one of PostgreSQL's built-in objects.
fn refuse_built_in(oid: u32) -> Result<()> {
    if (ROLE..FIRST_USER_OID).contains(&oid) {
        return Err(Error::unsupported(format!("the built-in object with OID {oid}")));
    }
    Ok(())
}
