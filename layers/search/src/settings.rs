//! The settings of an index, and how a user's choice and the schema determine them.

use crate::limits::TEXTS_MAX;
use crate::synonyms::Synonyms;
use crate::words::Revision;
use crate::{Result, bad_request};
use ebla_client::Client;
use ebla_client::internal::AsInternal as _;
use ebla_feed::{Feed, Kind, SEARCH, Spec, control};
use ebla_schema::{Column, Schema, Type};
use serde::{Deserialize, Serialize};
use tantivy::tokenizer::Language;

const LANGUAGES: &str = "none, arabic, danish, dutch, english, finnish, french, german, greek, hungarian, italian, \
                         norwegian, portuguese, romanian, russian, spanish, swedish, tamil or turkish";

/// What a user asks for. Without any field, the schema decides.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Choice {
    /// `FIELD[^WEIGHT][:LANGUAGE]`; empty for all strings.
    pub texts: Vec<String>,
    /// Fields to count by. They also filter and sort.
    pub facets: Vec<String>,
    /// Fields to filter and sort by.
    pub filters: Vec<String>,
    /// The stemmer of the texts that name none.
    pub language: Option<String>,
    /// The least number of parts.
    pub parts: Option<u16>,
    /// Copies of each part; 2 by default.
    pub copies: Option<u8>,
    /// Each is `A, B, C` for equals, or `A => B, C` for one direction.
    pub synonyms: Vec<String>,
}

/// The fields of an index. The definition of its feed has them as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Settings {
    pub(crate) text: Vec<Text>,
    pub(crate) facet: Vec<String>,
    pub(crate) filter: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) synonyms: Vec<String>,
    #[serde(default)]
    pub(crate) revision: Revision,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Text {
    pub field: String,
    pub weight: f32,
    pub language: String,
}

/// A column, or a field within structs and arrays.
#[derive(Clone, Debug)]
pub(crate) struct Leaf {
    /// Such as `address.city`.
    pub name: String,
    /// The index of the column, and then of each field.
    pub path: Vec<usize>,
    pub kind: Type,
    pub is_repeated: bool,
}

/// The columns of a table. One without a schema has `value`.
pub(crate) fn columns(schema: Option<&Schema>) -> Vec<Column> {
    schema.map_or_else(|| vec![Column::new("value", Type::Text)], |schema| schema.fields().to_vec())
}

pub(crate) fn leaves(columns: &[Column]) -> Vec<Leaf> {
    let mut all = Vec::new();
    for (place, column) in columns.iter().enumerate() {
        let (mut kind, is_repeated) = (&column.kind, matches!(column.kind, Type::Array(_)));
        while let Type::Array(element) = kind {
            kind = element;
        }
        let Type::Struct(fields) = kind else {
            all.push(Leaf { name: column.name.clone(), path: vec![place], kind: kind.clone(), is_repeated });
            continue;
        };
        all.extend(leaves(fields).into_iter().map(|inner| Leaf {
            name: format!("{}.{}", column.name, inner.name),
            path: [vec![place], inner.path].concat(),
            is_repeated: is_repeated || inner.is_repeated,
            kind: inner.kind,
        }));
    }
    all
}

/// The index of the field with this name, or else of one that differs in case.
pub(crate) fn find<'a>(
    what: &str,
    name: &str,
    names: impl Iterator<Item = &'a String> + Clone,
) -> Result<usize> {
    let place = names
        .clone()
        .position(|known| known == name)
        .or_else(|| names.clone().position(|known| known.eq_ignore_ascii_case(name)));
    place.ok_or_else(|| match &names.map(String::as_str).collect::<Vec<_>>()[..] {
        [] => bad_request(format!("{name:?} is no {what}, and there is none: see `ebla search set --help`")),
        known => bad_request(format!("{name:?} is no {what}: name one of {}", known.join(", "))),
    })
}

pub(crate) fn stemmer(language: &str) -> Result<Option<Language>> {
    let name = language.split_at_checked(1).map(|(first, rest)| first.to_uppercase() + rest);
    let unknown = |_| bad_request(format!("there is no language {language:?}: give {LANGUAGES}"));
    (language != "none").then(|| serde_json::from_value(name.into()).map_err(unknown)).transpose()
}

