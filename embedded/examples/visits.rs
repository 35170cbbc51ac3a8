//! Counts how often it has run, in a database inside its own process. The argument is the data directory, by default
//! `./visits-data`.

use ebla_embedded::Database;
use ebla_embedded::client::{Reason, v1};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = std::env::args().nth(1).unwrap_or_else(|| "./visits-data".to_owned());
    let db = Database::builder(dir).memory(64 << 20).open().await?;
    let client = db.client();

    let table = v1::CreateTableRequest { name: "visits".to_owned(), ..Default::default() };
    match client.admin().create_table(table).await {
        Err(error) if error.reason() != Reason::TableExists => return Err(error.into()),
        Ok(_) | Err(_) => {}
    }
    client.add("visits", "runs", 1).await?.committed()?;
    let runs = client.get("visits", "runs").await?.ok_or("the row is gone")?;
    println!("runs: {:?}", runs.value);

    db.close().await?;
    Ok(())
}
