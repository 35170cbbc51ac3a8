//! Transactions. The client's own retry loop runs in a task, and each run of it takes its steps from Python.

use crate::call::{Call, Output, raise};
use crate::connection::Connection;
use crate::process::Local;
use crate::rows::{Keys, Op, batch, scan_of};
use crate::stream::Stream;
use crate::values::{cell, row};
use crate::{Result, bad_request};
use ebla_client::{Batch, Bytes, Client, Error, Fence, Scan, Transaction};
use futures::stream;
use pyo3::prelude::*;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

enum Read {
    Get(Bytes),
    GetForUpdate(Bytes),
    Scan(Scan),
}

enum Step {
    Read(String, Read, oneshot::Sender<Result<Output>>),
    Write(String, Batch),
    Check(Fence),
    End { commits: bool },
}

/// The runs of a transaction. The stream ends when the last one has committed, or has rolled back on request.
#[pyfunction]
pub(crate) fn transact(db: &Connection) -> PyResult<Stream> {
    db.stream(async |client| {
        let ((sender, mut runs), mut task) = (mpsc::unbounded_channel(), JoinSet::new());
        task.spawn(run_until_committed(client, sender));
        Ok(stream::poll_fn(move |context| {
            // A panic of the task must not look like a commit.
            let lost = |_| {
                Error::new(ebla_client::Reason::Internal, "the transaction has failed: report this as a bug")
                    .indefinite()
            };
            match std::task::ready!(runs.poll_recv(context)) {
                Some(run) => Some(Ok(run)).into(),
                None => {
                    task.poll_join_next(context).map(|ended| ended?.map_err(lost).flatten().err().map(Err))
                }
            }
        }))
    })
}

async fn run_until_committed(client: Client, runs: mpsc::UnboundedSender<Output>) -> Result<()> {
    let ended = client.transact_with(async move |tx| follow(tx, runs).await).await;
    ended.or_else(|error| error.map_or(Ok(()), Err))
}

/// Fails without an error if Python's function has raised one.
async fn follow(tx: &mut Transaction, runs: mpsc::UnboundedSender<Output>) -> Result<(), Option<Error>> {
    let (sender, mut steps) = mpsc::unbounded_channel();
    runs.send(Output::with(|| Ok(Run(Local::new(sender)?)))).map_err(|_| None)?;
    loop {
        match steps.recv().await {
            Some(Step::Read(table, wanted, answer)) => drop(answer.send(read(tx, &table, wanted).await)),
            Some(Step::Write(table, batch)) => tx.write(&table, batch),
            Some(Step::Check(fence)) => tx.check(&fence.table, fence.check()),
            Some(Step::End { commits: true }) => return Ok(()),
            Some(Step::End { commits: false }) | None => return Err(None),
        }
    }
}

async fn read(tx: &mut Transaction, table: &str, wanted: Read) -> Result<Output> {
    Ok(match wanted {
        Read::Get(key) => Output::new(cell(key.clone(), tx.get(table, key).await?)),
        Read::GetForUpdate(key) => Output::new(cell(key.clone(), tx.get_for_update(table, key).await?)),
        Read::Scan(scan) => Output::new(tx.scan(table, scan).await?.into_iter().map(row).collect::<Vec<_>>()),
    })
}

fn ended() -> Error {
    bad_request("this run of the transaction has ended: use it only within its function")
}

/// One run.
#[pyclass(frozen)]
pub(crate) struct Run(Local<mpsc::UnboundedSender<Step>>);

impl Run {
    fn send(&self, step: Step) -> PyResult<()> {
        self.0.get().and_then(|steps| steps.send(step).map_err(|_| ended())).map_err(raise)
    }

    fn read(&self, table: String, wanted: Read) -> PyResult<Call> {
        let (sender, answer) = oneshot::channel();
        self.send(Step::Read(table, wanted, sender))?;
        Call::new(async { answer.await.map_err(|_| ended())? })
    }
}

#[pymethods]
impl Run {
    fn get(&self, table: String, key: Vec<u8>, for_update: bool) -> PyResult<Call> {
        self.read(table, if for_update { Read::GetForUpdate(key.into()) } else { Read::Get(key.into()) })
    }

    fn scan(&self, table: String, keys: Keys, limit: Option<u64>, reverse: bool) -> PyResult<Call> {
        self.read(table, Read::Scan(scan_of(keys, limit, reverse)))
    }

    fn write(&self, table: String, ops: Vec<Op>) -> PyResult<()> {
        self.send(Step::Write(table, batch(ops)))
    }

    fn check_fence(&self, table: String, key: Vec<u8>, token: u64) -> PyResult<()> {
        self.send(Step::Check(Fence { table, key: key.into(), token }))
    }

    fn end(&self, commits: bool) -> PyResult<()> {
        self.send(Step::End { commits })
    }
}
