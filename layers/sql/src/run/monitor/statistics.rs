//! What the statements of a worker have cost, by fingerprint, and their latency metrics.
//!
//! A full shard replaces its entry of least *weight*: its time, plus the weight of the entry that it has replaced.
//! So a flood of distinct cheap statements displaces no expensive one, and a new frequent one stays
//! (Space-Saving: Metwally, Agrawal and El Abbadi, ICDT 2005).

use super::activity::{Activity, TokenHash};
use crate::catalog::system::facts::{Facts, facts};
use crate::error::sqlstate;
use crate::governor::lock;
use crate::limits::{STATEMENT_SHARDS, STATEMENT_TOKENS_MAX, STATEMENTS_MAX};
use crate::parse::fingerprint::Fingerprint;
use crate::parse::{Command, Statement};
use crate::run::engine::Engine;
use ebla_client::Error;
use ebla_client::v1::{self, StatementCost};
use ebla_pgtypes::objects::ROLE;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const KINDS: [&str; 4] = ["read", "write", "commit", "other"];

/// The OID of the database, and the ID of the fingerprint.
type Key = (u32, i64);

#[derive(Debug)]
pub(crate) struct Statistics {
    shards: [Mutex<HashMap<Key, Entry>>; STATEMENT_SHARDS],
    /// For each of the [`KINDS`].
    latencies: [metrics::Histogram; KINDS.len()],
}

#[derive(Debug)]
struct Entry {
    fingerprint: Arc<Fingerprint>,
    inherited_ms: f64,
    total: StatementCost,
    /// The parts of the total of the tokens with the most calls, and of the latest one.
    by_token: Vec<(TokenHash, StatementCost)>,
}

/// Measures one execution, and records it when it is dropped.
pub(crate) struct Meter {
    engine: Arc<Engine>,
    token: TokenHash,
    database_oid: u32,
    fingerprint: Arc<Fingerprint>,
    kind: usize,
    elapsed: Duration,
    /// None while the statement waits for its caller.
    resumed: Option<Instant>,
    has_failed: bool,
    pub(crate) rows: u64,
    /// All scans of all attempts add to it.
    pub(crate) rows_read: Arc<AtomicU64>,
}

/// Adds the calls of `more`. The deviations combine as in Chan, Golub and LeVeque (1979).
pub(super) fn add(sum: &mut StatementCost, more: &StatementCost) {
    if sum.calls == 0 || more.calls == 0 {
        *sum = if sum.calls == 0 { *more } else { *sum };
        return;
    }
    let (calls, other_calls) = (sum.calls as f64, more.calls as f64);
    let distance = sum.total_ms / calls - more.total_ms / other_calls;
    *sum = StatementCost {
        calls: sum.calls.saturating_add(more.calls),
        total_ms: sum.total_ms + more.total_ms,
        min_ms: sum.min_ms.min(more.min_ms),
        max_ms: sum.max_ms.max(more.max_ms),
        deviations: sum.deviations
            + more.deviations
            + distance * distance * calls * other_calls / (calls + other_calls),
        rows: sum.rows.saturating_add(more.rows),
        rows_read: sum.rows_read.saturating_add(more.rows_read),
    };
}

/// Its row of `pg_stat_statements`.
pub(super) fn facts(statement: &v1::SqlStatement) -> Facts {
    let cost = statement.cost.unwrap_or_default();
    let calls = cost.calls.max(1) as f64;
    facts! {
        userid: ROLE, dbid: statement.database_oid, queryid: statement.query_id, query: statement.query,
        calls: cost.calls, total_exec_time: cost.total_ms, min_exec_time: cost.min_ms, max_exec_time: cost.max_ms,
        mean_exec_time: cost.total_ms / calls, stddev_exec_time: (cost.deviations / calls).sqrt(),
        rows: cost.rows, rows_read: cost.rows_read,
    }
}

impl Default for Statistics {
    fn default() -> Self {
        let latencies = KINDS.map(|kind| metrics::histogram!("ebla_sql_statement_seconds", "kind" => kind));
        Self { shards: std::array::from_fn(|_| Mutex::default()), latencies }
    }
}

