//! `GET /v1/heat/history`: which keys were busy when, as a map that a page can draw.
//!
//! ```text
//!            10:00  10:01  10:02
//! a up to b    900    950    940    one busy key
//! b up to f     80      0      0    ┐
//! f up to k      0     80      0    ├ rows that are added at the end of a table
//! k and up       0      0     80    ┘
//! ```
//!
//! Rows have about the same load in all. So busy keys get more of them, and a thousand quiet ones share one.

use super::api::Call;
use super::limits::{HEAT_MAP_ROWS_MAX, HEAT_WATCHED_MS_MIN};
use super::trouble::Trouble;
use crate::operations::heat::{self, Latencies, RangeHeat, ServerHeat};
use crate::output::Notation;
use anyhow::Context as _;
use bytes::Bytes;
use ebla_client::{HeatHistory, v1};
use ebla_kernel::heat::{Counts, KeyLoad, condense};
use ebla_kernel::ids::TableId;
use ebla_kernel::latency::quantile;
use ebla_kernel::meta::is_system_name;
use serde_json::Number;
use std::collections::{BTreeMap, BTreeSet};

/// Times that a map shows, and how long each is.
#[derive(Clone, Copy)]
struct Columns {
    count: usize,
    length_ms: u64,
}

const HOUR: Columns = Columns { count: 60, length_ms: 60_000 };
const DAY: Columns = Columns { count: 144, length_ms: 600_000 };

/// The map of one table, or of all.
pub async fn history(mut call: Call) -> Result<heat::HeatHistory, Trouble> {
    let by_minute = call.query.take_switch("by_minute")?;
    let table = call.query.take_text("table")?;
    call.query.end()?;
    let client = call.client().await?;
    let history = client.heat_history(by_minute).await?;
    let unreachable: Vec<u64> = history.unreachable.iter().map(|(server, _)| server.id).collect();
    let columns = if by_minute { HOUR } else { DAY };
    // With many servers this takes a moment.
    let drawn = tokio::task::spawn_blocking(move || HeatMap::of(&history, columns, table.as_deref()));
    let map = drawn.await.context("the map was not drawn")?;
    let mut tablets = Vec::new();
    for row in &map.rows {
        let found =
            if is_system_name(&row.table) { None } else { client.route(&row.table, &row.from).await.ok() };
        tablets.push(found.map(|route| route.tablet_id));
    }
    Ok(map.answer(&tablets, unreachable))
}

/// Per second.
#[derive(Clone, Copy, Default)]
struct Rates {
    reads: f64,
    writes: f64,
    bytes: f64,
}

impl Rates {
    /// Those of requests that came within so many milliseconds, of which the part `share` counts.
    fn of(counts: Counts, watched_ms: u64, share: f64) -> Self {
        let per_second = |count: u64| count as f64 * share * 1_000.0 / watched_ms as f64;
        Self {
            reads: per_second(counts.reads),
            writes: per_second(counts.writes),
            bytes: per_second(counts.read_bytes.saturating_add(counts.written_bytes)),
        }
    }

    fn add(&mut self, more: Self) {
        self.reads += more.reads;
        self.writes += more.writes;
        self.bytes += more.bytes;
    }
}

/// The requests for the keys of a table from one up to the next row.
struct Row {
    id: TableId,
    table: String,
    from: Bytes,
    cells: Vec<Rates>,
}

/// What came at one time, whatever the keys.
#[derive(Clone, Default)]
struct Column {
    /// By server; empty when none was watched.
    servers: BTreeMap<u64, Rates>,
    reads: Vec<u64>,
    writes: Vec<u64>,
}

/// What a server says of some minutes.
struct Told<'a> {
    server: u64,
    /// When they began, by the clock of most servers.
    begin_ms: u64,
    slot: &'a v1::HeatSlot,
}

