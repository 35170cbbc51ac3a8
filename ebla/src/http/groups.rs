//! Topics of logs, and how far their consumer groups are. `consumer.rs` consumes.

use super::answers::{Answer, list, one};
use super::api::Call;
use super::limits::ORDER_BODY_BYTES_MAX;
use super::trouble::Trouble;
use super::{flags, lines};
use crate::cli::SetLogGroup;
use crate::cmd::{deleted_group_json, group_json, no_group, set_group, topic_json};
use crate::output::{Notation, optional_bytes};
use axum::body::Body;

/// `ebla log topics`.
pub async fn topics(mut call: Call) -> Answer {
    let table = call.parameters.next_text()?;
    let limit = call.query.take("limit", lines::count)?.unwrap_or(usize::MAX);
    call.query.end()?;
    let topics = call.client().await?.first_topics(&table, limit).await?;
    list(topics.iter().map(|topic| topic_json(&Notation::default(), topic)))
}

/// `ebla log groups`.
pub async fn all(mut call: Call) -> Answer {
    let table = call.parameters.next_text()?;
    let topic = call.query.take_bytes("topic");
    call.query.end()?;
    let client = call.client().await?;
    let (groups, now) = (client.log_groups_with_settings(&table, topic).await?, client.now(&table).await?);
    list(groups.iter().map(|group| group_json(&Notation::default(), group, now)))
}

/// `ebla log set-group`. Group and topic stand in the address, as for a deletion; the topic may be in the body.
pub async fn set(mut call: Call, body: Body) -> Answer {
    let (table, group) = (call.parameters.next_text()?, call.parameters.next_bytes());
    let topic = call.query.take_bytes("topic");
    call.query.end()?;
    let body = call.site.bodies().take(body, ORDER_BODY_BYTES_MAX).await?;
    // These names may be any bytes. Empty ones stand in for them, so that the body cannot have them, too.
    let mut path = vec![("table", table), ("group", String::new())];
    path.extend(topic.is_some().then(|| ("topic", String::new())));
    let wanted: SetLogGroup = flags::read(&body.bytes, path).map_err(Trouble::bad_request)?;
    let topic = topic.unwrap_or_else(|| optional_bytes(wanted.topic.topic.as_ref(), false));
    one(set_group(&call.client().await?, (topic, group), &wanted, &Notation::default()).await?)
}

/// `ebla log delete-group`.
pub async fn delete(mut call: Call) -> Answer {
    let (table, group) = (call.parameters.next_text()?, call.parameters.next_bytes());
    let topic = call.query.take_bytes("topic").unwrap_or_default();
    call.query.end()?;
    let notation = Notation::default();
    if !call.client().await?.delete_log_group(&table, topic.clone(), group.clone()).await? {
        return Err(anyhow::Error::from(no_group(&notation, &group)).into());
    }
    one(deleted_group_json(&notation, &topic, &group))
}
