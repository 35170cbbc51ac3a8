//! Runs each `.slt` file of this folder on an embedded database: `cargo test -p ebla-sql --test slt arrays`.
//!
//! `records.rs` has their format. `cluster-tests/clients/sql/test_slt.py` checks the same cases against PostgreSQL.

mod records;
mod stored;

use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, v1};
use ebla_embedded::Database;
use ebla_feed::Feeds;
use ebla_proto::hooks::Hooks;
use ebla_sql::{Answer, Command, Engine, Prepared, Session, Sinks, limits, sqlstate};
use ebla_tiers::DEADLINE;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

/// Cargo runs tests in the folder of their crate.
const FOLDER: &str = "tests/slt";

/// The embedded network has no such address. The session and the feeds share one process.
const WORKER: &str = "127.0.0.1:1";

macro_rules! files {
    ($($name:ident)*) => {
        const FILES: &[&str] = &[$(stringify!($name)),*];
        $(#[test] fn $name() { check(stringify!($name)); })*
    };
}

files! {
    actions aggregates arrays bound_writes catalog columns definitions effects evaluation expressions grammar json numbers
    optimizer patterns queries recursion released rows strings subqueries time windows writes
}

#[test]
fn every_file_has_a_test() {
    for entry in fs::read_dir(FOLDER).unwrap() {
        let file = entry.unwrap().file_name().into_string().unwrap();
        assert!(file.strip_suffix(".slt").is_none_or(|name| FILES.contains(&name)), "add {file} to `files!`");
    }
}

fn check(name: &str) {
    let path = format!("{FOLDER}/{name}.slt");
    in_session(move |session, _| faults(session, path));
}

/// Runs a test that returns its faults on a new database.
fn in_session<F: Future<Output = Vec<String>> + Send + 'static>(
    test: impl FnOnce(Session, Client) -> F + Send + 'static,
) {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.enable_all().thread_stack_size(limits::STACK_BYTES).max_blocking_threads(limits::THREADS_MAX);
    let runtime = runtime.build().unwrap();
    let faults = runtime.block_on(runtime.spawn(serve(test))).unwrap();
    assert!(faults.is_empty(), "\n{}", faults.join("\n\n"));
}

async fn serve<F: Future<Output = Vec<String>>>(test: impl FnOnce(Session, Client) -> F) -> Vec<String> {
    let (place, mut hooks) = (tempfile::tempdir().unwrap(), Hooks::default());
    (hooks.check, hooks.function) = (Some(ebla_schema::CHECK), Some(ebla_sql::FRAGMENTS));
    hooks.constraints = Some(ebla_sql::CONSTRAINTS);
    let database = Database::builder(place.path().join("data")).hooks(hooks).open().await.unwrap();
    let clients = database.client_builder().timeout(DEADLINE);
    let feeds = Feeds::new(WORKER.to_owned(), clients.clone(), None);
    let engine = Engine::new(1 << 30, 256 << 20, place.path().to_owned(), Arc::clone(&feeds));
    let sinks = Arc::new(Sinks);
    let client = clients.connect().await.unwrap();
    let (session, own) = (Session::new(engine, client.clone()), client.clone());
    announce(&client).await;
    let following = tokio::spawn(feeds.run(vec![sinks], async move {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            announce(&client).await;
        }
    }));
    session.register("");
    let faults = test(session, own).await;
    following.abort();
    database.close().await.unwrap();
    faults
}

async fn faults(mut session: Session, path: String) -> Vec<String> {
    let (text, mut faults) = (fs::read_to_string(&path).unwrap(), Vec::new());
    let records = records::parse(&text);
    assert!(!records.is_empty(), "{path} has no records");
    for record in records {
        let got = run(&mut session, &record.sql).await;
        if got.is_err() {
            session.fail().await;
        }
        session.sync().await.unwrap();
        if !record
            .expects(got.as_ref().map(|rows| rows.iter().map(String::as_str).collect()).map_err(sqlstate))
        {
            let got = got.map_err(|error| format!("{}: {error}", sqlstate(&error)));
            let records::Record { line, head, sql, rows } = record;
            faults.push(format!("{path}:{line}: {sql}\n  got {got:?}\n  expected {head} {rows:?}"));
        }
    }
    faults
}

/// Indexes and materialized views need a worker that the master knows.
async fn announce(client: &Client) {
    let worker =
        v1::Worker { address: WORKER.to_owned(), does: vec!["feeds".to_owned()], ..Default::default() };
    client
        .internal()
        .announce_worker(&v1::AnnounceWorkerRequest { worker: Some(worker), leaves: false })
        .await
        .unwrap();
}

/// The rows of the last statement.
async fn run(session: &mut Session, sql: &str) -> Result<Vec<String>, Error> {
    let mut rows = Vec::new();
    for statement in session.parse(sql).await? {
        if let Command::Prepare { types, body, .. } = statement.command() {
            session.prepare(statement.inner(body), types.clone()).await?;
        } else {
            let answer = session.execute(&Prepared::direct(statement)?, &[]).await?;
            rows = lines(session, answer).await?;
        }
    }
    Ok(rows)
}

async fn lines(session: &Session, mut answer: Answer) -> Result<Vec<String>, Error> {
    let (columns, mut lines) = (Arc::clone(&answer.columns), Vec::new());
    while let Some(row) = answer.next_row().await? {
        let (context, mut cells) = (session.context_of(&mut answer), Vec::new());
        for (value, column) in row.iter().zip(&*columns) {
            let text = (!value.is_null()).then(|| ebla_sql::text::of_column(value, column, context));
            cells.push(records::cell(text.transpose()?.as_deref()));
        }
        lines.push(cells.join("|"));
    }
    Ok(lines)
}
