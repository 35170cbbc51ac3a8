//! The pending entries of a group: `XACK`, `XPENDING` and claims.

use super::ids;
use crate::commands::keys::count;
use crate::limits::CHUNK_ROWS;
use crate::protocol::{Args, Options, Refusal, Reply, err, integer, text};
use crate::store::stream::{Consumer, Group, Id, Pending, Stream};
use crate::store::{Cx, Result};

/// The pending entries that `XAUTOCLAIM` looks at for each that it may claim.
const ATTEMPTS: u64 = 10;

pub(super) fn no_group(name: &[u8], group: &[u8]) -> Refusal {
    Refusal(format!("NOGROUP No such key '{}' or consumer group '{}'", text(name), text(group)).into())
}

fn open(cx: Cx, args: Args<'_>) -> Result<(Group, Stream)> {
    let stream = Stream::open(cx, args[1])?;
    Ok((stream.group(cx, args[2])?.ok_or_else(|| no_group(args[1], args[2]))?, stream))
}

fn idle_ms(cx: Cx, pending: &Pending) -> i64 {
    cx.now_ms.saturating_sub(pending.delivered_ms).cast_signed()
}

pub(crate) fn xack(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let mut stream = Stream::open(cx, args[1])?;
    let Some(group) = stream.group(cx, args[2])? else { return Ok(Reply::Integer(0)) };
    let acknowledged = count(&ids::all(&args[3..])?, |id| stream.acknowledge(cx, &group, id))?;
    if acknowledged > 0 {
        stream.write(cx)?;
    }
    Ok(acknowledged.into())
}

pub(crate) fn xpending(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let mut options = match args.len() {
        3 => return summary(cx, args),
        6..=9 => Options(&args[3..]),
        _ => return Err(Refusal::SYNTAX.into()),
    };
    let least_idle_ms = options.value("idle").map_or(Ok(0), integer)?;
    let [first, last, count, consumer @ ..] = options.0 else { return Err(Refusal::SYNTAX.into()) };
    let (count, mut ids) = (usize::try_from(integer(count)?).unwrap_or(0), ids::interval(first, last)?);
    let ((group, stream), mut found) = (open(cx, args)?, Vec::new());
    let consumer = match consumer.first().map(|name| stream.consumer(cx, &group, name)).transpose()? {
        Some(None) => return Ok(Reply::EMPTY),
        consumer => consumer.flatten(),
    };
    while found.len() < count {
        let chunk = stream.pending(
            cx,
            (&group, consumer.as_ref()),
            ids.clone(),
            CHUNK_ROWS.min(count - found.len()) as u64,
        )?;
        let next = chunk.last().and_then(|last| last.id.0.checked_add(1));
        for pending in chunk {
            let idle_ms = idle_ms(cx, &pending);
            if idle_ms >= least_idle_ms {
                found.push(Reply::Array(vec![
                    pending.id.into(),
                    pending.consumer.into(),
                    idle_ms.into(),
                    pending.deliveries.into(),
                ]));
            }
        }
        let Some(next) = next else { break };
        ids = Id(next)..=*ids.end();
    }
    Ok(Reply::Array(found))
}

fn summary(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let ((group, stream), mut consumers) = (open(cx, args)?, Vec::new());
    for consumer in stream.consumers(cx, &group)? {
        if let count @ 1.. = stream.pending_count(cx, &group, Some(&consumer))? {
            consumers.push(Reply::pair(consumer.name, count.to_string()));
        }
    }
    let (first, last) = stream.pending_bounds(cx, &group)?.unzip();
    let consumers = first.map_or(Reply::NullArray, |_| Reply::Array(consumers));
    Ok(Reply::Array(vec![
        stream.pending_count(cx, &group, None)?.into(),
        first.into(),
        last.into(),
        consumers,
    ]))
}

/// Hands pending entries to a consumer.
#[derive(Default)]
struct Claim<'a> {
    name: &'a [u8],
    least_idle_ms: i64,
    delivered_ms: Option<i64>,
    deliveries: Option<u64>,
    is_forced: bool,
    has_ids_only: bool,
    /// It is created with its first entry.
    consumer: Option<Consumer>,
    claimed: Vec<Reply>,
    /// Pending entries that the stream no longer has.
    deleted: Vec<Id>,
}

