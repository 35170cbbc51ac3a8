//! `POST /v1/sql` and `GET /v1/views/V`. A worker runs the statement, and its result is one JSON object.

use super::api::Call;
use super::limits::BATCH_BODY_BYTES_MAX;
use super::trouble::Trouble;
use crate::operations::sql::{
    SqlColumn, SqlResult, Statement, columns_of, json_row, request_at, string_row, summary_of,
};
use crate::parse;
use axum::body::Body;
use ebla_client::{Error, Reason, v1};
use ebla_proto::clock::whole_ms;
use ebla_sql::limits::PAGE_ROWS_MAX;
use ebla_sql::text::unquoted;
use serde_json::value::RawValue;

/// Runs the statement in the body.
pub async fn statement(call: Call, body: Body) -> Result<SqlResult, Trouble> {
    call.query.end()?;
    let body = call.site.bodies().take(body, BATCH_BODY_BYTES_MAX).await?;
    let malformed = |error| {
        Trouble::bad_request(format!(
            r#"the body is malformed ({error}): send JSON such as {{"sql":"SELECT 1"}}"#
        ))
    };
    let Statement {
        sql,
        params,
        mut types,
        at,
        page_size,
        page,
        partial,
        fresh,
        bounded,
        strings,
        timeout,
        request_id,
    } = serde_json::from_slice(&body.bytes).map_err(malformed)?;
    if !types.is_empty() && types.len() != params.len() {
        return Err(Trouble::bad_request("types and params differ in length: give a type or null for each"));
    }
    types.resize(params.len(), None);
    for (name, json) in types.iter_mut().zip(&params) {
        // A string and null have no type, as in SQL.
        if name.is_none() && !json.get().starts_with(['"', 'n']) {
            *name = Some("auto".to_owned());
        }
    }
    let types: Vec<_> = types.into_iter().map(Option::unwrap_or_default).collect();
    let request = v1::SqlRequest {
        sql,
        params: params.iter().map(|json| v1::QueryValue { text: unquoted(json.get()) }).collect(),
        page_size: page_size.unwrap_or(0),
        page: page.unwrap_or_default(),
        partial,
        fresh,
        bounded,
        types,
        request_id: request_id.unwrap_or_default(),
        timeout_ms: timeout
            .as_deref()
            .map(parse::duration)
            .transpose()
            .map_err(Trouble::bad_request)?
            .map_or(0, whole_ms),
        ..request_at(at.as_deref().map(parse::at).transpose().map_err(Trouble::bad_request)?)
    };
    run(&call, request, if strings { string_row } else { json_row }).await
}

/// Reads a view. Names are quoted and values are parameters, so neither can become SQL.
pub async fn view(mut call: Call) -> Result<SqlResult, Trouble> {
    let quoted = |name: &str| format!("\"{}\"", name.replace('"', "\"\""));
    let mut request = v1::SqlRequest {
        sql: format!("SELECT * FROM {} WHERE true", quoted(&call.parameters.next_text()?)),
        page_size: call.query.take("page_size", parse::number(1, u32::MAX))?.unwrap_or(0),
        page: call.query.take_text("page")?.unwrap_or_default(),
        fresh: call.query.take_switch("fresh")?,
        ..request_at(call.query.take("at", parse::at)?)
    };
    while let Some(column) = call.query.first_name() {
        request.params.push(v1::QueryValue { text: call.query.take_text(&column)? });
        request.sql += &format!(" AND {} = ${}", quoted(&column), request.params.len());
    }
    run(&call, request, json_row).await.map_err(|trouble| match trouble.object()["sqlstate"].as_str() {
        Some("42P01") => {
            Error::new(Reason::TableNotFound, "there is no such view: see information_schema.views").into()
        }
        _ => trouble,
    })
}

type Encode = fn(&[SqlColumn], Vec<Option<String>>) -> Vec<Box<RawValue>>;

async fn run(call: &Call, request: v1::SqlRequest, encode: Encode) -> Result<SqlResult, Trouble> {
    let mut result = call.client().await?.query(request).await?;
    let (columns, mut rows, mut bytes, mut memory) = (columns_of(&result), Vec::new(), 0, None);
    while let Some(row) = result.next_row().await? {
        if rows.len() == PAGE_ROWS_MAX {
            return Err(Error::new(
                Reason::LimitReached,
                format!("the result has more than {PAGE_ROWS_MAX} rows: give page_size"),
            )
            .into());
        }
        bytes += size_of_val(&row[..]) + row.iter().flatten().map(String::len).sum::<usize>();
        call.site.bodies().reserve(&mut memory, bytes)?;
        rows.push(encode(&columns, row));
    }
    Ok(SqlResult { columns, rows, summary: summary_of(&result) })
}
