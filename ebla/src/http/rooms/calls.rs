//! The routes that need no socket: publish, request and who.

use crate::http::api::Call;
use crate::http::trouble::Trouble;
use crate::operations::rooms::{PublishedMessage, Reply, Subscribers};
use crate::output::Notation;
use axum::body::Body;
use bytes::Bytes;
use ebla_client::{Client, Error};
use ebla_kernel::limits::ROOM_MESSAGE_BYTES_MAX;

/// `ebla room publish`: the body is the message as it is.
pub async fn publish(mut call: Call, body: Body) -> Result<PublishedMessage, Trouble> {
    call.query.end()?;
    let body = call.site.bodies().take(body, ROOM_MESSAGE_BYTES_MAX).await?;
    Ok(call.client().await?.publish(call.parameters.next_bytes(), body.bytes.clone()).await?.into())
}

/// `ebla room request`.
pub async fn request(mut call: Call, body: Body) -> Result<Reply, Trouble> {
    call.query.end()?;
    let body = call.site.bodies().take(body, ROOM_MESSAGE_BYTES_MAX).await?;
    let reply = call.client().await?.request(call.parameters.next_bytes(), body.bytes.clone()).await?;
    Ok(Reply::new(&Notation::default(), &reply))
}

/// `ebla room who`.
pub async fn who(mut call: Call) -> Result<Subscribers, Trouble> {
    let (list, after) = (call.query.take_switch("list")?, call.query.take_text("after")?);
    call.query.end()?;
    Ok(subscribers(&call.client().await?, call.parameters.next_bytes(), after.or(list.then(String::new)))
        .await?)
}

/// The subscribers of a room, with the page of its members that begins `after` a place, if one is given.
pub async fn subscribers(client: &Client, room: Bytes, after: Option<String>) -> Result<Subscribers, Error> {
    let out = Notation::default();
    Ok(match after {
        Some(after) => {
            Subscribers::listed(&out, &room, client.member_page(room.clone(), Some(&after)).await?)
        }
        None => Subscribers::counted(&out, &room, client.who(room.clone()).await?),
    })
}
