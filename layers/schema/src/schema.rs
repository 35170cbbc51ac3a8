//! A schema: its stored form, and how it reads, checks and encodes rows.

use crate::column::Fields;
use crate::datum::{Datum, object};
use crate::json::{self, members, no_object};
use crate::key::KeyPattern;
use crate::misfit::{Findings, Misfit};
use crate::protobuf::{Given, Protobuf};
use ebla_client::{Error, Reason, v1};
use ebla_kernel::definition::Definition;
use ebla_proto::definition::{definitions, to_wire};
use ebla_proto::error::ApiError;
use ebla_proto::hooks::{OpenCheck, SCHEMA, WriteCheck, schema_of};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What a tablet server needs to check writes.
pub const CHECK: OpenCheck = |definition| Ok(Arc::new(Schema::decode(definition)?));

/// The version of the stored form: a line of JSON, followed by the descriptor set if there is one.
const FORMAT: u32 = 1;

/// The same form, for a schema whose values release 0.3.0 would misread.
const FORMAT_EXACT: u32 = 2;

/// The schema of a table.
#[derive(Clone, Debug, Default)]
pub struct Schema {
    /// Counts the changes, from 1.
    pub version: u64,
    /// What is known of the rows that were there before.
    pub state: State,
    /// Whether values may have undeclared fields.
    pub is_open: bool,
    /// Whether SQL made its first version. Releases before 0.5.0 neither record nor keep that.
    pub is_from_sql: bool,
    pub(crate) fields: Fields,
    pub(crate) key: Option<KeyPattern>,
    pub(crate) protobuf: Option<Protobuf>,
    pub(crate) revision: u64,
}

/// Whether all rows of a table fit its schema.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum State {
    /// They do.
    #[default]
    Valid,
    /// New writes do. The check of the others has not ended.
    Checking,
    /// Some did not at the last check.
    Misfits,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    version: u64,
    state: State,
    open: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    sql: bool,
    key: Option<String>,
    values: Values,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Values {
    Json(Fields),
    Protobuf { message: String, removed: BTreeSet<(String, u32)> },
}

impl Schema {
    /// A schema for JSON objects.
    #[must_use]
    pub fn json(fields: Fields) -> Self {
        Self { version: 1, fields, ..Self::default() }
    }

    /// A schema for one message type of an encoded `FileDescriptorSet`.
    ///
    /// # Errors
    /// If the set is invalid or lacks the message.
    pub fn protobuf(descriptors: &[u8], message: &str) -> Result<Self, String> {
        let (protobuf, fields) = Protobuf::new(descriptors, message)?;
        Ok(Self { protobuf: Some(protobuf), ..Self::json(fields) })
    }

    /// Finds columns in the key, by a pattern such as `{region}/{id:8}`.
    ///
    /// # Errors
    /// If the pattern is invalid.
    pub fn with_key(mut self, pattern: &str) -> Result<Self, String> {
        self.key = Some(KeyPattern::new(pattern, &mut self.fields)?);
        Ok(self)
    }

    /// The schema of a table, if it has one.
    ///
    /// # Errors
    /// `SCHEMA_CONFLICT` if this release cannot read it.
    pub fn of(table: &v1::Table) -> Result<Option<Self>, Error> {
        schema_of(&definitions(table)).map(Self::decode).transpose()
    }

    pub(crate) fn decode(definition: &Definition) -> Result<Self, Error> {
        let decode = || {
            let mut parts = definition.bytes.splitn(2, |byte| *byte == b'\n');
            let stored = serde_json::from_slice::<Stored>(parts.next()?)
                .ok()
                .filter(|stored| [FORMAT, FORMAT_EXACT].contains(&stored.format))?;
            let mut schema = match stored.values {
                Values::Json(fields) => Self::json(fields),
                Values::Protobuf { message, removed } => {
                    let mut schema = Self::protobuf(parts.next()?, &message).ok()?;
                    schema.protobuf.as_mut()?.removed = removed;
                    schema
                }
            };
            if let Some(pattern) = stored.key {
                schema = schema.with_key(&pattern).ok()?;
            }
            Some(Self {
                version: stored.version,
                state: stored.state,
                is_open: stored.open,
                is_from_sql: stored.sql,
                revision: definition.version,
                ..schema
            })
        };
        let hint = "this release cannot read the table's schema: upgrade it, or remove the schema with `ebla schema drop`";
        decode().ok_or_else(|| Error::new(Reason::SchemaConflict, hint))
    }

