//! The tree against a vector, and arbitrary bytes from the wire, from scripts and from disk.

use super::generator::Generator;
use super::world::{TINY_PAGES, World};
use crate::protocol::{Parser, Reply, Resp, packed};
use crate::{Request, Slot};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// The commands in pieces of input, and whether a fault follows.
fn parse<'a>(pieces: impl Iterator<Item = &'a [u8]>) -> (Vec<Vec<u8>>, bool) {
    let (mut parser, mut buffer, mut commands, mut arrived) = (Parser::default(), Vec::new(), Vec::new(), 0);
    for piece in pieces {
        buffer.extend(piece);
        arrived += piece.len();
        let mut rest = &buffer[..];
        while let Some(command) = parser.next(&mut rest, false).transpose() {
            let Ok(command) = command else { return (commands, true) };
            commands.push(command);
        }
        assert!(parser.bytes() <= arrived);
        buffer = rest.to_vec();
    }
    (commands, false)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn commands_do_not_depend_on_their_pieces(
        words in vec(vec(any::<u8>(), 0..9), 1..4),
        junk in r#"(\*[0-2]\r\n|\$[0-2]\r\n|\$9999999\r\n|\r\n|\\x4|[*$"'\\ a1\n-]){0,20}"#,
        size in 1..9_usize,
    ) {
        let input = [&Reply::array(words.clone()).encode(Resp::Two)[..], junk.as_bytes()].concat();
        let whole = parse([&input[..]].into_iter());
        prop_assert_eq!(&whole.0[0], &packed::pack(words));
        prop_assert_eq!(parse(input.chunks(size)), whole);
        Reply::read(&mut junk.as_bytes()).ok();
    }

    #[test]
    fn the_decoders_of_scripts_take_any_input(json in r#"(\[|\]|\{|\}|"a"|\\ud8|00|["\\,:1e-]){0,12}"#, bytes in vec(any::<u8>(), 0..12), format in "[!<>bicsx0-9]{0,5}") {
        let script = b"pcall(cjson.decode, ARGV[1]) pcall(cmsgpack.unpack, ARGV[2]) pcall(struct.unpack, ARGV[3], ARGV[2]) return 1";
        let request = Request::of([b"eval", &script[..], b"0", json.as_bytes(), &bytes, format.as_bytes()]).unwrap();
        prop_assert_eq!(World::new(TINY_PAGES).send(request), b":1\r\n");
    }

    #[test]
    fn a_tree_holds_what_a_vector_does(steps in vec((0..7, 0..40_usize, "[ab]|c{90}"), 1..40)) {
        let (mut world, mut list) = (World::new(TINY_PAGES), Vec::new());
        for (kind, count, element) in steps {
            let new = (0..=count).map(|at| if at % 3 == 0 { element.clone() } else { at.to_string() });
            let (words, len) = (new.clone().collect::<Vec<_>>().join(" "), list.len());
            let (line, ()) = match kind {
                0 | 1 => (format!("rpush l {words}"), list.extend(new)),
                2 => (format!("lpush l {words}"), drop(list.splice(..0, new.rev()))),
                3 => (format!("ltrim l {count} -1"), drop(list.drain(..count.min(len)))),
                4 => (format!("rpop l {count}"), list.truncate(len.saturating_sub(count))),
                5 => (format!("lrem l 0 {element}"), list.retain(|other| *other != element)),
                _ => (format!("lset l {count} {element}"), list.get_mut(count).map_or((), |old| *old = element)),
            };
            world.call(&line);
            prop_assert_eq!(world.call("lrange l 0 -1"), Reply::array(list.clone()));
        }
        world.tidy();
        // Now no page is left to the tidy walk.
        crate::bug::EAGER.set(true);
        world.call("ltrim l 1 0");
        crate::bug::EAGER.set(false);
        prop_assert!(world.store.rows.len() <= 1, "pages are left");
    }
}

#[test]
fn every_command_on_damaged_rows_has_a_reply() {
    let (mut generator, mut world) = (Generator::new(1), World::new(TINY_PAGES));
    for step in 1..20_000 {
        Request::of(generator.command())
            .into_iter()
            .for_each(|request| assert!(!world.send(request).is_empty()));
        let row = generator.below(10 * world.store.rows.len() + 1);
        if let Some(value) = world.store.rows.values_mut().nth(row).filter(|value| !value.is_empty()) {
            let mut bytes = value.to_vec();
            bytes[generator.below(value.len())] ^= 1 << generator.below(8);
            *value = bytes.into();
        }
        if step % 500 == 0 {
            world.store.rows.clear();
        }
    }
}

#[test]
fn slots_are_those_of_redis_cluster() {
    let slots = ["123456789", "a{123456789}{b}", "foo", "{}foo"].map(|key| Slot::of(key.as_bytes()).0);
    assert_eq!(slots, [0x31c3, 0x31c3, 12_182, 9_500]);
}
