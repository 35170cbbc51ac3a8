//! `HeatService`: which tablets and keys of this server are busy.

use super::rights::{may_see_heat, needed, table_name};
use crate::request::Node;
use crate::tablet::heat::{Counts, Grain, HotKey, counts_to_wire, limits, slot_to_wire};
use crate::tablet::routes::Routes;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::heat::condense;
use ebla_kernel::ids::{TableId, TabletId};
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::separator;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::heat_service_server::HeatService;
use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::{Request, Response, Status};

/// Windows that can be asked for, in milliseconds, and the usual one.
const WINDOW_MS: (RangeInclusive<u64>, u64) = (100..=60_000, 1_000);

/// Numbers of tablets and keys that can be asked for, and the usual one.
const LIMIT: (RangeInclusive<u64>, u64) = (1..=1_000, 20);

/// The service.
pub struct Heat {
    /// The server behind it.
    pub node: Arc<Node>,
}

#[ebla_service::service]
impl HeatService for Heat {
    async fn get_heat(
        &self,
        request: Request<v1::GetHeatRequest>,
    ) -> Result<Response<v1::GetHeatResponse>, Status> {
        let caller = Caller::of(&request)?;
        caller.check_somewhere(Action::Operate)?;
        let request = request.into_inner();
        let window_ms = within("window_ms", request.window_ms, &WINDOW_MS)?;
        let limit = within("limit", u64::from(request.limit), &LIMIT)?;
        let limit = usize::try_from(limit).expect("it is at most 1,000");
        let prefixes = (request.depth > 0).then_some((separator(&request.separator)?, request.depth));
        let watching = self.node.heat.watch(prefixes).ok_or_else(|| {
            let hint = format!(
                "{} other requests already watch this server: try again after one ends",
                limits::HEAT_WATCHES_MAX
            );
            ApiError::new(Reason::Overloaded, hint)
        })?;
        let before: HashMap<TabletId, Counts> =
            self.loads(&caller).map(|(id, _, counts)| (id, counts)).collect();
        let (began, tokens) = (Instant::now(), self.node.access.gate.tally().watch());
        tokio::time::sleep(Duration::from_millis(window_ms)).await;
        let window = began.elapsed();
        let (total, tablets) = self.changes(&caller, &before, limit);
        let keys = self.named(watching.hottest(limit)).into_iter().map(|hot| self.key_to_wire(hot));
        let routes = self.node.routes.now();
        let is_seen = |hot: &v1::KeyHeat| {
            may_see_heat(&caller, &hot.table, needed(&routes, &hot.table, Keys::One(&hot.key)))
        };
        let keys = keys.filter(is_seen).collect();
        let shown = if caller.may(Action::Operate, Object::Cluster) { limit } else { 0 };
        let tokens = tokens
            .busiest()
            .into_iter()
            .take(shown)
            .map(|(token, requests)| v1::TokenHeat { token, requests });
        Ok(Response::new(v1::GetHeatResponse {
            server_id: self.own_id(),
            window_ms: whole_ms(window),
            total: Some(counts_to_wire(total)),
            tablets,
            keys,
            tokens: tokens.collect(),
        }))
    }

    async fn get_heat_history(
        &self,
        request: Request<v1::GetHeatHistoryRequest>,
    ) -> Result<Response<v1::GetHeatHistoryResponse>, Status> {
        let caller = Caller::of(&request)?;
        caller.check_somewhere(Action::Operate)?;
        let v1::GetHeatHistoryRequest { by_minute, ranges_max } = request.into_inner();
        let grain = if by_minute { Grain::Minute } else { Grain::TenMinutes };
        let ranges_max = if ranges_max == 0 { usize::MAX } else { ranges_max as usize };
        let mut slots = self.node.heat.history.slots(grain, self.node.clock.now_ms());
        for slot in slots.iter_mut().filter(|slot| slot.loads.len() > ranges_max) {
            slot.loads = condense(std::mem::take(&mut slot.loads), ranges_max);
        }
        let routes = self.node.routes.now();
        let slots = slots.iter().map(|slot| seen_of(slot_to_wire(slot), &caller, &routes)).collect();
        Ok(Response::new(v1::GetHeatHistoryResponse { server_id: self.own_id(), slots }))
    }
}

