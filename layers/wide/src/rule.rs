//! Rules for garbage. A rule drops the oldest versions of a column: with a cell, it drops all older ones.

use crate::codec::nested;
use crate::limits::{DEPTH_MAX, RULE_PARTS_MAX};
use borsh::{BorshDeserialize, BorshSerialize};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Which cells of a family are garbage. As text: `versions=3 or (age=30d and versions=1)`.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub enum Rule {
    /// None.
    #[default]
    Never,
    /// Those beyond the newest so many of their column.
    Versions(u32),
    /// Those that are older than so many microseconds.
    AgeUs(i64),
    /// Those that any of these rules drops.
    Union(#[borsh(deserialize_with = "nested")] Vec<Rule>),
    /// Those that all of these rules drop.
    Intersection(#[borsh(deserialize_with = "nested")] Vec<Rule>),
}

impl Rule {
    /// Whether it drops a cell that has `newer` versions above it.
    #[inline]
    pub(crate) fn drops(&self, newer: u32, time_us: i64, now_us: i64) -> bool {
        match self {
            Self::Never => false,
            Self::Versions(kept) => newer >= *kept,
            _ => self.due_us(newer, time_us) <= now_us,
        }
    }

    /// When it drops that cell.
    pub(crate) fn due_us(&self, newer: u32, time_us: i64) -> i64 {
        match self {
            Self::Versions(kept) if newer >= *kept => i64::MIN,
            Self::Never | Self::Versions(_) => i64::MAX,
            Self::AgeUs(age_us) => time_us.saturating_add(*age_us).saturating_add(1),
            Self::Union(rules) => {
                rules.iter().map(|rule| rule.due_us(newer, time_us)).min().unwrap_or(i64::MAX)
            }
            Self::Intersection(rules) => {
                rules.iter().map(|rule| rule.due_us(newer, time_us)).max().unwrap_or(i64::MAX)
            }
        }
    }

    /// Whether it drops some cell earlier than `other` does.
    #[must_use]
    pub fn is_stricter_than(&self, other: &Self) -> bool {
        // Between these numbers of newer versions it does not change, and `other` only gets stricter.
        let mut counts = vec![0];
        self.add_counts(&mut counts);
        counts.into_iter().any(|newer| self.due_us(newer, 0) < other.due_us(newer, 0))
    }

    fn add_counts(&self, counts: &mut Vec<u32>) {
        match self {
            Self::Versions(kept) => counts.push(*kept),
            Self::Never | Self::AgeUs(_) => {}
            Self::Union(rules) | Self::Intersection(rules) => {
                rules.iter().for_each(|rule| rule.add_counts(counts))
            }
        }
    }

    /// The largest number of versions that it names; 0 for none.
    pub(crate) fn versions_named(&self) -> u32 {
        match self {
            Self::Versions(kept) => *kept,
            Self::Never | Self::AgeUs(_) => 0,
            Self::Union(rules) | Self::Intersection(rules) => {
                rules.iter().map(Self::versions_named).max().unwrap_or(0)
            }
        }
    }

    /// The least time of a cell that it keeps, if the cell has `newer` versions above it. None if it keeps none.
    pub(crate) fn keeps_from_us(&self, newer: u32, now_us: i64) -> Option<i64> {
        let each = |rules: &'_ [Self]| {
            rules.iter().map(|rule| rule.keeps_from_us(newer, now_us)).collect::<Vec<_>>()
        };
        match self {
            Self::Versions(kept) if newer >= *kept => None,
            Self::Never | Self::Versions(_) => Some(0),
            Self::AgeUs(age_us) => Some(now_us.saturating_sub(*age_us).max(0)),
            Self::Union(rules) => each(rules).into_iter().try_fold(0, |from, own| Some(from.max(own?))),
            Self::Intersection(rules) if rules.is_empty() => Some(0),
            Self::Intersection(rules) => each(rules).into_iter().flatten().min(),
        }
    }

    /// Checks it against the limits.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.check_part(DEPTH_MAX, &mut 0)
    }

    fn check_part(&self, depth_left: usize, parts: &mut usize) -> Result<(), String> {
        *parts += 1;
        match self {
            _ if depth_left == 0 || *parts > RULE_PARTS_MAX => {
                Err(format!("a rule has at most {RULE_PARTS_MAX} parts in {DEPTH_MAX} levels: simplify it"))
            }
            Self::Versions(0) => Err("a rule keeps at least one version: give versions=1 or more".to_owned()),
            Self::AgeUs(..1_000) => {
                Err("the age in a rule is at least one millisecond: give age=1ms or more".to_owned())
            }
            Self::Never | Self::Versions(_) | Self::AgeUs(_) => Ok(()),
            Self::Union(rules) | Self::Intersection(rules) => {
                rules.iter().try_for_each(|rule| rule.check_part(depth_left - 1, parts))
            }
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (rules, word) = match self {
            Self::Versions(kept) => return write!(out, "versions={kept}"),
            Self::AgeUs(age_us) => {
                let units = [
                    ("d", 86_400_000_000),
                    ("h", 3_600_000_000),
                    ("m", 60_000_000),
                    ("s", 1_000_000),
                    ("ms", 1_000),
                ];
                let (unit, length) =
                    units.into_iter().find(|(_, length)| age_us % length == 0).unwrap_or(("us", 1));
                return write!(out, "age={}{unit}", age_us / length);
            }
            Self::Union(rules) if !rules.is_empty() => (rules, " or "),
            Self::Intersection(rules) if !rules.is_empty() => (rules, " and "),
            Self::Never | Self::Union(_) | Self::Intersection(_) => return out.write_str("all"),
        };
        let part = |rule: &Self| match rule {
            Self::Union(_) | Self::Intersection(_) => format!("({rule})"),
            Self::Never | Self::Versions(_) | Self::AgeUs(_) => rule.to_string(),
        };
        out.write_str(&rules.iter().map(part).collect::<Vec<_>>().join(word))
    }
}

impl FromStr for Rule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let spaced = text.to_ascii_lowercase().replace('(', " ( ").replace(')', " ) ").replace('=', " = ");
        let words: Vec<&str> = spaced.split_whitespace().collect();
        let mut rest = &words[..];
        let rule = parse(&mut rest, DEPTH_MAX).filter(|_| rest.is_empty()).ok_or_else(|| {
            format!("{text:?} is no rule: give all, versions=3 or age=30d, joined by `or` and `and`, with brackets")
        })?;
        rule.check().map(|()| rule)
    }
}

