//! The ways in which a tablet server ends: cleanly, after a failure, or at once.

use super::TabletServer;
use crate::copies::resume::Resumption;
use crate::limits;
use crate::request::Node;
use crate::storage::error::Error;
use crate::tablet::pipeline::Control;
use ebla_kernel::ids::TabletId;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use tracing::{info, warn};

impl TabletServer {
    /// Ends a server that has failed with `error`. One that the masters refused at its first start leaves its
    /// data directory empty.
    pub async fn abandon(self, error: &Error) {
        let shared = Arc::clone(&self.dir);
        let dir = || shared.lock().expect("no holder of this lock panics");
        let is_unused = matches!(error, Error::Refused { .. }) && dir().is_unused();
        if is_unused && self.stop().await.is_ok() {
            dir().discard();
        }
    }

    /// Stops cleanly: takes no new writes, finishes what is in flight, flushes, closes.
    ///
    /// # Errors
    /// When what is in flight cannot be finished in time; nothing acknowledged is lost.
    pub async fn stop(mut self) -> Result<(), Error> {
        hand_over(&self.node).await;
        self.drain().await;
        self.finish().await
    }

    /// The first half of a clean stop: finishes the writes in flight, and ends the tasks. Unlike [`Self::stop`] it
    /// transfers no leadership, so all servers of a cluster can drain at once.
    /// A caller that is cancelled meanwhile still has the server, and can [`crash`](Self::crash) it.
    pub async fn drain(&mut self) {
        self.node.stopping.store(true, Ordering::Relaxed);
        let finished = self.node.sequencers.ask_all(Control::Finish);
        if tokio::time::timeout(limits::STOP_TIMEOUT, finished).await.is_err() {
            warn!("in-flight writes did not finish in time; the next start replays them");
        }
        self.tell_to_end();
        for task in self.tasks.drain(..) {
            let _ = tokio::time::timeout(limits::STOP_TIMEOUT, task).await;
        }
    }

    /// The second half of a clean stop: flushes, and ends the threads.
    ///
    /// # Errors
    /// When a thread has panicked.
    pub async fn finish(self) -> Result<(), Error> {
        match tokio::task::spawn_blocking(move || self.join_threads(Resumption::finish)).await {
            Ok(true) => {
                info!("stopped cleanly");
                Ok(())
            }
            Ok(false) | Err(_) => Err(Error::Fatal { what: "shutdown".to_owned() }),
        }
    }

    /// Ends at once, and blocks until its threads have ended. The next start recovers as after a crash.
    pub fn crash(self) {
        self.node.stopping.store(true, Ordering::Relaxed);
        self.tell_to_end();
        self.join_threads(|_| {});
    }

    /// Tells the tasks to end, and the threads that look after the stores.
    fn tell_to_end(&self) {
        let _ = self.ending.send(true);
        self.stop.store(true, Ordering::Relaxed);
        self.threads.iter().chain([&self.compaction]).for_each(|thread| thread.thread().unpark());
    }

    /// Ends the pipeline and waits for all threads. Calls `flushed` after the last flush. False if one panicked.
    fn join_threads(self, flushed: impl FnOnce(&Resumption)) -> bool {
        self.node.sequencers.send_all(|| Control::Stop);
        self.node.stop_waiting();
        self.node.journals.end(&self.node);
        let are_well = self.threads.into_iter().map(JoinHandle::join).all(|joined| joined.is_ok());
        let (flusher, stops_flusher) = self.flusher;
        stops_flusher.store(true, Ordering::Relaxed);
        flusher.thread().unpark();
        let are_well = flusher.join().is_ok() && are_well;
        flushed(&self.resumption);
        // Everything is flushed; a compaction may take long and is not waited for.
        self.node.reader.store.end();
        are_well && self.compaction.join().is_ok()
    }
}

/// Hands leaderships over to in-sync copies elsewhere, and waits until the map says so: a server that stops
/// cleanly costs its tablets a moment, not an election.
pub(super) async fn hand_over(node: &Node) {
    let handed = node.sequencers.ask_all(Control::HandOver).await.unwrap_or_default().concat();
    if handed.is_empty() {
        return;
    }
    info!(tablets = handed.len(), "handing over leaderships");
    let own = node.peers.identity().map_or(0, |own| own.run.server.0);
    let is_ours = |id: &&TabletId| {
        let serves = node.directory.load().tablet(**id).is_some_and(|tablet| tablet.serving().is_some());
        let routes = node.routes.now();
        serves || routes.tablet(**id).is_none_or(|tablet| [0, own].contains(&tablet.leader_server_id))
    };
    let waiting = async {
        while handed.iter().any(|id| is_ours(&id)) {
            tokio::time::sleep(limits::HAND_OVER_LOOK_EVERY).await;
        }
    };
    if tokio::time::timeout(limits::HAND_OVER_TIMEOUT, waiting).await.is_err() {
        warn!("some leaderships were not handed over in time; the masters elect new leaders");
    }
}
