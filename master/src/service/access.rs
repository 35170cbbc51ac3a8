//! `AccessService`: access tokens. The group has only the hashes of their secrets; each secret goes to its
//! caller once.

use super::Shared;
use super::answers::{unexpected, within};
use crate::limits::{ADMIN_TIMEOUT, SETTLE_POLL, TOKENS_CONFIRMED_TIMEOUT};
use crate::{issuer_keys, jwks};
use ebla_kernel::access::Grant;
use ebla_kernel::ids::{AccessTokenId, ServerId};
use ebla_kernel::meta::{
    AccessToken, ClusterId, Command, Issuer, IssuerKey, NewAccessToken, Rejection, Reply, SecretHash,
};
use ebla_proto::access::wire::{grants, limits, limits_change, token_to_wire};
use ebla_proto::access::{Caller, Mode, Secret, random_secret};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::access_service_server::AccessService;
use ebla_proto::v1::{
    CreateTokenRequest, CreateTokenResponse, DescribeTokenRequest, DescribeTokenResponse, IdentityProvider,
    LimitTokenRequest, LimitTokenResponse, ListTokensRequest, ListTokensResponse, RevokeTokenRequest,
    RevokeTokenResponse, RotateTokenRequest, RotateTokenResponse, SetTokenKeysRequest, SetTokenKeysResponse,
};
use std::time::Instant;
use tonic::{Request, Response, Status};

/// The service.
pub(crate) struct Tokens {
    pub shared: Shared,
}

impl Tokens {
    pub(super) async fn create(
        &self,
        mut request: CreateTokenRequest,
    ) -> Result<CreateTokenResponse, ApiError> {
        if let Some(provider) = request.provider.take() {
            return self.create_for_jwts(request, provider).await;
        }
        let secret = if request.certificate { None } else { Some(new_secret()?) };
        let (bytes, secret) = secret.unzip();
        let token = self.prepare(request, secret).await?;
        let token = self.propose(Command::CreateAccessToken { token: Box::new(token) }).await?;
        Ok(CreateTokenResponse {
            token: Some(token_to_wire(&token)),
            secret: bytes.map(|bytes| self.text(token.id, bytes)).transpose()?.unwrap_or_default(),
            unconfirmed_server_ids: self.unconfirmed().await,
        })
    }

    async fn create_for_jwts(
        &self,
        mut token: CreateTokenRequest,
        provider: IdentityProvider,
    ) -> Result<CreateTokenResponse, ApiError> {
        token.rights = token.rights.iter().map(|right| Grant::stored_form(right)).collect();
        if token.certificate {
            return Err(ApiError::new(
                Reason::BadRequest,
                "a token accepts JWTs or a certificate: choose one",
            ));
        }
        let token = Box::new(self.prepare(token, None).await?);
        let (keys, url) = self.keys(provider.keys).await?;
        let issuer = Issuer { name: provider.issuer, audience: provider.audience, keys, jwks_url: None };
        let command = match url {
            Some(url) => Command::CreateJwksToken { token, issuer, url },
            None => Command::CreateJwtToken { token, issuer },
        };
        let token = self.propose(command).await?;
        let unconfirmed_server_ids = self.unconfirmed().await;
        Ok(CreateTokenResponse {
            token: Some(token_to_wire(&token)),
            secret: String::new(),
            unconfirmed_server_ids,
        })
    }

    /// The keys of a request, and their URL if it has given that.
    async fn keys(&self, given: String) -> Result<(Vec<IssuerKey>, Option<String>), ApiError> {
        if Issuer::is_url(&given) {
            return Ok((jwks::fetch(&given).await?, Some(given)));
        }
        Ok((issuer_keys::parse(&given)?, None))
    }

    async fn prepare(
        &self,
        request: CreateTokenRequest,
        secret: Option<SecretHash>,
    ) -> Result<NewAccessToken, ApiError> {
        let grants = grants(&request.rights)?;
        self.shared.confirm_leading().await?;
        self.refuse_unchecked()?;
        let time_ms = self.shared.now_ms();
        let expires_ms = (request.ttl_ms > 0).then(|| time_ms.saturating_add(request.ttl_ms));
        let limits = limits(request.limits);
        Ok(NewAccessToken { name: request.name, grants, secret, expires_ms, time_ms, limits })
    }

    /// A token that no server checks would only seem to limit its holder.
    fn refuse_unchecked(&self) -> Result<(), ApiError> {
        if self.shared.access.gate.mode() != Mode::Off {
            return Ok(());
        }
        let hint = "this cluster checks no access tokens, so a token would limit nobody: restart it with --auth \
                    required, or with --auth optional while you give tokens to its clients";
        Err(ApiError::new(Reason::BadRequest, hint))
    }

    async fn set_keys(&self, request: SetTokenKeysRequest) -> Result<SetTokenKeysResponse, ApiError> {
        self.shared.confirm_leading().await?;
        let command = match self.keys(request.keys).await? {
            (keys, Some(url)) => Command::SetFetchedKeys { name: request.name, url, keys, is_refresh: false },
            (keys, None) => Command::SetTokenKeys { name: request.name, keys },
        };
        let token = self.propose(command).await?;
        let unconfirmed_server_ids = self.unconfirmed().await;
        Ok(SetTokenKeysResponse { token: Some(token_to_wire(&token)), unconfirmed_server_ids })
    }

    async fn list(&self) -> Result<ListTokensResponse, ApiError> {
        self.shared.confirm_leading().await?;
        let state = self.shared.raft.view().state();
        Ok(ListTokensResponse { tokens: state.access_tokens().iter().map(token_to_wire).collect() })
    }

