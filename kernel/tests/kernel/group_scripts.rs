//! Golden scripts of the core of consumer groups: who gets which lane, and what is written of it.
//!
//! A script holds comments (`#`), commands (`>`) and, indented below each command, what the core wants done.
//! `UPDATE=1` rewrites the files. An offset is a number; `9+` is the last place of timestamp 9. Consumers are
//! `c1`, acknowledgements `a1`, reads `n1`, and each message has 100 bytes. `7x2` is a message that
//! has failed twice.

use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Tick;
use ebla_kernel::limits::{CONSUMER_PATIENCE_MS_DEFAULT, LOG_UNACKED_MAX};
use ebla_kernel::shape::group::{AckId, ConsumerId, Effect, Given, Group, Input, Mark, Place, Turn};
use ebla_kernel::shape::log::Offset;
use std::fmt::Write as _;

/// Messages are kept for so long.
const KEEP_MS: u64 = 4_000;

fn offset(text: &str) -> Offset {
    match text.strip_suffix('+') {
        Some(ts) => Offset::end_of(Hlc(ts.parse().expect("a timestamp"))),
        None => Offset { ts: Hlc(text.parse().expect("an offset")), place: 0 },
    }
}

fn show(offset: Offset) -> String {
    format!("{}{}", offset.ts.0, if offset.place == 0 { "" } else { "+" })
}

/// The number in `c1`, `a1`, `n1` and `turn=1`.
fn number(text: &str) -> u64 {
    text.trim_start_matches(|letter: char| !letter.is_ascii_digit()).parse().expect("a number")
}

fn input(command: &str) -> Input {
    let words: Vec<&str> = command.split(' ').collect();
    let named = |name: &str| words.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    let lane = |at: usize| words[at].parse::<u16>().expect("a lane");
    let consumer = || ConsumerId(number(words[1]));
    let turn = || Turn(named("turn").map_or(0, number));
    match words[0] {
        "lane" => {
            let place = named("place").map(|place| {
                let (at, tries) = place.split_once('x').unwrap_or((place, "0"));
                Place { offset: offset(at), tries: tries.parse().expect("tries") }
            });
            let newest = named("newest").map_or(Offset::FIRST, offset);
            Input::Lane { lane: lane(1), place, oldest: named("oldest").map(offset), newest }
        }
        "appended" => Input::Appended { lane: lane(1), offset: offset(words[2]) },
        "closed" => {
            Input::Closed { upto: offset(words[1]), expired: named("expired").map_or(Offset::FIRST, offset) }
        }
        "join" => {
            let patience_ms = named("patience").map_or(CONSUMER_PATIENCE_MS_DEFAULT, number);
            let messages_max = named("max").map_or(LOG_UNACKED_MAX, |max| max.parse().expect("messages"));
            Input::Join { consumer: consumer(), patience_ms, messages_max }
        }
        "leave" => Input::Leave { consumer: consumer(), is_clean: words.contains(&"clean") },
        "heard" => Input::Heard(consumer()),
        "ack" => Input::Ack {
            consumer: consumer(),
            ack: AckId(number(words[2])),
            lane: lane(3),
            turn: turn(),
            offset: offset(words[4]),
            bytes: named("bytes").map_or(0, number),
        },
        "reject" => {
            let offset = named("offset").map(offset);
            Input::Reject { consumer: consumer(), lane: lane(2), turn: turn(), offset }
        }
        "tries" => Input::TriesMax { lane: lane(1), tries_max: words[2].parse().expect("tries") },
        "read" => {
            let messages = words[3..].iter().filter(|word| !word.contains('='));
            Input::Read {
                lane: lane(1),
                number: number(words[2]),
                messages: messages.map(|at| Given { offset: offset(at), bytes: 100 }).collect(),
                upto: offset(named("upto").expect("upto=OFFSET")),
                expired: named("expired").map_or(Offset::FIRST, offset),
            }
        }
        "committed" => Input::Committed { lane: lane(1) },
        "refused" => Input::Refused { lane: lane(1), is_final: words.contains(&"final") },
        "after" => Input::Tick,
        other => panic!("unknown command {other:?}"),
    }
}

fn show_marks(marks: impl IntoIterator<Item = (Offset, Mark)>) -> String {
    let mark = |(offset, mark)| match mark {
        Mark::Tried(tries) => format!(", {}x{tries}", show(offset)),
        Mark::Dead => format!(", without {}", show(offset)),
    };
    marks.into_iter().map(mark).collect()
}

fn line(effect: &Effect) -> String {
    match effect {
        Effect::Read { lane, number, after, messages_max, bytes_max } => {
            let after = show(*after);
            format!(
                "read lane {lane} as n{number}: after {after}, {messages_max} messages, {bytes_max} bytes"
            )
        }
        Effect::Give { consumer, lane, turn, number, marks, .. } => {
            format!(
                "give c{} lane {lane} turn={}: n{number}{}",
                consumer.0,
                turn.0,
                show_marks(marks.clone())
            )
        }
        Effect::Gap { consumer, lane, from, to } => {
            format!("gap for c{} in lane {lane}: {} to {}", consumer.0, show(*from), show(*to))
        }
        Effect::Take { consumer, lane, turn } => {
            format!("take lane {lane} turn={} from c{}", turn.0, consumer.0)
        }
        Effect::Commit { lane, place, acks, dead, retries } => {
            let acks: String = acks.iter().map(|ack| format!(", a{}", ack.0)).collect();
            let dead: String = dead.iter().map(|dead| format!(", dead letter {}", show(*dead))).collect();
            let retries = retries.clone().unwrap_or_default();
            let mut more = show_marks(retries.marks);
            if retries.isolated_upto > Offset::FIRST {
                write!(more, ", isolated up to {}", show(retries.isolated_upto)).unwrap();
            }
            format!(
                "write lane {lane}: place {}, tries {}{acks}{dead}{more}",
                show(place.offset),
                place.tries
            )
        }
        Effect::Answer { ack, answer } => format!("a{}: {answer:?}", ack.0),
        Effect::End(consumer) => format!("end c{}", consumer.0),
    }
}

/// Replays one script and gives it back with the effects as they are now.
fn replay(script: &str) -> String {
    let (mut group, mut now, mut effects) = (Group::new(Some(KEEP_MS)), Tick(0), Vec::new());
    let mut out = String::new();
    for text in script.lines().filter(|text| !text.starts_with("  ")) {
        writeln!(out, "{text}").unwrap();
        let Some(command) = text.strip_prefix("> ") else { continue };
        if let Some(ms) = command.strip_prefix("after ") {
            now = now.plus_ms(number(ms));
        }
        group.step(now, input(command), &mut effects);
        for effect in effects.drain(..) {
            writeln!(out, "  {}", line(&effect)).unwrap();
        }
    }
    out
}

#[test]
fn scripts_say_what_a_group_does() {
    let folder = ebla_tiers::crate_dir().join("tests/scripts/group");
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    assert!(files.len() >= 5, "the scripts are gone");
    let mut changed = Vec::new();
    for file in files {
        let expected = std::fs::read_to_string(&file).unwrap();
        let actual = replay(&expected);
        if expected == actual {
            continue;
        }
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&file, &actual).unwrap();
        } else {
            changed.push(format!("{}:\n{actual}", file.display()));
        }
    }
    assert!(changed.is_empty(), "scripts differ (UPDATE=1 rewrites them):\n{}", changed.join("\n"));
}
