//! The served calls, each with the parameters and headers that it obeys. All others are `NotImplemented`.

use crate::call::Call;
use crate::calls::{buckets, complete, copy, delete, get, list, put, settings, uploads};
use crate::error::{Result, not_implemented};
use crate::reply::{Reply, keep_alive};
use futures::FutureExt as _;
use futures::future::BoxFuture;

/// A name that ends with `-` is a prefix.
type Names = &'static [&'static str];
type Handler = fn(Call) -> BoxFuture<'static, Result<Reply>>;

/// Names that any call may have. They describe the request and ask for nothing.
const GENERAL: Names =
    &["x-amz-date", "x-amz-content-sha256", "x-amz-user-agent", "x-amz-api-version", "x-amz-te"];

/// Values that ask for what is true of every file.
const DEFAULTS: &[(&str, &str)] = &[
    ("x-amz-acl", ""),
    ("x-amz-acl", "bucket-owner-full-control"),
    ("x-amz-acl", "bucket-owner-read"),
    ("x-amz-acl", "private"),
    ("x-amz-bucket-object-lock-enabled", "false"),
    ("x-amz-bypass-governance-retention", "false"),
    ("x-amz-bypass-governance-retention", "true"),
    ("x-amz-expected-bucket-owner", "ebla"),
    ("x-amz-object-annotation-directive", "COPY"),
    ("x-amz-object-annotation-directive", "EXCLUDE"),
    ("x-amz-object-lock-legal-hold", "OFF"),
    ("x-amz-object-ownership", "BucketOwnerEnforced"),
    ("x-amz-object-ownership", "BucketOwnerPreferred"),
    ("x-amz-object-ownership", "ObjectWriter"),
    ("x-amz-optional-object-attributes", "RestoreStatus"),
    ("x-amz-request-payer", "requester"),
    ("x-amz-security-token", ""),
    ("x-amz-server-side-encryption-bucket-key-enabled", "false"),
    ("x-amz-source-expected-bucket-owner", "ebla"),
    ("x-amz-storage-class", ""),
    ("x-amz-storage-class", "STANDARD"),
    ("x-amz-tagging", ""),
    ("x-amz-tagging-directive", "COPY"),
    ("x-amz-tagging-directive", "REPLACE"),
    ("versionId", "null"),
];

const BODY: Names =
    &["x-amz-checksum-", "x-amz-sdk-checksum-algorithm", "x-amz-trailer", "x-amz-decoded-content-length"];
/// Clients also send the directive when they begin a copy in parts. As in S3, it has no effect there.
const NEW_FILE: Names = &["x-amz-meta-", "x-amz-checksum-algorithm", "x-amz-metadata-directive"];
const MATCH: Names = &["if-match", "if-none-match"];
const READ: Names = &[
    "if-modified-since",
    "if-unmodified-since",
    "if-range",
    "x-amz-checksum-mode",
    "partNumber",
    "response-",
];
const SOURCE: Names = &[
    "x-amz-copy-source",
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-none-match",
    "x-amz-copy-source-if-modified-since",
    "x-amz-copy-source-if-unmodified-since",
];
const PART: Names = &["uploadId", "partNumber"];
/// The last two are hints for other servers, which S3 ignores too.
const LIST: Names = &["prefix", "delimiter", "encoding-type", "fetch-owner", "allow-unordered", "metadata"];

/// A handler and its names.
macro_rules! to {
    (long $handler:path $(, $names:expr)*) => { Route { handler: |call| keep_alive($handler(call)).boxed(), names: &[$($names),*] } };
    ($handler:path $(, $names:expr)*) => { Route { handler: |call| $handler(call).boxed(), names: &[$($names),*] } };
}

struct Route {
    handler: Handler,
    names: &'static [Names],
}

pub(crate) async fn run(call: Call) -> Result<Reply> {
    let route = if call.key.is_empty() { of_bucket(&call) } else { of_file(&call) };
    let route = route.ok_or_else(|| not_implemented("this call"))?;
    route.check(&call)?;
    (route.handler)(call).await
}

