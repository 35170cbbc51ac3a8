//! The history of busy keys as messages, for callers and for the disk:
//!
//! ```text
//! DATA_DIR/HEAT := 01 · crc32 of the rest (4 LE) · HeatHistory as protobuf
//! ```

use super::slots::{Past, Slot};
use crate::host::durable_file;
use ebla_kernel::heat::{Counts, KeyLoad};
use ebla_kernel::ids::TableId;
use ebla_proto::v1::{HeatCounts, HeatHistory, HeatSlot, RangeHeat};
use prost::Message as _;
use std::path::Path;

/// Version of the file.
const FORMAT: u8 = 1;

/// The content of a file; nothing when it is missing or damaged: then the history starts again.
pub fn read(path: &Path) -> Past {
    let bytes = std::fs::read(path).unwrap_or_default();
    let history = durable_file::content(FORMAT, &bytes).and_then(|content| HeatHistory::decode(content).ok());
    let HeatHistory { minutes, longer } = history.unwrap_or_default();
    let slots = |slots: Vec<HeatSlot>| slots.into_iter().map(slot).collect();
    Past { minutes: slots(minutes), longer: slots(longer) }
}

/// The content of the file.
pub fn encode(past: &Past) -> Vec<u8> {
    let minutes = past.minutes.iter().map(slot_to_wire).collect();
    let longer = past.longer.iter().map(slot_to_wire).collect();
    durable_file::frame(FORMAT, &HeatHistory { minutes, longer }.encode_to_vec())
}

/// A slot as a message. Its tables have no names yet.
pub fn slot_to_wire(slot: &Slot) -> HeatSlot {
    let range = |load: &KeyLoad| RangeHeat {
        table_id: load.table.0,
        table: String::new(),
        first: load.first.clone(),
        last: load.last.clone(),
        counts: Some(counts_to_wire(load.counts)),
    };
    HeatSlot {
        begin_ms: slot.begin_ms,
        watched_ms: slot.watched_ms,
        ranges: slot.loads.iter().map(range).collect(),
        read_latencies: slot.reads.clone(),
        write_latencies: slot.writes.clone(),
    }
}

fn slot(slot: HeatSlot) -> Slot {
    let load = |range: RangeHeat| {
        let counts = range.counts.unwrap_or_default();
        let counts = Counts {
            reads: counts.reads,
            writes: counts.writes,
            read_bytes: counts.read_bytes,
            written_bytes: counts.written_bytes,
        };
        KeyLoad { table: TableId(range.table_id), first: range.first, last: range.last, counts }
    };
    Slot {
        begin_ms: slot.begin_ms,
        watched_ms: slot.watched_ms,
        loads: slot.ranges.into_iter().map(load).collect(),
        reads: slot.read_latencies,
        writes: slot.write_latencies,
    }
}

/// Counts as a message.
pub fn counts_to_wire(counts: Counts) -> HeatCounts {
    HeatCounts {
        reads: counts.reads,
        writes: counts.writes,
        read_bytes: counts.read_bytes,
        written_bytes: counts.written_bytes,
    }
}
