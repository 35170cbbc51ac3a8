//! `ebla series write`: one point, or those of a file.

use super::connect;
use crate::cli::{Global, WriteSeries};
use crate::cmd::output;
use crate::exit::Failure;
use crate::load::{Destination, Source, json_lines, open};
use crate::operations::points::read_line;
use crate::output::{counted, optional_bytes};
use anyhow::Context as _;
use ebla_client::{Bytes, Error, Outcome, Points, Reason, SeriesPoints, UnwrittenPoints, WriteOptions};
use ebla_kernel::shape::series::home_slot;
use ebla_proto::clock::wall_us;
use serde_json::json;
use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// Points of a file that are written at the same time ...
const POINTS_AT_ONCE: usize = 50_000;

/// ... and how long those of a pipe wait for others.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Points that are read together, and how often that is done before they are taken.
const CHUNK_POINTS: usize = 5_000;
const CHUNKS_AHEAD: usize = 2;

/// Bytes that are read at once.
const READ_BYTES: usize = 1 << 20;

/// Writes points and tells how many.
pub async fn run(global: &Global, args: WriteSeries) -> anyhow::Result<()> {
    let (client, options) = (connect(global, args.wait).await?, WriteOptions { ack: args.ack.ack });
    let to = Destination { client, table: args.table, options, waits: args.file.is_some() };
    let mut writing = Writing { to, written: 0, refused: 0, why: None };
    match &args.file {
        Some(path) => writing.write_file(path).await?,
        None => {
            let series = optional_bytes(args.series.as_ref(), global.hex);
            let points = Points::one(args.time.unwrap_or_else(wall_us), &args.values);
            writing.write(vec![SeriesPoints { series, points }]).await?;
        }
    }
    let written = writing.finish()?;
    let line = || format!("wrote {}", counted(written, "point", "points"));
    output(global).one(&json!({ "points": written }), line)
}

/// A line that ends the command.
struct Wrong {
    number: u64,
    why: Why,
}

enum Why {
    Unreadable(io::Error),
    NoPoint(String),
}

/// Points on their way into a table. Those whose time the table does not take hold up no others.
struct Writing {
    to: Destination,
    written: u64,
    refused: u64,
    /// Why the first of them was.
    why: Option<Error>,
}

impl Writing {
    async fn write(&mut self, points: Vec<SeriesPoints>) -> anyhow::Result<()> {
        let count = |points: &SeriesPoints| points.points.len() as u64;
        let (all, before) = (points.iter().map(count).sum::<u64>(), self.refused);
        for UnwrittenPoints { points, error } in self.write_patiently(points).await? {
            let error = error.context(format!("series \"{}\"", points.series.escape_ascii()));
            if error.reason() != Reason::PointTime {
                return Err(error.into());
            }
            self.refused += count(&points);
            self.why.get_or_insert(error);
        }
        self.written += all - (self.refused - before);
        Ok(())
    }

    /// Writes points, and repeats those that have timed out once it is certain that their write never runs.
    async fn write_patiently(
        &mut self,
        mut points: Vec<SeriesPoints>,
    ) -> Result<Vec<UnwrittenPoints>, Error> {
        let mut unwritten = Vec::new();
        while !points.is_empty() {
            let Destination { client, table, options, .. } = &self.to;
            // The points of one write have the same error.
            let mut by_error = BTreeMap::<String, Vec<UnwrittenPoints>>::new();
            for failed in client.write_points(table, std::mem::take(&mut points), *options).await? {
                if failed.error.reason() == Reason::TimedOut {
                    by_error.entry(failed.error.to_string()).or_default().push(failed);
                } else {
                    unwritten.push(failed);
                }
            }
            for late in by_error.into_values() {
                let slot = vec![home_slot(&late[0].points.series)].into();
                match self.to.settle(slot, late[0].error.clone()).await {
                    None => points.extend(late.into_iter().map(|late| late.points)),
                    Some(Ok(Outcome::Committed(_))) => {}
                    Some(Ok(Outcome::Reverted | Outcome::Unknown(_)) | Err(_)) => unwritten.extend(late),
                }
            }
        }
        Ok(unwritten)
    }

