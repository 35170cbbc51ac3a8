//! One page of files or uploads from one tablet. A list seeks past each folder, and never meets a chunk.

use super::head;
use crate::file::{Entry, File, Upload};
use crate::key;
use crate::limits::{PAGE_BYTES, PAGE_ENTRIES, SCAN_ROWS};
use crate::record::{FileRow, UploadRow};
use crate::request::{List, Page};
use borsh::BorshSerialize;
use bytes::Bytes;
use ebla_client::Hlc;
use ebla_kernel::edit::{Order, Rows, Stop};
use ebla_kernel::range::KeyRange;

pub(super) fn files(rows: &mut Rows<'_>, list: &List) -> Result<Page<File>, Stop> {
    page(rows, (list, key::FILE), |path, value, ts| Ok(Some(head::<FileRow>(value)?.into_file(path, ts))))
}

pub(super) fn uploads(rows: &mut Rows<'_>, list: &List) -> Result<Page<Upload>, Stop> {
    page(rows, (list, key::UPLOAD), |_, value, _| {
        head(value).map(|upload: UploadRow| upload.is_open.then_some(upload.shown))
    })
}

fn page<T: BorshSerialize>(
    rows: &mut Rows<'_>,
    (list, kind): (&List, u8),
    item: impl Fn(&str, &Bytes, Hlc) -> Result<Option<T>, Stop>,
) -> Result<Page<T>, Stop> {
    let (tablet, limit) = (rows.scope().tablet, list.limit.clamp(1, PAGE_ENTRIES) as usize);
    if limit > SCAN_ROWS && !rows.may_wait() {
        return Err(Stop::WouldWait);
    }
    let from = |start: Option<&Bytes>| KeyRange::new(start?.clone(), list.keys.end().cloned()).ok();
    let (mut entries, mut rest, mut bytes, mut scan_rows) = (Vec::new(), Some(list.keys.clone()), 0, 1);
    for _ in 0..PAGE_ENTRIES {
        let Some(range) = rest.as_ref().filter(|rest| tablet.contains(rest.start())) else { break };
        let found = rows.scan(range, Order::Forward, scan_rows)?;
        (rest, scan_rows) =
            (from(found.rest.as_ref().map(KeyRange::start).or(tablet.end())), SCAN_ROWS.min(4 * scan_rows));
        // A path that is often written has many receipts.
        if let Some((path, key::RECEIPT)) = rest.as_ref().and_then(|rest| key::parse(rest.start())) {
            rest = from(Some(&key::after_receipts(path)));
        }
        for (place, (stored, value)) in found.rows.iter().enumerate() {
            let Some((path, _)) = key::parse(stored).filter(|(_, own)| *own == kind) else { continue };
            if entries.len() == limit || bytes >= PAGE_BYTES {
                return Ok((entries, from(Some(stored))));
            }
            let Some(item) = item(path, value, found.timestamps.get(place).copied().unwrap_or_default())?
            else {
                continue;
            };
            if let Some(folder) = list.folder_of(path) {
                entries.push(Entry::Folder(folder.to_owned()));
                (rest, scan_rows) = (from(KeyRange::prefix(folder.to_owned().into()).end()), 1);
                break;
            }
            bytes += borsh::object_length(&item).unwrap_or(0);
            entries.push(Entry::Item(item));
        }
    }
    Ok((entries, rest.filter(|rest| key::paths_of(rest).is_some())))
}

impl List {
    /// The folder that stands for a path, if it lies in one.
    pub(crate) fn folder_of<'p>(&self, path: &'p str) -> Option<&'p str> {
        let (_, within) = path
            .get(self.prefix_bytes as usize..)
            .filter(|_| !self.delimiter.is_empty())?
            .split_once(&self.delimiter)?;
        Some(&path[..path.len() - within.len()])
    }
}
