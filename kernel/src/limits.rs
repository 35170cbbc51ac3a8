//! Every bound that the protocol or the data model sets, each with its reason.

/// Longest user key in bytes. A key stands in every index block and log entry of its row;
/// past a few KiB indexes grow faster than data.
pub const KEY_BYTES_MAX: usize = 4 * 1024;

/// Longest value in bytes. One value must fit a log batch, a frame and a follower's queue
/// several times over; larger things are to be cut into chunks by the caller.
pub const VALUE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Most operations in one atomic batch: one log entry that every copy applies at once.
pub const BATCH_OPS_MAX: usize = 10_000;

/// Most bytes of keys and values in one atomic batch; twice the largest single row.
pub const BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Longest table name in bytes: it stands in every request.
pub const TABLE_NAME_BYTES_MAX: usize = 128;

/// Longest definition in bytes: each change sends all definitions of its table to every server.
pub const DEFINITION_BYTES_MAX: usize = 1024 * 1024;

/// Most bytes of all definitions of a cluster: every master and tablet server keeps them in memory.
pub const DEFINITIONS_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Most bytes of replaced settings and definitions that the metadata keeps for backups of an earlier time.
pub const REVISIONS_BYTES_MAX: usize = DEFINITIONS_BYTES_MAX / 4;

/// Most changes of tables that it keeps: each change reads all of them.
pub const REVISIONS_MAX: usize = 10_000;

/// Longest kind or name of a definition in bytes, as long as the name of a table.
pub const DEFINITION_NAME_BYTES_MAX: usize = TABLE_NAME_BYTES_MAX;

/// Longest separator of row groups in bytes: 255 of them leave room in a key.
pub const GROUP_SEPARATOR_BYTES_MAX: usize = 8;

/// Retention of a new table with a dialect: its rows have versions of their own, and each edit rewrites a row.
pub const DIALECT_RETENTION_MS_DEFAULT: u64 = 5 * 60 * 1_000;

/// Most tablets that one `CreateTable` may pre-split into: one metadata entry of some MiB.
pub const PRE_SPLIT_TABLETS_MAX: usize = 20_000;

/// Rows up to which a delete range is expanded into ordinary tombstones of one entry.
pub const DELETE_RANGE_EXPANDED_ROWS_MAX: usize = 1_000;

/// Bytes of a change in an entry beside its key and its value, or a little more.
pub const CHANGE_FRAMING_BYTES: usize = 64;

/// Bytes up to which the delete ranges of one batch are expanded so: as many rows with the longest
/// keys. An entry travels to other copies as a whole.
pub const DELETE_RANGE_EXPANDED_BYTES_MAX: usize =
    DELETE_RANGE_EXPANDED_ROWS_MAX * (KEY_BYTES_MAX + CHANGE_FRAMING_BYTES);

/// Bytes that sealing adds to an operation of an encrypted table, or a little more: to the value of its row,
/// and to the sum of a counter that it returned.
pub const SEALED_OP_BYTES: usize = 128;

/// Longest entry: the largest batch, with as many operations as one may have, and the spans of a transaction.
pub const ENTRY_BYTES_MAX: usize = BATCH_BYTES_MAX
    + crate::transaction::limits::CHECKS_BYTES_MAX
    + DELETE_RANGE_EXPANDED_BYTES_MAX
    + (BATCH_OPS_MAX + 1) * (CHANGE_FRAMING_BYTES + SEALED_OP_BYTES);

/// Bytes that a range tombstone counts beside its keys, so that a tablet has at most about 100,000.
pub const RANGE_TOMBSTONE_FRAMING_BYTES: usize = 128;

/// How long a write token is remembered: longer than any sensible client deadline.
pub const TOKEN_WINDOW_MS: u64 = 5 * 60 * 1000;

/// A write whose name has no time gets the start of a span of this length. A busy server remembers tokens for a part
/// of the window only, which must have two spans.
pub const UNDATED_SPAN_MS: u64 = TOKEN_WINDOW_MS / 5;

/// Most tokens that one server remembers, about 110 bytes each. Above it the oldest are
/// forgotten and late retries of those are refused, never run twice.
pub const TOKENS_PER_SERVER_MAX: usize = 2_000_000;

/// Greatest difference between a timestamp from outside and the local time that is adopted. One
/// machine that runs hours ahead must not drag a cluster with it.
pub const CLOCK_OFFSET_MS_MAX: u64 = 500;

/// The cluster's time runs faster or slower than real time by one part in so many, until it agrees with the
/// wall clocks. Users do not notice such a difference in a time to live.
pub const CLOCK_BEND: u64 = 100;

/// A word about the cluster's time may have been on its way for so long.
pub const CLOCK_LAG_MS: u64 = 100;

/// Wall clocks that have been ahead of the cluster's time for so long are right: longer than an operator
/// needs to notice a wrong clock and to correct it.
pub const CLOCK_STEP_AFTER_MS: u64 = 10 * 60 * 1000;

