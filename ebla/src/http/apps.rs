//! The port of `--http-apps`. It serves data, and tells nothing about the cluster.

use super::trouble::Trouble;
use crate::operations::Route;
use axum::http::StatusCode;
use ebla_client::Reason;

/// The ids of its routes. A new route is not served there until it is listed.
const SERVED: [&str; 47] = [
    "abortUpload",
    "acquireLock",
    "addToRow",
    "appendMessage",
    "closeSession",
    "commit",
    "consume",
    "deleteFile",
    "deleteRow",
    "dropWatch",
    "getFile",
    "getMany",
    "getRow",
    "grantLease",
    "graphql",
    "graphqlQuery",
    "groups",
    "listFiles",
    "listUploads",
    "messages",
    "openSession",
    "outcome",
    "points",
    "publishMessage",
    "putFile",
    "releaseLock",
    "renewLease",
    "renewLock",
    "replica",
    "replicaDeclarations",
    "replicaModule",
    "requestReply",
    "revokeLease",
    "roomMembers",
    "rooms",
    "saveWatch",
    "scan",
    "search",
    "series",
    "setRow",
    "sql",
    "topics",
    "view",
    "watch",
    "watches",
    "write",
    "writeLines",
];

/// Whether that port serves the route with this id.
pub fn serves_apps(id: &str) -> bool {
    SERVED.contains(&id)
}

/// Refuses any other route, whatever the token allows.
pub fn check(route: &Route) -> Result<(), Trouble> {
    if serves_apps(route.id) {
        return Ok(());
    }
    let hint = "this port serves only the data of applications: use the address of --http";
    Err(Trouble::new(StatusCode::NOT_FOUND, Reason::BadRequest, hint))
}

tokio::task_local! {
    /// Set in the tasks that serve a connection of that port.
    static IS_PUBLIC: bool;
}

/// Whether the present task serves that port.
pub fn is_current() -> bool {
    IS_PUBLIC.try_with(|is| *is).unwrap_or(false)
}

/// Runs the work for a connection of either port.
pub fn scope<F: Future>(is_for_apps: bool, work: F) -> impl Future<Output = F::Output> {
    IS_PUBLIC.scope(is_for_apps, work)
}

/// The message of an error, without the addresses that it names.
pub fn without_addresses(message: &str) -> String {
    let is_address = |word: &str| {
        let word = word.trim_end_matches(|c: char| !c.is_ascii_digit());
        word.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
    };
    message
        .split(' ')
        .map(|word| if is_address(word) { "[hidden]" } else { word })
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_route_exists() {
        assert_eq!(
            crate::operations::ROUTES.iter().filter(|route| check(route).is_ok()).count(),
            SERVED.len()
        );
    }

    #[test]
    fn addresses_are_hidden() {
        let message =
            without_addresses("tablet 7: no answer from 10.0.0.5:7410, (m1:7401) or [::1]:80: try again");
        assert_eq!(message, "tablet 7: no answer from [hidden] [hidden] or [hidden] try again");
    }
}
