//! Uploads and their parts. A part grows by whole chunks, in order, so its size names all of them.

use super::Result;
use super::group::Group;
use crate::bad_request;
use crate::bug::{Bug, is_seeded};
use crate::file::{Condition, Labels, Part, Upload, UploadId, check_size, check_texts, texts};
use crate::key;
use crate::limits::{FILE_PARTS_MAX, PART_LABELS_BYTES, REPLACED_FACTOR, UPLOADS_MAX};
use crate::record::{CHUNK, Parts, UploadRow};
use bytes::Bytes;
use ebla_client::{Error, Reason};
use ebla_kernel::edit::Order;
use std::collections::BTreeMap;

impl Group<'_, '_> {
    pub(super) fn ended(&self, id: UploadId) -> Error {
        Error::new(
            Reason::UploadEnded,
            format!(
                "the upload {id} of {:?} has ended, or another writer has resumed it: put the file again",
                self.path
            ),
        )
    }

    pub(super) fn open_upload(&mut self, id: UploadId) -> Result<UploadRow> {
        let upload = self.get::<UploadRow>(&key::upload(self.path, id))?;
        Ok(upload.filter(|upload| upload.is_open).ok_or_else(|| self.ended(id))?)
    }

    pub(super) fn set_upload(&mut self, mut upload: UploadRow) -> Result<()> {
        upload.shown.written_ms = self.rows.scope().now_ms;
        self.set(key::upload(self.path, upload.shown.id), &upload)
    }

    pub(super) fn set_part(&mut self, upload: UploadId, part: &Part) -> Result<()> {
        self.set(key::part(self.path, upload, part.id), part)
    }

    pub(super) fn parts(&mut self, upload: UploadId) -> Result<Parts> {
        let parts = self.scan::<Part>(key::parts(self.path, upload), usize::MAX)?;
        Ok(parts.iter().map(|part| (part.id, part.size)).collect())
    }

    /// Of several parts with one number, the one that was completed last counts.
    pub(super) fn complete_parts(&mut self, id: UploadId) -> Result<(Upload, Vec<Part>)> {
        let (upload, mut parts) =
            (self.open_upload(id)?, self.scan::<Part>(key::parts(self.path, id), usize::MAX)?);
        parts.sort_by_key(|part| part.written_ms);
        let by_number: BTreeMap<_, _> =
            parts.into_iter().filter(|part| part.number > 0).map(|part| (part.number, part)).collect();
        Ok((upload.shown, by_number.into_values().collect()))
    }

    pub(super) fn begin(&mut self, wanted: &Upload, condition: Condition) -> Result<(UploadId, Parts)> {
        wanted.attributes.check()?;
        let (present, known) = (self.present()?, self.get::<UploadRow>(&key::upload(self.path, wanted.id))?);
        self.check(condition, present.as_ref())?;
        // A late repetition must not open an upload whose chunks exist (b2).
        if present.is_some_and(|present| present.row.upload == wanted.id)
            || known.as_ref().is_some_and(|upload| !upload.is_open)
        {
            return Err(self.ended(wanted.id).into());
        }
        let known = if known.is_some() { known } else { self.resumable(wanted)? };
        let mut upload = match known {
            Some(known) => known,
            None => {
                let shown = Upload {
                    path: self.path.to_owned(),
                    bytes: 0,
                    began_ms: self.rows.scope().now_ms,
                    ..wanted.clone()
                };
                UploadRow { shown, is_open: true, ..UploadRow::default() }
            }
        };
        let id = upload.shown.id;
        upload.shown.attributes = wanted.attributes.clone();
        if upload.shown.is_multipart {
            return self.set_upload(upload).map(|()| (id, Parts::new()));
        }
        upload.last_part = upload.last_part.saturating_sub(is_seeded(Bug::PartReused).into());
        self.add_part(upload)?;
        Ok((id, self.parts(id)?))
    }

    /// The newest open upload with the same hash.
    fn resumable(&mut self, wanted: &Upload) -> Result<Option<UploadRow>> {
        if wanted.sha256.is_none() {
            return Ok(None);
        }
        let newest = self.scan_in::<UploadRow>(Order::Reverse, key::uploads(self.path), UPLOADS_MAX)?;
        Ok(newest.into_iter().find(|known| {
            known.is_open && known.shown.sha256 == wanted.sha256 && known.last_part < FILE_PARTS_MAX
        }))
    }

    pub(super) fn open_part(&mut self, id: UploadId) -> Result<u32> {
        let upload = Some(self.open_upload(id)?).filter(|upload| upload.shown.is_multipart);
        self.add_part(upload.ok_or_else(|| self.ended(id))?)
    }

    fn add_part(&mut self, mut upload: UploadRow) -> Result<u32> {
        if upload.last_part >= REPLACED_FACTOR * FILE_PARTS_MAX {
            return Err(Error::new(
                Reason::LimitReached,
                "too many parts of the upload were repeated: begin another one",
            )
            .into());
        }
        upload.last_part += 1;
        let part = Part { id: upload.last_part, ..Part::default() };
        self.set_part(upload.shown.id, &part)?;
        self.set_upload(upload).map(|()| part.id)
    }

    /// An open upload, and a part that no other writer has closed (b2, b3).
    fn writable(&mut self, (id, part): (UploadId, u32)) -> Result<(UploadRow, Part)> {
        let (upload, part) = (self.open_upload(id)?, self.get::<Part>(&key::part(self.path, id, part))?);
        let part = part.filter(|part| upload.shown.is_multipart || part.id == upload.last_part);
        Ok((upload, part.ok_or_else(|| self.ended(id))?))
    }

    pub(super) fn append(&mut self, name: (UploadId, u32), offset: u64, chunk: &Bytes) -> Result<u64> {
        let key = key::chunk(self.path, name.0, name.1, (offset / CHUNK) as u32);
        if is_seeded(Bug::LateChunk) && self.open_upload(name.0).is_err() {
            self.rows.put(key.clone(), chunk.clone(), None)?;
        }
        let (mut upload, mut part) = self.writable(name)?;
        // It is a repetition, or it has overtaken an earlier chunk.
        if offset != part.size {
            return Ok(part.size);
        }
        if part.number > 0 || !offset.is_multiple_of(CHUNK) || chunk.is_empty() {
            return Err(bad_request("the chunk does not continue its part: correct the client").into());
        }
        part.size += chunk.len() as u64;
        upload.shown.bytes += chunk.len() as u64;
        if upload.shown.is_multipart {
            check_size(part.size.max(upload.shown.bytes / u64::from(REPLACED_FACTOR)))?;
        } else {
            check_size(upload.shown.bytes)?;
            upload.hashed.add(chunk)?;
        }
        self.rows.put(key, chunk.clone(), None)?;
        self.set_part(name.0, &part)?;
        self.set_upload(upload).map(|()| part.size)
    }

    pub(super) fn close_part(
        &mut self,
        name: (UploadId, u32),
        number: u32,
        gateway: &Labels,
    ) -> Result<Part> {
        check_texts(texts(gateway), PART_LABELS_BYTES)?;
        let (upload, part) = self.writable(name)?;
        if part.number > 0 {
            return Ok(part);
        }
        let part = Part { number, gateway: gateway.clone(), written_ms: self.rows.scope().now_ms, ..part };
        self.set_part(name.0, &part)?;
        self.set_upload(upload).map(|()| part)
    }
}
