//! The rows of one path, and the edits that need only its file row.

use super::{Result, damaged, head};
use crate::file::{Attributes, ByteRange, Condition, File, UploadId};
use crate::key;
use crate::limits::SCAN_ROWS;
use crate::record::{CHUNK, FileRow, Piece, decode, encode, pieces};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_client::{Error, Hlc, Reason};
use ebla_kernel::edit::{Order, Rows};
use ebla_kernel::range::KeyRange;

pub(super) struct Group<'a, 'r> {
    pub rows: &'a mut Rows<'r>,
    pub path: &'a str,
}

/// The present file.
pub(super) struct Present {
    pub row: FileRow,
    pub ts: Hlc,
    inline: Bytes,
}

impl Group<'_, '_> {
    pub(super) fn get<T: BorshDeserialize>(&mut self, key: &[u8]) -> Result<Option<T>> {
        Ok(self.rows.get(key)?.as_ref().map(head).transpose()?)
    }

    pub(super) fn set(&mut self, key: Bytes, head: &impl BorshSerialize) -> Result<()> {
        Ok(self.rows.put(key, encode(head, &[]), None)?)
    }

    /// The rows of a range: all, or at least `enough`.
    pub(super) fn scan<T: BorshDeserialize>(&mut self, range: KeyRange, enough: usize) -> Result<Vec<T>> {
        self.scan_in(Order::Forward, range, enough)
    }

    pub(super) fn scan_in<T: BorshDeserialize>(
        &mut self,
        order: Order,
        range: KeyRange,
        enough: usize,
    ) -> Result<Vec<T>> {
        let (mut rest, mut all) = (Some(range), Vec::new());
        while let Some(range) = rest.filter(|_| all.len() < enough) {
            let found = self.rows.scan(&range, order, SCAN_ROWS)?;
            for (_, value) in &found.rows {
                all.push(head(value)?);
            }
            rest = found.rest;
        }
        Ok(all)
    }

    pub(super) fn present(&mut self) -> Result<Option<Present>> {
        let Some((value, ts)) = self.rows.get_dated(&key::file(self.path))? else { return Ok(None) };
        let (row, inline) = decode(&value).ok_or_else(damaged)?;
        Ok(Some(Present { row, ts, inline }))
    }

    pub(super) fn check(&self, condition: Condition, present: Option<&Present>) -> Result<()> {
        Ok(condition.check(self.path, present.map(|present| present.row.sha256))?)
    }

    pub(super) fn piece(&mut self, upload: UploadId, piece: &Piece) -> Result<Option<Bytes>> {
        Ok(self
            .rows
            .get(&key::chunk(self.path, upload, piece.part, piece.number))?
            .and_then(|chunk| piece.of(&chunk)))
    }

    fn existing(&mut self) -> Result<Present> {
        let present = self.present()?;
        let missing = || {
            Error::new(
                Reason::FileNotFound,
                format!("there is no file {:?}: see `ebla file list`", self.path),
            )
        };
        Ok(present.ok_or_else(missing)?)
    }

    pub(super) fn read(&mut self, range: ByteRange) -> Result<((FileRow, Hlc), Bytes)> {
        let Present { mut row, ts, inline } = self.existing()?;
        let (range, mut bytes) = (range.within(row.size), Vec::new());
        if row.parts.is_empty() {
            let wanted = inline.get(range.start as usize..range.end as usize).ok_or_else(damaged)?;
            return Ok(((row, ts), inline.slice_ref(wanted)));
        }
        if range.end - range.start <= CHUNK {
            for piece in pieces(std::mem::take(&mut row.parts), range) {
                bytes.extend_from_slice(&self.piece(row.upload, &piece)?.ok_or_else(damaged)?);
            }
        }
        Ok(((row, ts), bytes.into()))
    }

    /// The file has no timestamp yet. The client takes that of the commit.
    pub(super) fn set_file(&mut self, row: FileRow, inline: &[u8]) -> Result<File> {
        self.rows.put(key::file(self.path), encode(&row, inline), None)?;
        Ok(row.into_file(self.path, Hlc::MIN))
    }

    pub(super) fn set_attributes(&mut self, attributes: &Attributes, condition: Condition) -> Result<File> {
        attributes.check()?;
        let present = self.existing()?;
        self.check(condition, Some(&present))?;
        self.set_file(FileRow { attributes: attributes.clone(), ..present.row }, &present.inline)
    }

    pub(super) fn delete(&mut self, condition: Condition) -> Result<bool> {
        let present = self.present()?;
        self.check(condition, present.as_ref())?;
        let Some(present) = present else { return Ok(false) };
        self.rows.delete(key::file(self.path))?;
        self.give_up(present.row).map(|()| true)
    }
}
