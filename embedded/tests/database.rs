//! The library as a program uses it. `cluster-tests` has the tests that also need the `ebla` binary.

use ebla_client::{Client, Reason, Scan, Value, v1};
use ebla_embedded::{Auth, Database, Error};
use ebla_tiers::{DEADLINE, limit};
use futures::{FutureExt as _, StreamExt as _};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

async fn open(dir: &Path) -> Database {
    Database::builder(dir).memory(32 << 20).open().await.unwrap()
}

async fn create(client: &Client) {
    let request = v1::CreateTableRequest { name: "t".to_owned(), ..Default::default() };
    client.admin().create_table(request).await.unwrap();
}

async fn set(client: &Client, key: &str, value: &str) {
    client.set("t", key.to_owned(), value.to_owned()).await.unwrap().committed().unwrap();
}

async fn has(client: &Client, key: &str, value: &str) -> bool {
    let cell = client.get("t", key.to_owned()).await.unwrap();
    cell.is_some_and(|cell| cell.value == Value::Bytes(value.to_owned().into()))
}

async fn impatient(db: &Database) -> Client {
    db.client_builder().connect().await.unwrap().with_timeout(Duration::from_millis(300))
}

/// The files below `dir` that this process has open.
fn open_files(dir: &Path) -> BTreeSet<String> {
    let targets = fs::read_dir("/proc/self/fd").unwrap().filter_map(|fd| fs::read_link(fd.ok()?.path()).ok());
    targets.filter(|target| target.starts_with(dir)).map(|target| target.display().to_string()).collect()
}

