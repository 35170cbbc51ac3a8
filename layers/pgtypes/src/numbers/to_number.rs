//! `to_number`.

use super::Numeric;
use super::powers::power;
use super::template::{Anchor, Item, Template};
use crate::{Call, Error, Function, Result, Value};
use ebla_schema::Datum;

pub(super) fn functions() -> Vec<Function> {
    vec![Function::scalar("to_number(text, text) numeric", to_number).costly()]
}

fn to_number(call: &Call<'_>) -> Result<Value> {
    if call.text(1)?.is_empty() {
        return Ok(Datum::Null);
    }
    let template = &Template::parse(call.text(1)?, call.context)?;
    if template.is_roman || template.is_scientific {
        return Err(Error::unsupported("RN or EEEE for input"));
    }
    let mut reader = Reader {
        template,
        rest: call.text(0)?.as_bytes(),
        sign: None,
        digits: String::new(),
        decimals: None,
    };
    for &item in &template.items {
        reader.read(item);
    }
    let number = Numeric::parse(&reader.digits)?;
    let whole = template.whole + template.shift.unwrap_or(0);
    let mut number = number.fit(whole as i32 + number.scale, number.scale)?;
    if let Some(shift) = template.shift {
        number = number.multiply(&power(&10.into(), &(-(shift as i64)).into(), &call.context.interrupt)?)?;
    }
    Ok(if matches!(reader.sign, Some(b'-' | b'<')) { number.negate() } else { number }.into_value())
}

/// Collects the sign and the digits. Each item consumes its share of the input, whether it matches or not.
struct Reader<'a> {
    template: &'a Template,
    rest: &'a [u8],
    sign: Option<u8>,
    /// With the point.
    digits: String,
    /// Digits that were read after the point, if there was one.
    decimals: Option<usize>,
}

impl Reader<'_> {
    fn read(&mut self, item: Item) {
        match item {
            Item::Nine | Item::Zero | Item::Point => self.read_position(item),
            Item::Comma if !self.template.is_compact => _ = self.take(b","),
            Item::Minus => self.read_sign(b"-"),
            Item::Plus => self.read_sign(b"+"),
            Item::Sign => self.read_sign(b"+-"),
            Item::Currency => self.skip_decoration(1),
            Item::Ordinal { .. } if !self.template.has_point => self.skip_decoration("th".len()),
            Item::Literal(_) => self.skip_char(),
            _ => {}
        }
    }

    /// Consumes the next byte if it is one of these.
    fn take(&mut self, bytes: &[u8]) -> Option<u8> {
        self.rest.first().filter(|byte| bytes.contains(byte))?;
        self.rest.split_off_first().copied()
    }

    fn skip_char(&mut self) {
        let length = self.rest.first().map_or(0, |byte| byte.leading_ones().max(1));
        self.rest = self.rest.get(length as usize..).unwrap_or_default();
    }

    /// Skips characters that cannot belong to a number.
    fn skip_decoration(&mut self, count: usize) {
        for _ in 0..count {
            if !matches!(self.rest, [b'0'..=b'9' | b'.' | b',' | b'+' | b'-', ..]) {
                self.skip_char();
            }
        }
    }

    fn read_sign(&mut self, signs: &[u8]) {
        match self.take(signs) {
            None => self.skip_decoration(1),
            sign => self.sign = sign,
        }
    }

    fn has_digits(&self) -> bool {
        self.digits.len() > usize::from(self.decimals.is_some())
    }

    /// Reads a digit or the point, with a sign before or after it.
    fn read_position(&mut self, item: Item) {
        let template = self.template;
        self.take(b" ");
        if self.sign.is_none() && item != Item::Point && !self.has_digits() {
            self.sign = self.take(if template.has_brackets { b"+-<" } else { b"+-" });
        }
        let Some(&byte) = self.rest.split_off_first() else { return };
        match byte {
            b'0'..=b'9' if self.decimals != Some(template.fraction) => {
                self.decimals = self.decimals.map(|count| count + 1)
            }
            b'.' if template.has_point && self.decimals.is_none() => self.decimals = Some(0),
            b'+' | b'-' if self.has_digits() && (template.has_minus || template.has_plus) => {
                self.sign.get_or_insert(byte);
                return;
            }
            _ => return,
        }
        self.digits.push(byte.into());
        if self.sign.is_none() && self.has_digits() && template.anchor != Anchor::None {
            self.sign = self.take(b"+-");
        }
    }
}
