//! What a load does with a row or file, and the counts of a table.

use crate::cli::LoadModule;
use serde::Serialize;

/// How often a write is tried while other writers overtake it.
pub const TRIES: u32 = 5;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Added,
    Unchanged,
    Differs,
    Replaced,
}

impl Verdict {
    /// `is_same` is none if the cluster lacks the row or file.
    pub fn new(is_same: Option<bool>, args: &LoadModule) -> Self {
        match is_same {
            None => Self::Added,
            Some(true) => Self::Unchanged,
            Some(false) if args.overwrite => Self::Replaced,
            Some(false) => Self::Differs,
        }
    }

    pub fn writes(self, args: &LoadModule) -> bool {
        !args.dry_run && matches!(self, Self::Added | Self::Replaced)
    }
}

/// The rows or files of one table.
#[derive(Default, Serialize)]
pub struct Report {
    pub table: String,
    pub created: bool,
    pub added: u64,
    pub unchanged: u64,
    pub differs: u64,
    pub replaced: u64,
}

impl Report {
    pub fn count(&mut self, verdict: Verdict) {
        match verdict {
            Verdict::Added => self.added += 1,
            Verdict::Unchanged => self.unchanged += 1,
            Verdict::Differs => self.differs += 1,
            Verdict::Replaced => self.replaced += 1,
        }
    }
}
