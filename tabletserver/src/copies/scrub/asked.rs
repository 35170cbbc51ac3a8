//! Tablets that are compared before their turn, because this server or another one found a wrong copy.

use super::limits;
use super::rounds::is_led;
use crate::tablet::tablets::{Directory, TabletHandle};
use ebla_kernel::ids::TabletId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// From when, and until when this server waits to lead a tablet.
type Window = (Instant, Instant);

/// Tablets that do not wait for their turn.
#[derive(Default)]
pub struct Asked {
    tablets: Mutex<BTreeMap<TabletId, Window>>,
    told: Notify,
}

impl Asked {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<TabletId, Window>> {
        self.tablets.lock().expect("no holder of this lock panics")
    }

    /// Lets a tablet be compared after some time, as soon as this server leads it. When too many wait, it
    /// waits for its turn.
    pub fn put(&self, tablet: TabletId, after: Duration) {
        let mut tablets = self.lock();
        if tablets.len() < limits::SOON_MAX {
            let from = Instant::now() + after;
            tablets.insert(tablet, (from, from + limits::SOON_WITHIN));
            self.told.notify_one();
        }
    }

    /// Takes those whose time has come and that this server leads.
    pub(super) fn take(&self, directory: &Directory) -> Vec<Arc<TabletHandle>> {
        let (now, mut tablets) = (Instant::now(), self.lock());
        tablets.retain(|_, (_, until)| now < *until);
        let due = tablets.iter().filter(|(_, (from, _))| *from <= now);
        let led = due.filter_map(|(id, _)| directory.tablet(*id)).filter(|tablet| is_led(tablet));
        let led: Vec<Arc<TabletHandle>> = led.map(Arc::clone).collect();
        for tablet in &led {
            tablets.remove(&tablet.id);
        }
        led
    }

    /// Waits until a tablet may be due.
    pub(super) async fn wait(&self) {
        let is_empty = self.lock().is_empty();
        if is_empty {
            self.told.notified().await;
        } else {
            tokio::time::sleep(limits::SOON_LOOK_EVERY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instruction_tests::handle;
    use ebla_kernel::ids::Epoch;

    #[test]
    fn a_tablet_waits_until_it_is_time_and_this_server_leads_it() {
        let tablet = handle();
        let mut directory = Directory::default();
        directory.insert(Arc::clone(&tablet));
        let asked = Asked::default();
        asked.put(tablet.id, Duration::ZERO);
        assert!(asked.take(&directory).is_empty());
        tablet.set_serving(Some(Epoch(2)));
        assert_eq!(asked.take(&directory).len(), 1);
        assert!(asked.take(&directory).is_empty());
        asked.put(tablet.id, Duration::from_secs(60));
        assert!(asked.take(&directory).is_empty());
    }
}
