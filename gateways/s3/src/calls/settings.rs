//! Reads of settings that Ebla lacks. Each gets the answer of a bucket in S3 on which nobody has set them.

use super::buckets::existing;
use crate::call::Call;
use crate::error::{Failure, Result};
use crate::reply::Reply;
use crate::xml::Xml;
use hyper::StatusCode;
use s3s::{S3Error, S3ErrorCode};

/// The parameters of [`unset`].
pub(crate) const UNSET: &[&str] =
    &["cors", "lifecycle", "object-lock", "policy", "replication", "tagging", "website"];

/// Their errors, in the same order.
const CODES: [&str; UNSET.len()] = [
    "NoSuchCORSConfiguration",
    "NoSuchLifecycleConfiguration",
    "ObjectLockConfigurationNotFoundError",
    "NoSuchBucketPolicy",
    "ReplicationConfigurationNotFoundError",
    "NoSuchTagSet",
    "NoSuchWebsiteConfiguration",
];

pub(crate) async fn unset(call: Call) -> Result<Reply> {
    existing(&call).await?;
    let code = CODES[UNSET.iter().position(|name| call.query.contains_key(*name)).unwrap_or(0)];
    let hint = "the bucket has no such setting: see docs/s3.md";
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), hint);
    error.set_status_code(StatusCode::NOT_FOUND);
    Err(Failure(error))
}

/// The ACL `private`, of a bucket or a file.
pub(crate) async fn acl(call: Call) -> Result<Reply> {
    if call.key.is_empty() {
        existing(&call).await?;
    } else {
        call.file().await?;
    }
    let mut xml = Xml::new("AccessControlPolicy");
    xml.add_owner("Owner").open("AccessControlList").open("Grant");
    xml.add_owner(
        r#"Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser""#,
    );
    xml.add("Permission", "FULL_CONTROL").close().close();
    Ok(xml.into())
}

pub(crate) async fn payer(call: Call) -> Result<Reply> {
    existing(&call).await?;
    let mut xml = Xml::new("RequestPaymentConfiguration");
    xml.add("Payer", "BucketOwner");
    Ok(xml.into())
}
