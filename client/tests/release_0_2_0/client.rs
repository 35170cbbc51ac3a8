//! The functions of `Builder` and `Client`, with their signatures.

use ebla_client::{
    AckLevel, Admin, AuditLog, Batch, Builder, Bytes, Cell, Client, Consistency, ConsumeOptions, Consumer,
    Error, Heat, HeatHistory, Hlc, InspectOptions, Inspected, KeptMetadata, LogGroup, LogMessage, LogStream,
    LostPage, LostPlace, LostRecords, Offset, Outcome, Part, Points, Published, ReadLog, RelayRooms,
    Replayed, RoomPublisher, RoomRelay, RoomSubscriber, Scan, ScanCount, ScanStream, SeriesPoints,
    SeriesQuery, Shape, StepSums, TabletRoute, Ticket, TlsSettings, Token, UnwrittenPoints, Watch,
    WatchStream, Who, WriteOptions, v1,
};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

fn builder_endpoints<E: Into<String>>(it: Builder, endpoints: impl IntoIterator<Item = E>) -> Builder {
    Builder::endpoints(it, endpoints)
}

fn builder_timeout(it: Builder, timeout: Duration) -> Builder {
    Builder::timeout(it, timeout)
}

fn builder_tls(it: Builder, settings: TlsSettings) -> Builder {
    Builder::tls(it, settings)
}

fn builder_token(it: Builder, token: impl AsRef<str>) -> Builder {
    Builder::token(it, token)
}

fn builder_remember(it: Builder, path: impl Into<PathBuf>) -> Builder {
    Builder::remember(it, path)
}

fn builder_zone(it: Builder, zone: impl Into<String>) -> Builder {
    Builder::zone(it, zone)
}

async fn builder_connect(it: Builder) -> Result<Client, Error> {
    Builder::connect(it).await
}

fn admin(it: &Client) -> Admin {
    Client::admin(it)
}

async fn audit_log(it: &Client, count: u32, follow: bool) -> Result<AuditLog, Error> {
    Client::audit_log(it, count, follow).await
}

fn builder() -> Builder {
    Client::builder()
}

fn with_timeout(it: &Client, timeout: Duration) -> Client {
    Client::with_timeout(it, timeout)
}

async fn route(it: &Client, table: &str, key: &Bytes) -> Result<TabletRoute, Error> {
    Client::route(it, table, key).await
}

async fn shape(it: &Client, table: &str) -> Result<Shape, Error> {
    Client::shape(it, table).await
}

async fn check_ack(it: &Client, table: &str, level: AckLevel) -> Result<(), Error> {
    Client::check_ack(it, table, level).await
}

async fn get(it: &Client, table: &str, key: impl Into<Bytes>) -> Result<Option<Cell>, Error> {
    Client::get(it, table, key).await
}

async fn get_at(it: &Client, table: &str, key: impl Into<Bytes>, at: Hlc) -> Result<Option<Cell>, Error> {
    Client::get_at(it, table, key, at).await
}

async fn get_unary(it: &Client, table: &str, key: impl Into<Bytes>) -> Result<Option<Cell>, Error> {
    Client::get_unary(it, table, key).await
}

async fn outcome(it: &Client, ticket: &Ticket) -> Result<Outcome, Error> {
    Client::outcome(it, ticket).await
}

fn consume(
    it: &Client,
    table: &str,
    topic: impl Into<Bytes>,
    group: impl Into<Bytes>,
    options: ConsumeOptions,
) -> Result<Consumer, Error> {
    Client::consume(it, table, topic, group, options)
}

async fn tablet_at_copies(it: &Client, id: u64) -> Result<v1::TabletSummary, Error> {
    Client::tablet_at_copies(it, id).await
}

async fn heat(it: &Client, window: Duration, limit: u32) -> Result<Heat, Error> {
    Client::heat(it, window, limit).await
}

async fn heat_history(it: &Client, by_minute: bool) -> Result<HeatHistory, Error> {
    Client::heat_history(it, by_minute).await
}

async fn inspect(it: &Client, options: InspectOptions) -> Result<Inspected, Error> {
    Client::inspect(it, options).await
}

async fn append(
    it: &Client,
    table: &str,
    topic: impl AsRef<[u8]>,
    routing_key: impl Into<Bytes>,
    value: impl Into<Bytes>,
) -> Result<Outcome, Error> {
    Client::append(it, table, topic, routing_key, value).await
}

async fn append_all(
    it: &Client,
    table: &str,
    topic: impl AsRef<[u8]>,
    messages: impl IntoIterator<Item = (Bytes, Bytes)>,
    options: WriteOptions,
) -> Result<Vec<Part>, Error> {
    Client::append_all(it, table, topic, messages, options).await
}

