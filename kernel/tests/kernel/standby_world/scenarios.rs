//! Orders of events that random seeds rarely give. The invariants of the world judge them.

use super::cluster::SKEW_MS;
use super::ddl::{create_table, edit};
use super::target::Checked;
use super::world::World;
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::{Command, Demotion, SourceStep, State, Tablet, draft_name};

/// More than the skew of any clock.
const PAUSE_MS: u64 = 1_000;
const ROUND_STEPS_MAX: usize = 100;

/// A cluster with one tablet.
struct Scene {
    world: World,
    tablet: Tablet,
    leader: ServerId,
}

impl Scene {
    fn new(table: String) -> Self {
        let mut world = World::new(1);
        world.here.change_catalog(create_table(table, world.here.time_ms()), world.target.line("t0"));
        Self::of(world)
    }

    fn of(world: World) -> Self {
        let tablet = world.here.state.tablets().next().unwrap().clone();
        Self { world, leader: tablet.leader.unwrap().server, tablet }
    }

    /// Writes some rows several times, if the leader takes writes.
    fn write(&mut self) {
        let World { here, target, .. } = &mut self.world;
        let Some(schema) = here.writable(&self.tablet) else { return };
        for _ in 0..10 {
            here.write(&self.tablet, schema);
        }
        here.replicate(&self.tablet, target.lines.get_mut(&here.line));
    }

    fn demote(&mut self) {
        assert!(self.world.here.change_source(SourceStep::Demote(Demotion::default())));
    }

    /// After a pause, the master leads until the metadata `has` something.
    fn lead_until(&mut self, has: impl Fn(&State) -> bool) -> Checked {
        self.world.here.now_ms += PAUSE_MS;
        for _ in 0..ROUND_STEPS_MAX {
            if has(&self.world.here.state) {
                return Ok(());
            }
            self.world.here.lead(&mut self.world.target)?;
        }
        Err(format!("progress: {:?}", self.world.here.state.archive()))
    }

    fn open_round(&mut self) -> Checked {
        self.lead_until(|state| state.archive().timeline.as_ref().is_some_and(|it| it.is_open))
    }

    fn commit_round(&mut self) -> Checked {
        self.lead_until(|state| state.archive().unsent.is_some())
    }

    fn store_round(&mut self) -> Checked {
        self.commit_round()?;
        self.lead_until(|state| state.archive().unsent.is_none())
    }
}

/// The hold ends during a round, and the leader collects versions before it answers.
pub fn garbage_is_collected_during_a_round() -> Checked {
    let mut scene = Scene::new("a".to_owned());
    scene.store_round()?;
    scene.write();
    scene.open_round()?;
    let World { here, target, .. } = &mut scene.world;
    assert!(here.change_source(SourceStep::Release));
    let line = target.line("t0");
    line.excused.insert(line.until());
    here.hear(scene.leader);
    here.collect_garbage(&scene.tablet, scene.leader);
    scene.store_round()
}

/// A leader collects garbage while its map still shows a published table as a draft.
pub fn a_leader_misses_the_publication_of_a_draft() -> Checked {
    let mut scene = Scene::new(draft_name("t0", 1));
    scene.write();
    let World { here, target, .. } = &mut scene.world;
    let edits = vec![edit(scene.tablet.table, Some("a"))];
    here.change_catalog(Command::EditTables { edits, time_ms: here.time_ms() }, target.line("t0"));
    scene.open_round()?;
    scene.world.here.now_ms += PAUSE_MS;
    scene.world.here.collect_garbage(&scene.tablet, scene.leader);
    scene.store_round()
}

/// A source is demoted, promoted and demoted again. Its leader learns of the promotion after the next round.
pub fn a_leader_knows_only_an_earlier_demotion() -> Checked {
    let mut scene = Scene::new("a".to_owned());
    scene.demote();
    scene.world.here.hear(scene.leader);
    scene.world.force()?;
    scene.world.here.send_map(scene.leader);
    scene.demote();
    scene.store_round()?;
    scene.world.here.receive_map(scene.leader);
    scene.write();
    scene.world.check_lines()
}

/// A source is promoted, and takes writes, between the commit of its last round and the manifest.
pub fn a_demotion_is_taken_back_after_its_last_round() -> Checked {
    let mut scene = Scene::new("a".to_owned());
    scene.demote();
    scene.world.here.hear(scene.leader);
    scene.commit_round()?;
    scene.world.force()?;
    scene.world.here.hear(scene.leader);
    scene.write();
    scene.store_round()?;
    scene.world.check_lines()
}

/// A standby is promoted at once after a round, while the clocks of its servers are behind that of its master.
pub fn a_promoted_leader_has_a_slow_clock() -> Checked {
    let mut scene = Scene::new("a".to_owned());
    scene.store_round()?;
    let mut world = scene.world;
    std::mem::swap(&mut world.here, &mut world.there);
    let (fork, skew_ms) = (world.target.line("t0").until(), SKEW_MS as u64);
    (world.here.now_ms, world.here.master_skew_ms) = (fork.ms() - skew_ms, skew_ms);
    // It restores the table, and publishes it.
    world.take_turn()?;
    world.take_turn()?;
    let tablet = world.here.state.tablets().next().unwrap().clone();
    world.here.appoint(&tablet);
    world.force()?;
    let mut scene = Scene::of(world);
    scene.world.here.hear(scene.leader);
    scene.write();
    scene.store_round()
}

#[test]
fn no_scenario_breaks_an_invariant() {
    assert_eq!(garbage_is_collected_during_a_round(), Ok(()));
    assert_eq!(a_leader_misses_the_publication_of_a_draft(), Ok(()));
    assert_eq!(a_leader_knows_only_an_earlier_demotion(), Ok(()));
    assert_eq!(a_demotion_is_taken_back_after_its_last_round(), Ok(()));
    assert_eq!(a_promoted_leader_has_a_slow_clock(), Ok(()));
}
