//! Fixed pieces of a server's work. `make instructions` counts the instructions of each, and `make test`
//! checks that each does what it is for.
//!
//! Only what runs inside [`counted_work`] is counted, and only on the thread of the test. The stages of a
//! write run there one after the other, so neither a timer nor another thread decides how much work there
//! is.

use crate::copies::recovery::Opened;
use crate::host::budget::MemoryShares;
use crate::host::config::Config;
use crate::host::id_map::IdMap;
use crate::limits;
use crate::request::read::{Files, Rows, SCAN_PAGE, ScanOptions};
use crate::request::{Node, Place, SubmittedWrite};
use crate::shared_by_tests::{open_sequencing_server, set_copies, set_routes, settings};
use crate::tablet::pipeline::{
    Answered, Apply, Appointed, Control, Log, LogOutlet, Offer, Quota, Reply, Rounds as _, Sequencer,
    SequencerHandle, Sequencers,
};
use crate::tablet::tablets::{HandleSpec, TabletHandle};
use bytes::Bytes;
use crossbeam::channel::{self, Receiver};
use ebla_kernel::ancestry::Ancestry;
use ebla_kernel::entry::LogEnd;
use ebla_kernel::ids::{
    Attempt, ConfigVersion, Epoch, Incarnation, Lineage, ReplicaId, Seq, ServerId, TableId, TabletId,
};
use ebla_kernel::range::KeyRange;
use ebla_kernel::tablet::token::TokenTable;
use ebla_kernel::tablet::{Membership, Quorum, Recovered, Seals, Tablet};
use ebla_proto::v1;
use ebla_proto::v1::pipe_answer::Answer as WireAnswer;
use ebla_proto::v1::pipe_call::Call;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hint::black_box;
use std::sync::Arc;
use tempfile::TempDir;
use tokio::sync::mpsc;

const TABLE: TableId = TableId(7);
const TABLE_NAME: &str = "rows";
pub(crate) const TABLET: TabletId = TabletId(1);
const REPLICA: ReplicaId = ReplicaId(1);
const EPOCH: Epoch = Epoch(1);
const INCARNATION: Incarnation = Incarnation(1);

/// Bytes of a value.
const VALUE_BYTES: usize = 100;

/// Writes of one group, and calls of one frame.
const CALLS: u32 = 100;

/// Groups of writes, all of different rows.
const GROUPS: u32 = 20;

/// A row cache that holds all rows.
const ROW_CACHE_BYTES: usize = 16 * 1024 * 1024;

/// How often every row is read.
const READS: usize = 5;

/// Runs a piece of work whose instructions count. `scripts/instructions.sh` names this function, so no
/// other name may contain this one.
#[inline(never)]
fn counted_work<T>(work: impl FnOnce() -> T) -> T {
    black_box(work())
}

/// Tells a sequencer to take an empty tablet in, and to lead it.
pub(crate) fn appoint(sequencers: &Sequencers, tablet: &Arc<TabletHandle>) {
    let membership = Membership {
        version: ConfigVersion(1),
        in_sync: BTreeSet::from([REPLICA]),
        members: BTreeMap::from([(REPLICA, ServerId(1))]),
        leaving: None,
        quorum: Quorum::of(1),
    };
    let appointed = Appointed {
        epoch: EPOCH,
        replica: REPLICA,
        incarnation: INCARNATION,
        membership,
        aborted: Attempt(0),
        unclean: Epoch(0),
    };
    let control = &sequencers.of(TABLET).control;
    control.send(Control::Install(Box::new(empty_copy()), Arc::clone(tablet))).unwrap();
    control.send(Control::Appoint(vec![(TABLET, appointed)])).unwrap();
}

/// A tablet server with one tablet, which it leads, and without threads and connections of its own.
struct Server {
    node: Node,
    opened: Opened,
    sequencer: Sequencer,
    /// What the sequencer hands to the log.
    groups: Receiver<Offer>,
    tablet: Arc<TabletHandle>,
    answers: mpsc::UnboundedSender<Answered>,
    answered: mpsc::UnboundedReceiver<Answered>,
    /// Goes last: the stores have their files there.
    _dir: TempDir,
}

impl Server {
    fn start(row_cache_bytes: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let memory = MemoryShares { row_cache_bytes, ..MemoryShares::default() };
        let settings = Config { memory, ..settings(dir.path()) };
        // Its clock hears no time and stands still. One that runs syncs a higher bound now and then, and how
        // often would depend on the machine.
        let (opened, node, sequencer, groups) = open_sequencing_server(&settings);
        let (answers, answered) = mpsc::unbounded_channel();
        let mut server =
            Self { node, opened, sequencer, groups, tablet: handle(), answers, answered, _dir: dir };
        server.lead();
        server
    }

