//! Checks and writes the rows of a table. `crate::load` reads the file once for each of these steps.

use super::equal::is_equal;
use super::manifest::Rows;
use super::pointers::Pointers;
use super::problems::{Problem, Problems};
use super::report::{Report, TRIES, Verdict};
use super::tables::Plan;
use crate::cli::LoadModule;
use crate::load::{self, Chunks, Loaded, progress};
use crate::operations::table_create::Shape;
use crate::stderr;
use anyhow::{bail, ensure};
use ebla_client::{Action, Batch, Client, Error, Hlc, Reason, Value, WriteOptions};
use ebla_files::FileClient as _;
use ebla_kernel::op::Condition;
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};

/// Chunks that are compared and written at once. Each row of them has a get in flight.
const CHUNKS_AT_ONCE: usize = 4;

async fn read(plan: &Plan, rows: &Rows) -> anyhow::Result<Chunks> {
    let file = rows.folder.file(&rows.path)?;
    let file = progress(Some(file.metadata()?.len())).with_message(plan.name().to_owned()).wrap_read(file);
    Ok(load::read(rows.shape.clone().of_table(plan.schema.clone()), Box::new(file)).await?.1)
}

/// Reads all rows, and returns their number.
pub async fn check(plan: &Plan, pointers: &mut Pointers<'_>, problems: &mut Problems) -> u64 {
    let Some(rows) = &plan.table.rows else { return 0 };
    let count = async {
        let (mut chunks, mut count) = (read(plan, rows).await?, 0);
        while let Some(chunk) = chunks.recv().await.transpose()? {
            for said in chunk.oddities {
                stderr::print(&format!("note: {}: line {}: {}", rows.shown.display(), said.line, said.what));
            }
            let mut found: Vec<_> = chunk.rejected.into_iter().map(|said| (said.line, said.what)).collect();
            found.extend(
                chunk
                    .repeated
                    .iter()
                    .map(|line| (*line, "an earlier row has the same key: remove one".to_owned())),
            );
            for loaded in &chunk.rows {
                let expires = loaded.row.expires_ms.map(|_| "the row expires: remove its expiry".to_owned());
                found.extend(pointers.add(loaded).err().or(expires).map(|what| (loaded.line, what)));
            }
            found.sort();
            found.into_iter().for_each(|(line, what)| problems.add(Problem::at(&rows.shown, line, what)));
            count += chunk.rows.len() as u64;
        }
        if count == 0 {
            stderr::print(&format!("note: {} has no valid rows", rows.shown.display()));
        }
        anyhow::Ok(count)
    };
    let count = count.await.map_err(|error| Problem::in_file(&rows.shown, error));
    problems.take(count).unwrap_or(0)
}

/// Writes the rows at timestamps above `after`.
pub async fn write(
    client: &Client,
    plan: &Plan,
    after: Hlc,
    args: &LoadModule,
    report: &mut Report,
) -> anyhow::Result<()> {
    let Some(rows) = &plan.table.rows else { return Ok(()) };
    let (mut chunks, writer) = (read(plan, rows).await?, &Writer { client, plan, after, args });
    let written = stream::poll_fn(|context| chunks.poll_recv(context)).map(|chunk| async move {
        let chunk = chunk?;
        ensure!(chunk.rejected.is_empty(), "{:?} has changed since it was checked", rows.shown);
        writer.write(&chunk.rows).await
    });
    let mut written = written.buffer_unordered(CHUNKS_AT_ONCE);
    while let Some(verdicts) = written.try_next().await? {
        verdicts.into_iter().for_each(|verdict| report.count(verdict));
    }
    Ok(())
}

struct Writer<'a> {
    client: &'a Client,
    plan: &'a Plan,
    after: Hlc,
    args: &'a LoadModule,
}

impl Writer<'_> {
    /// A row that another writer adds meanwhile fails its batch, whose rows are then compared again.
    async fn write(&self, rows: &[Loaded]) -> anyhow::Result<Vec<Verdict>> {
        let (mut left, mut verdicts) = (Vec::from_iter(rows), Vec::new());
        for _ in 0..TRIES {
            let compared = try_join_all(left.drain(..).map(|row| self.compare(row))).await?;
            let (writes, others): (Vec<_>, _) =
                compared.into_iter().partition(|(_, verdict)| verdict.writes(self.args));
            verdicts.extend(others.iter().map(|(_, verdict)| *verdict));
            if writes.is_empty() {
                return Ok(verdicts);
            }
            let batch = self.prepare(&writes).await?;
            for part in self.client.write_split(self.plan.name(), batch, WriteOptions::default()).await? {
                match part.result.and_then(|outcome| outcome.committed()) {
                    Ok(_) => verdicts.extend(part.ops.iter().map(|place| writes[*place].1)),
                    Err(error) if error.reason() == Reason::ConditionFailed => {
                        left.extend(part.ops.iter().map(|place| writes[*place].0))
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        }
        bail!("another writer keeps changing the rows")
    }

    async fn compare<'a>(&self, loaded: &'a Loaded) -> Result<(&'a Loaded, Verdict), Error> {
        let present = self.client.get(self.plan.name(), loaded.row.key.clone()).await?;
        let is_same =
            present.map(|cell| is_equal(&cell.value, &loaded.row.value, self.plan.schema.as_deref()));
        Ok((loaded, Verdict::new(is_same, self.args)))
    }

    /// Returns the batch, after the calls that must precede it.
    async fn prepare(&self, writes: &[(&Loaded, Verdict)]) -> Result<Batch, Error> {
        // A `crdt` table has neither conditions nor reads at a timestamp.
        let is_ordered = self.plan.table.create.shape.shape == Shape::Rows;
        if is_ordered && self.after > Hlc::MIN {
            let keys: Vec<_> = writes.iter().map(|(loaded, _)| loaded.row.key.clone()).collect();
            self.client.order_after(self.plan.name(), &keys, self.after).await?;
        }
        let mut batch = Batch::new();
        for (Loaded { row, .. }, verdict) in writes {
            let (key, replaces) = (row.key.clone(), *verdict == Verdict::Replaced);
            let absent = is_ordered.then_some(Condition::Absent);
            batch = match row.value.clone() {
                Value::Bytes(value) => {
                    batch.op(absent.filter(|_| !replaces), Action::Set { key, value, ttl_ms: None })
                }
                Value::Counter(delta) => {
                    if replaces {
                        self.client.delete(self.plan.name(), key.clone()).await?.committed()?;
                    }
                    batch.op(absent, Action::Add { key, delta, ttl_ms: None })
                }
            };
        }
        Ok(batch)
    }
}
