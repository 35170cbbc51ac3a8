//! The commands of feeds. Those that change one need `operate` and `read` for its table, and no worker.

use crate::Result;
use crate::definition::{Feed, Kind, Spec};
use crate::limits::{COPIES_MAX, FEEDS_MAX, PARTS_MAX, SETTINGS_BYTES_MAX, TABLE_FEEDS_MAX};
use crate::pure;
use crate::remote::read_parts;
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::feed_service_client::FeedServiceClient;
use ebla_client::{Client, Error, Reason, Shape, v1};
use ebla_proto::clock::whole_ms;
use std::sync::Arc;
use std::time::Duration;

/// Stands for no timeout.
pub const FOREVER: Duration = Duration::from_secs(365 * 86_400);

/// Creates a feed. If it is a search index and the table has one, this begins its next generation.
///
/// # Errors
/// `WRONG_SHAPE`, `LIMIT_REACHED`, `TABLE_EXISTS` if the name is taken, and what a master reports.
pub async fn create(client: &Client, table: &Arc<v1::Table>, name: &str, spec: Spec) -> Result<Feed> {
    let feed = describe_new(&client.admin().list_tables(Default::default()).await?, table, name, spec)?;
    start(client, &feed).await.map(|()| feed)
}

/// Defines a feed that [`describe_among`] has given.
///
/// # Errors
/// What a master reports.
pub async fn start(client: &Client, feed: &Feed) -> Result<()> {
    client.admin().define(feed.request(false)).await?;
    tell_workers_of(client, if feed.is_new_index() { &feed.table.name } else { "" }).await;
    Ok(())
}

/// The feed that [`create`] would define, if a master has `listed` these tables.
///
/// # Errors
/// As [`create`].
pub fn describe_new(
    listed: &[v1::TableSummary],
    table: &Arc<v1::Table>,
    name: &str,
    spec: Spec,
) -> Result<Feed> {
    describe_among(Feed::listed(listed), table, name, spec)
}

/// The same, beside these `others`.
///
/// # Errors
/// As [`create`].
pub fn describe_among(mut others: Vec<Feed>, table: &Arc<v1::Table>, name: &str, spec: Spec) -> Result<Feed> {
    check_table(table, spec.sink)?;
    let spec = Spec { table: table.name.clone(), ..spec };
    let mut feed = Feed { table: Arc::clone(table), spec, key: name.to_owned(), version: 0 };
    if let Some(old) = others.iter().position(|other| other.name() == feed.name()).map(|at| others.remove(at))
    {
        if (old.spec.sink, feed.spec.sink) != (Kind::Search, Kind::Search) {
            return Err(Error::new(
                Reason::TableExists,
                format!("a feed {:?} exists: see `ebla feed list`", feed.name()),
            ));
        }
        let Spec { id, generation, hold_ms, .. } = old.spec;
        (feed.spec, feed.version) = (Spec { id, generation, hold_ms, ..feed.spec }, old.version);
        feed.spec.rebuild();
    }
    let bounds = [
        (
            1 + others.iter().filter(|other| other.table.id == table.id).count(),
            TABLE_FEEDS_MAX,
            "feeds per table",
        ),
        (1 + others.len(), FEEDS_MAX, "feeds per cluster"),
        (feed.spec.parts.into(), PARTS_MAX.into(), "parts per feed"),
        (feed.spec.copies.into(), COPIES_MAX.into(), "copies per part"),
        (feed.spec.settings.len(), SETTINGS_BYTES_MAX, "bytes of settings"),
    ];
    if let Some((_, most, what)) = bounds.into_iter().find(|(count, most, _)| count > most) {
        return Err(Error::new(Reason::LimitReached, format!("the limit is {most} {what}: use fewer")));
    }
    // A restored copy may have the definition of a migration that is not its own.
    feed.version = Feed::all(table)
        .find(|old| old.key == name && old.spec.sink == Kind::Migration && !old.is_original())
        .map_or(feed.version, |old| old.version);
    Ok(feed)
}

/// Makes the workers read the definitions now. One that does not answer reads them at its next poll.
pub async fn tell_workers(client: &Client) {
    tell_workers_of(client, "").await;
}

/// The same for the new indexes of one table; empty for all definitions.
pub(crate) async fn tell_workers_of(client: &Client, table: &str) {
    let tell = |worker: v1::Worker| async move {
        let request = v1::HurryRequest { table: table.to_owned(), ..Default::default() };
        FeedServiceClient::new(client.internal().line_to(&worker.address).ok()?).hurry(request).await.ok()
    };
    let all = async {
        futures::future::join_all(client.workers().await.unwrap_or_default().into_iter().map(tell)).await
    };
    tokio::time::timeout(crate::limits::RETRY_AFTER, all).await.ok();
}

/// Checks that a table can have such a feed.
///
/// # Errors
/// `WRONG_SHAPE`.
pub fn check_table(table: &v1::Table, sink: Kind) -> Result<()> {
    let spec = table.spec.unwrap_or_default();
    let (fits, wanted) = match (ebla_proto::shape::shape(&spec), sink) {
        (shape, Kind::Search) => {
            (shape == Shape::Rows || shape.is_crdt(), "a table with the shape rows or crdt")
        }
        (shape, _) => {
            (shape == Shape::Rows && spec.kind() != v1::TableKind::Memory, "a table of rows on disk")
        }
    };
    if fits && !ebla_kernel::meta::is_system_name(&table.name) {
        return Ok(());
    }
    Err(Error::new(
        Reason::WrongShape,
        format!("table {:?} cannot have a feed of the kind {}: use {wanted}", table.name, sink.name()),
    ))
}

