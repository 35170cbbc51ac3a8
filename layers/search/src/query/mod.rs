//! A request, without I/O.
//!
//! | File | What it holds |
//! |---|---|
//! | `request.rs` | a checked request, with its facets and its order |
//! | `syntax.rs`, `filter.rs` | what people type; the SQL condition |
//! | `statistics.rs`, `plan.rs` | what parts know of its words; the weighted words that it stands for |
//! | `union.rs` | scores the spellings of one clause |
//! | `exactness.rs` | ranks exact words, their order and their signs above BM25 |
//! | `matcher.rs` | matches and highlights one row |

mod exactness;
mod filter;
mod matcher;
mod plan;
mod request;
mod statistics;
mod syntax;
mod union;

pub(crate) use exactness::{Exactness, SCORE_STEPS};
pub(crate) use matcher::Matcher;
pub(crate) use plan::Plan;
pub(crate) use request::{Facet, Request};
pub(crate) use statistics::{Statistics, Variant, add_counts};
pub(crate) use syntax::Atom;
