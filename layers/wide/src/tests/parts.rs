//! Formats, rules, limits, and fuzzing.

use super::simulation::Simulation;
use super::world::World;
use crate::client::cursor::Cursor;
use crate::codec::{put_varint, take_time_varint, take_varint};
use crate::key::{HeadKey, rows_in, stored_range};
use crate::limits::{DEPTH_MAX, QUALIFIER_BYTES_MAX, ROW_KEY_BYTES_MAX, SIZES, VALUE_BYTES_MAX};
use crate::page::Page;
use crate::request::Request;
use crate::{Aggregate, Families, Filter, Modify, Mutation, ReadRows, RowWrite, Rule, Time};
use bytes::Bytes;
use ebla_kernel::edit::{Fault, TableDialect as _};
use ebla_kernel::range::KeyRange;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

fn world() -> World {
    let mut families = Families::default();
    families.create("f", Rule::Never, None).unwrap();
    families.create("max", "age=1s".parse().unwrap(), Some(Aggregate::Max)).unwrap();
    World::new(families, SIZES, 1)
}

fn write(row: impl Into<Bytes>, mutations: Vec<Mutation>) -> Request {
    Request::Mutate { row: row.into(), mutations, token: None }
}

fn set_at(time: Time) -> Mutation {
    Mutation::Set { family: "f".into(), qualifier: "q".into(), time, value: "v".into() }
}

fn changed(bytes: &[u8], random: &mut StdRng) -> Bytes {
    let mut bytes = bytes.to_vec();
    for _ in 0..random.random_range(1..4) {
        let (at, byte) =
            (random.random_range(0..=bytes.len()), *[0, 1, 2, 3, 7, 0x80, 0xFF].choose(random).unwrap());
        match random.random_range(0..8) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, byte),
            _ => bytes.get_mut(at).into_iter().for_each(|old| *old = byte),
        }
    }
    bytes.into()
}

/// `docs/internals/formats.md` describes them.
#[test]
fn stored_bytes_stay() {
    let mut world = world();
    world.send(&write(&b"r\0"[..], vec![set_at(Time::Exact(1_000))])).unwrap();
    let packed = (Bytes::from(&b"r\0\xff\0\x01"[..]), Bytes::from(&b"\x01\0\x01q\xe8\x07\x01v"[..]));
    assert_eq!(world.store.rows.pop_first(), Some(packed));

    (world.sizes.packed_bytes, world.sizes.whole_packed_bytes) = (0, 0);
    world.send(&write("r", vec![set_at(Time::Exact(1_000))])).unwrap();
    let rows: Vec<_> = world.store.rows.iter().map(|(key, value)| (&key[..], &value[..])).collect();
    let cell = b"r\0\x01\x01\0\0\0\0q\0\x01\xff\xff\xff\xff\xff\xff\xfc\x17";
    assert_eq!(rows, [(&b"r\0\x01"[..], &b"\x02"[..]), (cell, b"v")]);

    let families = b"\x01\0\x02\0\0\0\x02\0\0\0\0\0\0\0\x01\0\0\0f\0\0\x01\0\0\0\x03\0\0\0max\x02\x40\x42\x0f\0\0\0\0\0\x01\x02";
    assert_eq!(world.families.definition(0).bytes, &families[..]);
}

#[test]
fn varints_are_those_of_protobuf() {
    let mut random = StdRng::seed_from_u64(1);
    for number in (0..64).flat_map(|bits| [1 << bits, u64::MAX >> bits, random.random::<u64>() >> bits]) {
        let (mut own, mut theirs) = (Vec::new(), Vec::new());
        put_varint(number, &mut own);
        prost::encoding::encode_varint(number, &mut theirs);
        assert_eq!(own, theirs);
        for take in [take_varint, take_time_varint] {
            assert_eq!(take(&mut &own[..own.len() - 1]), None);
            for tail in [&[][..], &[0; 8], &[0x80; 8]] {
                let bytes = [&own, tail].concat();
                let rest = &mut &bytes[..];
                assert_eq!((take(rest), *rest), (Some(number), tail));
            }
        }
    }
}

