//! One row of a migration. It arrives whole, or it is skipped with a reason.

use crate::column::Type;
use crate::copy::copy_field;
use crate::datum::{Datum, object};
use crate::json::members;
use crate::left_out::{place_in, takes_any};
use crate::lossless::{Casts, Lossless, ROUNDED, is_nested, is_timestamp};
use crate::misfit::Misfit;
use crate::rekey::{Computed, Rekey};
use crate::schema::Schema;
use bytes::Bytes;
use ebla_client::v1;
use ebla_kernel::limits::VALUE_BYTES_MAX;
use std::borrow::Cow;
use std::sync::Arc;

/// A column of the new schema that takes the old column of its name.
struct Kept {
    from: usize,
    to: usize,
    /// The old and the new number of a protobuf field that keeps its bytes.
    copied: Option<(u32, u32)>,
}

/// Turns the rows of a table into those of another schema.
pub struct Conversion {
    old: Option<Arc<Schema>>,
    new: Schema,
    computed: Vec<Computed>,
    kept: Vec<Kept>,
    /// The paths of protobuf timestamps that pass through a column, which has only microseconds.
    times: Vec<String>,
    rekey: Option<Rekey>,
    casts: Casts,
}

/// The parts of a new value.
struct Draft<'a> {
    /// Names with JSON, as in a direct write.
    members: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    /// By the places of the new schema.
    columns: Vec<Datum<'static>>,
    copied: Vec<u8>,
}

impl Conversion {
    /// Without `rekey`, rows keep their keys.
    #[must_use]
    pub fn new(
        old: Option<Arc<Schema>>,
        new: Schema,
        computed: Vec<Computed>,
        rekey: Option<Rekey>,
        casts: Casts,
    ) -> Self {
        let (mut kept, mut times) = (Vec::new(), Vec::new());
        for (from, column) in old.iter().flat_map(|old| old.fields().iter().enumerate()) {
            let to = place_in(old.as_deref(), &new, &column.name);
            let Some(to) = to.filter(|to| computed.iter().all(|it| it.place != *to)) else { continue };
            let protobuf = old.as_ref().filter(|old| old.message().is_some());
            let copied = protobuf
                .filter(|_| !is_in_key(&new, to))
                .and_then(|old| old.same_message(&new, &column.name));
            if protobuf.is_some() && copied.is_none() {
                times.extend(timestamps(column.name.clone(), &column.kind, &new.fields()[to].kind));
            }
            kept.push(Kept { from, to, copied });
        }
        Self { old, new, computed, kept, times, rekey, casts }
    }

