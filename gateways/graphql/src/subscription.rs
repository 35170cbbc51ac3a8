//! The worker's part of a subscription: names its source, and turns events into results. SQL evaluates the filter.

use crate::document::Field;
use crate::input::Input;
use crate::model::{Entity, KEY};
use crate::objects::Objects;
use crate::run::{Rows, Run, number};
use crate::scalar::string;
use crate::statement::{Statement, quoted};
use crate::wire::event::Kind;
use crate::wire::execute_response::Outcome;
use crate::wire::{Change, Changes, Event, Range, Results};
use crate::{Result, bad_request};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ebla_kernel::range::KeyRange;
use ebla_schema::{Column, Datum, Type};
use ebla_sql::TABLE_PARAMETER;
use serde_json::json;
use std::collections::BTreeSet;

impl Run<'_> {
    pub(crate) async fn subscription(&mut self, root: &Field, events: Vec<Event>) -> Result<Outcome> {
        let [field] = &root.fields[..] else {
            return Err(bad_request("a subscription has one field: open one for each"));
        };
        let events: Vec<_> = events.into_iter().filter_map(|event| event.kind).collect();
        let objects = match field.arguments.get("name").text() {
            Some(room) if events.is_empty() => return Ok(Outcome::Room(room.to_owned())),
            Some(room) => messages(field, room, &events)?,
            None if events.is_empty() => return self.source(field).await.map(Outcome::Changes),
            None => self.changes(field, events).await?,
        };
        let mut data = Objects::new(root, objects.len());
        data.add(field, objects)?;
        Ok(Outcome::Results(Results { data: data.finish() }))
    }

    async fn source(&mut self, field @ Field { arguments, .. }: &Field) -> Result<Changes> {
        // A bad value in the filter fails now, and not at the first change.
        self.matching(field, Vec::new()).await?;
        let entity = self.entity(field)?;
        let named = named_keys(entity, arguments.get("filter"));
        let ranges = self.api.ranges(entity).into_iter().filter_map(|range| range.intersect(&named));
        Ok(Changes {
            table: entity.outline.name.clone(),
            ranges: ranges
                .map(|it| Range { from: it.start().clone(), to: it.end().cloned().unwrap_or_default() })
                .collect(),
            since_ts: arguments.unsigned("since")?.unwrap_or(0) as u64,
            expired_ms: 0,
        })
    }

    /// The resets, and the changes whose old or new row meets the filter.
    async fn matching(&mut self, field: &Field, events: Vec<Kind>) -> Result<Vec<Kind>> {
        let entity = self.entity(field)?;
        let mut statement = Statement::filtered(entity, field.arguments.get("filter"))?;
        if statement.conditions.is_empty() {
            return Ok(events);
        }
        let [old, new] = [true, false].map(|is_old| versions(entity, &events, is_old));
        statement.table_parameter = Some((old.columns.to_vec(), [old.rows, new.rows].concat()));
        let sql =
            format!("SELECT t._ts FROM {} AS t WHERE {}", quoted(TABLE_PARAMETER), statement.condition());
        let places: BTreeSet<_> =
            self.fetch(&sql, statement).await?.rows.iter().map(|row| number(row, 0)).collect();
        let kept = events
            .into_iter()
            .enumerate()
            .filter(|(at, event)| places.contains(at) || matches!(event, Kind::ResetTs(_)));
        Ok(kept.map(|(_, event)| event).collect())
    }

    async fn changes(&mut self, change: &Field, events: Vec<Kind>) -> Result<Vec<String>> {
        let (entity, events) = (self.entity(change)?, self.matching(change, events).await?);
        let mut changes = Objects::new(change, events.len());
        for field in &change.fields {
            match field.name.as_str() {
                "type" => changes.add(field, events.iter().map(|event| string(summary(event).0))),
                "timestamp" => {
                    let times = events.iter().map(|event| summary(event).1);
                    changes.add(field, times.map(|ts| json!((ts > 0).then(|| ts.to_string())).to_string()))
                }
                "node" | "oldNode" => {
                    let rows = versions(entity, &events, field.name == "oldNode");
                    changes.add(field, self.placed(field, &rows, events.len()).await?)
                }
                _ => changes.add_type(field),
            }?;
        }
        Ok(changes.finish())
    }
}

