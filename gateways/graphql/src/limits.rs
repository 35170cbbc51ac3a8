//! Every bound, with its reason.

use crate::Result;
use ebla_client::{Error, Reason};
use std::time::Duration;

/// Bytes of a request with its variables, as those of a statement.
pub const REQUEST_BYTES_MAX: usize = 1 << 20;

/// Tokens of a document. Parts of its validation take quadratic time.
pub(crate) const TOKENS_MAX: usize = 50_000;

/// Levels of fields, fragments or values. The introspection query of graphql-js has 18, and a collection takes three.
pub(crate) const DEPTH_MAX: usize = 40;

/// Definitions of fragments and operations. Each operation is validated with all of its fragments.
pub(crate) const DEFINITIONS_MAX: usize = 200;

/// Fields and spreads after the expansion of fragments, which can be exponential.
pub(crate) const SELECTIONS_MAX: usize = 5_000;

/// Aliases after that expansion.
pub(crate) const ALIASES_MAX: usize = 200;

/// Bytes of an alias. Each object of the response repeats it.
pub(crate) const ALIAS_BYTES_MAX: usize = 256;

/// The sum of the depths of all values in variables. The largest insert fits.
pub(crate) const VARIABLES_WEIGHT_MAX: usize = 500_000;

/// Aliases in introspection. Each can repeat the whole schema.
pub(crate) const INTROSPECTION_ALIASES_MAX: usize = 10;

/// Statements of a request.
pub(crate) const STATEMENTS_MAX: usize = 500;

/// Rows times columns of an insert. Each value is a parameter.
pub(crate) const VALUES_MAX: usize = 50_000;

/// Rows in a page without `first` and `last`, as in pg_graphql.
pub(crate) const PAGE_ROWS_DEFAULT: usize = 30;

/// Rows in a page.
pub(crate) const PAGE_ROWS_MAX: usize = 1_000;

/// Rows that the statements of a request return.
pub(crate) const ROWS_MAX: usize = 50_000;

/// Bytes of a response. It must fit in the row of a receipt.
pub(crate) const RESPONSE_BYTES_MAX: usize = 8_000_000;

/// Memory for the rows of a request.
pub(crate) const ROWS_BYTES_MAX: usize = 32 << 20;

/// Bytes of a message to or from a worker. A change has two versions of a row.
pub(crate) const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// Requests that a worker runs at once, as many as statements. Others wait.
pub(crate) const RUNNING_MAX: usize = 64;

/// The time of a request, as that of a statement.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Attempts of a transaction that meets deadlocks or conflicts.
pub(crate) const ATTEMPTS_MAX: u32 = 20;

/// Errors that the response to an invalid document lists.
pub(crate) const ERRORS_MAX: usize = 10;

/// Cached schemas. Tokens with rights to the same tables share one.
pub(crate) const SCHEMAS_MAX: usize = 32;

/// Events of a subscription in one call. A batch that exceeds another limit is halved.
pub(crate) const EVENTS_MAX: usize = 64;

/// Bytes of such a batch.
pub(crate) const EVENTS_BYTES: usize = 1 << 20;

/// Old versions that a subscription reads at once.
pub(crate) const GETS_AT_ONCE: usize = 16;

/// The pause of a subscription while a leader or all workers are missing.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// How long a subscription can continue after its socket has closed. `graphql-ws` gives up within a minute.
pub(crate) const BOOKMARK_KEPT_MS: u64 = 240_000;

/// How long a subscription that returns later still gets `RESET`. A laptop sleeps through a night.
pub(crate) const LATE_RETURN_MS: u64 = 24 * 3_600_000;

/// Memory for a port's saved bookmarks. Half of it holds some 20,000.
pub(crate) const BOOKMARKS_BYTES_MAX: usize = 32 << 20;

/// Unresolved changes that a bookmark remembers for one watch. They are those of about a second.
pub(crate) const SENT_CHANGES_MAX: usize = 10_000;

/// Bytes of an operation's id from which it counts as random. `graphql-ws` uses UUIDs, and other clients count from 1.
pub(crate) const UNIQUE_ID_BYTES: usize = 20;

/// How long before a JWT's expiry its subscriptions are recorded. It outlasts a failover.
pub(crate) const EXPIRY_LEAD_MS: u64 = 60_000;

pub(crate) fn check(count: usize, max: usize, what: &str) -> Result<()> {
    if count <= max {
        return Ok(());
    }
    Err(Error::new(
        Reason::LimitReached,
        format!("the request exceeds the limit of {max} {what}: ask for less at once"),
    ))
}
