//! Adds, lists, deletes and trims the entries of a stream.

use super::ids;
use crate::commands::expiry::exclude;
use crate::commands::keys::NO_SUCH_KEY;
use crate::commands::lists::{End, limit};
use crate::protocol::{Args, Options, Refusal, Reply, err, integer};
use crate::store::stream::{Id, Stream};
use crate::store::{Cx, Result};

/// Redis keeps entries in nodes of this many, and `~` trims only whole nodes.
pub(super) const NODE_ENTRIES: u64 = 100;

/// Redis's default for `LIMIT`.
const TRIM_LIMIT: u64 = 100 * NODE_ENTRIES;

enum Keep {
    Last(u64),
    From(Id),
}

#[derive(Default)]
struct Trim {
    keep: Option<Keep>,
    is_approximate: bool,
    limit: Option<u64>,
}

impl Trim {
    /// Tells whether it has taken an option.
    fn take(&mut self, options: &mut Options<'_>) -> Result<bool> {
        let count = |value, name| -> Result<u64> {
            Ok(integer(value)?.try_into().map_err(|_| err(format!("The {name} argument must be >= 0.")))?)
        };
        if let Some(value) = options.value("limit") {
            self.limit = Some(count(value, "LIMIT")?);
            return Ok(true);
        }
        let length = options.value("maxlen");
        let Some(mut value) = length.or_else(|| options.value("minid")) else { return Ok(false) };
        exclude(self.keep.is_some(), "syntax error, MAXLEN and MINID")?;
        self.is_approximate = value == b"~";
        if matches!(value, b"~" | b"=") {
            value = options.0.split_off_first().unwrap_or(&value);
        }
        self.keep = Some(if length.is_some() {
            Keep::Last(count(value, "MAXLEN")?)
        } else {
            Keep::From(ids::strict(value)?)
        });
        Ok(true)
    }

    fn check(&self, is_required: bool) -> Result<()> {
        let complaint = match (&self.keep, self.limit) {
            (None, Some(1..)) => "LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if is_required => "XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_approximate => "LIMIT cannot be used without the special ~ option",
            _ => return Ok(()),
        };
        Err(err(format!("syntax error, {complaint}")).into())
    }

    fn apply(&self, cx: Cx, stream: &mut Stream) -> Result<u64> {
        let kept = match self.keep {
            Some(Keep::Last(count)) => count,
            Some(Keep::From(id)) => stream.ranks(cx, id..=Id::MAX)?.count() as u64,
            None => return Ok(0),
        };
        let mut count = stream.length.saturating_sub(kept);
        if self.is_approximate {
            count = count.min(self.limit.map_or(TRIM_LIMIT, limit));
            let in_node = (stream.added.saturating_sub(stream.length) + count) % NODE_ENTRIES;
            count -= if count < stream.length { in_node.min(count) } else { 0 };
        }
        if stream.remove(cx, Id::ALL, count)? > 0 {
            stream.save(cx, "xtrim")?;
        }
        Ok(count)
    }
}

/// The id that `XADD` is given.
enum Wanted {
    Any,
    /// `MS-*`.
    At(u64),
    Exactly(Id),
}

impl Wanted {
    fn parse(argument: &[u8]) -> Result<Self> {
        Ok(match argument.strip_suffix(b"-*") {
            _ if argument == b"*" => Self::Any,
            Some(ms) if !ms.contains(&b'-') => Self::At(ids::strict(ms)?.halves()[0]),
            _ => Self::Exactly(ids::strict(argument)?),
        })
    }

    fn after(&self, last: Id, now_ms: u64) -> Result<Id> {
        let exhausted = || err("The stream has exhausted the last possible ID, unable to add more items");
        let next = Id(last.0.checked_add(1).ok_or_else(exhausted)?);
        match *self {
            Self::Any => Ok(next.max(Id::new(now_ms, 0))),
            Self::At(ms) if next <= Id::new(ms, u64::MAX) => Ok(next.max(Id::new(ms, 0))),
            Self::Exactly(id) if next <= id => Ok(id),
            Self::At(_) | Self::Exactly(_) => {
                Err(err("The ID specified in XADD is equal or smaller than the target stream top item")
                    .into())
            }
        }
    }
}

