//! From a location and the environment to a client of S3.

use super::http::{self, Clock};
use super::proxy::Proxies;
use super::retry::Patience;
use crate::limits::{CREDENTIALS_TIMEOUT, S3_CONNECT_TIMEOUT, S3_TRIES};
use crate::location::{self, Bucket};
use crate::target::TargetError;
use aws_config::environment::EnvironmentVariableRegionProvider;
use aws_config::meta::region::RegionProviderChain;
use aws_config::profile::ProfileFileRegionProvider;
use aws_config::retry::RetryConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_sdk_s3::Client;
use aws_sdk_s3::config::{
    IdentityCache, RequestChecksumCalculation, ResponseChecksumValidation, SharedHttpClient,
    StalledStreamProtectionConfig,
};
use futures::future::BoxFuture;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Region of those who name none: any is signed for alike, and servers of one's own ask for none.
const REGION_DEFAULT: &str = "us-east-1";

/// A client for a bucket. Nothing is sent yet.
///
/// # Errors
/// `Refused` when what is set cannot be used.
pub(super) async fn connect(
    bucket: &Bucket,
    patience: Patience,
    clock: Clock,
) -> Result<Client, TargetError> {
    let endpoint = endpoint(bucket)?;
    let proxies = Proxies::read(|name| Some(variable(name)?.to_string_lossy().into_owned()));
    let roots = authorities(bucket, endpoint.as_deref(), &proxies).await?;
    let tls = http::tls(roots).map_err(|error| no_tls(&error))?;
    let http = http::client(&tls, proxies.clone(), patience.0, clock);
    let shared = shared_config(bucket, http::credentials_client(tls, &proxies)).await;
    let endpoint = endpoint.or_else(|| shared.endpoint_url().map(str::to_owned));
    let mut config = aws_sdk_s3::config::Builder::from(&shared)
        // A checksum that many other servers do not know. Uploads send `Content-MD5`.
        .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
        .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
        .retry_config(RetryConfig::disabled())
        // The default of this limit follows from the retries, and an issuer's own retries need longer.
        .identity_cache(IdentityCache::lazy().load_timeout(2 * CREDENTIALS_TIMEOUT).build())
        // Connections have their own time limit when nothing moves.
        .http_client(http)
        .timeout_config(TimeoutConfig::disabled())
        .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
        .force_path_style(bucket.path_style.unwrap_or(endpoint.is_some()));
    config.set_endpoint_url(endpoint);
    Ok(Client::from_conf(config.build()))
}

/// What the environment says, and a client for those who give credentials. Boxed: otherwise each crate that
/// opens a bucket would compile the library's part again.
fn shared_config(bucket: &Bucket, http: SharedHttpClient) -> BoxFuture<'static, SdkConfig> {
    // Without the instance's own region: asking for it takes seconds where there is no such service.
    let region = RegionProviderChain::first_try(bucket.region.clone().map(Region::new))
        .or_else(EnvironmentVariableRegionProvider::new())
        .or_else(ProfileFileRegionProvider::new())
        .or_else(REGION_DEFAULT);
    let timeouts = TimeoutConfig::builder()
        .connect_timeout(S3_CONNECT_TIMEOUT)
        .read_timeout(CREDENTIALS_TIMEOUT)
        .build();
    let loader = aws_config::defaults(BehaviorVersion::latest())
        .region(region)
        .retry_config(RetryConfig::standard().with_max_attempts(S3_TRIES))
        .timeout_config(timeouts)
        .http_client(http);
    Box::pin(loader.load())
}

/// A variable that is set to something.
fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

fn endpoint(bucket: &Bucket) -> Result<Option<String>, TargetError> {
    if bucket.endpoint.is_some() {
        return Ok(bucket.endpoint.clone());
    }
    let names = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];
    let Some((name, value)) = names.into_iter().find_map(|name| Some((name, variable(name)?))) else {
        return Ok(None);
    };
    let url = value.into_string().map_err(|_| TargetError::Refused(format!("{name} is not a URL")))?;
    let url = location::endpoint(url).map_err(|error| TargetError::Refused(format!("{name}: {error}")))?;
    Ok(Some(url))
}

fn no_tls(error: &dyn std::fmt::Display) -> TargetError {
    TargetError::Refused(format!("cannot set up TLS: {error}"))
}

/// Whom to believe: the given certificate authorities only, or those of the system.
async fn authorities(
    bucket: &Bucket,
    endpoint: Option<&str>,
    proxies: &Proxies,
) -> Result<RootCertStore, TargetError> {
    if let Some(path) = bucket.ca.clone().or_else(|| variable("AWS_CA_BUNDLE").map(PathBuf::from)) {
        return certificates(&path).await;
    }
    let mut roots = RootCertStore::empty();
    // A machine without any certificate may well reach a server of its own network.
    let is_plain = endpoint.is_some_and(|url| url.starts_with("http://"));
    if !is_plain || proxies.encrypts_plain_requests() {
        let native = tokio::task::spawn_blocking(rustls_native_certs::load_native_certs).await;
        let native = native.map_err(|error| no_tls(&error))?;
        roots.add_parsable_certificates(native.certs);
    }
    Ok(roots)
}

/// The certificates of a file.
async fn certificates(path: &Path) -> Result<RootCertStore, TargetError> {
    let refused = |what: String| {
        TargetError::Refused(format!(
            "the file of certificates {} {what}: give `ca=` or AWS_CA_BUNDLE a PEM file with the endpoint's \
             CA certificate",
            path.display()
        ))
    };
    let pem = tokio::fs::read(path).await.map_err(|error| refused(format!("cannot be read ({error})")))?;
    let mut store = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&pem) {
        let added = certificate.map_err(|error| error.to_string());
        let added = added.and_then(|found| store.add(found).map_err(|error| error.to_string()));
        added.map_err(|error| refused(format!("holds an invalid certificate ({error})")))?;
    }
    if store.is_empty() {
        return Err(refused("holds no certificate".to_owned()));
    }
    Ok(store)
}
