//! Decides how a bound plan runs. Nothing here has a client.
//!
//! | File | What it holds |
//! |---|---|
//! | `subqueries/`, `optimizer/` | turns subqueries into joins and subplans; the rules that rewrite a plan |
//! | `access/` | the keys and index entries that conditions allow |
//! | `fragment/`, `evaluator.rs` | the part of a query that runs at a leader; the expressions of feeds and constraints |
//! | `extensions.rs` | the physical plans of our own operators |

pub(crate) mod access;
pub(crate) mod evaluator;
pub(crate) mod extensions;
pub(crate) mod fragment;
pub(crate) mod optimizer;
pub(crate) mod subqueries;