/// How long the first servers of a cluster that starts wait at most until most of its clocks are
/// known. A server gives a master up after 2 s.
pub const CLOCKS_AWAITED_MS_MAX: u64 = 1_000;

/// How far ahead the persisted upper bound of issued timestamps is put. After a crash a
/// server starts there, so it must stay below `CLOCK_OFFSET_MS_MAX`: otherwise the others
/// would not believe it (`docs/internals/decisions/cluster-time.md`).
pub const HLC_BOUND_AHEAD_MS: u64 = 400;

/// A bound closer than this is extended while timestamps are issued: time enough for the
/// sync of a busy disk.
pub const HLC_BOUND_MARGIN_MS: u64 = 250;

/// Default retention of old versions: long enough for a slow scan and a backup.
pub const RETENTION_MS_DEFAULT: u64 = 60 * 60 * 1000;

/// Default size in bytes at which a tablet is split.
pub const SPLIT_BYTES_DEFAULT: u64 = 512 * 1024 * 1024;

/// Default requests per second above which a tablet is split: a tenth of what one server does for
/// single sets, so that one hot range reaches several servers before it fills one.
pub const SPLIT_LOAD_DEFAULT: u64 = 5_000;

/// Default deadline of a request in milliseconds.
pub const REQUEST_TIMEOUT_MS_DEFAULT: u64 = 10_000;

/// How long keys already applied stay known to the sequencer, so that what a request task
/// read before sequencing can be judged. A request that took longer reads again.
pub const RECENT_WRITES_MS: u64 = 200;

/// How long a tablet that is not written any more keeps few of them. The next write forgets them in passing, so
/// a table of thousands of tablets seldom needs a look at one for that alone.
pub const RECENT_RESTING_MS: u64 = 1_000;

/// Bytes of rows that count as few.
pub const RECENT_RESTING_BYTES: usize = 4 * 1024;

/// Most bytes of rows already applied that one tablet keeps known to its sequencer.
pub const RECENT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// How far a client's clock may be ahead of a server's when it issues write tokens. After a
/// restart that much more of the past counts as forgotten.
pub const TOKEN_CLOCK_SLACK_MS: u64 = 5_000;

/// Most servers that a cluster registers: a server's ordinal is its bit in every room.
pub const SERVERS_MAX: usize = 4_096;

/// Most masters of a cluster: five tolerate the loss of two, and more would only make each commit slower.
pub const MASTERS_MAX: usize = 5;

/// Most tables of a cluster: each has a name in every client's route map.
pub const TABLES_MAX: usize = 10_000;

/// Most replaced tables that wait for their purge: every server has them in its map.
pub const REPLACED_TABLES_MAX: usize = 1_000;

/// Most names whose last drop or rename the metadata remembers, about 50 bytes each.
pub const FREED_NAMES_MAX: usize = TABLES_MAX;

/// Most names that one table remembers of its own past. They count against the limit of all definitions.
pub const NAMES_KEPT_MAX: usize = 16;

/// How long the lease of a table outlasts its last renewal. Writers wait so long after its holder has died.
pub const TABLE_LEASE_MS: u64 = 12_000;

/// How often its holder renews it. Each renewal is a command of the metadata.
pub const TABLE_LEASE_RENEW_MS: u64 = 3_000;

/// Most tablets of a cluster: with three copies about 1 KiB each in every master (measured by
/// `make bench-meta`).
pub const TABLETS_MAX: usize = 2_000_000;

/// Runs that a data directory remembers: the latest that were registered, and as many that asked
/// since and never heard an answer. Were just a forgotten one the newest that the masters know, they
/// would take the directory for an old copy.
pub const RUNS_KEPT_MAX: usize = 100;

/// Longest address and zone of a server, in bytes: they stand in every route map.
pub const SERVER_TEXT_BYTES_MAX: usize = 256;

/// Most tablets in one metadata entry of an election: some hundred KiB.
pub const ELECTION_BATCH_TABLETS_MAX: usize = 10_000;

/// Most copies of a tablet. Each in-sync copy must be heard before it costs the others their
/// speed; beyond seven more copies are for reading, which is another thing.
pub const REPLICAS_MAX: u8 = 7;

/// Default number of copies of a tablet, if there are enough servers.
pub const REPLICAS_DEFAULT: u8 = 3;

/// How long an election of a table with policy `degraded` waits for the answers that a strict
/// one needs, once it has one: longer than a restart, shorter than patience.
pub const DEGRADED_ELECTION_MS: u64 = 10_000;

/// The same of a memory table: a copy that restarts comes back without its rows, so that only
/// one which cannot be reached for a moment is waited for.
pub const DEGRADED_MEMORY_ELECTION_MS: u64 = 3_000;

/// Least memory limit of a table: below it the constant part of a row's cost and one large value
/// would decide everything.
pub const MEMORY_LIMIT_BYTES_MIN: u64 = 1 << 20;

/// How long an election waits for better candidates once it has enough answers.
pub const ELECTION_GRACE_MS: u64 = 100;

