//! Writes a file or a part from another file. The bytes pass through the port.

use super::put::writer;
use super::uploads::{UploadName, part_writer};
use crate::call::{Call, decoded};
use crate::checksum::{ALGORITHM, Algorithm, Checksum};
use crate::condition::{OF_READ, OF_SOURCE, is_wanted, unmet};
use crate::error::{Result, not_implemented, refusal};
use crate::object::{attributes, etag, part_etag, split_labels};
use crate::payload::Digests;
use crate::xml::Xml;
use ebla_files::{ByteRange, Condition, Download, File, FileClient as _, GetOptions};
use s3s::dto::Range;

pub(crate) async fn file(call: Call) -> Result<Xml> {
    let replaces = match call.header("x-amz-metadata-directive") {
        None | Some("COPY") => false,
        Some("REPLACE") => true,
        Some(_) => {
            return Err(refusal!(InvalidArgument, "the metadata directive is unknown: give COPY or REPLACE"));
        }
    };
    let algorithm = call.header(ALGORITHM).map(Algorithm::parse).transpose()?;
    let (source, is_target) = open_source(&call, ByteRange::All).await?;
    let file = match (is_target && algorithm.is_none(), replaces) {
        (true, true) => replace_attributes(&call, &source.file).await?,
        (true, false) => {
            return Err(refusal!(
                InvalidRequest,
                "a copy onto itself changes nothing: give the metadata directive REPLACE"
            ));
        }
        (false, _) => copy_bytes(&call, source, replaces, algorithm).await?,
    };
    let mut xml = Xml::new("CopyObjectResult");
    xml.add_etag(&etag(&file))
        .add_time("LastModified", file.ts.ms())
        .add_file_checksum(&file.attributes.gateway);
    Ok(xml)
}

async fn replace_attributes(call: &Call, file: &File) -> Result<File> {
    if !is_wanted(call, OF_READ, file)? {
        return Err(unmet(file));
    }
    let (mut attributes, (_, of_bytes)) = (attributes(call)?, split_labels(file));
    attributes.gateway.extend(of_bytes);
    Ok(call.bucket().set_attributes(&call.key, attributes, Condition::Sha256(file.sha256)).await?)
}

async fn copy_bytes(
    call: &Call,
    source: Download,
    replaces: bool,
    algorithm: Option<Algorithm>,
) -> Result<File> {
    let (File { size, sha256, attributes: mut kept, .. }, (headers, of_bytes)) =
        (source.file.clone(), split_labels(&source.file));
    kept.gateway = headers;
    let mut writer = writer(call, if replaces { attributes(call)? } else { kept }, Some(size)).await?;
    let algorithm = algorithm.or(Checksum::stored(&of_bytes).map(|checksum| checksum.algorithm));
    let labels = Digests::new(algorithm).copy(source, &mut writer).await?;
    writer.expect(sha256);
    Ok(writer.commit(labels).await?.file)
}

pub(crate) async fn part(call: Call) -> Result<Xml> {
    let upload = UploadName::of(&call)?;
    let range = match call.header("x-amz-copy-source-range").map(Range::parse) {
        None => ByteRange::All,
        Some(Ok(Range::Int { first, last: Some(last) })) => ByteRange::Between(first, last + 1),
        Some(_) => {
            return Err(refusal!(InvalidArgument, "cannot read the range: give it as bytes=FIRST-LAST"));
        }
    };
    let (source, _) = open_source(&call, range).await?;
    if matches!(range, ByteRange::Between(_, end) if end > source.file.size) {
        return Err(refusal!(
            InvalidRange,
            "the source has {} bytes: give a range within them",
            source.file.size
        ));
    }
    let mut writer = part_writer(&call, upload.id, Some(source.range.end - source.range.start)).await?;
    let labels = Digests::new(upload.algorithm).copy(source, &mut writer).await?;
    let (part, mut xml) = (writer.close_part(labels).await?, Xml::new("CopyPartResult"));
    xml.add_etag(part_etag(&part)).add_time("LastModified", part.written_ms);
    xml.add_checksum(Checksum::stored(&part.gateway).as_ref());
    Ok(xml)
}

/// The source, and whether it is also the target.
async fn open_source(call: &Call, range: ByteRange) -> Result<(Download, bool)> {
    let header = call.header("x-amz-copy-source").unwrap_or_default();
    let (name, "null") = header.split_once("?versionId=").unwrap_or((header, "null")) else {
        return Err(not_implemented("the versionId of a source"));
    };
    // S3 decodes this header as a query, and `url.QueryEscape` of Go writes a space as `+`.
    let name = decoded(&name.replace('+', " "))?;
    let Some((bucket, key)) = name.strip_prefix('/').unwrap_or(&name).split_once('/') else {
        return Err(refusal!(InvalidArgument, "cannot read the source: give it as BUCKET/KEY"));
    };
    let mut options = GetOptions::default();
    options.range = range;
    let source = call.client.bucket(bucket).admit()?.get_file(key, options).await?;
    if !is_wanted(call, OF_SOURCE, &source.file)? {
        return Err(unmet(&source.file));
    }
    Ok((source, bucket == call.bucket_name && key == call.key))
}
