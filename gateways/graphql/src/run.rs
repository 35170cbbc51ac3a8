//! Runs the statements of one request. A relation is one join with the keys of all its parents.

use crate::Result;
use crate::catalog::{Api, bug};
use crate::document::{Field, Operation};
use crate::limits::{ROWS_BYTES_MAX, ROWS_MAX, STATEMENTS_MAX, check};
use crate::model::{Entity, NODE_ID, Relation};
use crate::objects::Objects;
use crate::order::encode;
use crate::scalar::{self, string};
use crate::statement::{Statement, column, joined, quoted, table};
use ebla_client::Hlc;
use ebla_schema::{Column, Datum, Type};
use ebla_sql::{Row, Session, TABLE_PARAMETER};
use futures::future::BoxFuture;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

pub(crate) struct Run<'a> {
    pub api: &'a Api,
    pub session: Session,
    statements: usize,
    rows: usize,
    bytes: usize,
}

/// The result of a statement.
#[derive(Default)]
pub(crate) struct Rows {
    pub columns: Arc<[Column]>,
    pub rows: Vec<Row>,
    pub changed: usize,
}

impl Rows {
    pub(crate) fn places<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Result<Vec<usize>> {
        let place = |name| self.columns.iter().position(|it| it.name == name);
        names.into_iter().map(|name| place(name).ok_or_else(|| bug(format!("{name} was not read")))).collect()
    }

    pub(crate) fn json(&self, row: &Row, places: &[usize]) -> Vec<String> {
        places.iter().map(|at| row[*at].json(&self.columns[*at].kind)).collect()
    }
}

/// The number in a column that a statement has added after those of the table.
pub(crate) fn number(row: &Row, from_end: usize) -> usize {
    if let Some(Datum::Integer(number)) = row.iter().nth_back(from_end) { *number as usize } else { 0 }
}

/// The distinct keys of the rows from which a relation starts. A statement joins them as `p`, and `p.n` is their place.
pub(crate) struct Parents<'a> {
    relation: &'a Relation,
    columns: Vec<Column>,
    pub keys: Vec<Row>,
}

impl Parents<'_> {
    pub(crate) fn join(&self, statement: &mut Statement, source: &str) -> String {
        statement.table_parameter = Some((self.columns.clone(), self.keys.clone()));
        let equal = self
            .relation
            .target_columns
            .iter()
            .enumerate()
            .map(|(at, name)| format!("{} = p.k{at}", column(name)));
        format!("{} AS p JOIN {source} ON {}", quoted(TABLE_PARAMETER), joined(equal, " AND "))
    }
}

/// The select list for some fields of an entity's type, and further columns. It is empty or ends with a comma.
pub(crate) fn selected<'a>(
    entity: &'a Entity,
    nodes: impl IntoIterator<Item = &'a Field>,
    mut names: BTreeSet<&'a str>,
) -> String {
    for Field { name, .. } in nodes.into_iter().flat_map(|node| &node.fields) {
        names.extend(entity.column(name).map(|it| &it.name[..]));
        names.extend(entity.relation(name).into_iter().flat_map(|it| &it.columns).map(String::as_str));
        names.extend(entity.key.iter().filter(|_| name == NODE_ID).map(|(_, it)| &it.name[..]));
    }
    names.into_iter().map(|name| column(name) + ", ").collect()
}

fn size(value: &Datum<'_>) -> usize {
    size_of_val(value)
        + match value {
            Datum::Text(text) => text.len(),
            Datum::Bytes(bytes) => bytes.len(),
            Datum::List(items) => items.iter().map(size).sum(),
            _ => 0,
        }
}

impl<'a> Run<'a> {
    pub(crate) fn new(api: &'a Api, mut session: Session) -> Self {
        session.confine(Arc::clone(&api.confinement));
        Self { api, session, statements: 0, rows: 0, bytes: 0 }
    }