/// What the servers say. All of them were asked at the same time. So the last slot of each is the present, even if
/// its clock is wrong.
fn told(servers: &[v1::GetHeatHistoryResponse], columns: Columns) -> Vec<Told<'_>> {
    let mut clocks: Vec<u64> = servers.iter().filter_map(clock_ms).collect();
    clocks.sort_unstable();
    let now_ms = clocks.get(clocks.len().saturating_sub(1) / 2).copied().unwrap_or_default();
    // Servers begin a slot some moments after each other.
    let slack_ms = 2 * columns.length_ms;
    let told = servers.iter().flat_map(|server| {
        let clock_ms = clock_ms(server).filter(|clock_ms| clock_ms.abs_diff(now_ms) > slack_ms);
        let by_most = move |begin_ms: u64| match clock_ms {
            Some(clock_ms) => begin_ms.saturating_add(now_ms).saturating_sub(clock_ms),
            None => begin_ms,
        };
        server.slots.iter().map(move |slot| Told {
            server: server.server_id,
            begin_ms: by_most(slot.begin_ms),
            slot,
        })
    });
    // A clock that was ahead and is right again leaves slots of the future.
    let last_ms = now_ms.saturating_add(slack_ms);
    // A moment says nothing of a rate.
    told.filter(|told| told.slot.watched_ms >= HEAT_WATCHED_MS_MIN && told.begin_ms <= last_ms).collect()
}

/// When the slot began in which the server answered.
fn clock_ms(server: &v1::GetHeatHistoryResponse) -> Option<u64> {
    server.slots.last().map(|slot| slot.begin_ms)
}

struct HeatMap {
    columns: Columns,
    /// When the first column begins.
    begin_ms: u64,
    times: Vec<Column>,
    rows: Vec<Row>,
}

impl HeatMap {
    fn of(history: &HeatHistory, columns: Columns, table: Option<&str>) -> Self {
        let is_wanted = |range: &&v1::RangeHeat| table.is_none_or(|table| table == range.table);
        let told = told(&history.servers, columns);
        let mut map = Self { columns, begin_ms: 0, times: Vec::new(), rows: Vec::new() };
        let Some(newest_ms) = told.iter().map(|told| told.begin_ms).max() else { return map };
        map.begin_ms = newest_ms.saturating_sub((columns.count as u64 - 1) * columns.length_ms);
        map.times.resize(columns.count, Column::default());
        map.choose_rows(told.iter().flat_map(|told| &told.slot.ranges).filter(is_wanted));
        for Told { server, begin_ms, slot } in &told {
            let Some(at) = map.column_at(*begin_ms) else { continue };
            let mut all = Rates::default();
            for range in slot.ranges.iter().filter(is_wanted) {
                all.add(map.put(range, at, slot.watched_ms));
            }
            let column = &mut map.times[at];
            column.servers.entry(*server).or_default().add(all);
            add_counts(&mut column.reads, &slot.read_latencies);
            add_counts(&mut column.writes, &slot.write_latencies);
        }
        map
    }

    fn column_at(&self, begin_ms: u64) -> Option<usize> {
        let passed = begin_ms.checked_sub(self.begin_ms)? / self.columns.length_ms;
        usize::try_from(passed).ok().filter(|at| *at < self.times.len())
    }

