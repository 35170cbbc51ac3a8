//! Rights that depend on what this server knows: which tablet has which keys, and which rooms carry the
//! changes of rows.

use crate::features::rooms::{Message, Subscription};
use crate::request::Node;
use crate::tablet::routes::Routes;
use ebla_kernel::ids::TableId;
use ebla_kernel::range::KeyRange;
use ebla_kernel::room::{ReplyRoom, row_of};
use ebla_kernel::shape::Shape;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::error::ApiError;
use ebla_proto::v1::RouteMap;

/// The name of a table; empty for one that was dropped, which only callers know that know all tables.
pub(super) fn table_name(routes: &Routes, id: TableId) -> &str {
    routes.table_of(id).map_or("", |info| info.table.name.as_str())
}

/// The keys for which a right is needed to see some of a table. Those of a series table begin with a hash, and a
/// dialect encodes its keys. So rights to these hold for all of the table.
pub(super) fn needed<'a>(routes: &Routes, table: &str, keys: Keys<'a>) -> Keys<'a> {
    match routes.table(table).map(|info| info.shape) {
        Some(Shape::Series { .. } | Shape::Dialect) => Keys::All,
        Some(Shape::Rows | Shape::Log { .. } | Shape::Crdt { .. }) | None => keys,
    }
}

/// Leaves in a map what the caller may know.
pub(super) fn narrow(node: &Node, caller: &Caller, map: &mut RouteMap) {
    if !caller.is_limited() {
        return;
    }
    let routes = node.routes.now();
    caller.narrow(map, |id| {
        routes.table_of(TableId(id)).map(|info| (info.table.name.clone(), info.definitions.is_hashed()))
    });
}

/// Whether the caller may know which requests come to some keys of a table.
pub(super) fn may_see_heat(caller: &Caller, table: &str, keys: Keys<'_>) -> bool {
    caller.may(Action::Operate, Object::Table(table, keys))
}

/// Insists that the caller may have these subscriptions. A room that carries the changes of a row is a way to read it.
pub(super) fn check_subscriptions(
    caller: &Caller,
    node: &Node,
    subscriptions: &[Subscription],
) -> Result<(), ApiError> {
    if caller.is_free() {
        return Ok(());
    }
    let routes = node.routes.now();
    subscriptions.iter().try_for_each(|Subscription { selector, .. }| {
        let rooms = selector.is_prefix.then(|| selector.range());
        caller
            .check(Action::Subscribe, rooms.as_ref().map_or(Object::Room(&selector.name), Object::Rooms))?;
        let Some((table, key)) = published_row(&routes, &selector.name) else { return Ok(()) };
        let keys = selector.is_prefix.then(|| KeyRange::prefix(selector.name.slice_ref(key)));
        caller.check(Action::Read, Object::Table(table, keys.as_ref().map_or(Keys::One(key), Keys::Range)))
    })
}

/// Insists that the caller may publish to a room. Only the subscribers that got a request know the room for its replies.
pub(super) fn check_publish(caller: &Caller, room: &[u8]) -> Result<(), ApiError> {
    match ReplyRoom::parse(room) {
        Some(_) => caller.check_somewhere(Action::Subscribe),
        None => caller.check(Action::Publish, Object::Room(room)),
    }
}

/// Whether a message of a room may go to the caller. Its table may be published since the caller came, which
/// the map of this server may not tell yet: so changes of rows say that they are some.
pub(super) fn may_hear(caller: &Caller, routes: &Routes, message: &Message) -> bool {
    let room = &message.room;
    let row = if message.is_row_change { row_of(room) } else { published_row(routes, room) };
    row.is_none_or(|(table, key)| caller.may(Action::Read, Object::Table(table, Keys::One(key))))
}

/// The row whose changes a room carries.
fn published_row<'a>(routes: &Routes, room: &'a [u8]) -> Option<(&'a str, &'a [u8])> {
    let is_published = |name: &str| routes.table(name).is_some_and(|info| info.publish_changes);
    row_of(room).filter(|(table, _)| is_published(table))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::set_routes;
    use crate::tablet::routes::RouteCache;
    use ebla_proto::v1;

    #[test]
    fn only_published_tables_have_rows_in_rooms() {
        let table = |id, name: &str, publish_changes| {
            let spec = v1::TableSpec { publish_changes, ..v1::TableSpec::default() };
            v1::Table { id, name: name.to_owned(), spec: Some(spec), ..v1::Table::default() }
        };
        let tables = vec![table(1, "orders", true), table(2, "silent", false)];
        let cache = RouteCache::default();
        set_routes(&cache, RouteMap { tables, ..RouteMap::default() });
        let routes = cache.now();
        assert_eq!(published_row(&routes, b"orders/eu/1"), Some(("orders", &b"eu/1"[..])));
        for room in [&b"orders"[..], b"silent/1", b"others/1", b"\xff/1", b""] {
            assert_eq!(published_row(&routes, room), None, "{room:?}");
        }
        assert_eq!(row_of(b"silent/eu/1"), Some(("silent", &b"eu/1"[..])));
    }
}
