//! A replica in a directory, without a server.

use super::settings;
use crate::{Batch, Replica, Scan, Settings, State, SyncOptions, Value};
use tempfile::{TempDir, tempdir};

fn replica() -> (Replica, TempDir) {
    let directory = tempdir().unwrap();
    (Replica::create(&directory, &settings("ann/")).unwrap(), directory)
}

#[test]
fn a_scan_keeps_its_bounds_and_skips_deleted_rows() {
    let (replica, _directory) = replica();
    let batch = ["a", "b/1", "b/2", "b/3", "c"]
        .iter()
        .fold(Batch::new(), |batch, key| batch.set(format!("ann/{key}"), ""));
    replica.write(batch.delete("ann/b/1")).unwrap();
    let keys = |scan| {
        Vec::from_iter(
            replica.scan(&scan).unwrap().into_iter().map(|(key, _)| String::from_utf8(key).unwrap()),
        )
    };
    assert_eq!(keys(Scan::prefix("ann/b")), ["ann/b/2", "ann/b/3"]);
    assert_eq!(keys(Scan::all().limit(2)), ["ann/a", "ann/b/2"]);
    assert_eq!(keys(Scan::prefix("ann/").from("ann/b/3").to("ann/c")), ["ann/b/3"]);
    assert_eq!(replica.get("ann/a").unwrap(), Some(Value::Bytes(Vec::new())));
}

#[test]
fn a_full_device_fails_the_write_and_keeps_the_outbox() {
    let (replica, _directory) = replica();
    replica.write(Batch::new().add("ann/n", 1)).unwrap();
    replica.store().sqlite.pragma_update(None, "max_page_count", 20).unwrap();
    let error =
        replica.write(Batch::new().add("ann/n", 1).set("ann/large", vec![b'x'; 1 << 20])).unwrap_err();
    assert_eq!(error.reason(), "DISK_FULL");
    assert_eq!(replica.scan(&Scan::all()).unwrap(), [(b"ann/n".to_vec(), Value::Counter(1))]);
    assert_eq!(replica.write(Batch::new().add("ann/n", 1)), Ok(2));
}

#[test]
fn a_full_outbox_refuses_writes() {
    let (replica, _directory) = replica();
    let fill = "UPDATE replica SET head = json_set(head, '$.outbox_bytes', ?)";
    replica.store().sqlite.execute(fill, [crate::limits::OUTBOX_BYTES_MAX]).unwrap();
    assert_eq!(replica.write(Batch::new().add("ann/n", 1)).unwrap_err().reason(), "LIMIT_REACHED");
    assert_eq!(replica.get("ann/n"), Ok(None));
}

#[test]
fn a_file_of_release_0_3_0_opens() {
    let (replica, directory) = replica();
    replica.write(Batch::new().add("ann/n", 1)).unwrap();
    let older = r#"DROP TABLE saved; DROP TABLE history; DROP TABLE seen;
        INSERT INTO conflicts VALUES (0, 'changed', '', '[{"type":"set","key":"ann/a","value":"1","base":"0"}]');
        UPDATE replica SET head = json_remove(head, '$.history_from', '$.resume')"#;
    replica.store().sqlite.execute_batch(older).unwrap();
    let replica = Replica::open(&directory).unwrap();
    replica.resolve(0, crate::Keep::Mine).unwrap();
    assert_eq!((replica.status().unwrap().pending, replica.scan(&Scan::all()).unwrap().len()), (2, 2));
}

#[test]
fn concurrent_programs_create_and_share_one_replica() {
    let directory = tempdir().unwrap();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..5 {
                    Replica::create(&directory, &settings("ann/"))
                        .unwrap()
                        .write(Batch::new().add("ann/n", 1))
                        .unwrap();
                }
            });
        }
    });
    assert_eq!(Replica::open(&directory).unwrap().get("ann/n"), Ok(Some(Value::Counter(20))));
}

#[test]
fn wrong_directories_and_urls_are_refused() {
    let (replica, directory) = replica();
    let refusal = |opened: crate::Result<Replica>| opened.unwrap_err().to_string();
    assert!(
        refusal(Replica::create(&directory, &settings("bob/")))
            .contains("already holds a replica of table \"todos\"")
    );
    assert!(refusal(Replica::open(directory.path().join("none"))).contains("there is no replica"));
    for url in
        ["", "127.0.0.1:7480", "ftp://localhost", "http://", "http://localhost:99999", "http://a@localhost"]
    {
        assert!(
            refusal(Replica::create(&directory, &Settings::new(url, "todos", "ann/")))
                .contains("not the URL"),
            "{url}"
        );
    }
    replica.store().sqlite.pragma_update(None, "user_version", 2).unwrap();
    assert!(refusal(Replica::open(&directory)).contains("newer release"));
    drop(replica);
    std::fs::write(directory.path().join("replica.sqlite"), [7; 8_192]).unwrap();
    assert!(refusal(Replica::open(&directory)).contains("damaged"));
}

#[tokio::test]
async fn changes_name_own_keys_and_notice_other_processes() {
    let (replica, directory) = replica();
    let mut changes = replica.changes().unwrap();
    replica.write(Batch::new().set("ann/a", "1")).unwrap();
    assert_eq!(changes.next().await.unwrap().keys(), Some(&[b"ann/a".to_vec()][..]));
    Replica::open(&directory).unwrap().write(Batch::new().set("ann/b", "1")).unwrap();
    assert_eq!(changes.next().await.unwrap().keys(), None);
}

#[tokio::test]
async fn a_silent_server_ends_the_sync_and_keeps_the_outbox() {
    let ((replica, directory), silent) = (replica(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    replica.write(Batch::new().set("ann/a", "1")).unwrap();
    let options = SyncOptions::new().url(format!("http://{}", silent.local_addr().unwrap()));
    let (options, syncing) = (options.timeout(std::time::Duration::from_millis(50)), replica.clone());
    let error = tokio::spawn(async move { syncing.sync(&options).await }).await.unwrap().unwrap_err();
    let status = replica.status().unwrap();
    assert_eq!((error.reason(), status.state, status.pending), ("UNAVAILABLE", State::Offline, 1));
    // Its settings may have been the cause.
    assert!(Replica::create(&directory, &settings("bob/")).is_err());
    assert_eq!(Replica::create(&directory, &settings("ann/a")).unwrap().status().unwrap().pending, 1);
}
