//! A server with several sequencers uses all of them. The other tests run such servers too (`Node::start`).

use anyhow::{Result, ensure};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::Cluster;

#[test]
fn all_sequencers_take_writes_and_the_rows_outlive_another_number_of_them() -> Result<()> {
    let mut cluster = Cluster::start_as(1, 1, |node| {
        node.environment.push(("EBLA_SEQUENCERS", "4".to_owned()));
        Ok(())
    })?;
    let cli = cluster.cli();
    let keys: Vec<String> = ('a'..='p').map(String::from).collect();
    let splits: Vec<&str> = keys[1..].iter().flat_map(|key| ["--split-at", key]).collect();
    let _ = cli.run(&[&["table", "create", "t"], &splits[..]].concat()).expect(exit::OK);
    cluster.wait_until_serving()?;

    let server = &mut cluster.servers[0];
    let before = server.process().sleeps_of_each("ebla-apply")?;
    for key in &keys {
        let _ = cli.run(&["set", "t", key, "1"]).expect(exit::OK);
    }
    let after = server.process().sleeps_of_each("ebla-apply")?;
    let woken = before.iter().zip(&after).filter(|(before, after)| after > before).count();
    ensure!((after.len(), woken) == (4, 4), "sleeps of the apply threads: {before:?}, then {after:?}");

    server.add_flags(&["--sequencers", "2"]);
    server.kill_and_restart()?;
    assert_eq!(cli.list(&["range", "t", "--timeout", "60s"]).map(|rows| rows.len()), Some(keys.len()));
    assert_eq!(cluster.servers[0].process().sleeps_of_each("ebla-apply")?.len(), 2);
    Ok(())
}
