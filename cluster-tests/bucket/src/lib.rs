//! A bucket for tests: a real S3 server (HTTP and HTTPS, signatures, multipart) in this process, over a
//! directory. It fails, is slow or shows another time when a test says so. Beside it runs the service that
//! gives a machine in a cloud its credentials.
//!
//! Both run on threads of their own, so that tests with and without a runtime can use them, and serve until
//! the process ends. They know nothing of backups.
//!
//! | File | What it holds |
//! |---|---|
//! | `server.rs`, `certificates.rs` | the port, plain or with TLS; the certificate of the server |
//! | `line.rs` | slow and dead connections |
//! | `uploads.rs` | uploads in parts that were begun and not ended |
//! | `instance.rs` | the service for credentials |
//! | `proxy.rs` | an HTTP proxy before one bucket |

mod certificates;
mod instance;
mod line;
mod proxy;
mod server;
mod uploads;

pub use instance::Instance;
pub use proxy::Proxy;

use hyper::body::Incoming;
use hyper::header::{DATE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use line::Speed;
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, HttpError};
use server::Connection;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::sync::Notify;
use uploads::Uploads;

/// Name of the one bucket.
pub const BUCKET: &str = "backups";

/// Name of the one account.
pub const ACCESS_KEY: &str = "EBLATESTACCOUNT";

/// What the account proves itself with; tests look that it appears nowhere.
pub const SECRET_KEY: &str = "ebla-test-secret-that-nobody-may-print";

/// A running server.
pub struct Bucket {
    address: SocketAddr,
    /// The authority of its certificate, as PEM, if it has one.
    authority: Option<String>,
    shared: Arc<Shared>,
}

/// What every connection shares.
struct Shared {
    service: S3Service,
    faults: Faults,
    speed: Speed,
    uploads: Uploads,
}

/// Chooses requests by their method and URI.
type Filter = Box<dyn FnMut(&str, &str) -> bool + Send>;

/// Gives a status and a body in place of the true answer, by the method and URI of a request.
type Interceptor = Box<dyn FnMut(&str, &str) -> Option<(u16, String)> + Send>;

/// What the server does wrong.
#[derive(Default)]
struct Faults {
    requests: AtomicU64,
    /// 0 for never.
    fail_every: AtomicU64,
    is_full: AtomicBool,
    is_locked: AtomicBool,
    refuses_deletes: AtomicBool,
    /// Seconds by which its clock is behind.
    behind_s: AtomicU64,
    held: Mutex<Option<Filter>>,
    released: Notify,
    interceptor: Mutex<Option<Interceptor>>,
}

impl Faults {
    fn holds(&self, request: &Request<Incoming>) -> bool {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        held.as_mut().is_some_and(|filter| filter(request.method().as_str(), &request.uri().to_string()))
    }

    fn intercepted(&self, request: &Request<Incoming>) -> Option<Response<Body>> {
        let mut interceptor = self.interceptor.lock().unwrap_or_else(PoisonError::into_inner);
        let (status, body) = interceptor.as_mut()?(request.method().as_str(), &request.uri().to_string())?;
        Response::builder().status(status).body(Body::from(body)).ok()
    }
}

impl Bucket {
    /// Starts a server that keeps its objects in `dir`.
    ///
    /// # Errors
    /// When the directory or the port cannot be had.
    pub fn start(dir: &Path) -> io::Result<Self> {
        let shared = shared(dir)?;
        let address = server::start(None, shared.speed.clone(), connections(&shared))?;
        Ok(Self { address, authority: None, shared })
    }

    /// The same under TLS, with a certificate by an authority that nobody else knows.
    ///
    /// # Errors
    /// When the directory, the port or the certificate cannot be had.
    pub fn start_tls(dir: &Path) -> io::Result<Self> {
        let shared = shared(dir)?;
        let (tls, authority) = certificates::server()?;
        let address = server::start(Some(tls), shared.speed.clone(), connections(&shared))?;
        Ok(Self { address, authority: Some(authority), shared })
    }

