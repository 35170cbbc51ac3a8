//! The loss ledgers of all tablet servers: what failovers took from deposed leaders' logs.

use crate::admin::answered;
use crate::client::Client;
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::{LEDGER_TIMEOUT, LOST_RECORDS_PER_CALL, MESSAGE_BYTES_MAX, PARTS_IN_FLIGHT};
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::lost_service_client::LostServiceClient;
use futures::stream::{self, BoxStream, StreamExt as _};

/// What the ledgers hold, as far as their servers could be asked.
#[derive(Clone, Default, Debug)]
pub struct LostRecords {
    /// By server, oldest first.
    pub records: Vec<v1::LostRecord>,
    /// Servers that did not answer, and why.
    pub unreachable: Vec<(v1::Server, Error)>,
}

/// A record among those of all servers. The default is before all of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct LostPlace {
    /// The server that holds it.
    pub server_id: u64,
    /// Its id on that server.
    pub id: u64,
}

/// Which records to list.
#[derive(Clone, Copy, Debug)]
pub struct LostQuery<'a> {
    /// Empty for all tables.
    pub table: &'a str,
    /// Only the records behind this one.
    pub after: LostPlace,
    /// At most so many, and at least one.
    pub limit: usize,
}

impl<'a> From<&'a str> for LostQuery<'a> {
    fn from(table: &'a str) -> Self {
        Self { table, after: LostPlace::default(), limit: usize::MAX }
    }
}

/// Some of the records.
#[derive(Clone, Default, Debug)]
pub struct LostPage {
    /// The records.
    pub lost: LostRecords,
    /// The last of them, if others follow.
    pub followed: Option<LostPlace>,
}

impl Client {
    /// The records of a table, or of all tables when the name is empty, from every server. A name alone asks for all
    /// of its records.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `PERMISSION_DENIED`; `UNAVAILABLE` when no master answers. A server that does not
    /// answer is named in the result.
    pub async fn list_lost(&self, wanted: impl Into<LostQuery<'_>>) -> Result<LostPage, Error> {
        let LostQuery { table, after, limit } = wanted.into();
        let (admin, limit) = (self.admin(), limit.max(1));
        if !table.is_empty() {
            admin.describe_table(table).await?;
        }
        let servers = admin.list_servers().await?.into_iter().filter_map(|summary| summary.server);
        let mut servers: Vec<v1::Server> = servers.filter(|server| server.id >= after.server_id).collect();
        servers.sort_unstable_by_key(|server| server.id);
        let ask = |server: v1::Server| async move {
            let after = if server.id == after.server_id { after.id } else { 0 };
            // One more tells whether others follow.
            let listed = self.list_lost_of(&server, table, after, limit.saturating_add(1)).await;
            (server, listed)
        };
        let mut answers = stream::iter(servers.into_iter().map(ask)).buffered(PARTS_IN_FLIGHT);
        let mut page = LostPage::default();
        while let Some((server, listed)) = answers.next().await {
            match listed {
                Ok(records) => page.lost.records.extend(records),
                // All servers say the same.
                Err(error) if error.reason() == Reason::PermissionDenied => return Err(error),
                Err(error) => page.lost.unreachable.push((server, error)),
            }
            if page.lost.records.len() > limit {
                page.end_after(limit);
                break;
            }
        }
        Ok(page)
    }

    /// At most `wanted` records of one server with ids above `after`.
    pub(crate) async fn list_lost_of(
        &self,
        server: &v1::Server,
        table: &str,
        mut after: u64,
        wanted: usize,
    ) -> Result<Vec<v1::LostRecord>, Error> {
        let mut ledger = self.ledger(&server.address)?;
        let patience = LEDGER_TIMEOUT.min(self.timeout);
        let mut listed = Vec::new();
        loop {
            let left = wanted - listed.len();
            let limit = u32::try_from(left).unwrap_or(u32::MAX).min(LOST_RECORDS_PER_CALL);
            let request = v1::ListLostRequest { table: table.to_owned(), after, limit };
            let page = match answered(patience, ledger.list_lost(request)).await {
                // It has no copy of the table and so has never heard of it.
                Err(error) if error.reason() == Reason::TableNotFound => return Ok(listed),
                page => page?.into_inner(),
            };
            listed.extend(page.records);
            match listed.last() {
                Some(last) if page.more && last.id > after && listed.len() < wanted => after = last.id,
                Some(_) | None => return Ok(listed),
            }
        }
    }

    /// The entries of one record in log order.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`, `UNAVAILABLE` and what the server reports, also later in the stream.
    pub async fn show_lost(
        &self,
        server: &v1::Server,
        id: u64,
    ) -> Result<BoxStream<'static, Result<v1::LostEntry, Error>>, Error> {
        let mut ledger = self.ledger(&server.address)?;
        let pages = self.within(ledger.show_lost(v1::ShowLostRequest { id })).await?.into_inner();
        let entries = pages.flat_map(|page| {
            let entries: Vec<Result<v1::LostEntry, Error>> = match page {
                Ok(page) => page.entries.into_iter().map(Ok).collect(),
                Err(status) => vec![Err(status.into())],
            };
            stream::iter(entries)
        });
        Ok(entries.boxed())
    }

    /// Removes one record for good.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`, `UNAVAILABLE`, `TIMED_OUT` and what the server reports.
    pub async fn discard_lost(&self, server: &v1::Server, id: u64) -> Result<(), Error> {
        let mut ledger = self.ledger(&server.address)?;
        self.within(ledger.discard_lost(v1::DiscardLostRequest { id })).await?;
        Ok(())
    }

    fn ledger(&self, address: &str) -> Result<LostServiceClient<Line>, Error> {
        let ledger = LostServiceClient::new(self.channels().get(address, Lane::Calls)?);
        Ok(ledger.max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
}

impl LostPage {
    /// Leaves out what comes after so many records.
    fn end_after(&mut self, limit: usize) {
        self.lost.records.truncate(limit);
        let place = |last: &v1::LostRecord| LostPlace { server_id: last.server_id, id: last.id };
        self.followed = self.lost.records.last().map(place);
        // The next page asks the servers that follow.
        let last = self.followed.map_or(0, |last| last.server_id);
        self.lost.unreachable.retain(|(server, _)| server.id <= last);
    }
}
