//! Statements that a gateway generates.

use super::Session;
use super::prepared::Prepared;
use crate::catalog::table::{Content, Table};
use crate::error::{Cause, bad_query, sqlstate};
use crate::expr::arrays::Row;
use crate::expr::parameters::{Sender, from_json_forms, hint};
use crate::parse::Statement;
use crate::run::answer::Answer;
use crate::run::read::Confinement;
use crate::run::transaction::receipt::Receipt;
use ebla_client::Error;
use ebla_pgtypes::json::widened;
use ebla_schema::{Column, Type};
use futures::future::BoxFuture;
use std::sync::Arc;

/// The name under which a statement reads its table-valued parameter.
pub const TABLE_PARAMETER: &str = "$rows";

impl Session {
    /// Hides all other rows of these tables from its statements. The servers still check each read.
    pub fn confine(&mut self, ranges: Confinement) {
        self.confinement = Some(ranges).filter(|ranges| !ranges.is_empty());
    }

    /// Runs one statement. Its `values` have the forms of JSON results, and `table` is its [`TABLE_PARAMETER`].
    ///
    /// # Errors
    /// As [`Self::execute`].
    pub fn run_text<'a>(
        &'a mut self,
        sql: &'a str,
        mut values: Vec<Option<String>>,
        table: Option<(Vec<Column>, Vec<Row>)>,
    ) -> BoxFuture<'a, Result<Answer, Error>> {
        Box::pin(async move {
            self.current.table_parameter = table.map(|(columns, rows)| {
                Arc::new(Table {
                    rows_estimate: Some(rows.len()),
                    ..Table::computed(TABLE_PARAMETER.to_owned(), columns, Content::Listed(rows))
                })
            });
            let statement = self.parse_one(sql).await?;
            let prepared = self.prepare_for(statement, &mut values).await?;
            self.execute(&prepared, &values).await
        })
    }

    /// Has the open transaction store a receipt when it commits.
    pub fn set_receipt(&mut self, receipt: Receipt) {
        if let Some(open) = &mut self.state.transaction {
            Arc::make_mut(&mut open.changes).receipt = Some(Arc::new(receipt));
            open.has_planned = true;
        }
    }

    pub(super) async fn parse_one(&self, sql: &str) -> Result<Statement, Error> {
        let several = |_| bad_query("42601", "a request has exactly one statement: send them one by one");
        let [statement] = self.parse(sql).await?.try_into().map_err(several)?;
        Ok(statement)
    }

    /// As [`Self::prepare_for`], for values whose types have these names in the caller's language.
    pub(super) async fn prepare_hinted(
        &mut self,
        statement: Statement,
        values: &mut Vec<Option<String>>,
        types: &[String],
    ) -> Result<Prepared, Error> {
        self.current.parameters.sender = Sender::Request;
        if types.is_empty() {
            return self.prepare_for(statement, values).await;
        }
        if types.len() != values.len() {
            return Err(
                bad_query("42P02", "types and params differ in length: give one type for each").into()
            );
        }
        for (name, value) in types.iter().zip(values.iter()) {
            self.current.parameters.hints.push(hint(name, value.as_deref())?);
        }
        if self
            .current
            .parameters
            .hints
            .iter()
            .any(|kind| matches!(kind.element(), Type::Real | Type::Double))
        {
            self.current.parameters.sender = Sender::RequestWithFloats;
        }
        let given = values.clone();
        let prepared = self.prepare_for(statement.clone(), values).await;
        self.current.parameters.hints.clear();
        let checked = match prepared {
            Ok(prepared) => self.bind(&prepared, values).await.map(|()| prepared),
            Err(error) => Err(error),
        };
        match checked {
            // A string does not fit the type of its neighbour, as in `coalesce($1, $2)` with 5 and "none".
            Err(error) if Cause::of(sqlstate(&error)) == Cause::InvalidValue => {
                *values = given;
                self.prepare_for(statement, values).await.or(Err(error))
            }
            checked => checked,
        }
    }

    /// Prepares a statement for one run, and converts its values from the forms of JSON results.
    async fn prepare_for(
        &mut self,
        statement: Statement,
        values: &mut [Option<String>],
    ) -> Result<Prepared, Error> {
        if values.is_empty() {
            return Prepared::direct(statement);
        }
        let mut prepared = self.prepare(statement, Vec::new()).await?;
        for (kind, value) in prepared.parameters.iter_mut().zip(&*values) {
            if let Some(wider) = value.as_ref().and_then(|text| widened(kind, text)) {
                *kind = wider;
            }
        }
        from_json_forms(&prepared.parameters, values)?;
        Ok(Prepared { lookup: None, columns: Arc::default(), ..prepared })
    }
}
