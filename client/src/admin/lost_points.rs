//! Writes lost points of series again.
//!
//! Of points with the same time the one that was written last counts. So a point that is written again would
//! win over one that replaced it meanwhile. The client therefore writes only points at whose times the series
//! has none.

use crate::admin::replay::Replayed;
use crate::calls::WriteOptions;
use crate::client::Client;
use crate::error::Error;
use crate::limits::REPLAYS_IN_FLIGHT;
use crate::ranges::{SeriesPoints, SeriesQuery};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::shape::run::Points;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::collections::{BTreeMap, BTreeSet};

impl Client {
    /// Writes points again that a failover dropped: runs in the order in which they were written. With
    /// `force` they replace others.
    pub(crate) async fn write_lost_points(
        &self,
        table: &str,
        (lost, now): (Vec<SeriesPoints>, Hlc),
        force: bool,
        replayed: &mut Replayed,
    ) -> Result<(), Error> {
        let oldest_us = self.blocks(table).await?.oldest_us(now);
        let mut runs: BTreeMap<Bytes, Vec<Points>> = BTreeMap::new();
        for SeriesPoints { series, points } in lost {
            runs.entry(series).or_default().push(points);
        }
        let looks = runs.into_iter().map(|(series, runs)| async move {
            // Points that have expired since are as good as replayed.
            let (_, lost) = Points::merged(runs).parted(|time_us| time_us < oldest_us);
            let present = if force { BTreeSet::new() } else { self.times_of(table, &series, &lost).await? };
            Ok::<_, Error>((series, lost.parted(|time_us| present.contains(&time_us))))
        });
        let (mut looks, mut missing) = (stream::iter(looks).buffered(REPLAYS_IN_FLIGHT), Vec::new());
        while let Some((series, (newer, lost))) = looks.try_next().await? {
            if !newer.is_empty() {
                replayed.newer_points.push(SeriesPoints { series: series.clone(), points: newer });
            }
            replayed.rows += lost.len() as u64;
            missing.push(SeriesPoints { series, points: lost });
        }
        let unwritten = self.write_points(table, missing, WriteOptions::default()).await?;
        unwritten.into_iter().next().map_or(Ok(()), |unwritten| Err(unwritten.error))
    }

    /// The times of some points at which the series has points now.
    async fn times_of(&self, table: &str, series: &Bytes, lost: &Points) -> Result<BTreeSet<u64>, Error> {
        let (Some(first_us), Some(last_us)) = (lost.times_us.first(), lost.times_us.last()) else {
            return Ok(BTreeSet::new());
        };
        let query = SeriesQuery::of(series.clone()).between(*first_us, last_us.saturating_add(1));
        let mut present = BTreeSet::new();
        let keep = |points: SeriesPoints| {
            let times_us = points.points.times_us.into_iter();
            present.extend(times_us.filter(|time_us| lost.times_us.binary_search(time_us).is_ok()));
            Ok::<(), Error>(())
        };
        self.visit_points(table, &query, keep).await?;
        Ok(present)
    }
}
