//! Points in the formats of other programs: InfluxDB line protocol, and the remote storage of Prometheus.
//!
//! Both name a series by a metric and labels. In a series table it has the name that Prometheus prints, such
//! as `http_requests_total{code="200",job="api"}`: so the metric comes first, and labels are in order.
//!
//! | File | What it holds |
//! |---|---|
//! | `labels.rs` | metric and labels as the name of a series, and back |
//! | `lines.rs` | InfluxDB line protocol |
//! | `remote.rs` | messages of Prometheus, and what they mean |
//! | `selector.rs` | the series that a query of Prometheus selects |
//! | `value.rs` | the numbers that a series can store |
//! | `weight.rs`, `limits.rs` | memory that such a message takes; memory for everything else |
//!
//! Knows nothing of HTTP.

pub mod labels;
mod limits;
pub mod lines;
pub mod remote;
pub mod selector;
pub mod value;
pub mod weight;
