//! Connections, CORS, and the headers of every response.

use crate::call::text;
use crate::error::{Result, refusal};
use crate::limits::{HEAD_TIMEOUT, LINGER};
use crate::reply::Reply;
use crate::service::Service;
use crate::{Guard, Settings};
use ebla_gateway::{ConnectionLimit, Incoming, Port};
use ebla_tls::Transport;
use hyper::body::{Body as _, Incoming as Body};
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{HeaderMap, Method, Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use s3s::StdError;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use tokio::io::{copy, sink};
use tokio::net::TcpListener;
use tokio::time::timeout;

struct Gateway {
    service: Service,
    transport: Transport,
    needs_tls: bool,
    guard: Guard,
}

/// Serves the API until the port is stopped.
#[must_use]
pub fn start(listener: TcpListener, limit: ConnectionLimit, settings: Settings) -> Port {
    let Settings { accounts, transport, needs_tls, credentials, domains, guard, host_guard, page_guard } =
        settings;
    let service = Service::new(accounts, credentials, &domains, [host_guard, page_guard]);
    let gateway = Arc::new(Gateway { service, transport, needs_tls, guard });
    Port::start(listener, "s3", limit, move |incoming| Arc::clone(&gateway).attend(incoming))
}

impl Gateway {
    async fn attend(self: Arc<Self>, incoming: Incoming) -> Result<(), StdError> {
        let (is_local, mut stop) =
            (incoming.address.ip().to_canonical().is_loopback(), incoming.stop_signal());
        let mut connection = incoming.handshake(&self.transport).await?;
        let lacks_tls = self.needs_tls && connection.is_plain() && !is_local;
        let service = service_fn(move |request| Arc::clone(&self).respond(request, lacks_tls));
        let mut http = Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
        {
            let mut serving = pin!(http.serve_connection(TokioIo::new(&mut connection), service));
            tokio::select! {
                served = &mut serving => served?,
                () = stop.requested() => {
                    serving.as_mut().graceful_shutdown();
                    return Ok(serving.await?);
                }
            }
        }
        let mut discarded = sink();
        tokio::select! {
            _ = timeout(LINGER, copy(&mut connection, &mut discarded)) => Ok(()),
            () = stop.requested() => Ok(()),
        }
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Body>,
        lacks_tls: bool,
    ) -> Result<Response<s3s::Body>, Infallible> {
        let has_body = !request.body().is_end_stream();
        let expects = request.headers().contains_key(header::EXPECT);
        let mut reply = self.guarded(request, lacks_tls).await.unwrap_or_else(Reply::from);
        // A refused body may be unread. An empty one gets no `100 Continue`, after which botocore hangs in its next request.
        let closes = if has_body { !reply.status.is_success() } else { expects };
        if closes {
            reply.set("connection", "close");
        }
        let Reply { status, mut headers, body } = reply;
        let policy = ebla_files::web::policy(text(&headers, "content-type").unwrap_or_default());
        headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(header::VARY, HeaderValue::from_static("origin"));
        let mut response = Response::new(body);
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Ok(response)
    }

    async fn guarded(&self, request: Request<Body>, lacks_tls: bool) -> Result<Reply> {
        if lacks_tls {
            return Err(refusal!(AccessDenied, "this port needs TLS: use an endpoint with https://"));
        }
        let (head, body) = request.into_parts();
        (self.guard)(&head.headers).map_err(|message| refusal!(AccessDenied, "{message}"))?;
        let origin = head.headers.get(header::ORIGIN).cloned();
        let mut reply = if origin.is_some() && head.method == Method::OPTIONS {
            preflight(&head.headers)
        } else {
            self.service.call(head, body.into()).await.unwrap_or_else(Reply::from)
        };
        if let Some(origin) = origin {
            reply.headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            reply.set("access-control-expose-headers", "*");
        }
        Ok(reply)
    }
}

fn preflight(headers: &HeaderMap) -> Reply {
    let mut reply = Reply::default();
    reply.set("access-control-allow-methods", "GET, HEAD, PUT, POST, DELETE");
    if let Some(names) = headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        reply.headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    reply
}
