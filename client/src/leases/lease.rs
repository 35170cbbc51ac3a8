//! A lease. The leader of the table of leases keeps it, and deletes its rows when it ends.

use super::renewal::{Renewal, in_background};
use crate::calls::{Batch, Outcome, WriteOptions};
use crate::client::{Client, Internal};
use crate::connections::{Deadline, Lane, in_time};
use crate::error::Error;
use crate::limits::CREATE_TABLE_TIMEOUT;
use crate::retries::Kind;
use bytes::Bytes;
use ebla_kernel::client_lease::LeaseId;
use ebla_proto::access::Line;
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::{check_lease_ttl, lease_id, lease_not_found};
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::definition_service_client::DefinitionServiceClient;
use ebla_proto::v1::lease_service_client::LeaseServiceClient;
use futures::{FutureExt as _, TryFutureExt as _};
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Response, Status};

/// A lease that renews itself. Dropping it revokes it in the background.
#[derive(Debug)]
#[must_use = "a lease ends when it is dropped"]
pub struct Lease {
    client: Client,
    id: LeaseId,
    renewal: Renewal,
    is_revoked: bool,
}

impl Client {
    /// Begins a lease that lasts for `ttl` after its last renewal. Its rows are deleted when it ends.
    ///
    /// ```no_run
    /// # async fn f(client: ebla_client::Client) -> Result<(), ebla_client::Error> {
    /// let lease = client.lease(std::time::Duration::from_secs(10)).await?;
    /// lease.set("services", "api/host-7", "10.0.0.7:8080").await?.committed()?;
    /// eprintln!("no longer registered: {}", lease.lost().await);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `BAD_REQUEST` unless `ttl` is from 1 second to 24 hours, `LIMIT_REACHED`, `UNAVAILABLE`.
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, Error> {
        let (id, sent) = self.grant(ttl).await?;
        Ok(Lease { client: self.clone(), id, renewal: self.renewal(id, ttl, sent), is_revoked: false })
    }

    fn renewal(&self, id: LeaseId, ttl: Duration, sent: Instant) -> Renewal {
        let client = self.with_timeout(ttl / 2);
        let renew = move || {
            let client = client.clone();
            async move { client.renew_lease(id).await.map(drop) }.boxed()
        };
        Renewal::start((ttl, sent), Reason::LeaseNotFound, renew)
    }

    /// Begins a lease that the caller renews itself.
    ///
    /// # Errors
    /// As [`Self::lease`].
    pub async fn grant_lease(&self, ttl: Duration) -> Result<LeaseId, Error> {
        Ok(self.grant(ttl).await?.0)
    }

    /// Starts the time of a lease again, and returns its time to live.
    ///
    /// # Errors
    /// `LEASE_NOT_FOUND` if it has ended, `UNAVAILABLE`.
    pub async fn renew_lease(&self, id: LeaseId) -> Result<Duration, Error> {
        let request = v1::RenewLeaseRequest { lease: id.to_string() };
        let call = |line| async { LeaseServiceClient::new(line).renew_lease(request.clone()).await };
        match self.at_leases(call).await {
            Err(error) if error.reason() == Reason::TableNotFound => Err(lease_not_found().into()),
            renewed => Ok(Duration::from_millis(renewed?.0.ttl_ms)),
        }
    }

    /// Ends a lease, and returns when its rows are deleted. It is no error if the lease has ended before.
    ///
    /// # Errors
    /// `UNAVAILABLE`, or why a row cannot be deleted now. The cluster then tries that again.
    pub async fn revoke_lease(&self, id: LeaseId) -> Result<(), Error> {
        let request = v1::RevokeLeaseRequest { lease: id.to_string() };
        let call = |line| async { LeaseServiceClient::new(line).revoke_lease(request.clone()).await };
        match self.at_leases(call).await {
            Err(error) if error.reason() == Reason::TableNotFound => Ok(()),
            revoked => revoked.map(drop),
        }
    }

    /// A new lease, and when its request was sent. The first one of a cluster has the masters create their table.
    async fn grant(&self, ttl: Duration) -> Result<(LeaseId, Instant), Error> {
        let request = v1::GrantLeaseRequest { ttl_ms: whole_ms(ttl) };
        check_lease_ttl(request.ttl_ms)?;
        Internal(self).require_version_6("leases").await?;
        let call = |line| async move { LeaseServiceClient::new(line).grant_lease(request).await };
        let create = |line| async {
            DefinitionServiceClient::new(line).create_lease_table(v1::CreateLeaseTableRequest {}).await
        };
        let deadline = Deadline::after(self.timeout);
        loop {
            match self.at_leases(call).await {
                Err(error) if error.reason() == Reason::TableNotFound && !deadline.has_passed() => {
                    self.at_master(Kind::Order(CREATE_TABLE_TIMEOUT), &mut false, create).await?;
                }
                granted => return granted.and_then(|(granted, sent)| Ok((lease_id(&granted.lease)?, sent))),
            }
        }
    }

    /// Calls the leader of the table of leases, and tells when the successful try was sent. Each such call may run twice.
    async fn at_leases<T, F>(&self, call: impl Fn(Line) -> F) -> Result<(T, Instant), Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let once = |line, deadline: Deadline| {
            let sent = Instant::now();
            in_time("the lease", deadline.for_one_server(), call(line))
                .map_ok(move |it| (it.into_inner(), sent))
                .map_err(Error::definite)
        };
        self.at_any_server(Lane::Calls, once).await
    }
}

impl Internal<&Client> {
    /// Renews a lease whose last renewal was `sent` then, and returns why that has ended. It never revokes the lease.
    pub async fn keep_lease_alive(self, id: LeaseId, ttl: Duration, sent: Instant) -> Error {
        let renewal = self.0.renewal(id, ttl, sent);
        renewal.lost().await
    }
}

impl Lease {
    /// Its secret name, for [`Batch::lease`] and for other processes.
    #[must_use]
    pub fn id(&self) -> LeaseId {
        self.id
    }

    /// Sets a row that ends with the lease.
    ///
    /// # Errors
    /// As [`Client::write`]; `LEASE_NOT_FOUND` if the lease has ended.
    pub async fn set(
        &self,
        table: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Outcome, Error> {
        self.client.write(table, Batch::new().set(key, value).lease(self.id), WriteOptions::default()).await
    }

    /// Whether it lasts for at least another quarter of its time to live, unless it is revoked.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.renewal.is_held()
    }

    /// Resolves with the cause when that is no longer so. It is not renewed after that.
    pub fn lost(&self) -> impl Future<Output = Error> + Send + use<> {
        self.renewal.lost()
    }

    /// Ends it, and returns when its rows are deleted.
    ///
    /// # Errors
    /// As [`Client::revoke_lease`].
    pub async fn revoke(mut self) -> Result<(), Error> {
        let (client, id) = (self.client.clone(), self.id);
        self.is_revoked = true;
        drop(self);
        client.revoke_lease(id).await
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if !self.is_revoked {
            let (client, id) = (self.client.clone(), self.id);
            in_background(async move { client.revoke_lease(id).await });
        }
    }
}
