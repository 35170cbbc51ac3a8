//! `LostService`: writes that failovers took from this server's logs.

use super::rights::{needed, table_name};
use crate::host::backlog::{Burst, PageSender};
use crate::limits;
use crate::request::{Node, from_file};
use crate::storage::ledger::{Ledger, LedgerError, LossSummary};
use ebla_kernel::entry::{Entry, Payload, Written};
use ebla_kernel::ids::TableId;
use ebla_kernel::op::{Body, Change, Token};
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::Record;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::convert::token_to_wire;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::message::{Filling, MESSAGE_BYTES};
use ebla_proto::v1;
use ebla_proto::v1::lost_service_server::LostService;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use std::iter::Peekable;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};
use tracing::info;

/// The service.
pub struct Lost {
    /// The server behind it.
    pub node: Arc<Node>,
    /// Its ledger.
    pub ledger: Arc<Ledger>,
}

#[ebla_service::service]
impl LostService for Lost {
    type ShowLostStream = BoxStream<'static, Result<v1::ShowLostResponse, Status>>;

    async fn list_lost(
        &self,
        request: Request<v1::ListLostRequest>,
    ) -> Result<Response<v1::ListLostResponse>, Status> {
        let caller = Caller::of(&request)?;
        caller.check_somewhere(Action::Read)?;
        let v1::ListLostRequest { table: name, after, limit } = request.get_ref();
        if !name.is_empty() {
            caller.check_knows(name)?;
        }
        let table = if name.is_empty() { None } else { Some(self.node.table(name)?.id) };
        let server = self.node.peers.identity().map_or(0, |own| own.run.server.0);
        let routes = self.node.routes.now();
        let wanted = |summary: &LossSummary| {
            table.is_none_or(|table| table == summary.table)
                && caller.may_with_some(Action::Read, table_name(&routes, summary.table))
        };
        let mut records = self.ledger.list();
        records.retain(|(id, summary)| id > after && wanted(summary));
        let (node, ledger, limit) = (Arc::clone(&self.node), Arc::clone(&self.ledger), *limit);
        let listed = from_file(move || {
            let seen = records.into_iter().filter_map(|(id, summary)| {
                let table = table_name(&node.routes.now(), summary.table).to_owned();
                let reader =
                    Reader { caller: caller.clone(), table, id: summary.table, node: Arc::clone(&node) };
                Some(record_to_wire(id, server, &reader.seen_of(&ledger, id, summary)?))
            });
            answer(seen, limit)
        });
        Ok(Response::new(listed.await?))
    }

    async fn show_lost(
        &self,
        request: Request<v1::ShowLostRequest>,
    ) -> Result<Response<Self::ShowLostStream>, Status> {
        let caller = Caller::of(&request)?;
        caller.check_somewhere(Action::Read)?;
        let (pages, out) = PageSender::open(&self.node.extensions.get(), Duration::MAX);
        let (summary, entries) = self.ledger.read(request.get_ref().id).map_err(ledger_error)?;
        let table = table_name(&self.node.routes.now(), summary.table).to_owned();
        let reader = Reader { caller, table, id: summary.table, node: Arc::clone(&self.node) };
        let mut writes = readable_writes(entries, reader).peekable();
        self.node.spawn(pages.run(move |burst| send_page(&mut writes, burst)));
        Ok(Response::new(out.map_err(Status::from).boxed()))
    }

    async fn discard_lost(
        &self,
        request: Request<v1::DiscardLostRequest>,
    ) -> Result<Response<v1::DiscardLostResponse>, Status> {
        let id = request.get_ref().id;
        let summary = self.ledger.summary(id).map_err(ledger_error)?;
        let ledger = Arc::clone(&self.ledger);
        let discarded = tokio::task::spawn_blocking(move || ledger.discard(id)).await;
        let failed = |error| ApiError::new(Reason::Internal, format!("the record was not removed: {error}"));
        discarded.map_err(failed)?.map_err(ledger_error)?;
        info!(id, tablet = %summary.tablet, rows = summary.rows, "a record of lost writes was discarded");
        Ok(Response::new(v1::DiscardLostResponse {}))
    }
}

/// Who reads the rows of a table, and what opens them.
struct Reader {
    caller: Caller,
    table: String,
    id: TableId,
    node: Arc<Node>,
}

impl Reader {
    /// The summary of the rows of a record that the caller may read; none if there are none.
    fn seen_of(&self, ledger: &Ledger, id: u64, summary: LossSummary) -> Option<LossSummary> {
        if self.caller.may(Action::Read, Object::Table(&self.table, Keys::All)) {
            return Some(summary);
        }
        let (_, entries) = ledger.read(id).ok()?;
        count_readable(summary, entries.map_while(Result::ok), |change| self.may_read(change))
    }

