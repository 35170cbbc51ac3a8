//! A cluster in memory. Every call yields to the scheduler, and may fail before or after it takes effect.

use crate::cluster::{Cluster, Page};
use crate::{Result, lock};
use bytes::Bytes;
use ebla_client::{Error, Hlc, Reason, Row, Value, v1};
use ebla_kernel::ids::TableId;
use ebla_kernel::key::successor;
use ebla_kernel::meta::FEEDS_TABLE;
use ebla_kernel::op::{Action, Condition, Op};
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::{Place, Token};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryFutureExt as _};
use rand::RngExt as _;
use rand::rngs::SmallRng;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::task::Poll;

pub const SOURCE: &str = "source";

type Versions = BTreeMap<Hlc, Option<v1::Row>>;
type Write = (String, Vec<Op>, (Hlc, Hlc));

pub struct World {
    pub random: SmallRng,
    pub now: Hlc,
    /// The chance that a call fails.
    pub faults: f64,
    /// The garbage floor of the source.
    pub floor: Hlc,
    /// Writes that their senders have given up.
    pub delayed: Vec<Write>,
    /// Times whose writes a failover has dropped.
    pub lost: Vec<Range<Hlc>>,
    tables: BTreeMap<String, BTreeMap<Bytes, Versions>>,
}

impl World {
    pub fn new(random: SmallRng) -> Self {
        let (floor, delayed, lost, tables) = Default::default();
        Self { random, now: Hlc::new(1 << 30, 0), faults: 0.03, floor, delayed, lost, tables }
    }

    pub fn get(&self, table: &str, key: &[u8], at: Hlc) -> Option<v1::Row> {
        let (_, row) = self.tables.get(table)?.get(key)?.range(..=at).next_back()?;
        row.clone().filter(|row| !(1..=at.ms()).contains(&row.expires_ms))
    }

    pub fn rows(&self, table: &str, range: &KeyRange, at: Hlc) -> Vec<v1::Row> {
        let keys = self.tables.get(table).into_iter().flat_map(BTreeMap::keys);
        keys.filter(|key| range.contains(key)).filter_map(|key| self.get(table, key, at)).collect()
    }

    pub fn write(&mut self, (table, ops, (after, until)): Write) -> Result<Hlc> {
        self.now = self.now.max(after).next();
        if self.now > until {
            return Err(Error::new(Reason::ClaimEnded, "too late"));
        }
        let mut rows = Vec::new();
        for Op { condition, action } in ops {
            let (key, row) = match action {
                Action::Set { key, value, ttl_ms } => (
                    key.clone(),
                    Some(v1::Row {
                        key,
                        value,
                        ts: self.now.0,
                        expires_ms: ttl_ms.unwrap_or(0),
                        ..Default::default()
                    }),
                ),
                Action::Delete { key, .. } => (key, None),
                other => panic!("no feed writes {other:?}"),
            };
            let holds = self
                .get(&table, &key, self.now)
                .map_or(Condition::Absent, |row| Condition::TsIs(Hlc(row.ts)));
            if condition.is_some_and(|condition| condition != holds) {
                return Err(Error::new(Reason::ConditionFailed, "changed"));
            }
            rows.push((key, row));
        }
        for (key, row) in rows {
            self.tables.entry(table.clone()).or_default().entry(key).or_default().insert(self.now, row);
        }
        Ok(self.now)
    }

    /// Drops the last writes of the source.
    pub fn lose(&mut self, ms: u64) {
        let from = Hlc::new(self.now.ms() - ms, 0);
        self.tables
            .entry(SOURCE.to_owned())
            .or_default()
            .values_mut()
            .for_each(|versions| drop(versions.split_off(&from)));
        self.now = self.now.next();
        self.lost.push(from..self.now);
    }

    fn chance(&mut self) -> Result<()> {
        if self.random.random_bool(self.faults) {
            Err(Error::new(Reason::Unavailable, "no answer"))
        } else {
            Ok(())
        }
    }

