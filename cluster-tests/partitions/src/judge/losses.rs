//! What a failover dropped: only writes that the leader alone had acknowledged, none that a stronger one
//! stands upon, and none that is ever read again.

use super::{Case, kind, rows, short};
use crate::record::{Call, End, What};
use std::collections::{BTreeMap, HashMap, HashSet};

pub fn judge(case: &mut Case<'_>) {
    ledgers(case);
    for calls in case
        .by_key(|call| matches!(kind(&call.key), rows::WEAK | rows::ANY) && call.end == End::Done)
        .values()
    {
        reads(case, calls);
    }
    places(case);
}

fn ledgers(case: &mut Case<'_>) {
    let standing = case.calls().filter(|call| call.stands());
    let standing: HashMap<(&str, u64), &Call> =
        standing.map(|call| ((call.key.as_str(), call.ts), call)).collect();
    let past: HashSet<(&str, u64)> =
        case.history.past.iter().map(|seen| (seen.key.as_str(), seen.ts)).collect();
    let mut safe: HashMap<(u64, u64), u64> = HashMap::new();
    for write in case.calls().filter(|call| call.is_write() && call.end == End::Done && call.is_strong) {
        let top = safe.entry((write.tablet, write.epoch)).or_default();
        *top = write.seq.max(*top);
    }
    case.count("rows in loss ledgers", case.history.lost.len() as u64);
    for lost in &case.history.lost {
        let Some(write) = standing.get(&(lost.key.as_str(), lost.ts)) else { continue };
        let mut violates = |rule| case.violates(rule, format!("{} || {lost:?}", short(write)));
        if write.is_strong {
            violates("lost above leader");
        }
        if safe.get(&(lost.tablet, lost.epoch)).is_some_and(|top| *top > lost.seq) {
            violates("lost below a safe one");
        }
        if past.contains(&(lost.key.as_str(), lost.ts)) {
            violates("lost and there");
        }
    }
}

/// Reads go back in time only over what was lost, and never forth to it again.
fn reads(case: &mut Case<'_>, calls: &[&Call]) {
    let mut reads: Vec<&Call> = calls.iter().copied().filter(|call| call.what == What::Get).collect();
    reads.sort_by_key(|read| read.ended);
    let mut gone: HashMap<u64, &Call> = HashMap::new();
    for read in &reads {
        for known in calls.iter().filter(|known| known.ended < read.begun && known.ts > read.ts) {
            if !case.is_lost(&known.key, known.ts) {
                case.violates("stale read", format!("{} || then {}", short(known), short(read)));
            }
            gone.entry(known.ts).or_insert(read);
        }
    }
    for read in &reads {
        if let Some(without) = gone.get(&read.ts).filter(|without| without.ended < read.begun) {
            case.violates("lost came back", format!("{} || then {}", short(without), short(read)));
        }
    }
}

/// One place of a log has one write, and timestamps rise along it.
fn places(case: &mut Case<'_>) {
    if case.history.has_merged {
        return;
    }
    let mut logs: BTreeMap<u64, Vec<&Call>> = BTreeMap::new();
    let written = case.calls().filter(|call| call.is_write() && call.end == End::Done && call.tablet > 0);
    for write in written.filter(|call| call.what != What::Add) {
        if !case.is_lost(&write.key, write.ts) {
            logs.entry(write.tablet).or_default().push(write);
        }
    }
    for mut log in logs.into_values() {
        log.sort_by_key(|write| (write.seq, write.ts));
        for pair in log.windows(2) {
            let (one, next) = (pair[0], pair[1]);
            let is_before = one.seq < next.seq && one.epoch <= next.epoch;
            let is_packed = (one.seq, one.epoch) == (next.seq, next.epoch) && one.key != next.key;
            if !(is_before || is_packed) || one.ts >= next.ts {
                case.violates("log order", format!("{} || {}", short(pair[0]), short(pair[1])));
            }
        }
    }
}
