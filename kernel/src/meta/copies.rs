//! The copies of a table in a cluster that keeps another number than its user has declared.
//!
//! A standby may have `--replicas`, or too few servers up. Such a table has the definition [`DECLARED`], which travels
//! in the rounds after a promotion. So a switchover changes no table's copies in the other cluster:
//!
//! ```text
//!   east: R=3  ──▶  west, --replicas 1: R=1, declared 3  ──(switchover)──▶  east: R=3
//! ```

use super::archive::TableImage;
use super::guarantees::{GuaranteeChange, Guarantees};
use super::spec::TableSpec;
use super::state::{ClusterId, State, Table};
use crate::definition::{DECLARED, Definition, Definitions, GROWS, TABLE};
use crate::limits::REPLICAS_DEFAULT;
use crate::op::AckLevel;
use borsh::{BorshDeserialize, BorshSerialize};

/// The content of [`DECLARED`].
#[derive(Clone, Copy, BorshSerialize, BorshDeserialize)]
struct Declared {
    replicas: u8,
    min_in_sync: u8,
    ack: AckLevel,
    /// The standby that has set it, with its `--replicas`. That choice counts only there.
    choice: Option<(ClusterId, u8)>,
}

impl Declared {
    fn of(definitions: &Definitions) -> Option<Self> {
        borsh::from_slice(&definitions.get(TABLE, DECLARED)?.bytes).ok()
    }

    fn definition(spec: &TableSpec, choice: Option<(ClusterId, u8)>) -> Definition {
        let Guarantees { replicas, min_in_sync, ack, .. } = spec.guarantees();
        let content = borsh::to_vec(&Self { replicas, min_in_sync, ack, choice });
        Definition::new(TABLE, DECLARED, content.expect("writing to a vector does not fail"))
    }

    /// The settings that a table would have with its declared copies.
    fn spec(spec: &TableSpec, definitions: &Definitions) -> TableSpec {
        let declared = |Self { replicas, min_in_sync, ack, .. }| {
            spec.with(Guarantees { replicas, min_in_sync, ack, ..spec.guarantees() })
        };
        Self::of(definitions).map(declared).filter(|it| it.check().is_ok()).unwrap_or_else(|| spec.clone())
    }
}

impl TableSpec {
    /// The same table with so many copies. Another number brings the default D, and the default level if need be.
    #[must_use]
    pub fn with_replicas(&self, replicas: u8) -> Self {
        let mut spec = self.clone();
        if replicas != self.replicas {
            (spec.replicas, spec.min_in_sync) = (replicas, Self::default_min_in_sync(replicas));
            if spec.check().is_err() {
                spec.ack = Self::default_ack(spec.shape, spec.min_in_sync);
            }
        }
        spec
    }
}

impl Table {
    /// Its [`DECLARED`] after an operator has named another D or level. None if that stays as it is.
    #[must_use]
    pub fn redeclared(&self, change: GuaranteeChange) -> Option<Definition> {
        let (present, declared) = (self.definitions.get(TABLE, DECLARED)?, Declared::of(&self.definitions)?);
        let spec = Declared::spec(&self.spec, &self.definitions);
        let wanted = Declared::definition(&spec.with(spec.resolve(change).ok()?), declared.choice);
        (wanted.bytes != present.bytes).then_some(Definition { version: present.version, ..wanted })
    }
}

impl State {
    /// The `--replicas` of this cluster as a standby. After a promotion its tables remember that.
    #[must_use]
    pub fn standby_replicas(&self) -> Option<u8> {
        match &self.archive.standby {
            Some(standby) => standby.replicas,
            None => self.tables().find_map(|table| self.choice_of(table)),
        }
    }

    fn choice_of(&self, table: &Table) -> Option<u8> {
        let (cluster, replicas) = Declared::of(&table.definitions)?.choice?;
        (Some(cluster) == self.cluster_id).then_some(replicas)
    }

