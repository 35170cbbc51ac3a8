//! The prepared transactions and row locks of all tablet servers.

use super::Admin;
use crate::client::Internal;
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::{ADMIN_READ_TIMEOUT, MESSAGE_BYTES_MAX};
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::transaction_service_client::TransactionServiceClient;
use futures::future::join_all;
use std::cmp::Reverse;

/// What the leaders of tablets report. Each list has the oldest first.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct Transactions {
    /// Totals, whatever the limit of the lists.
    pub counts: v1::TransactionCounts,
    /// Parts of transactions that wait for the decision of their home tablet.
    pub prepared: Vec<v1::PreparedTransaction>,
    /// Row locks that are held.
    pub locks: Vec<v1::RowLock>,
    /// Row locks that transactions wait for.
    pub waiters: Vec<v1::RowLock>,
    /// Servers that did not answer, and why.
    pub unreachable: Vec<(v1::Server, Error)>,
}

impl Admin {
    /// Lists up to `limit` prepared transactions, locks and waiters of a table, or of all tables for `""`.
    /// It needs no master, because rows can stay in doubt while the masters are down.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `PERMISSION_DENIED`; `UNAVAILABLE` when no endpoint answers. A server that does not
    /// answer is named in the result.
    pub async fn transactions(&self, table: &str, limit: u32) -> Result<Transactions, Error> {
        let admin = self.client.with_timeout(self.client.timeout.min(ADMIN_READ_TIMEOUT)).admin();
        let servers = match admin.list_servers().await {
            Ok(servers) => servers.into_iter().filter_map(|summary| summary.server).collect(),
            Err(error) if error.is_retryable() => {
                let maps = self.client.maps_of_sources().await;
                maps.into_iter().max_by_key(|map| map.version).ok_or(error)?.servers
            }
            Err(error) => return Err(error),
        };
        Internal(&admin).transactions_on(servers, table, limit).await
    }

    async fn list_transactions(
        &self,
        server: &v1::Server,
        request: v1::ListTransactionsRequest,
    ) -> Result<v1::ListTransactionsResponse, Error> {
        let line = self.client.channels().get(&server.address, Lane::Calls)?;
        let mut service = TransactionServiceClient::new(line).max_decoding_message_size(MESSAGE_BYTES_MAX);
        Ok(self.client.within(service.list_transactions(request)).await?.into_inner())
    }
}

impl Internal<&Admin> {
    /// As [`Admin::transactions`], on these servers only.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `PERMISSION_DENIED`.
    pub async fn transactions_on(
        self,
        servers: Vec<v1::Server>,
        table: &str,
        limit: u32,
    ) -> Result<Transactions, Error> {
        let request = v1::ListTransactionsRequest { table: table.to_owned(), limit };
        let answers =
            join_all(servers.iter().map(|server| self.list_transactions(server, request.clone()))).await;
        let mut all = Transactions::default();
        for (server, answer) in servers.into_iter().zip(answers) {
            match answer {
                Ok(answer) => all.add(answer),
                Err(error) if error.is_retryable() || error.reason() == Reason::Internal => {
                    all.unreachable.push((server, error));
                }
                Err(error) => return Err(error),
            }
        }
        all.prepared.sort_by_key(|prepared| Reverse(prepared.age_ms));
        all.prepared.truncate(limit as usize);
        for locks in [&mut all.locks, &mut all.waiters] {
            locks.sort_by_key(|lock| Reverse(lock.age_ms));
            locks.truncate(limit as usize);
        }
        Ok(all)
    }
}

impl Transactions {
    fn add(&mut self, answer: v1::ListTransactionsResponse) {
        let (sum, more) = (self.counts, answer.counts.unwrap_or_default());
        self.counts = v1::TransactionCounts {
            prepared: sum.prepared.saturating_add(more.prepared),
            oldest_prepared_ms: sum.oldest_prepared_ms.max(more.oldest_prepared_ms),
            commit_records: sum.commit_records.saturating_add(more.commit_records),
            locks: sum.locks.saturating_add(more.locks),
            waiters: sum.waiters.saturating_add(more.waiters),
            commits: sum.commits.saturating_add(more.commits),
            conflicts: sum.conflicts.saturating_add(more.conflicts),
        };
        self.prepared.extend(answer.prepared);
        self.locks.extend(answer.locks);
        self.waiters.extend(answer.waiters);
    }
}
