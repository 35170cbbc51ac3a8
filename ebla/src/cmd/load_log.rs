//! `ebla log load`: appends the messages of a file or a pipe, as `ebla export` prints them.
//!
//! Each message gets a new offset. Those of one topic and routing key keep their order. The command ends at
//! the first line that it cannot take. All lines before that one are appended: a pipe does not give them again.

use super::{connect, output};
use crate::cli::{Global, LoadLog};
use crate::exit::Failure;
use crate::load::{Destination, json_lines, open};
use crate::output::{argument_bytes, counted, read_bytes};
use anyhow::Context as _;
use bytes::Bytes;
use ebla_client::{Action, Shape, WriteOptions};
use ebla_kernel::limits::{MESSAGE_HEADER_BYTES_MAX, VALUE_BYTES_MAX};
use ebla_kernel::shape::log::Message;
use serde_json::{Value as Json, json};
use std::io::{BufRead as _, BufReader, Read as _};

/// Messages that are appended together ...
const MESSAGES_AT_ONCE: usize = 1_000;

/// ... and their bytes. One message may have more.
const BYTES_AT_ONCE: usize = 4 << 20;

/// Bytes that are read at once. What a pipe has given is appended before the command waits for more.
const READ_BYTES: usize = 1 << 20;

/// Bytes of a line: JSON writes some bytes of the longest message with six letters.
const LINE_BYTES: u64 = 6 * VALUE_BYTES_MAX as u64 + (64 << 10);

/// The fields of a message, and those that mark its encoding. Any other would be lost.
const FIELDS: [&str; 6] = ["topic", "key", "value", "escaped", "hex", "encoded"];

/// Appends the messages and tells how many.
pub async fn run(global: &Global, args: LoadLog) -> anyhow::Result<()> {
    let topic = args.topic.as_ref().map(|topic| argument_bytes(topic, global.hex));
    let client = connect(global, args.wait).await?;
    let shape = client.shape(&args.table).await?;
    let options = WriteOptions { ack: args.ack.ack };
    let mut load = Load { to: Destination { client, table: args.table, options, waits: true }, appended: 0 };
    let (file, _) = open(&args.file)?;
    let unreadable = || format!("cannot read {}", args.file.display());
    let mut input = BufReader::with_capacity(READ_BYTES, json_lines(file).with_context(unreadable)?);
    let (mut line, mut number) = (Vec::new(), 0_u64);
    let (mut waiting, mut bytes) = (Vec::new(), 0);
    loop {
        number += 1;
        let read = match input.by_ref().take(LINE_BYTES + 1).read_until(b'\n', &mut line) {
            Ok(0) => break,
            Ok(_) => append_of(&line, topic.as_ref(), shape).map_err(|why| Failure::usage(why).into()),
            Err(error) => Err(anyhow::Error::from(error).context(unreadable())),
        };
        match read {
            Ok(message) => waiting.extend(message),
            Err(error) => {
                load.append(waiting).await?;
                let appended = counted(load.appended, "message", "messages");
                return Err(error.context(format!("stopped at line {number} after appending {appended}")));
            }
        }
        bytes += line.len();
        line.clear();
        // A pipe may have given a part of the next line.
        let must_wait = !input.buffer().contains(&b'\n');
        if waiting.len() >= MESSAGES_AT_ONCE || bytes >= BYTES_AT_ONCE || must_wait {
            load.append(std::mem::take(&mut waiting)).await?;
            bytes = 0;
        }
    }
    let appended = load.appended;
    let line = || format!("appended {}", counted(appended, "message", "messages"));
    output(global).one(&json!({ "messages": appended }), line)
}

struct Load {
    to: Destination,
    /// Messages that stand.
    appended: u64,
}

impl Load {
    async fn append(&mut self, messages: Vec<Action>) -> anyhow::Result<()> {
        if messages.is_empty() {
            return Ok(());
        }
        let (count, appended) = (messages.len() as u64, self.appended);
        let ended = || {
            format!(
                "the load ended early: {appended} messages are appended, and perhaps some of the next {count}"
            )
        };
        for (_, result) in self.to.write((0..messages.len()).collect(), |at| messages[at].clone()).await {
            result.and_then(ebla_client::Outcome::committed).with_context(ended)?;
        }
        self.appended += count;
        Ok(())
    }
}

