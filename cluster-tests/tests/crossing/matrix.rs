//! What each kind of data must do in each event.
//!
//! A kind does not compile without its row, and a row does not compile without a cell for each event.

use crate::kinds::{self, Kind};
use crate::world::World;
use crate::{events, is_chosen, setting};
use Cell::{Empties, Holds as OK, NoPeers, NoPrefix, NoSchema, NoSync, NoWorker, NotCopied, Repeats, Trails};
use anyhow::Result;
use ebla_tiers::size;

/// What a kind does in an event. Each exception is tested too,
/// and `docs/reference/consistency.md` must name it.
#[derive(Clone, Copy, PartialEq)]
pub enum Cell {
    /// It keeps the guarantee that the event describes.
    Holds,
    /// A put or a delete may take effect again, because the client retries it at another copy.
    Repeats,
    /// The table restarts empty, because every server with a copy has restarted.
    Empties,
    /// It cannot be queried, because commands find a worker through the masters.
    NoWorker,
    /// Writes across servers are refused, because a server talks to others only once a master has registered it.
    NoPeers,
    /// A right to a prefix allows nothing, because rights cover it only as a whole.
    NoPrefix,
    /// SQL refuses to alter it, because it has no schema.
    NoSchema,
    /// It arrives without rows, because continuous backups leave out those in memory.
    NotCopied,
    /// A write may arrive after later ones to other tables, because it travels only once its leader has logged it.
    Trails,
    /// Its rows arrive, but devices cannot sync with a standby.
    NoSync,
}

/// A column of the matrix.
#[derive(Clone, Copy)]
pub struct Event {
    pub name: &'static str,
    pub happen: fn(&mut World) -> Result<()>,
}

/// This event has no column, because it needs a cluster of the previous release. Every kind must hold in it.
pub const UPGRADE: Event = Event { name: "upgrade", happen: events::upgrade };

/// A row of the matrix.
pub trait Row {
    /// Names the kind and its table.
    fn name(&self) -> String;

    fn cells(&self) -> [Cell; EVENTS.len()];

    fn cell(&self, event: Event) -> Cell {
        let column = EVENTS.iter().position(|column| column.name == event.name);
        column.map_or(Cell::Holds, |column| self.cells()[column])
    }
}

/// Lists the columns and the kinds, and implements [`Row`] for each kind.
macro_rules! matrix {
    ([$($event:ident)+] $($kind:ident [$($cell:ident)+])+) => {
        pub const EVENTS: &[Event] = &[$(Event { name: stringify!($event), happen: events::$event }),+];
        pub const KINDS: &[&dyn Kind] = &[$(&kinds::$kind),+];

        $(impl Row for kinds::$kind {
            fn name(&self) -> String {
                stringify!($kind).to_lowercase()
            }

            fn cells(&self) -> [Cell; EVENTS.len()] {
                [$($cell),+]
            }
        })+
    };
}

matrix! {
                 [retry   failover clocks reshard restore unclean full_disk damage rollback no_masters export token    rename rewrite  undrop  moment    standby   switchover]
    Rows         [OK      OK       OK     OK      OK      OK      OK        OK     OK       OK         OK     OK       OK     NoSchema OK      OK        OK        OK]
    Memory       [OK      OK       OK     OK      OK      Empties OK        OK     OK       Empties    OK     OK       OK     NoSchema OK      NotCopied NotCopied NotCopied]
    Crdt         [Repeats OK       OK     OK      OK      OK      OK        OK     OK       OK         OK     OK       OK     NoSchema OK      OK        Trails    OK]
    Log          [OK      OK       OK     OK      OK      OK      OK        OK     OK       OK         OK     OK       OK     NoSchema OK      OK        OK        OK]
    Series       [OK      OK       OK     OK      OK      OK      OK        OK     OK       OK         OK     NoPrefix OK     NoSchema OK      OK        OK        OK]
    Wide         [OK      OK       OK     OK      OK      OK      OK        OK     OK       OK         OK     OK       OK     NoSchema OK      OK        OK        OK]
    Files        [OK      OK       OK     OK      OK      OK      OK        OK     OK       OK         OK     OK       OK     NoSchema OK      OK        OK        OK]
    Redis        [OK      OK       OK     OK      OK      OK      OK        OK     OK       OK         OK     OK       OK     NoSchema OK      OK        OK        OK]
    Typed        [OK      OK       OK     OK      OK      OK      OK        OK     OK       OK         OK     OK       OK     OK       OK      OK        OK        OK]
    Index        [OK      OK       OK     OK      OK      OK      OK        OK     OK       NoWorker   OK     OK       OK     OK       OK      OK        OK        OK]
    View         [OK      OK       OK     OK      OK      OK      OK        OK     OK       NoWorker   OK     NoPrefix OK     OK       OK      OK        OK        OK]
    Search       [OK      OK       OK     OK      OK      OK      OK        OK     OK       NoWorker   OK     OK       OK     OK       OK      OK        OK        OK]
    Replica      [OK      OK       OK     OK      OK      OK      OK        OK     OK       OK         OK     OK       OK     NoSchema OK      OK        NoSync    NoSync]
    Transactions [OK      OK       OK     OK      OK      OK      OK        OK     OK       NoPeers    OK     OK       OK     NoSchema OK      OK        OK        OK]
    Constraints  [OK      OK       OK     OK      OK      OK      OK        OK     OK       NoPeers    OK     OK       OK     OK       OK      OK        OK        OK]
}

/// Declares a test for each group of columns.
macro_rules! groups {
    ($($test:ident [$($event:ident)+])+) => {
        $(#[test]
        fn $test() -> Result<()> {
            test_group(vec![$(Event { name: stringify!($event), happen: events::$event }),+])
        })+

        #[test]
        fn every_event_is_in_a_group() {
            let grouped = [$($(stringify!($event)),+),+];
            for event in EVENTS {
                assert!(grouped.contains(&event.name), "no test runs {}", event.name);
            }
        }
    };
}

// `clocks` leaves the tablets split, so `reshard` must not follow it. After `damage`, it shows that no merge waits
// for a lost journal.
groups! {
    rename_retry_token_export          [rename retry token export]
    damage_reshard_unclean             [damage reshard unclean]
    full_disk_undrop_failover_restore  [full_disk undrop failover restore]
    rewrite_rollback_no_masters_clocks [rewrite rollback no_masters clocks]
    standby_switchover_moment          [standby switchover moment]
}

/// In the small tier, the events of a group follow each other in one cluster. Otherwise each has its own.
fn test_group(mut group: Vec<Event>) -> Result<()> {
    let seed = setting("SEED")?;
    group.retain(|event| is_chosen("EVENTS", event.name));
    group.chunks(size(EVENTS.len(), 1)).try_for_each(|columns| World::test(columns, None, seed))
}
