//! Every bound of the crate, with its reason.

use std::time::Duration;

/// The text of a statement. Its syntax tree is some hundred times larger.
pub const STATEMENT_BYTES_MAX: usize = 1 << 20;

/// About the memory of a syntax tree for each token, and for each statement or subquery.
pub(crate) const TOKEN_BYTES: usize = 200;
pub(crate) const QUERY_BYTES: usize = 8 << 10;

/// Nested parentheses.
pub(crate) const LEVELS_MAX: usize = 50;

/// Tokens of an expression, with those of the expressions around it. A chain of operators is a tree of that depth.
pub(crate) const CHAIN_TOKENS_MAX: usize = 2_000;

/// Joins, set operations and tables in a statement. The time of planning grows faster than their number.
pub(crate) const RELATIONS_MAX: usize = 200;

/// Nodes of a plan in which each use of a view or a common table expression is expanded.
pub(crate) const PLAN_NODES_MAX: usize = 2_000;

/// Expressions that the binder may copy. Nested copies would grow exponentially.
pub(crate) const COPIES_MAX: usize = 50_000;

/// Expressions that the binder visits. Each use of a view or a common table expression counts.
pub(crate) const EXPRESSIONS_MAX: usize = 1_000_000;

/// Fields of rows that `<` or `>` compares. Each nests the condition one level deeper.
pub(crate) const ORDERED_FIELDS_MAX: usize = 500;

/// Grouping sets of a query, as in PostgreSQL.
pub(crate) const GROUPING_SETS_MAX: usize = 4_096;

/// Nested expressions whose operands the engine copies.
pub(crate) const DOUBLINGS_MAX: usize = 8;

/// Calls that are nested in their first argument. A longer chain becomes one call, which runs at the worker.
pub(crate) const NESTED_CALLS: usize = 48;

/// Columns of a result, as in PostgreSQL.
pub(crate) const COLUMNS_MAX: usize = 1_664;

/// Fields of a record, with those of the records in it. Each subquery could double them.
pub(crate) const NESTED_FIELDS_MAX: usize = 10_000;

/// Parameters of a statement, as in PostgreSQL.
pub(crate) const PARAMETERS_MAX: usize = 65_535;

/// The stack that a thread needs for statements within these bounds. Only the used part takes memory.
pub const STACK_BYTES: usize = 256 << 20;

/// Statements that a worker runs at once.
pub(crate) const QUERIES_MAX: usize = 64;

/// Statements that wait for one of those to end. Each holds its syntax tree.
pub(crate) const QUEUED_MAX: usize = 1_024;

/// How long a statement works without a slot, or keeps its slot while its caller does not read.
pub(crate) const SLOT_GRACE: Duration = Duration::from_millis(250);

/// Threads of statements. A paused statement keeps one for each partition of its plan. They start on demand.
pub const THREADS_MAX: usize = 8_192;

/// How long a statement computes before another may take its place. It is also the precision of deadlines.
pub(crate) const TURN: Duration = Duration::from_millis(10);

/// The first turns of a statement, for which it never waits.
pub(crate) const TURNS_FREE: u64 = 4;

/// Turns that a statement can take without a slot. Time alone would send `SELECT 1` to the queue of a busy machine.
pub(crate) const TURNS_WITHOUT_SLOT: u64 = 20;

/// Threads of long statements that compute at once. With only one, a core would idle when it blocks.
pub(crate) const THREADS_PER_CORE: usize = 2;

/// The text that is parsed, and the values that are printed, on a thread of the runtime: about a millisecond of work.
pub(crate) const INLINE_TEXT_BYTES: usize = 4 << 10;
pub(crate) const INLINE_VALUE_BYTES: usize = 256 << 10;

/// The text, the parameters and the memory of a statement on the fast path. It runs on a thread of the runtime.
pub(crate) const FAST_TEXT_BYTES: usize = 16 << 10;
pub(crate) const FAST_PARAMETER_BYTES: usize = 64 << 10;
pub(crate) const FAST_MEMORY_BYTES: usize = 2 << 20;

/// How long it may compute without a pause. Unoptimized code is ten times slower.
pub(crate) const FAST_TURN: Duration = if cfg!(debug_assertions) { TURN.saturating_mul(10) } else { TURN };

/// The rows that it writes, or reads without being bound.
pub(crate) const FAST_ROWS_MAX: usize = 200;

/// The rows that it reads. If there are more, it has wasted about the time of planning.
pub(crate) const FAST_READ_ROWS_MAX: usize = 2_000;

