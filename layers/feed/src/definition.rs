//! A feed as users define it. It is a definition of its table, so it is backed up and dropped with the table.

use crate::limits::HOLD_MS_DEFAULT;
use ebla_client::v1;
use ebla_kernel::definition::FEED;
use ebla_kernel::meta::suffixed_name;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The name of the definition of a search index. A name that begins with a dot follows that of its table.
pub const SEARCH: &str = ".search";

/// The version of the stored form, which is JSON.
const FORMAT: u32 = 1;

/// What a feed maintains.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Kind {
    /// A full-text index in the directories of workers.
    Search,
    /// A secondary index.
    Index,
    /// A materialized view.
    View,
    /// Another table, with converted rows.
    Migration,
}

impl Kind {
    /// Its name in lists.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Search => "search",
            Self::Index => "index",
            Self::View => "view",
            Self::Migration => "migration",
        }
    }

    /// The word of `ebla worker --does` for it.
    #[must_use]
    pub fn work(self) -> &'static str {
        if self == Self::Search { "search" } else { "feeds" }
    }
}

/// The stored form of a feed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Spec {
    pub(crate) format: u32,
    /// Tells it from an earlier feed of the same name.
    pub id: u64,
    /// Counts its builds, from 1.
    pub generation: u32,
    /// What it maintains.
    pub sink: Kind,
    /// Those of the sink, as JSON.
    pub settings: String,
    /// The columns that the sink reads. The schema must keep them.
    pub fields: Vec<String>,
    /// What it reads of those, such as `address.city`. The other fields of such a struct may change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
    /// The least number of parts.
    pub parts: u16,
    /// It has one part, however large its table is.
    #[serde(default)]
    pub undivided: bool,
    /// Copies of each part.
    pub copies: u8,
    /// How long the table keeps old versions for it.
    pub hold_ms: u64,
    /// A paused feed takes no step.
    pub paused: bool,
    /// The name that its table had when it was created.
    pub(crate) table: String,
    /// When the newest generation was asked for.
    pub asked_ms: u64,
}

impl Spec {
    /// A new feed with one part.
    pub fn new(sink: Kind, settings: &impl Serialize, fields: Vec<String>) -> Self {
        Self {
            format: FORMAT,
            id: rand::random(),
            generation: 1,
            sink,
            settings: serde_json::json!(settings).to_string(),
            fields,
            paths: Vec::new(),
            parts: 1,
            undivided: false,
            copies: 1,
            hold_ms: HOLD_MS_DEFAULT,
            paused: false,
            table: String::new(),
            asked_ms: ebla_proto::clock::wall_ms(),
        }
    }

    pub(crate) fn decode(content: &[u8]) -> Option<Self> {
        serde_json::from_slice(content).ok().filter(|spec: &Self| spec.format == FORMAT)
    }

    /// Asks for a new generation.
    pub fn rebuild(&mut self) {
        (self.generation, self.asked_ms) = (self.generation.saturating_add(1), ebla_proto::clock::wall_ms());
    }
}

/// A feed of a table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Feed {
    /// The table that it follows.
    pub table: Arc<v1::Table>,
    /// Its stored form.
    pub spec: Spec,
    /// Name and version of its definition.
    pub(crate) key: String,
    pub(crate) version: u64,
}

impl Feed {
    /// Whether its table belongs to a standby.
    #[must_use]
    pub fn is_mirrored(&self) -> bool {
        ebla_proto::definition::is_mirror(&self.table)
    }

    /// The feeds of a table that this release understands.
    pub fn all(table: &Arc<v1::Table>) -> impl Iterator<Item = Self> {
        table.definitions.iter().filter(|definition| definition.kind == FEED).filter_map(|definition| {
            let spec = Spec::decode(&definition.content)?;
            Some(Self {
                table: Arc::clone(table),
                spec,
                key: definition.name.clone(),
                version: definition.version,
            })
        })
    }

    /// The feeds of all these tables.
    #[must_use]
    pub fn listed(tables: &[v1::TableSummary]) -> Vec<Self> {
        let tables = tables.iter().flat_map(|summary| &summary.table);
        let followed =
            tables.filter(|table| table.definitions.iter().any(|definition| definition.kind == FEED));
        let feeds = followed.flat_map(|table| Self::all(&Arc::new(table.clone())).collect::<Vec<_>>());
        // The copy of a table must not fill the target of the original's migration.
        feeds.filter(|feed| feed.spec.sink != Kind::Migration || feed.is_original()).collect()
    }

    /// Its name. In a table that was restored under another name, it begins with that name.
    #[must_use]
    pub fn name(&self) -> String {
        if self.key.starts_with('.') || !self.is_original() {
            suffixed_name(&self.table.name, &self.key)
        } else {
            self.key.clone()
        }
    }

    /// Whether this is its name, alone or as `TABLE/NAME`.
    #[must_use]
    pub fn is_called(&self, name: &str) -> bool {
        self.name() == name || name.split_once('/') == Some((&self.table.name, &self.key))
    }

    /// Whether its table still has the name under which it got this feed.
    #[must_use]
    pub fn is_original(&self) -> bool {
        self.spec.table == self.table.name
    }

    /// Whether workers start it without reading all feeds. A schema has hundreds of indexes, and few other feeds.
    pub(crate) fn is_new_index(&self) -> bool {
        self.spec.sink == Kind::Index && self.spec.generation == 1
    }

    pub(crate) fn table_spec(&self) -> v1::TableSpec {
        self.table.spec.unwrap_or_default()
    }

    /// What sets or removes its definition.
    #[must_use]
    pub fn request(&self, remove: bool) -> v1::DefineRequest {
        let content = serde_json::json!(self.spec).to_string().into();
        let definition =
            v1::Definition { kind: FEED.to_owned(), name: self.key.clone(), version: self.version, content };
        v1::DefineRequest { table: self.table.name.clone(), definition: Some(definition), remove }
    }
}

/// Gives a table another name. Its feeds keep theirs, unless they begin with the table's.
pub fn rename_table(table: &mut v1::Table, name: &str) {
    let old = std::mem::replace(&mut table.name, name.to_owned());
    for definition in table.definitions.iter_mut().filter(|definition| definition.kind == FEED) {
        if let Some(spec) = Spec::decode(&definition.content).filter(|spec| spec.table == old) {
            definition.content =
                serde_json::json!(Spec { table: name.to_owned(), ..spec }).to_string().into();
        }
    }
}