/// On one thread, which is what `#[tokio::test]` gives.
#[tokio::test]
async fn rows_stay_over_a_close_that_releases_every_file() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path()).await;
    assert_eq!(db.endpoint(), None);
    let (client, other) = (db.client(), impatient(&db).await);
    create(&client).await;
    set(&client, "k", "v").await;
    assert!(has(&other.with_timeout(DEADLINE), "k", "v").await && !open_files(dir.path()).is_empty());
    db.close().await.unwrap();
    assert_eq!(open_files(dir.path()), BTreeSet::new());

    let db = open(dir.path()).await;
    assert!(has(&db.client(), "k", "v").await);
    assert_eq!(
        other.get("t", "k").await.unwrap_err().reason(),
        Reason::Unavailable,
        "a client of the first run"
    );
    db.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_that_nobody_reads_do_not_hold_up_a_close() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path()).await;
    let client = db.client();
    create(&client).await;
    let mut watch = client.watch("t", ebla_client::Watch::all()).unwrap();
    watch.next().await.unwrap().unwrap();
    let value = "x".repeat(500_000);
    for key in 0..60 {
        set(&client, &format!("{key:02}"), &value).await;
    }
    let mut scan = client.scan("t", Scan::all()).unwrap();
    scan.next().await.unwrap().unwrap();
    db.close().await.unwrap();
    assert_eq!(open_files(dir.path()), BTreeSet::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drop_under_load_loses_no_acknowledged_write() {
    let dir = tempfile::tempdir().unwrap();
    let mut acknowledged: Vec<String> = Vec::new();
    for round in 0..4 {
        let db = open(dir.path()).await;
        let client = db.client();
        if round == 0 {
            create(&client).await;
        }
        for key in &acknowledged {
            assert!(has(&client, key, key).await, "{key}");
        }
        let (sender, mut written) = tokio::sync::mpsc::unbounded_channel();
        let is_open = Arc::new(AtomicBool::new(true));
        for writer in 0..8 {
            let (client, sender, is_open) = (impatient(&db).await, sender.clone(), Arc::clone(&is_open));
            tokio::spawn(async move {
                for key in (0..).map(|number| format!("{round}-{writer}-{number}")) {
                    match client.set("t", key.clone(), key.clone()).await.map(|outcome| outcome.committed()) {
                        Ok(Ok(_)) => sender.send(key).unwrap(),
                        _ if is_open.load(Ordering::Relaxed) => tokio::task::yield_now().await,
                        _ => return,
                    }
                }
            });
        }
        drop(sender);
        while acknowledged.len() < 200 * round {
            acknowledged.push(tokio::time::timeout(DEADLINE, written.recv()).await.unwrap().unwrap());
        }
        is_open.store(false, Ordering::Relaxed);
        drop(db);
        while let Some(key) = written.recv().await {
            acknowledged.push(key);
        }
    }
    assert!(!acknowledged.is_empty());
}

#[test]
fn a_database_ends_with_its_runtime_in_either_order() {
    let dir = tempfile::tempdir().unwrap();
    for round in 0..3_usize {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let db = runtime.block_on(async {
            let db = open(dir.path()).await;
            match round.checked_sub(1) {
                None => create(&db.client()).await,
                Some(before) => assert!(has(&db.client(), "k", &before.to_string()).await),
            }
            set(&db.client(), "k", &round.to_string()).await;
            db
        });
        if round == 0 { drop((db, runtime)) } else { drop((runtime, db)) }
    }
}

#[tokio::test]
async fn two_directories_stay_apart_and_a_second_open_fails_in_time() {
    let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (first, second) = tokio::join!(open(a.path()), open(b.path()));
    let began = Instant::now();
    let refused = Database::builder(a.path().join(".")).open().await.unwrap_err();
    // A wait for the first one to close would take 20 s.
    let most = limit(Duration::from_secs(2)).min(Duration::from_secs(20));
    assert!(matches!(refused, Error::InUse(_)) && began.elapsed() < most, "{refused}");
    for (db, value) in [(&first, "a"), (&second, "b")] {
        create(&db.client()).await;
        set(&db.client(), "k", value).await;
    }
    assert!(has(&first.client(), "k", "a").await);
    first.close().await.unwrap();
    assert!(has(&second.client(), "k", "b").await);
    second.close().await.unwrap();
}

#[tokio::test]
async fn a_directory_that_required_tokens_stays_closed() {
    let dir = tempfile::tempdir().unwrap();
    let db = Database::builder(dir.path()).auth(Auth::Required).open().await.unwrap();
    create(&db.client()).await;
    db.close().await.unwrap();
    let db = open(dir.path()).await;
    set(&db.client(), "k", "v").await;
    let stranger = db.client_builder().connect().await.unwrap();
    assert_eq!(stranger.get("t", "k").await.unwrap_err().reason(), Reason::Unauthenticated);
    let secret = fs::read_to_string(dir.path().join("admin.token")).unwrap();
    assert!(has(&db.client_builder().token(secret).connect().await.unwrap(), "k", "v").await);
    db.close().await.unwrap();
}

#[tokio::test]
async fn an_open_directory_serves_other_machines_only_on_request() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path()).await.close().await.unwrap();
    let refused = Database::builder(dir.path()).listen("0.0.0.0:7400").advertise("localhost").open().await;
    assert!(refused.unwrap_err().to_string().contains("auth(Auth::Off)"));
}

#[tokio::test]
async fn the_death_of_a_role_is_told_and_the_process_goes_on() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let db = open(dir.path()).await;
    let client = impatient(&db).await;
    create(&db.client()).await;
    set(&db.client(), "k", "v").await;
    // The store can create no further file, as on a disk that has gone.
    let (data, away) = (dir.path().join("server-1/data"), other.path().join("data"));
    fs::rename(&data, &away).unwrap();
    let writing = async {
        for key in 0..1_000 {
            let _ = client.set("t", key.to_string(), "x".repeat(500_000)).await;
        }
    };
    tokio::select! {
        error = db.failed() => assert!(matches!(error, Error::Died { role: "tablet server", .. }), "{error:?}"),
        () = writing => panic!("the server did not fail"),
    }
    assert_eq!(client.get("t", "k").await.unwrap_err().reason(), Reason::Unavailable);
    let _ = db.close().await;
    fs::rename(&away, &data).unwrap();
    let db = open(dir.path()).await;
    assert!(has(&db.client(), "k", "v").await);
    db.close().await.unwrap();
}

