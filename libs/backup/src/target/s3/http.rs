//! The HTTP client for buckets: it bounds no request by time, counts the bytes that move, and notes the time
//! at the bucket. Those who give credentials are asked with the same, and with less patience.

use super::line::Lines;
use super::proxy::{Proxies, is_tls};
use super::route::Routes;
use crate::limits::{CREDENTIALS_TIMEOUT, S3_CONNECT_TIMEOUT, S3_PIECE_BYTES, S3_TRANSFERS_MAX};
use crate::moved::Once;
use aws_sdk_s3::config::SharedHttpClient;
use aws_sdk_s3::primitives::{DateTime, DateTimeFormat, SdkBody};
use aws_smithy_runtime_api::client::http::{
    HttpConnector, HttpConnectorFuture, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use bytes::Bytes;
use ebla_proto::clock::whole_ms;
use http_body::{Body, Frame, SizeHint};
use hyper::header::{CONTENT_LENGTH, HeaderValue, PROXY_AUTHORIZATION};
use hyper::{Method, StatusCode};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::{ClientConfig, RootCertStore};
use std::error::Error;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

/// What time it is at the bucket, by its last answer.
#[derive(Clone, Default, Debug)]
pub(super) struct Clock(Arc<Mutex<Option<(Instant, u64)>>>);

impl Clock {
    /// Milliseconds since 1970; none if the bucket has never told.
    pub(super) fn now_ms(&self) -> Option<u64> {
        let (at, ms) = (*self.0.lock().unwrap_or_else(PoisonError::into_inner))?;
        Some(ms.saturating_add(whole_ms(at.elapsed())))
    }

    /// Takes the date of an answer, which leaves out what part of its second is over: all of it.
    fn set(&self, date: &str) {
        let date = DateTime::from_str(date, DateTimeFormat::HttpDate).ok();
        let ms = date.and_then(|date| u64::try_from(date.to_millis().ok()?).ok());
        if let Some(ms) = ms {
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), ms + 999));
        }
    }
}

/// How to speak TLS with all for whom `roots` vouch.
pub(super) fn tls(roots: RootCertStore) -> Result<Arc<ClientConfig>, rustls::Error> {
    let tls = ClientConfig::builder_with_provider(ebla_tls::provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(tls))
}

/// A client whose connections end after so much silence.
pub(super) fn client(
    tls: &Arc<ClientConfig>,
    proxies: Proxies,
    silence: Duration,
    clock: Clock,
) -> SharedHttpClient {
    let lines = Lines::new(silence, S3_CONNECT_TIMEOUT.min(silence));
    let routes = Routes { lines, tls: Arc::clone(tls), proxies: Arc::new(proxies) };
    let http = SharedHttpConnector::new(Http::new(routes, silence, clock));
    http_client_fn(move |_, _| http.clone())
}

/// A client for those who give credentials. The library says with each request how long it waits: a second
/// for an instance, which most machines have none of.
pub(super) fn credentials_client(tls: Arc<ClientConfig>, proxies: &Proxies) -> SharedHttpClient {
    let proxies = Arc::new(proxies.for_credentials());
    http_client_fn(move |limits, _| {
        let silence = limits.read_timeout().unwrap_or(CREDENTIALS_TIMEOUT);
        let connecting = limits.connect_timeout().unwrap_or(S3_CONNECT_TIMEOUT);
        let lines = Lines::new(silence, connecting);
        let routes = Routes { lines, tls: Arc::clone(&tls), proxies: Arc::clone(&proxies) };
        SharedHttpConnector::new(Http::new(routes, silence, Clock::default()))
    })
}

#[derive(Debug)]
struct Http {
    client: Client<HttpsConnector<Routes>, SdkBody>,
    proxies: Arc<Proxies>,
    clock: Clock,
}

impl Http {
    fn new(routes: Routes, silence: Duration, clock: Clock) -> Self {
        let (tls, proxies) = (Arc::clone(&routes.tls), Arc::clone(&routes.proxies));
        let lines = HttpsConnector::from((routes, tls));
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            // One that is about to end for its silence is not used again.
            .pool_idle_timeout(silence / 2)
            .pool_max_idle_per_host(2 * S3_TRANSFERS_MAX)
            .build(lines);
        Self { client, proxies, clock }
    }
}

impl HttpConnector for Http {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let counted = request.extension::<Once>().cloned();
        let mut request = match request.try_into_http1x() {
            Ok(request) => request,
            Err(error) => return HttpConnectorFuture::ready(Err(ConnectorError::user(error.into()))),
        };
        // Google Cloud Storage refuses a POST or PUT without a length, also if it has no body.
        if matches!(*request.method(), Method::POST | Method::PUT)
            && request.body().content_length() == Some(0)
        {
            request.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(0));
        }
        if let Some(counted) = counted {
            let whole = std::mem::replace(request.body_mut(), SdkBody::taken());
            *request.body_mut() =
                SdkBody::from_body_1_x(Pieces { whole, rest: Bytes::new(), taken: 0, counted });
        }
        // Inside a tunnel the server would see the credentials of the proxy.
        let proxy = self.proxies.of(request.uri()).ok().flatten().filter(|_| !is_tls(request.uri())).cloned();
        if let Some(authorization) = proxy.as_ref().and_then(|proxy| proxy.authorization.clone()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, authorization);
        }
        let (answer, clock) = (self.client.request(request), self.clock.clone());
        HttpConnectorFuture::new(async move {
            // Whatever fails between here and there may be gone at the next try.
            let answer = answer.await.map_err(|error| ConnectorError::io(error.into()))?;
            if let Some(proxy) =
                proxy.filter(|_| answer.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED)
            {
                return Err(ConnectorError::io(proxy.wants_credentials().into()));
            }
            if let Some(date) = answer.headers().get("date").and_then(|date| date.to_str().ok()) {
                clock.set(date);
            }
            let answer = HttpResponse::try_from(answer.map(SdkBody::from_body_1_x));
            answer.map_err(|error| ConnectorError::other(error.into(), None))
        })
    }
}

/// A body that leaves in small pieces, and counts them as the connection takes them.
struct Pieces {
    whole: SdkBody,
    /// What of the whole was taken out and has not left.
    rest: Bytes,
    taken: u64,
    counted: Once,
}

impl Body for Pieces {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if self.rest.is_empty() {
            let frame = match ready!(Pin::new(&mut self.whole).poll_frame(context)) {
                Some(Ok(frame)) => frame,
                end @ (None | Some(Err(_))) => return Poll::Ready(end),
            };
            match frame.into_data() {
                Ok(bytes) => self.rest = bytes,
                Err(other) => return Poll::Ready(Some(Ok(other))),
            }
        }
        let bytes = self.rest.len().min(S3_PIECE_BYTES);
        let piece = self.rest.split_to(bytes);
        self.taken += bytes as u64;
        self.counted.upto(self.taken);
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && Body::is_end_stream(&self.whole)
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.len() as u64;
        let whole = Body::size_hint(&self.whole);
        match whole.exact() {
            Some(bytes) => SizeHint::with_exact(rest + bytes),
            None => whole,
        }
    }
}
