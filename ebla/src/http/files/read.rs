//! Downloads. The headers and the bytes of a response belong to one version of the file.

use super::range;
use super::sandbox::presentation;
use crate::http::answers::Answer;
use crate::http::api::Call;
use crate::http::conditions::{Conditions, file_tag};
use crate::http::query::from_text;
use crate::http::trouble::Trouble;
use crate::operations::files::FileObject;
use crate::operations::rows::timestamp;
use crate::parse;
use axum::Json;
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_RANGE, ETAG, IF_NONE_MATCH, IF_RANGE, RANGE,
};
use axum::response::{IntoResponse as _, IntoResponseParts};
use ebla_client::{Error, Reason};
use ebla_files::web::modified;
use ebla_files::{ByteRange, Download, File, FileClient as _, GetOptions, Hash};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use headers::{HeaderMapExt as _, IfModifiedSince};

/// `ebla file get` and `ebla file describe`.
pub async fn get(mut call: Call) -> Answer {
    let (table, path) = (call.parameters.next_text()?, call.parameters.next_text()?);
    let (at, describes) = (call.query.take("at", parse::at)?, call.query.take_switch("describe")?);
    // A hash is more exact than a date.
    let since = call.headers.typed_get().filter(|_| !call.headers.contains_key(IF_NONE_MATCH));
    let wanted = Wanted {
        sha256: call.query.take("sha256", from_text)?,
        conditions: Conditions::of(&call.headers),
        since,
    };
    call.query.end()?;
    let client = call.client().await?;
    let (bucket, mut options) = (client.bucket(&table), GetOptions::default());
    options.at = timestamp(&client, &table, at).await?;

    if describes || call.is_head || call.headers.contains_key(IF_NONE_MATCH) {
        let missing = || not_found(format!("there is no file {path:?} in bucket {table:?}: check the path"));
        let file = bucket.describe_file(&path, options.at).await?.ok_or_else(missing)?;
        if describes {
            // The hash does not cover the metadata, so this answer has no tag.
            wanted.check_hash(&file)?;
            return wanted.conditions.apply_to_read(Json(FileObject::described(&file)).into_response());
        }
        if wanted.is_cached(&file)? {
            return wanted.not_modified(&file);
        }
        if call.is_head {
            return Ok((wanted.headers(&file, file.size), ()).into_response());
        }
    }

    let bucket = bucket.admit()?;
    options.range =
        call.headers.get(RANGE).and_then(|text| range::parse(text.to_str().ok()?)).unwrap_or_default();
    let mut download = bucket.get_file(&path, options).await?;
    let has_changed = call.headers.get(IF_RANGE).is_some_and(|tag| *tag != file_tag(&download.file));
    if has_changed && std::mem::take(&mut options.range) != ByteRange::All {
        download = bucket.get_file(&path, options).await?;
    }
    if wanted.is_cached(&download.file)? {
        return wanted.not_modified(&download.file);
    }
    let part = content_range(options.range, &download)?.map(|range| [(CONTENT_RANGE, range)]);
    let status = if part.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    let headers = wanted.headers(&download.file, download.range.end - download.range.start);
    Ok((status, headers, part, body(download).await?).into_response())
}

/// What a request says of the version that it wants.
struct Wanted {
    sha256: Option<Hash>,
    conditions: Conditions,
    since: Option<IfModifiedSince>,
}

impl Wanted {
    fn check_hash(&self, File { path, sha256, .. }: &File) -> Result<(), Trouble> {
        if self.sha256.is_none_or(|wanted| wanted == *sha256) {
            return Ok(());
        }
        Err(not_found(format!(
            "the file {path:?} has the hash {sha256}: ask for that one, or leave sha256 out"
        )))
    }

    /// Whether the caller has this version. An error if it wants another one.
    fn is_cached(&self, file: &File) -> Result<bool, Trouble> {
        self.check_hash(file)?;
        let is_known = self.conditions.is_cached(Some(&file.sha256.to_string()), Some(file.ts))?;
        Ok(is_known || self.since.is_some_and(|since| !since.is_modified(modified(file))))
    }

    fn not_modified(&self, file: &File) -> Answer {
        // A length is allowed only if it is that of the file (RFC 9110, 8.6).
        Ok((StatusCode::NOT_MODIFIED, self.headers(file, file.size), ()).into_response())
    }

    fn headers(&self, file: &File, length: u64) -> impl IntoResponseParts + use<> {
        let lifetime = self.sha256.map(|_| [(CACHE_CONTROL, "private, max-age=31536000, immutable")]);
        (
            [(ETAG, file_tag(file)), (CONTENT_LENGTH, length.into())],
            [(ACCEPT_RANGES, "bytes")],
            presentation(file),
            lifetime,
        )
    }
}

fn not_found(hint: String) -> Trouble {
    Error::new(Reason::FileNotFound, hint).into()
}

/// None for the whole file. An error for a range that has none of its bytes.
fn content_range(
    asked: ByteRange,
    Download { file, range, .. }: &Download,
) -> Result<Option<String>, Trouble> {
    // The suffix of an empty file is satisfiable, but the header cannot name it.
    if matches!((asked, file.size), (ByteRange::All, _) | (ByteRange::Last(1..), 0)) {
        return Ok(None);
    }
    if range.is_empty() {
        let hint = format!("the file has {} bytes: ask for a range within them", file.size);
        let size = format!("bytes */{}", file.size).try_into().expect("the text is ASCII");
        return Err(Trouble::new(StatusCode::RANGE_NOT_SATISFIABLE, Reason::BadRequest, hint)
            .with_header(CONTENT_RANGE, size));
    }
    Ok(Some(format!("bytes {}-{}/{}", range.start, range.end - 1, file.size)))
}

/// An error before the first byte gets a status. After a later one, `hyper` closes the connection.
async fn body(mut download: Download) -> Result<Body, Error> {
    let first = download.try_next().await?.unwrap_or_default();
    if first.len() as u64 == download.range.end - download.range.start {
        return Ok(first.into());
    }
    let rest =
        download.inspect_err(|error| tracing::warn!(%error, "a download failed; closing its connection"));
    Ok(Body::from_stream(stream::iter([Ok(first)]).chain(rest)))
}
