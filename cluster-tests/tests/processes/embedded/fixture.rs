//! An embedded database with every layer that needs no worker.

use anyhow::{Context as _, Result};
use ebla_client::Client;
use ebla_client::internal::AsInternal as _;
use ebla_embedded::{Auth, Builder, Database, Error};
use ebla_proto::access::Line;
use ebla_tiers::DEADLINE;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// A database that requires tokens, in a temporary directory.
pub struct Fixture {
    /// It has the admin token.
    pub client: Client,
    database: Database,
    _place: TempDir,
}

impl Fixture {
    pub async fn open() -> Result<Self> {
        let place = tempfile::tempdir()?;
        let builder = Database::builder(place.path()).with(ebla_wide::DIALECT).with(ebla_files::DIALECT);
        let database = builder.serving(ebla_files::SERVICE).auth(Auth::Required).open().await?;
        let secret = std::fs::read_to_string(place.path().join("admin.token"))?;
        let client = database.client_builder().token(secret.trim()).timeout(DEADLINE).connect().await?;
        Ok(Self { client, database, _place: place })
    }

    /// A client with only these rights.
    pub async fn client_with(&self, rights: &[&str]) -> Result<Client> {
        let rights = rights.iter().map(|&right| right.to_owned()).collect();
        let request =
            ebla_client::v1::CreateTokenRequest { name: "ada".to_owned(), rights, ..Default::default() };
        let secret = self.client.admin().create_token(request).await?.secret;
        Ok(self.database.client_builder().token(secret.as_str()).timeout(DEADLINE).connect().await?)
    }

    /// A connection to the tablet server that shows the token of `client`.
    pub async fn line(&self, client: &Client) -> Result<Line> {
        let listed = self.client.admin().list_servers().await?.pop();
        let server = listed.and_then(|it| it.server).context("there is no server")?;
        Ok(client.internal().line_to(&server.address)?)
    }
}

/// Opens a directory that this process has just closed.
///
/// Under `cargo test`, a child that another test is starting shares this process's file locks until its exec.
pub async fn reopen(builder: Builder) -> Result<Database> {
    let since = Instant::now();
    loop {
        match builder.clone().open().await {
            Err(Error::InUse(_)) if since.elapsed() < DEADLINE => {
                tokio::time::sleep(Duration::from_millis(20)).await
            }
            opened => return Ok(opened?),
        }
    }
}
