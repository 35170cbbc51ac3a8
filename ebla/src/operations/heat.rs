//! The load of the cluster: its busiest tablets and keys now, and the heat map of the last day.

use super::flags::Wait;
use super::tenants::{DEPTH_MAX, Prefixes};
use super::{Context, Handler, Parameter, Route};
use crate::output::Marks;
use crate::parse;
use clap::{Args, ValueEnum};
use ebla_client::{Grouping, v1};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Number, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/heat", "heat", top)
            .about("cluster", "List the busiest tablets and keys, as `ebla top`")
            .field("interval", json!({ "pattern": "^[1-9][0-9]{2}ms$", "default": null }))
            .range("depth", 0, DEPTH_MAX.into())
            .range("limit", 1, 1_000),
        Route::json("GET /v1/heat/history", "heatHistory", Handler::HeatHistory)
            .about("cluster", "Get the throughput by key range and the latency over the last day")
            .takes([
                Parameter::switch(
                    "by_minute",
                    "The last hour by minute, not the last 24 hours by ten minutes.",
                ),
                Parameter::query("table", "Only this table."),
            ]),
    ]
}

#[derive(Args, Debug)]
pub struct Top {
    /// Refresh interval, 100ms to 60s
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse::window)]
    pub interval: std::time::Duration,
    /// Maximum number of tablets, and of keys, to show
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub limit: u32,
    /// What the list below the tablets shows
    #[arg(long, value_enum, default_value_t = By::Key)]
    pub by: By,
    #[command(flatten)]
    pub prefixes: Prefixes,
    #[command(flatten)]
    pub wait: Wait,
}

/// How requests are grouped.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum By {
    /// Single keys
    Key,
    /// Prefixes of keys, such as tenants
    Prefix,
    /// Access tokens
    Token,
}

/// `ebla top`, once.
pub async fn top(context: &Context, args: &Top) -> anyhow::Result<Heat> {
    let grouping = if args.by == By::Prefix { args.prefixes.grouping(context) } else { Grouping::default() };
    if args.by == By::Prefix && grouping.depth == 0 {
        return Err(crate::exit::Failure::usage(
            "the prefixes of `top` have a depth of at least 1: give that",
        )
        .into());
    }
    // A prefix or a token may be busy in all, and on no single server.
    let asked = if args.by == By::Key { args.limit } else { 1_000 };
    let measured = context.client.heat_of_prefixes(args.interval, asked, &grouping).await?;
    let mut heat = Heat { servers: measured.servers.len(), ..Heat::default() };
    (heat.prefixes, heat.tokens) =
        (busy_prefixes(context, args, &measured.servers), busy_tokens(args, &measured.servers));
    for report in &measured.servers {
        let (server, rates) = (report.server_id, |counts| Rates::of(counts, report.window_ms));
        heat.rates.add(rates(report.total));
        let tablet = |tablet: &v1::TabletHeat| BusyTablet {
            tablet: tablet.tablet_id,
            table: tablet.table.clone(),
            server,
            rates: rates(tablet.counts),
        };
        let tablets: Vec<BusyTablet> = report.tablets.iter().map(tablet).collect();
        for key in report.keys.iter().filter(|_| args.by != By::Prefix) {
            let rates = rates(key.counts);
            let all =
                tablets.iter().find(|it| it.tablet == key.tablet_id).map_or(0, |it| it.rates.requests());
            heat.keys.push(BusyKey {
                table: key.table.clone(),
                tablet: key.tablet_id,
                server,
                key: context.notation.text(&key.key),
                marks: context.notation.mark(&key.key),
                // Keys are sampled, tablets are counted.
                tablet_percent: (rates.requests() * 100).checked_div(all).map(|percent| percent.min(100)),
                rates,
            });
        }
        heat.tablets.extend(tablets);
    }
    heat.tablets.sort_by_key(|tablet| Reverse(tablet.rates.requests()));
    heat.tablets.truncate(args.limit as usize);
    heat.keys.sort_by_key(|key| Reverse(key.rates.requests()));
    heat.keys.truncate(args.limit as usize);
    heat.unreachable = measured.unreachable.iter().map(|(server, _)| server.id).collect();
    heat.errors = measured.unreachable;
    Ok(heat)
}

fn busy_prefixes(context: &Context, args: &Top, reports: &[v1::GetHeatResponse]) -> Vec<BusyPrefix> {
    let mut sums = BTreeMap::<_, Rates>::new();
    for report in reports.iter().filter(|_| args.by == By::Prefix) {
        for key in &report.keys {
            sums.entry((&key.table, &key.key)).or_default().add(Rates::of(key.counts, report.window_ms));
        }
    }
    let busy = |((table, prefix), rates): ((&String, &bytes::Bytes), Rates)| {
        let ([prefix], marks) = context.notation.texts([("prefix", prefix)]);
        BusyPrefix { table: table.clone(), prefix, marks, rates }
    };
    let mut prefixes: Vec<_> = sums.into_iter().map(busy).collect();
    prefixes.sort_by_key(|prefix| Reverse(prefix.rates.requests()));
    prefixes.truncate(args.limit as usize);
    prefixes
}

