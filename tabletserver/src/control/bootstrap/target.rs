//! Builds a copy here: checks the data of the source, and puts it into the store, the log and the registry.
//!
//! The last steps stand in [`Target::install`], in the order that a crash between any two of
//! them needs.

use super::Received;
use super::chunk;
use crate::copies::recovery::RecoveredReplica;
use crate::copies::replication::connect_peer;
use crate::limits;
use crate::request::Node;
use crate::storage::bootstrap_tokens::BootstrapTokens;
use crate::storage::error::Error;
use crate::storage::oplog::{Append, Fsync, Logged, Oplog, Tail};
use crate::storage::registry::{EpochSpan, ReplicaRecord};
use crate::storage::replica_records::{Flushed, ReplicaRecords};
use crate::storage::store::{Incoming, StoreError};
use bytes::{Bytes, BytesMut};
use ebla_backup::Scratch;
use ebla_failpoints::failpoint;
use ebla_kernel::entry::Entry;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{DiskGeneration, Epoch, Generation, Incarnation, ReplicaId, Seq, ServerId, ServerRun};
use ebla_kernel::meta::TableKind;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::{RangeTombstone, within};
use ebla_kernel::tablet::token::TokenTable;
use ebla_kernel::tablet::{PeerInput, PeerMessage, PeerRun, Seals};
use ebla_kernel::transaction::Checkpoint;
use ebla_proto::convert::non_empty;
use ebla_proto::v1;
use ebla_proto::v1::bootstrap_response::Message;
use ebla_proto::v1::bootstrap_service_client::BootstrapServiceClient;
use ring::digest;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, spawn_blocking};
use tonic::{Code, Status, Streaming};
use tracing::{debug, warn};

/// Builds copies.
#[derive(Clone)]
pub struct Target {
    /// The server.
    pub node: Arc<Node>,
    /// The records of copies.
    pub replicas: Arc<ReplicaRecords>,
    /// The log.
    pub oplog: Arc<Oplog>,
    /// The tokens of what is not in it.
    pub tokens: Arc<BootstrapTokens>,
    /// Where files stand before they are put into the store.
    pub dir: PathBuf,
}

/// A copy that is built, and the leader that it meets first.
pub struct Arrived {
    /// As if it had been found at start.
    pub replica: RecoveredReplica,
    /// A probe of the leader. The answer says where the log ends.
    pub probe: PeerInput,
}

/// Everything of a copy, not installed yet. When it is dropped its files go.
pub struct Fetched {
    record: ReplicaRecord,
    tokens: TokenTable,
    base: Base,
    probe: PeerInput,
    writer: Writer,
}

/// Where the log of a copy begins, and what goes with it.
#[derive(Clone, Debug)]
struct Base {
    /// The last entry that the versions contain.
    entry: Entry,
    epochs: Vec<EpochSpan>,
    tombstones: Vec<RangeTombstone>,
    /// Rows and bytes, about.
    size: (u64, u64),
    /// The tokens of what the versions contain.
    tokens: TokenTable,
    /// The transactions that are open after the entry.
    checkpoint: Option<Arc<Checkpoint>>,
    /// The source may have collected versions that were replaced up to here.
    collected: Hlc,
}

/// What came in of a copy so far; kept when a stream breaks.
struct Progress {
    base: Base,
    probe: PeerInput,
    checkpoint: BytesMut,
    tokens: BytesMut,
    /// Last stored key of the parts that came in whole.
    after: Bytes,
    /// Of those parts.
    bytes: u64,
    writer: Writer,
}

/// The thread that makes files of parts and installs them.
struct Writer {
    parts: mpsc::Sender<Vec<(Bytes, Bytes)>>,
    /// Told when everything has come in; dropped when it never will.
    whole: oneshot::Sender<Base>,
    ended: JoinHandle<Result<Installed, Error>>,
}

/// How a writer ended.
enum Installed {
    /// The copy is built.
    Yes(Box<ReplicaRecord>),
    /// The record is no longer that of this try.
    Superseded,
    /// What came in is not what it should be.
    Refused,
}