#[tokio::test]
async fn options_that_cannot_work_are_named_and_create_nothing() {
    let place = tempfile::tempdir().unwrap();
    let builder = || Database::builder(place.path().join("data"));
    for (builder, words) in [
        (builder().memory(256), "at least 32 << 20"),
        (builder().listen("7400"), "not HOST:PORT"),
        (builder().listen("127.0.0.1:65535"), "from 1 to 65534"),
        (builder().listen("127.0.0.1:0"), "from 1 to 65534"),
        (builder().listen("0.0.0.0:7400"), "advertise()"),
        (builder().listen("0.0.0.0:7400").advertise("db:7400"), "without a port"),
    ] {
        let error = builder.open().await.unwrap_err();
        assert!(matches!(&error, Error::Option(why) if why.contains(words)), "{error:?}");
    }
    assert_eq!(fs::read_dir(place.path()).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_feature_works_and_leaves_no_task_behind() {
    let (dir, backups) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let db = open(dir.path()).await;
    let (client, admin) = (db.client(), db.client().admin());
    create(&client).await;
    set(&client, "k", "v").await;
    for (name, shape) in [("log", v1::TableShape::Log), ("crdt", v1::TableShape::Crdt)] {
        let spec = Some(v1::TableSpec { shape: shape as i32, ..Default::default() });
        admin
            .create_table(v1::CreateTableRequest { name: name.to_owned(), spec, ..Default::default() })
            .await
            .unwrap();
    }
    client.add("crdt", "n", 1).await.unwrap().committed().unwrap();
    let messages = vec![("key".into(), "message".into())];
    client.append_all("log", "topic", messages, Default::default()).await.unwrap();
    let mut consumer = client.consume("log", "topic", "group", Default::default()).unwrap();
    let delivery = consumer.next().await.unwrap().unwrap();
    let mut subscriber = client.subscriber().await.unwrap();
    subscriber.join(["room"]).await.unwrap();
    client.publish("room", "hello").await.unwrap();
    assert!(matches!(subscriber.next().await.unwrap(), ebla_client::RoomEvent::Message(_)));
    let url = format!("file://{}", backups.path().display());
    let job = admin.create_backup(v1::CreateBackupRequest { url, ..Default::default() }).await.unwrap();
    let job = admin.wait_for_job(job.id, DEADLINE).await.unwrap();
    assert_eq!(job.state(), v1::JobState::Done, "{job:?}");

    db.close().await.unwrap();
    assert_eq!(open_files(dir.path()), BTreeSet::new());
    drop((delivery, consumer, subscriber, client, admin));
    let (runtime, began) = (tokio::runtime::Handle::current().metrics(), Instant::now());
    while runtime.num_alive_tasks() > 0 {
        assert!(began.elapsed() < DEADLINE, "{} tasks are left", runtime.num_alive_tasks());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Starts no `cp`: until its `exec`, a child would hold the file locks of the other tests.
fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    fs::set_permissions(to, fs::metadata(from).unwrap().permissions()).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy_directory(&from, &to);
        } else {
            fs::copy(from, to).unwrap();
        }
    }
}

/// Both have the same cluster id and the same stored addresses.
#[tokio::test]
async fn a_copy_of_a_directory_opens_beside_the_original() {
    let place = tempfile::tempdir().unwrap();
    let (a, b) = (place.path().join("a"), place.path().join("b"));
    let db = open(&a).await;
    create(&db.client()).await;
    set(&db.client(), "k", "both").await;
    db.close().await.unwrap();
    copy_directory(&a, &b);
    let (original, copy) = tokio::join!(open(&a), open(&b));
    assert!(has(&copy.client(), "k", "both").await);
    set(&copy.client(), "k", "copy").await;
    assert!(has(&original.client(), "k", "both").await);
}

#[tokio::test]
async fn an_open_that_was_cancelled_does_not_refuse_the_next() {
    let dir = tempfile::tempdir().unwrap();
    assert!(open(dir.path()).now_or_never().is_none());
    open(dir.path()).await.close().await.unwrap();
}

#[test]
fn a_close_that_its_runtime_cuts_off_releases_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            assert!(open(dir.path()).await.close().now_or_never().is_none());
            tokio::task::yield_now().await;
        });
    }
}
