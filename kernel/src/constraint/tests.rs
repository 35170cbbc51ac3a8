//! Compares derived commits with a model: a table whose rows have a unique value, and may refer to such a value.

use super::*;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};

/// The unique value and the reference.
type Row = (u8, Option<u8>);
type Rows = BTreeMap<u8, Row>;
/// Whether it truncates, and the rows that it sets or deletes.
type Commit = (bool, BTreeMap<u8, Option<Row>>);
type Bug = fn(&mut Derived<'_>);

fn entry(id: u64, rest: &[u8]) -> Bytes {
    [entries_of(id).start(), rest].concat().into()
}

fn referred(values: &[u8]) -> Claim {
    Claim::Referred { child: "t".into(), prefix: entry(2, values) }
}

fn claims(key: u8, (own, reference): Row) -> Vec<Claim> {
    let refers =
        |to| Claim::Refers { entry: entry(2, &[to, key]), parent: Some(("t".into(), entry(1, &[to]))) };
    [Claim::Unique(entry(1, &[own])), referred(&[own])].into_iter().chain(reference.map(refers)).collect()
}

fn entries(rows: &Rows) -> BTreeMap<Bytes, Bytes> {
    let all =
        rows.iter().flat_map(|(key, row)| claims(*key, *row).into_iter().map(move |claim| (claim, *key)));
    all.filter_map(|(claim, key)| Some((claim.entry()?.clone(), vec![key].into()))).collect()
}

fn is_valid(rows: &Rows) -> bool {
    let values: BTreeSet<_> = rows.values().map(|row| row.0).collect();
    values.len() == rows.len() && rows.values().filter_map(|row| row.1).all(|to| values.contains(&to))
}

/// The entries after a commit; none if it is refused.
fn commit(rows: &Rows, (truncates, changes): &Commit, bug: Bug) -> Option<BTreeMap<Bytes, Bytes>> {
    let rewrite = |(key, new): (&u8, &Option<Row>)| {
        let before = rows.get(key).filter(|_| !truncates).map(|row| claims(*key, *row)).unwrap_or_default();
        (vec![*key].into(), Rewrite { before, after: new.map(|row| claims(*key, row)) })
    };
    let writes = Writes {
        truncation: truncates.then(|| vec![referred(&[])]),
        rows: changes.iter().map(rewrite).collect(),
    };
    let (tables, mut stored) = ([("t".to_owned(), writes)].into(), entries(rows));
    let mut derived = derive(&tables).ok()?;
    bug(&mut derived);
    for (_, span, test, _) in derived.checks {
        (stored.keys().any(|key| span.contains(key)) == (test == Test::Exists)).then_some(())?;
    }
    stored.retain(|_, _| !truncates);
    for (Op { condition, action }, _) in derived.ops {
        (stored.remove(action.route_key()).is_none() || condition.is_none()).then_some(())?;
        if let Action::Set { key, value, .. } = action {
            stored.insert(key, value);
        }
    }
    Some(stored)
}

fn agrees_with_the_model(bug: Bug) -> bool {
    let row = prop::option::weighted(0.7, (0..4_u8, prop::option::of(0..4_u8)));
    let commits = prop::collection::vec(
        (prop::bool::weighted(0.1), prop::collection::btree_map(0..4_u8, row, 1..4)),
        20,
    );
    let config = Config {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 0,
        ..Config::default()
    };
    let run = |commits: Vec<Commit>| {
        let mut rows = Rows::new();
        for next in &commits {
            let mut wanted = rows.clone();
            wanted.retain(|key, _| !next.0 && !next.1.contains_key(key));
            wanted.extend(next.1.iter().filter_map(|(key, row)| Some((*key, (*row)?))));
            prop_assert_eq!(commit(&rows, next, bug), is_valid(&wanted).then(|| entries(&wanted)));
            rows = if is_valid(&wanted) { wanted } else { rows };
        }
        Ok(())
    };
    TestRunner::new(config).run(&commits, run).is_ok()
}

#[test]
fn exactly_the_valid_commits_pass() {
    assert!(agrees_with_the_model(|_| ()));
}

#[test]
fn every_seeded_bug_is_found() {
    let bugs: [(&str, Bug); 4] = [
        ("u1: entries stay", |it| it.ops.retain(|(op, _)| matches!(op.action, Action::Set { .. }))),
        ("u2: entries are overwritten", |it| it.ops.iter_mut().for_each(|(op, _)| op.condition = None)),
        ("u3: parents are not checked", |it| it.checks.retain(|check| check.2 != Test::Exists)),
        ("u3: children are not checked", |it| it.checks.retain(|check| check.2 != Test::Empty)),
    ];
    for (name, bug) in bugs {
        assert!(!agrees_with_the_model(bug), "{name}");
    }
}
