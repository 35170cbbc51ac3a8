//! Which copy of a tablet is the nearest, for tables whose every copy takes reads and writes.
//!
//! A copy in the client's own zone comes first, then those to which a connection opened soonest. Of several
//! that are as near, all clients choose the same one for a tablet, so that one process reads what another one
//! of the same machine has just written. A copy that is offline is left out, and the client looks for it in
//! the background.

use super::cache::CopyLocation;
use super::distances::{question, reach};
use super::fetch::route_client;
use super::router::Router;
use crate::connections::Deadline;
use crate::error::Error;
use crate::limits::{CONNECT_TIMEOUT, COPY_SILENCE_MAX, NEAREST_PATIENCE};
use ebla_proto::error::Reason;
use rand::seq::SliceRandom as _;
use std::sync::{Arc, Weak};
use tokio::time::Instant;

impl Router {
    /// Opens connections to those of `copies` of which it is not known whether they are there.
    fn seek(self: &Arc<Self>, copies: &[CopyLocation]) {
        for copy in copies.iter().filter(|copy| self.distances.seek(&copy.address)) {
            tokio::spawn(look(Arc::downgrade(self), copy.address.clone()));
        }
    }

    /// The nearest of the `copies` of a tablet that is there.
    pub(crate) async fn nearest(
        self: &Arc<Self>,
        tablet: u64,
        copies: &[CopyLocation],
        deadline: Deadline,
    ) -> Result<String, Error> {
        let patient_until = deadline.at.min(Instant::now() + NEAREST_PATIENCE);
        loop {
            let changed = self.distances.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            self.seek(copies);
            // Before the nearest one is chosen, because a copy that is found in between would count as neither.
            let sought =
                |is_new| copies.iter().filter(move |it| self.distances.is_sought(&it.address, is_new));
            let (new, is_any_sought) = (Vec::from_iter(sought(true)), sought(false).next().is_some());
            let nearest = self.distances.nearest(tablet, copies, self.zone.as_deref());
            let is_own = |copy: &CopyLocation| self.zone.as_ref() == Some(&copy.zone);
            let may_be_nearer = |copy: &CopyLocation| is_own(copy) || !nearest.is_some_and(is_own);
            let wait_until = match nearest {
                // A nearer one may answer any moment.
                Some(_) if new.into_iter().any(may_be_nearer) && Instant::now() < patient_until => {
                    patient_until
                }
                Some(copy) => return Ok(copy.address.clone()),
                None if is_any_sought && !deadline.has_passed() => deadline.at,
                None => {
                    let hint = "no copy of the tablet answers: check the network, and `ebla server list`";
                    return Err(Error::new(Reason::Unavailable, hint));
                }
            };
            let _ = tokio::time::timeout_at(wait_until, changed).await;
        }
    }

    /// The servers of the copies of a tablet, nearest first. Equally near ones come in random order.
    pub(crate) async fn copies_by_distance(
        self: &Arc<Self>,
        table: &str,
        tablet: u64,
        deadline: Deadline,
    ) -> Result<Vec<String>, Error> {
        let mut copies = self.routes.copies(table, tablet);
        self.nearest(tablet, &copies, deadline).await?;
        copies.shuffle(&mut rand::rng());
        Ok(self.distances.sorted(copies, self.zone.as_deref()))
    }

    /// Asks a copy that is silent whether its process runs. If it does not, later calls go elsewhere.
    pub(crate) async fn doubt(&self, address: &str) {
        let Ok(mut client) = route_client(&self.channels, address) else { return };
        if let Err(error) = question(&mut client, COPY_SILENCE_MAX).await {
            tracing::debug!(address, %error, "a copy is silent");
            self.distances.lose(address);
        }
    }
}

/// Looks for a server, and notes how far away it is.
async fn look(router: Weak<Router>, address: String) {
    let Some(router) = router.upgrade() else { return };
    match reach(&router.channels, &address, CONNECT_TIMEOUT).await {
        Ok(took) => router.distances.found(&address, took),
        Err(error) => {
            tracing::debug!(address, %error, "a copy cannot be reached");
            router.distances.lose(&address);
        }
    }
}
