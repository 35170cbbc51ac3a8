//! Reads a file. The headers and the bytes of a response belong to one version.

use crate::call::Call;
use crate::checksum::{Checksum, TYPE};
use crate::condition::{OF_READ, is_wanted, keeps_range};
use crate::error::{Result, refusal};
use crate::layout::{Span, spans};
use crate::limits::KEYS_MAX;
use crate::object::{STORAGE_CLASS, describe, etag};
use crate::reply::{Reply, streamed};
use crate::xml::Xml;
use ebla_files::web::modified;
use ebla_files::{ByteRange, File, GetOptions};
use futures::TryStreamExt as _;
use hyper::{Method, StatusCode};
use s3s::Body;
use s3s::dto::Range;

/// `GetObject` and `HeadObject`.
pub(crate) async fn file(call: Call) -> Result<Reply> {
    if let Some(number) = call.number("partNumber")? {
        return part(&call, number).await;
    }
    // As in S3, several ranges or a malformed one mean the whole file.
    let mut range = match call.header("range").and_then(|range| Range::parse(range).ok()) {
        Some(Range::Int { first, last }) => ByteRange::Between(first, last.map_or(u64::MAX, |last| last + 1)),
        Some(Range::Suffix { length }) => ByteRange::Last(length),
        None => ByteRange::All,
    };
    let (mut file, mut body) = read(&call, range).await?;
    if range != ByteRange::All && !keeps_range(&call, &file) {
        range = ByteRange::All;
        (file, body) = read(&call, range).await?;
    }
    let mut reply = respond(&call, &file, range, body)?;
    if reply.status == StatusCode::OK {
        set_checksum(&call, &mut reply, &file, Checksum::stored(&file.attributes.gateway).as_ref());
    }
    Ok(reply)
}

async fn part(call: &Call, number: usize) -> Result<Reply> {
    if call.header("range").is_some() {
        return Err(refusal!(InvalidRequest, "the request has both Range and partNumber: give one"));
    }
    let known = call.file().await?;
    let whole = [Span { range: 0..known.size, checksum: Checksum::stored(&known.attributes.gateway) }];
    let parts = spans(&known)?;
    let all = parts.as_deref().unwrap_or(&whole);
    let Some(span) = number.checked_sub(1).and_then(|index| all.get(index)) else {
        return Err(refusal!(InvalidPart, "the file has the parts 1 to {}: ask for one of them", all.len()));
    };
    let range = ByteRange::Between(span.range.start, span.range.end);
    let (file, body) = read(call, range).await?;
    if file.upload != known.upload {
        return Err(refusal!(ServiceUnavailable, "the file was replaced meanwhile: try again"));
    }
    let mut reply = respond(call, &file, range, body)?;
    if parts.is_some() {
        reply.set("x-amz-mp-parts-count", all.len());
    }
    if reply.status.is_success() {
        set_checksum(call, &mut reply, &file, span.checksum.as_ref());
    }
    Ok(reply)
}

async fn read(call: &Call, range: ByteRange) -> Result<(File, Body)> {
    if call.method == Method::HEAD {
        return Ok((call.file().await?, Body::empty()));
    }
    let mut options = GetOptions::default();
    options.range = range;
    let mut download = call.bucket().admit()?.get_file(&call.key, options).await?;
    let file = std::mem::take(&mut download.file);
    // The client sees only that the body is too short.
    let logged = download.inspect_err(|error| tracing::warn!(%error, "an S3 download has failed"));
    Ok((file, streamed(logged.err_into())))
}

fn respond(call: &Call, file: &File, range: ByteRange, body: Body) -> Result<Reply> {
    let (mut reply, size) = (describe(call, file)?, file.size);
    if !is_wanted(call, OF_READ, file)? {
        return Ok(Reply { status: StatusCode::NOT_MODIFIED, ..reply });
    }
    let std::ops::Range { start, end } = range.within(size);
    if range != ByteRange::All && start < end {
        reply.status = StatusCode::PARTIAL_CONTENT;
        reply.set("content-range", format_args!("bytes {start}-{}/{size}", end - 1));
    } else if call.header("range").is_some() && !matches!(range, ByteRange::All | ByteRange::Last(1..)) {
        reply = refusal!(InvalidRange, "the file has {size} bytes: ask for a range within them").into();
        reply.set("content-range", format_args!("bytes */{size}"));
        return Ok(reply);
    }
    reply.set("content-length", end - start);
    Ok(Reply { body, ..reply })
}

fn set_checksum(call: &Call, reply: &mut Reply, file: &File, of_body: Option<&Checksum>) {
    if call.header("x-amz-checksum-mode").is_some_and(|mode| mode.eq_ignore_ascii_case("enabled"))
        && let Some((of_body, of_file)) = of_body.zip(Checksum::stored(&file.attributes.gateway))
    {
        of_body.set_in(reply);
        reply.set(TYPE, of_file.kind());
    }
}

/// No file has tags. `aws s3 cp` asks for them before it copies a large file.
pub(crate) async fn tags(call: Call) -> Result<Reply> {
    call.file().await?;
    let mut xml = Xml::new("Tagging");
    xml.add("TagSet", "");
    Ok(xml.into())
}

pub(crate) async fn attributes(call: Call) -> Result<Reply> {
    let (file, mut xml) = (call.file().await?, Xml::new("GetObjectAttributesResponse"));
    let names = call.joined("x-amz-object-attributes");
    for name in std::collections::BTreeSet::from_iter(names.split(',').map(str::trim)) {
        match name {
            "Checksum" => xml.open("Checksum").add_file_checksum(&file.attributes.gateway).close(),
            "ETag" => xml.add("ETag", etag(&file)),
            "ObjectParts" => add_parts(&mut xml, &call, &file)?,
            "ObjectSize" => xml.add("ObjectSize", file.size),
            "StorageClass" => xml.add("StorageClass", STORAGE_CLASS),
            _ => return Err(refusal!(InvalidArgument, "the attribute {name:?} is unknown: leave it out")),
        };
    }
    let mut reply = Reply::from(xml);
    reply.set("last-modified", httpdate::HttpDate::from(modified(&file)));
    Ok(reply)
}

fn add_parts<'x>(xml: &'x mut Xml, call: &Call, file: &File) -> Result<&'x mut Xml> {
    let Some(spans) = spans(file)? else { return Ok(xml) };
    let after: usize = call.header_number("x-amz-part-number-marker")?.unwrap_or(0);
    let size = call.header_number("x-amz-max-parts")?.unwrap_or(KEYS_MAX).min(KEYS_MAX);
    let last = after.saturating_add(size).min(spans.len());
    xml.open("ObjectParts").add("PartsCount", spans.len()).add("PartNumberMarker", after);
    xml.add("NextPartNumberMarker", last).add("MaxParts", size).add("IsTruncated", last < spans.len());
    for (index, Span { range, checksum }) in spans[..last].iter().enumerate().skip(after) {
        xml.open("Part").add("PartNumber", index + 1).add("Size", range.end - range.start);
        xml.add_checksum(checksum.as_ref()).close();
    }
    Ok(xml.close())
}
