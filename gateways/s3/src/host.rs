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
use ebla_client::Client;
use ebla_files::is_bucket;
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

    /// Refuses an unknown name that begins with a bucket, except for a read whose path names that bucket too.
    pub async fn check_unknown(&self, name: &str, access_key: String, call: &Call) -> Result<()> {
        let checked = || self.checked.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (name.to_owned(), access_key);
        let reads_own = call.method.is_safe() && domain_after(name, &call.bucket_name).is_some();
        if reads_own || checked().get(&key).is_some_and(|at| at.elapsed() < HOST_CHECKS_KEPT) {
            return Ok(());
        }
        let buckets = buckets(&call.client.with_timeout(HOST_CHECK_TIMEOUT), name).await;
        if let Some(domain) = buckets.iter().find_map(|bucket| domain_after(name, bucket)) {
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

/// The buckets of a caller. Without a master, a tablet server is asked for the first label of `name`.
async fn buckets(client: &Client, name: &str) -> Vec<String> {
    let tables: Vec<_> = match client.admin().list_tables().await {
        Ok(all) => all.into_iter().filter_map(|summary| summary.table).map(Arc::new).collect(),
        Err(_) => client.cached_table(name.split('.').next().unwrap_or(name)).await.into_iter().collect(),
    };
    tables.iter().filter(|table| is_bucket(table)).map(|table| table.name.clone()).collect()
}

impl S3Host for Hosts {
    fn parse_host_header<'a>(&'a self, header: &'a str) -> S3Result<VirtualHost<'a>> {
        Ok(match self.classify(header) {
            Host::Bucket(bucket) => VirtualHost::new(header).with_bucket(bucket),
            Host::Port | Host::Unknown(_) => VirtualHost::new(header),
        })
    }
}
