//! Access tokens on real processes: a token for one table tries every call against another one; a revoked
//! token ends its streams; tokens work on without masters and after restarts.

use anyhow::{Context as _, Result, ensure};
use bytes::{Buf as _, BufMut as _, Bytes};
use ebla_client::{Client, Reason, Watch, WatchChange};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually};
use ebla_proto::access::{CALLS, Call, Credential, Line, Needs};
use ebla_proto::v1;
use ebla_tiers::{DEADLINE, limit};
use futures::StreamExt as _;
use prost::Message as _;
use serde_json::Value as Json;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};

/// The secret by which masters and servers know each other.
const SECRET: &str = "5b0f2f7d9d5c4f0fb3e1c1d8a7e6f5a45b0f2f7d9d5c4f0fb3e1c1d8a7e6f5a4";

/// The table that the token has no right to. Each of its keys and values has the word `secret` in it.
const TABLE: &str = "forbidden";

/// Calls that the token may make: they leave out what it may not know. On a line each call is refused by
/// itself.
const LISTS: [&str; 5] = [
    "AdminService.ListJobs",
    "HeatService.GetHeat",
    "HeatService.GetHeatHistory",
    "KvService.OpenLine",
    "LostService.ShowLost",
];

/// Calls about leases name no table, and are for every token that may write.
fn is_permitted(call: &Call) -> bool {
    call.needs == Needs::Token || LISTS.contains(&call.name().as_str()) || call.place == "any key"
}

/// Creates a token; gives its secret.
fn create(admin: &Cli, name: &str, rights: &[&str]) -> Result<String> {
    let allow = rights.iter().flat_map(|right| ["--allow", *right]);
    let created = admin.json(&["token", "create", name].into_iter().chain(allow).collect::<Vec<_>>());
    ensure!(created["unconfirmed_servers"] == serde_json::json!([]), "not every server knows it: {created}");
    Ok(created["secret"].as_str().context("the secret is printed")?.to_owned())
}

/// Messages as they are on the wire, so that one function makes every call.
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining()).to_vec()))
    }
}

/// The first message of the answer; empty when there is none.
async fn ask(line: &Line, call: &'static Call, request: Vec<u8>) -> Result<Vec<u8>, Status> {
    let mut grpc = Grpc::new(line.clone());
    grpc.ready().await.map_err(|error| Status::unknown(error.to_string()))?;
    let requests = Request::new(futures::stream::iter([request]));
    let answering = async {
        let path = PathAndQuery::from_static(call.path);
        let mut answers = grpc.streaming(requests, path, Raw).await?.into_inner();
        Ok(answers.message().await?.unwrap_or_default())
    };
    // A refusal must come. A permitted stream may stay silent.
    let patience = if is_permitted(call) { Duration::from_secs(10) } else { DEADLINE };
    timeout(patience, answering).await.unwrap_or_else(|_| Ok(Vec::new()))
}

