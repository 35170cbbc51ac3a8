//! What a watch shows of a table with a dialect: one event for each row group that a commit has changed.

use super::dialects::{dialect_of, stopped};
use super::stored::{TabletRows, scope};
use crate::request::{Node, wrong_shape};
use crate::storage::store::short_scan::Files;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::edit::limits::STORED_KEY_BYTES_MAX;
use ebla_kernel::edit::{Context, Part, Rows, parts};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Body;
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::Event;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::convert::non_empty;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::WatchRequest;

/// The stored keys of a watch that its caller may begin.
///
/// # Errors
/// As the API says of a watch with a `dialect`.
pub fn check_watch(
    node: &Node,
    caller: &Caller,
    dialect: &str,
    watch: &WatchRequest,
) -> Result<KeyRange, ApiError> {
    caller.check_knows(&watch.table)?;
    let table = node.table(&watch.table)?;
    if table.definitions.dialect() != Some(dialect) {
        return Err(wrong_shape(&table));
    }
    let is_plain = watch.key.is_empty() && watch.prefix.is_empty();
    let is_short = watch.from.len().max(watch.to.len()) <= STORED_KEY_BYTES_MAX;
    let range =
        KeyRange::new(watch.from.clone(), non_empty(watch.to.clone())).ok().filter(|_| is_plain && is_short);
    let dialect = dialect_of(node, &table)?;
    let Some((keys, range)) = range.and_then(|range| Some((dialect.keys_of(&range)?, range))) else {
        return Err(ApiError::new(
            Reason::BadRequest,
            "the watch names no range of stored keys: correct the client",
        ));
    };
    let keys = keys.only_key().map_or(Keys::Range(&keys), |key| Keys::One(key));
    caller.check(Action::Read, Object::Table(&watch.table, keys))?;
    Ok(range)
}

/// Turns events of stored rows into those of the dialect. They are rows of a snapshot, or else whole commits. It may
/// wait for files.
///
/// # Errors
/// When the table is gone, or rows cannot be read.
pub fn group_events(
    node: &Node,
    (table, tablet): (&TableInfo, &TabletHandle),
    events: &[(Hlc, Event)],
    snapshot: Option<Hlc>,
) -> Result<Vec<(Hlc, Event)>, ApiError> {
    // The definitions may have changed since the watch began.
    let table = node
        .routes
        .now()
        .table_of(table.id)
        .cloned()
        .ok_or_else(|| node.elsewhere(table, tablet.range.start()))?;
    let (dialect, mut shown) = (dialect_of(node, &table)?, Vec::new());
    for commit in events.chunk_by(|a, b| a.0 == b.0 || snapshot.is_some()) {
        let at = snapshot.unwrap_or(commit[0].0.prev());
        let (scope, mut stored) =
            (scope(&table, tablet, at.ms()), TabletRows::new(node, tablet, at, Files::Read));
        let mut rows = Rows::reading(scope, &mut stored);
        for part in parts(scope.groups, commit) {
            let (ts, change, was_deleted) = match part {
                Part::Group(ts, change, was_deleted) => (ts, change, was_deleted),
                Part::Groups(range) => {
                    shown.push((commit[0].0, Event::RangeGone { range }));
                    continue;
                }
            };
            let context =
                if snapshot.is_some() { Context::Snapshot(&mut rows) } else { Context::Before(&mut rows) };
            let mut event = dialect.event(&change, context);
            // The log can reach further back than the store's old versions.
            if snapshot.is_none() && (was_deleted || at < node.collected_until(&table)) {
                event = dialect.event(&change, Context::Unknown);
            }
            let set =
                |value| (ts, Event::Set { key: change.group, body: Body::Value(value), expires_ms: None });
            shown.extend(event.map_err(stopped)?.map(set));
        }
    }
    Ok(shown)
}
