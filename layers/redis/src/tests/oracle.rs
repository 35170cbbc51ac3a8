//! Sends the same commands to the dialect and to Redis 7.0, and compares replies byte for byte, and keyspace events.
//!
//! `SEEDS=100` runs longer. Debian's `redis-tools` has the server under the name `redis-check-rdb`, and starts no service.

use super::generator::{Generator, Words};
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

struct Redis(Child, tempfile::TempDir);

impl Drop for Redis {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}

impl Redis {
    /// None if it is of another release.
    fn start() -> Option<Self> {
        let (dir, mut command) = (tempfile::tempdir().unwrap(), process::Command::new("redis-check-rdb"));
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
        let redis = Self(
            command
                .current_dir(&dir)
                .stdout(Stdio::null())
                .spawn()
                .expect("`make test` installs redis-tools"),
            dir,
        );
        let about = redis.connect().call("info server");
        let is_oracle = String::from_utf8_lossy(about.bytes()).contains("redis_version:7.0.");
        if !is_oracle {
            eprintln!("skipped: the oracle is Redis 7.0, as in Debian 12");
        }
        is_oracle.then_some(redis)
    }

    fn connect(&self) -> Link {
        let attempt = |_| {
            UnixStream::connect(self.1.path().join("socket"))
                .inspect_err(|_| std::thread::sleep(Duration::from_millis(20)))
                .ok()
        };
        Link(BufReader::new((0..3_000).find_map(attempt).unwrap()))
    }
}

struct Link(BufReader<UnixStream>);

impl Link {
    /// All bytes that come before the reply to a following `PING`.
    fn send(&mut self, command: &[u8]) -> Vec<u8> {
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

/// The replies of Ebla and of Redis. A command that can block runs in a transaction.
fn replies(world: &mut World, redis: &mut Link, words: &Words) -> [Vec<u8>; 2] {
    let encoded = Reply::array(words.clone()).encode(Resp::Two);
    match Request::of(words) {
        Ok(request) if request.command.has(flags::BLOCKS) => [
            world.send(Request::transaction(&[], &[request]).unwrap()),
            redis.send(&[b"multi\n", &encoded[..], b"exec\n"].concat()).split_off("+OK\r\n+QUEUED\r\n".len()),
        ],
        Ok(request) => [world.send(request), redis.send(&encoded)],
        Err(refusal) => [Reply::Error(refusal).encode(Resp::Two).into(), redis.send(&encoded)],
    }
}

#[test]
fn replies_and_events_are_those_of_redis() {
    let Some(server) = Redis::start() else { return };
    let (mut redis, mut events, mut differences, mut called) =
        (server.connect(), server.connect(), BTreeMap::new(), BTreeSet::new());
    events.call("hello 3\npsubscribe __key*");
    for seed in 0..std::env::var("SEEDS").map_or(40, |seeds| seeds.parse().unwrap()) {
        let (resp, is_tiny) = ([Resp::Two, Resp::Three][seed % 2], seed % 4 >= 2);
        let (mut generator, mut world) =
            (Generator::new(seed as u64), World::new(if is_tiny { TINY_PAGES } else { PAGE_BYTES }));
        (world.pipeline.resp, world.table.events) = (resp, Events::parse(b"EAn").unwrap());
        redis.call(&format!("flushall\nscript flush\nhello {}", resp as u8));
        for step in 0..1_000 {
            let words = generator.command();
            let name = String::from_utf8_lossy(&words[0]).into_owned();
            let [own, theirs] =
                replies(&mut world, &mut redis, &words).map(|reply| settled(&name, is_tiny, &reply, resp));
            let event = |it: ebla_kernel::edit::Message| {
                Reply::Push(vec!["pmessage".into(), "__key*".into(), it.room.into(), it.body.into()])
            };
            let told: Vec<_> =
                world.messages.drain(..).flat_map(|message| event(message).encode(Resp::Three)).collect();
            let [own, theirs] = [(own, told), (theirs, events.send(&[]))]
                .map(|(reply, told)| format!("{reply} {}", told.escape_ascii()));
            if own != theirs {
                differences.insert(
                    name,
                    format!(
                        "seed {seed}: {}\n  Ebla:  {own}\n  Redis: {theirs}\n",
                        words.join(&b' ').escape_ascii()
                    ),
                );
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
    }
    assert!(differences.is_empty(), "{}", differences.into_values().collect::<String>());
    let untested: Vec<_> =
        Command::all().filter(|it| !it.is_local() && !called.contains(it.name)).map(|it| it.name).collect();
    assert!(untested.is_empty(), "commands.txt lacks {untested:?}");
}

#[test]
fn arities_and_keys_are_those_of_redis() {
    let Some(server) = Redis::start() else { return };
    let facts = |info: &Reply| {
        let flags = ["write", "denyoom", "movablekeys"]
            .map(|flag| info.items()[2].items().contains(&Reply::status(flag)));
        ([0, 1, 3, 4, 5].map(|at| info.items()[at].clone()), flags)
    };
    // Shard channels have no slot here, and there are no functions.
    for command in Command::all()
        .filter(|it| !["spublish", "ssubscribe", "sunsubscribe", "function|flush"].contains(&it.name))
    {
        let theirs = server.connect().call(&format!("command info {}", command.name)).items()[0].clone();
        let is_barred = theirs.items()[2].items().contains(&Reply::status("noscript"));
        assert!(command.is_local() || is_barred == command.has(flags::NO_SCRIPT), "{}", command.name);
        assert_eq!(facts(&command.info()), facts(&theirs));
    }
}
