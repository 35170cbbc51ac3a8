//! The rows of SQL's catalog are facts that meet their columns by name, so the compiler cannot check them.

use ebla_tidy::{check, files, read};
use std::collections::BTreeSet;

/// The declarations of the tables, and the code that makes their rows.
fn catalog() -> (String, String) {
    let is_of_sql = |path: &String| path.starts_with("layers/sql/src/");
    let tables = files("tables.txt").into_iter().find(is_of_sql).expect("the catalog declares its tables");
    let sources = files(".rs").into_iter().filter(is_of_sql).map(|path| read(&path));
    let makes_rows = |code: &String| code.contains("facts! {") && !code.contains("macro_rules! facts");
    (read(&tables), sources.filter(makes_rows).collect())
}

/// The names in all calls of `facts!`.
fn facts(code: &str) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for call in code.split("facts! {").skip(1) {
        let mut depth = 0;
        for (place, c) in call.char_indices() {
            match c {
                '}' if depth == 0 => break,
                '{' | '(' => depth += 1,
                '}' | ')' => depth -= 1,
                ':' if depth == 0 && call[place..].starts_with(": ") => {
                    names.extend(call[..place].split_whitespace().next_back());
                }
                _ => {}
            }
        }
    }
    names
}

fn columns(table: &str) -> impl Iterator<Item = &str> {
    table.split([':', ',']).skip(1)
}

fn name(declaration: &str) -> &str {
    declaration.split_whitespace().next().unwrap_or_default()
}

#[test]
fn every_fact_has_a_column() {
    let (tables, code) = catalog();
    let declared: BTreeSet<_> = tables.lines().flat_map(columns).map(name).collect();
    check(facts(&code).difference(&declared).map(|fact| format!("no catalog table has {fact}")).collect());
}

/// A table that the code does not name has no rows. Debug builds also check each row.
#[test]
fn every_column_has_a_fact_or_a_default() {
    let (tables, code) = catalog();
    let (known, mut complaints) = (facts(&code), Vec::new());
    assert!(known.contains("relname"));
    for table in tables.lines().filter(|table| code.contains(&format!("{:?}", name(table)))) {
        let unset = columns(table).filter(|column| !column.contains(" = ") && !known.contains(name(column)));
        complaints.extend(unset.map(|column| format!("{}.{} needs a default", name(table), name(column))));
    }
    check(complaints);
}
