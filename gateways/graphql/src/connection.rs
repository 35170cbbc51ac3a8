//! The pages of a collection: one at the root, or else one for each parent.
//!
//! The cursor of a table has the values of its order. A view has no key, so its cursor counts rows.

use crate::document::Field;
use crate::input::Input;
use crate::limits::{PAGE_ROWS_DEFAULT, PAGE_ROWS_MAX, check};
use crate::model::Entity;
use crate::objects::Objects;
use crate::order::{Order, decode, encode, foreign_cursor};
use crate::run::{Parents, Rows, Run, number, selected};
use crate::scalar::list;
use crate::statement::Statement;
use crate::{Result, bad_request};
use std::ops::Range;

/// The arguments of a collection.
struct Collection<'a> {
    entity: &'a Entity,
    from: String,
    /// It has the filter, and no cursor.
    statement: Statement,
    /// The number of parents; none at the root.
    parents: Option<usize>,
    /// In the direction of reading, like the cursors.
    order: Order,
    start: &'a Input,
    end: &'a Input,
    is_backward: bool,
    offset: usize,
    size: usize,
}

/// The rows of all pages.
#[derive(Default)]
struct Pages {
    rows: Rows,
    /// The rows of each page, and whether more follow in the direction of reading.
    pages: Vec<(Range<usize>, bool)>,
    /// The columns of a cursor.
    order: Vec<usize>,
}

impl<'a> Collection<'a> {
    fn new(
        run: &Run<'a>,
        field @ Field { arguments, .. }: &'a Field,
        parents: Option<&Parents<'_>>,
    ) -> Result<Self> {
        let (entity, search) = (run.entity(field)?, arguments.get("search").text());
        let (first, last, offset) =
            (arguments.unsigned("first")?, arguments.unsigned("last")?, arguments.unsigned("offset")?);
        let (mut start, mut end) = (arguments.get("after"), arguments.get("before"));
        let is_backward = last.is_some() || first.is_none() && *start == Input::Null && *end != Input::Null;
        if is_backward && first.or(offset).is_some() {
            return Err(bad_request(
                "`first` and `offset` page forward, and `last` backward: choose one direction",
            ));
        }
        let (size, mut offset) = (first.or(last).unwrap_or(PAGE_ROWS_DEFAULT), offset.unwrap_or(0));
        check(size, PAGE_ROWS_MAX, "rows in a page")?;
        let mut order = Order::new(entity, arguments.get("orderBy"), search.is_some())?;
        if is_backward {
            (order, start, end) = (order.reversed(), end, start);
        }
        if !entity.is_table() && *start != Input::Null {
            let skipped = decode(start).and_then(|mut values| values.pop()??.parse::<u32>().ok());
            (offset, start) = (offset + skipped.ok_or_else(foreign_cursor)? as usize, &Input::Null);
        }
        let mut statement = Statement::filtered(entity, arguments.get("filter"))?;
        let source = statement.source(entity, search, &run.api.ranges(entity))?;
        let from = parents.map(|it| it.join(&mut statement, &source)).unwrap_or(source);
        let parents = parents.map(|it| it.keys.len());
        Ok(Self { entity, from, statement, parents, order, start, end, is_backward, offset, size })
    }

    /// Reads one more row for each page, to learn whether another page follows.
    async fn pages(&self, run: &mut Run<'_>, field: &Field) -> Result<Pages> {
        let (Self { from, offset, size, .. }, mut statement) = (self, self.statement.clone());
        self.order.seek(&mut statement, self.start, false)?;
        self.order.reversed().seek(&mut statement, self.end, false)?;
        let cursor: Vec<_> = self.order.columns().filter(|_| self.entity.is_table()).collect();
        let list = selected(
            self.entity,
            field.named("edges").flat_map(|it| it.named("node")),
            cursor.iter().copied().collect(),
        );
        let (order, condition) = (self.order.sql(), statement.condition());
        let sql = match self.parents {
            None => format!(
                "SELECT {list}0 FROM {from} WHERE {condition} ORDER BY {order} LIMIT {} OFFSET {offset}",
                size + 1
            ),
            // No declared column can be called `_ts` or `_value`.
            Some(_) => format!(
                "SELECT * FROM (SELECT {list}row_number() OVER (PARTITION BY p.n ORDER BY {order}) AS _ts, p.n AS _value \
                 FROM {from} WHERE {condition}) AS ranked WHERE _ts > {offset} AND _ts <= {}",
                offset + size + 1
            ),
        };
        let mut rows = run.fetch(&sql, statement).await?;
        if self.parents.is_some() {
            rows.rows.sort_by_key(|row| number(row, 1));
        }
        let mut groups = vec![Vec::new(); self.parents.unwrap_or(1)];
        rows.rows.drain(..).for_each(|row| groups[number(&row, 0)].push(row));
        let mut pages = Vec::new();
        for mut group in groups {
            let (start, has_more) = (rows.rows.len(), group.len() > *size);
            group.truncate(*size);
            if self.is_backward {
                group.reverse();
            }
            rows.rows.extend(group);
            pages.push((start..rows.rows.len(), has_more));
        }
        Ok(Pages { order: rows.places(cursor)?, rows, pages })
    }

