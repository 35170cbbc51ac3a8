//! Flags of `ebla feed` and `ebla search`.

use super::Wait;
use crate::operations::feed::{AwaitedFeed, OneFeed, SetFeed};
use crate::operations::search::{DropSearch, QuerySearch, SetSearch};
use clap::Subcommand;

#[derive(Subcommand, Debug)]
pub enum Feed {
    /// List the feeds, with their state and lag
    List(Wait),
    /// Show the settings, the parts and the skipped rows of a feed
    Describe(OneFeed),
    /// Wait until a feed has every write that was acknowledged before
    Wait(AwaitedFeed),
    /// Derive everything again and compare; the exit code is 1 for a difference
    Verify(AwaitedFeed),
    /// Stop a feed from following its table
    Pause(OneFeed),
    /// Let a paused feed catch up
    Resume(OneFeed),
    /// Build a new generation; the old one answers until then
    Rebuild(OneFeed),
    /// Change how long the table keeps old versions for a feed
    Set(SetFeed),
}

#[derive(Subcommand, Debug)]
pub enum Search {
    /// Create the search index of a table, or change its settings, and wait until it is built
    Set {
        #[command(flatten)]
        index: SetSearch,
        /// Return when the build has been requested
        #[arg(long)]
        no_wait: bool,
    },
    /// Search a table
    Query(QuerySearch),
    /// Drop the search index of a table; its rows stay
    Drop(DropSearch),
}
