//! Rows for a table with a schema: converts cells, adds defaults and generated columns, makes the key, and encodes the value.

use super::cell::{self, Style};
use super::defaults::ColumnDefault;
use super::limits::{GROUP_BYTES, GROUP_ROWS};
use super::member::converted;
use super::oddity::Oddity;
use super::row::{Line, Lines, LoadedRow, NO_KEY, Parsed};
use bytes::Bytes;
use ebla_client::Value;
use ebla_schema::{Datum, Misfit, Schema, Type, members};
use ebla_sql::LoadTarget;
use ebla_sql::text::unquoted;
use std::borrow::Cow;
use std::io;
use std::sync::Arc;

/// What the values of a file's rows are.
#[derive(Clone, Copy)]
pub enum Values {
    /// What is to be stored, as in an export.
    Final,
    /// JSON objects.
    Objects,
    /// JSON objects with the cells of a CSV file. A cell that is NULL is `null`.
    Cells,
}

pub struct Conversion {
    pub schema: Arc<Schema>,
    /// Without it, the rules of SQL do not apply.
    pub target: Option<Arc<LoadTarget>>,
    pub values: Values,
    pub style: Style,
    /// The field that gives the key. It need not be a column.
    pub key_field: String,
}

/// A row that may still lack defaults.
#[derive(Default)]
struct Draft {
    /// None if its columns make the key, or nothing does.
    key: Option<Bytes>,
    base: Bytes,
    /// Decoded values by their place. The first `in_base` are encoded already.
    columns: Vec<(usize, Datum<'static>)>,
    in_base: usize,
    /// By place. A column that the line sets to NULL is given too.
    given: Vec<bool>,
    oddity: Option<Oddity>,
}

fn explain(misfit: Misfit) -> String {
    misfit.to_string().replacen("field", "column", 1)
}

fn bytes_of(row: &LoadedRow) -> Result<&Bytes, Misfit> {
    match &row.value {
        Value::Bytes(bytes) => Ok(bytes),
        Value::Counter(_) => Err(Misfit::new("", "it is a counter: load it into a table without a schema")),
    }
}

impl Conversion {
    /// A misfit is rejected here, because the server would refuse its whole batch.
    pub fn apply(self, lines: Lines) -> Lines {
        if matches!(self.values, Values::Final) {
            return Box::new(lines.map(move |line| {
                let Line { number, parsed } = line?;
                Ok(Line { number, parsed: parsed.and_then(|(row, oddity)| self.checked(row, oddity)) })
            }));
        }
        let (mut lines, mut defaults) =
            (lines.fuse(), self.target.as_ref().map(ColumnDefault::all).unwrap_or_default());
        let next = move || Some(self.next_group(&mut lines, &mut defaults)).filter(|group| !group.is_empty());
        Box::new(std::iter::from_fn(next).flatten())
    }

    /// Converts the next line. If that lacks defaults, more lines share their queries.
    fn next_group(
        &self,
        lines: &mut impl Iterator<Item = io::Result<Line>>,
        defaults: &mut [ColumnDefault],
    ) -> Vec<io::Result<Line>> {
        let mut drafts: Vec<(u64, Result<Draft, String>)> = Vec::new();
        let (mut bytes, mut failure) = (0, None);
        for line in lines {
            let Ok(Line { number, parsed }) = line.map_err(|error| failure = Some(error)) else { break };
            bytes += parsed.as_ref().map_or(0, |(row, _)| row.bytes());
            drafts.push((number, parsed.and_then(|parsed| self.draft(parsed).map_err(explain))));
            let waits =
                drafts[0].1.as_ref().is_ok_and(|first| defaults.iter().any(|it| !first.given[it.place]));
            if !waits || drafts.len() >= GROUP_ROWS || bytes >= GROUP_BYTES {
                break;
            }
        }
        if let Err(error) = defaults.iter_mut().try_for_each(|default| add_default(default, &mut drafts)) {
            return vec![Err(error)];
        }
        let finish = |mut draft: Draft| {
            let oddity = draft.oddity.take();
            self.checked(self.row(draft).map_err(explain)?, oddity)
        };
        let lines =
            drafts.into_iter().map(|(number, draft)| Ok(Line { number, parsed: draft.and_then(finish) }));
        lines.chain(failure.map(Err)).collect()
    }

    fn checked(&self, row: LoadedRow, oddity: Option<Oddity>) -> Result<Parsed, String> {
        bytes_of(&row).and_then(|value| self.schema.check(Some(&row.key), value)).map_err(explain)?;
        row.check().map(|()| (row, oddity.filter(|oddity| *oddity != Oddity::Missing)))
    }

