//! Requests over many tablets. Each is cut by tablet, and the answers are put together.
//!
//! | File | What it holds |
//! |---|---|
//! | `scan/` | scans and counts |
//! | `many.rs` | many keys and ranges at one timestamp |
//! | `revert.rs` | makes the rows of a prefix what they were |
//! | `usage.rs` | the rows and bytes of prefixes, and cuts into even parts |
//! | `common_time.rs`, `pin.rs` | the timestamp of a read over several leaders; how a long read keeps its versions |
//! | `positions.rs` | what the reads of one query depend on |
//! | `split.rs` | batches and delete ranges that are atomic only within each tablet |
//! | `log.rs` | appends to topics, and reads of their messages |
//! | `points.rs`, `series.rs` | writes and queries of series |

mod common_time;
mod log;
mod many;
mod pin;
mod points;
mod positions;
mod revert;
mod scan;
mod series;
mod split;
mod usage;

pub use log::{GroupPosition, LogGroup, LogMessage, LogStream, ReadLog};
pub(crate) use log::{offset, topic_start};
pub use many::{GetMany, ManyRows};
pub use pin::{ReadPin, ReadProgress};
pub use points::{SeriesPoints, UnwrittenPoints};
pub use positions::ReadPositions;
pub use revert::{Revert, Reverted};
pub(crate) use scan::beyond;
pub use scan::{Scan, ScanCount, ScanStream, Shown};
pub use series::SeriesQuery;
pub use split::Part;
pub use usage::{Grouping, Usage};
