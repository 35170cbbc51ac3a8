//! Each invariant holds, and each of its seeded bugs breaks it.

use super::world::{TINY_PAGES, World, request};
use crate::Request;
use crate::bug::{Bug, SEEDED};
use crate::protocol::Reply;
use crate::store::keys::hash;
use ebla_kernel::access::Keys;
use ebla_kernel::edit::TableDialect as _;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::splitmix::SplitMix64;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

pub(super) fn check(bugs: &[Bug], holds: impl Fn(&mut World) -> bool) {
    assert!(holds(&mut World::new(TINY_PAGES)));
    for bug in bugs {
        SEEDED.set(Some(*bug));
        assert!(!holds(&mut World::new(TINY_PAGES)), "{bug:?} goes unnoticed");
    }
}

#[test]
fn r1_a_key_has_exactly_the_members_that_its_commands_left() {
    check(&[Bug::MemberEvictedAlone, Bug::IdUsedTwice, Bug::RenameForgetsOwner], |world| {
        let (mut random, mut sets) = (SplitMix64(1), <[BTreeSet<usize>; 3]>::default());
        (0..3_000).all(|_| {
            let [choice, key, other, member] = [40, 3, 3, 30].map(|end| random.draw() as usize % end);
            match choice {
                0 => world.tidy(),
                1 if world.call(&format!("rename {key} {other}")) == Reply::OK => {
                    sets[other] = std::mem::take(&mut sets[key])
                }
                2 => {
                    let cold = world
                        .store
                        .rows
                        .keys()
                        .filter(|row| world.table.is_evictable(row))
                        .cycle()
                        .nth(member);
                    world.commit(
                        Vec::from_iter(cold.and_then(|row| Arc::new(world.table).eviction(row, Hlc::MAX)))
                            .as_slice(),
                    );
                    (0..3)
                        .filter(|key| world.call(&format!("exists {key}")) == false.into())
                        .for_each(|key| sets[key].clear());
                }
                3..12 => {
                    return world.call(&format!("srem {key} {member}")) == sets[key].remove(&member).into();
                }
                _ => return world.call(&format!("sadd {key} {member}")) == sets[key].insert(member).into(),
            }
            world.call(&format!("smembers {key}")) == Reply::array(sets[key].iter().map(usize::to_string))
        })
    });
}

#[test]
fn r2_at_rest_every_member_and_page_belongs_to_a_head() {
    check(&[Bug::OwnerDeletedFirst], |world| {
        let members: String = (0..2_400).map(|member| format!(" {member}")).collect();
        for (fill, end) in [("sadd a", "del a"), ("zadd b", "set b 1 px 5"), ("rpush c", "pexpire c 5")] {
            world.call(&format!("{fill}{members}"));
            world.call(end);
        }
        world.now_ms += 6;
        (0..2).for_each(|_| world.tidy());
        world.store.rows.keys().eq([&crate::Slot(0).last_id()])
    });
}

#[test]
fn r3_an_expired_key_does_not_return_at_a_leader_whose_clock_is_behind() {
    check(&[Bug::ReadExpiresAlone], |world| {
        world.call("psetex lock 100 mine");
        [(100, "mine".into()), (1, Reply::Null), (-50, Reply::Null)].into_iter().all(|(step_ms, value)| {
            world.now_ms = world.now_ms.strict_add_signed(step_ms);
            world.call("get lock") == value
        })
    });
}

#[test]
fn r4_exec_fails_if_a_watched_key_has_changed() {
    check(&[Bug::HeadNotRewritten], |world| {
        world.call("hset h a 1 b 1 c 1 d 1 e 1");
        let changes = [
            ("hset h a 2", true),
            ("hdel h z;set other 1", false),
            ("set new 1;del new", true),
            ("flushall", true),
        ];
        changes.into_iter().all(|(lines, fails)| {
            let watches = world.call("watch h new");
            lines.split(';').for_each(|line| drop(world.call(line)));
            fails
                == (world.send(Request::transaction(watches.bytes(), &[request("incr n")]).unwrap())
                    == b"*-1\r\n")
        })
    });
}

#[test]
fn r4_exec_fails_if_a_tombstone_may_have_been_collected() {
    let mut world = World::new(super::world::TINY_PAGES);
    let runs = |world: &mut World, watches: &[u8]| {
        world.send(Request::transaction(watches, &[request("incr n")]).unwrap()) != b"*-1\r\n"
    };
    world.call("set old 1");
    let [old, new] = ["watch old", "watch new"].map(|line| world.call(line));
    world.call("set new 1");
    world.call("del new");
    world.collect_garbage();
    let later = world.call("watch new");
    assert_eq!([old, new, later].map(|watches| runs(&mut world, watches.bytes())), [true, false, true]);
}

#[test]
fn r5_a_scan_returns_every_key_that_was_there_throughout() {
    let mut hashes = HashMap::new();
    let twins =
        (0_u32..).find_map(|key| Some([key, hashes.insert(hash(key.to_string().as_bytes()), key)?])).unwrap();
    check(&[Bug::PageEndsWithinHash], |world| {
        let (mut unseen, mut cursor) =
            (BTreeSet::from_iter((0..50).chain(twins).map(|key| key.to_string())), "00".to_owned());
        unseen.iter().for_each(|key| drop(world.call(&format!("set {key} 1"))));
        while cursor != "0" {
            world.call(&format!("set new{} 1", unseen.len()));
            let page = world.call(&format!("scan {cursor} count 1"));
            unseen.retain(|key| !page.items()[1].items().contains(&key[..].into()));
            cursor = page.items()[0].bytes().escape_ascii().to_string();
        }
        unseen.is_empty()
    });
}

#[test]
fn r6_a_token_reaches_no_name_outside_of_its_places() {
    check(&[Bug::ScriptSkipsRights], |world| {
        let mut generator = super::generator::Generator::new(6);
        for line in [
            "set s2 secret",
            "hset h2 a secret",
            "sadd e2 secret",
            "rpush l2 secret",
            "zadd z2 1 secret",
            "xadd x2 1 a secret",
            "set secret2 1",
        ] {
            world.call(line);
        }
        let foreign = world.store.rows.clone();
        world.permits = Arc::new(|_, keys, _| matches!(keys, Keys::One(name) if !name.ends_with(b"2")));
        let mut requests = (0..20_000).filter_map(|_| Request::of(generator.command()).ok());
        requests.all(|request| !String::from_utf8_lossy(&world.send(request)).contains("secret"))
            && foreign.iter().all(|(key, value)| world.store.rows.get(key) == Some(value))
    });
}
