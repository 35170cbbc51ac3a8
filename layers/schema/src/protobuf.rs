//! Decodes and encodes protobuf values.
//!
//! Scalars and times at the top level are read from the wire without allocations. `prost-reflect` decodes the other
//! fields, and only if they are wanted and present.

use crate::column::{Fields, Type};
use crate::datum::{Datum, days};
use crate::decimal::Decimal;
use crate::limits::MESSAGE_LEVELS_MAX;
use crate::message::{columns, enum_datum, field_datum, microseconds, time_datum, time_fields};
use crate::misfit::{Findings, Misfit};
use crate::record::{Record, next_record, varint};
use prost::Message as _;
use prost::encoding::{self, WireType};
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor,
    ReflectMessage as _, Value,
};
use std::collections::{BTreeSet, HashMap};

/// The message type of a table.
#[derive(Clone, Debug)]
pub(crate) struct Protobuf {
    pub(crate) message: MessageDescriptor,
    /// Message names and numbers of fields that an earlier version had. Old writers may still send them.
    pub(crate) removed: BTreeSet<(String, u32)>,
    /// In the order of their numbers, as the columns are.
    pub(crate) fields: Vec<Field>,
}

#[derive(Clone, Debug)]
pub(crate) struct Field {
    pub(crate) number: u32,
    descriptor: FieldDescriptor,
    pub(crate) kind: Kind,
    column: Type,
    pub(crate) is_scalar: bool,
    pub(crate) absent: Datum<'static>,
}

/// A new value of a field.
#[derive(Clone, Copy)]
pub(crate) enum Given<'a> {
    /// In protobuf's JSON form.
    Json(&'a str),
    Datum(&'a Datum<'a>),
}

impl Given<'_> {
    fn is_null(self) -> bool {
        matches!(self, Self::Json("null") | Self::Datum(Datum::Null))
    }
}

/// Counts the elements of a field before they are decoded, which takes far more memory. None if they are too many.
fn admit(
    record: Record<'_>,
    field: &FieldDescriptor,
    levels_left: usize,
    findings: &mut Findings,
) -> Option<()> {
    let (kind, mut content) = (field.kind(), record.content);
    let elements = match kind {
        _ if record.wire == WireType::StartGroup => record.whole.len(),
        Kind::Message(_) | Kind::String | Kind::Bytes => 1,
        _ if kind.wire_type() == WireType::Varint => 1 + content.iter().filter(|byte| **byte < 0x80).count(),
        _ => 1 + content.len() / 4,
    };
    findings.admits(elements).then_some(())?;
    while let (Some(message), false) = (kind.as_message(), content.is_empty()) {
        let inner = next_record(&mut content)?;
        match message.get_field(inner.number) {
            Some(field) => admit(inner, &field, levels_left.checked_sub(1)?, findings)?,
            None if inner.wire == WireType::StartGroup || message.get_extension(inner.number).is_some() => {
                findings.admits(inner.whole.len()).then_some(())?
            }
            None => findings.admits(1).then_some(())?,
        }
    }
    Some(())
}

