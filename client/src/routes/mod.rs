//! Finds the servers of a key. A route is only a hint: a wrong one costs a round trip, because servers check.
//!
//! | File | What it holds |
//! |---|---|
//! | `router.rs`, `cache.rs` | the state of this stage, and whom it may ask; the map of tablets |
//! | `fetch.rs`, `survey.rs`, `refresh.rs` | the map of one source; what several agree on; when to ask again |
//! | `users.rs` | the routes that the many users of a gateway share |
//! | `distances.rs`, `nearest.rs` | how far each server is; the nearest copy of a tablet |
//! | `hedge.rs` | which copy gets a read that any copy may answer, and when a second one does |
//! | `spreads.rs` | the series that lie in several places |

pub(crate) mod cache;
pub(crate) mod distances;
pub(crate) mod fetch;
pub(crate) mod hedge;
mod nearest;
pub(crate) mod refresh;
pub(crate) mod router;
pub(crate) mod spreads;
mod survey;
pub(crate) mod users;
