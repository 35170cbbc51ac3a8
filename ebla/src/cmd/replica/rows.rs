//! Reads, writes and conflicts of a replica.

use crate::cli::{Global, ReplicaRange, Side};
use crate::cmd::{key_bounds, output};
use crate::exit::Failure;
use crate::output::{Field, Notation, counted};
use ebla_replica::{Batch, Conflict, ConflictRow, Keep, Replica, Scan, Value};
use serde_json::{Value as Json, json};

pub fn get(global: &Global, replica: &Replica, key: &[u8], is_raw: bool) -> anyhow::Result<()> {
    let mut out = output(global);
    let advice = if replica.status()?.ts.is_none() { ": sync it first" } else { "" };
    let missing =
        || Failure::key_not_found(format!("there is no key {:?} in the replica{advice}", out.text(key)));
    let value = replica.get(key)?.ok_or_else(missing)?;
    let (object, text) = show(&out, key, &value);
    if is_raw { out.bytes(value.as_bytes().unwrap_or(text.as_bytes())) } else { out.one(&object, || text) }
}

pub fn range(global: &Global, replica: &Replica, args: &ReplicaRange) -> anyhow::Result<()> {
    let (from, to, prefix) = key_bounds(&args.keys, global);
    let scan = Scan::prefix(prefix).from(from).to(to).limit(args.limit.unwrap_or(u64::MAX));
    let (mut out, mut count) = (output(global), 0_u64);
    replica.for_each(&scan, |key, value| {
        count += 1;
        if args.count {
            return Ok(());
        }
        let (object, text) = show(&out, &key, &value);
        let line = out.fit(format!("{}\t{text}", out.text(&key)));
        out.stream(&object, || line)
    })?;
    if args.count { out.one(&json!({ "count": count }), || count.to_string()) } else { out.end_stream() }
}

pub fn write(global: &Global, replica: &Replica, batch: Batch, overwrites: bool) -> anyhow::Result<()> {
    let number = replica.write(if overwrites { batch.overwrite() } else { batch })?;
    let pending = replica.status()?.pending;
    let line = || format!("{} pending", counted(pending, "write is", "writes are"));
    output(global).one(&json!({ "write": number, "pending": pending }), line)
}

pub fn add(global: &Global, replica: &Replica, key: &[u8], delta: i64) -> anyhow::Result<()> {
    let number = replica.write(Batch::new().add(key, delta))?;
    let mut out = output(global);
    let (mut object, text) = show(&out, key, &replica.get(key)?.unwrap_or(Value::Counter(0)));
    (object["write"], object["pending"]) = (number.into(), replica.status()?.pending.into());
    out.one(&object, || text)
}

/// Prints one object for each operation.
pub fn conflicts(global: &Global, replica: &Replica) -> anyhow::Result<()> {
    let (mut out, conflicts) = (output(global), replica.conflicts()?);
    let rows = conflicts.iter().flat_map(|conflict| conflict.rows.iter().map(move |row| (conflict, row)));
    let objects: Vec<Json> = rows.map(|(conflict, row)| conflict_json(&out, conflict, row)).collect();
    let mut columns = vec!["conflict", "reason", "key", "base", "mine", "theirs"];
    columns.extend(
        ["delta", "message"].into_iter().filter(|name| objects.iter().any(|one| one.get(name).is_some())),
    );
    out.list_whole(&columns, &objects)
}

pub fn resolve(global: &Global, replica: &Replica, conflict: u64, keep: Side) -> anyhow::Result<()> {
    let (keep, effect) = match keep {
        Side::Mine => (Keep::Mine, "its write is pending again"),
        Side::Theirs => (Keep::Theirs, "its write is discarded"),
    };
    replica.resolve(conflict, keep)?;
    let status = replica.status()?;
    let object = json!({ "conflict": conflict, "pending": status.pending, "conflicts": status.conflicts });
    output(global).one(&object, || format!("conflict {conflict} is resolved: {effect}"))
}

/// A row for programs, and its value for people.
fn show(out: &Notation, key: &[u8], value: &Value) -> (Json, String) {
    let bytes = value.as_bytes().unwrap_or_default();
    let (field, text) = match value.as_counter() {
        Some(count) => (Field::Counter(count), count.to_string()),
        None => (Field::Bytes(bytes), out.text(bytes)),
    };
    (out.object(vec![("key", Field::Bytes(key)), ("value", field)]), text)
}

fn conflict_json(out: &Notation, conflict: &Conflict, row: &ConflictRow) -> Json {
    let mut fields = vec![
        ("conflict", Field::Other(conflict.number.into())),
        ("reason", Field::Other(conflict.reason.as_str().into())),
        ("key", Field::Bytes(&row.key)),
    ];
    for (name, value) in
        [("base", row.base.as_ref()), ("mine", row.mine.as_ref()), ("theirs", row.theirs.as_ref())]
    {
        let other = Field::Other(value.and_then(Value::as_counter).into());
        fields.push((name, value.and_then(Value::as_bytes).map_or(other, Field::Bytes)));
    }
    fields.extend(row.delta.map(|delta| ("delta", Field::Other(delta.into()))));
    if !conflict.message.is_empty() {
        fields.push(("message", Field::Other(conflict.message.as_str().into())));
    }
    out.object(fields)
}
