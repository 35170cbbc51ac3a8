//! Offline replicas: their WebSocket, and the module for browsers.

use super::route::Content;
use super::{Handler, Route};

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::http("GET /v1/tables/{table}/replica", "replica", Handler::Replica)
            .about("events", "Sync an offline replica, as `ebla replica sync`")
            .responds(101, "A WebSocket. Its first message has the token.", &[])
            .public(),
        Route::http("GET /v1/replica.js", "replicaModule", Handler::ReplicaModule)
            .about("events", "Get the JavaScript module for offline replicas")
            .responds(200, "The module.", &[Content::Bytes("text/javascript")])
            .public(),
        Route::http("GET /v1/replica.d.ts", "replicaDeclarations", Handler::ReplicaDeclarations)
            .about("events", "Get the type declarations of that module")
            .responds(200, "The declarations.", &[Content::Text])
            .public(),
    ]
}
