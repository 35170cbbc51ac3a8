//! What stands for a subquery in a logical plan.
//!
//! | File | What it holds |
//! |---|---|
//! | `node.rs`, `parameter.rs`, `recursion.rs` | its operators; its outer references; the distinct rows of a recursive `UNION` |

pub(crate) mod node;
pub(crate) mod parameter;
pub(crate) mod recursion;
