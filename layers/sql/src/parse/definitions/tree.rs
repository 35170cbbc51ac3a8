//! Parsed definitions. A name that is a string is folded. That of a relation is a stored name once its session has resolved it.

use super::{Actions, Deferral, Index, Level, Namespaces};
use crate::parse::references::table_names;
use datafusion::sql::sqlparser::ast::{
    CreateIndex, CreateView, DataType, DropBehavior, Expr, Ident, ObjectName, ObjectType, Query, SqlOption,
};

#[derive(Clone, Debug)]
pub(crate) enum Ddl {
    CreateTable {
        name: String,
        if_not_exists: bool,
        steps: Vec<Step>,
        options: Vec<SqlOption>,
        temporary: Option<OnCommit>,
    },
    CreateAs(CreateAs),
    CreateIndex(Box<CreateIndex>),
    CreateView(Box<CreateView>),
    Drop {
        object_type: ObjectType,
        names: Vec<ObjectName>,
        if_exists: bool,
        behavior: Option<DropBehavior>,
    },
    CreateSequence {
        name: String,
        if_not_exists: bool,
        options: Vec<SequenceOption>,
    },
    Alter {
        tag: &'static str,
        name: String,
        if_exists: bool,
        steps: Vec<Step>,
    },
    CreateEnum {
        name: String,
        labels: Vec<String>,
    },
    AlterEnum {
        name: String,
        change: EnumChange,
    },
    /// An empty text removes it.
    Comment {
        table: String,
        subject: Subject,
        text: String,
    },
    Extension {
        names: Vec<String>,
        change: ExtensionChange,
    },
    /// Of a table or an index, or else of the database.
    Reindex(Option<String>),
    /// `REINDEX DATABASE` with a name.
    ReindexDatabase(String),
    Namespaces(Namespaces),
    /// Without names, of all tables.
    VacuumFull(Vec<ObjectName>),
    /// No names stand for all.
    SetConstraints {
        names: Vec<String>,
        is_deferred: bool,
    },
}

impl Ddl {
    /// Whether it cannot be a part of a transaction.
    pub(crate) fn needs_autocommit(&self) -> bool {
        matches!(self, Self::VacuumFull(_) | Self::Namespaces(Namespaces { level: Level::Database, .. }))
    }

    /// Whether it may rename or remove a table or a constraint.
    pub(crate) fn may_change_constraints(&self) -> bool {
        if let Self::Alter { steps, .. } = self {
            return !matches!(steps[..], [] | [Step::DeferKeys(_)]);
        }
        matches!(
            self,
            Self::AlterEnum { .. }
                | Self::Drop { .. }
                | Self::Reindex(_)
                | Self::ReindexDatabase(_)
                | Self::Namespaces(_)
                | Self::Extension { change: ExtensionChange::Drop { .. }, .. }
        )
    }

    /// The relations whose names it keeps as they are written.
    pub(crate) fn relations(&self) -> Vec<ObjectName> {
        match self {
            Self::CreateAs(table) => [table_names(&table.query), vec![table.name.clone()]].concat(),
            Self::CreateView(view) => [table_names(&view.query), vec![view.name.clone()]].concat(),
            Self::CreateIndex(index) => vec![index.table_name.clone()],
            Self::Drop { names, .. } | Self::VacuumFull(names) => names.clone(),
            _ => Vec::new(),
        }
    }
}

/// `CREATE TABLE AS` or `SELECT INTO`.
#[derive(Clone, Debug)]
pub(crate) struct CreateAs {
    pub(crate) name: ObjectName,
    pub(crate) columns: Vec<Ident>,
    pub(crate) query: Box<Query>,
    pub(crate) if_not_exists: bool,
    pub(crate) with_data: bool,
    pub(crate) temporary: Option<OnCommit>,
}

#[derive(Clone, Debug)]
pub(crate) enum EnumChange {
    /// Without a neighbor, it comes last.
    Add {
        label: String,
        if_not_exists: bool,
        neighbor: Option<String>,
        is_after: bool,
    },
    RenameLabel(String, String),
    Rename(String),
    /// It has no effect.
    Owner,
}

