//! Every bound of the masters' shell, each with its reason.

use std::time::Duration;

/// Sizes of a new group: one for a start, three to survive the loss of one. It may grow later.
pub const MASTERS: [usize; 2] = [1, 3];

/// Time for which a new master may be silent when it is added: it was often started a moment ago.
pub const NEW_MASTER_PATIENCE: Duration = Duration::from_secs(3);

/// Pause between two calls to such a master.
pub const NEW_MASTER_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Unit of Raft time. Ten of them without a word from the leader start an election.
pub const RAFT_TICK: Duration = Duration::from_millis(40);

/// Ticks without a word from the leader before the first master asks for votes.
pub const ELECTION_TICKS: usize = 10;

/// Ticks by which the masters' election timeouts are set apart, so that no vote is split: the
/// slowest of three asks after at most 22 ticks, under 0.9 s, and of five under 1.3 s.
pub const ELECTION_STAGGER_TICKS: usize = 4;

/// Ticks between a leader's heartbeats.
pub const HEARTBEAT_TICKS: usize = 2;

/// Ticks after which a read that got no answer from the group asks again.
pub const READ_RETRY_TICKS: u64 = 5;

/// Inputs that may wait for the Raft thread. Above it callers are told to come back.
pub const RAFT_INBOX_MAX: usize = 4_096;

/// Inputs taken at once before the log is synced: one sync serves them all.
pub const RAFT_INPUTS_PER_SYNC_MAX: usize = 512;

/// Bytes of entries in one append message.
pub const RAFT_MESSAGE_BYTES_MAX: u64 = 1024 * 1024;

/// Append messages under way to one follower.
pub const RAFT_IN_FLIGHT_MAX: usize = 256;

/// Proposals that wait for their commit. Elections batch, so few are ever needed.
pub const PROPOSALS_MAX: usize = 4_096;

/// Entries after which a snapshot is taken and the log is cut.
pub const SNAPSHOT_ENTRIES_DEFAULT: u64 = 5_000;

/// Entries that stay in the log behind a snapshot, as a share (one nth) of the distance
/// between snapshots: a follower that was offline for a moment needs no snapshot.
pub const LOG_KEPT_SHARE: u64 = 5;

/// Ticks between two notes of how far the log has come, while it grows: 5 s.
pub const REACHED_TICKS: u64 = 125;

/// Ticks after which a snapshot that found no space on the disk is tried again: 10 s.
pub const SNAPSHOT_RETRY_TICKS: u64 = 250;

/// Pause before the Raft thread repeats a write that a full disk has refused.
pub const DISK_FULL_PAUSE: Duration = Duration::from_millis(500);

/// Size of one file of the Raft log.
pub const LOG_FILE_BYTES: u64 = 16 * 1024 * 1024;

/// Size of the Raft log above which old files are removed.
pub const LOG_PURGE_BYTES: u64 = 64 * 1024 * 1024;

/// Bytes of entries that a start reads at once to see whether they are whole.
pub const ENTRIES_CHECKED_BYTES: usize = 4 * 1024 * 1024;

/// Largest message between masters: a snapshot of the largest state.
pub const MASTER_MESSAGE_BYTES_MAX: usize = 512 * 1024 * 1024;

/// Largest message of a tablet server: reports and answers for all of its tablets.
pub const CONTROL_MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Largest administrative request: the split keys of the largest pre-split table.
pub const ADMIN_MESSAGE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Messages that may wait for one peer. Raft repeats dropped messages.
pub const PEER_QUEUE_MAX: usize = 1_024;

/// Addresses at which a master looks for a peer: from the metadata, from the flags, and the last ones that
/// the peer reported.
pub const PEER_PLACES_MAX: usize = 4;

/// Ticks between two looks at what a change of the masters needs next: 0.2 s.
pub const MASTER_WORK_TICKS: u64 = 5;

/// Entries that a new master may lack and still be given a vote: they reach it within a moment.
pub const MASTER_LAG_MAX: u64 = 100;

/// Pause before a master tries again to take a port that it has just released.
pub const PORT_RETRY: Duration = Duration::from_millis(20);

/// Pause between two questions of a new master whether a cluster has taken it in.
pub const JOIN_RETRY: Duration = Duration::from_millis(500);

/// How long a master without a leader waits before it asks the others whether it was removed, and the pause
/// between two such questions: longer than an election.
pub const REMOVED_ASKED_AFTER: Duration = Duration::from_secs(2);

