//! A file as an S3 object. What only S3 knows of it lies in the labels of `Attributes::gateway`.

use crate::call::Call;
use crate::error::{Result, not_implemented, refusal};
use crate::limits::HEADERS_BYTES_MAX;
use crate::reply::Reply;
use ebla_files::limits::META_BYTES_MAX;
use ebla_files::web::{HEADERS, modified};
use ebla_files::{Attributes, File, Labels, Part};
use std::borrow::Cow;

/// The default of S3. Signatures may name any region.
pub(crate) const REGION: &str = "us-east-1";
pub(crate) const STORAGE_CLASS: &str = "STANDARD";
pub(crate) const META: &str = "x-amz-meta-";
pub(crate) const ETAG: &str = "etag";

/// Without quotes. A file that came another way gets the form of a multipart upload, which nobody takes for an MD5.
pub(crate) fn etag(file: &File) -> Cow<'_, str> {
    let derived = || format!("{}-1", hex::encode(&file.sha256.0[..16])).into();
    file.attributes.gateway.get(ETAG).map_or_else(derived, Cow::from)
}

/// Empty if the part came another way.
pub(crate) fn part_etag(part: &Part) -> &str {
    part.gateway.get(ETAG).map_or("", String::as_str)
}

/// The labels that are headers, and those that describe the bytes.
pub(crate) fn split_labels(file: &File) -> (Labels, Labels) {
    file.attributes.gateway.clone().into_iter().partition(|(name, _)| HEADERS.contains(&name.as_str()))
}

/// What a request says of its new file.
pub(crate) fn attributes(call: &Call) -> Result<Attributes> {
    let meta = call
        .headers
        .keys()
        .filter_map(|name| Some((name.as_str().strip_prefix(META)?.to_owned(), call.joined(name.as_str()))));
    let mut attributes = Attributes::new(call.header("content-type").unwrap_or_default(), meta.collect());
    for name in HEADERS {
        let mut value = call.joined(name);
        if name == "content-encoding" {
            let kept: Vec<_> = value.split(',').filter(|coding| coding.trim() != "aws-chunked").collect();
            value = kept.join(",").trim().to_owned();
        }
        attributes.gateway.extend((!value.is_empty()).then(|| (name.to_owned(), value)));
    }
    let bytes = |labels: &Labels| labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
    if bytes(&attributes.meta) + attributes.content_type.len() > META_BYTES_MAX
        || bytes(&attributes.gateway) > HEADERS_BYTES_MAX
    {
        return Err(refusal!(
            MetadataTooLarge,
            "a file has at most {META_BYTES_MAX} bytes of metadata and {HEADERS_BYTES_MAX} bytes of other headers: shorten them"
        ));
    }
    Ok(attributes)
}

/// A response with the headers of a file. The parameters `response-*` replace them.
pub(crate) fn describe(call: &Call, file: &File) -> Result<Reply> {
    let (mut reply, Attributes { content_type, meta, gateway, .. }) = (Reply::default(), &file.attributes);
    reply.set(ETAG, format_args!("\"{}\"", etag(file)));
    reply.set("last-modified", httpdate::HttpDate::from(modified(file)));
    reply.set("accept-ranges", "bytes");
    reply
        .set("content-type", if content_type.is_empty() { "application/octet-stream" } else { content_type });
    for (name, value) in HEADERS.into_iter().filter_map(|name| gateway.get_key_value(name)) {
        reply.set(name, value);
    }
    let missing = meta.iter().filter(|(name, value)| !reply.set(&format!("{META}{name}"), value)).count();
    if missing > 0 {
        reply.set("x-amz-missing-meta", missing);
    }
    for (parameter, value) in &call.query {
        let Some(name) = parameter.strip_prefix("response-") else { continue };
        if name != "content-type" && !HEADERS.contains(&name) {
            return Err(not_implemented(format_args!("the parameter {parameter:?}")));
        }
        if !reply.set(name, value) {
            return Err(refusal!(InvalidArgument, "{parameter} has a control character: remove it"));
        }
    }
    Ok(reply)
}
