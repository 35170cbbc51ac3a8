//! Points of series in the formats of other programs: InfluxDB line protocol in, and the remote storage of
//! Prometheus, in and out. `points/` says what these mean.

use super::answers::Answer;
use super::api::Call;
use super::body::{Capacity, Taken};
use super::limits::{
    BODY_TIMEOUT, POINTS_BYTES_MAX, POINTS_MEMORY_FACTOR, QUESTIONS_BYTES_MAX, READ_NAME_FACTOR,
    READ_POINT_BYTES, READ_POINTS_MAX, READ_SERIES_BYTES, READS_AT_ONCE, UNPACKED_AT_ONCE,
};
use super::trouble::Trouble;
use crate::output::counted;
use crate::parse;
use crate::points::labels::Labels;
use crate::points::selector::{Selector, Spellings, tell_apart};
use crate::points::weight::{Weighed, weight_of};
use crate::points::{lines, remote};
use axum::body::{Body, BodyDataStream, HttpBody as _};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE, USER_AGENT};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::IntoResponse as _;
use bytes::Bytes;
use ebla_client::{Client, Error, Hlc, Names, Points, Reason, SeriesPoints, SeriesQuery, WriteOptions};
use ebla_proto::clock::wall_us;
use flate2::read::MultiGzDecoder;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::collections::BTreeMap;
use std::convert::identity;
use std::io::Read as _;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::OwnedSemaphorePermit;

/// Fields in which clients of InfluxDB name a database and a user. Here the table and the token say that.
const FIELDS_OF_INFLUX: [&str; 8] = ["db", "rp", "consistency", "u", "p", "bucket", "org", "orgID"];

/// The first bytes of a gzip.
const GZIP: [u8; 2] = [0x1F, 0x8B];

/// Takes points as lines, as InfluxDB does.
///
/// # Errors
/// Names the first line that is none, or says which points are not written.
pub async fn write_lines(mut call: Call, body: Body) -> Answer {
    let table = call.parameters.next_text()?;
    let precision = call.query.take("precision", lines::Precision::parse)?.unwrap_or_default();
    let options = WriteOptions { ack: call.query.take("ack", parse::ack)? };
    for name in FIELDS_OF_INFLUX {
        let _ = call.query.take_bytes(name);
    }
    call.query.end()?;
    let is_zipped = is_packed(&call.headers, "gzip")?;
    let capacity = call.site.bodies().clone();
    let mut body = receive(&capacity, body, POINTS_BYTES_MAX).await?;
    let now_us = wall_us();
    let read = aside(move || {
        let is_zipped = is_zipped || body.bytes.starts_with(&GZIP);
        let bytes: Bytes =
            if is_zipped { unzipped(&mut body, &capacity)?.into() } else { body.bytes.clone() };
        let memory = POINTS_MEMORY_FACTOR * bytes.len();
        body.grow(&capacity, memory)?;
        // One letter of another code page does not spoil the numbers of all agents behind a proxy.
        let text = String::from_utf8_lossy(&bytes);
        let lines = lines::read(&text, precision, now_us, |more| body.grow(&capacity, memory + more))?;
        Ok((lines, body))
    });
    // The points keep their part of the memory until they are written.
    let (lines::Lines { points, rejected }, _body) = read.await?;
    let written = write(&call.client().await?, &table, points, options).await;
    let Some((number, why)) = rejected.first() else {
        return written.map(|()| StatusCode::NO_CONTENT.into_response());
    };
    let count = counted(rejected.len() as u64, "line was", "lines were");
    let hint = |others: &str| format!("{count} rejected wholly or in part, {others}. Line {number}: {why}");
    Err(match written {
        Ok(()) => in_part(Trouble::bad_request(hint("and everything else is written"))),
        Err(trouble) => with_more(trouble, &hint("too")),
    })
}

