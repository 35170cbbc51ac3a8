//! The routes of GraphQL. Introspection describes the rest.

use super::route::{Body, Content, JSON};
use super::rows::idempotency_key;
use super::{Handler, Parameter, Route};
use schemars::{SchemaGenerator, json_schema};
use serde_json::json;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    let result = [Content::Json(|_: &mut SchemaGenerator| {
        json_schema!({
            "type": "object",
            "properties": {
                "data": { "type": ["object", "null"], "x-user-defined": true },
                "errors": {
                    "type": "array",
                    "items": { "type": "object", "properties": { "message": { "type": "string" } } },
                },
            },
        })
    })];
    let request = json!({
        "type": "object",
        "required": ["query"],
        "properties": {
            "query": { "type": "string" },
            "operationName": { "type": ["string", "null"] },
            "variables": { "type": ["object", "null"] },
            "extensions": { "type": ["object", "null"] },
        },
    });
    vec![
        Route::http("GET /v1/graphql", "graphqlQuery", Handler::GraphqlQuery)
            .about("rows", "Run a GraphQL query; as a WebSocket, it serves subscriptions")
            .takes([
                Parameter::query("query", "The document.").required(),
                Parameter::query("operationName", "The operation to run."),
                Parameter::query("variables", "A JSON object."),
                Parameter::query("extensions", "A JSON object. It is ignored."),
            ])
            .responds(200, "`data`, or `errors`.", &result),
        Route::http("POST /v1/graphql", "graphql", Handler::Graphql)
            .about("rows", "Run a GraphQL query or mutation")
            .takes([idempotency_key()])
            .body(Body::required(JSON, "The request.", request))
            .responds(200, "`data`, or `errors`.", &result),
    ]
}