/// What the token should not get, for calls that name something.
fn request(call: &str, tablets: &[u64]) -> Vec<u8> {
    let (name, key, room) = (TABLE.to_owned(), Bytes::from("secret-1"), Bytes::from("forbidden/secret-1"));
    let tables = vec![name.clone()];
    let (url, tablet_id) = ("file:///nonexistent".to_owned(), tablets[0]);
    let get = v1::GetRequest { table: name.clone(), key: key.clone(), ..Default::default() };
    let set = v1::SetOp { key: key.clone(), value: "changed".into(), ttl_ms: 0 };
    let op = v1::WriteOp { op: Some(v1::write_op::Op::Set(set)), condition: None };
    let part = v1::CommitPart { table: name.clone(), ops: vec![op.clone()], ..Default::default() };
    let commit = v1::CommitRequest { parts: vec![part], ..Default::default() };
    let write = v1::WriteRequest { table: name.clone(), ops: vec![op], ..Default::default() };
    let scan = v1::ScanRequest { table: name.clone(), ..Default::default() };
    let series = Some(v1::SeriesRange { table: name.clone(), ..Default::default() });
    let (feed, search) =
        (format!("{name}.search"), v1::SearchRequest { table: name.clone(), ..Default::default() });
    match call {
        "AdminService.ChangeTable" => {
            v1::ChangeTableRequest { name, split_load: Some(0), ..Default::default() }.encode_to_vec()
        }
        "AdminService.ChangeTableKey" => v1::ChangeTableKeyRequest { name, action: 1 }.encode_to_vec(),
        "AdminService.CreateBackup" => {
            v1::CreateBackupRequest { url, tables, ..Default::default() }.encode_to_vec()
        }
        "AdminService.CreateTable" => {
            v1::CreateTableRequest { name: "forbidden-2".to_owned(), ..Default::default() }.encode_to_vec()
        }
        "AdminService.DescribeTable" => v1::DescribeTableRequest { name }.encode_to_vec(),
        "AdminService.DescribeTablet" => v1::DescribeTabletRequest { id: tablet_id }.encode_to_vec(),
        "AdminService.DropTable" => v1::DropTableRequest { name, ..Default::default() }.encode_to_vec(),
        "AdminService.ExplainTablet" => v1::ExplainTabletRequest { tablet_id }.encode_to_vec(),
        "AdminService.ListTablets" => {
            v1::ListTabletsRequest { table: name, ..Default::default() }.encode_to_vec()
        }
        "AdminService.CheckJob" => {
            let wanted = v1::MoveTabletRequest { tablet_id, from_server_id: 1, to_server_id: 2 };
            let job = Some(v1::check_job_request::Job::MoveTablet(wanted));
            v1::CheckJobRequest { job }.encode_to_vec()
        }
        "AdminService.MergeTablets" => {
            v1::MergeTabletsRequest { tablet_id, other_tablet_id: tablets[1] }.encode_to_vec()
        }
        "AdminService.MoveTablet" => {
            v1::MoveTabletRequest { tablet_id, from_server_id: 1, to_server_id: 2 }.encode_to_vec()
        }
        "AdminService.ReconfigureTable" => {
            v1::ReconfigureTableRequest { name, retention_ms: Some(1), ..Default::default() }.encode_to_vec()
        }
        "AdminService.DrillBackup" => {
            v1::DrillBackupRequest { url, tables, ..Default::default() }.encode_to_vec()
        }
        "AdminService.RestoreBackup" => {
            v1::RestoreBackupRequest { url, tables, ..Default::default() }.encode_to_vec()
        }
        "AdminService.SplitTablet" => {
            v1::SplitTabletRequest { tablet_id, split_keys: vec![key] }.encode_to_vec()
        }
        "AdminService.TransferLeader" => {
            v1::TransferLeaderRequest { tablet_id, server_id: 1 }.encode_to_vec()
        }
        "HoldService.CreateHold" => v1::CreateHoldRequest {
            table: name,
            kind: 1,
            name: "w".to_owned(),
            at_ts: 1,
            ..Default::default()
        }
        .encode_to_vec(),
        "HoldService.DropHold" => {
            v1::DropHoldRequest { table: name, kind: 1, name: "w".to_owned() }.encode_to_vec()
        }
        "HoldService.MoveHold" => {
            v1::MoveHoldRequest { table: name, name: "w".to_owned(), at_ts: 1 }.encode_to_vec()
        }
        "QuotaService.SetQuota" => {
            v1::SetQuotaRequest { table: name, prefix: key, bytes_max: Some(1) }.encode_to_vec()
        }
        "UsageService.GetUsage" => v1::GetUsageRequest { table: name, ..Default::default() }.encode_to_vec(),
        "KvService.Get" => get.encode_to_vec(),
        "KvService.GetMany" => {
            v1::GetManyRequest { table: name, keys: vec![key], ..Default::default() }.encode_to_vec()
        }
        "KvService.GetOutcome" => {
            v1::GetOutcomeRequest { table: name, key, ..Default::default() }.encode_to_vec()
        }
        "KvService.Pipe" => {
            use v1::pipe_call::Call;
            let calls = [Call::Get(get), Call::Write(write), Call::Scan(scan)];
            let calls = (1..).zip(calls).map(|(id, call)| v1::PipeCall { id, call: Some(call) }).collect();
            let spans = vec![v1::Span { key: key.clone(), to: None }];
            let lock = v1::LockRequest { table: name.clone(), spans: spans.clone(), ..Default::default() };
            let transactions = [
                (4, v1::transaction_call::Call::Commit(commit.encode_to_vec().into())),
                (5, v1::transaction_call::Call::Lock(lock.encode_to_vec().into())),
            ];
            let edit = v1::EditRequest { table: name.clone(), edits: vec![key], ..Default::default() };
            let spans = v1::SpansRequest { table: name, spans, ..Default::default() };
            v1::PipeRequest {
                calls,
                transactions: transactions
                    .map(|(id, call)| v1::TransactionCall { id, call: Some(call) })
                    .into(),
                edits: vec![v1::EncodedCall { id: 6, request: edit.encode_to_vec().into() }],
                spans: vec![v1::EncodedCall { id: 7, request: spans.encode_to_vec().into() }],
                message_bytes_max: 0,
            }
            .encode_to_vec()
        }
        "KvService.Scan" => scan.encode_to_vec(),
        "KvService.Write" => write.encode_to_vec(),
        "LogService.Consume" => {
            let join = v1::JoinGroup { table: name, group: key, ..Default::default() };
            v1::ConsumeRequest { request: Some(v1::consume_request::Request::Join(join)) }.encode_to_vec()
        }
        "LogService.DeleteGroup" => {
            v1::DeleteGroupRequest { table: name, group: key, ..Default::default() }.encode_to_vec()
        }
        "LogService.ListDeadLetters" => {
            v1::ListDeadLettersRequest { table: name, group: key, ..Default::default() }.encode_to_vec()
        }
        "LogService.ListGroups" => {
            v1::ListGroupsRequest { table: name, ..Default::default() }.encode_to_vec()
        }
        "LogService.ListTopics" => {
            v1::ListTopicsRequest { table: name, ..Default::default() }.encode_to_vec()
        }
        "LogService.Read" => v1::ReadRequest { table: name, ..Default::default() }.encode_to_vec(),
        "LogService.SetGroup" => {
            v1::SetGroupRequest { table: name, group: key, tries_max: 1, ..Default::default() }
                .encode_to_vec()
        }
        "LostService.ListLost" => v1::ListLostRequest { table: name, ..Default::default() }.encode_to_vec(),
        "LostService.ShowLost" => v1::ShowLostRequest { id: 1 }.encode_to_vec(),
        "RoomService.Publish" => v1::PublishRequest { room, ..Default::default() }.encode_to_vec(),
        "RoomService.PublishStream" => {
            let calls = vec![v1::PublishCall { id: 1, room, message: key, ..Default::default() }];
            v1::PublishStreamRequest { calls }.encode_to_vec()
        }
        "RoomService.Subscribe" => {
            v1::SubscribeRequest { id: 1, join: vec![room], ..Default::default() }.encode_to_vec()
        }
        "RoomService.Who" => v1::WhoRequest { room, ..Default::default() }.encode_to_vec(),
        "RightsService.CheckRight" => {
            v1::CheckRightRequest { table: name, ..Default::default() }.encode_to_vec()
        }
        "ChangeService.ReadChanges" => {
            v1::ReadChangesRequest { table: name, ..Default::default() }.encode_to_vec()
        }
        "FeedService.Verify" => v1::VerifyRequest { feed, ..Default::default() }.encode_to_vec(),
        "FeedService.Wait" => v1::WaitRequest { feed, ..Default::default() }.encode_to_vec(),
        "SearchService.Search" => search.encode_to_vec(),
        "SearchService.SearchPart" => {
            v1::SearchPartRequest { search: Some(search), ..Default::default() }.encode_to_vec()
        }
        "SeriesService.GetSpreads" => {
            v1::GetSpreadsRequest { table: name, ..Default::default() }.encode_to_vec()
        }
        "SeriesService.ListSeries" => v1::ListSeriesRequest { range: series }.encode_to_vec(),
        "SeriesService.Query" => v1::QueryRequest { range: series, ..Default::default() }.encode_to_vec(),
        "SeriesService.SpreadSeries" => v1::SpreadSeriesRequest { table: name, series: key }.encode_to_vec(),
        "SplitService.SuggestSplit" => {
            v1::SuggestSplitRequest { tablet_id, parts: 2, by_load: false }.encode_to_vec()
        }
        "VerifyService.VerifyTablet" => {
            v1::VerifyTabletRequest { tablet_id, ..Default::default() }.encode_to_vec()
        }
        "DefinitionService.Define" => v1::DefineRequest { table: name, ..Default::default() }.encode_to_vec(),
        "DefinitionService.EditTables" => {
            v1::EditTablesRequest { edits: vec![v1::TableEdit { name, ..Default::default() }] }
                .encode_to_vec()
        }
        "DefinitionService.PrepareTables" => {
            let edits = v1::EditTablesRequest { edits: vec![v1::TableEdit { name, ..Default::default() }] };
            v1::PrepareTablesRequest { edits: Some(edits), commit: None }.encode_to_vec()
        }
        "DefinitionService.ResolveTables" => {
            v1::ResolveTablesRequest { tables: vec![name], ..Default::default() }.encode_to_vec()
        }
        "WaitService.WaitEdit" => {
            v1::EditRequest { table: name, edits: vec![key], ..Default::default() }.encode_to_vec()
        }
        "FileService.Put" => {
            let header =
                v1::PutHeader { bucket: name, path: "a".into(), size: Some(1 << 20), ..Default::default() };
            v1::PutRequest { header: Some(header), ..Default::default() }.encode_to_vec()
        }
        "FileService.AbortUpload" | "FileService.CommitUpload" => {
            v1::AbortUploadRequest { bucket: name, path: "a".into(), upload: "0".repeat(32) }.encode_to_vec()
        }
        // They all begin with these two fields.
        _ if call.starts_with("FileService.") => {
            v1::DeleteFileRequest { bucket: name, path: "a".into(), ..Default::default() }.encode_to_vec()
        }
        "TransactionService.Commit" => commit.encode_to_vec(),
        "TransactionService.CommitStream" => {
            v1::CommitChunk { request: Some(commit), is_last: true }.encode_to_vec()
        }
        "TransactionService.Lock" => {
            v1::LockRequest { table: name, spans: vec![v1::Span { key, to: None }], ..Default::default() }
                .encode_to_vec()
        }
        // The others begin with their table.
        _ if call.starts_with("TransactionService.") => {
            v1::RenewRequest { table: name, key, ..Default::default() }.encode_to_vec()
        }
        "WatchService.Watch" => v1::WatchRequest { table: name, ..Default::default() }.encode_to_vec(),
        _ => Vec::new(),
    }
}

