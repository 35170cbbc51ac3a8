//! Pops of lists and sorted sets, and how they block.

use super::lists::{End, push_to};
use super::sets::{names, optional_count};
use super::sorted::scored;
use crate::protocol::long_double::LongDouble;
use crate::protocol::{Args, Options, Refusal, Reply, Resp, at_least, double, err, packed};
use crate::store::{Cx, Fail, Head, Item, Kind, Mode, Result, WRONG_TYPE};

const SIDES: [&str; 2] = ["left", "right"];
const LIST_EVENTS: [&str; 2] = ["lpop", "rpop"];

pub(super) const NEGATIVE_TIMEOUT: Refusal = Refusal::of("ERR timeout is negative");

fn timeout_ms(seconds: &[u8]) -> Result<u64> {
    let seconds = LongDouble::parse(seconds).and(double::lenient(seconds));
    let ms = (seconds.ok_or_else(|| err("timeout is not a float or out of range"))? * 1_000.0).ceil();
    if (0.0..i64::MAX as f64).contains(&ms) { Ok(ms as u64) } else { Err(NEGATIVE_TIMEOUT.into()) }
}

/// Lets `command` wait for these keys. Without a timeout, and in a transaction or script, it has no result.
pub(super) fn block(cx: Cx, command: Args<'_>, names: Args<'_>, timeout_ms: Option<u64>) -> Result<Reply> {
    let Some(timeout_ms) = timeout_ms.filter(|_| !cx.is_nested()) else { return Ok(Reply::NullArray) };
    if cx.mode == Mode::Blocked {
        names.iter().try_for_each(|name| cx.rows.wait_for(cx.key_of(name)))?;
    }
    Err(Fail::Blocked(timeout_ms, packed::pack(command)))
}

/// The first of these keys that exists. A command that has blocked ignores keys of another type.
pub(super) fn first_ready(cx: Cx, names: Args<'_>, kind: Kind) -> Result<Option<Head>> {
    for name in names {
        match cx.find(name)? {
            Some(head) if head.kind == kind => return Ok(Some(head)),
            Some(_) if cx.mode != Mode::Blocked => return Err(WRONG_TYPE.into()),
            _ => {}
        }
    }
    Ok(None)
}

/// Removes elements of a list. They come as members without a value.
fn take_elements(cx: Cx, list: &mut Head, end: End, count: u64) -> Result<Vec<Item>> {
    let ranks = end.part(0..list.len, 0, count);
    let taken = list.items(cx, ranks.clone())?.into_iter().map(|(nothing, element)| (element, nothing));
    list.remove(cx, ranks).map(|()| taken.collect())
}

fn pop(cx: Cx, mut head: Head, end: End, count: u64) -> Result<Vec<Item>> {
    let (taken, events) = if head.kind == Kind::List {
        (take_elements(cx, &mut head, end, count)?, LIST_EVENTS)
    } else {
        (head.take_ranked(cx, end.part(0..head.len, 0, count))?, ["zpopmin", "zpopmax"])
    };
    cx.save_changes(&mut head, end.pick(events), taken.len() as u64).map(|_| end.order(taken))
}

pub(super) fn of_list(cx: Cx, args: Args<'_>, end: End) -> Result<Reply> {
    if args.len() > 3 {
        return Err(Refusal::arity(end.pick(LIST_EVENTS)).into());
    }
    Ok(match (optional_count(args)?, cx.open(args[1], Kind::List)?) {
        (None, list) => names(pop(cx, list, end, 1)?).next().into(),
        (Some(count), list) if list.exists => Reply::array(names(pop(cx, list, end, count)?)),
        (Some(_), _) => Reply::NullArray,
    })
}

pub(super) fn of_sorted(cx: Cx, args: Args<'_>, end: End) -> Result<Reply> {
    let (count, set) = (optional_count(args)?, cx.open(args[1], Kind::Sorted)?);
    Ok(scored(count.map_or(Resp::Two, |_| cx.resp), pop(cx, set, end, count.unwrap_or(1))?, true))
}

pub(super) fn blocking(cx: Cx, args: Args<'_>, kind: Kind, end: End) -> Result<Reply> {
    let (keys, timeout_ms) = (&args[1..args.len() - 1], timeout_ms(args[args.len() - 1])?);
    let Some(head) = first_ready(cx, keys, kind)? else { return block(cx, args, keys, Some(timeout_ms)) };
    let (name, taken) = (head.name().into(), scored(Resp::Two, pop(cx, head, end, 1)?, kind == Kind::Sorted));
    Ok(Reply::Array([&[name], taken.items()].concat()))
}

/// `LMPOP` and its kin. The number of keys is at `at`, after a timeout if there is one.
pub(super) fn many(cx: Cx, args: Args<'_>, kind: Kind, at: usize) -> Result<Reply> {
    let key_count = at_least(args[at], 1, "numkeys should be greater than 0")?;
    let Some((keys, [end, rest @ ..])) = args[at + 1..].split_at_checked(key_count as usize) else {
        return Err(Refusal::SYNTAX.into());
    };
    let (end, mut options) =
        (End::parse(end, if kind == Kind::List { SIDES } else { ["min", "max"] })?, Options(rest));
    let count =
        options.value("count").map_or(Ok(1), |count| at_least(count, 1, "count should be greater than 0"))?;
    options.end()?;
    let timeout_ms = (at > 1).then(|| timeout_ms(args[1])).transpose()?;
    let Some(head) = first_ready(cx, keys, kind)? else { return block(cx, args, keys, timeout_ms) };
    Ok(Reply::pair(
        Reply::from(head.name()),
        scored(Resp::Three, pop(cx, head, end, count)?, kind == Kind::Sorted),
    ))
}

pub(super) fn lmove(cx: Cx, args: Args<'_>) -> Result<Reply> {
    transfer(cx, args, [End::parse(args[3], SIDES)?, End::parse(args[4], SIDES)?], args.get(5).copied())
}

pub(super) fn rpoplpush(cx: Cx, args: Args<'_>) -> Result<Reply> {
    transfer(cx, args, [End::Last, End::First], args.get(3).copied())
}

fn transfer(cx: Cx, args: Args<'_>, [from, to]: [End; 2], timeout: Option<&[u8]>) -> Result<Reply> {
    let timeout_ms = timeout.map(timeout_ms).transpose()?;
    let Some(mut source) = first_ready(cx, &args[1..2], Kind::List)? else {
        return block(cx, args, &args[1..2], timeout_ms).map(|_| Reply::Null);
    };
    let mut target = cx.open(args[2], Kind::List)?;
    let element = names(take_elements(cx, &mut source, from, 1)?).next().unwrap_or_default();
    push_to(cx, if args[1] == args[2] { &mut source } else { &mut target }, &[&element], to)?;
    cx.save(&mut source, from.pick(LIST_EVENTS)).map(|()| element.into())
}
