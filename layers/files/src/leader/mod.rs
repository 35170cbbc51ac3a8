//! The dialect of buckets. It decodes edits, names their rights, and runs them.
//!
//! | File | What it holds |
//! |---|---|
//! | `group.rs` | the rows of one path: reads, and the file row |
//! | `upload.rs`, `commit.rs` | uploads and their parts; the hash and the commit |
//! | `receipt.rs` | lets a repeated write run once |
//! | `sweep.rs` | deletes the chunks that no file names |
//! | `list.rs` | lists of files and uploads |

mod commit;
mod group;
mod list;
mod receipt;
mod sweep;
mod upload;

use crate::file::{Condition, check_path};
use crate::key;
use crate::limits::{CHUNK_BYTES, KEEP_UPLOADS, SCAN_ROWS};
use crate::record::{FileRow, UploadRow, decode, encode};
use crate::request::{Commit, FILES, KEEP_UPLOADS_MS, List, Request};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use commit::Memo;
use ebla_client::Error;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::definition::Definitions;
use ebla_kernel::edit::{
    Context, Dialect, Fault, GroupChange, Order, RowEdit, Rows, Stop, TableDialect, Tidied,
};
use ebla_kernel::range::KeyRange;
use ebla_proto::clock::whole_ms;
use group::Group;
use receipt::WithReceipt;
use std::sync::Arc;

/// Lets a tablet server serve buckets.
pub const DIALECT: Dialect =
    Dialect { name: FILES, open: |all| Ok(Arc::new(Files { keep_ms: keep_uploads_ms(all) })) };

pub(crate) fn keep_uploads_ms(definitions: &Definitions) -> u64 {
    let defined = definitions.get(FILES, KEEP_UPLOADS_MS).and_then(|definition| decode(&definition.bytes));
    defined.map_or(whole_ms(KEEP_UPLOADS), |(ms, _)| ms)
}

/// Why an edit has failed.
enum Failure {
    /// Its changes are dropped.
    Stopped(Stop),
    /// Its changes stay.
    Refused(Error),
}

