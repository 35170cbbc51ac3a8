//! What the metadata node knows of time and of who is there, as `master/src/liveness.rs` does.

use super::clock::tick;
use super::env::{Env, Event};
use super::meta::{MetaNode, SESSION_US};
use ebla_kernel::hlc::ClockReport;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::ServerId;
use ebla_kernel::pace::Word;

/// How long the word about time is on its way.
const TIME_WAY_US: u64 = 500;

impl MetaNode {
    /// The cluster's time, as far as the node knows it.
    #[must_use]
    pub fn now(&self, env: &Env) -> Hlc {
        let wall_ms = self.wall.ms(env.now_us);
        self.run.as_ref().map_or(Hlc::MIN, |run| run.clocks.now(tick(env.now_us), wall_ms))
    }

    /// Takes what a connected server says of its clocks. Its stream keeps the order of its words, so
    /// none comes after a later one.
    pub fn hear_clock(&mut self, env: &Env, server: ServerId, clock: ClockReport) {
        let Some(run) = &mut self.run else { return };
        let session = run.sessions.get_mut(&server).filter(|session| session.said <= clock.now);
        if let Some(session) = session {
            session.said = clock.now;
            run.clocks.hear(tick(env.now_us), server, clock);
        }
    }

    /// The first word about time for a server that starts. While the node does not know the time, the
    /// server has no session and presents itself again.
    pub(super) fn begin_clock(&mut self, env: &Env, server: ServerId) -> Option<Word> {
        let (now, wall_ms) = (tick(env.now_us), self.wall.ms(env.now_us));
        let run = self.run.as_mut()?;
        let word = run.clocks.begin(now, wall_ms, run.state.servers().count());
        if word.is_none() {
            run.sessions.remove(&server);
        }
        word
    }

    /// What servers are told of time.
    pub(super) fn word(&self, env: &Env) -> Word {
        let wall_ms = self.wall.ms(env.now_us);
        self.run.as_ref().map_or(Word::default(), |run| run.clocks.word(tick(env.now_us), wall_ms))
    }

    /// The answer to a heartbeat; it is on its way for as long as always.
    pub(super) fn tell_time(&self, env: &mut Env, server: ServerId) {
        let session = self.run.as_ref().and_then(|run| run.sessions.get(&server));
        let Some(place) = session.map(|session| session.place) else { return };
        let time = self.word(env);
        env.after(TIME_WAY_US, Event::Time(place, time));
    }

    /// Whether every server is connected, or was silent for so long that it counts as down: a run
    /// that has just begun knows only those that have come to it, and what time it is from them.
    #[must_use]
    pub fn is_settled(&self, env: &Env) -> bool {
        let Some(run) = &self.run else { return false };
        let are_all_there = run.state.servers().all(|server| run.sessions.contains_key(&server.id));
        !run.sessions.is_empty() && (are_all_there || env.now_us - run.began_us > SESSION_US)
    }
}
