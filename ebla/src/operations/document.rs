//! The OpenAPI document, generated from the list of routes.

use super::handler::Handler;
use super::route::{Content, JSON, Location, Parameter, Response, Route, Target, path_parameters};
use crate::output::ErrorObject;
use schemars::generate::SchemaSettings;
use schemars::transform::{ReplaceBoolSchemas, Transform as _};
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Map, Value as Json, json};

const DESCRIPTION: &str = "Rows, events and operations of an Ebla cluster. Responses may gain fields in later \
    releases. docs/reference/errors.md lists the reasons of errors. OpenAPI cannot describe WebSockets, so `x-websockets` \
    has only their handshakes: docs/http.md describes `/v1/rooms` and `/v1/watches`, \
    docs/logs.md `/v1/tables/{table}/consume`, \
    and docs/reference/replica-protocol.md `/v1/tables/{table}/replica`.";

/// What the name of a table looks like.
pub const TABLE_PATTERN: &str = "^[A-Za-z0-9_-][A-Za-z0-9_.-]{0,40}$";

/// Status, name and description of each error response.
const ERRORS: [(&str, &str, &str); 10] = [
    ("400", "BadRequest", "The request is invalid."),
    ("401", "Unauthenticated", "The cluster requires an access token."),
    ("403", "Forbidden", "The token lacks the permission, or the origin is not allowed."),
    ("404", "NotFound", "The row, file, table, tablet or job does not exist."),
    ("409", "Conflict", "The request conflicts with the current state."),
    ("410", "Gone", "The timestamp is outside the retention period."),
    ("412", "ConditionFailed", "The precondition failed."),
    ("416", "RangeNotSatisfiable", "The range lies outside the file."),
    ("422", "Rejected", "Some lines were rejected, and `messages` says why. All others are loaded."),
    ("default", "Error", "Any other error."),
];

/// The route of the document itself.
pub fn routes() -> Vec<Route> {
    vec![
        Route::json("GET /v1/openapi.json", "document", Handler::Document)
            .about("http", "Get this document")
            .public(),
    ]
}

/// A document as the OpenAPI 3.1 specification defines it.
#[derive(Serialize, JsonSchema)]
pub struct Document {
    openapi: &'static str,
    info: Json,
    security: Json,
    paths: Map<String, Json>,
    #[serde(rename = "x-websockets")]
    websockets: Map<String, Json>,
    components: Json,
}

