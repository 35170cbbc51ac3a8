//! Logs to stderr: warnings by default, more for servers, as EBLA_LOG says if it is set. Servers also keep
//! their last lines in memory, for bundles.

use crate::cli::{Cli, Command, LogFormat};
use crate::stderr::Stderr;
use ebla_inspect::LastLines;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Layered, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt, registry};

/// The lines that are logged.
type Chosen = Layered<EnvFilter, Registry>;

/// Name of the variable that says what is logged.
const LOG_VARIABLE: &str = "EBLA_LOG";

/// Libraries whose finer output has signed requests, session tokens included: never logged.
const SIGNING: [&str; 5] =
    ["aws_config=warn", "aws_runtime=warn", "aws_sigv4=warn", "aws_smithy_runtime=warn", "s3s=off"];

/// Starts logging for the whole process.
pub fn start(cli: &Cli) {
    let default = match cli.command {
        Command::Master(_) | Command::Tabletserver(_) | Command::Worker(_) => "info",
        Command::Dev(_)
        | Command::Bigtable(_)
        | Command::Family(_)
        | Command::Schema(_)
        | Command::Search(_)
        | Command::Feed(_)
        | Command::Redis(_)
        | Command::Sql(_)
        | Command::Status(_)
        | Command::Table(_)
        | Command::Tablet(_)
        | Command::Server(_)
        | Command::Masters(_)
        | Command::Upgrade(_)
        | Command::Job(_)
        | Command::Balancer(_)
        | Command::Get(_)
        | Command::GetMany(_)
        | Command::Revert(_)
        | Command::Lock(_)
        | Command::Lease(_)
        | Command::Watches(_)
        | Command::Snapshot(_)
        | Command::Quota(_)
        | Command::Set(_)
        | Command::Delete(_)
        | Command::DeleteRange(_)
        | Command::Add(_)
        | Command::Transaction(_)
        | Command::Range(_)
        | Command::Load(_)
        | Command::Export(_)
        | Command::File(_)
        | Command::Replica(_)
        | Command::Module(_)
        | Command::Bootstrap(_)
        | Command::Watch(_)
        | Command::Outcome(_)
        | Command::Lost(_)
        | Command::Top(_)
        | Command::Bench(_)
        | Command::Room(_)
        | Command::Log(_)
        | Command::Series(_)
        | Command::Backup(_)
        | Command::Standby(_)
        | Command::Cert(_)
        | Command::Token(_)
        | Command::Audit(_)
        | Command::Debug(_) => "warn",
    };
    let filter = EnvFilter::try_from_env(LOG_VARIABLE).unwrap_or_else(|_| EnvFilter::new(default));
    let filter = SIGNING.iter().fold(filter, |filter, quiet| {
        filter.add_directive(quiet.parse().expect("the list holds directives only"))
    });
    // A terminal gets no control sequences, since lines may name what users have stored.
    let printed = fmt::layer().with_writer(|| Stderr).with_ansi(false);
    let printed: Box<dyn Layer<Chosen> + Send + Sync> = match cli.global.log_format {
        LogFormat::Text => printed.boxed(),
        LogFormat::Json => printed.json().boxed(),
    };
    let log = registry().with(filter).with(printed);
    if cli.command.is_server() {
        // What is finer may hold more than others should see.
        let kept = fmt::layer().with_writer(|| LastLines).with_ansi(false).with_filter(LevelFilter::INFO);
        log.with(kept).init();
    } else {
        log.init();
    }
}
