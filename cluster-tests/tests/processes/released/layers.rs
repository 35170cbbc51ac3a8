//! Wide rows, schemas, SQL, search and an offline replica. `released/models.py` writes them.
//!
//! This version may rebuild an index or a view, if the answers stay the same.

use super::contents::{check_each, compare_answers, compare_lines, expect_refusal, lines};
use super::set::{Opened, text};
use anyhow::{Result, ensure};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::eventually;
use ebla_tiers::DEADLINE;
use serde_json::{Value, json};

/// Commands that a stored definition forbids, each with a word of its error.
const REFUSALS: [(&[&str], &str); 3] = [
    (&["set", "notes", "note/0003", r#"{"author": 1}"#], "SCHEMA_MISMATCH"),
    (&["set", "users", "eve", "no message"], "SCHEMA_MISMATCH"),
    (&["table", "drop", "people", "--yes"], "protected"),
];

/// Each statement changes one row. They remove the maximum of a group, add to old entries, and replace old entries.
const STATEMENTS: [&str; 3] = [
    "DELETE FROM sales WHERE region = 'us/west' AND id = 4",
    "INSERT INTO sales VALUES ('us/west', 8, 'Floor lamp', 12.50, NULL)",
    "UPDATE notes SET author = 'bob', body = 'wax pens' WHERE id = 1",
];

/// Sources, with the ids that they yield after the statements.
const IDS: [(&str, &[i64]); 9] = [
    ("sales WHERE total = 12.50", &[1, 8]),
    ("sales WHERE total = 70.25", &[]),
    ("dear WHERE id < 7", &[-2]),
    ("notes WHERE author = 'bob'", &[1, 2]),
    ("notes WHERE author = 'ann'", &[]),
    ("search('sales', 'lamp')", &[3, 8]),
    ("search('sales', 'desk')", &[]),
    ("search('notes', 'pens')", &[1, 2]),
    ("search('notes', 'clay')", &[]),
];

/// Runs `ebla feed COMMAND` for every feed.
pub fn for_each_feed(cli: &Cli, command: &str) -> Result<()> {
    let timeout = format!("--timeout={}s", DEADLINE.as_secs());
    check_each(&lines(cli, &["feed", "list"]), |feed| {
        let _ = cli.run(&["feed", command, text(&feed["feed"])?, timeout.as_str()]).expect(exit::OK);
        Ok(())
    })
}

pub fn compare(cli: &Cli, expected: &Value, state: &str) -> Result<()> {
    for (command, word) in REFUSALS {
        expect_refusal(cli, command, word)?;
    }
    for_each_feed(cli, "wait")?;
    // These tables did not change between the last backup and the stop.
    compare_answers(cli, &expected["layers"][if state == "backup" { "stopped" } else { state }])
}

/// Changes rows whose cells, index entries and totals the release wrote.
pub fn write(cli: &Cli) -> Result<()> {
    compare_lines(cli, &["add", "people", "ada", "1", "--column", "info:visits"], &[json!({"value": 42})])?;
    let _ =
        cli.run(&["add", "people", "ada", "5", "--column", "hits:day", "--time-us", "1000"]).expect(exit::OK);
    let _ = cli.run(&["set", "people", "spilled", "new", "--column", "again:c00"]).expect(exit::OK);
    STATEMENTS.iter().try_for_each(|sql| compare_lines(cli, &["sql", sql], &[json!({"changed": 1})]))
}

/// Checks the results of [`write`].
pub fn compare_written(cli: &Cli) -> Result<()> {
    let cells = [
        ("ada", "hits:day", "\0\0\0\0\0\0\0\x0c"),
        ("spilled", "again:c00", "new"),
        ("spilled", "again:c70", "after the full backup"),
    ];
    for (row, column, value) in cells {
        let found = cli.json(&["get", "people", row, "--column", column]);
        ensure!(found["cells"][0]["value"] == value, "{column} is not {value} in {found}");
    }
    let is_upgraded = |feed: &&str| cli.json(&["feed", "describe", feed])["settings"]["revision"] == "second";
    eventually("the search indexes are upgraded", DEADLINE, || {
        ["sales.search", "notes.search"].iter().all(is_upgraded)
    })?;
    for_each_feed(cli, "wait")?;
    check_each(&IDS, |(source, ids)| {
        let wanted: Vec<Value> = ids.iter().map(|id| json!({"id": id})).collect();
        compare_lines(cli, &["sql", &format!("SELECT id FROM {source} ORDER BY id")], &wanted)
    })?;
    let totals = ["sql", "SELECT * FROM revenue WHERE region = 'us/west'"];
    compare_lines(cli, &totals, &[json!({"n": 2, "total": "17.50", "most": "12.50"})])?;
    for_each_feed(cli, "verify")
}

/// The device pushes its pending write exactly once, and pulls a new row.
pub fn sync_device(cluster: &Opened) -> Result<()> {
    let (cli, device) = (&cluster.cli, cluster.path("data/device"));
    let rows = [
        json!({"key": "ann/count", "value": 11}),
        json!({"key": "ann/milk", "value": "2 l"}),
        json!({"key": "ann/new", "value": "row"}),
    ];
    compare_lines(cli, &["replica", "range", &device], &rows[..2])?;
    let _ = cli.run(&["set", "todos", "ann/new", "row", "--ack", "in-sync"]).expect(exit::OK);
    for pushed in [1, 0] {
        let report = json!({"pushed": pushed, "pending": 0, "conflicts": 0});
        compare_lines(cli, &["replica", "sync", &device, "--url", &cluster.url()], &[report])?;
    }
    compare_lines(cli, &["replica", "range", &device], &rows)?;
    compare_lines(cli, &["range", "todos", "--prefix", "ann/"], &rows)
}
