//! A metric with its labels as the name of a series: `up{instance="a:9100",job="node"}`.
//!
//! Names of metrics and labels stand there as they are. Where a `{` or `"` in one of them would make that
//! ambiguous, all names are quoted, as Prometheus 3 does: `{"a{b","job"="node"}`.

use std::collections::BTreeMap;

/// What a name in the quoted form begins with.
pub const QUOTED: &str = "{\"";

/// The label that has the metric.
pub const METRIC: &str = "__name__";

/// The label that has the exact name of a series, where the others do not tell it.
pub const EXACT: &str = "ebla_series";

/// Labels by name, the metric among them.
pub type Labels = BTreeMap<String, String>;

/// The name of a series. The same labels always give the same one, and other labels another one. To Prometheus a
/// label without a value is none.
pub fn name_of(labels: &Labels) -> String {
    let present = || labels.iter().filter(|(_, value)| !value.is_empty());
    let others = || present().filter(|(label, _)| *label != METRIC);
    let metric = labels.get(METRIC).map_or("", String::as_str);
    let mut name = metric.to_owned();
    let mut separator = '{';
    for (label, value) in others() {
        name.push(separator);
        name.push_str(label);
        name.push('=');
        push_quoted(&mut name, value);
        separator = ',';
    }
    if separator == ',' {
        name.push('}');
    }
    let is_clear = !metric.contains('{') && !others().any(|(label, _)| label.contains('"'));
    let reads_back = || {
        let back = labels_of(&name).into_iter().filter(|(_, value)| !value.is_empty());
        back.eq(present().map(|(label, value)| (label.clone(), value.clone())))
    };
    if is_clear || reads_back() {
        return name;
    }
    let mut name = "{".to_owned();
    push_quoted(&mut name, metric);
    for (label, value) in others() {
        name.push(',');
        push_quoted(&mut name, label);
        name.push('=');
        push_quoted(&mut name, value);
    }
    name + "}"
}

fn push_quoted(name: &mut String, text: &str) {
    name.push('"');
    for character in text.chars() {
        match character {
            '\\' => name.push_str("\\\\"),
            '"' => name.push_str("\\\""),
            '\n' => name.push_str("\\n"),
            _ => name.push(character),
        }
    }
    name.push('"');
}

/// The labels of a series. A name that none of them gives is a metric by itself.
pub fn labels_of(name: &str) -> Labels {
    let labels = read_quoted(name).or_else(|| read(name));
    labels.unwrap_or_else(|| Labels::from([(METRIC.to_owned(), name.to_owned())]))
}

/// Labels as Prometheus 2 can name them: a `_` stands in place of each character that it refuses. Where two labels
/// get the same name, one that had it before keeps it.
pub fn legacy(labels: &Labels) -> Labels {
    let mut renamed = Labels::new();
    for (label, value) in labels {
        let value = if label == METRIC { plain(value, "_:") } else { value.clone() };
        let name = plain(label, "_");
        if name == *label || (name != METRIC && !labels.contains_key(&name)) {
            renamed.insert(name, value);
        }
    }
    renamed
}

/// A name of letters, digits behind the first place, and these other characters.
fn plain(name: &str, others: &str) -> String {
    let fits = |at: usize, character: char| {
        character.is_ascii_alphabetic()
            || others.contains(character)
            || (at > 0 && character.is_ascii_digit())
    };
    if name.is_empty() {
        return "_".to_owned();
    }
    name.char_indices().map(|(at, character)| if fits(at, character) { character } else { '_' }).collect()
}

fn read(name: &str) -> Option<Labels> {
    let (metric, mut rest) = name.split_once('{')?;
    let mut labels = Labels::from([(METRIC.to_owned(), metric.to_owned())]);
    loop {
        let (label, quoted) = rest.split_once("=\"")?;
        let (value, after) = unquoted(quoted)?;
        labels.insert(label.to_owned(), value);
        match after {
            "}" => return Some(labels),
            _ => rest = after.strip_prefix(',')?,
        }
    }
}

