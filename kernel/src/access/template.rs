//! The place of a right for JWTs, in which `{CLAIM}` stands for each value of that claim.
//!
//! A placeholder lies between two slashes, and a value has none. So a value cannot select a table, and `ann` cannot
//! reach the keys of `anna`.
//!
//! `{CLAIM:10}` is an integer with ten digits, as in a key pattern. A place that ends in a placeholder is one key and
//! no prefix. It is stored with the ending `{CLAIM:exact}/`.

use crate::limits::{CLAIM_BYTES_MAX, CLAIM_DIGITS_MAX};
use std::collections::BTreeMap;

/// Replaces the last brace of a place that is one key.
pub(crate) const EXACT_END: &str = ":exact}/";

/// A parsed place.
pub(crate) struct Template<'a> {
    /// Each claim, behind the text that precedes it.
    claims: Vec<(&'a [u8], &'a str)>,
    end: &'a [u8],
}

/// A `%` begins an escape in the keys of some tables, and not in others.
fn is_segment(value: &str) -> bool {
    (1..=CLAIM_BYTES_MAX).contains(&value.len())
        && !value.contains(|c: char| c == '/' || c == '%' || c.is_control())
}

/// The claim and the digits of `CLAIM:DIGITS`.
fn split_digits(name: &str) -> Option<(&str, u8)> {
    let (claim, digits) = name.rsplit_once(':')?;
    Some((claim, digits.parse::<u8>().ok().filter(|digits| (1..=CLAIM_DIGITS_MAX).contains(digits))?))
}

/// An integer as a key has it. Only one spelling counts, because `07` may be another user than `7`.
fn padded(value: &str, digits: u8) -> Option<String> {
    let number = i128::from(value.parse::<i64>().ok().filter(|number| number.to_string() == value)?);
    let (modulus, width) = (10_i128.pow(digits.into()), usize::from(digits));
    let sign = if number < 0 { "-" } else { "" };
    (-modulus..modulus).contains(&number).then(|| format!("{sign}{:0width$}", number.rem_euclid(modulus)))
}

impl<'a> Template<'a> {
    /// None if a placeholder is malformed or misplaced.
    pub(crate) fn parse(mut place: &'a [u8]) -> Option<Self> {
        let mut claims = Vec::new();
        while let Some(open) = place.iter().position(|byte| *byte == b'{') {
            let (before, rest) = (&place[..open], &place[open + 1..]);
            let close = rest.iter().position(|byte| *byte == b'}')?;
            let name =
                str::from_utf8(&rest[..close]).ok().filter(|name| !name.is_empty() && !name.contains('{'))?;
            place =
                Some(&rest[close + 1..]).filter(|after| before.contains(&b'/') && after.starts_with(b"/"))?;
            claims.push((before, name));
        }
        Some(Self { claims, end: place })
    }

    pub(crate) fn claims(&self) -> impl Iterator<Item = &'a str> + use<'a, '_> {
        self.claims.iter().map(|(_, name)| *name)
    }

    /// The name in its last placeholder, if that ends a key.
    pub(crate) fn exact(&self) -> Option<&'a str> {
        self.claims.last()?.1.strip_suffix(":exact").filter(|_| self.end == b"/")
    }

    /// A place for each combination of usable values; none if there are more than `most`.
    pub(crate) fn fill(&self, values: impl Fn(&str) -> Vec<String>, most: usize) -> Option<Vec<Vec<u8>>> {
        let mut parts = Vec::new();
        for (at, &(before, name)) in self.claims.iter().enumerate() {
            let name = self.exact().filter(|_| at + 1 == self.claims.len()).unwrap_or(name);
            // The name of a claim can itself end in a colon and a number. Such a claim never replaces the subject.
            let (claim, digits) =
                split_digits(name).filter(|(claim, _)| *claim == "sub" || values(name).is_empty()).unzip();
            parts.push((before, claim.unwrap_or(name), digits));
        }
        let mut choices: BTreeMap<_, _> = parts.iter().map(|&(_, name, _)| (name, values(name))).collect();
        choices.values_mut().for_each(|values| values.retain(|value| is_segment(value)));
        let count = choices.values().map(Vec::len).fold(1, usize::saturating_mul);
        let place = |mut number: usize| {
            let (mut chosen, mut place) = (BTreeMap::new(), Vec::<u8>::new());
            for (name, values) in &choices {
                chosen.insert(*name, values[number % values.len()].as_str());
                number /= values.len();
            }
            for &(before, name, digits) in &parts {
                place.extend(before);
                match digits {
                    Some(digits) => place.extend(padded(chosen[name], digits)?.bytes()),
                    None => place.extend(chosen[name].bytes()),
                }
            }
            if self.exact().is_none() {
                place.extend(self.end);
            }
            Some(place)
        };
        (count <= most).then(|| (0..count).filter_map(place).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn fill(place: &str, values: &[&str]) -> Option<Vec<String>> {
        let places = Template::parse(place.as_bytes())?.fill(
            |claim| values.iter().filter(|_| !claim.starts_with("a:")).map(|it| (*it).to_owned()).collect(),
            4,
        )?;
        Some(places.into_iter().map(|place| String::from_utf8(place).unwrap()).collect())
    }

    #[test]
    fn a_value_is_literal_text_before_a_slash() {
        for value in ["ann", "*", " a,b ", "auth0|7", "ä", "\\x2f", "{sub}", ".."] {
            assert_eq!(fill("t/u-{sub}/{sub}/x", &[value]).unwrap(), [format!("t/u-{value}/{value}/x")]);
        }
        for place in ["t/{sub}", "t/{sub}:", "t/{sub}{sub}/", "{sub}/", "t/{}/", "t/{a/", "t/{a{b}/"] {
            assert_eq!(fill(place, &["a"]), None, "{place}");
        }
    }

    #[test]
    fn an_integer_is_padded_as_in_a_key() {
        assert_eq!(fill("t/{a:3}/{a}/", &["7", "-1"]).unwrap(), ["t/007/7/", "t/-999/-1/"]);
        assert_eq!(fill("t/{a:3}/", &["07", "+7", "1000", "x"]), Some(Vec::new()));
        assert_eq!(fill("t/{a:19:exact}/", &["7"]).unwrap(), ["t/0000000000000000007"]);
        assert_eq!(fill("t/{org:3}/", &["x"]).unwrap(), ["t/x/"]);
        assert_eq!(fill("t/{sub:3}/", &["7"]).unwrap(), ["t/007/"]);
    }

    #[test]
    fn lists_give_a_bounded_number_of_places() {
        assert_eq!(
            fill("t/{https://a/b}/{https://a/b}/", &["x", "", "a/b", "%2F", "y"]).unwrap(),
            ["t/x/x/", "t/y/y/"]
        );
        assert_eq!(fill("t/{a}/{b}/", &["x", "y"]).unwrap(), ["t/x/x/", "t/y/x/", "t/x/y/", "t/y/y/"]);
        assert_eq!((fill("t/{a}/", &[]), fill("t/{a}/{b}/", &["x", "y", "z"])), (Some(Vec::new()), None));
    }

    proptest! {
        #[test]
        fn no_value_reaches_the_keys_of_another(place in r"t[/a{}]{0,4}\{c\}[/a{}]{0,3}", a in "[a/%{}]{0,3}", b in "[a/%{}]{0,3}") {
            if let Some((own, other)) = fill(&place, &[&a]).zip(fill(&place, &[&b])) {
                prop_assert!(a == b || own.iter().all(|own| other.iter().all(|other| !other.starts_with(own))));
            }
        }
    }
}
