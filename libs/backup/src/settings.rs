//! The promises of a table in the words of the CLI, and back.

use ebla_kernel::definition::{Definition, Definitions, NAMES, OID, SET_BY_MASTERS, TABLE};
use ebla_kernel::meta::{AutoMerge, Eviction, Policy, Table, TableKind, TableSpec};
use ebla_kernel::op::AckLevel;
use ebla_kernel::shape::Shape;
use serde::{Deserialize, Serialize};

/// The promises of a table; words as in the CLI.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TableSettings {
    /// `durable` or `memory`.
    pub kind: String,
    /// Replication factor R.
    pub replicas: u8,
    /// Durability factor D.
    pub min_in_sync: u8,
    /// `strict` or `degraded`.
    pub policy: String,
    /// `leader`, `copies=N`, `in-sync`.
    pub ack: String,
    /// How long old versions are kept, in milliseconds.
    pub retention_ms: u64,
    /// Size in bytes at which a tablet is split.
    pub split_bytes: u64,
    /// Requests per second above which a tablet is split; 0 for never.
    pub split_load: u64,
    /// `off`, `own` or `all`.
    pub auto_merge: String,
    /// Bytes that a memory table may take on one server.
    pub memory_bytes_max: Option<u64>,
    /// `none`, `lru` or `lfu`.
    pub eviction: String,
    /// Whether changes are messages in rooms.
    pub publish_changes: bool,
    /// What its rows mean; nothing for rows that users name by key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<ShapeSettings>,
    /// The zone of its leaders, empty for any. Manifests of release 0.2.0 lack it: see
    /// [`Repository::complete_settings`](crate::Repository::complete_settings).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_zone: Option<String>,
    /// The settings of features, such as the families of a wide table.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub definitions: Vec<DefinitionEntry>,
}

/// A definition of a table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DefinitionEntry {
    /// The feature that reads it.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// Its content.
    #[serde(with = "hex")]
    pub content: Vec<u8>,
}

/// A shape with its settings. Releases that know rows only refuse a manifest with one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ShapeSettings {
    /// Messages in topics.
    Log {
        /// Lanes of each topic.
        lanes: u16,
        /// How long a message stays, in milliseconds.
        keep_ms: Option<u64>,
        /// Bytes of each lane.
        keep_lane_bytes: Option<u64>,
        /// The shortest time for which messages stayed before that, in milliseconds.
        #[serde(default)]
        kept_once_ms: Option<u64>,
    },
    /// Points of series.
    Series {
        /// Length of a block in milliseconds.
        block_ms: u64,
        /// How long a block stays after its end, in milliseconds.
        keep_ms: Option<u64>,
    },
    /// Values that converge.
    Crdt {
        /// How long a replaced copy may return, in milliseconds.
        rejoin_ms: u64,
        /// Whether a zone never gets a second copy of a tablet.
        #[serde(default)]
        zones_apart: bool,
    },
    /// Row groups of the dialect that a definition names.
    Dialect,
}

impl ShapeSettings {
    fn of(shape: Shape) -> Option<Self> {
        match shape {
            Shape::Rows => None,
            Shape::Dialect => Some(Self::Dialect),
            Shape::Log { lanes, keep_ms, keep_bytes, once_ms } => {
                Some(Self::Log { lanes, keep_ms, keep_lane_bytes: keep_bytes, kept_once_ms: once_ms })
            }
            Shape::Series { block_ms, keep_ms } => Some(Self::Series { block_ms, keep_ms }),
            Shape::Crdt { rejoin_ms, apart } => Some(Self::Crdt { rejoin_ms, zones_apart: apart }),
        }
    }

    fn shape(self) -> Shape {
        match self {
            Self::Log { lanes, keep_ms, keep_lane_bytes, kept_once_ms } => {
                Shape::Log { lanes, keep_ms, keep_bytes: keep_lane_bytes, once_ms: kept_once_ms }
            }
            Self::Series { block_ms, keep_ms } => Shape::Series { block_ms, keep_ms },
            Self::Crdt { rejoin_ms, zones_apart } => Shape::Crdt { rejoin_ms, apart: zones_apart },
            Self::Dialect => Shape::Dialect,
        }
    }
}

/// A word in the settings of a table that this release does not know.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the manifest has {field} {word:?}, which this release does not know: restore the backup with the release that made it, or a newer one"
)]
pub struct UnknownWord {
    /// Where it stands.
    pub field: &'static str,
    /// The word.
    pub word: String,
}

const KINDS: [(&str, TableKind); 2] = [("durable", TableKind::Durable), ("memory", TableKind::Memory)];
const POLICIES: [(&str, Policy); 2] = [("strict", Policy::Strict), ("degraded", Policy::Degraded)];
const AUTO_MERGES: [AutoMerge; 3] = [AutoMerge::Off, AutoMerge::Own, AutoMerge::All];
const EVICTIONS: [Eviction; 3] = [Eviction::None, Eviction::LeastRecent, Eviction::LeastFrequent];

impl TableSettings {
    /// All settings of a table.
    #[must_use]
    pub fn of_table(table: &Table) -> Self {
        // The pattern names every field, so a new setting does not compile until backups handle it.
        let Table {
            spec,
            leader_zone,
            definitions,
            id: _,
            name: _,
            encrypted,
            restoring: _,
            created_ms: _,
            first_retention_ms: _,
        } = table;
        let entry = |Definition { kind, name, bytes, version: _ }| DefinitionEntry {
            kind,
            name,
            content: bytes.into(),
        };
        // A restored table is a new one. Only its keys are found by the oid, and its referrers by its former names.
        let stays = |it: &&Definition| {
            it.kind != TABLE
                || !SET_BY_MASTERS.contains(&it.name.as_str())
                || it.name == NAMES
                || it.name == OID && *encrypted
        };
        let definitions = definitions.iter().filter(stays).cloned().map(entry).collect();
        Self { leader_zone: Some(leader_zone.clone()), definitions, ..Self::of(spec) }
    }

