//! Whether a request names its bucket in the host or in the path. A wrong guess would change another bucket.
//!
//! | Host | Bucket |
//! |---|---|
//! | an address, a name without a dot, or a domain of the port | in the path |
//! | `BUCKET.DOMAIN` | in the host |
//! | any other name | in the path, but refused if the name begins with a bucket |

use crate::call::Call;
use crate::error::{Result, refusal};
use crate::limits::{HOST_CHECK_TIMEOUT, HOST_CHECKS_KEPT, HOST_CHECKS_MAX};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Reason};
use ebla_files::is_bucket;
use hyper::Method;
use s3s::S3Result;
use s3s::host::{S3Host, VirtualHost};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

/// The value of `x-id` by which a link says that its path has the bucket, whatever its host is.
pub(crate) const PATH_STYLE: &str = "PathStyle";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Host {
    Port,
    Bucket(String),
    Unknown(String),
}

#[derive(Clone)]
pub(crate) struct Hosts {
    domains: Arc<[String]>,
    /// When an unknown name began with no bucket of an access key.
    checked: Arc<Mutex<HashMap<(String, String), Instant>>>,
}

fn name_of(host: &str) -> String {
    ebla_tls::host_of(host).trim_end_matches('.').to_ascii_lowercase()
}

impl Hosts {
    pub fn new(domains: &[String]) -> Self {
        let domains = domains.iter().map(String::as_str).chain(["localhost"]).map(name_of).collect();
        Self { domains, checked: Arc::default() }
    }

    /// The longest domain decides.
    pub fn classify(&self, header: &str) -> Host {
        let name = name_of(header);
        if !name.contains('.') || name.parse::<IpAddr>().is_ok() || self.domains.contains(&name) {
            return Host::Port;
        }
        let buckets = self.domains.iter().filter_map(|domain| name.strip_suffix(domain)?.strip_suffix('.'));
        buckets.min().map(str::to_owned).map_or(Host::Unknown(name), Host::Bucket)
    }

    /// Refuses an unknown name that begins with a bucket, and the creation of such a bucket.
    pub async fn check_unknown(&self, name: &str, access_key: String, call: &Call) -> Result<()> {
        let checked = || self.checked.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (name.to_owned(), access_key);
        let passed = checked().get(&key).copied();
        let creates = call.method == Method::PUT && call.key.is_empty();
        if !creates && passed.is_some_and(|at| at.elapsed() < HOST_CHECKS_KEPT) {
            return Ok(());
        }
        // Without an answer, only a name that has passed before passes.
        let mut buckets = match buckets(&call.client.with_timeout(HOST_CHECK_TIMEOUT), name).await {
            Err(_) if passed.is_some() => Vec::new(),
            buckets => buckets?,
        };
        buckets.extend(creates.then(|| call.bucket_name.clone()));
        if let Some(domain) = buckets.iter().find_map(|bucket| domain_after(name, bucket)) {
            checked().remove(&key);
            return Err(refusal!(
                InvalidRequest,
                "the host name {name} begins with the name of a bucket: start the server with --s3-domains \
                 {domain} if it means that bucket, and with --s3-domains {name} if it does not"
            ));
        }
        let mut checked = checked();
        if checked.len() >= HOST_CHECKS_MAX {
            checked.clear();
        }
        checked.insert(key, Instant::now());
        Ok(())
    }
}

fn domain_after<'n>(name: &'n str, bucket: &str) -> Option<&'n str> {
    name.strip_prefix(&bucket.to_ascii_lowercase())?.strip_prefix('.')
}

/// The buckets of a caller. Without a master, tablet servers are asked for each beginning of `name`.
async fn buckets(client: &Client, name: &str) -> Result<Vec<String>> {
    if let Ok(all) = client.admin().list_tables(Default::default()).await {
        let tables = all.into_iter().filter_map(|summary| summary.table);
        return Ok(tables.filter(is_bucket).map(|table| table.name).collect());
    }
    let mut buckets = Vec::new();
    for (end, _) in name.match_indices('.') {
        match client.internal().cached_table(&name[..end]).await {
            Ok(table) => buckets.extend(is_bucket(&table).then(|| table.name.clone())),
            Err(error) if matches!(error.reason(), Reason::TableNotFound | Reason::PermissionDenied) => {}
            Err(error) => {
                return Err(error.context("cannot check a host name that --s3-domains lacks").into());
            }
        }
    }
    Ok(buckets)
}

impl S3Host for Hosts {
    fn parse_host_header<'a>(&'a self, header: &'a str) -> S3Result<VirtualHost<'a>> {
        Ok(match self.classify(header) {
            Host::Bucket(bucket) => VirtualHost::new(header).with_bucket(bucket),
            Host::Port | Host::Unknown(_) => VirtualHost::new(header),
        })
    }
}