    fn may_read(&self, change: &Change) -> bool {
        let routes = self.node.routes.now();
        let read = |keys: Keys<'_>| {
            self.caller.may(Action::Read, Object::Table(&self.table, needed(&routes, &self.table, keys)))
        };
        match change {
            Change::Put { key, .. } => read(Keys::One(key)),
            Change::RangeTombstone { from, to } => {
                KeyRange::new(from.clone(), to.clone()).is_ok_and(|range| read(Keys::Range(&range)))
            }
        }
    }
}

/// A summary whose positions and numbers cover only the changes that `may_read` accepts.
fn count_readable(
    summary: LossSummary,
    entries: impl Iterator<Item = Entry>,
    may_read: impl Fn(&Change) -> bool,
) -> Option<LossSummary> {
    let mut seen = None;
    for entry in entries {
        let readable =
            |write: Written<'_>| write.changes.iter().filter(|change| may_read(change)).count() as u64;
        for rows in entry.writes().map(readable).filter(|rows| *rows > 0) {
            let seen = seen.get_or_insert(LossSummary { first: entry.pos, writes: 0, rows: 0, ..summary });
            (seen.last, seen.writes, seen.rows) = (entry.pos, seen.writes + 1, seen.rows + rows);
        }
    }
    seen
}

type Writes = Box<dyn Iterator<Item = Result<v1::LostEntry, ApiError>> + Send>;

/// The writes of a record, with the rows that its reader may read.
fn readable_writes(
    entries: impl Iterator<Item = Result<Entry, LedgerError>> + Send + 'static,
    reader: Reader,
) -> Writes {
    Box::new(entries.flat_map(move |entry| match entry {
        Ok(entry) => {
            entry.writes().filter_map(|write| write_to_wire(&entry, write, &reader).transpose()).collect()
        }
        Err(error) => vec![Err(ledger_error(error))],
    }))
}

/// Sends the next writes, and tells whether more follow.
fn send_page(writes: &mut Peekable<Writes>, burst: &Burst<v1::ShowLostResponse>) -> Result<bool, ApiError> {
    let mut page = v1::ShowLostResponse::default();
    let mut filling = Filling::new(burst.page_bytes(MESSAGE_BYTES));
    while page.entries.len() < limits::SCAN_PAGE_ROWS
        && let Some(write) =
            writes.next_if(|write| filling.takes(write.as_ref().map_or(0, v1::LostEntry::encoded_len)))
    {
        page.entries.push(write?);
    }
    if !page.entries.is_empty() {
        burst.send(vec![page], filling.bytes());
    }
    Ok(writes.peek().is_some())
}

/// As many records as are asked for and fit into a message; 0 asks for all.
fn answer(records: impl Iterator<Item = v1::LostRecord>, limit: u32) -> v1::ListLostResponse {
    let mut answer = v1::ListLostResponse::default();
    let mut filling = Filling::new(MESSAGE_BYTES);
    for record in records {
        let fits = answer.records.len() < limit as usize && filling.takes(record.encoded_len());
        if limit > 0 && !fits {
            answer.more = true;
            break;
        }
        answer.records.push(record);
    }
    answer
}

fn record_to_wire(id: u64, server_id: u64, summary: &LossSummary) -> v1::LostRecord {
    v1::LostRecord {
        id,
        tablet_id: summary.tablet.0,
        table_id: summary.table.0,
        replica_id: summary.replica.0,
        server_id,
        first_epoch: summary.first.epoch.0,
        first_seq: summary.first.seq.0,
        last_epoch: summary.last.epoch.0,
        last_seq: summary.last.seq.0,
        writes: summary.writes,
        rows: summary.rows,
        time_ms: summary.time_ms,
        transaction: summary.transaction.map(token_to_wire),
    }
}

/// None when the reader may read nothing of it.
fn write_to_wire(
    entry: &Entry,
    write: Written<'_>,
    reader: &Reader,
) -> Result<Option<v1::LostEntry>, ApiError> {
    let changes = write.changes;
    let is_large =
        |change: &Change| matches!(change, Change::Put { key, .. } if ebla_kernel::key::is_large(key));
    let readable = changes.iter().filter(|change| reader.may_read(change) && !is_large(change));
    let rows = readable.map(|change| row_to_wire(change, reader)).collect::<Result<Vec<_>, _>>()?;
    let is_hidden = rows.is_empty() && !changes.is_empty();
    let (epoch, seq, ts) = (entry.pos.epoch.0, entry.pos.seq.0, write.ts.0);
    let transaction = transaction_of(entry).filter(|_| !rows.is_empty()).map(token_to_wire);
    Ok((!is_hidden).then_some(v1::LostEntry { epoch, seq, ts, rows, transaction }))
}

