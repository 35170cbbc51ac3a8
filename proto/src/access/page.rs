//! The HTTP port: pages that need the right of a call, which the audit log has as that call, and callers for
//! whom the HTTP server makes calls.

use super::caller::Caller;
use super::calls::Call;
use super::gate::{Gate, Peer, Shown};
use super::layer::bearer;
use crate::error::{ApiError, Reason};
use std::net::SocketAddr;
use tonic::codegen::http::HeaderMap;

/// A call that needs a token, whatever it allows.
const ANY_TOKEN: &str = "/ebla.v1.AdminService/ListTables";

impl Gate {
    /// Lets in who may make the call of this path. The headers of the request have the token.
    ///
    /// # Errors
    /// As the call: `UNAUTHENTICATED`, `PERMISSION_DENIED` or `RATE_LIMITED`.
    pub async fn admit_page(
        &self,
        path: &str,
        headers: &HeaderMap,
        address: SocketAddr,
    ) -> Result<(), ApiError> {
        let (call, caller) = self.admit_as(path, headers, address).await?;
        caller.count_call()?;
        if call.is_act {
            caller.note_act("ok");
        }
        Ok(())
    }

    /// Lets in who shows a token that is accepted. What the token allows is decided by the calls that follow
    /// with it, and these count for its limits.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, and `UNAVAILABLE` while the server has not heard which tokens there are.
    pub async fn greet(&self, headers: &HeaderMap, address: SocketAddr) -> Result<(), ApiError> {
        self.admit_as(ANY_TOKEN, headers, address).await.map(|_| ())
    }

    /// As [`Self::greet`], for a connection that stays open until [`Caller::line_ended`].
    ///
    /// # Errors
    /// As [`Self::greet`].
    pub async fn caller(&self, headers: &HeaderMap, address: SocketAddr) -> Result<Caller, ApiError> {
        self.admit_as(ANY_TOKEN, headers, address).await.map(|(_, caller)| caller)
    }

    async fn admit_as(
        &self,
        path: &str,
        headers: &HeaderMap,
        address: SocketAddr,
    ) -> Result<(&'static Call, Caller), ApiError> {
        let call = Call::find(path).ok_or_else(|| {
            ApiError::new(Reason::Internal, format!("there is no call {path}: report this as a bug"))
        })?;
        let peer = Peer { address: Some(address), ..Peer::default() };
        Ok((call, self.admit(call, Shown { token: bearer(headers), peer }).await?))
    }
}
