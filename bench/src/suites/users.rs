//! `ebla-bench users`: what the idle sockets of an application cost, if each has its own JWT.
//!
//! Each row has a fresh cluster in one process, so it counts the HTTP server and the tablet server together.

use crate::dev::{Dev, cpu_time, scratch};
use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use futures::{SinkExt as _, StreamExt as _, TryStreamExt as _, stream};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

/// Users who arrive at the same time, outside of a reconnect storm.
const ARRIVING: usize = 16;

const SETTLING_TIME: Duration = Duration::from_secs(3);

/// A server checks each JWT once in this time.
const IDLE_TIME: Duration = Duration::from_secs(10);

/// The rights of a user, and the tablets of the replicated table. A room socket has none.
const CASES: [(&str, usize); 4] =
    [("room chat", 0), ("read,write t/{sub}/", 1), ("read,write t/{sub}/", 1_000), ("read,write t", 1_000)];

type Socket = WebSocketStream<TcpStream>;

#[derive(clap::Args)]
pub struct Args {
    /// The `ebla` binary, built with --release
    #[arg(long, default_value = "target/release/ebla")]
    ebla: PathBuf,
    /// Users; the server takes half as many sockets as it may open files, and 10,000 replicas
    #[arg(long, default_value_t = 9_000)]
    users: usize,
    /// Where to put the temporary directory
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

pub async fn run(args: Args) -> Result<()> {
    println!(
        "| Socket | Rights | Tablets | KiB each | Descriptors each | Idle CPU, % of a core | All reconnect, s | KiB each after that |"
    );
    println!("|---|---|---:|---:|---:|---:|---:|---:|");
    for (rights, tablets) in CASES {
        let place = scratch(&args.dir)?;
        let site = Site::start(&args, place.path(), rights, tablets).await?;
        let figures = site.measure(args.users).await.context("see `ulimit -n`, or give fewer --users")?;
        match tablets {
            0 => println!("| room | `{rights}` | | {figures} |"),
            _ => println!("| replica | `{rights}` | {tablets} | {figures} |"),
        }
    }
    Ok(())
}

/// A cluster, and the identity provider that it trusts.
struct Site {
    dev: Dev,
    http: String,
    key: Ed25519KeyPair,
    has_replicas: bool,
}

impl Site {
    async fn start(args: &Args, place: &Path, rights: &str, tablets: usize) -> Result<Self> {
        let (http, data) =
            (TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string(), place.join("cluster"));
        let dev =
            Dev::start_with(&args.ebla, &data, &["--servers=1", "--auth=required", "--http", &http]).await?;
        let admin = |words: &str, more: &[String]| {
            let mut command = Command::new(&args.ebla);
            command.args(["--endpoints", &dev.address, "--token-file"]).arg(data.join("admin.token"));
            let output = command.args(words.split(' ')).args(more).output()?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            Ok(())
        };
        let key = Ed25519KeyPair::from_seed_unchecked(&rand::random::<[u8; 32]>()).ok().context("no key")?;
        let (jwk, file) = (
            json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(key.public_key()) }),
            place.join("keys"),
        );
        std::fs::write(&file, jwk.to_string())?;
        let splits: Vec<_> = (1..tablets).map(|user| format!("--split-at={}/", name(user))).collect();
        admin("table create t --together=1 --timeout=60s", &splits)?;
        let flags = [format!("--jwt-keys={}", file.display()), format!("--allow={rights}")];
        admin("token create app --issuer=bench --audience=app", &flags)?;
        dev.settle().await?;
        Ok(Self { dev, http, key, has_replicas: tablets > 0 })
    }

    async fn measure(&self, users: usize) -> Result<String> {
        let files = || anyhow::Ok(std::fs::read_dir(format!("/proc/{}/fd", self.dev.id()))?.count() as f64);
        // The first users also pay for what all share.
        drop(self.connect_all(vec![Value::Null; ARRIVING], ARRIVING).await?);
        let (memory, files_before) = (self.dev.resident_bytes()?, files()?);
        let kib =
            || anyhow::Ok(self.dev.resident_bytes()?.saturating_sub(memory) as f64 / 1024.0 / users as f64);
        let (sockets, states) = self.connect_all(vec![Value::Null; users], ARRIVING).await?;
        tokio::time::sleep(SETTLING_TIME).await;
        let cpu = cpu_time(self.dev.id())?;
        tokio::time::sleep(IDLE_TIME).await;
        let load = (cpu_time(self.dev.id())? - cpu).div_duration_f64(IDLE_TIME) * 100.0;
        let idle = format!("{:.1} | {:.2} | {load:.1}", kib()?, (files()? - files_before) / users as f64);
        drop(sockets);
        self.dev.settle().await?;
        let began = Instant::now();
        let _sockets = self.connect_all(states, users).await?;
        let seconds = began.elapsed().as_secs_f64();
        tokio::time::sleep(2 * SETTLING_TIME).await;
        Ok(format!("{idle} | {seconds:.1} | {:.1}", kib()?))
    }

    async fn connect_all(&self, states: Vec<Value>, at_once: usize) -> Result<(Vec<Socket>, Vec<Value>)> {
        let connecting = stream::iter(states).enumerate().map(|(user, state)| self.connect(user, state));
        connecting.buffered(at_once).try_collect().await
    }

    /// Returns when the user is in the room, or has the first update. `state` has the id and cursor of a replica.
    async fn connect(&self, user: usize, mut state: Value) -> Result<(Socket, Value)> {
        let (path, first) = if self.has_replicas {
            let (prefix, id, cursor) = (format!("{}/", name(user)), &state["id"], &state["cursor"]);
            (
                "tables/t/replica",
                json!({ "type": "hello", "version": 1, "prefix": prefix, "id": id, "cursor": cursor }),
            )
        } else {
            ("rooms", json!({ "type": "join", "rooms": ["chat"] }))
        };
        let mut request = format!("ws://{}/v1/{path}", self.http).into_client_request()?;
        request.headers_mut().insert("authorization", format!("Bearer {}", self.jwt(user)?).parse()?);
        let (stream, config) =
            (TcpStream::connect(&self.http).await?, WebSocketConfig::default().read_buffer_size(1_024));
        let (mut socket, _) = client_async_with_config(request, stream, Some(config)).await?;
        socket.send(first.to_string().into()).await?;
        loop {
            let message = socket.try_next().await?.context("the server closed a socket")?;
            let mut message: Value = serde_json::from_slice(&message.into_data())?;
            match message["type"].as_str() {
                Some("welcome") => state["id"] = message["id"].take(),
                Some("joined" | "update") => {
                    state["cursor"] = message["cursor"].take();
                    return Ok((socket, state));
                }
                // A server that has started recently compares the rows.
                Some("digests") => {
                    socket.send(json!({ "type": "have", "ranges": [] }).to_string().into()).await?
                }
                _ => bail!("a socket received {message}"),
            }
        }
    }

    fn jwt(&self, user: usize) -> Result<String> {
        let expiry = SystemTime::UNIX_EPOCH.elapsed()?.as_secs() + 3_600;
        let claims = json!({ "iss": "bench", "aud": "app", "sub": name(user), "exp": expiry });
        let signed =
            [json!({ "alg": "EdDSA" }), claims].map(|part| BASE64.encode(part.to_string())).join(".");
        Ok(format!("{signed}.{}", BASE64.encode(self.key.sign(signed.as_bytes()))))
    }
}

/// Consecutive users lie in different tablets.
fn name(user: usize) -> String {
    format!("user{:03}-{}", user % 1_000, user / 1_000)
}