async fn log_result(
    it: &Client,
    table: &str,
    topic: impl AsRef<[u8]>,
    routing_key: impl AsRef<[u8]>,
    key: impl AsRef<[u8]>,
) -> Result<Option<Cell>, Error> {
    Client::log_result(it, table, topic, routing_key, key).await
}

fn read_log(it: &Client, table: &str, topic: impl Into<Bytes>, read: ReadLog) -> LogStream {
    Client::read_log(it, table, topic, read)
}

async fn log_topics(it: &Client, table: &str) -> Result<Vec<Bytes>, Error> {
    Client::log_topics(it, table).await
}

async fn first_topics(it: &Client, table: &str, limit: usize) -> Result<Vec<Bytes>, Error> {
    Client::first_topics(it, table, limit).await
}

async fn log_groups(it: &Client, table: &str, topic: Option<Bytes>) -> Result<Vec<LogGroup>, Error> {
    Client::log_groups(it, table, topic).await
}

async fn log_message(
    it: &Client,
    table: &str,
    topic: impl Into<Bytes>,
    (lane, offset): (u16, Offset),
) -> Result<Option<LogMessage>, Error> {
    Client::log_message(it, table, topic, (lane, offset)).await
}

async fn visit_dead_letters<E: From<Error>>(
    it: &Client,
    table: &str,
    (topic, group): (&Bytes, &Bytes),
    take: impl FnMut(LogMessage) -> Result<(), E>,
) -> Result<(), E> {
    Client::visit_dead_letters(it, table, (topic, group), take).await
}

async fn delete_log_group(
    it: &Client,
    table: &str,
    topic: impl Into<Bytes>,
    group: impl Into<Bytes>,
) -> Result<bool, Error> {
    Client::delete_log_group(it, table, topic, group).await
}

async fn list_lost(it: &Client, table: &str) -> Result<LostRecords, Error> {
    Client::list_lost(it, table).await
}

async fn list_lost_after(
    it: &Client,
    table: &str,
    after: LostPlace,
    limit: usize,
) -> Result<LostPage, Error> {
    Client::list_lost_after(it, table, after, limit).await
}

async fn show_lost(
    it: &Client,
    server: &v1::Server,
    id: u64,
) -> Result<futures::stream::BoxStream<'static, Result<v1::LostEntry, Error>>, Error> {
    Client::show_lost(it, server, id).await
}

async fn discard_lost(it: &Client, server: &v1::Server, id: u64) -> Result<(), Error> {
    Client::discard_lost(it, server, id).await
}

async fn kept_metadata(it: &Client, address: &str, only_summary: bool) -> Result<KeptMetadata, Error> {
    Client::kept_metadata(it, address, only_summary).await
}

async fn set_masters(
    it: &Client,
    address: &str,
    cluster_id: &str,
    masters: Vec<v1::Master>,
) -> Result<(), Error> {
    Client::set_masters(it, address, cluster_id, masters).await
}

async fn discard_copies(
    it: &Client,
    address: &str,
    dry_run: bool,
) -> Result<v1::DiscardCopiesResponse, Error> {
    Client::discard_copies(it, address, dry_run).await
}

async fn write_points(
    it: &Client,
    table: &str,
    points: Vec<SeriesPoints>,
    options: WriteOptions,
) -> Result<Vec<UnwrittenPoints>, Error> {
    Client::write_points(it, table, points, options).await
}

async fn publisher(it: &Client) -> Result<RoomPublisher, Error> {
    Client::publisher(it).await
}

async fn get_with(
    it: &Client,
    table: &str,
    key: impl Into<Bytes>,
    consistency: Consistency,
) -> Result<Option<Cell>, Error> {
    Client::get_with(it, table, key, consistency).await
}

async fn get_merged(
    it: &Client,
    table: &str,
    key: impl Into<Bytes>,
    copies: u32,
) -> Result<Option<Cell>, Error> {
    Client::get_merged(it, table, key, copies).await
}

fn relay(it: &Client) -> (RoomRelay, RelayRooms) {
    Client::relay(it)
}

async fn describe_lost(
    it: &Client,
    server: &v1::Server,
    id: u64,
) -> Result<(v1::LostRecord, v1::Table), Error> {
    Client::describe_lost(it, server, id).await
}

async fn replay_lost(it: &Client, server: &v1::Server, id: u64, force: bool) -> Result<Replayed, Error> {
    Client::replay_lost(it, server, id, force).await
}

async fn publish(it: &Client, room: impl Into<Bytes>, message: impl Into<Bytes>) -> Result<Published, Error> {
    Client::publish(it, room, message).await
}

async fn who(it: &Client, room: impl Into<Bytes>) -> Result<Who, Error> {
    Client::who(it, room).await
}