/// How long a first election waits for the intended leader, whose server has yet to create the copy.
pub const FIRST_ELECTION_GRACE_MS: u64 = 1_000;

/// First pause before a step of an election is tried again; it doubles.
pub const ELECTION_RETRY_MS_MIN: u64 = 500;

/// Longest pause before a step of an election is tried again.
pub const ELECTION_RETRY_MS_MAX: u64 = 10_000;

/// How long a server must have been offline before a tablet may continue without its copy for good, in
/// milliseconds: longer than a restart.
pub const UNCLEAN_AWAY_MS_MIN: u64 = 10_000;

/// How long a server promises to answer no fence against a leader's server, in milliseconds.
/// A failover waits that long, a lease is lost after that long without contact.
pub const LEASE_MS: u64 = 1_000;

/// How often promises are renewed, in milliseconds: four may be lost before the lease is.
pub const LEASE_HEARTBEAT_MS: u64 = 200;

/// Greatest difference in speed of two clocks that leases allow for, per mille.
pub const LEASE_DRIFT_PER_MILLE: u64 = 10;

/// Time that is taken off or put on a lease beside the drift: clocks are read in milliseconds and
/// threads are scheduled late.
pub const LEASE_GUARD_MS: u64 = 100;

/// Most questions for a promise that are remembered while unanswered.
pub const LEASE_ASKS_OPEN_MAX: usize = 32;

/// Most tablets that one promise lists as exceptions; above it nothing is promised.
pub const LEASE_EXCEPTIONS_MAX: usize = 20_000;

/// A leader's session that is silent for this long is reported to the masters.
pub const LEADER_SILENCE_MS: u64 = 600;

/// A follower that is silent or behind for this long leaves the in-sync set.
pub const IN_SYNC_LAG_MS: u64 = 2_000;

/// A follower that is this many bytes behind leaves the in-sync set.
pub const IN_SYNC_LAG_BYTES: u64 = 64 * 1024 * 1024;

/// A follower that left the in-sync set comes back at the earliest after this long.
pub const IN_SYNC_REJOIN_MS: u64 = 1_000;

/// How long a tablet in memory that has lost every copy waits until all of its servers are connected. Then it
/// restarts empty on those that are.
pub const NEW_BEGINNING_WAIT_MS: u64 = 1_000;

/// How often a leader whose in-sync set is below D, so that it publishes nothing, notes what stands
/// nevertheless. A copy that comes in must have that, so it must not follow each write.
pub const SURVIVORS_LOOKED_AT_EVERY_MS: u64 = 1_000;

/// Pause before a change of the in-sync set is proposed again while its fate is unknown.
pub const PROPOSAL_RETRY_MS: u64 = 500;

/// First pause before a silent follower is probed again; it doubles.
pub const PROBE_RETRY_MS_MIN: u64 = 300;

/// Longest pause between two probes of a silent follower.
pub const PROBE_RETRY_MS_MAX: u64 = 5_000;

/// For how long a leader does not tell a follower of a new Q alone: the next entries take the news along. A
/// message of its own costs both servers as much as one with entries. The news leaves at once when nothing is
/// in flight and a reader of a copy, a split or the start of an epoch waits for it.
pub const Q_WITH_ENTRIES_MS: u64 = 20;

/// The same while nobody reads the copies, on a server that does not expect readers: each of thousands of tablets
/// is written only now and then. It is no longer, because a copy that is to lead first applies what it has not
/// been told of.
pub const Q_UNREAD_MS: u64 = 1_000;

/// How long the copies of a tablet count as read after a reader has waited for what one of them lacked.
pub const COPIES_READ_MS: u64 = 10_000;

/// Bytes of changes above which an entry counts as large. Followers hold entries in memory until they know
/// that these are safe, and thousands of tablets may each have one. So news of a large one leaves sooner.
pub const LARGE_ENTRY_BYTES: usize = 2 * 1024;

/// A follower that acknowledges nothing for this long, though there is something to
/// acknowledge, is probed again.
pub const ACK_SILENCE_MS: u64 = 1_000;

/// Most entries on the way to one follower of one tablet.
pub const STREAM_WINDOW_ENTRIES: u64 = 16_384;

/// Part of a write's deadline that is kept for a revert when the wait for copies has failed:
/// a quarter, at most this long, in milliseconds.
pub const REVERT_MARGIN_MS_MAX: u64 = 1_000;

/// Most writes of one tablet that wait for a pending write of the same row.
pub const PARKED_WRITES_MAX: usize = 4_096;

/// Most pending writes of one tablet: each is held in memory until its level is reached.
pub const PENDING_WRITES_MAX: usize = 65_536;

/// Writes that share a log entry. Each is compared with the earlier ones, and more would save little.
pub const PACK_WRITES_MAX: usize = 32;

/// The longest value of such a write. A longer one costs more than its entry does.
pub const PACKED_VALUE_BYTES_MAX: usize = 1024;

