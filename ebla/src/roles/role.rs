//! `ebla master` and `ebla tabletserver`: one role until a signal or its death.

use super::bigtable::Gateway;
use super::exposure::{Ports, Server, certificates};
use super::redis::RedisPorts;
use super::s3::S3Port;
use crate::again::Died;
use crate::cli::{Advertised, Compression, Global, Master as MasterArgs, Tabletserver};
use crate::credential::{Secrets, master_keys, shown, token};
use crate::exit::Failure;
use crate::http::{self, Pages};
use crate::parse;
use crate::signals::Signals;
use anyhow::Context as _;
use ebla_master::Master;
use ebla_proto::access::{Credential, Gate, Mode, STAYS_CLOSED, start_mode};
use ebla_proto::address::is_wildcard;
use ebla_tabletserver::machine;
use ebla_tabletserver::{MemoryShares, TabletServer};
use ebla_tls::TlsSettings;
use futures::future::OptionFuture;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::Instant;

/// How often at most the page /ready learns whether the role does its work.
const READINESS_EVERY: Duration = Duration::from_millis(100);

/// A role as the binary drives it.
trait Role: Sized {
    /// What people call it.
    const NAME: &'static str;
    /// Where it serves.
    fn address(&self) -> SocketAddr;
    /// What its callers may do.
    fn gate(&self) -> &Gate;
    /// Whether it does its work now.
    fn is_ready(&self) -> bool;
    /// Resolves when it has died.
    fn failed(&self) -> impl Future<Output = anyhow::Error> + Send;
    /// Hands its work over and ends.
    fn stop(self) -> impl Future<Output = anyhow::Result<()>> + Send;
    /// Ends after it has died of `error`. A role that was refused at its first start empties its directory.
    fn abandon(self, error: &anyhow::Error) -> impl Future<Output = ()>;
}

impl Role for Master {
    const NAME: &'static str = "master";

    fn address(&self) -> SocketAddr {
        self.address()
    }

    fn gate(&self) -> &Gate {
        self.gate()
    }

    fn is_ready(&self) -> bool {
        self.is_ready()
    }

    async fn failed(&self) -> anyhow::Error {
        self.failed().await.into()
    }

    async fn stop(self) -> anyhow::Result<()> {
        Ok(self.stop().await?)
    }

    async fn abandon(self, _: &anyhow::Error) {
        self.abandon().await;
    }
}

impl Role for TabletServer {
    const NAME: &'static str = "tablet server";

    fn address(&self) -> SocketAddr {
        self.address()
    }

    fn gate(&self) -> &Gate {
        self.gate()
    }

    fn is_ready(&self) -> bool {
        self.is_ready() && self.is_in_sync()
    }

    async fn failed(&self) -> anyhow::Error {
        self.failed().await.into()
    }

    async fn stop(self) -> anyhow::Result<()> {
        Ok(self.stop().await?)
    }

    async fn abandon(self, error: &anyhow::Error) {
        if let Some(error) = error.downcast_ref() {
            self.abandon(error).await;
        }
    }
}

/// Who a master is by its flags: one that joins a cluster, or one of those that form it.
fn master_of(args: &MasterArgs) -> anyhow::Result<ebla_master::Config> {
    let data_dir = args.data_dir.clone();
    if let Some(listen) = args.listen.as_ref().filter(|_| !args.join.is_empty()) {
        let address = master_address(listen, args.advertise.as_ref())?;
        let config = ebla_master::Config::joining(args.join.clone(), address, data_dir);
        return Ok(ebla_master::Config { bind: Some(listen.clone()), ..config });
    }
    let mut peers = BTreeMap::new();
    for (id, address) in &args.peers {
        if peers.insert(*id, address.clone()).is_some() {
            return Err(Failure::usage(format!("--peers names master {id} twice: give each id once")).into());
        }
    }
    let id = args.id.unwrap_or_default();
    let Some(own) = peers.get_mut(&id) else {
        let hint = format!(
            "--peers does not name master {id}: give the addresses of all masters, including this one"
        );
        return Err(Failure::usage(hint).into());
    };
    let bind = args.listen.clone().unwrap_or_else(|| own.clone());
    if args.advertise.is_some() {
        *own = master_address(own, args.advertise.as_ref())?;
    }
    Ok(ebla_master::Config { bind: Some(bind), ..ebla_master::Config::new(id, peers, data_dir) })
}

/// The address that a master advertises. Others must be able to connect to it.
pub fn master_address(listen: &str, advertise: Option<&Advertised>) -> Result<String, Failure> {
    let address = advertise.map_or_else(|| listen.to_owned(), |advertised| advertised.of(listen));
    parse::reachable_address(&address).map_err(|_| {
        Failure::usage(format!(
            "others cannot connect to {address}: give the HOST:PORT at which they reach this master in --listen \
             or --advertise"
        ))
    })
}

