//! Concurrent transfers between accounts, each with a receipt in another table.
//! Wants a cluster (`ebla dev`) and its address, by default 127.0.0.1:7400, as the argument.

use ebla_client::{Batch, Client, Error, Reason, Value, v1};

/// Moves money unless that would overdraw the account.
async fn transfer(client: &Client, receipt: u32, from: &str, to: &str, amount: i64) -> Result<bool, Error> {
    client
        .transact(async |tx| {
            let balance = tx.get("accounts", from.to_owned()).await?.map(|cell| cell.value);
            if !matches!(balance, Some(Value::Counter(balance)) if balance >= amount) {
                return Ok(false);
            }
            tx.write("accounts", Batch::new().add(from.to_owned(), -amount).add(to.to_owned(), amount));
            tx.write(
                "receipts",
                Batch::new().set(receipt.to_string(), format!("{amount} from {from} to {to}")),
            );
            Ok(true)
        })
        .await
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoint = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7400".to_owned());
    let client = Client::builder().endpoints([endpoint]).connect().await?;
    for name in ["accounts", "receipts"] {
        let request = v1::CreateTableRequest { name: name.to_owned(), ..Default::default() };
        match client.admin().create_table(request).await {
            Err(error) if error.reason() != Reason::TableExists => return Err(error.into()),
            Ok(_) | Err(_) => {}
        }
    }
    client.add("accounts", "ada", 100).await?.committed()?;
    let mut transfers = tokio::task::JoinSet::new();
    for receipt in 0..8 {
        let client = client.clone();
        transfers.spawn(async move { transfer(&client, receipt, "ada", "zoe", 25).await });
    }
    let mut paid = 0;
    for done in transfers.join_all().await {
        paid += u32::from(done?);
    }
    println!("{paid} of 8 transfers were covered");
    Ok(())
}
