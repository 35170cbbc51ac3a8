//! `ebla-replica`.

use ebla_replica::*;
use std::convert::Infallible;
use std::fmt::Debug;
use std::future::Ready;
use std::time::Duration;

type Result<T> = std::result::Result<T, Error>;

calls! {
    Batch::new() -> Batch;
    Batch::set(Batch, &str, &str) -> Batch;
    Batch::delete(Batch, &str) -> Batch;
    Batch::add(Batch, &str, i64) -> Batch;
    Batch::overwrite(Batch) -> Batch;
    Batch::based_on(Batch, Option<Value>) -> Batch;
    Change::keys(&Change) -> Option<&[Vec<u8>]>;
    Replica::changes(&Replica) -> Result<Changes>;
    Changes::next(&mut Changes).await -> Result<Change>;
    Error::reason(&Error) -> &str;
    Error::state(&Error) -> State;
    Settings::new(&str, &str, &str) -> Settings;
    Settings::url(Settings, &str) -> Settings;
    Settings::read_only(Settings) -> Settings;
    Settings::urls(&Settings) -> &[String];
    Settings::table(&Settings) -> &str;
    Settings::prefix(&Settings) -> &[u8];
    Settings::is_read_only(&Settings) -> bool;
    SyncOptions::new() -> SyncOptions;
    SyncOptions::url(SyncOptions, &str) -> SyncOptions;
    SyncOptions::token(SyncOptions, &str) -> SyncOptions;
    SyncOptions::ca_file(SyncOptions, &str) -> SyncOptions;
    SyncOptions::timeout(SyncOptions, Duration) -> SyncOptions;
    Value::as_bytes(&Value) -> Option<&[u8]>;
    Value::as_counter(&Value) -> Option<i64>;
    Value::into_bytes(Value) -> Vec<u8>;
    Replica::create(&str, &Settings) -> Result<Replica>;
    Replica::open(&str) -> Result<Replica>;
    Replica::get(&Replica, &str) -> Result<Option<Value>>;
    Replica::scan(&Replica, &Scan) -> Result<Vec<(Vec<u8>, Value)>>;
    Replica::write(&Replica, Batch) -> Result<u64>;
    Replica::conflicts(&Replica) -> Result<Vec<Conflict>>;
    Replica::resolve(&Replica, u64, Keep) -> Result<()>;
    Replica::status(&Replica) -> Result<Status>;
    Replica::settings(&Replica) -> Settings;
    Replica::sync(&Replica, &SyncOptions).await -> Result<Report>;
    Replica::follow(&Replica, &SyncOptions, fn(Result<Report>)).await -> Result<Infallible>;
    Scan::all() -> Scan;
    Scan::prefix(&str) -> Scan;
    Scan::from(Scan, &str) -> Scan;
    Scan::to(Scan, &str) -> Scan;
    Scan::limit(Scan, u64) -> Scan;
    State::as_str(State) -> &'static str;
    SyncOptions::token_from(SyncOptions, fn() -> Ready<std::io::Result<String>>) -> SyncOptions;
    Replica::for_each(&Replica, &Scan, fn(Vec<u8>, Value) -> anyhow::Result<()>) -> anyhow::Result<()>;
}

fields! {
    Status { state: State, error: Option<Error>, pending: u64, conflicts: u64, ts: Option<u64>, went_back:
        Option<u64> }
    Report { pushed: u64, pulled: u64, pending: u64, conflicts: u64, resynced: bool, went_back: bool,
        new_id: bool, ts: u64 }
    Conflict { number: u64, reason: String, message: String, rows: Vec<ConflictRow> }
    ConflictRow { key: Vec<u8>, base: Option<Value>, mine: Option<Value>, delta: Option<i64>, theirs:
        Option<Value> }
}

cases! {
    Value { Bytes(Vec<u8>), Counter(i64) } else _;
    State { New, Synced, Pending, Offline, Denied, Failed } else _;
    Keep { Mine, Theirs } else _;
}

implements! {
    Batch, Scan: [Clone + Default + Eq + Debug];
    Change, Error, Settings, Value, Status, Conflict, ConflictRow: [Clone + Eq + Debug];
    Changes: [Debug];
    SyncOptions: [Clone];
    Replica: [Clone + Debug];
    State, Keep: [Copy + Eq + Debug];
    Report: [Copy + Default + Eq + Debug];
}

limits! {
    KEY_BYTES_MAX, PREFIX_BYTES_MAX, WRITE_OPS_MAX, WRITE_BYTES_MAX, WRITE_JSON_BYTES_MAX,
        REQUEST_BYTES_MAX, ROW_OVERHEAD_BYTES: usize;
    OUTBOX_BYTES_MAX, UNSETTLED_WRITES_MAX: u64;
}
