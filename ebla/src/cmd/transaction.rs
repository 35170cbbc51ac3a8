//! `ebla transaction`: commits a file of operations, and lists what transactions hold.

use super::{connect, context, note, output, written};
use crate::cli::{CommitTransaction, Global, Transaction};
use crate::exit::Failure;
use crate::load::{json_lines, open};
use crate::operations::batch::BATCH_JSON_BYTES_MAX;
use crate::operations::commit::Commit;
use crate::operations::transaction::{self, ListTransactions};
use anyhow::{Context as _, ensure};
use ebla_client::internal::ConditionalRows;
use std::io::Read as _;
use std::path::Path;
use std::process::ExitCode;

/// Runs a command of the group.
pub async fn run(global: &Global, command: Transaction) -> anyhow::Result<ExitCode> {
    match command {
        Transaction::Commit(args) => commit(global, args).await,
        Transaction::List(args) => list(global, args).await,
    }
}

async fn commit(global: &Global, args: CommitTransaction) -> anyhow::Result<ExitCode> {
    let text = read(&args.file).map_err(|error| Failure::usage(format!("{error:#}")))?;
    let Commit { request, indexes } = Commit::parse(&text, args.ack.ack).map_err(Failure::usage)?;
    let (client, conditional) = (connect(global, args.wait).await?, ConditionalRows::of_commit(&request));
    let outcome = conditional.explain(&client, client.commit(request).await).await;
    written::report(&mut output(global), &outcome.map_err(|error| indexes.locate(error))?)
}

/// The text of a file as UTF-8, however it was saved.
fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    let ((file, _), name) = (open(path)?, path.display());
    let mut text = Vec::new();
    json_lines(file)
        .and_then(|source| source.take(BATCH_JSON_BYTES_MAX as u64 + 1).read_to_end(&mut text))
        .with_context(|| format!("cannot read {name}"))?;
    ensure!(
        text.len() <= BATCH_JSON_BYTES_MAX,
        "{name} has more than {BATCH_JSON_BYTES_MAX} bytes: divide it into several transactions"
    );
    Ok(text)
}

async fn list(global: &Global, args: ListTransactions) -> anyhow::Result<ExitCode> {
    let listed = transaction::list(&context(global, args.wait).await?, &args).await?;
    for (server, error) in &listed.errors {
        note(&format!("server {} at {} did not answer: {error}", server.id, server.address));
    }
    let mut out = output(global);
    out.one(&listed, || listed.counts.to_string())?;
    if !out.is_table() {
        return Ok(ExitCode::SUCCESS);
    }
    if !listed.prepared.is_empty() {
        let columns = ["table", "tablet", "key", "changes", "age_ms", "home_table", "home_tablet", "token"];
        out.list_whole(&columns, &listed.prepared)?;
    }
    let locks: Vec<_> = listed.locks.iter().chain(&listed.waiters).collect();
    if !locks.is_empty() {
        out.list(
            &["table", "tablet", "key", "to", "mode", "state", "owner", "age_ms", "blocked_by"],
            &locks,
        )?;
    }
    Ok(ExitCode::SUCCESS)
}
