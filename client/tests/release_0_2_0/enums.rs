//! Every closed enum is matched, with the fields of each case.

use crate::is;
use ebla_client::{
    AckLevel, Action, Bytes, Cause, Committed, Condition, Consistency, Consumed, Delivery, Error, Hlc, Names,
    Offset, Outcome, Reason, RelayEvent, RoomEvent, RoomMessage, SessionToken, Shape, Since, Ticket, TlsMode,
    Value, WatchChange, WatchToken,
};
use std::time::Duration;

fn ack_level(case: AckLevel) {
    match case {
        AckLevel::Leader => {}
        AckLevel::Copies(it) => is::<u8>(it),
        AckLevel::InSync => {}
        AckLevel::Local => {}
    }
}

fn action(case: Action) {
    match case {
        Action::Set { key, value, ttl_ms } => is::<(Bytes, Bytes, Option<u64>)>((key, value, ttl_ms)),
        Action::Delete { key, cause } => is::<(Bytes, Cause)>((key, cause)),
        Action::Add { key, delta } => is::<(Bytes, i64)>((key, delta)),
        Action::DeleteRange { from, to } => is::<(Bytes, Option<Bytes>)>((from, to)),
        Action::Append { route, value, ttl_ms } => is::<(Bytes, Bytes, Option<u64>)>((route, value, ttl_ms)),
        Action::Room { key, change, runs } => {
            is::<(Bytes, ebla_kernel::room::row::BitChange, std::sync::Arc<ebla_kernel::room::ServerRuns>)>((
                key, change, runs,
            ))
        }
    }
}

fn cause(case: Cause) {
    match case {
        Cause::Deleted => {}
        Cause::Expired => {}
        Cause::Evicted => {}
    }
}

fn condition(case: Condition) {
    match case {
        Condition::Absent => {}
        Condition::TsIs(it) => is::<Hlc>(it),
        Condition::ValueIs(it) => is::<Bytes>(it),
        Condition::NewestIs(it) => is::<Hlc>(it),
        Condition::NotAfter(it) => is::<Hlc>(it),
    }
}

fn consistency(case: Consistency) {
    match case {
        Consistency::Linearizable => {}
        Consistency::Bounded(it) => is::<Duration>(it),
        Consistency::Session(it) => is::<SessionToken>(it),
    }
}

fn consumed(case: Consumed) {
    match case {
        Consumed::Message(it) => is::<Delivery>(it),
        Consumed::Gap { lane, from, to } => is::<(u16, Offset, Offset)>((lane, from, to)),
    }
}

fn names(case: Names) {
    match case {
        Names::One(it) => is::<Bytes>(it),
        Names::Prefix(it) => is::<Bytes>(it),
    }
}

fn outcome(case: Outcome) {
    match case {
        Outcome::Committed(it) => is::<Committed>(it),
        Outcome::Reverted => {}
        Outcome::Unknown(it) => is::<Ticket>(it),
    }
}

/// It may gain cases, and keeps these.
const REASONS: [Reason; 54] = [
    Reason::BadRequest,
    Reason::TableNotFound,
    Reason::TableExists,
    Reason::TableRestoring,
    Reason::TabletNotFound,
    Reason::TabletRetired,
    Reason::JobNotFound,
    Reason::JobConflict,
    Reason::JobEnded,
    Reason::JobFailed,
    Reason::ServerNotFound,
    Reason::TooFewServers,
    Reason::NotTransferable,
    Reason::NotMovable,
    Reason::BackupNotFound,
    Reason::RecordNotFound,
    Reason::CopyBehind,
    Reason::ConditionFailed,
    Reason::WrongShape,
    Reason::LaneTaken,
    Reason::PointTime,
    Reason::SeriesSpread,
    Reason::NotACounter,
    Reason::CounterOverflow,
    Reason::NotLeader,
    Reason::StaleRoute,
    Reason::BatchSpansTablets,
    Reason::NotEnoughReplicas,
    Reason::Unavailable,
    Reason::Draining,
    Reason::Overloaded,
    Reason::RateLimited,
    Reason::LimitReached,
    Reason::SubscriberTooSlow,
    Reason::MemoryLimit,
    Reason::DiskFull,
    Reason::TimestampOutOfRange,
    Reason::WatchTooOld,
    Reason::WatchTooSlow,
    Reason::TokenTooOld,
    Reason::TokenFenced,
    Reason::Reverted,
    Reason::WriteLost,
    Reason::TimedOut,
    Reason::Superseded,
    Reason::WrongCluster,
    Reason::MetadataBehind,
    Reason::NotFinalized,
    Reason::KeyDestroyed,
    Reason::BackupTarget,
    Reason::Corrupt,
    Reason::Unauthenticated,
    Reason::PermissionDenied,
    Reason::Internal,
];

fn relay_event(case: RelayEvent) {
    match case {
        RelayEvent::Message(it) => is::<RoomMessage>(it),
        RelayEvent::Joined(it) => is::<Vec<Bytes>>(it),
        RelayEvent::Refused(first, second) => is::<(Bytes, Error)>((first, second)),
    }
}

fn room_event(case: RoomEvent) {
    match case {
        RoomEvent::Message(it) => is::<RoomMessage>(it),
        RoomEvent::Rejoined(it) => is::<String>(it),
    }
}

#[allow(unreachable_patterns, reason = "it may gain cases")]
fn shape(case: Shape) {
    match case {
        Shape::Rows => {}
        Shape::Log { lanes, keep_ms, keep_bytes, once_ms } => {
            is::<(u16, Option<u64>, Option<u64>, Option<u64>)>((lanes, keep_ms, keep_bytes, once_ms))
        }
        Shape::Series { block_ms, keep_ms } => is::<(u64, Option<u64>)>((block_ms, keep_ms)),
        Shape::Crdt { rejoin_ms, apart } => is::<(u64, bool)>((rejoin_ms, apart)),
        _ => {}
    }
}

fn since(case: Since) {
    match case {
        Since::Now => {}
        Since::Ts(it) => is::<Hlc>(it),
        Since::Token(it) => is::<WatchToken>(it),
        Since::Snapshot => {}
    }
}

fn tls_mode(case: TlsMode) {
    match case {
        TlsMode::Optional => {}
        TlsMode::Required => {}
    }
}

fn value(case: Value) {
    match case {
        Value::Bytes(it) => is::<Bytes>(it),
        Value::Counter(it) => is::<i64>(it),
    }
}

fn watch_change(case: WatchChange) {
    match case {
        WatchChange::Set { key, value, ts } => is::<(Bytes, Value, Hlc)>((key, value, ts)),
        WatchChange::Delete { key, ts, is_evicted } => is::<(Bytes, Hlc, bool)>((key, ts, is_evicted)),
        WatchChange::Expire { key, ts } => is::<(Bytes, Hlc)>((key, ts)),
        WatchChange::DeleteRange { from, to, ts } => is::<(Bytes, Bytes, Hlc)>((from, to, ts)),
        WatchChange::Resolved { ts } => is::<Hlc>(ts),
        WatchChange::Break { from, to, reason } => is::<(Bytes, Bytes, String)>((from, to, reason)),
    }
}