/// The append of a line; none for an empty one. `topic` replaces the one that the line names.
fn append_of(line: &[u8], topic: Option<&Bytes>, shape: Shape) -> Result<Option<Action>, String> {
    let too_long = || format!("a message is above the limit of {VALUE_BYTES_MAX} bytes: shorten it");
    if line.len() as u64 > LINE_BYTES {
        return Err(too_long());
    }
    if line.trim_ascii().is_empty() {
        return Ok(None);
    }
    let (named, message) = read_line(line)?;
    let append = message.append(&topic.cloned().or(named).unwrap_or_default(), shape);
    let append = append.map_err(|bad| bad.to_string())?;
    // The server would refuse the good lines of its batch, too.
    let row_bytes = 2 + message.routing_key.len() + message.value.len();
    if row_bytes > VALUE_BYTES_MAX + MESSAGE_HEADER_BYTES_MAX { Err(too_long()) } else { Ok(Some(append)) }
}

/// The topic that a line names, if it does, and its message.
fn read_line(line: &[u8]) -> Result<(Option<Bytes>, Message), String> {
    let object: Json = serde_json::from_slice(line).map_err(|error| format!("not a JSON object: {error}"))?;
    if !object.is_object() {
        return Err("not a JSON object: give one per line".to_owned());
    }
    let bytes = |field: &str| match &object[field] {
        Json::Null => Ok(None),
        _ => match read_bytes(&object, field) {
            Some(bytes) => Ok(Some(Bytes::from(bytes))),
            None => Err(format!("the field {field:?} is not a string as `ebla export` prints it")),
        },
    };
    let value = bytes("value")?.ok_or("there is no field \"value\"")?;
    // What Ebla prints beside them describes the place of the message in its old log.
    let is_printed = object["lane"].is_u64() && object["offset"].is_string();
    let mut names = object.as_object().into_iter().flat_map(serde_json::Map::keys);
    if let Some(name) = names.find(|name| !is_printed && !FIELDS.contains(&name.as_str())) {
        return Err(format!("a message has no field {name:?}: move it into \"value\", or remove it"));
    }
    Ok((bytes("topic")?, Message { routing_key: bytes("key")?.unwrap_or_default(), value }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::log::Message as Printed;
    use crate::output::{Format, Output};
    use ebla_client::{LogMessage, Offset};
    use proptest::prelude::*;

    /// Any bytes, and texts that look like escapes or hexadecimal digits.
    fn tricky() -> impl Strategy<Value = Bytes> {
        let texts = r#"(\\x?|[0-9a-f]{2}|["\x00\r\n ä\u{feff}\u{2028}]){0,5}"#.prop_map(String::into_bytes);
        prop_oneof![proptest::collection::vec(any::<u8>(), 0..6), texts].prop_map(Bytes::from)
    }

    proptest! {
        #[test]
        fn every_printed_message_is_read_back(
            (topic, routing_key, value) in (tricky(), tricky(), tricky()),
            hex in any::<bool>(),
        ) {
            let printed = LogMessage { lane: 3, offset: Offset::default(), routing_key, value };
            let line = serde_json::json!(Printed::new(&Output::new(Format::Jsonl, hex), &topic, &printed)).to_string();
            let LogMessage { routing_key, value, .. } = printed;
            prop_assert!(append_of(&value, None, Shape::LOG).is_err() || value.trim_ascii().is_empty());
            prop_assert_eq!(read_line(line.as_bytes()), Ok((Some(topic), Message { routing_key, value })));
        }
    }

    #[test]
    fn a_line_needs_only_a_value() {
        let short = read_line(br#"{"value":"order 12"}"#).unwrap();
        assert_eq!(short, (None, Message { routing_key: Bytes::new(), value: "order 12".into() }));
        for (line, hint) in [
            ("order 12", "JSON"),
            (r#"{"key":"a"}"#, "value"),
            (r#"{"value":1}"#, "value"),
            (r#"{"value":"a","user":"ann"}"#, "user"),
            (r#"[{"value":"a"}]"#, "one per line"),
        ] {
            assert!(read_line(line.as_bytes()).unwrap_err().contains(hint), "{line}");
        }
    }
}
