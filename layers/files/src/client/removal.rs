//! Drops a bucket only if it is empty: make it read-only, wait for its leaders, list it, and drop it or open it again.
//!
//! Concurrent removals share one version of the definition. While that stands, all of them list the same files, so none opens
//! a bucket that another one drops. For the same reason, a removal that fails leaves the definition to the next one.

use super::{FileClient as _, ListOptions};
use crate::Result;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Reason, v1};
use ebla_kernel::definition::{Definition, READ_ONLY, TABLE};
use ebla_proto::definition::{definitions, to_wire};
use futures::TryStreamExt as _;

/// What writers are told meanwhile.
pub(super) const CLOSED: &str =
    "the bucket is being deleted; nothing was written: if this lasts, repeat DeleteBucket";

/// Drops a bucket unless it has a file, and tells whether it did. A concurrent put fails, or keeps the bucket.
///
/// # Errors
/// Those of a list, and of [`ebla_client::Admin::drop_table`]. The bucket may then refuse writes until a repetition ends.
pub async fn drop_if_empty(client: &Client, name: &str) -> Result<bool> {
    let admin = client.admin();
    loop {
        let table = admin.table(name).await?;
        let Some(fence) = fence_of(&table) else {
            if has_file(client, name).await? {
                return Ok(false);
            }
            define(client, change(name, &Definition::new(TABLE, READ_ONLY, CLOSED))).await?;
            continue;
        };
        client.internal().confirm_definition(name, fence.version).await?;
        let has_file = has_file(client, name).await?;
        if fence_of(&admin.table(name).await?).as_ref() != Some(&fence) {
            continue;
        }
        let dropped = if has_file {
            Ok(false)
        } else {
            admin.drop_table(v1::DropTableRequest::only(&table)).await.map(|()| true)
        };
        let stays =
            matches!(dropped.as_ref().map_err(Error::reason), Ok(false) | Err(Reason::TableProtected));
        if stays && fence.bytes == CLOSED {
            define(client, v1::DefineRequest { remove: true, ..change(name, &fence) }).await?;
        }
        return dropped;
    }
}

/// Lets a table take writes again if it has returned after [`drop_if_empty`].
///
/// # Errors
/// What a master reports.
pub async fn reopen(client: &Client, name: &str) -> Result<()> {
    match fence_of(&client.admin().table(name).await?).filter(|fence| fence.bytes == CLOSED) {
        Some(fence) => define(client, v1::DefineRequest { remove: true, ..change(name, &fence) }).await,
        None => Ok(()),
    }
}

fn fence_of(table: &v1::Table) -> Option<Definition> {
    definitions(table).get(TABLE, READ_ONLY).cloned()
}

async fn has_file(client: &Client, name: &str) -> Result<bool> {
    let first = ListOptions { limit: Some(1), ..ListOptions::default() };
    Ok(client.bucket(name).list_files(&first).try_next().await?.is_some())
}

fn change(name: &str, fence: &Definition) -> v1::DefineRequest {
    v1::DefineRequest { table: name.to_owned(), definition: Some(to_wire(fence)), remove: false }
}

/// It is no error if another removal was faster.
async fn define(client: &Client, request: v1::DefineRequest) -> Result<()> {
    match client.admin().define(request).await {
        Err(error) if error.reason() != Reason::ConditionFailed => Err(error),
        _ => Ok(()),
    }
}
