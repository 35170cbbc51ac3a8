//! Every decision of Ebla, as pure state machines.
//!
//! Nothing here knows a clock, a file, a socket, a thread or a random number: time is a
//! [`ids::Tick`] argument, ids are inputs, effects are values that a shell carries out. The
//! code that decides in production is thus the code that the simulator runs.
//!
//! Every core is called the same way: `step(now, input, &mut effects)`. Inputs and effects
//! are closed enums of plain data; a completed effect comes back as an input, and a core
//! never assumes that an effect has happened.
//!
//! | Who serves which keys | |
//! |---|---|
//! | [`meta`] | the masters' replicated state, its commands and their guards |
//! | `meta/control/` | which command the leading master proposes next: elections, repairs, seals |
//! | [`definition`] | the settings that features keep with a table |
//! | [`name_history`] | the names that a table has had |
//! | [`reader_hold`], [`quota`] | named watches and snapshots; limits on the bytes of prefixes |
//! | [`ddl`] | a commit that changes definitions and rows at once |
//! | [`constraint`] | unique constraints and foreign keys as operations and checks of a commit |
//! | [`allocator`] | which servers should take, keep or lead the copies of a tablet |
//! | [`plan`] | which tablets the cluster splits, merges and moves automatically |
//! | [`heat`], [`latency`] | which keys are busy, and how long requests took, in bounded memory |
//! | [`backup`] | which copy exports or imports which rows, which backup is due, which may be deleted |
//! | [`access`] | who may do what with which rows, rooms and servers |
//! | [`clocks`] | the time of the cluster, out of the clocks of its servers |
//! | [`slow_servers`] | which servers stall or have a slow disk or network, and should not lead |
//! | [`old_map`] | when a caller gets a map of tablets that may be old |
//!
//! | What one tablet holds | |
//! |---|---|
//! | [`tablet`] | one copy: promises, log, replication, seals |
//! | [`lease`] | promises between servers, and whether a leader holds its lease |
//! | [`sequence`] | conditions, adds and delete ranges against writes in flight |
//! | [`op`], [`entry`] | a client's operation; the log record that it becomes |
//! | [`edit`] | code that reads rows and changes one row group at the leader |
//! | [`transaction`] | commits across tablets, and row locks |
//! | [`client_lease`] | the rows in which the leases of clients are kept |
//! | [`sealing`] | what the log of an encrypted table says in place of values |
//! | [`room`] | which servers have subscribers of a room |
//! | [`journal`] | writes that every copy takes locally, and how they come into one log |
//! | [`shape`] | what the rows of a table mean: rows, a log, series, values that converge |
//! | [`watch`] | which entries a watch may show, and where an interrupted watch continues |
//! | [`range_tombstones`], [`garbage`] | which versions a range deletion covers; which versions may be deleted |
//! | [`scrub`] | which copies are right when they differ |
//!
//! | Values | |
//! |---|---|
//! | [`ids`], [`limits`] | newtypes for ids and sizes; every bound with its reason |
//! | [`key`], [`range`] | the order of rows in a store; the only code that compares bounds of ranges |
//! | [`hlc`], [`closed`], [`pace`] | timestamps; up to which one rows are final; how fast a server's clock runs |
//! | [`ancestry`] | which other histories are part of a tablet's: after a split, a merge, a reset |
//! | [`text`] | bytes as text that can be read back |
//! | [`splitmix`] | numbers that look random and follow from a seed |
//! | `mutation` | known bugs that tests seed; built only with the feature `mutations` |

pub mod access;
pub mod allocator;
pub mod ancestry;
pub mod backup;
pub mod client_lease;
pub mod clocks;
pub mod closed;
pub mod constraint;
pub mod ddl;
pub mod definition;
pub mod edit;
pub mod entry;
pub mod garbage;
pub mod heat;
pub mod hlc;
pub mod ids;
pub mod journal;
pub mod key;
pub mod latency;
pub mod lease;
pub mod limits;
pub mod meta;
#[cfg(feature = "mutations")]
pub mod mutation;
pub mod name_history;
pub mod old_map;
pub mod op;
pub mod pace;
pub mod plan;
pub mod quota;
pub mod range;
pub mod range_tombstones;
pub mod reader_hold;
pub mod room;
pub mod scrub;
pub mod sealing;
pub mod sequence;
pub mod shape;
pub mod slow_servers;
pub mod splitmix;
pub mod tablet;
pub mod text;
pub mod transaction;
pub mod watch;

/// Whether a bug of `mutation::Mutation` is seeded; the constant `false` in every build
/// without the feature `mutations`.
#[macro_export]
macro_rules! mutated {
    (journal $rule:ident) => {{
        #[cfg(feature = "mutations")]
        {
            use $crate::journal::bug::JournalBug;
            $crate::mutation::is_seeded($crate::mutation::Mutation::Journal(JournalBug::$rule))
        }
        #[cfg(not(feature = "mutations"))]
        {
            false
        }
    }};
    (transaction $rule:ident) => {{
        #[cfg(feature = "mutations")]
        {
            use $crate::transaction::bug::TransactionBug;
            $crate::mutation::is_seeded($crate::mutation::Mutation::Transaction(TransactionBug::$rule))
        }
        #[cfg(not(feature = "mutations"))]
        {
            false
        }
    }};
    (archive $rule:ident) => {{
        #[cfg(feature = "mutations")]
        {
            use $crate::backup::bug::ArchiveBug;
            $crate::mutation::is_seeded($crate::mutation::Mutation::Archive(ArchiveBug::$rule))
        }
        #[cfg(not(feature = "mutations"))]
        {
            false
        }
    }};
    ($rule:ident) => {{
        #[cfg(feature = "mutations")]
        {
            $crate::mutation::is_seeded($crate::mutation::Mutation::$rule)
        }
        #[cfg(not(feature = "mutations"))]
        {
            false
        }
    }};
}