#[derive(Clone, Debug)]
pub(crate) enum ExtensionChange {
    Create {
        if_not_exists: bool,
        schema: Option<String>,
        version: Option<String>,
    },
    Drop {
        if_exists: bool,
        cascades: bool,
    },
    /// An empty text removes it.
    Comment(String),
    /// It has no effect, because each has one version.
    Update,
}

/// What a comment describes.
#[derive(Clone, Debug)]
pub(crate) enum Subject {
    Table,
    Column(String),
    Constraint(String),
}

/// One change of a relation.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    AddColumn(NewColumn),
    Like(String, Vec<Included>),
    Column(String, ColumnChange),
    AddConstraint(NewConstraint),
    Drop {
        is_constraint: bool,
        if_exists: bool,
        name: String,
        cascades: bool,
    },
    Validate(String),
    Defer(String, Deferral),
    RenameConstraint(String, String),
    /// This and the next ones are the only step of their statement.
    Rename(String),
    /// `DISABLE TRIGGER ALL`, or else `ENABLE`.
    DeferKeys(bool),
    Sequence(Vec<SequenceOption>),
}

/// What `LIKE` copies beside the columns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Included {
    Comments,
    Constraints,
    Defaults,
    Generated,
    Identity,
    Indexes,
}

impl Included {
    pub(super) const ALL: [(&str, Self); 6] = [
        ("comments", Self::Comments),
        ("constraints", Self::Constraints),
        ("defaults", Self::Defaults),
        ("generated", Self::Generated),
        ("identity", Self::Identity),
        ("indexes", Self::Indexes),
    ];
}

#[derive(Clone, Debug)]
pub(crate) struct NewColumn {
    pub(crate) if_not_exists: bool,
    pub(crate) name: String,
    pub(crate) data_type: DataType,
    pub(crate) changes: Vec<ColumnChange>,
    pub(crate) constraints: Vec<NewConstraint>,
}

#[derive(Clone, Debug)]
pub(crate) enum ColumnChange {
    NotNull(bool),
    Default(Option<Box<Expr>>),
    /// With the expression of `USING`, and the collation.
    Type(DataType, Option<Box<Expr>>, Option<&'static str>),
    Collate(&'static str),
    /// Makes it an identity column, with whether that is `ALWAYS`. Without that, it is `serial`.
    Generate(Option<bool>, Vec<SequenceOption>),
    AlterIdentity(Option<bool>, Vec<SequenceOption>),
    DropIdentity {
        if_exists: bool,
    },
    Rename(String),
}

#[derive(Clone, Debug)]
pub(crate) struct NewConstraint {
    pub(crate) name: Option<String>,
    pub(crate) columns: Vec<String>,
    pub(crate) rule: NewRule,
    /// False for `NOT VALID`.
    pub(crate) is_valid: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum NewRule {
    /// With the columns of `INCLUDE`.
    PrimaryKey(Vec<String>),
    Index(Index),
    /// `UNIQUE` or `PRIMARY KEY` with `USING INDEX`. Its constraint has no columns.
    OfIndex {
        index: String,
        is_primary: bool,
    },
    Check(Box<Expr>),
    Generated(Box<Expr>),
    /// No columns stand for the parent's primary key.
    Foreign {
        parent: String,
        columns: Vec<String>,
        is_full: bool,
        actions: Actions,
    },
}

/// A missing value stands for the default.
#[derive(Clone, Debug)]
pub(crate) enum SequenceOption {
    As(DataType),
    Increment(i64),
    Min(Option<i64>),
    Max(Option<i64>),
    Start(i64),
    Restart(Option<i64>),
    Cache(i64),
    Cycle(bool),
    /// A table and its column.
    Owner(Option<(String, String)>),
    Name(String),
}

/// What a commit does with a temporary table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OnCommit {
    PreserveRows,
    DeleteRows,
    Drop,
}
