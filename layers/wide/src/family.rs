//! The families of a table. They are one definition, so a change of several is atomic.
//!
//! Cells name their family by an id, and no id is used twice. So dropping a family only removes its name, and
//! its cells return with the id until the leaders remove them.

use crate::bug::{Bug, is_seeded};
use crate::codec::encode;
use crate::limits::{FAMILIES_MAX, FAMILY_NAME_BYTES_MAX};
use crate::rule::Rule;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_client::{Error, Reason, v1};
use ebla_kernel::definition::{Definition, Definitions};
use std::collections::BTreeMap;

/// The name of the dialect, and the kind of its definition.
pub(crate) const WIDE: &str = "wide";
const DEFINITION: &str = "families";
const DROPPED: &str = "dropped";
const FORMAT: u8 = 1;

/// How writes to one cell are combined. The cell is a signed number of eight bytes, big-endian.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub enum Aggregate {
    /// Their sum. An overflow is refused.
    Sum,
    /// The least.
    Min,
    /// The greatest.
    Max,
}

/// A group of columns with one rule for garbage.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct Family {
    /// Its name.
    pub name: String,
    /// Which of its cells are garbage.
    pub rule: Rule,
    /// Set if its cells are aggregates.
    pub aggregate: Option<Aggregate>,
}

/// The families of a table.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Families {
    has_micros: bool,
    next_id: u32,
    by_id: BTreeMap<u32, Family>,
}

impl Families {
    /// No family yet. Times of cells are whole milliseconds, unless the table `has_micros`.
    #[must_use]
    pub fn new(has_micros: bool) -> Self {
        Self { has_micros, ..Self::default() }
    }

    /// The families of a table.
    ///
    /// # Errors
    /// `WRONG_SHAPE` if it is not wide.
    pub fn of(table: &v1::Table) -> Result<Self, Error> {
        Self::within(&ebla_proto::definition::definitions(table)).map(|(families, _)| families).ok_or_else(
            || {
                let hint =
                    format!("table {:?} has no families: create a table with `--shape wide`", table.name);
                Error::new(Reason::WrongShape, hint)
            },
        )
    }

    /// Whether times of cells may lie between milliseconds.
    #[must_use]
    pub fn has_micros(&self) -> bool {
        self.has_micros
    }

    /// The least distance between two times of cells.
    pub(crate) fn unit_us(&self) -> i64 {
        if self.has_micros { 1 } else { 1_000 }
    }

    /// All of them, in the order of their creation.
    pub fn iter(&self) -> impl Iterator<Item = &Family> {
        self.by_id.values()
    }

