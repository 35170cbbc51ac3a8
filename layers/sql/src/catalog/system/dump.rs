//! Placeholders for the tables that a dump would omit. Only a dump sees them, and reading one fails.
//!
//! They are the configuration tables of a built-in extension. `pg_dump` reads the rows of such a table
//! unless its options exclude them. It writes no definition of the table or the extension, so
//! `--schema-only` has neither.

use super::constraints::CLASSES;
use super::facts::{Facts, facts};
use crate::catalog::table::Table;
use crate::error::{Cause, Failure, failed};
use ebla_client::v1;
use ebla_kernel::meta::namespace_name;
use ebla_pgtypes::objects::ROLE;
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::relations::Relations;
use std::sync::Arc;

/// Stands for the tables that a token may not know, even if there are none. No table can have this name.
pub(crate) const OTHER_TABLES: &str = "other tables";

/// The OID of `pg_extension`.
pub(super) const EXTENSIONS: u32 = 3_079;
/// An OID below those of users marks an extension as built in.
const EXTENSION: u32 = 13_000;

/// The names of the placeholders for a caller with these tables and rights.
pub(crate) fn placeholders(
    tables: &[v1::TableSummary],
    rights: &v1::ListRightsResponse,
    database: &str,
) -> Vec<String> {
    let (tables, whole) = (super::namespaces::tables_of(tables, database), namespace_name(&[database]));
    let stored = tables.iter().flat_map(|summary| &summary.table);
    let unreadable = stored.filter(|table| Table::of(Arc::new(v1::Table::clone(table))).is_err());
    let knows_all = rights
        .read
        .iter()
        .chain(&rights.write)
        .any(|keys| keys.everywhere || keys.ranges.iter().any(|it| it.table == whole));
    unreadable.map(|table| table.name.clone()).chain((!knows_all).then(|| OTHER_TABLES.to_owned())).collect()
}

/// The error for a read of [`OTHER_TABLES`].
pub(crate) fn limited_token() -> Failure {
    let hint = format!(
        "the token may read only some tables, so a dump may lack others: use a token with `read` for all \
         tables, or give pg_dump --table or --exclude-table='{OTHER_TABLES}'"
    );
    Failure { cause: Cause::IncompleteDump, ..failed("42501", hint) }
}

/// The row of `pg_extension`, if there are placeholders.
pub(super) fn extension(all: &Relations) -> Option<Facts> {
    let conditions = vec![""; all.placeholders.len()];
    (!conditions.is_empty()).then(|| {
        facts! {
            oid: EXTENSION, extname: "ebla", extowner: ROLE, extnamespace: Namespace::CATALOG.oid,
            extrelocatable: false, extversion: "1", extconfig: all.placeholders, extcondition: conditions,
        }
    })
}

/// The rows of `pg_depend` that make them its members.
pub(super) fn dependencies(all: &Relations) -> Vec<Facts> {
    let member = |oid: &u32| {
        facts! { classid: CLASSES, objid: oid, refclassid: EXTENSIONS, refobjid: EXTENSION, deptype: 'e' }
    };
    all.placeholders.iter().map(member).collect()
}
