//! The shell around [`ebla_kernel::transaction`]: any server coordinates a commit, and delivers its calls to leaders.
//!
//! ```text
//! request.rs ─▶ commit.rs ─▶ delivery.rs ─────────────────────────▶ leader.rs ─▶ sequencer
//!                                 └─▶ link.rs ─▶ peer.rs (elsewhere) ─┘
//! ```
//!
//! | File | What it holds |
//! |---|---|
//! | `request.rs` | requests of clients: rights, limits, and their kernel types |
//! | `commit.rs` | runs a coordinator, and puts its outcome into words of the wire |
//! | `attach.rs` | adds to a commit what attaches its rows to a lease |
//! | `catalog.rs` | the tables as a commit sees them, with the edits that it decides |
//! | `streamed.rs` | receives a large commit |
//! | `constraints.rs`, `rows.rs` | adds what constraints need to a commit; reads old rows and entries |
//! | `locks.rs` | the row locks of clients |
//! | `delivery.rs` | finds the leader for a call or a notice |
//! | `link.rs`, `peer.rs`, `message.rs` | the stream to another server, its other end, and what it carries |
//! | `leader.rs` | a call at its leader: the checks that every write gets |
//! | `evidence.rs` | reads what the core needs to validate a part |
//! | `usage.rs`, `listing.rs` | memory and metrics; prepares and locks for operators |
//! | `limits.rs` | bounds |

mod attach;
mod catalog;
mod commit;
mod constraints;
mod delivery;
mod evidence;
mod leader;
pub(crate) mod limits;
mod link;
mod listing;
mod locks;
mod message;
mod peer;
mod request;
mod rows;
mod streamed;
mod usage;

use crate::host::budget::MemoryShares;
use crate::request::Node;
use std::sync::Arc;

/// The transactions of one server.
#[derive(Clone)]
pub struct Transactions {
    node: Arc<Node>,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    links: link::Links,
    slots: streamed::Slots,
    usage: usage::Usage,
}

impl Transactions {
    /// Those of this server.
    #[must_use]
    pub fn of(node: &Arc<Node>) -> Self {
        Self { node: Arc::clone(node), state: node.extensions.get() }
    }

    /// Delivers the notices of the cores and keeps the metrics, until it is dropped.
    pub async fn keep(self, memory: MemoryShares) {
        self.state.usage.set_share(memory.transaction_bytes());
        tokio::join!(self.forward_notices(), usage::keep_gauges(&self.node));
    }
}
