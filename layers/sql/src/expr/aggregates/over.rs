//! Checks an `OVER` clause, and chooses the implementation of a window function.
//!
//! DataFusion's implementations stream, and take the common calls. Ours hold a partition, and take all others.

use super::evaluator::{Evaluator, Work};
use super::frames::{Edge, Frame, count_of};
use super::function::Function;
use super::{AggregateCall, Window};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::expr::typed::{Typed, Typer};
use crate::governor::windows::metered;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::functions_window::all_default_window_functions;
use datafusion::logical_expr::WindowFrameUnits::{Groups, Range, Rows};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{
    Expr, SortExpr, WindowFrame, WindowFrameBound, WindowFunctionDefinition, WindowUDF, cast, lit,
};
use ebla_pgtypes::aggregates::{Aggregate, range_types};
use ebla_pgtypes::types::sql_name;
use ebla_pgtypes::{Coercion, Context, coercion};
use ebla_schema::{Datum, Type};
use std::sync::Arc;

const DEFAULT_FRAME: Frame =
    Frame { units: Range, start: Edge::First, end: Edge::Current, exclusion: None, range: None };

/// A valid `OVER` clause.
pub(super) struct Over {
    partition: Vec<Expr>,
    order: Vec<SortExpr>,
    frame: Frame,
    /// Those of the start and of the end.
    offsets: [Option<Typed>; 2],
    /// The value to which the offsets of `RANGE` apply.
    base: Option<Expr>,
    context: Arc<Context>,
}

impl Over {
    pub(super) fn new(typer: &Typer, Window { partition, order, frame, offsets }: Window) -> Result<Self> {
        let mut frame = frame.unwrap_or(DEFAULT_FRAME);
        let Frame { units, start, end, .. } = frame;
        if start == Edge::Last || end == Edge::First || start > end {
            return Err(bad_query("42P20", "the frame starts after its end: change its bounds"));
        }
        if units == Groups && order.is_empty() {
            return Err(bad_query("42P20", "GROUPS needs an order: add ORDER BY"));
        }
        let [start_offset, end_offset] = offsets;
        let (mut base, mut offset_type) = (None, None);
        if units == Range && (start_offset.is_some() || end_offset.is_some()) {
            let [item] = &order[..] else {
                return Err(bad_query("42P20", "RANGE with an offset needs one sort key: change ORDER BY"));
            };
            let refused =
                || unsupported(format!("RANGE with an offset on type {}", sql_name(&item.value.kind)));
            let (kind, offset) = range_types(&item.value.kind).ok_or_else(refused)?;
            base = Some(typer.cast(item.value.clone(), &kind, Coercion::Implicit)?.expr);
            (frame.range, offset_type) = (Some((kind, item.is_descending)), Some(offset));
        }
        let checked =
            |value: Option<Typed>| value.map(|value| offset(typer, value, offset_type.as_ref())).transpose();
        Ok(Self {
            partition: partition
                .into_iter()
                .map(|value| typer.key(typer.known(value)?))
                .collect::<Result<_>>()?,
            order: order.iter().map(|item| item.sort(typer)).collect::<Result<_>>()?,
            offsets: [checked(start_offset)?, checked(end_offset)?],
            frame,
            base,
            context: Arc::clone(&typer.context),
        })
    }

    fn is_running(&self) -> bool {
        self.frame.start == Edge::First
            && matches!(self.frame.end, Edge::Current | Edge::Last)
            && self.frame.exclusion.is_none()
    }

    /// Whether DataFusion's aggregates are right on the frame: it is never empty, and needs no arithmetic on values.
    pub(super) fn has_plain_frame(&self, is_distinct: bool) -> bool {
        let Frame { units, start, end, .. } = self.frame;
        let is_sliding = units == Rows && (start..=end).contains(&Edge::Current);
        self.is_running() || (is_sliding && !is_distinct && self.native_frame().is_some())
    }

    /// The frame as DataFusion's, if it excludes no rows, and its offsets are constant and cannot overflow a position.
    pub(super) fn native_frame(&self) -> Option<WindowFrame> {
        let Frame { units, start, end, exclusion: None, .. } = self.frame else { return None };
        if units == Range && self.order.is_empty() {
            return Some(WindowFrame::new(None));
        }
        let bound = |edge, offset: &Option<Typed>| {
            let offset = match offset {
                None => ScalarValue::UInt64(None),
                Some(offset) if units == Range => offset.expr.as_literal()?.clone(),
                Some(offset) => u64::from(u32::try_from(count_of(&offset.value()?).ok()?).ok()?).into(),
            };
            Some(match edge {
                Edge::First | Edge::Preceding => WindowFrameBound::Preceding(offset),
                Edge::Current => WindowFrameBound::CurrentRow,
                Edge::Following | Edge::Last => WindowFrameBound::Following(offset),
            })
        };
        Some(WindowFrame::new_bounds(units, bound(start, &self.offsets[0])?, bound(end, &self.offsets[1])?))
    }

