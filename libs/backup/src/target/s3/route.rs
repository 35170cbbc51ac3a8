//! Connections to a server, directly or through a proxy.
//!
//! | Request | Through a proxy |
//! |---|---|
//! | `https://` | a tunnel (`CONNECT`, RFC 9110 9.3.6). TLS runs inside it, up to the server |
//! | `http://` | the proxy gets the request with its whole URL (RFC 9112 3.2.2) |
//!
//! `CONNECT` is sent with hyper. The `Tunnel` of hyper-util does not report the status of the answer, which
//! decides whether the request is retried.

use super::line::{Failure, Line, Lines};
use super::proxy::{Proxies, Proxy, ProxyRefusal, is_tls, port_of};
use crate::limits::PROXY_HEAD_BYTES_MAX;
use futures::future::BoxFuture;
use hyper::client::conn::http1;
use hyper::header::{HOST, PROXY_AUTHORIZATION};
use hyper::upgrade::{self, Upgraded};
use hyper::{Request, Uri, rt};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use std::sync::Arc;
use std::task::{Context, Poll};
use tower::{Service, ServiceExt as _};

/// A connection. It has TLS if it leads to a proxy with an `https://` URL.
type Stream = MaybeHttpsStream<TokioIo<Line>>;

/// Makes connections. TLS with the server is the work of the caller.
#[derive(Clone, Debug)]
pub(super) struct Routes {
    pub lines: Lines,
    pub tls: Arc<ClientConfig>,
    pub proxies: Arc<Proxies>,
}

/// An error between this process and a proxy.
#[derive(Debug, thiserror::Error)]
#[error("cannot connect through the proxy {uri} of {variable}")]
struct ProxyFailure {
    uri: Uri,
    variable: &'static str,
    source: Failure,
}

impl Service<Uri> for Routes {
    type Response = Stream;
    type Error = Failure;
    type Future = BoxFuture<'static, Result<Stream, Failure>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let Self { lines, tls, proxies } = self.clone();
        let proxy = match proxies.of(&to) {
            Ok(Some(proxy)) => proxy.clone(),
            Ok(None) => {
                let connecting = self.lines.call(to);
                return Box::pin(async move { Ok(MaybeHttpsStream::Http(connecting.await?)) });
            }
            Err(refusal) => return Box::pin(async move { Err(refusal.into()) }),
        };
        let lines = if is_tls(&to) { lines } else { lines.forwarding() };
        let connecting: Self::Future =
            Box::pin(HttpsConnector::from((lines, tls)).oneshot(proxy.uri.clone()));
        Box::pin(async move {
            let connected = match connecting.await {
                Ok(stream) if is_tls(&to) => tunnel(stream, &proxy, &to).await.and_then(into_stream),
                other => other,
            };
            connected
                .map_err(|source| ProxyFailure { uri: proxy.uri, variable: proxy.variable, source }.into())
        })
    }
}

/// Asks a proxy for a tunnel to a server.
async fn tunnel<S>(stream: S, proxy: &Proxy, to: &Uri) -> Result<Upgraded, Failure>
where
    S: rt::Read + rt::Write + Unpin + Send + 'static,
{
    let server = format!("{}:{}", to.host().unwrap_or_default(), port_of(to));
    let mut request = Request::connect(&server).header(HOST, &server).body(String::new())?;
    if let Some(authorization) = &proxy.authorization {
        request.headers_mut().insert(PROXY_AUTHORIZATION, authorization.clone());
    }
    let mut http = http1::Builder::new();
    http.title_case_headers(true)
        .max_buf_size(PROXY_HEAD_BYTES_MAX)
        .ignore_invalid_headers_in_responses(true);
    let (mut sender, connection) = http.handshake(stream).await?;
    let answer = sender.send_request(request);
    // The task ends with the upgrade, or when this function ends. The answer carries its errors.
    tokio::spawn(connection.with_upgrades());
    let answer = match answer.await {
        Err(error) if error.is_parse() => {
            return Err(ProxyRefusal("its answer is not HTTP: name an HTTP proxy".to_owned()).into());
        }
        answer => answer?,
    };
    match answer.status().as_u16() {
        200..=299 => Ok(upgrade::on(answer).await?),
        407 => Err(proxy.wants_credentials().into()),
        status @ (408 | 429 | 500..) => Err(format!("it answers {status} for {server}").into()),
        status => {
            let what =
                format!("it answers {status} for {server}: allow that host there, or add it to NO_PROXY");
            Err(ProxyRefusal(what).into())
        }
    }
}

/// Takes the connection back from hyper. In TLS the client sends first, so nothing may follow the answer.
fn into_stream(tunnel: Upgraded) -> Result<Stream, Failure> {
    let parts = tunnel.downcast::<Stream>().expect("hyper was given a stream of this type");
    if !parts.read_buf.is_empty() {
        return Err("it sent data before the TLS handshake".into());
    }
    Ok(parts.io)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use tokio::io::{AsyncRead, AsyncReadExt as _};

    /// Asks a proxy that sends `answer`. Returns the request, and the bytes that arrive in the tunnel.
    #[tokio::main(flavor = "current_thread")]
    async fn ask(mut answer: impl AsyncRead + Unpin) -> (String, Result<String, Failure>) {
        let proxies = Proxies::read(|name| (name == "HTTPS_PROXY").then(|| "ann:p%40ss@a:1".to_owned()));
        let (to, (near, mut far)) = (Uri::from_static("https://s3.test/x"), tokio::io::duplex(1_024));
        let proxy = async move {
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                request.push(far.read_u8().await.unwrap().into());
            }
            // The client may hang up first.
            let _ = tokio::io::copy(&mut answer, &mut far).await;
            request
        };
        let client = async {
            let tunnel = tunnel(TokioIo::new(near), proxies.of(&to)?.unwrap(), &to).await?;
            let mut rest = String::new();
            TokioIo::new(tunnel).read_to_string(&mut rest).await?;
            Ok(rest)
        };
        tokio::join!(proxy, client)
    }

    #[test]
    fn the_head_ends_at_its_empty_line() {
        let wanted = "CONNECT s3.test:443 HTTP/1.1\r\nHost: s3.test:443\r\nProxy-Authorization: Basic YW5uOnBAc3M=\r\n\r\n";
        for answer in ["HTTP/1.0 200 Connection established\r\nVia: a\r\n\r\nrest", "HTTP/1.1 200\n\nrest"] {
            let (request, rest) = ask(answer.as_bytes());
            assert_eq!((&request[..], &rest.unwrap()[..]), (wanted, "rest"));
        }
        for start in ["", "HTTP/1.1 200 OK\r\nVia: "] {
            let endless = ask(start.as_bytes().chain(tokio::io::repeat(b'a'))).1.unwrap_err();
            assert!(endless.is::<ProxyRefusal>(), "{endless}");
        }
    }

    #[test]
    fn the_status_decides_whether_a_request_is_retried() {
        let cases =
            [(403, "NO_PROXY", false), (407, "credentials", false), (429, "429", true), (503, "503", true)];
        for (status, cause, is_retried) in cases {
            let answer = format!("HTTP/1.1 {status} No\r\nContent-Length: 2\r\n\r\nno");
            let error = ask(answer.as_bytes()).1.unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
            assert_eq!(!error.is::<ProxyRefusal>(), is_retried, "{error}");
        }
    }

    proptest! {
        #[test]
        fn garbage_is_an_error(bytes: Vec<u8>) {
            let answer = [&bytes[..], b"\r\n\r\n"].concat();
            prop_assert!(ask(&answer[..]).1.is_err());
        }
    }
}