/// Why the calls of a frame failed. Their answers may come in several frames.
async fn reasons(line: &Line, frame: &[u8]) -> Result<Vec<String>> {
    let frames = futures::stream::iter([v1::PipeRequest::decode(frame)?]);
    let mut server = v1::kv_service_client::KvServiceClient::new(line.clone());
    let (mut frames, mut answers) = (server.pipe(frames).await?.into_inner(), Vec::new());
    while let Some(frame) = timeout(DEADLINE, frames.message()).await?? {
        answers.extend(frame.answers);
    }
    let reason = |answer: v1::PipeAnswer| match answer.answer {
        Some(v1::pipe_answer::Answer::Error(error)) => error.reason,
        other => format!("it did not fail: {other:?}"),
    };
    Ok(answers.into_iter().map(reason).collect())
}

fn has(bytes: &[u8], word: &str) -> bool {
    bytes.windows(word.len()).any(|window| window == word.as_bytes())
}

/// What is there of the table that the token has no right to.
fn state(admin: &Cli) -> Json {
    let tablets = admin.json(&["tablet", "list", TABLE]);
    let ids: Vec<_> = tablets.as_array().into_iter().flatten().map(|tablet| tablet["id"].clone()).collect();
    let tables = admin.json(&["table", "list"]);
    let names: Vec<_> = tables.as_array().into_iter().flatten().map(|table| table["name"].clone()).collect();
    serde_json::json!({ "tablets": ids, "tables": names, "rows": admin.json(&["range", TABLE]) })
}

