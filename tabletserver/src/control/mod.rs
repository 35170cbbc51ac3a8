//! What a server does on the masters' word or on its own, without a client's request.
//!
//! | File | What it holds |
//! |---|---|
//! | `master_link.rs`, `assignments.rs` | the session to the masters; creates and removes copies as they say |
//! | `bootstrap/` | builds copies from the rows of others |
//! | `upkeep/` | work in the background: flushes, garbage, eviction, expiry |
//! | `damage/` | how damaged files are replaced |

pub mod assignments;
pub mod bootstrap;
pub mod damage;
pub mod master_link;
pub mod upkeep;
