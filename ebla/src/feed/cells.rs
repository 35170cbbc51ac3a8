//! Changes of wide rows, as a watch prints them.

use crate::output::{Field, Notation};
use bytes::Bytes;
use ebla_client::Hlc;
use ebla_wide::{Mutation, Time};
use serde_json::Value as Json;

/// What one commit has changed in a row.
pub struct ChangedRow {
    pub key: Bytes,
    pub mutations: Vec<Mutation>,
    pub ts: Hlc,
}

/// One mutation, for printing.
enum Shown<'a> {
    /// Column, time and value.
    Set(Vec<u8>, i64, &'a [u8]),
    /// A column with a range of times, or a family.
    Deleted(Vec<u8>, Option<(i64, Option<i64>)>),
    AllDeleted,
}

impl ChangedRow {
    pub fn object(&self, notation: Notation) -> Json {
        let time = |name, time_us: i64| (name, Field::Other(time_us.to_string().into()));
        let (mut cells, mut deleted, mut replaces) = (Vec::new(), Vec::new(), false);
        for shown in self.shown() {
            match shown {
                Shown::Set(column, time_us, value) => cells.push(notation.object(vec![
                    ("column", Field::Bytes(&column)),
                    time("time_us", time_us),
                    ("value", Field::Bytes(value)),
                ])),
                Shown::Deleted(column, times) => {
                    let mut fields = vec![("column", Field::Bytes(&column))];
                    fields.extend(times.map(|(from_us, _)| time("from_us", from_us)));
                    fields.extend(times.and_then(|(_, to_us)| Some(time("to_us", to_us?))));
                    deleted.push(notation.object(fields));
                }
                Shown::AllDeleted => replaces = true,
            }
        }
        let mut fields = vec![("type", Field::Other("set".into())), ("key", Field::Bytes(&self.key))];
        fields.extend(replaces.then_some(("replaces", Field::Other(true.into()))));
        fields.extend([
            ("deleted", Field::Other(deleted.into())),
            ("cells", Field::Other(cells.into())),
            ("ts", Field::Other(self.ts.0.to_string().into())),
        ]);
        notation.object(fields)
    }

    /// A line for each mutation, with tabs between its fields.
    pub fn lines(&self, notation: Notation) -> Vec<String> {
        let key = notation.text(&self.key);
        let line = |shown| match shown {
            Shown::Set(column, time_us, value) => {
                format!("set\t{key}\t{}\t{time_us}\t{}", notation.text(&column), notation.cell_text(value))
            }
            Shown::Deleted(column, Some((from_us, to_us))) => {
                let to_us = to_us.map_or("the end".to_owned(), |to_us| to_us.to_string());
                format!("delete\t{key}\t{}\t{from_us} .. {to_us}", notation.text(&column))
            }
            Shown::Deleted(family, None) => format!("delete\t{key}\t{}", notation.text(&family)),
            Shown::AllDeleted => format!("delete\t{key}"),
        };
        self.shown().map(line).collect()
    }

    fn shown(&self) -> impl Iterator<Item = Shown<'_>> {
        let column = |family: &str, qualifier: &[u8]| [family.as_bytes(), b":", qualifier].concat();
        self.mutations.iter().filter_map(move |mutation| match mutation {
            Mutation::Set { family, qualifier, time: Time::Exact(time_us), value } => {
                Some(Shown::Set(column(family, qualifier), *time_us, value))
            }
            Mutation::DeleteColumn { family, qualifier, from_us, to_us } => {
                Some(Shown::Deleted(column(family, qualifier), Some((*from_us, *to_us))))
            }
            Mutation::DeleteFamily(family) => Some(Shown::Deleted(family.clone().into(), None)),
            Mutation::DeleteRow => Some(Shown::AllDeleted),
            _ => None,
        })
    }
}
