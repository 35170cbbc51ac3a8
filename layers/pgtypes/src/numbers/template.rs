//! The templates of `to_char` and `to_number`. The locale is C, so `D` is a point, `G` a comma and `L` a space.

use crate::{Context, Error, Result};

/// Bounds the memory for one byte of a template, both as an item and as output.
const EXPANSION: usize = 8;

/// A pattern or a literal character.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Item {
    Nine,
    Zero,
    Point,
    Comma,
    Currency,
    AnchoredSign,
    Minus,
    Plus,
    Sign,
    Brackets,
    Roman { is_lower: bool },
    Ordinal { is_lower: bool },
    Shift,
    Exponent,
    FillMode,
    Blank,
    Ignored,
    Literal(char),
}

impl Item {
    /// The pattern that text begins with, and its length. A pattern is all upper case or all lower case.
    fn at(text: &str) -> Option<(Self, usize)> {
        let is_lower = text.starts_with(|c: char| c.is_ascii_lowercase());
        let patterns = [
            ("9", Self::Nine),
            ("0", Self::Zero),
            (".", Self::Point),
            (",", Self::Comma),
            ("B", Self::Blank),
            ("C", Self::Ignored),
            ("D", Self::Point),
            ("EEEE", Self::Exponent),
            ("FM", Self::FillMode),
            ("G", Self::Comma),
            ("L", Self::Currency),
            ("MI", Self::Minus),
            ("PL", Self::Plus),
            ("PR", Self::Brackets),
            ("RN", Self::Roman { is_lower }),
            ("SG", Self::Sign),
            ("SP", Self::Ignored),
            ("S", Self::AnchoredSign),
            ("TH", Self::Ordinal { is_lower }),
            ("V", Self::Shift),
        ];
        let cased = |byte: u8| if is_lower { byte.to_ascii_lowercase() } else { byte };
        let begins = |name: &str| name.bytes().map(cased).eq(text.bytes().take(name.len()));
        patterns.into_iter().find(|(name, _)| begins(name)).map(|(name, item)| (item, name.len()))
    }
}

/// How a template shows the sign.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Anchor {
    /// It has no `S`.
    #[default]
    None,
    /// `S` follows this many digits, and no point.
    Whole(usize),
    /// `S` follows the point.
    Fraction,
}

/// A parsed template.
#[derive(Debug, Default)]
pub(super) struct Template {
    pub items: Vec<Item>,
    /// Digit positions before the point.
    pub whole: usize,
    /// Digit positions after the point.
    pub fraction: usize,
    /// Digit positions after `V`.
    pub shift: Option<usize>,
    /// The position of the first `0` before the point.
    pub first_zero: Option<usize>,
    /// The position after the last `0`.
    pub zeros_end: usize,
    pub anchor: Anchor,
    pub has_point: bool,
    pub has_minus: bool,
    pub has_plus: bool,
    pub has_brackets: bool,
    /// Whether `FM` suppresses padding.
    pub is_compact: bool,
    pub is_roman: bool,
    pub is_scientific: bool,
    is_blank: bool,
}

impl Template {
    pub fn parse(text: &str, context: &Context) -> Result<Self> {
        context.check_size(text.len().saturating_mul(EXPANSION))?;
        let (mut template, mut chars, mut is_quoted) = (Self::default(), text.chars(), false);
        loop {
            context.interrupt.check()?;
            if !is_quoted && let Some((item, length)) = Item::at(chars.as_str()) {
                let (name, rest) = chars.as_str().split_at(length);
                if template.conflicts_with(item) {
                    let cause = format!("{name:?} conflicts with an earlier pattern of the number template");
                    return Err(Error::new("42601", format!("{cause}: remove one of them")));
                }
                template.push(item);
                chars = rest.chars();
                continue;
            }
            match chars.next() {
                None => return Ok(template),
                Some('"') => is_quoted = !is_quoted,
                Some('\\') if is_quoted || chars.as_str().starts_with('"') => {
                    template.push(Item::Literal(chars.next().unwrap_or('\\')))
                }
                Some(c) => template.push(Item::Literal(c)),
            }
        }
    }

    fn conflicts_with(&self, item: Item) -> bool {
        let has_sign = self.anchor != Anchor::None || self.has_minus || self.has_plus;
        let has_mode = self.is_blank || self.is_compact || self.is_roman || self.shift.is_some();
        match item {
            _ if self.is_scientific => true,
            Item::Nine | Item::Zero => self.has_brackets,
            Item::Point => self.has_point || self.shift.is_some(),
            Item::Shift => self.has_point,
            Item::AnchoredSign => has_sign || self.has_brackets,
            Item::Minus | Item::Plus | Item::Sign => self.anchor != Anchor::None,
            Item::Brackets => has_sign,
            Item::Exponent => has_sign || self.has_brackets || has_mode,
            _ => false,
        }
    }

    fn push(&mut self, item: Item) {
        match item {
            Item::Nine | Item::Zero if self.has_point => self.fraction += 1,
            Item::Nine => *self.shift.as_mut().unwrap_or(&mut self.whole) += 1,
            Item::Zero => {
                self.first_zero.get_or_insert(self.whole);
                self.whole += 1;
            }
            Item::Point => self.has_point = true,
            Item::AnchoredSign if self.has_point => self.anchor = Anchor::Fraction,
            Item::AnchoredSign => self.anchor = Anchor::Whole(self.whole),
            Item::Minus => self.has_minus = true,
            Item::Plus => self.has_plus = true,
            Item::Sign => (self.has_minus, self.has_plus) = (true, true),
            Item::Brackets => self.has_brackets = true,
            Item::Roman { .. } => self.is_roman = true,
            Item::Shift => self.shift = self.shift.or(Some(0)),
            Item::Exponent => self.is_scientific = true,
            Item::FillMode => self.is_compact = true,
            Item::Blank => self.is_blank |= self.whole + self.fraction == 0,
            Item::Comma | Item::Currency | Item::Ordinal { .. } | Item::Ignored | Item::Literal(_) => {}
        }
        if item == Item::Zero {
            self.zeros_end = self.whole + self.fraction;
        }
        self.items.push(item);
    }
}
