//! Single rows. The body is the value as it is, and the tag of a version is its timestamp.

use super::answers::{Answer, json};
use super::api::Call;
use super::cells::Cells;
use super::conditions::tag;
use super::limits::{DELTA_BODY_BYTES_MAX, VALUE_BODY_BYTES_MAX};
use super::trouble::Trouble;
use super::writes::{self, committed};
use crate::exit::Failure;
use crate::operations::Returns;
use crate::operations::cells::refuse;
use crate::operations::rows::{Added, Written, consistency, timestamp};
use crate::operations::schema::Typed;
use crate::output::Notation;
use crate::parse;
use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::{ACCEPT, CONTENT_TYPE, ETAG, HeaderName, VARY};
use axum::response::IntoResponse as _;
use bytes::Bytes;
use ebla_client::{Action, Cause, Cell, MalformedTicket, NEVER_EXPIRES, Outcome, Ticket, Value, WITH_LEASE};
use ebla_proto::clock::wall_ms;

/// When a row expires, in milliseconds since 1970.
pub const EXPIRES_MS: HeaderName = HeaderName::from_static("ebla-expires-ms");

/// `ebla get --raw`.
pub async fn get(mut call: Call) -> Answer {
    let (table, key) = (call.parameters.next_text()?, call.parameters.next_bytes());
    let at = call.query.take("at", parse::at)?;
    let bounded = call.query.take("bounded", parse::duration)?;
    let session = call.query.take("session", parse::session)?;
    if u8::from(at.is_some()) + u8::from(bounded.is_some()) + u8::from(session.is_some()) > 1 {
        return Err(Trouble::bad_request("at, bounded and session exclude each other: give one of them"));
    }
    let consistency = consistency(bounded, session);
    let cells = Cells::to_read(&mut call.query)?;
    call.query.end()?;
    let client = call.client().await?;
    let at = timestamp(&client, &table, at).await?;
    if let Some(table) = cells.table(&client, &table).await? {
        refuse("bounded or session", consistency.is_some())?;
        return cells.get(&table, key, at).await;
    }
    let cell = match (at, consistency) {
        (Some(at), _) => client.get_at(&table, key.clone(), at).await?,
        (None, Some(consistency)) => Box::pin(client.get_with(&table, key.clone(), consistency)).await?,
        (None, None) => client.get(&table, key.clone()).await?,
    };
    let Some(cell) = cell else {
        let hint = format!("there is no key {:?} in table {table:?}", Notation::default().text(&key));
        return Err(anyhow::Error::from(Failure::key_not_found(hint)).into());
    };
    let (tag, expiry) = (
        tag(cell.ts),
        cell.expires_ms.filter(|ms| *ms != WITH_LEASE).map(|ms| [(EXPIRES_MS, HeaderValue::from(ms))]),
    );
    let typed = call.typed_for(ACCEPT, &table).await?;
    let (kind, value) = match cell.value {
        Value::Bytes(bytes) if let Some(row) = typed.json(Some(&key), &bytes) => {
            ("application/json", row.to_string().into())
        }
        Value::Bytes(bytes) => ("application/octet-stream", bytes),
        Value::Counter(count) => ("text/plain", Bytes::from(count.to_string())),
    };
    Ok(([(CONTENT_TYPE, HeaderValue::from_static(kind)), (ETAG, tag), (VARY, ACCEPT.into())], expiry, value)
        .into_response())
}

/// `ebla set`.
pub async fn set(returns: Returns<Written>, mut call: Call, body: Body) -> Answer {
    let (table, key) = (call.parameters.next_text()?, call.parameters.next_bytes());
    let (ack, ttl) = (call.query.take("ack", parse::ack)?, call.query.take("ttl", Ttl::parse)?);
    let cells = Cells::to_write(&mut call.query)?.conditional(&mut call.query)?;
    call.take_lease()?;
    call.query.end()?;
    let value = call.site.bodies().take(body, VALUE_BODY_BYTES_MAX).await?;
    if let Some(table) =
        cells.table_to_write(&call, &table, ack.is_some() || ttl.is_some() || call.lease.is_some()).await?
    {
        return Ok(json(returns, &cells.set(&call, &table, key, value.bytes.clone()).await?.into()));
    }
    let typed = call.typed_for(CONTENT_TYPE, &table).await?;
    let ttl_ms = match ttl {
        None => None,
        Some(Ttl::Ms(ms)) => Some(ms),
        Some(Ttl::Keep) => {
            call.client().await?.get(&table, key.clone()).await?.as_ref().map(left_ms).transpose()?
        }
    };
    let action =
        Action::Set { key: key.clone(), value: typed.encode(Some(&key), value.bytes.clone())?, ttl_ms };
    writes::answer(returns, call.write_row(&table, &key, action, ack, &value.bytes).await?)
}