impl<'a> Claim<'a> {
    fn new(args: Args<'a>) -> Result<Self> {
        Ok(Self { name: args[3], least_idle_ms: number(args, args[4], "min-idle-time")?, ..Self::default() })
    }

    fn take(&mut self, cx: Cx, stream: &mut Stream, group: &Group, id: Id) -> Result<()> {
        let Some(entry) = stream.entry(cx, id)? else {
            self.deleted.extend(stream.acknowledge(cx, group, id)?.then_some(id));
            return Ok(());
        };
        let deliveries = match stream.pending_entry(cx, group, id)? {
            Some(pending) if idle_ms(cx, &pending) >= self.least_idle_ms => pending.deliveries,
            None if self.is_forced => 1,
            _ => return Ok(()),
        };
        let consumer = self.consumer.take().map_or_else(|| stream.see(cx, group, self.name), Ok)?;
        let ms = self.delivered_ms.map_or(u64::MAX, i64::cast_unsigned).min(cx.now_ms);
        let deliveries = self.deliveries.unwrap_or(deliveries + u64::from(!self.has_ids_only));
        stream.deliver(cx, (group, self.consumer.insert(consumer)), id, (ms, deliveries))?;
        self.claimed.push(if self.has_ids_only { id.into() } else { entry.into() });
        Ok(())
    }

    fn changes(&self) -> u64 {
        (self.claimed.len() + self.deleted.len()) as u64
    }
}

fn number(args: Args<'_>, value: &[u8], what: &str) -> Result<i64> {
    Ok(integer(value)
        .map_err(|_| err(format!("Invalid {what} argument for {}", text(args[0]).to_uppercase())))?)
}

pub(crate) fn xclaim(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let ((mut group, mut stream), mut claim) = (open(cx, args)?, Claim::new(args)?);
    let ids: Vec<_> = args[5..].iter().map_while(|id| ids::strict(id).ok()).collect();
    let (mut options, mut last_id) = (Options(&args[5 + ids.len()..]), Id::MIN);
    while let Some(option) = options.0.first() {
        if options.flag("force") {
            claim.is_forced = true;
        } else if options.flag("justid") {
            claim.has_ids_only = true;
        } else if let Some(value) = options.value("idle") {
            claim.delivered_ms = cx.now_ms.cast_signed().checked_sub(number(args, value, "IDLE option")?);
        } else if let Some(value) = options.value("time") {
            claim.delivered_ms = Some(number(args, value, "TIME option")?);
        } else if let Some(value) = options.value("retrycount") {
            claim.deliveries = number(args, value, "RETRYCOUNT option")?.try_into().ok();
        } else {
            last_id = ids::strict(
                options
                    .value("lastid")
                    .ok_or_else(|| err(format!("Unrecognized XCLAIM option '{}'", text(option))))?,
            )?;
        }
    }
    ids.into_iter().try_for_each(|id| claim.take(cx, &mut stream, &group, id))?;
    if claim.changes() > 0 || last_id > group.last_id {
        group.last_id = group.last_id.max(last_id);
        stream.set_group(cx, &group)?;
        stream.write(cx)?;
    }
    Ok(Reply::Array(claim.claimed))
}

pub(crate) fn xautoclaim(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (mut claim, ids, mut options, mut count) =
        (Claim::new(args)?, ids::interval(args[5], b"+")?, Options(&args[6..]), 100);
    while !options.0.is_empty() {
        if options.flag("justid") {
            claim.has_ids_only = true;
        } else {
            let given = integer(options.value("count").ok_or(Refusal::SYNTAX)?).ok();
            count = given
                .filter(|count| (1..=i64::MAX / 16).contains(count))
                .ok_or_else(|| err("COUNT must be > 0"))?
                .cast_unsigned();
        }
    }
    let (group, mut stream) = open(cx, args)?;
    let mut all =
        stream.pending(cx, (&group, None), ids, count * ATTEMPTS + 1)?.into_iter().map(|pending| pending.id);
    for id in all.by_ref().take((count * ATTEMPTS) as usize) {
        claim.take(cx, &mut stream, &group, id)?;
        if claim.changes() == count {
            break;
        }
    }
    if claim.changes() > 0 {
        stream.write(cx)?;
    }
    Ok(Reply::array([
        all.next().unwrap_or_default().into(),
        Reply::Array(claim.claimed),
        Reply::array(claim.deleted),
    ]))
}
