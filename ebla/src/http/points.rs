//! Points of series, what they add up to, and the names of series, as the command line prints them.

use super::api::Call;
use super::limits::POINTS_SHOWN_MAX;
use super::lines;
use super::trouble::Trouble;
use crate::operations::points::Point;
use crate::operations::series::{Sample, SeriesName, Show, aggregate, time_us};
use crate::output::Notation;
use crate::parse;
use bytes::Bytes;
use ebla_client::{Names, Points, SeriesPoints, SeriesQuery};
use std::collections::BTreeMap;

/// `ebla series query`.
pub async fn query(mut call: Call) -> Result<Vec<Sample>, Trouble> {
    let table = call.parameters.next_text()?;
    let names = match (call.query.take_bytes("series"), call.query.take_bytes("prefix")) {
        (Some(_), Some(_)) => return Err(Trouble::bad_request("give series or prefix, not both")),
        (Some(series), None) => Names::One(series),
        (None, prefix) => Names::Prefix(prefix.unwrap_or_default()),
    };
    let (since, until) = (call.query.take("since", parse::time)?, call.query.take("until", parse::time)?);
    let step = call.query.take("step", parse::duration)?;
    let show = call.query.take("show", wanted)?;
    call.query.end()?;
    let client = call.client().await?;
    let from_us = time_us(&client, &table, since).await?.unwrap_or(0);
    let to_us = time_us(&client, &table, until).await?.unwrap_or(u64::MAX);
    let (query, notation) =
        (SeriesQuery { names, from_us, to_us, ..SeriesQuery::default() }, Notation::default());
    if step.is_some() || show.is_some() {
        let show = show.unwrap_or_else(|| vec![Show::Avg]);
        let sums = aggregate(&client, &table, &query, (step, &show), &notation, POINTS_SHOWN_MAX).await?;
        return Ok(sums.into_iter().map(Sample::Aggregates).collect());
    }
    let (mut all, mut count): (BTreeMap<Bytes, Vec<Points>>, usize) = (BTreeMap::new(), 0);
    let keep = |SeriesPoints { series, points }: SeriesPoints| {
        count += points.len();
        if count > POINTS_SHOWN_MAX {
            return Err(too_many());
        }
        all.entry(series).or_default().push(points);
        Ok(())
    };
    client.visit_points(&table, &query, keep).await?;
    let shown = |(series, points): (Bytes, Vec<Points>)| -> Vec<Point> {
        let points = Points::merged(points);
        points.iter().map(|(time_us, values)| Point::new(&notation, &series, time_us, values)).collect()
    };
    Ok(all.into_iter().flat_map(shown).map(Sample::Point).collect())
}

/// `ebla series list`.
pub async fn names(mut call: Call) -> Result<Vec<SeriesName>, Trouble> {
    let table = call.parameters.next_text()?;
    let prefix = call.query.take_bytes("prefix").unwrap_or_default();
    let since = call.query.take("since", parse::time)?;
    let limit = call.query.take("limit", lines::count)?.unwrap_or(usize::MAX).min(POINTS_SHOWN_MAX + 1);
    call.query.end()?;
    let client = call.client().await?;
    let from_us = time_us(&client, &table, since).await?.unwrap_or(0);
    let query = SeriesQuery { from_us, names_max: limit, ..SeriesQuery::prefix(prefix) };
    let (names, notation) = (client.list_series(&table, &query).await?, Notation::default());
    if names.len() > POINTS_SHOWN_MAX {
        let hint = format!(
            "there are more than {POINTS_SHOWN_MAX} series: give a longer `prefix` or a lower `limit`"
        );
        return Err(Trouble::bad_request(hint));
    }
    Ok(names.iter().map(|series| SeriesName::new(&notation, series)).collect())
}

fn wanted(text: &str) -> Result<Vec<Show>, String> {
    text.split(',').map(str::parse).collect()
}

fn too_many() -> Trouble {
    let hint = format!(
        "the answer has more than {POINTS_SHOWN_MAX} objects: ask for less time, fewer series or longer steps"
    );
    Trouble::bad_request(hint)
}
