//! Connections to a server, directly or through a proxy.
//!
//! | Request | Through a proxy |
//! |---|---|
//! | `https://` | a tunnel (`CONNECT`, RFC 9110 9.3.6). TLS runs inside it, up to the server |
//! | `http://` | the proxy gets the request with its whole URL (RFC 9112 3.2.2) |

use super::line::{Failure, Line, Lines};
use super::proxy::{Proxies, Proxy, ProxyRefusal, is_tls, port_of};
use crate::limits::PROXY_HEAD_BYTES_MAX;
use futures::future::BoxFuture;
use hyper::Uri;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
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
                Ok(stream) if is_tls(&to) => tunnel(stream, &proxy, &to).await,
                other => other,
            };
            connected
                .map_err(|source| ProxyFailure { uri: proxy.uri, variable: proxy.variable, source }.into())
        })
    }
}

/// Asks a proxy for a tunnel to a server.
async fn tunnel(stream: Stream, proxy: &Proxy, to: &Uri) -> Result<Stream, Failure> {
    let server = format!("{}:{}", to.host().unwrap_or_default(), port_of(to));
    let mut request = format!("CONNECT {server} HTTP/1.1\r\nHost: {server}\r\n").into_bytes();
    if let Some(authorization) = &proxy.authorization {
        request.extend([b"Proxy-Authorization: ", authorization.as_bytes(), b"\r\n"].concat());
    }
    request.extend(b"\r\n");
    let mut stream = TokioIo::new(stream);
    stream.write_all(&request).await?;
    stream.flush().await?;
    match read_status(&mut stream).await? {
        200..=299 => Ok(stream.into_inner()),
        407 => Err(proxy.wants_credentials().into()),
        status @ (408 | 429 | 500..) => Err(format!("it answers {status} for {server}").into()),
        status => {
            let what =
                format!("it answers {status} for {server}: allow that host there, or add it to NO_PROXY");
            Err(ProxyRefusal(what).into())
        }
    }
}

/// Reads the head of an answer and returns its status. It reads single bytes, because the bytes after the
/// head belong to the tunnel.
async fn read_status(stream: &mut (impl AsyncRead + Unpin)) -> Result<u16, Failure> {
    let mut head = Vec::new();
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
        if head.len() >= PROXY_HEAD_BYTES_MAX {
            return Err(ProxyRefusal("its answer is too long: name an HTTP proxy".to_owned()).into());
        }
        head.push(stream.read_u8().await?);
    }
    let head = String::from_utf8_lossy(&head);
    let status = head.strip_prefix("HTTP/1.").and_then(|rest| rest.split_whitespace().nth(1)?.parse().ok());
    status.ok_or_else(|| ProxyRefusal("its answer is not HTTP: name an HTTP proxy".to_owned()).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::executor::block_on;
    use proptest::prelude::*;

    #[test]
    fn the_head_ends_at_its_empty_line() {
        for answer in ["HTTP/1.0 200 Connection established\r\nVia: a\r\n\r\nrest", "HTTP/1.1 200\n\nrest"] {
            let mut bytes = answer.as_bytes();
            assert_eq!((block_on(read_status(&mut bytes)).unwrap(), bytes), (200, &b"rest"[..]));
        }
        let endless = block_on(read_status(&mut tokio::io::repeat(b'a'))).unwrap_err();
        assert!(endless.is::<ProxyRefusal>(), "{endless}");
    }

    proptest! {
        #[test]
        fn garbage_is_an_error(bytes: Vec<u8>) {
            let answer = [&bytes[..], b"\r\n\r\n"].concat();
            prop_assert!(block_on(read_status(&mut &answer[..])).is_err());
        }
    }
}
