//! Calls the function of a sink. A row on which it fails gets a mark in the hidden table, until it changes or expires.

use super::layout::Layout;
use crate::claim::Claim;
use crate::cluster::{delete, set};
use crate::limits::{CLAIM_MS, EXAMPLES_MAX, SKIPPED_MAX, WHY_CHARS_MAX};
use crate::pure::Skipped;
use crate::{Result, lock};
use ebla_client::{Error, Hlc, Reason, v1};
use ebla_kernel::range::KeyRange;
use futures::TryStreamExt as _;
use std::sync::{Arc, Mutex};

/// Gives for each row what the sink keeps of it, or why it cannot be converted. The same row always gives the same.
pub type Derive<T> = Box<dyn Fn(&[&v1::Row]) -> Vec<std::result::Result<Option<T>, String>> + Send + Sync>;

/// What was derived from the old and from the new version of a row, each with that version.
pub(super) type Converted<'a, T> = [Option<(&'a v1::Row, T)>; 2];

/// Makes the holder ask for a new generation.
pub(super) fn outdated() -> Error {
    Error::new(Reason::WriteLost, "the sink has a row that this release skips: the feed is rebuilt")
}

pub(super) struct Converter<T> {
    derive: Derive<T>,
    layout: Arc<Layout>,
    /// The last count, and when one of its marks expires.
    counted: Mutex<Option<(Skipped, u64)>>,
}

impl<T: Send> Converter<T> {
    pub(super) fn new(derive: Derive<T>, layout: &Arc<Layout>) -> Self {
        Self { derive, layout: Arc::clone(layout), counted: Mutex::default() }
    }

    /// What these rows give.
    pub(super) fn rows<'a>(&self, rows: &'a [v1::Row]) -> Vec<(&'a v1::Row, T)> {
        let derived = (self.derive)(&rows.iter().collect::<Vec<_>>());
        rows.iter().zip(derived).filter_map(|(row, derived)| Some((row, derived.ok()??))).collect()
    }

    /// Converts both versions of each row, and writes the marks. `base` is that of the batch.
    pub(super) async fn changes<'a>(
        &self,
        claim: &Claim,
        changes: &'a [v1::ChangedRow],
        base: Hlc,
    ) -> Result<Vec<Converted<'a, T>>> {
        let rows: Vec<_> = changes.iter().flat_map(|change| change.old.iter().chain(&change.new)).collect();
        let (mut derived, part) = ((self.derive)(&rows).into_iter(), claim.part().id.part);
        let (mut converted, mut marks) = (Vec::with_capacity(changes.len()), Vec::new());
        let mut expected = Vec::new();
        for v1::ChangedRow { key, old, new } in changes {
            let both = [old, new].map(|row| Some((row.as_ref()?, derived.next()?)));
            let mark = || self.layout.skipped(part, Some(key));
            // A mark expires at about the same time as its row.
            if matches!(&both[0], Some((row, Err(_))) if !(1..base.ms() + CLAIM_MS).contains(&row.expires_ms))
            {
                expected.push(mark());
            }
            match &both {
                [_, Some((row, Err(why)))] => {
                    // A reason may quote a value.
                    let why = if self.layout.is_hashed() { "it cannot be converted" } else { why };
                    let why: String = why.chars().take(WHY_CHARS_MAX).collect();
                    marks.push(set(mark(), self.layout.seal(&mark(), &(key, why)), row.expires_ms));
                }
                [Some((_, Err(_))), _] => marks.push(delete(mark())),
                _ => {}
            }
            converted.push(both.map(|one| one.and_then(|(row, derived)| Some((row, derived.ok()??)))));
        }
        // Without a mark, the old version was converted, and what it gave would stay in the sink.
        if !expected.is_empty()
            && claim.cluster.get(&self.layout.table, expected, base).await?.contains(&None)
        {
            return Err(outdated());
        }
        lock(&self.counted).take_if(|_| !marks.is_empty());
        claim.write(&self.layout.table, marks).await?;
        Ok(converted)
    }

    pub(super) async fn skipped(&self, claim: &Claim) -> Result<Skipped> {
        let at = claim.written();
        if let Some((skipped, _)) = lock(&self.counted).as_ref().filter(|(_, until_ms)| at.ms() < *until_ms) {
            return Ok(skipped.clone());
        }
        let range = KeyRange::prefix(self.layout.skipped(claim.part().id.part, None));
        let (mut marks, mut skipped, mut until_ms) = (
            claim.cluster.scan(&self.layout.table, &range, at, Some(SKIPPED_MAX)),
            Skipped::default(),
            u64::MAX,
        );
        while let Some(mark) = marks.try_next().await? {
            (skipped.count, until_ms) =
                (skipped.count + 1, until_ms.min(mark.expires_ms.unwrap_or(u64::MAX)));
            if skipped.examples.len() < EXAMPLES_MAX {
                skipped.examples.push(self.layout.open(&mark.key, mark.value.into_bytes())?);
            }
        }
        *lock(&self.counted) = Some((skipped.clone(), until_ms));
        Ok(skipped)
    }
}
