//! How far each server is from the client, and whether it is there.
//!
//! ```text
//!  not known ──it answers──▶ there, 0.4 ms away ──a call fails──▶ away ──it answers again──▶ ...
//! ```
//!
//! An open connection does not say that a copy is there: the system opens it also for a process that is
//! stopped. So the client asks a question first. An add that such a process has may take effect later, and
//! can go nowhere else.

use super::cache::CopyLocation;
use super::fetch::no_tables;
use crate::connections::Channels;
use crate::error::Error;
use crate::limits::{AWAY_FORGOTTEN_AFTER, AWAY_PAUSE_FIRST, AWAY_PAUSE_MAX, NEAR};
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::v1::route_service_client::RouteServiceClient;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// What a client knows of a server.
#[derive(Clone, Copy, Debug)]
enum Seen {
    /// A connection to it is being opened.
    Sought { failures: u32 },
    /// It answers. So long it took to open a connection.
    There { took: Duration, failures: u32, since: Instant },
    /// It did not answer, so often in a row.
    Away { failures: u32, again_at: Instant },
}

/// How far the servers are from a client.
#[derive(Default, Debug)]
pub(crate) struct Distances {
    servers: Mutex<HashMap<String, Seen>>,
    /// Told when a server was found, or not.
    pub(super) changed: Notify,
    /// The servers that have failed to tell their time, and since when.
    pub(crate) silent_clocks: Mutex<HashMap<String, Instant>>,
}

impl Distances {
    fn servers(&self) -> MutexGuard<'_, HashMap<String, Seen>> {
        self.servers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The nearest of the `copies` of a tablet that is there; those in `zone` come first.
    pub(super) fn nearest<'a>(
        &self,
        tablet: u64,
        copies: &'a [CopyLocation],
        zone: Option<&str>,
    ) -> Option<&'a CopyLocation> {
        let servers = self.servers();
        let there = copies.iter().filter_map(|copy| match servers.get(&copy.address)? {
            Seen::There { took, .. } => Some((copy, *took)),
            Seen::Sought { .. } | Seen::Away { .. } => None,
        });
        let rank = |(copy, took): &(&CopyLocation, Duration)| {
            let is_elsewhere = zone.is_some_and(|zone| zone != copy.zone);
            let mut lot = DefaultHasher::new();
            (tablet, &copy.address).hash(&mut lot);
            (is_elsewhere, distance(*took), lot.finish())
        };
        there.min_by_key(rank).map(|(copy, _)| copy)
    }

    /// The addresses of `copies`, nearest first. Those that are not known to be there come last.
    pub(super) fn sorted(&self, mut copies: Vec<CopyLocation>, zone: Option<&str>) -> Vec<String> {
        let servers = self.servers();
        copies.sort_by_key(|copy| match servers.get(&copy.address) {
            Some(Seen::There { took, .. }) => (zone.is_some_and(|zone| zone != copy.zone), distance(*took)),
            Some(Seen::Sought { .. } | Seen::Away { .. }) | None => (true, u32::MAX),
        });
        copies.into_iter().map(|copy| copy.address).collect()
    }

    /// Whether a task looks for this server just now; with `is_new`, for the first time.
    pub(super) fn is_sought(&self, address: &str, is_new: bool) -> bool {
        match self.servers().get(address) {
            Some(Seen::Sought { failures }) => !is_new || *failures == 0,
            Some(Seen::There { .. } | Seen::Away { .. }) | None => false,
        }
    }

    /// Notes that a task looks for a server. False when that is not due.
    pub(super) fn seek(&self, address: &str) -> bool {
        let mut servers = self.servers();
        let failures = match servers.get(address) {
            None => 0,
            Some(Seen::Away { failures, again_at }) if *again_at <= Instant::now() => *failures,
            Some(Seen::Sought { .. } | Seen::There { .. } | Seen::Away { .. }) => return false,
        };
        servers.insert(address.to_owned(), Seen::Sought { failures });
        true
    }

    /// A connection to a server was opened.
    pub(super) fn found(&self, address: &str, took: Duration) {
        let mut servers = self.servers();
        let failures = match servers.get(address) {
            Some(Seen::Sought { failures }) => *failures,
            Some(Seen::There { .. } | Seen::Away { .. }) | None => 0,
        };
        servers.insert(address.to_owned(), Seen::There { took, failures, since: Instant::now() });
        drop(servers);
        self.changed.notify_waiters();
    }

    /// A server did not answer.
    pub(crate) fn lose(&self, address: &str) {
        let mut servers = self.servers();
        let failures = match servers.get(address) {
            Some(Seen::There { since, .. }) if since.elapsed() >= AWAY_FORGOTTEN_AFTER => 0,
            // Of several calls that fail together the first counts.
            Some(Seen::Away { .. }) => return,
            Some(Seen::Sought { failures } | Seen::There { failures, .. }) => *failures,
            None => 0,
        };
        let pause = AWAY_PAUSE_FIRST.saturating_mul(1 << failures.min(16)).min(AWAY_PAUSE_MAX);
        let away = Seen::Away { failures: failures + 1, again_at: Instant::now() + pause };
        servers.insert(address.to_owned(), away);
        drop(servers);
        self.changed.notify_waiters();
    }
}

