//! Callers: tasks that each make one call at a time, until the time is up.

use super::calls::Calls;
use super::distribution::Distribution;
use super::pace::Pace;
use super::tally::Tally;
use super::workload::{self, Shares};
use crate::cli::Bench;
use ebla_client::Client;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use std::sync::Arc;
use tokio::task::{JoinSet, spawn_blocking};

/// What all callers share.
pub struct Work {
    pub calls: Calls,
    pub pace: Pace,
    pub tally: Tally,
    shares: Shares,
    distribution: Distribution,
}

impl Work {
    /// The work that was asked for. Its time begins now.
    pub fn new(args: &Bench, calls: Calls) -> Arc<Self> {
        let shares = workload::shares(args.workload);
        Arc::new(Self {
            distribution: Distribution::new(args, calls.rows.count()),
            calls,
            tally: Tally::new(shares),
            shares,
            pace: Pace::new(args.rate, args.duration),
        })
    }

    /// Lets so many callers work until the end, spread evenly over `clients`. They stop when this is dropped.
    ///
    /// # Errors
    /// None of a call: the tally has those.
    pub async fn run(self: &Arc<Self>, callers: u32, clients: &[Client], seed: u64) -> anyhow::Result<()> {
        let work = Arc::clone(self);
        let keeper = spawn_blocking(move || work.pace.keep());
        let mut seeds = SmallRng::seed_from_u64(seed);
        let mut tasks = JoinSet::new();
        for (_, client) in (0..callers).zip(clients.iter().cycle()) {
            tasks.spawn(Arc::clone(self).call(client.clone(), SmallRng::from_rng(&mut seeds)));
        }
        while let Some(ended) = tasks.join_next().await {
            ended?;
        }
        Ok(keeper.await?)
    }

    /// One caller.
    async fn call(self: Arc<Self>, client: Client, mut rng: SmallRng) {
        while let Some(due) = self.pace.next().await {
            let place = workload::draw(self.shares, &mut rng);
            let number = self.distribution.draw(self.calls.rows.count(), &mut rng);
            let result = self.calls.make(&client, self.shares[place].0, number, &mut rng).await;
            self.tally.note(place, due.elapsed(), result);
        }
    }
}
