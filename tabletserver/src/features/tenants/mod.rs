//! Tenants are prefixes of keys.
//!
//! | File | What it holds |
//! |---|---|
//! | `usage.rs` | the rows and bytes of the prefixes in one tablet |
//! | `counts.rs` | adds those up over all tablets of a prefix, for its quota |

mod counts;
mod usage;

pub use counts::keep_counts;
pub use usage::usage;
