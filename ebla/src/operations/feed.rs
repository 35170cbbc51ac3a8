//! Feeds: what keeps search indexes, indexes, materialized views and migrations up to date.

use super::flags::{Patience, Wait};
use super::{Context, Route};
use crate::output::Notation;
use crate::parse;
use clap::Args;
use ebla_client::{Client, v1};
use ebla_feed::limits::LAG_WARNED_MS;
use ebla_feed::{Spec, control};
use ebla_proto::clock::whole_ms;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value as Json};
use std::time::Duration;

/// How long the status waits for the progress of feeds. It has other warnings for a cluster that does not answer.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/feeds", "listFeeds", list)
            .about("operations", "List feeds, as `ebla feed list`"),
        Route::call("GET /v1/feeds/{name}", "describeFeed", describe)
            .about("operations", "Describe a feed, as `ebla feed describe`"),
        Route::call("POST /v1/feeds/{name}:wait", "waitForFeed", wait)
            .about("operations", "Wait for a feed, as `ebla feed wait`"),
        Route::call("POST /v1/feeds/{name}:verify", "verifyFeed", verify)
            .about("operations", "Compare a feed with its table, as `ebla feed verify`"),
        Route::call("POST /v1/feeds/{name}:pause", "pauseFeed", pause)
            .about("operations", "Pause a feed, as `ebla feed pause`"),
        Route::call("POST /v1/feeds/{name}:resume", "resumeFeed", resume)
            .about("operations", "Resume a feed, as `ebla feed resume`"),
        Route::call("POST /v1/feeds/{name}:rebuild", "rebuildFeed", rebuild)
            .about("operations", "Build a feed again, as `ebla feed rebuild`"),
        Route::call("POST /v1/feeds/{name}:set", "setFeed", set)
            .about("operations", "Change the hold of a feed, as `ebla feed set`"),
    ]
}

