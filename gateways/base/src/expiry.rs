//! Notices when the cluster stops accepting a token. An idle connection makes no call that would tell.

use crate::limits::TOKEN_CHECK_INTERVAL;
use ebla_client::{Client, Error, Reason};
use ebla_proto::access::claimed_expiry_ms;
use ebla_proto::clock::wall_ms;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, WeakShared, pending};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Resolves to the refusal of a token that has expired or was revoked.
pub type TokenEnd = Shared<BoxFuture<'static, Error>>;

/// One check for all connections of a token. It runs only while one of them waits for it.
pub(crate) struct TokenCheck {
    has_token: bool,
    expires_ms: Option<u64>,
    running: Mutex<Option<WeakShared<BoxFuture<'static, Error>>>>,
}

impl TokenCheck {
    pub fn of(token: Option<&str>) -> Self {
        Self {
            has_token: token.is_some(),
            expires_ms: token.and_then(claimed_expiry_ms),
            running: Mutex::default(),
        }
    }

    pub fn join(&self, client: Client) -> TokenEnd {
        if !self.has_token {
            return pending().boxed().shared();
        }
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let end = running.as_ref().and_then(WeakShared::upgrade).filter(|end| end.peek().is_none());
        let end = end.unwrap_or_else(|| refusal(client, self.expires_ms).boxed().shared());
        *running = end.downgrade();
        end
    }
}

/// The servers decide. `expires_ms` only says when to ask them.
async fn refusal(client: Client, expires_ms: Option<u64>) -> Error {
    loop {
        let left = expires_ms.and_then(|ms| ms.checked_sub(wall_ms())).map(Duration::from_millis);
        tokio::time::sleep(left.unwrap_or(Duration::MAX).min(TOKEN_CHECK_INTERVAL)).await;
        if let Err(error) = Box::pin(client.authenticate()).await
            && error.reason() == Reason::Unauthenticated
        {
            return error;
        }
    }
}
