//! A feed as lists show it.

use super::generation::{Generation, is_wanted, parts_of};
use super::part::Part;
use crate::definition::Feed;
use crate::limits::EXAMPLES_MAX;
use ebla_client::v1;
use ebla_kernel::hlc::Hlc;

pub(crate) fn describe(feed: &Feed, parts: &[Part], now: Hlc) -> v1::Feed {
    let newest = Generation::newest(feed, parts);
    let leading: Vec<_> = newest.into_iter().flat_map(Generation::leading).collect();
    let state = match newest {
        _ if feed.spec.paused => "paused",
        Some(newest) if newest.has_reached(Hlc::MIN) => "live",
        _ => "building",
    };
    let error = newest
        .into_iter()
        .flat_map(Generation::copies)
        .map(|copy| copy.error.clone())
        .find(|error| !error.is_empty());
    let attended = leading.iter().map(|copy| copy.claim_ends).min().filter(|_| error.is_none());
    let reached = Generation::serving(feed, parts).map(Generation::checkpoint).or(attended);
    let examples = leading.iter().flat_map(|copy| copy.skipped.examples.clone()).take(EXAMPLES_MAX);
    let generations = parts_of(feed, parts).chunk_by(|a, b| a.id.generation == b.id.generation);
    let copies = generations.filter(|copies| is_wanted(feed, parts, copies[0].id.generation)).flatten();
    v1::Feed {
        name: feed.name(),
        table: feed.table.name.clone(),
        sink: feed.spec.sink.name().to_owned(),
        state: state.to_owned(),
        generation: feed.spec.generation,
        parts: if leading.is_empty() { feed.spec.parts.into() } else { leading.len() as u32 },
        lag_ms: now.ms().saturating_sub(reached.map_or(feed.spec.asked_ms, Hlc::ms)),
        skipped: leading.iter().map(|copy| copy.skipped.count).sum(),
        skipped_rows: examples.map(|(key, why)| v1::SkippedRow { key, why }).collect(),
        hold_ms: feed.spec.hold_ms,
        settings: feed.spec.settings.clone(),
        copies: copies.map(|copy| describe_copy(copy, now)).collect(),
        error: error.unwrap_or_default(),
    }
}

fn describe_copy(copy: &Part, now: Hlc) -> v1::FeedPart {
    v1::FeedPart {
        generation: copy.id.generation,
        from: copy.range.start().clone(),
        to: copy.range.end().cloned().unwrap_or_default(),
        copy: copy.id.copy.into(),
        holder: if copy.is_held(now) { copy.holder.clone() } else { String::new() },
        checkpoint_ts: copy.progress.checkpoint.0,
        rows_built: copy.progress.rows,
    }
}