    /// The number of rows of each parent. At the root, `is_probe` stops at the first row.
    async fn counts(&self, run: &mut Run<'_>, statement: Statement, is_probe: bool) -> Result<Vec<usize>> {
        let rows = format!("FROM {} WHERE {}", self.from, statement.condition());
        let sql = match self.parents {
            None if is_probe => format!("SELECT 1, 0 {rows} LIMIT 1"),
            None => format!("SELECT count(*), 0 {rows}"),
            Some(_) => format!("SELECT count(*), p.n {rows} GROUP BY p.n"),
        };
        let mut counts = vec![0; self.parents.unwrap_or(1)];
        run.fetch(&sql, statement).await?.rows.iter().for_each(|row| counts[number(row, 0)] = number(row, 1));
        Ok(counts)
    }

    /// Whether rows precede each page in the direction of reading.
    async fn have_earlier(&self, run: &mut Run<'_>) -> Result<Vec<bool>> {
        let mut statement = self.statement.clone();
        match self.offset {
            0 if *self.start == Input::Null => return Ok(vec![false; self.parents.unwrap_or(1)]),
            0 => self.order.reversed().seek(&mut statement, self.start, true)?,
            _ => {}
        }
        Ok(self.counts(run, statement, true).await?.into_iter().map(|count| count > 0).collect())
    }

    fn cursor(&self, Pages { rows, order, .. }: &Pages, row: Option<usize>) -> String {
        match row {
            None => "null".to_owned(),
            Some(at) if self.entity.is_table() => encode(rows.json(&rows.rows[at], order)),
            Some(at) => encode([(self.offset + at + 1).to_string()]),
        }
    }

    async fn edges(
        &self,
        run: &mut Run<'_>,
        edge: &Field,
        read @ Pages { rows, pages, .. }: &Pages,
    ) -> Result<Vec<String>> {
        let mut edges = Objects::new(edge, rows.rows.len());
        for field in &edge.fields {
            match field.name.as_str() {
                "cursor" => edges.add(field, (0..rows.rows.len()).map(|at| self.cursor(read, Some(at)))),
                "node" => edges.add(field, run.nodes(field, rows).await?),
                _ => edges.add_type(field),
            }?;
        }
        let mut edges = edges.finish().into_iter();
        Ok(pages.iter().map(|(rows, _)| list(edges.by_ref().take(rows.len()))).collect())
    }

    async fn page_infos(
        &self,
        run: &mut Run<'_>,
        info: &Field,
        read @ Pages { pages, .. }: &Pages,
    ) -> Result<Vec<String>> {
        let mut infos = Objects::new(info, pages.len());
        for field in &info.fields {
            match (field.name.as_str(), self.is_backward) {
                ("startCursor", _) => {
                    infos.add(field, pages.iter().map(|(rows, _)| self.cursor(read, rows.clone().min())))
                }
                ("endCursor", _) => {
                    infos.add(field, pages.iter().map(|(rows, _)| self.cursor(read, rows.clone().max())))
                }
                ("hasNextPage", false) | ("hasPreviousPage", true) => {
                    infos.add(field, pages.iter().map(|(_, has_more)| has_more.to_string()))
                }
                ("hasNextPage" | "hasPreviousPage", _) => {
                    infos.add(field, self.have_earlier(run).await?.iter().map(bool::to_string))
                }
                _ => infos.add_type(field),
            }?;
        }
        Ok(infos.finish())
    }
}

impl Run<'_> {
    pub(crate) async fn connections(
        &mut self,
        connection: &Field,
        parents: Option<&Parents<'_>>,
    ) -> Result<Vec<String>> {
        let collection = Collection::new(self, connection, parents)?;
        let needs_rows = connection.fields.iter().any(|it| it.name == "edges" || it.name == "pageInfo");
        let pages = if needs_rows { collection.pages(self, connection).await? } else { Pages::default() };
        let mut objects = Objects::new(connection, collection.parents.unwrap_or(1));
        for field in &connection.fields {
            match field.name.as_str() {
                "edges" => objects.add(field, collection.edges(self, field, &pages).await?),
                "pageInfo" => objects.add(field, collection.page_infos(self, field, &pages).await?),
                "totalCount" => {
                    let counts = collection.counts(self, collection.statement.clone(), false).await?;
                    objects.add(field, counts.iter().map(usize::to_string))
                }
                _ => objects.add_type(field),
            }?;
        }
        Ok(objects.finish())
    }
}