/// Why a stream ended early.
enum Broken {
    /// A retry may succeed in a moment. Complete parts stay valid.
    Again(Status),
    /// What came in cannot be used.
    Anew(&'static str),
}

impl From<Status> for Broken {
    fn from(status: Status) -> Self {
        Self::Again(status)
    }
}

impl Target {
    /// Fetches the copy of `record`, however long that takes, and tells in `received` how far it is.
    pub async fn fetch(&self, record: &ReplicaRecord, received: &Received) -> Fetched {
        let mut progress = None;
        let mut failures = 0_u32;
        loop {
            match self.stream(record, &mut progress, received).await {
                Ok(()) => {
                    if let Some(fetched) = progress.take().and_then(|whole: Progress| whole.end(record)) {
                        return fetched;
                    }
                    warn!(tablet = %record.tablet, "a copy arrived without its tokens: fetching it again");
                }
                Err(Broken::Again(status)) => {
                    failures += 1;
                    let is_damaged = status.code() == Code::DataLoss;
                    if failures.is_power_of_two() && (failures > 8 || is_damaged) {
                        warn!(tablet = %record.tablet, %status, "cannot fetch a copy yet");
                    } else {
                        debug!(tablet = %record.tablet, %status, "cannot fetch a copy yet");
                    }
                    if is_damaged {
                        tokio::time::sleep(limits::BOOTSTRAP_DAMAGED_PAUSE).await;
                    }
                }
                Err(Broken::Anew(why)) => {
                    warn!(tablet = %record.tablet, why, "fetching a copy again");
                    progress = None;
                }
            }
            tokio::time::sleep(limits::BOOTSTRAP_RETRY_PAUSE).await;
        }
    }

    /// Installs what was fetched; none when it cannot be used, is no longer wanted, or finds no space on the
    /// disk. Then range and log hold garbage, as before.
    ///
    /// # Errors
    /// When a store fails: the server must end.
    pub async fn finish(&self, fetched: Fetched) -> Result<Option<Arrived>, Error> {
        let Fetched { record, tokens, base, probe, writer: Writer { parts, whole, ended } } = fetched;
        drop(parts);
        let base = Base { tokens, ..base };
        let told = whole.send(base.clone());
        let ended = ended.await.map_err(|error| Error::Fatal { what: format!("copying ({error})") })?;
        let ended = match ended {
            Err(error) if error.is_disk_full() => {
                warn!(
                    tablet = %record.tablet, error = &error as &dyn std::error::Error,
                    "the disk is full: a copy is fetched again when it has space"
                );
                return Ok(None);
            }
            ended => ended?,
        };
        let record = match (ended, told) {
            (Installed::Yes(record), Ok(())) => *record,
            (Installed::Yes(_) | Installed::Superseded | Installed::Refused, _) => {
                debug!(tablet = %record.tablet, "did not install a copy");
                return Ok(None);
            }
        };
        let tombstones = base.tombstones.into_iter().collect();
        let (end, epochs, tokens) = (base.entry.end(), base.epochs, base.tokens);
        // A sealed tablet is not sent: no seal is in force at its base.
        let (seals, staged, records) = (Seals::default(), None, record.records());
        let replica = RecoveredReplica { record, end, epochs, tokens, records, tombstones, seals, staged };
        Ok(Some(Arrived { replica, probe }))
    }

    /// Takes one stream up to its end.
    async fn stream(
        &self,
        record: &ReplicaRecord,
        progress: &mut Option<Progress>,
        received: &Received,
    ) -> Result<(), Broken> {
        let mut stream = unless_silent(self.ask(record, progress.as_ref())).await?;
        let Message::Manifest(manifest) = next(&mut stream).await? else {
            return Err(Broken::Anew("the stream does not begin with a manifest"));
        };
        let (base, probe) = read_manifest(record, manifest).map_err(Broken::Anew)?;
        let known = match progress {
            Some(known) if known.base.entry == base.entry => {
                known.probe = probe;
                known
            }
            Some(_) | None => {
                let (tokens, after, writer) = (BytesMut::new(), Bytes::new(), self.writer(record));
                let checkpoint = BytesMut::new();
                progress.insert(Progress { base, probe, checkpoint, tokens, after, bytes: 0, writer })
            }
        };
        let mut part = Part::default();
        loop {
            match next(&mut stream).await? {
                Message::Manifest(_) => return Err(Broken::Anew("a second manifest")),
                Message::Checkpoint(chunk) => add_chunk(&mut known.checkpoint, &chunk)?,
                Message::Tokens(chunk) => add_chunk(&mut known.tokens, &chunk)?,
                Message::Versions(chunk) => part.add(chunk)?,
                Message::Part(end) => known.add_part(std::mem::take(&mut part), &end).await?,
                Message::End(end) if part.chunks.is_empty() => {
                    known.base.collected = Hlc(end.collected_ts);
                    return Ok(());
                }
                Message::End(_) => return Err(Broken::Anew("a part without an end")),
            }
            received.set(known.bytes + part.bytes as u64, known.base.size.1);
        }
    }