    /// The family of this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Family> {
        self.named(name).map(|(_, family)| family)
    }

    /// Adds a family.
    ///
    /// # Errors
    /// `TABLE_EXISTS` if the name is taken, `BAD_REQUEST` for a bad name or rule and past the limit of families.
    pub fn create(&mut self, name: &str, rule: Rule, aggregate: Option<Aggregate>) -> Result<(), Error> {
        if is_seeded(Bug::FamilyIdReused) {
            self.next_id = self.by_id.keys().last().map_or(0, |last| last + 1);
        }
        self.insert(self.next_id, Family { name: name.to_owned(), rule, aggregate })?;
        self.next_id += 1;
        Ok(())
    }

    /// Adds a family with an id that is new or was dropped.
    pub(crate) fn insert(&mut self, id: u32, family: Family) -> Result<(), Error> {
        let name = &family.name;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=FAMILY_NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
            let hint = format!(
                "{name:?} is no name of a family: give 1 to {FAMILY_NAME_BYTES_MAX} letters, digits, '-', '_' or '.'"
            );
            return Err(Error::new(Reason::BadRequest, hint));
        }
        if self.get(name).is_some() {
            return Err(Error::new(
                Reason::TableExists,
                format!("family {name:?} exists: choose another name"),
            ));
        }
        // The last id stays free as the end of a range.
        if self.by_id.len() >= FAMILIES_MAX || id == u32::MAX {
            let hint = format!("a table has at most {FAMILIES_MAX} families: drop one first");
            return Err(Error::new(Reason::BadRequest, hint));
        }
        family.rule.check().map_err(|hint| Error::new(Reason::BadRequest, hint))?;
        self.by_id.insert(id, family);
        Ok(())
    }

    /// Changes the rule of a family. A stricter rule only hides cells for the table's retention, so it can be taken back.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND` if there is no such family, `BAD_REQUEST` for a bad rule.
    pub fn set_rule(&mut self, name: &str, rule: Rule) -> Result<(), Error> {
        rule.check().map_err(|hint| Error::new(Reason::BadRequest, hint))?;
        self.by_id.values_mut().find(|family| family.name == name).ok_or_else(|| missing(name))?.rule = rule;
        Ok(())
    }

    /// Removes a family with all its cells. [`crate::WideTable::undrop_family`] can bring it back for a while.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND` if there is no such family.
    pub fn remove(&mut self, name: &str) -> Result<(), Error> {
        let (id, _) = self.named(name).ok_or_else(|| missing(name))?;
        self.by_id.remove(&id);
        Ok(())
    }

    pub(crate) fn named(&self, name: &str) -> Option<(u32, &Family)> {
        self.with_ids().find(|(_, family)| family.name == name)
    }

    pub(crate) fn with_ids(&self) -> impl Iterator<Item = (u32, &Family)> {
        self.by_id.iter().map(|(id, family)| (*id, family))
    }

    pub(crate) fn with_id(&self, id: u32) -> Option<&Family> {
        self.by_id.get(&id)
    }

    /// Whether the cells with this id are garbage. A newer id belongs to a family that this list does not have yet.
    pub(crate) fn is_dropped(&self, id: u32) -> bool {
        (id < self.next_id || is_seeded(Bug::UnknownFamilyTidied)) && !self.by_id.contains_key(&id)
    }

    /// Whether no cell can be garbage: no family has a rule, and none was dropped.
    pub(crate) fn keep_all(&self) -> bool {
        self.by_id.len() == self.next_id as usize && self.iter().all(|family| family.rule == Rule::Never)
    }

    /// The families among the definitions of a table, and their version.
    pub(crate) fn within(definitions: &Definitions) -> Option<(Self, u64)> {
        let definition = definitions.get(WIDE, DEFINITION).filter(|_| definitions.dialect() == Some(WIDE))?;
        Some((borsh::from_slice(definition.bytes.strip_prefix(&[FORMAT])?).ok()?, definition.version))
    }

    /// The definition that replaces the one of `version`.
    pub(crate) fn definition(&self, version: u64) -> Definition {
        let bytes: Bytes = encode(&(FORMAT, self));
        Definition { version, ..Definition::new(WIDE, DEFINITION, bytes) }
    }
}

/// A dropped family, whose cells stay at least until the end of a grace period.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct Dropped {
    pub id: u32,
    pub family: Family,
    pub until_ms: u64,
}

impl Dropped {
    /// Those of a table, oldest first. Some may have returned, or failed to be dropped.
    pub(crate) fn within(definitions: &Definitions) -> Vec<Self> {
        let bytes =
            definitions.get(WIDE, DROPPED).and_then(|definition| definition.bytes.strip_prefix(&[FORMAT]));
        bytes.and_then(|bytes| borsh::from_slice(bytes).ok()).unwrap_or_default()
    }

    /// The definition that adds `new` to those of a table. It forgets the oldest beyond [`FAMILIES_MAX`].
    pub(crate) fn definition(definitions: &Definitions, new: Vec<Self>) -> Definition {
        let mut all = Self::within(definitions);
        all.retain(|old| new.iter().all(|new| new.id != old.id));
        all.extend(new);
        let version = definitions.get(WIDE, DROPPED).map_or(0, |present| present.version);
        let newest = &all[all.len().saturating_sub(FAMILIES_MAX)..];
        Definition { version, ..Definition::new(WIDE, DROPPED, encode(&(FORMAT, newest))) }
    }
}

pub(crate) fn no_family(name: &str) -> String {
    format!("the table has no family {name:?}: `ebla family list` shows its families")
}

fn missing(name: &str) -> Error {
    Error::new(Reason::TableNotFound, no_family(name))
}