    /// Takes the tablet in and leads it.
    fn lead(&mut self) {
        let table = v1::Table { id: TABLE.0, name: TABLE_NAME.to_owned(), ..v1::Table::default() };
        set_routes(&self.node.routes, v1::RouteMap { tables: vec![table], ..v1::RouteMap::default() });
        set_copies(&self.node, &[&self.tablet]);
        appoint(&self.node.sequencers, &self.tablet);
        self.work_off();
        assert_eq!(self.tablet.serving(), Some(EPOCH));
    }

    /// Lets everything that waits go through all stages, until nothing is under way.
    fn work_off(&mut self) {
        let SequencerHandle { requests, control, .. } = self.node.sequencers.of(TABLET);
        while !requests.is_empty() || !control.is_empty() {
            assert!(self.sequencer.round(), "no message stops the sequencer");
            let groups: Vec<Offer> = self.groups.try_iter().collect();
            self.commit(groups);
        }
    }

    /// Does to groups what the log thread and the apply thread do.
    fn commit(&self, groups: Vec<Offer>) {
        let (sequencer, oplog) = (self.node.sequencers.of(TABLET), &self.opened.oplog);
        let (to_log, sequenced) = channel::unbounded();
        groups.into_iter().for_each(|group| to_log.send(group).unwrap());
        // Both stages end with what is there.
        drop(to_log);
        let (durable, to_apply) = channel::unbounded();
        let (bell, rung) = channel::unbounded();
        let log = Log {
            groups: sequenced,
            outlets: vec![LogOutlet { durable, bell, sequencer: sequencer.clone() }],
            oplog: Arc::clone(oplog),
            disk: None,
        };
        log.run().unwrap();
        // Nothing is ordered; a channel without a sender would count as something that comes in.
        let (_orders, ordered) = channel::unbounded();
        let apply = Apply {
            durable: to_apply,
            bell: rung,
            orders: ordered,
            sequencer: sequencer.clone(),
            cuts: channel::unbounded().0,
            store: Arc::clone(&self.node.reader.store),
            cache: Arc::clone(&self.node.reader.cache),
            oplog: Arc::clone(oplog),
            slow: Arc::default(),
            tablets: IdMap::default(),
            waiting: Vec::new(),
            held: Quota::new(crate::limits::HELD_BYTES_MAX, 1),
            unsummed: 0,
        };
        apply.run().unwrap();
    }

    /// Runs a group of writes, each a call of a stream, from their requests to their answers.
    fn write(&mut self, writes: Vec<v1::WriteRequest>) {
        let mut submitted: HashMap<u64, SubmittedWrite> = HashMap::new();
        let mut requests = Vec::with_capacity(writes.len());
        for (call, write) in (0..).zip(writes) {
            let write = self.node.check_write(write).ok().unwrap();
            let Place::Here(write) = self.node.place_write(write).ok().unwrap() else {
                panic!("the tablet serves already")
            };
            let (request, write) = write.into_request(Reply::Stream { call, to: self.answers.clone() });
            requests.push(request);
            submitted.insert(call, write);
        }
        self.node.submit(requests).unwrap();
        self.work_off();
        let answered: Vec<_> = std::iter::from_fn(|| self.answered.try_recv().ok()).flatten().collect();
        for (call, answer) in answered {
            let write = submitted.remove(&call).unwrap();
            let response = self.node.answer_write(&write, Ok(answer)).unwrap();
            assert_eq!(response.outcome, v1::WriteOutcome::Committed as i32);
        }
        assert!(submitted.is_empty(), "{} writes have no answer", submitted.len());
    }

    /// A server that has all rows in its data files.
    fn with_rows(row_cache_bytes: usize) -> Self {
        let mut server = Self::start(row_cache_bytes);
        all_groups().into_iter().for_each(|group| server.write(group));
        server.node.reader.store.flush().unwrap();
        server
    }

    /// Reads every row.
    fn read_all(&self, gets: &[v1::GetRequest]) {
        for get in gets {
            let response = self.node.try_get(get, Files::Read).unwrap();
            assert_eq!(response.value.len(), VALUE_BYTES);
        }
    }
}

pub(crate) fn handle() -> Arc<TabletHandle> {
    let ancestry = Ancestry { lineage: Lineage(1), ..Ancestry::default() };
    Arc::new(TabletHandle::new(HandleSpec { ancestry, ..HandleSpec::blank(TABLET, TABLE, REPLICA) }))
}

/// A copy that begins empty.
pub(crate) fn empty_copy() -> Tablet {
    Tablet::new(Recovered {
        id: TABLET,
        replica: REPLICA,
        incarnation: INCARNATION,
        range: KeyRange::all(),
        promised: EPOCH,
        epochs: Vec::new(),
        end: LogEnd::default(),
        applied: Seq(0),
        tokens: TokenTable::default(),
        base: LogEnd::default(),
        records: ebla_kernel::transaction::Records::default(),
        seals: Seals::default(),
        staged: Attempt(0),
    })
}

fn key(number: u32) -> Bytes {
    format!("row{number:08}").into()
}

