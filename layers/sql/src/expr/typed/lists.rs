//! Tells lists of lists from multidimensional arrays. Both have the same `Type`.
//!
//! A list of lists comes from a schema or from DataFusion. It may be ragged, its elements are lists, and drivers see
//! it as `json`.

use super::Typed;
use crate::expr::trees::contains;
use datafusion::logical_expr::Expr;
use ebla_pgtypes::containers::has_nested_array;
use std::cell::RefCell;

/// The expressions of a statement that are known to hold lists of lists.
#[derive(Default)]
pub(crate) struct Lists(RefCell<Vec<Expr>>);

impl Lists {
    /// Notes a value whose shape is unchecked.
    pub(crate) fn note(&self, value: &Typed) {
        if has_nested_array(&value.kind) {
            self.0.borrow_mut().push(value.expr.clone());
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// Whether a nested array is computed from one of them.
    pub(crate) fn are_source_of(&self, value: &Typed) -> bool {
        has_nested_array(&value.kind) && contains(&value.expr, |node| self.0.borrow().contains(node))
    }

    /// Binds a part of the statement that cannot see the lists so far.
    pub(crate) fn hidden_from<T>(&self, bind: impl FnOnce() -> T) -> T {
        let outer = self.0.take();
        let bound = bind();
        self.0.borrow_mut().extend(outer);
        bound
    }
}
