//! `BootstrapService`: a leader's versions for a copy that is built elsewhere.

use super::log_pins::{LogPin, LogPins};
use super::{chunk, delivery};
use crate::limits;
use crate::request::Node;
use crate::storage::oplog::Oplog;
use crate::storage::registry::kept_checkpoint;
use crate::storage::store::pins::{PinKind, ReadPin};
use crate::storage::store::{Cursor, StoreError};
use crate::tablet::pipeline::{Control, RecordsQuery};
use crate::tablet::tablets::TabletHandle;
use bytes::{Bytes, BytesMut};
use ebla_backup::Rate;
use ebla_kernel::entry::{Entry, LogEnd};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Pos, ReplicaId, Seq, ServerRun, TabletId};
use ebla_kernel::key;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::{RangeTombstone, within};
use ebla_kernel::tablet::token::TokenTable;
use ebla_kernel::tablet::{Tablet, base_of_copy};
use ebla_kernel::transaction::Checkpoint;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::bootstrap_response::Message;
use ebla_proto::v1::bootstrap_service_server::BootstrapService;
use ring::digest;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use tracing::{debug, info};

/// The service.
pub struct Source {
    node: Arc<Node>,
    oplog: Arc<Oplog>,
    rate: Arc<Rate>,
    permits: Arc<Semaphore>,
}

type Answers = mpsc::Sender<Result<v1::BootstrapResponse, Status>>;

/// What a stream sends.
struct Sending {
    node: Arc<Node>,
    rate: Arc<Rate>,
    handle: Arc<TabletHandle>,
    /// The entry that the versions go up to.
    base: Entry,
    /// Of the log up to there; none when the stream continues where another broke.
    past: Option<(Checkpoint, TokenTable)>,
    after: Vec<u8>,
    epoch: Epoch,
    answers: Answers,
    pin: ReadPin,
    log_pin: LogPin,
    _permit: OwnedSemaphorePermit,
}

/// The stream's receiver is gone, or the tablet is.
struct Ended;

#[ebla_service::service]
impl BootstrapService for Source {
    type BootstrapStream = ReceiverStream<Result<v1::BootstrapResponse, Status>>;

    async fn bootstrap(
        &self,
        request: Request<v1::BootstrapRequest>,
    ) -> Result<Response<Self::BootstrapStream>, Status> {
        let request = request.into_inner();
        let run = self.node.peers.check_greeting(&request.greeting.clone().unwrap_or_default())?;
        let (handle, epoch) = self.led(TabletId(request.tablet_id))?;
        self.check_replica(&request, run)?;
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        let permit = permit.map_err(|_| {
            ApiError::new(Reason::Overloaded, "this server already sends its maximum of copies: try again")
        })?;
        let log_pin = self.node.extensions.get::<LogPins>().pin(handle.id, ReplicaId(request.replica_id));
        let resumed = self.resumed(&handle, request.resume.as_ref()).await;
        let (base, past, after) = match (resumed, request.resume) {
            (Some(base), Some(resume)) => (base, None, resume.after.to_vec()),
            _ => {
                let (base, checkpoint) = self.base(&handle).await?;
                let tokens = self.tokens(handle.id, base.seq()).await?;
                (base, Some((checkpoint, tokens)), Vec::new())
            }
        };
        log_pin.raise(base.seq());
        let (answers, out) = mpsc::channel(limits::BOOTSTRAP_CHUNKS_WAITING);
        let (node, rate) = (Arc::clone(&self.node), Arc::clone(&self.rate));
        let pin = node.pins.pin(handle.table, PinKind::Firm, base.ts);
        info!(tablet = %handle.id, to = %run.server, upto = %base.pos, "sending a copy");
        let sending =
            Sending { node, rate, handle, base, past, after, epoch, answers, pin, log_pin, _permit: permit };
        tokio::task::spawn_blocking(move || sending.run());
        Ok(Response::new(ReceiverStream::new(out)))
    }

    async fn hand_over(
        &self,
        request: Request<v1::HandOverRequest>,
    ) -> Result<Response<v1::HandOverResponse>, Status> {
        Ok(Response::new(delivery::take(&self.node, request.get_ref())?))
    }
}

impl Source {
    /// A service that sends at `rate`.
    #[must_use]
    pub fn new(node: Arc<Node>, oplog: Arc<Oplog>, rate: Arc<Rate>) -> Self {
        Self { node, oplog, rate, permits: Arc::new(Semaphore::new(limits::BOOTSTRAPS_OUT_MAX)) }
    }

