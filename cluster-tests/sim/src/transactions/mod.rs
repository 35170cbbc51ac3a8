//! Transactions across tablets, with the coordinator and the cores of production. They share their rows with the
//! clients of `workload.rs`.
//!
//! | File | What it holds |
//! |---|---|
//! | `faults.rs` | what a seed draws; partitions that aim at one step of the protocol |
//! | `mail.rs` | requests, responses and notices on their way |
//! | `plan.rs` | what one transaction reads, locks and writes |
//! | `clients.rs` | how it runs, retries and learns its outcome |
//! | `coordinators.rs` | the shell of the coordinator |
//! | `serving.rs` | the shell of a leader: evidence, rows and notices |

mod clients;
mod coordinators;
pub mod faults;
pub mod mail;
mod plan;
pub mod serving;

use crate::env::Env;
use crate::server::Server;
use clients::Clients;
use coordinators::Coordinators;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::CLOCK_OFFSET_MS_MAX;
use ebla_kernel::tablet::{Answer, Refusal};
use mail::{Caller, Event, Request};

/// The clients and coordinators of transactions.
#[derive(Debug, Default)]
pub struct Transactions {
    clients: Clients,
    coordinators: Coordinators,
}

impl Transactions {
    /// Starts the clients, if the seed has any.
    pub fn start(env: &mut Env) {
        if env.profile.has_transactions() {
            (0..env.profile.transactions.clients).for_each(|_| Event::Begin.after(env, 0));
            Event::Renew.after(env, 0);
            Event::Leap.after(env, 0);
        }
    }

    /// Whether every transaction has ended.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.clients.is_idle() && self.coordinators.is_idle()
    }

    /// Lets one thing happen.
    pub fn handle(&mut self, env: &mut Env, servers: &mut [Server], event: Event) {
        match event {
            Event::Begin => self.clients.begin(env),
            Event::Renew => self.clients.renew(env),
            Event::Leap => faults::leap(env, servers),
            Event::Ambush(server) => faults::cut_off(env, server),
            Event::Commit(caller, transaction) => self.coordinators.begin(env, caller, transaction),
            Event::Request(request) => deliver(env, servers, request),
            Event::Notice(notice) => {
                if let Some(server) = route(env, servers, &notice.to().key) {
                    server.take_notice(env, notice);
                }
            }
            Event::Response(Caller::Client(wait), answer, read) => {
                check_visible(env, servers, &answer, self.clients.committing(wait));
                self.clients.receive(env, wait, answer, read);
            }
            Event::Response(Caller::Coordinator { round, call }, answer, _) => {
                self.coordinators.receive(env, round, call, answer);
            }
            Event::Response(Caller::Nobody, ..) => {}
            Event::Resume(wait) => self.clients.resume(env, wait),
            Event::EndOfRound(round) => self.coordinators.end_round(env, round),
        }
    }
}

fn deliver(env: &mut Env, servers: &mut [Server], request: Request) {
    match route(env, servers, request.key()) {
        Some(server) => server.take_call(env, request),
        None => request.caller.respond(env, Answer::Refused(Refusal::NotLeader), None),
    }
}

/// The leader of a key, or sometimes a deposed one that still serves it.
fn route<'a>(env: &mut Env, servers: &'a mut [Server], key: &[u8]) -> Option<&'a mut Server> {
    let awake = servers.iter_mut().filter(|server| server.asleep_until_us <= env.now_us);
    let leaders = awake.filter_map(|server| Some((server.serving(key)?.1, server)));
    let chosen = match env.rng.chance(env.profile.transactions.stale_pm) {
        true => leaders.min_by_key(|(epoch, _)| *epoch),
        false => leaders.max_by_key(|(epoch, _)| *epoch),
    };
    chosen.map(|(_, server)| server)
}

/// x13: a scan sees an acknowledged commit, whichever of its leaders picks the timestamp. Only after the greatest
/// clock offset may the home rely on the clocks for that.
fn check_visible(env: &mut Env, servers: &[Server], answer: &Answer, commit: Option<&clients::Commit>) {
    let (Answer::Committed(committed), Some(commit)) = (answer, commit) else { return };
    // The home's clock may run fast.
    if (env.now_us - commit.sent_us) / 1_000 >= CLOCK_OFFSET_MS_MAX * 9 / 10 {
        return;
    }
    for op in &env.history.transactions[&commit.token].part.ops {
        let leads = |server: &&Server| {
            server
                .serving(op.action.route_key())
                .is_some_and(|(tablet, _)| server.leads(env.now_us, tablet) && !env.watch.is_excused(tablet))
        };
        let ts = servers.iter().find(leads).map_or(Hlc::MAX, |server| server.clocks(env).now);
        if ts < committed.ts {
            let detail = format!("a scan at {ts} would miss {op:?} of {committed:?}");
            env.watch.fail("x13 a scan sees acknowledged commits", &detail);
        }
    }
}
