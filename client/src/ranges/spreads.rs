//! Which busy series lie in several places, as far as a writer or a reader must know it.
//!
//! One answer suffices for points up to twenty minutes later (`ebla_kernel::shape::spread`), so clients ask
//! rarely.

use crate::client::Client;
use crate::connections::channel::Lane;
use crate::error::Error;
use crate::limits::{MESSAGE_BYTES_MAX, TABLES_CACHED_MAX};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::shape::series::spreads;
use ebla_kernel::shape::spread::{Spread, Spreads, suffices};
use ebla_proto::access::Line;
use ebla_proto::clock::whole_ms;
use ebla_proto::v1;
use ebla_proto::v1::series_service_client::SeriesServiceClient;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::time::Instant;

/// All spreads of a table, and when they were read.
#[derive(Clone, Debug)]
pub(crate) struct Known {
    pub(crate) spreads: Arc<Spreads>,
    at: Instant,
}

impl Known {
    /// The time of the cluster, or somewhat before.
    pub(crate) fn now(&self) -> Hlc {
        Hlc::new(self.spreads.known_at.ms().saturating_add(whole_ms(self.at.elapsed())), 0)
    }
}

/// The spreads of the tables that a client uses.
#[derive(Default, Debug)]
pub(crate) struct SpreadCache {
    tables: Mutex<HashMap<String, Known>>,
}

impl SpreadCache {
    fn get(&self, table: &str) -> Option<Known> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner).get(table).cloned()
    }

    fn put(&self, table: &str, known: Known) {
        let mut tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        if tables.len() >= TABLES_CACHED_MAX && !tables.contains_key(table) {
            tables.clear();
        }
        tables.insert(table.to_owned(), known);
    }

    /// Lets the next user of the table ask.
    pub(crate) fn forget(&self, table: &str) {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner).remove(table);
    }
}

impl Client {
    /// Spreads that suffice to find the place of points up to `last_us`, microseconds since 1970.
    ///
    /// # Errors
    /// As [`Client::get`]; `WRONG_SHAPE` for a table that has no series.
    pub(crate) async fn spreads(&self, table: &str, last_us: u64) -> Result<Known, Error> {
        if let Some(known) = self.shared.spreads.get(table)
            && suffices(known.spreads.known_at, last_us)
        {
            return Ok(known);
        }
        let request = v1::GetSpreadsRequest { table: table.to_owned(), at_ts: 0 };
        let call = |address: String| {
            let request = request.clone();
            async move { Ok(self.series_service(&address)?.get_spreads(request).await?.into_inner()) }
        };
        let at = Instant::now();
        let answer: v1::GetSpreadsResponse = self.at_leader(table, spreads().start(), call).await?;
        let spread = |wire: v1::SeriesSpread| {
            // A number of a newer release counts as one way: the server then refuses the points.
            let ways = u8::try_from(wire.ways).unwrap_or(1);
            (wire.series, Spread { from_us: wire.from_us, ways })
        };
        let spreads = Spreads::new(Hlc(answer.ts), answer.spreads.into_iter().map(spread));
        let known = Known { spreads: Arc::new(spreads), at };
        self.shared.spreads.put(table, known.clone());
        Ok(known)
    }

    pub(crate) fn series_service(&self, address: &str) -> Result<SeriesServiceClient<Line>, Error> {
        let client = SeriesServiceClient::new(self.shared.channels.get(address, Lane::Scans)?);
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
}