pub(crate) fn xadd(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (mut options, mut trim, mut must_exist) = (Options(&args[2..]), Trim::default(), false);
    loop {
        must_exist |= options.flags(["nomkstream"])[0];
        if !trim.take(&mut options)? {
            break;
        }
    }
    let wanted = options.0.split_off_first().map_or(Ok(Wanted::Any), |id| Wanted::parse(id))?;
    trim.check(false)?;
    if options.0.is_empty() || options.0.len() % 2 == 1 {
        return Err(Refusal::arity("xadd").into());
    }
    if matches!(wanted, Wanted::Exactly(Id::MIN)) {
        return Err(err("The ID specified in XADD must be greater than 0-0").into());
    }
    let mut stream = Stream::open(cx, args[1])?;
    if must_exist && !stream.head.exists {
        return Ok(Reply::Null);
    }
    let id = wanted.after(stream.last_id, cx.now_ms)?;
    stream.append(cx, id, options.0)?;
    stream.save(cx, "xadd")?;
    trim.apply(cx, &mut stream).map(|_| id.into())
}

pub(crate) fn xtrim(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (mut options, mut trim) = (Options(&args[2..]), Trim::default());
    while trim.take(&mut options)? {}
    options.end()?;
    trim.check(true)?;
    let mut stream = Stream::open(cx, args[1])?;
    trim.apply(cx, &mut stream).map(Reply::from)
}

pub(crate) fn xlen(cx: Cx, args: Args<'_>) -> Result<Reply> {
    Ok(Stream::open(cx, args[1])?.length.into())
}

pub(in crate::commands) fn range(cx: Cx, args: Args<'_>, end: End) -> Result<Reply> {
    let (first, last) = end.pick([(args[2], args[3]), (args[3], args[2])]);
    let (ids, mut options, mut count) = (ids::interval(first, last)?, Options(&args[4..]), u64::MAX);
    while let Some(value) = options.value("count") {
        count = integer(value)?.try_into().unwrap_or(0);
    }
    options.end()?;
    match Stream::open(cx, args[1])? {
        stream if stream.head.exists && count == 0 => Ok(Reply::NullArray),
        stream => stream.entries(cx, ids, count, end == End::Last).map(Reply::array),
    }
}

pub(crate) fn xdel(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (mut stream, mut deleted) = (Stream::open(cx, args[1])?, 0_u64);
    for id in ids::all(if stream.head.exists { &args[2..] } else { &[] })? {
        if stream.remove(cx, id..=id, 1)? > 0 {
            (stream.max_deleted, deleted) = (stream.max_deleted.max(id), deleted + 1);
        }
    }
    if deleted > 0 {
        stream.save(cx, "xdel")?;
    }
    Ok(deleted.into())
}

pub(super) fn existing(cx: Cx, name: &[u8]) -> Result<Stream> {
    Ok(Some(Stream::open(cx, name)?).filter(|stream| stream.head.exists).ok_or(NO_SUCH_KEY)?)
}

pub(crate) fn xsetid(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let smaller =
        |what, than| Err(err(format!("The {what} specified in XSETID is smaller than the {than}")).into());
    let (id, mut options, mut added, mut max_deleted) =
        (ids::strict(args[2])?, Options(&args[3..]), None, Id::MIN);
    while !options.0.is_empty() {
        if let Some(value) = options.value("entriesadded") {
            added = Some(u64::try_from(integer(value)?).map_err(|_| err("entries_added must be positive"))?);
        } else {
            max_deleted = ids::strict(options.value("maxdeletedid").ok_or(Refusal::SYNTAX)?)?;
            if id < max_deleted {
                return smaller("ID", "provided max_deleted_entry_id");
            }
        }
    }
    let mut stream = existing(cx, args[1])?;
    if !stream.ranks(cx, id.later())?.is_empty() {
        return smaller("ID", "target stream top item");
    }
    if added.is_some_and(|added| added < stream.length) {
        return smaller("entries_added", "target stream length");
    }
    (stream.last_id, stream.added) = (id, added.unwrap_or(stream.added));
    if max_deleted != Id::MIN {
        stream.max_deleted = max_deleted;
    }
    stream.save(cx, "xsetid").map(|()| Reply::OK)
}