impl Field {
    /// Decodes in place, because moving a value takes longer than decoding it. The casts truncate, as protobuf specifies.
    /// `kind` is the field's own. A caller that passes a constant gets only the code for that.
    #[inline(always)]
    pub(crate) fn scalar<'a>(
        &self,
        kind: &Kind,
        &Record { wire, bits, mut content, .. }: &Record<'a>,
        slot: &mut Datum<'a>,
        findings: &mut Findings,
    ) -> Option<()> {
        use WireType::{LengthDelimited, SixtyFourBit, ThirtyTwoBit, Varint};
        let zigzag = |bits: u64| Datum::Integer((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed());
        match (kind, wire) {
            (Kind::Int64, Varint) | (Kind::Sfixed64, SixtyFourBit) => {
                slot.set(Datum::Integer(bits.cast_signed()))
            }
            (Kind::Int32, Varint) | (Kind::Sfixed32, ThirtyTwoBit) => {
                slot.set(Datum::Integer((bits as i32).into()))
            }
            (Kind::Uint32, Varint) | (Kind::Fixed32, ThirtyTwoBit) => {
                slot.set(Datum::Integer((bits as u32).into()))
            }
            (Kind::Uint64, Varint) | (Kind::Fixed64, SixtyFourBit) => {
                slot.set(Datum::Decimal(Decimal(bits.into(), 0)))
            }
            (Kind::Sint64, Varint) => slot.set(zigzag(bits)),
            (Kind::Sint32, Varint) => slot.set(zigzag((bits as u32).into())),
            (Kind::Bool, Varint) => slot.set(Datum::Boolean(bits != 0)),
            (Kind::Enum(values), Varint) => {
                *slot = findings
                    .within(self.descriptor.name(), |findings| enum_datum(values, bits as i32, findings));
            }
            (Kind::Double, SixtyFourBit) => slot.set(Datum::Double(f64::from_bits(bits))),
            (Kind::Float, ThirtyTwoBit) => slot.set(Datum::from(f32::from_bits(bits as u32))),
            (Kind::String, LengthDelimited) => {
                slot.set(Datum::Text(std::str::from_utf8(content).ok()?.into()))
            }
            (Kind::Bytes, LengthDelimited) => slot.set(Datum::Bytes(content.into())),
            (Kind::Message(_), LengthDelimited) => {
                // Repeated records of a message are merged.
                let [mut first, mut second, mut third] =
                    if slot.is_null() { [0; 3] } else { time_fields(slot) };
                while !content.is_empty() {
                    // In octal, a key is the number of its field and the wire type.
                    match (varint(&mut content)?, varint(&mut content)?.cast_signed()) {
                        (0o10, number) => first = number,
                        (0o20, number) => second = number,
                        (0o30, number) => third = number,
                        _ => return None,
                    }
                }
                match self.column {
                    Type::Date => slot.set(Datum::Date(days(first, second, third)?)),
                    _ => slot.set(Datum::Timestamp(microseconds(first, second)?)),
                }
            }
            _ => return None,
        }
        Some(())
    }

    /// Encodes a value of a frequent type. False if it must take the way through JSON.
    fn put(&self, datum: &Datum<'_>, out: &mut Vec<u8>) -> bool {
        match (&self.kind, datum) {
            _ if !self.is_scalar => return false,
            _ if *datum == self.absent => {}
            (Kind::Int64, Datum::Integer(value)) => encoding::int64::encode(self.number, value, out),
            (Kind::Int32, Datum::Integer(value)) if let Ok(value) = i32::try_from(*value) => {
                encoding::int32::encode(self.number, &value, out)
            }
            (Kind::Double, Datum::Double(value)) => encoding::double::encode(self.number, value, out),
            (Kind::Bool, Datum::Boolean(value)) => encoding::bool::encode(self.number, value, out),
            (Kind::String, Datum::Text(text)) => {
                encoding::string::encode(self.number, &text.to_string(), out)
            }
            (Kind::Message(_), _) if time_datum(time_fields(datum), &self.column).as_ref() == Some(datum) => {
                let mut parts = Vec::with_capacity(16);
                for (number, part) in (1..).zip(time_fields(datum)).filter(|(_, part)| *part != 0) {
                    encoding::int64::encode(number, &part, &mut parts);
                }
                encoding::bytes::encode(self.number, &parts, out);
            }
            _ => return false,
        }
        true
    }

    fn misfit(&self) -> Misfit {
        Misfit::new(
            self.descriptor.name(),
            format!("is not a valid {:?}: encode the value with the table's schema", self.kind),
        )
    }
}

