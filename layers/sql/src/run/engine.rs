//! What all statements of a worker share: DataFusion's settings, memory, temporary files, and the limit of concurrent statements.

use super::effects::sequences::Queues;
use super::fast_path::plans::Plans;
use super::fast_path::tables::Tables;
use super::monitor::activity::Activities;
use super::monitor::statistics::Statistics;
use crate::error::Result;
use crate::expr::functions::OPTIONS;
use crate::governor::memory::{Account, StatementPool};
use crate::governor::slots::Slots;
use crate::governor::{self, checkpoints, threads};
use crate::limits::{FAST_MEMORY_BYTES, JOINED_VALUES_MAX, SPILL_BYTES_MAX};
use crate::plan::optimizer::{logical_rules, physical_rules};
use datafusion::common::config::ConfigOptions;
use datafusion::execution::disk_manager::{DiskManager, DiskManagerMode};
use datafusion::execution::memory_pool::{FairSpillPool, GreedyMemoryPool};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SessionState, SessionStateBuilder, SessionStateDefaults, TaskContext};
use datafusion::optimizer::Analyzer;
use datafusion::prelude::SessionConfig;
use ebla_feed::Feeds;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use tokio::runtime::Handle;

/// Each partition of a plan should have this much of a statement's memory, to sort and merge.
const PARTITION_BYTES: usize = 64 << 20;

/// A sort spills at this fraction of its partition's memory. Merging a run takes the rest: the encoded keys of narrow
/// rows are several times larger than the rows.
const RUN_SHARE: usize = 4;

/// The SQL engine of a worker. Its runtime needs stacks of [`crate::limits::STACK_BYTES`], and
/// [`crate::limits::THREADS_MAX`] blocking threads.
#[derive(Debug)]
pub struct Engine {
    pub(crate) feeds: Arc<Feeds>,
    memory: Arc<GreedyMemoryPool>,
    account: Arc<Account>,
    pub(crate) query_bytes: usize,
    disk: Arc<DiskManager>,
    pub(crate) slots: Slots,
    pub(crate) tables: Tables,
    pub(crate) plans: Plans,
    pub(crate) sequences: Queues,
    pub(crate) activities: Activities,
    pub(crate) statistics: Statistics,
    pub(crate) pool: OnceLock<Handle>,
    /// For serial and for parallel plans. The first statement builds them.
    states: [OnceLock<SessionState>; 2],
}

impl Engine {
    /// An engine whose operators take at most `memory_bytes`, and those of one statement `query_bytes`.
    #[must_use]
    pub fn new(memory_bytes: usize, query_bytes: usize, spill_dir: PathBuf, feeds: Arc<Feeds>) -> Arc<Self> {
        threads::adopt_spawned_tasks();
        let (memory, account, slots) =
            (Arc::new(GreedyMemoryPool::new(memory_bytes)), Account::new(memory_bytes, None), Slots::new());
        let disk = DiskManager::builder()
            .with_mode(DiskManagerMode::Directories(vec![spill_dir]))
            .with_max_temp_directory_size(SPILL_BYTES_MAX);
        let disk = Arc::new(disk.build().expect("it creates its folder only with the first file"));
        Arc::new(Self {
            feeds,
            memory,
            account,
            query_bytes,
            disk,
            slots,
            tables: Tables::default(),
            plans: Plans::default(),
            sequences: Queues::default(),
            activities: Activities::default(),
            statistics: Statistics::default(),
            pool: OnceLock::new(),
            states: Default::default(),
        })
    }

    /// Lets planned statements compute on the blocking pool of another runtime than that of their sessions.
    pub fn compute_on(&self, pool: Handle) {
        self.pool.get_or_init(|| pool);
    }

    /// Whether statements make folders of this name in the spill directory.
    #[must_use]
    pub fn is_temporary(name: &str) -> bool {
        let is_random = |rest: &str| rest.len() == 6 && rest.bytes().all(|byte| byte.is_ascii_alphanumeric());
        name.strip_prefix("datafusion-").is_some_and(is_random)
    }

    /// Statements that are running.
    #[must_use]
    pub fn running(&self) -> usize {
        self.slots.running()
    }

    /// Statements that wait for their turn to run.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.slots.queued()
    }

    /// The memory that its statements hold.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.account.used()
    }

    pub(crate) fn statement_memory(&self) -> Arc<Account> {
        Account::new(self.query_bytes, Some(Arc::clone(&self.account)))
    }

    pub(crate) fn fast_path_memory(&self) -> Arc<Account> {
        Account::with_limit(FAST_MEMORY_BYTES, Some(Arc::clone(&self.account)))
    }

    pub(crate) fn state(&self, is_parallel: bool) -> &SessionState {
        self.states[usize::from(is_parallel)].get_or_init(|| {
            let mut config = SessionConfig::from(ConfigOptions::clone(&OPTIONS));
            let options = config.options_mut();
            options.execution.sort_spill_reservation_bytes = self.query_bytes.min(PARTITION_BYTES) / 8;
            // The output of a fragment may be null where the plan knows better.
            options.execution.skip_physical_aggregate_schema_check = true;
            options.optimizer.max_passes = 1;
            // A partitioned join may leave a partition of its input unread. The dynamic filter of a join below it would
            // wait for that partition.
            options.optimizer.repartition_joins = false;
            options.optimizer.enable_topk_dynamic_filter_pushdown = false;
            options.optimizer.enable_aggregate_dynamic_filter_pushdown = false;
            options.optimizer.hash_join_inlist_pushdown_max_distinct_values = JOINED_VALUES_MAX;
            let partitions = config.target_partitions().min(self.query_bytes / PARTITION_BYTES).max(1);
            let mut analyzer = Analyzer::new();
            analyzer.rules.insert(0, Arc::new(crate::expr::functions::FlattenChains));
            SessionStateBuilder::new()
                .with_analyzer_rules(analyzer.rules)
                .with_config(config.with_target_partitions(if is_parallel { partitions } else { 1 }))
                .with_optimizer_rules(checkpoints::in_rules(logical_rules()))
                .with_physical_optimizer_rules(checkpoints::in_physical_rules(physical_rules()))
                .with_aggregate_functions(SessionStateDefaults::default_aggregate_functions())
                .with_window_functions(SessionStateDefaults::default_window_functions())
                .build()
        })
    }

    /// The memory and the temporary files of one plan.
    pub(crate) fn task(&self, state: &SessionState, may_spill: bool) -> Result<Arc<TaskContext>> {
        let memory_pool = Arc::new(StatementPool {
            own: FairSpillPool::new(self.query_bytes),
            worker: Arc::clone(&self.memory),
            account: governor::memory(),
            run_bytes: may_spill.then(|| self.query_bytes / state.config().target_partitions() / RUN_SHARE),
        });
        let disk_manager = if may_spill {
            Arc::clone(&self.disk)
        } else {
            Arc::new(DiskManager::builder().with_mode(DiskManagerMode::Disabled).build()?)
        };
        let runtime =
            Arc::new(RuntimeEnv { memory_pool, disk_manager, ..RuntimeEnv::clone(state.runtime_env()) });
        // A plan holds its functions, so the task needs no copy of the registry.
        let (id, scalars, higher_order, aggregates, windows) = Default::default();
        let config = state.config().clone();
        Ok(Arc::new(TaskContext::new(None, id, config, scalars, higher_order, aggregates, windows, runtime)))
    }
}
