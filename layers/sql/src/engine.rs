//! What all statements of a worker share: DataFusion's settings, memory, and the limit of concurrent statements.

use crate::arrays::UTC;
use crate::error::{Result, failure};
use crate::limits::{JOINED_VALUES_MAX, QUERIES_MAX, SPILL_BYTES_MAX};
use crate::memory::StatementPool;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::{FairSpillPool, GreedyMemoryPool};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SessionState, SessionStateBuilder, SessionStateDefaults, TaskContext};
use datafusion::prelude::SessionConfig;
use ebla_client::Reason;
use ebla_feed::Feeds;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Each partition of a plan should have this much of a statement's memory, to sort and merge.
const PARTITION_BYTES: usize = 64 << 20;

/// A sort spills at this fraction of its partition's memory. Merging a run takes the rest: the encoded keys of narrow
/// rows are several times larger than the rows.
const RUN_SHARE: usize = 4;

/// The SQL engine of a worker. Its threads need a stack of [`crate::limits::STACK_BYTES`].
#[derive(Debug)]
pub struct Engine {
    pub(crate) feeds: Arc<Feeds>,
    memory: Arc<GreedyMemoryPool>,
    query_bytes: usize,
    spill_dir: PathBuf,
    slots: Arc<Semaphore>,
    /// For serial and for parallel plans. The first statement builds them.
    states: [OnceLock<SessionState>; 2],
}

impl Engine {
    /// An engine whose operators take at most `memory_bytes`, and those of one statement `query_bytes`.
    #[must_use]
    pub fn new(memory_bytes: usize, query_bytes: usize, spill_dir: PathBuf, feeds: Arc<Feeds>) -> Arc<Self> {
        let (memory, slots) =
            (Arc::new(GreedyMemoryPool::new(memory_bytes)), Arc::new(Semaphore::new(QUERIES_MAX)));
        Arc::new(Self { feeds, memory, query_bytes, spill_dir, slots, states: Default::default() })
    }

    /// Whether statements make folders of this name in the spill directory.
    #[must_use]
    pub fn is_temporary(name: &str) -> bool {
        let is_random = |rest: &str| rest.len() == 6 && rest.bytes().all(|byte| byte.is_ascii_alphanumeric());
        name.strip_prefix("datafusion-").is_some_and(is_random)
    }

    /// One that runs nothing, and reaches no cluster.
    pub(crate) fn for_planning() -> Arc<Self> {
        Self::new(0, 0, PathBuf::new(), Feeds::new(String::new(), ebla_client::Client::builder(), None))
    }

    /// Statements that are running.
    #[must_use]
    pub fn running(&self) -> usize {
        QUERIES_MAX - self.slots.available_permits()
    }

    pub(crate) fn slot(&self) -> Result<OwnedSemaphorePermit> {
        let hint = format!("the worker runs {QUERIES_MAX} statements already: try again, or add a worker");
        Arc::clone(&self.slots).try_acquire_owned().map_err(|_| failure(Reason::Overloaded, "53000", hint))
    }

    pub(crate) fn state(&self, is_parallel: bool) -> &SessionState {
        self.states[usize::from(is_parallel)].get_or_init(|| {
            let mut config = SessionConfig::new().set_str("datafusion.execution.time_zone", UTC);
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
            let partitions = if is_parallel {
                config.target_partitions().min(self.query_bytes / PARTITION_BYTES)
            } else {
                1
            };
            SessionStateBuilder::new()
                .with_config(config.with_target_partitions(partitions.max(1)))
                .with_optimizer_rules(crate::optimizer::logical_rules())
                .with_physical_optimizer_rules(crate::optimizer::physical_rules())
                .with_query_planner(Arc::new(crate::extensions::Extensions))
                .with_aggregate_functions(SessionStateDefaults::default_aggregate_functions())
                .with_window_functions(SessionStateDefaults::default_window_functions())
                .build()
        })
    }

    /// The memory and the temporary files of one plan.
    pub(crate) fn task(&self, state: &SessionState, may_spill: bool) -> Result<Arc<TaskContext>> {
        let mode = if may_spill {
            DiskManagerMode::Directories(vec![self.spill_dir.clone()])
        } else {
            DiskManagerMode::Disabled
        };
        let disk =
            DiskManagerBuilder::default().with_mode(mode).with_max_temp_directory_size(SPILL_BYTES_MAX);
        let pool = Arc::new(StatementPool {
            own: FairSpillPool::new(self.query_bytes),
            worker: Arc::clone(&self.memory),
            run_bytes: may_spill.then(|| self.query_bytes / state.config().target_partitions() / RUN_SHARE),
        });
        let runtime =
            RuntimeEnvBuilder::new().with_memory_pool(pool).with_disk_manager_builder(disk).build_arc()?;
        Ok(Arc::new(TaskContext::from(state).with_runtime(runtime)))
    }
}
