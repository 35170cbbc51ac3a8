//! Puts, deletes and aborts. A put has no deadline: only silence ends it.

use super::sender::Sender;
use crate::http::answers::{Answer, json};
use crate::http::api::Call;
use crate::http::conditions::{Conditions, file_tag};
use crate::http::percent::decode_query;
use crate::http::query::from_text;
use crate::http::trouble::Trouble;
use crate::operations::Returns;
use crate::operations::files::{DeletedFile, StoredObject};
use crate::parse;
use axum::body::Body;
use axum::http::header::{CONNECTION, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::IntoResponse as _;
use ebla_client::{Error, Reason};
use ebla_files::limits::FILE_BYTES_MAX;
use ebla_files::web::HEADERS;
use ebla_files::{Attributes, Bucket, Condition, FileClient as _, Hash, Labels, PutOptions, Stored};

/// `ebla file put`.
pub async fn put(returns: Returns<StoredObject>, call: Call, body: Body) -> Answer {
    let mut sender = Sender::new(&call.headers, body);
    match store(call, &mut sender).await {
        Ok(stored) => {
            sender.discard().await;
            Ok(([(ETAG, file_tag(&stored.file))], json(returns, &(&stored).into())).into_response())
        }
        Err(trouble) => {
            sender.refuse();
            Err(trouble)
        }
    }
}

async fn store(mut call: Call, sender: &mut Sender) -> Result<Stored, Trouble> {
    let (table, path) = (call.parameters.next_text()?, call.parameters.next_text()?);
    let (ack, offset) =
        (call.query.take("ack", parse::ack)?, call.query.take("offset", from_text)?.unwrap_or(0));
    let mut options = PutOptions::default();
    options.sha256 = call.query.take("sha256", from_text)?;
    call.query.end()?;
    if offset > 0 && options.sha256.is_none() {
        return Err(Trouble::bad_request("offset resumes the upload with the same hash: give sha256 too"));
    }
    options.size = sender.length.map(|length| length.saturating_add(offset));
    if options.size.unwrap_or(offset) > FILE_BYTES_MAX {
        let hint = format!("a file has at most {FILE_BYTES_MAX} bytes: split it");
        return Err(Trouble::new(StatusCode::PAYLOAD_TOO_LARGE, Reason::BadRequest, hint));
    }
    options.attributes = Attributes::new(content_type(&call.headers, &path)?, meta(&call.headers)?);
    options.attributes.gateway = stored_headers(&call.headers);
    let bucket = idempotent(&call, &table).await?.with_ack(ack).admit()?;
    options.condition = condition(&call, &bucket, &path).await?;
    let mut writer = bucket.writer(&path, options).await?;
    writer.copy(sender.bytes(), offset, |_| ()).await.map_err(interrupted)?;
    Ok(writer.commit(Labels::new()).await?)
}

/// `ebla file delete`.
pub async fn delete(returns: Returns<DeletedFile>, mut call: Call) -> Answer {
    let (table, path) = (call.parameters.next_text()?, call.parameters.next_text()?);
    let ack = call.query.take("ack", parse::ack)?;
    call.query.end()?;
    let bucket = idempotent(&call, &table).await?.with_ack(ack);
    let ts = bucket.delete_file(&path, condition(&call, &bucket, &path).await?).await?;
    Ok(json(returns, &DeletedFile { path, deleted: ts.is_some(), ts: ts.map(|ts| ts.0.to_string()) }))
}

/// `ebla file abort`.
pub async fn abort(mut call: Call) -> Answer {
    let (table, path) = (call.parameters.next_text()?, call.parameters.next_text()?);
    let missing = || {
        Trouble::bad_request("the query parameter \"upload\" is missing: give an id from the list of uploads")
    };
    let upload = call.query.take("upload", from_text)?.ok_or_else(missing)?;
    call.query.end()?;
    call.client().await?.bucket(&table).abort_upload(&path, upload).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// The bucket, with the token of an `Idempotency-Key`.
async fn idempotent(call: &Call, table: &str) -> Result<Bucket, Trouble> {
    let bucket = call.client().await?.bucket(table);
    Ok(call.idempotency_token(&[]).into_iter().fold(bucket, |bucket, token| bucket.with_token(&token)))
}

/// What the leader must check at the commit.
async fn condition(call: &Call, bucket: &Bucket, path: &str) -> Result<Condition, Error> {
    let conditions = Conditions::of(&call.headers);
    if let Some(condition) = conditions.for_any_file() {
        return Ok(condition);
    }
    // A retry must reach the leader, whose receipt answers before any condition. No file has this hash.
    let never = call.idempotency_token(&[]).map(|_| Condition::Sha256(Hash::default()));
    conditions.for_file(bucket.describe_file(path, None).await?.as_ref()).or(never).ok_or_else(|| {
        let hint = format!(
            "the file {path:?} does not satisfy the conditional headers; nothing was changed: check its ETag"
        );
        Error::new(Reason::ConditionFailed, hint)
    })
}

/// Without the header, the extension decides.
fn content_type<'a>(headers: &'a HeaderMap, path: &str) -> Result<&'a str, Trouble> {
    match headers.get(CONTENT_TYPE) {
        Some(given) => {
            given.to_str().map_err(|_| Trouble::bad_request("Content-Type is not ASCII: correct it"))
        }
        None => Ok(mime_guess::from_path(path).first_raw().unwrap_or_default()),
    }
}

/// This port decodes a body, so the file has no `Content-Encoding`.
fn stored_headers(headers: &HeaderMap) -> Labels {
    let joined = |name: &str| {
        let values = headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        (name.to_owned(), Vec::from_iter(values).join(","))
    };
    HEADERS
        .into_iter()
        .map(joined)
        .filter(|(name, value)| name != "content-encoding" && !value.is_empty())
        .collect()
}

fn meta(headers: &HeaderMap) -> Result<Labels, Trouble> {
    let text = |encoded: &str| String::from_utf8(decode_query(encoded)?).ok();
    let pair = |field: &[u8]| {
        let (name, value) = str::from_utf8(field).ok()?.split_once('=')?;
        text(name).zip(text(value))
    };
    let fields =
        headers.get_all("ebla-meta").iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b'&'));
    let meta: Option<Labels> = fields.filter(|field| !field.is_empty()).map(pair).collect();
    meta.ok_or_else(|| {
        Trouble::bad_request("Ebla-Meta is malformed: write NAME=VALUE&NAME=VALUE in percent-encoded UTF-8")
    })
}

/// The answer to a body that was not stored to its end.
fn interrupted(error: Error) -> Trouble {
    if error.fact("silent").is_some() {
        return Trouble::new(StatusCode::REQUEST_TIMEOUT, error.reason(), error.to_string())
            .with_header(CONNECTION, HeaderValue::from_static("close"));
    }
    match error.fact("offset").and_then(|offset| offset.parse::<u64>().ok()) {
        Some(offset) => Trouble::from(error).with_field("offset", offset),
        None => error.into(),
    }
}