    /// `http://127.0.0.1:PORT`.
    #[must_use]
    pub fn endpoint(&self) -> String {
        let scheme = if self.authority.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    /// URL of a place for backups under `prefix`; needs nothing but credentials, and under TLS
    /// the authority.
    #[must_use]
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}?endpoint={}", self.endpoint())
    }

    /// The authority of its certificate, as PEM; empty without TLS.
    #[must_use]
    pub fn authority(&self) -> &str {
        self.authority.as_deref().unwrap_or_default()
    }

    /// What a process needs in its environment.
    #[must_use]
    pub fn environment(&self) -> [(&'static str, String); 2] {
        [("AWS_ACCESS_KEY_ID", ACCESS_KEY.to_owned()), ("AWS_SECRET_ACCESS_KEY", SECRET_KEY.to_owned())]
    }

    /// Lets every nth request fail, in turn with `503 SlowDown` and a cut connection; 0 ends it.
    pub fn fail_every(&self, n: u64) {
        self.shared.faults.fail_every.store(n, Ordering::Relaxed);
    }

    /// Lets every upload fail as on a full disk, or no longer.
    pub fn set_full(&self, is_full: bool) {
        self.shared.faults.is_full.store(is_full, Ordering::Relaxed);
    }

    /// Refuses objects and parts without `Content-MD5`, as a bucket with Object Lock does.
    pub fn lock(&self) {
        self.shared.faults.is_locked.store(true, Ordering::Relaxed);
    }

    /// Refuses every delete, as the policy of a write-once bucket does.
    pub fn refuse_deletes(&self) {
        self.shared.faults.refuses_deletes.store(true, Ordering::Relaxed);
    }

    /// Reads so many bytes per second on every connection; 0 for as fast as it goes.
    pub fn slow_down(&self, bytes_per_s: u64) {
        self.shared.speed.set(Some(bytes_per_s));
    }

    /// Takes connections, and then neither reads nor answers.
    pub fn fall_silent(&self) {
        self.shared.speed.set(None);
    }

    /// Holds the requests that `filter` chooses by method and URI, until [`Self::release`].
    pub fn hold(&self, filter: impl FnMut(&str, &str) -> bool + Send + 'static) {
        *self.shared.faults.held.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(filter));
    }

    /// Fails the held requests with `503 SlowDown`, and holds no more.
    pub fn release(&self) {
        *self.shared.faults.held.lock().unwrap_or_else(PoisonError::into_inner) = None;
        self.shared.faults.released.notify_waiters();
    }

    /// Answers with the status and body that `interceptor` returns for a method and URI, if it returns any.
    /// It replaces the previous interceptor.
    pub fn intercept(&self, interceptor: impl FnMut(&str, &str) -> Option<(u16, String)> + Send + 'static) {
        *self.shared.faults.interceptor.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(Box::new(interceptor));
    }

    /// Sets the clock of its answers behind that of this machine. Times of objects are those of their
    /// files.
    pub fn set_clock_behind(&self, behind: Duration) {
        self.shared.faults.behind_s.store(behind.as_secs(), Ordering::Relaxed);
    }

    /// Keys of uploads in parts that were begun and not ended.
    #[must_use]
    pub fn open_uploads(&self) -> Vec<String> {
        self.shared.uploads.open().into_iter().map(|(key, _)| key).collect()
    }

    /// Requests so far.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.shared.faults.requests.load(Ordering::Relaxed)
    }
}

/// An authority that no server here is known by, as PEM.
///
/// # Errors
/// When no key can be made.
pub fn other_authority() -> io::Result<String> {
    certificates::authority().map(|(_, pem)| pem).map_err(io::Error::other)
}