    /// The tablet, if it is led here. Neither service nor lease is asked for: what is sent stands, and
    /// the copy may be the one that is lacking for both.
    fn led(&self, id: TabletId) -> Result<(Arc<TabletHandle>, Epoch), ApiError> {
        let handle = self.node.directory.load().tablet(id).map(Arc::clone);
        let led = handle.and_then(|handle| handle.leading().map(|epoch| (handle, epoch)));
        led.ok_or_else(|| {
            ApiError::new(Reason::NotLeader, format!("this server does not lead tablet {}", id.0))
        })
    }

    /// Only a copy that metadata lists is built: others would keep nothing from being purged.
    fn check_replica(&self, request: &v1::BootstrapRequest, run: ServerRun) -> Result<(), ApiError> {
        let routes = self.node.routes.now();
        let known = routes.tablet(TabletId(request.tablet_id));
        let is_meant = |replica: &&v1::Replica| {
            replica.replica_id == request.replica_id && replica.server_id == run.server.0 && !replica.lost
        };
        let replica = known.and_then(|tablet| tablet.replicas.iter().find(is_meant));
        match replica {
            Some(replica) if !replica.in_sync => Ok(()),
            Some(_) | None => {
                let hint = "this server does not know yet that the copy must be built: try again";
                Err(ApiError::new(Reason::Unavailable, hint))
            }
        }
    }

    /// The entry that a broken stream went up to, if it still can be sent.
    async fn resumed(
        &self,
        handle: &Arc<TabletHandle>,
        resume: Option<&v1::BootstrapResume>,
    ) -> Option<Entry> {
        let resume = resume?;
        let pos = Pos::new(Epoch(resume.epoch), Seq(resume.seq));
        let is_here = pos.seq <= handle.held_by_survivors() && pos.seq <= handle.applied_seq();
        let base = self.entry(handle.id, pos.seq).await.filter(|base| is_here && base.pos == pos)?;
        self.node.floors.can_read(handle.table, base.ts).then_some(base)
    }

    /// The entry at which the log of the new copy begins. If an in-sync copy is silent for long, it is the last
    /// entry that the survivors of a failover hold.
    async fn base(&self, handle: &Arc<TabletHandle>) -> Result<(Entry, Checkpoint), ApiError> {
        let since = Instant::now();
        while since.elapsed() < limits::REPLICA_READ_PATIENCE {
            let everywhere =
                |core: &Tablet| base_of_copy(core.held_by_survivors(), core.everywhere().map(|pos| pos.seq));
            if let Some(base) = self.base_at(handle, everywhere).await {
                return Ok(base);
            }
            if since.elapsed() > limits::REPLICA_READ_PATIENCE / 2
                && let Some(base) = self.base_at(handle, Tablet::held_by_survivors).await
            {
                return Ok(base);
            }
            tokio::time::sleep(limits::REPLICA_READ_LOOK_EVERY).await;
        }
        Err(ApiError::new(Reason::Unavailable, "the tablet has no entries on enough copies yet: try again"))
    }

    /// An entry that stands, if it is in log and store, and the transactions that are open after it (x15).
    async fn base_at(
        &self,
        handle: &TabletHandle,
        position: fn(&Tablet) -> Seq,
    ) -> Option<(Entry, Checkpoint)> {
        let (answer, answered) = oneshot::channel();
        self.node.sequencers.send(handle.id, Control::Records(RecordsQuery::At(handle.id, position, answer)));
        let (seq, checkpoint) = answered.await.ok()??;
        if seq == Seq(0) || handle.applied_seq() < seq {
            return None;
        }
        let entry = self.entry(handle.id, seq).await?;
        // A copy must know of every seal, and this one would begin behind it (m25).
        (!handle.is_sealed()).then_some((entry, checkpoint))
    }

    async fn entry(&self, tablet: TabletId, seq: Seq) -> Option<Entry> {
        let oplog = Arc::clone(&self.oplog);
        let read = tokio::task::spawn_blocking(move || oplog.read(tablet, seq, 1)).await;
        read.ok()?.ok()?.into_iter().next().filter(|entry| entry.seq() == seq)
    }

