//! Which web pages may call. A browser lets every page send requests to every server that it reaches, also to
//! one on the same machine or behind the same firewall. It says in a header which page it was.
//!
//! - Pages of this server may call, and pages of the origins that an operator has named.
//! - A page may give its own name the address of this server, and then counts as one of its pages. So where
//!   the server asks for no access tokens, callers must use a name that no stranger can have. Where it does,
//!   this does not matter: browsers keep tokens by name.
//! - Monitoring reads the pages about the process by any name. So only browsers on the same machine must use
//!   a known one there: every page knows their address, 127.0.0.1.

use super::trouble::Trouble;
use axum::extract::Request;
use axum::http::header::{
    ACCEPT, ACCEPT_LANGUAGE, ACCEPT_RANGES, CONTENT_RANGE, DATE, ETAG, HOST, ORIGIN, REFERER, RETRY_AFTER,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::response::Response;
use ebla_client::Reason;
use ebla_tls::host_of;
use futures::FutureExt as _;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::LazyLock;
use std::time::Duration;
use tower::{Layer as _, ServiceExt as _, service_fn};
use tower_http::cors::{AllowOrigin, CorsLayer};

/// Headers that pages of other origins may send.
const SENT: [&str; 20] = [
    "authorization",
    "cache-control",
    "content-digest",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "digest",
    "ebla-meta",
    "expires",
    "idempotency-key",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "last-event-id",
    "range",
    "repr-digest",
];

/// Allows the origin of any request, so [`Origins::judge`] must come first. CORS alone would not do: it hides
/// the response from a page, but the write happens.
static CORS: LazyLock<CorsLayer> = LazyLock::new(|| {
    CorsLayer::new()
        .allow_origin(AllowOrigin::mirror_request())
        .allow_credentials(true)
        .allow_methods([Method::GET, Method::PUT, Method::POST, Method::DELETE])
        .allow_headers(SENT.map(HeaderName::from_static))
        .expose_headers([ETAG, RETRY_AFTER, ACCEPT_RANGES, CONTENT_RANGE, DATE, super::rows::EXPIRES_MS])
        .max_age(Duration::from_secs(600))
});

/// The origins whose pages may call, and the names of this server.
#[derive(Clone, Default, Debug)]
pub struct Origins {
    allowed: Vec<String>,
    names: Vec<String>,
}

impl Origins {
    /// Allows these origins, such as `https://app.example.net`. The server is also known by the hosts of
    /// `addresses`.
    pub fn new<'a>(allowed: &[String], addresses: impl IntoIterator<Item = &'a str>) -> Self {
        let name = |host: &str| host_of(host).to_ascii_lowercase();
        let hosts = allowed.iter().filter_map(|origin| origin.split_once("://"));
        let of_pages = hosts.map(|(_, host)| name(host));
        let names = of_pages.chain(addresses.into_iter().map(name)).collect();
        Self { allowed: allowed.to_vec(), names }
    }

    /// The other origin whose page made a request, if one did.
    ///
    /// # Errors
    /// 403 for a page that may not call.
    pub fn judge(&self, headers: &HeaderMap) -> Result<Option<HeaderValue>, Trouble> {
        let Some(origin) = headers.get(ORIGIN) else { return Ok(None) };
        let text = origin.to_str().unwrap_or_default();
        if is_own(text, headers) {
            return Ok(None);
        }
        if self.allowed.iter().any(|allowed| allowed == text) {
            return Ok(Some(origin.clone()));
        }
        let hint = format!("the origin {text} is not allowed: start the server with --http-origins {text}");
        Err(Trouble::new(StatusCode::FORBIDDEN, Reason::PermissionDenied, hint))
    }

    /// Whether a request comes from a page that may not call. Its images, media and scripts send no `Origin`.
    pub fn is_from_stranger(&self, headers: &HeaderMap) -> bool {
        foreign_page(headers).is_some_and(|page| self.allowed.iter().all(|allowed| allowed != page))
    }

    /// Insists on a name of this server that no stranger can have. For servers that ask for no tokens.
    ///
    /// # Errors
    /// 421 for another name.
    pub fn check_name(&self, headers: &HeaderMap) -> Result<(), Trouble> {
        // Browsers always send it.
        let Some(host) = headers.get(HOST) else { return Ok(()) };
        let host = host.to_str().unwrap_or_default();
        let name = host_of(host).to_ascii_lowercase();
        let is_address = name.parse::<IpAddr>().is_ok();
        if is_address || !name.contains('.') || name.ends_with(".localhost") || self.names.contains(&name) {
            return Ok(());
        }
        let hint = format!(
            "the host name {name:?} is refused to prevent DNS rebinding: use the IP address, or start the \
             server with --http-origins http://{host}"
        );
        Err(Trouble::new(StatusCode::MISDIRECTED_REQUEST, Reason::PermissionDenied, hint))
    }

    /// The same for browsers on this machine only.
    ///
    /// # Errors
    /// 421 for another name.
    pub fn check_browser(&self, headers: &HeaderMap, address: SocketAddr) -> Result<(), Trouble> {
        if is_browser(headers) && address.ip().to_canonical().is_loopback() {
            self.check_name(headers)
        } else {
            Ok(())
        }
    }
}

/// A proxy in front of the server may have changed the scheme.
fn is_own(origin: &str, headers: &HeaderMap) -> bool {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    origin.split_once("://").zip(host).is_some_and(|((_, page), host)| page.eq_ignore_ascii_case(host))
}

