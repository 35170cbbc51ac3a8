//! Columns within the key, by a pattern such as `{region}/{id:8}`.
//!
//! Each combination of values has exactly one key. So a condition on these columns is a range of keys.

use crate::column::{Column, Fields, Type};
use crate::datum::{Datum, INFINITY};
use crate::limits::KEY_DIGITS_MAX;
use crate::misfit::Misfit;
use crate::modifier::fitted;
use crate::numeric;
use chrono::{DateTime, SecondsFormat};

/// The pattern of a table's keys.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct KeyPattern {
    /// As it was given.
    pub text: String,
    /// What stands before the first column.
    pub prefix: String,
    /// Its columns, at least one.
    pub columns: Vec<KeyColumn>,
}

/// A column within the key.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct KeyColumn {
    /// Its index among the columns of the table.
    pub place: usize,
    /// Its name and type.
    pub column: Column,
    /// What follows it.
    pub suffix: String,
    /// The digits of a zero-padded number.
    pub(crate) digits: Option<usize>,
    /// Whether `/` and `%` in its text are percent-encoded.
    pub(crate) is_escaped: bool,
}

impl Type {
    /// Whether a column of a key can have it.
    #[must_use]
    pub fn fits_key(&self) -> bool {
        !matches!(self.basic(), Self::Json | Self::Interval | Self::Array(_) | Self::Struct(_))
    }
}

impl KeyColumn {
    /// Whether keys sort as its values do, if the columns before it are equal.
    #[must_use]
    pub fn is_ordered(&self) -> bool {
        let kind = &self.column.kind;
        self.width().is_some() || *kind == Type::Uuid || (kind.is_string() && self.suffix.is_empty())
    }

    /// Whether both make the same part of a key from a value.
    pub(crate) fn formats_as(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|part| {
            let scale = if let Type::Decimal(_, scale) = part.column.kind { scale } else { 0 };
            (&part.suffix, part.width(), part.is_escaped, scale, part.column.kind == Type::Char)
        });
        own == others
    }

    #[inline]
    fn width(&self) -> Option<usize> {
        match self.column.kind {
            Type::Date => Some("2026-12-31".len()),
            Type::Timestamp | Type::Timestamptz => Some("2026-12-31T23:59:00.000000Z".len()),
            _ => self.digits,
        }
    }

    /// Its part of a key, with the suffix. None if no key has this value.
    #[must_use]
    pub fn format(&self, value: &Datum<'_>) -> Option<String> {
        let text = self.text(value)? + &self.suffix;
        let mut read = Datum::Null;
        let reads_back = self.take(&text, &mut read).is_some_and(str::is_empty) && self.equates(&read, value);
        drop(read);
        reads_back.then_some(text)
    }

    /// Whether two values are equal. The key has no scale of a `numeric`, padding of a `char` or sign of a zero.
    pub(crate) fn equates(&self, a: &Datum<'_>, b: &Datum<'_>) -> bool {
        match (a, b) {
            (Datum::Text(a), Datum::Text(b)) => self.significant(a) == self.significant(b),
            (Datum::Double(a), Datum::Double(b)) if a.is_nan() => b.is_nan(),
            _ => a == b,
        }
    }

    fn significant<'a>(&self, text: &'a str) -> &'a str {
        match self.column.kind {
            Type::Char => text.trim_end_matches(' '),
            Type::Numeric => numeric::shortest(text),
            _ => text,
        }
    }

    /// What its part of a key begins with, if its text begins with `text`.
    #[must_use]
    pub fn format_start(&self, text: &str) -> String {
        let text = self.significant(text);
        if self.is_escaped { text.replace('%', "%25").replace('/', "%2F") } else { text.to_owned() }
    }

    fn text(&self, value: &Datum<'_>) -> Option<String> {
        Some(match (value, self.digits) {
            (Datum::Integer(number @ 0..), Some(digits)) => {
                let (number, mut text) =
                    (number.to_string(), String::with_capacity(digits + self.suffix.len()));
                text.extend(std::iter::repeat_n('0', digits.saturating_sub(number.len())));
                text + &number
            }
            // The complement sorts negative numbers in order, and `-` sorts before the digits.
            (Datum::Integer(number), Some(digits)) => {
                format!("-{:0digits$}", modulus(digits) + i128::from(*number))
            }
            (Datum::Timestamp(us), _) if ![i64::MIN, i64::MAX].contains(us) => {
                DateTime::from_timestamp_micros(*us)?.to_rfc3339_opts(SecondsFormat::Micros, true)
            }
            (Datum::Double(number), _) if *number == 0.0 => "0".to_owned(),
            (value, _) => self.format_start(&value.text(&self.column.kind)),
        })
    }

    /// Reads its value and suffix from the start of `rest`, and gives what follows.
    #[inline]
    fn take<'a>(&self, rest: &'a str, slot: &mut Datum<'a>) -> Option<&'a str> {
        let (kind, sign) = (&self.column.kind, usize::from(rest.starts_with('-')));
        let end = match self.width() {
            Some(width) if self.digits.is_some() => sign + width,
            // The infinities sort around the digits. Years with a sign would not be in order, and have no key.
            Some(_) if rest[sign..].starts_with(INFINITY) => sign + INFINITY.len(),
            Some(width) => width,
            None if self.suffix.is_empty() => rest.len(),
            None => rest.find(&self.suffix)?,
        };
        let (text, rest) = rest.split_at_checked(end)?;
        match self.digits {
            Some(_) if text[sign..].starts_with('+') => return None,
            Some(digits) => {
                let number = i128::from(text[sign..].parse::<u64>().ok()?)
                    - if sign > 0 { modulus(digits) } else { 0 };
                slot.set(Datum::Integer(i64::try_from(number).ok().filter(|number| kind.holds(*number))?));
            }
            None => {
                let has_escapes = self.is_escaped && text.contains('%');
                let value = match has_escapes {
                    true => Datum::parse(&text.replace("%2F", "/").replace("%25", "%"), kind)?.into_owned(),
                    false => Datum::parse(text, kind)?,
                };
                let is_plain = !has_escapes && matches!(kind, Type::Text | Type::Varchar);
                let is_canonical = is_plain || self.text(&value)? == text;
                *slot = fitted(value, kind, self.column.modifier).filter(|_| is_canonical)?;
            }
        }
        after(rest, &self.suffix)
    }
}

