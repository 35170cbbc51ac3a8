//! What happens next, out of one seed, and how it ends.

use super::copies::{Away, Copy, Late, Replaced, Store};
use super::judge::Taken;
use super::mail::Letter;
use super::tablets::{COPIES, Tablet};
use super::{Narration, Report};
use crate::rng::Rng;
use bytes::Bytes;
use ebla_kernel::ids::Seq;
#[cfg(feature = "mutations")]
use ebla_kernel::journal::bug::JournalBug;
use ebla_kernel::journal::marks::{Marks, Refused};
use ebla_kernel::journal::operation::OpId;
use ebla_kernel::range::KeyRange;
use std::collections::{BTreeMap, BTreeSet};

/// What did not hold, if something did not.
pub(super) type Outcome = Result<(), String>;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Servers: as many as there are copies, and one that takes the place of another.
const SERVERS: usize = COPIES + 1;

/// Things that happen before all faults are healed, and after a long time has passed.
const TURNS: u64 = 1_500;
const LATE_TURNS: u64 = 300;

/// Of three spells of so many turns the last one is calm: no client writes, and servers restart one by one.
const SPELL: u64 = 150;

/// For so many turns after a writer was dropped things go wrong that rest on that.
const TWIST: u64 = 120;

/// Most tablets of a world, and of one whose tablets are merged.
const TABLETS_MAX: [usize; 2] = [7, 16];

/// Rounds within which a healed world comes to rest.
const ROUNDS_MAX: usize = 400;

/// One server.
pub(super) struct Server {
    pub is_up: bool,
    /// Servers hear those in the same part of the network.
    pub part: u64,
    /// How far its clock is ahead.
    ahead_ms: i64,
}

/// What a seed draws.
pub(super) struct Profile {
    /// Keys of the table.
    keys: u64,
    /// Of 1,000 chances to write, how many are taken.
    write_pm: u64,
    /// Of 1,000 chances to follow the leader, how many some copies miss.
    lag_pm: u64,
    /// Of 1,000 turns, how many have a copy ask another one.
    gossip_pm: u64,
    /// How often a leader tries to forget something when it has the chance.
    forgets: u64,
    /// Copies are replaced.
    replaces: bool,
    /// Copies that were replaced stay offline for very long.
    is_long: bool,
    /// Elections lose what copies had applied.
    loses: bool,
    /// Neighbours are merged.
    merges: bool,
    /// Copies tell all others at once what they take.
    tells: bool,
}

impl Profile {
    fn draw(seed: u64, rng: &mut Rng) -> Self {
        // Not out of the chances of the world, so that other worlds stay what they were.
        let mut apart = Rng::new(!seed);
        Self {
            keys: [2, 3, 6][rng.index(3)],
            write_pm: [100, 300, 600][rng.index(3)],
            lag_pm: [0, 500, 900][rng.index(3)],
            gossip_pm: [50, 50, 300][rng.index(3)],
            forgets: [1, 2, 6][rng.index(3)],
            replaces: rng.chance(500),
            is_long: rng.chance(333),
            loses: rng.chance(333),
            merges: apart.chance(333),
            tells: apart.chance(333),
        }
    }

    /// Makes it the world in which a seeded bug shows itself soonest.
    #[cfg(feature = "mutations")]
    pub(super) fn suit(&mut self, bug: JournalBug) {
        self.merges = matches!(bug, JournalBug::NameKeptAfterClose | JournalBug::MergedUnasked);
        self.tells = false;
        match bug {
            // They rest on a drop that some copies know, and others do not.
            JournalBug::GivenBeforeDrop | JournalBug::LostHistoryCounts | JournalBug::DropForgottenAtOnce => {
                let loses = bug == JournalBug::LostHistoryCounts;
                let (replaces, is_long) = (false, false);
                (self.keys, self.write_pm, self.lag_pm, self.gossip_pm) = (3, 100, 500, 300);
                (self.forgets, self.replaces, self.is_long, self.loses) = (6, replaces, is_long, loses);
            }
            // They rest on copies that return late.
            JournalBug::LateUnchecked | JournalBug::DroppedReturns => {
                (self.keys, self.write_pm, self.lag_pm, self.forgets) = (2, 300, 500, 2);
                (self.replaces, self.is_long) = (true, true);
            }
            JournalBug::GivenUpUnasked => self.loses = true,
            JournalBug::ClearedUnread | JournalBug::ReturnUnawaited => self.replaces = true,
            JournalBug::NameKeptAfterClose | JournalBug::MergedUnasked => {
                (self.keys, self.write_pm, self.is_long, self.loses) = (3, 300, false, false);
            }
            JournalBug::ReusedWriter
            | JournalBug::GapAccepted
            | JournalBug::UnseenAccepted
            | JournalBug::MarksForgotten
            | JournalBug::ClearedBeforeQ
            | JournalBug::DeletesAll
            | JournalBug::RowsBehindMarks
            | JournalBug::DroppedUnasked
            | JournalBug::ChildTakesOwnRows
            | JournalBug::ChildForgetsMarks => {}
        }
    }
}

