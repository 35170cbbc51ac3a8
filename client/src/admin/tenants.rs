//! Quotas of prefixes, and snapshots for batch jobs. Both return when the tablet servers know of them.

use super::{Admin, incomplete};
use crate::client::Client;
use crate::error::Error;
use crate::limits::{DEFINITION_SPREADS_WITHIN, MESSAGE_BYTES_MAX, SNAPSHOT_PARTS_MAX, SNAPSHOT_TTL};
use crate::ranges::Scan;
use crate::retries::Kind;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::Reason;
use ebla_proto::v1::quota_service_client::QuotaServiceClient;
use ebla_proto::v1::{self, HoldKind};
use std::time::Duration;
use tokio::time::timeout;

/// What [`Client::snapshot`] holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotOptions {
    /// Only keys with this prefix.
    pub prefix: Bytes,
    /// How long it can be read; at most 24 hours. The default is one hour.
    pub ttl: Duration,
    /// Into how many parts it is cut; at most 1,024. The default is 1.
    pub parts: u32,
}

impl Default for SnapshotOptions {
    fn default() -> Self {
        Self { prefix: Bytes::new(), ttl: SNAPSHOT_TTL, parts: 1 }
    }
}

/// A timestamp at which a table stays readable, beyond its retention.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Snapshot {
    /// Its name, its timestamp and its end.
    pub hold: v1::Hold,
    /// Scans at its timestamp, which read about the same number of bytes each. Few rows give fewer parts than were asked for.
    pub parts: Vec<Scan>,
}

impl Client {
    /// Holds the present of a table for a batch job. It needs only the right to read the prefix.
    ///
    /// # Errors
    /// As [`Self::scan`]; `LIMIT_REACHED` if the table or the token has too many holds.
    pub async fn snapshot(&self, table: &str, options: SnapshotOptions) -> Result<Snapshot, Error> {
        let SnapshotOptions { prefix, ttl, parts } = options;
        if !(1..=SNAPSHOT_PARTS_MAX).contains(&parts) {
            let hint = format!("a snapshot has 1 to {SNAPSHOT_PARTS_MAX} parts: give another number");
            return Err(Error::new(Reason::BadRequest, hint));
        }
        let cuts = if parts > 1 { self.even_cuts(table, prefix.clone(), parts).await? } else { Vec::new() };
        let range = KeyRange::prefix(prefix);
        let (from, to, at) = (
            range.start().clone(),
            range.end().cloned().unwrap_or_default(),
            self.now_in(table, &range).await?,
        );
        let bounds: Vec<Bytes> = [from.clone()].into_iter().chain(cuts).chain([to.clone()]).collect();
        let (kind, name) = (HoldKind::Snapshot.into(), format!("{:016x}", rand::random::<u64>()));
        let request = v1::CreateHoldRequest {
            table: table.to_owned(),
            kind,
            name,
            from,
            to,
            at_ts: at.0,
            ttl_ms: whole_ms(ttl),
            rows_due: false,
        };
        let created = self.create_hold(request).await?;
        timeout(DEFINITION_SPREADS_WITHIN, self.admin().spread(table, created.version)).await.ok();
        let hold = created.hold.ok_or_else(|| incomplete("hold"))?;
        let scan = |ends: &[Bytes]| Scan {
            from: ends[0].clone(),
            to: ends[1].clone(),
            at: Some(Hlc(hold.at_ts)),
            ..Scan::all()
        };
        Ok(Snapshot { parts: bounds.windows(2).map(scan).collect(), hold })
    }
}

impl Admin {
    /// Limits the bytes of the keys and values with a prefix. None removes the quota.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `WRONG_SHAPE` unless the table has the shape rows, and what a master reports.
    pub async fn set_quota(
        &self,
        table: &str,
        prefix: impl Into<Bytes>,
        bytes_max: Option<u64>,
    ) -> Result<(), Error> {
        let request = v1::SetQuotaRequest { table: table.to_owned(), prefix: prefix.into(), bytes_max };
        let call = |line| async { QuotaServiceClient::new(line).set_quota(request.clone()).await };
        let set = self.client.at_master(Kind::Change(self.client.timeout), &mut false, call).await?;
        timeout(DEFINITION_SPREADS_WITHIN, self.spread(table, set.version)).await.ok();
        Ok(())
    }

    /// The quotas of a table whose prefixes the caller may read or operate, in key order.
    ///
    /// # Errors
    /// As [`Self::set_quota`].
    pub async fn quotas(&self, table: &str) -> Result<Vec<v1::Quota>, Error> {
        let request = v1::ListQuotasRequest { table: table.to_owned() };
        let call = |line| async {
            QuotaServiceClient::new(line)
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .list_quotas(request.clone())
                .await
        };
        Ok(self.client.at_master(Kind::Question, &mut false, call).await?.quotas)
    }
}
