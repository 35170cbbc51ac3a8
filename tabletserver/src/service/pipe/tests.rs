//! Pipes of a server whose sequencer is the test.

use super::super::Kv;
use super::super::requests::{Admitted, ConnectionInflow};
use super::*;
use crate::host::backpressure::DEBT_FULL;
use crate::shared_by_tests::{open_asking_server, set_copies, set_routes};
use crate::tablet::pipeline::Ask;
use crate::tablet::tablets::{HandleSpec, Lag, TabletHandle};
use ebla_kernel::ids::{Epoch, ReplicaId, Seq, TableId, TabletId};
use ebla_kernel::lease::{LeaseConditions, LeaseSet};
use ebla_kernel::meta::TokenLimits;
use ebla_kernel::op::Action;
use ebla_proto::v1::kv_service_client::KvServiceClient;
use ebla_proto::v1::kv_service_server::KvServiceServer;
use ebla_proto::v1::write_op::Op;
use ebla_proto::v1::{CallError, Consistency, RouteMap, SetOp, Table, TableSpec, WriteOp};
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::{Request, Streaming};
use tower::Layer as _;

/// Lets a server serve a table of one tablet.
fn serve(node: &Node, table: &str) {
    // Without old versions, a scan would begin again whenever the clock moves.
    let spec = Some(TableSpec { retention_ms: 3_600_000, ..TableSpec::default() });
    let tables = vec![Table { id: 7, name: table.to_owned(), spec, ..Table::default() }];
    set_routes(&node.routes, RouteMap { tables, ..RouteMap::default() });
    let tablet = TabletHandle::new(HandleSpec::blank(TabletId(1), TableId(7), ReplicaId(1)));
    tablet.set_serving(Some(Epoch(1)));
    set_copies(node, &[&Arc::new(tablet)]);
}

/// A call of each kind.
fn calls(table: &str) -> [Call; 3] {
    let (table, key) = (table.to_owned(), Bytes::from_static(b"k"));
    let set = SetOp { key: key.clone(), value: Bytes::from_static(b"v"), ttl_ms: 0 };
    let ops = vec![WriteOp { op: Some(Op::Set(set)), condition: None }];
    [
        Call::Get(GetRequest { table: table.clone(), key, ..GetRequest::default() }),
        Call::Write(WriteRequest { table: table.clone(), ops, ..WriteRequest::default() }),
        Call::Scan(ScanRequest { table, ..ScanRequest::default() }),
    ]
}

/// Opens a stream of calls.
async fn open(
    node: &Arc<Node>,
    secret: &str,
    frames: impl Stream<Item = PipeRequest> + Send + 'static,
) -> Streaming<PipeResponse> {
    let services = KvServiceServer::new(Kv { node: Arc::clone(node), tickets: Arc::default() });
    let mut client = KvServiceClient::new(node.access.gate.layer().layer(Admitted(services)));
    let mut request = Request::new(frames);
    request.metadata_mut().insert("authorization", format!("Bearer {secret}").parse().unwrap());
    request.extensions_mut().insert(ConnectionInflow::new(node.extensions.get()));
    client.pipe(request).await.unwrap().into_inner()
}

fn frame(calls: impl IntoIterator<Item = Call>) -> PipeRequest {
    let calls = (0..).zip(calls).map(|(id, call)| PipeCall { id, call: Some(call) });
    PipeRequest { calls: calls.collect(), ..PipeRequest::default() }
}

/// Why so many calls of a frame failed.
async fn errors(answers: &mut Streaming<PipeResponse>, count: usize) -> Vec<CallError> {
    let mut errors = BTreeMap::new();
    while errors.len() < count {
        for PipeAnswer { id, answer } in answers.message().await.unwrap().unwrap().answers {
            let Some(WireAnswer::Error(error)) = answer else { panic!("no table is here: {answer:?}") };
            errors.insert(id, error);
        }
    }
    errors.into_values().collect()
}

#[tokio::test]
async fn each_call_of_a_frame_needs_its_right() {
    let dir = tempfile::tempdir().unwrap();
    let (node, secret, _asked) = open_asking_server(dir.path(), "read,write own", TokenLimits::default());
    let frames = futures::stream::iter([frame(calls("own").into_iter().chain(calls("other")))]);
    let errors = errors(&mut open(&node, &secret, frames).await, 6).await;
    let (passed, refused) = ("UNAVAILABLE", "PERMISSION_DENIED");
    let expected = [passed, passed, passed, refused, refused, refused];
    assert_eq!(errors.into_iter().map(|error| error.reason).collect::<Vec<_>>(), expected);
}

