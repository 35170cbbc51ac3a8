//! The declaration of a route: what the router and the OpenAPI document need to know about it.

use super::dry_run::{self, Checked, OrDryRun};
use super::fields;
use super::handler::{Handler, Returns};
use crate::output::Notation;
use clap::{ArgMatches, Args, Command};
use ebla_client::{Admin, Client};
use futures::future::{BoxFuture, FutureExt as _, TryFutureExt as _};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Value as Json, json};

/// The media type of typed bodies.
pub const JSON: &str = "application/json";

/// What every call needs, whether a command or a request makes it.
pub struct Context {
    /// Has the caller's token.
    pub client: Client,
    /// How bytes are written in arguments and answers.
    pub notation: Notation,
    /// The caller's name in the cluster's records.
    pub caller: String,
}

impl Context {
    /// The client's administrative calls.
    pub fn admin(&self) -> Admin {
        self.client.admin()
    }
}

/// A method and a path, with what is sent there and what comes back.
pub struct Route {
    pub method: &'static str,
    /// Parameters stand in braces.
    pub path: &'static str,
    /// The `operationId`. Generated clients name their functions after it, so it never changes.
    pub id: &'static str,
    pub tag: &'static str,
    pub summary: &'static str,
    pub target: Target,
    pub parameters: Vec<Parameter>,
    pub body: Option<Body>,
    pub responses: Vec<Response>,
    /// Error statuses besides 400, 401 and 403.
    pub errors: Vec<u16>,
    /// It needs no token, because it reveals nothing about the cluster and changes nothing.
    pub is_public: bool,
    /// The answer contains a secret, so no cache may store it.
    pub has_secret: bool,
}

/// What serves a route.
pub enum Target {
    /// A function that a command calls too.
    Call(Box<Call>),
    /// A handler in `http/`.
    Http(Handler),
}

/// An operation's function, with its types erased.
pub struct Call {
    /// Its arguments.
    pub command: Command,
    /// The fields that the parameters of the path fill, in order.
    pub path_fields: Vec<String>,
    /// Takes arguments that `command` has parsed, and returns the answer as JSON text.
    pub run: Box<dyn Fn(Context, ArgMatches) -> Running + Send + Sync>,
}

type Running = BoxFuture<'static, anyhow::Result<String>>;

/// An `async fn(&Context, &A) -> anyhow::Result<R>`. Unlike `AsyncFn`, it can require a `Send` future.
pub trait Function<'a, A: 'a, R>: Fn(&'a Context, &'a A) -> Self::Future {
    type Future: Future<Output = anyhow::Result<R>> + Send;
}

impl<'a, A: 'a, R, F, T> Function<'a, A, R> for F
where
    F: Fn(&'a Context, &'a A) -> T,
    T: Future<Output = anyhow::Result<R>> + Send,
{
    type Future = T;
}

/// Where a request has a parameter.
#[derive(Serialize, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Location {
    Path,
    Query,
    Header,
}

/// A parameter, in the form of OpenAPI.
#[derive(Serialize)]
pub struct Parameter {
    pub name: String,
    #[serde(rename = "in")]
    pub location: Location,
    pub required: bool,
    pub description: String,
    pub schema: Json,
}

impl Parameter {
    /// A string. It is optional, except in the path.
    pub fn new(location: Location, name: &str, description: &str) -> Self {
        let (required, schema) = (location == Location::Path, json!({ "type": "string" }));
        Self { name: name.to_owned(), location, required, description: description.to_owned(), schema }
    }

    /// An optional string in the query.
    pub fn query(name: &str, description: &str) -> Self {
        Self::new(Location::Query, name, description)
    }

    /// `true` or `false` in the query.
    pub fn switch(name: &str, description: &str) -> Self {
        Self::query(name, description).with(json!({ "type": "boolean", "default": false }))
    }

    /// The query parameter `limit`.
    pub fn limit(description: &str) -> Self {
        Self::query("limit", description).range(1, u64::MAX)
    }

    /// Makes it an integer between inclusive bounds.
    pub fn range(self, min: u64, max: u64) -> Self {
        self.with(json!({ "type": "integer", "minimum": min, "maximum": max }))
    }

    /// Restricts it to a regular expression.
    pub fn pattern(self, pattern: &str) -> Self {
        self.with(json!({ "pattern": pattern }))
    }

    /// Adds keywords to its schema.
    pub fn with(mut self, keywords: Json) -> Self {
        merge(&mut self.schema, keywords);
        self
    }

    /// Makes it required.
    pub fn required(self) -> Self {
        Self { required: true, ..self }
    }
}