/// The type and the timestamp.
fn summary(event: &Kind) -> (&'static str, u64) {
    match event {
        Kind::Change(Change { old: None, ts, .. }) => ("INSERT", *ts),
        Kind::Change(Change { new: None, ts, .. }) => ("DELETE", *ts),
        Kind::Change(Change { ts, .. }) => ("UPDATE", *ts),
        Kind::ResetTs(ts) => ("RESET", *ts),
        Kind::Message(_) => ("RESET", 0),
    }
}

/// The old or the new rows. Their last column is the place of their event, under a name that no table declares.
fn versions(entity: &Entity, events: &[Kind], is_old: bool) -> Rows {
    let columns: Vec<_> =
        entity.columns.iter().map(|(_, it)| Column::new(&it.name, it.kind.clone())).collect();
    let row = |(at, event): (i64, &Kind)| {
        let (Kind::Change(Change { key, old, new, .. }), Some(schema)) = (event, &entity.outline.schema)
        else {
            return None;
        };
        let (mut stored, _) = schema.row(Some(key), if is_old { old } else { new }.as_ref()?);
        let values = columns.iter().map(|column| match schema.fields().place(&column.name) {
            Some(place) => std::mem::take(&mut stored[place]).into_owned(),
            None => str::from_utf8(key).map_or(Datum::Null, |key| Datum::Text(key.to_owned().into())),
        });
        Some(values.chain([Datum::Integer(at)]).collect())
    };
    let rows = (0..).zip(events).filter_map(row).collect();
    Rows {
        columns: columns.into_iter().chain([Column::new("_ts", Type::Bigint)]).collect(),
        rows,
        changed: 0,
    }
}

/// The prefix of the leading key columns that a filter fixes. Only types with one spelling of each value count.
fn named_keys(entity: &Entity, filter: &Input) -> KeyRange {
    let fixed = |field: &str| filter.get(field).get("eq").text();
    let Some(pattern) = entity.outline.schema.as_ref().and_then(|it| it.key()) else {
        return KeyRange::prefix(fixed(KEY).unwrap_or_default().to_owned().into());
    };
    let parts = pattern.columns.iter().zip(&entity.key).map_while(|(part, (field, Column { kind, .. }))| {
        matches!(
            kind,
            Type::Text | Type::Varchar | Type::Uuid | Type::Smallint | Type::Integer | Type::Bigint
        )
        .then_some(())?;
        part.format(&Datum::parse(fixed(field)?, kind)?)
    });
    KeyRange::prefix(
        parts
            .reduce(|all, part| all + &part)
            .map(|key| pattern.prefix.clone() + &key)
            .unwrap_or_default()
            .into(),
    )
}

fn messages(message: &Field, room: &str, events: &[Kind]) -> Result<Vec<String>> {
    let all: Vec<_> =
        events.iter().map(|event| if let Kind::Message(it) = event { Some(it) } else { None }).collect();
    let mut messages = Objects::new(message, all.len());
    for field in &message.fields {
        let values = all.iter().map(|it| match field.name.as_str() {
            "room" => string(room),
            "message" => json!(it.and_then(|it| str::from_utf8(&it.content).ok())).to_string(),
            "base64" => string(&it.map(|it| BASE64_STANDARD.encode(&it.content)).unwrap_or_default()),
            "from" => json!(it.map(|it| &it.from).filter(|from| !from.is_empty())).to_string(),
            "seq" => string(&it.map_or(0, |it| it.seq).to_string()),
            "reset" => it.is_none().to_string(),
            _ => string(&message.type_name),
        });
        messages.add(field, values)?;
    }
    Ok(messages.finish())
}
