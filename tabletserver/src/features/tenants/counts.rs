//! Counts the bytes of a prefix in all of its tablets, whenever the meter of its quota asks for that.

use super::usage::usage;
use crate::copies::replication::endpoint;
use crate::request::{Node, QuotaMeters};
use bytes::Bytes;
use ebla_kernel::ids::{ServerId, TableId};
use ebla_proto::access::Line;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::usage_service_client::UsageServiceClient;
use ebla_proto::v1::{GetUsageRequest, GetUsageResponse};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{interval, sleep, timeout};

/// Counts that run at once. A few large prefixes do not hold up the small ones.
const COUNTS_MAX: usize = 8;

/// How long another server may take for one answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause after a failed count. Waiting writers would otherwise repeat it at once.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// How often the meters of removed quotas are forgotten.
const FORGET_EVERY: Duration = Duration::from_secs(1);

/// Runs the counts of a server until it is dropped.
pub async fn keep_counts(node: Arc<Node>) {
    let counter = Arc::new(Counter { meters: node.extensions.get(), node, lines: Mutex::default() });
    let (mut counts, mut forgetting) = (FuturesUnordered::new(), interval(FORGET_EVERY));
    loop {
        tokio::select! {
            tenant = counter.meters.next_wanted(), if counts.len() < COUNTS_MAX => counts.push(Arc::clone(&counter).run(tenant)),
            Some(()) = counts.next() => {}
            _ = forgetting.tick() => {
                let routes = counter.node.routes.now();
                counter.meters.retain(|(table, prefix)| routes.table_of(*table).is_some_and(|it| it.quotas.get(prefix).is_some()));
            }
        }
    }
}

struct Counter {
    node: Arc<Node>,
    meters: Arc<QuotaMeters>,
    lines: Mutex<HashMap<ServerId, Line>>,
}

impl Counter {
    async fn run(self: Arc<Self>, tenant: (TableId, Bytes)) {
        let counted = self.count(tenant.0, tenant.1.clone()).await;
        if let Err(error) = &counted {
            tracing::debug!(table = tenant.0.0, %error, "cannot count a prefix for its quota");
            sleep(FAILURE_PAUSE).await;
        }
        self.meters.end_count(&tenant, self.node.clock.tick(), counted.ok());
    }

    async fn count(&self, table: TableId, prefix: Bytes) -> Result<u64, ApiError> {
        let (mut from, mut bytes) = (prefix.clone(), 0);
        loop {
            let routes = self.node.routes.now();
            let (info, tablet) =
                routes.table_of(table).zip(routes.tablet_of(table, &from)).ok_or_else(no_answer)?;
            let (table, prefix) = (info.table.name.clone(), prefix.clone());
            let request = GetUsageRequest { table, prefix, from, exact: true, ..Default::default() };
            let part = match self.node.locate(info, &request.from) {
                Ok(_) => usage(&self.node, request).await?,
                Err(_) => self.ask(ServerId(tablet.leader_server_id), request).await?,
            };
            bytes += part.prefixes.iter().map(|it| it.bytes).sum::<u64>();
            if part.next.is_empty() {
                return Ok(bytes);
            }
            from = part.next;
        }
    }

    async fn ask(&self, server: ServerId, request: GetUsageRequest) -> Result<GetUsageResponse, ApiError> {
        let lines = || self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        let endpoint = endpoint(&self.node, server).map_err(|status| ApiError::from_status(&status))?;
        let line =
            lines().entry(server).or_insert_with(|| self.node.transport.connect_lazy(&endpoint)).clone();
        let answer = timeout(ANSWER_TIMEOUT, UsageServiceClient::new(line).get_usage(request)).await;
        let answer = answer
            .map_err(|_| no_answer())
            .and_then(|it| it.map_err(|status| ApiError::from_status(&status)));
        // The server may have another address by now.
        Ok(answer.inspect_err(|_| drop(lines().remove(&server)))?.into_inner())
    }
}

fn no_answer() -> ApiError {
    ApiError::new(Reason::Unavailable, "a tablet of the prefix has no leader that answers: see `ebla status`")
}