/// Everything.
pub(super) struct World {
    pub rng: Rng,
    profile: Profile,
    pub now_ms: u64,
    pub is_calm: bool,
    turns: u64,
    /// Turns for which things go wrong on purpose.
    twist: u64,
    pub servers: Vec<Server>,
    pub tablets: Vec<Tablet>,
    /// By server and tablet.
    pub copies: BTreeMap<(usize, usize), Copy>,
    pub away: Vec<Away>,
    pub late: Vec<Late>,
    pub mail: Vec<Letter>,
    pub taken: BTreeMap<OpId, Taken>,
    pub acked: BTreeSet<OpId>,
    /// What was in journals whose disks were lost.
    pub wiped: BTreeSet<OpId>,
    pub refused: BTreeMap<OpId, Refused>,
    /// Elections that lost what copies had applied.
    pub losses: u64,
    pub splits: usize,
    pub merges: usize,
    /// Neighbours that are to become one tablet.
    pub merging: Option<[usize; 2]>,
    pub tablets_max: usize,
    pub replicas: u64,
    pub writers: u64,
    log: Option<Vec<String>>,
}

impl World {
    pub(super) fn new(seed: u64, narration: Narration, suit: impl FnOnce(&mut Profile)) -> Self {
        let mut rng = Rng::new(seed);
        let mut profile = Profile::draw(seed, &mut rng);
        suit(&mut profile);
        let tablets_max = TABLETS_MAX[usize::from(profile.merges)];
        let last = b'a' + u8::try_from(profile.keys).expect("few keys");
        let range = KeyRange::new(Bytes::from_static(b"a"), Some(Bytes::copy_from_slice(&[last])));
        let base = (Seq(0), Store::default(), Marks::default());
        let first = Tablet::new(range.expect("there are keys"), base, BTreeMap::new());
        let mut world = Self {
            rng,
            profile,
            now_ms: 1_000_000_000,
            is_calm: false,
            turns: 0,
            twist: 0,
            servers: (0..SERVERS).map(|_| Server { is_up: true, part: 0, ahead_ms: 0 }).collect(),
            tablets: vec![first],
            copies: BTreeMap::new(),
            away: Vec::new(),
            late: Vec::new(),
            mail: Vec::new(),
            taken: BTreeMap::new(),
            acked: BTreeSet::new(),
            wiped: BTreeSet::new(),
            refused: BTreeMap::new(),
            losses: 0,
            splits: 0,
            merges: 0,
            merging: None,
            tablets_max,
            replicas: 0,
            writers: 0,
            log: (narration == Narration::Told).then(Vec::new),
        };
        (0..COPIES).for_each(|server| world.build(0, server));
        world
    }

    pub(super) fn report(&mut self) -> Report {
        Report {
            taken: self.taken.len(),
            entries: self.tablets.iter().map(Tablet::entries).sum(),
            splits: self.splits,
            merges: self.merges,
            refused: self.refused.len(),
            violation: None,
            log: self.log.take().unwrap_or_default(),
        }
    }

    pub(super) fn say(&mut self, what: impl FnOnce() -> String) {
        if let Some(log) = &mut self.log {
            log.push(format!("{} {}", self.now_ms, what()));
        }
    }

    pub(super) fn are_linked(&self, one: usize, other: usize) -> bool {
        let (one, other) = (&self.servers[one], &self.servers[other]);
        one.is_up && other.is_up && one.part == other.part
    }

    /// A leader has dropped a writer: now is the time for what rests on that.
    pub(super) fn begin_twist(&mut self) {
        self.twist = TWIST;
    }

    /// Faults first, then rest, then the check of the whole.
    pub(super) fn run(&mut self) -> Outcome {
        for _ in 0..TURNS {
            self.turn()?;
        }
        if self.profile.is_long {
            self.now_ms += 40 * DAY_MS;
            for _ in 0..LATE_TURNS {
                self.turn()?;
                if self.rng.chance(20) {
                    self.come_back();
                }
            }
        }
        self.heal()
    }

