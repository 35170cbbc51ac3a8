//! `INFO`. Connections and commands are those of the port. Memory, keys and their counters are those of the table.

use super::about::{VERSION, lines, mode, policy, verbatim};
use super::{Answer, Session};
use crate::limits::{CLIENTS_MAX, INFO_TIMEOUT};
use crate::table::refusal;
use crate::{lock, statistics};
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::TableKind;
use ebla_redis::protocol::{Args, Refusal, is};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl Session {
    pub(super) async fn info(&mut self, wanted: Args<'_>) -> Answer {
        let is_named = |name: &str| {
            wanted.iter().any(|word| is(word, name) || is(word, "all") || is(word, "everything"))
        };
        let (is_default, names_usage) =
            (wanted.is_empty() || is_named("default"), is_named("memory") || is_named("stats"));
        let table = self.table().await?;
        if is_default || is_named("server") {
            // An import compares the identity, and the cached record may be that of a dropped table.
            tokio::time::timeout(INFO_TIMEOUT, table.client.internal().recent_table(&table.name)).await.ok();
        }
        let record = table.client.internal().cached_table(&table.name).await.map_err(refusal)?;
        let spec = record.spec.unwrap_or_default();
        // Without an answer of all leaders, their fields are left out. A monitor would take 0 for true.
        let (mut usage, deadline) = (None, tokio::time::Instant::now() + INFO_TIMEOUT);
        if is_default || names_usage {
            let timeout = if names_usage { Duration::MAX } else { INFO_TIMEOUT };
            usage = tokio::time::timeout(timeout, self.ask(0, &[b"usage"])).await.ok().and_then(Result::ok);
        }
        // The connection may be older than the table.
        let is_in_memory = spec.kind() == TableKind::Memory;
        let [memory, counters] = usage
            .map(|usage| lock(&self.gateway.statistics).update(record.id, &usage, is_in_memory))
            .unwrap_or_default();
        let keyspace = match self.account.as_ref().map(|account| Arc::clone(&account.key_counts)) {
            _ if is_named("keyspace") => Some(self.keyspace().await?),
            Some(counts) if is_default && !memory.is_empty() => {
                counts.recent(Arc::clone(&table), record.id, deadline).await
            }
            _ => None,
        };
        let limit = statistics::size("maxmemory", spec.memory_bytes_max());
        let identity = table.client.internal().table_identity(&record);
        let sections = [
            ("Server", format!("{} ebla_table_id:{identity}", self.server_fields(table.has_slots))),
            ("Clients", self.client_fields()),
            ("Memory", format!("{memory} {limit} maxmemory_policy:{}", policy(&spec))),
            ("Persistence", "loading:0".to_owned()),
            ("Stats", format!("{} {counters}", self.port_counters())),
            ("Replication", "role:master connected_slaves:0".to_owned()),
            ("Cluster", format!("cluster_enabled:{}", u8::from(table.has_slots))),
        ];
        let keyspace = keyspace.map(|fields| ("Keyspace", fields));
        let shown = sections.iter().filter(|(name, _)| is_default || is_named(name)).chain(&keyspace);
        let shown: Vec<_> = shown.map(|(name, fields)| format!("# {name}\r\n{}", lines(fields))).collect();
        Ok(verbatim(&shown.join("\r\n")))
    }

    async fn keyspace(&mut self) -> Result<String, Refusal> {
        Ok(statistics::keyspace(&self.ask(0, &[b"keyspace"]).await?))
    }

    fn server_fields(&self, has_slots: bool) -> String {
        let (own, mode, id) = (env!("CARGO_PKG_VERSION"), mode(has_slots), &self.gateway.id);
        let (os, process, port) = (std::env::consts::OS, std::process::id(), self.peer.own_address.port());
        let uptime = self.gateway.began.elapsed().as_secs();
        format!(
            "redis_version:{VERSION} ebla_version:{own} redis_mode:{mode} os:{os} arch_bits:64 process_id:{process} \
             run_id:{id} tcp_port:{port} uptime_in_seconds:{uptime} uptime_in_days:{}",
            uptime / 86_400
        )
    }

    fn client_fields(&self) -> String {
        let peers = self.gateway.peers();
        let blocked = peers.iter().filter(|peer| peer.state().is_blocked).count();
        format!("connected_clients:{} maxclients:{CLIENTS_MAX} blocked_clients:{blocked}", peers.len())
    }

    fn port_counters(&self) -> String {
        let [accepted, rejected] =
            [&self.gateway.accepted, &self.gateway.rejected].map(|count| count.load(Ordering::Relaxed));
        // This command has not ended.
        let commands = self.gateway.commands().saturating_sub(1);
        format!(
            "total_connections_received:{accepted} total_commands_processed:{commands} rejected_connections:{rejected}"
        )
    }
}