#[tokio::test]
async fn a_call_above_the_limit_is_refused_and_the_stream_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let limits = TokenLimits { requests_per_s: 3, ..TokenLimits::default() };
    let (node, secret, _asked) = open_asking_server(dir.path(), "read,write own", limits);
    let (frames, sent) = futures::channel::mpsc::unbounded();
    let mut answers = open(&node, &secret, sent).await;
    frames.unbounded_send(frame(calls("own").into_iter().chain(calls("own")))).unwrap();
    let told = errors(&mut answers, 6).await;
    let reasons: Vec<&str> = told.iter().map(|error| error.reason.as_str()).collect();
    let (passed, refused) = ("UNAVAILABLE", "RATE_LIMITED");
    assert_eq!(reasons, [passed, passed, passed, refused, refused, refused]);

    let wait = ApiError::from(told[3].clone()).retry_after().unwrap();
    assert!(wait <= Duration::from_millis(334), "{wait:?}");
    tokio::time::sleep(wait).await;
    frames.unbounded_send(frame(calls("own").into_iter().take(1))).unwrap();
    assert_eq!(errors(&mut answers, 1).await[0].reason, passed);
}

#[tokio::test]
async fn the_writes_of_a_frame_are_taken_together() {
    let dir = tempfile::tempdir().unwrap();
    let (node, secret, asked) = open_asking_server(dir.path(), "read,write own", TokenLimits::default());
    serve(&node, "own");
    let ([_, write, _], [denied, ..]) = (calls("own"), calls("other"));
    let mixed = [write.clone(), denied, write.clone(), write];
    let mut frames = open(&node, &secret, futures::stream::iter([frame(mixed)])).await;
    // The call that is refused is answered at once.
    assert_eq!(frames.message().await.unwrap().unwrap().answers.len(), 1);
    assert_eq!(asked.try_recv().unwrap().all.len(), 3);
    assert!(asked.is_empty());
}

#[tokio::test]
async fn backpressure_delays_writes_in_their_order_refuses_them_when_full_and_lets_reads_pass() {
    let dir = tempfile::tempdir().unwrap();
    let (node, secret, asked) = open_asking_server(dir.path(), "read,write own", TokenLimits::default());
    serve(&node, "own");
    let [get, Call::Write(small), _] = calls("own") else { panic!("the second call writes") };
    let set = SetOp { key: Bytes::from_static(b"k"), value: vec![0; 200_000].into(), ttl_ms: 0 };
    let ops = vec![WriteOp { op: Some(Op::Set(set)), condition: None }];
    let large = WriteRequest { ops, ..small.clone() };
    let (frames, sent) = futures::channel::mpsc::unbounded();
    let mut answers = open(&node, &secret, sent).await;

    node.disk.backpressure.set_level(DEBT_FULL);
    frames.unbounded_send(frame([Call::Write(small.clone())])).unwrap();
    assert_eq!(errors(&mut answers, 1).await[0].reason, "OVERLOADED");

    node.disk.backpressure.set_level(DEBT_FULL - 1);
    let began = std::time::Instant::now();
    frames.unbounded_send(frame([Call::Write(large), Call::Write(small), get])).unwrap();
    assert_eq!(answers.message().await.unwrap().unwrap().answers[0].id, 2);
    assert!(asked.is_empty());
    while asked.is_empty() {
        // The stream runs only while its client reads.
        tokio::time::timeout(Duration::from_millis(5), answers.message()).await.unwrap_err();
    }
    assert!(began.elapsed() > Duration::from_millis(180), "200 KB at 1 MiB a second");
    let is_large = |request: &crate::tablet::pipeline::Request| match &request.ask {
        Ask::Write { ops, .. } => matches!(&ops[0].action, Action::Set { value, .. } if value.len() > 1),
        _ => panic!("only writes were sent"),
    };
    let taken: Vec<_> = asked.try_iter().flat_map(|requests| requests.all).collect();
    assert_eq!(taken.iter().map(is_large).collect::<Vec<_>>(), [true, false]);
}

#[tokio::test]
async fn a_scan_whose_client_reads_nothing_holds_no_garbage_back() {
    let dir = tempfile::tempdir().unwrap();
    let (node, secret, asked) = open_asking_server(dir.path(), "read,write own", TokenLimits::default());
    serve(&node, "own");
    node.clock.extend_bound().unwrap();
    let ([.., scan], [denied, ..]) = (calls("own"), calls("other"));
    let mut answers = open(&node, &secret, futures::stream::iter([frame([scan, denied])])).await;
    assert_eq!(errors(&mut answers, 1).await[0].reason, "PERMISSION_DENIED");
    tokio::task::yield_now().await;
    let (table, never) = (node.table("own").unwrap().id, ebla_kernel::hlc::Hlc::MAX);
    let held_at = || node.pins.held_at(table, node.floors.floor(table));
    assert!(held_at() < never, "it waits for writes");

    let Reply::Once(barrier) = asked.try_recv().unwrap().all.remove(0).reply else { panic!("a task asks") };
    barrier.send(Answer::Reached).unwrap();
    tokio::task::yield_now().await;
    assert_eq!(held_at(), never);
    assert_eq!(answers.message().await.unwrap().unwrap().answers[0].id, 0);
}