/// How far the deadlines of such writes may differ, in milliseconds. The earliest one reverts all.
pub const PACK_DEADLINE_SPREAD_MS: u64 = 100;

/// Epochs that a copy names when it is asked how its log grew; more are sent when a leader
/// finds none in common.
pub const HELLO_EPOCHS_MAX: usize = 256;

/// Copies that are on their way to one server at a time. Each keeps the log of its tablet at
/// the leader from being purged, and the server builds few of them at once.
pub const REPLICAS_ON_THEIR_WAY_MAX: usize = 16;

/// Leaderships that a server which is drained hands over at a time: enough for a thousand within
/// seconds, few enough that the pause of each is that of one alone.
pub const DRAINS_AT_ONCE: usize = 16;

/// Pause between two looks at a job that reconfigures a table. Each look visits all tablets of the table.
pub const RECONFIGURE_LOOK_MS: u64 = 250;

/// Pause before a change of a tablet's copies is proposed again while its fate is unknown.
pub const REPLICA_CHANGE_RETRY_MS: u64 = 2_000;

/// Tablets that the core checks again when a copy has arrived: those that waited for its place.
pub const REPAIRS_RETRIED_MAX: usize = 64;
/// Most tablets that one split makes of one: each has a log of its own to begin, and the
/// seal names all of them in one entry.
pub const SPLIT_CHILDREN_MAX: usize = 64;

/// Tablets of one server that are sealed at once: while it is sealed a tablet holds its writes,
/// and the work of a switch is shared by all of them.
pub const SPLITS_PER_SERVER_MAX: usize = 4;

/// How long a split that was ordered may take until it is given up, in milliseconds. Writes
/// wait meanwhile, and their clients have a deadline of some seconds.
pub const SPLIT_PATIENCE_MS: u64 = 4_000;

/// How long both tablets of a merge may be sealed until they are opened again, in milliseconds:
/// writes wait, and the merge is tried again when what was in its way is over.
pub const MERGE_PATIENCE_MS: u64 = 2_000;

/// How long the tablets of a merge must lie together before they are sealed, in milliseconds: a
/// leader that was appointed just now first has to serve, and the copies to follow it.
pub const MERGE_SETTLE_MS: u64 = 200;

/// Pause before an aborted merge is tried again, in milliseconds. It grows with the tries.
pub const MERGE_PAUSE_MS: u64 = 2_000;

/// How often a merge may be aborted until it is given up.
pub const MERGE_TRIES_MAX: u8 = 10;

/// How long a leader waits for the copies that are not ready once D are, in milliseconds. One
/// that is left out has to be rebuilt, and writes wait.
pub const SPLIT_READY_PATIENCE_MS: u64 = 500;

/// Pause before the order to seal is sent again, in milliseconds.
pub const SPLIT_ORDER_RETRY_MS: u64 = 500;

/// A tablet is sealed only if the masters answered within this time, in milliseconds: the commit needs them,
/// and writes wait for it.
pub const SEAL_CONTACT_MS: u64 = 200;

/// First pause of a child's leader before a copy is probed again: its servers switch within
/// milliseconds of each other.
pub const CHILD_PROBE_RETRY_MS: u64 = 5;

/// Most jobs that are under way: the core checks each one when its tablet changes.
pub const JOBS_RUNNING_MAX: usize = 1_000;

/// Finished jobs that are remembered for `ebla job list`; the oldest are forgotten.
pub const JOBS_FINISHED_MAX: usize = 1_000;

/// Retired tablets whose successors are remembered, about 100 bytes each; the oldest are
/// forgotten, all of a table when it is dropped.
pub const RETIRED_TABLETS_MAX: usize = 100_000;

/// Longest reason that a failed job keeps, in bytes.
pub const JOB_ERROR_BYTES_MAX: usize = 512;

/// Backups and restores that ended and are remembered for audits: a year of one every nine hours.
pub const BACKUP_ATTEMPTS_MAX: usize = 1_000;

/// Bytes of a URL, a name or an author of a backup: they stand in every list of them.
pub const BACKUP_TEXT_BYTES_MAX: usize = 1_024;

/// Schedules of a cluster: an operator looks after the target of each.
pub const BACKUP_SCHEDULES_MAX: usize = 100;

/// Least time between two backups of a schedule: a backup has a fixed cost per tablet.
pub const BACKUP_EVERY_MS_MIN: u64 = 1_000;

/// Most backups that a schedule keeps: a list of them is still read by people.
pub const BACKUP_KEEP_MAX: u32 = 10_000;

/// Automatic splits at once, over all servers: clients hardly notice so many commits and new logs.
pub const AUTOMATIC_SPLITS_MAX: usize = 16;

/// Leaderships that one server hands over, or takes, in one round of balancing: each pauses its
/// tablet for some milliseconds.
pub const HAND_OVERS_PER_SERVER_MAX: usize = 4;