/// The addresses of masters that are known by the flags, that of this one first.
fn addresses_of(config: &ebla_master::Config) -> Vec<String> {
    let (own, others): (Vec<_>, Vec<_>) = config.peers.iter().partition(|(id, _)| **id == config.id);
    let peers = own.into_iter().chain(others).map(|(_, address)| address);
    config.listen.iter().chain(peers).chain(&config.joins).cloned().collect()
}

/// Runs a master.
pub async fn run_master(global: &Global, args: MasterArgs) -> anyhow::Result<ExitCode> {
    let master = master_of(&args)?;
    let endpoints = addresses_of(&master);
    let secrets = Secrets::of_master(global, args.admin_token_file.as_deref())?;
    let own_token = match secrets.accepted.first() {
        None if args.web.s3.is_some() => token(global)?,
        first => first.map(str::to_owned),
    };
    let (tls, listen) = (certificates(global, &args.data_dir)?, master.bind.as_slice());
    let auth = Server {
        auth: args.auth.auth,
        data_dir: &args.data_dir,
        ports: Ports { listen, http: args.http.as_deref(), postgres: None, bigtable: None, web: &args.web },
        proves_itself: secrets.accepted.first().is_some()
            || tls.as_ref().is_some_and(TlsSettings::proves_servers),
        secret_flag: "--admin-token-file",
    }
    .mode()?;
    let config = ebla_master::Config {
        auth: auth.unwrap_or_default(),
        is_auth_given: auth.is_some(),
        audit_keys: args.auth.audit_keys,
        unauthenticated_connections: args.auth.unauthenticated_connections,
        admin_secrets: secrets.accepted,
        credential: secrets.shown,
        replace_after: args.replace_after.0,
        balance_interval: args.balance_interval.0,
        snapshot_entries: args.snapshot_entries,
        tls,
        keys: master_keys(&args.master_keys),
        ..master
    };
    let (origins, zone) = (args.web.origins(args.http.as_deref()), std::env::var("EBLA_ZONE").ok());
    let http = http::Settings {
        endpoints: endpoints.into(),
        tls: config.tls.clone(),
        origins,
        apps: args.web.http_apps.clone(),
        zone,
    };
    let ports =
        (S3Port::start(&args.web, &http, own_token).await?, RedisPorts::start(&args.web, &http).await?);
    run(async { Ok(Master::start(config).await?) }, (args.http.as_deref(), None), ports, http).await
}

/// By default a tablet server takes one in so many bytes of the memory. The rest is for the page cache, which holds
/// rows compressed, and for other processes.
const MEMORY_SHARE: u64 = 4;

/// The mode that the flags or the ports of a tablet server demand. It must be able to work in that mode.
fn mode_of_tabletserver(
    args: &Tabletserver,
    credential: &Credential,
    tls: Option<&TlsSettings>,
) -> anyhow::Result<Option<Mode>> {
    let (listen, http, bigtable) =
        (std::slice::from_ref(&args.listen), args.http.as_deref(), args.bigtable.as_deref());
    let server = Server {
        auth: args.auth.auth,
        data_dir: &args.data_dir,
        ports: Ports { listen, http, postgres: None, bigtable, web: &args.web },
        proves_itself: !credential.is_none() || tls.is_some_and(TlsSettings::proves_servers),
        secret_flag: "--token-file",
    };
    let given = server.mode()?;
    if start_mode(given, &args.data_dir) == Mode::Required && !server.proves_itself {
        let hint = "with --auth required a tablet server shows masters and other servers who it is: give a \
                    certificate with --tls-ca, --tls-cert and --tls-key, without --tls optional, or a secret \
                    with --token-file or EBLA_TOKEN";
        let hint = if given.is_some() { hint.to_owned() } else { format!("{STAYS_CLOSED}; {hint}") };
        return Err(Failure::usage(hint).into());
    }
    Ok(given)
}

