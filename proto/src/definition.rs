//! The definitions of tables on the wire.

use crate::error::{ApiError, Reason};
use crate::v1;
use ebla_kernel::ddl::{DdlCommit, Outcome};
use ebla_kernel::definition::{Definition, Definitions, MARK, MIRROR, STALE_ENTRIES, TABLE};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::DdlId;
use ebla_kernel::meta::{is_scratch_name, is_system_name};
use ebla_kernel::shape::Shape;

/// Refuses a database or a schema where one table is meant.
///
/// # Errors
/// `BAD_REQUEST`.
pub fn refuse_namespace(name: &str) -> Result<(), ApiError> {
    if !ebla_kernel::meta::is_namespace(name) {
        return Ok(());
    }
    let hint = format!(
        "{name} is a whole database or schema, and this concerns one table: name one that `ebla table list` shows"
    );
    Err(ApiError::new(Reason::BadRequest, hint))
}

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

/// Whether a table shows that its cluster is a standby. A restore to a moment also fills mirrors, under users' names or
/// those of a drill.
#[must_use]
pub fn is_mirror(table: &v1::Table) -> bool {
    (table.restoring_job_id == 0 || is_system_name(&table.name) && !is_scratch_name(&table.name))
        && table.definitions.iter().any(|it| it.kind == TABLE && it.name == MIRROR)
}

/// The refusal of a write that relies on stale entries. Its fact [`STALE_ENTRIES`] names their table.
#[must_use]
pub fn stale_entries(table: &str) -> ApiError {
    let hint = format!(
        "table {table:?} may have lost writes, so its constraints cannot be checked; nothing was written: run REINDEX TABLE {table:?}"
    );
    ApiError::new(Reason::ReadOnly, hint).with(STALE_ENTRIES, table)
}

/// The refusal of a call that must wait for a DDL commit. Its fact [`MARK`] names the table.
#[must_use]
pub fn marked(table: &str) -> ApiError {
    let hint =
        format!("a transaction is committing a change of table {table:?}; nothing was written: try again");
    ApiError::new(Reason::Unavailable, hint).with(MARK, table)
}

/// A DDL commit from the wire.
#[must_use]
pub fn ddl_commit(wire: Option<v1::DdlCommit>) -> DdlCommit {
    let v1::DdlCommit { id, opened_ts } = wire.unwrap_or_default();
    DdlCommit { id: DdlId(id), opened: (opened_ts != 0).then_some(Hlc(opened_ts)) }
}

/// A DDL commit for the wire.
#[must_use]
pub fn ddl_commit_to_wire(commit: DdlCommit) -> v1::DdlCommit {
    v1::DdlCommit { id: commit.id.0, opened_ts: commit.opened.map_or(0, |ts| ts.0) }
}

/// The outcome that a field `commit_ts` stands for.
#[must_use]
pub fn ddl_outcome(commit_ts: u64) -> Outcome {
    if commit_ts == 0 { Outcome::Aborted } else { Outcome::Committed(Hlc(commit_ts)) }
}

/// The field `commit_ts` for an outcome.
#[must_use]
pub fn ddl_outcome_to_wire(outcome: Outcome) -> u64 {
    match outcome {
        Outcome::Committed(ts) => ts.0,
        Outcome::Aborted => 0,
    }
}
