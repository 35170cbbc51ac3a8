//! The stored form of constraints. Expressions are text, so no plan is ever stored.

use super::entries::Entries;
use crate::catalog::settings::StoredStyle;
use crate::parse::definitions::{Actions, Index};
use ebla_schema::Column;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Constraint {
    /// Random. The keys of its entries begin with it, so those of an earlier build never count.
    pub(crate) id: u64,
    pub(crate) name: String,
    /// Its key, or else those that its expressions read.
    pub(crate) columns: Vec<String>,
    pub(crate) rule: Rule,
    /// Whether the rows that are older than it were checked.
    pub(crate) is_valid: bool,
    /// The timestamp from which each row has its entry.
    pub(crate) built_at: u64,
    /// Whether it has [ordered entries](super::entries).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_ordered: bool,
    /// Decides what its literals mean.
    pub(crate) style: StoredStyle,
    pub(crate) comment: String,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Rule {
    Check(String),
    /// The first column of its constraint equals this expression over the others.
    Generated(String),
    Index(Index),
    Foreign(ForeignKey),
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct ForeignKey {
    pub(crate) parent: String,
    pub(crate) parent_columns: Vec<String>,
    /// `MATCH FULL`.
    pub(crate) is_full: bool,
    pub(crate) actions: Actions,
    /// None until it is linked with its parent.
    pub(crate) target: Option<Target>,
    /// Whether that has ordered entries.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_target_ordered: bool,
}

/// How the values of a reference become a key of the parent.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Target {
    /// By this pattern, in which the values are these columns.
    PrimaryKey(String, Vec<Column>),
    /// As an entry of this constraint, which has the values at these places.
    Unique(u64, Vec<usize>),
}

/// A foreign key, as its parent knows it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Referrer {
    pub(crate) child: String,
    pub(crate) id: u64,
    pub(crate) name: String,
    /// Those of the parent.
    pub(crate) columns: Vec<String>,
    /// The constraint that it refers to; none for the primary key.
    pub(crate) unique: Option<u64>,
    pub(crate) actions: Actions,
    /// Whether the child has ordered entries for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_ordered: bool,
}

impl Referrer {
    pub(crate) fn entries(&self) -> Entries {
        Entries { id: self.id, is_ordered: self.is_ordered }
    }
}

impl Constraint {
    /// A valid one without a name.
    pub(crate) fn new(columns: Vec<String>, rule: Rule, style: StoredStyle) -> Self {
        let (name, comment) = Default::default();
        Self {
            id: rand::random(),
            name,
            columns,
            rule,
            is_valid: true,
            built_at: 0,
            is_ordered: false,
            style,
            comment,
        }
    }

    pub(crate) fn index(&self) -> Option<&Index> {
        if let Rule::Index(index) = &self.rule { Some(index) } else { None }
    }

    pub(crate) fn foreign_key(&self) -> Option<&ForeignKey> {
        if let Rule::Foreign(key) = &self.rule { Some(key) } else { None }
    }

    /// Whether it reads or includes a column.
    pub(crate) fn has_column(&self, name: &String) -> bool {
        self.columns.contains(name) || self.index().is_some_and(|index| index.included.contains(name))
    }

    /// Those of its expressions.
    pub(crate) fn texts(&mut self) -> Vec<&mut String> {
        match &mut self.rule {
            Rule::Check(text) | Rule::Generated(text) => vec![text],
            Rule::Index(index) => index.expressions.iter_mut().chain(&mut index.predicate).collect(),
            Rule::Foreign(_) => Vec::new(),
        }
    }

    /// The name and the expression of a generated column.
    pub(crate) fn generation(&self) -> Option<(&String, &String)> {
        if let Rule::Generated(text) = &self.rule { Some((self.columns.first()?, text)) } else { None }
    }

    /// False for a generated column, and for what `CREATE INDEX` has made.
    pub(crate) fn is_declared(&self) -> bool {
        self.generation().is_none() && self.index().is_none_or(|index| index.is_constraint)
    }

    pub(crate) fn has_entries(&self) -> bool {
        self.is_ordered || self.foreign_key().is_some() || self.index().is_some_and(|index| index.is_unique)
    }

    pub(crate) fn entries(&self) -> Entries {
        Entries { id: self.id, is_ordered: self.is_ordered }
    }

    /// Whether writes must keep it.
    pub(crate) fn is_enforced(&self) -> bool {
        self.index().is_none() || self.has_entries()
    }

    /// Whether its entries serve all reads that those of an index would.
    pub(crate) fn serves(&self, index: &Self) -> bool {
        fn keys(it: &Constraint) -> (&[String], &[String], Option<&String>) {
            let index = it.index();
            (
                &it.columns,
                index.map_or(&[][..], |it| &it.expressions[..]),
                index.and_then(|it| it.predicate.as_ref()),
            )
        }
        self.is_ordered && keys(self) == keys(index)
    }
}