/// Reads rules that are joined by `or`. `and` binds more tightly.
fn parse<'a>(words: &mut &'a [&'a str], depth_left: usize) -> Option<Rule> {
    let term = |words: &mut &'a [&'a str]| {
        joined(words, "and", Rule::Intersection, |words| parse_one(words, depth_left))
    };
    joined(words, "or", Rule::Union, term)
}

fn joined<'a>(
    words: &mut &'a [&'a str],
    word: &'a str,
    join: fn(Vec<Rule>) -> Rule,
    part: impl Fn(&mut &'a [&'a str]) -> Option<Rule>,
) -> Option<Rule> {
    let mut rules = vec![part(words)?];
    while let Some(rest) = words.strip_prefix(&[word]) {
        *words = rest;
        rules.push(part(words)?);
    }
    if rules.len() == 1 { rules.pop() } else { Some(join(rules)) }
}

fn parse_one<'a>(words: &mut &'a [&'a str], depth_left: usize) -> Option<Rule> {
    let (rule, rest) = match *words {
        ["all", rest @ ..] => (Rule::Never, rest),
        ["versions", "=", count, rest @ ..] => (Rule::Versions(count.parse().ok()?), rest),
        ["age", "=", age, rest @ ..] => {
            let age: Duration = humantime::parse_duration(age).ok()?;
            (Rule::AgeUs(age.as_micros().try_into().ok()?), rest)
        }
        ["(", rest @ ..] => {
            let mut rest = rest;
            let rule = parse(&mut rest, depth_left.checked_sub(1)?)?;
            (rule, rest.strip_prefix(&[")"])?)
        }
        _ => return None,
    };
    *words = rest;
    Some(rule)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_stricter_if_it_drops_any_cell_earlier() {
        for (a, b, wanted) in [
            ("age=6m", "all", [true, false]),
            ("versions=2", "versions=3", [true, false]),
            ("versions=2", "age=1d", [true, true]),
            ("age=1d", "age=24h", [false, false]),
            ("age=1d", "versions=1 and age=1d", [true, false]),
            ("versions=9 or age=1d", "age=1d", [true, false]),
        ] {
            let [a, b]: [Rule; 2] = [a, b].map(|text| text.parse().unwrap());
            assert_eq!([a.is_stricter_than(&b), b.is_stricter_than(&a)], wanted, "{a}, {b}");
        }
    }
}
