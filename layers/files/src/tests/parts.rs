//! Lists, rights, formats, and malformed edits.

use super::world::{World, dialect, hash};
use crate::limits::{FILE_BYTES_MAX, UPLOADS_MAX};
use crate::record::{FileRow, Hashed, encode};
use crate::{Attributes, Condition, Entry, ListOptions, PutOptions, UploadId, key};
use ebla_client::Reason;
use ebla_kernel::range::KeyRange;
use futures::TryStreamExt as _;
use futures::executor::block_on;
use std::collections::BTreeSet;

fn put(world: &World, path: &str, bytes: &[u8], options: PutOptions) -> Result<u64, Reason> {
    world.state().offered.insert(bytes.to_vec());
    block_on(world.bucket().put_file(path, bytes, options))
        .map(|stored| stored.sent_bytes)
        .map_err(|error| error.reason())
}

#[test]
fn lists_equal_a_model_and_need_only_the_right_to_their_prefix() {
    let world = World::new(1, 0.0);
    let text = |most| {
        (0..world.below(most)).map(|_| ["a", "b", "/", "é", "\u{1}"][world.below(5)]).collect::<String>()
    };
    let paths: BTreeSet<_> = (0..50).map(|_| text(6)).filter(|path| !path.is_empty()).collect();
    paths.iter().for_each(|path| assert_eq!(put(&world, path, b"x", PutOptions::default()), Ok(1)));
    block_on(world.bucket().begin_upload("only/an/upload", Attributes::default())).unwrap();
    for _ in 0..300 {
        let options = ListOptions {
            prefix: text(3),
            after: text(4),
            delimiter: text(3),
            limit: Some(world.below(40) as u64),
            at: None,
        };
        let shown = |path: &String| {
            let (rest, delimiter) = (path.strip_prefix(&options.prefix)?, &options.delimiter);
            let end = rest
                .find(delimiter)
                .filter(|_| !delimiter.is_empty())
                .map_or(rest.len(), |at| at + delimiter.len());
            Some(format!("{}{}", options.prefix, &rest[..end])).filter(|name| *name > options.after)
        };
        let expected: BTreeSet<_> = paths.iter().filter_map(shown).collect();
        let names = world.bucket().list_files(&options).map_ok(|entry| match entry {
            Entry::Item(file) => file.path,
            Entry::Folder(folder) => folder,
        });
        assert_eq!(
            block_on(names.try_collect::<Vec<_>>()).unwrap(),
            Vec::from_iter(expected.into_iter().take(options.limit.unwrap() as usize)),
            "{options:?}"
        );
        if let Some(list) = options.first_page(key::FILE) {
            assert!(KeyRange::prefix(options.prefix.into()).covers(&key::paths_of(&list.keys).unwrap()));
        }
    }
}

#[test]
fn the_rights_of_any_stored_range_cover_its_paths() {
    let world = World::new(1, 0.0);
    let bytes = |least| (0..1 + world.below(4)).map(|_| (least + world.below(3)) as u8).collect::<Vec<_>>();
    for _ in 0..20_000 {
        let (Ok(range), path) = (KeyRange::new(bytes(0).into(), Some(bytes(0).into())), bytes(1)) else {
            continue;
        };
        let has_file = range.contains(&key::file(str::from_utf8(&path).unwrap()));
        assert!(!has_file || key::paths_of(&range).unwrap().contains(&path), "{range:?} {path:?}");
    }
}

#[test]
fn a_refused_put_keeps_the_old_file_and_a_cut_one_resumes() {
    let (world, whole) = (World::new(1, 0.0), [7; 41]);
    let expecting = |size, sha256| PutOptions { size, sha256, ..PutOptions::default() };
    put(&world, "a", b"old", PutOptions::default()).unwrap();
    for bytes in [&b"new"[..], &[1; 41]] {
        assert_eq!(
            put(&world, "a", bytes, expecting(Some(bytes.len() as u64), Some(hash(&whole)))),
            Err(Reason::HashMismatch)
        );
        for size in [2, 40, 42, FILE_BYTES_MAX + 1] {
            assert_eq!(put(&world, "a", bytes, expecting(Some(size), None)), Err(Reason::BadRequest));
        }
        assert_eq!(
            put(&world, "a", bytes, PutOptions { condition: Condition::Absent, ..PutOptions::default() }),
            Err(Reason::ConditionFailed)
        );
    }
    // Dead uploads neither block the path nor hide the newest one.
    for _ in 0..UPLOADS_MAX + 20 {
        block_on(world.bucket().begin_upload("a", Attributes::default())).unwrap();
    }
    let options = expecting(Some(41), Some(hash(&whole)));
    assert_eq!(put(&world, "a", &whole[..30], options.clone()), Err(Reason::BadRequest));
    assert_eq!(block_on(world.bucket().describe_file("a", None)).unwrap().unwrap().sha256, hash(b"old"));
    assert!((11..41).contains(&put(&world, "a", &whole, options.clone()).unwrap()));
    assert_eq!(put(&world, "a", &whole, options), Ok(0));
}

#[test]
fn stored_formats_stay() {
    let row = FileRow {
        size: 2,
        sha256: crate::Hash([0xaa; 32]),
        attributes: Attributes::new("t", Default::default()),
        upload: UploadId([0xbb; 16]),
        parts: Vec::new(),
    };
    let expected = format!(
        "01 0200000000000000 {} 0100000074 00000000 00000000 {} 00000000 6869",
        "aa".repeat(32),
        "bb".repeat(16)
    );
    assert_eq!(hex::encode(encode(&row, b"hi")), expected.replace(' ', ""));
    let mut hashed = Hashed::default();
    hashed.add(b"hi").unwrap();
    assert_eq!(
        hex::encode(hashed.state),
        format!("67e6096a85ae67bb72f36e3c3af54fa57f520e518c68059babd9831f19cde05b{:016}026869{:0122}", 0, 0)
    );
}

#[test]
fn no_edit_panics_or_damages_a_file() {
    let world = World::new(1, 0.3);
    for _ in 0..40 {
        put(&world, "a", &[1; 13], PutOptions::default()).ok();
        block_on(world.bucket().list_files(&ListOptions::default()).try_next()).ok();
        block_on(world.bucket().describe_file("a", None)).ok();
    }
    world.state().offered.clear();
    let samples = world.state().delayed.clone();
    for _ in 0..5_000 {
        let mut edit = samples[world.below(samples.len())].edits[0].to_vec();
        edit.extend([0; 4].iter().take(world.below(5)));
        let place = world.below(edit.len());
        edit[place] = [world.below(16), 0xff][world.below(2)] as u8;
        let (Ok(edit), state) = (dialect().decode(&edit.into()), &mut *world.state()) else { continue };
        assert!(!edit.needs().is_empty());
        let rows = state.rows.clone();
        state.run(edit, rows.clone());
        state.check();
        state.rows = rows;
    }
}