    async fn write_file(&mut self, path: &Path) -> anyhow::Result<()> {
        let (out, mut points) = mpsc::channel(CHUNKS_AHEAD);
        let (file, _) = open(path)?;
        tokio::task::spawn_blocking(move || read(file, &out));
        while let Some(first) = points.recv().await {
            let mut waiting = first.map_err(|wrong| self.wrong(path, wrong))?;
            let (until, mut wrong) = (Instant::now() + WAIT_MAX, None);
            while waiting.len() < POINTS_AT_ONCE
                && wrong.is_none()
                && let Ok(Some(more)) = timeout_at(until, points.recv()).await
            {
                match more {
                    Ok(more) => waiting.extend(more),
                    Err(found) => wrong = Some(found),
                }
            }
            // A pipe does not give the points before a wrong line again.
            self.write_lines(waiting).await?;
            if let Some(wrong) = wrong {
                return Err(self.wrong(path, wrong));
            }
        }
        Ok(())
    }

    /// What people are told of a line that ends the command.
    fn wrong(&self, path: &Path, Wrong { number, why }: Wrong) -> anyhow::Error {
        let written = self.written;
        match why {
            Why::Unreadable(error) => {
                anyhow::Error::new(error).context(format!("cannot read line {number} of {}", path.display()))
            }
            Why::NoPoint(why) => {
                let before = "of the lines before";
                let (one, many) = (format!("point {before} is"), format!("points {before} are"));
                let written = counted(written, &one, &many);
                Failure::usage(format!("line {number}: {why}; {written} written")).into()
            }
        }
    }

    async fn write_lines(&mut self, points: Vec<SeriesPoints>) -> anyhow::Result<()> {
        let written = self.written;
        self.write(together(points)).await.with_context(|| {
            format!(
                "the write ended early: {written} points are written, and perhaps some of the next ones; it \
                 is safe to write the file again"
            )
        })
    }

    /// How many points are written.
    fn finish(self) -> Result<u64, Error> {
        match self.why {
            None => Ok(self.written),
            Some(error) if self.written + self.refused == 1 => Err(error),
            Some(error) => {
                let written = counted(self.written, "point is", "points are");
                let refused = counted(self.refused, "is", "are");
                let what = format!("{written} written, {refused} not; the first of these");
                Err(error.context(what))
            }
        }
    }
}

/// Hands on the points of a file. What a pipe has given does not wait here for its next lines.
fn read(file: Source, out: &mpsc::Sender<Result<Vec<SeriesPoints>, Wrong>>) {
    let mut input = match json_lines(file) {
        Ok(text) => BufReader::with_capacity(READ_BYTES, text),
        Err(error) => {
            let _ = out.blocking_send(Err(Wrong { number: 1, why: Why::Unreadable(error) }));
            return;
        }
    };
    let (mut line, mut waiting) = (String::new(), Vec::new());
    for number in 1.. {
        line.clear();
        let read = match input.read_line(&mut line) {
            Ok(0) => break,
            Ok(_) if line.trim().is_empty() => Ok(None),
            Ok(_) => read_line(&line).map(Some).map_err(Why::NoPoint),
            Err(error) => Err(Why::Unreadable(error)),
        };
        match read {
            Ok(point) => waiting.extend(point),
            Err(why) => {
                // The command may have ended.
                let _ = out.blocking_send(Ok(waiting));
                let _ = out.blocking_send(Err(Wrong { number, why }));
                return;
            }
        }
        let is_due = waiting.len() >= CHUNK_POINTS || !input.buffer().contains(&b'\n');
        if is_due && !waiting.is_empty() && out.blocking_send(Ok(std::mem::take(&mut waiting))).is_err() {
            return;
        }
    }
    let _ = out.blocking_send(Ok(waiting));
}

/// Points of the same series in one run: lines mostly come in the order of time.
fn together(points: Vec<SeriesPoints>) -> Vec<SeriesPoints> {
    let mut runs: BTreeMap<(Bytes, usize), Points> = BTreeMap::new();
    for SeriesPoints { series, points } in points {
        let run = runs.entry((series, points.width)).or_insert_with(|| Points::of_width(points.width));
        points.iter().for_each(|(time_us, values)| run.push(time_us, values));
    }
    runs.into_iter().map(|((series, _), points)| SeriesPoints { series, points }).collect()
}
