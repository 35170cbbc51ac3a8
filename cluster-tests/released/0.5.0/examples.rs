//! `released/manual.py` has recorded these examples from the manual of the release.
//! Change one only by an upgrade step of the changelog, and quote that step in a comment.

#![allow(unused_imports, unused_variables, clippy::ptr_arg, reason = "examples are fragments")]

use super::given::*;

pub async fn readme_1(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    let db = ebla_client::Client::builder().endpoints([local("127.0.0.1:7400")]).connect().await?;
    db.set("towns", "ebla", "3500 BC").await?.committed()?;
    println!("{:?}", db.get("towns", "ebla").await?);
    Ok(())
}

pub async fn readme_2(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    let db = ebla_embedded::Database::builder(local("./data")).memory(256 << 20).open().await?;
    let client: ebla_client::Client = db.client();
    db.close().await?;
    Ok(())
}

pub async fn client_1(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    use ebla_client::{Client, Reason, v1};

    #[tokio::main]
    async fn main() -> Result<(), Box<dyn std::error::Error>> {
        let client = Client::builder().endpoints([local("127.0.0.1:7400")]).connect().await?;

        let request = v1::CreateTableRequest { name: "towns".to_owned(), ..Default::default() };
        match client.admin().create_table(request).await {
            Ok(_) => {}
            Err(error) if error.reason() == Reason::TableExists => {}
            Err(error) => return Err(error.into()),
        }

        client.set("towns", "ebla", "3500 BC").await?.committed()?;
        if let Some(cell) = client.get("towns", "ebla").await? {
            println!("{:?}, written at {}", cell.value, cell.ts.0);
        }
        Ok(())
    }
    run_main(main)
}

pub async fn client_2(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    use ebla_client::{Client, TlsSettings};

    let tls = TlsSettings::new(local("/etc/ebla/ca.crt"));
    let client = Client::builder().endpoints([local("m1.example.net:7401")]).tls(tls).connect().await?;
    Ok(())
}

pub async fn client_3(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    use ebla_client::{AckLevel, Action, Batch, Bytes, Condition, WriteOptions};

    let owner = Action::Set { key: Bytes::from("job-7/owner"), value: Bytes::from("me"), ttl_ms: Some(30_000) };
    let batch = Batch::new().op(Some(Condition::Absent), owner).add("job-7/tries", 1);
    let options = WriteOptions { ack: Some(AckLevel::InSync) };
    let written = client.write("locks", batch, options).await?.committed()?;
    Ok(())
}

pub async fn client_4(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    use ebla_client::{Batch, Check, Scan};

    let booked = client.transact(async |tx| {
        if tx.scan("bookings", Scan::prefix("room-4/")).await?.len() >= 3 {
            return Ok(false);
        }
        tx.check("users", Check::exists("ann"));
        tx.write("bookings", Batch::new().set("room-4/ann", "2 nights"));
        tx.write("credit", Batch::new().add("ann", -30));
        Ok(true)
    }).await?;
    Ok(())
}

pub async fn client_5(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    use ebla_client::Scan;
    use futures::TryStreamExt as _;

    let mut rows = client.scan("towns", Scan { limit: Some(100), ..Scan::prefix("e") })?;
    while let Some(row) = rows.try_next().await? {
        println!("{}", String::from_utf8_lossy(&row.key));
    }
    Ok(())
}

pub async fn client_6(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    use ebla_client::{Since, Watch, WatchChange};
    use futures::TryStreamExt as _;

    let mut events = client.watch("towns", Watch::prefix("e").since(Since::Snapshot))?;
    while let Some(event) = events.try_next().await? {
        if let WatchChange::Set { key, value, .. } = &event.change {
            println!("{key:?} = {value:?}");
        }
        let token = event.token.to_string(); // store it after you have handled the event
    }
    Ok(())
}

pub async fn client_7(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    use ebla_client::RoomEvent;

    let mut subscriber = client.subscriber().await?;
    subscriber.join(["news"]).await?;
    client.publish("news", "hello").await?;
    match subscriber.next().await? {
        RoomEvent::Message(message) => println!("{}: {:?}", message.seq, message.message),
        RoomEvent::Rejoined(address) => println!("connected again, at {address}: messages may be missing"),
    }
    Ok(())
}

pub async fn embedding_1(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    let db = ebla_embedded::Database::builder(local("./data")).memory(256 << 20).open().await?;
    let client: ebla_embedded::Client = db.client();
    db.close().await?;
    Ok(())
}

pub async fn files_1(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    use ebla_files::{FileClient, GetOptions, PutOptions};

    let media = client.bucket("media");
    let stored = media.put_file("logos/ebla.png", tokio::fs::File::open(local("ebla.png")).await?, PutOptions::default()).await?;
    let mut download = media.get_file("logos/ebla.png", GetOptions::default()).await?;
    while let Some(bytes) = download.try_next().await? {
        output.write_all(&bytes).await?;
    }
    Ok(())
}

pub async fn logs_1(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    use ebla_client::{ConsumeOptions, Consumed, Results};

    let mut consumer = client.consume("shop", "paid", "billing", ConsumeOptions::default())?;
    while let Some(consumed) = consumer.next().await {
        if let Consumed::Message(delivery) = consumed? {
            let total = Results::new().add("total", price_of(&delivery.message.value));
            delivery.ack_with(total).await?;
        }
    }
    Ok(())
}

pub async fn replicas_1(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    use ebla_replica::{Batch, Replica, Settings, SyncOptions};

    let replica = Replica::create(local("./ann"), &Settings::new(local("http://127.0.0.1:7480"), "todos", "ann/"))?;
    replica.write(Batch::new().set("ann/milk", "2 l").add("ann/count", 1))?;
    let report = replica.sync(&SyncOptions::new().token(token)).await?;
    Ok(())
}

pub async fn wide_rows_1(client: &Client, output: &mut Vec<u8>, token: &str) -> Result {
    use ebla_wide::{Filter, Mutation, ReadRows, WideClient as _};

    let users = client.wide("users");
    users.mutate("ada", vec![Mutation::set("info", "city", "Uruk")]).await?;

    let mut scan = users.scan(ReadRows::default().prefix("a").filter(Filter::CellsPerColumn(1)))?;
    while let Some(row) = scan.next_row().await? {
        for cell in &row.cells {
            println!("{:?} {}:{:?} = {:?}", row.key, cell.family, cell.qualifier, cell.value);
        }
    }
    Ok(())
}
