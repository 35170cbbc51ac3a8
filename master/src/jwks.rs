//! Downloads the keys of an identity provider. No error repeats the response, which may be that of another service.

use crate::issuer_keys;
use crate::limits::{JWKS_BYTES_MAX, JWKS_TIMEOUT};
use bytes::Bytes;
use ebla_kernel::meta::IssuerKey;
use ebla_proto::error::{ApiError, Reason};
use http_body_util::{BodyExt as _, Empty, LengthLimitError, Limited};
use hyper::header::{ACCEPT, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use rustls::{ClientConfig, RootCertStore};
use std::error::Error;
use std::net::IpAddr;

pub(crate) async fn fetch(url: &str) -> Result<Vec<IssuerKey>, ApiError> {
    let downloaded = tokio::time::timeout(JWKS_TIMEOUT, download(check(url)?)).await;
    let body = downloaded.unwrap_or_else(|_| Err("it does not answer in time".into())).map_err(|error| {
        let mut cause: &dyn Error = &*error;
        while let Some(deeper) = cause.source() {
            cause = deeper;
        }
        let hint = format!(
            "cannot fetch the JWT keys from {url} ({cause}): check the URL, and that the masters reach it"
        );
        ApiError::new(Reason::BadRequest, hint)
    })?;
    issuer_keys::parse(&String::from_utf8_lossy(&body))
}

/// Whoever can change the response can sign in as any user.
fn check(url: &str) -> Result<Uri, ApiError> {
    let is_local = |host: &str| {
        host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    };
    let is_safe = |uri: &Uri| {
        uri.authority().is_some_and(|it| {
            !it.as_str().contains('@') && (uri.scheme_str() == Some("https") || is_local(it.host()))
        })
    };
    let hint =
        "the URL of the JWT keys is not accepted: use https, or http on loopback, without a user or password";
    url.parse().ok().filter(is_safe).ok_or_else(|| ApiError::new(Reason::BadRequest, hint))
}

async fn download(uri: Uri) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
    let mut roots = RootCertStore::empty();
    if uri.scheme_str() == Some("https") {
        roots.add_parsable_certificates(
            tokio::task::spawn_blocking(rustls_native_certs::load_native_certs).await?.certs,
        );
    }
    let tls = ClientConfig::builder_with_provider(ebla_tls::provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1().build();
    let request = Request::get(uri)
        .header(ACCEPT, "application/jwk-set+json, application/json")
        .header(USER_AGENT, "ebla");
    let client = Client::builder(TokioExecutor::new()).build(connector);
    let response = client.request(request.body(Empty::<Bytes>::new())?).await?;
    // A redirect could lead to any address.
    if response.status() != StatusCode::OK {
        return Err(format!("its status is {}", response.status()).into());
    }
    match Limited::new(response.into_body(), JWKS_BYTES_MAX).collect().await {
        Err(error) if error.is::<LengthLimitError>() => {
            Err(format!("it has more than {JWKS_BYTES_MAX} bytes").into())
        }
        body => Ok(body?.to_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_needs_no_tls() {
        for url in
            ["https://id.example.com/k", "http://127.0.0.1:1/k", "http://[::1]:1", "http://localhost/k"]
        {
            assert!(check(url).is_ok(), "{url}");
        }
        for url in [
            "http://id.example.com",
            "http://localhost.example.com",
            "https://a:b@id.example.com",
            "https://",
        ] {
            assert!(check(url).is_err(), "{url}");
        }
    }
}