#[derive(Args, Debug)]
pub struct OneFeed {
    /// Name of the feed, such as by_customer or products.search
    pub name: String,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct AwaitedFeed {
    /// Name of the feed, such as by_customer or products.search
    pub name: String,
    #[command(flatten)]
    pub patience: Patience,
}

#[derive(Args, Debug)]
pub struct SetFeed {
    #[command(flatten)]
    pub feed: OneFeed,
    /// How long the table keeps old versions while the feed is behind; afterwards the feed is built again
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub hold: Duration,
}

/// A feed.
#[derive(Serialize, JsonSchema)]
pub struct Feed {
    pub feed: String,
    table: String,
    /// `search`, `index`, `view` or `migration`.
    sink: String,
    /// `building`, `live` or `paused`.
    pub state: String,
    pub generation: u32,
    parts: u32,
    /// The age of its lowest checkpoint.
    lag_ms: u64,
    /// Rows that could not be converted.
    pub skipped: u64,
    /// Why it does not advance.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// A feed with its settings and parts.
#[derive(Serialize, JsonSchema)]
pub struct DescribedFeed {
    #[serde(flatten)]
    pub feed: Feed,
    pub hold_ms: u64,
    /// Those of its sink.
    #[schemars(extend("x-user-defined" = true))]
    pub settings: Map<String, Json>,
    /// Every copy of every part.
    pub copies: Vec<FeedCopy>,
    /// The first 20 rows that could not be converted.
    pub skipped_rows: Vec<SkippedRow>,
}

/// One copy of a part of a feed.
#[derive(Serialize, JsonSchema)]
pub struct FeedCopy {
    generation: u32,
    from: String,
    /// Empty for no upper bound.
    to: String,
    copy: u32,
    /// The worker that holds it.
    holder: Option<String>,
    /// Null while it is built.
    checkpoint: Option<String>,
    /// An estimate. It shows the progress of a build.
    rows: u64,
}

/// A row that a feed could not convert.
#[derive(Serialize, JsonSchema)]
pub struct SkippedRow {
    key: String,
    why: String,
}

/// A feed whose definition has changed.
#[derive(Serialize, JsonSchema)]
pub struct ChangedFeed {
    feed: String,
    pub generation: u32,
    paused: bool,
    hold_ms: u64,
}

/// The result of a comparison.
#[derive(Serialize, JsonSchema)]
pub struct VerifiedFeed {
    feed: String,
    /// Rows of the table, once for each copy.
    pub checked: u64,
    pub differences: u64,
    /// The first 20 differences.
    pub examples: Vec<String>,
}

impl From<v1::Feed> for Feed {
    fn from(
        v1::Feed { name, table, sink, state, generation, parts, lag_ms, skipped, error, .. }: v1::Feed,
    ) -> Self {
        Self {
            feed: name,
            table,
            sink,
            state,
            generation,
            parts,
            lag_ms,
            skipped,
            error: Some(error).filter(|error| !error.is_empty()),
        }
    }
}

impl FeedCopy {
    fn new(copy: &v1::FeedPart, notation: Notation) -> Self {
        Self {
            generation: copy.generation,
            from: notation.text(&copy.from),
            to: notation.text(&copy.to),
            copy: copy.copy,
            holder: Some(copy.holder.clone()).filter(|holder| !holder.is_empty()),
            checkpoint: (copy.checkpoint_ts > 0).then(|| copy.checkpoint_ts.to_string()),
            rows: copy.rows_built,
        }
    }
}

/// `ebla feed list`.
pub async fn list(context: &Context, _: &Wait) -> anyhow::Result<Vec<Feed>> {
    Ok(control::list(&context.client).await?.into_iter().map(Feed::from).collect())
}

/// `ebla feed describe`.
pub async fn describe(context: &Context, args: &OneFeed) -> anyhow::Result<DescribedFeed> {
    let feed = control::describe(&context.client, &args.name).await?;
    Ok(DescribedFeed {
        hold_ms: feed.hold_ms,
        settings: serde_json::from_str(&feed.settings).unwrap_or_default(),
        copies: feed.copies.iter().map(|copy| FeedCopy::new(copy, context.notation)).collect(),
        skipped_rows: feed
            .skipped_rows
            .iter()
            .map(|row| SkippedRow { key: context.notation.text(&row.key), why: row.why.clone() })
            .collect(),
        feed: feed.into(),
    })
}

/// `ebla feed wait`.
pub async fn wait(context: &Context, args: &AwaitedFeed) -> anyhow::Result<Feed> {
    let (client, name) = (&context.client, &args.name);
    match control::wait(client, name, args.patience.timeout.unwrap_or(control::FOREVER)).await {
        Ok(_) => Ok(control::describe(client, name).await?.into()),
        // A synchronous index is always up to date.
        Err(error) if error.reason() == ebla_client::Reason::FeedNotFound => {
            let listed = client.admin().list_tables(Default::default()).await?;
            let table = ebla_sql::table_of_index(&listed, name).ok_or(error)?.to_owned();
            let (sink, state) = ("index".to_owned(), "live".to_owned());
            Ok(v1::Feed { name: name.clone(), table, sink, state, ..Default::default() }.into())
        }
        Err(error) => Err(error.into()),
    }
}

/// `ebla feed verify`.
pub async fn verify(context: &Context, args: &AwaitedFeed) -> anyhow::Result<VerifiedFeed> {
    let v1::VerifyResponse { checked, differences, examples } =
        control::verify(&context.client, &args.name, args.patience.timeout.unwrap_or(control::FOREVER))
            .await?;
    Ok(VerifiedFeed { feed: args.name.clone(), checked, differences, examples })
}

/// `ebla feed pause`.
pub async fn pause(context: &Context, args: &OneFeed) -> anyhow::Result<ChangedFeed> {
    change(context, args, |spec| spec.paused = true).await
}

/// `ebla feed resume`.
pub async fn resume(context: &Context, args: &OneFeed) -> anyhow::Result<ChangedFeed> {
    change(context, args, |spec| spec.paused = false).await
}

/// `ebla feed rebuild`.
pub async fn rebuild(context: &Context, args: &OneFeed) -> anyhow::Result<ChangedFeed> {
    change(context, args, Spec::rebuild).await
}

/// `ebla feed set`.
pub async fn set(context: &Context, args: &SetFeed) -> anyhow::Result<ChangedFeed> {
    change(context, &args.feed, |spec| spec.hold_ms = whole_ms(args.hold)).await
}

async fn change(
    context: &Context,
    args: &OneFeed,
    change: impl Fn(&mut Spec),
) -> anyhow::Result<ChangedFeed> {
    let Spec { generation, paused, hold_ms, .. } =
        control::change(&context.client, &args.name, change).await?;
    Ok(ChangedFeed { feed: args.name.clone(), generation, paused, hold_ms })
}

/// What `ebla status` says of feeds.
pub async fn warnings(client: &Client) -> Vec<String> {
    let behind = |feed: &v1::Feed| {
        format!("feed {0} is {1} s behind: see `ebla feed describe {0}`", feed.name, feed.lag_ms / 1_000)
    };
    match tokio::time::timeout(STATUS_TIMEOUT, control::list(client)).await {
        Ok(Ok(feeds)) => feeds.iter().filter(|feed| feed.lag_ms > LAG_WARNED_MS).map(behind).collect(),
        Ok(Err(error)) if error.reason() == ebla_client::Reason::NoWorker => {
            vec!["no worker runs the feeds: start one with `ebla worker`".to_owned()]
        }
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}
