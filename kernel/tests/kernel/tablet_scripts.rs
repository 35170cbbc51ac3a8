//! Golden scripts of the tablet core: protocol traces as readable files.
//!
//! A script holds comments (`#`), commands (`>`) and, indented below each command, the
//! effects that the core gave. The runner replays the commands and compares; `UPDATE=1`
//! rewrites the files, so that a change of the protocol is reviewed as a diff.
//!
//! The runner stands in for the shell: it keeps what is durable, folds applied entries into
//! rows, and reads evidence from them. `restart` forgets everything else.

mod show;
mod tablet;
mod transactions;
mod words;

use std::fmt::Write as _;
use tablet::Session;

/// Replays one script and gives it back with the effects as they are now.
fn replay(script: &str) -> String {
    let mut session = Session::new();
    let mut out = String::new();
    for line in script.lines() {
        if line.starts_with("  ") {
            continue;
        }
        writeln!(out, "{line}").unwrap();
        if let Some(command) = line.strip_prefix("> ") {
            for effect in session.run(command) {
                writeln!(out, "  {effect}").unwrap();
            }
        }
    }
    out
}

#[test]
fn scripts_say_what_the_core_does() {
    let folder = ebla_tiers::crate_dir().join("tests/scripts/tablet");
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    assert!(files.len() >= 10, "the scripts are gone");
    let update = std::env::var_os("UPDATE").is_some();
    let mut changed = Vec::new();
    for file in files {
        let expected = std::fs::read_to_string(&file).unwrap();
        let actual = replay(&expected);
        if expected == actual {
            continue;
        }
        if update {
            std::fs::write(&file, &actual).unwrap();
        } else {
            changed.push(format!("{}:\n{actual}", file.display()));
        }
    }
    assert!(changed.is_empty(), "scripts differ (UPDATE=1 rewrites them):\n{}", changed.join("\n"));
}

/// Copy 4 is built while copy 3 lacks an entry, and leads next. Gives the last entry whose rows copy 4 got,
/// and the first one that copy 3 needs from its log.
fn base_and_need() -> (u64, u64) {
    let mut session = Session::new();
    let mut run = |commands: &str| -> Vec<String> {
        commands.split("; ").flat_map(|command| session.run(command)).collect()
    };
    run("start; write q1 set k=v; flush; lose 1>3; deliver 1>2; persist; apply");
    run("@2 persist; @2 flush; deliver 2>1");
    let base = run("base")[0].parse().unwrap();
    run("@4 built upto=2; @4 appoint 2 in-sync=2,3,4 members=2,3,4 d=2; @4 promised 2");
    run("deliver 4>3; @3 promised 2; deliver 3>4");
    let streams = run("@4 flush");
    let needed = streams.iter().find_map(|line| line.strip_prefix("stream to r3: ")?.split(' ').next());
    (base, needed.expect("copy 3 is sent entries").parse().unwrap())
}

#[test]
fn a_copy_that_was_built_can_bring_up_the_others() {
    let (base, needed) = base_and_need();
    assert!(needed > base, "the log begins behind {base}, and copy 3 needs {needed}");
}

#[cfg(feature = "mutations")]
#[test]
fn the_seeded_bug_of_bases_is_found() {
    use ebla_kernel::mutation::{Mutation, seed_bug};
    seed_bug(Some(Mutation::BaseAboveOthers));
    let (base, needed) = base_and_need();
    seed_bug(None);
    assert!(needed <= base, "copy 3 needs {needed}, and the log begins behind {base}");
}

/// A version is replayed twice. The second entry stays on the leader, and a failover cuts it. Gives the
/// requests that were answered, and the rows of the deposed leader.
fn replay_twice() -> (Vec<String>, Vec<String>) {
    let mut session = Session::new();
    let mut run = |commands: &str| -> Vec<String> {
        commands.split("; ").flat_map(|command| session.run(command)).collect()
    };
    let mut effects =
        run("start; replay q1 k; persist; apply; flush; deliver; @2 persist; @2 flush; deliver; settle");
    effects.extend(run("replay q2 k; persist; apply; flush; lose"));
    run("@2 fence 2 gone=1; @2 promised 2; @2 appoint 2 in-sync=1,2,3 d=2; @2 settle; @2 persist; @2 apply");
    run("deliver; promised 2; deliver; @2 flush; deliver; cut");
    let answered =
        effects.iter().filter_map(|line| Some(line.trim().split_once(": committed")?.0.to_owned()));
    (answered.collect(), run("rows"))
}

#[test]
fn a_replayed_version_counts_when_safe_and_survives_a_cut() {
    let (answered, rows) = replay_twice();
    assert_eq!(answered, ["q1"]);
    assert_eq!(rows, ["k=v"]);
}

#[cfg(feature = "mutations")]
#[test]
fn the_seeded_bugs_of_replays_are_found() {
    use ebla_kernel::backup::bug::ArchiveBug;
    use ebla_kernel::mutation::{Mutation, seed_bug};
    seed_bug(Some(Mutation::Archive(ArchiveBug::AppliedBeforeSafe)));
    let (answered, _) = replay_twice();
    seed_bug(Some(Mutation::Archive(ArchiveBug::CutRemovesVersions)));
    let (_, rows) = replay_twice();
    seed_bug(None);
    assert_eq!(answered, ["q1", "q2"]);
    assert_ne!(rows, ["k=v"]);
}
