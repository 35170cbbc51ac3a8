//! The tables as a call sees them. Only the commit that decides a mark passes it, and sees its edit (n9).

use crate::request::Node;
use crate::tablet::routes::TableInfo;
use ebla_kernel::client_lease::LEASES_TABLE;
use ebla_kernel::ddl::Gate;
use ebla_kernel::ids::{DdlId, TableId};
use ebla_kernel::meta::{is_of_version_4, is_system_name};
use ebla_kernel::shape::Shape;
use ebla_proto::definition::marked;
use ebla_proto::error::{ApiError, Reason};
use std::sync::Arc;

pub(super) struct Catalog<'a> {
    pub node: &'a Node,
    /// The version of the marks that it decides.
    pub decides: Option<u64>,
    edited: Vec<Edited>,
}

struct Edited {
    stored_name: String,
    is_dropped: bool,
    preview: Arc<TableInfo>,
}

impl<'a> Catalog<'a> {
    /// That of a call which decides no marks.
    pub fn of(node: &'a Node) -> Self {
        Self { node, decides: None, edited: Vec::new() }
    }

    /// Makes it that of the commit which decides the marks of this id and version.
    pub fn decide(&mut self, (id, version): (DdlId, u64)) -> Result<(), ApiError> {
        let routes = self.node.routes.now();
        if routes.version < version {
            let hint =
                "this server has not received the marks of the commit yet; nothing was written: try again";
            return Err(ApiError::new(Reason::Unavailable, hint));
        }
        for table in routes.tables().filter(|table| table.gate == Gate::Marked(version)) {
            if let Some(mark) = table.mark().filter(|mark| mark.commit.id == id) {
                let (stored_name, preview) = (table.table.name.clone(), Arc::new(table.preview(&mark)));
                self.edited.push(Edited { stored_name, is_dropped: mark.name.is_none(), preview });
                self.decides = Some(version);
            }
        }
        let hint = "the masters have resolved the marks of the commit; nothing was written: run the transaction again";
        self.decides.map(drop).ok_or_else(|| ApiError::new(Reason::Conflict, hint))
    }

    /// The table that is stored under this name, if it has transactions. Requests use these names.
    pub fn stored(&self, name: &str) -> Result<Arc<TableInfo>, ApiError> {
        let table = table_despite_mark(self.node, name)?;
        match self.preview(table.id) {
            Some(preview) => Ok(Arc::clone(preview)),
            None if table.gate.admits(None) => Ok(table),
            // Two DDL commits could wait for each other. So one waits only for earlier marks.
            None if matches!((self.decides, table.gate), (Some(own), Gate::Marked(other)) if own < other) => {
                Err(ApiError { reason: Reason::Conflict, ..marked(name) })
            }
            None => Err(marked(name)),
        }
    }

    /// The table that has this name after the commit. Constraints use these names.
    pub fn named(&self, name: &str) -> Result<Arc<TableInfo>, ApiError> {
        match self.edited.iter().find(|it| !it.is_dropped && it.preview.table.name == name) {
            Some(edited) => Ok(Arc::clone(&edited.preview)),
            None if self.edited.iter().any(|it| it.stored_name == name) => {
                let hint = format!("the transaction drops or renames table {name:?}: use another table");
                Err(ApiError::new(Reason::TableNotFound, hint))
            }
            None => self.stored(name),
        }
    }

    /// None unless the commit edits this table.
    pub fn preview(&self, id: TableId) -> Option<&Arc<TableInfo>> {
        self.edited.iter().map(|it| &it.preview).find(|preview| preview.id == id)
    }
}

/// The table of this name, if it has transactions. Locks pass a mark.
pub(super) fn table_despite_mark(node: &Node, name: &str) -> Result<Arc<TableInfo>, ApiError> {
    if is_system_name(name) && !is_of_version_4(name) && name != LEASES_TABLE {
        let hint = format!("table {name} belongs to the system: use a table of yours");
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    let table = node.table_despite_mark(name)?;
    check_shape(&table)?;
    Ok(table)
}

pub(super) fn check_shape(table: &TableInfo) -> Result<(), ApiError> {
    if table.shape == Shape::Rows {
        return Ok(());
    }
    let (name, shape) = (&table.table.name, table.definitions.dialect().unwrap_or(table.shape.name()));
    let hint = format!(
        "table {name:?} has the shape {shape}, which has no transactions: use a table with the shape rows"
    );
    Err(ApiError::new(Reason::WrongShape, hint).with("shape", shape))
}