    pub(crate) fn entity(&self, field: &Field) -> Result<&'a Entity> {
        self.api.model.of_type(&field.type_name).ok_or_else(|| bug(format!("{} has no table", field.name)))
    }

    pub(crate) async fn fetch(&mut self, sql: &str, statement: Statement) -> Result<Rows> {
        self.statements += 1;
        check(self.statements, STATEMENTS_MAX, "statements")?;
        self.session.report(sql);
        let mut answer = self.session.run_text(sql, statement.values, statement.table_parameter).await?;
        let mut rows = Vec::new();
        while let Some(row) = answer.next_row().await? {
            self.rows += 1;
            self.bytes += row.iter().map(size).sum::<usize>();
            check(self.rows, ROWS_MAX, "rows")?;
            check(self.bytes, ROWS_BYTES_MAX, "bytes of rows")?;
            rows.push(row);
        }
        Ok(Rows { columns: Arc::clone(&answer.columns), rows, changed: answer.changed.unwrap_or(0) as usize })
    }

    pub(crate) async fn query(
        &mut self,
        Operation { root, introspected, .. }: &Operation,
        at: Hlc,
    ) -> Result<Vec<String>> {
        let mut data = Objects::new(root, 1);
        for field in &root.fields {
            match field.name.as_str() {
                "__typename" => data.add_type(field),
                "__schema" | "__type" => data
                    .add(field, [serde_json::to_string(&introspected.get(field.key.as_str())).map_err(bug)?]),
                "readTimestamp" => data.add(field, [format!("\"{}\"", at.0)]),
                // The id names no table that the caller may read.
                "node" if field.type_name == "Node" => data.add(field, ["null"]),
                name if name.ends_with("Collection") => data.add(field, self.connections(field, None).await?),
                _ => data.add(field, self.by_key(field).await?),
            }?;
        }
        Ok(data.finish())
    }

    async fn by_key(&mut self, field @ Field { arguments, .. }: &Field) -> Result<Vec<String>> {
        let (entity, mut statement) = (self.entity(field)?, Statement::default());
        let condition = match field.name.as_str() {
            "node" => statement.node(entity, arguments.get(NODE_ID))?,
            _ => statement
                .key(entity, entity.key.iter().map(|(name, it)| arguments.get(name).parameter(&it.kind))),
        };
        let sql = format!(
            "SELECT {}0 FROM {} WHERE {condition}",
            selected(entity, [field], BTreeSet::new()),
            table(entity)
        );
        let rows = self.fetch(&sql, statement).await?;
        self.placed(field, &rows, 1).await
    }

    /// The object of each row at the place that its last column names, and null at the others.
    pub(crate) async fn placed(&mut self, field: &Field, rows: &Rows, count: usize) -> Result<Vec<String>> {
        let mut all = vec!["null".to_owned(); count];
        for (node, row) in self.nodes(field, rows).await?.into_iter().zip(&rows.rows) {
            all[number(row, 0)] = node;
        }
        Ok(all)
    }

    /// The object of each row.
    pub(crate) fn nodes<'b>(
        &'b mut self,
        node: &'b Field,
        rows: &'b Rows,
    ) -> BoxFuture<'b, Result<Vec<String>>> {
        Box::pin(async move {
            let (entity, mut nodes) = (self.entity(node)?, Objects::new(node, rows.rows.len()));
            for field in if rows.rows.is_empty() { &[] } else { &node.fields[..] } {
                if let Some(relation) = entity.relation(&field.name) {
                    let (parents, places) = parents(relation, rows)?;
                    let related = match relation.is_collection {
                        true => self.connections(field, Some(&parents)).await?,
                        false => self.related(field, &parents).await?,
                    };
                    nodes.add(field, places.into_iter().map(|at| &related[at]))?;
                } else if field.name == NODE_ID {
                    let key = rows.places(entity.key.iter().map(|(_, it)| &it.name[..]))?;
                    let table = ["public", &entity.outline.name].map(string);
                    nodes.add(
                        field,
                        rows.rows.iter().map(|row| encode(table.iter().cloned().chain(rows.json(row, &key)))),
                    )?;
                } else if let Ok(column) = entity.column(&field.name) {
                    let at = rows.places([&column.name[..]])?[0];
                    nodes.add(
                        field,
                        rows.rows.iter().map(|row| scalar::json(&row[at], &rows.columns[at].kind)),
                    )?;
                } else {
                    nodes.add_type(field)?;
                }
            }
            Ok(nodes.finish())
        })
    }

    /// The one related row of each key.
    async fn related(&mut self, field: &Field, parents: &Parents<'_>) -> Result<Vec<String>> {
        let (entity, mut statement) = (self.entity(field)?, Statement::default());
        let from = parents.join(&mut statement, &table(entity));
        let sql = format!("SELECT {}p.n FROM {from}", selected(entity, [field], BTreeSet::new()));
        let rows = self.fetch(&sql, statement).await?;
        self.placed(field, &rows, parents.keys.len()).await
    }
}

/// With the place of each row's key.
fn parents<'a>(relation: &'a Relation, rows: &Rows) -> Result<(Parents<'a>, Vec<usize>)> {
    let (key, mut keys, mut known) =
        (rows.places(relation.columns.iter().map(String::as_str))?, Vec::new(), HashMap::new());
    let places = rows.rows.iter().map(|row| {
        *known.entry(rows.json(row, &key)).or_insert_with(|| {
            let place = keys.len();
            keys.push(key.iter().map(|at| row[*at].clone()).chain([Datum::Integer(place as i64)]).collect());
            place
        })
    });
    let places = places.collect();
    let columns = key
        .iter()
        .enumerate()
        .map(|(number, at)| Column::new(format!("k{number}"), rows.columns[*at].kind.clone()));
    Ok((
        Parents { relation, columns: columns.chain([Column::new("n", Type::Bigint)]).collect(), keys },
        places,
    ))
}