    /// Cuts the tables between keys that were asked for, so that each part has about the same load.
    fn choose_rows<'a>(&mut self, ranges: impl Iterator<Item = &'a v1::RangeHeat>) {
        let mut names = BTreeMap::new();
        let firsts = ranges.map(|range| {
            names.entry(range.table_id).or_insert(&range.table);
            KeyLoad::one(TableId(range.table_id), range.first.clone(), counts_of(range))
        });
        let firsts: Vec<KeyLoad> = firsts.collect();
        let cells = vec![Rates::default(); self.columns.count];
        let row = |load: KeyLoad| Row {
            id: load.table,
            table: names.get(&load.table.0).copied().cloned().unwrap_or_default(),
            from: load.first,
            cells: cells.clone(),
        };
        self.rows = condense(firsts, HEAT_MAP_ROWS_MAX).into_iter().map(row).collect();
    }

    /// Puts the requests of a range into the rows where its keys are, in equal parts. Gives all of them.
    fn put(&mut self, range: &v1::RangeHeat, at: usize, watched_ms: u64) -> Rates {
        let (table, counts) = (TableId(range.table_id), counts_of(range));
        // The first row of the table also has what lies below it.
        let least = self.rows.partition_point(|row| row.id < table) + 1;
        // Of the rows that begin at a key or below, the last one has the key.
        let end_at =
            |key: &Bytes| self.rows.partition_point(|row| (row.id, &row.from) <= (table, key)).max(least);
        let places = end_at(&range.first) - 1..end_at(&range.last);
        let rows = self.rows.get_mut(places).unwrap_or_default();
        // Of very many tables the quietest have no row.
        if rows.first().is_some_and(|row| row.id == table) {
            let part = Rates::of(counts, watched_ms, 1.0 / rows.len() as f64);
            rows.iter_mut().for_each(|row| row.cells[at].add(part));
        }
        Rates::of(counts, watched_ms, 1.0)
    }

    /// The map as an answer. `tablets` has the tablet in which each row begins.
    fn answer(&self, tablets: &[Option<u64>], unreachable: Vec<u64>) -> heat::HeatHistory {
        let time = |at: usize| self.begin_ms + at as u64 * self.columns.length_ms;
        let ranges = self.rows.iter().zip(tablets).enumerate().map(|(at, (row, tablet))| {
            let next = self.rows.get(at + 1).filter(|next| next.id == row.id);
            let to = next.map_or(&[][..], |next| &next.from);
            let ([from, to], marks) = Notation::default().texts([("from", &row.from), ("to", to)]);
            RangeHeat {
                table: row.table.clone(),
                from,
                to: next.map(|_| to),
                tablet: *tablet,
                reads_per_s: row.cells.iter().map(|cell| number(cell.reads)).collect(),
                writes_per_s: row.cells.iter().map(|cell| number(cell.writes)).collect(),
                bytes_per_s: row.cells.iter().map(|cell| number(cell.bytes)).collect(),
                marks,
            }
        });
        heat::HeatHistory {
            slot_ms: self.columns.length_ms,
            times: (0..self.times.len()).map(time).collect(),
            reads_per_s: self.sums(|rates| rates.reads),
            writes_per_s: self.sums(|rates| rates.writes),
            bytes_per_s: self.sums(|rates| rates.bytes),
            read_us: self.latencies(|column| &column.reads),
            write_us: self.latencies(|column| &column.writes),
            servers: self.servers(),
            ranges: ranges.collect(),
            unreachable,
        }
    }

    /// A number for each time; none where no server was watched.
    fn sums(&self, of: impl Fn(&Rates) -> f64) -> Vec<Option<Number>> {
        let sum = |column: &Column| {
            (!column.servers.is_empty()).then(|| number(column.servers.values().map(&of).sum()))
        };
        self.times.iter().map(sum).collect()
    }

    /// The p50 and p99 of each time; none where there were no requests.
    fn latencies(&self, of: impl Fn(&Column) -> &[u64]) -> Latencies {
        let at = |percent: u64| self.times.iter().map(|column| quantile(of(column), percent)).collect();
        Latencies { p50: at(50), p99: at(99) }
    }

    /// The requests of each server.
    fn servers(&self) -> Vec<ServerHeat> {
        let known: BTreeSet<u64> =
            self.times.iter().flat_map(|column| column.servers.keys().copied()).collect();
        let rate = |rates: &Rates| number(rates.reads + rates.writes);
        let server = |server: u64| ServerHeat {
            server,
            requests_per_s: self.times.iter().map(|column| column.servers.get(&server).map(rate)).collect(),
        };
        known.into_iter().map(server).collect()
    }
}

fn counts_of(range: &v1::RangeHeat) -> Counts {
    let counts = range.counts.unwrap_or_default();
    Counts {
        reads: counts.reads,
        writes: counts.writes,
        read_bytes: counts.read_bytes,
        written_bytes: counts.written_bytes,
    }
}

fn add_counts(counts: &mut Vec<u64>, more: &[u64]) {
    counts.resize(counts.len().max(more.len()), 0);
    counts.iter_mut().zip(more).for_each(|(count, more)| *count = count.saturating_add(*more));
}

