//! `XREAD` and `XREADGROUP`.

use super::groups::entries_upto;
use super::ids;
use super::pending::no_group;
use crate::commands::lists::limit;
use crate::commands::pops::{NEGATIVE_TIMEOUT, block, first_ready};
use crate::protocol::{Args, Options, Refusal, Reply, Resp, err, integer, is, text};
use crate::store::stream::{Group, Id, Stream};
use crate::store::{Cx, Kind, Mode, Result};

/// The entries that Redis gives a blocked client without `COUNT`.
const BLOCKED_COUNT: u64 = 1_000;

/// Stands for `>`.
const UNDELIVERED: Id = Id::MAX;

#[derive(Default)]
struct Read<'a> {
    timeout_ms: Option<u64>,
    count: u64,
    /// The names of a group and of its consumer.
    group: Option<Args<'a>>,
    skips_acks: bool,
    names: Args<'a>,
    ids: Args<'a>,
}

impl<'a> Read<'a> {
    fn parse(args: Args<'a>, mode: Mode) -> Result<Self> {
        let (mut options, mut read, has_group) =
            (Options(&args[1..]), Self::default(), is(args[0], "xreadgroup"));
        let of_groups = |option| {
            has_group.then_some(()).ok_or_else(|| {
                err(format!("The {option} option is only supported by XREADGROUP. You called XREAD instead."))
            })
        };
        while options.0.len() < 2 || !options.flag("streams") {
            if let Some(value) = options.value("block") {
                if mode == Mode::Script {
                    return Err(err(format!(
                        "{} command is not allowed with BLOCK option from scripts",
                        text(args[0])
                    ))
                    .into());
                }
                let ms = integer(value).map_err(|_| err("timeout is not an integer or out of range"))?;
                read.timeout_ms = Some(ms.try_into().map_err(|_| NEGATIVE_TIMEOUT)?);
            } else if let Some(value) = options.value("count") {
                read.count = integer(value)?.try_into().unwrap_or(0);
            } else if options.flag("noack") {
                read.skips_acks = true;
                of_groups("NOACK")?;
            } else {
                read.group = Some(options.values("group", 2).ok_or(Refusal::SYNTAX)?);
                of_groups("GROUP")?;
            }
        }
        (read.names, read.ids) = options.0.split_at(options.0.len() / 2);
        if read.names.len() != read.ids.len() {
            return Err(err(
                "Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.",
            )
            .into());
        }
        if has_group && read.group.is_none() {
            return Err(err("Missing GROUP option for XREADGROUP").into());
        }
        read.count = if read.count == 0 && mode == Mode::Blocked { BLOCKED_COUNT } else { limit(read.count) };
        Ok(read)
    }

    fn open(&self, cx: Cx, name: &[u8]) -> Result<Option<(Stream, Option<Group>)>> {
        let stream = first_ready(cx, &[name], Kind::Stream)?.map(Stream::of).transpose()?;
        let Some([group, _]) = self.group else { return Ok(stream.map(|stream| (stream, None))) };
        let refusal = match (stream.as_ref().map(|stream| stream.group(cx, group)).transpose()?, cx.mode) {
            (Some(group @ Some(_)), _) => return Ok(stream.map(|stream| (stream, group))),
            (Some(None), Mode::Blocked) => {
                Refusal::of("NOGROUP the consumer group this client was blocked on no longer exists")
            }
            (None, Mode::Blocked) => Refusal::of("UNBLOCKED the stream key no longer exists"),
            _ => Refusal(no_group(name, group).0 + " in XREADGROUP with GROUP option"),
        };
        Err(refusal.into())
    }

    /// The id after which it reads a stream.
    fn start(&self, cx: Cx, name: &[u8], id: &[u8]) -> Result<Id> {
        let complaint = match (self.open(cx, name)?, id, self.group) {
            (found, b"$", None) => return Ok(found.map_or(Id::MIN, |(stream, _)| stream.last_id)),
            (_, b">", Some(_)) => return Ok(UNDELIVERED),
            (_, b"$", Some(_)) => {
                "The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
                 specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set."
            }
            (_, b">", None) => {
                "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option."
            }
            _ => return ids::strict(id),
        };
        Err(err(complaint).into())
    }

    /// None if the stream has nothing for it.
    fn entries(&self, cx: Cx, name: &[u8], after: Id) -> Result<Option<Reply>> {
        let Some((mut stream, group)) = self.open(cx, name)? else { return Ok(None) };
        let group = group.zip(self.group.map(|names| names[1]));
        if let Some((group, consumer)) = group.as_ref().filter(|_| after != UNDELIVERED) {
            return self.history(cx, &mut stream, (group, consumer), after).map(Some);
        }
        let entries = stream.entries(
            cx,
            group.as_ref().map_or(after, |(group, _)| group.last_id).later(),
            self.count,
            false,
        )?;
        if entries.is_empty() {
            return Ok(None);
        }
        if let Some((mut group, consumer)) = group {
            let (consumer, first, now_ms) =
                (stream.see(cx, &group, consumer)?, stream.first_id(cx)?, cx.now_ms);
            for entry in &entries {
                group.last_id = entry.id;
                group.entries_read =
                    entries_upto(&stream, first, entry.id, group.entries_read.map(|read| read + 1));
                if !self.skips_acks {
                    stream.deliver(cx, (&group, &consumer), entry.id, (now_ms, 1))?;
                }
            }
            stream.set_group(cx, &group)?;
            stream.write(cx)?;
        }
        Ok(Some(Reply::array(entries)))
    }

    /// Delivers the pending entries of a consumer again.
    fn history(
        &self,
        cx: Cx,
        stream: &mut Stream,
        (group, consumer): (&Group, &[u8]),
        after: Id,
    ) -> Result<Reply> {
        let (consumer, now_ms, mut entries) = (stream.see(cx, group, consumer)?, cx.now_ms, Vec::new());
        for pending in stream.pending(cx, (group, Some(&consumer)), after.later(), self.count)? {
            let entry = stream.entry(cx, pending.id)?;
            if entry.is_some() {
                stream.deliver(cx, (group, &consumer), pending.id, (now_ms, pending.deliveries + 1))?;
            }
            entries.push(entry.map_or_else(|| Reply::pair(pending.id, Reply::NullArray), Reply::from));
        }
        stream.write(cx).map(|()| Reply::Array(entries))
    }
}

pub(crate) fn xread(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (read, mut found) = (Read::parse(args, cx.mode)?, Vec::new());
    let starts = read
        .names
        .iter()
        .zip(read.ids)
        .map(|(name, id)| read.start(cx, name, id))
        .collect::<Result<Vec<_>>>()?;
    for (name, start) in read.names.iter().zip(&starts) {
        found.extend(read.entries(cx, name, *start)?.map(|entries| [Reply::from(*name), entries]));
    }
    if found.is_empty() {
        // `$` keeps the meaning that it has now.
        let starts: Vec<_> = starts.into_iter().map(Reply::from).collect();
        let command =
            args[..args.len() - starts.len()].iter().copied().chain(starts.iter().map(Reply::bytes));
        return block(cx, &command.collect::<Vec<_>>(), read.names, read.timeout_ms);
    }
    Ok(if cx.resp == Resp::Two {
        Reply::array(found.into_iter().map(Reply::array))
    } else {
        Reply::Map(found.into_flattened())
    })
}
