//! The fields of an index: where rows have them, and where tantivy keeps them.
//!
//! A text has two **slots** in tantivy. One has its stems, with positions. The other has the words that differ from their
//! stems, so that prefixes and typos find them, and those with signs.
//! A filter is a column of ordered bytes, whatever its type.

use crate::analyzer::TOKENIZER;
use crate::limits::VALUE_BYTES;
use crate::settings::{Leaf, Settings, columns, find, leaves, stemmer};
use crate::synonyms::Synonyms;
use crate::words::Revision;
use crate::{Result, bad_request};
use borsh::{BorshDeserialize, BorshSerialize};
use ebla_client::v1;
use ebla_schema::{Column, Datum, Schema, Type};
use std::borrow::Cow;
use tantivy::schema::{self, FAST, Field, INDEXED, IndexRecordOption, TextFieldIndexing, TextOptions};
use tantivy::tokenizer::Language;

/// The first fields of tantivy's schema, with their names.
pub(crate) const KEY: (Field, &str) = (Field::from_field_id(0), "key");
pub(crate) const TS: (Field, &str) = (Field::from_field_id(1), "ts");
pub(crate) const EXPIRES: (Field, &str) = (Field::from_field_id(2), "expires");
/// Why a row could not be converted in full.
pub(crate) const WHY: (Field, &str) = (Field::from_field_id(3), "why");
const FIXED_FIELDS: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Slot {
    pub text: usize,
    /// Whether it has words as they were written.
    pub has_forms: bool,
}

impl Slot {
    pub(crate) fn stems(text: usize) -> Self {
        Self { text, has_forms: false }
    }

    pub(crate) fn forms(text: usize) -> Self {
        Self { text, has_forms: true }
    }

    pub(crate) fn field(self) -> Field {
        Field::from_field_id((FIXED_FIELDS + 2 * self.text + usize::from(self.has_forms)) as u32)
    }
}

pub(crate) struct TextField {
    pub leaf: Leaf,
    pub weight: f32,
    pub language: Option<Language>,
}

pub(crate) struct Model {
    pub texts: Vec<TextField>,
    /// Facets and filters.
    pub filters: Vec<Leaf>,
    pub revision: Revision,
    pub synonyms: Synonyms,
    schema: Option<Schema>,
    columns: Vec<Column>,
    wanted: Vec<bool>,
}

/// The indexed columns of a row. One that does not fit is NULL, as in SQL.
pub(crate) struct Record<'a> {
    model: &'a Model,
    values: Vec<Datum<'a>>,
    pub misfit: Option<String>,
}

impl Model {
    pub(crate) fn new(settings: &str, schema: Option<Schema>) -> Result<Self> {
        let unknown = |_| {
            bad_request(
                "this worker cannot read the settings of the index: upgrade it, or run `ebla search set`",
            )
        };
        let (settings, columns): (Settings, _) =
            (serde_json::from_str(settings).map_err(unknown)?, columns(schema.as_ref()));
        let (all, mut wanted) = (leaves(&columns), vec![false; columns.len()]);
        // The schema may lack a field that only an older generation has.
        let mut leaf = |name: &String| {
            let found =
                all.iter().find(|leaf| leaf.name == *name).inspect(|leaf| wanted[leaf.path[0]] = true);
            found.cloned().unwrap_or_else(|| Leaf {
                name: name.clone(),
                path: Vec::new(),
                kind: Type::Text,
                is_repeated: false,
            })
        };
        let texts = settings.text.iter().map(|text| {
            Ok(TextField { leaf: leaf(&text.field), weight: text.weight, language: stemmer(&text.language)? })
        });
        let (texts, filters) = (texts.collect::<Result<_>>()?, settings.filters().map(leaf).collect());
        Ok(Self {
            texts,
            filters,
            revision: settings.revision,
            synonyms: settings.synonyms()?,
            schema,
            columns,
            wanted,
        })
    }

    pub(crate) fn tantivy_schema(&self) -> schema::Schema {
        let mut builder = schema::Schema::builder();
        builder.add_bytes_field(KEY.1, INDEXED | FAST | schema::STORED);
        builder.add_u64_field(TS.1, FAST);
        builder.add_u64_field(EXPIRES.1, FAST);
        builder.add_bytes_field(WHY.1, FAST);
        for text in 0..self.texts.len() {
            for (slot, option) in
                [("stems", IndexRecordOption::WithFreqsAndPositions), ("forms", IndexRecordOption::Basic)]
            {
                let indexing = TextFieldIndexing::default()
                    .set_tokenizer(TOKENIZER)
                    .set_index_option(option)
                    .set_fieldnorms(option.has_freq());
                builder.add_text_field(
                    &format!("{slot}{text}"),
                    TextOptions::default().set_indexing_options(indexing),
                );
            }
        }
        for filter in 0..self.filters.len() {
            builder.add_bytes_field(&Self::filter_name(filter), FAST);
        }
        builder.build()
    }

    pub(crate) fn filter_name(filter: usize) -> String {
        format!("filter{filter}")
    }

