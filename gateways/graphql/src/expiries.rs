//! Rows that record which subscriptions were open at the expiry of a JWT. They tell a port without the bookmark that
//! the subscription is not new. They are written ahead, because a port can make no call with an expired token.

use crate::Result;
use crate::limits::{BOOKMARK_KEPT_MS, EXPIRY_LEAD_MS, LATE_RETURN_MS};
use crate::wire::Renewal;
use ebla_client::{Client, Reason, Scan};
use ebla_kernel::meta::REDO_TABLES;
use ebla_proto::access::{claimed_expiry_ms, claimed_holder};
use ebla_proto::hex::to_hex;
use ebla_sql::Receipt;
use futures::TryStreamExt as _;
use ring::digest::{SHA256, digest};

/// Records the token's expiry if that is due. Otherwise it returns the latest recorded one, or 0.
pub(crate) async fn answer(own: &Client, token: &str, renewal: &Renewal) -> Result<u64> {
    let Some(expires_ms) = claimed_expiry_ms(token) else { return Ok(0) };
    let name = format!("{} {}", to_hex(&renewal.name), claimed_holder(token));
    let prefix = format!("subscription.{}.", to_hex(digest(&SHA256, name.as_bytes()).as_ref()));
    let key = |ms: u64| format!("{prefix}{ms:020}");
    if renewal.is_due {
        // Only a unique id has no bound. The row of a short id also resets the user's new subscriptions.
        let kept_ms = if renewal.until_ms == u64::MAX { LATE_RETURN_MS } else { BOOKMARK_KEPT_MS };
        return Receipt::store_empty(own, key(expires_ms), EXPIRY_LEAD_MS + kept_ms).await.map(|()| 0);
    }
    let scan = Scan { reverse: true, limit: Some(1), ..Scan::range(key(0), key(renewal.until_ms)) };
    let rows: Result<Vec<_>> = own.scan(REDO_TABLES[0], scan)?.try_collect().await;
    Ok(match rows {
        Ok(rows) => rows
            .first()
            .and_then(|row| str::from_utf8(&row.key[prefix.len()..]).ok()?.parse::<u64>().ok())
            .unwrap_or(0),
        Err(error) if error.reason() == Reason::TableNotFound => 0,
        // The subscription begins without this table, with `RESET`.
        Err(_) => u64::MAX,
    })
}
