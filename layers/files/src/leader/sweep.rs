//! Deletes the chunks that no file names. A file row or a part row names every chunk at all times (b6).
//!
//! The write that ends an upload also does the first batch. For most files that is all.

use super::Result;
use super::group::Group;
use crate::bug::{Bug, is_seeded};
use crate::file::{Part, Upload, UploadId};
use crate::key;
use crate::limits::SWEEP_ROWS;
use crate::record::{CHUNK, FileRow, UploadRow, pieces};
use std::collections::BTreeSet;

/// At least the number of writes that sweep an upload.
pub(super) fn writes_for(upload: &UploadRow) -> u64 {
    1 + (upload.shown.bytes / CHUNK + 2 * u64::from(upload.last_part)) / SWEEP_ROWS
}

impl Group<'_, '_> {
    /// Gives up the chunks of a file that was replaced or deleted.
    pub(super) fn give_up(&mut self, FileRow { size, upload: id, parts, .. }: FileRow) -> Result<()> {
        let shown = Upload { id, bytes: size, ..Upload::default() };
        let upload = UploadRow { shown, last_part: parts.len() as u32, ..UploadRow::default() };
        if writes_for(&upload) == 1 {
            return Ok(pieces(parts, 0..size).try_for_each(|piece| {
                self.rows.delete(key::chunk(self.path, id, piece.part, piece.number))
            })?);
        }
        for (part, size) in parts {
            self.set_part(id, &Part { id: part, size, ..Part::default() })?;
        }
        self.end(upload)
    }

    pub(super) fn sweep_if_due(&mut self, id: UploadId, keep_ms: u64) -> Result<()> {
        let (upload, now_ms) =
            (self.get::<UploadRow>(&key::upload(self.path, id))?, self.rows.scope().now_ms);
        match upload
            .filter(|upload| !upload.is_open || upload.shown.written_ms.saturating_add(keep_ms) <= now_ms)
        {
            Some(upload) if is_seeded(Bug::SweepByAge) => self.sweep(upload),
            Some(upload) => self.end(upload),
            None => Ok(()),
        }
    }

    pub(super) fn end(&mut self, upload: UploadRow) -> Result<()> {
        self.sweep(UploadRow { is_open: false, ..upload })
    }

    fn sweep(&mut self, upload: UploadRow) -> Result<()> {
        let (id, mut budget) = (upload.shown.id, SWEEP_ROWS);
        let own = self.present()?.filter(|present| present.row.upload == id);
        let named: BTreeSet<_> =
            own.into_iter().flat_map(|present| present.row.parts).map(|(part, _)| part).collect();
        for part in self.scan::<Part>(key::parts(self.path, id), 1 + SWEEP_ROWS as usize)? {
            let chunks = if named.contains(&part.id) { 0 } else { part.size.div_ceil(CHUNK) };
            let kept = chunks.saturating_sub(budget);
            (kept..chunks)
                .try_for_each(|number| self.rows.delete(key::chunk(self.path, id, part.id, number as u32)))?;
            if chunks >= budget {
                if kept < chunks {
                    self.set_part(id, &Part { size: kept * CHUNK, ..part })?;
                }
                if is_seeded(Bug::RecordFirst) {
                    break;
                }
                return self.set_upload(upload);
            }
            self.rows.delete(key::part(self.path, id, part.id))?;
            budget -= chunks + 1;
        }
        Ok(self.rows.delete(key::upload(self.path, id))?)
    }
}
