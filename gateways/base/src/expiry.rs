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
#[derive(Default)]
pub(crate) struct TokenCheck(Mutex<Option<WeakShared<BoxFuture<'static, Error>>>>);

impl TokenCheck {
    pub fn join(&self, client: Client, token: Option<&str>) -> TokenEnd {
        let Some(token) = token else { return pending().boxed().shared() };
        let mut running = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let end = running.as_ref().and_then(WeakShared::upgrade).filter(|end| end.peek().is_none());
        let end = end.unwrap_or_else(|| refusal(client, claimed_expiry_ms(token)).boxed().shared());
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