/// Pause before a peer that could not be reached is tried again.
pub const PEER_RETRY: Duration = Duration::from_millis(100);

/// The same for a peer that does not accept this master's secret: each try is a line in both logs, and an
/// operator has to help.
pub const PEER_REFUSED_RETRY: Duration = Duration::from_secs(2);

/// How long a connection to a peer may take.
pub const PEER_CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a question to a peer may take while the cluster is formed.
pub const HELLO_TIMEOUT: Duration = Duration::from_millis(1_000);

/// Pause between two rounds of questions while the cluster is formed.
pub const HELLO_RETRY: Duration = Duration::from_millis(150);

/// Changes that a slow watcher may lag behind before it gets the whole map again.
pub const CHANGES_KEPT_MAX: usize = 256;

/// The same for the watcher of one table. Each watched table reserves memory for so many.
pub const TABLE_CHANGES_KEPT_MAX: usize = 64;

/// Bytes of the last commands that a master keeps for tablet servers, whose connections to it may break for a
/// moment. Those that lack more get the whole metadata again.
pub const JOURNAL_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Bytes of metadata in one message to a tablet server that begins to keep it.
pub const JOURNAL_PART_BYTES: usize = 1024 * 1024;

/// Messages with metadata that may wait for one tablet server.
pub const JOURNAL_QUEUE_MAX: usize = 2;

/// Answers that may wait in one stream of routes; after them changes are put together.
pub const ROUTE_QUEUE_MAX: usize = 4;

/// Messages that may wait for one tablet server before its session is ended.
pub const SESSION_QUEUE_MAX: usize = 256;

/// Events of sessions that may wait for the controller.
pub const CONTROL_QUEUE_MAX: usize = 1_024;

/// How often tablet servers are told to send heartbeats.
pub const HEARTBEAT_MS: u64 = 500;

/// How long `ebla upgrade finalize` waits until the other masters report their version again: they answer
/// every heartbeat of their leader.
pub const MASTERS_HEARD_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a master with old metadata waits for silent members before it migrates. A running tablet server finds it
/// within 2.2 s: one attempt to connect, and a pause.
pub const MEMBERS_AWAITED: Duration = Duration::from_secs(5);

/// Pause between two looks whether servers have come to a new leader.
pub const SETTLE_POLL: Duration = Duration::from_millis(20);

/// Silence up to which a server is up.
pub const UP_SILENCE: Duration = Duration::from_secs(2);

/// Silence up to which a server is suspect; beyond it is down.
pub const SUSPECT_SILENCE: Duration = Duration::from_secs(10);

/// A server whose disk hangs connects again when the masters have ended its silent session. One that has been
/// silent for so long is down.
pub const HUNG_SILENCE_MAX: Duration = Duration::from_secs(300);

/// How long the first message of a session may take.
pub const REGISTER_TIMEOUT: Duration = Duration::from_secs(10);

/// Default deadline of an administrative call.
pub const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest wait for a new table to serve: the largest pre-split on a slow disk.
pub const CREATE_TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// Tablets per second that a creation is expected to bring up at least.
pub const CREATE_TABLETS_PER_SECOND_MIN: u64 = 200;

/// Pause between two looks at a table that is being created.
pub const CREATE_POLL: Duration = Duration::from_millis(20);

/// How long a transfer of leadership may take: many times what it takes when all is well.
pub const TRANSFER_LEADER_TIMEOUT: Duration = Duration::from_secs(8);

/// How long tablets may take to serve that continue without some of their copies: an election.
pub const RECOVER_TIMEOUT: Duration = Duration::from_secs(8);

/// Pause after which the order to hand leadership over is sent again.
pub const TRANSFER_ORDER_AGAIN: Duration = Duration::from_secs(1);

/// Virtual nodes per server on the hash ring: evens out the shares to some percent.
pub const RING_NODES_PER_SERVER: u32 = 128;

/// How long a stopping master waits for another one to lead.
pub const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a stopping master waits for calls that are being answered.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a tablet server may be offline before its copies are replaced on others: longer than a reboot,
/// and shorter than it usually takes until a second server fails.
pub const REPLACE_AFTER_DEFAULT: Duration = Duration::from_secs(10 * 60);

/// How long a change of access tokens waits for the servers that are connected: each confirms it with a
/// heartbeat that it sends at once.
pub const TOKENS_CONFIRMED_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a split may take until its children serve; it is given up before it is sealed for
/// so long.
pub const SPLIT_TIMEOUT: Duration = Duration::from_secs(20);