/// Takes a body. The rest of one that is refused is read and discarded for a while: many senders write all of it
/// before they read the status, and would see only a closed connection.
async fn receive(capacity: &Capacity, body: Body, bytes_max: usize) -> Result<Taken, Trouble> {
    let is_too_large = body.size_hint().lower() > bytes_max as u64;
    let chunks = Arc::new(Mutex::new(body.into_data_stream()));
    let share = |chunks: Arc<Mutex<BodyDataStream>>| {
        stream::poll_fn(move |context| {
            chunks.lock().unwrap_or_else(PoisonError::into_inner).poll_next_unpin(context)
        })
    };
    let taken = if is_too_large {
        Err(too_large(bytes_max))
    } else {
        capacity.take(Body::from_stream(share(Arc::clone(&chunks))), bytes_max).await
    };
    if taken.is_err() {
        let mut rest = share(chunks);
        let discard = async move { while let Some(Ok(_)) = rest.next().await {} };
        tokio::spawn(tokio::time::timeout(BODY_TIMEOUT, discard));
    }
    taken
}

/// Adds what else was wrong, if the sender must not send the same again. Otherwise it hears of that next time.
fn with_more(trouble: Trouble, more: &str) -> Trouble {
    if trouble.object()["error"].is_null() {
        return trouble;
    }
    let message = trouble.object()["message"].as_str().unwrap_or_default();
    let message = format!("{message}; {more}");
    in_part(trouble.with_field("message", message))
}

/// An error after which the sender must not send the same again. InfluxDB begins it with these words, and its
/// clients look for them.
fn in_part(trouble: Trouble) -> Trouble {
    let message = trouble.object()["message"].as_str().unwrap_or_default();
    let message = format!("partial write: {message}");
    trouble.with_field("error", message)
}

/// Whether the body is packed in this way.
///
/// # Errors
/// When it is packed in another one.
fn is_packed(headers: &HeaderMap, way: &str) -> Result<bool, Trouble> {
    let listed = headers.get_all(CONTENT_ENCODING).iter().map(|list| list.to_str().unwrap_or("unknown"));
    let encodings =
        listed.flat_map(|list| list.split(',')).map(|encoding| encoding.trim().to_ascii_lowercase());
    let encodings: Vec<String> =
        encodings.filter(|encoding| !matches!(&encoding[..], "" | "identity")).collect();
    let encoding = encodings.join(", ");
    if encoding.is_empty() || encoding == way || (encoding == "x-gzip" && way == "gzip") {
        return Ok(!encoding.is_empty());
    }
    let hint = format!("the body has the encoding {encoding:?}: send {way}");
    Err(Trouble::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, Reason::BadRequest, hint))
}

/// Takes samples as Prometheus sends them.
///
/// # Errors
/// Says which of them are not written.
pub async fn remote_write(mut call: Call, body: Body) -> Answer {
    let table = call.parameters.next_text()?;
    call.query.end()?;
    is_packed(&call.headers, "snappy")?;
    check_version(&call.headers)?;
    let ((points, left_out), _body) =
        decoded(call.site.bodies(), body, POINTS_BYTES_MAX, remote::points).await?;
    write(&call.client().await?, &table, points, WriteOptions::default()).await?;
    if let Some(why) = left_out {
        return Err(in_part(Trouble::bad_request(format!("{why}; all other samples are written"))));
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Version 2 has other messages. Read as those of version 1 they would have no samples.
fn check_version(headers: &HeaderMap) -> Result<(), Trouble> {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if !kind.contains("io.prometheus.write.v2") {
        return Ok(());
    }
    let hint = "samples are taken by version 1 of remote write only: set `protobuf_message: \
        prometheus.WriteRequest` at the sender";
    Err(Trouble::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, Reason::BadRequest, hint))
}

/// Answers the questions of Prometheus for samples.
///
/// # Errors
/// When the answer would be too long.
pub async fn remote_read(mut call: Call, body: Body) -> Answer {
    let table = call.parameters.next_text()?;
    let agent = call.headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default();
    let spellings = call.query.take("names", Spellings::parse)?.unwrap_or(Spellings::of_user_agent(agent));
    call.query.end()?;
    is_packed(&call.headers, "snappy")?;
    let decoding = decoded(call.site.bodies(), body, QUESTIONS_BYTES_MAX, identity::<remote::ReadRequest>);
    let (request, _body) = decoding.await?;
    let client = call.client().await?;
    let at = client.now(&table).await?;
    let (mut response, samples) = (remote::ReadResponse::default(), Samples::of(call.site.answers()));
    for query in request.queries {
        let time_us = query.time_us();
        let selector = aside(move || Selector::new(&query.matchers, spellings).map_err(Trouble::bad_request));
        let series = read(&client, (&table, at), (&selector.await?, time_us), &samples).await?;
        response.results.push(remote::QueryResult { series });
    }
    let compressed = aside(move || remote::encode(&response).map_err(Trouble::bad_request)).await?;
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf")),
        (CONTENT_ENCODING, HeaderValue::from_static("snappy")),
    ];
    Ok((headers, compressed).into_response())
}

