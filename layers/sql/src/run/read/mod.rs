//! Scans of tables for the engine.
//!
//! | File | What it holds |
//! |---|---|
//! | `source.rs`, `pushdown.rs` | a table and its scan as DataFusion sees them; moves aggregates and top rows into scans |
//! | `computed.rs` | materialized views and searches |
//! | `indexed.rs`, `ordered.rs` | the rows that a feed names; the first rows in its order |
//! | `entries.rs` | the rows that the entries of a constraint or an index name |
//! | `joined.rs` | conditions from the other side of a join |
//! | `shapes.rs` | the pieces of tablets that a scan reads |
//! | `piece.rs`, `rows.rs` | runs a fragment over one piece; over all of them |

mod computed;
mod entries;
mod indexed;
mod joined;
mod ordered;
mod piece;
pub(crate) mod pushdown;
mod rows;
mod shapes;
mod source;

pub(crate) use indexed::by_feed;
pub(crate) use piece::wire_row;
pub(crate) use source::Decided;

use super::fast_path::FastPath;
use super::monitor::sessions::Sessions;
use super::transaction::changes::Changes;
use super::transaction::read_set::Reads;
use crate::catalog::layout::Layout;
use crate::catalog::settings::{BOUNDED, PUSHDOWN, READ_ONLY, ROW_SECURITY, Settings};
use crate::catalog::table::{Content, Table};
use crate::error::{CONFLICT, Result, failure, incomplete_dump, read_only};
use crate::governor::lock;
use crate::limits::{FAST_KEYS_AT_ONCE, GETS_AT_ONCE};
use crate::plan::fragment::Fragment;
use bytes::Bytes;
use datafusion::arrow::array::{AsArray as _, RecordBatch};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::logical_expr::{Expr, SortExpr};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::filter::batch_filter;
use ebla_client::internal::{AsInternal as _, ReadPositions, ReadProgress};
use ebla_client::{Client, Hlc, Reason, v1};
use ebla_feed::Feeds;
use ebla_kernel::key::successor;
use ebla_kernel::meta::draft_of;
use ebla_kernel::range::KeyRange;
use ebla_proto::definition::definitions;
use ebla_schema::State;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use uuid::Uuid;

/// Sorted and disjoint ranges, by table.
pub type Confinement = Arc<HashMap<String, Vec<KeyRange>>>;

/// What all scans of a statement share.
#[derive(Debug)]
pub(crate) struct Reading {
    pub(crate) client: Client,
    pub(crate) feeds: Arc<Feeds>,
    pub(crate) settings: Settings,
    /// The writes of the transaction so far. Scans show them.
    pub(crate) uncommitted: Arc<Changes>,
    /// Only a serializable transaction has one.
    pub(crate) read_set: Option<Arc<Reads>>,
    pub(crate) fast_path: Option<Arc<FastPath>>,
    pub(crate) table_parameter: Option<Arc<Table>>,
    pub(crate) confinement: Option<Confinement>,
    /// Whether filters, aggregates and top rows run at the leaders.
    pub(crate) pushes_down: bool,
    /// The timestamp, and the counts of rows.
    pub(crate) summary: Mutex<v1::QuerySummary>,
    /// Keeps the pins of its plans alive.
    pub(crate) progress: ReadProgress,
    /// What its scans depend on.
    pub(crate) positions: ReadPositions,
    /// The sequences of the defaults that an `INSERT` computes in its source, each with the table of that.
    pub(crate) lent_sequences: Mutex<HashMap<String, Arc<Table>>>,
    /// The first table that each stored name has meant.
    pub(crate) table_ids: Mutex<HashMap<String, u32>>,
    /// Whether it has read anything but one key on the fast path.
    pub(crate) has_scanned: AtomicBool,
    /// The count of all attempts, for `pg_stat_statements`.
    pub(crate) rows_read: Option<Arc<AtomicU64>>,
    /// Those of the cluster, once it has needed them.
    pub(crate) sessions: tokio::sync::OnceCell<Sessions>,
}