fn of_bucket(call: &Call) -> Option<Route> {
    let has = |name| call.query.contains_key(name);
    Some(match call.method.as_str() {
        "GET" if call.bucket_name.is_empty() => {
            to!(buckets::list, &["prefix", "delimiter", "max-buckets", "continuation-token"])
        }
        _ if call.bucket_name.is_empty() => return None,
        "GET" if has("acl") => to!(settings::acl, &["acl"]),
        "GET" if has("requestPayment") => to!(settings::payer, &["requestPayment"]),
        "GET" if settings::UNSET.iter().copied().any(has) => to!(settings::unset, settings::UNSET),
        "GET" if has("location") => to!(buckets::location, &["location"]),
        "GET" if has("versioning") => to!(buckets::versioning, &["versioning"]),
        "GET" if has("uploads") => {
            to!(list::uploads, LIST, &["uploads", "max-uploads", "key-marker", "upload-id-marker"])
        }
        "GET" if has("versions") => {
            to!(list::versions, LIST, &["versions", "max-keys", "key-marker", "version-id-marker"])
        }
        "GET" if call.parameter("list-type") == Some("2") => {
            to!(list::files_v2, LIST, &["list-type", "max-keys", "continuation-token", "start-after"])
        }
        "GET" => to!(list::files_v1, LIST, &["max-keys", "marker"]),
        "HEAD" => to!(buckets::head),
        "PUT" => to!(buckets::create, BODY),
        "POST" if has("delete") => to!(delete::many, BODY, &["delete"]),
        "DELETE" => to!(buckets::delete),
        _ => return None,
    })
}

fn of_file(call: &Call) -> Option<Route> {
    let has = |name| call.query.contains_key(name);
    let is_copy = call.headers.contains_key("x-amz-copy-source");
    Some(match call.method.as_str() {
        "GET" if has("uploadId") => to!(uploads::parts, &["uploadId", "max-parts", "part-number-marker"]),
        "GET" if has("acl") => to!(settings::acl, &["acl"]),
        "GET" if has("tagging") => to!(get::tags, &["tagging"]),
        "GET" if has("attributes") => to!(
            get::attributes,
            &["attributes", "x-amz-object-attributes", "x-amz-max-parts", "x-amz-part-number-marker"]
        ),
        "GET" | "HEAD" => to!(get::file, READ, MATCH),
        "PUT" if is_copy && has("uploadId") => {
            to!(long copy::part, SOURCE, PART, &["x-amz-copy-source-range"])
        }
        "PUT" if is_copy => to!(long copy::file, SOURCE, NEW_FILE, MATCH),
        "PUT" if has("uploadId") => to!(put::part, BODY, PART),
        "PUT" => to!(put::file, BODY, NEW_FILE, MATCH),
        "POST" if has("uploads") => to!(uploads::create, NEW_FILE, &["uploads", "x-amz-checksum-type"]),
        "POST" if has("uploadId") => {
            to!(complete::upload, MATCH, &["uploadId", "x-amz-checksum-", "x-amz-mp-object-size"])
        }
        "DELETE" if has("uploadId") => to!(uploads::abort, &["uploadId"]),
        "DELETE" => to!(delete::one, &["if-match"]),
        _ => return None,
    })
}

impl Route {
    fn check(&self, call: &Call) -> Result<()> {
        // `x-amz-` and `if-` names count only as headers.
        let is_header =
            |name: &str| name.starts_with("x-amz-") || name.starts_with("if-") || name == "content-range";
        for (name, value) in &call.query {
            // S3 leaves the other `x-` parameters to applications.
            if is_header(name) || !(name.starts_with("x-") || self.obeys(name, value.as_bytes())) {
                return Err(not_implemented(format_args!("the parameter {name:?} of this call")));
            }
        }
        for (name, value) in &call.headers {
            if is_header(name.as_str()) && !self.obeys(name.as_str(), value.as_bytes()) {
                return Err(not_implemented(format_args!("the header {name} of this call")));
            }
        }
        Ok(())
    }

    fn obeys(&self, name: &str, value: &[u8]) -> bool {
        let mut known = GENERAL.iter().chain(self.names.iter().copied().flatten());
        known.any(|known| name == *known || known.ends_with('-') && name.starts_with(known))
            || DEFAULTS
                .iter()
                .any(|(known, default)| name == *known && value.eq_ignore_ascii_case(default.as_bytes()))
    }
}
