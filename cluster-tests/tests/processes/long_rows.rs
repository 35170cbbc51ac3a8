//! Long rows on real processes: many of them travel on one connection, and a stock gRPC client, which
//! takes messages of 4 MiB, scans and watches everything but longer rows, and those in parts.

use anyhow::{Context as _, Result, bail, ensure};
use bytes::{Bytes, BytesMut};
use ebla_client::{Action, Batch, Cause, Client, Condition, Consistency, Scan, WriteOptions, v1};
use ebla_cluster_tests::cluster::Dev;
use ebla_proto::message::MESSAGE_BYTES;
use ebla_proto::v1::kv_service_client::KvServiceClient;
use ebla_proto::v1::pipe_answer::Answer;
use ebla_proto::v1::pipe_call::Call;
use ebla_proto::v1::watch_service_client::WatchServiceClient;
use ebla_tiers::{DEADLINE, size};
use futures::TryStreamExt as _;
use futures::future::try_join_all;
use prost::Message as _;
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::transport::Channel;

/// Lengths of values about the limit, the longest value, and short ones between.
const LENGTHS: [usize; 8] =
    [5, MESSAGE_BYTES - 20_000, 300_000, MESSAGE_BYTES + 1, 7, 3 << 20, 8 << 20, MESSAGE_BYTES - 10];

fn value(at: usize, length: usize) -> Bytes {
    let period: Vec<u8> = (0..7 * 251_usize).map(|byte| ((byte / 7 + at) % 251) as u8).collect();
    Bytes::from(period.repeat(length.div_ceil(period.len()))).slice(..length)
}

fn rows() -> BTreeMap<Bytes, Bytes> {
    let row = |(at, length): (usize, &usize)| (Bytes::from(format!("r{at}")), value(at, *length));
    LENGTHS.iter().enumerate().map(row).collect()
}

/// Many gets at once, which share frames; the long ones do not get into the way of others.
async fn read_at_once(client: &Client, rows: &BTreeMap<Bytes, Bytes>) -> Result<()> {
    let gets = (0..size(2, 4)).flat_map(|_| rows).map(async |(key, value)| {
        let cell = client.get("t", key.clone()).await?.context("the row is there")?;
        ensure!(cell.value.into_bytes() == *value, "{key:?}");
        let bounded = Consistency::Bounded(Duration::from_secs(5));
        let cell = client.get_with("t", key.clone(), bounded).await?.context("the row is there")?;
        ensure!(cell.value.into_bytes() == *value, "{key:?}");
        Ok(())
    });
    try_join_all(gets).await.map(drop)
}

/// Rows out of a scan whose messages all fit.
async fn scan(kv: &mut KvServiceClient<Channel>, request: v1::ScanRequest) -> Result<BTreeMap<Bytes, Bytes>> {
    let mut pages = kv.scan(request).await?.into_inner();
    let (mut rows, mut value) = (BTreeMap::new(), BytesMut::new());
    while let Some(page) = pages.message().await? {
        for row in page.rows {
            value.extend_from_slice(&row.value);
            if value.len() as u64 >= row.value_bytes {
                rows.insert(row.key, value.split().freeze());
            }
        }
    }
    Ok(rows)
}

/// The same by calls in frames, each of which brings one page. Rows that come in parts are left to a
/// stream, which continues from the token of the page before them.
async fn scan_by_calls(
    kv: &mut KvServiceClient<Channel>,
    mut request: v1::ScanRequest,
) -> Result<BTreeMap<Bytes, Bytes>> {
    let mut rows = BTreeMap::new();
    loop {
        let calls = vec![v1::PipeCall { id: 1, call: Some(Call::Scan(request.clone())) }];
        let frame = v1::PipeRequest { calls, message_bytes_max: MESSAGE_BYTES as u64, ..Default::default() };
        let mut frames = kv.pipe(futures::stream::iter([frame])).await?.into_inner();
        let mut answers = frames.message().await?.context("the call is answered")?.answers;
        let answer = answers.pop().and_then(|answer| answer.answer);
        let Some(Answer::Scan(page)) = answer else { bail!("a page should be here: {answer:?}") };
        let page = v1::ScanResponse::decode(page)?;
        let is_stuck = page.rows.is_empty();
        rows.extend(page.rows.into_iter().map(|row| (row.key, row.value)));
        if page.resume.is_empty() {
            return Ok(rows);
        }
        request.resume = page.resume;
        if is_stuck {
            rows.extend(scan(kv, request).await?);
            return Ok(rows);
        }
    }
}

