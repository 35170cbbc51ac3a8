//! What only Ebla's own layers, gateways and servers use. Any release may change it.
//!
//! With [`AsInternal`] in scope, `client.internal()` has the methods of [`Internal`].

use crate::admin::Admin;
use crate::client::Client;
use crate::ranges::ScanStream;
use crate::transaction::{Locked, ReadSet, RowLocks};

pub use crate::calls::ConditionalRows;
pub use crate::calls::{Destination, ReadPosition};
pub use crate::client::{Internal, through_network};
pub use crate::connections::Endpoints;
pub use crate::ranges::{ReadPin, ReadPositions, ReadProgress, Shown};
pub use crate::retries::dry_run;
pub use crate::streams::Bookmark;
pub use crate::transaction::{LockOwner, LockedTable};

/// A type that has internal methods.
pub trait AsInternal {
    /// Its internal methods.
    fn internal(&self) -> Internal<&Self> {
        Internal(self)
    }

    /// Those that change it.
    fn internal_mut(&mut self) -> Internal<&mut Self> {
        Internal(self)
    }
}

impl AsInternal for Admin {}
impl AsInternal for Client {}
impl AsInternal for Locked {}
impl AsInternal for ReadSet {}
impl AsInternal for RowLocks {}
impl AsInternal for ScanStream {}