#[test]
fn versions_and_copies_do_not_repeat_a_long_qualifier() {
    let (mut world, long) = (world(), Bytes::from(vec![b'q'; QUALIFIER_BYTES_MAX]));
    let set = |at: i64| Mutation::Set {
        family: "f".into(),
        qualifier: long.clone(),
        time: Time::Exact(1_000 * at),
        value: "v".into(),
    };
    world.send(&write("r", (0..100).map(set).collect())).unwrap();
    let filter = Filter::Interleave(vec![Filter::Pass, Filter::Label("copy".into())]);
    let answer = world.send(&Request::Get { row: "r".into(), filter }).unwrap();
    assert!(answer.len() < 2 * QUALIFIER_BYTES_MAX);
    let cells = crate::Cells::decode(answer).unwrap();
    assert_eq!(cells.iter().filter(|cell| cell.qualifier == long).count(), 200);
}

#[test]
fn rights_cover_every_row_that_a_stored_range_touches() {
    let mut keys = vec![Bytes::new()];
    for at in 0..85 {
        let longer = [0, 1, 2, 0xFF].map(|byte| Bytes::from([&keys[at][..], &[byte]].concat()));
        keys.extend(longer);
    }
    for (start, end) in keys.iter().flat_map(|start| keys.iter().step_by(7).map(move |end| (start, end))) {
        let Ok(range) = KeyRange::new(start.clone(), Some(end.clone())) else { continue };
        assert_eq!(rows_in(&stored_range(&range)).as_ref(), Some(&range));
        for row in &keys[..21] {
            let is_named = rows_in(&range).is_some_and(|rows| rows.contains(row));
            assert_eq!(is_named, HeadKey::of(row).group().overlaps(&range), "{row:?} in {range:?}");
        }
    }
}

#[test]
fn rules_read_back_as_they_print() {
    for text in ["all", "versions=3", "age=30d", "age=1500ms", "versions=3 or (age=1h and versions=1)"] {
        assert_eq!(text.parse::<Rule>().unwrap().to_string(), text);
    }
    assert_eq!(
        "VERSIONS = 3 OR age=60m AND versions=1".parse::<Rule>(),
        "versions=3 or (age=1h and versions=1)".parse()
    );
    for text in
        ["", "versions=0", "versions=-1", "age=1us", "age=3", "versions=1 or", "(all", &"(".repeat(100_000)]
    {
        assert!(text.parse::<Rule>().is_err(), "{text}");
    }
}

#[test]
fn bad_writes_change_nothing() {
    let set = || Mutation::set("f", "q", "v");
    let increment =
        |family: &str| Modify::Increment { family: family.into(), qualifier: "q".into(), amount: 1 };
    let append = Modify::Append { family: "f".into(), qualifier: "q".into(), value: "v".into() };
    let add = Mutation::Aggregate { family: "f".into(), qualifier: "q".into(), time: Time::Server, input: 1 };
    let large = |qualifier: &'static str| Mutation::set("f", qualifier, vec![0; 9 << 20]);
    let bad = [
        (write("", vec![set()]), Fault::BadRequest, "Row keys must be non-empty"),
        (write("r", vec![]), Fault::BadRequest, "No mutations provided"),
        (write(vec![0; ROW_KEY_BYTES_MAX + 1], vec![set()]), Fault::BadRequest, "row key"),
        (write("r", vec![set(), Mutation::set("none", "q", "v")]), Fault::NotFound, "no family"),
        (
            write("r", vec![Mutation::set("f", vec![0; QUALIFIER_BYTES_MAX + 1], "v")]),
            Fault::BadRequest,
            "qualifier",
        ),
        (
            write("r", vec![Mutation::set("f", "q", vec![0; VALUE_BYTES_MAX + 1])]),
            Fault::BadRequest,
            "a value",
        ),
        (write("r", vec![large("a"), large("b")]), Fault::BadRequest, "one write"),
        (write("r", vec![set_at(Time::Exact(1_001))]), Fault::BadRequest, "granularity"),
        (write("r", vec![set_at(Time::About(-2))]), Fault::BadRequest, "negative"),
        (write("r", vec![Mutation::set("max", "q", "v")]), Fault::BadRequest, "eight bytes"),
        (write("r", vec![add]), Fault::BadRequest, "no aggregates"),
        (
            Request::Modify { row: "r".into(), rules: vec![increment("max")] },
            Fault::BadRequest,
            "has aggregates",
        ),
        (
            Request::Modify { row: "r".into(), rules: vec![append, increment("f")] },
            Fault::NotANumber,
            "1 bytes",
        ),
    ];
    let mut world = world();
    for (request, fault, words) in bad {
        let error = world.send(&request).unwrap_err();
        assert!(error.0 == fault && error.1.contains(words), "{error:?} should say {words}");
        assert!(world.store.rows.is_empty());
    }
}