/// How long an operator's job waits for one of the cluster that can be cancelled no longer: its
/// old copy has to leave and to be cleared.
pub const COMMITTED_JOB_TIMEOUT: Duration = Duration::from_secs(8);

/// How often to look whether the children of a split serve.
pub const SPLIT_POLL: Duration = Duration::from_millis(5);

/// Time between two rounds of the balancer: a split for load comes within a minute, and a round costs what
/// has changed since the last one.
pub const BALANCE_INTERVAL_DEFAULT: Duration = Duration::from_secs(5);

/// The balancer rests for so many times what a round took: where much changes, the master has other things
/// to do, too.
pub const BALANCE_REST_TIMES: u32 = 9;

/// Changed tablets and jobs that wait for the balancer's next look, some megabytes. Where there are more, it
/// looks at all tablets.
pub const CHANGES_GATHERED_MAX: usize = 100_000;

/// How long the balancer waits after a job has changed before it starts further moves. Small moves end in bunches.
pub const MOVES_GATHERED: Duration = Duration::from_millis(10);

/// Rounds for which an imbalance must last before something is moved: a minute by default.
pub const BALANCE_LASTS_ROUNDS: u32 = 12;

/// How often the leading master counts the warnings of `ebla status` for its metrics: alerts wait for
/// minutes anyway.
pub const WARNINGS_COUNTED_EVERY: Duration = Duration::from_secs(5);

/// It rests for so many times what the count took: one in a hundred seconds at most.
pub const WARNINGS_REST_TIMES: u32 = 99;

/// Tablets that one step counts before commands may change the metadata again: some milliseconds.
pub const TABLETS_COUNTED_AT_ONCE: usize = 10_000;

/// Decisions that the leading master remembers for `ebla balancer`, a few hundred bytes each.
pub const DECISIONS_KEPT_MAX: usize = 1_000;

/// How long a tablet server may take to say where a tablet could be split.
pub const SUGGEST_SPLIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Copies on their way in that one server is believed to have: it builds two at once.
pub const ARRIVALS_PER_SERVER_MAX: usize = 64;

/// How often the leading master looks for tables that can have more copies. Each look visits every table.
pub const GROWTH_LOOK_EVERY: Duration = Duration::from_secs(1);

/// Tables that get more copies at a time. Most are small, and operators need room for their own jobs.
pub const GROWING_TABLES_MAX: usize = 100;

/// The default limit of an in-memory table while no tablet server has reported its `--memory`.
pub const MEMORY_TABLE_BYTES_DEFAULT: u64 = 512 << 20;

/// How often the leading master looks after the system's own tables.
pub const SYSTEM_TABLES_LOOK_EVERY: Duration = Duration::from_millis(250);

/// Looks without a new server after which a cluster of fewer servers than copies gets its system
/// tables: servers that are started together come within this.
pub const SYSTEM_TABLES_SETTLE_LOOKS: u32 = 8;

/// How often to look which backups and restores are to be driven: a cancelled one ends within this.
pub const BACKUP_LOOK_EVERY: Duration = Duration::from_millis(200);

/// How often to look which scheduled backups are due: the least period is as long.
pub const BACKUP_SCHEDULE_EVERY: Duration = Duration::from_secs(1);

/// How long a schedule may take to delete old backups, or to begin a new one. A target that keeps answering, but
/// very slowly, never reaches its own timeout.
pub const BACKUP_STEP_TIMEOUT: Duration = Duration::from_secs(600);

/// How long a new backup waits to learn whether the target of the running one is silent. An operator may wait for it.
pub const BACKUP_GIVE_WAY_WAIT_MAX: Duration = Duration::from_secs(30);

/// Time between two plans of a backup or a restore while nothing ends.
pub const BACKUP_PLAN_EVERY: Duration = Duration::from_millis(100);

/// How long a master may take to look at a target and to begin a backup or a restore.
pub const BACKUP_REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a tablet server may take to accept a connection.
pub const BACKUP_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a restore waits for servers that are offline before it creates its tables.
pub const RESTORE_SERVERS_PATIENCE: Duration = Duration::from_secs(60);

/// Largest manifest that servers are shown to see whether they see the same target.
pub const PROBED_MANIFEST_BYTES_MAX: u64 = 1024 * 1024;

/// How long a tablet server may take to find a probe at a target.
pub const BACKUP_PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a job waits for the first tablet server. After a restart of the cluster, servers may count as down while
/// they replay their logs.
pub const BACKUP_SERVERS_PATIENCE: Duration = Duration::from_secs(30);

