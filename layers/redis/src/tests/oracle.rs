//! Sends the same commands to the dialect and to Redis 7.0, and compares replies byte for byte, and keyspace events.
//!
//! `SEEDS=100` runs longer, and needs the live oracle: see `recording.rs`.

use super::generator::{Generator, Words};
use super::recording::{PROGRAM, Recording};
use super::world::{TINY_PAGES, World};
use crate::commands::flags;
use crate::limits::PAGE_BYTES;
use crate::protocol::{Reply, Resp};
use crate::{Command, Events, Request};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::{net::UnixStream, process::CommandExt as _};
use std::process::{self, Child, Stdio};
use std::time::Duration;

/// Every run has at least these.
const RECORDED_SEEDS: usize = 40;

pub struct Redis(Child, tempfile::TempDir);

impl Drop for Redis {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}

impl Redis {
    pub fn start() -> Self {
        let (dir, mut command) = (tempfile::tempdir().unwrap(), process::Command::new(PROGRAM));
        command.arg0("redis-server").args([
            "--port",
            "0",
            "--save",
            "",
            "--unixsocket",
            "socket",
            "--notify-keyspace-events",
            "EAn",
        ]);
        Self(command.current_dir(&dir).stdout(Stdio::null()).spawn().unwrap(), dir)
    }

    pub fn connect(&self) -> Link {
        let attempt = |_| {
            UnixStream::connect(self.1.path().join("socket"))
                .inspect_err(|_| std::thread::sleep(Duration::from_millis(20)))
                .ok()
        };
        Link(BufReader::new((0..3_000).find_map(attempt).unwrap()))
    }
}

pub struct Link(BufReader<UnixStream>);

impl Link {
    /// All bytes that come before the reply to a following `PING`.
    pub fn send(&mut self, command: &[u8]) -> Vec<u8> {
        self.0.get_mut().write_all(&[command, b"ping DONE\n"].concat()).unwrap();
        let mut out = Vec::new();
        while !out.ends_with(b"$4\r\nDONE\r\n") {
            assert_ne!(
                self.0.read_until(b'\n', &mut out).unwrap(),
                0,
                "Redis has ended at {}",
                command.escape_ascii()
            );
        }
        out[..out.len() - 10].to_vec()
    }

    fn call(&mut self, line: &str) -> Reply {
        Reply::read(&mut &self.send(format!("{line}\n").as_bytes())[..]).unwrap()
    }
}

/// A reply without what Redis leaves open: orders, random choices, times, and the sign of a score of 0.
fn settled(name: &str, is_tiny: bool, bytes: &[u8], resp: Resp) -> String {
    let mut reply = Reply::read(&mut &bytes[..]).unwrap();
    let (width, unordered) = match (name, &mut reply) {
        (_, Reply::Error(_)) => return String::from_utf8_lossy(bytes).into_owned(),
        ("randomkey" | "hrandfield" | "srandmember" | "zrandmember", _) => {
            return format!("{} {}", bytes[0], reply.items().len());
        }
        ("keys" | "smembers" | "sinter" | "sunion" | "sdiff" | "spop", all) => (1, all),
        ("hkeys" | "hvals" | "hgetall", all) if is_tiny => (1 + usize::from(name == "hgetall"), all),
        ("scan" | "sscan" | "hscan" | "zscan", Reply::Array(page)) => {
            (1 + usize::from(!name.starts_with('s')), &mut page[1])
        }
        ("xpending" | "xinfo", all) => {
            hide_times(all);
            return all.encode(resp).escape_ascii().to_string();
        }
        _ => {
            return bytes
                .escape_ascii()
                .to_string()
                .replace(r"$2\r\n-0\r", r"$1\r\n0\r")
                .replace(r",-0\r", r",0\r");
        }
    };
    if let Reply::Array(items) | Reply::Set(items) | Reply::Map(items) = unordered {
        let mut groups: Vec<_> = items.chunks(width).collect();
        groups.sort_by_key(|group| group[0].bytes());
        *items = groups.concat();
    }
    reply.encode(resp).escape_ascii().to_string()
}

fn hide_times(reply: &mut Reply) {
    let (Reply::Array(items) | Reply::Map(items)) = reply else { return };
    if let [Reply::Bulk(_), .., time @ Reply::Integer(_), Reply::Integer(_)] = &mut items[..] {
        *time = Reply::Null;
    }
    for at in 1..items.len() {
        if matches!(items[at - 1].bytes(), b"idle" | b"seen-time" | b"radix-tree-keys" | b"radix-tree-nodes")
        {
            items[at] = Reply::Null;
        }
    }
    items.iter_mut().for_each(hide_times);
}

