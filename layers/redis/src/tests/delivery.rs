//! Every command runs once although calls are lost (r7), and a client that leaves takes no element with it (r8).

use super::invariants::check;
use super::world::{TINY_PAGES, World, request};
use crate::bug::Bug;
use crate::edit::INQUIRY;
use crate::protocol::{Refusal, Resp};
use crate::store::random_below;
use crate::{Call, Lost, Outcome, Pipeline, Receipts, Tickets};
use ebla_kernel::splitmix::SplitMix64;

static TICKETS: Tickets = Tickets::new(random_name);

fn random_name() -> [u64; 2] {
    [u64::MAX; 2].map(random_below)
}

/// A connection that has sent these commands.
fn connection(world: &World, lines: &[&str]) -> Pipeline {
    let mut pipeline = Pipeline::default();
    pipeline.use_receipts(&TICKETS, Receipts::Small);
    lines.iter().for_each(|line| pipeline.push(request(line), world.table.has_slots));
    pipeline
}

fn drain(pipeline: &mut Pipeline, mut serve: impl FnMut(Call) -> Outcome) -> Result<Vec<u8>, Lost> {
    let mut out = Vec::new();
    while let Some(call) = pipeline.next_call() {
        pipeline.take(serve(call), &mut out)?;
    }
    Ok(out)
}

/// Runs the first call, and loses its answer.
fn fail_over(world: &mut World, pipeline: &mut Pipeline) -> Result<Vec<u8>, Lost> {
    world.serve(&pipeline.next_call().unwrap());
    world.messages.clear();
    pipeline.take(Outcome::Unknown, &mut Vec::new())?;
    drain(pipeline, |call| world.serve(&call))
}

#[test]
fn r7_pipelines_have_the_same_replies_when_calls_are_lost_cut_or_late() {
    let script = r#"eval "return redis.call('incr', KEYS[1])" 1 n"#;
    let all =
        ["incr n", "get n", script, "rpush q a b", "lpop q", "lrange q 0 -1", "brpop q 1", "incr q", "del q"];
    check(&[Bug::UnknownSentAgain, Bug::ReceiptIgnored, Bug::InquiryLeavesNoFence], |world| {
        let (mut random, mut healthy) = (SplitMix64(7), World::new(TINY_PAGES));
        (0..400).all(|round| {
            (world.table.has_slots, healthy.table.has_slots) = (round >= 200, round >= 200);
            let lines: Vec<_> = (0..=round % 7).map(|_| all[random.draw() as usize % all.len()]).collect();
            let (mut pipeline, mut late) = (connection(world, &lines), None::<Call>);
            let replies = drain(&mut pipeline, |mut call| {
                call.edits.truncate(1 + random.draw() as usize % 8);
                let fault = random.draw() % 5;
                if fault == 0 {
                    late = Some(call);
                    return Outcome::Unknown;
                }
                if fault == 1 && call.edits[0].ends_with(INQUIRY) {
                    return Outcome::Refused(Refusal::of("LOADING no leader"));
                }
                let outcome = world.serve(&call);
                if let Some(late) = late.take() {
                    world.serve(&late);
                }
                if fault == 2 { Outcome::Unknown } else { outcome }
            });
            let mut twin = connection(&healthy, &lines);
            replies == drain(&mut twin, |call| healthy.serve(&call))
        })
    });
}

#[test]
fn r8_a_pop_for_a_client_that_has_gone_is_undone() {
    let pops = "blpop none l 0;brpop l 0;blmpop 0 2 left l right count 2;blmpop 0 1 l LEFT count 9;brpoplpush l m 0;\
                blmove l m left right 0;blmove l l right left 0;bzpopmin z 0;bzpopmax z 0;bzmpop 0 1 z max count 9;\
                blpop none 0;blpop z 0;blmpop 0 x l left";
    let content = |world: &mut World| {
        ["lrange l 0 -1", "lrange m 0 -1", "zrange z 0 -1 withscores"].map(|line| world.call(line))
    };
    check(&[Bug::PopNotUndone], |world| {
        for line in ["rpush l a b c", "rpush m a x c y", "zadd z -inf a 0.1 b 3 c"] {
            world.call(line);
        }
        let before = content(world);
        pops.split(';').all(|pop| {
            (0..12_usize).all(|case| {
                let lines = &["incr n", pop, "del l"][case / 6..];
                let (mut pipeline, mut out) = (connection(world, lines), Vec::new());
                pipeline.resp = [Resp::Two, Resp::Three][case % 2];
                let call = pipeline.next_call().unwrap();
                pipeline.abandon();
                // The call is answered, or loses its answer, or arrives only at the end.
                match case % 3 {
                    0 => pipeline.take(world.serve(&call), &mut out).unwrap(),
                    1 => drop(world.serve(&call)),
                    _ => {}
                }
                drain(&mut pipeline, |call| world.serve(&call)).unwrap();
                world.serve(&call);
                content(world) == before
            }) && world.call("getdel n").bytes() == b"6"
        })
    });
}

#[test]
fn the_next_leader_sends_the_messages_of_a_pipeline() {
    let mut world = World::new(TINY_PAGES);
    let mut pipeline = connection(&world, &["publish a 1", "incr n", "publish b 2"]);
    assert_eq!(fail_over(&mut world, &mut pipeline).unwrap(), b":0\r\n:1\r\n:0\r\n");
    assert_eq!(world.messages.len(), 2);
}

#[test]
fn a_message_whose_reply_is_lost_is_not_sent_again() {
    let mut world = World::new(TINY_PAGES);
    let mut pipeline = connection(&world, &["publish a 1"]);
    assert_eq!(fail_over(&mut world, &mut pipeline), Err(Lost));
}

#[test]
fn a_long_reply_leaves_memory_once_the_port_has_it() {
    let mut world = World::new(TINY_PAGES);
    let mut pipeline = connection(&world, &["setrange job 9999 x", "getdel job"]);
    drain(&mut pipeline, |call| world.serve(&call)).unwrap();
    let is_kept = |world: &World| world.store.rows.values().any(|value| value.len() > 99);
    assert!(is_kept(&world));
    world.serve(&pipeline.erasure().unwrap().0);
    assert!(!is_kept(&world) && pipeline.erasure().is_none());
}

#[test]
fn a_write_whose_reply_was_not_kept_is_lost_and_not_repeated() {
    for (receipts, is_kept) in [(Receipts::Full, true), (Receipts::Small, false), (Receipts::OnlyPops, false)]
    {
        let mut world = World::new(TINY_PAGES);
        let mut pipeline = connection(&world, &["setrange long 999999 x", "get long", "incr n"]);
        pipeline.use_receipts(&TICKETS, receipts);
        assert_eq!(fail_over(&mut world, &mut pipeline).is_ok(), is_kept);
        assert_eq!(world.call("get n").bytes(), b"1");
    }
}

#[test]
fn short_connections_share_one_receipt() {
    static OWN: Tickets = Tickets::new(random_name);
    let mut world = World::new(TINY_PAGES);
    for count in 1..20 {
        let mut pipeline = connection(&world, &["incr n"]);
        pipeline.use_receipts(&OWN, Receipts::Full);
        assert_eq!(fail_over(&mut world, &mut pipeline).unwrap(), format!(":{count}\r\n").as_bytes());
    }
    assert_eq!(world.store.rows.len(), 2);
}
