//! Which tablets and keys of the cluster are busy.

use crate::admin::answered;
use crate::client::{Client, Internal};
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::{HEAT_RANGES_MAX, HEAT_SLACK, MESSAGE_BYTES_MAX, PARTS_IN_FLIGHT};
use crate::ranges::Grouping;
use ebla_proto::access::Line;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::heat_service_client::HeatServiceClient;
use futures::future::join_all;
use std::time::Duration;

/// What the servers saw, as far as they could be asked.
#[derive(Clone, Default, Debug)]
pub struct Heat {
    /// By server.
    pub servers: Vec<v1::GetHeatResponse>,
    /// Servers that did not answer, and why.
    pub unreachable: Vec<(v1::Server, Error)>,
}

/// What the servers remember of the last hour or day, as far as they could be asked.
#[derive(Clone, Default, Debug)]
pub struct HeatHistory {
    /// By server.
    pub servers: Vec<v1::GetHeatHistoryResponse>,
    /// Servers that did not answer, and why.
    pub unreachable: Vec<(v1::Server, Error)>,
}

impl Client {
    /// Lets every server watch its requests for `window` and name its `limit` busiest tablets
    /// and keys. Windows are 100 ms to 60 s, limits 1 to 1,000.
    ///
    /// # Errors
    /// `UNAVAILABLE` when no master answers; `BAD_REQUEST`, `PERMISSION_DENIED`. A server that does not
    /// answer is named in the result.
    pub async fn heat(&self, window: Duration, limit: u32) -> Result<Heat, Error> {
        self.heat_of_prefixes(window, limit, &Grouping::default()).await
    }

    /// The same with prefixes in place of keys, unless the depth of `grouping` is 0.
    ///
    /// # Errors
    /// As [`Self::heat`].
    pub async fn heat_of_prefixes(
        &self,
        window: Duration,
        limit: u32,
        grouping: &Grouping,
    ) -> Result<Heat, Error> {
        let (depth, separator) = (grouping.depth, grouping.separator.clone());
        if depth > 0 {
            Internal(self).require_version_6("busy prefixes").await?;
        }
        let asked = &v1::GetHeatRequest { window_ms: whole_ms(window), limit, depth, separator };
        let ask = |server: v1::Server, _| async move {
            Ok(answered(window + HEAT_SLACK, self.heat_service(&server)?.get_heat(asked.clone()))
                .await?
                .into_inner())
        };
        let (servers, unreachable) = self.ask_servers(ask).await?;
        Ok(Heat { servers, unreachable })
    }

    /// Which keys were busy, and how long requests took: in the last hour by minute, or else in the last 24
    /// hours by ten minutes.
    ///
    /// # Errors
    /// As [`Self::heat`].
    pub async fn heat_history(&self, by_minute: bool) -> Result<HeatHistory, Error> {
        let ask = |server: v1::Server, servers: usize| async move {
            let ranges_max = u32::try_from((HEAT_RANGES_MAX / servers).max(1)).unwrap_or(u32::MAX);
            let asked = v1::GetHeatHistoryRequest { by_minute, ranges_max };
            Ok(answered(HEAT_SLACK, self.heat_service(&server)?.get_heat_history(asked)).await?.into_inner())
        };
        let (servers, unreachable) = self.ask_servers(ask).await?;
        Ok(HeatHistory { servers, unreachable })
    }

    /// Asks every tablet server: the answers, and the servers that gave none. `ask` hears how many there are.
    async fn ask_servers<T, F>(
        &self,
        ask: impl Fn(v1::Server, usize) -> F,
    ) -> Result<(Vec<T>, Vec<(v1::Server, Error)>), Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let servers = self.admin().list_servers().await?.into_iter().filter_map(|summary| summary.server);
        let servers: Vec<v1::Server> = servers.collect();
        let (mut told, mut unreachable) = (Vec::new(), Vec::new());
        // All at the same time, so that the windows are one; a cluster's worth of them.
        for part in servers.chunks(PARTS_IN_FLIGHT.max(256)) {
            let answers = join_all(part.iter().map(|server| ask(server.clone(), servers.len()))).await;
            for (server, answer) in part.iter().zip(answers) {
                match answer {
                    Ok(answer) => told.push(answer),
                    // All servers say the same.
                    Err(error) if matches!(error.reason(), Reason::BadRequest | Reason::PermissionDenied) => {
                        return Err(error);
                    }
                    Err(error) => unreachable.push((server.clone(), error)),
                }
            }
        }
        Ok((told, unreachable))
    }

    fn heat_service(&self, server: &v1::Server) -> Result<HeatServiceClient<Line>, Error> {
        let line = self.channels().get(&server.address, Lane::Calls)?;
        Ok(HeatServiceClient::new(line).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
}
