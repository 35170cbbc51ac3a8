//! Flags of the HTTP server that masters, tablet servers and `ebla dev` have.

use super::Advertised;
use crate::parse;
use clap::Args;

/// Who may call by HTTP.
#[derive(Args, Clone, Default, Debug)]
pub struct Web {
    /// Origins allowed to make cross-origin (CORS) requests, such as `https://app.example.net`; default: none
    #[arg(long, value_delimiter = ',', value_parser = parse::origin, value_name = "ORIGIN,...")]
    pub http_origins: Vec<String>,
    /// Serve HTTP for applications at this address: data only, without the console, metrics or operations
    #[arg(long, value_name = "HOST:PORT")]
    pub http_apps: Option<String>,
    /// HTTP address to advertise to browsers and HTTP clients; default: the host of --advertise
    #[arg(long, value_name = "HOST[:PORT]")]
    pub http_advertise: Option<Advertised>,
    /// Serve the S3 API for buckets at this address, such as 127.0.0.1:7490
    #[arg(long, value_name = "HOST:PORT")]
    pub s3: Option<String>,
    /// Host names of the S3 port besides localhost; BUCKET.NAME then addresses a bucket
    #[arg(long, value_delimiter = ',', value_parser = domain, value_name = "NAME,...", requires = "s3")]
    pub s3_domains: Vec<String>,
    /// Serve Redis's protocol for a table at this address; the default table is `redis`; may be repeated
    #[arg(long, value_name = "[TABLE=]HOST:PORT")]
    pub redis: Vec<String>,
    /// Address to advertise to Redis Cluster clients; without TABLE, for all Redis ports; may be repeated
    #[arg(long, value_parser = table_address, value_name = "[TABLE=]HOST[:PORT]", requires = "redis")]
    pub redis_advertise: Vec<(Option<String>, Advertised)>,
}

fn table_address(text: &str) -> Result<(Option<String>, Advertised), &'static str> {
    let (table, address) = text.split_once('=').unzip();
    Ok((table.map(str::to_owned), address.unwrap_or(text).parse()?))
}

fn domain(text: &str) -> Result<String, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_name = text.split('.').all(|label| !label.is_empty() && label.bytes().all(is_allowed));
    is_name
        .then(|| text.to_owned())
        .ok_or("give a host name without a scheme or port, such as s3.example.net")
}

impl Web {
    /// The table and the address of each Redis port.
    pub fn redis_ports(&self) -> impl Iterator<Item = (&str, &str)> {
        self.redis.iter().map(|port| port.split_once('=').unwrap_or(("redis", port)))
    }

    /// The origins that may call: those of the flag, and the advertised address of the server that listens on
    /// `listen`. The server also answers to their host names.
    pub fn origins(&self, listen: Option<&str>) -> Vec<String> {
        let own = self.http_advertise.as_ref().zip(listen).map(|(advertised, listen)| advertised.of(listen));
        let own = own.iter().flat_map(|own| ["http", "https"].map(|scheme| format!("{scheme}://{own}")));
        self.http_origins.iter().cloned().chain(own).collect()
    }
}
