//! Deletes files. A file that does not exist counts as deleted.

use crate::call::Call;
use crate::condition::{matches, unmet};
use crate::error::{Failure, Result, not_implemented, refusal};
use crate::limits::{DELETES_IN_FLIGHT, KEYS_MAX};
use crate::payload::Digests;
use crate::reply::Reply;
use crate::xml::Xml;
use ebla_files::{Bucket, Condition};
use futures::{StreamExt as _, stream};
use s3s::S3ErrorCode;
use s3s::dto::{Delete, ETag, ObjectIdentifier};

pub(crate) async fn one(call: Call) -> Result<Reply> {
    delete(&call.bucket(), &call.key, call.header("if-match")).await.map(|()| Reply::no_content())
}

pub(crate) async fn many(mut call: Call) -> Result<Reply> {
    let request: Option<Delete> = call.xml(Digests::of(&call, None)?).await?;
    let Some(Delete { objects, quiet }) = request.filter(|request| request.objects.len() <= KEYS_MAX) else {
        return Err(refusal!(MalformedXML, "one call deletes 1 to {KEYS_MAX} files: correct the list"));
    };
    let (bucket, mut xml) = (&call.bucket(), Xml::new("DeleteResult"));
    let deletes =
        stream::iter(objects).map(|object| async move { (delete_listed(bucket, &object).await, object) });
    let mut outcomes = deletes.buffered(DELETES_IN_FLIGHT);
    while let Some((outcome, object)) = outcomes.next().await {
        match outcome {
            Ok(()) if quiet == Some(true) => continue,
            Ok(()) => xml.open("Deleted"),
            // Clients repeat only whole calls.
            Err(error)
                if matches!(
                    error.0.code(),
                    S3ErrorCode::NoSuchBucket | S3ErrorCode::ServiceUnavailable | S3ErrorCode::SlowDown
                ) =>
            {
                return Err(error);
            }
            Err(Failure(error)) => {
                xml.open("Error").add("Code", error.code().as_str()).add_some("Message", error.message())
            }
        };
        xml.add("Key", object.key).add_some("VersionId", object.version_id).close();
    }
    Ok(xml.into())
}

async fn delete_listed(bucket: &Bucket, object: &ObjectIdentifier) -> Result<()> {
    let has_version = object.version_id.as_deref().is_some_and(|version| !matches!(version, "" | "null"));
    if has_version || object.size.is_some() || object.last_modified_time.is_some() {
        return Err(not_implemented("a version, size or time in a delete"));
    }
    delete(bucket, &object.key, object.e_tag.as_ref().map(ETag::value)).await
}

async fn delete(bucket: &Bucket, key: &str, etags: Option<&str>) -> Result<()> {
    let condition = match etags {
        None => Condition::Always,
        Some(etags) => match bucket.describe_file(key, None).await? {
            Some(file) if matches(etags, &file) => Condition::Sha256(file.sha256),
            Some(file) => return Err(unmet(&file)),
            None => return Ok(()),
        },
    };
    bucket.delete_file(key, condition).await?;
    Ok(())
}
