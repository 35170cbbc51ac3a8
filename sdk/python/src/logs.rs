//! Logs and their consumers.

use crate::bad_request;
use crate::call::{Call, Output, raise};
use crate::connection::Connection;
use crate::process::{Local, lock};
use crate::rows::unless_reverted;
use crate::stream::Stream;
use ebla_client::{Bytes, ConsumeOptions, Consumed, Delivery, Error, LogMessage, Offset, ReadLog, Reason};
use futures::{StreamExt as _, TryStreamExt as _};
use pyo3::prelude::*;
use std::sync::Mutex;
use std::time::Duration;

#[pyfunction]
pub(crate) fn append(
    db: &Connection,
    table: String,
    topic: Vec<u8>,
    routing_key: Vec<u8>,
    value: Vec<u8>,
) -> PyResult<Call> {
    db.call(async move |client| {
        let outcome =
            unless_reverted(|| client.append(&table, topic.clone(), routing_key.clone(), value.clone()))
                .await?;
        Ok(outcome.committed()?.offset(0).to_string())
    })
}

fn message(message: LogMessage) -> (String, Bytes, Bytes) {
    (message.offset.to_string(), message.routing_key, message.value)
}

#[pyfunction]
pub(crate) fn read_log(
    db: &Connection,
    table: String,
    topic: Vec<u8>,
    after: Option<String>,
    limit: Option<u64>,
    reverse: bool,
) -> PyResult<Stream> {
    db.stream(async move |client| {
        let offset = |text: String| {
            Offset::parse(&text)
                .ok_or_else(|| bad_request("`after` is not an offset: give that of a message"))
        };
        let read = ReadLog { after: after.map(offset).transpose()?, reverse, limit, ..ReadLog::default() };
        Ok(client.read_log(&table, topic, read).map_ok(message))
    })
}

#[pyfunction]
pub(crate) fn consume(
    db: &Connection,
    table: String,
    topic: Vec<u8>,
    group: Vec<u8>,
    redeliver_after_ms: Option<u64>,
) -> PyResult<Stream> {
    db.stream(async move |client| {
        let options = ConsumeOptions { redeliver_after: redeliver_after_ms.map(Duration::from_millis), messages_max: None };
        Ok(client.consume(&table, topic, group, options)?.map(|consumed| match consumed? {
            Consumed::Message(it) => Ok((message(it.message.clone()), it.tries, Output::with(|| Ok(Receipt(Local::new(Mutex::new(Some(it)))?))))),
            Consumed::Gap { lane, from, to } => {
                let hint = format!("messages from {from} to {to} in lane {lane} were removed before the group read them: continue to read");
                Err(Error::new(Reason::TimestampOutOfRange, hint))
            }
        }))
    })
}

/// The right to settle one delivery.
#[pyclass(frozen)]
pub(crate) struct Receipt(Local<Mutex<Option<Delivery>>>);

#[pymethods]
impl Receipt {
    fn settle(&self, is_done: bool) -> PyResult<Call> {
        let delivery = lock(self.0.get().map_err(raise)?)
            .take()
            .ok_or_else(|| raise(bad_request("the message is settled already: call ack or reject once")))?;
        Call::new(async move {
            if is_done {
                return delivery.ack().await;
            }
            delivery.reject().await;
            Ok(())
        })
    }
}
