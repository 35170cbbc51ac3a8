//! Rights that depend on what this server knows: which tablet has which keys, and which rooms carry the
//! changes of rows.

use crate::features::rooms::Message;
use crate::request::Node;
use crate::tablet::routes::Routes;
use bytes::Bytes;
use ebla_kernel::ids::TableId;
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

/// Insists that the caller may be in these rooms. One that carries the changes of a row is a way to read it.
pub(super) fn check_joins(caller: &Caller, node: &Node, rooms: &[Bytes]) -> Result<(), ApiError> {
    if caller.is_free() {
        return Ok(());
    }
    let routes = node.routes.now();
    rooms.iter().try_for_each(|room| {
        caller.check(Action::Room, Object::Room(room))?;
        match published_row(&routes, room) {
            Some((table, key)) => caller.check(Action::Read, Object::Table(table, Keys::One(key))),
            None => Ok(()),
        }
    })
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

/// The row that a room is named after: table and key.
fn row_of(room: &[u8]) -> Option<(&str, &[u8])> {
    let slash = room.iter().position(|byte| *byte == b'/')?;
    Some((std::str::from_utf8(&room[..slash]).ok()?, &room[slash + 1..]))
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
