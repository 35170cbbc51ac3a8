//! The commands that put back what a blocking pop has taken for a client that has gone (r8).

use crate::edit::{Request, arguments};
use crate::limits::{CALL_BYTES_MAX, CHUNK_ROWS};
use crate::protocol::{Reply, double, is};

/// Another client may have taken the element from its destination meanwhile.
const MOVE_BACK: &[u8] =
    b"if redis.call('lrem', KEYS[2], ARGV[1], ARGV[3]) > 0 then redis.call(ARGV[2], KEYS[1], ARGV[3]) end";

/// None if the pop has taken nothing. They need only the rights of the pop.
pub(crate) fn undo(pop: &Request, reply: &Reply) -> Vec<Request> {
    let (args, name) = (arguments(&pop.packed), pop.command.name);
    let request = |words: &[&[u8]]| Request::of(words).ok().map(|undo| Request { slot: pop.slot, ..undo });
    let is_left = |at: usize| args.get(at).is_some_and(|side| is(side, "left"));
    let push: &[u8] = match name {
        "blpop" => b"lpush",
        "blmove" if is_left(3) => b"lpush",
        "blmpop" if is_left(3 + pop.command.keys(&args).count()) => b"lpush",
        "bzmpop" | "bzpopmax" | "bzpopmin" => b"zadd",
        _ => b"rpush",
    };
    if let Reply::Bulk(element) = reply {
        let count: &[u8] = if name == "blmove" && !is_left(4) { b"-1" } else { b"1" };
        let words: [&[u8]; 8] = [b"eval", MOVE_BACK, b"2", args[1], args[2], count, push, &element[..]];
        return request(&words).into_iter().collect();
    }
    let [key, taken @ ..] = reply.items() else { return Vec::new() };
    let (mut words, mut start) = (Vec::new(), vec![push, key.bytes()]);
    collect_reversed(taken, &mut words);
    if push == b"zadd" {
        // A member that was added again keeps its new score.
        start.push(b"nx");
    }
    // An even number keeps each score with its member.
    let at_once = if reply.size() > CALL_BYTES_MAX { 2 } else { 2 * CHUNK_ROWS };
    let mut requests = Vec::new();
    for chunk in words.chunks(at_once) {
        let all: Vec<&[u8]> = start.iter().copied().chain(chunk.iter().map(Vec::as_slice)).collect();
        requests.extend(request(&all));
    }
    requests
}

/// In reverse, elements are in the order of their pushes, and scores precede their members.
fn collect_reversed(replies: &[Reply], words: &mut Vec<Vec<u8>>) {
    for reply in replies.iter().rev() {
        match reply {
            Reply::Bulk(bytes) => words.push(bytes.to_vec()),
            Reply::Double(score) => words.push(double::exact(*score).as_bytes().to_vec()),
            nested => collect_reversed(nested.items(), words),
        }
    }
}