    async fn tokens(&self, tablet: TabletId, upto: Seq) -> Result<TokenTable, ApiError> {
        let (answer, answered) = oneshot::channel();
        self.node.sequencers.send(tablet, Control::Tokens(tablet, upto, answer));
        let tokens = answered.await.ok().flatten();
        tokens.ok_or_else(|| ApiError::new(Reason::NotLeader, "the tablet is no longer on this server"))
    }
}

impl Sending {
    /// Sends everything; runs on a thread of its own.
    fn run(mut self) {
        let tablet = self.handle.id;
        let Err(Ended) = self.send_all() else {
            info!(%tablet, "sent a copy");
            return;
        };
        debug!(%tablet, "sending a copy ended early");
        // The target may ask for it again, so its versions stay for a while.
        let pin = self.node.pins.pin(self.handle.table, PinKind::Revocable, self.base.ts);
        drop(self.pin);
        self.node.spawn(async move {
            tokio::time::sleep(limits::BOOTSTRAP_PIN_TTL).await;
            drop(pin);
        });
    }

    fn send_all(&mut self) -> Result<(), Ended> {
        let store = Arc::clone(&self.node.reader.store);
        // Before the rows: a range tombstone is collected after what it hid, never before.
        let tombstones = match store.load_range_tombstones(self.handle.table, &self.handle.range) {
            Ok(tombstones) => tombstones,
            Err(error) => return self.fail_to_read(&error),
        };
        let mut cursor = match store.cold_cursor(self.handle.table, &self.handle.range) {
            Ok(cursor) => cursor,
            Err(error) => return self.fail_to_read(&error),
        };
        // What is cleared after the cursor was made does not concern it.
        self.check_here()?;
        self.send_manifest(tombstones)?;
        if let Some((checkpoint, tokens)) = self.past.take() {
            // First, so that whole tokens prove that no checkpoint is missing.
            if let Some(checkpoint) = kept_checkpoint(checkpoint) {
                let bytes = borsh::to_vec(&*checkpoint).expect("writing to a vector does not fail");
                self.send_chunks(&bytes, Message::Checkpoint)?;
            }
            self.send_chunks(&tokens.encode(limits::BOOTSTRAP_TOKENS_BYTES_MAX), Message::Tokens)?;
        }
        if self.after.is_empty() {
            cursor.seek_first();
        } else {
            cursor.seek(&self.after);
        }
        while self.send_part(&mut *cursor)? {}
        let routes = self.node.routes.now();
        let collected = routes.table_of(self.handle.table).map(|table| self.node.collected_until(table));
        self.send(Message::End(v1::BootstrapEnd { collected_ts: collected.map_or(0, |ts| ts.0) }))
    }

    fn send_chunks(&self, bytes: &[u8], message: fn(Bytes) -> Message) -> Result<(), Ended> {
        let mut chunks = bytes.chunks(limits::BOOTSTRAP_TOKENS_CHUNK_BYTES);
        chunks.try_for_each(|chunk| self.send(message(Bytes::copy_from_slice(chunk))))
    }

    fn check_here(&self) -> Result<(), Ended> {
        let directory = self.node.directory.load();
        match directory.tablet(self.handle.id).is_some_and(|known| Arc::ptr_eq(known, &self.handle)) {
            true => Ok(()),
            false => self.fail("the tablet is no longer on this server"),
        }
    }

    fn send_manifest(&self, tombstones: Vec<RangeTombstone>) -> Result<(), Ended> {
        let Some(own) = self.node.peers.identity() else { return self.fail("not registered") };
        let LogEnd { pos, ts, .. } = self.base.end();
        let range = &self.handle.range;
        let epochs = self.handle.epochs.load();
        let begun = epochs.iter().filter(|(_, first)| *first <= pos.seq);
        let begun = begun.map(|(epoch, first)| v1::EpochStartAt { epoch: epoch.0, first_seq: first.0 });
        let (rows_estimate, bytes_estimate) = self.handle.size.get();
        self.send(Message::Manifest(v1::BootstrapManifest {
            last_entry: self.base.encode().into(),
            epochs: begun.collect(),
            leader_replica_id: self.handle.replica.0,
            leader_epoch: self.epoch.0,
            leader_server_id: own.run.server.0,
            leader_incarnation: own.run.incarnation.0,
            disk_generation: own.generation.0,
            tombstones: tombstones_upto(ts, tombstones, range),
            rows_estimate,
            bytes_estimate,
            start: range.start().clone(),
            end: range.end().cloned().unwrap_or_default(),
        }))
    }