    /// Asks the leader.
    async fn ask(
        &self,
        record: &ReplicaRecord,
        progress: Option<&Progress>,
    ) -> Result<Streaming<v1::BootstrapResponse>, Status> {
        if !self.node.disk.takes_replicas() {
            return Err(Status::resource_exhausted("the disk is too full for copies: free some space"));
        }
        let own = self.node.peers.identity().ok_or_else(|| Status::unavailable("not registered yet"))?;
        let routes = self.node.routes.now();
        let leader = ServerId(routes.tablet(record.tablet).map_or(0, |tablet| tablet.leader_server_id));
        if leader == ServerId(0) || leader == own.run.server {
            return Err(Status::unavailable("no other server leads the tablet now"));
        }
        let channel = connect_peer(&self.node, leader).await?;
        let mut client = BootstrapServiceClient::new(channel)
            .max_decoding_message_size(limits::BOOTSTRAP_MESSAGE_BYTES_MAX);
        let resume = progress.map(|known| v1::BootstrapResume {
            epoch: known.base.entry.pos.epoch.0,
            seq: known.base.entry.pos.seq.0,
            after: known.after.clone(),
        });
        let request = v1::BootstrapRequest {
            greeting: Some(own.greeting(leader)),
            tablet_id: record.tablet.0,
            replica_id: record.replica.0,
            resume,
        };
        Ok(client.bootstrap(request).await?.into_inner())
    }

    fn writer(&self, record: &ReplicaRecord) -> Writer {
        let (parts, received) = mpsc::channel(1);
        let (whole, wanted) = oneshot::channel();
        let (target, record) = (self.clone(), record.clone());
        let ended = spawn_blocking(move || target.write(&record, received, wanted));
        Writer { parts, whole, ended }
    }

    /// Makes files of parts, and installs them if they are the whole.
    fn write(
        &self,
        record: &ReplicaRecord,
        mut parts: mpsc::Receiver<Vec<(Bytes, Bytes)>>,
        wanted: oneshot::Receiver<Base>,
    ) -> Result<Installed, Error> {
        let path = self.dir.join(super::arrivals::dir_name(record));
        let dir = Scratch::make(path.clone()).map_err(|source| Error::CreateDirectory { path, source })?;
        let store = Arc::clone(&self.node.reader.store);
        let mut incoming = store.take_in(record.table, &record.range, &dir.0)?;
        while let Some(versions) = parts.blocking_recv() {
            let mut versions = versions.iter();
            match versions.try_for_each(|(stored_key, stored_value)| incoming.add(stored_key, stored_value)) {
                Ok(()) => {}
                Err(error @ StoreError::Corrupt { .. }) => {
                    warn!(tablet = %record.tablet, %error, "the source sent invalid data");
                    return Ok(Installed::Refused);
                }
                Err(error @ (StoreError::NewerFormat { .. } | StoreError::Engine { .. })) => {
                    return Err(error.into());
                }
            }
        }
        match wanted.blocking_recv() {
            Ok(base) => self.install(record, incoming, base),
            Err(_) => Ok(Installed::Superseded),
        }
    }

    /// The end of a bootstrap. A crash before the last step begins it again: the record still
    /// says that the range and the log are garbage.
    fn install(
        &self,
        record: &ReplicaRecord,
        incoming: Box<dyn Incoming + '_>,
        base: Base,
    ) -> Result<Installed, Error> {
        let tablet = record.tablet;
        if let Some(table) = self.node.routes.now().table_of(record.table) {
            self.node.record_retention(table, base.collected)?;
        }
        self.node.pins.inherited.raise(record.table, base.collected.min(self.node.clock.now()));
        // Clear, flush, ingest, range tombstones, flush.
        incoming.install(&base.tombstones)?;
        // The last entry stands in the log: it proves where the log ends.
        failpoint!("bootstrap.log_clear");
        self.oplog.remove(&[tablet])?;
        if record.kind == TableKind::Memory {
            self.oplog.keep_in_memory(tablet);
        }
        let (end, last) = (base.entry.end(), Arc::new(Logged::from(base.entry)));
        if record.kind == TableKind::Durable {
            failpoint!("bootstrap.tokens");
            self.tokens.keep(tablet, end.pos, &base.tokens).map_err(|source| Error::Tokens { source })?;
        }
        let append = Append::new(tablet, Tail::Continue, vec![&last]);
        failpoint!("bootstrap.log_append");
        self.oplog.append_group(&[append], Fsync::Now)?;
        let (rows, bytes) = base.size;
        let built = Flushed { tablet, replica: record.replica, end, epochs: base.epochs, rows, bytes };
        let record = ReplicaRecord { checkpoint: base.checkpoint, ..record.clone() };
        // From here on the copy acknowledges what it has.
        let ended = self.replicas.end_bootstrap(&record, &built, base.tokens.unknown_from_ms())?;
        Ok(ended.map_or(Installed::Superseded, |record| Installed::Yes(Box::new(record))))
    }
}

fn add_chunk(known: &mut BytesMut, chunk: &[u8]) -> Result<(), Broken> {
    if known.len() + chunk.len() > limits::BOOTSTRAP_TOKENS_BYTES_MAX {
        return Err(Broken::Anew("more tokens or prepares than a server remembers"));
    }
    known.extend_from_slice(chunk);
    Ok(())
}

impl Progress {
    async fn add_part(&mut self, part: Part, end: &v1::BootstrapPart) -> Result<(), Broken> {
        let bytes = part.bytes as u64;
        let versions = part.end(end)?;
        let Some((last, _)) = versions.last() else { return Ok(()) };
        // A slice would keep the whole chunk in memory.
        let after = Bytes::copy_from_slice(last);
        let taken = self.writer.parts.send(versions).await;
        taken.map_err(|_| Broken::Anew("the versions were refused"))?;
        self.after = after;
        self.bytes += bytes;
        Ok(())
    }

