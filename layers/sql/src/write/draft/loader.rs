//! Writes rows to a private table, or the entries of new constraints to a frozen one, in batches of bounded memory.

use crate::catalog::record::{defining, set_rewritten, surviving_failover};
use crate::catalog::rules::Constraint;
use crate::catalog::table::Table;
use crate::error::{Result, panicked, refuse_if};
use crate::governor::checkpoint;
use crate::limits::COPY_BATCHES_AT_ONCE;
use crate::run::Run;
use crate::run::transaction::changes::{Change, Expected, batch, duplicate, failed_operation, operations};
use crate::write::enforcer::Enforcer;
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Action, Client, Condition, Error, Hlc, Outcome, v1};
use ebla_kernel::constraint::Claim;
use ebla_kernel::definition::{CONSTRAINTS, Definition, TABLE};
use ebla_kernel::limits::{BATCH_BYTES_MAX, BATCH_OPS_MAX};
use ebla_kernel::op::Op;
use ebla_proto::definition::{definitions, to_wire};
use std::sync::Arc;
use tokio::task::JoinSet;

pub(crate) struct Loader {
    client: Client,
    table: Arc<Table>,
    enforcer: Arc<Enforcer>,
    writes_rows: bool,
    /// The last key, as long as all keys have ascended. Such rows cannot be duplicates.
    ascending: Option<Bytes>,
    sending: JoinSet<Result<()>>,
    pub(crate) rows: usize,
}

/// Writes operations in batches that survive a failover. An error comes with the place of a failed condition.
pub(super) async fn write(
    client: &Client,
    (name, table): (&str, &v1::Table),
    ops: Vec<Op>,
) -> Result<(), (Error, Option<usize>)> {
    let (options, mut ops, mut start) = (surviving_failover(table), ops.into_iter(), 0);
    while ops.len() > 0 {
        let mut bytes = 0;
        let fits = |op: &&Op| {
            bytes += op.action.bytes();
            bytes <= BATCH_BYTES_MAX / 2
        };
        let count = ops.as_slice().iter().take(BATCH_OPS_MAX).take_while(fits).count().max(1);
        let parts = client.write_split(name, batch(ops.by_ref().take(count)), options).await;
        for part in parts.map_err(|error| (error, None))? {
            if let Err(error) = part.result.and_then(Outcome::committed) {
                let place =
                    failed_operation(&error).and_then(|place| part.ops.get(place)).map(|place| start + place);
                return Err((error, place));
            }
        }
        start += count;
    }
    Ok(())
}

impl Loader {
    /// For a private table without rows. The rows must keep the `wanted` constraints, which include all that have entries.
    pub(crate) fn of_rows(
        run: &Run,
        table: &Arc<Table>,
        wanted: impl Fn(&Constraint) -> bool,
    ) -> Result<Self> {
        let (client, enforcer) = (run.reading.client.clone(), Arc::new(Enforcer::new(table, wanted)?));
        if let Some(lease) =
            run.reading.uncommitted.draft.named(table.title()).and_then(|(it, _)| it.lease.as_ref())
        {
            let ids = table.rules.constraints.iter().map(|constraint| constraint.id);
            lease.built.send_modify(|built| built.get_or_insert_default().extend(ids));
        }
        Ok(Self {
            client,
            table: Arc::clone(table),
            enforcer,
            writes_rows: true,
            ascending: Some(Bytes::new()),
            sending: JoinSet::new(),
            rows: 0,
        })
    }

    /// For the stored rows of a frozen table.
    pub(crate) async fn of_entries(
        run: &Run,
        table: &Arc<Table>,
        wanted: impl Fn(&Constraint) -> bool,
    ) -> Result<Self> {
        let (client, name) = (&run.reading.client, &table.name);
        if table.rules.constraints.iter().any(Constraint::has_entries)
            && definitions(&client.admin().table(name).await?).get(TABLE, CONSTRAINTS).is_none()
        {
            // Scans must leave out the entries.
            let definition = to_wire(&Definition::new(TABLE, CONSTRAINTS, ""));
            let marked = client.admin().define(defining(name, &definition)).await?;
            client
                .internal()
                .confirm_definition(name, marked.definitions.iter().map(|it| it.version).max().unwrap_or(0))
                .await?;
        }
        Ok(Self { writes_rows: false, ..Self::of_rows(run, table, wanted)? })
    }

    pub(crate) async fn push(&mut self, rows: Vec<v1::Row>) -> Result<()> {
        checkpoint()?;
        let expires = rows.iter().any(|row| row.expires_ms > 0);
        refuse_if(expires && self.table.rules.are_enforced(), "a constraint on rows with a time to live")?;
        self.rows += rows.len();
        let claims = self.enforcer.claims_of(&rows.iter().collect::<Vec<_>>(), true)?;
        let changes: Vec<_> =
            rows.into_iter().map(|row| Change { expected: Expected::Unique, row, deletes: false }).collect();
        let written = changes.iter().filter(|_| self.writes_rows).collect();
        let (mut ops, mut sources) = (operations(&self.client, &self.table.name, written).await?, Vec::new());
        if self.table.key_pattern().is_none() || self.still_ascend(&ops).await? {
            ops.iter_mut().for_each(|op| op.condition = None);
        }
        let first_entry = ops.len();
        for (place, claims) in claims.into_iter().enumerate() {
            for claim in claims {
                let Some(key) = claim.entry().cloned() else { continue };
                let action = Action::Set { key, value: changes[place].row.key.clone(), ttl_ms: None };
                let condition = matches!(claim, Claim::Unique(_)).then_some(Condition::Absent);
                ops.push(Op { condition, action });
                sources.push((place, claim));
            }
        }
        self.wait(COPY_BATCHES_AT_ONCE - 1).await?;
        let (client, table, enforcer) =
            (self.client.clone(), Arc::clone(&self.table), Arc::clone(&self.enforcer));
        self.sending.spawn(async move {
            write(&client, (&table.name, table.record()), ops).await.map_err(|(error, place)| match place {
                Some(place) if place < first_entry => table.naming_key(duplicate(&changes[place].row.key)),
                Some(place) => {
                    let (row, claim) = &sources[place - first_entry];
                    enforcer.failure(claim, Some(&changes[*row].row))
                }
                None => error.into(),
            })
        });
        Ok(())
    }

    async fn still_ascend(&mut self, ops: &[Op]) -> Result<bool> {
        let Some(last) = self.ascending.take() else { return Ok(false) };
        let mut keys = std::iter::once(&last).chain(ops.iter().map(|op| op.action.route_key()));
        if keys.clone().is_sorted_by(|a, b| a < b) {
            self.ascending = keys.next_back().cloned();
        } else {
            // A write without a condition must not overtake its duplicate.
            self.wait(0).await?;
        }
        Ok(self.ascending.is_some())
    }

    async fn wait(&mut self, in_flight_max: usize) -> Result<()> {
        while self.sending.len() > in_flight_max
            && let Some(sent) = self.sending.join_next().await
        {
            sent.map_err(|_| panicked())??;
        }
        Ok(())
    }

    /// Gives the timestamp from which reads see all that it has written.
    pub(crate) async fn finish(&mut self, run: &mut Run) -> Result<Hlc> {
        self.wait(0).await?;
        let now = self.client.now(&self.table.name).await?;
        if self.writes_rows {
            run.edit(self.table.record(), |table| set_rewritten(table, now, false));
        }
        Ok(now)
    }
}
