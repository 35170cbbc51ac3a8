//! A watch tells every change that stands, those of a row in order, before it calls their time resolved,
//! and nothing that was reverted.

use super::{Case, short};
use crate::record::{Event, Told, What};
use std::collections::{BTreeMap, HashMap, HashSet};

pub fn judge(case: &mut Case<'_>) {
    let mut watches: BTreeMap<u64, Vec<&Told>> = BTreeMap::new();
    for told in &case.history.told {
        watches.entry(told.watch).or_default().push(told);
    }
    let never = case.calls().filter(|call| call.never_was() && call.what != What::Add);
    let never: HashSet<&str> = never.filter_map(|call| call.value.as_deref()).collect();
    for (watch, told) in watches {
        watched(case, watch, &told, &never);
    }
}

fn watched(case: &mut Case<'_>, watch: u64, told: &[&Told], never: &HashSet<&str>) {
    let Some(first) = told.iter().find(|told| told.event == Event::Resolved).map(|told| told.ts) else {
        return;
    };
    let (mut resolved, mut seen, mut tops) = (first, HashSet::new(), HashMap::new());
    for event in told {
        case.count(format!("watched {:?}", event.event), 1);
        match event.event {
            Event::Resolved => resolved = resolved.max(event.ts),
            Event::Resumed | Event::Other => {}
            Event::Set | Event::Delete => {
                let is_ghost = event.value.as_deref().is_some_and(|value| never.contains(value));
                if is_ghost || case.is_lost(&event.key, event.ts) {
                    case.violates("watch shows what is gone", format!("{event:?}"));
                }
                // Events may come again after an interruption.
                if seen.insert((event.key.as_str(), event.ts)) {
                    let is_late = event.ts > first && event.ts <= resolved;
                    in_order(case, event, tops.entry(event.key.as_str()).or_default(), is_late);
                }
            }
        }
    }
    let is_told = |ts: u64| ts > first && ts <= resolved;
    for write in case.calls().filter(|call| call.stands() && call.is_of_registers() && is_told(call.ts)) {
        if !seen.contains(&(write.key.as_str(), write.ts)) && !case.is_lost(&write.key, write.ts) {
            case.violates("watch misses", format!("watch {watch}, resolved {resolved}: {}", short(write)));
        }
    }
}

/// Compares an event with the one before it of the same row: its timestamp, and its number if it counts.
fn in_order(case: &mut Case<'_>, event: &Told, top: &mut (u64, Option<i64>), is_late: bool) {
    if event.ts < top.0 || is_late {
        case.violates("watch order", format!("{event:?} after {} of its row", top.0));
    }
    if let (Some(number), Some(before)) = (event.number, top.1)
        && number != before + 1
    {
        case.violates("watch misses", format!("a counter went from {before} to {number}: {event:?}"));
    }
    *top = (event.ts, event.number);
}
