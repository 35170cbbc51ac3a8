//! A file as the body of a request, in every format that `ebla load` takes. It is never in memory as a whole.

use super::api::Call;
use super::body::{kind_of, status_of};
use super::limits::{BODY_CHUNKS_AHEAD, BODY_TIMEOUT, LOAD_BYTES_MIN, LOADS_MAX};
use super::query::Query;
use super::trouble::Trouble;
use crate::cli::{Ack, Load, LoadFormat, Wait};
use crate::load::load_body;
use crate::operations::load::LoadReport;
use crate::parse;
use axum::body::Body;
use axum::http::StatusCode;
use bytes::{Buf as _, Bytes};
use clap::ValueEnum as _;
use ebla_client::Reason;
use futures::StreamExt as _;
use std::io::{self, ErrorKind, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;

/// What to say of a format that is missing or unknown.
const FORMATS: &str = "give the format tsv, csv, jsonl or json";

/// Places for files that are loaded.
pub struct Places {
    free: Arc<Semaphore>,
    /// Whether a file found no place, and none was given back for it yet.
    is_wanted: AtomicBool,
}

impl Default for Places {
    fn default() -> Self {
        Self { free: Arc::new(Semaphore::new(LOADS_MAX)), is_wanted: AtomicBool::new(false) }
    }
}

impl Places {
    /// A place for as long as a file is loaded.
    ///
    /// # Errors
    /// 503 when all are taken. Then the next slow sender loses its place.
    fn take(&self) -> Result<OwnedSemaphorePermit, Trouble> {
        let place = Arc::clone(&self.free).try_acquire_owned();
        self.is_wanted.store(place.is_err(), Ordering::Relaxed);
        place.map_err(|_| {
            let hint = "this server is at its limit of concurrent loads: try again, or use another one";
            Trouble::new(StatusCode::SERVICE_UNAVAILABLE, Reason::Overloaded, hint)
        })
    }

    /// Whether a slow sender must give its place to another file. Only one must for each that found none.
    fn must_yield(&self) -> bool {
        self.is_wanted.swap(false, Ordering::Relaxed)
    }
}

/// `ebla load`.
pub async fn load(mut call: Call, body: Body) -> Result<LoadReport, Trouble> {
    let args = args(&mut call)?;
    call.query.end()?;
    let _place = call.site.loads().take()?;
    let client = call.client().await?;
    let (sender, chunks) = mpsc::channel(BODY_CHUNKS_AHEAD);
    let file = File { chunks, rest: Bytes::new(), is_whole: false };
    // The body comes while its first rows are written.
    let passing = pass_on(body, sender, || call.site.loads().must_yield());
    let (loaded, ()) = tokio::join!(load_body(client, args, Box::new(file)), passing);
    let (report, result) = loaded.map_err(trouble_of)?;
    let rejected = report.rejected;
    let trouble = match result {
        Ok(()) if rejected == 0 => return Ok(report),
        Ok(()) => {
            let hint = format!("{rejected} lines were rejected, all others are loaded: see `messages`");
            Trouble::new(StatusCode::UNPROCESSABLE_ENTITY, Reason::BadRequest, hint)
        }
        Err(error) => trouble_of(error),
    };
    let report = serde_json::json!(report);
    let fields = report.as_object().into_iter().flatten();
    Err(fields.fold(trouble, |trouble, (name, value)| trouble.with_field(name, value.clone())))
}

/// A file that cannot be read is the fault of the sender.
fn trouble_of(error: anyhow::Error) -> Trouble {
    match error.downcast_ref::<io::Error>() {
        Some(cause) => Trouble::new(status_of(cause.kind()), Reason::BadRequest, format!("{error:#}")),
        None => error.into(),
    }
}

/// The flags of the command, as fields of the query.
fn args(call: &mut Call) -> Result<Load, Trouble> {
    let table = call.parameters.next_text()?;
    let args = args_of(table, &mut call.query)?;
    if args.format.is_none() && !args.has_cells() {
        let hint = format!("cannot detect the format of the body: {FORMATS}, such as ?format=csv");
        return Err(Trouble::bad_request(hint));
    }
    Ok(args)
}

fn args_of(table: String, query: &mut Query) -> Result<Load, Trouble> {
    let number = |text: &str| text.parse().map_err(|_| "give a line number, or 0".to_owned());
    let format = |text: &str| LoadFormat::from_str(text, false).map_err(|_| FORMATS.to_owned());
    Ok(Load {
        table,
        file: PathBuf::from("-"),
        format: query.take("format", format)?,
        key_field: query.take_text("key_field")?,
        value_field: query.take_text("value_field")?,
        encoding: query.take("encoding", parse::encoding)?,
        separator: query.take("separator", parse::separator)?,
        header_row: query.take("header_row", number)?,
        short_rows: query.take_switch("short_rows")?,
        trust_quotes: query.take_switch("trust_quotes")?,
        ttl: query.take("ttl", parse::duration)?,
        round: query.take_switch("round")?,
        decimal: query.take("decimal", parse::decimal_sign)?,
        dates: query.take("dates", parse::date_order)?,
        null: query.take_text("null")?,
        escapes: query.take("escapes", Load::escapes)?,
        binary: query.take("binary", Load::binary)?,
        replace: query.take_switch("replace")?,
        dry_run: false,
        ack: Ack { ack: query.take("ack", parse::ack)? },
        wait: Wait::default(),
    })
}

/// How fast a body comes.
#[derive(Default)]
struct Pace {
    /// How long the server has waited for it since the last look.
    waited: Duration,
    /// What came in this time.
    bytes: usize,
}

impl Pace {
    /// Counts a chunk, and looks at times whether the sender is too slow.
    fn is_slow(&mut self, waited: Duration, bytes: usize) -> bool {
        self.waited += waited;
        self.bytes += bytes;
        if self.waited < BODY_TIMEOUT {
            return false;
        }
        std::mem::take(self).bytes < LOAD_BYTES_MIN
    }
}

/// Passes a body to the reader of a file. An empty chunk is its end: without one it was cut off. A slow sender
/// loses its place if it must yield it.
async fn pass_on(body: Body, file: mpsc::Sender<io::Result<Bytes>>, must_yield: impl Fn() -> bool) {
    let (mut chunks, mut pace) = (body.into_data_stream(), Pace::default());
    loop {
        let began = Instant::now();
        let next = tokio::select! {
            next = timeout(BODY_TIMEOUT, chunks.next()) => next,
            // The load has ended.
            () = file.closed() => return,
        };
        let bytes = match &next {
            Ok(Some(Ok(chunk))) => chunk.len(),
            _ => 0,
        };
        let is_slow = pace.is_slow(began.elapsed(), bytes);
        let chunk = match next {
            Ok(Some(Ok(_))) if is_slow && must_yield() => {
                let hint = "the upload is too slow while other loads are waiting: send it faster";
                Err(io::Error::new(ErrorKind::TimedOut, hint))
            }
            Ok(Some(Ok(chunk))) if chunk.is_empty() => continue,
            Ok(Some(chunk)) => chunk.map_err(|error| io::Error::new(kind_of(&error), error.to_string())),
            Ok(None) => Ok(Bytes::new()),
            Err(_) => Err(ErrorKind::TimedOut.into()),
        };
        let is_last = chunk.as_ref().map_or(true, Bytes::is_empty);
        if file.send(chunk).await.is_err() || is_last {
            return;
        }
    }
}

/// A body as a file. It is read on a thread that may wait.
struct File {
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    rest: Bytes,
    is_whole: bool,
}

impl Read for File {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() && !self.is_whole {
            let cut_off = || io::Error::new(ErrorKind::UnexpectedEof, "the body was cut off");
            self.rest = self.chunks.blocking_recv().ok_or_else(cut_off)??;
            self.is_whole = self.rest.is_empty();
        }
        let bytes = out.len().min(self.rest.len());
        self.rest.copy_to_slice(&mut out[..bytes]);
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::stream;

    /// What is read of a body with these chunks, of which the last may be an error.
    async fn read(chunks: Vec<io::Result<Bytes>>) -> io::Result<String> {
        let (sender, chunks_of_file) = mpsc::channel(1);
        let mut file = File { chunks: chunks_of_file, rest: Bytes::new(), is_whole: false };
        let reading = tokio::task::spawn_blocking(move || {
            let mut text = String::new();
            file.read_to_string(&mut text).map(|_| text)
        });
        pass_on(Body::from_stream(stream::iter(chunks)), sender, || true).await;
        reading.await.unwrap()
    }

    #[test]
    fn an_unknown_format_is_answered_with_the_known_ones() {
        let mut query = Query::parse("format=xml").unwrap();
        let refused = args_of("t".to_owned(), &mut query).unwrap_err();
        assert!(refused.object()["message"].to_string().contains("jsonl"));
        let mut query = Query::parse("format=csv&short_rows=true").unwrap();
        assert_eq!(args_of("t".to_owned(), &mut query).unwrap().format, Some(LoadFormat::Csv));
    }

    #[tokio::test]
    async fn a_body_is_read_as_a_file() {
        let chunks =
            |texts: &'static [&'static str]| texts.iter().map(|text| Ok(Bytes::from_static(text.as_bytes())));
        assert_eq!(read(chunks(&["a\t1\n", "", "b\t2"]).collect()).await.unwrap(), "a\t1\nb\t2");
        let cut: Vec<_> = chunks(&["a"]).chain([Err(ErrorKind::ConnectionReset.into())]).collect();
        assert!(read(cut).await.is_err());
    }

    #[test]
    fn one_slow_sender_yields_its_place_to_a_file_that_found_none() {
        let places = Places::default();
        let mut taken: Vec<_> = (0..LOADS_MAX).map(|_| places.take().unwrap()).collect();
        assert!(!places.must_yield(), "nobody waits");
        assert_eq!(places.take().unwrap_err().status(), StatusCode::SERVICE_UNAVAILABLE);
        assert!(places.must_yield() && !places.must_yield());
        let _ = places.take().unwrap_err();
        drop(taken.pop());
        let _place = places.take().unwrap();
        assert!(!places.must_yield(), "it has its place");
    }

    #[test]
    fn a_sender_is_slow_by_what_it_brings_while_the_server_waits() {
        let is_slow = |chunks: usize, bytes: usize| {
            let mut pace = Pace::default();
            (0..chunks).any(|_| pace.is_slow(Duration::from_secs(1), bytes))
        };
        assert!(is_slow(60, 1) && is_slow(60, 1_000));
        assert!(!is_slow(20, 1), "it has only begun");
        assert!(!is_slow(600, 40_000));
        let mut pace = Pace::default();
        assert!(!(0..10_000).any(|_| pace.is_slow(Duration::ZERO, 1)), "the cluster is slow, not the sender");
    }

    #[tokio::test]
    async fn a_request_that_ends_early_is_no_end_of_the_file() {
        let (sender, chunks) = mpsc::channel::<io::Result<Bytes>>(1);
        drop(sender);
        let mut file = File { chunks, rest: Bytes::new(), is_whole: false };
        let read = tokio::task::spawn_blocking(move || file.read(&mut [0])).await.unwrap();
        assert_eq!(read.unwrap_err().kind(), ErrorKind::UnexpectedEof);
    }
}
