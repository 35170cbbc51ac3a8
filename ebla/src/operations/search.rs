//! Full-text search: the settings of an index, and queries.

use super::feed::Feed;
use super::flags::{Patience, Wait};
use super::{Context, Route};
use crate::output::{Marks, Notation};
use clap::{Args, ValueEnum};
use ebla_client::v1;
use ebla_feed::{Kind, SEARCH, control};
use ebla_proto::clock::whole_ms;
use ebla_search::Choice;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;
use std::ffi::OsString;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("POST /v1/tables/{table}:search", "search", query)
            .about("rows", "Search a table, as `ebla search query`")
            .range("page_size", 1, 1_000)
            .range("facet_limit", 1, 65_536)
            .errors(&[410]),
        Route::call("POST /v1/tables/{table}/search", "setSearch", set)
            .about("operations", "Begin to build the search index of a table, as `ebla search set --no-wait`")
            .range("parts", 1, 1_024)
            .range("copies", 1, 7),
        Route::call("DELETE /v1/tables/{table}/search", "dropSearch", drop)
            .about("operations", "Drop the search index of a table, as `ebla search drop`"),
    ]
}

#[derive(Args, Debug)]
pub struct SetSearch {
    /// Name of the table
    pub table: String,
    /// Fields to search, each with an optional weight and language, such as 'title^3,body:german'; default: all strings
    #[arg(long, value_delimiter = ',', value_name = "FIELDS")]
    pub text: Vec<String>,
    /// Fields to count, filter and sort by; default without any field: enums and booleans
    #[arg(long, value_delimiter = ',', value_name = "FIELDS")]
    pub facet: Vec<String>,
    /// Fields to filter and sort by; default without any field: numbers and times
    #[arg(long, value_delimiter = ',', value_name = "FIELDS")]
    pub filter: Vec<String>,
    /// Language of the stemmer, such as english; default: none
    #[arg(long)]
    pub language: Option<String>,
    /// Words or phrases that find each other, such as 'tv,television', or one way, as 'shoe=>boot'; may be repeated
    #[arg(long, value_name = "WORDS")]
    pub synonyms: Vec<String>,
    /// Cut the index into so many ranges of keys; default: one for each 8 GiB of the table
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..), value_name = "N")]
    pub parts: Option<u16>,
    /// Copies of each part, as far as there are workers; default: 2
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..), value_name = "N")]
    pub copies: Option<u8>,
    #[command(flatten)]
    pub patience: Patience,
}