    fn draft(&self, (row, oddity): Parsed) -> Result<Draft, Misfit> {
        let (schema, object) = (&self.schema, bytes_of(&row)?);
        let (mut others, mut all) = (serde_json::Map::new(), Vec::new());
        let mut is_converted = false;
        members(object, |name, json| {
            let column = matches!(self.values, Values::Objects).then(|| self.place(&name)).flatten();
            let new = column.and_then(|place| converted(json, &schema.fields()[place].kind, self.style));
            is_converted |= new.is_some();
            all.push((name, new.map_or(Cow::Borrowed(json), Cow::Owned)));
        });
        let is_only_key =
            |name: &str| name.eq_ignore_ascii_case(&self.key_field) && self.place(name).is_none();
        let has_own_key = all.extract_if(.., |(name, _)| is_only_key(name)).count() > 0;
        let key = (row.key != NO_KEY && (has_own_key || schema.key().is_none())).then(|| row.key.clone());
        let given = (0..schema.fields().len()).map(|place| has_own_key && self.is_in_key(place)).collect();
        let mut draft = Draft { key, given, oddity, ..Draft::default() };
        for (name, json) in &all {
            if let Some(place) = self.place(name) {
                self.add_column(&mut draft, place, json).map_err(|why| Misfit::new(name, why))?;
            } else if let Some(cell) = unquoted(json).filter(|cell| !cell.is_empty()) {
                others.insert(name.to_string(), cell.into());
            }
        }
        let (base, in_base) = match self.values {
            Values::Cells => (schema.encode_json(serde_json::Value::from(others).to_string().as_bytes())?, 0),
            Values::Objects if has_own_key || is_converted => {
                (schema.encode_json(ebla_schema::object(all).as_bytes())?, draft.columns.len())
            }
            Values::Objects | Values::Final => (schema.encode_json(object)?, draft.columns.len()),
        };
        Ok(Draft { base: base.into(), in_base, ..draft })
    }

    /// Of an object, it decodes only the columns of the key.
    fn add_column(&self, draft: &mut Draft, place: usize, json: &str) -> Result<(), String> {
        let was_given = std::mem::replace(&mut draft.given[place], true);
        let style = match self.values {
            Values::Cells => self.style,
            Values::Objects if self.is_in_key(place) => {
                let follows_copy = self.target.is_some() && json == "\"\"";
                Style { rounds: self.style.rounds, has_hex: Some(false), follows_copy, ..Style::default() }
            }
            Values::Objects => return self.check_member(&self.schema.fields()[place].kind, json),
            Values::Final => return Ok(()),
        };
        if was_given && draft.columns.iter().any(|(other, _)| *other == place) {
            return Err("appears twice: remove one".to_owned());
        }
        let column = &self.schema.fields()[place];
        let is_null = column.kind.is_string() && !style.follows_copy && !style.keeps_empty;
        let (value, oddity) = match unquoted(json) {
            Some(text) if text.is_empty() && is_null && self.schema.message().is_none() => {
                (Datum::Null, Some(Oddity::QuotedNull(column.name.clone())))
            }
            Some(text) => cell::read(&text, column, style)?,
            None => (Datum::Null, None),
        };
        draft.columns.push((place, value));
        Oddity::add(&mut draft.oddity, oddity);
        Ok(())
    }

    /// Refuses a member that would lose digits. The schema finds those that do not fit at all.
    fn check_member(&self, kind: &Type, json: &str) -> Result<(), String> {
        let value = cell::may_round(kind).then(|| Datum::from_json(json, kind)).flatten();
        value.map_or(Ok(()), |value| cell::check_digits(json.trim_matches('"'), &value, kind, self.style))
    }

    fn row(&self, Draft { key, base, columns, in_base, given, .. }: Draft) -> Result<LoadedRow, Misfit> {
        let mut value = self.encode(base, &columns[in_base..])?;
        let (key, is_new) = match (key, self.schema.key()) {
            (Some(key), _) => (key, false),
            (None, Some(pattern)) => {
                let mut values = vec![Datum::Null; given.len()];
                columns.into_iter().for_each(|(place, value)| values[place] = value);
                (Bytes::from(pattern.format(&values)?), pattern.columns.iter().any(|part| !given[part.place]))
            }
            (None, None) => (LoadTarget::new_key(), true),
        };
        if let Some(target) = self.target.as_ref().filter(|target| target.has_constraints()) {
            let mut generated =
                target.generate(&key, &value).map_err(|error| Misfit::new("", error.message()))?;
            generated.retain(|(place, _)| !given[*place]);
            value = self.encode(value, &generated)?;
        }
        Ok(LoadedRow { is_new, ..LoadedRow::new(key, value) })
    }

    /// Without further columns, a value keeps its bytes.
    fn encode(&self, base: Bytes, columns: &[(usize, Datum<'_>)]) -> Result<Bytes, Misfit> {
        if columns.is_empty() { Ok(base) } else { self.schema.encode(Some(&base), columns).map(Bytes::from) }
    }

    fn is_in_key(&self, place: usize) -> bool {
        self.schema.key().is_some_and(|key| key.columns.iter().any(|part| part.place == place))
    }

    /// A header may differ from its column in case.
    fn place(&self, name: &str) -> Option<usize> {
        self.schema
            .place_of_member(name)
            .or_else(|| self.schema.fields().iter().position(|column| column.name.eq_ignore_ascii_case(name)))
    }
}

fn add_default(default: &mut ColumnDefault, drafts: &mut [(u64, Result<Draft, String>)]) -> io::Result<()> {
    let place = default.place;
    let drafts = drafts.iter_mut().map(|(_, draft)| draft);
    let lacking: Vec<_> =
        drafts.filter(|draft| draft.as_ref().is_ok_and(|draft| !draft.given[place])).collect();
    for (value, draft) in default.values(lacking.len())?.into_iter().zip(lacking) {
        match (value, draft) {
            (Ok(value), Ok(draft)) => draft.columns.push((place, value)),
            (Ok(_), Err(_)) => {}
            (Err(misfit), draft) => *draft = Err(explain(misfit)),
        }
    }
    Ok(())
}