impl Reading {
    /// Without a timestamp, and outside of a transaction.
    pub(crate) fn new(client: Client, feeds: &Arc<Feeds>, settings: Settings) -> Self {
        let (uncommitted, summary) = Default::default();
        Self {
            client,
            feeds: Arc::clone(feeds),
            pushes_down: settings.is_on(PUSHDOWN),
            settings,
            uncommitted,
            read_set: None,
            fast_path: None,
            table_parameter: None,
            confinement: None,
            summary,
            progress: ReadProgress::default(),
            positions: ReadPositions::default(),
            lent_sequences: Mutex::default(),
            table_ids: Mutex::default(),
            has_scanned: AtomicBool::new(false),
            rows_read: None,
            sessions: tokio::sync::OnceCell::new(),
        }
    }

    /// A table without the rows that its session hides.
    pub(crate) fn confined(&self, mut table: Arc<Table>) -> Arc<Table> {
        if let Some(ranges) = self.confinement.as_ref().and_then(|all| all.get(table.title())) {
            Arc::make_mut(&mut table).confined_to = Some(ranges.clone());
        }
        table
    }

    pub(crate) fn check_writable(&self) -> Result<()> {
        let settings = &self.settings;
        let only_reads = settings.is_on(READ_ONLY) || settings.is_on(BOUNDED) || settings.at() > 0;
        if only_reads { Err(read_only()) } else { Ok(()) }
    }

    pub(crate) fn note(&self, note: String) {
        let notes = &mut self.summary().notes;
        notes.extend(Some(note).filter(|note| !notes.contains(note)));
    }

    fn note_view(&self, exact_at: Hlc) {
        let oldest = &mut self.summary().view_ts;
        *oldest = if *oldest == 0 { exact_at.0 } else { exact_at.0.min(*oldest) };
    }

    pub(crate) fn summary(&self) -> MutexGuard<'_, v1::QuerySummary> {
        lock(&self.summary)
    }

    pub(crate) fn at(&self) -> Hlc {
        Hlc(self.summary().ts)
    }

    /// The rows of these keys as the transaction sees them now, whatever its snapshot.
    pub(crate) async fn newest(&self, table: &str, keys: Vec<Bytes>) -> Result<Vec<Option<v1::Row>>> {
        let reads: Vec<_> = keys.into_iter().map(|key| self.newest_row(table, key)).collect();
        let at_once = if self.fast_path.is_some() { FAST_KEYS_AT_ONCE } else { GETS_AT_ONCE };
        stream::iter(reads).buffered(at_once).try_collect().await
    }

    async fn newest_row(&self, table: &str, key: Bytes) -> Result<Option<v1::Row>> {
        if let Some(change) = self.uncommitted.get(table, &key) {
            return Ok(change.written().cloned());
        }
        let row = match self.fast_path.as_ref().and_then(|path| path.cached(table)) {
            _ if self.uncommitted.is_truncated(table) => None,
            Some(cached) => cached.get(&self.client, &key).await?,
            None => {
                let only = ebla_client::Scan::range(key.clone(), successor(&key));
                let row = self.client.scan(table, only)?.try_next().await?;
                row.map(|row| wire_row(row.key, row.value, row.ts, row.expires_ms))
            }
        };
        if let (Some(reads), Some(row)) = (&self.read_set, &row) {
            reads.note_row(table, key, Hlc(row.ts)).await;
        }
        Ok(row)
    }

    /// Adds ranges to the read set of a serializable transaction, before they are read.
    pub(crate) async fn note_scan(&self, table: &Table, ranges: &[KeyRange]) -> Result<()> {
        let (Some(reads), Some(stored)) = (&self.read_set, &table.stored) else { return Ok(()) };
        Box::pin(reads.note_scan(&self.client, (&table.name, stored.id), ranges, self.at())).await
    }

    pub(crate) fn count(&self, read: u64, sent: u64, misfits: u64) {
        self.progress.note();
        self.rows_read.iter().for_each(|all| _ = all.fetch_add(read, Relaxed));
        let mut summary = self.summary();
        summary.rows_read += read;
        summary.rows_sent += sent;
        summary.misfits += misfits;
    }
}

pub(crate) fn scan_of(range: &KeyRange, at: Hlc) -> ebla_client::Scan {
    ebla_client::Scan {
        at: Some(at),
        ..ebla_client::Scan::range(range.start().clone(), range.end().cloned().unwrap_or_default())
    }
}

/// In the settings of a plan, it lets scans give their rows in any order.
pub(crate) struct AnyOrder;

