//! Mutations from the wire.

use crate::filter::{strictly, times};
use crate::plain_entry;
use crate::wire::data::mutation::Mutation as Wire;
use crate::wire::data::value::Kind;
use crate::wire::data::{self, AddToCell, DeleteFromColumn, Entry, ModifyRule, SetCell, modify_rule};
use bytes::Bytes;
use ebla_proto::clock::wall_ms;
use ebla_wide::limits::{MUTATIONS_MAX, TOKEN_KEPT_MS};
use ebla_wide::{Modify, Mutation, RowWrite, Time};
use prost::Message as _;
use tonic::Status;

/// The number of the last field of a `Mutation`.
const MUTATION_FIELDS: u32 = 7;

/// The `timestamp_origin` of a time that a client library has made.
const CLIENT_AUTO_GENERATED: i32 = 2;

/// The entries of `MutateRows`. A bad one fails alone, unless it is no valid protobuf.
pub(crate) fn row_writes(
    entries: &[Bytes],
    caller: Option<&str>,
) -> Result<Vec<Result<RowWrite, Status>>, Status> {
    let mut left = MUTATIONS_MAX;
    let mut count = |mutations: usize| {
        let too_many = || format!("a call has at most {MUTATIONS_MAX} mutations: split it");
        left = left.checked_sub(mutations.max(1)).ok_or_else(too_many).map_err(Status::invalid_argument)?;
        Ok::<_, Status>(())
    };
    let write = |encoded: &Bytes| {
        if let Some((write, mutations)) = plain_entry::read(encoded) {
            return count(mutations).map(|()| Ok(write));
        }
        let entry = Entry::decode(encoded.clone())
            .map_err(|error| Status::invalid_argument(format!("an entry is malformed: {error}")))?;
        count(entry.mutations.len()).map(|()| row_write(entry, caller))
    };
    entries.iter().map(write).collect()
}

pub(crate) fn row_write(
    Entry { row_key, mutations: encoded, idempotency }: Entry,
    caller: Option<&str>,
) -> Result<RowWrite, Status> {
    let write = RowWrite::new(row_key, mutations(&encoded)?);
    let Some(idempotency) = idempotency.filter(|idempotency| !idempotency.token.is_empty()) else {
        return Ok(write);
    };
    let start_ms =
        idempotency.start_time.map(|time| u64::try_from(time.seconds).unwrap_or(0).saturating_mul(1_000));
    if start_ms.is_some_and(|start_ms| start_ms.saturating_add(TOKEN_KEPT_MS) < wall_ms()) {
        let hint =
            "the first try of this write is older than its token is remembered: read the row, and write anew";
        return Err(Status::failed_precondition(hint));
    }
    // Two callers may choose the same token. No name contains the byte FF, and the row stores only a hash.
    Ok(match caller {
        Some(caller) => write.token([caller.as_bytes(), &[0xff], &idempotency.token[..]].concat()),
        None => write.token(idempotency.token),
    })
}

pub(crate) fn mutations(encoded: &[Bytes]) -> Result<Vec<Mutation>, Status> {
    encoded.iter().map(mutation).collect()
}

fn mutation(encoded: &Bytes) -> Result<Mutation, Status> {
    let data::Mutation { mutation, timestamp_origin } = strictly(encoded, "mutation", MUTATION_FIELDS)?;
    let time = |time_us| time(time_us, timestamp_origin);
    Ok(
        match mutation.ok_or_else(|| Status::invalid_argument("a mutation is empty: set one of its kinds"))? {
            Wire::SetCell(SetCell { family_name, qualifier, timestamp_micros, value }) => {
                Mutation::Set { family: family_name, qualifier, time: time(timestamp_micros), value }
            }
            Wire::DeleteFromColumn(DeleteFromColumn { family_name, qualifier, time_range }) => {
                let (from_us, to_us) = times(time_range.unwrap_or_default());
                Mutation::DeleteColumn { family: family_name, qualifier, from_us, to_us }
            }
            Wire::DeleteFromFamily(family) => Mutation::DeleteFamily(family.value),
            Wire::DeleteFromRow(_) => Mutation::DeleteRow,
            // The state of a sum, a minimum or a maximum is an input like any other.
            Wire::AddToCell(add) | Wire::MergeToCell(add) => aggregate(add, time).ok_or_else(|| {
                Status::invalid_argument(
                    "an aggregate needs a raw qualifier, a raw timestamp, and an integer of eight bytes",
                )
            })?,
        },
    )
}

pub(crate) fn time(time_us: i64, origin: i32) -> Time {
    match time_us {
        -1 => Time::Server,
        _ if origin == CLIENT_AUTO_GENERATED => Time::About(time_us),
        _ => Time::Exact(time_us),
    }
}

fn aggregate(add: AddToCell, time: impl Fn(i64) -> Time) -> Option<Mutation> {
    let (Kind::Raw(qualifier) | Kind::Bytes(qualifier)) = add.qualifier?.kind? else { return None };
    let Kind::RawTimestampMicros(time_us) = add.timestamp?.kind? else { return None };
    let input = match add.input?.kind? {
        Kind::Int(input) => input,
        Kind::Raw(input) | Kind::Bytes(input) => i64::from_be_bytes(input[..].try_into().ok()?),
        Kind::RawTimestampMicros(_) => return None,
    };
    Some(Mutation::Aggregate { family: add.family_name, qualifier, time: time(time_us), input })
}

pub(crate) fn modify(
    ModifyRule { family_name: family, qualifier, rule }: ModifyRule,
) -> Result<Modify, Status> {
    match rule {
        Some(modify_rule::Rule::AppendValue(value)) => Ok(Modify::Append { family, qualifier, value }),
        Some(modify_rule::Rule::IncrementAmount(amount)) => {
            Ok(Modify::Increment { family, qualifier, amount })
        }
        None => Err(Status::invalid_argument("a rule is empty: set append_value or increment_amount")),
    }
}
