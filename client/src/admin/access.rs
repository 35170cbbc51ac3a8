//! Access tokens, as operators ask for them.

use crate::admin::{Admin, Kind, incomplete};
use crate::error::Error;
use crate::limits::MESSAGE_BYTES_MAX;
use ebla_proto::access::Line;
use ebla_proto::clock::whole_ms;
use ebla_proto::v1;
use ebla_proto::v1::access_service_client::AccessServiceClient;
use std::time::Duration;
use tonic::{Response, Status};

type Tokens = AccessServiceClient<Line>;

impl Admin {
    /// Creates an access token with at least one right, such as `read,write orders`. Only this answer has
    /// its secret. Without a time to live it is valid until it is revoked.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a name that is taken and for what is no right, `LIMIT_REACHED`, `UNAVAILABLE` and
    /// what a master reports.
    pub async fn create_token(
        &self,
        name: &str,
        rights: Vec<String>,
        ttl: Option<Duration>,
    ) -> Result<v1::CreateTokenResponse, Error> {
        self.create_token_as(new_token(name, rights, ttl)).await
    }

    /// Creates an access token without a secret: its rights belong to the holder of a client certificate with
    /// this name.
    ///
    /// # Errors
    /// As [`Self::create_token`].
    pub async fn create_certificate_token(
        &self,
        name: &str,
        rights: Vec<String>,
        ttl: Option<Duration>,
    ) -> Result<v1::CreateTokenResponse, Error> {
        let request = v1::CreateTokenRequest { certificate: true, ..new_token(name, rights, ttl) };
        self.create_token_as(request).await
    }

    /// Creates an access token with all that a request may ask for, such as limits.
    ///
    /// # Errors
    /// As [`Self::create_token`].
    pub async fn create_token_as(
        &self,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Error> {
        let call = |mut tokens: Tokens| {
            let request = request.clone();
            async move { tokens.create_token(request).await }
        };
        self.change(&request.name, call).await
    }

    /// Creates an access token for all users of an identity provider, who present JSON Web Tokens with this issuer
    /// and audience. `keys` is the text of a JWKS or PEM file, or the URL of a JWKS. In the rights, `{CLAIM}` stands for each
    /// value of that claim.
    ///
    /// # Errors
    /// As [`Self::create_token`]; `BAD_REQUEST` also for unusable keys, and for `operate` or `admin`.
    pub async fn create_jwt_token(
        &self,
        token: v1::CreateTokenRequest,
        issuer: &str,
        audience: &str,
        keys: &str,
    ) -> Result<v1::CreateJwtTokenResponse, Error> {
        let call = |mut tokens: Tokens| {
            let [issuer, audience, keys] = [issuer, audience, keys].map(str::to_owned);
            let request = v1::CreateJwtTokenRequest { token: Some(token.clone()), issuer, audience, keys };
            async move { tokens.create_jwt_token(request).await }
        };
        self.change(&token.name, call).await
    }

    /// Replaces the keys of a token for JSON Web Tokens. Streams end if the key of their JWT is removed.
    ///
    /// # Errors
    /// `BAD_REQUEST` for unusable keys, `RECORD_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn set_token_keys(&self, name: &str, keys: &str) -> Result<v1::SetTokenKeysResponse, Error> {
        let call = |mut tokens: Tokens| {
            let request = v1::SetTokenKeysRequest { name: name.to_owned(), keys: keys.to_owned() };
            async move { tokens.set_token_keys(request).await }
        };
        self.change(name, call).await
    }

    /// Every access token, without its secret.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn list_tokens(&self) -> Result<Vec<v1::AccessToken>, Error> {
        let call = |line| async move { tokens(line).list_tokens(v1::ListTokensRequest {}).await };
        Ok(self.call_leader(Kind::Question, &mut false, call).await?.tokens)
    }

    /// One access token, without its secret.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn describe_token(&self, name: &str) -> Result<v1::AccessToken, Error> {
        let call = |line| {
            let request = v1::DescribeTokenRequest { name: name.to_owned() };
            async move { tokens(line).describe_token(request).await }
        };
        let described = self.call_leader(Kind::Question, &mut false, call).await?;
        described.token.ok_or_else(|| incomplete("token"))
    }

    /// Revokes an access token: servers refuse it from now on, and end the streams that were opened with it.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn revoke_token(&self, name: &str) -> Result<v1::RevokeTokenResponse, Error> {
        let call = |mut tokens: Tokens| {
            let request = v1::RevokeTokenRequest { name: name.to_owned() };
            async move { tokens.revoke_token(request).await }
        };
        self.change(name, call).await
    }

    /// Gives an access token another secret, which only this answer has. The present one is accepted for
    /// `former` longer.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn rotate_token(&self, name: &str, former: Duration) -> Result<v1::RotateTokenResponse, Error> {
        let former_ttl_ms = whole_ms(former);
        let call = |mut tokens: Tokens| {
            let request = v1::RotateTokenRequest { name: name.to_owned(), former_ttl_ms };
            async move { tokens.rotate_token(request).await }
        };
        self.change(name, call).await
    }

    /// Changes the limits of an access token. A limit without a number stays as it is, and 0 removes it.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn limit_token(&self, request: v1::LimitTokenRequest) -> Result<v1::LimitTokenResponse, Error> {
        let call = |mut tokens: Tokens| {
            let request = request.clone();
            async move { tokens.limit_token(request).await }
        };
        self.change(&request.name, call).await
    }

    /// Changes a token. Of a change whose first answer was lost, the second one may speak.
    async fn change<T, F>(&self, name: &str, call: impl Fn(Tokens) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut lost = false;
        let kind = Kind::Change(self.client.timeout);
        let changed = self.call_leader(kind, &mut lost, |line| call(tokens(line))).await;
        changed.map_err(|error| match lost {
            true => error.context(format!("an answer was lost, see `ebla token describe {name}`")),
            false => error,
        })
    }
}

fn new_token(name: &str, rights: Vec<String>, ttl: Option<Duration>) -> v1::CreateTokenRequest {
    let ttl_ms = ttl.map_or(0, whole_ms);
    v1::CreateTokenRequest { name: name.to_owned(), rights, ttl_ms, ..v1::CreateTokenRequest::default() }
}

fn tokens(line: Line) -> Tokens {
    AccessServiceClient::new(line).max_decoding_message_size(MESSAGE_BYTES_MAX)
}
