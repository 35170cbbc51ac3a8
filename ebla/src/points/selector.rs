//! Which series a query of Prometheus selects, and under which labels it gets them.
//!
//! A series has two spellings. One is its labels as they were written. The other is the legacy one, in which `_`
//! stands for each character that Prometheus 2 refuses in a name: `cpu/host-1` is `cpu_host_1`. A series is
//! returned once, in a spelling for which all matchers hold.

use super::labels::{EXACT, Labels, METRIC, QUOTED, labels_of, legacy, name_of};
use super::limits::EXPRESSIONS_BYTES_MAX;
use super::remote::Matcher;
use bytes::Bytes;
use ebla_re2::{Options, Pattern};
use std::collections::BTreeMap;

/// The spellings that a reader takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Spellings {
    /// Names as they were written.
    Utf8,
    /// Legacy names.
    Legacy,
    /// Names as they were written, and the legacy name of a series if a matcher asks for it.
    Both,
}

impl Spellings {
    /// Reads `utf8` or `legacy`.
    ///
    /// # Errors
    /// What to give instead.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text {
            "utf8" => Ok(Self::Utf8),
            "legacy" => Ok(Self::Legacy),
            _ => Err("give utf8 or legacy, or leave it out".to_owned()),
        }
    }

    /// Those of a program. Prometheus before version 3 refuses a whole answer for one UTF-8 name.
    pub fn of_user_agent(agent: &str) -> Self {
        let is_old = ["Prometheus/1.", "Prometheus/2."].iter().any(|old| agent.starts_with(old));
        if is_old { Self::Legacy } else { Self::Both }
    }
}

/// The matchers of a query, compiled.
pub struct Selector {
    tests: Vec<Test>,
    spellings: Spellings,
}

impl Selector {
    /// Compiles matchers.
    ///
    /// # Errors
    /// Names a matcher that is invalid.
    pub fn new(matchers: &[Matcher], spellings: Spellings) -> Result<Self, String> {
        let patterns = matchers.iter().filter(|matcher| matches!(matcher.kind, 2 | 3)).count();
        let mut options = Options::default();
        options.dot_matches_newline = true;
        options.memory_bytes_max = EXPRESSIONS_BYTES_MAX / patterns.max(1);
        let tests = matchers.iter().map(|matcher| Test::new(matcher, options)).collect::<Result<_, _>>()?;
        Ok(Self { tests, spellings })
    }

    /// The name of each selected series begins with one of these.
    pub fn prefixes(&self) -> Vec<&str> {
        let names_metric = |test: &&Test| test.label == METRIC && test.pattern.is_none() && !test.is_negated;
        let metric = self.tests.iter().find(names_metric).map_or("", |test| &test.value);
        let prefix = match self.spellings {
            Spellings::Utf8 => metric,
            // Each `_` may stand for another character.
            Spellings::Legacy | Spellings::Both => metric.split('_').next().unwrap_or_default(),
        };
        if prefix.is_empty() { vec![prefix] } else { vec![prefix, QUOTED] }
    }

    /// The labels under which a series is selected; none if it is not.
    pub fn select(&self, name: &[u8]) -> Option<Labels> {
        let mut written = labels_of(&String::from_utf8_lossy(name));
        written.retain(|_, value| !value.is_empty());
        if self.tests.iter().any(|test| test.label == EXACT) {
            add_exact_name(&mut written, name);
        }
        let mut failed = self.tests.iter().filter(|test| !test.holds(&written)).peekable();
        let tries_legacy = match self.spellings {
            Spellings::Utf8 | Spellings::Both if failed.peek().is_none() => return Some(written),
            Spellings::Utf8 => false,
            Spellings::Both => failed.all(|test| test.may_mean_legacy(&written)),
            Spellings::Legacy => true,
        };
        let labels = tries_legacy.then(|| legacy(&written))?;
        self.tests.iter().all(|test| test.holds(&labels)).then_some(labels)
    }
}

/// Gives series with equal labels their exact names. Otherwise Prometheus would mix their points.
pub fn tell_apart(selected: &mut BTreeMap<Bytes, Labels>) {
    let mut alike = BTreeMap::<&Labels, Vec<Bytes>>::new();
    for (name, labels) in &*selected {
        alike.entry(labels).or_default().push(name.clone());
    }
    let names: Vec<Bytes> = alike.into_values().filter(|names| names.len() > 1).flatten().collect();
    for name in names {
        selected.entry(name.clone()).and_modify(|labels| add_exact_name(labels, &name));
    }
}

/// Adds the label with the exact name, unless the legacy labels tell that name.
fn add_exact_name(labels: &mut Labels, name: &[u8]) {
    if name_of(&legacy(labels)).as_bytes() != name {
        let exact = std::str::from_utf8(name).map_or_else(|_| name.escape_ascii().to_string(), str::to_owned);
        labels.insert(EXACT.to_owned(), exact);
    }
}

/// A compiled matcher.
struct Test {
    label: String,
    value: String,
    /// None if the value is compared as it is.
    pattern: Option<Pattern>,
    is_negated: bool,
}

impl Test {
    fn new(Matcher { kind, name, value }: &Matcher, options: Options) -> Result<Self, String> {
        let invalid = |error| format!("the RE2 expression for the label {name:?} is invalid: {error}");
        let pattern = match kind {
            0 | 1 => None,
            2 | 3 => Some(Pattern::text(value, options).map_err(invalid)?),
            _ => return Err(format!("a matcher of kind {kind} is not known")),
        };
        Ok(Self { label: name.clone(), value: value.clone(), pattern, is_negated: kind % 2 == 1 })
    }

