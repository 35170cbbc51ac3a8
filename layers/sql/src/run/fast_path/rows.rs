//! The rows of one node of a plan.

use super::expressions::{Compiled, condition, value};
use super::{gives_up, require};
use crate::error::Result;
use crate::expr::arrays::batch;
use crate::expr::trees::connect;
use crate::governor::{checkpoint, sizes};
use crate::limits::FAST_MEMORY_BYTES;
use datafusion::arrow::array::{ArrayRef, BooleanArray, RecordBatch, UInt32Array, new_null_array};
use datafusion::arrow::compute::{
    SortColumn, SortOptions, concat_batches, filter_record_batch, lexsort_to_indices, take,
};
use datafusion::arrow::datatypes::Field;
use datafusion::arrow::row::{self, RowConverter, SortField};
use datafusion::common::{Column, DFSchema, DFSchemaRef, ScalarValue};
use datafusion::logical_expr::{Expr, SortExpr};
use datafusion::physical_plan::filter::batch_filter;
use std::collections::HashMap;
use std::sync::Arc;

/// The values of one row in some columns.
pub(super) type Tuple = Vec<ScalarValue>;

#[derive(Clone)]
pub(super) struct Rows {
    /// It may lack the columns that nothing reads.
    pub(super) schema: DFSchemaRef,
    pub(super) batch: RecordBatch,
    /// Otherwise they are only the first ones that were [demanded](super::demand::Demand).
    pub(super) is_complete: bool,
}

impl Rows {
    pub(super) fn new(schema: DFSchemaRef, columns: Vec<ArrayRef>, count: usize) -> Result<Self> {
        require(sizes::of_rows(&columns, 0..count) <= FAST_MEMORY_BYTES)?;
        Ok(Self { batch: batch(schema.inner(), columns, count)?, schema, is_complete: true })
    }

    /// All columns are nullable.
    pub(super) fn named(columns: impl IntoIterator<Item = (Column, ArrayRef)>, count: usize) -> Result<Self> {
        let field = |(Column { relation, name, .. }, array): (Column, ArrayRef)| {
            ((relation, Arc::new(Field::new(name, array.data_type().clone(), true))), array)
        };
        let (fields, arrays) = columns.into_iter().map(field).unzip();
        Self::new(Arc::new(DFSchema::new_with_metadata(fields, HashMap::new())?), arrays, count)
    }

    /// One row without columns.
    pub(super) fn unit() -> Result<Self> {
        Self::named([], 1)
    }

    pub(super) fn len(&self) -> usize {
        self.batch.num_rows()
    }

    pub(super) fn columns(&self) -> impl Iterator<Item = (Column, ArrayRef)> {
        self.schema.columns().into_iter().zip(self.batch.columns().iter().cloned())
    }

    pub(super) fn column(&self, column: &Column) -> Result<ArrayRef> {
        Ok(Arc::clone(self.batch.column(self.schema.maybe_index_of_column(column).ok_or_else(gives_up)?)))
    }

    /// Gives up unless the constants of an expression fit the memory, once for each row.
    fn compiled(&self, expr: &Expr, compile: fn(&Expr, &DFSchema) -> Result<Compiled>) -> Result<Compiled> {
        checkpoint()?;
        let is_list = |expr: &Expr| matches!(expr, Expr::InList(list) if list.list.iter().all(|it| it.as_literal().is_some()));
        require(is_list(expr) || sizes::of_expr(expr) * self.len() <= FAST_MEMORY_BYTES)?;
        compile(expr, &self.schema)
    }

    pub(super) fn evaluate(&self, expr: &Expr) -> Result<ArrayRef> {
        let compiled = self.compiled(expr, value)?;
        if self.len() == 0 {
            return Ok(new_null_array(&compiled.data_type(self.schema.inner())?, 0));
        }
        Ok(compiled.evaluate(&self.batch)?.into_array(self.len())?)
    }

