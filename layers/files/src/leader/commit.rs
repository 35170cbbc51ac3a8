//! The hash of a file, and the write that shows it (b1).

use super::group::{Group, Present};
use super::{Result, damaged};
use crate::bad_request;
use crate::bug::{Bug, is_seeded};
use crate::file::{Condition, File, Hash, Upload, UploadId, check_size};
use crate::key;
use crate::limits::{FILE_PARTS_MAX, HASHED_CHUNKS, INLINE_BYTES, PASS_WORTHY_BYTES};
use crate::record::{FileRow, Hashed, UploadRow, encode, pieces};
use crate::request::Commit;
use bytes::Bytes;
use ebla_client::{Error, Reason};
use ebla_kernel::edit::Stop;
use sha2::digest::common::hazmat::SerializableState as _;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::sync::OnceLock;

/// The states before and after one step of hashing. The run that loads the rows of an edit computes the step beside the
/// editor, and the editor's run finds it here. Chunks never change, so both would compute the same.
pub(super) type Memo = OnceLock<[Hashed; 2]>;

impl Hashed {
    fn hasher(&self) -> Result<Sha256, Stop> {
        if self.bytes == 0 {
            return Ok(Sha256::new());
        }
        self.state[..].try_into().ok().and_then(|state| Sha256::deserialize(state).ok()).ok_or_else(damaged)
    }

    pub(crate) fn add(&mut self, bytes: &[u8]) -> Result<(), Stop> {
        self.state = self.hasher()?.chain_update(bytes).serialize().to_vec();
        self.bytes += bytes.len() as u64;
        Ok(())
    }
}

impl Group<'_, '_> {
    pub(super) fn put(&mut self, upload: &Upload, condition: Condition, bytes: &Bytes) -> Result<File> {
        upload.attributes.check()?;
        let present = self.present()?;
        if let Some(file) = self.committed(present.as_ref(), upload.id) {
            return Ok(file);
        }
        self.check(condition, present.as_ref())?;
        let (size, sha256, is_inline) =
            (bytes.len() as u64, Hash(Sha256::digest(bytes).into()), bytes.len() <= INLINE_BYTES);
        self.check_hash(upload.sha256, sha256)?;
        if !is_inline {
            if self.rows.get(&key::upload(self.path, upload.id))?.is_some() {
                return Err(self.ended(upload.id).into());
            }
            self.rows.put(key::chunk(self.path, upload.id, 0, 0), bytes.clone(), None)?;
        }
        let parts = Vec::from_iter((!is_inline).then_some((0, size)));
        let row = FileRow { size, sha256, attributes: upload.attributes.clone(), upload: upload.id, parts };
        self.replace(present, row, if is_inline { bytes } else { &[] })
    }

    pub(super) fn commit(&mut self, commit: &Commit, memo: &Memo) -> Result<Option<File>> {
        let present = self.present()?;
        if let Some(file) = self.committed(present.as_ref(), commit.upload) {
            return Ok(Some(file));
        }
        let mut upload = self.open_upload(commit.upload)?;
        self.check(commit.condition, present.as_ref())?;
        let (size, mut attributes) = (size_of_parts(commit)?, upload.shown.attributes.clone());
        attributes.gateway.extend(commit.gateway.clone());
        attributes.check()?;
        if upload.shown.is_multipart {
            upload.hashed = self.hash_more(&upload.hashed, commit, memo)?;
            if upload.hashed.bytes < size {
                return self.set_upload(upload).map(|()| None);
            }
        }
        self.check_parts(&upload, commit)?;
        let sha256 = Hash(upload.hashed.hasher()?.finalize().into());
        if let Err(error) =
            self.check_hash(upload.shown.sha256, sha256).and(self.check_hash(commit.sha256, sha256))
        {
            // Otherwise the next try would resume the wrong bytes.
            return self.end(upload).and(Err(error.into()));
        }
        let file = self.replace(
            present,
            FileRow { size, sha256, attributes, upload: commit.upload, parts: commit.parts.clone() },
            &[],
        )?;
        self.end(upload).map(|()| Some(file))
    }

    /// The first answer to a repeated commit (b8).
    fn committed(&self, present: Option<&Present>, upload: UploadId) -> Option<File> {
        let same = present.filter(|present| present.row.upload == upload && !is_seeded(Bug::CommitTwice))?;
        Some(same.row.clone().into_file(self.path, same.ts))
    }

    fn replace(&mut self, present: Option<Present>, row: FileRow, inline: &[u8]) -> Result<File> {
        let file = self.set_file(row, inline)?;
        if let Some(replaced) = present.filter(|_| !is_seeded(Bug::ReplacedLeaks)) {
            if replaced.row.parts.is_empty() && replaced.row.size >= PASS_WORTHY_BYTES {
                // Only a delete makes a garbage pass due, which returns the space of the old row. No write has this token.
                self.rows.delete(key::receipt(self.path, 0))?;
            }
            self.give_up(replaced.row)?;
        }
        Ok(file)
    }

    fn check_hash(&self, expected: Option<Hash>, found: Hash) -> Result<(), Error> {
        let Some(expected) = expected.filter(|expected| *expected != found) else { return Ok(()) };
        Err(Error::new(
            Reason::HashMismatch,
            format!(
                "the bytes of {:?} have the hash {found}, not {expected}; nothing was stored: send the file again",
                self.path
            ),
        ))
    }

    fn check_parts(&mut self, upload: &UploadRow, commit: &Commit) -> Result<()> {
        let stored = self.parts(commit.upload)?;
        match upload.shown.is_multipart {
            true if commit.parts.iter().any(|part| stored.binary_search(part).is_err()) => {
                Err(unknown_part().into())
            }
            false if commit.parts != stored => Err(self.ended(commit.upload).into()),
            true | false => Ok(()),
        }
    }

    /// Reads the next chunks of a multipart upload.
    fn hash_more(&mut self, before: &Hashed, commit: &Commit, memo: &Memo) -> Result<Hashed> {
        if let Some([_, after]) = memo.get().filter(|[known, _]| known == before) {
            return Ok(after.clone());
        }
        if !self.rows.may_wait() {
            return Err(Stop::WouldWait.into());
        }
        let parts = Hash(Sha256::digest(encode(&commit.parts, &[])).into());
        let mut after =
            if before.parts == parts { before.clone() } else { Hashed { parts, ..Hashed::default() } };
        for piece in pieces(commit.parts.clone(), after.bytes..u64::MAX).take(HASHED_CHUNKS) {
            after.add(&self.piece(commit.upload, &piece)?.ok_or_else(unknown_part)?)?;
        }
        memo.get_or_init(|| [before.clone(), after.clone()]);
        Ok(after)
    }
}

fn size_of_parts(Commit { parts, .. }: &Commit) -> Result<u64, Error> {
    if parts.len() > FILE_PARTS_MAX as usize
        || BTreeSet::from_iter(parts.iter().map(|(id, _)| id)).len() < parts.len()
    {
        return Err(bad_request(format!(
            "a file has at most {FILE_PARTS_MAX} parts, each once: correct the list of parts"
        )));
    }
    let size = parts.iter().map(|(_, size)| *size).fold(0, u64::saturating_add);
    check_size(size).map(|()| size)
}

fn unknown_part() -> Error {
    bad_request("the upload lacks a part that the commit names: send it again")
}