/// The body of a request.
pub struct Body {
    pub description: &'static str,
    pub is_required: bool,
    pub media_type: &'static str,
    pub schema: Json,
}

impl Body {
    /// Optional bytes of a media type.
    pub fn bytes(media_type: &'static str, description: &'static str) -> Self {
        Self { description, is_required: false, media_type, schema: json!({}) }
    }

    /// A required body.
    pub fn required(media_type: &'static str, description: &'static str, schema: Json) -> Self {
        Self { description, is_required: true, media_type, schema }
    }
}

/// Derives the schema of a type.
pub type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

/// The body of a response.
#[derive(Clone, Copy)]
pub enum Content {
    /// One JSON value.
    Json(SchemaOf),
    /// One JSON value per line.
    Lines(SchemaOf),
    /// Plain text.
    Text,
    /// Bytes of a media type.
    Bytes(&'static str),
}

/// A response whose body is not an error object.
pub struct Response {
    pub status: u16,
    pub description: &'static str,
    pub content: Vec<Content>,
    /// Names and descriptions.
    pub headers: Vec<(&'static str, &'static str)>,
}

impl Route {
    /// An operation at an `address` such as `GET /v1/jobs/{id}`. Arguments that the path does not fill are the
    /// JSON body of a `POST`, and otherwise the query.
    pub fn call<A, R, F>(address: &'static str, id: &'static str, function: F) -> Self
    where
        A: Args + Send + Sync + 'static,
        R: Serialize + JsonSchema + 'static,
        F: for<'a> Function<'a, A, R> + Copy + Send + Sync + 'static,
    {
        let run = move |context: Context, matches: ArgMatches| -> Running {
            Box::pin(async move {
                check_table(&matches)?;
                let args = A::from_arg_matches(&matches)?;
                let answer = function(&context, &args).await?;
                Ok(serde_json::to_string(&answer)?)
            })
        };
        let command = A::augment_args(Command::new("request").no_binary_name(true).disable_help_flag(true));
        // The server's environment is no part of a request.
        let command = command.mut_args(|arg| arg.env(None::<&'static str>));
        let call = Call { command, path_fields: Vec::new(), run: Box::new(run) };
        let content = Content::Json(SchemaGenerator::subschema_for::<R>);
        Self::of_call(address, id, call).responds(200, "Success.", &[content])
    }

    /// As [`Self::call`], for an operation that changes the cluster. It also takes `dry_run`.
    pub fn change<A, R, F>(address: &'static str, id: &'static str, function: F) -> Self
    where
        A: Args + Send + Sync + 'static,
        R: Serialize + JsonSchema + Send + 'static,
        F: for<'a> Function<'a, A, R> + Copy + Send + Sync + 'static,
    {
        Self::call::<Checked<A>, OrDryRun<R>, _>(address, id, checked(function))
    }

    fn of_call(address: &'static str, id: &'static str, mut call: Call) -> Self {
        call.path_fields = fields::of_path(&call.command, path_parameters(address));
        let (parameters, body) = match address.starts_with("POST ") {
            true => (Vec::new(), fields::body(&call)),
            false => (fields::query(&call), None),
        };
        let route = Self { parameters, body, ..Self::new(address, id, Target::Call(Box::new(call))) };
        if route.method == "GET" { route } else { route.errors(&[409]) }
    }

    /// A route whose handler answers with the JSON of a `T`.
    pub fn json<T: JsonSchema>(
        address: &'static str,
        id: &'static str,
        handler: fn(Returns<T>) -> Handler,
    ) -> Self {
        let content = Content::Json(SchemaGenerator::subschema_for::<T>);
        Self::http(address, id, handler(Returns::new())).responds(200, "Success.", &[content])
    }

    /// A route whose handler answers with a line of JSON for each `T`.
    pub fn lines<T: JsonSchema>(
        address: &'static str,
        id: &'static str,
        handler: fn(Returns<T>) -> Handler,
    ) -> Self {
        let description =
            "One JSON object per line. The last line has only `next`: the URL of the next page, or null.";
        let content = Content::Lines(SchemaGenerator::subschema_for::<T>);
        Self::http(address, id, handler(Returns::new())).responds(200, description, &[content])
    }

    /// A route whose handler does not answer with JSON. [`Self::responds`] declares its responses.
    pub fn http(address: &'static str, id: &'static str, handler: Handler) -> Self {
        Self::new(address, id, Target::Http(handler))
    }

    fn new(address: &'static str, id: &'static str, target: Target) -> Self {
        let (method, path) = address.split_once(' ').expect("an address is a method and a path");
        Self {
            method,
            path,
            id,
            tag: "",
            summary: "",
            target,
            parameters: Vec::new(),
            body: None,
            responses: Vec::new(),
            errors: if path.contains('{') { vec![404] } else { Vec::new() },
            is_public: false,
            has_secret: false,
        }
    }

    /// Sets its tag and summary.
    pub fn about(self, tag: &'static str, summary: &'static str) -> Self {
        Self { tag, summary, ..self }
    }

    /// Adds parameters. One in the path replaces the usual description of its name.
    pub fn takes(mut self, parameters: impl IntoIterator<Item = Parameter>) -> Self {
        self.parameters.extend(parameters);
        self
    }

    /// Sets the body of the request.
    pub fn body(self, body: Body) -> Self {
        Self { body: Some(body), ..self }
    }

    /// Documents that the body may be left out.
    pub fn optional_body(self) -> Self {
        Self { body: self.body.map(|body| Body { is_required: false, ..body }), ..self }
    }

    /// Adds keywords to the schema of the body, for rules that span fields.
    pub fn body_with(mut self, keywords: Json) -> Self {
        merge(&mut self.body.as_mut().expect("the route has a body").schema, keywords);
        self
    }

    /// Adds keywords to the schema of a field: `clap` does not reveal what a parser accepts. Null removes one.
    pub fn field(mut self, name: &str, keywords: Json) -> Self {
        let in_body = self.body.as_mut().and_then(|body| body.schema["properties"].get_mut(name));
        let in_query = self.parameters.iter_mut().find(|parameter| parameter.name == name);
        let schema = in_body.or(in_query.map(|parameter| &mut parameter.schema));
        merge(schema.expect("the arguments have this field"), keywords);
        self
    }

    /// Documents the inclusive bounds of an integer field.
    pub fn range(self, name: &str, min: u64, max: u64) -> Self {
        self.field(name, json!({ "minimum": min, "maximum": max }))
    }

    /// Adds a response.
    pub fn responds(mut self, status: u16, description: &'static str, content: &[Content]) -> Self {
        self.responses.push(Response { status, description, content: content.to_vec(), headers: Vec::new() });
        self
    }

    /// Adds a response with the same body as the last one.
    pub fn or_status(self, status: u16, description: &'static str) -> Self {
        let content = self.responses.last().map(|last| last.content.clone()).unwrap_or_default();
        self.responds(status, description, &content)
    }

    /// Adds a header to the last response.
    pub fn header(mut self, name: &'static str, description: &'static str) -> Self {
        self.responses.last_mut().expect("the route has a response").headers.push((name, description));
        self
    }

    /// Adds error statuses.
    pub fn errors(mut self, statuses: &[u16]) -> Self {
        self.errors.extend(statuses);
        self
    }

    /// Serves it without a token. It looks nothing up, so it never answers 404.
    pub fn public(self) -> Self {
        Self { is_public: true, errors: Vec::new(), ..self }
    }

    /// Keeps its answer out of caches.
    pub fn secret(self) -> Self {
        Self { has_secret: true, ..self }
    }
}

/// Lets an operation take `--dry-run`.
fn checked<A, R, F>(
    function: F,
) -> impl for<'a> Fn(&'a Context, &'a Checked<A>) -> BoxFuture<'a, anyhow::Result<OrDryRun<R>>> + Copy
where
    A: Args + Sync + 'static,
    R: Send + 'static,
    F: for<'a> Function<'a, A, R> + Copy + Send + 'static,
{
    move |context, checked| {
        let running = Box::pin(function(context, &checked.args));
        match checked.dry_run {
            true => dry_run::check(running).map_ok(OrDryRun::DryRun).boxed(),
            false => running.map_ok(OrDryRun::Done).boxed(),
        }
    }
}

/// The names in the braces of a path.
pub fn path_parameters(path: &str) -> impl Iterator<Item = &str> {
    path.split(['{', '}']).skip(1).step_by(2)
}

fn merge(schema: &mut Json, keywords: Json) {
    if let (Json::Object(schema), Json::Object(keywords)) = (schema, keywords) {
        schema.extend(keywords);
        schema.retain(|_, value| !value.is_null());
    }
}

/// Refuses a database or a schema as the argument `table`. Operations that take one as a whole call it `name` or `tables`.
pub fn check_table(matches: &ArgMatches) -> Result<(), ebla_client::Error> {
    let table = matches.try_get_one::<String>("table").ok().flatten();
    table.map_or(Ok(()), |name| ebla_proto::definition::refuse_namespace(name))?;
    matches.subcommand().map_or(Ok(()), |(_, inner)| check_table(inner))
}
