//! The rounds of a server: it compares each tablet that it leads, the one whose turn is longest ago first.
//!
//! Tablets of which a copy was wrong do not wait for their turn.

use super::{Comparison, Scrub, limits};
use crate::host::config::ScrubRate;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::ids::TabletId;
use ebla_kernel::meta::TableKind;
use ebla_proto::error::ApiError;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use tracing::debug;

/// The rounds of a server.
pub struct Rounds {
    scrub: Arc<Scrub>,
    rate: ScrubRate,
    /// When tablets had their last turn.
    compared: HashMap<TabletId, Instant>,
    /// Orders those that had none since the start, after each start differently: so all have their turn even
    /// where a server restarts often.
    order: RandomState,
}

impl Rounds {
    /// The rounds of a server at a rate.
    #[must_use]
    pub fn new(scrub: Arc<Scrub>, rate: ScrubRate) -> Self {
        Self { scrub, rate, compared: HashMap::new(), order: RandomState::new() }
    }

    /// Runs for ever.
    pub async fn run(self) {
        let scrub = Arc::clone(&self.scrub);
        match self.rate {
            ScrubRate::Off => compare_asked(&scrub).await,
            ScrubRate::Weekly | ScrubRate::BytesPerS(_) => {
                tokio::join!(self.go_round(), compare_asked(&scrub));
            }
        }
    }

    async fn go_round(mut self) {
        let _ = timeout(limits::FIRST_WITHIN, self.rest(0)).await;
        loop {
            let Some(tablet) = self.next_in_turn() else {
                sleep(limits::IDLE_LOOK_EVERY).await;
                continue;
            };
            self.compared.insert(tablet.id, Instant::now());
            if let Err(error) = self.compare(&tablet).await {
                debug!(tablet = %tablet.id, %error, "the comparison of a tablet ended early");
                self.rest(0).await;
            }
        }
    }

    async fn compare(&self, tablet: &Arc<TabletHandle>) -> Result<(), ApiError> {
        let mut comparison = Comparison::begin(&self.scrub, Arc::clone(tablet))?;
        while let Some(bytes) = comparison.step().await? {
            if comparison.is_any_outvoted() {
                break;
            }
            self.rest(bytes).await;
        }
        comparison.replace(None).await;
        Ok(())
    }

    /// The tablet that was not compared for the longest time; none when all were just now.
    fn next_in_turn(&mut self) -> Option<Arc<TabletHandle>> {
        let directory = self.scrub.node.directory.load();
        self.compared.retain(|id, _| directory.tablet(*id).is_some());
        let last = |tablet: &TabletHandle| self.compared.get(&tablet.id).copied();
        let is_due = |tablet: &&Arc<TabletHandle>| {
            is_led(tablet) && last(tablet).is_none_or(|at| at.elapsed() >= limits::TURN_EVERY_MIN)
        };
        let turn = |tablet: &&Arc<TabletHandle>| (last(tablet), self.order.hash_one(tablet.id));
        directory.tablets().filter(is_due).min_by_key(turn).map(Arc::clone)
    }

    /// Waits until the rate allows more, after `bytes` were read for one piece.
    async fn rest(&self, bytes: u64) {
        let mut owed = bytes.max(limits::PIECE_BYTES_MIN);
        loop {
            let rate = self.bytes_per_s();
            let wait = Duration::from_millis(owed.saturating_mul(1_000) / rate);
            if wait <= limits::REST_LOOK_EVERY {
                return sleep(wait).await;
            }
            sleep(limits::REST_LOOK_EVERY).await;
            owed = owed.saturating_sub(rate.saturating_mul(limits::REST_LOOK_EVERY.as_secs()));
        }
    }

    /// The rate at present, at least 1.
    fn bytes_per_s(&self) -> u64 {
        let rate = match self.rate {
            ScrubRate::BytesPerS(rate) => rate,
            ScrubRate::Weekly | ScrubRate::Off => {
                let directory = self.scrub.node.directory.load();
                let led = directory.tablets().filter(|tablet| is_led(tablet));
                let bytes: u64 = led.map(|tablet| tablet.size.get().1.max(limits::PIECE_BYTES_MIN)).sum();
                bytes.div_ceil(limits::ROUND.as_secs())
            }
        };
        rate.max(1)
    }
}

/// Whether this server compares the copies of a tablet.
pub(super) fn is_led(tablet: &TabletHandle) -> bool {
    let is_stored = match tablet.kind {
        TableKind::Durable => true,
        TableKind::Memory => false,
    };
    is_stored && tablet.serving().is_some() && !tablet.is_sealed()
}

/// Compares tablets that do not wait for their turn, without rests.
async fn compare_asked(scrub: &Arc<Scrub>) {
    loop {
        for tablet in scrub.asked.take(&scrub.node.directory.load_full()) {
            if let Err(error) = compare_at_once(scrub, &tablet).await {
                debug!(tablet = %tablet.id, %error, "the comparison of a doubtful tablet ended early");
                scrub.asked.put(tablet.id, limits::AGAIN_AFTER);
            }
        }
        scrub.asked.wait().await;
    }
}

async fn compare_at_once(scrub: &Arc<Scrub>, tablet: &Arc<TabletHandle>) -> Result<(), ApiError> {
    let mut comparison = Comparison::begin(scrub, Arc::clone(tablet))?;
    while comparison.step().await?.is_some() && !comparison.is_any_outvoted() {}
    comparison.replace(None).await;
    Ok(())
}
