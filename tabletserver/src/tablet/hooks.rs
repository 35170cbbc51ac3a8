//! The hooks that the program has handed to this server, and the check of writes against a schema.

use crate::host::extensions::Extensions;
use crate::tablet::routes::TableInfo;
use ebla_kernel::op::{Action, Op};
use ebla_kernel::shape::log::Message;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::hooks::{Constraints, Hooks, WriteCheck, schema_of};
use std::sync::{Arc, OnceLock};

/// Takes the hooks over, at the start.
pub fn install(extensions: &Extensions, hooks: Hooks) {
    extensions.get::<OnceLock<Hooks>>().get_or_init(|| hooks);
}

/// The hooks of the server.
pub fn of(extensions: &Extensions) -> Hooks {
    extensions.get::<OnceLock<Hooks>>().get().copied().unwrap_or_default()
}

/// The check of a table that has a schema.
pub fn check_of<'a>(
    extensions: &Extensions,
    table: &'a TableInfo,
) -> Result<Option<&'a Arc<dyn WriteCheck>>, ApiError> {
    let (None, Some(schema)) = (table.check.get(), schema_of(&table.definitions)) else {
        return Ok(table.check.get());
    };
    let Some(open) = of(extensions).check else {
        let hint = format!(
            "this server cannot check the schema of table {:?}: open an embedded database with `Builder::checking`",
            table.table.name
        );
        return Err(ApiError::new(Reason::WrongShape, hint));
    };
    let check = open(schema)?;
    Ok(Some(table.check.get_or_init(|| check)))
}

/// The constraints of a table that has some.
pub fn constraints_of<'a>(
    extensions: &Extensions,
    table: &'a TableInfo,
) -> Result<&'a Arc<dyn Constraints>, ApiError> {
    if let Some(constraints) = table.constraints.get() {
        return Ok(constraints);
    }
    let Some(open) = of(extensions).constraints else {
        let hint = format!(
            "an embedded database cannot check the constraints of table {:?}: use `ebla`",
            table.table.name
        );
        return Err(ApiError::new(Reason::SchemaConflict, hint));
    };
    let constraints = open(&table.table)?;
    Ok(table.constraints.get_or_init(|| constraints))
}

/// Refuses values that do not fit the schema of their table.
pub fn check_values(extensions: &Extensions, table: &TableInfo, ops: &[Op]) -> Result<(), ApiError> {
    let Some(check) = check_of(extensions, table)? else { return Ok(()) };
    let check_op = |op: &Op| match &op.action {
        Action::Set { key, .. } | Action::Add { key, .. } if table.definitions.hides(key) => Ok(()),
        Action::Set { key, value, .. } => check.check(Some(key), value),
        Action::Append { value, .. } => {
            check.check(None, &Message::decode(value).map(|message| message.value).unwrap_or_default())
        }
        Action::Add { .. } => Err(ApiError::new(
            Reason::SchemaMismatch,
            "a table with a schema has no counters: use `UPDATE`, or keep counters in another table",
        )),
        Action::Delete { .. } | Action::DeleteRange { .. } | Action::Room { .. } => Ok(()),
    };
    ops.iter().enumerate().try_for_each(|(at, op)| check_op(op).map_err(|error| error.with("op", at)))
}
