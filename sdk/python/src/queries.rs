//! SQL and search.

use crate::call::Call;
use crate::connection::Connection;
use ebla_client::v1;
use pyo3::prelude::*;

#[pyfunction]
pub(crate) fn sql(
    db: &Connection,
    sql: String,
    params: Vec<Option<String>>,
    types: Vec<String>,
    fresh: bool,
    timeout_ms: u64,
) -> PyResult<Call> {
    let params = params.into_iter().map(|text| v1::QueryValue { text }).collect();
    let request = v1::SqlRequest { sql, params, fresh, timeout_ms, types, ..Default::default() };
    db.call(async move |client| {
        let (mut result, mut rows) = (client.query(request).await?, Vec::new());
        while let Some(row) = result.next_row().await? {
            rows.push(row);
        }
        let columns: Vec<_> =
            result.columns().iter().map(|column| (column.name.clone(), column.r#type.clone())).collect();
        Ok((columns, rows, result.summary().and_then(|summary| summary.changed)))
    })
}

#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct Search {
    match_any: bool,
    as_you_type: bool,
    typos_off: bool,
    filter: String,
    facets: Vec<String>,
    sort: String,
    highlights: Vec<String>,
    prefix: Vec<u8>,
    page_size: u32,
    page: String,
    fresh: bool,
}

#[pyfunction]
pub(crate) fn search(db: &Connection, table: String, query: String, options: Search) -> PyResult<Call> {
    let Search {
        match_any,
        as_you_type,
        typos_off,
        filter,
        facets,
        sort,
        highlights,
        prefix,
        page_size,
        page,
        fresh,
    } = options;
    let request = v1::SearchRequest {
        table,
        query,
        match_any,
        as_you_type,
        typos_off,
        filter,
        facets,
        sort,
        highlights,
        prefix: prefix.into(),
        page_size,
        page,
        fresh,
        ..Default::default()
    };
    db.call(async move |client| {
        let found = client.search(request).await?;
        let highlight =
            |it: v1::SearchHighlight| (it.field, it.text, each(it.spans, |span| (span.start, span.end)));
        let hits = each(found.hits, |hit| (hit.key, hit.score, hit.row, each(hit.highlights, highlight)));
        let facets = each(found.facets, |facet| (facet.field, each(facet.values, |it| (it.value, it.count))));
        Ok((hits, found.total, facets, found.next))
    })
}

fn each<T, U>(items: Vec<T>, convert: impl FnMut(T) -> U) -> Vec<U> {
    items.into_iter().map(convert).collect()
}