impl Statistics {
    fn record(&self, &Meter { ref fingerprint, token, database_oid, .. }: &Meter, cost: &StatementCost) {
        let key = (database_oid, fingerprint.id);
        let shard = &mut *lock(&self.shards[fingerprint.id as usize % STATEMENT_SHARDS]);
        let mut inherited_ms = 0.0;
        if shard.len() >= STATEMENTS_MAX / STATEMENT_SHARDS && !shard.contains_key(&key) {
            let weights = shard.iter().map(|(key, it)| (*key, it.inherited_ms + it.total.total_ms));
            if let Some((lightest, weight)) = weights.min_by(|one, other| one.1.total_cmp(&other.1)) {
                shard.remove(&lightest);
                inherited_ms = weight;
            }
        }
        let Entry { total, by_token, .. } = shard.entry(key).or_insert_with(|| Entry {
            fingerprint: Arc::clone(fingerprint),
            inherited_ms,
            total: StatementCost::default(),
            by_token: Vec::new(),
        });
        add(total, cost);
        if let Some((_, own)) = by_token.iter_mut().find(|(known, _)| *known == token) {
            add(own, cost);
        } else if by_token.len() < STATEMENT_TOKENS_MAX {
            by_token.push((token, *cost));
        } else if let Some(rarest) = by_token.iter_mut().min_by_key(|(_, cost)| cost.calls) {
            *rarest = (token, *cost);
        }
    }

    /// The part of one token, or else the totals.
    pub(super) fn list(&self, only: Option<TokenHash>) -> Vec<v1::SqlStatement> {
        let row = |(&(database_oid, query_id), entry): (&Key, &Entry)| {
            let cost = match only {
                Some(token) => entry.by_token.iter().find(|(known, _)| *known == token)?.1,
                None => entry.total,
            };
            let query = entry.fingerprint.text.to_string();
            Some(v1::SqlStatement { database_oid, query_id, query, cost: Some(cost) })
        };
        self.shards.iter().flat_map(|shard| lock(shard).iter().filter_map(row).collect::<Vec<_>>()).collect()
    }

    pub(super) fn reset(
        &self,
        v1::ResetStatementsRequest { database_oid, query_id }: v1::ResetStatementsRequest,
    ) {
        for shard in &self.shards {
            lock(shard)
                .retain(|(oid, id), _| ![0, *oid].contains(&database_oid) || ![0, *id].contains(&query_id));
        }
    }
}

impl Meter {
    pub(crate) fn start(engine: &Arc<Engine>, activity: &Activity, statement: &Statement) -> Self {
        let (command, fingerprint) = (statement.command(), Arc::clone(&statement.fingerprint));
        let writes = matches!(command, Command::Write(_) | Command::Compound(_) | Command::CopyFrom { .. });
        let kind =
            [command.only_reads(), writes, command.is_commit()].into_iter().take_while(|is| !is).count();
        activity.query_id.store(fingerprint.id, Relaxed);
        Self {
            engine: Arc::clone(engine),
            token: activity.token,
            database_oid: activity.database_oid(),
            fingerprint,
            kind,
            elapsed: Duration::ZERO,
            resumed: Some(Instant::now()),
            has_failed: false,
            rows: 0,
            rows_read: Arc::default(),
        }
    }

    pub(crate) fn pause(&mut self) {
        self.elapsed += self.resumed.take().map_or(Duration::ZERO, |since| since.elapsed());
    }

    pub(crate) fn resume(&mut self) {
        self.resumed.get_or_insert_with(Instant::now);
    }

    /// A failed statement is no call. But one that was cancelled or has timed out may be the most expensive of all.
    pub(crate) fn fail(mut self, error: &Error) {
        self.has_failed = sqlstate(error) != "57014";
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.pause();
        let (statistics, ms) = (&self.engine.statistics, self.elapsed.as_secs_f64() * 1e3);
        statistics.latencies[self.kind].record(self.elapsed);
        if !self.has_failed {
            let (rows, rows_read) = (self.rows, self.rows_read.load(Relaxed));
            let cost = StatementCost {
                calls: 1,
                total_ms: ms,
                min_ms: ms,
                max_ms: ms,
                deviations: 0.0,
                rows,
                rows_read,
            };
            statistics.record(self, &cost);
        }
    }
}
