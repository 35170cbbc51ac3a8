//! Clients that read lists and append to them, in transactions over several tablets and tables.
//!
//! A list is a row of elements with commas between them. No element is written twice.

use super::{LISTS, TABLETS, World, ask_early, fails, note_outcome, pause, split, tablet};
use crate::record::{Call, End, List, Step, What, now};
use ebla_client::{Batch, Client, Error, Hlc, Row, Scan, Transaction, Value};
use futures::TryStreamExt as _;
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// New lists begin so often. So they stay short, and scans meet inserts.
const LIST_LASTS_US: u64 = 2_000_000;

/// Runs transactions. Every other client locks its lists, in any order.
pub async fn append(world: Arc<World>, client: Client, number: u64) {
    let (who, mut rng) = (format!("appender {number}"), world.rng(9, number));
    while world.goes_on() {
        let timeout = Duration::from_millis([20, 150, 1_500, 4_000][rng.random_range(0..4)]);
        let (mut tx, mut call) = (client.with_timeout(timeout).begin(), begin(&who, What::Transaction));
        match take_steps(&world, &mut tx, number.is_multiple_of(2), &mut rng).await {
            Ok(steps) => {
                call.steps = steps;
                note_outcome(&mut call, tx.commit().await);
                ask_early(&client, &mut call, &mut rng).await;
            }
            Err(error) => {
                drop(tx);
                call = end(call, Err(error));
            }
        }
        world.note(call);
        pause(&mut rng, 10..90).await;
    }
}

async fn take_steps(
    world: &World,
    tx: &mut Transaction,
    locks: bool,
    rng: &mut StdRng,
) -> Result<Vec<Step>, Error> {
    let (age, mut steps) = (age(world), Vec::new());
    for _ in 0..rng.random_range(1..=4) {
        let list = any_list(age, rng);
        let (table, key) = (list.table.as_str(), list.key.clone());
        if rng.random_bool(0.1) {
            steps.extend(scanned(table, &tx.scan(table, Scan::all()).await?, age..=age));
            continue;
        }
        let cell = if locks { tx.get_for_update(table, key).await? } else { tx.get(table, key).await? };
        let mut step = read(list, cell.map(|cell| cell.value));
        if rng.random_bool(0.6) {
            step.appended = Some(world.value("e"));
            tx.write(&step.list.table, Batch::new().set(step.list.key.clone(), step.after().join(",")));
        }
        steps.push(step);
    }
    Ok(steps)
}

/// Reads without transactions: one list with a get, or all of them at one timestamp.
pub async fn observe(world: Arc<World>, client: Client, number: u64) {
    let (who, mut rng) = (format!("observer {number}"), world.rng(10, number));
    let client = client.with_timeout(Duration::from_secs(2));
    while world.goes_on() {
        let age = age(&world);
        if rng.random_bool(0.8) {
            let (call, list) = (begin(&who, What::Transaction), any_list(age, &mut rng));
            let got = client.get(&list.table, list.key.clone()).await;
            world.note(end(call, got.map(|cell| vec![read(list, cell.map(|cell| cell.value))])));
        } else {
            let (call, mut at) = (begin(&who, What::Snapshot), None);
            let steps = scan(&client, &mut at, age..=age).await;
            world.note(Call { ts: at.map_or(0, |at| at.0), ..end(call, steps) });
        }
        pause(&mut rng, 10..60).await;
    }
}

/// Reads all lists in one transaction.
pub async fn read_all(world: &World, client: &Client) -> Result<Call, Error> {
    let call = begin("end", What::Transaction);
    let steps = client.transact(async |tx| {
        let mut steps = Vec::new();
        for table in LISTS {
            steps.extend(scanned(table, &tx.scan(table, Scan::all()).await?, 0..=age(world)));
        }
        Ok(steps)
    });
    Ok(end(call, Ok(steps.await?)))
}

/// Scans all tables at the timestamp that the first one chooses.
async fn scan(client: &Client, at: &mut Option<Hlc>, ages: RangeInclusive<u64>) -> Result<Vec<Step>, Error> {
    let mut steps = Vec::new();
    for table in LISTS {
        let mut stream = client.scan(table, Scan { at: *at, ..Scan::all() })?;
        let rows: Vec<Row> = (&mut stream).try_collect().await?;
        steps.extend(scanned(table, &rows, ages.clone()));
        *at = stream.ts();
    }
    Ok(steps)
}

/// A scan has also read the lists that it has not found.
fn scanned(table: &str, rows: &[Row], ages: RangeInclusive<u64>) -> Vec<Step> {
    let lists = ages.flat_map(|age| TABLETS.map(|tablet| list(table, tablet, age)));
    let step = |list: List| {
        let row = rows.iter().find(|row| row.key == list.key);
        read(list, row.map(|row| row.value.clone()))
    };
    lists.map(step).collect()
}

fn read(list: List, value: Option<Value>) -> Step {
    let text = value.and_then(|value| split(value).0).unwrap_or_default();
    Step { list, read: text.split_terminator(',').map(str::to_owned).collect(), appended: None }
}

fn age(world: &World) -> u64 {
    (now() - world.begun) / LIST_LASTS_US
}

fn list(table: &str, tablet: char, age: u64) -> List {
    List { table: table.to_owned(), key: format!("{tablet}/{age}") }
}

fn any_list(age: u64, rng: &mut StdRng) -> List {
    list(LISTS[rng.random_range(0..LISTS.len())], tablet(rng), age)
}

fn begin(who: &str, what: What) -> Call {
    Call { begun: now(), is_strong: true, ..Call::new(who, what, "") }
}

/// Ends a call that has written nothing.
fn end(mut call: Call, steps: Result<Vec<Step>, Error>) -> Call {
    match steps {
        Ok(steps) => (call.steps, call.end) = (steps, End::Done),
        Err(error) => fails(&mut call, &error),
    }
    Call { ended: now(), ..call }
}
