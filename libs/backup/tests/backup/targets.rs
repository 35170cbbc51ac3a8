//! Directories and buckets as targets, the buckets in a real S3 server that also fails.

use crate::made::{CLUSTER, Wish, make, repository};
use bytes::Bytes;
use ebla_backup::{
    BackupError, Content, KeptWhy, Listed, Location, Moved, Pace, PruneWish, Repository, Sign, Spared,
    Target, TargetError, Unpaced, open_target,
};
use ebla_bucket::Bucket;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::WrappedKey;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tempfile::TempDir;

/// A target, and where its files lie on this machine.
struct Place {
    target: Arc<dyn Target>,
    dir: TempDir,
    bucket: Option<Bucket>,
}

impl Place {
    async fn directory() -> Self {
        let dir = crate::scratch();
        let location = Location::parse(&format!("file://{}/there", dir.path().display())).unwrap();
        Self { target: open_target(&location).await.unwrap(), dir, bucket: None }
    }

    async fn bucket() -> Self {
        let dir = crate::scratch();
        let bucket = Bucket::start(dir.path()).unwrap();
        // Pauses between tries follow from the time for which it may be silent.
        let url = format!("{}&timeout=10s", bucket.url("some/where"));
        let location = Location::parse(&url).unwrap();
        Self { target: open_target(&location).await.unwrap(), dir, bucket: Some(bucket) }
    }

    async fn both() -> [Self; 2] {
        [Self::directory().await, Self::bucket().await]
    }

    /// Where what has this name lies.
    fn path(&self, name: &str) -> std::path::PathBuf {
        let root = if self.bucket.is_some() { "backups/some/where" } else { "there" };
        self.dir.path().join(root).join(name)
    }
}

fn names(listed: &[Listed]) -> Vec<(&str, u64)> {
    listed.iter().map(|listed| (listed.name.as_str(), listed.bytes)).collect()
}

/// Bytes that differ from each other.
fn noise(bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    StdRng::seed_from_u64(1).fill_bytes(&mut noise);
    noise
}

async fn get_file(target: &dyn Target, name: &str, to: &Path) -> Result<Content, TargetError> {
    let _ = fs::remove_file(to);
    target.get_file(name, to, &Unpaced).await
}

