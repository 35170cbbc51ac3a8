//! What a feed hands its changes to.

use crate::Result;
use crate::claim::Claim;
use crate::definition::{Feed, Kind};
use crate::limits::EXAMPLES_MAX;
use crate::pure::{Part, PartId, Progress, Skipped};
use ebla_client::{Client, Hlc, v1};
use ebla_kernel::range::KeyRange;
use ebla_keys::Key;
use std::sync::Arc;

/// The changes of some adjacent keys in one step.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Batch {
    /// In key order, each key once.
    pub changes: Vec<v1::ChangedRow>,
    /// At this timestamp the sink's table has all earlier batches, and nothing of this one.
    pub(crate) base: Hlc,
    /// Instead of changes, the batch takes out some of the rows that have expired by then.
    pub(crate) expired_by: Option<Hlc>,
}

/// Derives something from the rows of one part. Only [`Self::verify`] runs beside the other calls.
#[async_trait::async_trait]
pub trait Sink: Send + Sync {
    /// The progress of a sink that stores it with its own files.
    fn own_progress(&self) -> Option<Progress> {
        None
    }

    /// The table and the keys that it writes for a part with this range.
    fn table(&self, _: &KeyRange) -> Option<(&str, KeyRange)> {
        None
    }

    /// Before a build: removes what an earlier generation has left.
    async fn clear(&self, _: &Claim) -> Result<()> {
        Ok(())
    }

    /// Applies a batch. The last batch may come again, and must then give the same result (f4).
    async fn apply(&self, claim: &Claim, batch: Batch) -> Result<()>;

    /// Whether it needs a batch for rows that have expired by this timestamp (f6).
    async fn has_expired(&self, _: &Claim, _: Hlc) -> Result<bool> {
        Ok(false)
    }

    /// Ends a step. All its batches must be durable afterwards (f1).
    async fn commit(&self, claim: &Claim, progress: &Progress) -> Result<Skipped>;

    /// Compares the sink with the rows at its checkpoint.
    async fn verify(&self, claim: &Claim) -> Result<v1::VerifyResponse>;
}

/// Counts a difference, and names the first ones.
pub fn note_difference(report: &mut v1::VerifyResponse, what: impl FnOnce() -> String) {
    report.differences += 1;
    if report.examples.len() < EXAMPLES_MAX {
        report.examples.push(what());
    }
}

/// What a sink is opened with.
#[non_exhaustive]
pub struct Opening {
    /// With the rights of the worker.
    pub client: Client,
    /// Its feed.
    pub feed: Feed,
    /// Its part, with the settings of its generation.
    pub part: Part,
    /// The key of an encrypted table.
    pub key: Option<Key>,
}

/// Opens the sinks of some kinds.
#[async_trait::async_trait]
pub trait Opener: Send + Sync {
    /// Whether it opens this kind.
    fn opens(&self, sink: Kind) -> bool;

    /// The settings with which a feed of an earlier release is built again.
    fn upgraded(&self, _: &Feed) -> Option<String> {
        None
    }

    /// Opens the sink of a part.
    async fn open(&self, opening: Opening) -> Result<Arc<dyn Sink>>;

    /// Whether the worker has files of this part.
    fn has_files(&self, _: PartId) -> bool {
        false
    }

    /// Deletes the files of all parts but these. It may block.
    fn keep_files(&self, _: &[PartId]) {}
}