impl Settings {
    pub(crate) fn new(choice: &Choice, schema: Option<&Schema>) -> Result<Self> {
        let all = leaves(&columns(schema));
        let names = |fits: &dyn Fn(&Leaf) -> bool| {
            all.iter().filter(|leaf| fits(leaf)).map(|leaf| leaf.name.clone()).collect::<Vec<_>>()
        };
        let is_enum = |leaf: &Leaf| schema.is_some_and(|schema| schema.is_enum(&leaf.name));
        let scalars = names(&|leaf| !leaf.kind.is_json());
        let scalar =
            |name: &String| Ok(scalars[find("field that can filter", name.trim(), scalars.iter())?].clone());
        let mut settings = Self {
            text: Vec::new(),
            synonyms: choice.synonyms.clone(),
            revision: Revision::Second,
            facet: choice.facets.iter().map(scalar).collect::<Result<_>>()?,
            filter: choice.filters.iter().map(scalar).collect::<Result<_>>()?,
        };
        if choice.texts.is_empty() && choice.facets.is_empty() && choice.filters.is_empty() {
            settings.facet = names(&|leaf| leaf.kind == Type::Boolean || is_enum(leaf));
            settings.filter = names(&|leaf| {
                !matches!(leaf.kind.basic(), Type::Boolean | Type::Text | Type::Json | Type::Bytea)
            });
        }
        settings.filter.retain(|name| !settings.facet.contains(name));
        let language = choice.language.as_deref().unwrap_or("none").to_lowercase();
        let texts = match &choice.texts[..] {
            [] => &names(&|leaf| leaf.kind.basic() == Type::Text && !is_enum(leaf)),
            given => given,
        };
        let strings = names(&|leaf| matches!(leaf.kind.basic(), Type::Text | Type::Json));
        stemmer(&language)?;
        for text in texts {
            let text = Text::parse(text.trim(), &language, &strings)?;
            settings.text.retain(|earlier| earlier.field != text.field);
            settings.text.push(text);
        }
        if settings.text.len() > TEXTS_MAX {
            return Err(bad_request(format!(
                "an index has at most {TEXTS_MAX} text fields: name them with --text"
            )));
        }
        settings.synonyms().map(|_| settings)
    }

    /// They match by the stems of the first text field.
    pub(crate) fn synonyms(&self) -> Result<Synonyms> {
        Synonyms::new(&self.synonyms, stemmer(self.text.first().map_or("none", |text| &text.language))?)
    }

    /// The settings of the next generation, if these have an older revision.
    pub(crate) fn upgraded(settings: &str) -> Option<String> {
        let old = serde_json::from_str(settings).ok().filter(|old: &Self| old.revision == Revision::First)?;
        serde_json::to_string(&Self { revision: Revision::Second, ..old }).ok()
    }

    /// Its facets, and then its filters.
    pub(crate) fn filters(&self) -> impl Iterator<Item = &String> {
        self.facet.iter().chain(&self.filter)
    }
}

impl Text {
    fn parse(given: &str, language: &str, strings: &[String]) -> Result<Self> {
        let end = given
            .find(['^', ':'])
            .filter(|_| !strings.iter().any(|name| name == given))
            .unwrap_or(given.len());
        let (name, options) = given.split_at(end);
        let option =
            |sign| options.split_once(sign).and_then(|(_, rest): (_, &str)| rest.split(['^', ':']).next());
        let weight = option('^')
            .map_or(Some(1.0), |weight| weight.parse().ok())
            .filter(|weight| (0.01..=1_000.0).contains(weight));
        let weight = weight.ok_or_else(|| {
            bad_request(format!("the weight in {given:?} is wrong: give 0.01 to 1000, as in title^3"))
        })?;
        let language = option(':').unwrap_or(language).to_lowercase();
        stemmer(&language)?;
        Ok(Self { field: strings[find("text field", name, strings.iter())?].clone(), weight, language })
    }
}

/// Gives a table its search index, or begins a new generation of it. The old one answers until the new one is built.
///
/// # Errors
/// `BAD_REQUEST` for an unknown field or language, and as [`control::create`].
pub async fn set(client: &Client, table: &str, choice: &Choice) -> Result<Feed> {
    let table = client.internal().current_table(table).await?;
    control::check_table(&table, Kind::Search)?;
    let schema = Schema::of(&table)?;
    let (settings, columns) = (Settings::new(choice, schema.as_ref())?, columns(schema.as_ref()));
    let is_used = |leaf: &Leaf| {
        settings.filters().chain(settings.text.iter().map(|text| &text.field)).any(|name| *name == leaf.name)
    };
    let used = leaves(&columns).into_iter().filter(is_used);
    let (fields, paths) = used.map(|leaf| (columns[leaf.path[0]].name.clone(), leaf.name)).unzip();
    let mut spec = Spec::new(Kind::Search, &settings, fields);
    spec.paths = paths;
    (spec.parts, spec.copies) = (choice.parts.unwrap_or(1), choice.copies.unwrap_or(2));
    control::create(client, &table, SEARCH, spec).await
}