/// Those that it tries of a narrow path without the wanted order, before it takes one with that order.
pub(crate) const FAST_TRIED_ROWS: usize = 100;

/// The tables that it names, and the instances of a subquery that it runs at once.
pub(crate) const FAST_RELATIONS_MAX: usize = 16;
pub(crate) const FAST_INSTANCES_AT_ONCE: usize = 32;

/// By this factor it reads more when the filters have left too few rows for a limit.
pub(crate) const FAST_GROWTH: usize = 4;

/// The rows that it inserts, and those that it reads at once for a write. Each value may have 8 MiB.
pub(crate) const FAST_KEYS_MAX: usize = 32;
pub(crate) const FAST_KEYS_AT_ONCE: usize = 4;

/// Statements of a transaction whose `COMMIT` takes the fast path. They bound its locks and its read set.
pub(crate) const FAST_STATEMENTS_MAX: u64 = 64;

/// The generic plans of a worker, and the estimate for each of their expressions and columns.
pub(crate) const PLAN_CACHE_BYTES: usize = 32 << 20;
pub(crate) const PLAN_NODE_BYTES: usize = 2 << 10;

/// Decoded tables that a worker keeps, and tables for which a session keeps a recent key.
pub(crate) const FAST_TABLES_MAX: usize = 1_024;
pub(crate) const RECENT_KEYS_MAX: usize = 64;

/// How long a leader may take to confirm a cached schema. The statement may not need that leader, so it then asks a master.
pub(crate) const SCHEMA_PROBE_TIMEOUT: Duration = Duration::from_millis(250);

/// The time of a statement, including the time that its caller takes to read the rows.
pub(crate) const TIMEOUT_DEFAULT: &str = "1min";

/// Temporary files of all statements of a worker. Idle portals keep theirs, so the slots do not bound them.
pub(crate) const SPILL_BYTES_MAX: u64 = 20 << 30;

/// Memory for batches, constants and the results of functions, beyond the pool of a statement or a worker. It holds the
/// largest value twice. A fragment or a feed has only this.
pub(crate) const WORKING_BYTES: usize = 128 << 20;

/// An allocation up to this size is never refused, so small statements run on a full worker.
pub(crate) const UNCOUNTED_BYTES: usize = 128 << 10;

/// The logical and the physical plan each hold a constant.
pub(crate) const CONSTANT_COPIES: usize = 2;

/// Rows of a batch between operators, and the bytes beyond which it should have fewer.
pub(crate) const PLAN_BATCH_ROWS: usize = 8_192;
pub(crate) const PLAN_BATCH_BYTES: std::ops::RangeInclusive<usize> = 16 << 20..=32 << 20;

/// Rows of a batch times the grouping sets. An aggregate adds so many groups before it counts their memory.
pub(crate) const GROUPED_ROWS_MAX: usize = 16 * PLAN_BATCH_ROWS;

/// Comparisons of one of DataFusion's functions between checkpoints, and the most for one row: about half a second.
pub(crate) const FUNCTION_STEPS: usize = 1_000_000;
pub(crate) const FUNCTION_STEPS_MAX: usize = 200_000_000;

/// Checkpoints of a feed's expressions for one row. A limit of time would give one row different results.
pub(crate) const FEED_STEPS_MAX: u64 = 20_000_000;

/// The time of a leader for the expressions of one page. Beyond that, the worker takes over.
pub(crate) const FRAGMENT_PAGE_TIME: Duration = Duration::from_millis(700);

/// Rows of a page.
pub const PAGE_ROWS_MAX: usize = 10_000;

/// Log positions in a page token, which must fit into a URL.
pub(crate) const PAGE_POSITIONS_MAX: usize = 16;

/// Rows of a batch that the worker decodes or writes itself.
pub(crate) const BATCH_ROWS: usize = 1_000;

/// Bytes after which such a batch ends.
pub(crate) const BATCH_BYTES: usize = 4 << 20;

/// Ranges of keys into which a condition is turned. Beyond that, the scan reads a wider range.
pub(crate) const RANGES_MAX: usize = 10_000;

/// Comparisons in all of them, and the bytes of a value in one.
pub(crate) const COMPARISONS_MAX: usize = 50_000;
pub(crate) const COMPARED_BYTES_MAX: usize = 2_000;

/// Tablets, or parts of one, whose rows a scan fetches at once. Each holds the output of a call.
pub(crate) const PIECES_AHEAD: usize = 8;