/// Names the tables of a slot, and leaves in it what the caller may know.
fn seen_of(mut slot: v1::HeatSlot, caller: &Caller, routes: &Routes) -> v1::HeatSlot {
    slot.ranges.retain_mut(|range| {
        range.table = table_name(routes, TableId(range.table_id)).to_owned();
        if caller.is_free() || range.table.is_empty() {
            // A table that was dropped has no name.
            return !range.table.is_empty();
        }
        let keys = KeyRange::new(range.first.clone(), Some(successor(&range.last)));
        keys.is_ok_and(|keys| {
            may_see_heat(caller, &range.table, needed(routes, &range.table, Keys::Range(&keys)))
        })
    });
    if !caller.may(Action::Operate, Object::Cluster) {
        slot.read_latencies.clear();
        slot.write_latencies.clear();
    }
    slot
}

impl Heat {
    fn own_id(&self) -> u64 {
        self.node.peers.identity().map_or(0, |own| own.run.server.0)
    }

    /// Tablets that the caller may know.
    fn loads(&self, caller: &Caller) -> impl Iterator<Item = (TabletId, TableId, Counts)> + use<> {
        let (directory, routes) = (self.node.directory.load_full(), self.node.routes.now());
        let is_seen = |tablet: &&Arc<TabletHandle>| {
            let table = table_name(&routes, tablet.table);
            caller.is_free()
                || may_see_heat(caller, table, needed(&routes, table, Keys::Range(&tablet.range)))
        };
        let loads: Vec<_> = directory
            .tablets()
            .filter(is_seen)
            .map(|tablet| (tablet.id, tablet.table, tablet.load.get()))
            .collect();
        loads.into_iter()
    }

    /// What came since `before`: in all, and to the busiest tablets.
    fn changes(
        &self,
        caller: &Caller,
        before: &HashMap<TabletId, Counts>,
        limit: usize,
    ) -> (Counts, Vec<v1::TabletHeat>) {
        let since = |(id, table, counts): (TabletId, TableId, Counts)| {
            (id, table, counts.since(before.get(&id).copied().unwrap_or_default()))
        };
        let mut busy: Vec<_> =
            self.loads(caller).map(since).filter(|(_, _, counts)| counts.requests() > 0).collect();
        busy.sort_by_key(|(id, _, counts)| (u64::MAX - counts.requests(), *id));
        let mut total = Counts::default();
        busy.iter().for_each(|(_, _, counts)| total.add(*counts, 1));
        let heat = |(id, table, counts): (TabletId, TableId, Counts)| v1::TabletHeat {
            tablet_id: id.0,
            table: self.table_name(table),
            counts: Some(counts_to_wire(counts)),
        };
        (total, busy.into_iter().take(limit).map(heat).collect())
    }

    /// Busy keys by what people call them: the lanes of a topic have one name, and so have the chunks of a
    /// series.
    fn named(&self, keys: Vec<HotKey>) -> Vec<HotKey> {
        let routes = self.node.routes.now();
        let mut named: Vec<HotKey> = Vec::with_capacity(keys.len());
        for hot in keys {
            let shape = routes.table_of(hot.table).map(|info| info.shape).unwrap_or_default();
            let key = shape.name_in(&hot.key);
            match named.iter_mut().find(|known| known.tablet == hot.tablet && known.key == key) {
                Some(known) => known.counts.add(hot.counts, 1),
                None => named.push(HotKey { key, ..hot }),
            }
        }
        named
    }

    fn key_to_wire(&self, hot: HotKey) -> v1::KeyHeat {
        v1::KeyHeat {
            table: self.table_name(hot.table),
            key: hot.key,
            tablet_id: hot.tablet.0,
            counts: Some(counts_to_wire(hot.counts)),
        }
    }

    fn table_name(&self, id: TableId) -> String {
        table_name(&self.node.routes.now(), id).to_owned()
    }
}

fn within(name: &str, asked: u64, (range, usual): &(RangeInclusive<u64>, u64)) -> Result<u64, ApiError> {
    let asked = if asked == 0 { *usual } else { asked };
    if range.contains(&asked) {
        return Ok(asked);
    }
    let hint = format!("{name} {asked} is not within {} to {}: give another", range.start(), range.end());
    Err(ApiError::new(Reason::BadRequest, hint))
}
