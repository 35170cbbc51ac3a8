//! `to_char` for numbers.

use super::numeric::FRACTION_DIGITS;
use super::template::{Anchor, Item, Template};
use super::{Numeric, float_text, split_sign};
use crate::{Call, Error, Function, Result, Value};
use ebla_schema::{Datum, Type};

/// The length of the longest Roman numeral.
const ROMAN_WIDTH: usize = 15;
/// The numerals for each decimal place, from the thousands down.
const ROMAN: [&[&str]; 4] = [
    &["", "M", "MM", "MMM"],
    &["", "C", "CC", "CCC", "CD", "D", "DC", "DCC", "DCCC", "CM"],
    &["", "X", "XX", "XXX", "XL", "L", "LX", "LXX", "LXXX", "XC"],
    &["", "I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX"],
];
/// Stands for a digit or a sign that does not exist. PostgreSQL's result ends there.
const END: char = '\0';

pub(super) fn functions() -> Vec<Function> {
    let of = |kind| Function::scalar(&format!("to_char({kind}, text) text"), to_char).costly();
    ["int4", "int8", "float4", "float8", "numeric"].map(of).into()
}

fn to_char(call: &Call<'_>) -> Result<Value> {
    let ([value, _], [kind, _]) = (call.arguments, call.types) else { return Err(Error::mistyped()) };
    let mut template = Template::parse(call.text(1)?, call.context)?;
    if template.fraction > FRACTION_DIGITS as usize {
        return Err(Error::new(
            "54000",
            format!("a template has at most {FRACTION_DIGITS} decimals: shorten it"),
        ));
    }
    let text = if template.is_scientific {
        scientific(value, kind, &template)?
    } else if template.is_roman {
        Writer::new(&template, roman(value)?, END, 0).write()?
    } else {
        template.whole += template.shift.unwrap_or(0);
        let number = match value {
            Datum::Double(value) => fixed_float(*value, kind, &mut template),
            _ => fixed(value, kind, &template)?,
        };
        positional(&number, &template)?
    };
    Ok(Datum::Text(text.into()))
}

/// What stands for a number that does not fit.
fn overflow(whole: usize, fraction: usize) -> String {
    format!("{}.{}", "#".repeat(whole), "#".repeat(fraction))
}

fn scientific(value: &Datum<'_>, kind: &Type, template: &Template) -> Result<String> {
    let of_float = |value: f64| {
        let text = format!("{value:.*e}", template.fraction);
        text.split_once('e')
            .and_then(|(mantissa, exponent)| Some((mantissa.to_owned(), exponent.parse().ok()?)))
    };
    let parts = match (value, kind) {
        (Datum::Double(value), _) => of_float(*value),
        (Datum::Integer(value), Type::Integer) => of_float(*value as f64),
        _ => {
            let value = Numeric::of(value)?;
            let exponent = value.exponent().unwrap_or(0);
            let mantissa =
                Numeric { scale: value.scale + exponent, ..value }.rounded(template.fraction as i32);
            mantissa.is_finite().then(|| (mantissa.text(), exponent))
        }
    };
    let text = match parts {
        Some((mantissa, exponent)) => format!("{mantissa}e{exponent:+03}"),
        None => overflow(template.whole, template.fraction + "e+00".len()),
    };
    Ok(if text.starts_with('-') { text } else { format!(" {text}") })
}

fn roman(value: &Datum<'_>) -> Result<String> {
    let number = match value {
        Datum::Double(value) => Some(value.round_ties_even() as i64),
        _ => Numeric::of(&Numeric::of(value)?.cast(&Type::Integer)?)?.to_i64(),
    };
    let Some(number @ 1..4000) = number else { return Ok("#".repeat(ROMAN_WIDTH)) };
    Ok(format!("{number:04}")
        .bytes()
        .zip(ROMAN)
        .map(|(digit, place)| place[usize::from(digit - b'0')])
        .collect())
}

/// The digits of an integer or a `numeric`. `V` multiplies an integer within its own type.
fn fixed(value: &Datum<'_>, kind: &Type, template: &Template) -> Result<String> {
    let mut number = Numeric::of(value)?;
    if let Some(shift) = template.shift {
        let factor = Numeric::parse(&format!("1e{shift}"))?;
        number = number.multiply(&factor)?;
        if *kind == Type::Integer && factor.clone().cast(kind).and(number.clone().cast(kind)).is_err() {
            // PostgreSQL 15 prints a product that has wrapped around.
            return Err(Error::unsupported("V beyond the range of integer"));
        }
        if *kind == Type::Bigint {
            factor.cast(kind)?;
            number.clone().cast(kind)?;
        }
    }
    Ok(number.round(template.fraction as i32)?.text())
}

/// The digits of a float. The template loses the decimals that exceed the precision of the type.
fn fixed_float(value: f64, kind: &Type, template: &mut Template) -> String {
    let factor = 10_f64.powf(template.shift.unwrap_or(0) as f64);
    let value = if *kind == Type::Real { f64::from(value as f32 * factor as f32) } else { value * factor };
    let print = |value: f64, decimals: usize| {
        if value.is_finite() { format!("{value:.decimals$}") } else { float_text::word(value).to_owned() }
    };
    let decimals = (float_text::precision(kind) as usize).saturating_sub(print(value.abs(), 0).len());
    template.fraction = template.fraction.min(decimals);
    print(value, template.fraction)
}