    /// A label that a series does not have is an empty text.
    fn holds(&self, labels: &Labels) -> bool {
        let present = labels.get(&self.label).map_or("", String::as_str);
        let fits = self.pattern.as_ref().map_or(present == self.value, |pattern| pattern.matches(present));
        fits != self.is_negated
    }

    /// Whether it asks for a name with `_` that a series with these labels may have in its legacy spelling. A
    /// series that a matcher excludes by its written name must not return under the other one.
    fn may_mean_legacy(&self, written: &Labels) -> bool {
        match &self.label[..] {
            METRIC => !self.is_negated && self.value.contains('_'),
            label => label.contains('_') && !written.contains_key(label),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: [&[u8]; 8] = [
        b"cpu/host-1",
        b"cpu_host_1",
        br#"http.server{job="a"}"#,
        br#"up{job="node",uri="/users/{id}\n"}"#,
        br#"up{service.name="shop"}"#,
        br#"{"up","a=\"b"="c"}"#,
        "zürich".as_bytes(),
        b"z\xff",
    ];

    fn selector(spellings: Spellings, matchers: &[(&str, &str, &str)]) -> Result<Selector, String> {
        let matcher = |(name, how, value): &(&str, &str, &str)| Matcher {
            kind: ["=", "!=", "=~", "!~"].iter().position(|known| known == how).unwrap() as i32,
            name: (*name).to_owned(),
            value: (*value).to_owned(),
        };
        Selector::new(&matchers.iter().map(matcher).collect::<Vec<_>>(), spellings)
    }

    /// The answer to a query, each series as Prometheus prints it.
    fn read(spellings: Spellings, matchers: &[(&str, &str, &str)]) -> Vec<String> {
        let selector = selector(spellings, matchers).unwrap();
        let is_listed =
            |name: &&[u8]| selector.prefixes().iter().any(|prefix| name.starts_with(prefix.as_bytes()));
        let listed = STORED.into_iter().filter(is_listed);
        let mut selected =
            listed.filter_map(|name| Some((Bytes::from(name), selector.select(name)?))).collect();
        tell_apart(&mut selected);
        selected.values().map(name_of).collect()
    }

    #[test]
    fn names_come_back_as_they_were_written() {
        for spellings in [Spellings::Both, Spellings::Utf8] {
            let read = |matchers: &[_]| read(spellings, matchers);
            assert_eq!(read(&[(METRIC, "=", "http.server")]), [r#"http.server{job="a"}"#]);
            assert_eq!(read(&[("service.name", "=", "shop")]), [r#"up{service.name="shop"}"#]);
            assert_eq!(read(&[(METRIC, "=", "up"), ("a=\"b", "=", "c")]), [r#"{"up","a=\"b"="c"}"#]);
            assert_eq!(read(&[(METRIC, "=~", ".+")]).len(), STORED.len());
        }
    }

    #[test]
    fn an_excluded_series_does_not_return_under_its_legacy_name() {
        for (how, value) in [("!=", "shop"), ("!~", "s.*"), ("=", "")] {
            let found = read(Spellings::Both, &[(METRIC, "=", "up"), ("service.name", how, value)]);
            assert!(found.len() == 2 && !found.concat().contains("shop"), "{found:?}");
        }
        assert!(read(Spellings::Both, &[("job", "=", "a"), (METRIC, "!=", "http.server")]).is_empty());
        assert!(read(Spellings::Both, &[(METRIC, "=~", r"z\w+")]).is_empty());
    }

    #[test]
    fn a_legacy_name_finds_every_series_that_has_it() {
        let both = [r#"cpu_host_1{ebla_series="cpu/host-1"}"#, "cpu_host_1"];
        for spellings in [Spellings::Both, Spellings::Legacy] {
            let read = |matchers: &[_]| read(spellings, matchers);
            assert_eq!(read(&[(METRIC, "=", "cpu_host_1")]), both);
            assert_eq!(read(&[(METRIC, "=~", "cpu_.*")]), both);
            assert_eq!(read(&[(METRIC, "=", "cpu_host_1"), (EXACT, "=~", "cpu/host-.")]), both[..1]);
            assert_eq!(read(&[(METRIC, "=", "cpu_host_1"), (EXACT, "=", "")]), both[1..]);
            assert_eq!(read(&[("service_name", "=", "shop")]), [r#"up{service_name="shop"}"#]);
        }
        assert_eq!(read(Spellings::Utf8, &[(METRIC, "=", "cpu_host_1")]), both[1..]);
        assert_eq!(
            read(Spellings::of_user_agent("Prometheus/2.42.0"), &[("job", "=", "a")]),
            [r#"http_server{job="a"}"#]
        );
    }

    #[test]
    fn expressions_are_anchored_and_a_dot_matches_a_line_feed() {
        let count =
            |how, pattern| read(Spellings::Both, &[("job", "=", "node"), ("uri", how, pattern)]).len();
        assert_eq!([count("=~", "/users/{id}."), count("=~", "/users|x"), count("!~", "users")], [1, 0, 1]);
        let error = |pattern| selector(Spellings::Both, &[("a", "=~", pattern)]).err().unwrap();
        assert!(
            error("a)|(b").contains("unexpected )") && error(r"\pL{1000}\pL{1000}").contains("size limit")
        );
    }
}
