//! The rows and bytes of prefixes, added up over their tablets.

use crate::client::{Client, Internal};
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::{CUTS_PER_PART, MESSAGE_BYTES_MAX, USAGE_PREFIXES_MAX};
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use ebla_proto::error::Reason;
use ebla_proto::v1::usage_service_client::UsageServiceClient;
use ebla_proto::v1::{GetUsageRequest, GetUsageResponse, PrefixUsage};
use std::collections::BTreeMap;

/// How keys are cut into prefixes: `acme/eu/7` has `acme/` at depth 1. A key with too few separators ends at its last one.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Grouping {
    /// The number of separators.
    pub depth: u32,
    /// Empty for `/`.
    pub separator: Bytes,
}

/// What [`Client::usage`] measures.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Usage {
    /// Only keys with this prefix. The depth counts from its end.
    pub prefix: Bytes,
    /// The prefixes of the result.
    pub grouping: Grouping,
    /// Counts every row. Otherwise prefixes above a few megabytes are estimated.
    pub exact: bool,
}

impl Client {
    /// The live rows of each prefix, and the bytes of their keys and values, in key order.
    ///
    /// # Errors
    /// As [`Self::scan`]; `WRONG_SHAPE` unless the table has the shape rows, `LIMIT_REACHED` above 100,000 prefixes.
    pub async fn usage(&self, table: &str, usage: Usage) -> Result<Vec<PrefixUsage>, Error> {
        let Usage { prefix, grouping: Grouping { depth, separator }, exact } = usage;
        let request = GetUsageRequest {
            table: table.to_owned(),
            prefix,
            depth,
            separator,
            exact,
            ..Default::default()
        };
        let mut sums = BTreeMap::<Bytes, (u64, u64)>::new();
        self.visit_usage(request, |answer| {
            for PrefixUsage { prefix, rows, bytes } in answer.prefixes {
                let sum = sums.entry(prefix).or_default();
                *sum = (sum.0 + rows, sum.1 + bytes);
            }
            let hint = || format!("there are more than {USAGE_PREFIXES_MAX} prefixes: give a longer prefix, or a lower depth");
            if sums.len() > USAGE_PREFIXES_MAX { Err(Error::new(Reason::LimitReached, hint())) } else { Ok(()) }
        })
        .await?;
        Ok(sums.into_iter().map(|(prefix, (rows, bytes))| PrefixUsage { prefix, rows, bytes }).collect())
    }

    /// Keys that cut a prefix into at most `parts` parts of about the same size.
    pub(crate) async fn even_cuts(
        &self,
        table: &str,
        prefix: Bytes,
        parts: u32,
    ) -> Result<Vec<Bytes>, Error> {
        let tablets = self.routes().epochs(table, &KeyRange::prefix(prefix.clone())).len().max(1);
        let each =
            (CUTS_PER_PART * parts).div_ceil(u32::try_from(tablets).unwrap_or(u32::MAX)).max(CUTS_PER_PART);
        let request = GetUsageRequest { table: table.to_owned(), prefix, parts: each, ..Default::default() };
        // Each candidate has the bytes before it.
        let (mut candidates, mut total) = (Vec::new(), 0);
        self.visit_usage(request, |GetUsageResponse { prefixes, next, cuts }| {
            let (bytes, pieces) = (prefixes.iter().map(|it| it.bytes).sum::<u64>(), cuts.len() as u64 + 1);
            let ends = (1..).zip(cuts.into_iter().chain([next])).filter(|(_, key)| !key.is_empty());
            candidates.extend(ends.map(|(piece, key)| (total + bytes * piece / pieces, key)));
            total += bytes;
            Ok(())
        })
        .await?;
        candidates.retain(|(before, _)| (1..total).contains(before));
        let nearest = |part: u32| {
            let wanted = total * u64::from(part) / u64::from(parts);
            candidates.iter().min_by_key(|(before, _)| before.abs_diff(wanted)).map(|(_, key)| key.clone())
        };
        let mut cuts: Vec<Bytes> = (1..parts).filter_map(nearest).collect();
        cuts.dedup();
        Ok(cuts)
    }

    async fn visit_usage(
        &self,
        mut request: GetUsageRequest,
        mut visit: impl FnMut(GetUsageResponse) -> Result<(), Error>,
    ) -> Result<(), Error> {
        Internal(self).require_version_6("the sizes of prefixes").await?;
        request.from = request.prefix.clone();
        loop {
            let call = |line| async {
                UsageServiceClient::new(line)
                    .max_decoding_message_size(MESSAGE_BYTES_MAX)
                    .get_usage(request.clone())
                    .await
            };
            let answer = self.at_leader(&request.table, &request.from, Lane::Calls, call).await?;
            request.from = answer.next.clone();
            visit(answer)?;
            if request.from.is_empty() {
                return Ok(());
            }
        }
    }
}
