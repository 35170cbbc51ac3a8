//! Keeps the timestamp of a scan pinned between its pages.
//!
//! A page that names a next one starts or renews a lease, and the last page ends it. A scan without a lease still has
//! the retention of its table.

use super::limits::{FIRST_PAGE_PINS_MAX, PAGE_PIN_LEASE, PAGE_PINS_MAX};
use ebla_client::internal::ReadPin;
use ebla_client::{Client, Hlc, Scan};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;
use tokio::time::timeout;

/// By table and timestamp. A message renews a lease.
type Leases = BTreeMap<(String, Hlc), watch::Sender<()>>;

/// The leases of one account.
#[derive(Clone, Default)]
pub struct PagePins(Arc<Mutex<Leases>>);

/// One page. Dropping it ends the lease of its scan, unless it has renewed that.
pub struct PagePin {
    pins: PagePins,
    client: Client,
    table: String,
    /// The timestamp of the page before, if there may be one.
    earlier: Option<Hlc>,
    is_renewed: AtomicBool,
}

impl PagePins {
    /// The page that answers `scan`.
    pub fn page(&self, client: &Client, table: &str, scan: &Scan) -> PagePin {
        PagePin {
            pins: self.clone(),
            client: client.clone(),
            table: table.to_owned(),
            earlier: scan.limit.and(scan.at),
            is_renewed: AtomicBool::new(false),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Leases> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PagePin {
    /// Keeps `at` readable for the next page.
    pub fn renew(&self, at: Hlc) {
        self.is_renewed.store(true, Ordering::Relaxed);
        let most = if self.earlier.is_some() { PAGE_PINS_MAX } else { FIRST_PAGE_PINS_MAX };
        let (key, mut leases) = ((self.table.clone(), at), self.pins.lock());
        leases.retain(|_, lease| !lease.is_closed());
        if let Some(lease) = leases.get(&key) {
            lease.send_replace(());
        } else if leases.len() < most {
            let (lease, renewals) = watch::channel(());
            tokio::spawn(hold(ReadPin::new(&self.client, &self.table, at), renewals));
            leases.insert(key, lease);
        }
    }
}

impl Drop for PagePin {
    fn drop(&mut self) {
        if let Some(at) = self.earlier.filter(|_| !self.is_renewed.load(Ordering::Relaxed)) {
            let key = (std::mem::take(&mut self.table), at);
            self.pins.lock().remove(&key);
        }
    }
}

async fn hold(pin: ReadPin, mut renewals: watch::Receiver<()>) {
    while matches!(timeout(PAGE_PIN_LEASE, renewals.changed()).await, Ok(Ok(()))) {
        pin.progress.note();
    }
}
