//! The duty of a server: it serves, it is drained, or it leaves; and how masters forget it.
//!
//! These commands only change the record. The control core then moves leaderships and copies
//! ([`super::Control`]). A server is drained only while another server may lead. It leaves only while
//! enough other servers take copies of every table. It is forgotten only when it holds no copy and no
//! journal.

use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::role::TableRole;
use super::spec::SYSTEM_TABLES;
use super::state::{Duty, Server, State, Table, Tablet};
use crate::ids::{ServerId, TableId};
use std::collections::BTreeSet;

/// Changes what a server is wanted for.
pub(super) fn set_duty(
    state: &mut State,
    id: ServerId,
    duty: Duty,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let server = state.server(id).ok_or(Rejection::NoServer(id))?;
    state.check_duty(id, duty, |_| true)?;
    let mut server = server.clone();
    if server.duty != duty {
        server.duty = duty;
        changes.servers.insert(id);
        state.insert_server(server.clone());
    }
    Ok(Reply::Server(Box::new(server)))
}

impl State {
    /// Whether a server can do without what it is not to do any more: of the others for which
    /// `counts` holds, enough must serve.
    ///
    /// # Errors
    /// `LastToServe`, `TooFewLeft`, `ServerRemoved`.
    pub fn check_duty(
        &self,
        id: ServerId,
        duty: Duty,
        counts: impl Fn(ServerId) -> bool,
    ) -> Result<(), Rejection> {
        if self.is_dead(id) {
            return Err(Rejection::ServerRemoved(id));
        }
        let others = self.servers().filter(|server| server.id != id && server.duty == Duty::Serves);
        let others = others.filter(|server| counts(server.id)).count();
        let needed = self.servers_needed_without(id);
        match duty {
            Duty::Leaves if others < usize::from(needed) => Err(Rejection::TooFewLeft(id, needed)),
            Duty::Drained if others == 0 => Err(Rejection::LastToServe(id)),
            Duty::Leaves | Duty::Drained | Duty::Serves => Ok(()),
        }
    }

    /// Checks that a server holds no copy, and no journal of these tables.
    ///
    /// # Errors
    /// `ServerInUse`, `JournalsAwaited`.
    pub fn check_forget(&self, id: ServerId, journals: &BTreeSet<TableId>) -> Result<(), Rejection> {
        if self.tablet_count_on(id) > 0 {
            return Err(Rejection::ServerInUse(id));
        }
        let Some(first) = journals.first() else { return Ok(()) };
        Err(Rejection::JournalsAwaited(id, self.name_of_table(*first).to_owned(), journals.len() - 1))
    }

    /// How many servers must be left without `id`, for the copies of every table that has some on
    /// it. The cluster's own tables have fewer copies in a smaller cluster, and retired ones are purged in time.
    fn servers_needed_without(&self, id: ServerId) -> u8 {
        let tables = self.tablets_on(id).filter_map(|tablet| self.table(tablet.table));
        let replicas = |table: &Table| match SYSTEM_TABLES.contains(&table.name.as_str()) {
            true => table.spec.min_in_sync,
            false => u8::try_from(self.replicas_wanted(table.id)).unwrap_or(u8::MAX),
        };
        tables.filter(|table| table.role() != TableRole::Retired).map(replicas).max().unwrap_or(0)
    }

    /// Tables that hold a server which is to leave until people help. Each of their copies wants a zone of
    /// its own, and no server of a free zone takes the one that is here. Only servers for which `counts`
    /// holds are there.
    #[must_use]
    pub fn tables_holding(&self, id: ServerId, counts: impl Fn(ServerId) -> bool) -> BTreeSet<TableId> {
        let takes_copies = |server: &&Server| server.duty == Duty::Serves && counts(server.id);
        let takers: Vec<&Server> = self.servers().filter(takes_copies).collect();
        let mut holding = BTreeSet::new();
        for tablet in self.tablets_on(id).filter(|tablet| self.is_apart(tablet)) {
            if !holding.contains(&tablet.table) && !self.has_place(tablet, &takers) {
                holding.insert(tablet.table);
            }
        }
        holding
    }

    fn is_apart(&self, tablet: &Tablet) -> bool {
        self.table(tablet.table).is_some_and(|table| table.spec.shape.is_apart())
    }

    /// Whether a copy that wants a zone of its own can go to one of these servers, or has a successor.
    fn has_place(&self, tablet: &Tablet, takers: &[&Server]) -> bool {
        let wanted = self.replicas_wanted(tablet.table);
        if tablet.moving.is_some() || tablet.replicas.len() > wanted {
            return true;
        }
        let with_rows = tablet.replicas.iter().filter(|replica| !replica.lost);
        let stay = with_rows.filter_map(|replica| self.server(replica.server));
        let stay = stay.filter(|server| server.duty != Duty::Leaves);
        let taken: BTreeSet<&str> = stay.map(|server| server.zone.as_str()).collect();
        let has_none = |server: &Server| tablet.replicas.iter().all(|replica| replica.server != server.id);
        takers.iter().any(|server| has_none(server) && !taken.contains(server.zone.as_str()))
    }
}

/// Forgets a server that has left.
pub(super) fn forget_server(
    state: &mut State,
    id: ServerId,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let server = state.server(id).ok_or(Rejection::NoServer(id))?.clone();
    state.check_forget(id, &state.left_journals(id).collect())?;
    state.remove_server(id);
    changes.servers.insert(id);
    Ok(Reply::Server(Box::new(server)))
}
