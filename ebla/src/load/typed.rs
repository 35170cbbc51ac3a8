//! Rows for a table with a schema: converts cells, makes the key from its columns, and encodes the value.

use super::oddity::Oddity;
use super::row::{Line, Lines, LoadedRow};
use ebla_client::Value;
use ebla_schema::{CellStyle, Datum, Misfit, Schema, members};
use ebla_sql::text::unquoted;
use std::sync::Arc;

/// What the values of a file's rows are.
#[derive(Clone, Copy)]
pub enum Values {
    /// What is to be stored, as in an export.
    Final,
    /// JSON objects.
    Objects,
    /// JSON objects with the cells of a CSV file.
    Cells(CellStyle),
}

pub struct Conversion {
    pub schema: Arc<Schema>,
    pub values: Values,
    /// The field that gives the key. It need not be a column.
    pub key_field: String,
}

impl Conversion {
    /// A misfit is rejected here, because the server would refuse its whole batch.
    pub fn apply(self, lines: Lines) -> Lines {
        Box::new(lines.map(move |line| {
            let Line { number, parsed } = line?;
            let parsed = parsed.and_then(|(row, oddity)| {
                let row =
                    self.row(row).map_err(|misfit| misfit.to_string().replacen("field", "column", 1))?;
                row.check().map(|()| (row, oddity.filter(|oddity| *oddity != Oddity::Missing)))
            });
            Ok(Line { number, parsed })
        }))
    }

    fn row(&self, row: LoadedRow) -> Result<LoadedRow, Misfit> {
        let (schema, Value::Bytes(given)) = (&self.schema, &row.value) else {
            return Err(Misfit::new("", "it is a counter: load it into a table without a schema"));
        };
        let (mut columns, mut others, mut all) = (Vec::new(), serde_json::Map::new(), Vec::new());
        members(given, |name, json| all.push((name, json)));
        let is_only_key =
            |name: &str| name.eq_ignore_ascii_case(&self.key_field) && self.place(name).is_none();
        let has_own_key = all.extract_if(.., |(name, _)| is_only_key(name)).count() > 0;
        for (name, json) in &all {
            let cell = unquoted(json).unwrap_or_default();
            let (place, style) = match (self.values, self.place(name)) {
                (Values::Cells(style), Some(place)) => (place, style),
                (Values::Objects, Some(place))
                    if schema.key().is_some_and(|key| key.columns.iter().any(|part| part.place == place)) =>
                {
                    (place, CellStyle::default())
                }
                (Values::Cells(_), None) if !cell.is_empty() => {
                    others.insert(name.to_string(), cell.into());
                    continue;
                }
                (Values::Final | Values::Objects | Values::Cells(_), _) => continue,
            };
            columns.push((
                place,
                Datum::from_cell(&cell, &schema.fields()[place].kind, style)
                    .map_err(|why| Misfit::new(name, why))?,
            ));
        }
        let value = match self.values {
            Values::Final => return schema.check(Some(&row.key), given).map(|()| row.clone()),
            Values::Cells(_) => schema.encode(
                Some(&schema.encode_json(serde_json::Value::from(others).to_string().as_bytes())?),
                &columns,
            )?,
            Values::Objects if has_own_key => schema.encode_json(ebla_schema::object(all).as_bytes())?,
            Values::Objects => schema.encode_json(given)?,
        };
        let mut values = vec![Datum::Null; schema.fields().len()];
        columns.into_iter().for_each(|(place, value)| values[place] = value);
        let key = schema
            .key()
            .filter(|_| !has_own_key)
            .map_or(Ok(row.key), |pattern| pattern.format(&values).map(Into::into))?;
        schema.check(Some(&key), &value).map(|()| LoadedRow::new(key, value))
    }

    /// A header may differ from its column in case.
    fn place(&self, name: &str) -> Option<usize> {
        self.schema
            .place_of_member(name)
            .or_else(|| self.schema.fields().iter().position(|column| column.name.eq_ignore_ascii_case(name)))
    }
}