#[derive(Args, Debug)]
pub struct DropSearch {
    /// Name of the table
    pub table: String,
    /// Has no effect: an index can be built again, so nothing is asked
    #[arg(long, hide = true)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct QuerySearch {
    /// Name of the table
    pub table: String,
    /// Words, "a phrase", -excluded, a OR b, field:word, prefix*; default: all rows
    #[arg(allow_hyphen_values = true)]
    pub query: Option<String>,
    /// Whether a row needs all words, or any
    #[arg(long = "match", id = "match", value_enum, default_value = "all", value_name = "WORDS")]
    pub words: Match,
    /// Take the last word as a prefix
    #[arg(long)]
    pub as_you_type: bool,
    /// With `auto`, allow one typo from five letters and two from nine
    #[arg(long, value_enum, default_value = "auto", value_name = "MODE")]
    pub typos: Typos,
    /// A SQL condition on facets and filters, such as "price < 100 AND brand = 'Acme'"
    #[arg(long = "where", id = "where", value_name = "CONDITION")]
    pub condition: Option<String>,
    /// Count the hits by fields such as brand,tags, or by ranges such as price:0,50,100; may be repeated
    #[arg(long, value_name = "FIELD[:BOUNDS]")]
    pub facet: Vec<String>,
    /// Values of each facet; default: 20
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=65_536), value_name = "N")]
    pub facet_limit: Option<u32>,
    /// Sort by a facet or filter instead of the score, such as price:desc
    #[arg(long, value_name = "FIELD[:desc]")]
    pub sort: Option<String>,
    /// Mark the matches in these text fields
    #[arg(long, value_delimiter = ',', value_name = "FIELDS")]
    pub highlight: Vec<String>,
    /// Search only keys with this prefix
    #[arg(long)]
    pub prefix: Option<OsString>,
    /// Hits in a page, up to 1000; default: 20
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000), value_name = "N")]
    pub page_size: Option<u32>,
    /// Continue with the page token that the previous page printed
    #[arg(long, value_name = "TOKEN")]
    pub page: Option<String>,
    /// Wait for every write that was acknowledged before
    #[arg(long)]
    pub fresh: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Match {
    All,
    Any,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Typos {
    Auto,
    Off,
}

/// One page of a search.
#[derive(Serialize, JsonSchema)]
pub struct SearchResult {
    pub hits: Vec<SearchHit>,
    /// Rows that match, as of `indexed_ts` or later.
    pub total: u64,
    pub facets: BTreeMap<String, SearchFacet>,
    /// The index has every write up to this timestamp.
    indexed_ts: String,
    /// The token of the next page.
    pub next: Option<String>,
}

/// A row that matches.
#[derive(Serialize, JsonSchema)]
pub struct SearchHit {
    pub key: String,
    pub score: f64,
    ts: String,
    #[schemars(with = "Map<String, Json>", extend("x-user-defined" = true))]
    pub row: Box<RawValue>,
    pub highlights: BTreeMap<String, Highlight>,
    #[serde(flatten)]
    marks: Marks,
}

/// The matches in a text field.
#[derive(Serialize, JsonSchema)]
pub struct Highlight {
    /// Plain text, never markup.
    pub text: String,
    /// Starts and ends, in Unicode code points.
    pub spans: Vec<[u32; 2]>,
}

/// The hits by the values of a field.
#[derive(Serialize, JsonSchema)]
pub struct SearchFacet {
    pub values: Vec<FacetValue>,
    /// False if the field has too many values for exact counts.
    exact: bool,
}

/// A value of a facet, or a range.
#[derive(Serialize, JsonSchema)]
pub struct FacetValue {
    /// A range is `FROM..TO`.
    #[schemars(extend("x-user-defined" = true))]
    pub value: Json,
    pub count: u64,
    /// The lower bound of a range.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-user-defined" = true))]
    from: Option<Json>,
    /// Its upper bound, which is exclusive.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-user-defined" = true))]
    to: Option<Json>,
}

/// A dropped search index.
#[derive(Serialize, JsonSchema)]
pub struct DroppedSearch {
    /// The name of its feed.
    dropped: String,
}

/// `ebla search set`, without the wait.
pub async fn set(context: &Context, args: &SetSearch) -> anyhow::Result<Feed> {
    let mut choice = Choice::default();
    (choice.texts, choice.facets, choice.filters) =
        (args.text.clone(), args.facet.clone(), args.filter.clone());
    (choice.language, choice.parts, choice.copies) = (args.language.clone(), args.parts, args.copies);
    choice.synonyms.clone_from(&args.synonyms);
    control::check_worker(&context.client, Kind::Search).await?;
    let feed = ebla_search::set(&context.client, &args.table, &choice).await?;
    Ok(control::describe(&context.client, &feed.name()).await?.into())
}

/// `ebla search drop`.
pub async fn drop(context: &Context, args: &DropSearch) -> anyhow::Result<DroppedSearch> {
    let dropped = format!("{}{SEARCH}", args.table);
    Ok(control::remove(&context.client, &dropped).await.map(|()| DroppedSearch { dropped })?)
}

/// `ebla search query`.
pub async fn query(context: &Context, args: &QuerySearch) -> anyhow::Result<SearchResult> {
    // The commas after a colon separate bounds.
    let facets = args
        .facet
        .iter()
        .flat_map(|list| list.splitn(list.split(':').next().unwrap_or_default().split(',').count(), ','));
    let request = v1::SearchRequest {
        table: args.table.clone(),
        query: args.query.clone().unwrap_or_default(),
        match_any: args.words == Match::Any,
        as_you_type: args.as_you_type,
        typos_off: args.typos == Typos::Off,
        filter: args.condition.clone().unwrap_or_default(),
        facets: facets.map(str::to_owned).collect(),
        facet_limit: args.facet_limit.unwrap_or(0),
        sort: args.sort.clone().unwrap_or_default(),
        prefix: args.prefix.as_ref().map(|prefix| context.notation.argument(prefix)).unwrap_or_default(),
        page_size: args.page_size.unwrap_or(0),
        page: args.page.clone().unwrap_or_default(),
        fresh: args.fresh,
        highlights: args.highlight.clone(),
        timeout_ms: whole_ms(args.wait.timeout),
    };
    let v1::SearchResponse { hits, total, facets, indexed_ts, next } = context.client.search(request).await?;
    Ok(SearchResult {
        hits: hits.into_iter().map(|hit| SearchHit::new(hit, context.notation)).collect::<Result<_, _>>()?,
        facets: facets
            .into_iter()
            .map(|facet| {
                (
                    facet.field,
                    SearchFacet {
                        values: facet.values.iter().map(FacetValue::from).collect(),
                        exact: facet.exact,
                    },
                )
            })
            .collect(),
        indexed_ts: indexed_ts.to_string(),
        next: Some(next).filter(|next| !next.is_empty()),
        total,
    })
}

impl SearchHit {
    fn new(hit: v1::SearchHit, notation: Notation) -> serde_json::Result<Self> {
        let ([key], marks) = notation.texts([("key", &hit.key)]);
        let highlight = |v1::SearchHighlight { field, text, spans }| {
            (field, Highlight { text, spans: spans.iter().map(|span| [span.start, span.end]).collect() })
        };
        let (score, highlights) =
            ((f64::from(hit.score) * 1e3).round() / 1e3, hit.highlights.into_iter().map(highlight).collect());
        Ok(Self {
            key,
            score,
            ts: hit.ts.to_string(),
            row: RawValue::from_string(hit.row)?,
            highlights,
            marks,
        })
    }
}

impl From<&v1::SearchFacetValue> for FacetValue {
    fn from(wire: &v1::SearchFacetValue) -> Self {
        let [value, from, to] = [&wire.value, &wire.from, &wire.to].map(|json| json.parse().ok());
        Self { value: value.unwrap_or_default(), count: wire.count, from, to }
    }
}
