//! What is known of a command, and the checks before it runs.

use super::table::{COMMANDS, REFUSED};
use super::{scans, transaction};
use crate::bug::Bug;
use crate::limits::{REDIS_KEY_BYTES_MAX, REDIS_VALUE_BYTES_MAX};
use crate::protocol::{Args, Options, Refusal, Reply, err, integer, text};
use crate::store::keys::Slot;
use crate::store::{Cx, Fail, Mode, Result, undone};
use ebla_kernel::access::{self, Action};
use flags::*;
use smallvec::SmallVec;
use std::collections::HashMap;
use std::sync::LazyLock;

pub(crate) mod flags {
    /// It returns or copies what its keys hold.
    pub const READ: u16 = 1;
    /// It changes its keys.
    pub const WRITE: u16 = 1 << 1;
    /// A full table refuses it.
    pub const GROWS: u16 = 1 << 2;
    /// It writes only its first key, and reads the others.
    pub const STORES: u16 = 1 << 3;
    /// It reads only its first key, and writes the others.
    pub const COPIES: u16 = 1 << 4;
    pub const BLOCKS: u16 = 1 << 5;
    /// It needs the editor, also if it changes no key.
    pub const EDITS: u16 = 1 << 6;
    /// It goes to all tablets in turn.
    pub const EVERYWHERE: u16 = 1 << 7;
    /// The port runs it.
    pub const LOCAL: u16 = 1 << 8;
    pub const NO_SCRIPT: u16 = 1 << 9;
    /// Only the port sends it.
    pub const INTERNAL: u16 = 1 << 10;
    /// It has subcommands.
    pub const PARENT: u16 = 1 << 11;
}

/// Bytes of a name, and of the arguments, that Redis quotes for an unknown command.
const QUOTED: usize = 128;

/// Where the keys of a command are.
#[derive(Clone, Copy, Debug)]
pub(super) enum Keys {
    /// The first, the last (negative from the end), and the step. All are 0 if it has none.
    Fixed(usize, isize, usize),
    /// After their number, which is at this place.
    Counted(usize),
    /// The first half of what follows `STREAMS`.
    Streams,
}

