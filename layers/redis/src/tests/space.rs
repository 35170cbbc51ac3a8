//! Large removals, and scripts in a full table.

use super::world::{TINY_PAGES, World, request};
use crate::Request;
use crate::bug::{Bug, EAGER, SEEDED};
use crate::limits::PAGE_BYTES;
use crate::protocol::{Refusal, Reply};
use crate::store::Head;
use crate::store::keys::Slot;

fn has_garbage(world: &World) -> bool {
    let key = Slot(0).head(0, b"k");
    world.store.rows.get(&key).is_some_and(|value| Head::decode(key, value).unwrap().garbage.is_some())
}

/// Runs commands on the key `k` with deferred removals, and with eager ones. Tells whether
/// the replies agree, before and after the sweep, and whether `clear` then leaves no page or member. A semicolon ends a command.
fn agree(fill: &str, removals: &str, reads: &str, clear: &str) -> bool {
    let run = |world: &mut World, lines: &str| Vec::from_iter(lines.split(';').map(|line| world.call(line)));
    let (mut deferred, mut eager) = (World::new(TINY_PAGES), World::new(TINY_PAGES));
    run(&mut deferred, fill);
    eager.store.rows = deferred.store.rows.clone();
    let [first, second] = [(deferred, false), (eager, true)].map(|(mut world, is_eager)| {
        EAGER.set(is_eager);
        let mut replies = [run(&mut world, removals), run(&mut world, reads)].concat();
        assert_ne!(has_garbage(&world), is_eager, "{removals}");
        world.tidy();
        assert!(!has_garbage(&world));
        EAGER.set(true);
        replies.extend(run(&mut world, reads));
        run(&mut world, clear);
        EAGER.set(false);
        // An empty stream keeps its head and its owner.
        (world.store.rows.len() <= 3).then_some(replies)
    });
    first.is_some() && first == second
}

fn repeated(count: usize, words: impl Fn(usize) -> String) -> String {
    (0..count).map(words).collect()
}

#[test]
fn r1_r2_a_large_removal_hides_its_members_and_the_sweep_frees_only_those() {
    let fill = format!("zadd k{}", repeated(400, |n| format!(" {n} m{n}")));
    let removals =
        "zremrangebyscore k 21 370;zadd k 300 m300 1 m301;zincrby k 1 m302;zrem k m303;rename k j;rename j k";
    let reads = "zrange k 0 -1 withscores;zmscore k m300 m301 m304;zrank k m305;zscan k 0 count 999";
    let holds = || agree(&fill, removals, reads, "zremrangebyrank k 0 -1");
    assert!(holds());
    for bug in [Bug::StaleMemberTrusted, Bug::SweepDeletesLiveMember, Bug::DetachedPageForgotten] {
        SEEDED.set(Some(bug));
        assert!(!holds(), "{bug:?} goes unnoticed");
    }
}

#[test]
fn r4_the_sweep_is_no_change_for_a_watch() {
    let mut world = World::new(TINY_PAGES);
    world.call(&format!("zadd k{}", repeated(400, |n| format!(" {n} m{n}"))));
    world.call("zremrangebyscore k 21 370");
    let watches = world.call("watch k");
    assert!(has_garbage(&world));
    world.tidy();
    let exec = || Request::transaction(watches.bytes(), &[request("zincrby k 1 m1")]).unwrap();
    assert_ne!(world.send(exec()), b"*-1\r\n");
    assert_eq!(world.send(exec()), b"*-1\r\n");
}

#[test]
fn lists_and_streams_defer_large_removals() {
    let list = format!("rpush k{}", repeated(400, |n| format!(" a {n} b")));
    for removals in
        ["ltrim k 500 550", "rpop k 999", "lrem k 0 a;lrem k -350 b;linsert k after 380 c;rpop k 5"]
    {
        assert!(agree(&list, removals, "lrange k 0 -1", "ltrim k 1 0"), "{removals}");
    }
    let deliver = |n: usize| format!(";xadd k {n}-1 field {n:020};xreadgroup group g c{} streams k >", n % 2);
    let stream = format!("xgroup create k g 0 mkstream{}", repeated(250, deliver));
    let (reads, clear) =
        ("xrange k - +;xpending k g - + 999;xpending k g 200 + 9 c1", "xgroup destroy k g;xtrim k maxlen 0");
    for removals in ["xgroup destroy k g", "xgroup delconsumer k g c0;xack k g 241-1;xtrim k maxlen 9"] {
        assert!(agree(&stream, removals, reads, clear), "{removals}");
    }
}

#[test]
fn a_removal_may_touch_more_than_an_edit_can_change() {
    let (mut world, job) = (World::new(PAGE_BYTES), "j".repeat(2_000));
    for _ in 0..4 {
        let elements = [&job[..], "done"].into_iter().cycle().take(5_000);
        world.send(Request::of(["rpush", "k"].into_iter().chain(elements)).unwrap());
    }
    assert_eq!(world.call("lrem k 0 done"), Reply::Integer(10_000));
    assert_eq!((world.call("lpos k done"), world.call("ltrim k 1 0")), (Reply::Null, Reply::OK));
    world.call(&format!("sadd k{}", repeated(1_500, |n| format!(" {n}"))));
    let (taken, kept) = (world.call("spop k 1300"), world.call("smembers k"));
    assert!(
        taken.items().len() == 1_300 && !kept.items().iter().any(|member| taken.items().contains(member))
    );
    world.tidy();
    assert_eq!(world.store.rows.len(), 200 + 3);
}

#[test]
fn a_script_that_has_written_finishes_in_a_full_table() {
    let mut world = World::new(PAGE_BYTES);
    world.call("rpush jobs a b c");
    let scripts = ["'llen', 'jobs'", "'del', 'nothing'", "'lpop', 'jobs'"]
        .map(|first| format!("redis.call({first}) return redis.call('incr', 'n')"));
    world.store.fill_percent = Some(100);
    let shas =
        scripts.map(|text| world.call(&format!("script load \"{text}\"")).bytes().escape_ascii().to_string());
    for (fill, refused) in [(100, [true, false, false]), (120, [true, true, false]), (200, [true; 3])] {
        world.store.fill_percent = Some(fill);
        let replies = shas.each_ref().map(|sha| world.call(&format!("evalsha {sha} 0")));
        assert_eq!(replies.map(|reply| reply == Reply::Error(Refusal::FULL)), refused, "{fill}");
    }
    assert_eq!(world.call("llen jobs"), Reply::Integer(1));
}
