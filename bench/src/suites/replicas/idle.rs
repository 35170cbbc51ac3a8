//! Idle replicas with a prefix each. Sets alternate between their tablet and one without replicas.

use super::{Server, key};
use crate::closed_loop::run_tasks;
use crate::dev::cpu_time;
use crate::report::{print_head, print_row};
use anyhow::{Result, bail, ensure};
use ebla_replica::protocol::Response;
use futures::{FutureExt as _, SinkExt as _, StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

const TABLES: [&str; 2] = ["followed", "alone"];
const TURNS: u32 = 6;

/// Each replica gets one ping in this time.
const IDLE_TIME: Duration = Duration::from_secs(30);

pub async fn run(server: &Server, replicas: usize) -> Result<()> {
    for table in TABLES {
        server.create_table(table, 0).await?;
    }
    server.dev.settle().await?;
    let (began, memory) = (Instant::now(), server.dev.resident_bytes()?);
    let connecting = stream::iter(0..replicas).map(|number| connect(&server.http, number));
    let mut sockets: Vec<_> = connecting.buffer_unordered(64).try_collect().await?;
    let (opening, cpu) = (began.elapsed(), cpu_time(server.dev.id())?);
    tokio::time::sleep(IDLE_TIME).await;
    let load = (cpu_time(server.dev.id())? - cpu).div_duration_f64(IDLE_TIME) * 100.0;
    let mib = server.dev.resident_bytes()?.saturating_sub(memory) >> 20;
    print_head("Sets per second", [&format!("Table with {replicas} idle replicas"), "Without"]);
    for callers in [1, 64] {
        let mut rates = [0.0; 2];
        for turn in 0..2 * TURNS as usize {
            rates[turn % 2] += sets(server, TABLES[turn % 2], callers).await? / f64::from(TURNS);
        }
        print_row(&format!("{callers} at once"), rates, 0);
    }
    for socket in &mut sockets {
        while let Some(message) = tokio::task::unconstrained(socket.try_next()).now_or_never() {
            ensure!(message?.is_some_and(|message| !message.is_close()), "an idle replica was disconnected");
        }
    }
    println!(
        "\nThey connected in {opening:.1?} and took {mib} MiB. The idle server used {load:.1} % of a core."
    );
    Ok(())
}

/// Returns after the first update.
async fn connect(http: &str, number: usize) -> Result<WebSocketStream<TcpStream>> {
    let (url, config) = (
        format!("ws://{http}/v1/tables/{}/replica", TABLES[0]),
        WebSocketConfig::default().read_buffer_size(1_024),
    );
    let (mut socket, _) =
        client_async_with_config(url, TcpStream::connect(http).await?, Some(config)).await?;
    let hello = json!({ "type": "hello", "version": 1, "prefix": format!("user{number}/") });
    socket.send(hello.to_string().into()).await?;
    while let Some(message) = socket.try_next().await? {
        match serde_json::from_slice(&message.into_data())? {
            Response::Update(_) => return Ok(socket),
            Response::Error(error) => return Err(error.into()),
            Response::Welcome { .. }
            | Response::Digests(_)
            | Response::Ack { .. }
            | Response::Transfer { .. }
            | Response::Renew
            | Response::Ping => {}
        }
    }
    bail!("the server closed a socket")
}

async fn sets(server: &Server, table: &'static str, callers: usize) -> Result<f64> {
    let client = server.dev.client.clone();
    let measured = run_tasks(callers, Duration::from_secs(1), move |_| {
        let (client, key) = (client.clone(), key(rand::random_range(0..100_000)));
        async move { Ok(client.set(table, key, &[0; 100][..]).await?.committed().map(drop)?) }
    });
    Ok(measured.await?.per_second())
}
