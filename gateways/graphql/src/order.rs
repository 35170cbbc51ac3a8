//! Total orders, and positions in them. Cursors and node ids are JSON arrays in base64, as in pg_graphql.

use crate::input::Input;
use crate::model::{Entity, KEY};
use crate::scalar::is_ordered;
use crate::statement::{Statement, column, combined, joined};
use crate::{Result, bad_request};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ebla_client::Error;
use ebla_sql::text::unquoted;
use serde_json::value::RawValue;

/// Some JSON values as the JSON string of a cursor or a node id.
pub(crate) fn encode(values: impl IntoIterator<Item = String>) -> String {
    format!("\"{}\"", BASE64_STANDARD.encode(format!("[{}]", joined(values, ", "))))
}

pub(crate) fn decode(input: &Input) -> Option<Vec<Option<String>>> {
    let json = BASE64_STANDARD.decode(input.text()?).ok()?;
    Some(serde_json::from_slice::<Vec<&RawValue>>(&json).ok()?.iter().map(|it| unquoted(it.get())).collect())
}

pub(crate) fn foreign_cursor() -> Error {
    bad_request("the cursor is not from this collection in this order: begin with the first page")
}

pub(crate) struct NodeId {
    pub table: String,
    pub key: Vec<Option<String>>,
}

impl NodeId {
    pub(crate) fn parse(input: &Input) -> Result<Self> {
        match decode(input).as_deref() {
            Some([Some(schema), Some(table), key @ ..]) if schema == "public" => {
                Ok(Self { table: table.clone(), key: key.to_vec() })
            }
            _ => Err(bad_request("the nodeId is malformed: give the nodeId of a row")),
        }
    }
}

#[derive(Clone)]
struct SortKey {
    name: String,
    is_descending: bool,
    /// None if it is never NULL.
    nulls_first: Option<bool>,
    /// Its type has no order.
    as_text: bool,
}

impl SortKey {
    fn ascending(name: &str, not_null: bool) -> Self {
        Self {
            name: name.to_owned(),
            is_descending: false,
            nulls_first: (!not_null).then_some(false),
            as_text: false,
        }
    }
}

#[derive(Clone)]
pub(crate) struct Order(Vec<SortKey>);

impl Order {
    /// The score of a search and the key break ties. In a view, all columns do.
    pub(crate) fn new(entity: &Entity, order_by: &Input, is_search: bool) -> Result<Self> {
        let mut keys = Vec::new();
        for item in order_by.items() {
            let mut given =
                item.members().iter().filter_map(|(name, direction)| Some((name, direction.text()?)));
            if let Some((name, direction)) = given.next() {
                let column = entity.column(name)?;
                let (is_descending, nulls_first) =
                    (direction.starts_with("Desc"), (!column.not_null).then(|| direction.ends_with("First")));
                keys.push(SortKey { name: column.name.clone(), is_descending, nulls_first, as_text: false });
            }
            if given.next().is_some() {
                return Err(bad_request(
                    "an element of `orderBy` has several columns: write [{a: ...}, {b: ...}]",
                ));
            }
        }
        keys.extend(is_search.then(|| SortKey { is_descending: true, ..SortKey::ascending("_score", true) }));
        for (_, column) in if entity.is_table() { &entity.key } else { &entity.columns } {
            if !entity.is_table() || column.name != KEY {
                keys.push(SortKey {
                    as_text: !is_ordered(&column.kind),
                    ..SortKey::ascending(&column.name, column.not_null)
                });
            }
        }
        // A key may be no text, and one that does not fit its columns is read as NULL.
        if entity.key.iter().any(|(_, column)| !column.not_null) {
            keys.push(SortKey::ascending(if is_search { KEY } else { "_key_bytes" }, !is_search));
        }
        let mut seen = std::collections::HashSet::new();
        keys.retain(|key| seen.insert(key.name.clone()));
        Ok(Self(keys))
    }

    pub(crate) fn columns(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|key| &key.name[..])
    }

    pub(crate) fn reversed(&self) -> Self {
        let reversed = |key: &SortKey| SortKey {
            is_descending: !key.is_descending,
            nulls_first: key.nulls_first.map(|it| !it),
            ..key.clone()
        };
        Self(self.0.iter().map(reversed).collect())
    }

    pub(crate) fn sql(&self) -> String {
        let text = |key: &SortKey| {
            let (cast, direction) =
                (if key.as_text { "::text" } else { "" }, if key.is_descending { " DESC" } else { "" });
            let nulls =
                key.nulls_first.map_or("", |first| if first { " NULLS FIRST" } else { " NULLS LAST" });
            format!("{}{cast}{direction}{nulls}", column(&key.name))
        };
        joined(self.0.iter().map(text), ", ")
    }

    /// Restricts a statement to the rows after a cursor, if one is given.
    pub(crate) fn seek(&self, statement: &mut Statement, cursor: &Input, is_inclusive: bool) -> Result<()> {
        if *cursor == Input::Null {
            return Ok(());
        }
        let values =
            decode(cursor).filter(|values| values.len() == self.0.len()).ok_or_else(foreign_cursor)?;
        let mut rest = is_inclusive.to_string();
        for (key, value) in self.0.iter().zip(values).rev() {
            let (name, sign) = (column(&key.name), if key.is_descending { "<" } else { ">" });
            let mut later = Vec::new();
            if value.is_some() {
                let value = statement.parameter(value);
                later.extend([format!("{name} {sign} {value}"), format!("{name} = {value} AND {rest}")]);
                later.extend((key.nulls_first == Some(false)).then(|| format!("{name} IS NULL")));
            } else {
                later.push(format!("{name} IS NULL AND {rest}"));
                later.extend((key.nulls_first == Some(true)).then(|| format!("{name} IS NOT NULL")));
            }
            rest = combined(later, " OR ").unwrap_or_default();
        }
        statement.conditions.push(rest);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_cursor_reads_back_only_whole(values: Vec<Option<String>>, cut: prop::sample::Index) {
            let cursor = encode(values.iter().map(|value| serde_json::json!(value).to_string()));
            let cursor = cursor.trim_matches('"');
            prop_assert_eq!(decode(&Input::Text(cursor.into())), Some(values));
            prop_assert_eq!(decode(&Input::Text(cursor[..cut.index(cursor.len())].into())), None);
        }
    }
}