/// The `ttl` of a set.
enum Ttl {
    Ms(u64),
    /// The row expires when it would have without the write.
    Keep,
}

impl Ttl {
    fn parse(text: &str) -> Result<Self, String> {
        if text == "keep" { Ok(Self::Keep) } else { parse::ttl_ms(text).map(Self::Ms) }
    }
}

/// The time to live that a row has left.
fn left_ms(row: &Cell) -> Result<u64, Trouble> {
    match row.expires_ms {
        None => Ok(NEVER_EXPIRES),
        Some(WITH_LEASE) => Err(Trouble::bad_request(
            "the row ends with a lease, which only its holder can keep: write it with that lease",
        )),
        Some(ms) => Ok(ms.saturating_sub(wall_ms()).max(1)),
    }
}

/// `ebla delete`.
pub async fn delete(returns: Returns<Written>, mut call: Call) -> Answer {
    let (table, key) = (call.parameters.next_text()?, call.parameters.next_bytes());
    let ack = call.query.take("ack", parse::ack)?;
    let cells = Cells::to_delete(&mut call.query).conditional(&mut call.query)?;
    call.query.end()?;
    if let Some(table) = cells.table_to_write(&call, &table, ack.is_some()).await? {
        return Ok(json(returns, &cells.delete(&call, &table, key).await?.into()));
    }
    let action = Action::Delete { key: key.clone(), cause: Cause::Deleted };
    writes::answer(returns, call.write_row(&table, &key, action, ack, b"").await?)
}

/// `ebla add`: the body is the number to add.
pub async fn add(returns: Returns<Added>, mut call: Call, body: Body) -> Answer {
    let (table, key) = (call.parameters.next_text()?, call.parameters.next_bytes());
    let (ack, ttl_ms) = (call.query.take("ack", parse::ack)?, call.query.take("ttl", parse::ttl_ms)?);
    let cells = Cells::to_write(&mut call.query)?;
    call.query.end()?;
    let body = call.site.bodies().take(body, DELTA_BODY_BYTES_MAX).await?;
    let delta = std::str::from_utf8(&body.bytes).ok().and_then(|text| text.trim().parse().ok());
    let hint = "the body is not a signed 64-bit integer: send what to add, such as 5 or -1";
    let delta = delta.ok_or_else(|| Trouble::bad_request(hint))?;
    if let Some(table) = cells.table_to_write(&call, &table, ack.is_some() || ttl_ms.is_some()).await? {
        return Ok(json(returns, &cells.add(&call, &table, key, delta).await?));
    }
    let action = Action::Add { key: key.clone(), delta, ttl_ms };
    let committed = committed(call.write_row(&table, &key, action, ack, &body.bytes).await?)?;
    let added = Added::from(&committed);
    let tag = added.sum.is_none().then(|| [(ETAG, tag(committed.ts))]);
    Ok((tag, json(returns, &added)).into_response())
}

/// `ebla outcome`.
pub async fn outcome(mut call: Call) -> Result<Outcome, Trouble> {
    let ticket: Result<Ticket, MalformedTicket> = call.parameters.next_text()?.parse();
    let ticket = ticket.map_err(|error| Trouble::bad_request(error.to_string()))?;
    call.query.end()?;
    Ok(call.client().await?.outcome(&ticket).await?)
}

impl Call {
    /// The schema of a table, if `header` names JSON and nothing else.
    pub async fn typed_for(&self, header: HeaderName, table: &str) -> Result<Typed, Trouble> {
        let named = self.headers.get(header).and_then(|value| value.to_str().ok()?.split(';').next());
        if named.is_none_or(|kind| !kind.trim().eq_ignore_ascii_case("application/json")) {
            return Ok(Typed(None));
        }
        Ok(Typed::cached(&self.client().await?, table).await?)
    }
}
