//! The dialects that the program has handed to this server.

use super::usage::counters_of;
use crate::request::Node;
use crate::tablet::routes::{OpenDialect, TableInfo};
use ebla_kernel::edit::{Dialect, Fault, Stop, TableDialect};
use ebla_proto::error::{ApiError, Reason};
use std::sync::{Arc, OnceLock};

/// An extension of the [`Node`].
#[derive(Default)]
pub struct Dialects(OnceLock<Vec<Dialect>>);

impl Dialects {
    /// Takes the dialects over, at the start.
    pub fn set(&self, dialects: &[Dialect]) {
        self.0.get_or_init(|| dialects.to_vec());
    }
}

/// The dialect of a table, prepared with its definitions.
pub(super) fn dialect_of<'a>(
    node: &Node,
    table: &'a TableInfo,
) -> Result<&'a Arc<dyn TableDialect>, ApiError> {
    if let Some(dialect) = table.dialect.get() {
        return Ok(&dialect.edits);
    }
    let (dialects, name) =
        (node.extensions.get::<Dialects>(), table.definitions.dialect().unwrap_or_default());
    let Some(dialect) = dialects.0.get().into_iter().flatten().find(|dialect| dialect.name == name) else {
        let hint = format!(
            "this server does not know the shape {name:?} of table {:?}: upgrade the server, or hand the dialect to \
             an embedded database with `Builder::with`",
            table.table.name
        );
        return Err(ApiError::new(Reason::WrongShape, hint));
    };
    let edits = (dialect.open)(&table.definitions).map_err(stopped)?;
    let counters = counters_of(node, table.id);
    Ok(&table.dialect.get_or_init(|| OpenDialect { name: dialect.name, edits, counters }).edits)
}

/// The error for a caller whose edit has stopped.
pub(super) fn stopped(stop: Stop) -> ApiError {
    let Stop::Failed(fault, text) = stop else {
        return ApiError::new(Reason::Internal, "an edit refused to wait for a file: report this as a bug");
    };
    let reason = match fault {
        Fault::BadRequest => Reason::BadRequest,
        Fault::NotFound => Reason::TableNotFound,
        Fault::NotANumber => Reason::NotACounter,
        Fault::LimitReached => Reason::LimitReached,
        Fault::Corrupt => Reason::Corrupt,
        Fault::Unavailable => Reason::Unavailable,
    };
    ApiError::new(reason, text)
}