/// Every way of a client that takes what clients take by default.
async fn read_as_stock_client(address: &str, rows: &BTreeMap<Bytes, Bytes>) -> Result<()> {
    let channel = Channel::from_shared(format!("http://{address}"))?.connect().await?;
    let mut kv = KvServiceClient::new(channel.clone());
    let request = v1::ScanRequest {
        table: "t".to_owned(),
        message_bytes_max: MESSAGE_BYTES as u64,
        ..v1::ScanRequest::default()
    };
    ensure!(scan(&mut kv, request.clone()).await? == *rows, "a scan forward");
    ensure!(scan_by_calls(&mut kv, request.clone()).await? == *rows, "a scan forward, by calls");
    let back = v1::ScanRequest { reverse: true, ..request };
    ensure!(scan(&mut kv, back.clone()).await? == *rows, "a scan back");
    ensure!(scan_by_calls(&mut kv, back).await? == *rows, "a scan back, by calls");
    // Without the field, too, but for rows that are longer themselves.
    let upto_first_long = v1::ScanRequest { table: "t".to_owned(), to: "r3".into(), ..Default::default() };
    ensure!(scan(&mut kv, upto_first_long).await?.len() == 3, "a scan of rows below the limit");

    let mut watch = WatchServiceClient::new(channel);
    let request = v1::WatchRequest {
        table: "t".to_owned(),
        begin: Some(v1::watch_request::Begin::SnapshotTs(0)),
        message_bytes_max: MESSAGE_BYTES as u64,
        ..v1::WatchRequest::default()
    };
    let mut messages = watch.watch(request).await?.into_inner();
    let (mut seen, mut value) = (BTreeMap::new(), BytesMut::new());
    while seen.len() < rows.len() {
        let message = messages.message().await?.context("a watch does not end")?;
        for event in message.events.into_iter().filter(|event| event.r#type() == v1::WatchEventType::Set) {
            value.extend_from_slice(&event.value);
            if value.len() as u64 >= event.value_bytes {
                seen.insert(event.key, value.split().freeze());
            }
        }
    }
    ensure!(seen == *rows, "a watch");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn long_rows_end_no_connection() -> Result<()> {
    let cluster = Dev::start(&["--servers", "1"])?;
    let client =
        Client::builder().endpoints([cluster.node.address.clone()]).timeout(DEADLINE).connect().await?;
    let table = v1::CreateTableRequest { name: "t".to_owned(), ..v1::CreateTableRequest::default() };
    client.admin().create_table(table).await?;
    let rows = rows();
    for (key, value) in &rows {
        client.set("t", key.clone(), value.clone()).await?.committed()?;
    }
    read_at_once(&client, &rows).await?;
    // The first page ends with a row that is longer than a page.
    for scan in [Scan::all(), Scan { reverse: true, ..Scan::all() }, Scan { limit: Some(8), ..Scan::all() }] {
        let scanned = client.scan("t", scan)?.map_ok(|row| (row.key, row.value.into_bytes()));
        ensure!(scanned.try_collect::<BTreeMap<_, _>>().await? == rows, "a scan of any rows");
    }
    let route = client.route("t", &Bytes::new()).await?;
    read_as_stock_client(&route.leader.context("somebody leads")?, &rows).await?;

    // A request that no server takes is refused before it ends the stream of the others.
    let condition = Some(Condition::ValueIs(value(0, 8 << 20)));
    let delete = |at: u8| Action::Delete { key: vec![at].into(), cause: Cause::Deleted };
    let batch = (0..5).fold(Batch::new(), |batch, at| batch.op(condition.clone(), delete(at)));
    let (refused, read) =
        tokio::join!(client.write("t", batch, WriteOptions::default()), read_at_once(&client, &rows));
    ensure!(refused.is_err_and(|error| error.message().contains("split the batch")));
    read
}
