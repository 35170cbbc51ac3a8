//! The balancer: automatic splits, merges and moves, and their reasons.

use super::flags::Wait;
use super::tablet::TabletId;
use super::wire::{nonempty, time_text};
use super::{Context, Route};
use crate::output::{Marks, Notation};
use clap::Args;
use ebla_client::v1;
use schemars::JsonSchema;
use serde::Serialize;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/balancer", "balancer", status)
            .about("cluster", "Get the balancer's state and decisions, as `ebla balancer status`"),
        Route::change("POST /v1/balancer:pause", "pauseBalancer", pause)
            .about("operations", "Stop automatic splits, merges and moves, as `ebla balancer pause`"),
        Route::change("POST /v1/balancer:resume", "resumeBalancer", resume)
            .about("operations", "Resume automatic splits, merges and moves, as `ebla balancer resume`"),
        Route::call("GET /v1/tablets/{id}:explain", "explainTablet", explain)
            .about("tablets", "Explain a tablet's placement, as `ebla balancer why`")
            .errors(&[409]),
    ]
}

#[derive(Args, Clone, Copy, Debug)]
pub struct BalancerStatus {
    /// Also show what the balancer would do now, even if it is paused; change nothing
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla balancer status`.
pub async fn status(context: &Context, args: &BalancerStatus) -> anyhow::Result<Balancer> {
    let status = context.admin().balancer(args.dry_run).await?;
    let planned = args.dry_run.then(|| decisions(status.planned.clone()));
    Ok(Balancer { planned, ..Balancer::new(context.notation, status) })
}

/// The balancer's state and its latest decisions.
#[derive(Serialize, JsonSchema)]
pub struct Balancer {
    /// `running`, `paused` or `off`.
    pub state: &'static str,
    paused: bool,
    interval_ms: u64,
    pub rounds: u64,
    /// The duration of the last round.
    pub round_us: u64,
    pub decisions: Vec<Decision>,
    pub hot_keys: Vec<HotKey>,
    /// What it would start now; present after a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub planned: Option<Vec<Decision>>,
}

impl Balancer {
    /// Converts it from the wire, without a plan.
    pub fn new(notation: Notation, status: v1::GetBalancerResponse) -> Self {
        let state = match (status.paused, status.interval_ms) {
            (true, _) => "paused",
            (false, 0) => "off",
            (false, _) => "running",
        };
        let hot_key = |hot: v1::HotKey| HotKey {
            key: notation.text(&hot.key),
            table: hot.table,
            tablet: hot.tablet_id,
            percent: hot.percent,
            time_ms: hot.time_ms,
            marks: notation.mark(&hot.key),
        };
        Self {
            state,
            paused: status.paused,
            interval_ms: status.interval_ms,
            rounds: status.rounds,
            round_us: status.round_us,
            decisions: decisions(status.decisions),
            hot_keys: status.hot_keys.into_iter().map(hot_key).collect(),
            planned: None,
        }
    }
}

/// A key that receives most of its tablet's requests.
#[derive(Serialize, JsonSchema)]
pub struct HotKey {
    pub key: String,
    pub table: String,
    pub tablet: u64,
    pub percent: u32,
    time_ms: u64,
    #[serde(flatten)]
    marks: Marks,
}

/// A step of the balancer, with its reason.
#[derive(Serialize, JsonSchema)]
pub struct Decision {
    time: Option<String>,
    time_ms: u64,
    tablet: u64,
    kind: String,
    action: String,
    reason: String,
    outcome: Option<String>,
}

fn decisions(decisions: Vec<v1::BalancerDecision>) -> Vec<Decision> {
    let decision = |decision: v1::BalancerDecision| Decision {
        time: time_text(decision.time_ms),
        time_ms: decision.time_ms,
        tablet: decision.tablet_id,
        kind: decision.kind,
        action: decision.action,
        reason: decision.reason,
        outcome: nonempty(&decision.outcome),
    };
    decisions.into_iter().map(decision).collect()
}

/// `ebla balancer pause`.
pub async fn pause(context: &Context, _: &Wait) -> anyhow::Result<Paused> {
    Ok(Paused { paused: context.admin().pause_balancer(true).await? })
}

/// `ebla balancer resume`.
pub async fn resume(context: &Context, _: &Wait) -> anyhow::Result<Paused> {
    Ok(Paused { paused: context.admin().pause_balancer(false).await? })
}

/// Whether the balancer is paused now.
#[derive(Serialize, JsonSchema)]
pub struct Paused {
    pub paused: bool,
}

/// `ebla balancer why`.
pub async fn explain(context: &Context, args: &TabletId) -> anyhow::Result<Explanation> {
    let explained = context.admin().explain_tablet(args.id).await?;
    Ok(Explanation {
        tablet: args.id,
        findings: explained.findings,
        decisions: decisions(explained.decisions),
    })
}

/// The reasons for a tablet's placement.
#[derive(Serialize, JsonSchema)]
pub struct Explanation {
    tablet: u64,
    pub findings: Vec<String>,
    pub decisions: Vec<Decision>,
}