/// Those that aggregate at once for one scan. Their output is small.
pub(crate) const PIECES_AGGREGATING: usize = 16;

/// Distinct values of a join's first side that narrow the second one. Of more, only the least and the greatest do.
pub(crate) const JOINED_VALUES_MAX: usize = 2_000;

/// The most that go to leaders as a filter, which each call parses, and the bytes of one.
pub(crate) const JOINED_LIST_VALUES_MAX: usize = 250;
pub(crate) const JOINED_VALUE_BYTES_MAX: usize = 300;

/// The results of a subquery that are kept for equal outer values, and those in one batch. Beyond it, the subquery
/// runs again and batches get shorter.
pub(crate) const SUBQUERY_RESULT_BYTES: usize = 4 << 20;

/// The nodes of an expression that the optimizer copies. Nested copies would grow exponentially.
pub(crate) const COPIED_NODES_MAX: usize = 1_000;

/// A `LIMIT` or `OFFSET` that DataFusion applies. It adds them without a check for overflow.
pub(crate) const PLAIN_LIMIT_MAX: i64 = 1 << 40;

/// The depth up to which expressions are merged, and what a `CASE` counts. Each can double the time of planning.
pub(crate) const MERGED_DEPTH_MAX: usize = 48;
pub(crate) const CASE_DEPTH: usize = 8;

/// Conditions of an operator that stay separate. DataFusion chains them, and walks the chain recursively.
pub(crate) const CONJUNCTS_MAX: usize = 100;

/// The same within an operand of `OR`.
pub(crate) const FACTORS_MAX: usize = 1_000;

/// Keys of a sort that stay separate. DataFusion derives an order from each combination of their casts.
pub(crate) const SORT_KEYS_MAX: usize = 5;

/// Conditions that the optimizer derives from the equalities of a join. They only narrow its scans.
pub(crate) const DERIVED_CONDITIONS_MAX: usize = 256;

/// Rows that a scan reads in the time of one call.
pub(crate) const ROWS_PER_RANGE: usize = 1_000;

/// Ranges that a join reads of any table. The estimate of a new table's size is too low.
pub(crate) const JOINED_RANGES_MIN: usize = 32;

/// Nodes between an operator and its scan. Each projection can multiply the size of an expression.
pub(crate) const PUSHDOWN_NODES_MAX: usize = 6;

/// Bytes of a fragment that a leader accepts. A worker runs a larger one itself.
pub(crate) const FRAGMENT_BYTES_MAX: usize = 128 << 10;

/// Its operations and output columns. Each may hold a copy of a batch.
pub(crate) const FRAGMENT_OPERATIONS_MAX: usize = 200;

/// A literal in it, which an operation may repeat for each row.
pub(crate) const FRAGMENT_LITERAL_BYTES_MAX: usize = 1_024;

/// The name of a type in it. Longer names are nested, and their parser is recursive.
pub(crate) const FRAGMENT_TYPE_BYTES_MAX: usize = 64;

/// Its operations times the bytes of a batch. Beyond that, the worker takes over.
pub(crate) const FRAGMENT_WORK_BYTES_MAX: usize = 256 << 20;

/// Values within the arrays of a batch. Sparse structs take far more memory than their JSON.
pub(crate) const BATCH_ELEMENTS_MAX: usize = 4_000_000;

/// Bytes of decoded rows after which a call of a fragment ends.
pub(crate) const FRAGMENT_HELD_BYTES: usize = 8 << 20;

/// A page of points or wide rows cannot end early. Beyond this, the worker takes over.
pub(crate) const FRAGMENT_HELD_BYTES_MAX: usize = 32 << 20;

/// Gets in flight, when a write looks for existing rows.
pub(crate) const GETS_AT_ONCE: usize = 256;

/// How long a transaction keeps its row locks after a statement. A forgotten session must not block others for ever.
pub(crate) const IDLE_LOCKS_TIMEOUT: Duration = Duration::from_secs(60);

/// Rows beyond its limit that a locking query reads at first, because other transactions take some.
pub(crate) const CANDIDATES_SPARE: usize = 16;

/// If those do not suffice, it reads so many times more. Each round runs the whole query.
pub(crate) const CANDIDATES_GROWTH: usize = 16;

/// The pause before a write runs again, because another one changed its rows. It doubles each time.
pub(crate) const RETRY_PAUSE_MIN: Duration = Duration::from_millis(4);
pub(crate) const RETRY_PAUSE_MAX: Duration = Duration::from_millis(200);

