//! Features and services of the tablet server read rows through `TabletRead` and `Rows`, which keep the rules of reads.

use ebla_tidy::{check, sources};

const FOLDERS: [&str; 2] = ["tabletserver/src/features/", "tabletserver/src/service/"];

/// Ways around those types, and the files that may take each.
const WAYS_AROUND: &[(&[&str], &[&str])] = &[
    (&["ScanSpec {", "small_rows(", ".position(&tablet", ".read_upto("], &[]),
    (
        &["reader.store"],
        &[
            // It applies the rows of a journal.
            "journals/keeper.rs",
            // It finds lanes by their stored keys, also deleted ones, and estimates their bytes.
            "logs/lane_limit.rs",
            // They estimate where to divide a range.
            "fragment.rs",
            "split.rs",
            // It also estimates the bytes of a prefix.
            "tenants/usage.rs",
        ],
    ),
    (
        &["tombstones.load"],
        // They count or list range tombstones, and read no rows under them.
        &["edits/reclaim.rs", "edits/stored.rs", "watch/past.rs"],
    ),
    (
        &[".unchecked("],
        &[
            // An editor's writes are checked by the sequencer. Reads of the newest rows check `was_whole`.
            "edits/stored.rs",
            // They read again, or the sequencer refuses their write, if a fold has passed them.
            "journals/fold.rs",
            "journals/salvage.rs",
            "journals/write.rs",
            // They look for rows that the server then changes by a write, and no client sees them.
            "logs/listing.rs",
            "rooms/sweep.rs",
            // No write replaces a locked row.
            "transactions/locks.rs",
        ],
    ),
    (
        &[".pins.pin(", ".pin_as(", ".pin_shared(", ".pin_storage(", "check_floor("],
        &[
            // They admit a timestamp by a rule of their own, and give the pin to `TabletRead::at_closed`.
            "logs/group.rs",
            "watch/begin.rs",
            "watch/difference.rs",
            // A commit validates newest versions, and needs the tombstones above its snapshots.
            "transactions/leader.rs",
            // It pins for a client, and reads nothing.
            "reader.rs",
        ],
    ),
    (
        &["node.reach("],
        // They wait for prepares, and read no rows afterwards.
        &["fragment.rs", "watch/difference.rs"],
    ),
];

#[test]
fn every_way_around_the_read_types_is_listed_with_its_reason() {
    let (sources, mut complaints) = (sources(), Vec::new());
    let product = sources.iter().filter(|source| !source.is_test());
    let files: Vec<_> = product
        .filter_map(|source| {
            Some((FOLDERS.iter().find_map(|folder| source.path.strip_prefix(folder))?, source))
        })
        .collect();
    for (words, allowed) in WAYS_AROUND {
        for (file, source) in &files {
            // A call may be broken into several lines.
            let code: String = source.code().map(|(_, line)| line.trim()).collect();
            match (words.iter().find(|word| code.contains(**word)), allowed.contains(file)) {
                (Some(word), false) => {
                    complaints.push(format!("{}: names `{word}`: use `request/read/`", source.path))
                }
                (None, true) => complaints.push(format!("{}: needs no exception for {words:?}", source.path)),
                (Some(_), true) | (None, false) => {}
            }
        }
    }
    check(complaints);
}
