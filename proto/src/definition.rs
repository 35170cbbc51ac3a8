//! The definitions of tables on the wire.

use crate::error::{ApiError, Reason};
use crate::v1;
use ebla_kernel::definition::{Definition, Definitions, STALE_ENTRIES};
use ebla_kernel::shape::Shape;

/// A definition for the wire.
#[must_use]
pub fn to_wire(definition: &Definition) -> v1::Definition {
    let Definition { kind, name, version, bytes } = definition.clone();
    v1::Definition { kind, name, version, content: bytes }
}

/// A definition from the wire.
#[must_use]
pub fn from_wire(wire: &v1::Definition) -> Definition {
    let v1::Definition { kind, name, version, content } = wire.clone();
    Definition { kind, name, version, bytes: content }
}

/// The definitions of a table.
#[must_use]
pub fn definitions(table: &v1::Table) -> Definitions {
    table.definitions.iter().map(from_wire).collect()
}

/// The shape of a table as users see it: a dialect goes by its own name.
#[must_use]
pub fn shape_name(table: &v1::Table) -> String {
    let shape = table.spec.as_ref().map_or(Shape::Rows, crate::shape::shape);
    definitions(table).dialect().unwrap_or(shape.name()).to_owned()
}

/// The refusal of a batch over several row groups.
#[must_use]
pub fn spans_groups(table: &str) -> ApiError {
    let hint = format!(
        "in table {table:?} a batch is atomic within one row group, and this one has rows of several: write one batch \
         for each group; nothing was written"
    );
    ApiError::new(Reason::BatchSpansTablets, hint).with("groups", true)
}

/// The id of a table's first storage. Unlike `id`, it stays when the table is rewritten.
#[must_use]
pub fn oid(table: &v1::Table) -> u32 {
    definitions(table).oid().map_or(table.id, |oid| oid.0)
}

/// The refusal of a write that relies on stale entries. Its fact [`STALE_ENTRIES`] names their table.
#[must_use]
pub fn stale_entries(table: &str) -> ApiError {
    let hint = format!(
        "table {table:?} may have lost writes, so its constraints cannot be checked; nothing was written: run REINDEX TABLE {table:?}"
    );
    ApiError::new(Reason::ReadOnly, hint).with(STALE_ENTRIES, table)
}