    /// Its stored form.
    #[must_use]
    pub fn definition(&self) -> v1::Definition {
        let values = match &self.protobuf {
            Some(Protobuf { message, removed, .. }) => {
                Values::Protobuf { message: message.full_name().to_owned(), removed: removed.clone() }
            }
            None => Values::Json(self.fields.clone()),
        };
        let key = self.key().map(|key| key.text.clone());
        let stored = Stored {
            format: if self.fields.differ_from_basic() { FORMAT_EXACT } else { FORMAT },
            version: self.version,
            state: self.state,
            open: self.is_open,
            sql: self.is_from_sql,
            key,
            values,
        };
        let mut bytes = format!("{}\n", serde_json::json!(stored)).into_bytes();
        bytes
            .extend(self.protobuf.iter().flat_map(|protobuf| protobuf.message.parent_pool().encode_to_vec()));
        to_wire(&Definition { version: self.revision, ..Definition::new(SCHEMA, SCHEMA, bytes) })
    }

    /// Its columns, including those of the key.
    #[must_use]
    pub fn fields(&self) -> &Fields {
        &self.fields
    }

    /// The pattern of its keys.
    #[must_use]
    pub fn key(&self) -> Option<&KeyPattern> {
        self.key.as_ref()
    }

    /// The name of its message type; none for JSON.
    #[must_use]
    pub fn message(&self) -> Option<&str> {
        self.protobuf.as_ref().map(|protobuf| protobuf.message.full_name())
    }

    /// The version of its definition in the metadata. No other schema of the cluster has the same.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Decodes the `wanted` columns, or all, into `row`. These must be NULL before. A field that does not fit stays
    /// NULL, and the first such misfit is returned. Undeclared fields count only if all columns are wanted.
    /// The values within its arrays are added to `elements`.
    pub fn read<'a>(
        &self,
        key: Option<&'a [u8]>,
        value: &'a [u8],
        wanted: Option<&[bool]>,
        row: &mut [Datum<'a>],
        elements: &mut usize,
    ) -> Option<Misfit> {
        let findings = self.examine(key, value, wanted, row);
        *elements += findings.elements;
        findings.first
    }

    #[inline]
    fn examine<'a>(
        &self,
        key: Option<&'a [u8]>,
        value: &'a [u8],
        wanted: Option<&[bool]>,
        row: &mut [Datum<'a>],
    ) -> Findings {
        let mut findings = Findings { is_closed: !self.is_open && wanted.is_none(), ..Findings::default() };
        let read = match &self.protobuf {
            Some(protobuf) => {
                protobuf.read(value, wanted, row, &mut findings).ok_or_else(|| protobuf.no_message())
            }
            None => json::read(&self.fields, value, wanted, row, &mut findings).ok_or_else(no_object),
        };
        if let Err(misfit) = read {
            row.fill(Datum::Null);
            findings.first = Some(misfit);
        }
        if let Some((pattern, key)) = self.key().zip(key) {
            self.read_key(pattern, key, wanted, row, &mut findings);
        }
        json::note_missing(&self.fields, row, wanted, &mut findings);
        findings
    }

    /// The key wins over a field of the same name. Otherwise a range of keys could miss a row.
    fn read_key<'a>(
        &self,
        pattern: &KeyPattern,
        key: &'a [u8],
        wanted: Option<&[bool]>,
        row: &mut [Datum<'a>],
        findings: &mut Findings,
    ) {
        let is_wanted = |place: usize| wanted.is_none_or(|wanted| wanted[place]);
        if !pattern.columns.iter().any(|part| is_wanted(part.place)) {
            return;
        }
        let matched = pattern.read(key, |part, value| {
            let field = &mut row[part.place];
            if !is_wanted(part.place) || part.equates(field, value) {
                return;
            }
            let is_absent = field.is_null()
                || self.protobuf.as_ref().is_some_and(|protobuf| protobuf.is_default(part.place, field));
            if !is_absent {
                findings.note(|| Misfit::new(&part.column.name, "differs from the key: correct one of them"));
            }
            field.set(value.clone());
        });
        if matched.is_none() {
            pattern.columns.iter().for_each(|part| row[part.place] = Datum::Null);
            findings.first =
                Some(Misfit::new("", format!("the key does not match {}: give one that does", pattern.text)));
        }
    }

