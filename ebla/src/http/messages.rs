//! Messages of logs: appended one by one, and read as lines of JSON, as `ebla log read -o jsonl` prints them.

use super::answers::Answer;
use super::api::Call;
use super::limits::VALUE_BODY_BYTES_MAX;
use super::lines::{self, Listing, address};
use super::percent::encode;
use super::trouble::Trouble;
use super::writes::committed;
use crate::operations::Returns;
use crate::operations::log::{self, Appended, Since, TopicName, offset_of};
use crate::operations::schema::Typed;
use crate::output::Notation;
use crate::parse;
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use bytes::Bytes;
use ebla_client::{Batch, LogMessage, LogStream, Offset, ReadLog};
use ebla_kernel::shape::log::Message;

/// `ebla log append`: the body is the message as it is.
///
/// # Errors
/// For names that no topic or routing key can have; as writes of rows.
pub async fn append(mut call: Call, body: Body) -> Result<Appended, Trouble> {
    let table = call.parameters.next_text()?;
    let mut bytes = |name: &str| call.query.take_bytes(name).unwrap_or_default();
    let (topic, routing_key) = (bytes("topic"), bytes("key"));
    let ack = call.query.take("ack", parse::ack)?;
    call.query.end()?;
    let body = call.site.bodies().take(body, VALUE_BODY_BYTES_MAX).await?;
    let message = Message {
        routing_key,
        value: call.typed_for(CONTENT_TYPE, &table).await?.encode(None, body.bytes.clone())?,
    };
    let action = message.append(&topic, call.client().await?.shape(&table).await?);
    let action = action.map_err(|bad| Trouble::bad_request(bad.to_string()))?;
    let said = [&topic[..], &message.routing_key[..], &message.value[..]];
    let outcome = call.write(&table, Batch::new().op(None, action), ack, &said).await?;
    Ok(Appended::from(&committed(outcome)?))
}

/// `ebla log read`.
///
/// # Errors
/// What is refused before the first message.
pub async fn read(returns: Returns<log::Message>, mut call: Call) -> Answer {
    let table = call.parameters.next_text()?;
    let topic = call.query.take_bytes("topic").unwrap_or_default();
    let since: Option<Since> = call.query.take("since", str::parse)?;
    let before = call.query.take("before", offset)?;
    let limit = call.query.take("limit", lines::limit)?;
    let reverse = call.query.take_switch("reverse")?;
    call.query.end()?;
    let place = call.site.place_for_stream()?;
    let client = call.client().await?;
    let after = offset_of(&client, &table, since).await?;
    let read = ReadLog { after, before, reverse, limit, at: None };
    let messages = client.read_log(&table, topic.clone(), read);
    let typed = Typed::cached(&client, &table).await?;
    lines::answer(returns, Messages { typed, table, topic, read, last: None }, messages, place).await
}

/// `ebla log topics`.
pub async fn topics(mut call: Call) -> Result<Vec<TopicName>, Trouble> {
    let table = call.parameters.next_text()?;
    let limit = call.query.take("limit", lines::count)?.unwrap_or(usize::MAX);
    call.query.end()?;
    let topics = call.client().await?.log_topics(&table, limit).await?;
    Ok(topics.iter().map(|topic| TopicName::new(&Notation::default(), topic)).collect())
}

fn offset(text: &str) -> Result<Offset, String> {
    Offset::parse(text).ok_or_else(|| "give the offset of a message: 20 hexadecimal digits".to_owned())
}

struct Messages {
    typed: Typed,
    table: String,
    topic: Bytes,
    read: ReadLog,
    /// The offset of the last message that was sent.
    last: Option<Offset>,
}

impl Listing for Messages {
    type Source = LogStream;
    type Item = LogMessage;
    type Object = log::Message;

    fn limit(&self) -> Option<u64> {
        self.read.limit
    }

    fn object(&mut self, message: LogMessage) -> log::Message {
        self.last = Some(message.offset);
        log::Message::typed(&Notation::default(), &self.topic, &message, &self.typed)
    }

    fn rest(&self, _: &LogStream) -> Option<String> {
        self.following()
    }
}

impl Messages {
    /// The address of the same read behind the last message.
    fn following(&self) -> Option<String> {
        let ReadLog { after, before, reverse, limit, at: _ } = self.read;
        let last = self.last?;
        let (after, before) = if reverse { (after, Some(last)) } else { (Some(last), before) };
        let path = format!("/v1/tables/{}/messages", encode(self.table.as_bytes()));
        Some(address(
            &path,
            [
                ("topic", (!self.topic.is_empty()).then(|| encode(&self.topic))),
                ("since", after.map(|offset| offset.to_string())),
                ("before", before.map(|offset| offset.to_string())),
                ("limit", limit.map(|limit| limit.to_string())),
                ("reverse", reverse.then(|| true.to_string())),
            ],
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_client::Hlc;

    #[test]
    fn a_page_goes_on_behind_its_last_message() {
        let offset = |ms| Offset { ts: Hlc::new(ms, 0), place: 0 };
        let read = ReadLog { after: Some(offset(1)), limit: Some(2), ..ReadLog::default() };
        let (table, topic) = ("shop".to_owned(), Bytes::from_static(b"a b"));
        let mut messages = Messages { typed: Typed(None), table, topic, read, last: None };
        assert_eq!(messages.following(), None);
        messages.last = Some(offset(5));
        let page = format!("/v1/tables/shop/messages?topic=a%20b&since={}&limit=2", offset(5));
        assert_eq!(messages.following(), Some(page));
        messages.read.reverse = true;
        let page = messages.following().unwrap();
        assert!(page.contains(&format!("since={}&before={}&", offset(1), offset(5))), "{page}");
    }
}