    fn some_tablet(&mut self) -> usize {
        let present = self.present();
        present[self.rng.index(present.len())]
    }

    fn some_copy(&mut self) -> (usize, usize) {
        let at = self.rng.index(self.copies.len());
        *self.copies.keys().nth(at).expect("there are so many")
    }

    /// One thing happens.
    fn turn(&mut self) -> Outcome {
        self.turns += 1;
        self.now_ms += [1, 1, 5, 20][self.rng.index(4)];
        let is_resting = self.turns / SPELL % 3 == 2 && self.twist == 0;
        if is_resting && self.turns.is_multiple_of(SPELL) {
            (0..SERVERS).try_for_each(|server| self.crash(server))?;
        }
        if is_resting {
            self.join_all();
        }
        if self.twist > 0 {
            self.twist_on();
        }
        if self.profile.merges {
            self.merge_on()?;
        }
        if self.rng.chance(self.profile.gossip_pm) {
            self.gossip();
        }
        match self.rng.below(190) {
            0..30 if !is_resting && self.rng.chance(self.profile.write_pm) => self.write_somewhere(),
            30..45 => {
                let key = self.some_copy();
                self.with_copy(key, |world, copy| {
                    world.sync(copy);
                    Ok(())
                })
            }
            45..70 => {
                let id = self.some_tablet();
                let members: Vec<usize> = self.tablets[id].members.values().copied().collect();
                let to = members[self.rng.index(members.len())];
                self.tell(id, to);
                Ok(())
            }
            70..115 => (0..4).try_for_each(|_| self.deliver()),
            115..127 => {
                let id = self.some_tablet();
                self.fold(id).map(|_| ())
            }
            127..137 => {
                let id = self.some_tablet();
                self.raise_q(id);
                Ok(())
            }
            137..165 => self.follow_somewhere(is_resting),
            165..171 => (0..self.profile.forgets).try_for_each(|_| {
                let id = self.some_tablet();
                let is_asked = self.tablets[id].leader.as_ref().is_some_and(|leader| leader.question > 0);
                if !is_asked || self.rng.chance(40) {
                    self.ask(id);
                    return Ok(());
                }
                self.conclude(id).map(|_| ())
            }),
            171..175 => {
                let id = self.some_tablet();
                let server = self.rng.index(SERVERS);
                if self.leader_of(id).is_none() || self.rng.chance(100) {
                    self.elect(id, server);
                }
                Ok(())
            }
            175..177 => self.hand_over(),
            177..180 => {
                let server = self.rng.index(SERVERS);
                self.servers[server].is_up = true;
                Ok(())
            }
            180..190 if !is_resting => self.fault(),
            _ => Ok(()),
        }
    }

    /// Takes a copy out of the world for as long as something is done with it.
    fn with_copy(
        &mut self,
        key: (usize, usize),
        act: impl FnOnce(&mut Self, &mut Copy) -> Outcome,
    ) -> Outcome {
        let Some(mut copy) = self.copies.remove(&key) else { return Ok(()) };
        let outcome = act(self, &mut copy);
        self.copies.insert(key, copy);
        outcome
    }

    /// At any copy whose server runs, also at one that was replaced and does not know it.
    fn write_somewhere(&mut self) -> Outcome {
        let at = self.rng.index(self.copies.len() + self.away.len());
        if let Some(away) = at.checked_sub(self.copies.len()) {
            let mut away = self.away.swap_remove(away);
            let outcome = self.write(&mut away.copy, 0);
            self.away.push(away);
            return outcome;
        }
        let key = *self.copies.keys().nth(at).expect("there are so many");
        let Server { is_up, ahead_ms, .. } = self.servers[key.0];
        if !is_up {
            return Ok(());
        }
        self.with_copy(key, |world, copy| world.write(copy, ahead_ms))?;
        if self.profile.tells {
            self.tell_all(key);
        }
        Ok(())
    }

    /// A copy that hears its leader continues; one of a retired tablet hears of that from the masters.
    fn follow_somewhere(&mut self, is_resting: bool) -> Outcome {
        let (server, id) = self.some_copy();
        let hears = self.hears_of_log(server, id);
        let lags = !is_resting && !server.is_multiple_of(2) && self.rng.chance(self.profile.lag_pm);
        if hears && !lags { self.follow(server, id).map(|_| ()) } else { Ok(()) }
    }