/// The replies of Ebla and of a live Redis. A command that can block runs in a transaction.
fn replies(world: &mut World, redis: Option<&mut Link>, words: &Words) -> (Vec<u8>, Option<Vec<u8>>) {
    let encoded = Reply::array(words.clone()).encode(Resp::Two);
    let own = match Request::of(words) {
        Ok(request) if request.command.has(flags::BLOCKS) => {
            let wrapped = [b"multi\n", &encoded[..], b"exec\n"].concat();
            let theirs = redis.map(|redis| redis.send(&wrapped).split_off("+OK\r\n+QUEUED\r\n".len()));
            return (world.send(Request::transaction(&[], &[request]).unwrap()), theirs);
        }
        Ok(request) => world.send(request),
        Err(refusal) => Reply::Error(refusal).encode(Resp::Two).to_vec(),
    };
    (own, redis.map(|redis| redis.send(&encoded)))
}

#[test]
fn replies_and_events_are_those_of_redis() {
    let mut recording = Recording::open("replies.txt");
    let seeds: usize = std::env::var("SEEDS").map_or(RECORDED_SEEDS, |seeds| seeds.parse().unwrap());
    assert!(
        seeds <= RECORDED_SEEDS || recording.is_live(),
        "SEEDS={seeds} needs a live Redis 7.0: only {RECORDED_SEEDS} seeds are recorded"
    );
    let server = recording.is_live().then(Redis::start);
    let [mut redis, mut events] = [(); 2].map(|()| server.as_ref().map(Redis::connect));
    let (mut differences, mut called) = (BTreeMap::new(), BTreeSet::new());
    if let Some(events) = &mut events {
        events.call("hello 3\npsubscribe __key*");
    }
    for seed in 0..seeds.max(RECORDED_SEEDS) {
        let case = format!("seed-{seed:02}");
        let (resp, is_tiny) = ([Resp::Two, Resp::Three][seed % 2], seed % 4 >= 2);
        let (mut generator, mut world) =
            (Generator::new(seed as u64), World::new(if is_tiny { TINY_PAGES } else { PAGE_BYTES }));
        (world.pipeline.resp, world.table.events) = (resp, Events::parse(b"EAn").unwrap());
        if let Some(redis) = &mut redis {
            redis.call(&format!("flushall\nscript flush\nhello {}", resp as u8));
        }
        for step in 0..1_000 {
            let words = generator.command();
            let name = String::from_utf8_lossy(&words[0]).into_owned();
            let (own, theirs) = replies(&mut world, redis.as_mut(), &words);
            let event = |it: ebla_kernel::edit::Message| {
                Reply::Push(vec!["pmessage".into(), "__key*".into(), it.room.into(), it.body.into()])
            };
            let told: Vec<_> =
                world.messages.drain(..).flat_map(|message| event(message).encode(Resp::Three)).collect();
            let answer = |reply: &[u8], told: &[u8]| {
                format!("{} {}", settled(&name, is_tiny, reply, resp), told.escape_ascii())
            };
            let own = answer(&own, &told);
            let theirs = theirs.zip(events.as_mut()).map(|(reply, events)| answer(&reply, &events.send(&[])));
            let command = words.join(&b' ').escape_ascii().to_string();
            if let Err(difference) = recording.compare(&case, &command, &own, theirs.as_deref()) {
                differences.insert(name, difference);
                break;
            }
            called.extend(
                Command::called(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())
                    .map(|command| command.name),
            );
            if step % 100 == 0 {
                world.tidy();
            }
        }
        world.call("flushall");
        world.call("script flush");
        world.tidy();
        assert!(world.store.rows.len() <= 1, "r2, seed {seed}: {:?}", world.store.rows);
        if seed >= RECORDED_SEEDS {
            recording.omit(&case);
        }
    }
    assert!(differences.is_empty(), "{}", differences.into_values().collect::<String>());
    let untested: Vec<_> =
        Command::all().filter(|it| !it.is_local() && !called.contains(it.name)).map(|it| it.name).collect();
    assert!(untested.is_empty(), "commands.txt lacks {untested:?}");
    recording.finish();
}

#[test]
fn arities_and_keys_are_those_of_redis() {
    let mut recording = Recording::open("arities.txt");
    let server = recording.is_live().then(Redis::start);
    let facts = |info: &Reply| {
        let flags = ["write", "denyoom", "movablekeys"]
            .map(|flag| info.items()[2].items().contains(&Reply::status(flag)));
        ([0, 1, 3, 4, 5].map(|at| info.items()[at].clone()), flags)
    };
    // Shard channels have no slot here, and there are no functions.
    for command in Command::all()
        .filter(|it| !["spublish", "ssubscribe", "sunsubscribe", "function|flush"].contains(&it.name))
    {
        let answer = |info: &Reply, is_barred: bool| {
            format!("{:?}, local or barred from scripts: {}", facts(info), command.is_local() || is_barred)
        };
        let question = format!("command info {}", command.name);
        let theirs = server.as_ref().map(|server| {
            let info = server.connect().call(&question).items()[0].clone();
            answer(&info, info.items()[2].items().contains(&Reply::status("noscript")))
        });
        let own = answer(&command.info(), command.has(flags::NO_SCRIPT));
        if let Err(difference) = recording.compare(command.name, &question, &own, theirs.as_deref()) {
            panic!("{difference}");
        }
    }
    recording.finish();
}