/// How long the master waits after a failed probe, to learn whether the connection to that server has ended.
pub const BACKUP_PROBE_GRACE: Duration = Duration::from_millis(300);

/// How long a tablet server that exports or imports may say nothing: it speaks every second, and
/// one file may take long at its end.
pub const BACKUP_SILENCE: Duration = Duration::from_secs(60);

/// Longest wait for a target to take a sign of life: nothing is planned meanwhile.
pub const BACKUP_SIGN_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a manifest is put before its backup fails.
pub const BACKUP_MANIFEST_TRIES: u32 = 5;

/// After a longer restore, a standby holds its backup until it has caught up. A shorter one is cheap to repeat.
pub const STANDBY_LONG_RESTORE: Duration = Duration::from_secs(10);

/// Directory below a master's own for files of backups that are checked.
pub const BACKUP_SCRATCH: &str = "backup-check";

/// How long a target of backups may take to remove the keys of a table: an operator waits for it.
pub const TABLE_KEYS_REMOVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause between two servers that end because their files are damaged: by then the copies of the first are
/// out of sync, so that none that shares a tablet with it may end before they are rebuilt.
pub const DAMAGED_END_PACE: Duration = Duration::from_secs(60);

/// Writes to tables whose every copy takes writes are folded within a fraction of a second. When that takes
/// longer than this, a copy is cut off, and an operator should know.
pub const UNFOLDED_PATIENCE_MS: u64 = 600_000;

/// How long a backup waits until leaders have folded what copies have taken locally: the writes of some
/// minutes without a leader. It names the servers on which something is left.
pub const BACKUP_FOLD_PATIENCE: Duration = Duration::from_secs(30);

/// A worker leaves the list after this long without an announcement. It makes one each second.
pub const WORKER_SILENCE: Duration = Duration::from_secs(5);

/// Workers of a cluster. Each statement of a client fetches their list.
pub const WORKERS_MAX: usize = 256;

/// How often the leading master looks for dropped tables to purge. Each look reads the names of all tables.
pub const PURGE_LOOK_EVERY: Duration = Duration::from_secs(1);

/// How long an edit of a table waits for a lease, or for the writes of an earlier edit. A worker recovers those within this time.
pub const PENDING_PATIENCE: Duration = Duration::from_secs(6);

/// How often it checks. Usually they take one commit.
pub const PENDING_POLL: Duration = Duration::from_millis(10);

/// How long a list or a description of tables waits for DDL commits. A client waits 3 s for a master's answer.
pub const LOOKUP_PATIENCE: Duration = Duration::from_secs(1);

/// How long a master waits for the leader of a decision row, before it looks for another one.
pub const SETTLE_DECISION_TIMEOUT: Duration = Duration::from_secs(5);

/// The size and the time of one download of an issuer's keys. A key with its certificates has a few KiB.
pub const JWKS_BYTES_MAX: usize = 256 * 1024;
/// See [`JWKS_BYTES_MAX`].
pub const JWKS_TIMEOUT: Duration = Duration::from_secs(5);

/// How often they are fetched anyway. A key that the issuer has removed is accepted for so long.
pub const JWKS_REFRESH_EVERY: Duration = Duration::from_secs(60);

/// The pause after a fetch for an unknown key that has brought nothing new. Anybody can name such a key.
pub const JWKS_COOLDOWN: Duration = Duration::from_secs(3);

/// How often the leading master checks whether a fetch is due.
pub const JWKS_POLL: Duration = Duration::from_millis(250);

/// Backups that a new schedule keeps by default: a week of daily ones.
pub(crate) const BACKUPS_KEPT: u32 = 7;

/// The default interval between the full backups of a new schedule. It bounds the chain that a restore reads.
pub(crate) const FULL_BACKUP_EVERY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Tables that a drill compares at once. A server reads two ranges at a time, and the others wait for their copies.
pub(crate) const DRILL_TABLES_AT_ONCE: usize = 4;

/// How long a drill waits for a tablet. An election or a restart takes less.
pub(crate) const DRILL_PATIENCE: Duration = Duration::from_secs(30);

/// The disk space of a drill, as a multiple of its files: a server has the fetched ones beside those of its store.
pub(crate) const DRILL_SPACE_TIMES: u64 = 2;

/// The retention of the table of leases. Each renewal leaves an old version, which no reader needs.
pub const LEASES_RETENTION_MS: u64 = 60_000;
