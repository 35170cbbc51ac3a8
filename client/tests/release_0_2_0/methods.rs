//! The functions and constants of all other types, with their signatures.

use ebla_client::{
    AckLevel, Action, Batch, Bytes, Column, Committed, Condition, Consumed, Consumer, Delivery, Error,
    Histogram, Hlc, LogMessage, Names, Offset, Outcome, Points, Published, Reason, RelayEvent, RelayRooms,
    Results, RoomEvent, RoomPublisher, RoomRelay, RoomSubscriber, Scan, ScanStream, Sending, SeriesPoints,
    SeriesQuery, Shape, Since, StepSums, Sums, TlsMode, TlsSettings, Value, Watch, WatchChange,
};
use std::path::PathBuf;
use std::time::Duration;

fn action_key(it: &Action) -> Option<&Bytes> {
    Action::key(it)
}

fn action_route_key(it: &Action) -> &Bytes {
    Action::route_key(it)
}

fn action_touches(it: &Action, range: &ebla_kernel::range::KeyRange) -> bool {
    Action::touches(it, range)
}

fn batch_new() -> Batch {
    Batch::new()
}

fn batch_op(it: Batch, condition: Option<Condition>, action: Action) -> Batch {
    Batch::op(it, condition, action)
}

fn batch_set(it: Batch, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Batch {
    Batch::set(it, key, value)
}

fn batch_set_with_ttl(it: Batch, key: impl Into<Bytes>, value: impl Into<Bytes>, ttl: Duration) -> Batch {
    Batch::set_with_ttl(it, key, value, ttl)
}

fn batch_delete(it: Batch, key: impl Into<Bytes>) -> Batch {
    Batch::delete(it, key)
}

fn batch_add(it: Batch, key: impl Into<Bytes>, delta: i64) -> Batch {
    Batch::add(it, key, delta)
}

fn batch_len(it: &Batch) -> usize {
    Batch::len(it)
}

fn batch_is_empty(it: &Batch) -> bool {
    Batch::is_empty(it)
}

fn column_join(it: &mut Column, other: &Column) {
    Column::join(it, other)
}

fn committed_offset(it: &Committed, operation: u16) -> Offset {
    Committed::offset(it, operation)
}

async fn consumer_next(it: &mut Consumer) -> Option<Result<Consumed, Error>> {
    Consumer::next(it).await
}

async fn consumer_close(it: Consumer) {
    Consumer::close(it).await
}

async fn delivery_ack(it: Delivery) -> Result<(), Error> {
    Delivery::ack(it).await
}

async fn delivery_ack_with(it: Delivery, results: Results) -> Result<(), Error> {
    Delivery::ack_with(it, results).await
}

async fn delivery_reject(it: Delivery) {
    Delivery::reject(it).await
}

fn delivery_is_taken(it: &Delivery) -> bool {
    Delivery::is_taken(it)
}

fn error_new(reason: Reason, message: impl Into<String>) -> Error {
    Error::new(reason, message)
}

fn error_indefinite(it: Error) -> Error {
    Error::indefinite(it)
}

fn error_context(it: Error, context: impl std::fmt::Display) -> Error {
    Error::context(it, context)
}

fn error_reason(it: &Error) -> Reason {
    Error::reason(it)
}

fn error_message(it: &Error) -> &str {
    Error::message(it)
}

fn error_fact<'a>(it: &'a Error, name: &str) -> Option<&'a str> {
    Error::fact(it, name)
}

fn error_is_definite(it: &Error) -> bool {
    Error::is_definite(it)
}

fn error_is_retryable(it: &Error) -> bool {
    Error::is_retryable(it)
}

fn histogram_add(it: &mut Histogram, value: f64) {
    Histogram::add(it, value)
}

fn histogram_join(it: &mut Histogram, other: &Histogram) {
    Histogram::join(it, other)
}

fn histogram_percentile(it: &Histogram, percent: f64) -> Option<f64> {
    Histogram::percentile(it, percent)
}

const _: Hlc = Hlc::MIN;

const _: Hlc = Hlc::MAX;

fn hlc_new(ms: u64, counter: u16) -> Hlc {
    Hlc::new(ms, counter)
}

fn hlc_ms(it: Hlc) -> u64 {
    Hlc::ms(it)
}

fn hlc_counter(it: Hlc) -> u16 {
    Hlc::counter(it)
}

fn hlc_next(it: Hlc) -> Hlc {
    Hlc::next(it)
}