/// The same within uneven tables. Their counts are exact, unlike loads, so they go at the pace of a drain.
pub const TABLE_HAND_OVERS_PER_SERVER_MAX: usize = DRAINS_AT_ONCE;

/// New tablets keep their parent's leader for this part of the time that an imbalance must last. That is one
/// round, in which a further split often follows.
pub const SPLIT_SETTLES_PART: u64 = 12;

/// How long an imbalance must last before something is moved, in milliseconds.
pub const BALANCE_LASTS_MS_DEFAULT: u64 = 60_000;

/// How much a server must be off the mean, in percent of it: a difference that small is never
/// worth a move.
pub const BALANCE_TOLERANCE_PERCENT: u64 = 10;

/// A tablet that was moved stays for so many times as long as an imbalance must last.
pub const BALANCE_CALM_TIMES: u64 = 10;

/// Time constant of smoothed rates, in times of what an imbalance must last: a wave of some
/// minutes disappears in it.
pub const RATE_SMOOTHING_TIMES: u64 = 15;

/// Time constant of the rates that splits by load look at: what an imbalance must last, over so
/// much. Twice the load that is allowed shows within a few rounds.
pub const RECENT_SMOOTHING_PART: u64 = 3;

/// A tablet is split by load when it has been too busy for what an imbalance must last, over so
/// much: a burst passes, a hot spot is split within a minute.
pub const BUSY_LASTS_PART: u64 = 2;

/// A busy tablet counts as busy until its load is below this percentage of the limit. So noise near the limit
/// does not restart the wait.
pub const BUSY_ENDS_PERCENT: u64 = 80;

/// Most tablets that are made of one for its load: quantiles of a small sample are no better.
pub const LOAD_SPLIT_PARTS_MAX: u64 = 8;

/// Requests in one window of a sample: enough that a half of them is a half within some percent.
pub const LOAD_SAMPLE_KEYS_MAX: usize = 128;

/// Requests in one window below which a sample says nothing.
pub const LOAD_SAMPLE_KEYS_MIN: usize = 32;

/// Share of a tablet's requests, in percent, above which one key is called hot: no cut would
/// take half of them away from it.
pub const HOT_KEY_PERCENT: usize = 50;

/// Neighbours may be merged when each has at most this percentage of what it is split at: both
/// together are then far below it.
pub const IDLE_PERCENT: u64 = 10;

/// Neighbours are merged when both have been idle for so many times what an imbalance must
/// last: an hour by default.
pub const MERGE_CALM_TIMES: u64 = 60;

/// Automatic merges at once, over all servers: no client waits for them.
pub const AUTOMATIC_MERGES_MAX: usize = 4;

/// Mean requests per second and tablet below which load counts for less than the number of
/// tablets: a few requests say nothing.
pub const REQUESTS_MEAN_FLOOR: u64 = 20;

/// Mean bytes of a tablet below which bytes count for less than the number of tablets.
pub const BYTES_MEAN_FLOOR: u64 = 1024 * 1024;

/// How long an automatic split may take until its job is there: the search for the split points
/// reads what the store knows of its files.
pub const SPLIT_START_PATIENCE_MS: u64 = 30_000;

/// Pause before a tablet that could not be split is tried again: one row may be all that it has.
pub const SPLIT_REFUSED_PAUSE_MS: u64 = 60_000;

/// Pause before a busy tablet of which too few requests were sampled is asked for again.
pub const LOAD_SAMPLE_RETRY_MS: u64 = 5_000;

/// How long a leadership that is handed over counts as handed over already.
pub const HAND_OVER_PATIENCE_MS: u64 = 10_000;

/// Longest name of a room in bytes: a key of a row, and in memory once for every room of a server.
pub const ROOM_NAME_BYTES_MAX: usize = 1024;

/// Longest message to a room in bytes: it waits in the queue of each subscriber.
pub const ROOM_MESSAGE_BYTES_MAX: usize = 1024 * 1024;

/// Longest name of a group of subscribers in bytes. It travels with each message to the group.
pub const ROOM_GROUP_BYTES_MAX: usize = 128;

/// Longest state of a room's member in bytes: enough for a name, a status and a link. All watchers get it.
pub const ROOM_STATE_BYTES_MAX: usize = 1024;

/// How long a leader may leave the queries for its losses unanswered, in milliseconds. A shorter stall is no gap.
pub const ROOM_SOURCE_SILENCE_MS: u64 = 5_000;

/// How long a former leader is still asked for its losses, in milliseconds: longer than it retries a message.
pub const ROOM_FORMER_SOURCE_MS: u64 = REQUEST_TIMEOUT_MS_DEFAULT + 5_000;

/// How long after the last subscriber left a server clears its bit, in milliseconds: longer than
/// a client takes to come back, and than a set of the bit can be under way.
pub const ROOM_CLEAR_DELAY_MS: u64 = 5_000;

/// Every so many milliseconds a server sends all of its bits again, so that unnoticed losses are repaired.
pub const ROOM_REASSERT_MS: u64 = 30_000;

