//! Lists files and uploads in the order of their paths' bytes.

use super::Bucket;
use crate::Result;
use crate::file::{Entry, Upload};
use crate::key;
use crate::limits::PATH_BYTES_MAX;
use crate::request::{List, Page, Request, read_answer};
use borsh::BorshDeserialize;
use bytes::Bytes;
use ebla_client::Hlc;
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

/// What to list.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ListOptions {
    /// How the paths begin.
    pub prefix: String,
    /// Only entries above this path or folder.
    pub after: String,
    /// Unless it is empty, paths that have it behind the prefix appear as folders.
    pub delimiter: String,
    /// The most entries.
    pub limit: Option<u64>,
    /// A timestamp within the retention. Without one, each page shows the newest files.
    pub at: Option<Hlc>,
}

impl ListOptions {
    /// None if no path can be in it.
    pub(crate) fn first_page(&self, kind: u8) -> Option<List> {
        let paths =
            (self.prefix.len() <= PATH_BYTES_MAX).then_some(KeyRange::prefix(self.prefix.clone().into()))?;
        let limit = self.limit.and_then(|limit| limit.try_into().ok()).unwrap_or(u32::MAX);
        let list = List {
            kind,
            keys: KeyRange::all(),
            prefix_bytes: self.prefix.len() as u32,
            delimiter: self.delimiter.clone(),
            limit,
        };
        let start = match list.folder_of(&self.after).filter(|_| self.after.starts_with(&self.prefix)) {
            Some(folder) => KeyRange::prefix(folder.to_owned().into()).end()?.clone(),
            None if self.after.is_empty() => Bytes::new(),
            None => successor(self.after.as_bytes()),
        };
        Some(List { keys: key::stored_range(&paths.intersect(&KeyRange::new(start, None).ok()?)?)?, ..list })
    }
}

impl Bucket {
    /// Lists files. It needs the right to read the prefix.
    pub fn list_files(&self, options: &ListOptions) -> BoxStream<'static, Result<Entry>> {
        self.list(key::FILE, options)
    }

    /// Lists open uploads, by path and id. It needs the right to write the prefix.
    pub fn list_uploads(&self, options: &ListOptions) -> BoxStream<'static, Result<Entry<Upload>>> {
        self.list(key::UPLOAD, options)
    }

    fn list<T: BorshDeserialize + Send + 'static>(
        &self,
        kind: u8,
        options: &ListOptions,
    ) -> BoxStream<'static, Result<Entry<T>>> {
        let pages = self.pages(options.first_page(kind), options.at);
        pages.map_ok(|(entries, _)| stream::iter(entries).map(Ok)).try_flatten().boxed()
    }

    pub(crate) fn pages<T: BorshDeserialize + Send + 'static>(
        &self,
        first: Option<List>,
        at: Option<Hlc>,
    ) -> BoxStream<'static, Result<Page<T>>> {
        let pages = stream::try_unfold((self.clone(), first), move |(bucket, list)| async move {
            let Some(list) = list.filter(|list| list.limit > 0) else { return Ok(None) };
            let (answer, _) = bucket.send("", (Request::List(list.clone()), Bytes::new()), at).await?;
            let ((entries, rest), _): (Page<T>, _) = read_answer(&answer)?;
            let limit = if list.limit == u32::MAX {
                u32::MAX
            } else {
                list.limit.saturating_sub(entries.len() as u32)
            };
            Ok(Some(((entries, rest.clone()), (bucket, rest.map(|keys| List { keys, limit, ..list })))))
        });
        pages.boxed()
    }
}
