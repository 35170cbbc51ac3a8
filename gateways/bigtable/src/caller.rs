//! What every call needs: a client with its caller's rights and deadline, and the table that it names.

use crate::limits::{TABLE_ID_BYTES_MAX, TIMEOUT_MAX};
use ebla_client::{Client, Error, Reason};
use ebla_gateway::{Accounts, bearer_token};
use ebla_proto::access::claimed_holder;
use ebla_wide::{WideClient as _, WideTable};
use std::time::Duration;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

/// The instance that sees every wide table under its full name.
const ALL_TABLES: &str = "ebla";

/// How the gateway reaches the cluster.
pub enum Cluster {
    /// With the bearer token of each call.
    AsCaller(Accounts),
    /// With one client for all callers.
    AsClient(Client),
}

impl Cluster {
    pub(crate) async fn client(&self, headers: &MetadataMap) -> Result<Client, Status> {
        let client = match self {
            Self::AsCaller(accounts) => accounts.of(bearer_token(headers)).get().await.map_err(status)?,
            Self::AsClient(client) => client.clone(),
        };
        // The caller should get the reason, and not only its own timeout.
        Ok(timeout(headers)
            .map_or(client.clone(), |timeout| client.with_timeout((timeout * 9 / 10).min(TIMEOUT_MAX))))
    }

    /// Names the caller, if the call runs with a token of its own.
    pub(crate) fn caller(&self, headers: &MetadataMap) -> Option<String> {
        match self {
            Self::AsCaller(_) => bearer_token(headers).as_deref().map(claimed_holder),
            Self::AsClient(_) => None,
        }
    }

    /// The table of a call. `views` are the fields that name a view in its place.
    pub(crate) async fn table(
        &self,
        headers: &MetadataMap,
        name: &str,
        views: &[&str],
    ) -> Result<WideTable, Status> {
        if views.iter().any(|view| !view.is_empty()) {
            return Err(Status::unimplemented("Ebla does not serve Bigtable's views: name the table"));
        }
        Ok(self.client(headers).await?.wide(&table_name(name)?))
    }
}

fn timeout(headers: &MetadataMap) -> Option<Duration> {
    ebla_proto::clock::grpc_timeout(headers.get("grpc-timeout")?.to_str().ok()?)
}

/// What the names of an instance's tables begin with in Ebla.
pub(crate) fn table_prefix(parent: &str) -> Result<String, Status> {
    match parent.split('/').collect::<Vec<_>>()[..] {
        ["projects", _, "instances", ALL_TABLES] => Ok(String::new()),
        // With a dot, two instances could share a table.
        ["projects", _, "instances", instance] if !instance.is_empty() && !instance.contains('.') => {
            Ok(format!("{instance}."))
        }
        _ => Err(Status::invalid_argument(
            "give an instance as projects/PROJECT/instances/INSTANCE, without a dot in INSTANCE",
        )),
    }
}

/// The name in Ebla of `projects/P/instances/I/tables/T`.
pub(crate) fn table_name(name: &str) -> Result<String, Status> {
    let hint = "give a table as projects/PROJECT/instances/INSTANCE/tables/TABLE";
    let (parent, id) = name.rsplit_once("/tables/").ok_or_else(|| Status::invalid_argument(hint))?;
    let prefix = table_prefix(parent)?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_too_long = id.len() > TABLE_ID_BYTES_MAX && !prefix.is_empty();
    if id.is_empty() || is_too_long || id.starts_with(['-', '.']) || !id.bytes().all(is_allowed) {
        return Err(Status::invalid_argument(format!(
            "the id of a table has 1 to {TABLE_ID_BYTES_MAX} letters, digits, '_', '-' or '.', and does not begin with the last two"
        )));
    }
    Ok(prefix + id)
}

/// The status that Bigtable gives in the same case. Clients repeat only `UNAVAILABLE`.
pub(crate) fn status(error: Error) -> Status {
    let is_transient = error.is_retryable() || !error.is_definite() || error.reason() == Reason::TimedOut;
    let code = if is_transient && error.reason() != Reason::RateLimited {
        Code::Unavailable
    } else {
        error.reason().code()
    };
    Status::new(code, error.message())
}