/// Pause before a server retries a bit that it could not set or clear, in milliseconds.
pub const ROOM_RETRY_MS: u64 = 200;

/// Most bits of which one server has said something and heard no answer: some batches to each of
/// a few leaders. A million rooms in doubt are no storm but a stream.
pub const ROOM_BITS_IN_FLIGHT_MAX: usize = 16_384;

/// How long old versions of room rows are kept, in milliseconds: as long as it may take to list all rooms. No
/// call reads the past of a room.
pub const ROOMS_RETENTION_MS: u64 = 60_000;

/// How often an idle tablet that is watched closes its past, in milliseconds: its watchers learn
/// about once a second that they have missed nothing.
pub const WATCH_CLOSE_EVERY_MS: u64 = 1_000;

/// Entries a second that idle watched tablets of one server write for that, all together: a
/// small share of what its log takes.
pub const WATCH_CLOSES_PER_S_MAX: u64 = 200;

/// Bytes of a watch's token that are read: some thousands of pieces.
pub const WATCH_TOKEN_BYTES_MAX: usize = 1024 * 1024;

/// Pieces of the watched range whose exact places a token of a watch keeps; of more, all but one
/// are joined by time, so that the token of an event stays short.
pub const WATCH_TOKEN_PIECES_EXACT: usize = 8;

/// Exports of a backup, or imports of a restore, that one server does at once: one reads while
/// the other one's file is on its way to the target.
pub const BACKUP_ORDERS_PER_SERVER_MAX: usize = 2;

/// Orders of one backup or restore that are under way at once, over all servers: the master
/// keeps a stream for each.
pub const BACKUP_ORDERS_MAX: usize = 64;

/// First pause before a range that was refused is asked for again, in milliseconds: a split, or
/// an election, is over by then.
pub const BACKUP_PAUSE_MS_MIN: u64 = 500;

/// Longest such pause, in milliseconds.
pub const BACKUP_PAUSE_MS_MAX: u64 = 10_000;

/// After so long without any progress a backup or a restore says what it waits for, in milliseconds.
pub const BACKUP_WAIT_SHOWN_MS: u64 = 5_000;

/// How long a backup or a restore may make no progress before it fails, in milliseconds. A server restarts
/// faster than that. Meanwhile garbage stays on the disks.
pub const BACKUP_PATIENCE_MS: u64 = 10 * 60_000;

/// First pause after a scheduled backup that failed, in milliseconds; doubled by every further
/// one, and never longer than the schedule's own.
pub const SCHEDULE_RETRY_MS: u64 = 60_000;

/// Scheduled backups that may fail one after the other before the next is a full one: what they
/// were to add to may be damaged.
pub const SCHEDULE_FAILURES_UNTIL_FULL: u32 = 3;

/// For how many times its own period a schedule keeps what the next incremental backup needs. A
/// schedule that fails for longer must not fill the disks with garbage.
pub const SCHEDULE_HELD_TIMES: u64 = 2;

/// Reigns of leading masters that are remembered, 24 bytes each: one every ten minutes for a year.
/// Only those that changed something count. A tablet server that has seen nothing newer than a
/// forgotten one is refused.
pub const REIGNS_MAX: usize = 50_000;

/// How often connected tablet servers are told of newer metadata that has no news for them, in
/// milliseconds. The first change after a pause is told at once. Each server writes it down, which
/// costs it a sync.
pub const NEWEST_TOLD_EVERY_MS: u64 = 100;

/// After so many milliseconds without contact to the masters' majority a map of tablets counts as old
/// for callers that do not read its age: an election of the masters takes less.
pub const OLD_MAP_AFTER_MS: u64 = 2_000;

/// How long a client of release 0.1 waits for one source of routes, in milliseconds, before it asks
/// another.
pub const OLD_MAP_GIVEN_UP_MS: u64 = 2_000;

/// How late such a caller gets an old map, in milliseconds: after it has asked elsewhere.
pub const OLD_MAP_LATE_MS: u64 = OLD_MAP_GIVEN_UP_MS + 500;

/// A caller that asks again within so many milliseconds has found no other source: it has tried a
/// handful that do not answer.
pub const OLD_MAP_ASKED_AGAIN_MS: u64 = 15_000;

/// Callers that are remembered for that; further ones always wait.
pub const OLD_MAP_CALLERS_MAX: usize = 4_096;

/// Access tokens of a cluster. Every tablet server keeps all of them, and gets all of them again after a
/// change: some hundred bytes each.
pub const ACCESS_TOKENS_MAX: usize = 2_000;

/// Longest name of an access token in bytes: it stands in every line about its holder.
pub const ACCESS_TOKEN_NAME_BYTES_MAX: usize = 128;

/// Rights of one access token: a check sorts them once, and people have to read them.
pub const GRANTS_PER_TOKEN_MAX: usize = 100;

/// Bytes of the rights of one access token. As text they take up to four times as much: all tokens of a
/// cluster fit into half of the longest message of a master.
pub const GRANTS_BYTES_MAX: usize = 16 * 1024;