fn hlc_prev(it: Hlc) -> Hlc {
    Hlc::prev(it)
}

fn log_message_of_row(key: &Bytes, value: &Bytes) -> Option<(Bytes, LogMessage)> {
    LogMessage::of_row(key, value)
}

fn names_contain(it: &Names, series: &Bytes) -> bool {
    Names::contain(it, series)
}

const _: Offset = Offset::FIRST;

fn offset_end_of(ts: Hlc) -> Offset {
    Offset::end_of(ts)
}

fn offset_prev(it: Offset) -> Offset {
    Offset::prev(it)
}

fn offset_to_bytes(it: Offset) -> [u8; ebla_kernel::shape::log::OFFSET_BYTES] {
    Offset::to_bytes(it)
}

fn offset_from_bytes(bytes: &[u8]) -> Option<Offset> {
    Offset::from_bytes(bytes)
}

fn offset_parse(text: &str) -> Option<Offset> {
    Offset::parse(text)
}

fn outcome_committed(it: Outcome) -> Result<Committed, Error> {
    Outcome::committed(it)
}

fn points_of_width(width: usize) -> Points {
    Points::of_width(width)
}

fn points_one(time_us: u64, values: &[f64]) -> Points {
    Points::one(time_us, values)
}

fn points_len(it: &Points) -> usize {
    Points::len(it)
}

fn points_is_empty(it: &Points) -> bool {
    Points::is_empty(it)
}

fn points_push(it: &mut Points, time_us: u64, values: &[f64]) {
    Points::push(it, time_us, values)
}

fn points_iter(it: &Points) -> impl Iterator<Item = (u64, &[f64])> {
    Points::iter(it)
}

fn points_sorted(it: Points) -> Points {
    Points::sorted(it)
}

fn points_merged(runs: Vec<Points>) -> Points {
    Points::merged(runs)
}

fn points_part(it: &Points, range: std::ops::Range<usize>) -> Points {
    Points::part(it, range)
}

fn points_parted(it: &Points, is_first: impl Fn(u64) -> bool) -> (Points, Points) {
    Points::parted(it, is_first)
}

fn points_encode(it: &Points, start_us: u64) -> Vec<u8> {
    Points::encode(it, start_us)
}

fn points_decode(run: &[u8], start_us: u64) -> Result<Points, ebla_kernel::shape::run::MalformedRun> {
    Points::decode(run, start_us)
}

const _: usize = Reason::COUNT;

fn reason_as_str(it: Reason) -> &'static str {
    Reason::as_str(it)
}

fn reason_code(it: Reason) -> tonic::Code {
    Reason::code(it)
}

fn reason_parse(text: &str) -> Option<Reason> {
    Reason::parse(text)
}

fn relay_rooms_set(it: &RelayRooms, room: Bytes, listeners: u32) -> bool {
    RelayRooms::set(it, room, listeners)
}

fn results_new() -> Results {
    Results::new()
}

fn results_set(it: Results, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Results {
    Results::set(it, key, value)
}

fn results_add(it: Results, key: impl Into<Bytes>, delta: i64) -> Results {
    Results::add(it, key, delta)
}

fn results_delete(it: Results, key: impl Into<Bytes>) -> Results {
    Results::delete(it, key)
}

async fn room_publisher_publish(
    it: &RoomPublisher,
    room: impl Into<Bytes>,
    message: impl Into<Bytes>,
) -> Result<Published, Error> {
    RoomPublisher::publish(it, room, message).await
}

async fn room_publisher_send(
    it: &RoomPublisher,
    room: impl Into<Bytes>,
    message: impl Into<Bytes>,
) -> Result<Sending, Error> {
    RoomPublisher::send(it, room, message).await
}

async fn room_relay_next(it: &mut RoomRelay) -> Result<RelayEvent, Error> {
    RoomRelay::next(it).await
}

fn room_subscriber_address(it: &RoomSubscriber) -> Option<&str> {
    RoomSubscriber::address(it)
}

async fn room_subscriber_join<R: Into<Bytes>>(
    it: &mut RoomSubscriber,
    rooms: impl IntoIterator<Item = R>,
) -> Result<(), Error> {
    RoomSubscriber::join(it, rooms).await
}

async fn room_subscriber_leave<R: Into<Bytes>>(
    it: &mut RoomSubscriber,
    rooms: impl IntoIterator<Item = R>,
) -> Result<(), Error> {
    RoomSubscriber::leave(it, rooms).await
}

async fn room_subscriber_next(it: &mut RoomSubscriber) -> Result<RoomEvent, Error> {
    RoomSubscriber::next(it).await
}

fn scan_all() -> Scan {
    Scan::all()
}

fn scan_prefix(prefix: impl Into<Bytes>) -> Scan {
    Scan::prefix(prefix)
}

fn scan_range(from: impl Into<Bytes>, to: impl Into<Bytes>) -> Scan {
    Scan::range(from, to)
}

fn scan_stream_ts(it: &ScanStream) -> Option<Hlc> {
    ScanStream::ts(it)
}

fn series_points_of_change(change: &WatchChange, shape: Shape) -> Option<SeriesPoints> {
    SeriesPoints::of_change(change, shape)
}

fn series_points_of_row(key: &Bytes, run: &Bytes, shape: Shape) -> Option<SeriesPoints> {
    SeriesPoints::of_row(key, run, shape)
}

fn series_query_of(series: impl Into<Bytes>) -> SeriesQuery {
    SeriesQuery::of(series)
}

fn series_query_prefix(prefix: impl Into<Bytes>) -> SeriesQuery {
    SeriesQuery::prefix(prefix)
}

fn series_query_between(it: SeriesQuery, from_us: u64, to_us: u64) -> SeriesQuery {
    SeriesQuery::between(it, from_us, to_us)
}

const _: Shape = Shape::LOG;

const _: Shape = Shape::SERIES;

const _: Shape = Shape::CRDT;

fn shape_name(it: Shape) -> &'static str {
    Shape::name(it)
}

