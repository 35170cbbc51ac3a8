//! Puts every reader through every event. Each reader is called over gRPC, on a server with one tablet and one row.
//!
//! All rows are in files here, and no reader may wait for a file on a thread of the runtime.

use super::change::Changes;
use super::fragment::Fragments;
use super::requests::{Admitted, ConnectionInflow};
use super::transaction::Transaction;
use super::{Kv, Series, Topics, Watch};
use crate::features::edits::Dialects;
use crate::features::logs::Groups;
use crate::features::watch::Watches;
use crate::request::Node;
use crate::shared_by_tests::{open_server_with, set_copies, set_routes, settings};
use crate::storage::store::tests::hooked::HookedStore;
use crate::storage::store::{Applied, Store};
use crate::tablet::pipeline::{Requests, SequencerHandle};
use crate::tablet::tablets::{HandleSpec, TabletHandle};
use bytes::Bytes;
use ebla_kernel::constraint::entries_of;
use ebla_kernel::definition::{self, Definition, Mirror, MirrorState};
use ebla_kernel::edit::{Context, Dialect, GroupChange, RowEdit, Rows, Stop, TableDialect, Tidied};
use ebla_kernel::entry::LogEnd;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Pos, ReplicaId, Seq, TableId, TabletId};
use ebla_kernel::lease::{LeaseConditions, LeaseSet};
use ebla_kernel::op::{Body, Cause, Change, Token};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_kernel::shape::log::{Message, Offset, message_key};
use ebla_kernel::shape::row_groups::RowGroups;
use ebla_kernel::shape::run::Points;
use ebla_kernel::shape::series::{Blocks, Chunk, RunKey};
use ebla_kernel::transaction::{Address, AttemptId, Checkpoint, Prepare, PrepareId, Records};
use ebla_proto::access::{Action, Gated, Keys};
use ebla_proto::error::ApiError;
use ebla_proto::v1::kv_service_client::KvServiceClient;
use ebla_proto::v1::kv_service_server::KvServiceServer;
use ebla_proto::v1::pipe_answer::Answer;
use ebla_proto::v1::pipe_call::Call;
use ebla_proto::v1::{self, TableShape};
use prost::Message as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tonic::Status;
use tonic::service::LayerExt as _;
use tower::Layer as _;

/// What each reader gives. `row` is the row, `row+` the row with a log position, and `waits` no answer. The
/// other words are refusals. A watch notices the end of a lease or an epoch only at its next beat. `docs/internals/protocol.md` has the
/// reasons for the differences.
const EXPECTED: &str = "
    reader    Nothing  Unreplicated  LeaseEnds  NewEpoch   FloorPasses  CopyLeaves  OpenPrepare  Standby  NoMasters
    newest    row      row           lease      row        row          moved       waits        row      moved
    bounded   row      row           row        row        waits        moved       waits        row      row
    get       row      row+          lease      moved      too-old      moved       waits        row      row
    spans     row      row+          lease      moved      too-old      moved       waits        row      row
    scan      row      row+          lease      moved      too-old      moved       waits        row      row
    reverse   row      row+          lease      moved      too-old      moved       waits        row      row
    stream    row      row+          lease      moved      too-old      moved       waits        row      row
    fragment  row+     row+          lease      moved      too-old      moved       waits        row+     row
    edits     row+     row+          lease      moved      too-old      moved       waits        row+     row
    series    row+     row+          lease      moved      too-old      moved       waits        row+     row
    spreads   row      row           lease      moved      too-old      moved       waits        row      row
    entries   row      row           lease      moved      too-old      moved       waits        row      moved
    changes   row      row           lease      row        too-old      moved       waits        row      moved
    watch     row      row           row/lease  row/moved  too-old      moved       waits        standby  moved
    log       row      row           row        row        too-old      moved       waits        row      row
    topics    row      row           row        row        too-old      moved       waits        row      moved
";

#[derive(Clone, Copy, PartialEq, Debug)]
enum Event {
    Nothing,
    /// The last entries are applied, but a failover could drop them.
    Unreplicated,
    /// During the read, the leader loses its lease.
    LeaseEnds,
    /// During the read, the copy is elected again.
    NewEpoch,
    /// During the read, the garbage floor passes its timestamp.
    FloorPasses,
    /// During the read, the copy leaves the server and its rows are cleared.
    CopyLeaves,
    /// A transaction has prepared a write of all rows before the timestamp of the read.
    OpenPrepare,
    /// The table is a standby's. It has a deletion of the row that is not published yet.
    Standby,
    /// The server has restarted and reached no master, so its copy does not lead.
    NoMasters,
}