    /// A table of the source as this standby keeps it, on at most `room` servers.
    #[must_use]
    pub fn fitted(&self, image: &TableImage, room: usize) -> TableImage {
        let declared = Declared::spec(&image.shaped_spec(), &image.definitions);
        let choice = self.archive.standby.as_ref().and_then(|standby| standby.replicas);
        let least = if image.definitions.get(TABLE, GROWS).is_some() { REPLICAS_DEFAULT } else { 1 };
        let own = declared.with_replicas(at_most(choice.unwrap_or(declared.replicas.max(least)), room));
        let mut fitted = TableImage { spec: image.spec.with(own.guarantees()), ..image.clone() };
        fitted.definitions.remove(TABLE, DECLARED);
        if choice.is_some() || own.replicas < declared.replicas {
            fitted.definitions.set(Declared::definition(&declared, self.cluster_id.zip(choice)));
        }
        fitted
    }

    /// The `--replicas` that bounds a table, if it is or was a mirror of such a standby.
    pub(super) fn chosen_replicas(&self, table: &Table) -> Option<u8> {
        let standby = self.archive.standby.as_ref().filter(|_| table.definitions.mirror().is_some());
        standby.map_or_else(|| self.choice_of(table), |standby| standby.replicas)
    }

    /// The copies that a table with [`DECLARED`] lacks only because servers were missing, as far as they are up now.
    pub(super) fn owed_copies(&self, table: &Table, servers_up: usize) -> Option<GuaranteeChange> {
        table.definitions.get(TABLE, DECLARED)?;
        let declared = Declared::spec(&table.spec, &table.definitions);
        let wanted = self.chosen_replicas(table).unwrap_or(declared.replicas);
        let TableSpec { replicas, min_in_sync, ack, .. } =
            declared.with_replicas(at_most(wanted, servers_up));
        (replicas > table.spec.replicas).then_some(GuaranteeChange {
            replicas: Some(replicas),
            min_in_sync: Some(min_in_sync),
            ack: Some(ack),
            retention_ms: None,
        })
    }
}

fn at_most(replicas: u8, servers: usize) -> u8 {
    u8::try_from(servers.max(1)).map_or(replicas, |servers| replicas.min(servers))
}

#[cfg(test)]
mod tests {
    use super::super::{Batch, ClusterVersion, Reply};
    use super::super::{
        Command, NewTable, NewTablet, RegisterServer, Schedule, SchedulePast, StandbyStep, apply,
    };
    use super::*;
    use crate::hlc::Hlc;
    use crate::ids::{ServerId, TableId};
    use crate::range::KeyRange;
    use crate::shape::Shape;
    use AckLevel::{Copies, InSync};
    use std::collections::BTreeMap;

    fn run(state: &mut State, command: Command) -> Reply {
        apply(state, state.applied + 1, command).0
    }

    fn step(state: &mut State, step: StandbyStep) -> Reply {
        run(state, Command::ChangeStandby { step: Box::new(step), time_ms: 5 })
    }

    fn image((replicas, min_in_sync, ack): (u8, u8, AckLevel), definitions: &[&str]) -> TableImage {
        TableImage {
            name: "t".to_owned(),
            spec: TableSpec { replicas, min_in_sync, ack, ..TableSpec::default() },
            shape: Shape::Rows,
            leader_zone: String::new(),
            definitions: definitions.iter().map(|name| Definition::new(TABLE, name, "")).collect(),
            keys: None,
        }
    }

