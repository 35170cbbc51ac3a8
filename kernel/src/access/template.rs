//! The place of a right for JWTs, in which `{CLAIM}` stands for each value of that claim.
//!
//! A placeholder lies between two slashes, and a value has none. So a value cannot select a table, and `ann` cannot
//! reach the keys of `anna`.

use crate::limits::CLAIM_BYTES_MAX;
use std::collections::BTreeMap;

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

    /// A place for each combination of usable values; none if there are more than `most`.
    pub(crate) fn fill(&self, values: impl Fn(&str) -> Vec<String>, most: usize) -> Option<Vec<Vec<u8>>> {
        let mut choices: BTreeMap<_, _> = self.claims().map(|name| (name, values(name))).collect();
        choices.values_mut().for_each(|values| values.retain(|value| is_segment(value)));
        let count = choices.values().map(Vec::len).fold(1, usize::saturating_mul);
        let place = |mut number: usize| {
            let mut chosen = BTreeMap::new();
            for (name, values) in &choices {
                chosen.insert(name, values[number % values.len()].as_bytes());
                number /= values.len();
            }
            let parts = self.claims.iter().flat_map(|(before, name)| [before, chosen[name]]);
            parts.chain([self.end]).flatten().copied().collect()
        };
        (count <= most).then(|| (0..count).map(place).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn fill(place: &str, values: &[&str]) -> Option<Vec<String>> {
        let places = Template::parse(place.as_bytes())?
            .fill(|_| values.iter().map(|it| (*it).to_owned()).collect(), 4)?;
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
