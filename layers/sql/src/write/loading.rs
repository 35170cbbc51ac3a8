//! What a client needs to build the rows that `COPY` would insert, and to write them as keys and values.

use super::copy::value_of;
use super::target::generated_key;
use crate::catalog::rules::expressions::{numbered, sequence_of, varies_by_row};
use crate::catalog::table::Table;
use crate::error::{Result, unsupported};
use crate::expr::text::DEFAULTS;
use crate::run::effects::sequences::draw_as;
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, v1};
use ebla_kernel::constraint::Claim;
use ebla_kernel::meta::QualifiedName;
use ebla_pgtypes::Value;
use ebla_pgtypes::types::sql_name;
use ebla_schema::{Column, Schema, Type};
use std::ops::Range;
use std::sync::Arc;

/// An SQL table, as a client that loads it sees it.
#[derive(Debug)]
pub struct LoadTarget {
    table: Table,
    schema: Arc<Schema>,
    client: Client,
    is_dry_run: bool,
}

/// The keys by which a row depends on others of its table.
#[derive(Debug, Default)]
pub struct RowLinks {
    /// Its key and its unique entries. No other row can have one of them.
    pub own: Vec<Bytes>,
    /// Those that its parents must have.
    pub parents: Vec<Bytes>,
}

impl LoadTarget {
    /// None unless the table has a JSON schema, and SQL has created it or given it rules.
    ///
    /// # Errors
    /// If the table is missing, or this release cannot read its definitions.
    pub async fn open(client: &Client, name: &str) -> Result<Option<Self>, Error> {
        let table = Table::of(client.internal().cached_table(name).await?)?;
        let Some(schema) = table.schema.clone().filter(|schema| schema.message().is_none()) else {
            return Ok(None);
        };
        if table.rules.is_empty() && !schema.is_from_sql {
            return Ok(None);
        }
        table.enforcer()?;
        Ok(Some(Self { table, schema, client: client.clone(), is_dry_run: false }))
    }

    /// It then leaves sequences alone, and counts from 1 in their place.
    #[must_use]
    pub fn for_dry_run(self) -> Self {
        Self { is_dry_run: true, ..self }
    }

    /// Its schema.
    #[must_use]
    pub fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    /// Reads a value as `COPY` does. Nested values need a stack of [`crate::limits::STACK_BYTES`].
    #[must_use]
    pub fn parse(text: &str, column: &Column) -> Option<Value> {
        value_of(text.to_owned(), column, &DEFAULTS).ok()
    }

    /// The key of a new row in a table without a primary key.
    #[must_use]
    pub fn new_key() -> Bytes {
        generated_key()
    }

    /// Whether it has neither a primary key nor a default, a constraint or a comment.
    #[must_use]
    pub fn has_only_columns(&self) -> bool {
        self.schema.key().is_none() && self.table.rules.is_empty()
    }

    /// Whether a column has a default.
    #[must_use]
    pub fn has_default(&self, column: &Column) -> bool {
        self.table.rules.defaults.contains_key(&column.name)
    }

    /// Whether a column is generated, so that `COPY` leaves it out.
    #[must_use]
    pub fn is_generated(&self, column: &str) -> bool {
        self.table.rules.is_generated(column)
    }

    /// Whether the rows of one statement may get different defaults.
    #[must_use]
    pub fn default_varies(&self, column: &Column) -> bool {
        self.table.rules.default_of(&column.name).is_some_and(varies_by_row)
    }

    /// The default of a column for some rows of a load, as text for [`Self::parse`]. A worker computes any but a sequence.
    ///
    /// # Errors
    /// Those of the query or of the sequence.
    pub async fn defaults(&self, column: &Column, rows: Range<usize>) -> Result<Vec<Option<String>>, Error> {
        let default = self.table.rules.default_of(&column.name).unwrap_or("NULL");
        if let Some(sequence) = sequence_of(default).filter(|_| !self.is_dry_run) {
            let values = draw_as(&self.client, sequence, rows.len()).await?;
            return Ok(values.into_iter().map(|value| Some(value.to_string())).collect());
        }
        let default = if self.is_dry_run { numbered(default, "n") } else { default.to_owned() };
        // An assignment rounds a number or cuts a time, where the input function refuses its text.
        let kind = column.kind.element();
        let converts = kind.is_number() || matches!(kind, Type::Date | Type::Time | Type::Interval);
        let cast = if converts { sql_name(&column.kind) } else { "text".to_owned() };
        let (first, last) = (rows.start + 1, rows.end);
        let sql = format!("SELECT ({default})::{cast}::text FROM generate_series({first}, {last}) AS n");
        let request = v1::SqlRequest {
            sql,
            database: QualifiedName::of(&self.table.name).database.into_owned(),
            ..Default::default()
        };
        let (mut answer, mut values) = (self.client.query(request).await?, Vec::new());
        while let Some(row) = answer.next_row().await? {
            values.extend(row);
        }
        if values.len() == rows.len() { Ok(values) } else { Err(unsupported("a set in a default").into()) }
    }

    /// The place and the value of each generated column of a row.
    ///
    /// # Errors
    /// Those of their expressions.
    pub fn generate(&self, key: &Bytes, value: &Bytes) -> Result<Vec<(usize, Value)>, Error> {
        let row = v1::Row { key: key.clone(), value: value.clone(), ..v1::Row::default() };
        Ok(self.table.enforcer()?.generate(&[&row])?.concat())
    }

    /// Whether servers may refuse a row that fits the schema.
    #[must_use]
    pub fn has_constraints(&self) -> bool {
        self.table.rules.are_enforced()
    }

    /// Whether it has a foreign key to itself.
    #[must_use]
    pub fn refers_to_itself(&self) -> bool {
        self.table.rules.foreign_keys().any(|(_, key)| key.parent == self.table.name)
    }

    /// If an expression fails on the row, they have only its key. The servers then refuse it.
    #[must_use]
    pub fn links(&self, key: &Bytes, value: &Bytes) -> RowLinks {
        let row = v1::Row { key: key.clone(), value: value.clone(), ..v1::Row::default() };
        let claims = self.table.enforcer().and_then(|enforcer| enforcer.claims_of(&[&row], false));
        let mut links = RowLinks { own: vec![row.key], parents: Vec::new() };
        for claim in claims.unwrap_or_default().into_iter().flatten() {
            match claim {
                Claim::Unique(entry) => links.own.push(entry),
                Claim::Refers { parent: Some((table, key)), .. } if table == self.table.name => {
                    links.parents.push(key)
                }
                Claim::Refers { .. } | Claim::Referred { .. } => {}
            }
        }
        links
    }
}
