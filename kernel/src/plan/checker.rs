//! The rule checker: it finds the tablets that break rules 2 and 3 of the [allocator](crate::allocator), and moves a copy
//! of each. It runs before any balancing, and also while the balancer is paused.
//!
//! Rule 1 belongs to the repairs of the control core, and so do the leaderships of a full server.

use super::limits::MENDS_TRIED_MAX;
use super::moves::{Moves, Route, going_round};
use super::picture::{Picture, TabletView};
use super::reason::Reason;
use crate::allocator::bug::{Bug, is_seeded};
use crate::allocator::{Rule, Space};
use crate::ids::{ServerId, TabletId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The tablets that break a rule.
#[derive(Clone, Debug, Default)]
pub(super) struct Checker {
    /// Those whose copies could be spread better.
    misplaced: BTreeSet<TabletId>,
    /// Where the next round continues among them. Tablets that cannot be mended must not keep others waiting.
    next: TabletId,
    /// The same among the tablets of each full server.
    next_on_full: BTreeMap<ServerId, TabletId>,
}

/// A move that mends a rule.
pub(super) struct Mend {
    pub route: Route,
    pub rule: Rule,
    /// Whether its servers have to finish other moves first, or the balancer has to be resumed.
    pub waits: bool,
}

impl Checker {
    /// Checks the tablets whose copies or surroundings have changed.
    pub fn note(&mut self, picture: &mut Picture) {
        for id in picture.take_unchecked() {
            match picture.tablet(id).and_then(|tablet| broken_rule(picture, tablet)) {
                Some(_) if !is_seeded(Bug::SpreadNeverRestored) => self.misplaced.insert(id),
                Some(_) | None => self.misplaced.remove(&id),
            };
        }
    }

    pub fn plan(&mut self, moves: &mut Moves<'_>) {
        let misplaced = going_round(&self.misplaced, self.next).take(MENDS_TRIED_MAX).collect();
        self.next = mend_all(moves, misplaced);
        let servers = moves.picture.allocator.members().map(|(server, _)| server);
        let full: Vec<ServerId> = servers.filter(|server| is_full(moves.picture, *server)).collect();
        self.next_on_full.retain(|server, _| full.contains(server));
        for server in &full {
            let Some(held) = moves.picture.index.held.get(server) else { continue };
            let next = self.next_on_full.entry(*server).or_default();
            let tablets =
                going_round(&held.tablets, *next).take(MENDS_TRIED_MAX.div_ceil(full.len())).collect();
            *next = mend_all(moves, tablets);
        }
    }
}

/// Begins the moves that can begin now. Returns the id behind the last tablet.
fn mend_all(moves: &mut Moves<'_>, tablets: Vec<TabletId>) -> TabletId {
    let next = tablets.last().map_or(TabletId(0), |last| TabletId(last.0 + 1));
    for id in tablets {
        let tablet = moves.picture.tablet(id).filter(|_| moves.has_capacity());
        let mend = tablet.and_then(|tablet| find_mend(moves, tablet)).filter(|mend| !mend.waits);
        if let Some(mend) = mend {
            moves.begin(id, mend.route, Reason::Misplaced(mend.rule));
        }
    }
    next
}

/// The part of rule 2 that a tablet breaks.
pub(super) fn broken_rule(picture: &Picture, tablet: &TabletView) -> Option<Rule> {
    picture.allocator.broken_rule(&tablet.replicas, &tablet.home)
}

pub(super) fn is_full(picture: &Picture, server: ServerId) -> bool {
    let member = picture.allocator.member(server).filter(|member| member.is_up);
    member.is_some_and(|member| member.disk.space() == Space::Full) && !is_seeded(Bug::FullServerKeepsCopies)
}

/// The best move of the worst copy that can be placed better.
pub(super) fn find_mend(moves: &Moves<'_>, tablet: &TabletView) -> Option<Mend> {
    let picture = &*moves.picture;
    let misplaced = broken_rule(picture, tablet).is_some();
    let needs_space = |server| !tablet.is_in_memory && is_full(picture, server);
    let suspects = tablet.replicas.iter().copied().filter(|from| misplaced || needs_space(*from));
    let mut copies: Vec<_> = suspects
        .filter(|from| tablet.may_move(*from))
        .filter_map(|from| {
            let vacancy = picture.vacancy(tablet, from);
            Some(((vacancy.spread(from)?, needs_space(from), moves.level(from)), from, vacancy))
        })
        .collect();
    copies.sort_by_key(|(badness, _, _)| Reverse(*badness));
    copies.into_iter().find_map(|((present, is_full, _), from, vacancy)| {
        // A server with damaged files waits until no tablet needs it, and then it replaces them.
        let is_sound = |server| picture.allocator.member(server).is_some_and(|member| !member.is_damaged);
        let is_free = |server| !tablet.replicas.contains(&server) && !moves.history.has_failed(server);
        let choice =
            vacancy.choose(|to| (is_free(to) && is_sound(to)).then(|| moves.load(to, tablet.bytes)))?;
        let relieves = is_full && choice.rank.spread == present;
        let spread = choice.rank.spread;
        // The zone of the leaders is a preference, and no matter of safety.
        let is_urgent = is_full || (spread.in_zone, spread.on_host) < (present.in_zone, present.on_host);
        Some(Mend {
            route: Route { from, to: choice.server },
            rule: spread.mends(present).or(relieves.then_some(Rule::Space))?,
            waits: (picture.is_paused && !is_urgent) || choice.rank.is_busy || !moves.may_send(tablet),
        })
    })
}