#[tokio::test(flavor = "multi_thread")]
async fn both_targets_keep_files() {
    for place in Place::both().await {
        let target = &*place.target;
        let small = Bytes::from_static(b"small");
        for name in ["a/x", "a/b/y", "a/b/z", "ab"] {
            target.put(name, small.clone()).await.unwrap();
        }
        target.put("a/x", Bytes::from_static(b"other")).await.unwrap();
        assert_eq!(target.get("a/x", 5).await.unwrap(), &b"other"[..]);
        assert!(matches!(target.get("a/x", 4).await, Err(TargetError::Refused(_))));
        assert!(matches!(target.get("a/none", 4).await, Err(TargetError::NotFound(_))));
        assert_eq!(names(&target.list("a/").await.unwrap()), [("a/b/y", 5), ("a/b/z", 5), ("a/x", 5)]);
        assert_eq!(target.list("none/").await.unwrap(), []);
        assert!(target.list("a/").await.unwrap().iter().all(|listed| listed.modified_ms > 1_700_000_000_000));
        assert_eq!(target.list_directories("a/").await.unwrap(), ["b"]);
        assert_eq!(target.list_directories("none/").await.unwrap(), [""; 0]);
        target.delete(&["a/x".to_owned(), "none".to_owned()]).await.unwrap();
        assert_eq!(names(&target.list("a/").await.unwrap()), [("a/b/y", 5), ("a/b/z", 5)]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_of_every_size_come_back() {
    for place in Place::both().await {
        let target = &*place.target;
        let (from, to) = (place.dir.path().join("from"), place.dir.path().join("to"));
        for bytes in [0, 1, 8 << 20, (8 << 20) + 1, 17 << 20] {
            let content = noise(bytes);
            let _ = fs::remove_file(&from);
            fs::write(&from, &content).unwrap();
            let put = target.put_file("d/file", &from, &Unpaced).await.unwrap();
            assert_eq!(put.bytes, bytes as u64);
            if bytes == 0 {
                continue;
            }
            assert_eq!(get_file(target, "d/file", &to).await.unwrap(), put);
            assert!(fs::read(&to).unwrap() == content, "{bytes} bytes");
        }
        assert!(matches!(get_file(target, "d/none", &to).await, Err(TargetError::NotFound(_))));
        assert_eq!(target.list_unfinished("").await.unwrap(), []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn on_one_disk_files_are_not_copied_and_on_two_they_are() {
    use std::os::unix::fs::MetadataExt as _;
    let place = Place::directory().await;
    let inode = |path: &Path| fs::metadata(path).map(|about| (about.dev(), about.ino())).unwrap();
    let (here, to) = (place.dir.path().join("from"), place.dir.path().join("to"));
    let elsewhere = tempfile::tempdir_in("/dev/shm").unwrap();
    for (from, is_one_disk) in [(here, true), (elsewhere.path().join("from"), false)] {
        fs::write(&from, b"some bytes").unwrap();
        let put = place.target.put_file("d/file", &from, &Unpaced).await.unwrap();
        let there = place.path("d/file");
        assert_eq!(inode(&from) == inode(&there), is_one_disk);
        fs::remove_file(&from).unwrap();
        assert_eq!(get_file(&*place.target, "d/file", &to).await.unwrap(), put);
        assert_eq!(inode(&to), inode(&there));
        assert!(place.target.get_file("d/file", &to, &Unpaced).await.is_err(), "it is no new file");
        fs::remove_file(&to).unwrap();
        assert_eq!(fs::read(&there).unwrap(), b"some bytes");
        let far = elsewhere.path().join("to");
        assert_eq!(get_file(&*place.target, "d/file", &far).await.unwrap(), put);
        assert_ne!(inode(&far), inode(&there));
        assert_eq!(fs::read(&far).unwrap(), b"some bytes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn names_stay_inside_of_a_directory() {
    let place = Place::directory().await;
    for name in ["../x", "a/../../x", "/etc/x", "", "a/./../x"] {
        assert!(matches!(place.target.put(name, Bytes::new()).await, Err(TargetError::Refused(_))), "{name}");
        assert!(matches!(place.target.get(name, 1).await, Err(TargetError::Refused(_))), "{name}");
    }
    let list = place.target.list("backups/").await;
    assert!(matches!(list, Err(TargetError::NotFound(_))), "a directory that is not there is no empty one");
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_made_listed_and_checked() {
    for place in Place::both().await {
        for key in [None, Some(1)] {
            let repository = repository(Arc::clone(&place.target), key);
            let (full, more) = if key.is_none() { ("b1", "b2") } else { ("c1", "c2") };
            let first = make(&repository, &Wish::full(full, 100)).await.unwrap();
            let second = make(&repository, &Wish::incremental(more, 200, (full, 100))).await.unwrap();
            assert_eq!(repository.chain(more).await.unwrap(), [first.clone(), second.clone()]);
            assert_eq!(repository.chain(full).await.unwrap(), std::slice::from_ref(&first));
            assert_eq!(repository.parts(full).await.unwrap(), [], "a manifest takes the place of parts");
            check_all(&repository).await.unwrap();
            let totals = first.totals();
            assert_eq!((totals.rows, totals.versions, totals.files), (200, 300, 2));
        }
        let all = repository(Arc::clone(&place.target), None).list().await.unwrap();
        assert_eq!(all.iter().map(|one| one.id.as_str()).collect::<Vec<_>>(), ["b1", "c1", "b2", "c2"]);
        assert!(
            repository(Arc::clone(&place.target), None)
                .prove_garbage(&nothing_known())
                .await
                .unwrap()
                .garbage()
                .clone()
                .is_empty()
        );
    }
}

/// No cluster can be asked, and everything is old.
fn nothing_known() -> PruneWish {
    let spared = Spared::Alive { within: Duration::ZERO };
    PruneWish { running: [].into(), over: [].into(), spared }
}

async fn check_all(repository: &Repository) -> Result<(), BackupError> {
    let scratch = tempfile::tempdir().unwrap();
    for manifest in repository.list().await? {
        repository.chain(&manifest.id).await?;
        repository.check(&manifest, scratch.path(), &Unpaced).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_fails_every_third_request_works() {
    let place = Place::bucket().await;
    let bucket = place.bucket.as_ref().unwrap();
    bucket.fail_every(3);
    let repository = repository(Arc::clone(&place.target), Some(1));
    // Two files in three parts each.
    let wish = Wish { rows: 20_000, value_bytes: 700, ..Wish::full("20260101T000000Z-00000001", 100) };
    let manifest = make(&repository, &wish).await.unwrap();
    assert!(manifest.totals().stored_bytes > 40 << 20, "{:?}", manifest.totals());
    check_all(&repository).await.unwrap();
    place.target.delete(&[format!("backups/{}/manifest.json", wish.id)]).await.unwrap();
    repository.delete(&repository.prove_unfinished(wish.id).await.unwrap()).await.unwrap();
    assert_eq!(place.target.list("backups/").await.unwrap(), []);
    assert!(bucket.requests() > 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_bucket_says_so_and_leaves_nothing() {
    let place = Place::bucket().await;
    let bucket = place.bucket.as_ref().unwrap();
    let from = place.dir.path().join("from");
    fs::write(&from, noise(20 << 20)).unwrap();
    bucket.set_full(true);
    let error = place.target.put_file("d/file", &from, &Unpaced).await.unwrap_err();
    assert!(matches!(&error, TargetError::Full(text) if text.contains("free some space")), "{error}");
    let error = place.target.put("d/small", Bytes::from_static(b"x")).await.unwrap_err();
    assert!(matches!(error, TargetError::Full(_)), "{error}");
    bucket.set_full(false);
    assert_eq!(place.target.list("").await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_directory_says_so_and_leaves_nothing() {
    let dir = crate::scratch();
    let mounted =
        Command::new("mount").args(["-t", "tmpfs", "-o", "size=1m", "tmpfs"]).arg(dir.path()).status();
    if !mounted.expect("`mount` is installed").success() {
        assert!(std::env::var_os("CI").is_none(), "CI must be allowed to mount a tmpfs: run it as root");
        eprintln!("skipped: no small file system can be mounted here");
        return;
    }
    let location = Location::parse(&format!("file://{}/there", dir.path().display())).unwrap();
    let target = open_target(&location).await.unwrap();
    let from = tempfile::NamedTempFile::new().unwrap();
    fs::write(from.path(), noise(5 << 20)).unwrap();
    let errors = [
        target.put_file("d/file", from.path(), &Unpaced).await.unwrap_err(),
        target.put("d/file", noise(5 << 20).into()).await.unwrap_err(),
    ];
    let left = target.list_unfinished("").await.unwrap();
    let unmounted = Command::new("umount").arg(dir.path()).status().unwrap();
    assert!(unmounted.success());
    assert_eq!(left, []);
    for error in errors {
        assert!(matches!(&error, TargetError::Full(text) if text.contains("free some space")), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_bucket_and_a_dead_server_are_told_apart() {
    let place = Place::bucket().await;
    let endpoint = place.bucket.as_ref().unwrap().endpoint();
    let location = Location::parse(&format!("s3://elsewhere/p?endpoint={endpoint}")).unwrap();
    let error = open_target(&location).await.unwrap().list("").await.unwrap_err();
    assert!(matches!(&error, TargetError::Refused(text) if text.contains("bucket")), "{error}");
    let missing = Location::parse("s3://b/p?ca=/no/such/file").unwrap();
    assert!(
        matches!(open_target(&missing).await, Err(TargetError::Refused(text)) if text.contains("/no/such/file"))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_is_what_no_backup_needs() {
    for place in Place::both().await {
        let repository = repository(Arc::clone(&place.target), None);
        let manifest = make(&repository, &Wish::full("20260101T000000Z-00000001", 100)).await.unwrap();
        make(&repository, &Wish::full("20260101T000000Z-00000002", 100)).await.unwrap();
        make(&repository, &Wish::full("20260101T000000Z-00000003", 100)).await.unwrap();
        let put = |name: &'static str| place.target.put(name, Bytes::from_static(b"x"));
        place
            .target
            .delete(&[
                "backups/20260101T000000Z-00000002/manifest.json".into(),
                "backups/20260101T000000Z-00000003/manifest.json".into(),
            ])
            .await
            .unwrap();
        put("backups/20260101T000000Z-00000001/data/p9-0000.sst").await.unwrap();
        put("backups/20260101T000000Z-00000001/parts/p9.json").await.unwrap();
        put("probes/0000000000000001").await.unwrap();
        let mut expected = vec![
            "backups/20260101T000000Z-00000001/data/p9-0000.sst",
            "backups/20260101T000000Z-00000001/parts/p9.json",
            "backups/20260101T000000Z-00000002/data/p1-0000.sst",
            "backups/20260101T000000Z-00000002/data/p2-0000.sst",
            "probes/0000000000000001",
        ];
        if place.bucket.is_none() {
            fs::write(
                place.path("backups/20260101T000000Z-00000002/data/.unfinished-7-0-p3-0000.sst"),
                b"xy",
            )
            .unwrap();
            // Of an earlier try; the one that came after it is there.
            let earlier = "backups/20260101T000000Z-00000001/.unfinished-7-1-manifest.json";
            fs::write(place.path(earlier), b"xyz").unwrap();
        }
        // Young, but for what lies in a backup that is done.
        let spared = Spared::Written { within: Duration::MAX };
        let young = repository
            .prove_garbage(&PruneWish { spared, ..nothing_known() })
            .await
            .unwrap()
            .garbage()
            .clone();
        assert_eq!(names(&young.files), [(expected[0], 1), (expected[1], 1)]);
        let running = ["20260101T000000Z-00000003".to_owned()].into();
        let deletion = repository.prove_garbage(&PruneWish { running, ..nothing_known() }).await.unwrap();
        let garbage = deletion.garbage();
        assert_eq!(
            garbage.kept.iter().map(|kept| kept.id.as_str()).collect::<Vec<_>>(),
            ["20260101T000000Z-00000003"]
        );
        let found: Vec<_> = garbage.files.iter().map(|file| file.name.as_str()).collect();
        assert_eq!(found, expected);
        assert_eq!(garbage.backups, ["20260101T000000Z-00000002"]);
        let uploads: Vec<_> = garbage.uploads.iter().map(|upload| upload.bytes).collect();
        assert_eq!(uploads, if place.bucket.is_none() { vec![3, 2] } else { Vec::new() });
        repository.delete(&deletion).await.unwrap();
        expected.clear();
        assert!(
            !place.path("backups/20260101T000000Z-00000002").join("data").exists() || place.bucket.is_some()
        );
        assert_eq!(repository.list().await.unwrap(), [manifest]);
        check_all(&repository).await.unwrap();
        assert_eq!(place.target.list("backups/20260101T000000Z-00000003/").await.unwrap().len(), 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_of_life_keeps_a_backup_until_it_is_known_to_be_over() {
    for place in Place::both().await {
        let repository = repository(Arc::clone(&place.target), None);
        let sign = Sign::new(CLUSTER.to_owned(), 7, "somebody".to_owned(), 1);
        for id in ["20260101T000000Z-00000005", "20260101T000000Z-00000004", "20260101T000000Z-00000006"] {
            make(&repository, &Wish::full(id, 100)).await.unwrap();
            if id != "20260101T000000Z-00000006" {
                place.target.delete(&[format!("backups/{id}/manifest.json")]).await.unwrap();
            }
        }
        place
            .target
            .put("backups/20260101T000000Z-00000006/manifest.json", Bytes::from_static(b"x"))
            .await
            .unwrap();
        repository.put_sign("20260101T000000Z-00000004", &sign).await.unwrap();
        let now = Spared::Alive { within: Duration::MAX };
        let garbage = async |over: &[&str], spared| {
            let over = over.iter().map(|&id| id.to_owned()).collect();
            let found = repository
                .prove_garbage(&PruneWish { over, spared, ..nothing_known() })
                .await
                .unwrap()
                .garbage()
                .clone();
            (found.backups, found.kept)
        };
        let (found, kept) = garbage(&[], now).await;
        assert_eq!(found, ["20260101T000000Z-00000005"]);
        assert_eq!(kept[0].why, KeptWhy::Alive(Some(sign)));
        assert!(matches!(kept[1].why, KeptWhy::Damaged(_)), "{kept:?}");
        assert_eq!(
            garbage(&["20260101T000000Z-00000004"], now).await.0,
            ["20260101T000000Z-00000004", "20260101T000000Z-00000005"]
        );
        // Its last sign was long ago.
        assert_eq!(
            garbage(&[], Spared::Alive { within: Duration::ZERO }).await.0,
            ["20260101T000000Z-00000004", "20260101T000000Z-00000005"]
        );
        assert_eq!(
            garbage(&["20260101T000000Z-00000004"], Spared::Written { within: Duration::MAX }).await.0,
            [""; 0]
        );
        // The manifest takes its place.
        make(&repository, &Wish::full("20260101T000000Z-00000004", 100)).await.unwrap();
        assert!(
            place
                .target
                .list("backups/20260101T000000Z-00000004/")
                .await
                .unwrap()
                .iter()
                .all(|it| !it.name.contains("sign"))
        );
    }
}

/// A place in a bucket that may be silent for so long.
async fn impatient(bucket: &Bucket, timeout: &str) -> Arc<dyn Target> {
    let url = format!("{}&timeout={timeout}", bucket.url("some/where"));
    open_target(&Location::parse(&url).unwrap()).await.unwrap()
}

/// Counts what moves.
#[derive(Default)]
struct Counting(Moved);

#[async_trait::async_trait]
impl Pace for Counting {
    async fn wait(&self, _bytes: usize) {}

    fn moved(&self) -> Moved {
        self.0.clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_line_takes_its_time_and_shows_how_far_it_is() {
    let dir = crate::scratch();
    let bucket = Bucket::start(dir.path()).unwrap();
    // Each part takes several times what the bucket may be silent.
    let target = impatient(&bucket, "800ms").await;
    bucket.slow_down(4 << 20);
    let (from, pace) = (dir.path().join("from"), Arc::new(Counting::default()));
    fs::write(&from, noise(9 << 20)).unwrap();
    let putting = tokio::spawn({
        let pace = Arc::clone(&pace);
        async move { target.put_file("d/file", &from, &*pace).await }
    });
    let began = Instant::now();
    let mut seen = BTreeSet::new();
    while !putting.is_finished() {
        seen.insert(pace.0.get());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(putting.await.unwrap().unwrap().bytes, 9 << 20);
    assert!(began.elapsed() > Duration::from_millis(1_600), "{:?}", began.elapsed());
    assert_eq!(pace.0.get(), 9 << 20);
    assert!(seen.len() > 20, "it showed {seen:?}");
    assert!(bucket.requests() < 8, "a part was begun again: {} requests", bucket.requests());
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_and_listings_count_only_for_the_work_that_asks_for_them() {
    let dir = crate::scratch();
    let bucket = Bucket::start(dir.path()).unwrap();
    let (target, heard) = (impatient(&bucket, "60s").await, Moved::default());
    target.put("d/small", vec![7; 100].into()).await.unwrap();
    heard.hear(target.get("d/small", 100)).await.unwrap();
    target.list("d/").await.unwrap();
    assert_eq!(heard.get(), 100);
    heard.hear(target.list("d/")).await.unwrap();
    assert!(heard.get() > 100);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_line_is_noticed_in_time() {
    let dir = crate::scratch();
    let bucket = Bucket::start(dir.path()).unwrap();
    let target = impatient(&bucket, "100ms").await;
    // On a busy machine a live bucket may be silent for that long, too.
    let began = Instant::now();
    while let Err(error) = target.put("a", Bytes::from_static(b"a")).await {
        assert!(began.elapsed() < ebla_tiers::DEADLINE, "{error}");
    }
    bucket.fall_silent();
    let began = Instant::now();
    for bytes in [1, 3 << 20] {
        let error = target.put("b", noise(bytes).into()).await.unwrap_err();
        assert!(matches!(error, TargetError::Unavailable(_)), "{error}");
        assert!(error.to_string().contains("received and sent no byte"), "{error}");
    }
    let took = began.elapsed();
    assert!(
        (Duration::from_millis(400)..ebla_tiers::limit(Duration::from_secs(2))).contains(&took),
        "two tries each took {took:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_is_repeated_for_its_timeout_whatever_becomes_of_others() {
    let dir = crate::scratch();
    let bucket = Bucket::start(dir.path()).unwrap();
    // Long enough that no try ends before it reaches the bucket, also on a busy machine.
    let target = impatient(&bucket, "2s").await;
    bucket.fail_every(1);
    let puts = (0..60).map(|at| {
        let target = Arc::clone(&target);
        async move { target.put(&format!("{at}"), Bytes::from_static(b"x")).await }
    });
    let began = Instant::now();
    let failed = futures::future::join_all(puts).await;
    assert!(began.elapsed() >= Duration::from_secs(2));
    assert!(failed.iter().all(|put| matches!(put, Err(TargetError::Unavailable(_)))), "{failed:?}");
    assert!((600..3_000).contains(&bucket.requests()), "{}", bucket.requests());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keys_of_a_table_change_at_a_bucket_that_replaces_no_object() {
    let place = Place::bucket().await;
    let mut written = BTreeSet::new();
    place.bucket.as_ref().unwrap().intercept(move |method, uri| {
        let is_denied = method == "DELETE" || method == "PUT" && !written.insert(uri.to_owned());
        is_denied.then(|| (403, s3_error("AccessDenied")))
    });
    let (repository, table, mut keys) = (repository(Arc::clone(&place.target), None), TableId(7), Vec::new());
    for number in 1..=3 {
        keys.push(WrappedKey { number, master: "m".to_owned(), bytes: vec![1], created_ms: 1 });
        for _ in 0..2 {
            repository.put_table_keys(CLUSTER, table, &keys).await.unwrap();
        }
        assert_eq!(repository.table_keys(CLUSTER, table).await.unwrap(), keys);
    }
    assert_eq!(place.target.list("keys/").await.unwrap().len(), 3);
    repository.put_table_keys(CLUSTER, table, &[]).await.unwrap_err();
    place.bucket.as_ref().unwrap().intercept(|_, _| None);
    repository.put_table_keys(CLUSTER, table, &[]).await.unwrap();
    assert_eq!(place.target.list("keys/").await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_another_tool_is_no_revision() {
    for place in Place::both().await {
        let (repository, table) = (repository(Arc::clone(&place.target), None), TableId(7));
        let keys = [WrappedKey { number: 1, master: "m".to_owned(), bytes: vec![1], created_ms: 1 }];
        repository.put_table_keys(CLUSTER, table, &keys).await.unwrap();
        for name in [".DS_Store", "Thumbs.db"] {
            let name = format!("keys/{CLUSTER}-7.json.d/{name}");
            place.target.put(&name, Bytes::from_static(b"x")).await.unwrap();
        }
        assert_eq!(repository.table_keys(CLUSTER, table).await.unwrap(), keys);
    }
}

fn s3_error(code: &str) -> String {
    format!("<Error><Code>{code}</Code><Message>refused</Message></Error>")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_that_may_pass_is_asked_again_and_never_taken_for_absence() {
    let place = Place::bucket().await;
    place.target.put("d/a", Bytes::from_static(b"a")).await.unwrap();
    let answers = [
        (404, "404 page not found".to_owned()),
        (404, String::new()),
        (429, s3_error("TooManyRequests")),
        (400, s3_error("RequestTimeout")),
        (502, "<html>Bad Gateway</html>".to_owned()),
    ];
    for answer in answers {
        let mut is_odd = false;
        place.bucket.as_ref().unwrap().intercept(move |_, _| {
            is_odd = !is_odd;
            is_odd.then(|| answer.clone())
        });
        place.target.put("d/b", Bytes::from_static(b"b")).await.unwrap();
        place.target.delete(&["d/b".to_owned()]).await.unwrap();
        assert_eq!(place.target.get("d/a", 1).await.unwrap(), &b"a"[..]);
        assert_eq!(names(&place.target.list("d/").await.unwrap()), [("d/a", 1)]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fault_of_the_setup_is_refused_with_advice_that_fits() {
    let place = Place::bucket().await;
    let bucket = place.bucket.as_ref().unwrap();
    for (status, code, advice) in [
        (301, "PermanentRedirect", "region="),
        (400, "AuthorizationHeaderMalformed", "region="),
        (400, "XMinioAdminBucketQuotaExceeded", "free some space"),
        (403, "InvalidObjectState", "archive"),
        (403, "RequestTimeTooSkewed", "NTP"),
        (403, "AccessDenied", "permissions"),
        (403, "InvalidAccessKeyId", "AWS_ACCESS_KEY_ID"),
    ] {
        bucket.intercept(move |_, _| Some((status, s3_error(code))));
        let error = place.target.get("a", 1).await.unwrap_err();
        assert!(
            matches!(&error, TargetError::Refused(why) | TargetError::Full(why) if why.contains(advice)),
            "{error}"
        );
    }
    let endless = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
    bucket.intercept(|_, _| Some((200, endless.to_owned())));
    assert!(matches!(place.target.list("").await, Err(TargetError::Refused(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn ages_go_by_the_clock_of_the_target() {
    let place = Place::bucket().await;
    // Less than the quarter of an hour by which S3 lets a request be wrong.
    let behind = Duration::from_secs(600);
    let repository = repository(Arc::clone(&place.target), None);
    let id = "20260101T000000Z-00000007";
    make(&repository, &Wish::full(id, 100)).await.unwrap();
    place.target.delete(&[format!("backups/{id}/manifest.json")]).await.unwrap();
    repository.put_sign(id, &Sign::new(CLUSTER.to_owned(), 7, "somebody".to_owned(), 1)).await.unwrap();
    // The bucket wrote all of this just now, by a clock that is ten minutes behind.
    for listed in place.target.list("backups/").await.unwrap() {
        let file = fs::File::options().write(true).open(place.path(&listed.name)).unwrap();
        file.set_modified(SystemTime::now() - behind).unwrap();
    }
    let garbage = async || {
        let spared = Spared::Alive { within: Duration::from_secs(120) };
        repository.prove_garbage(&PruneWish { spared, ..nothing_known() }).await.unwrap().garbage().clone()
    };
    place.bucket.as_ref().unwrap().set_clock_behind(behind);
    assert_eq!(garbage().await.backups, [""; 0], "somebody makes it");
    place.bucket.as_ref().unwrap().set_clock_behind(Duration::ZERO);
    assert_eq!(garbage().await.backups, [id], "nothing was heard of it for ten minutes");
}

#[tokio::test(flavor = "multi_thread")]
async fn both_targets_tell_their_time() {
    for place in Place::both().await {
        place.target.put("a", Bytes::from_static(b"a")).await.unwrap();
        let (now_ms, written_ms) =
            (place.target.now_ms().await.unwrap(), place.target.list("").await.unwrap()[0].modified_ms);
        assert!((written_ms..written_ms + 10_000).contains(&now_ms), "{written_ms} {now_ms}");
        assert_eq!(place.target.list("").await.unwrap().len(), 1, "nothing is left of the question");
    }
}