    /// Everything came in. None when a stream broke before the end of the tokens.
    fn end(self, record: &ReplicaRecord) -> Option<Fetched> {
        let Self { mut base, probe, checkpoint, tokens, writer, .. } = self;
        if !checkpoint.is_empty() {
            let fits = |checkpoint: &Checkpoint| checkpoint.as_of <= base.entry.seq();
            base.checkpoint = Some(Arc::new(borsh::from_slice(&checkpoint).ok().filter(fits)?));
        }
        let tokens = TokenTable::decode(&tokens)?;
        Some(Fetched { record: record.clone(), tokens, base, probe, writer })
    }
}

/// A part on its way in.
#[derive(Default)]
struct Part {
    chunks: Vec<Bytes>,
    bytes: usize,
}

impl Part {
    fn add(&mut self, chunk: Bytes) -> Result<(), Broken> {
        self.bytes += chunk.len();
        if self.bytes > limits::BOOTSTRAP_PART_BYTES_MAX {
            return Err(Broken::Anew("a part is too large"));
        }
        self.chunks.push(chunk);
        Ok(())
    }

    /// The versions of a part that came in whole.
    fn end(self, end: &v1::BootstrapPart) -> Result<Vec<(Bytes, Bytes)>, Broken> {
        let mut sum = digest::Context::new(&digest::SHA256);
        self.chunks.iter().for_each(|chunk| sum.update(chunk));
        if sum.finish().as_ref() != &end.sha256[..] {
            return Err(Broken::Anew("a part was corrupted in transit"));
        }
        let mut versions = Vec::new();
        for chunk in self.chunks {
            versions.extend(chunk::read(chunk).ok_or(Broken::Anew("a chunk is cut short"))?);
        }
        let is_whole = versions.len() as u64 == end.versions;
        if is_whole { Ok(versions) } else { Err(Broken::Anew("versions are missing")) }
    }
}

/// The next message; a source that says nothing for long is as good as gone.
async fn next(stream: &mut Streaming<v1::BootstrapResponse>) -> Result<Message, Status> {
    let message = unless_silent(stream.message()).await?.and_then(|response| response.message);
    message.ok_or_else(|| Status::unavailable("the stream ended early"))
}

/// Few copies are built at once, so a silent source would block the others too.
async fn unless_silent<T>(answer: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let answer = tokio::time::timeout(limits::BOOTSTRAP_SILENCE, answer).await;
    answer.map_err(|_| Status::deadline_exceeded("the source does not answer"))?
}

/// A manifest in kernel types, if it is one of this copy.
fn read_manifest(
    record: &ReplicaRecord,
    manifest: v1::BootstrapManifest,
) -> Result<(Base, PeerInput), &'static str> {
    let range = KeyRange::new(manifest.start, non_empty(manifest.end)).map_err(|_| "an inverted range")?;
    if range != record.range {
        return Err("the source has a different range");
    }
    let entry = Entry::decode(&manifest.last_entry).map_err(|_| "the last entry is malformed")?;
    let epochs = manifest.epochs.iter();
    let epochs = epochs.map(|at| EpochSpan { epoch: Epoch(at.epoch), first: Seq(at.first_seq) });
    let mut tombstones = Vec::new();
    for at in manifest.tombstones {
        let covered = KeyRange::new(at.from, non_empty(at.to)).map_err(|_| "an inverted range deletion")?;
        if !range.covers(&covered) {
            return Err("a range deletion outside of the tablet");
        }
        tombstones.push(RangeTombstone { range: covered, ts: Hlc(at.ts) });
    }
    // Released servers send two with one name when both begin below the tablet.
    let tombstones = within(tombstones, &range);
    let size = (manifest.rows_estimate, manifest.bytes_estimate);
    let server = ServerRun {
        server: ServerId(manifest.leader_server_id),
        incarnation: Incarnation(manifest.leader_incarnation),
    };
    let generation = Generation::Disk(DiskGeneration(manifest.disk_generation));
    let probe = PeerInput {
        from: ReplicaId(manifest.leader_replica_id),
        run: PeerRun { server, generation },
        epoch: Epoch(manifest.leader_epoch),
        message: PeerMessage::Probe,
    };
    Ok((
        Base {
            entry,
            epochs: epochs.collect(),
            tombstones,
            size,
            tokens: TokenTable::default(),
            checkpoint: None,
            collected: Hlc::MIN,
        },
        probe,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::open_server;
    use crate::storage::registry::ReplicaState;
    use ebla_kernel::entry::{LogEnd, Payload};
    use ebla_kernel::ids::{TableId, TabletId};
    use std::os::unix::fs::symlink;

    fn target(dir: &std::path::Path) -> Target {
        let (opened, node) = open_server(dir);
        Target {
            node: Arc::new(node),
            replicas: Arc::clone(&opened.replicas),
            oplog: Arc::clone(&opened.oplog),
            tokens: Arc::clone(&opened.tokens),
            dir: dir.join("incoming"),
        }
    }

    #[tokio::test]
    async fn an_abandoned_transfer_leaves_the_files_of_the_next_one() {
        let dir = tempfile::tempdir().unwrap();
        let target = target(dir.path());
        let record = ReplicaRecord::blank(TabletId(1), TableId(2), ReplicaId(3));
        let (abandoned, next) = (target.writer(&record), target.writer(&record));
        // The second part fits once the writer has made its directory and taken the first.
        for _ in 0..2 {
            next.parts.send(Vec::new()).await.unwrap();
        }
        drop((abandoned.parts, abandoned.whole));
        abandoned.ended.await.unwrap().unwrap();
        assert_eq!(std::fs::read_dir(&target.dir).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn a_copy_that_finds_no_room_is_built_later() {
        let dir = tempfile::tempdir().unwrap();
        let target = target(dir.path());
        let record = ReplicaRecord {
            state: ReplicaState::Bootstrapping { attempt: 1 },
            ..ReplicaRecord::blank(TabletId(1), TableId(2), ReplicaId(3))
        };
        target.replicas.put(vec![record.clone()]).unwrap();
        let fetched = || {
            let last_entry = LogEnd::default().follow(Epoch(1), Hlc(9), Payload::Close).encode();
            let manifest =
                v1::BootstrapManifest { last_entry: last_entry.into(), ..v1::BootstrapManifest::default() };
            let (base, probe) = read_manifest(&record, manifest).unwrap();
            let (tokens, writer) = (TokenTable::default(), target.writer(&record));
            Fetched { record: record.clone(), tokens, base, probe, writer }
        };
        // The file of its tokens.
        symlink("/dev/full", dir.path().join("tokens").join("1-1-1.new")).unwrap();
        assert!(target.finish(fetched()).await.unwrap().is_none());
        assert!(target.finish(fetched()).await.unwrap().is_some());
    }

    #[test]
    fn of_two_range_deletions_with_one_name_the_longer_counts() {
        let record = ReplicaRecord::blank(TabletId(1), TableId(2), ReplicaId(3));
        let last_entry = LogEnd::default().follow(Epoch(1), Hlc(9), Payload::Close).encode();
        let upto = |to: &'static str| v1::RangeTombstoneAt { from: "m".into(), to: to.into(), ts: 5 };
        for tombstones in [vec![upto("q"), upto("n")], vec![upto("n"), upto("q")]] {
            let last_entry = last_entry.clone().into();
            let manifest =
                v1::BootstrapManifest { last_entry, tombstones, ..v1::BootstrapManifest::default() };
            let (base, _) = read_manifest(&record, manifest).unwrap();
            let range = KeyRange::new("m".into(), Some("q".into())).unwrap();
            assert_eq!(base.tombstones, [RangeTombstone { range, ts: Hlc(5) }]);
        }
    }
}
