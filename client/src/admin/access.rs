//! Access tokens, as operators ask for them.

use crate::admin::{Admin, incomplete};
use crate::error::Error;
use crate::limits::MESSAGE_BYTES_MAX;
use crate::retries::Kind;
use ebla_proto::access::Line;
use ebla_proto::clock::whole_ms;
use ebla_proto::v1;
use ebla_proto::v1::access_service_client::AccessServiceClient;
use ebla_proto::v1::check_job_request::Job;
use std::time::Duration;
use tonic::{Response, Status};

impl Admin {
    /// Creates an access token with at least one right, such as `read,write orders`. Only this answer has its secret.
    /// A token for a certificate or an identity provider has none.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a name that is taken and for what is no right, `LIMIT_REACHED`, `UNAVAILABLE` and
    /// what a master reports.
    pub async fn create_token(
        &self,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Error> {
        self.end_dry_run(Job::CreateToken(request.clone())).await?;
        let call = |line: Line| async {
            if request.provider.is_some() {
                self.refuse_previous_release(&line).await?;
            }
            tokens(line).create_token(request.clone()).await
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
    ) -> Result<v1::CreateTokenResponse, Error> {
        let [issuer, audience, keys] = [issuer, audience, keys].map(str::to_owned);
        let provider = Some(v1::IdentityProvider { issuer, audience, keys });
        self.create_token(v1::CreateTokenRequest { provider, ..token }).await
    }

    /// Replaces the keys of a token for JSON Web Tokens. Streams end if the key of their JWT is removed.
    ///
    /// # Errors
    /// `BAD_REQUEST` for unusable keys, `RECORD_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn set_token_keys(&self, name: &str, keys: &str) -> Result<v1::SetTokenKeysResponse, Error> {
        let request = v1::SetTokenKeysRequest { name: name.to_owned(), keys: keys.to_owned() };
        let call = |line| async { tokens(line).set_token_keys(request.clone()).await };
        self.change(name, call).await
    }

    /// Every access token, without its secret.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn list_tokens(&self) -> Result<Vec<v1::AccessToken>, Error> {
        let call = |line| async move { tokens(line).list_tokens(v1::ListTokensRequest {}).await };
        Ok(self.ask(call).await?.tokens)
    }

    /// One access token, without its secret.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn describe_token(&self, name: &str) -> Result<v1::AccessToken, Error> {
        let request = v1::DescribeTokenRequest { name: name.to_owned() };
        let call = |line| async { tokens(line).describe_token(request.clone()).await };
        let described = self.ask(call).await?;
        described.token.ok_or_else(|| incomplete("token"))
    }

    /// Revokes an access token: servers refuse it from now on, and end the streams that were opened with it.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn revoke_token(&self, name: &str) -> Result<v1::RevokeTokenResponse, Error> {
        let request = v1::RevokeTokenRequest { name: name.to_owned() };
        self.end_dry_run(Job::RevokeToken(request.clone())).await?;
        let call = |line| async { tokens(line).revoke_token(request.clone()).await };
        self.change(name, call).await
    }

    /// Gives an access token another secret, which only this answer has. The present one is accepted for
    /// `former` longer.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn rotate_token(&self, name: &str, former: Duration) -> Result<v1::RotateTokenResponse, Error> {
        let former_ttl_ms = whole_ms(former);
        let request = v1::RotateTokenRequest { name: name.to_owned(), former_ttl_ms };
        self.end_dry_run(Job::RotateToken(request.clone())).await?;
        let call = |line| async { tokens(line).rotate_token(request.clone()).await };
        self.change(name, call).await
    }

    /// Changes the limits of an access token. A limit without a number stays as it is, and 0 removes it.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn limit_token(&self, request: v1::LimitTokenRequest) -> Result<v1::LimitTokenResponse, Error> {
        let call = |line| async { tokens(line).limit_token(request.clone()).await };
        self.change(&request.name, call).await
    }

    /// Changes a token. Of a change whose first answer was lost, the second one may speak.
    async fn change<T, F>(&self, name: &str, call: impl Fn(Line) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut lost = false;
        let kind = Kind::Change(self.client.timeout);
        let changed = self.client.at_master(kind, &mut lost, call).await;
        changed.map_err(|error| match lost {
            true => error.context(format!("an answer was lost, see `ebla token describe {name}`")),
            false => error,
        })
    }
}

fn tokens(line: Line) -> AccessServiceClient<Line> {
    AccessServiceClient::new(line).max_decoding_message_size(MESSAGE_BYTES_MAX)
}