#[test]
fn bad_filters_are_refused() {
    let twice = || Filter::Interleave(vec![Filter::Pass, Filter::Pass]);
    let label = || Filter::Label("a".into());
    let bad = [
        ((0..=DEPTH_MAX).fold(Filter::Pass, |inner, _| Filter::Chain(vec![inner])), "levels"),
        (Filter::Value("a**".into()), "refused"),
        (Filter::Chain(vec![Filter::Value("[ab]{1000}".repeat(20).into()); 50]), "size limit"),
        (Filter::Chain(vec![twice(); 40]), "copies"),
        (Filter::Chain(vec![label(), label()]), "one label"),
        (Filter::Label("Upper".into()), "lower-case"),
        (Filter::Condition(Box::new([Filter::Pass, Filter::Sink, Filter::Pass])), "sink"),
        (Filter::Sample(1.0), "probability"),
    ];
    let mut world = world();
    world.send(&write("r", vec![set_at(Time::Server)])).unwrap();
    for (filter, words) in bad {
        let (fault, text) = world.scan(ReadRows::all().filter(filter)).unwrap_err();
        assert!(fault == Fault::BadRequest && text.contains(words), "{text} should say {words}");
    }
}

#[test]
fn a_reader_seeks_past_columns_and_versions() {
    let mut world = world();
    let columns =
        (0..2_000).map(|number| Mutation::set("f", format!("c{number:04}"), "a value of some length"));
    let versions = (0..2_000).map(|number| set_at(Time::Exact(1_000 * number)));
    world.send(&write("r", columns.chain(versions).collect())).unwrap();
    let newest = Filter::Chain(vec![Filter::column("f", "q"), Filter::CellsPerColumn(1)]);
    let two = Filter::Interleave(vec![Filter::column("f", "c0005"), Filter::Qualifier(r"\Qc1990\E".into())]);
    for (filter, cells) in
        [(newest, 1), (two, 2), (Filter::Qualifier(r"c100\C*".into()), 10), (Filter::CellsPerRow(3), 3)]
    {
        world.store.scanned = 0;
        let (rows, _) = world.scan(ReadRows::default().key("r").filter(filter)).unwrap();
        assert_eq!(rows[0].cells.len(), cells);
        assert!(world.store.scanned < 30, "{} stored rows for {cells} cells", world.store.scanned);
    }
}

#[test]
fn a_sample_has_its_share_of_rows_and_garbage_has_a_due_time() {
    let mut world = world();
    for row in 0..1_000 {
        let add = |input| Mutation::Aggregate {
            family: "max".into(),
            qualifier: "q".into(),
            time: Time::About(5_999),
            input,
        };
        world.send(&write(row.to_string(), vec![add(-7), add(-9)])).unwrap();
    }
    let (rows, stats) = world.scan(ReadRows::all().filter(Filter::Sample(0.2))).unwrap();
    assert!((150..250).contains(&rows.len()) && stats.rows_seen == 1_000, "{} rows", rows.len());
    let cell = rows[0].cells.newest("max", "q").unwrap();
    assert_eq!((cell.time_us, cell.value), (5_000, &(-7_i64).to_be_bytes()[..]));
    world.now_ms = world.tidy().unwrap();
    assert_eq!((world.now_ms, world.tidy(), world.store.rows.len()), (1_006, None, 0));
}

#[test]
fn hidden_cells_are_removed_when_the_grace_period_ends() {
    let mut world = world();
    let versions = |world: &mut World, rule: &str| {
        world.families.set_rule("f", rule.parse().unwrap()).unwrap();
        let due_ms = world.tidy();
        world.families.set_rule("f", Rule::Never).unwrap();
        (world.scan(ReadRows::all()).unwrap().0[0].cells.len(), due_ms)
    };
    world.send(&write("r", vec![set_at(Time::Exact(1_000)), set_at(Time::Exact(2_000))])).unwrap();
    (world.now_ms, world.grace_until_ms) = (499, 500);
    assert_eq!(versions(&mut world, "versions=1"), (2, Some(500)));
    world.now_ms = 500;
    assert_eq!(versions(&mut world, "versions=1"), (1, None));
}

