//! Writes a file or a part from the body of a request.

use super::uploads::{UploadName, part_writer};
use crate::call::Call;
use crate::checksum::{Checksum, FULL_OBJECT, TYPE};
use crate::condition;
use crate::error::{Result, of_body};
use crate::object::{ETAG, attributes, etag, part_etag};
use crate::payload::Digests;
use crate::reply::Reply;
use ebla_files::{Attributes, Labels, PutOptions, Writer};
use futures::TryStreamExt as _;

pub(crate) async fn file(call: Call) -> Result<Reply> {
    let digests = Digests::of(&call, None)?;
    let mut writer = writer(&call, attributes(&call)?, call.size()?).await?;
    let labels = digests.copy(call.body.map_err(of_body), &mut writer).await?;
    let file = writer.commit(labels).await?.file;
    Ok(stored(&etag(&file), &file.attributes.gateway))
}

pub(crate) async fn part(call: Call) -> Result<Reply> {
    let upload = UploadName::of(&call)?;
    let digests = Digests::of(&call, upload.algorithm)?;
    let mut writer = part_writer(&call, upload.id, call.size()?).await?;
    let labels = digests.copy(call.body.map_err(of_body), &mut writer).await?;
    let part = writer.close_part(labels).await?;
    Ok(stored(part_etag(&part), &part.gateway))
}

pub(super) async fn writer(call: &Call, attributes: Attributes, size: Option<u64>) -> Result<Writer> {
    let mut options = PutOptions::default();
    (options.attributes, options.size, options.condition) =
        (attributes, size, condition::of_write(call).await?);
    Ok(call.bucket().admit()?.writer(&call.key, options).await?)
}

fn stored(etag: &str, labels: &Labels) -> Reply {
    let mut reply = Reply::default();
    reply.set(ETAG, format_args!("\"{etag}\""));
    if let Some(checksum) = Checksum::stored(labels) {
        checksum.set_in(&mut reply);
        reply.set(TYPE, FULL_OBJECT);
    }
    reply
}