fn busy_tokens(args: &Top, reports: &[v1::GetHeatResponse]) -> Vec<BusyToken> {
    let mut sums = BTreeMap::<_, u64>::new();
    for report in reports {
        for token in &report.tokens {
            *sums.entry(&token.token).or_default() += token.requests * 1_000 / report.window_ms.max(1);
        }
    }
    let mut tokens: Vec<_> = sums
        .into_iter()
        .map(|(token, requests_per_s)| BusyToken { token: token.clone(), requests_per_s })
        .collect();
    tokens.sort_by_key(|token| Reverse(token.requests_per_s));
    tokens.truncate(args.limit as usize);
    tokens
}

/// The throughput of a prefix on all servers, estimated from samples.
#[derive(Serialize, JsonSchema)]
pub struct BusyPrefix {
    table: String,
    prefix: String,
    #[serde(flatten)]
    marks: Marks,
    #[serde(flatten)]
    rates: Rates,
}

/// The requests of an access token on all tablet servers.
#[derive(Serialize, JsonSchema)]
pub struct BusyToken {
    token: String,
    requests_per_s: u64,
}

/// The cluster's throughput, with its busiest tablets and keys first.
#[derive(Serialize, JsonSchema, Default)]
pub struct Heat {
    /// The number of servers that answered.
    pub servers: usize,
    #[serde(flatten)]
    pub rates: Rates,
    pub tablets: Vec<BusyTablet>,
    /// Empty with `by=prefix`.
    pub keys: Vec<BusyKey>,
    /// Only with `by=prefix`.
    pub prefixes: Vec<BusyPrefix>,
    /// Only for callers who may operate the cluster.
    pub tokens: Vec<BusyToken>,
    /// The servers that did not answer.
    unreachable: Vec<u64>,
    /// Why they did not.
    #[serde(skip)]
    pub errors: Vec<(v1::Server, ebla_client::Error)>,
}

/// The throughput of a tablet on one server.
#[derive(Serialize, JsonSchema)]
pub struct BusyTablet {
    tablet: u64,
    table: String,
    server: u64,
    #[serde(flatten)]
    rates: Rates,
}

/// The throughput of a key on one server, estimated from samples.
#[derive(Serialize, JsonSchema)]
pub struct BusyKey {
    table: String,
    tablet: u64,
    server: u64,
    key: String,
    #[serde(flatten)]
    marks: Marks,
    /// Its share of the tablet's requests.
    tablet_percent: Option<u64>,
    #[serde(flatten)]
    rates: Rates,
}

#[derive(Serialize, JsonSchema, Clone, Copy, Default)]
pub struct Rates {
    pub reads_per_s: u64,
    pub writes_per_s: u64,
    pub bytes_per_s: u64,
}

impl Rates {
    fn of(counts: Option<v1::HeatCounts>, window_ms: u64) -> Self {
        let counts = counts.unwrap_or_default();
        let per_second = |count: u64| {
            let rate = u128::from(count) * 1_000 / u128::from(window_ms.max(1));
            u64::try_from(rate).unwrap_or(u64::MAX)
        };
        Self {
            reads_per_s: per_second(counts.reads),
            writes_per_s: per_second(counts.writes),
            bytes_per_s: per_second(counts.read_bytes + counts.written_bytes),
        }
    }

    fn add(&mut self, more: Self) {
        self.reads_per_s += more.reads_per_s;
        self.writes_per_s += more.writes_per_s;
        self.bytes_per_s += more.bytes_per_s;
    }

    fn requests(self) -> u64 {
        self.reads_per_s + self.writes_per_s
    }
}

/// A heat map. Every list of rates or latencies has one entry for each of `times`, null if nothing was measured.
#[derive(Serialize, JsonSchema)]
pub struct HeatHistory {
    /// The length of a time slot.
    pub slot_ms: u64,
    /// The start of each slot, in milliseconds since 1970.
    pub times: Vec<u64>,
    pub reads_per_s: Vec<Option<Number>>,
    pub writes_per_s: Vec<Option<Number>>,
    pub bytes_per_s: Vec<Option<Number>>,
    pub read_us: Latencies,
    pub write_us: Latencies,
    pub servers: Vec<ServerHeat>,
    pub ranges: Vec<RangeHeat>,
    /// The servers that did not answer.
    pub unreachable: Vec<u64>,
}

/// Latency percentiles in microseconds.
#[derive(Serialize, JsonSchema)]
pub struct Latencies {
    pub p50: Vec<Option<u64>>,
    pub p99: Vec<Option<u64>>,
}

/// The throughput of a server over time.
#[derive(Serialize, JsonSchema)]
pub struct ServerHeat {
    pub server: u64,
    pub requests_per_s: Vec<Option<Number>>,
}

/// The throughput of a key range over time.
#[derive(Serialize, JsonSchema)]
pub struct RangeHeat {
    pub table: String,
    pub from: String,
    /// Null for the end of the table.
    pub to: Option<String>,
    /// The tablet that contains `from`.
    pub tablet: Option<u64>,
    pub reads_per_s: Vec<Number>,
    pub writes_per_s: Vec<Number>,
    pub bytes_per_s: Vec<Number>,
    #[serde(flatten)]
    pub marks: Marks,
}
