//! `ebla search`: set, query, drop.

use super::feed::skipped;
use super::{context, output};
use crate::cli::{Global, Search};
use crate::operations::feed::{self, AwaitedFeed};
use crate::operations::search::{self, FacetValue, Highlight, SearchHit, SearchResult};
use crate::output::{Output, counted, one_line};
use serde_json::json;
use std::process::ExitCode;

/// Runs one of the commands about search.
pub async fn run(global: &Global, command: Search) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Search::Set { index, no_wait } => {
            let context = context(global, index.patience.of_an_answer()).await?;
            let mut feed = search::set(&context, &index).await?;
            if !no_wait {
                feed =
                    feed::wait(&context, &AwaitedFeed { name: feed.feed, patience: index.patience }).await?;
            }
            out.one(&feed, || {
                format!(
                    "generation {} of feed {:?} is {}{}",
                    feed.generation,
                    feed.feed,
                    feed.state,
                    skipped(&feed)
                )
            })?;
        }
        Search::Query(args) => {
            print(&mut out, &search::query(&context(global, args.wait).await?, &args).await?)?
        }
        Search::Drop(args) => {
            out.one(&search::drop(&context(global, args.wait).await?, &args).await?, || {
                format!("dropped the search index of table {:?}", args.table)
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn print(out: &mut Output, result: &SearchResult) -> anyhow::Result<()> {
    if out.is_table() && !result.hits.is_empty() {
        let line = |hit: &SearchHit| {
            let marked: Vec<_> = hit
                .highlights
                .iter()
                .map(|(field, highlight)| format!("{field}: {}", bracketed(highlight)))
                .collect();
            json!({ "key": hit.key, "score": hit.score, "row": if marked.is_empty() { hit.row.to_string() } else { marked.join("; ") } })
        };
        out.list(&["key", "score", "row"], &result.hits.iter().map(line).collect::<Vec<_>>())?;
    }
    out.one(result, || {
        let count = |it: &FacetValue| {
            format!(
                "{} ({})",
                it.value.as_str().map_or_else(|| it.value.to_string(), str::to_owned),
                it.count
            )
        };
        let facets = result.facets.iter().map(|(field, facet)| {
            one_line(format!("{field}: {}", facet.values.iter().map(count).collect::<Vec<_>>().join(", ")))
        });
        let next =
            result.next.as_ref().map(|token| format!("; continue with --page {token}")).unwrap_or_default();
        facets
            .chain([format!("{} of {}{next}", result.hits.len(), counted(result.total, "hit", "hits"))])
            .collect::<Vec<_>>()
            .join("\n")
    })
}

fn bracketed(highlight: &Highlight) -> String {
    let (mut text, mut bounds) = (
        String::new(),
        highlight.spans.iter().flat_map(|[start, end]| [(*start, '['), (*end, ']')]).peekable(),
    );
    for (place, c) in (0..).zip(highlight.text.chars()) {
        text.extend(bounds.next_if(|(at, _)| *at == place).map(|(_, bracket)| bracket));
        text.push(c);
    }
    text + &bounds.map(|(_, bracket)| bracket).collect::<String>()
}
