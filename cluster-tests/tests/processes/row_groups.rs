//! Tables with row groups, and protected tables.

use anyhow::Result;
use ebla_client::{Batch, Reason, WriteOptions};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::Dev;
use ebla_tiers::DEADLINE;
use tokio::runtime::Runtime;

#[test]
fn no_split_divides_a_group_and_no_batch_spans_two() -> Result<()> {
    let (dev, runtime) = (Dev::shared()?, Runtime::new()?);
    let (cli, t) = (dev.cli(), "row_groups");
    assert_eq!(cli.json(&["table", "create", t, "--together", "1", "--replicas", "1"])["together"], 1);
    let lines: Vec<_> = (0..2_000).map(|row| format!("c{}/{row}\tv\n", row % 4)).collect();
    let _ =
        cli.run_with_input(&["load", t, "-", "--format", "tsv"], lines.concat().as_bytes()).expect(exit::OK);

    // The first write reaches the server, and the second is refused by a client that knows the table.
    let client = runtime.block_on(dev.connect(DEADLINE))?;
    let write = |keys: [&'static str; 2]| {
        runtime.block_on(client.write(
            t,
            Batch::new().set(keys[0], "1").set(keys[1], "1"),
            WriteOptions::default(),
        ))
    };
    for _ in 0..2 {
        assert_eq!(
            write(["c0/0", "c1/1"]).err().map(|error| error.reason()),
            Some(Reason::BatchSpansTablets)
        );
    }

    let tablet = cli.json(&["tablet", "list", t])[0]["id"].to_string();
    assert_eq!(cli.json(&["tablet", "split", &tablet, "--at", "c3/500"])["at"][0], "c3/");
    let last = cli.json(&["tablet", "list", t])[1].clone();
    assert_eq!(last["start"], "c3/");
    write(["c3/0", "c3/999"])?.committed()?;
    // The only cut that is left lies behind the group.
    let _ = cli.run(&["tablet", "split", &last["id"].to_string(), "--parts", "2"]).expect(exit::OK);
    let one_group = cli.json(&["tablet", "list", t])[1]["id"].to_string();
    let refused = cli.run(&["tablet", "split", &one_group, "--parts", "2"]);
    assert!(refused.to_string().contains("group"), "{refused}");
    assert_eq!(cli.json(&["range", t, "--count"])["count"], 2_001);
    Ok(())
}

#[test]
fn a_protected_table_outlives_drops_and_restarts() -> Result<()> {
    let mut dev = Dev::with_servers(1)?;
    let cli = dev.cli();
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    let _ = cli.run(&["table", "protect", "t"]).expect(exit::OK);
    dev.node.kill_and_restart()?;
    dev.node.wait_for_ready_line()?;
    assert_eq!(cli.json(&["table", "describe", "t"])["protected"], true);
    let _ =
        cli.run(&["table", "drop", "t", "--yes"]).expect(exit::FAILED).saying(&["ebla table unprotect t"]);
    let _ = cli.run(&["table", "unprotect", "t"]).expect(exit::OK);
    let _ = cli.run(&["table", "drop", "t", "--yes"]).expect(exit::OK);
    Ok(())
}