    /// A standby of five servers that has published a table while `room` of them were up.
    fn standby(id: u128, replicas: Option<u8>, image: &TableImage, room: usize) -> State {
        let mut state = State::default();
        run(&mut state, Command::InitCluster { cluster_id: ClusterId(id), masters: BTreeMap::new() });
        run(&mut state, Command::Finalize { version: ClusterVersion::SIXTH });
        for number in 1..=5 {
            run(&mut state, Command::RegisterServer(RegisterServer::first(number, &format!("h:{number}"))));
        }
        let schedule = Schedule {
            url: "file:///t".to_owned(),
            every_ms: 1_000,
            full_every_ms: 1_000,
            keep: 1,
            tables: Vec::new(),
            rate_bytes: 0,
            key_id: String::new(),
            by: String::new(),
            past: SchedulePast::default(),
        };
        step(&mut state, StandbyStep::Join { schedule, timeline: "a".to_owned(), replicas, lost: None });
        let (source, image, ts) = (TableId(1), state.fitted(image, room), Hlc::new(1, 0));
        let servers = (1..=u64::from(image.spec.replicas)).map(ServerId).collect();
        let table = NewTable {
            spec: image.spec.clone(),
            tablets: vec![NewTablet { range: KeyRange::all(), servers }],
        };
        let create = StandbyStep::Create { source, table, image: image.clone(), keys: None };
        let Reply::Created(table, _) = step(&mut state, create) else { panic!("no table") };
        let changes = [(source, Some((table.id, image)))].into();
        step(
            &mut state,
            StandbyStep::Begin(Batch { since: None, ts, files: Vec::new(), changes, end: None }),
        );
        assert_eq!(step(&mut state, StandbyStep::Publish { ts }), Reply::Done);
        state
    }

    fn promoted(mut state: State) -> State {
        let promote = StandbyStep::Promote { timeline: "b".to_owned(), force: true, accepts_loss: false };
        assert_eq!(step(&mut state, promote), Reply::Done);
        state
    }

    fn table(state: &State) -> &Table {
        state.table_named("t").unwrap()
    }

    fn copies(state: &State) -> (u8, u8, AckLevel) {
        let TableSpec { replicas, min_in_sync, ack, .. } = table(state).spec;
        (replicas, min_in_sync, ack)
    }

    #[test]
    fn copies_return_from_a_standby_with_any_other_number() {
        for declared in [(3, 2, Copies(2)), (5, 3, Copies(4)), (3, 3, InSync), (1, 1, Copies(1))] {
            for (replicas, room) in [(Some(1), 5), (Some(3), 5), (Some(3), 2), (None, 2)] {
                let west = promoted(standby(2, replicas, &image(declared, &[]), room));
                assert_eq!(copies(&west).0, replicas.unwrap_or(declared.0).min(room as u8));
                assert_eq!(west.standby_replicas(), replicas);
                let east = standby(1, None, &west.image_of(table(&west)).unwrap(), 5);
                assert_eq!((copies(&east), table(&east).definitions.get(TABLE, DECLARED)), (declared, None));
            }
        }
    }

    #[test]
    fn a_table_grows_to_what_is_declared_or_chosen_and_no_further() {
        let growth =
            |state: &State| state.growth(table(state), 5).and_then(|it| it.replicas.zip(it.min_in_sync));
        let (small, large) = (image((1, 1, Copies(1)), &[GROWS]), image((5, 3, Copies(4)), &[]));
        let cases = [
            (&small, Some(1), 5, None),
            (&small, None, 1, Some((3, 2))),
            (&large, Some(3), 2, Some((3, 2))),
            (&large, None, 2, Some((5, 3))),
        ];
        for (image, replicas, room, wanted) in cases {
            let west = standby(2, replicas, image, room);
            assert_eq!([growth(&west), growth(&promoted(west))], [wanted; 2]);
        }
        let west = promoted(standby(2, Some(1), &small, 5));
        let returned = west.image_of(table(&west)).unwrap();
        assert_eq!(growth(&promoted(standby(1, None, &returned, 1))), Some((3, 2)));
        assert_eq!(copies(&standby(1, None, &returned, 5)), (3, 2, Copies(2)));
    }

    #[test]
    fn a_level_that_is_named_meanwhile_is_declared_if_it_fits() {
        let west = promoted(standby(2, Some(1), &image((3, 2, Copies(2)), &[]), 5));
        let named =
            |ack| table(&west).redeclared(GuaranteeChange { ack: Some(ack), ..GuaranteeChange::default() });
        assert_eq!(named(Copies(1)), None);
        let declared = Declared::spec(&table(&west).spec, &named(InSync).into_iter().collect());
        assert_eq!((declared.replicas, declared.min_in_sync, declared.ack), (3, 2, InSync));
    }
}