#[tokio::test]
async fn the_reads_of_a_client_that_has_left_do_not_run() {
    let dir = tempfile::tempdir().unwrap();
    let (node, secret, asked) = open_asking_server(dir.path(), "read own", TokenLimits::default());
    serve(&node, "own");
    node.clock.extend_bound().unwrap();
    let ([Call::Get(get), ..], [denied, ..]) = (calls("own"), calls("other")) else { panic!("no get") };
    let waits = Call::Get(GetRequest { consistency: Consistency::Snapshot as i32, ..get });
    let mut answers = open(&node, &secret, futures::stream::iter([frame([waits, denied])])).await;
    assert_eq!(errors(&mut answers, 1).await[0].reason, "PERMISSION_DENIED");
    drop(answers);
    tokio::task::yield_now().await;
    assert!(asked.is_empty(), "the read has asked the sequencer");
}

#[tokio::test]
async fn an_answer_and_a_few_writes_do_not_wait_for_all_frames_that_follow() {
    const FEW: usize = limits::PIPE_CALLS_WORTH_A_FRAME;
    let dir = tempfile::tempdir().unwrap();
    let (node, secret, asked) = open_asking_server(dir.path(), "read,write own", TokenLimits::default());
    serve(&node, "own");
    let ([_, write, _], [denied, ..]) = (calls("own"), calls("other"));
    let calls = std::iter::once(denied).chain(std::iter::repeat_n(write, 4 * FEW));
    let sent = futures::stream::iter(calls.map(|call| frame([call])));
    let mut answers = open(&node, &secret, sent).await;
    assert_eq!(answers.message().await.unwrap().unwrap().answers.len(), 1);
    assert_eq!(asked.try_recv().unwrap().all.len(), FEW - 1);
}

/// A write of a value of this length.
fn long_write(table: &str, bytes: usize) -> Call {
    let set = SetOp { key: Bytes::from_static(b"k"), value: vec![0; bytes].into(), ttl_ms: 0 };
    let ops = vec![WriteOp { op: Some(Op::Set(set)), condition: None }];
    Call::Write(WriteRequest { table: table.to_owned(), ops, ..WriteRequest::default() })
}

/// Lets a pipe run for a moment, in which it must answer nothing.
async fn run_unanswered(answers: &mut Streaming<PipeResponse>) {
    tokio::time::timeout(Duration::from_millis(30), answers.message()).await.unwrap_err();
}

#[tokio::test]
async fn a_frame_is_read_only_when_earlier_writes_have_left_it_memory() {
    let dir = tempfile::tempdir().unwrap();
    let (node, secret, asked) = open_asking_server(dir.path(), "read,write own", TokenLimits::default());
    serve(&node, "own");
    let frames = futures::stream::iter([(); 3].map(|()| frame([long_write("own", 8_000_000)])));
    let mut answers = open(&node, &secret, frames).await;
    while asked.len() < 2 {
        run_unanswered(&mut answers).await;
    }
    run_unanswered(&mut answers).await;
    assert_eq!(asked.len(), 2);

    let Reply::Stream { call, to } = asked.try_recv().unwrap().all.remove(0).reply else {
        panic!("a pipe asks")
    };
    to.send([(call, Answer::Unknown)].into_iter().collect()).unwrap();
    assert_eq!(answers.message().await.unwrap().unwrap().answers.len(), 1);
    while asked.len() < 2 {
        run_unanswered(&mut answers).await;
    }
}

#[tokio::test]
async fn writes_wait_for_the_copies_of_their_tablet_and_are_refused_in_time() {
    let dir = tempfile::tempdir().unwrap();
    let (node, secret, asked) = open_asking_server(dir.path(), "read,write own", TokenLimits::default());
    serve(&node, "own");
    let tablet = node.locate(&node.table("own").unwrap(), b"k").unwrap();
    let sets = [LeaseSet { needed: 0, runs: std::iter::empty().collect() }].into_iter().collect();
    tablet.set_lease(Arc::new(LeaseConditions { sets }));
    let mut lag = Lag::default();
    lag.append(32 << 20);
    lag.publish(node.clock.tick(), (Seq(0), Seq(1)), &tablet.tail.credit);

    let [get, Call::Write(write), _] = calls("own") else { panic!("the second call writes") };
    let hasty = WriteRequest { timeout_ms: 20, ..write.clone() };
    let (frames, sent) = futures::channel::mpsc::unbounded();
    let mut answers = open(&node, &secret, sent).await;
    frames.unbounded_send(frame([Call::Write(hasty)])).unwrap();
    assert_eq!(errors(&mut answers, 1).await[0].reason, "OVERLOADED");
    frames.unbounded_send(frame([Call::Write(write), get])).unwrap();
    assert_eq!(answers.message().await.unwrap().unwrap().answers[0].id, 1);
    run_unanswered(&mut answers).await;
    assert!(asked.is_empty());

    lag.publish(node.clock.tick(), (Seq(1), Seq(1)), &tablet.tail.credit);
    while asked.is_empty() {
        run_unanswered(&mut answers).await;
    }
}