#[test]
fn a_token_for_one_table_gets_nothing_of_another() -> Result<()> {
    let (dev, runtime) = (Dev::start_asking()?, Runtime::new()?);
    let admin = dev.cli();
    let _ = admin.run(&["table", "create", TABLE, "--split-at", "secret-2"]).expect(exit::OK);
    let _ = admin.run(&["table", "create", "allowed"]).expect(exit::OK);
    for key in ["secret-1", "secret-3"] {
        let _ = admin.run(&["set", TABLE, key, "a secret value"]).expect(exit::OK);
    }
    let _ = admin.run(&["search", "set", TABLE]).expect(exit::OK);
    let worker = admin.json(&["worker", "list"])[0]["address"].as_str().context("a worker runs")?.to_owned();
    let secret = create(&admin, "of-one", &["read,write,operate allowed", "room allowed"])?;
    let before = state(&admin);
    let tablets: Vec<u64> =
        before["tablets"].as_array().into_iter().flatten().filter_map(Json::as_u64).collect();
    ensure!(tablets.len() == 2, "the table has two tablets: {before}");

    let credential = Credential::new(&secret)?;
    let mut lines = Vec::new();
    for address in [&dev.node.address, &dev.servers[0], &worker] {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
        lines.push(credential.on(runtime.block_on(endpoint.connect())?));
    }
    for call in CALLS.iter().filter(|call| call.needs != Needs::Nothing) {
        let name = call.name();
        let mut is_refused = false;
        for line in &lines {
            match runtime.block_on(ask(line, call, request(&name, &tablets))) {
                Ok(answer) if has(&answer, "PERMISSION_DENIED") => {
                    is_refused = true;
                    ensure!(!has(&answer, "secret"), "the refusal of {name} names a key");
                }
                Ok(answer) => {
                    ensure!(
                        !has(&answer, "secret") && !has(&answer, TABLE),
                        "{name} tells of the other table"
                    );
                }
                Err(status) => {
                    is_refused |= status.code() == Code::PermissionDenied;
                    // The token does not learn that the feed exists.
                    is_refused |= status.code() == Code::NotFound && name.starts_with("FeedService.");
                    ensure!(!has(status.message().as_bytes(), "secret"), "the refusal of {name} names a key");
                }
            }
        }
        ensure!(is_refused || is_permitted(call), "{name} was not refused");
    }
    assert_eq!(state(&admin), before);
    let refusals = runtime.block_on(reasons(&lines[1], &request("KvService.Pipe", &tablets)))?;
    assert_eq!(refusals, ["PERMISSION_DENIED"; 7], "each call of a frame is refused by itself");

    // The same token is good for its own table.
    let own = dev.cli().with_environment(&[("EBLA_TOKEN", secret)]);
    let _ = own.run(&["set", "allowed", "k", "v"]).expect(exit::OK);
    assert_eq!(own.run(&["get", "allowed", "k"]).expect(exit::OK).text(), "v\n");
    assert_eq!(own.json(&["range", "allowed"]).as_array().map(Vec::len), Some(1));
    assert_eq!(own.json(&["table", "list"]).as_array().map(Vec::len), Some(1));
    let bench = ["bench", "--rows", "10", "--duration", "100ms"];
    let refused = own.run(&bench).expect(exit::FAILED).saying(&["`operate bench-"]);
    ensure!(!refused.to_string().contains("may be left"), "there is no table: {refused}");
    let told = admin.run(&["audit", "tail", "--lines", "1000", "-o", "jsonl"]).expect(exit::OK).json_lines();
    let is_refusal = |line: &&Json| line["identity"] == "of-one" && line["result"] == "refused";
    ensure!(told.iter().filter(is_refusal).count() > 40, "the audit log lacks refusals: {told:#?}");
    ensure!(told.iter().any(|line| line["call"] == "AccessService.CreateToken" && line["result"] == "ok"));
    Ok(())
}