/// How long planning waits for the size of a table, which only masters know.
pub(crate) const ESTIMATE_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a query without tables waits for the snapshot of its transaction.
pub(crate) const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);

/// Savepoints of a transaction. Each planned statement copies their list.
pub(crate) const SAVEPOINTS_MAX: usize = 10_000;

/// The replaced changes that they may hold, and the memory of a change beside its key and value.
pub(crate) const SAVEPOINT_BYTES_MAX: usize = 512 << 20;
pub(crate) const CHANGE_BYTES: usize = 256;

/// The peak memory of a written row beside its key and value: its edit, lock, change and operation.
pub(crate) const WRITTEN_ROW_BYTES: usize = 768;

/// The size of buffered writes from which those of private tables are stored before the commit.
pub(crate) const FLUSH_BYTES: usize = 8 << 20;

/// The size from which `COPY` rewrites an empty table. That takes bounded memory, and writes each row to the log once.
pub(crate) const COPY_BUFFERED_BYTES: usize = 16 << 20;

/// The timeout of a commit that exceeds a batch. Servers remember its token for five minutes.
pub(crate) const LARGE_COMMIT_TIMEOUT: Duration = Duration::from_secs(240);

/// How long workers leave a pending table to the session that has marked it.
pub(crate) const REDO_PATIENCE: Duration = Duration::from_secs(2);

/// They wait so much longer for each further row of its record, because a large commit takes time.
pub(crate) const REDO_CHUNK_PATIENCE_MS: u64 = 1_000;

/// How long the record of a transaction stays that has not marked its tables.
pub(crate) const REDO_KEPT: Duration = Duration::from_secs(3_600);

/// How long a transaction can be retried under its name. Servers remember its outcome for five minutes.
pub(crate) const RECEIPT_KEPT: Duration = Duration::from_secs(240);

/// How often a statement checks whether a table is still pending.
pub(crate) const PENDING_POLL: Duration = Duration::from_millis(20);

/// The batches of a load that are in flight. They keep the servers busy during a sync.
pub(crate) const COPY_BATCHES_AT_ONCE: usize = 8;

/// Names and values of all settings of a session. Each savepoint can hold a copy.
pub(crate) const SETTINGS_BYTES_MAX: usize = 64 << 10;

/// Columns of an index, as in PostgreSQL.
pub(crate) const INDEX_COLUMNS_MAX: usize = 32;

/// An index is used for at most one in so many rows of its table, because a get costs more than a scanned row ...
pub(crate) const INDEX_SHARE: usize = 10;
/// ... and within these bounds. The statement holds the keys in memory.
pub(crate) const INDEX_CANDIDATES: std::ops::RangeInclusive<usize> = 100..=500_000;
/// The entries that each of several indexes may read in the first rounds of their race.
pub(crate) const INDEX_TRIALS: [usize; 2] = [100, 1_600];
/// The bound for a caller that may read only a part of the table.
pub(crate) const INDEX_CANDIDATES_OF_PREFIX: usize = 10_000;

/// The gets of an index scan that run first. The sizes of their rows decide how many follow, within so many bytes.
pub(crate) const INDEX_GETS_FIRST: usize = 16;
pub(crate) const INDEX_GETS_BYTES: usize = 16 << 20;

/// Rows that were written after the checkpoint of an index. A query reads each of them.
pub(crate) const INDEX_WRITTEN_MAX: usize = 100_000;

/// An index that is further behind is not used. This outlasts the rest of an idle one, and the change of a holder.
pub(crate) const INDEX_LAG_MS: u64 = 45_000;

/// The oldest checkpoint at which a bounded query reads.
pub(crate) const BOUNDED_LAG_MS: u64 = 10_000;

/// Ranges of keys beside an index. Each costs a check of rights.
pub(crate) const INDEX_KEY_RANGES_MAX: usize = 16;

/// How long a query waits for an index before it scans.
pub(crate) const INDEX_TIMEOUT: Duration = Duration::from_secs(1);

/// Rows in which the start of a migration looks for undeclared fields. Its end looks at all.
pub(crate) const LEFT_OUT_SAMPLE_ROWS: u64 = 100_000;

/// Constraints and indexes without a feed, in one table. Each write evaluates them all.
pub(crate) const CONSTRAINTS_MAX: usize = 200;

/// Levels of the expression of a constraint. Tablet servers evaluate it recursively, on threads with small stacks.
pub(crate) const CONSTRAINT_DEPTH_MAX: usize = 64;

/// The duplicates or missing parents that one `REINDEX` names. More would bury the hint.
pub(crate) const VIOLATIONS_NAMED: usize = 20;

