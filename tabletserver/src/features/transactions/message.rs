//! What the stream between two servers carries. Decoding checks what the cores take for granted.

use super::limits::{READ_KEYS_MAX, RESOLVE_AHEAD_MS_MAX};
use crate::request::BOUND_BYTES_MAX;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_kernel::ids::{Lineage, TableId, TabletId};
use ebla_kernel::op::{AckLevel, Action, check_batch};
use ebla_kernel::tablet::{Answer, Refusal};
use ebla_kernel::transaction::limits::{CHECKS_MAX, PARTS_MAX};
use ebla_kernel::transaction::{Address, Call, Decision, Method, Notice, Part, Topic};

/// A message to a leader. A new case goes last.
#[derive(BorshSerialize, BorshDeserialize)]
pub(super) enum Message {
    Call { id: u64, timeout_ms: u64, call: Call, map_version: u64 },
    Notice(Notice),
    Read { id: u64, table: TableId, keys: Vec<Bytes> },
    // From cluster version 5 on.
    DecidingCall { id: u64, timeout_ms: u64, call: Call, map: MapView },
}

/// The map by which a coordinator has derived its commit.
#[derive(Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(super) struct MapView {
    pub version: u64,
    /// The version of the marks that the commit decides. It has seen their edits.
    pub decides: Option<u64>,
}

/// The answer to a call, and the tablet that gave it.
#[derive(BorshSerialize, BorshDeserialize)]
pub(super) struct Answered {
    pub answer: Answer,
    pub tablet: TabletId,
    pub lineage: Lineage,
}

impl Answered {
    /// The call has reached no leader.
    pub const NO_LEADER: Self = Self::by_nobody(Answer::Refused(Refusal::NotLeader));
    /// The call may have run.
    pub const LOST: Self = Self::by_nobody(Answer::Unknown);

    const fn by_nobody(answer: Answer) -> Self {
        Self { answer, tablet: TabletId(0), lineage: Lineage(0) }
    }
}

pub(super) fn encode(value: &impl BorshSerialize) -> Bytes {
    borsh::to_vec(value).expect("writing to a vector does not fail").into()
}

impl Message {
    /// None for bytes that no server sends.
    pub fn decode(bytes: &[u8], now_ms: u64) -> Option<Self> {
        borsh::from_slice(bytes).ok().filter(|message| match message {
            Self::Call { call, .. } | Self::DecidingCall { call, .. } => is_sound_call(call),
            Self::Read { keys, .. } => keys.len() <= READ_KEYS_MAX,
            Self::Notice(Notice { topic, .. }) => {
                !matches!(topic, Topic::Resolve(Decision::Committed(ts)) if ts.ms() > now_ms + RESOLVE_AHEAD_MS_MAX)
            }
        })
    }
}

fn is_sound_call(call: &Call) -> bool {
    let fits = |address: &Address| address.key.len() <= BOUND_BYTES_MAX;
    let has_sound_arguments = match &call.method {
        Method::Prepare(attempt, _) => fits(&attempt.home),
        Method::Commit { token, part, attempt, votes } => {
            !part.ops.is_empty()
                && attempt.as_ref().is_none_or(|attempt| attempt.token == *token)
                && votes.len() < PARTS_MAX
                && votes.iter().all(|vote| fits(&vote.prepare.address))
        }
        Method::Lock(locks) | Method::Seize(locks) => locks.iter().all(|lock| lock.span.is_sound()),
        Method::Begin(_)
        | Method::End(_)
        | Method::Validate(_)
        | Method::Observe(_)
        | Method::Renew(_)
        | Method::Unlock(None) => true,
        // No coordinator makes these.
        Method::TryLock(..) | Method::Unlock(Some(_)) | Method::Reach(..) => false,
    };
    has_sound_arguments && fits(&call.to) && call.method.part().is_none_or(is_sound_part)
}

fn is_sound_part(Part { level, ops, indexes, checks }: &Part) -> bool {
    *level != AckLevel::Local
        && ops.len() == indexes.len()
        && (ops.is_empty() || check_batch(ops).is_ok())
        && !ops.iter().any(|op| matches!(op.action, Action::Append { .. } | Action::Room { .. }))
        && checks.len() <= CHECKS_MAX
        && checks.iter().all(|check| check.span.is_sound())
}
