//! Builds SQL. Names come from the model and are quoted, and values are parameters. The table has the alias `t`.

use crate::input::Input;
use crate::model::{Entity, NODE_ID};
use crate::order::NodeId;
use crate::scalar::filter_name;
use crate::widening::is_false;
use crate::{Result, bad_request};
use ebla_kernel::range::KeyRange;
use ebla_schema::Column;
use ebla_sql::Row;

const OPERATORS: [(&str, &str); 14] = [
    ("eq", "="),
    ("neq", "<>"),
    ("lt", "<"),
    ("lte", "<="),
    ("gt", ">"),
    ("gte", ">="),
    ("startsWith", "^@"),
    ("like", "LIKE"),
    ("ilike", "ILIKE"),
    ("regex", "~"),
    ("iregex", "~*"),
    ("contains", "@>"),
    ("containedBy", "<@"),
    ("overlaps", "&&"),
];

pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(crate) fn column(name: &str) -> String {
    format!("t.{}", quoted(name))
}

pub(crate) fn table(entity: &Entity) -> String {
    format!("public.{} AS t", quoted(&entity.outline.name))
}

pub(crate) fn joined(items: impl IntoIterator<Item = String>, separator: &str) -> String {
    items.into_iter().collect::<Vec<_>>().join(separator)
}

/// None without conditions.
pub(crate) fn combined(conditions: impl IntoIterator<Item = String>, operator: &str) -> Option<String> {
    Some(format!("({})", joined(conditions, operator))).filter(|text| text != "()")
}

/// The parameters and conditions of a statement.
#[derive(Clone, Default)]
pub(crate) struct Statement {
    pub values: Vec<Option<String>>,
    pub table_parameter: Option<(Vec<Column>, Vec<Row>)>,
    pub conditions: Vec<String>,
}

impl Statement {
    pub(crate) fn filtered(entity: &Entity, filter: &Input) -> Result<Self> {
        let mut statement = Self::default();
        statement.conditions = statement.filter(entity, filter)?.into_iter().collect();
        Ok(statement)
    }

    pub(crate) fn condition(&self) -> String {
        combined(self.conditions.clone(), " AND ").unwrap_or_else(|| "true".to_owned())
    }

    pub(crate) fn parameter(&mut self, value: Option<String>) -> String {
        self.values.push(value);
        format!("${}", self.values.len())
    }

    /// The table, or the hits of a search in each of these ranges.
    pub(crate) fn source(
        &mut self,
        entity: &Entity,
        search: Option<&str>,
        ranges: &[KeyRange],
    ) -> Result<String> {
        let Some(search) = search else { return Ok(table(entity)) };
        let (name, search) =
            (entity.outline.name.replace('\'', "''"), self.parameter(Some(search.to_owned())));
        let mut parts = Vec::new();
        for range in ranges {
            let prefix = str::from_utf8(range.start())
                .ok()
                .filter(|_| *range == KeyRange::prefix(range.start().clone()));
            let prefix = prefix.ok_or_else(|| {
                bad_request("a search needs rights to separate prefixes: end each with a slash")
            })?;
            let prefix = self.parameter(Some(prefix.to_owned()));
            parts.push(format!("search('{name}', {search}, {prefix})"));
        }
        if let [only] = &parts[..] {
            return Ok(format!("{only} AS t"));
        }
        Ok(format!(
            "({}) AS t",
            joined(parts.iter().map(|it| format!("SELECT *, _key FROM {it}")), " UNION ALL ")
        ))
    }

    /// None for an empty filter, which is ignored.
    fn filter(&mut self, entity: &Entity, filter: &Input) -> Result<Option<String>> {
        let mut all = Vec::new();
        for (name, operand) in filter.members() {
            match (entity.column(name).ok().filter(|it| filter_name(&it.kind).is_some()), &name[..]) {
                (Some(column), _) => {
                    all.extend(operand.members().iter().map(|(op, value)| self.test(column, op, value)))
                }
                (None, NODE_ID) => {
                    all.extend(operand.members().get("eq").map(|id| self.node(entity, id)).transpose()?)
                }
                (None, "not") => {
                    all.extend(self.filter(entity, operand)?.map(|inner| format!("NOT {inner}")))
                }
                (None, _) if is_false(name, operand) => all.push("false".to_owned()),
                (None, _) => {
                    let parts: Vec<_> =
                        operand.items().iter().map(|it| self.filter(entity, it)).collect::<Result<_>>()?;
                    all.extend(combined(
                        parts.into_iter().flatten(),
                        if name == "or" { " OR " } else { " AND " },
                    ));
                }
            }
        }
        Ok(combined(all, " AND "))
    }

    fn test(&mut self, Column { name, kind, .. }: &Column, operator: &str, value: &Input) -> String {
        let name = column(name);
        match OPERATORS.iter().find(|(known, _)| *known == operator) {
            _ if *value == Input::Null => "NULL".to_owned(),
            Some((_, sign)) => format!("{name} {sign} {}", self.parameter(value.parameter(kind))),
            None if operator == "in" => {
                let items =
                    combined(value.items().iter().map(|item| self.parameter(item.parameter(kind))), ", ");
                items.map_or_else(|| "false".to_owned(), |items| format!("{name} IN {items}"))
            }
            None if value.text() == Some("NULL") => format!("{name} IS NULL"),
            None => format!("{name} IS NOT NULL"),
        }
    }

    /// The condition for the row with a node id.
    pub(crate) fn node(&mut self, entity: &Entity, id: &Input) -> Result<String> {
        let NodeId { table, key } = NodeId::parse(id)?;
        if table != entity.outline.name || key.len() != entity.key.len() {
            return Err(bad_request(format!("the nodeId is not one of {}: read it again", entity.name)));
        }
        Ok(self.key(entity, key))
    }

    /// The condition for the row with a primary key.
    pub(crate) fn key(
        &mut self,
        entity: &Entity,
        values: impl IntoIterator<Item = Option<String>>,
    ) -> String {
        let parts = entity.key.iter().zip(values);
        joined(
            parts.map(|((_, it), value)| format!("{} = {}", column(&it.name), self.parameter(value))),
            " AND ",
        )
    }
}