    async fn describe(&self, name: &str) -> Result<DescribeTokenResponse, ApiError> {
        self.shared.confirm_leading().await?;
        let state = self.shared.raft.view().state();
        let token = state.access_tokens().named(name);
        let token = token.ok_or_else(|| Rejection::NoAccessToken(name.to_owned()))?;
        Ok(DescribeTokenResponse { token: Some(token_to_wire(token)) })
    }

    pub(super) async fn revoke(&self, request: RevokeTokenRequest) -> Result<RevokeTokenResponse, ApiError> {
        self.shared.confirm_leading().await?;
        let token = self.propose(Command::RevokeAccessToken { name: request.name }).await?;
        let unconfirmed_server_ids = self.unconfirmed().await;
        Ok(RevokeTokenResponse { token: Some(token_to_wire(&token)), unconfirmed_server_ids })
    }

    pub(super) async fn rotate(&self, request: RotateTokenRequest) -> Result<RotateTokenResponse, ApiError> {
        self.shared.confirm_leading().await?;
        self.refuse_unchecked()?;
        let (bytes, secret) = new_secret()?;
        let former_until_ms = self.shared.now_ms().saturating_add(request.former_ttl_ms);
        let command = Command::RotateAccessToken { name: request.name, secret, former_until_ms };
        let token = self.propose(command).await?;
        Ok(RotateTokenResponse {
            token: Some(token_to_wire(&token)),
            secret: self.text(token.id, bytes)?,
            unconfirmed_server_ids: self.unconfirmed().await,
        })
    }

    async fn limit(&self, request: LimitTokenRequest) -> Result<LimitTokenResponse, ApiError> {
        self.shared.confirm_leading().await?;
        let change = limits_change(&request);
        let token = self.propose(Command::LimitAccessToken { name: request.name, change }).await?;
        let unconfirmed_server_ids = self.unconfirmed().await;
        Ok(LimitTokenResponse { token: Some(token_to_wire(&token)), unconfirmed_server_ids })
    }

    async fn propose(&self, command: Command) -> Result<AccessToken, ApiError> {
        match self.shared.propose(command).await? {
            Reply::AccessToken(token) => {
                self.shared.access.catch_up(self.shared.raft.view());
                Ok(*token)
            }
            other => Err(unexpected(&other)),
        }
    }

    /// What the holder of a token gets.
    fn text(&self, id: AccessTokenId, secret: [u8; 32]) -> Result<String, ApiError> {
        let cluster: Option<ClusterId> = self.shared.raft.view().state().cluster_id();
        let cluster = cluster.ok_or_else(|| {
            ApiError::new(Reason::Unavailable, "the cluster is not formed yet: start all masters")
        })?;
        Ok(Secret::new(cluster, id, secret).to_string())
    }

    /// Servers that have not written the present tokens down. Those that are connected get a moment.
    async fn unconfirmed(&self) -> Vec<u64> {
        let begun = Instant::now();
        loop {
            let open: Vec<ServerId> = {
                let state = self.shared.raft.view().state();
                let version = state.access_tokens().version();
                let is_open = |server: &ServerId| !self.shared.access.is_confirmed(*server, version);
                state.servers().map(|server| server.id).filter(is_open).collect()
            };
            let may_confirm = open.iter().any(|server| self.shared.liveness.health(*server).connected);
            if !may_confirm || begun.elapsed() > TOKENS_CONFIRMED_TIMEOUT {
                return open.into_iter().map(|server| server.0).collect();
            }
            tokio::time::sleep(SETTLE_POLL).await;
        }
    }
}

fn new_secret() -> Result<([u8; 32], SecretHash), ApiError> {
    let hint = "the leading master's random number generator failed: try again";
    random_secret().ok_or_else(|| ApiError::new(Reason::Internal, hint))
}

/// The request, and its token for the audit log.
fn noted<T>(request: Request<T>, name: fn(&T) -> &str) -> Result<T, ApiError> {
    let caller = Caller::of(&request)?;
    let request = request.into_inner();
    caller.note(|| format!("token {}", name(&request)));
    Ok(request)
}

#[ebla_service::service]
impl AccessService for Tokens {
    async fn create_token(
        &self,
        request: Request<CreateTokenRequest>,
    ) -> Result<Response<CreateTokenResponse>, Status> {
        within(ADMIN_TIMEOUT, self.create(noted(request, |token| &token.name)?)).await
    }

    async fn set_token_keys(
        &self,
        request: Request<SetTokenKeysRequest>,
    ) -> Result<Response<SetTokenKeysResponse>, Status> {
        within(ADMIN_TIMEOUT, self.set_keys(noted(request, |token| &token.name)?)).await
    }

    async fn list_tokens(
        &self,
        _: Request<ListTokensRequest>,
    ) -> Result<Response<ListTokensResponse>, Status> {
        within(ADMIN_TIMEOUT, self.list()).await
    }

    async fn describe_token(
        &self,
        request: Request<DescribeTokenRequest>,
    ) -> Result<Response<DescribeTokenResponse>, Status> {
        within(ADMIN_TIMEOUT, self.describe(&request.get_ref().name)).await
    }

    async fn revoke_token(
        &self,
        request: Request<RevokeTokenRequest>,
    ) -> Result<Response<RevokeTokenResponse>, Status> {
        within(ADMIN_TIMEOUT, self.revoke(noted(request, |token| &token.name)?)).await
    }

    async fn rotate_token(
        &self,
        request: Request<RotateTokenRequest>,
    ) -> Result<Response<RotateTokenResponse>, Status> {
        within(ADMIN_TIMEOUT, self.rotate(noted(request, |token| &token.name)?)).await
    }

    async fn limit_token(
        &self,
        request: Request<LimitTokenRequest>,
    ) -> Result<Response<LimitTokenResponse>, Status> {
        within(ADMIN_TIMEOUT, self.limit(noted(request, |token| &token.name)?)).await
    }
}