/// Why a command with a token fails.
fn reason(cluster: &Cluster, secret: &str, args: &[&str]) -> Json {
    let cli = Cli::new(&cluster.server_endpoints()).with_environment(&[("EBLA_TOKEN", secret.to_owned())]);
    cli.run(&[args, &["-o", "json"]].concat()).error()["reason"].clone()
}

#[test]
fn tokens_outlive_masters_and_a_revocation_ends_streams_in_time() -> Result<()> {
    let (mut cluster, runtime) = (Cluster::start_asking(SECRET, &[])?, Runtime::new()?);
    let admin = cluster.cli();
    let _ = admin.run(&["table", "create", "t"]).expect(exit::OK);
    let _ = admin.run(&["set", "t", "k", "v"]).expect(exit::OK);
    let stays = create(&admin, "stays", &["read t"])?;
    let goes = create(&admin, "goes", &["read t", "room t"])?;
    assert_eq!(reason(&cluster, &stays, &["top"]), "PERMISSION_DENIED");
    let misspelled = ["token", "create", "m", "--allow", "read t", "--allow", "read tt", "--allow", "room r"];
    let note = admin.run(&misspelled).expect(exit::OK).saying(&["no table tt"]);
    ensure!(!note.to_string().contains("no table t ") && !note.to_string().contains("no table r"));

    let endpoints = [cluster.master_endpoints(), cluster.server_endpoints()];
    let auditor = Client::builder().endpoints(endpoints.clone()).token(SECRET);
    let auditor = runtime.block_on(auditor.connect())?;
    let mut log = runtime.block_on(auditor.audit_log(1, true))?;
    let client = runtime.block_on(Client::builder().endpoints(endpoints).token(&goes).connect())?;
    let mut subscriber = runtime.block_on(client.subscriber())?;
    runtime.block_on(subscriber.join(["t/k"]))?;
    let mut events = runtime.block_on(async { client.watch("t", Watch::default()) })?;
    let first = runtime.block_on(async { timeout(DEADLINE, events.next()).await })?;
    let first = first.context("the watch begins")??;
    ensure!(matches!(first.change, WatchChange::Resolved { .. }), "{first:?} comes first");
    let revoked = Instant::now();
    let answer = admin.json(&["token", "revoke", "goes"]);
    ensure!(answer["unconfirmed_servers"] == serde_json::json!([]), "not every server knows it: {answer}");
    let end = runtime.block_on(async {
        let mut errors = events.filter_map(|event| futures::future::ready(event.err()));
        timeout(DEADLINE, errors.next()).await
    })?;
    assert_eq!(end.context("the watch ends with an error")?.reason(), Reason::Unauthenticated);
    let end = runtime.block_on(async { timeout(DEADLINE, subscriber.next()).await })?;
    assert_eq!(end.err().map(|error| error.reason()), Some(Reason::Unauthenticated));
    let took = revoked.elapsed();
    ensure!(took < limit(Duration::from_secs(2)), "the streams went on for {took:?}");

    cluster.masters[0].process().kill()?;
    let cli = Cli::new(&cluster.server_endpoints());
    let reader = cli.with_environment(&[("EBLA_TOKEN", stays.clone())]);
    assert_eq!(reader.run(&["get", "t", "k"]).expect(exit::OK).text(), "v\n");
    assert_eq!(reason(&cluster, &goes, &["get", "t", "k"]), "UNAUTHENTICATED");

    // It knows them from its disk: no master can tell it.
    cluster.servers[0].kill_and_restart()?;
    eventually("the server knows its tokens again", DEADLINE, || {
        reason(&cluster, &stays, &["get", "other", "k"]) == "PERMISSION_DENIED"
    })?;
    assert_eq!(reason(&cluster, &goes, &["get", "t", "k"]), "UNAUTHENTICATED");

    // A reader who follows its audit log hears of that, too.
    let told = async {
        while let Some(line) = log.further.next().await {
            if line.is_ok_and(|line| line.line.contains("no right to a table other")) {
                return true;
            }
        }
        false
    };
    ensure!(runtime.block_on(async { timeout(DEADLINE, told).await })?, "the audit log ended");
    Ok(())
}
