//! Begins, describes and aborts multipart uploads.

use crate::call::Call;
use crate::checksum::{ALGORITHM, Algorithm, Checksum, TYPE};
use crate::error::{Result, refusal};
use crate::object::{STORAGE_CLASS, attributes, part_etag};
use crate::reply::Reply;
use crate::xml::Xml;
use ebla_files::{Part, Upload, UploadId, Writer};
use std::fmt;

/// S3's id of an upload: `ID` or `ID.ALGORITHM`. It tells each part which checksum to compute, without a read.
pub(super) struct UploadName {
    pub id: UploadId,
    pub algorithm: Option<Algorithm>,
}

impl UploadName {
    pub fn parse(text: &str) -> Option<Self> {
        let (id, algorithm) = text.split_once('.').map_or((text, None), |(id, name)| (id, Some(name)));
        Some(Self { id: id.parse().ok()?, algorithm: algorithm.map(Algorithm::parse).transpose().ok()? })
    }

    pub fn of(call: &Call) -> Result<Self> {
        let name = call.parameter("uploadId").and_then(Self::parse);
        name.ok_or_else(|| {
            refusal!(NoSuchUpload, "the upload is unknown: use an id from CreateMultipartUpload")
        })
    }
}

impl From<&Upload> for UploadName {
    fn from(upload: &Upload) -> Self {
        Self {
            id: upload.id,
            algorithm: upload.attributes.gateway.get(ALGORITHM).and_then(|name| Algorithm::parse(name).ok()),
        }
    }
}

impl fmt::Display for UploadName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id.fmt(f)?;
        self.algorithm.map_or(Ok(()), |algorithm| write!(f, ".{}", algorithm.name()))
    }
}

pub(crate) async fn create(call: Call) -> Result<Reply> {
    let algorithm = call.header(ALGORITHM).map(Algorithm::parse).transpose()?;
    let chosen = match (algorithm, call.header(TYPE)) {
        (Some(algorithm), kind) => {
            vec![(ALGORITHM, algorithm.name()), (TYPE, algorithm.multipart_type(kind)?)]
        }
        (None, Some(_)) => {
            return Err(refusal!(InvalidRequest, "{TYPE} needs an algorithm: give {ALGORITHM}"));
        }
        (None, None) => Vec::new(),
    };
    let mut attributes = attributes(&call)?;
    attributes.gateway.extend(chosen.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())));
    let id = call.bucket().begin_upload(&call.key, attributes).await?;
    let mut xml = Xml::new("InitiateMultipartUploadResult");
    xml.add("Bucket", &call.bucket_name).add("Key", &call.key).add("UploadId", UploadName { id, algorithm });
    let mut reply = Reply::from(xml);
    for (name, value) in chosen {
        reply.set(name, value);
    }
    Ok(reply)
}

pub(super) async fn part_writer(call: &Call, upload: UploadId, size: Option<u64>) -> Result<Writer<Part>> {
    Ok(call
        .bucket()
        .admit()?
        .part_writer(&call.key, upload, call.number("partNumber")?.unwrap_or(0), size)
        .await?)
}

pub(crate) async fn abort(call: Call) -> Result<Reply> {
    call.bucket().abort_upload(&call.key, UploadName::of(&call)?.id).await?;
    Ok(Reply::no_content())
}

pub(crate) async fn parts(call: Call) -> Result<Reply> {
    let (after, size) = (call.number("part-number-marker")?.unwrap_or(0), call.page_size("max-parts")?);
    let (upload, mut parts) = call.bucket().describe_upload(&call.key, UploadName::of(&call)?.id).await?;
    parts.retain(|part| part.number > after);
    let mut xml = Xml::new("ListPartsResult");
    xml.add("Bucket", &call.bucket_name).add("Key", &call.key);
    add_upload(&mut xml, &upload);
    xml.add("PartNumberMarker", after)
        .add("MaxParts", size)
        .add("IsTruncated", size > 0 && parts.len() > size);
    parts.truncate(size);
    xml.add("NextPartNumberMarker", parts.last().map_or(after, |part| part.number));
    for part in &parts {
        xml.open("Part").add("PartNumber", part.number).add("Size", part.size).add_etag(part_etag(part));
        xml.add_time("LastModified", part.written_ms)
            .add_checksum(Checksum::stored(&part.gateway).as_ref())
            .close();
    }
    Ok(xml.into())
}

pub(super) fn add_upload(xml: &mut Xml, upload: &Upload) {
    let labels = &upload.attributes.gateway;
    xml.add("UploadId", UploadName::from(upload)).add_owner("Initiator").add_owner("Owner");
    xml.add("StorageClass", STORAGE_CLASS);
    xml.add_some("ChecksumAlgorithm", labels.get(ALGORITHM)).add_some("ChecksumType", labels.get(TYPE));
}
