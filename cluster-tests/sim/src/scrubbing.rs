//! Damage that no checksum notices: the disk of one copy forgets the last write of a row. The copies are
//! compared as a scrub does, and `kernel::scrub` decides which of them are replaced.
//!
//! No client reads meanwhile: until the damage is found, a leader answers with what its disk has.

use super::network::Message;
use super::store::Store;
use super::world::{LIVENESS_US, World};
use crate::invariants::Violation;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ReplicaId, TabletId};
use ebla_kernel::meta::TableKind;
use ebla_kernel::range::KeyRange;
use ebla_kernel::scrub::{Digest, Finding, Remedy, Said, judge, remedy};
use ebla_kernel::tablet::Input;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// How often the copies are compared until all have the same rows.
const COMPARE_EVERY_US: u64 = 300_000;

impl World {
    /// I18: a copy that has lost a row is rebuilt from a good one, if the seed wants that.
    pub(super) fn be_scrubbed(&mut self) -> Result<(), Violation> {
        let profile = &self.env.profile;
        // Servers would still read the rows of rooms.
        let may = profile.scrubs && profile.rooms.is_none() && profile.spec.kind == TableKind::Durable;
        let Some(tablet) = may.then(|| self.forget_row()).flatten() else { return Ok(()) };
        // A watch would show what a damaged leader has.
        let watch_every = std::mem::replace(&mut self.env.profile.watch_every, u64::MAX);
        let until = self.env.now_us + LIVENESS_US;
        while !self.compare(tablet) {
            if self.env.now_us >= until {
                return Err(self.not_alive("a copy with wrong rows is not replaced"));
            }
            let next = self.env.now_us + COMPARE_EVERY_US;
            self.run_until(next, |_| false)?;
            self.env.now_us = next;
        }
        self.env.profile.watch_every = watch_every;
        self.come_to_rest()
    }

    /// A disk of chance forgets the newest version of a row. Gives the tablet; none where a majority of good
    /// copies is missing, or no copy may leave the in-sync set.
    fn forget_row(&mut self) -> Option<TabletId> {
        let least = self.env.profile.spec.in_sync_min().max(2);
        let routes = self.env.directory.routes.iter().filter(|route| route.in_sync.len() > least);
        let routes: Vec<_> = routes.collect();
        let route = *routes.get(self.env.rng.index(routes.len()))?;
        let copies: Vec<usize> = route.copies.values().copied().collect();
        let server = *copies.get(self.env.rng.index(copies.len()))?;
        let store = &mut self.servers[server].disk.store;
        let keys = store.live_keys(&route.range, Hlc::MAX);
        let key = keys.get(self.env.rng.index(keys.len()))?;
        let ts = store.newest(key, Hlc::MAX)?.ts;
        store.forget(key, ts);
        let tablet = route.tablet;
        self.env
            .say(|| format!("the disk of server {server} forgets {} {ts} of {tablet}", key.escape_ascii()));
        Some(tablet)
    }

    /// The leader of a tablet compares the copies and does what the kernel says. Whether all are in sync and
    /// equal.
    fn compare(&mut self, id: TabletId) -> bool {
        let now_us = self.env.now_us;
        let Some(route) = self.env.directory.route(id).cloned() else { return false };
        let leads = |server: &usize| self.servers[*server].leads(now_us, id);
        let Some(leader) = route.leader.filter(leads) else { return false };
        let copy = self.servers[leader].run.as_ref().and_then(|run| run.copies.get(&id));
        let core = copy.map(|copy| &copy.core);
        let known = core.and_then(|core| Some((core.replica(), core.leading()?, core.end())));
        let Some((own, epoch, end)) = known else { return false };
        let look = || -> BTreeMap<ReplicaId, Said> {
            let said = |(replica, server): (&ReplicaId, &usize)| {
                let server = route.in_sync.contains(replica).then_some(&self.servers[*server]);
                let server = server.filter(|server| server.has_all(id, end.pos.seq));
                let saw = server.map(|server| Said::Saw(digest(&server.disk.store, &route.range, end.ts)));
                (*replica, saw.unwrap_or(Said::Nothing))
            };
            route.copies.iter().map(said).collect()
        };
        let said = look();
        let verdict = judge(&said).confirmed_by(&judge(&look()));
        let finding = |replica: &ReplicaId| match said.get(replica) {
            _ if verdict.outvoted.contains(replica) => Finding::Outvoted,
            _ if verdict.undecided.contains(replica) => Finding::Undecided,
            Some(Said::Saw(_)) => Finding::Equal,
            Some(Said::Unreadable) => Finding::Unreadable,
            Some(Said::Nothing) | None => Finding::NotCompared,
        };
        let found: BTreeMap<ReplicaId, Finding> =
            route.copies.keys().map(|replica| (*replica, finding(replica))).collect();
        let heirs: BTreeSet<ReplicaId> = route.in_sync.iter().copied().collect();
        match remedy(own, &found, &heirs, None) {
            Remedy::HandOver(None) => return false,
            Remedy::HandOver(Some(to)) => {
                let transfer = Message::Transfer { tablet: id, epoch, to };
                self.servers[leader].receive(&mut self.env, transfer);
                return false;
            }
            Remedy::Replace { wrong, .. } => {
                for replica in wrong {
                    self.servers[leader].step(&mut self.env, id, Input::Distrust { replica });
                }
            }
        }
        found.values().all(|finding| *finding == Finding::Equal)
    }
}

/// What a read of a range at a timestamp sees.
fn digest(store: &Store, range: &KeyRange, at: Hlc) -> Digest {
    let (keys, mut hasher) = (store.live_keys(range, at), DefaultHasher::new());
    for key in &keys {
        (key, format!("{:?}", store.newest(key, at))).hash(&mut hasher);
    }
    Digest { rows: keys.len() as u64, hash: u128::from(hasher.finish()) }
}