/// A rate with two digits behind the point where they say something.
fn number(rate: f64) -> Number {
    let hundredths = (rate * 100.0).round();
    if rate >= 100.0 || hundredths % 100.0 == 0.0 {
        (rate.round() as u64).into()
    } else {
        Number::from_f64(hundredths / 100.0).unwrap_or_else(|| 0.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const MINUTE_MS: u64 = 60_000;

    fn range(table_id: u32, first: &str, last: &str, reads: u64) -> v1::RangeHeat {
        let counts = v1::HeatCounts { reads, ..v1::HeatCounts::default() };
        v1::RangeHeat {
            table_id,
            table: format!("t{table_id}"),
            first: Bytes::copy_from_slice(first.as_bytes()),
            last: Bytes::copy_from_slice(last.as_bytes()),
            counts: Some(counts),
        }
    }

    fn slot(minute: u64, ranges: Vec<v1::RangeHeat>) -> v1::HeatSlot {
        let (begin_ms, write_latencies) = (1_800_000_000_000 + minute * MINUTE_MS, vec![0, 1]);
        v1::HeatSlot { begin_ms, watched_ms: MINUTE_MS, ranges, write_latencies, ..v1::HeatSlot::default() }
    }

    fn drawn(servers: Vec<Vec<v1::HeatSlot>>, table: Option<&str>) -> Value {
        let told = |(server_id, slots)| v1::GetHeatHistoryResponse { server_id, slots };
        let servers = (1..).zip(servers).map(told).collect();
        let map = HeatMap::of(&HeatHistory { servers, unreachable: Vec::new() }, HOUR, table);
        json!(map.answer(&vec![Some(7); map.rows.len()], Vec::new()))
    }

    #[test]
    fn a_busy_key_is_a_row_and_inserts_go_from_row_to_row() {
        let at = |minute: u64| {
            let inserted = format!("k{minute}");
            slot(minute, vec![range(1, "a", "a", 60_000), range(1, &inserted, &inserted, 30_000)])
        };
        let drawn = drawn(vec![(0..4).map(at).collect()], None);
        let ranges = drawn["ranges"].as_array().unwrap();
        let froms: Vec<&str> = ranges.iter().filter_map(|range| range["from"].as_str()).collect();
        assert_eq!(froms, ["a", "k0", "k1", "k2", "k3"]);
        let last_times = |range: &Value| range["reads_per_s"].as_array().unwrap()[56..].to_vec();
        assert_eq!(last_times(&ranges[0]), [1_000, 1_000, 1_000, 1_000]);
        assert_eq!(last_times(&ranges[2]), [0, 500, 0, 0]);
        assert_eq!(
            (&ranges[0]["to"], &ranges[4]["to"], &ranges[4]["tablet"]),
            (&json!("k0"), &json!(null), &json!(7))
        );
        let sums = drawn["reads_per_s"].as_array().unwrap();
        assert_eq!((&sums[55], &sums[56]), (&json!(null), &json!(1_500)), "before, no server was watched");
        assert_eq!(drawn["write_us"]["p99"][59], 1);
    }

    #[test]
    fn servers_and_tables_are_told_apart() {
        let one = slot(0, vec![range(1, "a", "z", 600), range(2, "b", "b", 60)]);
        let other = slot(0, vec![range(1, "m", "m", 6_000)]);
        let servers = vec![vec![one], vec![other]];
        let all = drawn(servers.clone(), None);
        let cells: Vec<&Value> =
            all["ranges"].as_array().unwrap().iter().map(|range| &range["reads_per_s"][59]).collect();
        assert_eq!(cells, [5, 105, 1], "a range counts in each row that it touches");
        assert_eq!(all["servers"][1]["server"], 2);
        assert_eq!(all["servers"][0]["requests_per_s"][59], 11);
        let second = drawn(servers, Some("t2"));
        assert_eq!((&second["ranges"][0]["table"], &second["reads_per_s"][59]), (&json!("t2"), &json!(1)));
        assert_eq!(second["ranges"].as_array().map(Vec::len), Some(1));
    }

    #[test]
    fn a_wrong_clock_moves_no_other_server_out_of_the_map() {
        let at = |minute: u64, reads: u64| slot(minute, vec![range(1, "a", "a", reads * 60)]);
        let right = || vec![at(1_000, 1), at(1_001, 2)];
        let last_times = |servers| drawn(servers, None)["reads_per_s"].as_array().unwrap()[58..].to_vec();
        let (ahead, behind) = (vec![at(1_480, 10), at(1_481, 20)], vec![at(4, 100), at(5, 200)]);
        assert_eq!(last_times(vec![right(), ahead.clone()]), [11, 22]);
        assert_eq!(last_times(vec![ahead, right(), behind]), [111, 222]);
        let was_ahead = vec![at(1_480, 10), at(1_001, 20)];
        assert_eq!(last_times(vec![was_ahead, right()]), [1, 22]);
    }

    #[test]
    fn nothing_is_an_empty_map() {
        let mut moment = slot(0, vec![range(1, "a", "a", 9)]);
        moment.watched_ms = 10;
        for servers in [Vec::new(), vec![vec![moment]]] {
            let drawn = drawn(servers, None);
            assert_eq!((&drawn["times"], &drawn["ranges"]), (&json!([]), &json!([])));
        }
        assert_eq!(
            [0.0, 0.004, 0.256, 7.0, 123.4].map(|rate| json!(number(rate))),
            [json!(0), json!(0), json!(0.26), json!(7), json!(123)]
        );
    }
}