fn positional(number: &str, template: &Template) -> Result<String> {
    let (is_negative, digits) = split_sign(number);
    let (digits, padding) = match template.whole.checked_sub(digits.find('.').unwrap_or(digits.len())) {
        Some(padding) => (digits.to_owned(), padding),
        None => (overflow(template.whole, template.fraction), 0),
    };
    Writer::new(template, digits, if is_negative { '-' } else { '+' }, padding).write()
}

/// Fills the items of a template from left to right.
struct Writer<'a> {
    template: &'a Template,
    /// The number without its sign.
    digits: String,
    sign: char,
    /// Positions before the first digit.
    padding: usize,
    /// The index of the last character of `digits` that `FM` keeps.
    last_kept: Option<usize>,
    /// What is still to be written before the first digit.
    prefix: Option<char>,
    /// What is written after `end` positions.
    suffix: Option<char>,
    end: usize,
    /// Positions that are filled, including the point.
    position: usize,
    follows_digit: bool,
    text: String,
}

impl<'a> Writer<'a> {
    fn new(template: &'a Template, digits: String, sign: char, padding: usize) -> Self {
        let is_negative = sign == '-';
        let blank = (!template.is_compact).then_some(' ');
        let (prefix, suffix) = match template.anchor {
            Anchor::Whole(before) if before != template.whole => (Some(sign), None),
            Anchor::Whole(_) | Anchor::Fraction => (None, Some(sign)),
            Anchor::None if !template.has_brackets => (if is_negative { Some('-') } else { blank }, None),
            Anchor::None if is_negative => (Some('<'), Some('>')),
            Anchor::None if template.has_minus || template.has_plus => (Some(' '), Some(' ')),
            Anchor::None => (blank, blank),
        };
        let prefix = prefix.filter(|_| !template.has_minus);
        let positions = template.whole + template.fraction + usize::from(template.has_point);
        let end = positions.saturating_sub(usize::from(template.has_minus && padding == 0));
        let last_kept = (template.is_compact && template.has_point && digits.contains('.')).then(|| {
            let last_zero = template.zeros_end.saturating_sub(padding).min(digits.len() - 1);
            last_zero.max(digits.trim_end_matches('0').len() - 1)
        });
        let text = String::new();
        Self {
            template,
            digits,
            sign,
            padding,
            last_kept,
            prefix,
            suffix,
            end,
            position: 0,
            follows_digit: false,
            text,
        }
    }

    fn write(mut self) -> Result<String> {
        for &item in &self.template.items {
            match item {
                Item::Nine | Item::Zero | Item::Point if !self.template.is_roman => self.fill(item),
                Item::Comma => self.push_or_pad(self.follows_digit, ','),
                Item::Minus => self.push_or_pad(self.sign == '-', '-'),
                Item::Plus => self.push_or_pad(self.sign == '+', '+'),
                Item::Sign => self.text.push(self.sign),
                Item::Currency => self.text.push(' '),
                Item::Literal(c) => self.text.push(c),
                Item::Ordinal { is_lower } => self.push_word(self.ordinal()?, is_lower),
                Item::Roman { is_lower } => {
                    let width = if self.template.is_compact { 0 } else { ROMAN_WIDTH };
                    self.push_word(&format!("{:>width$}", self.digits), is_lower);
                }
                _ => {}
            }
        }
        self.text.truncate(self.text.find(END).unwrap_or(self.text.len()));
        Ok(self.text)
    }

    fn push_or_pad(&mut self, is_shown: bool, c: char) {
        self.text.extend(if is_shown { Some(c) } else { (!self.template.is_compact).then_some(' ') });
    }

    fn push_word(&mut self, word: &str, is_lower: bool) {
        self.text.extend(word.chars().map(|c| if is_lower { c.to_ascii_lowercase() } else { c }));
    }

    fn digit(&self, index: usize) -> char {
        self.digits.as_bytes().get(index).map_or(END, |byte| char::from(*byte))
    }

    /// Fills the position of a digit or of the point.
    fn fill(&mut self, item: Item) {
        let template = self.template;
        let index = self.position.checked_sub(self.padding);
        let has_begun = index.is_some() || template.first_zero.is_some_and(|first| first <= self.position);
        // The zero of 0.5 is left out, unless no decimal follows it.
        let is_lone_zero = index == Some(0)
            && self.digit(0) == '0'
            && template.first_zero.is_none()
            && template.fraction > 0;
        let ends_at_point = self.last_kept.is_some_and(|last| self.digit(last) == '.');
        let is_trimmed = item != Item::Zero && self.last_kept.is_some() && index > self.last_kept;
        let is_shown = has_begun && !is_trimmed && (!is_lone_zero || ends_at_point);
        if is_shown {
            self.text.extend(self.prefix.take());
        }
        let digit = index.map_or('0', |index| self.digit(index));
        self.push_or_pad(is_shown, digit);
        self.follows_digit = is_shown && !is_lone_zero && digit != '.';
        self.position += 1;
        if self.position == self.end && self.prefix.is_none() {
            self.text.extend(self.suffix);
        }
    }

    fn ordinal(&self) -> Result<&'static str> {
        Ok(match self.digits.as_bytes() {
            _ if self.sign != '+' || self.template.has_point => "",
            [b'#', ..] => "",
            [.., b'1', _] | [.., b'0' | b'4'..=b'9'] => "TH",
            [.., b'1'] => "ST",
            [.., b'2'] => "ND",
            [.., b'3'] => "RD",
            _ => return Err(Error::new("22P02", format!("{:?} is not a number: remove TH", self.digits))),
        })
    }
}