fn shared(dir: &Path) -> io::Result<Arc<Shared>> {
    std::fs::create_dir_all(dir.join(BUCKET))?;
    let files = s3s_fs::FileSystem::new(dir).map_err(|error| io::Error::other(format!("{error:?}")))?;
    let mut builder = S3ServiceBuilder::new(files);
    builder.set_auth(SimpleAuth::from_single(ACCESS_KEY, SECRET_KEY));
    let (faults, speed, uploads) = (Faults::default(), Speed::default(), Uploads::new(dir));
    Ok(Arc::new(Shared { service: builder.build(), faults, speed, uploads }))
}

/// Work on a connection.
type Served = Pin<Box<dyn Future<Output = ()> + Send>>;

/// What is done with every connection.
fn connections(shared: &Arc<Shared>) -> impl Fn(Connection) -> Served + Send + 'static {
    let shared = Arc::clone(shared);
    move |connection| {
        let shared = Arc::clone(&shared);
        let answer = service_fn(move |request| dated(request, Arc::clone(&shared)));
        Box::pin(connection.serve(answer))
    }
}

/// An answer with the time of the bucket.
async fn dated(request: Request<Incoming>, shared: Arc<Shared>) -> Result<Response<Body>, HttpError> {
    let mut answer = answer(request, &shared).await?;
    let behind = Duration::from_secs(shared.faults.behind_s.load(Ordering::Relaxed));
    let now = httpdate::fmt_http_date(SystemTime::now() - behind);
    let now = HeaderValue::try_from(now).map_err(|error| HttpError::from_std_error(Box::new(error)))?;
    answer.headers_mut().insert(DATE, now);
    Ok(answer)
}

async fn answer(request: Request<Incoming>, shared: &Shared) -> Result<Response<Body>, HttpError> {
    let Shared { service, faults, uploads, .. } = shared;
    let number = faults.requests.fetch_add(1, Ordering::Relaxed) + 1;
    let every = faults.fail_every.load(Ordering::Relaxed);
    if every > 0 && number.is_multiple_of(every) {
        if (number / every).is_multiple_of(2) {
            return Err(HttpError::from_std_error(Box::new(io::Error::other("a fault of the test"))));
        }
        return Ok(refusal(StatusCode::SERVICE_UNAVAILABLE, "SlowDown"));
    }
    if let Some(answer) = faults.intercepted(&request) {
        return Ok(answer);
    }
    let released = faults.released.notified();
    if faults.holds(&request) {
        released.await;
        return Ok(refusal(StatusCode::SERVICE_UNAVAILABLE, "SlowDown"));
    }
    let is_upload = matches!(*request.method(), Method::PUT | Method::POST);
    if is_upload && faults.is_full.load(Ordering::Relaxed) {
        return Ok(refusal(StatusCode::INSUFFICIENT_STORAGE, "XMinioStorageFull"));
    }
    // As Google Cloud Storage does.
    if is_upload && !request.headers().contains_key("content-length") {
        return Ok(refusal(StatusCode::LENGTH_REQUIRED, "MissingContentLength"));
    }
    let lacks_checksum = request.method() == Method::PUT && !request.headers().contains_key("content-md5");
    if lacks_checksum && faults.is_locked.load(Ordering::Relaxed) {
        return Ok(refusal(StatusCode::BAD_REQUEST, "InvalidRequest"));
    }
    if request.method() == Method::DELETE && faults.refuses_deletes.load(Ordering::Relaxed) {
        return Ok(refusal(StatusCode::FORBIDDEN, "AccessDenied"));
    }
    if request.method() == Method::GET && Uploads::is_list(request.uri()) {
        return Ok(uploads.list(request.uri()));
    }
    let begins = request.method() == Method::POST && Uploads::is_begin(request.uri());
    let uri = request.uri().clone();
    let answer = hyper::service::Service::call(service, request).await?;
    if begins { Ok(uploads.note(&uri, answer).await) } else { Ok(answer) }
}

fn refusal(status: StatusCode, code: &str) -> Response<Body> {
    let text = format!(
        "<?xml version=\"1.0\"?><Error><Code>{code}</Code><Message>a fault of the test</Message></Error>"
    );
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    response
}
