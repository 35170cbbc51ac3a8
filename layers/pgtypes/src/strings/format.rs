//! `format`, with specifiers of the form `%[position$][-][width]type`.

use super::{append, optional, quote_ident, quote_literal, text};
use crate::{Call, Error, Function, Result, Value, input, output};
use ebla_schema::{Datum, Type};
use std::borrow::Cow;

pub(super) fn functions() -> Vec<Function> {
    let signatures = ["format(text) text", "format(text, variadic any) text"];
    signatures.map(|signature| Function::scalar(signature, format).called_on_null().costly()).into()
}

enum Width {
    Fixed(usize),
    /// The argument at this position, or the next one.
    Argument(Option<usize>),
}

struct Formatter<'a> {
    call: Call<'a>,
    rest: &'a str,
    /// The position of the argument that was used last.
    last: usize,
}

fn format(call: &Call<'_>) -> Result<Value> {
    let Some(rest) = optional(call, 0) else { return Ok(Datum::Null) };
    let (mut formatter, mut result) = (Formatter { call: *call, rest, last: 0 }, String::new());
    while let Some((literal, rest)) = formatter.rest.split_once('%') {
        formatter.rest = rest;
        append(&mut result, literal, call.context)?;
        append(&mut result, &formatter.specifier()?, call.context)?;
    }
    append(&mut result, formatter.rest, call.context)?;
    Ok(text(result))
}

impl<'a> Formatter<'a> {
    fn specifier(&mut self) -> Result<String> {
        if self.eat('%') {
            return Ok("%".to_owned());
        }
        let position = self.position()?;
        let is_left = self.eat('-');
        self.rest = self.rest.trim_start_matches('-');
        let width = if self.eat('*') {
            Width::Argument(self.position()?)
        } else {
            Width::Fixed(self.number()?.unwrap_or(0))
        };
        let kind = ['s', 'I', 'L'].into_iter().find(|kind| self.eat(*kind));
        let kind =
            kind.ok_or_else(|| Error::new("22023", "invalid format() specifier: use %s, %I, %L or %%"))?;
        let width = self.width(&width)?;
        let field = match (kind, self.argument(position)?) {
            ('I', None) => {
                return Err(Error::new("22004", "NULL cannot be formatted as an identifier: give a name"));
            }
            ('I', Some(name)) => quote_ident(&name).into_owned(),
            ('L', value) => value.map_or_else(|| "NULL".to_owned(), |value| quote_literal(&value)),
            (_, value) => value.unwrap_or_default().into_owned(),
        };
        let length = i32::try_from(width.abs()).map_err(|_| out_of_range())? as usize;
        self.call.context.check_size(length)?;
        let padding = " ".repeat(length.saturating_sub(field.chars().count()));
        Ok(if is_left || width < 0 { field + &padding } else { padding + &field })
    }

    fn eat(&mut self, c: char) -> bool {
        self.rest.strip_prefix(c).map(|rest| self.rest = rest).is_some()
    }

    fn number(&mut self) -> Result<Option<usize>> {
        let digits;
        (digits, self.rest) = self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_digit).count());
        if digits.is_empty() {
            return Ok(None);
        }
        Ok(Some(digits.parse::<i32>().map_err(|_| out_of_range())? as usize))
    }

    fn position(&mut self) -> Result<Option<usize>> {
        let start = self.rest;
        let position = self.number()?.filter(|_| self.eat('$'));
        match position {
            Some(0) => return Err(Error::new("22023", "format() has no argument 0: count from 1")),
            Some(_) => {}
            None => self.rest = start,
        }
        Ok(position)
    }

    fn width(&mut self, width: &Width) -> Result<i64> {
        let printed = match *width {
            Width::Fixed(width) => return Ok(width as i64),
            Width::Argument(position) => self.argument(position)?,
        };
        match input(printed.as_deref().unwrap_or("0"), &Type::Integer, self.call.context)? {
            Datum::Integer(width) => Ok(width),
            _ => Err(Error::mistyped()),
        }
    }

    fn argument(&mut self, position: Option<usize>) -> Result<Option<Cow<'a, str>>> {
        self.last = position.unwrap_or(self.last + 1);
        match self.call.arguments.get(self.last).zip(self.call.types.get(self.last)) {
            None => Err(Error::new("22023", "too few arguments for format(): give one for each specifier")),
            Some((Datum::Null, _)) => Ok(None),
            Some((value, kind)) => output(value, kind, self.call.context).map(Some),
        }
    }
}

fn out_of_range() -> Error {
    Error::new("22003", "a number in a format() specifier is out of range: give a smaller one")
}
