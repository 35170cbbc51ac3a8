//! Commits a multipart upload.

use super::uploads::UploadName;
use crate::call::Call;
use crate::checksum::{Algorithm, Checksum, TYPE};
use crate::error::{Result, refusal};
use crate::limits::PART_BYTES_MIN;
use crate::link::IN_PATH;
use crate::object::{ETAG, etag, part_etag};
use crate::payload::Digests;
use crate::reply::{Reply, keep_alive};
use crate::xml::Xml;
use crate::{condition, layout};
use ebla_client::Reason;
use ebla_files::{Condition, File, Labels, Part, Upload};
use md5::{Digest as _, Md5};
use percent_encoding::utf8_percent_encode;
use s3s::dto::{CompletedMultipartUpload, CompletedPart, ETag};

pub(crate) async fn upload(mut call: Call) -> Result<Reply> {
    let request: Option<CompletedMultipartUpload> = call.xml(Digests::of_md5(&call)?).await?;
    let Some(mut listed) = request.and_then(|request| request.parts) else {
        return Err(refusal!(MalformedXML, "the list of parts is empty: name at least one"));
    };
    // A client that has sent a part again may name it twice. The last entry counts.
    listed.reverse();
    listed.dedup_by_key(|part| part.part_number);
    listed.reverse();
    keep_alive(async move {
        let (file, mut xml) = (commit(&call, &listed).await?, Xml::new("CompleteMultipartUploadResult"));
        xml.add(
            "Location",
            format_args!("/{}/{}", call.bucket_name, utf8_percent_encode(&call.key, IN_PATH)),
        );
        xml.add("Bucket", &call.bucket_name).add("Key", &call.key);
        xml.add_etag(&etag(&file)).add_file_checksum(&file.attributes.gateway);
        Ok(xml)
    })
    .await
}

async fn commit(call: &Call, listed: &[CompletedPart]) -> Result<File> {
    let (bucket, id, file_etag) = (call.bucket().admit()?, UploadName::of(call)?.id, combined_etag(listed));
    let (upload, stored) = match bucket.describe_upload(&call.key, id).await {
        Err(error) if error.reason() == Reason::UploadEnded => {
            // A repeated commit gets the first answer (b8), and needs no right to read. No upload has this part, so
            // the call can store nothing.
            let file = bucket
                .commit_upload((&call.key, id), &[Part::default()], (Labels::new(), None), Condition::Always)
                .await?;
            return if etag(&file) == file_etag { Ok(file) } else { Err(error.into()) };
        }
        described => described?,
    };
    let parts = choose(listed, &stored)?;
    let size: u64 = parts.iter().map(|part| part.size).sum();
    if call.header_number("x-amz-mp-object-size")?.is_some_and(|stated: u64| stated != size) {
        return Err(refusal!(
            InvalidRequest,
            "the parts have {size} bytes: correct the list or the stated size"
        ));
    }
    let checksum = checksum(call, &upload, &parts)?;
    let mut labels = layout::labels(&parts, checksum.is_some());
    labels.extend(checksum.map(Checksum::into_label));
    labels.insert(ETAG.to_owned(), file_etag);
    Ok(bucket
        .commit_upload((&call.key, id), &parts, (labels, None), condition::of_write(call).await?)
        .await?)
}

fn combined_etag(listed: &[CompletedPart]) -> String {
    let md5s = listed.iter().filter_map(|part| hex::decode(part.e_tag.as_ref()?.value()).ok());
    format!("{}-{}", hex::encode(md5s.fold(Md5::new(), Md5::chain_update).finalize()), listed.len())
}

/// The stored parts that the caller has listed.
fn choose(listed: &[CompletedPart], stored: &[Part]) -> Result<Vec<Part>> {
    if !listed.is_sorted_by(|left, right| left.part_number < right.part_number) {
        return Err(refusal!(
            InvalidPartOrder,
            "the numbers of the parts do not ascend: sort them, and name each once"
        ));
    }
    let find = |wanted: &CompletedPart| {
        let number = wanted.part_number.unwrap_or(0);
        let index = stored.binary_search_by_key(&number.cast_unsigned(), |part| part.number).ok();
        let part = index.map(|index| stored[index].clone()).filter(|part| describes(wanted, part));
        part.ok_or_else(|| {
            refusal!(
                InvalidPart,
                "the upload has no part {number} with this ETag and checksum: send it again"
            )
        })
    };
    let parts = listed.iter().map(find).collect::<Result<Vec<_>>>()?;
    if parts.iter().rev().skip(1).any(|part| part.size < PART_BYTES_MIN) {
        return Err(refusal!(
            EntityTooSmall,
            "each part but the last has at least {PART_BYTES_MIN} bytes: use larger parts"
        ));
    }
    Ok(parts)
}

fn describes(wanted: &CompletedPart, part: &Part) -> bool {
    let sums = [
        (Algorithm::Crc32, &wanted.checksum_crc32),
        (Algorithm::Crc32c, &wanted.checksum_crc32c),
        (Algorithm::Crc64Nvme, &wanted.checksum_crc64nvme),
        (Algorithm::Sha1, &wanted.checksum_sha1),
        (Algorithm::Sha256, &wanted.checksum_sha256),
    ];
    wanted.e_tag.as_ref().map(ETag::value) == Some(part_etag(part))
        && sums.iter().all(|(algorithm, sum)| {
            sum.as_ref().is_none_or(|sum| sum.is_empty() || part.gateway.get(algorithm.name()) == Some(sum))
        })
}

/// The checksum of the file, if the upload or this call asks for one.
fn checksum(call: &Call, upload: &Upload, parts: &[Part]) -> Result<Option<Checksum>> {
    let stated = Checksum::stated(&call.headers)?;
    let algorithm = UploadName::from(upload).algorithm.or(stated.as_ref().map(|stated| stated.algorithm));
    let Some(algorithm) = algorithm else { return Ok(None) };
    let kind = upload.attributes.gateway.get(TYPE).map(String::as_str).or(call.header(TYPE));
    let kind = algorithm.multipart_type(kind.or(stated.as_ref().map(Checksum::kind)))?;
    if call.header(TYPE).is_some_and(|stated| stated != kind) {
        return Err(refusal!(BadDigest, "the upload has a checksum of the type {kind}: state that type"));
    }
    let sums = parts.iter().map(|part| Some((part.gateway.get(algorithm.name())?.clone(), part.size)));
    let Some(sums) = sums.collect::<Option<Vec<_>>>() else {
        return Err(refusal!(
            InvalidRequest,
            "a part has no {}: name the algorithm in CreateMultipartUpload",
            algorithm.name()
        ));
    };
    let computed = Some(algorithm.combine(kind, &sums));
    stated.map_or(Ok(()), |stated| stated.verify(computed.as_ref())).map(|()| computed)
}
