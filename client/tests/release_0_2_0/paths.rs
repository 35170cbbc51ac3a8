//! Every public type with its traits, and the public modules with their constants.

#[expect(unused_imports, reason = "the module has no items of its own")]
use ebla_client::job;
use ebla_client::limits;
use ebla_client::{
    AckLevel, Action, Admin, AuditLine, AuditLog, Batch, Builder, Cause, Cell, Client, Column, Committed,
    Condition, Consistency, ConsumeOptions, Consumed, Consumer, Delivery, Error, Heat, HeatHistory,
    Histogram, Hlc, InspectOptions, Inspected, InspectedProcess, KeptMetadata, LogGroup, LogMessage,
    LogStream, LostPage, LostPlace, LostRecords, MalformedSession, MalformedTicket, MalformedWatchToken,
    Names, Offset, Outcome, Part, Points, Published, ReadLog, Reason, RelayEvent, RelayRooms, Replayed,
    RestartCheck, Results, RoomEvent, RoomMessage, RoomPublisher, RoomRelay, RoomSubscriber, Row, Scan,
    ScanCount, ScanStream, Sending, SeriesPoints, SeriesQuery, SessionToken, Shape, Since, StepSums, Sums,
    TabletRoute, Ticket, TlsMode, TlsSettings, Token, UnwrittenPoints, Value, Watch, WatchChange, WatchEvent,
    WatchStream, WatchToken, Who, WriteOptions,
};
use futures::Stream;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;
use std::time::Duration;

macro_rules! implements {
    ($type:ty: $($traits:tt)+) => {
        const _: fn() = || {
            fn check<T: $($traits)+>() {}
            check::<$type>();
        };
    };
}

