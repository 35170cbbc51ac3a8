//! `BITFIELD`: integers of up to 64 bits at any offset of a string.

use super::bits::{bit, offset, padded, put_bit};
use crate::protocol::{Args, Options, Refusal, Reply, err, integer, is};
use crate::store::{Cx, Kind, Result};

const BAD_TYPE: Refusal = Refusal::of(
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
);

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

/// An integer in a string, and what to do with it.
struct Field {
    start: usize,
    width: usize,
    is_signed: bool,
    action: Action,
    overflow: Overflow,
}

impl Field {
    fn parse_all(args: Args<'_>) -> Result<Vec<Self>> {
        let (mut options, mut fields, mut overflow) = (Options(args), Vec::new(), Overflow::Wrap);
        while !options.0.is_empty() {
            if let Some(name) = options.value("overflow") {
                let rules = [("wrap", Overflow::Wrap), ("sat", Overflow::Saturate), ("fail", Overflow::Fail)];
                let rule = rules.into_iter().find(|(word, _)| is(name, word));
                overflow = rule.ok_or_else(|| err("Invalid OVERFLOW type specified"))?.1;
                continue;
            }
            let (verb, words) = [("get", 2), ("set", 3), ("incrby", 3)]
                .into_iter()
                .find_map(|(verb, count)| Some((verb, options.values(verb, count)?)))
                .ok_or(Refusal::SYNTAX)?;
            let (is_signed, width) = match words[0].split_first().map(|(sign, width)| (*sign, integer(width)))
            {
                Some((b'i', Ok(width @ 1..=64))) => (true, width as usize),
                Some((b'u', Ok(width @ 1..=63))) => (false, width as usize),
                _ => return Err(BAD_TYPE.into()),
            };
            let start = match words[1] {
                [b'#', index @ ..] => offset(index, width)?,
                bits => offset(bits, 1)?,
            };
            let action = match verb {
                "get" => Action::Get,
                "set" => Action::Set(integer(words[2])?),
                _ => Action::Add(integer(words[2])?),
            };
            fields.push(Self { start, width, is_signed, action, overflow });
        }
        Ok(fields)
    }

    fn end(&self) -> usize {
        self.start + self.width
    }

    /// Its least and its greatest value.
    fn bounds(&self) -> (i128, i128) {
        let values = 1_i128 << self.width;
        if self.is_signed { (-values / 2, values / 2 - 1) } else { (0, values - 1) }
    }

    fn wrapped(&self, value: i128) -> i64 {
        let (least, most) = self.bounds();
        (least + ((value - least) & (most - least))) as i64
    }

    fn read(&self, bytes: &[u8]) -> i64 {
        self.wrapped(
            (self.start..self.end()).fold(0_i128, |value, at| 2 * value + i128::from(bit(bytes, at))),
        )
    }

    fn write(&self, bytes: &mut [u8], value: i64) {
        for shift in 0..self.width {
            put_bit(bytes, self.end() - 1 - shift, (value >> shift) & 1 == 1);
        }
    }

    /// Its value after the action; none if that fails by an overflow.
    fn after(&self, former: i64) -> Option<i64> {
        let (least, most) = self.bounds();
        // Redis computes in 64 bits, where such a value counts as too great.
        let turns_positive = |value: i64| {
            !self.is_signed || self.width < 64 && most - i128::from(value) > i128::from(i64::MAX)
        };
        let exact = match self.action {
            Action::Get => i128::from(former),
            Action::Set(value) if turns_positive(value) => i128::from(value.cast_unsigned()),
            Action::Set(value) => i128::from(value),
            Action::Add(amount) => i128::from(former) + i128::from(amount),
        };
        match self.overflow {
            Overflow::Wrap => Some(self.wrapped(exact)),
            Overflow::Saturate => Some(exact.clamp(least, most) as i64),
            Overflow::Fail => (least..=most).contains(&exact).then_some(exact as i64),
        }
    }
}

/// Also `BITFIELD_RO`.
pub(super) fn bitfield(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let fields = Field::parse_all(&args[2..])?;
    let Some(end) = fields.iter().filter(|field| field.action != Action::Get).map(Field::end).max() else {
        let bytes = cx.read_string(args[1])?.body;
        return Ok(Reply::array(fields.iter().map(|field| field.read(&bytes))));
    };
    if is(args[0], "bitfield_ro") {
        return Err(err("BITFIELD_RO only supports the GET subcommand").into());
    }
    let mut head = cx.open(args[1], Kind::String)?;
    let mut bytes = padded(cx, &head, end)?;
    let (has_grown, mut has_changed) = (bytes.len() > head.body.len(), false);
    let replies = Reply::array(fields.iter().map(|field| {
        let former = field.read(&bytes);
        let value = field.after(former)?;
        if field.action != Action::Get {
            field.write(&mut bytes, value);
            has_changed |= has_grown || value != former;
        }
        Some(if matches!(field.action, Action::Set(_)) { former } else { value })
    }));
    head.body = bytes.into();
    if has_changed {
        cx.save(&mut head, "setbit")?;
    } else if has_grown {
        // The string grows even if all writes overflow.
        cx.write(&mut head)?;
    }
    Ok(replies)
}
