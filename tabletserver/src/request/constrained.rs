//! Which plain writes a table takes while it has constraints or a lease.

use crate::tablet::routes::TableInfo;
use ebla_kernel::constraint::{entries_of, id_of};
use ebla_kernel::definition::{Definition, LEASE};
use ebla_kernel::key::is_entry;
use ebla_kernel::meta::TableRole;
use ebla_kernel::op::{Action, Op};
use ebla_proto::error::{ApiError, Reason};

/// A draft takes any write. Other tables take entries only for a constraint that is being built or was dropped.
pub(super) fn check_plain(table: &TableInfo, ops: &[Op]) -> Result<(), ApiError> {
    let definitions = &table.definitions;
    let is_spare = |Op { action, .. }: &Op| {
        id_of(action.route_key()).is_some_and(|id| {
            entries_of(id).covers(&action.span())
                && definitions.constraints().all(|enforced| enforced != id)
                && (definitions.lease().is_some() || matches!(action, Action::DeleteRange { .. }))
        })
    };
    if table.role == TableRole::Draft || ops.iter().all(is_spare) {
        return Ok(());
    }
    check_no_entries(ops)?;
    check_not_leased(table, |_| false)?;
    if definitions.constraints().next().is_none() {
        return Ok(());
    }
    let hint = format!(
        "table {:?} has constraints: send the write to TransactionService.Commit, or upgrade the client",
        table.table.name
    );
    Err(ApiError::new(Reason::NeedsTransaction, hint))
}

/// Only coordinators write entries.
pub fn check_no_entries(ops: &[Op]) -> Result<(), ApiError> {
    if ops.iter().any(|op| op.action.key().is_some_and(|key| is_entry(key))) {
        let hint =
            r"keys that begin with \xffebla.entry\xff\x00 are reserved for constraints: use another key";
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    Ok(())
}

/// The rows of a table do not change while someone holds its lease. A pending table takes only the commit that
/// `completes` its mark.
pub fn check_not_leased(
    table: &TableInfo,
    completes: impl FnOnce(&Definition) -> bool,
) -> Result<(), ApiError> {
    if table.definitions.lease().is_none() && table.definitions.pending().is_none_or(completes) {
        return Ok(());
    }
    let hint =
        format!("a transaction is altering table {:?}; nothing was written: try again", table.table.name);
    Err(ApiError::new(Reason::Unavailable, hint).with(LEASE, &table.table.name))
}
