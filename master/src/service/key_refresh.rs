//! Keeps the keys of issuers with a JWKS URL current. The metadata holds the keys, so they outlast any outage.

use super::Shared;
use crate::jwks;
use crate::limits::{JWKS_COOLDOWN, JWKS_POLL, JWKS_REFRESH_EVERY};
use ebla_kernel::ids::AccessTokenId;
use ebla_kernel::meta::{AccessToken, Command};
use ebla_proto::error::ApiError;
use std::collections::BTreeMap;
use std::time::Instant;
use tokio::task::JoinSet;

/// When the keys of one token are fetched.
struct Schedule {
    due: Instant,
    /// An unknown key causes no fetch before then.
    cooled: Instant,
    is_wanted: bool,
    /// At most one. It tells whether the keys have changed.
    fetching: JoinSet<bool>,
}

pub(crate) async fn run(shared: Shared) {
    let mut schedules = BTreeMap::<AccessTokenId, Schedule>::new();
    loop {
        tokio::time::sleep(JWKS_POLL).await;
        let (mut earlier, missing) =
            (std::mem::take(&mut schedules), shared.access.gate.missing_keys().take());
        if !shared.role().leading {
            continue;
        }
        let (state, now) = (shared.raft.view().state(), Instant::now());
        for token in state.access_tokens().iter().filter(|token| token.jwks_url().is_some()) {
            let new = || Schedule {
                due: now + JWKS_REFRESH_EVERY,
                cooled: now,
                is_wanted: false,
                fetching: JoinSet::new(),
            };
            let schedule = schedules.entry(token.id).or_insert(earlier.remove(&token.id).unwrap_or_else(new));
            schedule.is_wanted |= missing.contains(&token.id);
            if let Some(Ok(true)) = schedule.fetching.try_join_next() {
                schedule.cooled = now;
            }
            if schedule.fetching.is_empty()
                && (schedule.due <= now || schedule.is_wanted && schedule.cooled <= now)
            {
                schedule.due = now + JWKS_REFRESH_EVERY;
                if std::mem::take(&mut schedule.is_wanted) {
                    schedule.cooled = now + JWKS_COOLDOWN;
                }
                let (shared, token) = (shared.clone(), token.clone());
                schedule.fetching.spawn(async move {
                    let warn = |error: &ApiError| tracing::warn!(token = token.name, %error, "an issuer keeps its old keys");
                    refresh(&shared, &token).await.inspect_err(warn).unwrap_or(false)
                });
            }
        }
    }
}

async fn refresh(shared: &Shared, token: &AccessToken) -> Result<bool, ApiError> {
    let Some((issuer, url)) = token.issuer.as_ref().zip(token.jwks_url()) else { return Ok(false) };
    let keys = jwks::fetch(url).await?;
    // Some providers shuffle them.
    if keys.iter().all(|key| issuer.keys.contains(key)) && issuer.keys.iter().all(|key| keys.contains(key)) {
        return Ok(false);
    }
    shared
        .propose(Command::SetFetchedKeys {
            name: token.name.clone(),
            url: url.clone(),
            keys,
            is_refresh: true,
        })
        .await?;
    shared.access.catch_up(shared.raft.view());
    tracing::info!(token = token.name, "the keys of an issuer have changed");
    Ok(true)
}