impl Protobuf {
    pub(crate) fn new(descriptors: &[u8], name: &str) -> Result<(Self, Fields), String> {
        let pool = DescriptorPool::decode(descriptors).map_err(|error| {
            format!(
                "the descriptor set is invalid ({error}): make it with `protoc --include_imports -o FILE`"
            )
        })?;
        let message = pool.get_message_by_name(name).ok_or_else(|| {
            let own = pool
                .all_messages()
                .filter(|message| !message.is_map_entry() && !message.full_name().starts_with("google."));
            format!(
                "there is no message {name:?}: give one of {:?}",
                own.take(20).map(|message| message.full_name().to_owned()).collect::<Vec<_>>()
            )
        })?;
        let (columns, empty) = (columns(&message)?, DynamicMessage::new(message.clone()));
        let fields = message.fields().zip(columns.iter()).map(|(descriptor, column)| {
            let (kind, column) = (descriptor.kind(), column.kind.clone());
            let is_alone = !descriptor.is_list()
                && descriptor.containing_oneof().is_none_or(|oneof| oneof.fields().len() == 1);
            let is_scalar =
                is_alone && (kind.as_message().is_none() || matches!(column, Type::Timestamp | Type::Date));
            let absent = field_datum(&empty, &descriptor, &column, &mut Findings::default());
            Field { number: descriptor.number(), descriptor, kind, column, is_scalar, absent }
        });
        let fields = fields.collect();
        Ok((Self { message, removed: BTreeSet::new(), fields }, columns))
    }

    #[inline]
    fn place(&self, number: u32) -> Option<usize> {
        let dense = number as usize - 1;
        let is_dense = self.fields.get(dense).is_some_and(|field| field.number == number);
        is_dense
            .then_some(dense)
            .or_else(|| self.fields.binary_search_by_key(&number, |field| field.number).ok())
    }

    /// Whether a column has the value that an absent field has.
    pub(crate) fn is_default(&self, place: usize, value: &Datum<'_>) -> bool {
        self.fields.get(place).is_some_and(|field| field.absent == *value)
    }

    /// Decodes the wanted fields into `row`, which is all NULL. None if `value` turns out to be no message.
    pub(crate) fn read<'a>(
        &self,
        mut value: &'a [u8],
        wanted: Option<&[bool]>,
        row: &mut [Datum<'a>],
        findings: &mut Findings,
    ) -> Option<()> {
        let is_wanted = |place: usize| wanted.is_none_or(|wanted| wanted[place]);
        let wanted_fields = || self.fields.iter().enumerate().filter(|(place, _)| is_wanted(*place));
        let (mut others, mut broken) = (None, None::<BTreeSet<usize>>);
        while !value.is_empty() {
            let record = next_record(&mut value)?;
            let Some(place) = self.place(record.number) else {
                self.note_unknown(&self.message, record.number, findings);
                continue;
            };
            let field = &self.fields[place];
            if field.is_scalar {
                if is_wanted(place)
                    && field
                        .scalar(&field.kind, &record, &mut row[place], findings)
                        .is_none_or(|()| row[place].is_null())
                {
                    row[place] = findings.note(|| field.misfit());
                    broken.get_or_insert_default().insert(place);
                }
            // A member of a oneof clears the others, even if it is not wanted itself.
            } else if is_wanted(place) || field.descriptor.containing_oneof().is_some() {
                let others = others.get_or_insert_with(|| DynamicMessage::new(self.message.clone()));
                if admit(record, &field.descriptor, MESSAGE_LEVELS_MAX, findings).is_none()
                    || others.merge(record.whole).is_err()
                {
                    broken.get_or_insert_default().insert(place);
                }
            }
        }
        let is_broken = |place| broken.as_ref().is_some_and(|broken| broken.contains(&place));
        for (place, (field, slot)) in self.fields.iter().zip(&mut *row).enumerate() {
            if is_wanted(place) && slot.is_null() && !is_broken(place) {
                slot.set(field.absent.clone());
            }
        }
        let Some(others) = others else { return Some(()) };
        for (place, field) in wanted_fields().filter(|(_, field)| !field.is_scalar) {
            row[place] = match is_broken(place) {
                true => findings.note(|| field.misfit()),
                false => field_datum(&others, &field.descriptor, &field.column, findings),
            };
        }
        self.check_fields(&others, findings);
        Some(())
    }

    fn check_fields(&self, message: &DynamicMessage, findings: &mut Findings) {
        for (field, value) in message.fields() {
            findings.within(field.name(), |findings| self.check_nested(value, findings));
        }
    }

