//! Loads for rooms, SQL and Redis. Each step has a new name or statement, so a cache without a bound grows.

use super::driver::Driver;
use super::limits::SECRET;
use anyhow::{Context as _, Result, ensure};
use ebla_client::{Client, RoomEvent};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

/// Live rooms, orders, and elements of each Redis collection.
const LIVE: usize = 100;

/// Steps after which the Redis client connects again.
const CONNECTION_STEPS: usize = 10;

/// One subscriber leaves its oldest room, joins a new one, and receives a message there.
pub async fn rooms(driver: Driver) -> Result<()> {
    let room = |number: usize| format!("room/{number}");
    let mut subscriber = driver.client.subscriber().await?;
    subscriber.join((0..LIVE).map(room)).await?;
    let step = async |number: usize| -> Result<usize> {
        let name = room(number + LIVE);
        subscriber.leave([room(number)]).await?;
        subscriber.join([name.clone()]).await?;
        let delivered = driver.client.publish(name.clone(), "hello").await?.delivered;
        ensure!(delivered == 1, "a message to {name} reached {delivered} subscribers, not 1");
        let event = subscriber.next().await?;
        ensure!(matches!(&event, RoomEvent::Message(it) if it.room == name), "{name} got {event:?}");
        Ok(3)
    };
    driver.repeat(5.0, step).await;
    Ok(())
}

/// Inserts an order, takes the oldest with a lock, and sums the rest.
pub async fn sql(driver: Driver) -> Result<()> {
    const TAKE: &str = "DELETE FROM orders \
        WHERE id = (SELECT id FROM orders ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id";
    const SUM: &str = "SELECT sum(amount) FROM orders";
    let fill = format!("INSERT INTO orders SELECT n - 1, 1 FROM generate_series(1, {LIVE}) AS s(n)");
    query(&driver.client, &fill).await?;
    let step = async |number: usize| -> Result<usize> {
        let insert = format!("INSERT INTO orders VALUES ({}, 1) RETURNING amount", number + LIVE);
        for (statement, wanted) in [(insert.as_str(), 1), (TAKE, number), (SUM, LIVE)] {
            let found = query(&driver.client, statement).await.with_context(|| statement.to_owned())?;
            ensure!(found == [wanted.to_string()], "{statement} returns {found:?}, not {wanted}");
        }
        Ok(3)
    };
    driver.repeat(2.0, step).await;
    Ok(())
}

/// The values of all rows.
async fn query(client: &Client, statement: &str) -> Result<Vec<String>> {
    let (mut rows, mut values) = (client.query(statement).await?, Vec::new());
    while let Some(row) = rows.next_row().await? {
        values.extend(row.into_iter().flatten());
    }
    Ok(values)
}

/// A counter, keys that expire, and a list and a sorted set that serve as queues.
pub async fn redis(driver: Driver) -> Result<()> {
    let mut port = connect(&driver.redis).await?;
    for job in 0..LIVE {
        call(&mut port, &format!("RPUSH jobs {job}"), &(job + 1).to_string()).await?;
        call(&mut port, &format!("ZADD due {job} {job}"), "1").await?;
    }
    let step = async |number: usize| -> Result<usize> {
        if number.is_multiple_of(CONNECTION_STEPS) {
            port = connect(&driver.redis).await?;
        }
        let job = number + LIVE;
        call(&mut port, "INCR visits", &(number + 1).to_string()).await?;
        call(&mut port, &format!("SET session:{number} user PX 2000"), "OK").await?;
        call(&mut port, &format!("RPUSH jobs {job}"), &(LIVE + 1).to_string()).await?;
        call(&mut port, "LPOP jobs", &number.to_string()).await?;
        call(&mut port, &format!("ZADD due {job} {job}"), "1").await?;
        call(&mut port, &format!("ZREMRANGEBYSCORE due -inf {number}"), "1").await?;
        Ok(6)
    };
    driver.repeat(4.0, step).await;
    Ok(())
}

async fn connect(address: &str) -> Result<BufReader<TcpStream>> {
    let mut port = BufReader::new(TcpStream::connect(address).await?);
    call(&mut port, &format!("AUTH {SECRET}"), "OK").await?;
    Ok(port)
}

/// Sends an inline command, and checks its reply: a status, a number or a string of one line.
async fn call(port: &mut BufReader<TcpStream>, command: &str, wanted: &str) -> Result<()> {
    port.write_all(format!("{command}\r\n").as_bytes()).await?;
    let mut line = String::new();
    port.read_line(&mut line).await?;
    if line.starts_with('$') && !line.starts_with("$-1") {
        line.clear();
        port.read_line(&mut line).await?;
    }
    let found = line.trim_start_matches(['+', ':']).trim_end();
    ensure!(found == wanted, "{command} returns {found:?}, not {wanted}");
    Ok(())
}
