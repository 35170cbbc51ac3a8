//! Every struct with only public fields is built. The public fields of other structs are read.

use crate::{any, is};
use ebla_client::{
    AckLevel, AuditLine, AuditLog, Bytes, Cell, Column, Committed, ConsumeOptions, Delivery, Error, Files,
    Heat, HeatHistory, Histogram, Hlc, InspectOptions, Inspected, InspectedProcess, KeptMetadata, LogGroup,
    LogMessage, LostPage, LostPlace, LostRecords, MalformedSession, MalformedTicket, MalformedWatchToken,
    Names, Offset, Outcome, Part, Points, Published, ReadLog, Replayed, RestartCheck, RoomMessage, Row, Scan,
    ScanCount, SeriesPoints, SeriesQuery, SessionToken, Since, StepSums, Sums, TabletRoute, Ticket, TlsMode,
    TlsSettings, Token, UnwrittenPoints, Value, Watch, WatchChange, WatchEvent, WatchToken, Who,
    WriteOptions, v1,
};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

fn audit_line() -> AuditLine {
    AuditLine { line: any::<String>(), server: any::<String>() }
}

fn audit_log() -> AuditLog {
    AuditLog {
        lines: any::<Vec<AuditLine>>(),
        further: any::<futures::stream::BoxStream<'static, Result<AuditLine, Error>>>(),
        unreachable: any::<Vec<(String, Error)>>(),
    }
}

fn cell() -> Cell {
    Cell { value: any::<Value>(), ts: any::<Hlc>() }
}

fn column() -> Column {
    Column { sums: any::<Option<Sums>>(), histogram: any::<Histogram>() }
}

fn committed(it: &Committed) {
    is::<&Hlc>(&it.ts);
    is::<&u64>(&it.epoch);
    is::<&u64>(&it.seq);
    is::<&Option<AckLevel>>(&it.level);
    is::<&Vec<Option<i64>>>(&it.counters);
    is::<&u64>(&it.tablet_id);
    is::<&Option<SessionToken>>(&it.session);
}

fn consume_options() -> ConsumeOptions {
    ConsumeOptions { redeliver_after: any::<Option<Duration>>(), messages_max: any::<Option<u32>>() }
}

fn delivery(it: &Delivery) {
    is::<&LogMessage>(&it.message);
    is::<&u32>(&it.tries);
}

fn files(it: BTreeMap<String, Vec<u8>>) -> Files {
    it
}

fn heat() -> Heat {
    Heat { servers: any::<Vec<v1::GetHeatResponse>>(), unreachable: any::<Vec<(v1::Server, Error)>>() }
}

fn heat_history() -> HeatHistory {
    HeatHistory {
        servers: any::<Vec<v1::GetHeatHistoryResponse>>(),
        unreachable: any::<Vec<(v1::Server, Error)>>(),
    }
}

fn histogram() -> Histogram {
    Histogram { counts: any::<BTreeMap<i32, u64>>() }
}

fn hlc(it: u64) -> Hlc {
    Hlc(it)
}

fn inspect_options() -> InspectOptions {
    InspectOptions { profile: any::<Option<Duration>>(), keys: any::<bool>(), facts: any::<bool>() }
}

fn inspected() -> Inspected {
    Inspected { processes: any::<Vec<InspectedProcess>>(), missing: any::<Vec<(String, Error)>>() }
}

fn inspected_process() -> InspectedProcess {
    InspectedProcess { servers: any::<Vec<String>>(), files: any::<Files>() }
}

fn kept_metadata() -> KeptMetadata {
    KeptMetadata { keeper: any::<v1::MetadataKeeper>(), file: any::<Vec<u8>>() }
}

fn log_group() -> LogGroup {
    LogGroup {
        topic: any::<Bytes>(),
        group: any::<Bytes>(),
        consumers: any::<u64>(),
        behind: any::<u64>(),
        oldest: any::<Option<Hlc>>(),
        dead_letters: any::<u64>(),
        first_dead: any::<Vec<(u16, Offset)>>(),
    }
}

fn log_message() -> LogMessage {
    LogMessage {
        lane: any::<u16>(),
        offset: any::<Offset>(),
        routing_key: any::<Bytes>(),
        value: any::<Bytes>(),
    }
}

fn lost_page() -> LostPage {
    LostPage { lost: any::<LostRecords>(), followed: any::<Option<LostPlace>>() }
}

fn lost_place() -> LostPlace {
    LostPlace { server_id: any::<u64>(), id: any::<u64>() }
}

fn lost_records() -> LostRecords {
    LostRecords { records: any::<Vec<v1::LostRecord>>(), unreachable: any::<Vec<(v1::Server, Error)>>() }
}

fn malformed_session() -> MalformedSession {
    MalformedSession
}

fn malformed_ticket() -> MalformedTicket {
    MalformedTicket
}

