//! `common_time`, `log`, `pin`, `points`, `scan`, `series`, `split`, `spreads`.

pub(crate) mod common_time;
pub(crate) mod log;
pub(crate) mod pin;
pub(crate) mod points;
pub(crate) mod scan;
pub(crate) mod series;
pub(crate) mod split;
pub(crate) mod spreads;
