//! Pages about the process itself, for monitoring.
//!
//! Every client may read `/health`, `/ping`, `/ready`, `/metrics` and `/version`. `/debug/profile` needs the
//! right of the gRPC call that returns the same profile. `origin.rs` says by which names browsers may read
//! them.

use super::influx;
use super::origin::Origins;
use super::trouble::Trouble;
use axum::extract::{ConnectInfo, FromRef, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::routing::get;
use axum::{Json, Router};
use ebla_inspect::{ProfileError, metrics, profile};
use ebla_proto::access::Gate;
use ebla_proto::error::Reason;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Length of a profile that does not say it: enough for a first look.
const PROFILE_DEFAULT: Duration = Duration::from_secs(10);

/// The call whose right a profile needs.
const INSPECT: &str = "/ebla.v1.DebugService/Inspect";

/// What the pages tell; updated by the role that is served.
#[derive(Clone, Default)]
pub struct Pages {
    is_ready: Arc<AtomicBool>,
    gate: Arc<OnceLock<Gate>>,
    has_no_gate: bool,
}

impl Pages {
    /// The pages of a worker, which knows no tokens.
    pub fn without_gate() -> Self {
        Self { has_no_gate: true, ..Self::default() }
    }

    /// Whether the role will never have a gate.
    pub fn has_no_gate(&self) -> bool {
        self.has_no_gate
    }

    /// Says whether the role does its work now.
    pub fn set_ready(&self, ready: bool) {
        self.is_ready.store(ready, Ordering::Relaxed);
    }

    /// Whether the role does its work now.
    pub fn is_ready(&self) -> bool {
        self.is_ready.load(Ordering::Relaxed)
    }

    /// Says what callers may do, once the role knows it.
    pub fn set_gate(&self, gate: &Gate) {
        // A role has one gate.
        let _ = self.gate.set(gate.clone());
    }

    /// What callers may do; none before the role knows it.
    pub fn gate(&self) -> Option<&Gate> {
        self.gate.get()
    }
}

/// The pages, for every state that has what they tell.
pub fn routes<S>() -> Router<S>
where
    S: Clone + Send + Sync + 'static,
    Pages: FromRef<S>,
    Origins: FromRef<S>,
{
    probes()
        .route("/ping", get(|| async { influx::ping() }))
        .route("/metrics", get(metrics_page))
        .route("/version", get(version))
        .route("/debug/profile", get(profile_page))
}

/// What a load balancer asks.
pub fn probes<S: Clone + Send + Sync + 'static>() -> Router<S>
where
    Pages: FromRef<S>,
{
    Router::new().route("/health", get(health)).route("/ready", get(ready))
}

async fn health() -> &'static str {
    "ok\n"
}

async fn ready(State(pages): State<Pages>) -> (StatusCode, &'static str) {
    if pages.is_ready() {
        (StatusCode::OK, "ready\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
    }
}

async fn metrics_page(
    State(origins): State<Origins>,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
) -> Result<String, Trouble> {
    origins.check_browser(&headers, address)?;
    Ok(metrics::text())
}

async fn version() -> Json<Value> {
    Json(json!({ "name": "ebla", "version": crate::cli::VERSION }))
}

async fn profile_page(
    State(pages): State<Pages>,
    State(origins): State<Origins>,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    uri: Uri,
) -> Result<(StatusCode, String), Trouble> {
    origins.check_browser(&headers, address)?;
    let Some(gate) = pages.gate() else {
        let hint = "the server has not started yet: try again\n";
        return Ok((StatusCode::SERVICE_UNAVAILABLE, hint.to_owned()));
    };
    if let Err(error) = gate.admit_page(INSPECT, &headers, address).await {
        let is_stranger = error.reason == Reason::Unauthenticated;
        let code = if is_stranger { StatusCode::UNAUTHORIZED } else { StatusCode::FORBIDDEN };
        return Ok((code, format!("{}\n", error.message)));
    }
    let taken = match profile_time(uri.query()) {
        Some(time) => profile(time).await,
        None => Err(ProfileError::Time),
    };
    Ok(taken.map_or_else(refusal, |text| (StatusCode::OK, text)))
}

fn refusal(error: ProfileError) -> (StatusCode, String) {
    let code = match &error {
        ProfileError::Busy => StatusCode::CONFLICT,
        ProfileError::Time => StatusCode::BAD_REQUEST,
        ProfileError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    (code, format!("{:#}\n", anyhow::Error::from(error)))
}

/// How long the query wants a profile to take; none for one that is not understood.
fn profile_time(query: Option<&str>) -> Option<Duration> {
    match query.unwrap_or_default() {
        "" => Some(PROFILE_DEFAULT),
        query => query.strip_prefix("seconds=")?.parse().ok().map(Duration::from_secs),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_profile_stands_in_the_query() {
        assert_eq!(profile_time(None), Some(PROFILE_DEFAULT));
        assert_eq!(profile_time(Some("seconds=3")), Some(Duration::from_secs(3)));
        for wrong in ["seconds=", "seconds=-1", "secs=3", "seconds=3&x=y"] {
            assert_eq!(profile_time(Some(wrong)), None, "{wrong}");
        }
    }
}