/// Takes a message of Prometheus, and makes something of it. Its part of the memory comes with it.
async fn decoded<M, T>(
    capacity: &Capacity,
    body: Body,
    bytes_max: usize,
    make: fn(M) -> T,
) -> Result<(T, Taken), Trouble>
where
    M: Weighed + 'static,
    T: Send + 'static,
{
    let (mut body, capacity) = (receive(capacity, body, bytes_max).await?, capacity.clone());
    aside(move || {
        let bytes = remote::length(&body.bytes).map_err(Trouble::bad_request)?;
        if bytes > bytes_max {
            return Err(too_large(bytes_max));
        }
        body.grow(&capacity, POINTS_MEMORY_FACTOR * bytes)?;
        let message = remote::unpacked(&body.bytes).map_err(Trouble::bad_request)?;
        body.grow(&capacity, weight_of::<M>(&message))?;
        Ok((make(remote::decode(&message).map_err(Trouble::bad_request)?), body))
    })
    .await
}

/// How much was read for an answer, and its part of the memory.
struct Samples {
    capacity: Capacity,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    samples: usize,
    series_bytes: usize,
    part: Option<OwnedSemaphorePermit>,
}

impl Samples {
    fn of(capacity: &Capacity) -> Self {
        Self { capacity: capacity.clone(), held: Mutex::default() }
    }

    /// Counts more memory for series, and more samples.
    ///
    /// # Errors
    /// When the answer would be too long, or there is no space for it now.
    fn add(&self, series_bytes: usize, samples: usize) -> Result<(), Trouble> {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        held.series_bytes += series_bytes;
        held.samples += samples;
        if held.samples > READ_POINTS_MAX {
            return Err(too_many());
        }
        let bytes = held.samples * READ_POINT_BYTES + held.series_bytes;
        self.capacity.reserve(&mut held.part, bytes)
    }
}

async fn read(
    client: &Client,
    (table, at): (&str, Hlc),
    (selector, (from_us, to_us)): (&Selector, (u64, u64)),
    samples: &Samples,
) -> Result<Vec<remote::TimeSeries>, Trouble> {
    let mut selected = BTreeMap::<Bytes, Labels>::new();
    for prefix in selector.prefixes() {
        let prefix = Names::Prefix(Bytes::copy_from_slice(prefix.as_bytes()));
        let all = SeriesQuery { names: prefix, from_us, to_us, at: Some(at), ..SeriesQuery::default() };
        let keep = |listed: Vec<Bytes>| {
            for name in listed {
                if !selected.contains_key(&name)
                    && let Some(labels) = selector.select(&name)
                {
                    samples.add(READ_SERIES_BYTES.max(READ_NAME_FACTOR * name.len()), 0)?;
                    // A copy, so that the name does not keep its whole page of names in memory.
                    selected.insert(Bytes::copy_from_slice(&name), labels);
                }
            }
            Ok::<(), Trouble>(())
        };
        client.visit_series(table, &all, keep).await?;
    }
    tell_apart(&mut selected);
    let reads = selected.into_iter().map(|(name, labels)| {
        let one =
            SeriesQuery { names: Names::One(name), from_us, to_us, at: Some(at), ..SeriesQuery::default() };
        read_one(client, table, (one, labels), samples)
    });
    let parts: Vec<Option<remote::TimeSeries>> =
        stream::iter(reads).buffered(READS_AT_ONCE).try_collect().await?;
    Ok(parts.into_iter().flatten().collect())
}