type Result<T, E = Failure> = std::result::Result<T, E>;

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Self {
        Self::Stopped(stop)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

fn malformed() -> Stop {
    Stop::bad_request("the edit is malformed: use a client of the server's version")
}

fn damaged() -> Stop {
    Stop::Failed(
        Fault::Corrupt,
        "a row of a file is missing, damaged or of a newer format: run `ebla tablet verify`".to_owned(),
    )
}

fn head<T: BorshDeserialize>(value: &Bytes) -> Result<T, Stop> {
    decode(value).map(|(head, _)| head).ok_or_else(damaged)
}

#[derive(Debug)]
struct Files {
    keep_ms: u64,
}

impl Files {
    fn edit(
        &self,
        path: String,
        request: Request,
        bytes: Bytes,
        listed: Option<KeyRange>,
    ) -> Box<dyn RowEdit> {
        Box::new(Edit {
            key: request.key(&path),
            path,
            request,
            bytes,
            listed,
            keep_ms: self.keep_ms,
            memo: Memo::default(),
        })
    }
}

impl TableDialect for Files {
    fn decode(self: Arc<Self>, edit: &Bytes) -> Result<Box<dyn RowEdit>, Stop> {
        let ((path, request), bytes): ((String, _), _) = decode(edit).ok_or_else(malformed)?;
        let (once, (request, bytes)) = if let Request::Once(once) = request {
            (Some(once), decode::<Request>(&bytes).ok_or_else(malformed)?)
        } else {
            (None, (request, bytes))
        };
        if bytes.len() > CHUNK_BYTES || once.is_some() && request.is_read() {
            return Err(malformed());
        }
        let listed = if let Request::List(List { keys, .. }) = &request {
            Some(key::paths_of(keys).filter(|_| keys.is_sound()).ok_or_else(malformed)?)
        } else {
            check_path(&path).map(|()| None).map_err(|error| Stop::bad_request(error.message()))?
        };
        let Some(once) = once else { return Ok(self.edit(path, request, bytes, listed)) };
        Ok(Box::new(WithReceipt { edit: self.edit(path.clone(), request, bytes, listed), path, once }))
    }

    fn tidy(self: Arc<Self>, rows: &mut Rows<'_>, place: &Bytes) -> Result<Tidied, Stop> {
        let found =
            rows.scan(&KeyRange::new(place.clone(), None).unwrap_or_default(), Order::Forward, SCAN_ROWS)?;
        let mut tidied = Tidied { next: found.rest.map(|rest| rest.start().clone()), ..Tidied::default() };
        for (stored, value) in found.rows {
            let (Some((path, key::UPLOAD)), Ok(upload)) = (key::parse(&stored), head::<UploadRow>(&value))
            else {
                continue;
            };
            let due_ms = upload.shown.written_ms.saturating_add(self.keep_ms);
            if upload.is_open && rows.scope().now_ms < due_ms {
                tidied.due_ms = tidied.due_ms.into_iter().chain([due_ms]).min();
            } else {
                let sweep =
                    |_| self.edit(path.to_owned(), Request::Sweep(upload.shown.id), Bytes::new(), None);
                tidied.edits.extend((0..sweep::writes_for(&upload)).map(sweep));
            }
        }
        Ok(tidied)
    }

    fn keys_of(&self, stored: &KeyRange) -> Option<KeyRange> {
        key::paths_of(stored)
    }

    fn needs_copies(&self) -> bool {
        true
    }

    /// The head of the file row; none for a delete.
    fn event(&self, change: &GroupChange, _: Context<'_, '_>) -> Result<Option<Bytes>, Stop> {
        let Some(value) = change.rows.get(&[&change.group[..], &[key::FILE]].concat()[..]) else {
            return Ok(None);
        };
        let row = value.as_ref().map(head).transpose()?.map(|row| FileRow { parts: Vec::new(), ..row });
        Ok(Some(encode(&row, &[])))
    }
}

struct Edit {
    key: Bytes,
    path: String,
    request: Request,
    bytes: Bytes,
    /// The paths of a list.
    listed: Option<KeyRange>,
    keep_ms: u64,
    memo: Memo,
}

impl RowEdit for Edit {
    fn key(&self) -> &Bytes {
        &self.key
    }

    fn is_read(&self) -> bool {
        self.request.is_read()
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        let actions: &[Action] = match &self.request {
            Request::Read(_) | Request::Chunk { .. } | Request::List(List { kind: key::FILE, .. }) => {
                &[Action::Read]
            }
            Request::Put(_, Condition::Always)
            | Request::Begin(_, Condition::Always)
            | Request::Commit(Commit { condition: Condition::Always, .. })
            | Request::Delete(Condition::Always)
            | Request::List(_)
            | Request::Parts(_)
            | Request::OpenPart(_)
            | Request::Append { .. }
            | Request::ClosePart { .. }
            | Request::Abort(_)
            | Request::Sweep(_) => &[Action::Write],
            // The answer tells of the present file.
            Request::Put(..)
            | Request::Begin(..)
            | Request::Commit(_)
            | Request::Delete(_)
            | Request::Once(_)
            | Request::SetAttributes(..) => &[Action::Write, Action::Read],
        };
        let keys = self.listed.as_ref().map_or(Keys::One(self.path.as_bytes()), Keys::Range);
        actions.iter().map(|action| (*action, keys)).collect()
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        match self.answer(Group { rows, path: &self.path }) {
            Ok(answer) => Ok(answer),
            Err(Failure::Refused(error)) => {
                Ok(encode(&Err::<(), _>((error.reason().as_str(), error.message())), &[]))
            }
            Err(Failure::Stopped(stop)) => Err(stop),
        }
    }
}

impl Edit {
    fn answer(&self, mut group: Group<'_, '_>) -> Result<Bytes> {
        fn ok(head: impl BorshSerialize) -> Bytes {
            encode(&Ok::<_, ()>(head), &[])
        }
        Ok(match &self.request {
            Request::Read(range) => {
                let (head, bytes) = group.read(*range)?;
                encode(&Ok::<_, ()>(head), &bytes)
            }
            &Request::Chunk { upload, part, number } => {
                group.rows.get(&key::chunk(&self.path, upload, part, number))?.unwrap_or_default()
            }
            Request::List(list) if list.kind == key::FILE => ok(list::files(group.rows, list)?),
            Request::List(list) => ok(list::uploads(group.rows, list)?),
            Request::Parts(upload) => ok(group.complete_parts(*upload)?),
            Request::Put(upload, condition) => ok(group.put(upload, *condition, &self.bytes)?),
            Request::Begin(upload, condition) => ok(group.begin(upload, *condition)?),
            Request::OpenPart(upload) => ok(group.open_part(*upload)?),
            &Request::Append { upload, part, offset } => {
                ok(group.append((upload, part), offset, &self.bytes)?)
            }
            Request::ClosePart { upload, part, number, gateway } => {
                ok(group.close_part((*upload, *part), *number, gateway)?)
            }
            Request::Commit(commit) => ok(group.commit(commit, &self.memo)?),
            Request::Abort(upload) => {
                group.open_upload(*upload).and_then(|upload| group.end(upload)).map(ok)?
            }
            Request::SetAttributes(attributes, condition) => {
                ok(group.set_attributes(attributes, *condition)?)
            }
            Request::Delete(condition) => ok(group.delete(*condition)?),
            Request::Sweep(upload) => group.sweep_if_due(*upload, self.keep_ms).map(ok)?,
            Request::Once(_) => return Err(malformed().into()),
        })
    }
}
