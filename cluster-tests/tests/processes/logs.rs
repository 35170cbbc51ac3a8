//! Logs as people use them: orders in, workers that die, and sums that are right, whatever happens to servers
//! and tablets meanwhile.

use anyhow::{Context as _, Result, ensure};
use ebla_client::{
    Client, ConsumeOptions, Consumed, Consumer, LogMessage, Outcome, ReadLog, Reason, Results, Value,
};
use ebla_cluster_tests::binary;
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually, free_addresses};
use ebla_cluster_tests::process::Signal;
use ebla_cluster_tests::writers::Progress;
use ebla_kernel::shape::log::route;
use ebla_proto::error::ApiError;
use ebla_proto::v1;
use ebla_proto::v1::consume_request::Request;
use ebla_proto::v1::log_service_client::LogServiceClient;
use ebla_tiers::{DEADLINE, size};
use futures::{StreamExt as _, stream};
use serde_json::{Value as Json, json};
use std::collections::VecDeque;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::{JoinHandle, block_in_place};
use tokio::time::{sleep, timeout};

const CUSTOMERS: i64 = 12;

fn customer(order: i64) -> String {
    format!("customer-{}", order % CUSTOMERS)
}

fn price(order: i64) -> i64 {
    order % 97 + 1
}

fn order_in(message: &LogMessage) -> Result<i64> {
    Ok(std::str::from_utf8(&message.value)?.parse()?)
}

/// Appends orders until told to end. Gives their number.
async fn place_orders(client: Client, end: Arc<AtomicBool>, progress: Progress) -> Result<i64> {
    let mut order = 0;
    while !end.load(Ordering::Relaxed) {
        let outcome = client.append("shop", "paid", customer(order), order.to_string()).await?;
        if outcome != Outcome::Reverted {
            outcome.committed()?;
            order += 1;
            progress.note();
        }
        sleep(Duration::from_millis(size(20, 2))).await;
    }
    Ok(order)
}

/// Reads on behind the last message, again and again: none may appear below it.
async fn follow(client: Client, end: Arc<AtomicBool>) -> Result<Vec<LogMessage>> {
    let mut seen: Vec<LogMessage> = Vec::new();
    loop {
        let is_last = end.load(Ordering::Relaxed);
        let read = ReadLog { after: seen.last().map(|last| last.offset), ..ReadLog::default() };
        let mut messages = client.read_log("shop", "paid", read);
        while let Some(message) = messages.next().await {
            seen.push(message?);
        }
        if is_last {
            return Ok(seen);
        }
        sleep(Duration::from_millis(size(100, 20))).await;
    }
}