fn read_quoted(name: &str) -> Option<Labels> {
    let (metric, mut rest) = unquoted(name.strip_prefix(QUOTED)?)?;
    let mut labels = Labels::from([(METRIC.to_owned(), metric)]);
    while rest != "}" {
        let (label, after) = unquoted(rest.strip_prefix(",\"")?)?;
        let (value, after) = unquoted(after.strip_prefix("=\"")?)?;
        labels.insert(label, value);
        rest = after;
    }
    Some(labels)
}

/// A quoted text up to its end, and what follows.
fn unquoted(text: &str) -> Option<(String, &str)> {
    let (mut value, mut characters) = (String::new(), text.char_indices());
    loop {
        match characters.next()? {
            (at, '"') => return Some((value, &text[at + 1..])),
            (_, '\\') => value.push(match characters.next()?.1 {
                'n' => '\n',
                same @ ('\\' | '"') => same,
                _ => return None,
            }),
            (_, character) => value.push(character),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn labels(given: &[(&str, &str)]) -> Labels {
        given.iter().map(|(label, value)| ((*label).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn names_are_those_that_prometheus_prints() {
        let up = labels(&[("job", "node"), (METRIC, "up"), ("instance", "a:9100"), ("empty", "")]);
        assert_eq!(name_of(&up), r#"up{instance="a:9100",job="node"}"#);
        assert_eq!(name_of(&labels(&[(METRIC, "up")])), "up");
        for other in ["cpu/host-1", "a{", "a{b}", "a{b=\"c\"} ", "a{b=\"\\x\"}"] {
            assert_eq!(labels_of(other), labels(&[(METRIC, other)]));
        }
    }

    #[test]
    fn only_ambiguous_names_are_quoted() {
        for (given, name) in [
            (&[(METRIC, "http.server"), ("k8s.pod/ü", "a")][..], r#"http.server{k8s.pod/ü="a"}"#),
            (&[(METRIC, "cpu"), ("\"host\"", "a")], r#"cpu{"host"="a"}"#),
            (&[(METRIC, "a{b")], "a{b"),
            (&[(METRIC, "a{b"), ("c", "d")], r#"{"a{b","c"="d"}"#),
            (&[(METRIC, r#"a{b="c"}"#)], r#"{"a{b=\"c\"}"}"#),
        ] {
            assert_eq!((name_of(&labels(given)), labels_of(name)), (name.to_owned(), labels(given)));
        }
    }

    #[test]
    fn prometheus_2_gets_names_that_it_takes() {
        let legacy_of = |name| legacy(&labels_of(name));
        for (name, metric) in [("cpu/host-1", "cpu_host_1"), ("5xx:rate", "_xx:rate"), ("up_1", "up_1")] {
            assert_eq!(legacy_of(name), labels(&[(METRIC, metric)]));
        }
        let labelled = legacy_of(r#"my room_temp{com.docker:id="a-b"}"#);
        assert_eq!(labelled, labels(&[(METRIC, "my_room_temp"), ("com_docker_id", "a-b")]));
        let clashing = legacy_of(r#"up{="x",..name..="y",a_b="1",a~b="2"}"#);
        assert_eq!(clashing, labels(&[(METRIC, "up"), ("_", "x"), ("a_b", "1")]));
    }

    proptest! {
        #[test]
        fn labels_come_back(
            metric in r#"[a.é{}",=\\\n]{1,6}"#,
            all in proptest::collection::btree_map(r#"[a.é{}",=\\\n]{0,4}"#, r#"[a{}",=\\\n]{1,4}"#, 0..4),
        ) {
            let mut labels: Labels = all;
            labels.insert(METRIC.to_owned(), metric);
            prop_assert_eq!(labels_of(&name_of(&labels)), labels);
        }
    }
}