const EVENTS: [Event; 9] = {
    use Event::*;
    [Nothing, Unreplicated, LeaseEnds, NewEpoch, FloorPasses, CopyLeaves, OpenPrepare, Standby, NoMasters]
};

const TABLE: TableId = TableId(7);
const KEY: Bytes = Bytes::from_static(b"k");

#[tokio::test]
async fn every_reader_meets_every_event() {
    let mut wrong = Vec::new();
    for line in EXPECTED.trim().lines().skip(1) {
        let cells: Vec<_> = line.split_whitespace().collect();
        assert_eq!(cells.len(), 1 + EVENTS.len());
        for (event, expected) in EVENTS.into_iter().zip(&cells[1..]) {
            let (reader, dir) = (cells[0], tempfile::tempdir().unwrap());
            let server = Server::open(dir.path(), reader, event);
            let patience = Duration::from_millis(if *expected == "waits" { 100 } else { 30_000 });
            let found = match tokio::time::timeout(patience, server.read(reader)).await {
                Ok(Ok(found)) => found.to_owned(),
                Ok(Err(status)) => refusal(&ApiError::from_status(&status)),
                Err(_) => "waits".to_owned(),
            };
            if !expected.split('/').any(|allowed| allowed == found) {
                wrong.push(format!("{reader} in {event:?}: {found} instead of {expected}"));
            }
            if server.store.has_blocked_its_creator() {
                wrong.push(format!("{reader} in {event:?}: read a file on a thread of the runtime"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn refusal(error: &ApiError) -> String {
    match error.reason.as_str() {
        "UNAVAILABLE" if error.message.contains("lost contact") => "lease".to_owned(),
        "TIMESTAMP_OUT_OF_RANGE" | "WATCH_TOO_OLD" => "too-old".to_owned(),
        "STALE_ROUTE" => "moved".to_owned(),
        "STANDBY" => "standby".to_owned(),
        _ => error.to_string(),
    }
}

fn found(has_row: bool, has_position: bool) -> &'static str {
    match (has_row, has_position) {
        (true, true) => "row+",
        (true, false) => "row",
        (false, _) => "empty",
    }
}

struct Server {
    node: Arc<Node>,
    store: Arc<HookedStore>,
    watches: Arc<Watches>,
    groups: Arc<Groups>,
    /// The timestamp that readers ask for; 0 for the present.
    at_ts: u64,
    /// The row exists at this timestamp.
    past: Hlc,
    /// It takes requests for the sequencer, and answers none.
    _sequencer: crossbeam::channel::Receiver<Requests>,
}

/// A client of one service of the server.
macro_rules! client {
    ($server:ident, $client:ty, $service:ty, $value:expr) => {
        <$client>::new($server.node.access.gate.layer().named_layer(<$service>::new($value)))
    };
}

impl Server {
    fn open(dir: &std::path::Path, reader: &str, event: Event) -> Self {
        let (requests, _sequencer) = crossbeam::channel::unbounded();
        let sequencer = SequencerHandle::new(requests, crossbeam::channel::unbounded().0);
        let (opened, mut node) = open_server_with(&settings(dir), sequencer);
        let store = Arc::new(HookedStore::new(Arc::clone(&node.reader.store)));
        node.reader.store = Arc::clone(&store) as Arc<dyn Store>;
        node.clock.hear(None);
        node.extensions.get::<Dialects>().set(&[Dialect { name: "get", open: |_| Ok(Arc::new(GetKey)) }]);
        let (node, now_ms) = (Arc::new(node), ebla_proto::clock::wall_ms());
        let in_s = |seconds: i64| Hlc::new(now_ms.saturating_add_signed(seconds * 1_000), 0);
        let (written, prepared, past, deleted) = (in_s(-100), in_s(-80), in_s(-50), in_s(-20));

        let (shape, rows) = rows_for(reader, written);
        let apply = |ts, key: &Bytes, body| {
            let change = Change::Put { key: key.clone(), body, expires_ms: None };
            store.apply(&[Applied { table: TABLE, ts, change: &change }]).unwrap();
        };
        rows.iter().for_each(|(key, value)| apply(written, key, Body::Value(value.clone())));
        let mut definitions = Vec::new();
        if shape == TableShape::Dialect {
            definitions.push(RowGroups::by_slashes(0).definition());
            definitions.push(Definition::new(definition::TABLE, definition::DIALECT, "get"));
        }
        if event == Event::Standby {
            rows.iter().for_each(|(key, _)| apply(deleted, key, Body::Tombstone(Cause::Deleted)));
            let mirror =
                borsh::to_vec(&Mirror { source: TABLE, since: written, state: MirrorState::Following });
            definitions.push(Definition::new(definition::TABLE, definition::MIRROR, mirror.unwrap()));
            node.hear_publication(Some(v1::Publication { applied_ts: past.0, map_version: 1, index: 1 }));
        }
        let spec = v1::TableSpec { retention_ms: 3_600_000, shape: shape as i32, ..Default::default() };
        let definitions = definitions.iter().map(ebla_proto::definition::to_wire).collect();
        let table =
            v1::Table { id: TABLE.0, name: "t".into(), spec: Some(spec), definitions, ..Default::default() };
        set_routes(&node.routes, v1::RouteMap { tables: vec![table], ..Default::default() });

        // The log of a leader closes the present, so that no read has to ask the sequencer.
        let ts = if event == Event::NoMasters { deleted } else { in_s(600) };
        let end = |seq| LogEnd { pos: Pos::new(Epoch(1), Seq(seq)), hash: 0, ts };
        let tablet = Arc::new(TabletHandle::new(HandleSpec {
            applied: end(9),
            epochs: vec![(Epoch(1), Seq(1))],
            ..HandleSpec::blank(TabletId(1), TABLE, ReplicaId(1))
        }));
        let safe = end(if event == Event::Unreplicated { 5 } else { 9 });
        tablet.set_safe(safe.pos.seq);
        tablet.set_safe_end(safe);
        tablet.set_lease(Arc::new(LeaseConditions { sets: vec![LeaseSet { needed: 0, runs: Vec::new() }] }));
        tablet.set_serving((event != Event::NoMasters).then_some(Epoch(1)));
        set_copies(&node, &[&tablet]);

        let server = Arc::downgrade(&node);
        match event {
            Event::Nothing | Event::Unreplicated | Event::Standby => {}
            Event::OpenPrepare => {
                tablet.overlay.set_prepared(prepare_of_all_rows(prepared).prepared(), Seq(0))
            }
            Event::NoMasters => node.resumed_as.store(1, Ordering::Release),
            Event::LeaseEnds => store.before_next_read(move || tablet.set_lease(Arc::default())),
            Event::NewEpoch => store.before_next_read(move || tablet.set_serving(Some(Epoch(2)))),
            Event::FloorPasses => {
                let floor = in_s(900);
                store.before_next_read(move || server.upgrade().unwrap().floors.raise(TABLE, floor));
            }
            Event::CopyLeaves => store.before_next_read(move || {
                let node = server.upgrade().unwrap();
                tablet.set_serving(None);
                node.directory.store(Arc::default());
                node.reader.store.clear_range(TABLE, &KeyRange::all()).unwrap();
            }),
        }
        let watches = Arc::new(Watches::new(Arc::clone(&node), Arc::clone(&opened.oplog)));
        let groups = Arc::new(Groups::new(Arc::clone(&node), opened.oplog));
        let at_ts = if event == Event::Standby { 0 } else { past.0 };
        Self { node, store, watches, groups, at_ts, past, _sequencer }
    }

    async fn read(&self, reader: &str) -> Result<&'static str, Status> {
        use v1::change_service_client::ChangeServiceClient;
        use v1::change_service_server::ChangeServiceServer;
        use v1::fragment_service_client::FragmentServiceClient;
        use v1::fragment_service_server::FragmentServiceServer;
        use v1::log_service_client::LogServiceClient;
        use v1::log_service_server::LogServiceServer;
        use v1::series_service_client::SeriesServiceClient;
        use v1::series_service_server::SeriesServiceServer;
        use v1::transaction_service_client::TransactionServiceClient;
        use v1::transaction_service_server::TransactionServiceServer;
        use v1::watch_service_client::WatchServiceClient;
        use v1::watch_service_server::WatchServiceServer;

        let (node, watches, table, at_ts) =
            (Arc::clone(&self.node), Arc::clone(&self.watches), "t".to_owned(), self.at_ts);
        let get = v1::GetRequest { table: table.clone(), key: KEY, ..Default::default() };
        let scan = v1::ScanRequest { table: table.clone(), at_ts, ..Default::default() };
        let groups = Arc::clone(&self.groups);
        let mut logs = client!(self, LogServiceClient<_>, LogServiceServer<_>, Topics { groups });
        let series = Series { node: Arc::clone(&node) };
        let mut series = client!(self, SeriesServiceClient<_>, SeriesServiceServer<_>, series);
        Ok(match reader {
            "newest" => self.call(Call::Get(get)).await?,
            "bounded" => {
                let consistency = v1::Consistency::Bounded as i32;
                self.call(Call::Get(v1::GetRequest { consistency, staleness_ms: 60_000, ..get })).await?
            }
            "get" => self.call(Call::Get(v1::GetRequest { at_ts, ..get })).await?,
            "scan" => self.call(Call::Scan(scan)).await?,
            "reverse" => self.call(Call::Scan(v1::ScanRequest { reverse: true, ..scan })).await?,
            "spans" => {
                let spans = vec![v1::Span { key: KEY, to: None }];
                let spans = encoded(&v1::SpansRequest { table, spans, at_ts, ..Default::default() });
                self.frame(v1::PipeRequest { spans, ..Default::default() }).await?
            }
            "edits" => {
                let (dialect, edits) = ("get".to_owned(), vec![Bytes::new()]);
                let edits = v1::EditRequest { table, dialect, key: KEY, edits, ..Default::default() };
                let edits = encoded(&v1::EditRequest { snapshot: true, at_ts, ..edits });
                self.frame(v1::PipeRequest { edits, ..Default::default() }).await?
            }
            "stream" => {
                let page = self.kv().scan(scan).await?.into_inner().message().await?.unwrap();
                found(!page.rows.is_empty(), page.position.is_some())
            }
            "fragment" => {
                let run =
                    v1::RunRequest { input: Some(v1::run_request::Input::Scan(scan)), ..Default::default() };
                let mut fragments =
                    client!(self, FragmentServiceClient<_>, FragmentServiceServer<_>, Fragments::new(node));
                let output = fragments.run(run).await?.into_inner();
                found(!output.rows.is_empty(), output.position.is_some())
            }
            "series" => {
                let range = Some(v1::SeriesRange { table, series: KEY, at_ts, ..Default::default() });
                let points =
                    series.query(v1::QueryRequest { range, ..Default::default() }).await?.into_inner();
                found(!points.points.is_empty(), points.position.is_some())
            }
            "spreads" => {
                let spreads = series.get_spreads(v1::GetSpreadsRequest { table, at_ts }).await?;
                found(!spreads.get_ref().spreads.is_empty(), false)
            }
            "entries" => {
                let all = entries_of(1);
                let request = v1::ReadEntriesRequest {
                    table,
                    from: all.start().clone(),
                    to: all.end().unwrap().clone(),
                };
                let mut transactions = client!(
                    self,
                    TransactionServiceClient<_>,
                    TransactionServiceServer<_>,
                    Transaction { node }
                );
                found(!transactions.read_entries(request).await?.get_ref().entries.is_empty(), false)
            }
            "changes" => {
                let (table_id, upto_ts) = (TABLE.0, self.past.0);
                let request = v1::ReadChangesRequest { table, table_id, upto_ts, ..Default::default() };
                let mut changes =
                    client!(self, ChangeServiceClient<_>, ChangeServiceServer<_>, Changes { node, watches });
                found(!changes.read_changes(request).await?.get_ref().changes.is_empty(), false)
            }
            "watch" => {
                let begin = Some(v1::watch_request::Begin::SnapshotTs(at_ts));
                let mut watch =
                    client!(self, WatchServiceClient<_>, WatchServiceServer<_>, Watch { node, watches });
                let mut stream =
                    watch.watch(v1::WatchRequest { table, begin, ..Default::default() }).await?.into_inner();
                loop {
                    if let Some(first) = stream.message().await?.unwrap().events.first() {
                        break found(first.key == KEY, false);
                    }
                }
            }
            "log" => {
                let read =
                    logs.read(v1::ReadRequest { table, topic: "0".into(), at_ts, ..Default::default() });
                found(!read.await?.into_inner().message().await?.unwrap().messages.is_empty(), false)
            }
            "topics" => {
                let page = logs.list_topics(v1::ListTopicsRequest { table, ..Default::default() }).await?;
                // More topics follow, so the listing ends early.
                found(!page.get_ref().next.is_empty(), false)
            }
            _ => panic!("there is no reader {reader}"),
        })
    }

    fn kv(&self) -> KvServiceClient<Gated<Admitted<KvServiceServer<Kv>>>> {
        let kv = Kv { node: Arc::clone(&self.node), tickets: Arc::default() };
        KvServiceClient::new(self.node.access.gate.layer().layer(Admitted(KvServiceServer::new(kv))))
    }

    async fn call(&self, call: Call) -> Result<&'static str, Status> {
        self.frame(v1::PipeRequest {
            calls: vec![v1::PipeCall { id: 1, call: Some(call) }],
            ..Default::default()
        })
        .await
    }

    async fn frame(&self, frame: v1::PipeRequest) -> Result<&'static str, Status> {
        let mut frames = tonic::Request::new(futures::stream::iter([frame]));
        frames.extensions_mut().insert(ConnectionInflow::new(self.node.extensions.get()));
        let mut answers = self.kv().pipe(frames).await?.into_inner();
        Ok(match answers.message().await?.unwrap().answers.remove(0).answer.unwrap() {
            Answer::Get(row) => found(row.found, row.position.is_some()),
            Answer::Scan(page) => {
                let page = v1::ScanResponse::decode(page).unwrap();
                found(!page.rows.is_empty(), page.position.is_some())
            }
            Answer::Edit(edits) => found(!edits.results[0].answer.is_empty(), edits.position.is_some()),
            Answer::Error(error) => return Err(ApiError::from(error).into()),
            other => panic!("no reader gives {other:?}"),
        })
    }
}

fn encoded(request: &impl prost::Message) -> Vec<v1::EncodedCall> {
    vec![v1::EncodedCall { id: 1, request: request.encode_to_vec().into() }]
}

/// The shape of the table that a reader needs, and its stored keys and values.
fn rows_for(reader: &str, written: Hlc) -> (TableShape, Vec<(Bytes, Bytes)>) {
    let (offset, value) = (Offset { ts: written, place: 0 }, Bytes::from_static(b"v"));
    let run = |chunk| RunKey { slot: 0, series: KEY, chunk, offset }.to_key();
    match reader {
        "edits" => (TableShape::Dialect, vec![(KEY, value)]),
        "entries" => (TableShape::Rows, vec![([entries_of(1).start(), &KEY[..]].concat().into(), value)]),
        "spreads" => (TableShape::Series, vec![(run(Chunk { block: 0, number: 2 }), value)]),
        "series" => {
            let (blocks, time_us) = (Blocks::of(Shape::SERIES).unwrap(), written.ms() * 1_000);
            let chunk = blocks.chunk_of(time_us);
            let points = Points::one(time_us, &[0.5]).encode(blocks.start_of(chunk));
            (TableShape::Series, vec![(run(chunk), points.into())])
        }
        "log" | "topics" => {
            let message = Message { value, ..Message::default() }.encode().unwrap();
            let row = |topic: usize| (message_key(topic.to_string().as_bytes(), 0, offset), message.clone());
            (TableShape::Log, (0..=crate::features::logs::limits::TOPICS_LISTED).map(row).collect())
        }
        _ => (TableShape::Rows, vec![(KEY, value)]),
    }
}

fn prepare_of_all_rows(ts: Hlc) -> Records {
    let (epoch, address) = (Epoch(1), Address { table: TABLE, key: KEY });
    let prepare = Prepare {
        id: PrepareId { ts, epoch, address: address.clone() },
        attempt: AttemptId { ts, epoch, token: Token { issued_ms: 1, client: 1, seq: 1 }, home: address },
        owner: Default::default(),
        reads: Default::default(),
        changes: vec![Change::RangeTombstone { from: Bytes::new(), to: None }],
        with_ttl: Vec::new(),
    };
    Checkpoint { prepares: vec![prepare], ..Checkpoint::default() }.into()
}

/// A dialect, and its only edit.
#[derive(Debug)]
struct GetKey;

impl TableDialect for GetKey {
    fn decode(self: Arc<Self>, _: &Bytes) -> Result<Box<dyn RowEdit>, Stop> {
        Ok(Box::new(Self))
    }

    fn tidy(self: Arc<Self>, _: &mut Rows<'_>, _: &Bytes) -> Result<Tidied, Stop> {
        Ok(Tidied::default())
    }

    fn keys_of(&self, _: &KeyRange) -> Option<KeyRange> {
        None
    }

    fn event(&self, _: &GroupChange, _: Context<'_, '_>) -> Result<Option<Bytes>, Stop> {
        Ok(None)
    }
}

impl RowEdit for GetKey {
    fn key(&self) -> &Bytes {
        static ROW: Bytes = KEY;
        &ROW
    }

    fn is_read(&self) -> bool {
        true
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        Vec::new()
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        Ok(rows.get(&KEY)?.unwrap_or_default())
    }
}
