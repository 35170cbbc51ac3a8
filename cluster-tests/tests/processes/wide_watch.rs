//! `ebla watch` on wide tables.

use crate::wide::run;
use anyhow::Result;
use ebla_cluster_tests::cluster::Dev;
use serde_json::{Value as Json, json};

#[test]
fn the_command_prints_the_cells_that_have_changed() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let cli = dev.cli();
    run(&cli, "table create t --shape wide --split-at ab");
    run(&cli, "family create t f --keep versions=1");
    run(&cli, "set t ada old --column f:x --time-us 1000");
    let watch = cli.spawn(&["watch", "t", "--prefix", "a", "--snapshot", "-o", "jsonl"])?;
    watch.wait_until(|lines| lines.iter().any(|line| line["type"] == "resolved"))?;
    run(&cli, "set t bob 1 --column f:x");
    run(&cli, "set t ada 1 --column f:y --time-us 0");
    run(&cli, "set t ada new --column f:x --time-us 2000");
    run(&cli, "delete t ada");
    watch.wait_until(|lines| lines.iter().any(|line| line["type"] == "delete"))?;

    let lines = watch.end()?.into_iter().filter(|line| line["type"] != "resolved");
    let seen: Vec<Json> =
        lines.map(|line| json!([line["type"], line["key"], line["deleted"], line["cells"]])).collect();
    let cell = |column, time_us, value| json!([{ "column": column, "time_us": time_us, "value": value }]);
    let replaced = json!([{ "column": "f:x", "from_us": "1000", "to_us": "2000" }]);
    let wanted = [
        json!(["set", "ada", [], cell("f:x", "1000", "old")]),
        json!(["set", "ada", [], cell("f:y", "0", "1")]),
        json!(["set", "ada", replaced, cell("f:x", "2000", "new")]),
        json!(["delete", "ada", null, null]),
    ];
    assert_eq!(seen, wanted);
    Ok(())
}