/// A series as Prometheus takes it, with these labels; none if it has no points.
async fn read_one(
    client: &Client,
    table: &str,
    (one, labels): (SeriesQuery, Labels),
    samples: &Samples,
) -> Result<Option<remote::TimeSeries>, Trouble> {
    let mut parts = Vec::new();
    let keep = |part: SeriesPoints| {
        samples.add(0, part.points.len())?;
        parts.push(part.points);
        Ok::<(), Trouble>(())
    };
    client.visit_points(table, &one, keep).await?;
    if parts.is_empty() {
        return Ok(None);
    }
    Ok(Some(remote::answer(labels, &Points::merged(parts))))
}

/// Senders drop a body that gets 400. After 413 Telegraf sends it again in halves.
fn too_large(bytes_max: usize) -> Trouble {
    let hint = format!("the body has more than {bytes_max} bytes, as sent or unpacked: send less at once");
    Trouble::new(StatusCode::PAYLOAD_TOO_LARGE, Reason::BadRequest, hint)
}

fn too_many() -> Trouble {
    let hint =
        format!("the answer has more than {READ_POINTS_MAX} samples: ask for less time or fewer series");
    Trouble::new(StatusCode::UNPROCESSABLE_ENTITY, Reason::BadRequest, hint)
}

/// Writes points. Of several errors the one is told after which the sender should try again, if there is one:
/// points that are written twice count once.
async fn write(
    client: &Client,
    table: &str,
    points: Vec<SeriesPoints>,
    options: WriteOptions,
) -> Result<(), Trouble> {
    let unwritten = client.write_points(table, points, options).await?;
    let passing = unwritten.iter().find(|points| may_pass(&points.error));
    let Some(told) = passing.or(unwritten.first()) else { return Ok(()) };
    let points: usize = unwritten.iter().map(|unwritten| Points::len(&unwritten.points.points)).sum();
    let points = counted(points as u64, "point is", "points are");
    let what = format!("{points} not written; series \"{}\"", told.points.series.escape_ascii());
    let error = told.error.clone().context(what);
    if is_refused(&error) {
        return Err(in_part(error.into()));
    }
    if matches!(error.reason(), Reason::Reverted | Reason::RateLimited) {
        // Senders drop what they get any other status than 5xx for.
        return Err(Trouble::new(StatusCode::SERVICE_UNAVAILABLE, error.reason(), error.message()));
    }
    Err(error.into())
}

/// Whether the same points may be written later.
fn may_pass(error: &Error) -> bool {
    error.is_retryable() || !error.is_definite() || error.reason() == Reason::Reverted
}

/// Whether the points themselves are to blame.
fn is_refused(error: &Error) -> bool {
    matches!(error.reason(), Reason::BadRequest | Reason::PointTime)
}

/// Reads a body or makes one beside the threads that serve others: a long one takes a moment.
async fn aside<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Trouble> + Send + 'static,
) -> Result<T, Trouble> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(lost) => {
            let hint = format!("the server has not read the request to its end: {lost}");
            Err(Trouble::new(StatusCode::INTERNAL_SERVER_ERROR, Reason::Internal, hint))
        }
    }
}