/// One scan of a plan.
#[derive(Clone, Debug)]
pub(crate) struct Scan {
    pub(crate) table: Arc<Table>,
    pub(crate) reading: Arc<Reading>,
    /// They narrow what is read. The fragment, or the plan above, applies them exactly.
    pub(crate) conditions: Vec<Expr>,
    pub(crate) fragment: Fragment,
    pub(crate) is_reverse: bool,
    pub(crate) top: Option<Top>,
    pub(crate) output: SchemaRef,
}

impl Scan {
    /// The rows of a private table may be newer than the snapshot of its transaction.
    fn at(&self) -> Hlc {
        let private = self.table.stored.as_ref().filter(|_| draft_of(&self.table.name).is_some());
        self.reading.at().max(private.map_or(Hlc::MIN, |table| definitions(table).rewritten_at()))
    }

    /// Fails with `row_security` off if the columns lack a part of some stored `rows`.
    fn check_complete(&self, (rows, misfits): (u64, u64)) -> Result<()> {
        let Table { name, schema, layout, content: Content::Tablets, .. } = &*self.table else {
            return Ok(());
        };
        let why = match layout {
            _ if misfits > 0 => "has a key or a value that has a zero byte, or does not fit its column",
            _ if schema.as_ref().is_some_and(|it| it.is_open || it.state != State::Valid) => {
                "may have fields that its schema does not declare"
            }
            Layout::Wide(_) => "has timestamps and older cells, which SQL does not show",
            Layout::Rows | Layout::Log { .. } | Layout::Series => return Ok(()),
        };
        if rows == 0 || self.reading.settings.is_on(ROW_SECURITY) {
            return Ok(());
        }
        Err(incomplete_dump(name, why))
    }

    /// Whether it is a dump of ordinary rows. It fetches them, because leaders do not check hidden columns.
    fn checks_hidden(&self) -> bool {
        self.table.has_rows() && self.reading.settings.is_dump()
    }

    /// Fails if a dump would lack the expiry or the key of one of these rows.
    fn check_hidden(&self, rows: &[v1::Row]) -> Result<()> {
        let Table { name, schema, rules, .. } = &*self.table;
        if !self.checks_hidden() {
            return Ok(());
        }
        if rows.iter().any(|row| row.expires_ms > 0) {
            return Err(incomplete_dump(name, "has rows with a time to live, which is in no column"));
        }
        let hides_keys = rules.sequence.is_none() && schema.as_ref().is_some_and(|it| it.key().is_none());
        // The keys that SQL generates are no data.
        let is_generated = |key: &[u8]| Uuid::try_parse_ascii(key).is_ok_and(|id| id.get_version_num() == 7);
        if hides_keys && !rows.iter().all(|row| is_generated(&row.key)) {
            return Err(incomplete_dump(name, "has row keys that its schema does not declare"));
        }
        Ok(())
    }

    /// The same for a zero byte in its output, at which PostgreSQL's text ends.
    fn check_text(&self, rows: RecordBatch) -> Result<RecordBatch> {
        if !self.reading.settings.is_on(ROW_SECURITY) {
            let texts = rows.columns().iter().filter_map(|column| column.as_string_opt::<i32>());
            let misfits = texts.flatten().flatten().filter(|text| text.contains('\0')).count() as u64;
            self.check_complete((misfits, misfits))?;
        }
        Ok(rows)
    }

    /// Fails if another table has taken the name. Its rows would be decoded with the wrong schema.
    async fn check_identity(&self) -> Result<()> {
        let name = &self.table.name;
        if self.reading.client.internal().current_table(name).await?.id == self.table.record().id {
            return Ok(());
        }
        let hint = format!("table {name:?} was replaced during the statement: run it again");
        Err(failure(Reason::Conflict, CONFLICT, hint))
    }
}

/// The plan above a scan keeps only the first rows of an order. An index or a search may leave out the others.
#[derive(Clone, Debug)]
pub(crate) struct Top {
    pub(crate) order: Vec<SortExpr>,
    /// At least one.
    pub(crate) rows: usize,
    /// What the plan applies to the output of the scan before it sorts.
    pub(crate) filter: Option<Arc<dyn PhysicalExpr>>,
}

impl Top {
    /// The rows that reach the sort.
    fn kept(&self, rows: RecordBatch) -> Result<RecordBatch> {
        Ok(self.filter.iter().try_fold(rows, |rows, filter| batch_filter(&rows, filter))?)
    }
}