/// The transaction across tablets of which an entry writes a part.
fn transaction_of(entry: &Entry) -> Option<Token> {
    if let Payload::Transaction(Record::Resolve { token, .. }) = entry.payload {
        return Some(token);
    }
    entry.commit_record().map(|commit| commit.attempt.token)
}

fn row_to_wire(change: &Change, reader: &Reader) -> Result<v1::LostRow, ApiError> {
    use v1::lost_row::Change as Wire;
    let (key, change, expires_ms) = match change {
        Change::Put { key, body, expires_ms } => {
            let change = match reader.node.keys.open(reader.id, key, body.clone())? {
                Body::Value(value) => Wire::Value(value),
                Body::Counter(counter) => Wire::Counter(counter),
                // Nothing is sealed any more.
                Body::Tombstone(_) | Body::Sealed(_) => Wire::Deleted(true),
            };
            (key, change, expires_ms.unwrap_or(0))
        }
        Change::RangeTombstone { from, to } => (from, Wire::DeletedTo(to.clone().unwrap_or_default()), 0),
    };
    Ok(v1::LostRow { key: key.clone(), change: Some(change), expires_ms })
}

fn ledger_error(error: LedgerError) -> ApiError {
    let reason = match &error {
        LedgerError::NoRecord { .. } => Reason::RecordNotFound,
        LedgerError::Damaged { .. } => Reason::Corrupt,
        LedgerError::Io { .. } => Reason::Internal,
    };
    ApiError::new(reason, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::entry::{LogEnd, WriteRecord};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Epoch, Pos, ReplicaId, Seq, TabletId};
    use ebla_kernel::op::AckLevel;

    #[test]
    fn a_summary_counts_only_rows_that_the_caller_may_read() {
        let pos = |seq| Pos::new(Epoch(2), Seq(seq));
        let entry = |(seq, keys): (u64, &[&'static str])| {
            let put = |key: &&'static str| Change::Put {
                key: (*key).into(),
                body: Body::Counter(1),
                expires_ms: None,
            };
            let changes = keys.iter().map(put).collect();
            let write = WriteRecord { token: None, level: AckLevel::Leader, changes, results: Vec::new() };
            Entry { pos: pos(seq), ..LogEnd::default().follow(Epoch(2), Hlc(7), Payload::Write(write)) }
        };
        let writes: [&[&str]; 4] = [&["us/1"], &["eu/1", "us/2", "eu/2"], &["eu/3"], &["us/3"]];
        let (tablet, table, replica) = (TabletId(1), TableId(1), ReplicaId(1));
        let all = LossSummary {
            tablet,
            table,
            replica,
            first: pos(1),
            last: pos(4),
            writes: 4,
            rows: 6,
            time_ms: 9,
            transaction: None,
        };
        let seen = |prefix: &[u8]| {
            let may_read =
                |change: &Change| matches!(change, Change::Put { key, .. } if key.starts_with(prefix));
            count_readable(all, (1..).zip(writes).map(entry), may_read)
        };
        assert_eq!(
            seen(b"eu/"),
            Some(LossSummary { first: pos(2), last: pos(3), writes: 2, rows: 3, ..all })
        );
        assert_eq!((seen(b""), seen(b"asia/")), (Some(all), None));
    }

    #[test]
    fn a_long_list_comes_in_answers_that_fit() {
        let record = |id: u64| v1::LostRecord {
            id,
            first_epoch: u64::MAX,
            first_seq: u64::MAX,
            last_epoch: u64::MAX,
            last_seq: u64::MAX,
            time_ms: u64::MAX,
            ..Default::default()
        };
        let records = |after: u64| (after + 1..=100_000).map(record);
        let all = answer(records(0), 0);
        assert!(all.records.len() == 100_000 && !all.more, "old clients get everything");
        let few = answer(records(99_990), 7);
        assert!(few.records.len() == 7 && few.more);
        assert!(!answer(records(99_990), 10).more);
        let (mut after, mut answers) = (0, 0);
        loop {
            let page = answer(records(after), u32::MAX);
            assert!(page.encoded_len() <= MESSAGE_BYTES);
            assert_eq!(page.records[0].id, after + 1);
            (after, answers) = (page.records.last().unwrap().id, answers + 1);
            if !page.more {
                break;
            }
        }
        assert!(after == 100_000 && answers > 1, "{answers} answers up to record {after}");
    }
}