    /// Notes undeclared and missing fields of nested messages.
    fn check_nested(&self, value: &Value, findings: &mut Findings) {
        match value {
            Value::List(items) => items.iter().for_each(|item| self.check_nested(item, findings)),
            Value::Map(entries) => entries.values().for_each(|item| self.check_nested(item, findings)),
            Value::Message(message) => {
                let descriptor = message.descriptor();
                message
                    .unknown_fields()
                    .for_each(|field| self.note_unknown(&descriptor, field.number(), findings));
                if let Some(field) = descriptor
                    .fields()
                    .find(|field| field.cardinality() == Cardinality::Required && !message.has_field(field))
                {
                    findings.note(|| Misfit::missing(field.name()));
                }
                self.check_fields(message, findings);
            }
            _ => {}
        }
    }

    fn note_unknown(&self, message: &MessageDescriptor, number: u32, findings: &mut Findings) {
        if findings.is_closed
            && message.get_extension(number).is_none()
            && !self.removed.contains(&(message.full_name().to_owned(), number))
        {
            findings.note(|| Misfit::undeclared(&number.to_string()));
        }
    }

    pub(crate) fn no_message(&self) -> Misfit {
        Misfit::new(
            "",
            format!(
                "the value is not a message {}: encode one, or give JSON with `ebla set --json`",
                self.message.full_name()
            ),
        )
    }

    /// The field with this name or JSON name.
    pub(crate) fn named(&self, name: &str) -> Option<usize> {
        self.place(
            self.message
                .get_field_by_name(name)
                .or_else(|| self.message.get_field_by_json_name(name))?
                .number(),
        )
    }

    /// Replaces fields of `base`. Columns that only the key has are left out.
    pub(crate) fn encode(&self, mut base: &[u8], changes: &[(usize, Given<'_>)]) -> Result<Vec<u8>, Misfit> {
        let mut records = Vec::new();
        while !base.is_empty() {
            records.push(next_record(&mut base).ok_or_else(|| self.no_message())?);
        }
        // Of a oneof only the last member stays. An earlier one would return when that is cleared.
        let oneof =
            |place: usize| Some(self.fields.get(place)?.descriptor.containing_oneof()?.name().to_owned());
        let set = changes.iter().filter(|(_, given)| !given.is_null()).map(|(place, _)| *place);
        let written = records.iter().filter_map(|record| self.place(record.number)).chain(set);
        let last: HashMap<_, _> = written.filter_map(|place| Some((oneof(place)?, place))).collect();
        let stays = |place| {
            changes.iter().all(|(changed, _)| *changed != place)
                && oneof(place).is_none_or(|name| last[&name] == place)
        };
        let mut value: Vec<u8> = records
            .iter()
            .filter(|record| self.place(record.number).is_none_or(stays))
            .flat_map(|record| record.whole)
            .copied()
            .collect();
        let mut oneofs = Vec::new();
        for (place, given) in changes.iter().filter(|(_, given)| !given.is_null()) {
            let Some(field @ Field { descriptor, column, .. }) = self.fields.get(*place) else { continue };
            let name = descriptor.name();
            if descriptor.containing_oneof().is_some_and(|oneof| oneofs.contains(&oneof)) {
                return Err(Misfit::new(
                    name,
                    "is not the only field of its oneof that has a value: give one",
                ));
            }
            oneofs.extend(descriptor.containing_oneof());
            let json = match given {
                Given::Datum(datum) if field.put(datum, &mut value) => continue,
                Given::Datum(datum) => &datum.json(column),
                Given::Json(json) => *json,
            };
            let json = match json.trim_matches('"').splitn(3, '-').collect::<Vec<_>>()[..] {
                [year, month, day] if *column == Type::Date => {
                    format!(r#"{{"{name}":{{"year":"{year}","month":"{month}","day":"{day}"}}}}"#)
                }
                _ => format!(r#"{{"{name}":{json}}}"#),
            };
            let message = DynamicMessage::deserialize(
                self.message.clone(),
                &mut serde_json::Deserializer::from_str(&json),
            );
            value.extend(
                message
                    .map_err(|error| Misfit::new(name, format!("cannot be encoded ({error}): correct it")))?
                    .encode_to_vec(),
            );
        }
        Ok(value)
    }
}