/// Checks that some worker would build such a feed.
///
/// # Errors
/// `NO_WORKER`.
pub async fn check_worker(client: &Client, sink: Kind) -> Result<()> {
    let is_done =
        client.workers().await?.iter().flat_map(|worker| &worker.does).any(|work| work == sink.work());
    if is_done {
        Ok(())
    } else {
        Err(Error::new(
            Reason::NoWorker,
            format!("no worker does {}: start one with `ebla worker`", sink.work()),
        ))
    }
}

/// The feed of this name.
///
/// # Errors
/// `FEED_NOT_FOUND`, and what a master reports.
pub async fn find(client: &Client, name: &str) -> Result<Feed> {
    pick(
        &Feed::listed(
            &client.admin().list_tables(v1::ListTablesRequest::mentioning(longest_word(name))).await?,
        ),
        name,
    )
}

/// A part of a name that occurs in the name or the definitions of each table that has something of this name.
/// JSON escapes other characters, and the name of a feed may begin with that of its table.
#[must_use]
pub fn longest_word(name: &str) -> &str {
    name.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .max_by_key(|word| word.len())
        .unwrap_or_default()
}

/// Two feeds that release 0.3.0 created can have one name.
pub(crate) fn pick(feeds: &[Feed], name: &str) -> Result<Feed> {
    let mut named = feeds.iter().filter(|feed| feed.is_called(name));
    match (named.next(), named.next()) {
        (None, _) => Err(not_found(name)),
        (Some(feed), None) => Ok(feed.clone()),
        (Some(_), Some(_)) => Err(Error::new(
            Reason::BadRequest,
            format!("several tables have a feed {name:?}: drop one as \"TABLE/{name}\""),
        )),
    }
}

fn not_found(name: &str) -> Error {
    Error::new(Reason::FeedNotFound, format!("there is no feed {name:?}: see `ebla feed list`"))
}

/// Pauses, resumes or rebuilds a feed, or changes its hold.
///
/// # Errors
/// As [`find`].
pub async fn change(client: &Client, name: &str, change: impl Fn(&mut Spec)) -> Result<Spec> {
    define(client, name, change, false).await
}

/// Begins a new generation with other settings, unless the feed has changed since it was read.
///
/// # Errors
/// `CONDITION_FAILED`, and what a master reports.
pub async fn rebuild_with(client: &Client, mut feed: Feed, settings: &impl serde::Serialize) -> Result<()> {
    feed.spec.settings = serde_json::json!(settings).to_string();
    feed.spec.rebuild();
    client.admin().define(feed.request(false)).await.map(drop)
}

/// Removes a feed. Workers then delete what it has derived.
///
/// # Errors
/// As [`find`].
pub async fn remove(client: &Client, name: &str) -> Result<()> {
    define(client, name, |_| (), true).await.map(drop)
}

async fn define(client: &Client, name: &str, change: impl Fn(&mut Spec), removes: bool) -> Result<Spec> {
    loop {
        let mut feed = find(client, name).await?;
        change(&mut feed.spec);
        match client.admin().define(feed.request(removes)).await {
            Err(error) if error.reason() == Reason::ConditionFailed => {}
            Err(error) => return Err(error),
            Ok(_) => {
                tell_workers(client).await;
                return Ok(feed.spec);
            }
        }
    }
}

/// The feeds of the tables that the caller may read or operate. Only an admin needs no worker for this.
///
/// # Errors
/// `NO_WORKER`, and what masters and scans report.
pub async fn list(client: &Client) -> Result<Vec<v1::Feed>> {
    let feeds = Feed::listed(&client.admin().list_tables(Default::default()).await?);
    if feeds.is_empty() {
        return Ok(Vec::new());
    }
    match read_parts(client, String::new(), None).await {
        Ok((parts, now)) => Ok(feeds.iter().map(|feed| pure::describe(feed, &parts, now)).collect()),
        Err(error) if error.reason() == Reason::PermissionDenied => {
            let call =
                |line| async { FeedServiceClient::new(line).list_feeds(v1::ListFeedsRequest {}).await };
            Ok(client.internal().at_worker(None, call).await?.feeds)
        }
        Err(error) => Err(error),
    }
}

/// One of them.
///
/// # Errors
/// `FEED_NOT_FOUND`, and as [`list`].
pub async fn describe(client: &Client, name: &str) -> Result<v1::Feed> {
    let wanted = find(client, name).await?;
    let is_wanted = |feed: &v1::Feed| feed.name == wanted.name() && feed.table == wanted.table.name;
    list(client).await?.into_iter().find(is_wanted).ok_or_else(|| not_found(name))
}

/// Waits until the newest generation of a feed has every write that was acknowledged before.
///
/// # Errors
/// `FEED_BEHIND` after `timeout`, `FEED_NOT_FOUND` and `NO_WORKER`.
pub async fn wait(client: &Client, name: &str, timeout: Duration) -> Result<v1::WaitResponse> {
    let work = find(client, name).await?.spec.sink.work();
    let request = v1::WaitRequest { feed: name.to_owned(), timeout_ms: whole_ms(timeout).max(1) };
    let call = |line| async { FeedServiceClient::new(line).wait(request.clone()).await };
    client.with_timeout(timeout).internal().at_worker(Some(work), call).await
}

/// Derives everything again, and compares it with what the feed has at its checkpoint.
///
/// # Errors
/// As [`wait`].
pub async fn verify(client: &Client, name: &str, timeout: Duration) -> Result<v1::VerifyResponse> {
    let work = find(client, name).await?.spec.sink.work();
    let request = v1::VerifyRequest { feed: name.to_owned(), part: String::new() };
    let call = |line| async { FeedServiceClient::new(line).verify(request.clone()).await };
    client.with_timeout(timeout).internal().at_worker(Some(work), call).await
}