/// A value of a claim that becomes part of a key, as `sub` in OpenID Connect.
pub const CLAIM_BYTES_MAX: usize = 255;

/// The digits to which such a value can be padded: those of a `bigint`.
pub const CLAIM_DIGITS_MAX: u8 = 19;

/// Keys of one identity provider. A JWT without a key id may cost one verification for each.
pub const ISSUER_KEYS_MAX: usize = 32;

/// Longest issuer, audience or key id in bytes: every tablet server keeps them.
pub const ISSUER_TEXT_BYTES_MAX: usize = 512;

/// Keys of one encrypted table: a new one every week for nineteen years. Each value names the key that sealed
/// it, so no key is ever removed.
pub const TABLE_KEYS_MAX: usize = 1_000;

/// Keys of all encrypted tables: ten for each table that a cluster can have. Masters tell all of them to
/// every tablet server in one message, some hundred bytes each.
pub const KEYS_MAX: usize = 100_000;

/// Longest wrapped key with the name of its master key, in bytes: twice as long as they are now.
pub const WRAPPED_KEY_BYTES_MAX: usize = 256;

/// A disk is slow when a sync takes so many times as long as on most other servers ...
pub const SLOW_DISK_TIMES: u64 = 10;

/// ... and at least so many microseconds longer: good disks differ by more than ten times below that.
pub const SLOW_DISK_US_MIN: u64 = 20_000;

/// How long it must have been so: longer than a compaction keeps a good disk busy, for the most part.
pub const SLOW_DISK_AFTER_MS: u64 = 30_000;

/// How long a disk must have been good again before its server leads: it was relieved meanwhile.
pub const SLOW_DISK_OVER_AFTER_MS: u64 = 300_000;

/// A server stalls when its timers are so many times as late as those of most other servers ...
pub const SLOW_STALL_TIMES: u64 = 5;

/// ... and at least so many microseconds later. A quota that stops it for 75 of 100 ms makes them 28 ms late.
pub const SLOW_STALL_US_MIN: u64 = 20_000;

/// A network is slow when a round trip takes so many times as long as to most other servers of the zone ...
pub const SLOW_NETWORK_TIMES: u64 = 2;

/// ... and at least so many microseconds longer: more than busy machines add at both ends.
pub const SLOW_NETWORK_US_MIN: u64 = 100_000;

/// How long stalls or a slow network must last: four times as long as a server reports a single pause.
pub const SLOW_AFTER_MS: u64 = 20_000;

/// How long they must be over before the server leads again. Unlike a disk, they also show without load.
pub const SLOW_OVER_AFTER_MS: u64 = 60_000;

/// How many relapses double the wait of a slow server: one minute grows to a quarter of an hour.
pub const SLOW_RELAPSES_MAX: u32 = 4;

/// After so much time in good health, a new fault is no relapse.
pub const SLOW_FORGOTTEN_AFTER_MS: u64 = 3_600_000;

/// The longest time for which one comparison of servers counts: the master itself may have stalled.
pub const SLOW_LOOK_MS_MAX: u64 = 2_000;

/// Most peers whose round trips a heartbeat reports, so that the master's work is linear in the servers.
pub const ROUND_TRIPS_REPORTED_MAX: usize = 16;

/// Lanes of each topic of a log table: one consumer group can use so many consumers.
pub const LOG_LANES_DEFAULT: u16 = 64;

/// The most of them: a consumer group looks at each lane once when it begins.
pub const LOG_LANES_MAX: u16 = 1_024;

/// Length of a block of a series table in milliseconds, a week: whole blocks expire.
pub const SERIES_BLOCK_MS_DEFAULT: u64 = 7 * 24 * 3_600_000;

/// Shortest block in milliseconds, an hour: numbers of blocks have 32 bits, and each costs a seek.
pub const SERIES_BLOCK_MS_MIN: u64 = 3_600_000;

/// Longest name of a series in bytes: it stands in the key of every run, with 17 other bytes.
pub const SERIES_NAME_BYTES_MAX: usize = 4_000;

/// Most values of a point: each makes a column of its run.
pub const POINT_VALUES_MAX: usize = 16;

/// Most points of one series in one operation: with all values they are a fifth of a batch.
pub const RUN_POINTS_MAX: usize = 10_000;

/// How far in the future a point may lie, in milliseconds: clocks of sensors are less wrong, and no block
/// begins long before its time.
pub const POINT_AHEAD_MS: u64 = 600_000;

/// How long it takes from the moment in which a series is spread until the first point can lie elsewhere,
/// over and above [`POINT_AHEAD_MS`]: writers ask for spreads at least so often, in milliseconds.
pub const SPREAD_LEAD_MS: u64 = 600_000;

/// Most slots over which one series is spread: a run falls into as many parts.
pub const SPREAD_WAYS_MAX: u8 = 16;

