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

mod cache;
mod distances;
mod fetch;
mod hedge;
mod nearest;
mod refresh;
mod router;
mod spreads;
mod survey;
mod users;

pub use cache::TabletRoute;
pub(crate) use cache::{Leader, RangeCut, RouteCache};
pub(crate) use fetch::{no_tables, route_client};
pub(crate) use hedge::Hedging;
pub(crate) use refresh::Lookup;
pub(crate) use router::{Router, distinct};
pub(crate) use spreads::{KnownSpreads, SpreadCache};
pub(crate) use users::Lately;
