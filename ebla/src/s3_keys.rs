//! The secrets of tokens for the S3 port, which needs them to check signatures. They are rows of a system table.
//!
//! The port presents the secret as its caller's token. So the servers decide whether it is still valid, and a row that
//! was left behind grants nothing.

use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Hlc, Reason, v1};
use ebla_kernel::meta::SECRETS_TABLE;
use ebla_kernel::op::{Action, Cause, Op};

/// Access key and secret key of callers without a token.
pub const ANONYMOUS: &str = "ebla";

/// How long the table keeps a replaced secret.
const RETENTION_MS: u64 = 60_000;

/// An access key for the holder of a token who does not know its name: `~` and its id.
pub fn access_key(token: &str) -> String {
    format!("~{}", token.split('_').nth(2).unwrap_or_default())
}

/// Creates the table unless it exists. It is one tablet, and encrypted if the cluster has a master key.
pub async fn prepare(client: &Client) -> Result<(), Error> {
    let create = |encrypted| async move {
        let spec = v1::TableSpec {
            encrypted,
            policy: v1::Policy::Strict.into(),
            retention_ms: RETENTION_MS,
            ..Default::default()
        };
        let table =
            v1::CreateTableRequest { name: SECRETS_TABLE.to_owned(), spec: Some(spec), ..Default::default() };
        client.admin().create_table(table.together(0)).await
    };
    let created = match create(true).await {
        Err(error) if error.fact("master_key") == Some("none") => create(false).await,
        created => created,
    };
    created.map(drop).or_else(|error| if error.reason() == Reason::TableExists { Ok(()) } else { Err(error) })
}

/// The secret of an access key.
pub async fn secret(client: &Client, access_key: &str) -> Result<Option<String>, Error> {
    match client.get(SECRETS_TABLE, access_key.to_owned()).await {
        Err(error) if matches!(error.reason(), Reason::TableNotFound | Reason::BadRequest) => Ok(None),
        cell => Ok(cell?.and_then(|cell| String::from_utf8(cell.value.into_bytes().into()).ok())),
    }
}

/// Whether the secret of a token is kept. Unlike names, ids are never used again.
pub async fn has(client: &Client, token: &v1::AccessToken) -> Result<bool, Error> {
    Ok(secret(client, &format!("~{}", token.id)).await?.is_some())
}

/// Keeps the secret of a token until it expires, or removes it.
pub async fn set(client: &Client, token: &v1::AccessToken, secret: Option<&str>) -> Result<(), Error> {
    let ops = [token.name.clone(), format!("~{}", token.id)].map(Into::into).map(|key| Op {
        condition: None,
        action: match secret {
            Some(secret) => Action::Set {
                key,
                value: secret.to_owned().into(),
                ttl_ms: Some(token.expires_ms).filter(|ms| *ms > 0),
            },
            None => Action::Delete { key, cause: Cause::Deleted },
        },
    });
    client.internal().write_within(SECRETS_TABLE, &ops, (Hlc::MIN, Hlc::MAX)).await.map(drop)
}
