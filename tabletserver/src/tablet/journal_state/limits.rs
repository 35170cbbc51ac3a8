//! Bounds of journals, each with its reason. Those of single operations and folds are in
//! `ebla_kernel::limits`.

use ebla_kernel::limits::WRITER_REMEMBERED_MS;
use std::time::Duration;

/// Bytes of memory for operations that no leader has folded, of all copies of a server. They fill up only
/// while a server hears no leader, and its next start reads all of them into memory again.
pub const JOURNAL_BYTES_MAX: u64 = 1 << 30;

/// Bytes that an operation takes beside its rows: itself, its places in four maps, and what it had seen.
pub const OPERATION_OVERHEAD: usize = 512;

/// Bytes that each of its rows takes beside key and value.
pub const ROW_OVERHEAD: usize = 256;

/// Shortest time between two folds of a tablet. A counter that changes all the time costs 20 versions a
/// second, however many add to it.
pub const FOLD_EVERY: Duration = Duration::from_millis(50);

/// Operations that a leader has heard and not folded: those of two folds. What it does not hear is sent
/// again.
pub const HEARD_MAX: usize = 20_000;

/// Bytes of their keys and values: some dozens of folds.
pub const HEARD_BYTES_MAX: usize = 64 << 20;

/// A copy tells all others at once what clients write there while at most so many operations are not folded. That
/// puts each of them on every disk once more, so a copy under load leaves it to the log.
pub const TOLD_MAX: usize = 30;

/// Bytes of keys and values of which it tells at once.
pub const TOLD_BYTES_MAX: usize = 64 << 10;

/// It tells nothing to a server for which so many messages wait. No answer slows the copy down, so its messages
/// would fill the memory here, and hold up the log entries that say the same.
pub const TOLD_BEHIND_MAX: usize = 100;

/// Operations on their way to another copy whose answer has not come: some round trips between continents.
pub const UNDER_WAY_MAX: u64 = 20_000;

/// Bytes of operations in one message.
pub const MESSAGE_BYTES: usize = 1 << 20;

/// A message that was not answered within this time counts as lost.
pub const ANSWER_PATIENCE: Duration = Duration::from_secs(1);

/// A copy sends an operation again that the leader has heard and not folded for so long: an election may have
/// made it forget.
pub const SAID_AGAIN_AFTER: Duration = Duration::from_secs(3);

/// How many milliseconds copies take no writes at most before their tablet is sealed for a merge, unless they
/// are asked again: some round trips between continents.
pub const REST_MS: u32 = 500;

/// How long a leader tries to bring all copies to rest, once for each attempt to merge the tablet. The masters
/// end an attempt after two seconds.
pub const REST_PATIENCE: Duration = Duration::from_secs(1);

/// How soon it looks again whether they are.
pub const REST_PACE: Duration = Duration::from_millis(10);

/// How soon a copy looks again whether something can continue that was refused.
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Shortest time between two looks at one journal.
pub const KEEPER_PACE: Duration = Duration::from_millis(2);

/// How long the successors of a tablet wait for its journal when its server has just started. Orders of the
/// masters wait as long. A whole journal is read by then, unless the disk hangs: successors without it cannot
/// tell what is folded.
pub const READ_PATIENCE: Duration = Duration::from_secs(60);

/// Copies that hear no leader give each other what they have so often.
pub const SHARE_EVERY: Duration = Duration::from_secs(1);

/// How often it is noted on disk what is folded. A copy that starts alone cannot tell what of its log is safe
/// behind that, so it does not show what others wrote since.
pub const NOTE_EVERY: Duration = Duration::from_millis(100);

/// How often a leader asks all copies whether writers can be forgotten.
pub const ASK_EVERY: Duration = Duration::from_secs(10);

/// A copy that has not written for so long takes a new name for its next write. So its old mark can go, and a
/// copy that was replaced after a long silence is still heard.
pub const NAME_KEPT: Duration = Duration::from_millis(WRITER_REMEMBERED_MS);

/// Names of folded writes that a copy remembers for retries, or half as many: some seconds of the fastest
/// tablet, or the whole window of most.
pub const TOKENS_MAX: usize = 200_000;

/// Writes to journals that become durable with one sync.
pub const SYNCED_TOGETHER_MAX: usize = 10_000;

/// Their bytes, unless a single record has more.
pub const SYNCED_TOGETHER_BYTES: usize = 16 << 20;

/// How often this server offers the journals of copies that have left it to leaders that did not take them
/// yet. One that takes them is given more after [`RETRY_PAUSE`].
pub const DELIVER_EVERY: Duration = Duration::from_millis(500);

/// How long leaders are told that a copy has left with nothing open. One that does not answer so long is down, and
/// its tablets wait as they do for a copy that is cut off.
pub const FINISHED_TOLD_FOR: Duration = Duration::from_secs(600);

/// How long after its beginning a leader gives up operations that an election with too few copies has lost.
/// Copies that were left out can bring them until then.
pub const GIVE_UP_AFTER: Duration = Duration::from_secs(600);

/// How soon writes that are never folded are named again if the loss ledger did not take them: its disk may
/// be full.
pub const NAME_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// Operations that are copied at once on their way to the loss ledger.
pub const NAMED_TOGETHER: usize = 1_000;

/// Row changes in a journal of which a scan takes a snapshot. The copy's writes wait while it is cloned.
pub const SNAPSHOT_CHANGES_MAX: usize = 20_000;

/// Bytes in all such snapshots of a server. A journal that is being folded has only the last 100 ms of writes.
pub const SNAPSHOTS_BYTES_MAX: usize = 64 << 20;

/// How far in the past a snapshot pins its table. The next entry of the log may already be on its way.
pub const SNAPSHOT_PIN_MS: u64 = 10_000;
