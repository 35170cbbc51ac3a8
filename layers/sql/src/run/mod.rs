//! One run of a statement: finds its tables, and binds and executes it.
//!
//! | File | What it holds |
//! |---|---|
//! | `names.rs`, `binding.rs` | fetches what it names; calls the binder, and fills the slots of its plans |
//! | `last_values.rs`, `named.rs` | reads the sequences for `pg_sequences`; lists the prepared statements |
//! | `timestamp.rs` | chooses the timestamp at which it reads |
//! | `execution.rs` | optimizes and executes its plans |
//! | `locking.rs` | locks the rows that it has found |
//! | `caller.rs` | what it knows of its session |
//! | `databases.rs` | who may enter a database, and whether that of a session still exists |
//! | `system_tables.rs` | the tables that a worker writes with its own rights |
//! | `engine.rs`, `statement.rs` | what all statements of a worker share; runs one until it ends or is interrupted |
//! | `read/`, `fast_path/` | scans; statements on a few rows, without the optimizer |
//! | `transaction/` | the writes, locks and reads of an open transaction |
//! | `effects/` | `nextval`, advisory locks and notifications |
//! | `monitor/` | the sessions, locks and statistics of all workers |
//! | `answer.rs`, `cursor.rs`, `pages.rs` | the result of a statement; cursors; pages |

pub(crate) mod answer;
mod binding;
pub(crate) mod caller;
pub(crate) mod cursor;
pub(crate) mod databases;
pub(crate) mod effects;
pub(crate) mod engine;
mod execution;
pub(crate) mod fast_path;
mod last_values;
mod locking;
pub(crate) mod monitor;
pub(crate) mod named;
mod names;
pub(crate) mod pages;
pub(crate) mod read;
pub(crate) mod statement;
pub(crate) mod system_tables;
mod timestamp;
pub(crate) mod transaction;

pub(crate) use crate::catalog::resolved::{Relation, no_relation};
pub(crate) use names::references;

use crate::bind::Environment;
use crate::bind::source::Slot;
use crate::catalog::resolved::{self, Resolved};
use crate::catalog::system::{self, SessionObjects};
use crate::catalog::table::{Content, Table};
use crate::error::{Result, read_only};
use crate::expr::parameters::Parameters;
use crate::limits::ESTIMATE_TIMEOUT;
use caller::Caller;
use ebla_client::{Hlc, v1};
use ebla_feed::Feed;
use ebla_pgtypes::Context;
use effects::Actor;
use engine::Engine;
use read::Reading;
use statement::Idle;
use std::collections::BTreeMap;
use std::sync::Arc;
use transaction::locks::Locker;
use transaction::snapshot::Snapshot;

pub(crate) struct Run {
    pub(crate) engine: Arc<Engine>,
    pub(crate) reading: Arc<Reading>,
    /// How far in the past it reads, unless it has a timestamp.
    pub(crate) ago_ms: u64,
    pub(crate) relations: Resolved,
    /// All tables that the caller may know, once a view or the catalog has needed them.
    pub(crate) listed: Option<Vec<v1::TableSummary>>,
    /// Those that mention a word, if it has needed only these.
    pub(crate) mentioning: Option<(String, Vec<v1::TableSummary>)>,
    /// It has relations once a query has needed them.
    pub(crate) catalog: Arc<ebla_pgtypes::objects::Catalog>,
    /// Those that its queries of the catalog need.
    pub(crate) session: SessionObjects,
    pub(crate) parameters: Parameters,
    /// None outside of a session.
    pub(crate) caller: Option<Caller>,
    /// None for a statement that does not run.
    pub(crate) locker: Option<Locker>,
    /// Whether only the types of its columns are wanted.
    pub(crate) only_describes: bool,
    /// The rows that it has produced for its own plans.
    pub(crate) slots: BTreeMap<Slot, Content>,
    /// Whether its definitions go into a draft, and not to the masters at once.
    pub(crate) drafts: bool,
    /// That of its transaction, if all reads of that have one timestamp.
    pub(crate) snapshot: Option<Arc<Snapshot>>,
    /// The same, once it has changed a definition and reads the newest rows.
    pub(crate) former_snapshot: Option<Arc<Snapshot>>,
}