/// How often a worker looks for restored tables to link. They are read-only until then.
pub(crate) const RELINK_EVERY: Duration = Duration::from_secs(1);
/// How long it leaves a table whose names must catch up to the command, which shows its user the warnings.
pub(crate) const RELINK_GRACE: Duration = Duration::from_secs(3);

/// Parents that the validation of a foreign key remembers, to read each only once.
pub(crate) const KNOWN_PARENTS_MAX: usize = 200_000;

/// Parents whose children a statement reads at once.
pub(crate) const CHILD_READS_AT_ONCE: usize = 16;

/// After so many writes for single values, a statement draws as many values with each write.
pub(crate) const SEQUENCE_BLOCK: usize = 1_000;

/// The sequences that `pg_sequences` reads at once. A schema can have thousands.
pub(crate) const SEQUENCE_READS_MAX: usize = 64;

/// How long a commit waits for the materialized views that it has created or whose table it has rewritten.
pub(crate) const VIEW_BUILD_PATIENCE: Duration = Duration::from_secs(10);

/// A write that has taken so long may have waited for `ALTER TABLE`, so it asks a leader for the schema.
pub(crate) const SCHEMA_RECHECK_AFTER: Duration = Duration::from_millis(10);

/// Further runs of a query or a definition that concurrent definitions make fail.
pub(crate) const DEFINITION_RETRIES: usize = 5;

/// `LISTEN` and `NOTIFY` statements of one transaction. They wait in memory for its commit.
pub(crate) const NOTIFICATIONS_MAX: usize = 10_000;

/// How often a worker renews the announcement of a commit with notifications, and how long a listener waits for that.
/// A shorter wait would disconnect listeners whenever a worker stalls.
pub(crate) const ANNOUNCEMENT_RENEWAL: Duration = Duration::from_secs(1);
pub(crate) const ANNOUNCEMENT_PATIENCE: Duration = Duration::from_secs(5);

/// Channels whose right a session remembers. Each other one costs a request.
pub(crate) const ALLOWED_CHANNELS_MAX: usize = 1_000;

/// The payload of one, as in PostgreSQL.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 7_999;

/// The text of a statement in `pg_stat_activity`, as in PostgreSQL.
pub(crate) const SHOWN_QUERY_BYTES: usize = 1_023;

/// What `COPY` reckons for the entry of a constraint, before it has computed any.
pub(crate) const ENTRY_BYTES: usize = 160;

/// Buffered writes whose conditions one call validates. Their keys fit a commit at any length.
pub(crate) const CONDITIONS_AT_ONCE: usize = 256;

/// How long `DROP DATABASE` waits for the sessions of its database to end, as in PostgreSQL.
pub(crate) const DROP_DATABASE_WAIT: Duration = Duration::from_secs(5);

/// How often a worker looks for sessions whose database was dropped. `DROP DATABASE ... WITH (FORCE)` waits for that.
pub(crate) const DROPPED_DATABASES_EVERY: Duration = Duration::from_millis(200);

/// Advisory locks of one session in `pg_locks`. All sessions of a worker must fit one answer.
pub(crate) const SHOWN_ADVISORY_LOCKS_MAX: usize = 1_000;

/// Waits for locks that those views show. A tablet server lists no more.
pub(crate) const LISTED_WAITERS_MAX: u32 = 1_000;

/// How long those views wait for another worker or a server. An operator needs them most when one of these is stuck.
pub(crate) const PEER_TIMEOUT: Duration = Duration::from_secs(3);

/// The part of that in which a worker must learn the caller's rights. It has time to ask a second server.
pub(crate) const RIGHTS_TIMEOUT: Duration = Duration::from_secs(2);

/// The answer of such a worker. It has room for all statistics, or for 50,000 sessions.
pub(crate) const PEER_ANSWER_BYTES_MAX: usize = 64 << 20;

/// Entries of `pg_stat_statements`, at a worker and in the view. They take at most 20 MiB.
pub(crate) const STATEMENTS_MAX: usize = 4_096;

/// Their shards. Statements seldom wait for one, and an eviction searches only one.
pub(crate) const STATEMENT_SHARDS: usize = 16;

/// Tokens whose own part of an entry is kept. There may be a JWT for each of a million users.
pub(crate) const STATEMENT_TOKENS_MAX: usize = 8;

/// The text of an entry. An ORM names all columns before it comes to `WHERE`.
pub(crate) const FINGERPRINT_BYTES: usize = 4_096;