    pub(super) fn hears_of_log(&self, server: usize, id: usize) -> bool {
        let is_retired = !self.tablets[id].children.is_empty();
        match self.leader_of(id) {
            Some(leader) => self.are_linked(server, leader),
            None => is_retired && self.servers[server].is_up && self.servers[server].part == 0,
        }
    }

    fn join_all(&mut self) {
        for server in &mut self.servers {
            (server.is_up, server.part) = (true, 0);
        }
    }

    /// A server dies: what its copies had not synced is lost.
    fn crash(&mut self, server: usize) -> Outcome {
        self.say(|| format!("server {server} crashes"));
        self.servers[server].is_up = false;
        for id in 0..self.tablets.len() {
            if self.leader_of(id) == Some(server) {
                self.tablets[id].leader = None;
            }
            self.with_copy((server, id), Self::restart)?;
        }
        Ok(())
    }

    /// What rests on a drop is rare, so it is helped along.
    fn twist_on(&mut self) {
        self.twist -= 1;
        if self.rng.chance(20) {
            let pair = [self.rng.index(SERVERS), self.rng.index(SERVERS)];
            for (at, server) in self.servers.iter_mut().enumerate() {
                server.part = u64::from(pair.contains(&at));
            }
        }
        if self.rng.chance(30) {
            self.come_back();
        }
        if self.profile.loses && self.rng.chance(12) {
            let id = self.some_tablet();
            self.lose(id);
        }
    }

    fn fault(&mut self) -> Outcome {
        let server = self.rng.index(SERVERS);
        match self.rng.below(76) {
            0..15 => return self.crash(server),
            15..30 => self.servers[server].part = [0, 0, 1, 2][self.rng.index(4)],
            30..38 => self.servers.iter_mut().for_each(|server| server.part = 0),
            38..43 => {
                let ahead = [0, 5, 3_600_000, -3_600_000];
                self.servers[server].ahead_ms = ahead[self.rng.index(4)];
            }
            43..48 if self.profile.replaces => {
                let how = [Replaced::Away, Replaced::Away, Replaced::Away, Replaced::Moved, Replaced::Wiped];
                let how = how[self.rng.index(5)];
                self.replace(server, how);
            }
            43..48 => return self.crash(server),
            48..55 if !self.profile.is_long || self.rng.chance(200) => self.come_back(),
            55..62 => {
                let id = self.some_tablet();
                self.split(id);
            }
            62..70 => {
                let (short, long) = ([HOUR_MS, 5 * DAY_MS, 40 * DAY_MS], [DAY_MS, 40 * DAY_MS, 40 * DAY_MS]);
                let pauses = if self.profile.is_long { long } else { short };
                self.now_ms += pauses[self.rng.index(3)];
            }
            70..76 if self.profile.loses => {
                let id = self.some_tablet();
                self.lose(id);
            }
            _ => {}
        }
        Ok(())
    }

    /// No more faults: everything comes to rest.
    fn heal(&mut self) -> Outcome {
        self.is_calm = true;
        self.join_all();
        self.give_merge_up();
        for key in self.copies.keys().copied().collect::<Vec<_>>() {
            self.with_copy(key, |world, copy| {
                world.sync(copy);
                Ok(())
            })?;
        }
        while !self.away.is_empty() {
            self.come_back();
        }
        self.mail.clear();
        for _ in 0..ROUNDS_MAX {
            if !self.settle()? {
                return self.judge_end();
            }
        }
        Err("the world does not come to rest".to_owned())
    }

    /// Every server does what there is to do. Returns whether there was something.
    fn settle(&mut self) -> Result<bool, String> {
        let mut is_busy = false;
        for (server, id) in self.copies.keys().copied().collect::<Vec<_>>() {
            while self.follow(server, id)? {
                is_busy = true;
            }
        }
        for id in self.present() {
            if self.leader_of(id).is_none() {
                let server = *self.tablets[id].members.values().next().expect("a tablet has copies");
                self.elect(id, server);
                is_busy = true;
            }
        }
        self.hand_over()?;
        for id in self.present() {
            self.ask(id);
            let members: Vec<usize> = self.tablets[id].members.values().copied().collect();
            members.into_iter().for_each(|server| self.tell(id, server));
            self.deliver_all()?;
            while self.fold(id)? {
                is_busy = true;
            }
            is_busy |= self.conclude(id)?;
            let tablet = &mut self.tablets[id];
            is_busy |= tablet.q < tablet.end();
            tablet.q = tablet.end();
        }
        Ok(is_busy || self.has_late())
    }
}