pub(super) type Run = fn(Cx, Args<'_>) -> Result<Reply>;

/// A command or subcommand.
#[derive(Debug)]
pub struct Command {
    /// In lower case, such as `get` or `client|id`.
    pub name: &'static str,
    /// Its number of words. A negative one is the least.
    pub(super) arity: isize,
    pub(super) flags: u16,
    pub(super) keys: Keys,
    pub(super) run: Run,
}

impl Command {
    /// All that clients can call.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        COMMANDS.iter().filter(|command| !command.has(INTERNAL))
    }

    fn named(words: Args<'_>) -> Option<&'static Self> {
        static BY_NAME: LazyLock<HashMap<&[u8], &Command>> =
            LazyLock::new(|| COMMANDS.iter().map(|command| (command.name.as_bytes(), command)).collect());
        let mut name = SmallVec::<u8, 32>::new();
        for word in words {
            name.extend(*Some(word).filter(|word| word.len() < QUOTED && !word.contains(&b'|'))?);
            name.push(b'|');
        }
        name.make_ascii_lowercase();
        BY_NAME.get(name.split_last()?.1).copied()
    }

    /// The command of these words, without regard to their number.
    #[must_use]
    pub fn called(args: Args<'_>) -> Option<&'static Self> {
        let first = Self::named(args.get(..1)?)?;
        args.get(..2).filter(|_| first.has(PARENT)).map_or(Some(first), Self::named)
    }

    pub(crate) fn find(args: Args<'_>) -> std::result::Result<&'static Self, Refusal> {
        let command = Self::called(args).ok_or_else(|| unknown(args))?;
        if command.takes(args.len()) { Ok(command) } else { Err(Refusal::arity(command.name)) }
    }

    pub(crate) fn of_client(args: Args<'_>) -> std::result::Result<&'static Self, Refusal> {
        Some(Self::find(args)?).filter(|command| !command.has(INTERNAL)).ok_or_else(|| unknown(args))
    }

    /// Whether it can have so many words.
    #[must_use]
    pub fn takes(&self, words: usize) -> bool {
        words == self.arity.unsigned_abs() || self.arity < 0 && words > self.arity.unsigned_abs()
    }

    pub(crate) fn has(&self, any_flag: u16) -> bool {
        self.flags & any_flag != 0
    }

    /// Whether the port runs it.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.has(LOCAL)
    }

    /// Whether it changes nothing.
    #[must_use]
    pub fn is_read(&self) -> bool {
        !self.has(WRITE | EDITS)
    }

    /// Whether it may need a further call, which later commands must not overtake.
    pub(crate) fn ends_call(&self) -> bool {
        self.has(BLOCKS | EVERYWHERE)
    }

    /// Whether it may change rows. A receipt would make a message wait for the disk.
    pub(crate) fn has_receipt(&self) -> bool {
        !self.is_read() && !self.is_publish()
    }

    pub(crate) fn is_publish(&self) -> bool {
        self.name.ends_with("publish")
    }

    /// Whether it waits for an element of a list or sorted set.
    pub(crate) fn is_blocking_pop(&self) -> bool {
        self.has(BLOCKS) && !matches!(self.keys, Keys::Streams)
    }

    /// Whether it runs a script.
    #[must_use]
    pub fn is_script(&self) -> bool {
        self.name.starts_with("eval")
    }

    /// The keys among its words. Where their number is malformed, the command refuses before it touches one.
    pub fn keys<'a>(&self, args: Args<'a>) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let (target, keys, step) = match self.keys {
            Keys::Fixed(0, ..) => (None, None, 1),
            Keys::Fixed(first, last, step) => {
                let last =
                    if last < 0 { args.len().saturating_add_signed(last) } else { last.unsigned_abs() };
                (None, args.get(first..=last), step)
            }
            Keys::Counted(at) => {
                let count = args.get(at).and_then(|count| usize::try_from(integer(count).ok()?).ok());
                (
                    args.get(1).filter(|_| self.has(STORES)),
                    count.and_then(|count| args[at + 1..].get(..count)),
                    1,
                )
            }
            Keys::Streams => {
                let (mut rest, options) =
                    (Options(&args[1..]), [("block", 1), ("count", 1), ("group", 2), ("noack", 0)]);
                while options.iter().any(|(word, count)| rest.values(word, *count).is_some()) {}
                (None, rest.flag("streams").then(|| &rest.0[..rest.0.len() / 2]), 1)
            }
        };
        target.into_iter().chain(keys.unwrap_or_default().iter().step_by(step)).copied()
    }

    /// Where it goes first in a table with slots.
    pub(crate) fn slot(&self, args: Args<'_>) -> Slot {
        match self.name {
            "scan" => scans::cursor(args[1]).map_or(Slot(0), |cursor| Slot((cursor >> 32) as u16)),
            "transaction" => transaction::first_key(args).map_or(Slot::SHARED, |key| Slot::of(&key)),
            _ if self.has(EVERYWHERE) => Slot(0),
            _ => self.keys(args).next().map_or(Slot::SHARED, Slot::of),
        }
    }

    /// Checks slots, rights (r6) and limits.
    pub(super) fn check(&self, cx: Cx, args: Args<'_>) -> Result<()> {
        if cx.table.has_slots && cx.is_nested() && (self.has(EVERYWHERE) || self.name == "scan") {
            return Err(Refusal::CROSS_SLOT.into());
        }
        for (at, key) in self.keys(args).enumerate() {
            if cx.table.has_slots && Slot::of(key) != cx.slot {
                return Err(Refusal::CROSS_SLOT.into());
            }
            if key.len() > REDIS_KEY_BYTES_MAX {
                return Err(
                    err(format!("a key may have {REDIS_KEY_BYTES_MAX} bytes: use a hash of it")).into()
                );
            }
            let (unread, unwritten) = if at == 0 { (STORES, COPIES) } else { (COPIES, STORES) };
            for (flag, unless, action) in [(READ, unread, Action::Read), (WRITE, unwritten, Action::Write)] {
                if self.has(flag)
                    && !self.has(unless)
                    && !(cx.mode == Mode::Script && Bug::ScriptSkipsRights.is_seeded())
                {
                    cx.require(action, access::Keys::One(key))?;
                }
            }
        }
        if self.has(GROWS) {
            args.iter().try_for_each(|argument| check_length(argument.len()))?;
            // A worker that waits to move a job must not end because a producer has filled the table.
            if cx.rows.is_full()
                && !self.has(BLOCKS)
                && !cx.takes_overfill(args.iter().map(|argument| argument.len()).sum())
            {
                return Err(undone(Refusal::FULL.0));
            }
        }
        cx.may_overfill |= cx.mode == Mode::Script && self.has(WRITE);
        Ok(())
    }

    /// Runs it. A refusal is its reply.
    pub(crate) fn call(&self, cx: Cx, args: Args<'_>) -> Result<Reply> {
        cx.release();
        cx.spend(args.len() / 2)?;
        match self
            .check(cx, args)
            .and_then(|()| self.note_misses(cx, args))
            .and_then(|()| self.run_counted(cx, args))
        {
            Err(Fail::Refused(refusal)) => Ok(Reply::Error(refusal)),
            reply => reply,
        }
    }

    /// As in Redis, the keys that it only reads count as hits or misses. A command that will run again counts then.
    fn run_counted(&self, cx: Cx, args: Args<'_>) -> Result<Reply> {
        let before = cx.rows.tally().copied().unwrap_or_default();
        cx.counts_lookups = self.has(STORES | COPIES) || self.has(READ) && !self.has(WRITE | LOCAL);
        let reply = (self.run)(cx, args);
        cx.counts_lookups = false;
        if matches!(reply, Err(Fail::Again))
            && cx.is_read
            && let Some(tally) = cx.rows.tally()
        {
            (tally.counts, tally.is_closed) = (before.counts, true);
        }
        reply
    }

    fn note_misses(&self, cx: Cx, args: Args<'_>) -> Result<()> {
        if !cx.table.events.has(b'm') || !self.has(READ) || self.has(WRITE | LOCAL) {
            return Ok(());
        }
        self.keys(args).try_for_each(|key| match cx.find(key)? {
            Some(_) => Ok(()),
            None if cx.is_read => Err(Fail::Again),
            None => cx.notify(&cx.key_of(key), b'm', "keymiss"),
        })
    }

    /// Its subcommands.
    pub fn children(&self) -> impl Iterator<Item = &'static Self> {
        Self::all().filter(|other| other.name.split_once('|').is_some_and(|(parent, _)| parent == self.name))
    }

    /// Its entry in `COMMAND INFO`, without categories, tips and key specifications.
    #[must_use]
    pub fn info(&self) -> Reply {
        let (first, last, step) = match self.keys {
            Keys::Fixed(first, last, step) => (first, last, step),
            Keys::Counted(_) if self.has(STORES) => (1, 1, 1),
            Keys::Counted(_) | Keys::Streams => (0, 0, 0),
        };
        let flags = [
            ("write", self.has(WRITE)),
            ("readonly", self.has(READ) && !self.has(WRITE | LOCAL)),
            ("denyoom", self.has(GROWS)),
            ("pubsub", ["pubsub", "publish", "subscribe"].iter().any(|word| self.name.contains(word))),
            ("noscript", self.has(NO_SCRIPT)),
            ("blocking", self.has(BLOCKS)),
            ("movablekeys", !matches!(self.keys, Keys::Fixed(..))),
        ];
        let flags = Reply::Set(
            flags.into_iter().filter(|(_, has)| *has).map(|(flag, _)| Reply::status(flag)).collect(),
        );
        let known = [
            self.name.into(),
            (self.arity as i64).into(),
            flags,
            first.into(),
            (last as i64).into(),
            step.into(),
        ];
        let omitted = std::iter::repeat_n(Reply::Set(Vec::new()), 3);
        Reply::array(known.into_iter().chain(omitted).chain([Reply::array(self.children().map(Self::info))]))
    }
}

