//! etcd with its default durability: a majority syncs each write, and reads are linearizable.
//!
//! The messages are those of its services for keys, leases and locks, with only the fields that are used here.

use super::data::Row;
use super::processes::Processes;
use crate::brokers::free_port;
use anyhow::{Context as _, Result};
use bytes::Bytes;
use prost::Message;
use std::time::Duration;
use tokio::time::sleep;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

/// etcd commits its store every 100 ms. After this long it has done so.
const COMMIT_TIME: Duration = Duration::from_millis(250);

/// The target of a comparison with the revision of a row's last write.
const MOD_REVISION: i32 = 2;

/// Starts the members. Returns their URLs for clients.
pub async fn start(processes: &mut Processes, members: usize) -> Result<Vec<String>> {
    let urls = || (0..members).map(|_| Ok(format!("http://{}", free_port()?.0))).collect::<Result<Vec<_>>>();
    let (clients, peers) = (urls()?, urls()?);
    let all: Vec<_> = peers.iter().enumerate().map(|(name, url)| format!("{name}={url}")).collect();
    for (name, (client, peer)) in clients.iter().zip(&peers).enumerate() {
        let flags = [
            ["--name", &name.to_string()],
            ["--data-dir", "data"],
            ["--initial-cluster", &all.join(",")],
            ["--listen-client-urls", client],
            ["--advertise-client-urls", client],
            ["--listen-peer-urls", peer],
            ["--initial-advertise-peer-urls", peer],
            // 8 GiB. At the default of 2 GiB, etcd would refuse the writes of a long run.
            ["--quota-backend-bytes", "8589934592"],
        ];
        processes.start(flags.as_flattened())?;
    }
    for client in clients.chunks(1) {
        processes.wait_until(async || Link::connect(client)?.get("ready".into()).await).await?;
    }
    Ok(clients)
}

/// A client that spreads its calls over the members. Its clones share its connections.
#[derive(Clone)]
pub struct Link {
    grpc: Grpc<Channel>,
    /// One lease serves all of its locks, as in a session of etcd's own client.
    lease: Option<i64>,
}

impl Link {
    pub fn connect(urls: &[String]) -> Result<Self> {
        let members = urls.iter().cloned().map(Endpoint::from_shared).collect::<Result<Vec<_>, _>>()?;
        Ok(Self { grpc: Grpc::new(Channel::balance_list(members.into_iter())), lease: None })
    }

    pub async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>> {
        Ok(self.read(key).await?.map(|row| row.value))
    }

    async fn read(&mut self, key: Bytes) -> Result<Option<KeyValue>> {
        Ok(self.range(RangeRequest { key, ..RangeRequest::default() }).await?.pop())
    }

    /// The values of the first rows from `key` up to `range_end`.
    pub async fn scan(&mut self, key: Bytes, range_end: Bytes, limit: u64) -> Result<Vec<Bytes>> {
        let rows = self.range(RangeRequest { key, range_end, limit }).await?;
        Ok(rows.into_iter().map(|row| row.value).collect())
    }

    async fn range(&mut self, request: RangeRequest) -> Result<Vec<KeyValue>> {
        let RangeResponse { kvs } = self.call("/etcdserverpb.KV/Range", request).await?;
        Ok(kvs)
    }

    /// Returns the revision of the write.
    pub async fn set(&mut self, (key, value): Row) -> Result<i64> {
        let put: PutResponse = self.call("/etcdserverpb.KV/Put", PutRequest { key, value }).await?;
        Ok(put.header.context("the response has no header")?.revision)
    }

    pub async fn load(&mut self, rows: Vec<Row>) -> Result<()> {
        self.transact(&[], &rows).await
    }

    /// Reads rows, and writes if none of them has changed meanwhile. Otherwise it begins again.
    pub async fn transact(&mut self, reads: &[Row], writes: &[Row]) -> Result<()> {
        let put = |(key, value)| RequestOp { request_put: Some(PutRequest { key, value }) };
        loop {
            let mut compare = Vec::new();
            for (key, _) in reads {
                let mod_revision = self.read(key.clone()).await?.context("a row is missing")?.mod_revision;
                compare.push(Compare { target: MOD_REVISION, key: key.clone(), mod_revision });
            }
            let request = TxnRequest { compare, success: writes.iter().cloned().map(put).collect() };
            let TxnResponse { succeeded } = self.call("/etcdserverpb.KV/Txn", request).await?;
            if succeeded {
                return Ok(());
            }
        }
    }

    pub async fn lock_and_unlock(&mut self, name: Bytes) -> Result<()> {
        if self.lease.is_none() {
            let granted: LeaseGrantResponse =
                self.call("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest { ttl: 600 }).await?;
            self.lease = Some(granted.id);
        }
        let LockResponse { key } =
            self.call("/v3lockpb.Lock/Lock", LockRequest { name, lease: self.lease }).await?;
        self.call("/v3lockpb.Lock/Unlock", UnlockRequest { key }).await
    }

    /// Drops all old versions. Without this, reads of etcd 3.4 stay slow after a load.
    pub async fn compact(&mut self) -> Result<()> {
        let revision = self.set(("compact".into(), Bytes::new())).await?;
        sleep(COMMIT_TIME).await;
        let () =
            self.call("/etcdserverpb.KV/Compact", CompactionRequest { revision, physical: true }).await?;
        sleep(COMMIT_TIME).await;
        Ok(())
    }

    async fn call<Q, A>(&mut self, path: &'static str, request: Q) -> Result<A>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        self.grpc.ready().await?;
        let (request, path) = (tonic::Request::new(request), PathAndQuery::from_static(path));
        Ok(self.grpc.unary(request, path, ProstCodec::default()).await?.into_inner())
    }
}

#[derive(Message)]
struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    range_end: Bytes,
    #[prost(uint64, tag = "3")]
    limit: u64,
}

#[derive(Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Message)]
struct KeyValue {
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}

#[derive(Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Message)]
struct PutResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
}

#[derive(Message)]
struct ResponseHeader {
    #[prost(int64, tag = "3")]
    revision: i64,
}

#[derive(Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "1")]
    compare: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Message)]
struct TxnResponse {
    #[prost(bool, tag = "2")]
    succeeded: bool,
}

/// Tests for equality.
#[derive(Message)]
struct Compare {
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "bytes", tag = "3")]
    key: Bytes,
    #[prost(int64, tag = "6")]
    mod_revision: i64,
}

#[derive(Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    request_put: Option<PutRequest>,
}

#[derive(Message)]
struct CompactionRequest {
    #[prost(int64, tag = "1")]
    revision: i64,
    #[prost(bool, tag = "2")]
    physical: bool,
}

#[derive(Message)]
struct LeaseGrantRequest {
    /// In seconds.
    #[prost(int64, tag = "1")]
    ttl: i64,
}

#[derive(Message)]
struct LeaseGrantResponse {
    #[prost(int64, tag = "2")]
    id: i64,
}

#[derive(Message)]
struct LockRequest {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(int64, optional, tag = "2")]
    lease: Option<i64>,
}

#[derive(Message)]
struct LockResponse {
    #[prost(bytes = "bytes", tag = "2")]
    key: Bytes,
}

#[derive(Message)]
struct UnlockRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}
