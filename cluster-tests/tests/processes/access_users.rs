//! Users' JSON Web Tokens on real processes: rights, the end of streams, and the loss of masters.

use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ebla_client::{Client, Reason, Watch};
use ebla_cluster_tests::binary;
use ebla_cluster_tests::cli::{Cli, Output, exit};
use ebla_cluster_tests::cluster::{Cluster, eventually};
use ebla_cluster_tests::process::Process;
use ebla_tiers::DEADLINE;
use futures::{StreamExt as _, TryStreamExt as _};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;
use std::path::Path;
use std::time::UNIX_EPOCH;
use tokio::runtime::Runtime;
use tokio::time::timeout;

const SECRET: &str = "0123456789abcdef0123456789abcdef";
const KEYS: &str = "../master/tests/issuer/jwks.json";

/// A JWT of `ann` for each algorithm, made by another library.
const JWTS: &str = include_str!("../../../master/tests/issuer/jwts.txt");

fn create(admin: &Cli, keys: &str, right: &str) -> Output {
    admin.run(&[
        "token",
        "create",
        "app",
        "--jwt-keys",
        keys,
        "--issuer=id",
        "--audience=ebla",
        "--allow",
        right,
    ])
}

#[test]
fn users_have_their_own_rows_also_after_the_masters_are_lost() -> Result<()> {
    let mut cluster = Cluster::start_asking(SECRET, &[])?;
    let (admin, master, server) = (cluster.cli(), cluster.master_endpoints(), cluster.server_endpoints());
    let _ = admin.run(&["table", "create", "todos"]).expect(exit::OK);
    for right in ["admin", "operate todos", "read ebla.secrets", "read todos/{sub}:"] {
        ensure!(create(&admin, KEYS, right).code != exit::OK, "{right}");
    }
    let _ = create(&admin, KEYS, "read,write todos/{sub}/").expect(exit::OK);
    let _ = admin.run(&["token", "rotate", "app"]).saying(&["set-keys"]);
    let user = |jwt: &str| Cli::new(&server).with_environment(&[("EBLA_TOKEN", jwt.to_owned())]);
    let all_write =
        || JWTS.lines().all(|jwt| user(jwt).run(&["set", "todos", "ann/1", "v"]).code == exit::OK);
    let ann = user(JWTS.lines().next().context("there is a JWT")?);
    let is_denied =
        || ann.run(&["get", "todos", "anna/1", "-o", "json"]).error()["reason"] == "PERMISSION_DENIED";
    ensure!(all_write() && is_denied());

    eventually("the server has stored its map", DEADLINE, || cluster.servers[0].has_stored_table("todos"))?;
    cluster.masters[0].process().kill()?;
    cluster.servers[0].kill_and_restart()?;
    eventually("the server knows the issuer from its disk", DEADLINE, is_denied)?;

    let dir = cluster.place.path().join("new").to_string_lossy().into_owned();
    let rebuild =
        ["masters", "rebuild", "--from-servers", &server, "--listen", &master, "--data-dir", &dir, "--yes"];
    let look = [&rebuild[..4], &["--dry-run"]].concat();
    eventually("the server misses the master", DEADLINE, || admin.run(&look).code == exit::OK)?;
    let made = admin.json(&rebuild);
    let script = made["start"].as_str().context("a command is printed")?.replacen("ebla", "exec \"$0\"", 1);
    let args = ["-c".to_owned(), script, binary::ebla().to_string_lossy().into_owned()];
    let _new = Process::start_program(Path::new("sh"), &args, &[], &cluster.place.path().join("new.log"))?;
    eventually("the new master serves", DEADLINE, || admin.list(&["token", "list"]).is_some())?;
    assert_eq!(admin.json(&["token", "describe", "app"])["issuer"], "id");
    eventually("users write again", DEADLINE, all_write).map(drop)
}

#[test]
fn an_idle_watch_ends_at_exp_and_with_its_key() -> Result<()> {
    let (cluster, runtime) = (Cluster::start_asking(SECRET, &[])?, Runtime::new()?);
    let pair = Ed25519KeyPair::from_seed_unchecked(&[1; 32]).ok().context("the seed has 32 bytes")?;
    let (admin, file) = (cluster.cli(), cluster.place.path().join("jwk.json"));
    let key = json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(pair.public_key()) });
    std::fs::write(&file, key.to_string())?;
    let _ = admin.run(&["table", "create", "todos"]).expect(exit::OK);
    let _ = create(&admin, &file.to_string_lossy(), "read todos").expect(exit::OK);
    let watch = async |exp: u64| {
        let claims =
            json!({ "iss": "id", "aud": "ebla", "sub": "ann", "exp": exp, "groups": "g".repeat(9_000) });
        let signed =
            [json!({ "alg": "EdDSA" }), claims].map(|part| BASE64.encode(part.to_string())).join(".");
        let jwt = format!("{signed}.{}", BASE64.encode(pair.sign(signed.as_bytes())));
        let client = Client::builder()
            .endpoints([cluster.server_endpoints()])
            .token(&jwt)
            .timeout(DEADLINE)
            .connect()
            .await?;
        let mut events = client.watch("todos", Watch::default())?;
        events.next().await.context("the watch begins")??;
        anyhow::Ok(async move |why: &str| {
            let end = timeout(DEADLINE, events.try_collect::<Vec<_>>()).await?.err().context("it fails")?;
            ensure!(end.reason() == Reason::Unauthenticated && end.to_string().contains(why), "{end}");
            Ok(())
        })
    };
    runtime.block_on(async {
        let now_s = || UNIX_EPOCH.elapsed().map(|since| since.as_secs());
        let (long_ends, mut life_s) = (watch(now_s()? + 3_600).await?, 3_u64);
        let short_ends = loop {
            let exp = now_s()? + life_s;
            match watch(exp).await {
                // The JWT expired before the watch began.
                Err(_) if now_s()? >= exp && life_s < DEADLINE.as_secs() / 2 => life_s *= 2,
                begun => break begun?,
            }
        };
        short_ends("expired").await?;
        let _ = admin.run(&["token", "set-keys", "app", KEYS]).expect(exit::OK);
        long_ends("key").await
    })
}