/// The origin of the page that made a request, unless it is a page of this server. An image or a link names it only in
/// `Referer`. A page that hides it has the origin `null`.
pub fn foreign_page(headers: &HeaderMap) -> Option<&str> {
    let page = headers.get(ORIGIN).or(headers.get(REFERER)).map(|page| page.to_str().unwrap_or_default());
    let origin = page.map(|page| page.match_indices('/').nth(2).map_or(page, |(end, _)| &page[..end]));
    if headers.get("sec-fetch-site").is_some_and(|site| site == "same-site" || site == "cross-site") {
        return origin.or(Some("null"));
    }
    // Without TLS, browsers send no `Sec-Fetch-*`. Then only a navigation may come from no page.
    let navigates = headers.get(ACCEPT).is_some_and(|types| types.as_bytes().starts_with(b"text/html"));
    let tells = headers.contains_key("sec-fetch-site") || headers.contains_key("sec-fetch-mode");
    if origin.is_none() && is_browser(headers) && !tells && !navigates {
        return Some("null");
    }
    origin.filter(|origin| !is_own(origin, headers))
}

/// Browsers always send this header, no page can leave it out, and Prometheus has no use for it.
pub fn is_browser(headers: &HeaderMap) -> bool {
    headers.contains_key(ACCEPT_LANGUAGE)
}

/// Answers a request from another origin that [`Origins::judge`] has allowed. A preflight request does not reach
/// `respond`.
pub async fn with_cors<F>(request: Request, mut respond: impl FnMut(Request) -> F) -> Response
where
    F: Future<Output = Response>,
{
    let is_preflight = request.method() == Method::OPTIONS;
    let service = service_fn(move |request| respond(request).map(Ok::<_, Infallible>));
    let Ok(mut response) = CORS.layer(service).oneshot(request).await;
    if is_preflight {
        // The layer answers 200.
        *response.status_mut() = StatusCode::NO_CONTENT;
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::response::IntoResponse as _;

    fn headers(host: &'static str, origin: Option<&'static str>) -> HeaderMap {
        let host = Some((HOST, HeaderValue::from_static(host)));
        host.into_iter().chain(origin.map(|origin| (ORIGIN, HeaderValue::from_static(origin)))).collect()
    }

    #[test]
    fn pages_of_other_origins_call_only_where_they_are_named() {
        let origins = Origins::new(&["https://app.example.net".to_owned()], []);
        let judge = |origin| origins.judge(&headers("db.example.net:7480", origin)).ok();
        assert_eq!(judge(None), Some(None), "no browser, or a page of this server");
        assert_eq!(judge(Some("http://db.example.net:7480")), Some(None));
        assert_eq!(judge(Some("https://app.example.net")).flatten().unwrap(), "https://app.example.net");
        for other in ["https://app.example.net.evil.example", "http://app.example.net", "null", ""] {
            assert_eq!(judge(Some(other)), None, "{other}");
        }
    }

    #[tokio::test]
    async fn an_allowed_page_passes_its_preflight_and_reads_the_response() {
        let page = "https://app.example.net";
        let send = |method| {
            let request = Request::builder().method(method).header(ORIGIN, page).body("".into()).unwrap();
            with_cors(request, |_| async { StatusCode::NOT_FOUND.into_response() })
        };
        let (preflight, put) = (send(Method::OPTIONS).await, send(Method::PUT).await);
        assert_eq!((preflight.status(), put.status()), (StatusCode::NO_CONTENT, StatusCode::NOT_FOUND));
        for headers in [preflight.headers(), put.headers()] {
            assert_eq!(headers["access-control-allow-origin"], page);
            assert_eq!(headers["access-control-allow-credentials"], "true");
            assert_eq!(headers["vary"], "origin");
        }
        assert_eq!(preflight.headers()["access-control-allow-methods"], "GET,PUT,POST,DELETE");
        assert_eq!(preflight.headers()["access-control-allow-headers"], SENT.join(","));
        assert_eq!(preflight.headers()["access-control-max-age"], "600");
        assert_eq!(
            put.headers()["access-control-expose-headers"],
            "etag,retry-after,accept-ranges,content-range,date,ebla-expires-ms"
        );
    }

    #[test]
    fn monitoring_may_use_any_name_and_a_browser_beside_the_server_may_not() {
        let is_refused = |host, is_browser: bool, address: [u8; 4]| {
            let mut headers = headers(host, None);
            if is_browser {
                headers.insert(ACCEPT_LANGUAGE, HeaderValue::from_static("de"));
            }
            Origins::default().check_browser(&headers, SocketAddr::from((address, 1))).is_err()
        };
        assert!(is_refused("rebound.example:7480", true, [127, 0, 0, 1]));
        assert!(!is_refused("localhost:7480", true, [127, 0, 0, 1]));
        assert!(!is_refused("db.example.net:7480", false, [127, 0, 1, 1]));
        assert!(!is_refused("db.example.net:7480", true, [10, 0, 0, 7]));
    }

    #[test]
    fn strangers_cannot_choose_the_name_of_the_server() {
        let origins = Origins::new(&["https://app.example.net".to_owned()], ["S1.example.net:7410"]);
        for (host, is_known) in [
            ("127.0.0.1:7480", true),
            ("[::1]:7480", true),
            ("localhost:7480", true),
            ("ebla", true),
            ("s1.example.net:7480", true),
            ("app.example.net", true),
            ("rebound.example", false),
            ("127.0.0.1.example:7480", false),
        ] {
            assert_eq!(origins.check_name(&headers(host, None)).is_ok(), is_known, "{host}");
        }
    }
}