/// Unpacks a body. Some kilobytes may become many megabytes, so it asks for memory on the way.
fn unzipped(body: &mut Taken, capacity: &Capacity) -> Result<Vec<u8>, Trouble> {
    let (packed, mut text) = (body.bytes.clone(), Vec::new());
    let mut gzip = MultiGzDecoder::new(&packed[..]);
    loop {
        let read = gzip.by_ref().take(UNPACKED_AT_ONCE).read_to_end(&mut text);
        if read.map_err(|error| Trouble::bad_request(format!("the body is not valid gzip: {error}")))? == 0 {
            return Ok(text);
        }
        if text.len() > POINTS_BYTES_MAX {
            return Err(too_large(POINTS_BYTES_MAX));
        }
        body.grow(capacity, POINTS_MEMORY_FACTOR * text.len())?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use std::io::Write as _;

    fn zipped(bytes: usize) -> Body {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(&vec![b'\n'; bytes]).unwrap();
        Body::from(gzip.finish().unwrap())
    }

    #[tokio::test]
    async fn what_is_unpacked_counts_in_memory() {
        let capacity = Capacity::default();
        let mut taken = Vec::new();
        for bytes in [POINTS_BYTES_MAX + 1, POINTS_BYTES_MAX, POINTS_BYTES_MAX] {
            taken.push(capacity.take(zipped(bytes), POINTS_BYTES_MAX).await.unwrap());
        }
        let mut long = taken.remove(0);
        let [first, second] = &mut taken[..] else { panic!("two are left") };
        assert_eq!(unzipped(first, &capacity).unwrap().len(), POINTS_BYTES_MAX);
        assert_eq!(unzipped(second, &capacity).unwrap_err().status(), StatusCode::SERVICE_UNAVAILABLE);
        taken.clear();
        assert_eq!(unzipped(&mut long, &capacity).unwrap_err().status(), StatusCode::PAYLOAD_TOO_LARGE);
    }

    #[tokio::test]
    async fn short_fields_with_long_results_count_in_memory() {
        let read = async |series: usize| {
            let message = [0x0a_u8, 0].repeat(series);
            let packed = snap::raw::Encoder::new().compress_vec(&message).unwrap();
            let capacity = Capacity::default();
            let read = decoded(&capacity, Body::from(packed), POINTS_BYTES_MAX, remote::points).await;
            read.map(|_| ()).map_err(|trouble| trouble.status())
        };
        assert_eq!(read(1_000).await, Ok(()));
        // They are one megabyte, and become some hundred.
        assert_eq!(read(600_000).await, Err(StatusCode::PAYLOAD_TOO_LARGE));
    }

    #[test]
    fn an_answer_has_no_more_series_than_the_memory() {
        let samples = Samples::of(&Capacity::default());
        assert!(samples.add(100_000 * READ_SERIES_BYTES, 1_000_000).is_ok());
        assert_eq!(
            samples.add(100_000 * READ_SERIES_BYTES, 0).unwrap_err().status(),
            StatusCode::PAYLOAD_TOO_LARGE
        );
    }

    fn headers(encoding: &'static str, kind: &'static str) -> HeaderMap {
        let encoding = (CONTENT_ENCODING, HeaderValue::from_static(encoding));
        HeaderMap::from_iter([encoding, (CONTENT_TYPE, HeaderValue::from_static(kind))])
    }

    #[test]
    fn a_body_that_would_be_misread_is_refused() {
        let packed = |encoding| is_packed(&headers(encoding, ""), "gzip").map_err(|trouble| trouble.status());
        assert_eq!(["gzip", "GZIP", "identity", ""].map(packed), [Ok(true), Ok(true), Ok(false), Ok(false)]);
        assert_eq!(["x-gzip", "identity, gzip"].map(packed), [Ok(true); 2]);
        assert_eq!(["zstd", "gzip, gzip"].map(packed), [Err(StatusCode::UNSUPPORTED_MEDIA_TYPE); 2]);
        assert!(check_version(&headers("snappy", "application/x-protobuf")).is_ok());
        let second = "application/x-protobuf;proto=io.prometheus.write.v2.Request";
        assert!(check_version(&headers("snappy", second)).is_err());
    }

    #[test]
    fn senders_are_told_whether_to_try_again() {
        let error = |reason| Error::new(reason, "no");
        assert!(may_pass(&error(Reason::Reverted)) && may_pass(&error(Reason::Unavailable)));
        assert!(!may_pass(&error(Reason::PointTime)) && is_refused(&error(Reason::PointTime)));
        let told = in_part(error(Reason::PointTime).into());
        assert_eq!(
            (told.status(), &told.object()["error"]),
            (StatusCode::BAD_REQUEST, &"partial write: no".into())
        );
        let told = with_more(told, "1 line was rejected");
        assert_eq!(told.object()["error"], "partial write: no; 1 line was rejected");
        let again = with_more(error(Reason::Unavailable).into(), "1 line was rejected");
        assert_eq!(again.object()["message"], "no");
    }
}