/// The same for the same row, and not all alike: values are compressed on their way to the disk.
fn value(number: u32) -> Bytes {
    let byte = |at: usize| number.wrapping_mul(2_654_435_761).to_le_bytes()[at % 4] ^ (at / 4 % 8) as u8;
    (0..VALUE_BYTES).map(byte).collect()
}

fn get(number: u32) -> v1::GetRequest {
    v1::GetRequest { table: TABLE_NAME.to_owned(), key: key(number), ..v1::GetRequest::default() }
}

fn set(number: u32) -> v1::WriteRequest {
    let set = v1::SetOp { key: key(number), value: value(number), ttl_ms: 0 };
    let op = v1::WriteOp { op: Some(v1::write_op::Op::Set(set)), condition: None };
    v1::WriteRequest { table: TABLE_NAME.to_owned(), ops: vec![op], ..v1::WriteRequest::default() }
}

fn all_groups() -> Vec<Vec<v1::WriteRequest>> {
    (0..GROUPS).map(|group| (0..CALLS).map(|call| set(group * CALLS + call)).collect()).collect()
}

fn all_gets() -> Vec<v1::GetRequest> {
    (0..GROUPS * CALLS).map(get).collect()
}

#[test]
fn frames_of_a_pipe() {
    let call = |number: u32| match number % 2 {
        0 => Call::Get(get(number)),
        _ => Call::Write(set(number)),
    };
    let calls = (0..CALLS).map(|number| v1::PipeCall { id: number.into(), call: Some(call(number)) });
    let asked = v1::PipeRequest { calls: calls.collect(), ..Default::default() };
    let found = |number: u32| {
        let response = v1::GetResponse { found: true, value: value(number), ..v1::GetResponse::default() };
        v1::PipeAnswer { id: number.into(), answer: Some(WireAnswer::Get(response)) }
    };
    let answered = v1::PipeResponse { answers: (0..CALLS).map(found).collect() };
    let (calls, answers) = counted_work(|| {
        let mut last = (v1::PipeRequest::default(), v1::PipeResponse::default());
        for _ in 0..GROUPS {
            let frame = Bytes::from(asked.encode_to_vec());
            last.0 = v1::PipeRequest::decode(frame).unwrap();
            let frame = Bytes::from(answered.encode_to_vec());
            last.1 = v1::PipeResponse::decode(frame).unwrap();
        }
        last
    });
    assert_eq!((calls, answers), (asked, answered));
}

#[test]
fn groups_of_writes() {
    let mut server = Server::start(ROW_CACHE_BYTES);
    let groups = all_groups();
    counted_work(|| groups.into_iter().for_each(|group| server.write(group)));
    // The first entry begins the epoch. Writes share the others, unless their deadlines lie far apart.
    let (entries, writes) = (server.tablet.applied_seq().0 - 1, u64::from(GROUPS * CALLS));
    assert!(entries < writes / 10, "{entries} entries");
    server.read_all(&all_gets());
}

#[test]
fn reads_from_the_row_cache() {
    let server = Server::with_rows(ROW_CACHE_BYTES);
    let gets = all_gets();
    server.read_all(&gets);
    let missing =
        gets.iter().filter(|get| server.node.reader.cache.get(server.tablet.cached_as, &get.key).is_none());
    assert!(100 * missing.count() < gets.len());
    counted_work(|| (0..READS).for_each(|_| server.read_all(&gets)));
}

#[test]
fn reads_from_data_files() {
    let server = Server::with_rows(0);
    let gets = all_gets();
    // Blocks come from the disk only once.
    server.read_all(&gets);
    assert_eq!(server.node.reader.cache.bytes(), 0);
    counted_work(|| (0..READS).for_each(|_| server.read_all(&gets)));
}

/// The newest versions of all rows.
fn all_rows(server: &Server) -> Rows<'_> {
    server.node.reader.newest(&server.tablet, Files::Read)
}

#[test]
fn pages_of_a_scan() {
    let server = Server::with_rows(0);
    let page = || all_rows(&server).page(KeyRange::all(), ScanOptions::ROWS, &SCAN_PAGE);
    assert_eq!(page().unwrap().rows.len(), limits::SCAN_PAGE_ROWS);
    let rows = counted_work(|| (0..READS).map(|_| page().unwrap().rows.len()).sum::<usize>());
    assert_eq!(rows, READS * limits::SCAN_PAGE_ROWS);
}

#[test]
fn pages_as_they_travel() {
    let server = Server::with_rows(0);
    let rows =
        || all_rows(&server).written_page(KeyRange::all(), ScanOptions::ROWS, &SCAN_PAGE).unwrap().count;
    let wanted = limits::SCAN_PAGE_ROWS as u64;
    assert_eq!(rows(), wanted);
    assert_eq!(counted_work(|| (0..READS).map(|_| rows()).sum::<u64>()), READS as u64 * wanted);
}
