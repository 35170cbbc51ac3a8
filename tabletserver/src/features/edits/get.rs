//! The fast path for an edit that only gets one row, as most reads do. It reads the call in place, and makes no
//! [`RowEdit`](ebla_kernel::edit::RowEdit).
//!
//! `call.rs` handles all other calls, such as those with a filter, a snapshot or a rate-limited token.

use super::stored::TabletRows;
use crate::request::Node;
use crate::storage::store::Unread;
use crate::storage::store::short_scan::Files;
use crate::tablet::routes::OpenDialect;
use bytes::Bytes;
use ebla_kernel::edit::{Counter, Stop, Stored as _};
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::error::ApiError;
use ebla_proto::fields::Fields;
use std::sync::atomic::Ordering;

/// The first fields of an encoded `EditRequest`.
pub struct EditTarget<'a> {
    /// Its table.
    pub table: &'a str,
    /// Its stored key.
    pub key: &'a [u8],
    dialect: &'a [u8],
    rest: Fields<'a>,
}

impl<'a> EditTarget<'a> {
    /// None if they are malformed.
    #[must_use]
    pub fn of(request: &'a [u8]) -> Option<Self> {
        let mut rest = Fields::of(request);
        Some(Self { table: rest.text(1)?, dialect: rest.bytes(2)?, key: rest.bytes(3)?, rest })
    }

    /// Answers the call at once, if its dialect takes it for a get. `now_ms` gives the time of the server.
    /// After `InFile`, the call needs no other try from memory.
    pub fn get(
        self,
        node: &Node,
        caller: &Caller,
        now_ms: impl FnOnce() -> u64,
    ) -> Option<Result<Bytes, Unread<ApiError>>> {
        let Self { table: name, key, dialect, mut rest } = self;
        let (edit, reads_only) = (rest.bytes(4)?, rest.number(5)? == 1);
        if !reads_only || !rest.is_done() || caller.has_rate_limit() || node.stopping.load(Ordering::Relaxed)
        {
            return None;
        }
        let (routes, directory) = (node.routes.look(), node.directory.load());
        let table = routes.table(name).filter(|table| {
            table.table.restoring_job_id == 0 && table.gate.admits(None) && table.mirror.is_none()
        })?;
        let OpenDialect { edits: dialect, counters, .. } =
            table.dialect.get().filter(|open| open.name.as_bytes() == dialect)?;
        let row = dialect.row_of_get(edit, key)?;
        if !caller.is_free()
            && let Err(denied) = caller
                .check_knows(name)
                .and_then(|()| caller.check(Action::Read, Object::Table(name, Keys::One(row))))
        {
            return Some(Err(Unread::Failed(denied)));
        }
        let tablet =
            directory.table(table.id)?.find(key).filter(|tablet| tablet.serves_by(table.map_version))?;
        node.keys.check(table).ok()?;
        let at = tablet.applied_ts();
        let mut rows = TabletRows::new(node, tablet, at, Files::NotRead);
        let (answer, is_hit) = match rows.get(key) {
            Ok(value) => (dialect.answer_get(edit, value.as_ref(), now_ms())?, value.is_some()),
            Err(Stop::WouldWait) => return Some(Err(Unread::InFile)),
            Err(Stop::Failed(..)) => return None,
        };
        if !rows.was_whole() || !tablet.may_answer(&node.leases) {
            return None;
        }
        rows.note_read(key);
        node.meters.get();
        let counter = if is_hit { Counter::Hits } else { Counter::Misses };
        counters[counter as usize].fetch_add(1, Ordering::Relaxed);
        Some(Ok(answer))
    }
}
