//! The hooks of `s3s`. It verifies the signature of a request, and then passes it to one custom route.

use crate::call::{Call, Query, decoded, parse_query, text};
use crate::error::{Failure, Result, refusal};
use crate::host::{Host, Hosts, PATH_STYLE};
use crate::limits::BUFFERED_BYTES_MAX;
use crate::reply::Reply;
use crate::{Credentials, Guard, LookUp, frames, region, route, signature};
use async_trait::async_trait;
use ebla_gateway::{Accounts, Budget};
use hyper::http::{Extensions, request::Parts};
use hyper::{HeaderMap, Method, Request, StatusCode, Uri};
use s3s::auth::{S3Auth, SecretKey};
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::route::S3Route;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::validation::NameValidation;
use s3s::{Body, S3, S3Request, S3Response, S3Result};
use std::sync::Arc;

pub(crate) struct Service {
    by_path: S3Service,
    by_host: S3Service,
    hooks: Hooks,
}

#[derive(Clone)]
struct Hooks {
    accounts: Arc<Accounts>,
    credentials: LookUp,
    hosts: Hosts,
    host_guard: Guard,
    page_guard: Guard,
    budget: Budget,
}

impl Service {
    pub fn new(
        accounts: Accounts,
        credentials: LookUp,
        domains: &[String],
        [host_guard, page_guard]: [Guard; 2],
    ) -> Self {
        let budget = Budget::new(BUFFERED_BYTES_MAX);
        let hooks = Hooks {
            accounts: Arc::new(accounts),
            credentials,
            hosts: Hosts::new(domains),
            host_guard,
            page_guard,
            budget,
        };
        let mut config = S3Config::default();
        // Every upload passes the custom route, and each call has its own limit.
        config.custom_route_max_body_size = None;
        // boto3 signs links with it. `signature::prepare` refuses it elsewhere.
        config.enable_sig_v2 = true;
        let config = Arc::new(StaticConfigProvider::new(Arc::new(config)));
        let builder = || {
            let mut builder = S3ServiceBuilder::new(hooks.clone());
            builder.set_config(config.clone());
            builder.set_auth(hooks.clone());
            builder.set_validation(hooks.clone());
            builder.set_route(hooks.clone());
            builder
        };
        let mut by_host = builder();
        by_host.set_host(hooks.hosts.clone());
        Self { by_path: builder().build(), by_host: by_host.build(), hooks }
    }

    pub async fn call(&self, mut head: Parts, body: Body) -> Result<Reply> {
        let mut query = parse_query(head.uri.query().unwrap_or_default())?;
        signature::prepare(&mut head, &mut query)?;
        region::normalize(&mut head, &self.hooks.credentials).await?;
        let s3s = if is_path_style(&query) { &self.by_path } else { &self.by_host };
        head.extensions.insert(query);
        let body = frames::bounded(&head.headers, body, &self.hooks.budget);
        let reply = s3s.call(Request::from_parts(head, body)).await;
        let (head, body) = reply
            .map_err(|error| refusal!(InternalError, "cannot write the response ({error:?}): try again"))?
            .into_parts();
        // `s3s` gives this error no message.
        if head.status == StatusCode::FORBIDDEN
            && body.bytes().is_some_and(|xml| xml.ends_with(b"SignatureDoesNotMatch</Code></Error>"))
        {
            return Err(refusal!(
                SignatureDoesNotMatch,
                "the signature is wrong: check the secret key, and that no proxy changes the request"
            ));
        }
        Ok(Reply { status: head.status, headers: head.headers, body })
    }
}

impl Hooks {
    async fn look_up(&self, access_key: &str) -> Result<Credentials> {
        (self.credentials)(access_key.to_owned()).await?.ok_or_else(unknown_key)
    }

    async fn run(&self, mut request: S3Request<Body>) -> Result<Reply> {
        let signer = request.credentials.ok_or_else(unknown_key)?;
        let Credentials { secret, token } = self.look_up(&signer.access_key).await?;
        // The name may belong to another token by now.
        if secret != signer.secret_key.expose() {
            return Err(unknown_key());
        }
        let path = decoded(request.uri.path().strip_prefix('/').unwrap_or_default())?;
        let query = request.extensions.remove().unwrap_or_default();
        let host = self.hosts.classify(text(&request.headers, "host").unwrap_or_default());
        if token.is_none() {
            (self.page_guard)(&request.headers).map_err(|message| refusal!(AccessDenied, "{message}"))?;
        }
        if token.is_none() && matches!(host, Host::Unknown(_)) {
            (self.host_guard)(&request.headers).map_err(|message| refusal!(AccessDenied, "{message}"))?;
        }
        let host = if is_path_style(&query) { Host::Port } else { host };
        let (bucket, key) = match &host {
            Host::Bucket(bucket) => (bucket.as_str(), path.as_str()),
            Host::Port | Host::Unknown(_) => path.split_once('/').unwrap_or((&path, "")),
        };
        let call = Call {
            client: self.accounts.of(token).get().await?,
            method: request.method,
            bucket_name: bucket.to_owned(),
            key: key.to_owned(),
            query,
            headers: request.headers,
            body: request.input,
            trailers: request.trailing_headers,
            budget: self.budget.clone(),
            reservation: None,
        };
        if let Host::Unknown(name) = &host {
            self.hosts.check_unknown(name, signer.access_key, &call).await?;
        }
        route::run(call).await
    }
}

fn is_path_style(query: &Query) -> bool {
    query.get("x-id").is_some_and(|id| id == PATH_STYLE)
}

fn unknown_key() -> Failure {
    refusal!(
        InvalidAccessKeyId,
        "the access key is unknown: use the name of a token from `ebla token create --s3`, or `ebla` if the cluster needs no tokens"
    )
}

impl S3 for Hooks {}

impl NameValidation for Hooks {
    fn validate_bucket_name(&self, name: &str) -> bool {
        ebla_kernel::meta::check_table_name(name).is_ok()
    }
}

#[async_trait]
impl S3Auth for Hooks {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        self.look_up(access_key).await.map(|known| known.secret.into()).map_err(|error| error.0)
    }
}

#[async_trait]
impl S3Route for Hooks {
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, _: &mut Extensions) -> bool {
        true
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let Reply { status, headers, body } = self.run(request).await.unwrap_or_else(Reply::from);
        Ok(S3Response { status: Some(status), ..S3Response::with_headers(body, headers) })
    }
}