impl Run {
    pub(crate) fn of(engine: &Arc<Engine>, reading: Arc<Reading>) -> Self {
        let cached = reading
            .fast_path
            .iter()
            .flat_map(|path| &path.tables)
            .map(|cached| Arc::clone(&cached.table))
            .chain(reading.table_parameter.clone());
        let views = reading.fast_path.iter().flat_map(|path| &path.views);
        let relations = (cached.map(|table| (table.name.clone(), Ok(Relation::Table(table)))))
            .chain(views.map(|view| (view.name.clone(), Ok(Relation::View(Box::new(view.clone()))))))
            .collect();
        Self {
            engine: Arc::clone(engine),
            reading,
            ago_ms: 0,
            relations,
            listed: None,
            mentioning: None,
            catalog: system::load::catalog(None),
            session: SessionObjects::default(),
            parameters: Parameters::default(),
            caller: None,
            locker: None,
            only_describes: false,
            slots: BTreeMap::new(),
            drafts: false,
            snapshot: None,
            former_snapshot: None,
        }
    }

    /// What the binder may know of it now.
    pub(crate) fn environment(&self) -> Environment<'_> {
        Environment {
            relations: &self.relations,
            listed: self.listed.as_deref().unwrap_or_default(),
            session: &self.session,
            parameters: &self.parameters,
            settings: &self.reading.settings,
            context: self.context(),
            takes_locks: self.locker.is_some(),
        }
    }

    /// The materialized views that it has found.
    pub(crate) fn views(&self) -> Vec<&Feed> {
        self.relations
            .values()
            .flatten()
            .filter_map(
                |relation| if let Relation::Materialized(feed) = relation { Some(&**feed) } else { None },
            )
            .collect()
    }

    /// The stored tables that it has found.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        resolved::tables(&self.relations)
    }

    /// Sizes only improve the plan of a join, so a failure is no error.
    async fn estimate_sizes(&mut self) {
        let admin = self.reading.client.with_timeout(ESTIMATE_TIMEOUT).admin();
        let admin = &admin;
        let estimates = self.relations.values_mut().flatten().map(|relation| async move {
            let Relation::Table(table) = relation else { return };
            if table.rows_estimate.is_some() {
                return;
            }
            let Ok(described) = admin.describe_table(&table.name).await else { return };
            Arc::make_mut(table).rows_estimate = described
                .table
                .and_then(|summary| table.rules.rows_among(summary.rows_estimate).try_into().ok());
        });
        futures::future::join_all(estimates.collect::<Vec<_>>()).await;
    }

    pub(crate) fn check_writable(&self) -> Result<()> {
        if self.ago_ms > 0 { Err(read_only()) } else { self.reading.check_writable() }
    }

    /// What runs the effects of its functions.
    pub(crate) fn actor(&self) -> Option<Actor> {
        let caller = self.caller.as_ref()?;
        Some(Actor {
            engine: Arc::clone(&self.engine),
            reading: Arc::clone(&self.reading),
            backend: Arc::clone(&caller.backend),
            idle: self.locker.as_ref().map_or_else(|| Idle::new(false), |it| it.idle.clone()),
            clock: caller.clock.clone(),
            snapshot: self.snapshot.clone(),
        })
    }

    /// What functions know of the session and the statement. The time is provisional until its tables have a timestamp.
    pub(crate) fn context(&self) -> Arc<Context> {
        let at = self.reading.at();
        let us = self.time_ms() * 1_000;
        let context = match &self.caller {
            Some(caller) if at == Hlc::MIN && self.tables().next().is_some() => {
                caller.describing().context(&self.reading.settings, us)
            }
            Some(caller) => caller.context(&self.reading.settings, us),
            None => system::load::context_at(us),
        };
        let actor = if self.reading.fast_path.is_none() { self.actor() } else { None };
        let effects = actor.map(|actor| Arc::new(actor) as _);
        Arc::new(Context { effects, catalog: Arc::clone(&self.catalog), ..context })
    }
}
