//! Appends lost messages of a log again.
//!
//! A producer that heard of the loss has appended its message again. So the client counts the equal messages
//! that came since, and appends only as many as are missing. That is also why a replay can run again.

use crate::admin::replay::Replayed;
use crate::calls::WriteOptions;
use crate::client::Client;
use crate::error::Error;
use crate::limits::{REPLAY_BATCH_BYTES, REPLAY_BATCH_MESSAGES};
use crate::ranges::{LogMessage, ReadLog};
use bytes::Bytes;
use futures::StreamExt as _;
use std::collections::{BTreeMap, HashMap};

/// Routing key and value of a message.
type Content = (Bytes, Bytes);

impl Client {
    /// Appends messages again that a failover dropped, each given with its topic. With `force` the client
    /// does not look for equal ones.
    pub(crate) async fn append_lost(
        &self,
        table: &str,
        lost: Vec<(Bytes, LogMessage)>,
        force: bool,
        replayed: &mut Replayed,
    ) -> Result<(), Error> {
        let mut topics: BTreeMap<Bytes, Vec<LogMessage>> = BTreeMap::new();
        for (topic, message) in lost {
            topics.entry(topic).or_default().push(message);
        }
        for (topic, mut lost) in topics {
            lost.sort_by_key(|message| message.offset);
            let since = if force { HashMap::new() } else { self.equal_since(table, &topic, &lost).await? };
            let (repeated, missing) = sort_out(lost, since);
            replayed.repeated.extend(repeated.into_iter().map(|message| (topic.clone(), message)));
            for batch in batches(missing) {
                let count = batch.len() as u64;
                let parts = self.append_all(table, &topic, batch, WriteOptions::default()).await?;
                for part in parts {
                    part.result?.committed()?;
                }
                replayed.rows += count;
            }
        }
        Ok(())
    }

    /// How many messages with the contents of lost ones were appended since the first of these.
    async fn equal_since(
        &self,
        table: &str,
        topic: &Bytes,
        lost: &[LogMessage],
    ) -> Result<HashMap<Content, u64>, Error> {
        let mut equal: HashMap<Content, u64> = lost.iter().map(|message| (content(message), 0)).collect();
        let after = lost.first().map(|first| first.offset.prev());
        let mut messages = self.read_log(table, topic.clone(), ReadLog { after, ..ReadLog::default() });
        while let Some(message) = messages.next().await.transpose()? {
            if let Some(count) = equal.get_mut(&content(&message)) {
                *count += 1;
            }
        }
        Ok(equal)
    }
}

fn content(message: &LogMessage) -> Content {
    (message.routing_key.clone(), message.value.clone())
}

/// Messages of which an equal one came since, and those that are missing.
fn sort_out(lost: Vec<LogMessage>, mut since: HashMap<Content, u64>) -> (Vec<LogMessage>, Vec<LogMessage>) {
    lost.into_iter().partition(|message| match since.get_mut(&content(message)) {
        Some(left) if *left > 0 => {
            *left -= 1;
            true
        }
        Some(_) | None => false,
    })
}

/// Cuts messages into batches that servers take.
fn batches(messages: Vec<LogMessage>) -> Vec<Vec<Content>> {
    let (mut batches, mut bytes): (Vec<Vec<Content>>, usize) = (Vec::new(), 0);
    for LogMessage { routing_key, value, .. } in messages {
        let more = routing_key.len() + value.len();
        bytes += more;
        match batches.last_mut() {
            Some(open) if open.len() < REPLAY_BATCH_MESSAGES && bytes <= REPLAY_BATCH_BYTES => {
                open.push((routing_key, value));
            }
            Some(_) | None => {
                bytes = more;
                batches.push(vec![(routing_key, value)]);
            }
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::shape::log::Offset;

    fn message(ts: u64, value: &[u8]) -> LogMessage {
        let offset = Offset { ts: Hlc(ts), place: 0 };
        LogMessage { lane: 0, offset, routing_key: Bytes::new(), value: Bytes::copy_from_slice(value) }
    }

    #[test]
    fn only_as_many_equal_messages_are_appended_as_are_missing() {
        let lost = vec![message(1, b"a"), message(2, b"a"), message(3, b"b"), message(4, b"a")];
        let since = HashMap::from([(content(&lost[0]), 2), (content(&lost[2]), 0)]);
        let (repeated, missing) = sort_out(lost.clone(), since);
        assert_eq!(repeated, [message(1, b"a"), message(2, b"a")]);
        assert_eq!(missing, [message(3, b"b"), message(4, b"a")]);
        assert_eq!(sort_out(lost.clone(), HashMap::new()), (Vec::new(), lost));
    }

    #[test]
    fn batches_are_bounded_by_messages_and_by_bytes() {
        let small = vec![message(1, b"a"); REPLAY_BATCH_MESSAGES + 1];
        let large = vec![message(1, "a".repeat(REPLAY_BATCH_BYTES).as_bytes()); 2];
        let sizes = |messages| batches(messages).iter().map(Vec::len).collect::<Vec<usize>>();
        assert_eq!(sizes(small), [REPLAY_BATCH_MESSAGES, 1]);
        assert_eq!(sizes(large), [1, 1]);
        assert_eq!(sizes(Vec::new()), Vec::<usize>::new());
    }
}