    /// A page ends at any key, as it does when tablets split and merge.
    fn page(
        &mut self,
        request: &v1::ReadChangesRequest,
        keys: &KeyRange,
        seen: Option<&Token>,
    ) -> Result<Page> {
        let (since, upto) = (Hlc(request.since_ts), Hlc(request.upto_ts));
        let mut places =
            seen.into_iter().flat_map(|seen| seen.within(keys)).filter_map(|piece| piece.place.seen_upto());
        if places.any(|ts| self.lost.iter().any(|lost| lost.contains(&ts))) {
            return Err(Error::new(Reason::WriteLost, "lost"));
        }
        if if since == Hlc::MIN { upto } else { since } < self.floor {
            return Err(Error::new(Reason::WatchTooOld, "collected"));
        }
        let rows_max = self.random.random_range(1..4);
        let touched = self.tables.get(SOURCE).into_iter().flatten();
        let touched = touched.filter(|(key, versions)| {
            keys.contains(key) && versions.range(..=upto).next_back().is_some_and(|(ts, _)| *ts > since)
        });
        let change = |(key, _): (&Bytes, _)| v1::ChangedRow {
            key: key.clone(),
            old: self.get(SOURCE, key, since),
            new: self.get(SOURCE, key, upto),
        };
        let changes: Vec<_> = touched.take(rows_max).map(change).collect();
        let end = changes.get(rows_max - 1).map(|last| successor(&last.key)).or(keys.end().cloned());
        Ok(Page {
            end,
            changes,
            seen: Some(Token::new(TableId(1), keys.clone(), Place::Time(self.now))),
            schema_version: 0,
        })
    }
}

/// The world as one worker sees it.
#[derive(Clone)]
pub struct Link {
    pub world: Arc<Mutex<World>>,
    pub skew_ms: i64,
}

pub async fn give_way() {
    let mut has_waited = false;
    std::future::poll_fn(|context| {
        context.waker().wake_by_ref();
        if std::mem::replace(&mut has_waited, true) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

impl Link {
    async fn call<T>(self, call: impl FnOnce(&mut World) -> Result<T>) -> Result<T> {
        give_way().await;
        let mut world = lock(&self.world);
        let answer = call(&mut world)?;
        world.chance().map(|()| answer)
    }
}

#[async_trait::async_trait]
impl Cluster for Link {
    fn now(&self) -> Hlc {
        Hlc::new(lock(&self.world).now.ms().saturating_add_signed(self.skew_ms), 0)
    }

    async fn latest(&self, _: &str) -> Result<Hlc> {
        self.clone().call(|world| Ok(world.now)).await
    }

    fn changes(
        &self,
        request: v1::ReadChangesRequest,
        keys: KeyRange,
        seen: Option<Token>,
    ) -> BoxStream<'static, Result<Page>> {
        let link = self.clone();
        let next = move |keys: Option<KeyRange>| {
            let (link, request, seen) = (link.clone(), request.clone(), seen.clone());
            async move {
                let Some(keys) = keys else { return Ok(None) };
                let page = link.call(|world| world.page(&request, &keys, seen.as_ref())).await?;
                let rest = page.end.clone().and_then(|end| KeyRange::new(end, keys.end().cloned()).ok());
                Ok(Some((page, rest)))
            }
        };
        stream::try_unfold(Some(keys), next).boxed()
    }

    async fn positions(&self, _: &str, _: KeyRange, _: Hlc, _: Option<Token>) -> Result<Option<Token>> {
        self.clone().call(|_| Ok(None)).await
    }

    async fn write(&self, table: &str, ops: Vec<Op>, bounds: (Hlc, Hlc)) -> Result<Hlc> {
        let mut ts = Hlc::MIN;
        for ops in ops.chunks(if table == FEEDS_TABLE { usize::MAX } else { 2 }) {
            let write = (table.to_owned(), ops.to_vec(), bounds);
            ts = self
                .clone()
                .call(|world| {
                    world
                        .chance()
                        .inspect_err(|_| world.delayed.push(write.clone()))
                        .and_then(|()| world.write(write))
                })
                .await?;
        }
        Ok(ts)
    }

    async fn get(&self, table: &str, keys: Vec<Bytes>, at: Hlc) -> Result<Vec<Option<Bytes>>> {
        self.clone()
            .call(|world| Ok(keys.iter().map(|key| Some(world.get(table, key, at)?.value)).collect()))
            .await
    }

    fn scan(
        &self,
        table: &str,
        keys: &KeyRange,
        at: Hlc,
        limit: Option<u64>,
    ) -> BoxStream<'static, Result<Row>> {
        let (table, keys, limit) =
            (table.to_owned(), keys.clone(), limit.map_or(usize::MAX, |limit| limit as usize));
        let row = |row: v1::Row| {
            Ok(Row {
                key: row.key,
                value: Value::Bytes(row.value),
                ts: Hlc(row.ts),
                expires_ms: Some(row.expires_ms).filter(|ms| *ms > 0),
            })
        };
        self.clone()
            .call(move |world| Ok(stream::iter(world.rows(&table, &keys, at)).take(limit).map(row)))
            .try_flatten_stream()
            .boxed()
    }
}
