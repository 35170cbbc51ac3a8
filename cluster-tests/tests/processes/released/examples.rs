//! The Rust examples of the latest release's manual compile, and do what it says.
//!
//! An example that this test does not run is dead code, which `make check-lint` refuses.

use ebla_client::{Cell, Value};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Dev, free_addresses};
use ebla_tiers::DEADLINE;
use given::{Client, PLACES, PRINTED, Result};
use std::fs;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Lets the test read what an example prints.
macro_rules! println {
    ($($argument:tt)*) => { print(format!($($argument)*)) };
}

#[rustfmt::skip]
#[path = "../../../released/0.5.0/examples.rs"]
mod recorded;

/// What the examples take for granted.
mod given {
    pub use ebla_client::Client;
    pub use futures::TryStreamExt as _;
    use std::collections::BTreeMap;
    use std::sync::{Mutex, OnceLock};
    pub use tokio::io::AsyncWriteExt as _;

    pub type Result<T = (), E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

    pub static PLACES: OnceLock<BTreeMap<&str, String>> = OnceLock::new();
    pub static PRINTED: Mutex<String> = Mutex::new(String::new());

    /// What stands in this test for an address or a path of the manual.
    pub fn local(place: &str) -> &'static str {
        &PLACES.get().unwrap()[place]
    }

    pub fn print(line: String) {
        PRINTED.lock().unwrap().extend([line.as_str(), "\n"]);
    }

    /// Runs a whole program, which starts a runtime of its own.
    pub fn run_main(main: fn() -> Result) -> Result {
        Ok(std::thread::spawn(move || main().map_err(|error| format!("{error:?}"))).join().unwrap()?)
    }

    pub fn price_of(order: &[u8]) -> i64 {
        String::from_utf8_lossy(order).parse().unwrap()
    }
}

/// Someone who tries the examples.
struct Reader {
    client: Client,
    token: String,
}

impl Reader {
    /// What an example prints, or writes to its `output`.
    async fn run(&self, example: impl AsyncFnOnce(&Client, &mut Vec<u8>, &str) -> Result) -> Result<String> {
        let mut output = Vec::new();
        PRINTED.lock().unwrap().clear();
        timeout(DEADLINE, Box::pin(example(&self.client, &mut output, &self.token))).await??;
        Ok(PRINTED.lock().unwrap().clone() + str::from_utf8(&output)?)
    }

    /// Runs an endless example until it `has_worked`.
    async fn follow(
        &self,
        example: impl AsyncFnOnce(&Client, &mut Vec<u8>, &str) -> Result,
        has_worked: impl AsyncFn() -> Result<bool>,
    ) -> Result {
        let worked = async {
            while !has_worked().await? {
                sleep(Duration::from_millis(20)).await;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            ended = self.run(example) => Err(format!("an endless example has ended: {ended:?}").into()),
            worked = worked => worked,
        }
    }

    async fn value(&self, table: &str, key: &'static str) -> Result<Option<Value>> {
        Ok(self.client.get(table, key).await?.map(|cell| cell.value))
    }
}

fn text(value: &'static str) -> Option<Value> {
    Some(Value::Bytes(value.into()))
}

#[tokio::test]
async fn the_examples_of_the_manual_run() -> Result {
    let http = free_addresses(1).remove(0);
    let dev = Dev::start(&["--servers", "1", "--auth", "optional", "--http", &http])?;
    let secure = Dev::start(&["--servers", "1", "--auth", "off", "--secure"])?;
    let path = |name: &str| dev.place.path().join("reader").join(name).display().to_string();
    fs::create_dir(path(""))?;
    fs::write(path("ebla.png"), "an image")?;
    let places = [
        ("127.0.0.1:7400", dev.node.address.clone()),
        ("http://127.0.0.1:7480", format!("http://{http}")),
        ("m1.example.net:7401", secure.node.address.clone()),
        ("/etc/ebla/ca.crt", secure.node.data_dir.join("certificates/ca.crt").display().to_string()),
        ("./data", path("data")),
        ("./ann", path("ann")),
        ("ebla.png", path("ebla.png")),
    ];
    PLACES.set(places.into()).unwrap();
    let ebla = |line: &str| drop(dev.cli().run(&Vec::from_iter(line.split(' '))).expect(exit::OK));
    for table in ["locks", "bookings", "users", "credit", "shop --shape log", "media --shape files"] {
        ebla(&format!("table create {table}"));
    }
    let connect = || Client::builder().endpoints([&dev.node.address]).timeout(DEADLINE).connect();
    let token = fs::read_to_string(dev.node.data_dir.join("admin.token"))?.trim().to_owned();
    let reader = Reader { client: connect().await?, token };

    // The first program creates its table, and then finds it.
    for _ in 0..2 {
        let printed = reader.run(recorded::client_1).await?;
        assert!(printed.contains("3500 BC") && printed.contains("written at"), "{printed}");
    }
    assert!(reader.run(recorded::readme_1).await?.contains("3500 BC"));
    reader.run(recorded::client_2).await?;
    reader.run(recorded::client_3).await?;
    assert_eq!(reader.value("locks", "job-7/owner").await?, text("me"));
    ebla("set users ann Ann");
    reader.run(recorded::client_4).await?;
    assert_eq!(reader.value("bookings", "room-4/ann").await?, text("2 nights"));
    assert_eq!(reader.value("credit", "ann").await?, Some(Value::Counter(-30)));
    assert_eq!(reader.run(recorded::client_5).await?, "ebla\n");
    reader.follow(recorded::client_6, async || Ok(PRINTED.lock().unwrap().contains("3500 BC"))).await?;
    assert!(reader.run(recorded::client_7).await?.contains("hello"));

    reader.run(recorded::readme_2).await?;
    reader.run(recorded::embedding_1).await?;
    assert_eq!(reader.run(recorded::files_1).await?, "an image");

    reader.client.append("shop", "paid", "customer-7", "12").await?.committed()?;
    let total = async || reader.client.log_result("shop", "paid", "customer-7", "total").await;
    let is_billed = async || Ok(matches!(total().await?, Some(Cell { value: Value::Counter(12), .. })));
    reader.follow(recorded::logs_1, is_billed).await?;

    ebla("table create todos --together 1");
    reader.run(recorded::replicas_1).await?;
    assert_eq!(reader.value("todos", "ann/milk").await?, text("2 l"));

    // On this page, `users` is a wide table.
    ebla("table drop users --purge --yes");
    ebla("table create users --shape wide");
    ebla("family create users info");
    let reader = Reader { client: connect().await?, ..reader };
    let printed = reader.run(recorded::wide_rows_1).await?;
    assert!(printed.ends_with(&format!(" = {:?}\n", b"Uruk")), "{printed}");
    Ok(())
}