implements!(AckLevel: Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Debug + Display + Send);
implements!(Action: Clone + PartialEq + Eq + Debug + Send);
implements!(Admin: Clone + Debug + Send);
implements!(AuditLine: Clone + PartialEq + Eq + PartialOrd + Ord + Debug + Send);
implements!(AuditLog: Send);
implements!(Batch: Clone + Default + PartialEq + Eq + Debug + Send);
implements!(Builder: Clone + Debug + Send);
implements!(Cause: Clone + Copy + PartialEq + Eq + Debug + Send);
implements!(Cell: Clone + PartialEq + Eq + Debug + Send);
implements!(Client: Clone + Debug + Send);
implements!(Column: Clone + PartialEq + Debug + Default + Send);
implements!(Committed: Clone + PartialEq + Eq + Debug + Send);
implements!(Condition: Clone + PartialEq + Eq + Debug + Send);
implements!(Consistency: Clone + Copy + PartialEq + Eq + Debug + Send);
implements!(ConsumeOptions: Clone + Copy + PartialEq + Eq + Debug + Default + Send);
implements!(Consumed: Debug + Send);
implements!(Consumer: Debug + Stream + Send);
implements!(Delivery: Debug + Send);
implements!(Error: Clone + Debug + Display + std::error::Error + From<tonic::Status> + Send);
implements!(Heat: Clone + Default + Debug + Send);
implements!(HeatHistory: Clone + Default + Debug + Send);
implements!(Histogram: Clone + PartialEq + Eq + Debug + Default + Send);
implements!(Hlc: Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Default + Display + Debug + Send);
implements!(InspectOptions: Clone + Copy + PartialEq + Eq + Debug + Default + Send);
implements!(Inspected: Debug + Send);
implements!(InspectedProcess: Clone + PartialEq + Eq + Debug + Send);
implements!(KeptMetadata: Clone + Default + Debug + Send);
implements!(LogGroup: Clone + PartialEq + Eq + Debug + Send);
implements!(LogMessage: Clone + PartialEq + Eq + Debug + Send);
implements!(LogStream: Debug + Stream + Send);
implements!(LostPage: Clone + Default + Debug + Send);
implements!(LostPlace: Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Default + Debug + Send);
implements!(LostRecords: Clone + Default + Debug + Send);
implements!(MalformedSession: Clone + Copy + PartialEq + Eq + Debug + Display + std::error::Error + Send);
implements!(MalformedTicket: Clone + Copy + PartialEq + Eq + Debug + Display + std::error::Error + Send);
implements!(MalformedWatchToken: Clone + Copy + PartialEq + Eq + Debug + Display + std::error::Error + Send);
implements!(Names: Clone + PartialEq + Eq + Debug + Send);
implements!(Offset: Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Debug + Default + Display + Send);
implements!(Outcome: Clone + PartialEq + Eq + Debug + Send);
implements!(ebla_tls::OwnFiles: Clone + PartialEq + Eq + Debug + Send);
implements!(Part: Clone + Debug + Send);
implements!(Points: Clone + PartialEq + Debug + Default + Send);
implements!(Published: Clone + Copy + PartialEq + Eq + Debug + Send);
implements!(ReadLog: Clone + Copy + PartialEq + Eq + Debug + Default + Send);
implements!(Reason: Clone + Copy + PartialEq + Eq + Debug + Hash + Send);
implements!(RelayEvent: Debug + Send);
implements!(RelayRooms: Clone + Default + Debug + Send);
implements!(Replayed: Clone + Default + PartialEq + Debug + Send);
implements!(RestartCheck: Clone + PartialEq + Eq + Debug + Default + Send);
implements!(Results: Clone + PartialEq + Debug + Default + Send);
implements!(RoomEvent: Clone + PartialEq + Eq + Debug + Send);
implements!(RoomMessage: Clone + PartialEq + Eq + Debug + Send);
implements!(RoomPublisher: Clone + Debug + Send);
implements!(RoomRelay: Debug + Send);
implements!(RoomSubscriber: Debug + Send);
implements!(Row: Clone + PartialEq + Eq + Debug + Send);
implements!(Scan: Clone + Default + PartialEq + Eq + Debug + Send);
implements!(ScanCount: Clone + Copy + PartialEq + Eq + Debug + Send);
implements!(ScanStream: Debug + Stream + Send);
implements!(Sending: Debug + Future + Send);
implements!(SeriesPoints: Clone + PartialEq + Debug + Send);
implements!(SeriesQuery: Clone + PartialEq + Eq + Debug + Send);
implements!(SessionToken: Clone + Copy + PartialEq + Eq + Debug + Display + FromStr + Send);
implements!(Shape: Clone + Copy + PartialEq + Eq + Debug + Default + Send);
implements!(Since: Clone + PartialEq + Eq + Debug + Default + Send);
implements!(StepSums: Clone + PartialEq + Debug + Default + Send);
implements!(Sums: Clone + Copy + PartialEq + Debug + Send);
implements!(TabletRoute: Clone + Debug + Send);
implements!(Ticket: Clone + PartialEq + Eq + Debug + Display + FromStr + Send);
implements!(TlsMode: Clone + Copy + PartialEq + Eq + Debug + Default + Send);
implements!(TlsSettings: Clone + PartialEq + Eq + Debug + Send);
implements!(Token: Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Display + Debug + Send);
implements!(UnwrittenPoints: Clone + Debug + Send);
implements!(Value: Clone + PartialEq + Eq + Debug + Send);
implements!(Watch: Clone + PartialEq + Eq + Debug + Default + Send);
implements!(WatchChange: Clone + PartialEq + Eq + Debug + Send);
implements!(WatchEvent: Clone + PartialEq + Eq + Debug + Send);
implements!(WatchStream: Debug + Stream + Send);
implements!(WatchToken: Clone + PartialEq + Eq + Debug + Display + FromStr + Send);
implements!(Who: Clone + PartialEq + Eq + Debug + Send);
implements!(WriteOptions: Clone + Copy + Default + PartialEq + Eq + Debug + Send);