pub(super) fn check_length(bytes: usize) -> Result<()> {
    let too_long =
        || err(format!("string exceeds maximum allowed size ({REDIS_VALUE_BYTES_MAX} bytes): split it"));
    if bytes > REDIS_VALUE_BYTES_MAX { Err(too_long().into()) } else { Ok(()) }
}

fn unknown(args: Args<'_>) -> Refusal {
    let quoted = |at: usize, most: usize| {
        args.get(at).map(|word| text(&word[..word.len().min(most)])).unwrap_or_default()
    };
    let (first, second) = (quoted(0, QUOTED), quoted(1, QUOTED));
    let is_parent = Command::named(&args[..args.len().min(1)]).is_some_and(|first| first.has(PARENT));
    let name = if is_parent { format!("{first}|{second}") } else { first.to_string() }.to_lowercase();
    if let Some((_, way)) = REFUSED.iter().find(|(names, _)| names.split(' ').any(|refused| refused == name))
    {
        return err(format!("{} is not supported by Ebla: {way}", name.replace('|', " ").to_uppercase()));
    }
    if is_parent {
        return err(format!("unknown subcommand '{second}'. Try {} HELP.", first.to_uppercase()));
    }
    let mut shown = String::new();
    for at in 1..args.len().min(QUOTED) {
        if shown.len() < QUOTED {
            shown += &format!("'{}' ", quoted(at, QUOTED - shown.len()));
        }
    }
    err(format!("unknown command '{first}', with args beginning with: {shown}"))
}