    /// The definitions for a new table.
    #[must_use]
    pub fn definitions(&self) -> Definitions {
        let entries = self.definitions.iter();
        entries.map(|entry| Definition::new(&entry.kind, &entry.name, entry.content.clone())).collect()
    }

    /// The settings that a spec holds.
    #[must_use]
    pub fn of(spec: &TableSpec) -> Self {
        Self {
            kind: word_of(&KINDS, spec.kind),
            replicas: spec.replicas,
            min_in_sync: spec.min_in_sync,
            policy: word_of(&POLICIES, spec.policy),
            ack: spec.ack.to_string(),
            retention_ms: spec.retention_ms,
            split_bytes: spec.split_bytes,
            split_load: spec.split_load,
            auto_merge: spec.auto_merge.name().to_owned(),
            memory_bytes_max: spec.memory_bytes_max,
            eviction: spec.eviction.name().to_owned(),
            publish_changes: spec.publish_changes,
            shape: ShapeSettings::of(spec.shape),
            leader_zone: None,
            definitions: Vec::new(),
        }
    }

    /// The settings as the cluster knows them.
    ///
    /// # Errors
    /// A word that this release does not know.
    pub fn spec(&self) -> Result<TableSpec, UnknownWord> {
        Ok(TableSpec {
            kind: of_word("kind", &self.kind, KINDS)?,
            replicas: self.replicas,
            min_in_sync: self.min_in_sync,
            policy: of_word("policy", &self.policy, POLICIES)?,
            ack: ack(&self.ack)?,
            retention_ms: self.retention_ms,
            split_bytes: self.split_bytes,
            split_load: self.split_load,
            auto_merge: of_word("auto_merge", &self.auto_merge, AUTO_MERGES.map(|at| (at.name(), at)))?,
            memory_bytes_max: self.memory_bytes_max,
            eviction: of_word("eviction", &self.eviction, EVICTIONS.map(|at| (at.name(), at)))?,
            publish_changes: self.publish_changes,
            shape: self.shape.map_or(Shape::Rows, ShapeSettings::shape),
        })
    }
}

fn word_of<T: PartialEq>(words: &[(&str, T)], wanted: T) -> String {
    let found = words.iter().find(|(_, value)| *value == wanted);
    found.expect("the list names every value").0.to_owned()
}

fn of_word<T: Copy, const N: usize>(
    field: &'static str,
    word: &str,
    words: [(&str, T); N],
) -> Result<T, UnknownWord> {
    let found = words.iter().find(|(name, _)| *name == word);
    found.map(|(_, value)| *value).ok_or_else(|| UnknownWord { field, word: word.to_owned() })
}

fn ack(word: &str) -> Result<AckLevel, UnknownWord> {
    let copies = word.strip_prefix("copies=").and_then(|copies| copies.parse::<u8>().ok());
    match (word, copies) {
        ("leader", _) => Ok(AckLevel::Leader),
        ("in-sync", _) => Ok(AckLevel::InSync),
        ("local", _) => Ok(AckLevel::Local),
        (_, Some(copies @ 1..)) => Ok(AckLevel::Copies(copies)),
        (_, Some(0) | None) => Err(UnknownWord { field: "ack", word: word.to_owned() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_come_back_as_they_were() {
        for kind in [TableKind::Durable, TableKind::Memory] {
            for policy in [Policy::Strict, Policy::Degraded] {
                for ack in [AckLevel::Leader, AckLevel::InSync, AckLevel::Local, AckLevel::Copies(3)] {
                    for (auto_merge, eviction) in AUTO_MERGES.into_iter().zip(EVICTIONS) {
                        let spec = TableSpec {
                            kind,
                            policy,
                            ack,
                            auto_merge,
                            eviction,
                            memory_bytes_max: Some(7),
                            publish_changes: true,
                            ..TableSpec::default()
                        };
                        assert_eq!(TableSettings::of(&spec).spec(), Ok(spec));
                    }
                }
            }
        }
    }

    #[test]
    fn a_shape_comes_back_and_rows_say_nothing_of_theirs() {
        for shape in [Shape::Rows, Shape::LOG, Shape::SERIES, Shape::CRDT] {
            let spec = TableSpec { shape, ..TableSpec::default() };
            let json = serde_json::to_value(TableSettings::of(&spec)).unwrap();
            assert_eq!(json.get("shape").is_none(), shape.is_rows(), "{json}");
            let settings: TableSettings = serde_json::from_value(json).unwrap();
            assert_eq!(settings.spec(), Ok(spec));
        }
    }

    #[test]
    fn an_unknown_word_is_named() {
        for field in ["kind", "policy", "ack", "auto_merge", "eviction"] {
            let mut settings = serde_json::to_value(TableSettings::of(&TableSpec::default())).unwrap();
            settings[field] = "copies=0".into();
            let settings: TableSettings = serde_json::from_value(settings).unwrap();
            assert_eq!(settings.spec(), Err(UnknownWord { field, word: "copies=0".to_owned() }));
        }
    }
}