    pub(crate) fn filter_field(&self, filter: usize) -> Field {
        Field::from_field_id((FIXED_FIELDS + 2 * self.texts.len() + filter) as u32)
    }

    /// The slots of a text that have words.
    pub(crate) fn slots(&self, text: usize) -> impl Iterator<Item = Slot> + use<> {
        [Slot::stems(text)].into_iter().chain(self.texts[text].language.map(|_| Slot::forms(text)))
    }

    pub(crate) fn text_named(&self, name: &str) -> Result<usize> {
        find("text field of the index", name, self.texts.iter().map(|text| &text.leaf.name))
    }

    pub(crate) fn filter_named(&self, name: &str) -> Result<usize> {
        find("facet or filter of the index", name, self.filters.iter().map(|leaf| &leaf.name))
    }

    pub(crate) fn read<'a>(&'a self, row: &'a v1::Row) -> Record<'a> {
        let mut values = vec![Datum::Null; self.columns.len()];
        let misfit = match &self.schema {
            Some(schema) => schema
                .read(Some(&row.key), &row.value, Some(&self.wanted), &mut values, &mut 0)
                .map(|misfit| misfit.to_string()),
            None if row.counter => Some("the row is a counter".to_owned()),
            None => {
                // A byte that is not UTF-8 must not hide the words around it.
                values[0] = Datum::Text(String::from_utf8_lossy(&row.value));
                None
            }
        };
        Record { model: self, values, misfit }
    }

    /// A row as a JSON object.
    pub(crate) fn json(&self, row: &v1::Row) -> String {
        match &self.schema {
            Some(schema) => schema.to_json(Some(&row.key), &row.value),
            None => {
                let text = str::from_utf8(&row.value).ok().filter(|_| !row.counter);
                let value = text.map_or(Datum::Null, |text| Datum::Text(text.into()));
                ebla_schema::object([("value", value.json(&Type::Text))])
            }
        }
    }
}

impl<'a> Record<'a> {
    /// The strings of a text field.
    pub(crate) fn texts(&self, text: usize) -> impl Iterator<Item = Cow<'_, str>> {
        let may_be_json = self.model.schema.is_none() || self.model.texts[text].leaf.kind.is_json();
        let strings = self
            .values_of(&self.model.texts[text].leaf)
            .into_iter()
            .filter_map(|value| if let Datum::Text(text) = value { Some(text) } else { None });
        strings.map(move |text| if may_be_json { unescaped(text) } else { Cow::Borrowed(&**text) })
    }

    /// The distinct values of a filter, in order.
    pub(crate) fn filter(&self, filter: usize) -> Vec<Vec<u8>> {
        let leaf = &self.model.filters[filter];
        let mut values: Vec<_> =
            self.values_of(leaf).into_iter().map(|value| filter_value(value, &leaf.kind)).collect();
        values.sort_unstable();
        values.dedup();
        values
    }

    fn values_of(&self, leaf: &Leaf) -> Vec<&Datum<'a>> {
        let mut found = Vec::new();
        if let Some((column, path)) = leaf.path.split_first() {
            collect(&self.values[*column], &self.model.columns[*column].kind, path, &mut found);
        }
        found
    }
}

/// JSON with the characters that its escapes stand for. Any other text stays as it is.
fn unescaped(mut text: &str) -> Cow<'_, str> {
    if !text.trim_start().starts_with(['{', '[', '"']) || !text.contains('\\') {
        return text.into();
    }
    let mut plain = String::new();
    while let Some(start) = text.find('"') {
        let mut strings = serde_json::Deserializer::from_str(&text[start..]).into_iter::<String>();
        let Some(Ok(string)) = strings.next() else { break };
        plain.extend([&text[..=start], &string, "\""]);
        text = &text[start + strings.byte_offset()..];
    }
    (plain + text).into()
}

fn collect<'v, 'a>(value: &'v Datum<'a>, kind: &Type, path: &[usize], found: &mut Vec<&'v Datum<'a>>) {
    match (value, kind, path) {
        (Datum::Null, ..) => {}
        (Datum::List(items), Type::Array(element), _) => {
            items.iter().for_each(|item| collect(item, element, path, found))
        }
        (Datum::List(items), Type::Struct(fields), [place, rest @ ..]) => {
            items.get(*place).into_iter().for_each(|item| collect(item, &fields[*place].kind, rest, found));
        }
        _ => found.push(value),
    }
}

/// A value as the column of a filter has it.
pub(crate) fn filter_value(value: &Datum<'_>, kind: &Type) -> Vec<u8> {
    match value {
        Datum::Text(text) if !kind.is_number() => {
            Datum::Text(text[..text.floor_char_boundary(VALUE_BYTES)].into()).ordered(kind)
        }
        Datum::Bytes(bytes) => Datum::Bytes(bytes[..bytes.len().min(VALUE_BYTES)].into()).ordered(kind),
        // Only a `numeric` can be longer.
        value => value.ordered(kind).into_iter().take(VALUE_BYTES).collect(),
    }
}
