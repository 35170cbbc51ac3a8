//! Calls within the stream of another call. Each has its own token, and passes the gate as any call does.

use super::caller::Caller;
use super::calls::Call;
use super::gate::{Gate, Mode, Peer, Shown};
use super::layer::{bearer, let_in};
use super::limits::PAUSE_MAX;
use crate::error::{ApiError, Reason};
use tonic::Extensions;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderMap, HeaderValue};

/// The gate for the calls within one stream.
pub struct InnerCalls {
    gate: Gate,
    peer: Peer,
}

impl InnerCalls {
    /// For the stream of the request that has these extensions.
    #[must_use]
    pub fn new(gate: &Gate, extensions: &Extensions) -> Self {
        Self { gate: gate.clone(), peer: gate.peer(extensions) }
    }

    /// Lets a call in. Its service must check its rights, count its bytes, and end it with [`Caller::line_ended`].
    ///
    /// # Errors
    /// Those of the same call on a stream of its own.
    pub async fn admit(&self, path: &str, authorization: &[u8]) -> Result<Caller, ApiError> {
        let (Some(call), Ok(header)) = (Call::find(path), HeaderValue::from_bytes(authorization)) else {
            return Err(ApiError::new(
                Reason::BadRequest,
                "a call has a malformed path or token: correct it",
            ));
        };
        let token = bearer(&HeaderMap::from_iter([(AUTHORIZATION, header)]));
        let_in(&self.gate, call, Shown { token, peer: self.peer.clone() }).await.map(|(caller, _)| caller)
    }
}

impl Caller {
    /// Waits while its token is above its limit of bytes.
    pub async fn wait_for_bytes(&self) {
        let Some(usage) = self.usage().filter(|_| self.mode() == Mode::Required) else { return };
        while let Some(wait) = usage.wait_for_bytes() {
            tokio::time::sleep(wait.min(PAUSE_MAX)).await;
        }
    }
}