    /// Sends the next part; whether there may be more.
    fn send_part(&self, cursor: &mut dyn Cursor) -> Result<bool, Ended> {
        let mut sum = digest::Context::new(&digest::SHA256);
        let (mut bytes, mut versions) = (0, 0);
        loop {
            let (chunk, count, is_end) = self.next_chunk(cursor, limits::BOOTSTRAP_PART_BYTES - bytes)?;
            if !chunk.is_empty() {
                sum.update(&chunk);
                versions += count;
                bytes += chunk.len();
                self.rate.wait(chunk.len());
                metrics::counter!("ebla_bootstrap_sent_bytes_total").increment(chunk.len() as u64);
                self.send(Message::Versions(chunk.freeze()))?;
                self.log_pin.renew();
            }
            if is_end || bytes >= limits::BOOTSTRAP_PART_BYTES {
                let sha256 = sum.finish().as_ref().to_vec().into();
                self.send(Message::Part(v1::BootstrapPart { sha256, versions }))?;
                return Ok(!is_end);
            }
        }
    }

    /// The next versions at or below the base, how many, and whether they are the last.
    fn next_chunk(&self, cursor: &mut dyn Cursor, bytes_left: usize) -> Result<(BytesMut, u64, bool), Ended> {
        let bytes_max = bytes_left.min(limits::BOOTSTRAP_CHUNK_BYTES);
        let mut chunk = BytesMut::new();
        let mut count = 0;
        while chunk.len() < bytes_max {
            let stored_key = match cursor.stored_key() {
                Ok(Some(stored_key)) => stored_key,
                Ok(None) => return Ok((chunk, count, true)),
                Err(error) => return self.fail_to_read(&error),
            };
            let Ok((_, ts)) = key::split_ts(stored_key) else { return self.fail("a malformed key") };
            if ts <= self.base.ts && stored_key != &self.after[..] {
                chunk::push(&mut chunk, stored_key, cursor.stored_value());
                count += 1;
            }
            cursor.step();
        }
        Ok((chunk, count, false))
    }

    fn send(&self, message: Message) -> Result<(), Ended> {
        let response = v1::BootstrapResponse { message: Some(message) };
        self.answers.blocking_send(Ok(response)).map_err(|_| Ended)
    }

    /// Tells the receiver why the stream ends.
    fn fail<T>(&self, why: &str) -> Result<T, Ended> {
        self.end(Reason::Unavailable, why)
    }

    /// The same when rows cannot be read. A receiver comes back later if they are damaged.
    fn fail_to_read<T>(&self, error: &StoreError) -> Result<T, Ended> {
        let reason = match error {
            StoreError::Corrupt { .. } => Reason::Corrupt,
            StoreError::NewerFormat { .. } | StoreError::Engine { .. } => Reason::Unavailable,
        };
        self.end(reason, &error.to_string())
    }

    fn end<T>(&self, reason: Reason, why: &str) -> Result<T, Ended> {
        let error = ApiError::new(reason, format!("the copy cannot be sent: {why}"));
        let _ = self.answers.blocking_send(Err(error.into()));
        Err(Ended)
    }
}

/// The range tombstones up to a timestamp, cut to the tablet.
fn tombstones_upto(ts: Hlc, known: Vec<RangeTombstone>, range: &KeyRange) -> Vec<v1::RangeTombstoneAt> {
    let known = known.into_iter().filter(|tombstone| tombstone.ts <= ts);
    let at = |RangeTombstone { range, ts }| v1::RangeTombstoneAt {
        from: range.start().clone(),
        to: range.end().cloned().unwrap_or_default(),
        ts: ts.0,
    };
    within(known, range).into_iter().map(at).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_gets_the_longer_of_two_range_deletions_that_begin_below_it() {
        let range =
            |from: &'static str, to: &'static str| KeyRange::new(from.into(), Some(to.into())).unwrap();
        let over = |from, to, ts| RangeTombstone { range: range(from, to), ts: Hlc(ts) };
        let (long, short, late) = (over("k", "q", 5), over("l", "n", 5), over("k", "z", 6));
        for known in [[&long, &short, &late], [&late, &short, &long]] {
            let sent = tombstones_upto(Hlc(5), known.into_iter().cloned().collect(), &range("m", "y"));
            assert_eq!(sent, [v1::RangeTombstoneAt { from: "m".into(), to: "q".into(), ts: 5 }]);
        }
    }
}