    pub(super) fn tuples<'a>(&self, exprs: impl IntoIterator<Item = &'a Expr>) -> Result<Vec<Tuple>> {
        let columns: Vec<_> = exprs.into_iter().map(|expr| self.evaluate(expr)).collect::<Result<_>>()?;
        let tuple =
            |row| columns.iter().map(|column| Ok(ScalarValue::try_from_array(column, row)?)).collect();
        (0..self.len()).map(tuple).collect()
    }

    pub(super) fn filter(mut self, conditions: &[Expr]) -> Result<Self> {
        for expr in conditions {
            if self.len() > 0 {
                self.batch = batch_filter(&self.batch, &self.compiled(expr, condition)?)?;
            }
        }
        Ok(self)
    }

    /// Whether each row meets all conditions.
    pub(super) fn meet(&self, conditions: &[Expr]) -> Result<Vec<bool>> {
        let results = self.evaluate(&connect(conditions.to_vec(), true))?;
        let results = results.as_any().downcast_ref::<BooleanArray>().ok_or_else(gives_up)?;
        Ok(results.iter().map(|holds| holds == Some(true)).collect())
    }

    pub(super) fn keep(self, kept: impl IntoIterator<Item = bool>) -> Result<Self> {
        let kept = BooleanArray::from(Vec::from_iter(kept));
        Ok(Self { batch: filter_record_batch(&self.batch, &kept)?, ..self })
    }

    pub(super) fn slice(self, offset: usize, count: usize) -> Self {
        let offset = offset.min(self.len());
        Self { batch: self.batch.slice(offset, count.min(self.len() - offset)), ..self }
    }

    /// Its columns in the rows at these places. None stands for a row of NULLs.
    pub(super) fn take(&self, places: &UInt32Array) -> Result<Vec<(Column, ArrayRef)>> {
        let bytes = |place: u32| sizes::of_rows(self.batch.columns(), place as usize..place as usize + 1);
        require(
            places.len() <= self.len()
                || places.iter().flatten().map(bytes).sum::<usize>() <= FAST_MEMORY_BYTES,
        )?;
        let taken = |(column, array): (Column, ArrayRef)| match array.is_empty() {
            true => Ok((column, new_null_array(array.data_type(), places.len()))),
            false => Ok((column, take(&array, places, None)?)),
        };
        self.columns().map(taken).collect()
    }

    /// There is at least one part, and all have the same columns.
    pub(super) fn concat(parts: &[Self]) -> Result<Self> {
        let first = parts.first().ok_or_else(gives_up)?;
        let all = concat_batches(first.schema.inner(), parts.iter().map(|part| &part.batch))?;
        Self::new(Arc::clone(&first.schema), all.columns().to_vec(), all.num_rows())
    }

    fn sort_columns(&self, order: &[SortExpr]) -> Result<Vec<SortColumn>> {
        let column = |key: &SortExpr| {
            Ok(SortColumn {
                values: self.evaluate(&key.expr)?,
                options: Some(SortOptions::new(!key.asc, key.nulls_first)),
            })
        };
        order.iter().map(column).collect()
    }

    pub(super) fn sort(self, order: &[SortExpr]) -> Result<Self> {
        if self.len() == 0 || order.is_empty() {
            return Ok(self);
        }
        let places = lexsort_to_indices(&self.sort_columns(order)?, None)?;
        let columns = self.batch.columns().iter().map(|column| Ok(take(column, &places, None)?));
        Ok(Self { batch: batch(self.schema.inner(), columns.collect::<Result<_>>()?, self.len())?, ..self })
    }

    /// For each row, bytes that compare as the order does. That has at least one key.
    pub(super) fn sort_keys(&self, order: &[SortExpr]) -> Result<row::Rows> {
        let field = |SortColumn { values, options }| {
            (
                SortField::new_with_options(values.data_type().clone(), Option::unwrap_or_default(options)),
                values,
            )
        };
        let (fields, columns): (_, Vec<ArrayRef>) = self.sort_columns(order)?.into_iter().map(field).unzip();
        Ok(RowConverter::new(fields)?.convert_columns(&columns)?)
    }
}

/// The distinct tuples in the order of their first rows, each with the places of its rows.
pub(super) fn grouped(tuples: Vec<Tuple>) -> Vec<(Tuple, Vec<u32>)> {
    let mut groups = HashMap::<Tuple, Vec<u32>>::new();
    (0..).zip(tuples).for_each(|(place, tuple)| groups.entry(tuple).or_default().push(place));
    let mut groups = Vec::from_iter(groups);
    groups.sort_unstable_by_key(|(_, places)| places[0]);
    groups
}