impl Document {
    /// Describes these routes.
    pub fn new(routes: &[Route]) -> Self {
        let mut settings = SchemaSettings::draft2020_12().for_serialize();
        settings.definitions_path = "/components/schemas".into();
        let mut schemas = settings.into_generator();
        let (mut paths, mut websockets) = (Map::new(), Map::new());
        for route in routes {
            let is_socket = route.responses.iter().any(|response| response.status == 101);
            let items = if is_socket { &mut websockets } else { &mut paths };
            items.entry(route.path).or_insert(Json::Null)[route.method.to_ascii_lowercase()] =
                operation(route, &mut schemas);
        }
        let error = json!({ JSON: { "schema": schemas.subschema_for::<ErrorObject<'_>>() } });
        let errors =
            ERRORS.map(|(_, name, text)| (name.to_owned(), json!({ "description": text, "content": error })));
        let mut definitions = schemas.take_definitions(true);
        definitions.values_mut().for_each(|schema| *schema = without_booleans(schema.take()));
        let components = json!({
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer", "description": "An access token, if required." },
                "cookie": { "type": "apiKey", "in": "cookie", "name": "ebla_token" },
            },
            "schemas": definitions,
            "responses": Map::from_iter(errors),
        });
        let info = json!({ "title": "Ebla", "version": "1", "description": DESCRIPTION });
        let security = json!([{ "token": [] }, { "cookie": [] }, {}]);
        Self { openapi: "3.1.0", info, security, paths, websockets, components }
    }
}

const BINARY: &str = "application/octet-stream";

fn binary() -> Json {
    json!({ "type": "string", "format": "binary" })
}

/// Generators do not know that the schema `true` means `{}`.
fn without_booleans(mut schema: Json) -> Json {
    let mut replace = ReplaceBoolSchemas::default();
    replace.skip_additional_properties = true;
    if let Ok(schema) = (&mut schema).try_into() {
        replace.transform(schema);
    }
    schema
}

fn operation(route: &Route, schemas: &mut SchemaGenerator) -> Json {
    let mut operation = json!({ "operationId": route.id, "tags": [route.tag], "summary": route.summary });
    let is_declared =
        |name: &str| route.parameters.iter().any(|it| it.location == Location::Path && it.name == name);
    let usual: Vec<_> =
        path_parameters(route.path).filter(|name| !is_declared(name)).map(path_parameter).collect();
    operation["parameters"] =
        usual.iter().chain(&route.parameters).map(|parameter| json!(parameter)).collect();
    if let Some(body) = &route.body {
        let schema = if body.media_type == BINARY { binary() } else { without_booleans(body.schema.clone()) };
        operation["requestBody"] = json!({
            "required": body.is_required,
            "description": body.description,
            "content": { body.media_type: { "schema": schema } },
        });
    }
    // Some generators send no plain text, and the body of an add is JSON too.
    if matches!(route.target, Target::Http(Handler::AddToRow(_))) {
        operation["requestBody"]["content"][JSON] =
            json!({ "schema": { "type": "integer", "format": "int64" } });
    }
    for declared in &route.responses {
        operation["responses"][declared.status.to_string()] = response(declared, schemas);
    }
    let statuses = [400, 401, 403].iter().chain(&route.errors).map(u16::to_string);
    for status in statuses.chain(["default".to_owned()]) {
        let (_, name, _) = ERRORS.iter().find(|error| error.0 == status).expect("`ERRORS` has the status");
        operation["responses"][status] = json!({ "$ref": format!("#/components/responses/{name}") });
    }
    if route.is_public {
        operation["security"] = json!([]);
    }
    operation
}

fn response(declared: &Response, schemas: &mut SchemaGenerator) -> Json {
    let mut response = json!({ "description": declared.description });
    for content in &declared.content {
        let (media_type, media) = match content {
            Content::Json(schema) => (JSON, json!({ "schema": schema(schemas) })),
            // OpenAPI 3.2 calls it `itemSchema`.
            Content::Lines(schema) => {
                ("application/x-ndjson", json!({ "schema": {}, "x-itemSchema": schema(schemas) }))
            }
            Content::Text => ("text/plain", json!({ "schema": { "type": "string" } })),
            Content::Bytes(media_type) if [BINARY, "*/*"].contains(media_type) => {
                // Generators skip a range of types.
                response["content"][BINARY] = json!({ "schema": binary() });
                (*media_type, json!({ "schema": binary() }))
            }
            Content::Bytes(media_type) => (*media_type, json!({ "schema": {} })),
        };
        response["content"][media_type] = media;
    }
    for (name, description) in &declared.headers {
        response["headers"][name] = json!({ "description": description, "schema": { "type": "string" } });
    }
    response
}

/// A parameter that means the same in every path.
fn path_parameter(name: &str) -> Parameter {
    let string = |description| Parameter::new(Location::Path, name, description);
    match name {
        "table" => string("Name of the table.").pattern(TABLE_PATTERN),
        "key" => string(
            "Up to 4,096 arbitrary bytes, percent-encoded, including `/`. Clients remove `.` and `..` from a \
             path: for such a key, put `-` here and the key in the query parameter `key`.",
        )
        .with(json!({ "minLength": 1 })),
        "path" => string(
            "Up to 1,024 bytes of UTF-8, percent-encoded. It is never normalized. Clients remove `.` and `..` from a \
             URL: for such a path, put `-` here and the path in the query parameter `path`.",
        )
        .with(json!({ "minLength": 1 })),
        "id" => string("Id of the tablet or job.").range(1, u64::MAX),
        "group" => string("Name of the consumer group.").with(json!({ "minLength": 1 })),
        "room" => string("Name of the room: up to 1,024 bytes, percent-encoded. It may contain `/`.").with(json!({ "minLength": 1 })),
        "server" => string("Id of a tablet server, such as 3 or s3.").pattern("^s?[1-9][0-9]{0,9}$"),
        "name" => string("Name of the access token.").pattern("^[A-Za-z0-9_-][A-Za-z0-9_.@-]{0,40}$"),
        _ => string(""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::ROUTES;
    use std::collections::BTreeSet;

    fn document() -> Json {
        json!(Document::new(&ROUTES))
    }

    /// Panics unless the schema gives every value a type, names the fields of every object, and allows new ones.
    fn check(document: &Json, schema: &Json, at: &str) {
        if let Some(reference) = schema["$ref"].as_str() {
            return check(document, document.pointer(&reference[1..]).unwrap(), reference);
        }
        if let Some(cases) = schema["anyOf"].as_array() {
            return cases.iter().for_each(|case| check(document, case, at));
        }
        // A table's schema or a query gives these their types.
        if schema["x-user-defined"] == true {
            return;
        }
        let types = schema.get("type").unwrap_or_else(|| panic!("{at} has no type")).to_string();
        if types.contains("array") {
            check(document, &schema["items"], at);
        }
        // A map, such as the facets of a search.
        if schema["additionalProperties"].is_object() && schema["properties"].is_null() {
            check(document, &schema["additionalProperties"], at);
        } else if types.contains("object") {
            let fields = schema["properties"].as_object().unwrap_or_else(|| panic!("{at} is a bare object"));
            fields.iter().for_each(|(name, field)| check(document, field, &format!("{at}.{name}")));
            assert_ne!(schema["additionalProperties"], false, "{at} is closed");
        }
    }

    #[test]
    fn every_json_answer_is_typed_and_open_to_new_fields() {
        let (document, mut checked) = (document(), 0);
        // The OpenAPI specification defines the document's own parts.
        for route in ROUTES.iter().filter(|route| route.id != "document") {
            let operation = &document["paths"][route.path][route.method.to_ascii_lowercase()];
            for response in operation["responses"].as_object().into_iter().flat_map(Map::values) {
                let typed = [
                    format!("/content/{}/schema", JSON.replace('/', "~1")),
                    "/content/application~1x-ndjson/x-itemSchema".to_owned(),
                ];
                for schema in typed.iter().filter_map(|pointer| response.pointer(pointer)) {
                    check(&document, schema, route.id);
                    checked += 1;
                }
            }
        }
        assert!(checked >= 58, "{checked}");
        check(&document, &document["components"]["responses"]["Error"]["content"][JSON]["schema"], "Error");
    }

    #[test]
    fn every_route_is_described_once() {
        let (document, mut ids) = (document(), BTreeSet::new());
        for route in ROUTES.iter() {
            let is_socket = ["rooms", "watches", "consume", "replica"].contains(&route.id);
            let items = &document[if is_socket { "x-websockets" } else { "paths" }];
            let operation = &items[route.path][route.method.to_ascii_lowercase()];
            assert!(operation["operationId"] == route.id && ids.insert(route.id), "{}", route.id);
            assert!(
                !route.tag.is_empty() && !route.summary.is_empty() && !route.responses.is_empty(),
                "{}",
                route.id
            );
            assert!(
                operation["parameters"].as_array().unwrap().iter().all(|it| it["description"] != ""),
                "{}",
                route.id
            );
            assert_eq!(DESCRIPTION.contains(&format!("`{}`", route.path)), is_socket, "{}", route.id);
        }
    }

    #[test]
    fn requests_derive_from_the_arguments_of_the_command() {
        let document = document();
        let body = &document["paths"]["/v1/tables"]["post"]["requestBody"]["content"][JSON]["schema"];
        let fields = &body["properties"];
        assert_eq!((&body["required"], &fields["timeout"]), (&json!(["name"]), &Json::Null));
        assert_eq!(fields["policy"]["enum"], json!(["strict", "degraded"]));
        assert_eq!(
            (&fields["replicas"]["type"], &fields["replicas"]["maximum"]),
            (&json!("integer"), &json!(7))
        );
        assert_eq!(
            (&fields["split_size"]["type"], &fields["split_at"]["type"]),
            (&json!("string"), &json!("array"))
        );
        let running = &document["paths"]["/v1/jobs"]["get"]["parameters"][0];
        assert_eq!((&running["name"], &running["schema"]["type"]), (&json!("running"), &json!("boolean")));
        assert_eq!(document["paths"]["/v1/tables/{table}:purge"]["post"]["requestBody"], Json::Null);
        assert_eq!(document["paths"]["/v1/jobs/{id}:cancel"]["post"]["requestBody"]["required"], false);
    }
}