    /// A call over [`Self::native_frame`].
    pub(super) fn native(
        &self,
        function: impl Into<WindowFunctionDefinition>,
        arguments: Vec<Expr>,
    ) -> WindowFunction {
        let is_whole = self.is_running() && (self.frame.end == Edge::Last || self.order.is_empty());
        let mut call = self.frameless(metered(function.into(), is_whole), arguments);
        if let Some(frame) = self.native_frame() {
            call.params.window_frame = frame;
        }
        call
    }

    fn frameless(&self, function: WindowFunctionDefinition, arguments: Vec<Expr>) -> WindowFunction {
        let mut call = WindowFunction::new(function, arguments);
        (call.params.partition_by, call.params.order_by) = (self.partition.clone(), self.order.clone());
        call
    }

    /// A call of one of our aggregates.
    pub(super) fn aggregate(
        &self,
        aggregate: Aggregate,
        mut arguments: Vec<Expr>,
        filter: Option<Expr>,
    ) -> Expr {
        if self.frame.end == Edge::Current
            && self.is_running()
            && filter.is_none()
            && !aggregate.start().grows()
        {
            return self.native(Function::udf(aggregate), arguments).into();
        }
        arguments.insert(0, filter.unwrap_or_else(|| lit(true)));
        self.evaluated(aggregate.result.clone(), Work::Aggregate(Arc::new(aggregate)), arguments)
    }

    /// The arguments have the types of the overload, which returns `result`.
    pub(super) fn window_function(&self, call: AggregateCall, result: Type) -> Result<Typed> {
        let AggregateCall { name, arguments, ignores_nulls, .. } = call;
        refuse_if(call.is_distinct || call.filter.is_some(), &format!("{name} with DISTINCT or FILTER"))?;
        let is_plain_shift = !ignores_nulls
            && arguments.get(2).is_none_or(|default| default.expr.as_literal().is_some())
            && arguments.get(1).is_none_or(|offset| matches!(offset.value(), Some(Datum::Integer(1..))));
        let mut arguments: Vec<_> = arguments.into_iter().map(|argument| argument.expr).collect();
        let work = match name.as_str() {
            "ntile" => Work::Buckets,
            "lag" | "lead" if !is_plain_shift => Work::Shift { is_backward: name == "lag", ignores_nulls },
            "first_value" | "last_value" if !ignores_nulls && self.has_plain_frame(false) => {
                return Ok(Typed::new(self.native(streaming(&name)?, arguments).into(), result));
            }
            "first_value" | "last_value" | "nth_value" => {
                Work::Nth { is_backward: name == "last_value", ignores_nulls }
            }
            _ => {
                // Ranks are unsigned in DataFusion.
                let is_rank = arguments.is_empty() && result == Type::Bigint;
                let call = Expr::from(self.frameless(streaming(&name)?.into(), arguments));
                return Ok(Typed::new(if is_rank { cast(call, DataType::Int64) } else { call }, result));
            }
        };
        if arguments.len() == 1 {
            arguments.push(lit(1_i32));
        }
        Ok(Typed::new(self.evaluated(result.clone(), work, arguments), result))
    }

    fn evaluated(&self, result: Type, work: Work, mut arguments: Vec<Expr>) -> Expr {
        let (frame, context) = (self.frame.clone(), Arc::clone(&self.context));
        let name = work.name_over(&frame);
        let evaluator = Evaluator { work, arguments: arguments.len(), frame, result, context, name };
        arguments.extend(
            self.offsets.iter().map(|offset| offset.as_ref().map_or(lit(0_i64), |it| it.expr.clone())),
        );
        arguments.extend(self.base.iter().chain(self.order.iter().map(|key| &key.expr)).cloned());
        self.frameless(Arc::new(WindowUDF::from(evaluator)).into(), arguments).into()
    }
}

/// DataFusion's window function of this name.
fn streaming(name: &str) -> Result<Arc<WindowUDF>> {
    all_default_window_functions()
        .into_iter()
        .find(|function| function.name() == name)
        .ok_or_else(|| unsupported(name))
}

/// Converts an offset to the type that `RANGE` needs, or else to a count.
fn offset(typer: &Typer, value: Typed, range: Option<&Type>) -> Result<Typed> {
    let value = match range {
        Some(kind) if value.kind != *kind && coercion(&value.kind, kind) != Some(Coercion::Implicit) => {
            return Err(unsupported(format!(
                "RANGE on this key with an offset of type {}",
                sql_name(&value.kind)
            )));
        }
        kind => typer.cast(value, kind.unwrap_or(&Type::Bigint), Coercion::Assignment)?,
    };
    if value.expr.any_column_refs() {
        return Err(bad_query("42P10", "the offset of a frame must not depend on the row: give a constant"));
    }
    if let Some(constant) = value.value().filter(|constant| range.is_none() || constant.is_null()) {
        count_of(&constant)?;
    }
    Ok(value)
}
