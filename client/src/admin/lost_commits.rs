//! Replays the lost writes of tables with constraints.
//!
//! Their rows can depend on each other: two may have exchanged a unique value. So all rows go into one commit, with those
//! of other records that have parts of the same transactions. If later writes make that violate a constraint, the rows are
//! grouped by the commits that last changed them, and each group is replayed or refused as a whole.

use super::replay::{Plan, Replayed, has_constraints};
use crate::calls::Outcome;
use crate::client::Client;
use crate::error::Error;
use crate::limits::REPLAYS_IN_FLIGHT;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::is_entry;
use ebla_kernel::op::{Action, Condition, Op, Token};
use ebla_proto::convert::{op_to_wire, token};
use ebla_proto::error::Reason;
use ebla_proto::v1;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::collections::{BTreeMap, BTreeSet};

/// The id of a table, and the entries of one of its records.
type Record = (u32, Vec<v1::LostEntry>);

/// The last lost change of a row.
struct LostOp {
    table: String,
    /// That of its commit.
    ts: Hlc,
    op: Op,
}

fn transactions((_, entries): &Record) -> impl Iterator<Item = Token> {
    entries.iter().filter_map(|entry| token(entry.transaction.as_ref()).ok()?)
}

/// Whether a commit may succeed in parts, or after others.
fn may_be_split(error: &Error) -> bool {
    matches!(error.reason(), Reason::ConstraintViolated | Reason::LimitReached)
}

impl Client {
    pub(super) async fn replay_commits(
        &self,
        server: &v1::Server,
        record: &v1::LostRecord,
        force: bool,
    ) -> Result<Replayed, Error> {
        let tables = self
            .admin()
            .list_tables(Default::default())
            .await?
            .into_iter()
            .filter_map(|summary| summary.table);
        let tables: BTreeMap<_, _> = tables.filter(has_constraints).map(|table| (table.id, table)).collect();
        let entries: Vec<_> = self.show_lost(server, record.id).await?.try_collect().await?;
        let shown = entries.iter().map(|entry| entry.rows.len() as u64).sum();
        let mut replayed = Replayed { hidden: record.rows.saturating_sub(shown), ..Replayed::default() };
        let (mut records, mut ops) =
            (self.linked_records((record.table_id, entries), &tables).await?, Vec::new());
        for table in tables.values() {
            let own =
                records.extract_if(.., |(id, _)| *id == table.id).flat_map(|(_, entries)| entries).collect();
            ops.extend(self.lost_ops(table, own, force, &mut replayed).await?);
        }
        match self.commit_lost(&mut ops, &mut replayed).await {
            Err(error) if may_be_split(&error) => self.commit_each(ops, &mut replayed).await?,
            committed => committed?,
        }
        replayed.newer.sort();
        Ok(replayed)
    }

    /// A record, and those that share transactions with it or with each other. A part alone would hide the later
    /// changes of its record.
    async fn linked_records(
        &self,
        first: Record,
        tables: &BTreeMap<u32, v1::Table>,
    ) -> Result<Vec<Record>, Error> {
        let (mut open, mut others): (BTreeSet<_>, _) = (transactions(&first).collect(), Vec::new());
        if !open.is_empty() {
            let servers = self.admin().list_servers().await?.into_iter().filter_map(|summary| summary.server);
            let servers: BTreeMap<_, _> = servers.map(|server| (server.id, server)).collect();
            for record in self.list_lost("").await?.lost.records {
                if let Some(server) =
                    servers.get(&record.server_id).filter(|_| tables.contains_key(&record.table_id))
                {
                    let entries: Vec<_> = self.show_lost(server, record.id).await?.try_collect().await?;
                    others.push((record.table_id, entries));
                }
            }
        }
        let mut linked = vec![first];
        while !open.is_empty() {
            let found: Vec<_> =
                others.extract_if(.., |it| transactions(it).any(|it| open.contains(&it))).collect();
            open = found.iter().flat_map(transactions).collect();
            linked.extend(found);
        }
        Ok(linked)
    }