    /// All columns of a row, and its first misfit.
    #[must_use]
    pub fn row<'a>(&self, key: Option<&'a [u8]>, value: &'a [u8]) -> (Vec<Datum<'a>>, Option<Misfit>) {
        let mut row: Vec<_> = self.fields.iter().map(|_| Datum::Null).collect();
        let misfit = self.read(key, value, None, &mut row, &mut 0);
        (row, misfit)
    }

    /// Checks a row, or a message of a log, which has no key.
    ///
    /// # Errors
    /// With its first misfit.
    pub fn check(&self, key: Option<&[u8]>, value: &[u8]) -> Result<(), Misfit> {
        self.row(key, value).1.map_or(Ok(()), Err)
    }

    /// A row as a JSON object, without the columns that are NULL.
    #[must_use]
    pub fn to_json(&self, key: Option<&[u8]>, value: &[u8]) -> String {
        let present = self.fields.iter().zip(self.row(key, value).0).filter(|(_, datum)| !datum.is_null());
        let mut all: Vec<_> =
            present.map(|(column, datum)| (column.name.clone(), datum.json(&column.kind))).collect();
        if self.is_open && self.protobuf.is_none() {
            members(value, |name, json| {
                if self.fields.place(&name).is_none() && !self.fields.removed.contains(&*name) {
                    all.push((name.into_owned(), json.to_owned()));
                }
            });
        }
        // Outside of strings these are only white space, and inside they are escaped.
        object(all).replace(['\n', '\r'], " ")
    }

    /// The index of the column that a member of a JSON object stands for.
    #[must_use]
    pub fn place_of_member(&self, name: &str) -> Option<usize> {
        self.fields.place(name).or_else(|| self.protobuf.as_ref()?.named(name))
    }

    /// The value to store for a JSON object: a protobuf message, or the object itself.
    ///
    /// # Errors
    /// If it cannot be encoded. The result may still be a misfit.
    pub fn encode_json(&self, json: &[u8]) -> Result<Vec<u8>, Misfit> {
        let Some(protobuf) = &self.protobuf else { return Ok(json.to_vec()) };
        let mut changes = Vec::new();
        let unknown = |name: &str| Misfit::new(name, "is not in the message: add it to the schema");
        members(json, |name, json| {
            changes.push(
                self.place_of_member(&name)
                    .map(|place| (place, Given::Json(json)))
                    .ok_or_else(|| unknown(&name)),
            )
        })
        .ok_or_else(no_object)?;
        protobuf.encode(&[], &changes.into_iter().collect::<Result<Vec<_>, _>>()?)
    }

    /// The value `base`, or an empty one, with some columns changed. All its other fields stay, also undeclared ones.
    ///
    /// # Errors
    /// As [`Self::encode_json`].
    pub fn encode(&self, base: Option<&[u8]>, changes: &[(usize, Datum<'_>)]) -> Result<Vec<u8>, Misfit> {
        if let Some(protobuf) = &self.protobuf {
            let changes: Vec<_> =
                changes.iter().map(|(place, datum)| (*place, Given::Datum(datum))).collect();
            return protobuf.encode(base.unwrap_or_default(), &changes);
        }
        let changes: Vec<_> = changes
            .iter()
            .map(|(place, datum)| (*place, json::member(datum, &self.fields[*place])))
            .collect();
        let base = base.unwrap_or(b"{}");
        let (mut declared, mut others) = (vec![None; self.fields.len()], Vec::new());
        members(base, |name, json| match self.fields.place(&name) {
            Some(place) if self.fields[place].keeps_space() => {
                declared[place] = Some(json::with_space(base, json))
            }
            Some(place) => declared[place] = Some(json),
            None => others.push((name, json)),
        })
        .ok_or_else(no_object)?;
        changes.iter().for_each(|(place, json)| declared[*place] = json.as_deref());
        let declared = self
            .fields
            .iter()
            .zip(declared)
            .filter_map(|(column, json)| Some((column.name.as_str().into(), json?)));
        Ok(object(declared.chain(others)).into_bytes())
    }
}

impl WriteCheck for Schema {
    fn check(&self, key: Option<&[u8]>, value: &[u8]) -> Result<(), ApiError> {
        Ok(self.check(key, value).map_err(|misfit| misfit.refusal(key))?)
    }
}