#[test]
fn an_insert_replaces_no_value() {
    for packed_bytes in [SIZES.packed_bytes, 0] {
        let mut world = world();
        (world.sizes.packed_bytes, world.sizes.whole_packed_bytes) = (packed_bytes, packed_bytes);
        world.send(&write("r", vec![set_at(Time::Exact(1_000))])).unwrap();
        let before = world.store.rows.clone();
        for (time, value) in
            [(Time::Exact(1_000), "v"), (Time::Exact(1_000), "w"), (Time::Server, "v"), (Time::Server, "w")]
        {
            let mut write = RowWrite::with_capacity("r", 0);
            write.set("f", b"q", time, value.as_bytes());
            assert_eq!(world.send_bytes(&write.unless_replacing().edit.into()).is_ok(), value == "v");
            assert_eq!(world.store.rows, before);
        }
        let mutations = vec![set_at(Time::Exact(2_000))];
        world.send(&Request::Insert { row: "r".into(), mutations, token: None }).unwrap();
        assert_ne!(world.store.rows, before);
    }
}

#[test]
fn a_row_write_is_the_same_however_it_is_built() {
    let (row, time, long) = (Bytes::from(vec![0; 200]), Time::Exact(1_000), [7; 300]);
    let mut built = RowWrite::new(row.clone(), vec![Mutation::DeleteRow]).token(long);
    built.set("f", b"q", time, b"v");
    let mutations = vec![Mutation::DeleteRow, set_at(time)];
    assert_eq!(built.clone().token("").edit, RowWrite::new(row.clone(), mutations.clone()).edit);
    let Ok(Request::Mutate { row: named, mutations: list, token }) = Request::decode(&built.edit.into())
    else {
        panic!()
    };
    assert_eq!(
        (named, crate::mutations::owned(&list), token),
        (row, Some(mutations), Some(long.to_vec().into()))
    );
}

/// Otherwise a caller could read one row with the right to another.
#[test]
fn the_fast_path_of_a_get_takes_only_the_head_of_its_row() {
    let (table, rows) = (world().table(), [&b""[..], b"a", b"a\0", b"a\0\xff", b"a\0\x01"]);
    for (named, stored) in rows.iter().flat_map(|named| rows.map(|stored| (*named, stored))) {
        let get = crate::request::get(named, &Filter::Pass);
        assert_eq!(table.row_of_get(&get, &HeadKey::of(stored).0), (named == stored).then_some(named));
        assert_eq!(table.row_of_get(&get, &[named, b"\0\x01\0\x01"].concat()), None);
    }
}

/// Requests, stored rows and pages with random changes fail or work, but never panic.
#[test]
fn fuzz() {
    let (mut random, mut refused) = (StdRng::seed_from_u64(1), 0);
    for seed in 0..20 {
        let mut simulation = Simulation::new(seed);
        (0..40).try_for_each(|_| simulation.step()).unwrap();
        for round in 0..300 {
            let read = Request::Read(Box::new(Cursor::new(simulation.read().0, 1).read(HeadKey::of(b"a").0)));
            let request = match round % 6 {
                1 => Request::Get { row: "a".into(), filter: Filter::CellsPerColumn(1) },
                3 | 5 => read.clone(),
                _ => simulation.write(),
            };
            let world = &mut simulation.world;
            refused += usize::from(world.send_bytes(&changed(&request.encode(), &mut random)).is_err());
            if let Ok(page) = world.send(&read) {
                for row in Page::decode(&changed(&page, &mut random)).into_iter().flat_map(|page| page.rows) {
                    assert_eq!(row.cells.to_vec().len(), row.cells.len());
                }
                crate::mutations::owned(&changed(&request.encode(), &mut random));
            }
            let keys: Vec<_> = world.store.rows.keys().cloned().collect();
            if let Some(key) = keys.choose(&mut random).filter(|_| round % 10 == 0) {
                let value = changed(&world.store.rows[key], &mut random);
                world
                    .store
                    .rows
                    .insert(if round % 20 == 0 { key.clone() } else { changed(key, &mut random) }, value);
            }
        }
    }
    assert!((1_000..5_900).contains(&refused), "{refused} requests were refused");
}
