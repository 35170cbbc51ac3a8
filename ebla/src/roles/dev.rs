//! `ebla dev`: a whole cluster in one process, on one data directory.
//!
//! ```text
//! DIR/dev.json            addresses of all roles, so that a restart finds them again
//! DIR/master-1 ..         one directory per master
//! DIR/server-1 ..         one directory per tablet server
//! DIR/worker              search indexes, and temporary files of SQL
//! DIR/certificates        with `--secure`: a CA, and the certificate of all roles
//! DIR/admin.token         where tokens are checked: the secret of the roles, which allows everything
//! ```
//!
//! The roles are those of `ebla master` and `ebla tabletserver` and talk over loopback, or by the host of
//! `--advertise`. The crate `ebla-embedded` starts and stops them.

use super::bigtable::Gateway;
use super::dev_http::{self, Door};
use super::dev_plan::{self, Plan};
use super::dev_protection::Protection;
use super::redis::RedisPorts;
use super::role::{warn_if_open, warn_if_wildcard};
use super::s3::S3Port;
use super::worker::{Worker, bind, check_settings};
use crate::cli::{Dev, Global};
use crate::credential::master_keys;
use crate::http::{self, Pages};
use crate::signals::Signals;
use crate::stderr;
use ebla_embedded::roles::{Cluster, READY_TIMEOUT, Settings};
use ebla_proto::address::FreePort;
use std::io::Write as _;
use std::net::SocketAddr;
use std::process::ExitCode;

/// By default the tablet servers together take one in so many bytes of the memory: a developer's machine runs much else.
const MEMORY_SHARE: u64 = 8;

/// The Postgres port, if it is free and no other is given.
const POSTGRES_DEFAULT: &str = "127.0.0.1:7432";

/// Runs the cluster until a signal or the death of a role.
pub async fn run(global: &Global, args: Dev) -> anyhow::Result<ExitCode> {
    check_settings(&args.queries)?;
    let mut signals = Signals::listen()?;
    let is_first = !args.data_dir.join(dev_plan::FILE).exists();
    let (plan, reserved) = Plan::load_or_make(&args)?;
    run_plan(global, &args, &plan, reserved, &mut signals).await.inspect_err(|_| {
        if is_first {
            Plan::forget_unused(&args.data_dir);
        }
    })
}

async fn run_plan(
    global: &Global,
    args: &Dev,
    plan: &Plan,
    reserved: Vec<FreePort>,
    signals: &mut Signals,
) -> anyhow::Result<ExitCode> {
    let (door, pages) = (Door::open(args).await?, Pages::default());
    let protection = Protection::new(global, args, plan)?;
    let settings = Settings {
        data_dir: args.data_dir.clone(),
        peers: plan.masters.clone(),
        bound: plan.bound(args).into(),
        advertised: plan.advertised(args)?.into(),
        memory: args.memory.unwrap_or_else(|| ebla_tabletserver::machine::memory_budget(MEMORY_SHARE)),
        protection: protection.of_roles(),
        keys: master_keys(&args.master_keys),
        accepts_loss: args.accept_loss,
        dialects: vec![ebla_wide::DIALECT, ebla_files::DIALECT, ebla_redis::DIALECT],
        hooks: super::worker::hooks(),
        network: None,
    };
    let endpoints = [&settings.advertised.masters[..], &settings.advertised.servers].concat();
    let reach = http::Settings {
        endpoints: endpoints.into(),
        tls: protection.tls.clone(),
        origins: Vec::new(),
        apps: None,
        zone: None,
    };
    let gateway = Gateway::start(args.bigtable.as_deref(), &reach).await?;
    let token = settings.protection.accepted.first().map(str::to_owned);
    let s3 = S3Port::start(&args.web, &reach, token.clone()).await?;
    let redis = RedisPorts::start(&args.web, &reach).await?;
    let tables = super::redis::create_tables(&args.web, &reach, token.clone());
    let postgres =
        args.queries.postgres.as_deref().map(bind).transpose()?.or_else(|| bind(POSTGRES_DEFAULT).ok());
    let cluster = tokio::select! {
        started = Cluster::start(settings) => started?,
        () = signals.next() => return Ok(ExitCode::SUCCESS),
    };
    drop(reserved);
    let endpoint = cluster.endpoint().to_owned();
    warn_if_wildcard(&endpoint);
    if protection.tls.is_none() {
        warn_if_open(cluster.master().address());
    }
    let listener =
        bind(&SocketAddr::new(cluster.master().address().ip(), args.worker_port.unwrap_or(0)).to_string())?;
    let worker = Worker::start(super::worker::Plan {
        advertised: format!(
            "{}:{}",
            endpoint.rsplit_once(':').unwrap_or_default().0,
            listener.local_addr()?.port()
        ),
        listener,
        postgres,
        addresses: None,
        data_dir: &args.data_dir.join("worker"),
        does: clap::ValueEnum::value_variants(),
        master_keys: args.master_keys.source(),
        memory: None,
        queries: &args.queries,
        cluster: &reach,
        token,
    })?;
    // As in a cluster, the masters do no work for users.
    pages.set_gate(cluster.server().map_or(cluster.master().gate(), |server| server.gate()));
    let (web, url) = door.serve(args, &plan.advertised(args)?, &protection, &pages).await?.unzip();
    let ended = {
        let running = async {
            if !cluster.until_ready().await {
                warn_not_ready(&endpoint, &protection);
            }
            tables.await;
            // The next announcement warns if it fails too.
            worker.announce(false).await.ok();
            pages.set_ready(true);
            dev_http::announce(url.as_deref());
            if !worker.about.driver_address.is_empty() {
                stderr::print(&format!("PostgreSQL's protocol at {}", worker.about.driver_address));
            }
            announce(&endpoint, &protection);
            worker.stay_announced().await;
        };
        tokio::select! {
            () = running => Ok(()),
            error = cluster.failed() => Err(error),
            () = signals.next() => Ok(()),
        }
    };
    // Requests in flight need the cluster.
    let stopping = async {
        let gateways = async {
            tokio::join!(gateway.stop(), s3.stop(), redis.stop());
            if let Some(web) = web {
                web.stop().await;
            }
        };
        worker.stop(gateways).await;
        cluster.stop().await
    };
    tokio::select! {
        stopped = stopping => ended.and(stopped)?,
        () = signals.next() => anyhow::bail!("a second signal ended the process at once"),
    }
    Ok(ExitCode::SUCCESS)
}

fn warn_not_ready(endpoint: &str, protection: &Protection) {
    stderr::print(&format!(
        "warning: some tablets do not serve after {} s, or this process cannot reach {endpoint}: see `ebla status {}`",
        READY_TIMEOUT.as_secs(),
        protection.client_flags(endpoint)
    ));
}

/// The first line on stdout, and behind it lines that users paste.
fn announce(endpoint: &str, protection: &Protection) {
    let lines = format!("ready endpoints={endpoint}\n{}", protection.exports(endpoint));
    // The reader of stdout may be stuck or gone; the cluster runs on.
    std::thread::spawn(move || {
        stderr::drain();
        let mut out = std::io::stdout().lock();
        let _ = out.write_all(lines.as_bytes()).and_then(|()| out.flush());
    });
}
