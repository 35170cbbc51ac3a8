//! Rows go out as lines and come back as they were, and files of others come in as people see them.

use anyhow::{Result, ensure};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::Dev;
use serde_json::Value as Json;

/// Rows of a table without their timestamps and expiries, which a load changes.
fn rows(cli: &Cli, table: &str) -> Vec<Json> {
    let mut rows = cli.run(&["range", table, "-o", "jsonl"]).expect(exit::OK).json_lines();
    for row in &mut rows {
        row.as_object_mut()
            .expect("a row is an object")
            .retain(|field, _| field != "ts" && field != "expires_ms");
    }
    rows
}

fn create(cli: &Cli, table: &str) {
    let create = ["table", "create", table, "--replicas", "1", "--split-at", "h", "--split-at", "p"];
    let _ = cli.run(&create).expect(exit::OK);
}

/// Sets a row whose key and value are hexadecimal digits.
fn set_bytes(cli: &Cli, table: &str, key: &str, value: &str) {
    let _ = cli.run(&["set", table, key, value, "--hex"]).expect(exit::OK);
}

#[test]
fn an_export_comes_back_as_it_was() -> Result<()> {
    let cluster = Dev::shared()?;
    let (cli, t) = (cluster.node.cli(), "export_rows");
    create(&cli, t);
    let plain: String =
        (0..600).map(|row| format!("{}{row:03}\tvalue {row}\n", ['a', 'k', 'x'][row % 3])).collect();
    let _ = cli.run_with_input(&["load", t, "-", "--format", "tsv"], plain.as_bytes()).expect(exit::OK);
    // TAB and line ends, bytes that are no text beside a backslash, what looks like an escape.
    set_bytes(&cli, t, "6b096b0a", "760a760d");
    set_bytes(&cli, t, "6bff", "5c783431");
    set_bytes(&cli, t, "5c783431", "ff00");
    set_bytes(&cli, t, "5c3a6b", "5c3a76");
    set_bytes(&cli, t, "6b30", "76610d");
    let _ = cli.run(&["set", t, "ends", "later", "--ttl", "1h"]).expect(exit::OK);
    let plain_rows = rows(&cli, t);

    let text = cli.run(&["export", t, "--format", "tsv"]).expect(exit::OK);
    create(&cli, "of_tsv");
    let _ = cli.run_with_input(&["load", "of_tsv", "-", "--format", "tsv"], &text.stdout).expect(exit::OK);
    ensure!(rows(&cli, "of_tsv") == plain_rows, "{text}");

    let _ = cli.run(&["add", t, "count", "-7"]).expect(exit::OK);
    let before = cli.run(&["export", t]).expect(exit::OK);
    ensure!(before.json_lines().iter().any(|row| row["expires_ms"].is_u64()), "{before}");
    create(&cli, "of_jsonl");
    // Twice: counters are not added up.
    for _ in 0..2 {
        let load = ["load", "of_jsonl", "-", "--format", "jsonl"];
        let _ = cli.run_with_input(&load, &before.stdout).expect(exit::OK);
    }
    ensure!(rows(&cli, "of_jsonl") == rows(&cli, t), "{before}");
    let again = cli.run(&["export", "of_jsonl", "--prefix", "ends"]).expect(exit::OK);
    ensure!(again.json_lines()[0]["expires_ms"].is_u64(), "a time to live comes back: {again}");

    // As of a timestamp, over all tablets.
    let ts = before.json_lines().iter().filter_map(|row| row["ts"].as_str()?.parse::<u64>().ok()).max();
    let ts = ts.unwrap_or_default().to_string();
    let _ = cli.run(&["delete-range", t, "", "", "--yes"]).expect(exit::OK);
    let past = cli.run(&["export", t, "--at", &ts]).expect(exit::OK);
    ensure!(past.stdout == before.stdout, "{past}");
    ensure!(cli.run(&["export", t]).expect(exit::OK).stdout.is_empty(), "nothing is left");
    let _ = cli.run(&["export", "none"]).expect(exit::NOT_FOUND);
    Ok(())
}

#[test]
fn files_of_spreadsheets_come_in_as_people_see_them() -> Result<()> {
    let cluster = Dev::shared()?;
    let (cli, t) = (cluster.node.cli(), "export_sheets");
    create(&cli, t);
    let utf16 = |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    let value = |key: &str| cli.run(&["get", t, key, "-o", "json"]).expect(exit::OK).json()["value"].clone();

    let tsv = utf16("\u{feff}alice\t1\r\n\r\nbob\t2\r\n");
    let _ = cli.run_with_input(&["load", t, "-", "--format", "tsv"], &tsv).expect(exit::OK);
    ensure!((value("alice"), value("bob")) == ("1".into(), "2".into()));

    let path = cluster.place.path().join("prices.csv");
    std::fs::write(&path, "\u{feff}Prices;\r\n;\r\nkey;price\r\ncarol;1,10\r\ncarol;2,50\r\n")?;
    let load = ["load", t, &path.to_string_lossy(), "--value-field", "price", "--replace"];
    let tried = cli.run(&[&load[..], &["--dry-run", "-o", "json"]].concat()).expect(exit::OK).json();
    ensure!((&tried["rows"], &tried["read_as"]["header_line"]) == (&2.into(), &3.into()), "{tried}");
    let _ = cli.run(&["get", t, "carol"]).expect(exit::NOT_FOUND);
    let loaded = cli.run(&[&load[..], &["-o", "json"]].concat()).expect(exit::OK).json();
    ensure!((&loaded["loaded"], &loaded["repeated_keys"]) == (&2.into(), &1.into()), "{loaded}");
    ensure!(value("carol") == "2,50");

    // Numbers that are equal and written otherwise are two keys.
    let json = br#"[{"key":1.10,"v":{"n":1.10}}, {"key":1.1,"v":1e400}]"#;
    let load = ["load", t, "-", "--format", "json", "--value-field", "v"];
    let _ = cli.run_with_input(&load, json).expect(exit::OK);
    ensure!((value("1.10"), value("1.1")) == (r#"{"n":1.10}"#.into(), "1e400".into()));
    Ok(())
}
