//! Values, and the expressions and operators that plans are made of. Nothing here knows a table.
//!
//! | File | What it holds |
//! |---|---|
//! | `arrays.rs`, `builder.rs` | reads Arrow arrays; builds them |
//! | `text.rs`, `json_forms.rs`, `parameters.rs` | values as PostgreSQL's text; in JSON results; as parameters |
//! | `typed/` | expressions with PostgreSQL's types |
//! | `functions/`, `aggregates/`, `sets/` | scalar functions on arrays; aggregate and window functions; set-returning functions |
//! | `subplans/`, `trees.rs` | the nodes and parameters of subqueries; searches, rewrites and builds plans |

/// Implements `Eq` by some parts of a value, and `Hash` by the first of them. DataFusion needs both for all that a plan holds.
macro_rules! identified_by {
    ($kind:ty, |$it:ident| $first:expr $(, $other:expr)*) => {
        impl PartialEq for $kind {
            fn eq(&self, other: &Self) -> bool {
                let [left, right] = [self, other].map(|$it| ($first, $($other),*));
                left == right
            }
        }

        impl Eq for $kind {}

        impl std::hash::Hash for $kind {
            fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
                let $it = self;
                std::hash::Hash::hash(&$first, state);
            }
        }
    };
}

pub(crate) mod aggregates;
pub(crate) mod arrays;
pub(crate) mod builder;
pub(crate) mod functions;
pub mod json_forms;
pub(crate) mod parameters;
pub(crate) mod sets;
pub(crate) mod subplans;
pub mod text;
pub(crate) mod trees;
pub(crate) mod typed;