/// How far away a server counts as.
fn distance(took: Duration) -> u32 {
    (took.as_millis() / NEAR.as_millis() + 1).ilog2()
}

/// Asks a server something that each one answers at once, also with a refusal.
pub(super) async fn question(client: &mut RouteServiceClient<Line>, patience: Duration) -> Result<(), Error> {
    match tokio::time::timeout(patience, client.get_routes(no_tables())).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(status)) => {
            let error = Error::from_status(&status);
            if error.is_definite() { Ok(()) } else { Err(error) }
        }
        Err(_) => Err(Error::new(Reason::Unavailable, "no answer")),
    }
}

/// Opens a connection to a server that answers, and tells how long the opening took.
pub(super) async fn reach(channels: &Channels, address: &str, patience: Duration) -> Result<Duration, Error> {
    let began = Instant::now();
    let line = channels.connect(address).await?;
    let took = began.elapsed();
    question(&mut RouteServiceClient::new(line.clone()), patience).await?;
    channels.keep(address, line);
    Ok(took)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_tls::Transport;
    use std::net::TcpListener;

    fn copy_at(address: &str, zone: &str) -> CopyLocation {
        CopyLocation { address: address.to_owned(), zone: zone.to_owned() }
    }

    fn named<'a>(distances: &Distances, copies: &'a [CopyLocation], zone: Option<&str>) -> Option<&'a str> {
        distances.nearest(7, copies, zone).map(|copy| &copy.address[..])
    }

    #[test]
    fn the_own_zone_comes_first_and_then_the_shortest_way() {
        let (distances, copies) = (Distances::default(), [copy_at("a:1", "east"), copy_at("b:1", "west")]);
        assert_eq!(named(&distances, &copies, None), None);
        distances.found("a:1", Duration::from_millis(80));
        distances.found("b:1", Duration::from_millis(1));
        assert_eq!(named(&distances, &copies, None), Some("b:1"));
        assert_eq!(named(&distances, &copies, Some("east")), Some("a:1"));
        assert_eq!(distances.sorted(copies.to_vec(), None), ["b:1", "a:1"]);
        assert_eq!(distances.sorted(copies.to_vec(), Some("east")), ["a:1", "b:1"]);
        distances.lose("a:1");
        assert_eq!(distances.sorted(copies.to_vec(), Some("east")), ["b:1", "a:1"]);
        assert_eq!(named(&distances, &copies, Some("east")), Some("b:1"));
        assert!(!distances.seek("a:1"), "it was away a moment ago");
    }

    #[test]
    fn clients_agree_on_one_of_the_copies_that_are_as_near() {
        let copies = [copy_at("a:1", ""), copy_at("b:1", ""), copy_at("c:1", "")];
        let chosen = |took: [u64; 3]| {
            let distances = Distances::default();
            let found = copies.iter().zip(took);
            found.for_each(|(copy, took)| distances.found(&copy.address, Duration::from_millis(took)));
            (0..50).map(|tablet| distances.nearest(tablet, &copies, None).cloned()).collect::<Vec<_>>()
        };
        assert_eq!(chosen([1, 2, 3]), chosen([3, 1, 2]));
        for copy in &copies {
            assert!(chosen([1, 2, 3]).contains(&Some(copy.clone())), "{copy:?} has no tablet");
        }
    }

    #[tokio::test]
    async fn a_stopped_process_is_away_although_its_machine_opens_connections() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let channels = Channels::new(Transport::default());
        assert!(channels.connect(&address).await.is_ok());
        let reached = reach(&channels, &address, Duration::from_millis(50)).await;
        assert_eq!(reached.unwrap_err().reason(), Reason::Unavailable);
    }
}
