//! The replica's side of a connection: it takes messages and returns those to send.

use crate::limits::UNSETTLED_BYTES_MAX;
use crate::position::Verdict;
use crate::protocol::{Blob, Held, Hello, Request, Response, Update, VERSION};
use crate::store::{Origin, Store, Stored};
use crate::{Error, Report, Result};
use std::collections::VecDeque;

/// Why a connection ends.
#[derive(Debug)]
pub(crate) enum End {
    /// The id or the cursor is no longer that of `hello`, or a checksum was stale. A new connection continues at once.
    Outdated,
    Failed(Error),
}

impl From<Error> for End {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// Each `hello` begins a new connection.
pub(crate) struct Session {
    pub(crate) store: Store,
    /// What all connections have done since it was last taken.
    report: Report,
    /// The timestamp of the first update that any of them received.
    first_ts: Option<u64>,
    pub(crate) origin: Origin,
    /// The writes up to this number are pushed without checksums.
    resend: u64,
    connection: Connection,
}

#[derive(Default)]
struct Connection {
    /// Whether an update is stored. Only then the replica knows what to push.
    is_current: bool,
    takes_checksums: bool,
    /// The last number and the bytes of each unsettled push.
    in_flight: VecDeque<(u64, usize)>,
}

impl Session {
    pub(crate) fn new(store: Store) -> Self {
        Self {
            store,
            report: Report::default(),
            first_ts: None,
            origin: Origin::default(),
            resend: 0,
            connection: Connection::default(),
        }
    }

    pub(crate) fn hello(&mut self, token: Option<String>) -> Result<Request> {
        let (head, settings) = (self.store.prepare_sync()?, &self.store.settings);
        self.origin = Origin { id: head.position.id, resume: head.resume.clone() };
        self.connection = Connection::default();
        let (prefix, read_only) = (Blob(settings.prefix().to_vec()), settings.is_read_only());
        Ok(Request::Hello(Hello {
            version: VERSION,
            prefix,
            id: head.position.id,
            cursor: head.resume.map(|resume| resume.cursor).or(head.position.cursor),
            read_only,
            token,
        }))
    }

    /// Handles a message, and returns the answer.
    pub(crate) fn receive(&mut self, response: Response) -> Result<Option<Request>, End> {
        match response {
            Response::Welcome { id, checksums } => {
                self.connection.takes_checksums = checksums;
                let Some(id) = id.filter(|_| self.origin.id.is_none()) else { return Ok(None) };
                self.origin.id = Some(id);
                if self.store.adopt(id)? == id { Ok(None) } else { Err(End::Outdated) }
            }
            Response::Ack { number, resend: true } => {
                self.resend = number;
                Err(End::Outdated)
            }
            Response::Update(update) if !update.offers.is_empty() => {
                let update = Update { rows: self.store.held(&update.offers)?, ..update };
                self.update(&update)?;
                Ok(Some(Request::Held(Held { keys: update.rows.into_iter().map(|row| row.0).collect() })))
            }
            Response::Update(update) => self.update(&update).map(|()| Some(Request::Ack)),
            Response::Digests(digests) => Ok(Some(Request::Have(self.store.have(&digests)?))),
            Response::Error(error) => Err(error.into()),
            Response::Ack { .. } | Response::Transfer { .. } | Response::Renew | Response::Ping => Ok(None),
        }
    }

    fn update(&mut self, update: &Update) -> Result<(), End> {
        self.store.stage(update)?;
        if update.more {
            if let Some(cursor) = &update.resume {
                self.origin.resume =
                    Some(self.store.save(&self.origin, update, cursor)?.ok_or(End::Outdated)?);
            }
            return if self.origin.holds(&self.store.head()?, update) { Ok(()) } else { Err(End::Outdated) };
        }
        self.first_ts.get_or_insert(update.ts.0);
        let stored = self.store.transact(|transaction| transaction.finish_update(&self.origin, update))?;
        let Stored { rows, writes, verdict, went_back } = stored.ok_or(End::Outdated)?;
        (self.connection.is_current, self.origin.resume) = (true, None);
        self.report.pulled += rows;
        self.report.resynced |= update.resynced;
        self.report.went_back |= went_back;
        match verdict {
            Verdict::Handled => self.report.pushed += writes,
            Verdict::WentBack => self.connection.in_flight.clear(),
            Verdict::Unknown => {
                self.report.new_id = true;
                return Err(End::Outdated);
            }
        }
        Ok(())
    }

    /// The pushes that the window allows now.
    pub(crate) fn pushes(&mut self) -> Result<Vec<Request>, End> {
        let (Some(id), Connection { is_current: true, takes_checksums, in_flight }) =
            (&self.origin.id, &mut self.connection)
        else {
            return Ok(Vec::new());
        };
        let position = self.store.head()?.position;
        if position.id != Some(*id) {
            return Err(End::Outdated);
        }
        in_flight.retain(|(number, _)| *number > position.settled);
        let mut pushes = Vec::new();
        while in_flight.iter().map(|(_, bytes)| bytes).sum::<usize>() < UNSETTLED_BYTES_MAX {
            let sent = in_flight.back().map_or(0, |(number, _)| *number);
            let Some((mut push, bytes)) = self.store.next_push(*id, sent)? else { break };
            if *takes_checksums && sent.max(push.settled) >= self.resend {
                self.store.shorten(&mut push)?;
            }
            in_flight.extend(push.writes.last().map(|write| (write.number, bytes)));
            pushes.push(Request::Push(push));
        }
        Ok(pushes)
    }

    /// Whether the rows are as new as the first connection, and the writes up to `number` are settled. Another
    /// process may have done the work.
    pub(crate) fn has_reached(&self, number: u64) -> Result<bool> {
        let head = self.store.head()?;
        let has_id = head.position.id.is_some() || self.store.settings.is_read_only();
        Ok(has_id
            && head.position.settled >= number
            && self.first_ts.is_some()
            && head.status().ts >= self.first_ts)
    }

    pub(crate) fn take_report(&mut self) -> Result<Report> {
        let status = self.store.head()?.status();
        let (pending, conflicts, ts) = (status.pending, status.conflicts, status.ts.unwrap_or_default());
        Ok(Report { pending, conflicts, ts, ..std::mem::take(&mut self.report) })
    }
}
