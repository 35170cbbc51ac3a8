//! The state of the throttle: which requests of each token run, and which wait. It has no clock of its own.

use super::concurrency::{ConcurrencyLimit, Sample};
use super::limits::{NEIGHBOUR_MEMORY, PERMIT_PATIENCE, WEIGHT_MIN};
use crate::host::id_map::IdMap;
use ebla_kernel::ids::AccessTokenId;
use std::collections::BTreeMap;
use std::time::Instant;
use tokio::sync::oneshot;

pub(super) struct Permits {
    limit: ConcurrencyLimit,
    /// The token of the last request, and its time.
    last: Option<(AccessTokenId, Instant)>,
    /// Until then several tokens count as active.
    shared_until: Instant,
    /// Only tokens with requests in progress.
    tokens: IdMap<AccessTokenId, Requests>,
    next_number: u64,
}

/// Names a request.
#[derive(Clone, Copy)]
pub(super) struct Ticket {
    token: AccessTokenId,
    number: u64,
}

/// The requests of one token, by their numbers.
struct Requests {
    running: IdMap<u64, Running>,
    /// The sum over `running`.
    weight: usize,
    /// Each with its weight.
    waiting: BTreeMap<u64, (usize, oneshot::Sender<()>)>,
    /// When the last one was admitted or answered.
    progress: Instant,
}

struct Running {
    weight: usize,
    admitted: Instant,
    has_waited: bool,
    /// Only a busy token's latency moves the limit. A quiet one may write to quite different tablets.
    is_sample: bool,
}

impl Permits {
    pub(super) fn new(now: Instant) -> Self {
        let (limit, tokens) = (ConcurrencyLimit::new(now), IdMap::default());
        Self { limit, last: None, shared_until: now, tokens, next_number: 0 }
    }

    /// Notes a request, and tells whether other tokens are active too.
    pub(super) fn note(&mut self, token: AccessTokenId, now: Instant) -> bool {
        if let Some((other, at)) = self.last.replace((token, now))
            && other != token
        {
            self.shared_until = at + NEIGHBOUR_MEMORY;
        }
        now < self.shared_until
    }

    /// Adds a request. If it has to wait, the receiver tells when it may run.
    pub(super) fn begin(
        &mut self,
        token: AccessTokenId,
        weight: usize,
        now: Instant,
    ) -> (Ticket, Option<oneshot::Receiver<()>>) {
        let number = self.next_number;
        self.next_number += 1;
        let requests = self.tokens.entry(token).or_insert_with(|| Requests {
            running: IdMap::default(),
            weight: 0,
            waiting: BTreeMap::new(),
            progress: now,
        });
        if requests.waiting.is_empty() && requests.fits(weight, self.limit.weight()) {
            requests.run(number, weight, false, now);
            return (Ticket { token, number }, None);
        }
        let (grant, granted) = oneshot::channel();
        requests.waiting.insert(number, (weight, grant));
        (Ticket { token, number }, Some(granted))
    }

    /// Takes out a request that was answered or cancelled.
    pub(super) fn end(&mut self, ticket: Ticket, now: Instant) {
        let Some(requests) = self.tokens.get_mut(&ticket.token) else { return };
        requests.waiting.remove(&ticket.number);
        if let Some(Running { weight, admitted, has_waited, is_sample }) =
            requests.running.remove(&ticket.number)
        {
            requests.weight -= weight;
            requests.progress = now;
            if is_sample {
                self.limit.adjust(Sample { admitted, answered: now, has_waited });
            }
        }
        self.grant(ticket.token, now);
    }

    /// Writes that wait for a row lock or a failover must not block the other writes of their token.
    pub(super) fn forget_stalled(&mut self, token: AccessTokenId, now: Instant) {
        if let Some(requests) = self.tokens.get_mut(&token)
            && now >= requests.progress + PERMIT_PATIENCE
        {
            requests.running.clear();
            requests.weight = 0;
            self.grant(token, now);
        }
    }

    /// Admits the first waiting requests of a token, as far as they fit.
    fn grant(&mut self, token: AccessTokenId, now: Instant) {
        let Some(requests) = self.tokens.get_mut(&token) else { return };
        while let Some((&number, &(weight, _))) = requests.waiting.first_key_value()
            && requests.fits(weight, self.limit.weight())
        {
            requests.run(number, weight, true, now);
            // A request that was cancelled meanwhile drops its permit.
            let _ = requests.waiting.remove(&number).map(|(_, grant)| grant.send(()));
        }
        if requests.running.is_empty() {
            assert!(requests.waiting.is_empty(), "a request always fits beside no other");
            self.tokens.remove(&token);
        }
    }
}

impl Requests {
    fn fits(&self, weight: usize, limit: usize) -> bool {
        self.running.is_empty() || self.weight + weight <= limit
    }

    fn run(&mut self, number: u64, weight: usize, has_waited: bool, now: Instant) {
        self.weight += weight;
        self.progress = now;
        let is_sample = has_waited || self.weight > WEIGHT_MIN;
        self.running.insert(number, Running { weight, admitted: now, has_waited, is_sample });
    }
}