/// Runs a tablet server.
pub async fn run_tabletserver(global: &Global, args: Tabletserver) -> anyhow::Result<ExitCode> {
    let (own_token, tls) = (token(global)?, certificates(global, &args.data_dir)?);
    let credential = own_token.as_deref().map(shown).transpose()?.unwrap_or_default();
    let auth = mode_of_tabletserver(&args, &credential, tls.as_ref())?;
    let advertise = args.advertise.map(|advertised| advertised.of(&args.listen));
    let endpoints =
        [std::slice::from_ref(advertise.as_ref().unwrap_or(&args.listen)), &args.masters].concat();
    let (origins, zone) = (args.web.origins(args.http.as_deref()), Some(args.zone.clone()));
    let http = http::Settings {
        endpoints: endpoints.into(),
        tls: tls.clone(),
        origins,
        apps: args.web.http_apps.clone(),
        zone,
    };
    let config = ebla_tabletserver::Config {
        auth: auth.unwrap_or_default(),
        is_auth_given: auth.is_some(),
        audit_keys: args.auth.audit_keys,
        unauthenticated_connections: args.auth.unauthenticated_connections,
        credential,
        advertise,
        zone: args.zone,
        memory: MemoryShares::of(args.memory.unwrap_or_else(|| machine::memory_budget(MEMORY_SHARE))),
        sequencers: args.sequencers.map_or_else(machine::sequencers, usize::from),
        compression: match args.compression {
            Compression::Lz4 => ebla_tabletserver::Compression::Lz4,
            Compression::Zstd => ebla_tabletserver::Compression::Zstd,
        },
        flush_interval: args.flush_interval.0,
        slow_after: args.slow_log.0,
        bootstrap_bytes_per_s: args.bootstrap_rate,
        scrub_rate: args.scrub_rate,
        oplog_bytes_max: args.log_max,
        accepts_loss: args.accept_loss,
        subscriptions_per_stream: args.subscriptions_per_stream,
        subscriptions_max: args.subscriptions_max,
        tls,
        keys: master_keys(&args.master_keys),
        dialects: vec![ebla_wide::DIALECT, ebla_files::DIALECT, ebla_redis::DIALECT],
        hooks: super::worker::hooks(),
        ..ebla_tabletserver::Config::new(args.masters, args.listen, args.data_dir)
    };
    run(
        async { Ok(TabletServer::start(config).await?) },
        (args.http.as_deref(), args.bigtable.as_deref()),
        (S3Port::start(&args.web, &http, own_token).await?, RedisPorts::start(&args.web, &http).await?),
        http,
    )
    .await
}

/// Says that other machines cannot use the address that they are told.
pub fn warn_if_wildcard(advertised: &str) {
    if is_wildcard(advertised) {
        tracing::warn!(
            "clients are told {advertised}, which other machines cannot reach: give --advertise HOST"
        );
    }
}

/// Says that a server in plain text can be reached from other machines.
pub fn warn_if_open(address: SocketAddr) {
    if !address.ip().is_loopback() {
        tracing::warn!(
            %address,
            "connections are not encrypted, and other machines reach this port: keep it inside a trusted \
             network, or make certificates with `ebla cert init` and give --tls-ca, --tls-cert and --tls-key"
        );
    }
}

async fn run<R: Role>(
    start: impl Future<Output = anyhow::Result<R>>,
    (address, bigtable): (Option<&str>, Option<&str>),
    (s3, redis): (S3Port, RedisPorts),
    http: http::Settings,
) -> anyhow::Result<ExitCode> {
    let mut signals = Signals::listen()?;
    let (pages, is_encrypted) = (Pages::default(), http.tls.is_some());
    if let Some(own) = http.endpoints.given().first() {
        warn_if_wildcard(own);
    }
    let gateway = Gateway::start(bigtable, &http).await?;
    let listener = OptionFuture::from(address.map(http::bind)).await.transpose()?;
    let web = http::start(listener, pages.clone(), http).await?;
    let role = tokio::select! {
        started = start => started.with_context(|| format!("the {} cannot start", R::NAME))?,
        () = signals.next() => return Ok(ExitCode::SUCCESS),
    };
    pages.set_gate(role.gate());
    tracing::info!(address = %role.address(), "{} serves", R::NAME);
    if !is_encrypted {
        warn_if_open(role.address());
    }
    let mut look_at = Instant::now();
    let failure = loop {
        tokio::select! {
            () = tokio::time::sleep_until(look_at) => {
                let began = Instant::now();
                pages.set_ready(role.is_ready());
                // A server looks at each of its tablets: a hundredth of a core at most.
                look_at = Instant::now() + READINESS_EVERY.max(100 * began.elapsed());
            }
            error = role.failed() => break Some(error),
            () = signals.next() => break None,
        }
    };
    pages.set_ready(false);
    if let Some(error) = failure {
        role.abandon(&error).await;
        return Err(error.context(Died(format!("the {}", R::NAME))));
    }
    tracing::info!("{} is stopping; a second signal ends it at once", R::NAME);
    // Probes get answers while the role hands its work over. Requests in flight then end at other servers.
    let stopping = async {
        let stopped = role.stop().await;
        tokio::join!(gateway.stop(), s3.stop(), redis.stop());
        web.stop().await;
        stopped
    };
    tokio::select! {
        stopped = stopping => stopped.with_context(|| format!("the {} did not stop cleanly", R::NAME))?,
        () = signals.next() => anyhow::bail!("a second signal ended the process at once"),
    }
    Ok(ExitCode::SUCCESS)
}