fn malformed_watch_token() -> MalformedWatchToken {
    MalformedWatchToken
}

fn offset() -> Offset {
    Offset { ts: any::<Hlc>(), place: any::<u16>() }
}

fn own_files() -> ebla_tls::OwnFiles {
    ebla_tls::OwnFiles { certificate: any::<PathBuf>(), key: any::<PathBuf>() }
}

fn part() -> Part {
    Part { tablet_id: any::<u64>(), ops: any::<Vec<usize>>(), result: any::<Result<Outcome, Error>>() }
}

fn points() -> Points {
    Points { times_us: any::<Vec<u64>>(), width: any::<usize>(), values: any::<Vec<f64>>() }
}

fn published() -> Published {
    Published { delivered: any::<u64>(), seq: any::<u64>() }
}

fn read_log() -> ReadLog {
    ReadLog {
        after: any::<Option<Offset>>(),
        before: any::<Option<Offset>>(),
        reverse: any::<bool>(),
        limit: any::<Option<u64>>(),
    }
}

fn replayed() -> Replayed {
    Replayed {
        rows: any::<u64>(),
        newer: any::<Vec<Bytes>>(),
        repeated: any::<Vec<(Bytes, LogMessage)>>(),
        newer_points: any::<Vec<SeriesPoints>>(),
        hidden: any::<u64>(),
    }
}

fn restart_check() -> RestartCheck {
    RestartCheck { blockers: any::<Vec<String>>(), single_copies: any::<Vec<String>>() }
}

fn room_message() -> RoomMessage {
    RoomMessage { room: any::<Bytes>(), message: any::<Bytes>(), seq: any::<u64>() }
}

fn row() -> Row {
    Row { key: any::<Bytes>(), value: any::<Value>(), ts: any::<Hlc>(), expires_ms: any::<Option<u64>>() }
}

fn scan() -> Scan {
    Scan {
        from: any::<Bytes>(),
        to: any::<Bytes>(),
        prefix: any::<Bytes>(),
        limit: any::<Option<u64>>(),
        reverse: any::<bool>(),
        keys_only: any::<bool>(),
        at: any::<Option<Hlc>>(),
    }
}

fn scan_count() -> ScanCount {
    ScanCount { count: any::<u64>(), ts: any::<Hlc>() }
}

fn series_points() -> SeriesPoints {
    SeriesPoints { series: any::<Bytes>(), points: any::<Points>() }
}

fn series_query() -> SeriesQuery {
    SeriesQuery {
        names: any::<Names>(),
        from_us: any::<u64>(),
        to_us: any::<u64>(),
        at: any::<Option<Hlc>>(),
    }
}

fn session_token() -> SessionToken {
    SessionToken { lineage: any::<u64>(), epoch: any::<u64>(), seq: any::<u64>(), ts: any::<u64>() }
}

fn step_sums() -> StepSums {
    StepSums { steps: any::<BTreeMap<(Bytes, u64), Vec<Column>>>() }
}

fn sums() -> Sums {
    Sums {
        count: any::<u64>(),
        sum: any::<f64>(),
        min: any::<f64>(),
        max: any::<f64>(),
        first: any::<(u64, f64)>(),
        last: any::<(u64, f64)>(),
    }
}

fn tablet_route() -> TabletRoute {
    TabletRoute {
        tablet_id: any::<u64>(),
        start: any::<Bytes>(),
        end: any::<Bytes>(),
        leader: any::<Option<String>>(),
        replicas: any::<Vec<String>>(),
    }
}

fn ticket() -> Ticket {
    Ticket { token: any::<Token>(), table: any::<String>(), key: any::<Bytes>() }
}

fn tls_settings() -> TlsSettings {
    TlsSettings { mode: any::<TlsMode>(), ca: any::<PathBuf>(), own: any::<Option<ebla_tls::OwnFiles>>() }
}

fn token() -> Token {
    Token { issued_ms: any::<u64>(), client: any::<u128>(), seq: any::<u64>() }
}

fn unwritten_points() -> UnwrittenPoints {
    UnwrittenPoints { points: any::<SeriesPoints>(), error: any::<Error>() }
}

fn watch() -> Watch {
    Watch {
        key: any::<Option<Bytes>>(),
        from: any::<Bytes>(),
        to: any::<Bytes>(),
        prefix: any::<Bytes>(),
        since: any::<Since>(),
    }
}

fn watch_event() -> WatchEvent {
    WatchEvent { change: any::<WatchChange>(), token: any::<WatchToken>() }
}

fn who() -> Who {
    Who { subscribers: any::<u64>(), server_ids: any::<Vec<u64>>(), partial: any::<bool>() }
}

fn write_options() -> WriteOptions {
    WriteOptions { ack: any::<Option<AckLevel>>() }
}