    /// What remains to be done of the entries of one table. They may repeat.
    async fn lost_ops(
        &self,
        table: &v1::Table,
        mut entries: Vec<v1::LostEntry>,
        force: bool,
        replayed: &mut Replayed,
    ) -> Result<Vec<LostOp>, Error> {
        let (mut plan, name) = (Plan::of(table), &table.name);
        entries.sort_by_key(|entry| entry.ts);
        entries.into_iter().try_for_each(|entry| plan.add(entry))?;
        // No row of such a table expires, so the time does not matter.
        let mut batches = plan.take_batches(0, force, replayed);
        for (range, ts) in plan.deleted.iter().filter(|(range, _)| !is_entry(range.start())) {
            let mut deletes = self.deletes_of_older(name, range, *ts)?;
            while let Some((key, batch)) = deletes.try_next().await? {
                batches.entry(key).or_insert((*ts, batch));
            }
        }
        // A commit reports only one failed condition, so most of them are found here.
        let reads = batches.into_iter().map(|(key, (ts, batch))| async move {
            Ok::<_, Error>((self.get(name, key.clone()).await?, key, ts, batch))
        });
        let (mut reads, mut ops) = (stream::iter(reads).buffered(REPLAYS_IN_FLIGHT), Vec::new());
        while let Some((cell, key, ts, batch)) = reads.try_next().await? {
            match (cell, &batch.ops[..]) {
                (Some(cell), [Op { condition: Some(Condition::NotAfter(_)), .. }, ..]) if cell.ts > ts => {
                    replayed.newer.push(key);
                }
                (None, [Op { action: Action::Delete { .. }, .. }]) => {}
                _ => ops.extend(batch.ops.into_iter().map(|op| LostOp { table: name.clone(), ts, op })),
            }
        }
        Ok(ops)
    }

    /// Commits the operations whose rows have no newer version. After an error, `ops` has those that remain.
    async fn commit_lost(&self, ops: &mut Vec<LostOp>, replayed: &mut Replayed) -> Result<(), Error> {
        while !ops.is_empty() {
            let part = |same: &[LostOp]| v1::CommitPart {
                table: same[0].table.clone(),
                ops: same.iter().map(|it| op_to_wire(it.op.clone())).collect(),
                ..Default::default()
            };
            let parts = ops.chunk_by(|a, b| a.table == b.table).map(part).collect();
            let committed = self.commit(v1::CommitRequest { parts, ..Default::default() }).await;
            let Err(error) = committed.and_then(Outcome::committed) else {
                replayed.rows += std::mem::take(ops).len() as u64;
                break;
            };
            let failed = error.fact("op").and_then(|place| place.parse::<usize>().ok());
            match failed.filter(|place| error.reason() == Reason::ConditionFailed && *place < ops.len()) {
                Some(place) => replayed.newer.push(ops.remove(place).op.action.route_key().clone()),
                None => return Err(error),
            }
        }
        Ok(())
    }

    /// Commits the operations of each timestamp, as long as one of these commits succeeds.
    async fn commit_each(&self, ops: Vec<LostOp>, replayed: &mut Replayed) -> Result<(), Error> {
        let mut commits = BTreeMap::<Hlc, Vec<LostOp>>::new();
        for op in ops {
            commits.entry(op.ts).or_default().push(op);
        }
        loop {
            let (before, mut refusal) = (commits.len(), None);
            for ops in commits.values_mut() {
                match self.commit_lost(ops, replayed).await {
                    Err(error) if may_be_split(&error) => refusal = refusal.or(Some(error)),
                    committed => committed?,
                }
            }
            commits.retain(|_, ops| !ops.is_empty());
            let Some(error) = refusal else { return Ok(()) };
            if commits.len() == before {
                let context =
                    format!("{} rows were written again, but not those of {before} commits", replayed.rows);
                return Err(error.context(context));
            }
        }
    }
}
