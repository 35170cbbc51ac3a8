//! Conditional requests, as in RFC 9110.

use crate::call::Call;
use crate::error::{Failure, Result, no_such_key, refusal};
use crate::object::etag;
use ebla_files::web::modified;
use ebla_files::{Condition, File};
use httpdate::parse_http_date;

/// The headers for a match, no match, no change and a change.
type Names = [&'static str; 4];

pub(crate) const OF_READ: Names = ["if-match", "if-none-match", "if-unmodified-since", "if-modified-since"];
pub(crate) const OF_SOURCE: Names = [
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-none-match",
    "x-amz-copy-source-if-unmodified-since",
    "x-amz-copy-source-if-modified-since",
];

/// Whether a list of ETags names the file. S3 also takes them without quotes.
pub(crate) fn matches(tags: &str, file: &File) -> bool {
    tags == "*" || tags.split(',').any(|tag| tag.trim().trim_matches('"') == etag(file))
}

pub(crate) fn unmet(file: &File) -> Failure {
    refusal!(
        PreconditionFailed,
        "the file {:?} does not meet the condition: check it, or leave out the condition",
        file.path
    )
}

/// False if the caller has this version already.
pub(crate) fn is_wanted(call: &Call, names: Names, file: &File) -> Result<bool> {
    let [same, other, unchanged, changed] = names.map(|name| call.header(name));
    let is_newer = |date: Option<&str>| Some(modified(file) > parse_http_date(date?).ok()?);
    if same.map(|tags| !matches(tags, file)).or_else(|| is_newer(unchanged)) == Some(true) {
        return Err(unmet(file));
    }
    Ok(other
        .map(|tags| !matches(&tags.replace("W/", ""), file))
        .or_else(|| is_newer(changed))
        .unwrap_or(true))
}

/// False if `If-Range` names another version.
pub(crate) fn keeps_range(call: &Call, file: &File) -> bool {
    call.header("if-range")
        .is_none_or(|known| matches(known, file) || parse_http_date(known).ok() == Some(modified(file)))
}

/// The leader knows no ETags. So the port checks them, and the commit requires the bytes that the port has checked.
pub(crate) async fn of_write(call: &Call) -> Result<Condition> {
    match (call.header("if-match"), call.header("if-none-match")) {
        (None, None) => Ok(Condition::Always),
        (None, Some("*")) => Ok(Condition::Absent),
        (same, _) => match call.bucket().describe_file(&call.key, None).await? {
            Some(file) if is_wanted(call, OF_READ, &file)? => Ok(Condition::Sha256(file.sha256)),
            Some(file) => Err(unmet(&file)),
            None if same.is_some() => Err(no_such_key(&call.key)),
            None => Ok(Condition::Absent),
        },
    }
}