    /// The new key and value of a row. `values` are those of the computed columns.
    ///
    /// # Errors
    /// Why the row cannot be converted without loss.
    pub fn entry(&self, row: &v1::Row, values: Vec<Datum<'static>>) -> Result<(Bytes, Bytes), String> {
        let mut draft = Draft {
            members: Vec::new(),
            columns: vec![Datum::Null; self.new.fields().len()],
            copied: Vec::new(),
        };
        let (old, misfit) =
            self.old.as_ref().map(|old| old.row(Some(&row.key), &row.value)).unwrap_or_default();
        // A field that does not fit would be lost as a NULL.
        misfit.map_or(Ok(()), |misfit| Err(misfit.to_string()))?;
        self.keep(row, &old, &mut draft)?;
        for (value, Computed { place, kind: from, .. }) in values.into_iter().zip(&self.computed) {
            let column = &self.new.fields()[*place];
            draft.columns[*place] =
                (self.casts.assign)(&value, from, column).map_err(|why| format!("{}: {why}", column.name))?;
        }
        let key = self
            .rekey
            .as_ref()
            .map_or(Ok(row.key.clone()), |rekey| rekey.key(self.lossless(), [&old, &draft.columns]))?;
        let value = self.encode(&key, draft).map_err(|misfit| misfit.to_string())?;
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("the new value has more than {VALUE_BYTES_MAX} bytes"));
        }
        Ok((key, value.into()))
    }

    fn lossless(&self) -> Lossless<'_> {
        Lossless { old: self.old.as_deref(), new: &self.new, casts: self.casts }
    }

    fn is_computed(&self, place: usize) -> bool {
        self.computed.iter().any(|it| it.place == place)
    }

    /// Adds everything that is not computed. `values` are the old columns.
    fn keep<'a>(
        &'a self,
        row: &'a v1::Row,
        values: &[Datum<'_>],
        draft: &mut Draft<'a>,
    ) -> Result<(), String> {
        let mut written = vec![None; values.len()];
        let is_json = !row.counter && self.old.as_ref().is_none_or(|old| old.message().is_none());
        let is_object = is_json
            && members(&row.value, |name, json| match self.old.as_ref().map(|old| old.fields()) {
                Some(old) if let Some(place) = old.place(&name) => written[place] = Some(json),
                Some(old) if old.is_removed(&name) => {}
                _ if self
                    .new
                    .place_of_member(&name)
                    .map_or(takes_any(&self.new), |place| !self.is_computed(place)) =>
                {
                    draft.members.push((name, json.into()));
                }
                _ => {}
            })
            .is_some();
        let Some(old) = &self.old else {
            return if is_object { Ok(()) } else { self.keep_plain(row, draft) };
        };
        if !self.times.is_empty()
            && let Some(path) =
                old.unread(&row.value).nanoseconds.iter().find(|path| self.times.contains(path))
        {
            return Err(format!("{path}: {ROUNDED}"));
        }
        for &Kept { from, to, copied } in &self.kept {
            let (value, was, is) = (&values[from], &old.fields()[from].kind, &self.new.fields()[to]);
            let named = |why| format!("{}: {why}", is.name);
            // Protobuf encodes these faster from columns.
            let is_simple =
                self.new.message().is_some() && *was == is.kind && (was.is_number() || *was == Type::Text);
            let json = written[from]
                .filter(|json| *json != "null")
                .map(Cow::from)
                .or_else(|| (is_nested(was) || was.is_json()).then(|| value.json(was).into()));
            match (copied, json.filter(|_| !is_simple && !is_in_key(&self.new, to))) {
                _ if value.is_null() => {}
                _ if is.is_verbatim && *was == is.kind => draft.columns[to] = value.clone().into_owned(),
                (Some(numbers), _) if !is_in_key(old, from) => {
                    copy_field(&row.value, numbers, &mut draft.copied)
                }
                (_, Some(json)) => draft.members.push((
                    is.name.as_str().into(),
                    self.lossless().json(&json, was, &is.kind).map_err(named)?.into(),
                )),
                (_, None) => {
                    draft.columns[to] =
                        self.lossless().datum(value.clone().into_owned(), was, &is.kind).map_err(named)?
                }
            }
        }
        Ok(())
    }

    /// A row that is no JSON object has the columns that SQL shows for it.
    fn keep_plain(&self, row: &v1::Row, draft: &mut Draft<'_>) -> Result<(), String> {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok().map(|text| Datum::Text(text.into()));
        let (name, value, kind) = match row.counter {
            true => (
                "counter",
                row.value[..].try_into().ok().map(|bytes| Datum::Integer(i64::from_be_bytes(bytes))),
                Type::Bigint,
            ),
            false => ("value", text(&row.value), Type::Text),
        };
        let place = |name| self.new.fields().place(name).filter(|place| !self.is_computed(*place));
        let is_read = |name| self.computed.iter().flat_map(|it| &it.reads).any(|read| read == name);
        let is_kept = (value.is_some() && (place(name).is_some() || is_read(name)))
            || (!row.counter && is_read("_value"));
        if !is_kept && !row.value.is_empty() {
            return Err("the value is no JSON object: compute the columns from it with --select".to_owned());
        }
        draft.members.clear();
        for (name, value, from) in [(name, value, kind), ("key", text(&row.key), Type::Text)] {
            let Some((place, value)) = place(name).zip(value) else { continue };
            draft.columns[place] = match (&value, &self.new.fields()[place].kind) {
                (Datum::Text(text), Type::Bytea) => Datum::Bytes(text.as_bytes().to_vec().into()),
                (Datum::Text(text), Type::Json | Type::Jsonb)
                    if let Some(json) = Datum::parse(text, &Type::Json) =>
                {
                    json.into_owned()
                }
                (_, to) => {
                    self.lossless().datum(value.clone(), &from, to).map_err(|why| format!("{name}: {why}"))?
                }
            };
        }
        Ok(())
    }

    /// Encodes a value, and checks that it reads back.
    fn encode(&self, key: &[u8], Draft { members, columns, copied }: Draft<'_>) -> Result<Vec<u8>, Misfit> {
        let new = &self.new;
        let mut given: Vec<(usize, Datum<'_>)> =
            columns.into_iter().enumerate().filter(|(_, value)| !value.is_null()).collect();
        let base =
            [copied, new.encode_json(object(members.iter().map(|(name, json)| (name, json))).as_bytes())?]
                .concat();
        let value = new.encode(Some(&base), &given)?;
        let (read, misfit) = new.row(Some(key), &value);
        misfit.map_or(Ok(()), Err)?;
        for (name, json) in &members {
            let Some(place) = new.place_of_member(name) else { continue };
            if given.iter().any(|(other, _)| *other == place) {
                return Err(Misfit::new(name, "appears twice: remove one"));
            }
            let meant = new.message().and_then(|_| Datum::from_json(json, &new.fields()[place].kind));
            given.push((place, meant.unwrap_or_default()));
        }
        for (place, meant) in given.iter().filter(|(_, meant)| new.message().is_some() && !meant.is_null()) {
            let name = &new.fields()[*place].name;
            if read[*place].is_null() && *meant != Datum::Text("null".into()) {
                return Err(Misfit::new(
                    name,
                    "is not the only field of its oneof that has a value: give one",
                ));
            }
            if !self.is_computed(*place) && is_rounded(meant, &read[*place]) {
                return Err(Misfit::new(name, "has more digits than a float: round it with --select"));
            }
        }
        drop(read);
        Ok(value)
    }
}

fn is_in_key(schema: &Schema, place: usize) -> bool {
    schema.key().is_some_and(|key| key.columns.iter().any(|part| part.place == place))
}

/// The paths of the timestamps in `from` that `to` keeps.
fn timestamps(path: String, from: &Type, to: &Type) -> Vec<String> {
    match (from, to) {
        (Type::Array(from), Type::Array(to)) => timestamps(path, from, to),
        (Type::Array(from), _) => timestamps(path, from, to),
        (Type::Struct(fields), _) => {
            let kept = fields.iter().filter_map(|field| {
                let to = if let Type::Struct(to) = to { &to[to.place(&field.name)?].kind } else { to };
                Some(timestamps(format!("{path}.{}", field.name), &field.kind, to))
            });
            kept.flatten().collect()
        }
        _ => is_timestamp(from).then_some(path).into_iter().collect(),
    }
}

fn is_rounded(meant: &Datum<'_>, read: &Datum<'_>) -> bool {
    match (meant, read) {
        // A float reads as the double with its shortest text.
        (Datum::Double(meant), Datum::Double(read)) => {
            !meant.is_nan() && ![*read, f64::from(*read as f32)].contains(meant)
        }
        (Datum::List(meant), Datum::List(read)) => {
            meant.iter().zip(read).any(|(meant, read)| is_rounded(meant, read))
        }
        _ => false,
    }
}