/// As `strip_prefix`, whose call of `memcmp` is slow for an empty string.
#[inline]
fn after<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    text.get(start.len()..).filter(|_| text.bytes().zip(start.bytes()).all(|(a, b)| a == b))
}

fn modulus(digits: usize) -> i128 {
    10_i128.pow(digits as u32)
}

impl KeyPattern {
    /// Parses a pattern. Columns that only the key has are added to `fields`.
    pub(crate) fn new(text: &str, fields: &mut Fields) -> Result<Self, String> {
        let wrong =
            |why: &str| format!("the key pattern {text:?} {why}: give one such as {{region}}/{{id:8}}");
        let mut parts = text.split('{');
        let (prefix, mut columns) = (parts.next().unwrap_or_default().to_owned(), Vec::<KeyColumn>::new());
        for part in parts {
            let (name, suffix) = part.split_once('}').ok_or_else(|| wrong("has an unclosed brace"))?;
            let (name, is_escaped) = name.strip_suffix(":escaped").map_or((name, false), |name| (name, true));
            let (name, digits) = name
                .split_once(':')
                .map_or((name, None), |(name, digits)| (name, Some(digits.parse().unwrap_or(0))));
            let place = fields.place(name).unwrap_or_else(|| {
                fields.push(Column::new(name, if digits.is_some() { Type::Bigint } else { Type::Text }));
                fields.len() - 1
            });
            match (&fields[place].kind.basic(), digits) {
                (kind, _)
                    if is_escaped
                        && (!matches!(kind, Type::Text | Type::Bytea) || !suffix.starts_with('/')) =>
                {
                    return Err(wrong("can escape only text or bytea that a slash follows"));
                }
                (Type::Integer | Type::Bigint, Some(1..=KEY_DIGITS_MAX)) => {}
                (_, Some(_)) => {
                    return Err(wrong(&format!("can pad only integers, to at most {KEY_DIGITS_MAX} digits")));
                }
                (_, None) if !fields[place].kind.fits_key() => {
                    let kind = &fields[place].kind;
                    return Err(wrong(&format!("cannot hold a column of type {kind}")));
                }
                (_, None) => {}
            }
            if name.is_empty() || columns.iter().any(|known| known.place == place) {
                return Err(wrong("must name each of its columns once"));
            }
            if columns.last().is_some_and(|last| last.suffix.is_empty() && last.width().is_none()) {
                return Err(wrong("needs a separator between its columns"));
            }
            fields.columns[place].not_null = true;
            columns.push(KeyColumn {
                place,
                column: fields[place].clone(),
                suffix: suffix.to_owned(),
                digits,
                is_escaped,
            });
        }
        if columns.is_empty() {
            Err(wrong("has no column"))
        } else {
            Ok(Self { text: text.to_owned(), prefix, columns })
        }
    }

    /// The key of a row, of which only the key's columns count.
    ///
    /// # Errors
    /// If a value is null, has too many digits, or contains the separator.
    pub fn format(&self, row: &[Datum<'_>]) -> Result<String, Misfit> {
        self.columns.iter().try_fold(self.prefix.clone(), |key, part| match part.format(&row[part.place]) {
            Some(text) if key.is_empty() => Ok(text),
            Some(text) => Ok(key + &text),
            None if row[part.place].is_null() => Err(Misfit::missing(&part.column.name)),
            None => {
                let why = format!(
                    "does not fit the key {}: give fewer digits, or text without the separator",
                    self.text
                );
                Err(Misfit::new(&part.column.name, why))
            }
        })
    }

    /// Hands over the values in `key`. None if it turns out not to match.
    pub(crate) fn read<'a>(
        &self,
        key: &'a [u8],
        mut each: impl FnMut(&KeyColumn, &mut Datum<'a>),
    ) -> Option<()> {
        let mut rest = after(std::str::from_utf8(key).ok()?, &self.prefix)?;
        let mut value = Datum::Null;
        for column in &self.columns {
            rest = column.take(rest, &mut value)?;
            each(column, &mut value);
        }
        rest.is_empty().then_some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn escaped_text_has_exactly_one_key(text in "(%|%25|%2F|%2f|2F|/|ä){0,4}") {
            let pattern = KeyPattern::new("{url:escaped}/", &mut Fields::default()).unwrap();
            let read = |key: &str| {
                let mut row = Vec::new();
                pattern.read(key.as_bytes(), |_, value| row.push(value.clone().into_owned())).map(|()| row)
            };
            let (row, key) = (vec![Datum::Text(text.clone().into())], text + "/");
            prop_assert_eq!(read(&pattern.format(&row).unwrap()), Some(row));
            prop_assert!(read(&key).is_none_or(|row| pattern.format(&row).unwrap() == key));
        }
    }
}
