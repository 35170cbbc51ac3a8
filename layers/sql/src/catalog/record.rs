//! Reads and edits the record that the masters keep of a table.

use crate::error::Result;
use crate::parse::definitions::OnCommit;
use bytes::Bytes;
use ebla_client::{Error, Hlc, Shape, WriteOptions, v1};
use ebla_kernel::definition::{MARK, PENDING, REWRITTEN, STALE_ENTRIES, TABLE};
use ebla_kernel::op::AckLevel;
use ebla_proto::definition::{definitions, stale_entries};

/// The name of the definition that marks a temporary table. That is never stored.
const TEMPORARY: &str = "temporary";

/// Sets or removes the definition of a kind and a name.
pub(crate) fn set_definition(table: &mut v1::Table, (kind, name): (&str, &str), content: Option<Bytes>) {
    let old = table.definitions.extract_if(.., |it| it.kind == kind && it.name == name).last();
    let (kind, name, version) = (kind.to_owned(), name.to_owned(), old.map_or(0, |it| it.version));
    table.definitions.extend(content.map(|content| v1::Definition { kind, name, version, content }));
}

/// The request that sets a definition at once.
pub(crate) fn defining(table: &str, definition: &v1::Definition) -> v1::DefineRequest {
    v1::DefineRequest { table: table.to_owned(), definition: Some(definition.clone()), remove: false }
}

/// An edit that changes nothing yet.
pub(crate) fn editing(v1::Table { name, id, .. }: &v1::Table) -> v1::TableEdit {
    v1::TableEdit { name: name.clone(), table_id: *id, new_name: name.clone(), ..Default::default() }
}

/// Only such a table has transactions across tablets.
pub(crate) fn has_rows_on_disk(table: &v1::Table) -> bool {
    let spec = table.spec.unwrap_or_default();
    ebla_proto::shape::shape(&spec) == Shape::Rows && spec.kind() != v1::TableKind::Memory
}

fn mark<'a>(table: &'a v1::Table, name: &str) -> Option<&'a Bytes> {
    table.definitions.iter().find(|it| it.kind == TABLE && it.name == name).map(|it| &it.content)
}

/// The id of the redo record that a table is waiting for.
pub(crate) fn pending(table: &v1::Table) -> Option<&Bytes> {
    mark(table, PENDING)
}

/// Whether a commit is changing both the definitions and the rows of a table.
pub(crate) fn is_committing(table: &v1::Table) -> bool {
    mark(table, MARK).or(pending(table)).is_some()
}

/// Whether a table may have lost writes since its entries were built.
pub(crate) fn has_stale_entries(table: &v1::Table) -> bool {
    mark(table, STALE_ENTRIES).is_some()
}

/// Refuses what would rely on such entries.
pub(crate) fn check_entries(table: &v1::Table) -> Result<()> {
    if has_stale_entries(table) { Err(Error::from(stale_entries(&table.name)).into()) } else { Ok(()) }
}

/// Notes that a read of a table before now would miss rows.
pub(crate) fn set_rewritten(table: &mut v1::Table, now: Hlc, is_new: bool) {
    let content = now.0.to_be_bytes().into_iter().chain(is_new.then_some(1));
    set_definition(table, (TABLE, REWRITTEN), Some(content.collect()));
}

/// Whether a transaction has created a table, and stored its first rows after a timestamp at which its name was free.
pub(crate) fn was_empty(table: &v1::Table, at: Hlc) -> bool {
    mark(table, REWRITTEN)
        .and_then(|content| content.split_first_chunk())
        .is_some_and(|(ts, is_new)| is_new == [1] && (1..u64::from_be_bytes(*ts)).contains(&at.0))
        && at >= definitions(table).named_at()
}

/// The level `copies=D` of a table.
pub(crate) fn surviving_failover(table: &v1::Table) -> WriteOptions {
    let copies = table.spec.and_then(|spec| spec.min_in_sync.try_into().ok());
    WriteOptions { ack: copies.map(AckLevel::Copies) }
}

impl OnCommit {
    /// None for a permanent table.
    pub(crate) fn of(table: &v1::Table) -> Option<Self> {
        let content = mark(table, TEMPORARY)?;
        [Self::PreserveRows, Self::DeleteRows, Self::Drop].into_iter().find(|it| content[..] == [*it as u8])
    }

    pub(crate) fn store(action: Option<Self>, table: &mut v1::Table) {
        set_definition(table, (TABLE, TEMPORARY), action.map(|it| Bytes::from(vec![it as u8])));
    }
}
