//! Names the fields that a migration leaves out, as paths such as `home.city`.

use crate::column::{Fields, Type};
use crate::json::{elements, members};
use crate::limits::LEFT_OUT_NAMES_MAX;
use crate::schema::Schema;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Scan};
use ebla_kernel::range::KeyRange;
use futures::TryStreamExt as _;
use std::collections::BTreeSet;

/// Whether a schema stores members that it does not declare.
pub(crate) fn takes_any(schema: &Schema) -> bool {
    schema.is_open && schema.message().is_none()
}

/// The column of `new` that takes a field. Its JSON name counts too, unless `old` has both.
pub(crate) fn place_in(old: Option<&Schema>, new: &Schema, name: &str) -> Option<usize> {
    let is_free =
        |place: &usize| old.is_none_or(|old| old.fields().place(&new.fields()[*place].name).is_none());
    new.fields().place(name).or_else(|| new.place_of_member(name).filter(is_free))
}

/// The fields of `table` that `new` lacks. It looks for undeclared ones in up to so many `rows`.
///
/// # Errors
/// If the table or its schema cannot be read.
pub async fn left_out(
    client: &Client,
    table: &str,
    new: &Schema,
    mut rows: u64,
) -> Result<Vec<String>, Error> {
    let old = Schema::of(&*client.internal().current_table(table).await?)?;
    let mut found = LeftOut { old: old.as_ref(), new, paths: BTreeSet::new() };
    old.iter().for_each(|old| found.declared("", old.fields(), new.fields()));
    if old.as_ref().is_none_or(|old| old.is_open) {
        // One scan for each tablet, so that a large table does not outlast the retention.
        for range in client.internal().tablet_ranges(table, &KeyRange::all()).await? {
            let scan = Scan::range(range.start().clone(), range.end().cloned().unwrap_or_default());
            let mut scan = client.scan(table, Scan { limit: Some(rows), ..scan })?;
            while let Some(row) = scan.try_next().await? {
                found.row(&row.value.into_bytes());
                rows = rows.saturating_sub(1);
            }
        }
    }
    Ok(found.paths.into_iter().collect())
}

struct LeftOut<'a> {
    old: Option<&'a Schema>,
    new: &'a Schema,
    paths: BTreeSet<String>,
}

impl LeftOut<'_> {
    fn note(&mut self, path: String) {
        let fits = self.paths.len() < LEFT_OUT_NAMES_MAX || self.paths.contains(&path);
        self.paths.insert(if fits { path } else { "...".to_owned() });
    }

    fn place(&self, prefix: &str, to: &Fields, name: &str) -> Option<usize> {
        if prefix.is_empty() { place_in(self.old, self.new, name) } else { to.place(name) }
    }

    fn declared(&mut self, prefix: &str, from: &Fields, to: &Fields) {
        for column in from.iter() {
            let path = format!("{prefix}{}", column.name);
            match self.place(prefix, to, &column.name).map(|place| structs(&column.kind, &to[place].kind)) {
                None => self.note(path),
                Some(Some((from, to))) => self.declared(&(path + "."), from, to),
                Some(None) => {}
            }
        }
    }

    fn row(&mut self, value: &[u8]) {
        let new = self.new;
        match self.old {
            Some(old) if old.message().is_some() => {
                let is_copied = |path: &String| {
                    path.split_once('.').is_some_and(|(column, _)| old.same_message(new, column).is_some())
                };
                let unread = old
                    .check(None, value)
                    .err()
                    .is_none_or(|misfit| misfit.is_missing())
                    .then(|| old.unread(value).fields);
                unread.into_iter().flatten().filter(|path| !is_copied(path)).for_each(|path| self.note(path));
            }
            _ if takes_any(new) => {}
            old => self.undeclared("", value, (old.map_or(&Fields::default(), Schema::fields), new.fields())),
        }
    }

    fn undeclared(&mut self, prefix: &str, json: &[u8], (from, to): (&Fields, &Fields)) {
        members(json, |name, json| match (from.place(&name), self.place(prefix, to, &name)) {
            (None, None) if !from.is_removed(&name) => self.note(format!("{prefix}{name}")),
            (Some(old), Some(new)) => {
                self.within(&format!("{prefix}{name}."), json, (&from[old].kind, &to[new].kind))
            }
            _ => {}
        });
    }

    fn within(&mut self, prefix: &str, json: &str, kinds: (&Type, &Type)) {
        match kinds {
            (Type::Array(from), Type::Array(to)) => {
                elements(json).for_each(|item| self.within(prefix, item, (from, to)))
            }
            (Type::Struct(from), Type::Struct(to)) => self.undeclared(prefix, json.as_bytes(), (from, to)),
            _ => {}
        }
    }
}

/// The fields of two structs, which may lie within arrays.
fn structs<'t>(from: &'t Type, to: &'t Type) -> Option<(&'t Fields, &'t Fields)> {
    match (from, to) {
        (Type::Array(from), Type::Array(to)) => structs(from, to),
        (Type::Struct(from), Type::Struct(to)) => Some((from, to)),
        _ => None,
    }
}