async fn subscriber(it: &Client) -> Result<RoomSubscriber, Error> {
    Client::subscriber(it).await
}

fn scan(it: &Client, table: &str, scan: Scan) -> Result<ScanStream, Error> {
    Client::scan(it, table, scan)
}

fn scan_merged(it: &Client, table: &str, scan: Scan, merged: u32) -> Result<ScanStream, Error> {
    Client::scan_merged(it, table, scan, merged)
}

async fn count(it: &Client, table: &str, scan: Scan) -> Result<ScanCount, Error> {
    Client::count(it, table, scan).await
}

async fn now(it: &Client, table: &str) -> Result<Hlc, Error> {
    Client::now(it, table).await
}

async fn sum_points(
    it: &Client,
    table: &str,
    query: &SeriesQuery,
    step_us: u64,
    with_classes: bool,
) -> Result<StepSums, Error> {
    Client::sum_points(it, table, query, step_us, with_classes).await
}

async fn sum_points_up_to(
    it: &Client,
    table: &str,
    query: &SeriesQuery,
    step_us: u64,
    with_classes: bool,
    steps_max: usize,
) -> Result<StepSums, Error> {
    Client::sum_points_up_to(it, table, query, step_us, with_classes, steps_max).await
}

async fn read_points(
    it: &Client,
    table: &str,
    query: &SeriesQuery,
) -> Result<BTreeMap<Bytes, Points>, Error> {
    Client::read_points(it, table, query).await
}

async fn visit_points<E: From<Error>>(
    it: &Client,
    table: &str,
    query: &SeriesQuery,
    take: impl FnMut(SeriesPoints) -> Result<(), E>,
) -> Result<(), E> {
    Client::visit_points(it, table, query, take).await
}

async fn list_series(
    it: &Client,
    table: &str,
    query: &SeriesQuery,
) -> Result<std::collections::BTreeSet<Bytes>, Error> {
    Client::list_series(it, table, query).await
}

async fn first_series(
    it: &Client,
    table: &str,
    query: &SeriesQuery,
    limit: usize,
) -> Result<std::collections::BTreeSet<Bytes>, Error> {
    Client::first_series(it, table, query, limit).await
}

async fn visit_series<E: From<Error>>(
    it: &Client,
    table: &str,
    query: &SeriesQuery,
    take: impl FnMut(Vec<Bytes>) -> Result<(), E>,
) -> Result<(), E> {
    Client::visit_series(it, table, query, take).await
}

async fn write_split(
    it: &Client,
    table: &str,
    batch: Batch,
    options: WriteOptions,
) -> Result<Vec<Part>, Error> {
    Client::write_split(it, table, batch, options).await
}

async fn delete_range(
    it: &Client,
    table: &str,
    from: impl Into<Bytes>,
    to: impl Into<Bytes>,
    options: WriteOptions,
) -> Result<Vec<Part>, Error> {
    Client::delete_range(it, table, from, to, options).await
}

async fn write_undated(
    it: &Client,
    table: &str,
    batch: Batch,
    options: WriteOptions,
    name: u128,
) -> Result<Outcome, Error> {
    Client::write_undated(it, table, batch, options, name).await
}

fn watch(it: &Client, table: &str, watch: Watch) -> Result<WatchStream, Error> {
    Client::watch(it, table, watch)
}

async fn write(it: &Client, table: &str, batch: Batch, options: WriteOptions) -> Result<Outcome, Error> {
    Client::write(it, table, batch, options).await
}

async fn write_as(
    it: &Client,
    table: &str,
    batch: Batch,
    options: WriteOptions,
    token: Token,
) -> Result<Outcome, Error> {
    Client::write_as(it, table, batch, options, token).await
}

async fn set(
    it: &Client,
    table: &str,
    key: impl Into<Bytes>,
    value: impl Into<Bytes>,
) -> Result<Outcome, Error> {
    Client::set(it, table, key, value).await
}

async fn insert_if_absent(
    it: &Client,
    table: &str,
    key: impl Into<Bytes>,
    value: impl Into<Bytes>,
) -> Result<Outcome, Error> {
    Client::insert_if_absent(it, table, key, value).await
}

async fn compare_and_set(
    it: &Client,
    table: &str,
    key: impl Into<Bytes>,
    expected: Hlc,
    value: impl Into<Bytes>,
) -> Result<Outcome, Error> {
    Client::compare_and_set(it, table, key, expected, value).await
}

async fn delete(it: &Client, table: &str, key: impl Into<Bytes>) -> Result<Outcome, Error> {
    Client::delete(it, table, key).await
}

async fn add(it: &Client, table: &str, key: impl Into<Bytes>, delta: i64) -> Result<Outcome, Error> {
    Client::add(it, table, key, delta).await
}