/// How long after its end a chunk is packed if it has [`PACKED_SOON_RUNS`] runs, in milliseconds: late points
/// have come by then.
pub const PACKED_SOON_MS: u64 = 600_000;

/// Runs that a chunk has at least when it is packed soon: fewer take little more space.
pub const PACKED_SOON_RUNS: usize = 16;

/// How long after its end any chunk of two runs or more is packed, in milliseconds: a day.
pub const PACKED_LATE_MS: u64 = 24 * 3_600_000;

/// Most values of the points of a packed run: it is read as a whole.
pub const PACKED_VALUES_MAX: usize = 100_000;

/// Most runs that one packed run takes the place of: one batch names them all.
pub const PACKED_RUNS_MAX: usize = 5_000;

/// Most bytes of the names in the keys of those runs: a quarter of a batch.
pub const PACKED_NAMES_BYTES_MAX: usize = BATCH_BYTES_MAX / 4;

/// How long a replaced copy of a `crdt` table may return with what it alone has, in milliseconds: 30 days.
pub const REJOIN_MS_DEFAULT: u64 = 30 * 24 * 3_600_000;

/// Replaced copies that a tablet of a `crdt` table knows by name while they may return. A disk that is lost keeps
/// its copies away for good.
pub const LEFT_COPIES_MAX: usize = 100;

/// How long copies of a `crdt` table tell after the last fold of a writer that they have what it wrote, in
/// milliseconds: a week. Sessions name a write by its writer. An older write counts as known everywhere.
pub const WRITER_REMEMBERED_MS: u64 = 7 * 24 * 3_600_000;

/// Longest topic of a log in bytes: it stands in the key of every message.
pub const LOG_TOPIC_BYTES_MAX: usize = 249;

/// Longest routing key of a message in bytes: it stands before every value.
pub const LOG_ROUTING_KEY_BYTES_MAX: usize = 1_024;

/// Longest name of a consumer group in bytes.
pub const LOG_GROUP_BYTES_MAX: usize = 249;

/// Bytes that may stand before a message in its row: the routing key, and its length.
pub const MESSAGE_HEADER_BYTES_MAX: usize = 2 + LOG_ROUTING_KEY_BYTES_MAX;

/// Messages that a consumer may have without acknowledging them.
pub const LOG_UNACKED_MAX: usize = 1_000;

/// Bytes of these messages. One message may be longer.
pub const LOG_UNACKED_BYTES_MAX: u64 = 8 << 20;

/// Bytes of the results that one batch takes with acknowledgements.
pub const LOG_RESULTS_BYTES_MAX: u64 = 1 << 20;

/// How often a message is given before it becomes a dead letter, unless its group has another number.
pub const LOG_TRIES_MAX: u8 = 5;

/// Failed messages of one lane whose tries a group counts at once. They share a row, which is written with
/// each acknowledgement. Beyond this number the lane is delivered one message at a time.
pub const LOG_MARKS_MAX: usize = 100;

/// How long a consumer that rejects a message can still acknowledge the earlier ones of the lane, in
/// milliseconds. The lane waits meanwhile.
pub const LOG_REJECT_GRACE_MS: u64 = 1_000;

/// How long a message rests that a consumer rejected, in milliseconds; twice as long after each further try.
/// So a failure that passes makes no dead letter.
pub const LOG_REST_MS: u64 = 250;

/// The longest of these rests: the lane waits, too.
pub const LOG_REST_MS_MAX: u64 = 10_000;

/// After so many milliseconds without a word a consumer counts as gone. Clients say something every ten
/// seconds.
pub const CONSUMER_SILENT_MS: u64 = 30_000;

/// How long a consumer may hold a lane without acknowledging anything, in milliseconds, unless it asks for
/// another time: a handler that hangs blocks its lanes for no longer.
pub const CONSUMER_PATIENCE_MS_DEFAULT: u64 = 300_000;

/// How long a group waits before it tries a refused write of its place again, in milliseconds.
pub const LOG_COMMIT_RETRY_MS: u64 = 500;

/// Values of one row that no copy has put in the place of the others: a byte counts them. There is one for
/// each copy that wrote without having heard of the others, so seven are many.
pub const VALUES_PER_ROW_MAX: usize = 255;

/// Bytes of keys and values in one write to a copy's journal. A fold writes whole rows, with a value of each
/// of seven copies that had not heard of each other: even then it fits one log entry.
pub const OPERATION_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Operations that one log entry folds, and rows of these if there are several: some milliseconds of work, so
/// that writes of other tablets do not wait.
pub const FOLD_OPERATIONS_MAX: usize = 10_000;

/// Bytes of operations that one log entry folds, if there are several.
pub const FOLD_BYTES_MAX: usize = OPERATION_BYTES_MAX;

/// Bytes of whole rows in a log entry that folds operations: as many as the largest batch has. Short writes
/// may meet long values that their copy had not seen. An operation whose rows have more is folded in parts.
pub const FOLDED_ROWS_BYTES_MAX: usize = BATCH_BYTES_MAX;