/// Adds each order to what its customer owes. Customers share lanes, and not their sums.
async fn work(client: Client) -> Result<()> {
    let mut orders = client.consume("shop", "paid", "billing", ConsumeOptions::default())?;
    while let Some(consumed) = orders.next().await {
        let Consumed::Message(order) = consumed? else { continue };
        let owes = Results::new().add("owes", price(order_in(&order.message)?));
        match order.ack_with(owes).await {
            Err(error) if error.reason() != Reason::LaneTaken && !error.is_retryable() => {
                return Err(error.into());
            }
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

/// Keeps three workers, and kills the oldest every 250 ms, in the midst of its work.
async fn employ(client: Client, end: Arc<AtomicBool>) -> Result<VecDeque<JoinHandle<Result<()>>>> {
    let mut workers = VecDeque::new();
    while !end.load(Ordering::Relaxed) {
        workers.push_back(tokio::spawn(work(client.clone())));
        sleep(Duration::from_millis(250)).await;
        if workers.len() > 3
            && let Some(worker) = workers.pop_front()
        {
            worker.abort();
            if let Ok(ended) = worker.await {
                ended.context("a worker has ended")?;
            }
        }
    }
    Ok(workers)
}

/// What each customer owes.
async fn check_sums(client: &Client, table: &str, orders: i64) -> Result<()> {
    for first in 0..CUSTOMERS {
        let step = usize::try_from(CUSTOMERS)?;
        let expected: i64 = (first..orders).step_by(step).map(price).sum();
        let owes = client.log_result(table, "paid", customer(first), "owes").await?;
        let owes = owes.map(|cell| cell.value);
        ensure!(owes == Some(Value::Counter(expected)), "{} owes {expected}: {owes:?}", customer(first));
    }
    Ok(())
}

fn billing(cli: &Cli, table: &str) -> Json {
    cli.json(&["log", "groups", table, "--topic", "paid"])[0].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_order_counts_once_whoever_dies() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let (cli, client) = (cluster.cli(), cluster.connect(DEADLINE).await?);
    let create = ["table", "create", "shop", "--shape", "log", "--lanes", "8", "--keep", "7d"];
    let more = ["--replicas", "3", "--split-load", "0"];
    let made = block_in_place(|| cli.json(&[&create[..], &more].concat()));
    ensure!((&made["shape"], &made["ack"]) == (&json!("log"), &json!("copies=2")), "{made}");

    let (placed, read, billed) = <(Arc<AtomicBool>, Arc<AtomicBool>, Arc<AtomicBool>)>::default();
    let progress = Progress::default();
    let placing = tokio::spawn(place_orders(client.clone(), Arc::clone(&placed), progress.clone()));
    let reading = tokio::spawn(follow(client.clone(), Arc::clone(&read)));
    let working = tokio::spawn(employ(client.clone(), Arc::clone(&billed)));
    progress.wait_for(size(70, 150), || placing.is_finished())?;

    // A cut in the midst of a lane moves to its beginning.
    let whole = block_in_place(|| cluster.tablet_ids())[0];
    let halves = client.admin().split_tablet(whole, vec![route(b"paid", 4)]).await?.child_tablet_ids;
    progress.wait_for(size(35, 75), || placing.is_finished())?;
    let leader = block_in_place(|| cluster.leader_of(halves[1]))?;
    cluster.servers[leader].process().kill()?;
    let is_replaced = || cluster.leader_of(halves[1]).is_ok_and(|now| now != leader);
    block_in_place(|| eventually("another server leads", DEADLINE, is_replaced))?;
    cluster.servers[leader].start()?;
    cluster.wait_until_serving()?;
    block_in_place(|| cluster.wait_until_whole(3, &[]))?;
    let [left, right] = [halves[0], halves[1]].map(|tablet| tablet.to_string());
    let _ = block_in_place(|| cli.run(&["tablet", "merge", &left, &right])).expect(exit::OK);

    placed.store(true, Ordering::Relaxed);
    let orders = placing.await??;
    read.store(true, Ordering::Relaxed);
    let seen = reading.await??;
    block_in_place(|| {
        eventually("every order is billed", DEADLINE, || billing(&cli, "shop")["behind"] == 0)
    })?;
    billed.store(true, Ordering::Relaxed);
    working.await??.iter().for_each(JoinHandle::abort);
    println!("{orders} orders");
    ensure!(orders > 100, "hardly anything happened");
    ensure!(billing(&cli, "shop")["dead_letters"] == 0, "a worker that dies does not spoil what waits");
    check_sums(&client, "shop", orders).await?;

    let mut next: Vec<i64> = (0..CUSTOMERS).collect();
    for message in &seen {
        let order = order_in(message)?;
        let expected = &mut next[usize::try_from(order % CUSTOMERS)?];
        ensure!(order == *expected, "order {order} came where {expected} belongs");
        *expected += CUSTOMERS;
    }
    ensure!(seen.len() == usize::try_from(orders)?, "{} of {orders} orders were read", seen.len());
    ensure!(seen.is_sorted_by_key(|message| message.offset), "offsets rise");

    restored(&cluster, &client, orders).await
}

/// A backup has the messages, and how far the group is.
async fn restored(cluster: &Cluster, client: &Client, orders: i64) -> Result<()> {
    let cli = cluster.cli();
    let backups = cluster.place.path().join("backups");
    fs::create_dir(&backups)?;
    let target = format!("file://{}", backups.display());
    block_in_place(|| {
        let create = ["backup", "create", "--to", &target, "--table", "shop", "--wait"];
        let _ = cli.run(&create).expect(exit::OK);
        let restore = ["backup", "restore", "--from", &target, "--table", "shop", "--as", "again"];
        let _ = cli.run(&restore).expect(exit::OK);
        ensure!(billing(&cli, "again")["behind"] == 0, "{}", billing(&cli, "again"));
        let exported = cli.run(&["export", "again"]).expect(exit::OK).json_lines();
        ensure!(exported.len() == usize::try_from(orders)?, "{} orders were exported", exported.len());
        let append = ["log", "append", "again", "one more", "--topic", "paid", "--key", "customer-1"];
        let _ = cli.run(&append).expect(exit::OK);
        let consume = ["log", "consume", "again", "--topic", "paid", "--group", "billing", "--limit", "1"];
        let given = cli.json(&consume);
        ensure!(given[0]["value"] == "one more", "{given}");
        Ok(())
    })?;
    check_sums(client, "again", orders).await
}

/// The shop of the client library ends with an error when a sum is wrong.
#[test]
fn the_example_shop_has_the_right_sums() -> Result<()> {
    let dev = Dev::start(&["--servers", "1"])?;
    let _ = dev.node.cli().with_program(&binary::example("orders")).run(&[]).expect(exit::OK);
    Ok(())
}

/// A client with an old route asks a follower.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_reads_every_acknowledged_message() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let cli = cluster.cli();
    let run = |args: &[&str]| drop(block_in_place(|| cli.run(args)).expect(exit::OK));
    run(&["table", "create", "shop", "--shape", "log", "--replicas", "3"]);
    let follower = (block_in_place(|| cluster.leader_of(cluster.tablet_ids()[0]))? + 1) % 3;
    let mut service =
        LogServiceClient::connect(format!("http://{}", cluster.servers[follower].address)).await?;
    for appended in 1..=3 {
        cluster.servers[follower].process().signal(Signal::Stop)?;
        run(&["log", "append", "shop", "an order"]);
        cluster.servers[follower].process().signal(Signal::Cont)?;
        let request = v1::ReadRequest { table: "shop".to_owned(), ..Default::default() };
        let first = service.read(request).await?.into_inner().message().await?.context("a response")?;
        ensure!(first.messages.len() == appended, "{first:?}");
    }
    Ok(())
}

/// No other server can tell them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumers_of_the_only_server_hear_that_it_stops() -> Result<()> {
    let mut cluster = Cluster::start(1, 1)?;
    let create = ["table", "create", "shop", "--shape", "log", "--replicas", "1"];
    let append = ["log", "append", "shop", "order 1"];
    let _ = block_in_place(|| cluster.cli().run(&create)).expect(exit::OK);
    let _ = block_in_place(|| cluster.cli().run(&append)).expect(exit::OK);
    let mut service = LogServiceClient::connect(format!("http://{}", cluster.servers[0].address)).await?;
    let join =
        v1::JoinGroup { table: "shop".to_owned(), group: "billing".into(), ..v1::JoinGroup::default() };
    let join = v1::ConsumeRequest { request: Some(Request::Join(join)) };
    let mut heard = service.consume(stream::iter([join]).chain(stream::pending())).await?.into_inner();
    ensure!(heard.message().await?.is_some(), "the consumer has joined");
    let ended = tokio::spawn(async move {
        loop {
            match heard.message().await {
                Ok(Some(_)) => {}
                end => return end,
            }
        }
    });
    block_in_place(|| cluster.servers[0].process().stop())?;
    let reason = ended.await?.map_err(|status| ApiError::from_status(&status).reason);
    ensure!(reason == Err(Reason::Draining), "{reason:?}");
    Ok(())
}

#[test]
fn shell_people_append_read_and_consume() -> Result<()> {
    let web = free_addresses(1).remove(0);
    let dev = Dev::start(&["--http", &web])?;
    let cli = dev.node.cli();
    let _ = cli.run(&["table", "create", "shop", "--shape", "log"]).expect(exit::OK);
    let watching = cli.spawn(&["watch", "shop", "-o", "jsonl"])?;
    watching.wait_for_lines(1)?;
    let append = |value: &str, key: &str| {
        cli.run(&["log", "append", "shop", value, "--topic", "paid", "--key", key]).expect(exit::OK)
    };
    let said = append("order 12", "customer-7").text();
    ensure!(said.starts_with("appended at ") && said.ends_with(" (copies=2)\n"), "{said}");
    let first = said.split(' ').nth(2).context("there is an offset")?.to_owned();
    let _ = append("order 13", "customer-7");
    let read = |more: &[&str]| cli.json(&[&["log", "read", "shop", "--topic", "paid"], more].concat());
    let expected = json!({
        "topic": "paid", "key": "customer-7", "value": "order 12", "lane": 15, "offset": first,
    });
    ensure!(read(&["--since", "-1h"])[0] == expected, "{}", read(&[]));
    let later = read(&["--since", &first]);
    ensure!(later.as_array().map(Vec::len) == Some(1) && later[0]["value"] == "order 13", "{later}");
    ensure!(read(&["--reverse", "--limit", "1"]) == later, "the newest comes first");
    ensure!(cli.json(&["log", "topics", "shop"]) == json!([{ "topic": "paid" }]), "there is one topic");
    watching.wait_until(|lines| lines.iter().any(|line| line["value"] == "order 13"))?;

    let file = dev.place.path().join("bills");
    let exec = format!("(cat; echo \" for $EBLA_MESSAGE_KEY\") >> {}", file.display());
    let consume = ["log", "consume", "shop", "--topic", "paid", "--group", "billing", "--limit"];
    let _ = cli.run(&[&consume[..], &["2", "--exec", &exec]].concat()).expect(exit::OK);
    let bills = fs::read_to_string(&file)?;
    ensure!(bills == "order 12 for customer-7\norder 13 for customer-7\n", "{bills}");

    // A message that kills its command is put aside after five tries. What a command prints stays as it is.
    let _ = (append("bad", "customer-7"), append("good", "customer-7"));
    let exec = r"if grep -q bad; then kill -9 $$; fi; printf '\377\000'";
    let ran = cli.run(&[&consume[..], &["1", "--exec", exec]].concat()).expect(exit::OK);
    ensure!(ran.stdout == b"\xff\0", "{ran}");
    ensure!(ran.stderr.matches("(SIGKILL)): it is redelivered").count() == 4, "{ran}");
    ensure!(ran.stderr.contains("it is a dead letter now"), "{ran}");
    // What was exported can be appended elsewhere.
    let exported = cli.run(&["export", "shop"]).expect(exit::OK);
    let _ = cli.run(&["table", "create", "copy", "--shape", "log", "--lanes", "1"]).expect(exit::OK);
    let loaded = cli.run_with_input(&["log", "load", "copy", "-"], &exported.stdout).expect(exit::OK);
    ensure!(loaded.text() == "appended 4 messages\n", "{loaded}");
    let copied = cli.json(&["log", "read", "copy", "--topic", "paid", "--limit", "1", "--reverse"]);
    let to_one = ["log", "load", "copy", "-", "--topic", "again"];
    // As PowerShell saves what a command prints.
    let saved = format!("\u{feff}{}", exported.text().replace('\n', "\r\n"));
    let saved: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let _ = cli.run_with_input(&to_one, &saved).expect(exit::OK);
    let again = cli.json(&["log", "read", "copy", "--topic", "again"]);
    ensure!(again.as_array().map(Vec::len) == Some(4), "the flag names the topic of all messages: {again}");
    ensure!((&copied[0]["value"], &copied[0]["key"]) == (&json!("good"), &json!("customer-7")), "{copied}");

    let group = billing(&cli, "shop");
    ensure!((&group["behind"], &group["dead_letters"]) == (&json!(0), &json!(1)), "{group}");
    let dead = cli.json(&["log", "dead-letters", "shop", "--topic", "paid", "--group", "billing"]);
    ensure!(dead.as_array().map(Vec::len) == Some(1) && dead[0]["value"] == "bad", "{dead}");
    let delete = ["log", "delete-group", "shop", "--topic", "paid", "--group", "billing", "--yes"];
    let _ = cli.run(&delete).expect(exit::OK);
    ensure!(cli.json(&["log", "groups", "shop"]) == json!([]), "the group is gone");
    let _ = cli.run(&delete).expect(exit::NOT_FOUND).saying(&["no consumer group"]);
    programs_do_the_same_by_http(&cli, &web)?;
    mistakes_are_named(&cli);
    tokio::runtime::Runtime::new()?.block_on(late_and_expired(&dev, &cli))
}

fn curl(web: &str, path: &str, more: &[&str]) -> Result<String> {
    let url = format!("http://{web}{path}");
    let ran = Command::new("curl").args(["--silent", "--show-error", "--fail", &url]).args(more).output()?;
    ensure!(ran.status.success(), "{url}: {}", String::from_utf8_lossy(&ran.stderr));
    Ok(String::from_utf8(ran.stdout)?)
}

/// Messages go in by HTTP, and come out page by page and as events.
fn programs_do_the_same_by_http(cli: &Cli, web: &str) -> Result<()> {
    for order in ["1", "2", "3"] {
        let appended = curl(web, "/v1/tables/shop:append?topic=web&key=ann", &["--data-binary", order])?;
        let appended: Json = serde_json::from_str(&appended)?;
        ensure!(appended["outcome"] == "committed" && appended["offset"].is_string(), "{appended}");
    }
    let (mut page, mut read) = ("/v1/tables/shop/messages?topic=web&limit=2".to_owned(), Vec::new());
    loop {
        let text = curl(web, &page, &[])?;
        let mut lines: Vec<Json> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
        let last = lines.pop().context("there is a last line")?;
        read.append(&mut lines);
        match last["next"].as_str() {
            Some(next) => next.clone_into(&mut page),
            None => break,
        }
    }
    let read = Json::from(read);
    ensure!(
        read[2]["value"] == "3" && read == cli.json(&["log", "read", "shop", "--topic", "web"]),
        "{read}"
    );

    let url = format!("http://{web}/v1/tables/shop/watch?key=web&snapshot=true");
    let seconds = DEADLINE.as_secs().to_string();
    let watch = ["--silent", "--no-buffer", "--max-time", &seconds, &url];
    let mut events = Command::new("curl").args(watch).stdout(Stdio::piped()).spawn()?;
    let lines = BufReader::new(events.stdout.take().context("curl has an output")?).lines();
    let told = lines.map_while(Result::ok).find(|line| line.contains(r#""type":"message""#));
    events.kill()?;
    events.wait()?;
    ensure!(told.as_ref().is_some_and(|line| line.contains(r#""value":"1""#)), "{told:?}");

    // Each read with a time asks the servers for the present one, which they tell of every shape.
    let numbers = curl(web, "/metrics", &[])?;
    let refused = numbers.lines().find(|line| line.contains("reason=\"WRONG_SHAPE\""));
    ensure!(refused.is_none(), "{refused:?}");
    Ok(())
}

fn mistakes_are_named(cli: &Cli) {
    let _ = cli.run(&["table", "create", "rows"]).expect(exit::OK);
    let _ = cli.run(&["table", "create", "t", "--lanes", "3"]).expect(exit::USAGE).saying(&["--lanes"]);
    let _ = cli
        .run(&["load", "shop", "-", "--format", "tsv"])
        .expect(exit::FAILED)
        .saying(&["ebla log load shop"]);
    for wrong in [&["set", "shop", "k", "v"][..], &["get", "shop", "k"], &["range", "shop"]] {
        let _ = cli.run(wrong).expect(exit::FAILED).saying(&["ebla log append shop"]);
    }
    let _ = cli.run(&["log", "append", "rows", "x"]).expect(exit::FAILED).saying(&["ebla set rows"]);
    let _ = cli.run(&["log", "read", "rows"]).expect(exit::FAILED).saying(&["ebla get rows"]);
    let long = "t".repeat(250);
    let _ = cli.run(&["log", "append", "shop", "x", "--topic", &long]).expect(exit::USAGE).saying(&["249"]);
    let absent = ["log", "get", "shop", "sum", "--topic", "paid"];
    let _ = cli.run(&absent).expect(exit::NOT_FOUND).saying(&["--key"]);
    let _ = cli.run(&["log", "append", "later", "x"]).expect(exit::NOT_FOUND).saying(&["--shape log"]);
    let consume = ["log", "consume", "shop", "--topic", "paid", "--group", "slow", "--limit", "1"];
    // The server checks timeouts every 500 ms, and accepts a late acknowledgement until then.
    let slowly = ["--redeliver-after", "400ms", "--exec", "test $EBLA_MESSAGE_TRIES -gt 0 || sleep 2"];
    let slow = cli.run(&[&consume[..], &slowly].concat()).expect(exit::OK);
    assert!(slow.stderr.contains("a longer --redeliver-after"), "{slow}");
    let misspelt = ["log", "consume", "shop", "--topic", "paid", "--group", "g", "--exec", "no-such-command"];
    let _ = cli.run(&misspelt).expect(exit::FAILED).saying(&["check its name"]);
}

async fn hear(consumer: &mut Consumer) -> Result<Consumed> {
    let heard = timeout(DEADLINE, consumer.next()).await.context("nothing came")?;
    Ok(heard.context("the consumer has ended")??)
}

/// The next event, or none once the awaited message may have expired.
async fn hear_before(consumer: &mut Consumer, expiry: Instant) -> Result<Option<Consumed>> {
    let heard = tokio::time::timeout_at(expiry.into(), hear(consumer)).await.ok().transpose()?;
    Ok(heard.filter(|_| Instant::now() < expiry))
}

async fn late_and_expired(dev: &Dev, cli: &Cli) -> Result<()> {
    let client = Client::builder().endpoints([&dev.node.address]).timeout(DEADLINE).connect().await?;
    fill_a_lane(&client, cli).await?;
    let mut keep_s = 5;
    while !consume_late(&client, cli, keep_s).await? {
        keep_s *= 2;
        ensure!(keep_s < DEADLINE.as_secs(), "no message arrives before it expires");
    }
    lost_the_oldest(&client, cli).await
}

/// A consumer that is too slow writes nothing, and one that was offline for too long is told so. Returns false if
/// a message has expired before its delivery.
async fn consume_late(client: &Client, cli: &Cli, keep_s: u64) -> Result<bool> {
    let (name, keep) = (format!("brief{keep_s}"), format!("{keep_s}s"));
    let table = name.as_str();
    let _ = cli.run(&["table", "create", table, "--shape", "log", "--keep", &keep]).expect(exit::OK);
    let refused = client.append(table, "a\0b", "", "x").await.map_err(|error| error.reason());
    ensure!(refused == Err(Reason::BadRequest), "{refused:?}");

    let expiry = Instant::now() + Duration::from_secs(keep_s);
    client.append(table, "t", "", "slow").await?.committed()?;
    let options = ConsumeOptions { redeliver_after: Some(Duration::from_millis(300)), messages_max: None };
    let mut consumer = client.consume(table, "t", "g", options)?;
    let Some(heard) = hear_before(&mut consumer, expiry).await? else { return Ok(false) };
    let Consumed::Message(slow) = heard else { anyhow::bail!("a gap") };
    eventually("the message is with others", DEADLINE, || slow.is_taken())?;
    let late = slow.ack_with(Results::new().set("late", "1")).await.map_err(|error| error.reason());
    ensure!(late == Err(Reason::LaneTaken), "{late:?}");
    ensure!(client.log_result(table, "t", "", "late").await?.is_none(), "nothing was written");
    consumer.close().await;

    let read = || cli.json(&["log", "read", table, "--topic", "t"]);
    eventually("the message has expired", DEADLINE, || read() == json!([]))?;
    let expiry = Instant::now() + Duration::from_secs(keep_s);
    client.append(table, "t", "", "fresh").await?.committed()?;
    let mut consumer = client.consume(table, "t", "g", ConsumeOptions::default())?;
    let Some(heard) = hear_before(&mut consumer, expiry).await? else { return Ok(false) };
    ensure!(matches!(heard, Consumed::Gap { lane: 0, .. }), "the gap is told first");
    let Some(heard) = hear_before(&mut consumer, expiry).await? else { return Ok(false) };
    let Consumed::Message(fresh) = heard else { anyhow::bail!("another gap") };
    ensure!(fresh.message.value == "fresh", "{fresh:?}");
    fresh.ack().await?;
    consumer.close().await;
    Ok(true)
}

/// A lane gets twice what it may keep, of which a group has had the first message only.
async fn fill_a_lane(client: &Client, cli: &Cli) -> Result<()> {
    let create = ["table", "create", "small", "--shape", "log", "--keep-lane", "1KiB"];
    let _ = cli.run(&create).expect(exit::OK);
    let _ = cli.run(&["table", "create", "spared", "--shape", "log", "--keep-lane", "2KiB"]).expect(exit::OK);
    let _ = cli.run(&["table", "set", "spared", "--keep-lane", "1KiB", "--yes"]).expect(exit::OK);
    for number in 0..10 {
        client.append("spared", "t", "", "x".repeat(400)).await?.committed()?;
        client.append("small", "t", "", format!("{number}{}", "x".repeat(199))).await?.committed()?;
        if number == 0 {
            let mut consumer = client.consume("small", "t", "g", ConsumeOptions::default())?;
            let Consumed::Message(first) = hear(&mut consumer).await? else { anyhow::bail!("a gap") };
            first.ack().await?;
            consumer.close().await;
        }
    }
    Ok(())
}

async fn lost_the_oldest(client: &Client, cli: &Cli) -> Result<()> {
    let read = || cli.json(&["log", "read", "small", "--topic", "t"]);
    eventually("the oldest are deleted", DEADLINE, || read().as_array().map(Vec::len) == Some(5))?;
    let spared = || cli.json(&["log", "read", "spared", "--topic", "t"]).as_array().map(Vec::len);
    eventually("the former limit holds while the new one can be taken back", DEADLINE, || {
        spared() == Some(5)
    })?;
    let mut consumer = client.consume("small", "t", "g", ConsumeOptions::default())?;
    ensure!(matches!(hear(&mut consumer).await?, Consumed::Gap { lane: 0, .. }), "the gap is told first");
    let Consumed::Message(next) = hear(&mut consumer).await? else { anyhow::bail!("another gap") };
    ensure!(next.message.value.starts_with(b"5"), "{next:?}");

    // Results that cannot be written are refused by name, and the message comes again.
    let refused = next.ack_with(Results::new().set("k".repeat(2_000), "1")).await;
    let refused = refused.map_err(|error| error.reason());
    ensure!(refused == Err(Reason::BadRequest), "{refused:?}");
    let again = loop {
        if let Consumed::Message(again) = hear(&mut consumer).await? {
            break again;
        }
    };
    ensure!(again.tries == 1 && again.message.value.starts_with(b"5"), "{again:?}");
    consumer.close().await;
    Ok(())
}