const _: Duration = limits::TIMEOUT_DEFAULT;
const _: Duration = limits::CONNECT_TIMEOUT;
const _: Duration = limits::COPIES_PATIENCE;
const _: Duration = limits::ROUTE_FETCH_TIMEOUT;
const _: Duration = limits::ROUTE_STAGGER;
const _: usize = limits::ROUTE_OPINIONS;
const _: usize = limits::ROUTE_OLD_OPINIONS;
const _: Duration = limits::CALL_DOUBTED_AFTER;
const _: Duration = limits::CALL_LOOK_EVERY;
const _: Duration = limits::ROUTE_NEWS_EVERY;
const _: Duration = limits::ROUTE_WATCH_AFTER;
const _: usize = limits::TABLES_CACHED_MAX;
const _: Duration = limits::KEEP_ALIVE_INTERVAL;
const _: Duration = limits::KEEP_ALIVE_TIMEOUT;
const _: Duration = limits::COPY_SILENCE_MAX;
const _: Duration = limits::NEAR;
const _: Duration = limits::NEAREST_PATIENCE;
const _: Duration = limits::AWAY_PAUSE_FIRST;
const _: Duration = limits::AWAY_PAUSE_MAX;
const _: Duration = limits::AWAY_FORGOTTEN_AFTER;
const _: u64 = limits::DELETE_STEP_ROWS;
const _: Duration = limits::COPY_READ_TIMEOUT;
const _: Duration = limits::HEAT_SLACK;
const _: usize = limits::HEAT_RANGES_MAX;
const _: Duration = limits::AUDIT_TIMEOUT;
const _: Duration = limits::AUDIT_MASTERS_TIMEOUT;
const _: Duration = limits::AUDIT_AGAIN_EVERY;
const _: u32 = limits::AUDIT_AGAIN_LINES;
const _: Duration = limits::LEDGER_TIMEOUT;
const _: u32 = limits::LOST_RECORDS_PER_CALL;
const _: Duration = limits::TRANSFER_LEADER_TIMEOUT;
const _: Duration = limits::RECOVER_TIMEOUT;
const _: usize = limits::FRAME_CALLS_MAX;
const _: usize = limits::WRITES_JOINED_MAX;
const _: usize = limits::WRITES_JOINED_BYTES_MAX;
const _: Duration = limits::WRITE_HELD_MAX;
const _: u64 = limits::WRITES_JOINED_TIMEOUT_MS;
const _: usize = limits::FRAME_BYTES_MAX;
const _: usize = limits::MESSAGE_BYTES_MAX;
const _: usize = limits::REQUEST_BYTES_MAX;
const _: usize = limits::PIPE_QUEUE_CALLS_MAX;
const _: usize = limits::PIPE_UNITS_MAX;
const _: usize = limits::PIPE_UNIT_BYTES;
const _: Duration = limits::LINE_AFTER;
const _: Duration = limits::LINE_OPENING_MAX;
const _: u32 = limits::STREAM_WINDOW_BYTES;
const _: u32 = limits::CONNECTION_WINDOW_BYTES;
const _: u32 = limits::ROOM_STREAM_WINDOW_BYTES;
const _: usize = limits::SCAN_PAGES_AHEAD;
const _: usize = limits::SCAN_TABLETS_OPEN;
const _: u64 = limits::SHORT_SCAN_ROWS;
const _: Duration = limits::LEADER_TIME_PATIENCE;
const _: usize = limits::COUNT_TABLETS_OPEN;
const _: usize = limits::PARTS_IN_FLIGHT;
const _: usize = limits::POINTS_BATCH_BYTES;
const _: usize = limits::POINTS_BATCH_RUNS;
const _: Duration = limits::BACKOFF_FIRST;
const _: Duration = limits::BACKOFF_MAX;
const _: Duration = limits::WATCH_BACKOFF_MAX;
const _: Duration = limits::CREATE_TABLE_TIMEOUT;
const _: Duration = limits::ADMIN_READ_TIMEOUT;
const _: Duration = limits::SPLIT_TIMEOUT;
const _: Duration = limits::SUGGEST_SPLIT_TIMEOUT;
const _: Duration = limits::JOB_POLL;
const _: usize = limits::ROOMS_PER_REQUEST;
const _: usize = limits::SUBSCRIBE_REQUESTS_WAITING;
const _: usize = limits::PUBLISH_QUEUE_MAX;
const _: usize = limits::PUBLISH_CALLS_MAX;
const _: usize = limits::WATCH_MESSAGES_AHEAD;
const _: Duration = limits::WATCH_SILENCE;
const _: Duration = limits::WATCH_RESOLVED_EVERY;
const _: Duration = limits::BACKUP_TIMEOUT;
const _: usize = limits::REPLAYS_IN_FLIGHT;
const _: usize = limits::REPLAY_BATCH_MESSAGES;
const _: usize = limits::REPLAY_BATCH_BYTES;
const _: Duration = limits::INSPECT_TIMEOUT;
const _: Duration = limits::PROFILE_SLACK;
const _: usize = limits::LOG_MESSAGES_AHEAD;
const _: usize = limits::CONSUMER_REQUESTS_AHEAD;
const _: Duration = limits::CONSUMER_BEAT;