fn shape_is_rows(it: Shape) -> bool {
    Shape::is_rows(it)
}

fn shape_has_keys(it: Shape) -> bool {
    Shape::has_keys(it)
}

fn shape_least_keep_ms(it: Shape) -> Option<u64> {
    Shape::least_keep_ms(it)
}

fn shape_name_in(it: Shape, key: &Bytes) -> Bytes {
    Shape::name_in(it, key)
}

fn shape_is_apart(it: Shape) -> bool {
    Shape::is_apart(it)
}

fn shape_is_crdt(it: Shape) -> bool {
    Shape::is_crdt(it)
}

fn shape_check_ack(it: Shape, level: AckLevel) -> Result<(), ebla_kernel::shape::BadShape> {
    Shape::check_ack(it, level)
}

fn shape_check(it: Shape) -> Result<(), ebla_kernel::shape::BadShape> {
    Shape::check(it)
}

fn shape_keeping(
    it: Shape,
    change: ebla_kernel::shape::KeepChange,
) -> Result<Shape, ebla_kernel::shape::BadShape> {
    Shape::keeping(it, change)
}

fn step_sums_add(
    it: &mut StepSums,
    series: &Bytes,
    points: &Points,
    wanted: &ebla_kernel::shape::sums::Steps,
) {
    StepSums::add(it, series, points, wanted)
}

fn step_sums_join(it: &mut StepSums, other: StepSums) {
    StepSums::join(it, other)
}

fn sums_of(time_us: u64, value: f64) -> Sums {
    Sums::of(time_us, value)
}

fn sums_join(it: &mut Sums, other: &Sums) {
    Sums::join(it, other)
}

fn sums_avg(it: &Sums) -> f64 {
    Sums::avg(it)
}

fn tls_settings_new(ca: impl Into<PathBuf>) -> TlsSettings {
    TlsSettings::new(ca)
}

fn tls_settings_certificate(
    it: TlsSettings,
    certificate: impl Into<PathBuf>,
    key: impl Into<PathBuf>,
) -> TlsSettings {
    TlsSettings::certificate(it, certificate, key)
}

fn tls_settings_proves_servers(it: &TlsSettings) -> bool {
    TlsSettings::proves_servers(it)
}

fn tls_settings_mode(it: TlsSettings, mode: TlsMode) -> TlsSettings {
    TlsSettings::mode(it, mode)
}

fn value_into_bytes(it: Value) -> Bytes {
    Value::into_bytes(it)
}

fn watch_all() -> Watch {
    Watch::all()
}

fn watch_key(key: impl Into<Bytes>) -> Watch {
    Watch::key(key)
}

fn watch_prefix(prefix: impl Into<Bytes>) -> Watch {
    Watch::prefix(prefix)
}

fn watch_range(from: impl Into<Bytes>, to: impl Into<Bytes>) -> Watch {
    Watch::range(from, to)
}

fn watch_since(it: Watch, since: Since) -> Watch {
    Watch::since(it, since)
}
