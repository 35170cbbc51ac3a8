//! Why a server that is being decommissioned keeps copies until people help, and what to do.

use super::Shared;
use super::dead_servers::{undelivered, way_out};
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{Duty, Replica, Server, State, Tablet, retired_of};
use ebla_proto::v1::ServerState;
use std::collections::BTreeSet;

/// How many tables a message names.
const TABLES_NAMED: usize = 5;

/// Why a server cannot leave; none if nothing holds it, or it need not leave.
pub(super) fn held(shared: &Shared, state: &State, server: &Server) -> Option<String> {
    let tables = holding(shared, state, server);
    if tables.is_empty() {
        held_offline(shared, state, server).or_else(|| held_by_dropped(state, server))
    } else {
        Some(text(server, &names(state, &tables)))
    }
}

/// Why the drain or the decommission of a server cannot finish now.
pub(super) fn obstacle(shared: &Shared, state: &State, server: &Server) -> Option<String> {
    if server.duty != Duty::Drained {
        return held(shared, state, server);
    }
    let can_lead = |tablet: &Tablet, copy: &Replica| {
        tablet.in_sync.contains(&copy.id)
            && !copy.lost
            && shared.liveness.health(copy.server).connected
            && state.server(copy.server).is_some_and(|other| other.duty == Duty::Serves)
    };
    let stranded: Vec<_> = state
        .tablets_on(server.id)
        .filter(|tablet| tablet.leader.is_some_and(|leader| leader.server == server.id))
        .filter(|tablet| !tablet.replicas.iter().any(|copy| can_lead(tablet, copy)))
        .collect();
    let (id, tables) = (server.id.0, stranded.iter().map(|tablet| tablet.table).collect());
    (!stranded.is_empty()).then(|| {
        format!(
            "server {id} cannot be drained: {} of its tablets cannot change their leader while no other active server \
             has an in-sync copy, so stopping it takes {} offline; `ebla server decommission {id}` also moves copies",
            stranded.len(),
            names(state, &tables)
        )
    })
}

/// Why a server that is down must return before it can leave.
fn held_offline(shared: &Shared, state: &State, server: &Server) -> Option<String> {
    let is_down = shared.liveness.health(server.id).state == ServerState::Down;
    if server.duty != Duty::Leaves || !is_down || state.is_dead(server.id) {
        return None;
    }
    let tablets = || state.tablets_on(server.id);
    let stopped = tablets().count() - shared.liveness.count_serving(state, tablets());
    let journals = undelivered(state, server.id);
    let why = if stopped > 0 {
        format!("{stopped} of its tablets do not serve")
    } else if !journals.is_empty() {
        format!("it may hold the only copy of acknowledged writes to {}", names(state, &journals))
    } else {
        return None;
    };
    Some(format!(
        "server {} cannot leave yet: it is down, and {why}; start it with its data directory; {}",
        server.id.0,
        way_out(server.id)
    ))
}

/// Why a server waits for the purge of dropped tables, whose copies no other server can take.
fn held_by_dropped(state: &State, server: &Server) -> Option<String> {
    if server.duty != Duty::Leaves || state.is_dead(server.id) {
        return None;
    }
    let staying = state.staying_servers().count();
    let tables = state.tablets_on(server.id).filter_map(|tablet| state.table(tablet.table));
    let dropped: BTreeSet<_> = tables
        .filter(|table| table.definitions.retirement().is_some_and(|it| !it.is_replaced))
        .filter(|table| staying < state.replicas_wanted(table.id))
        .filter_map(|table| retired_of(&table.name))
        .collect();
    Some(format!(
        "server {} cannot leave yet: too few servers stay for the copies of dropped tables that can still return ({}); \
         wait for the end of their retention, start another tablet server, or run `ebla table purge {}`",
        server.id.0,
        list(&Vec::from_iter(dropped.iter().copied())),
        dropped.first()?
    ))
}

/// The names of some of these tables, for a message.
pub(super) fn names(state: &State, tables: &BTreeSet<TableId>) -> String {
    list(&tables.iter().map(|table| state.name_of_table(*table)).collect::<Vec<_>>())
}

fn list(tables: &[&str]) -> String {
    let names = tables.iter().take(TABLES_NAMED).copied().collect::<Vec<_>>().join(", ");
    match tables.len().saturating_sub(TABLES_NAMED) {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}

/// The same for the server of a tablet's copy, if the table of the tablet holds it.
pub(super) fn held_by(shared: &Shared, state: &State, tablet: &Tablet) -> Option<String> {
    let mut servers = tablet.replicas.iter().filter_map(|replica| state.server(replica.server));
    let server = servers.find(|server| holding(shared, state, server).contains(&tablet.table))?;
    Some(text(server, state.name_of_table(tablet.table)))
}

fn holding(shared: &Shared, state: &State, server: &Server) -> BTreeSet<TableId> {
    match server.duty {
        Duty::Leaves if state.is_dead(server.id) => BTreeSet::new(),
        Duty::Leaves => state.tables_holding(server.id, |other| shared.liveness.health(other).connected),
        Duty::Serves | Duty::Drained => BTreeSet::new(),
    }
}

fn text(server: &Server, names: &str) -> String {
    let (id, zone) = (server.id.0, &server.zone);
    format!(
        "server {id} cannot leave yet: each copy of {names} needs a zone of its own (--spread zone), and no \
         server of a free zone is connected; start another tablet server with --zone {zone:?} or with a zone \
         that has no copy, or keep this one with `ebla server activate {id}`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::ids::{DiskGeneration, Incarnation, Ordinal, ServerId};

    #[test]
    fn the_reason_names_some_tables_and_the_zone() {
        let server = Server {
            id: ServerId(3),
            address: "h:1".to_owned(),
            zone: "east".to_owned(),
            ordinal: Ordinal(2),
            incarnation: Incarnation(1),
            disk_generation: DiskGeneration(1),
            boot_id: 1,
            starts: 1,
            registered_ms: 1,
            duty: Duty::Leaves,
        };
        let told = text(&server, &list(&["a", "b", "c", "d", "e", "f", "g"]));
        assert!(told.contains("each copy of a, b, c, d, e and 2 more needs"), "{told}");
        assert!(told.contains("--zone \"east\" ") && told.contains("`ebla server activate 3`"), "{told}");
    }
}
