//! What deletions keep: in spite of a target that lies, loses files or refuses requests.

use crate::made::{CLUSTER, Wish, make, repository};
use ebla_backup::{BackupError, Hold, Location, PruneWish, Repository, Retention, Spared, open_target};
use ebla_bucket::Bucket;
use std::collections::BTreeSet;
use std::time::Duration;
use tempfile::TempDir;

const IDS: [&str; 3] =
    ["20260101T000001Z-00000001", "20260101T000002Z-00000002", "20260101T000003Z-00000003"];

/// A bucket with three full backups of a schedule.
async fn scheduled() -> (Repository, Bucket, TempDir) {
    let dir = crate::scratch();
    let bucket = Bucket::start(dir.path()).unwrap();
    let location = Location::parse(&bucket.url("ebla")).unwrap();
    let repository = repository(open_target(&location).await.unwrap(), None);
    for (ts, id) in (100..).zip(IDS) {
        let mut manifest = make(&repository, &Wish::full(id, ts)).await.unwrap();
        manifest.created.scheduled = true;
        repository.put_manifest(&manifest).await.unwrap();
    }
    (repository, bucket, dir)
}

async fn keep_one(repository: &Repository) -> Result<(), BackupError> {
    let retention =
        Retention { cluster_id: CLUSTER.to_owned(), keep: 1, holds: Vec::new(), failed: BTreeSet::new() };
    repository.delete(&repository.prove_retention(&retention).await?).await
}

async fn prune(repository: &Repository) -> Result<(), BackupError> {
    let spared = Spared::Written { within: Duration::ZERO };
    let wish = PruneWish { running: BTreeSet::new(), over: BTreeSet::new(), spared };
    repository.delete(&repository.prove_garbage(&wish).await?).await
}

/// The backups of which anything is left.
async fn left(repository: &Repository) -> Vec<String> {
    let files = repository.target().list("backups/").await.unwrap();
    let ids: BTreeSet<_> = files.iter().map(|file| file.name.split('/').nth(1).unwrap().to_owned()).collect();
    ids.into_iter().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manifest_that_is_listed_but_denied_is_not_absent() {
    let (repository, bucket, _dir) = scheduled().await;
    let files = repository.target().list("backups/").await.unwrap();
    for mut lies in [1, u32::MAX] {
        let is_passing = lies == 1;
        bucket.intercept(move |method, uri| {
            let path = uri.split('?').next()?;
            (method == "GET" && path.ends_with(&format!("{}/manifest.json", IDS[2]))).then_some(())?;
            lies = lies.checked_sub(1)?;
            Some((404, "<Error><Code>NoSuchKey</Code></Error>".to_owned()))
        });
        assert_eq!(prune(&repository).await.is_ok(), is_passing);
    }
    assert!(keep_one(&repository).await.is_err());
    assert!(repository.prove_unfinished(IDS[2]).await.is_err());
    assert_eq!(repository.target().list("backups/").await.unwrap(), files);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_lacks_a_file_does_not_count() {
    let (repository, _bucket, _dir) = scheduled().await;
    repository.target().delete(&[format!("backups/{}/data/p1-0000.sst", IDS[2])]).await.unwrap();
    keep_one(&repository).await.unwrap();
    assert_eq!(left(&repository).await, IDS[1..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_keeps_its_backup_until_it_is_released() {
    let (repository, _bucket, _dir) = scheduled().await;
    let hold = Hold { backup: IDS[0].to_owned(), timeline: None, reader: "other-7".to_owned() };
    repository.put_hold(&hold).await.unwrap();
    prune(&repository).await.unwrap();
    keep_one(&repository).await.unwrap();
    assert_eq!(left(&repository).await, [IDS[0], IDS[2]]);
    repository.release_hold(&hold).await.unwrap();
    keep_one(&repository).await.unwrap();
    assert_eq!(left(&repository).await, IDS[2..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_deletion_finishes_one_that_has_failed() {
    let (repository, bucket, _dir) = scheduled().await;
    bucket.intercept(|method, uri| {
        (method == "DELETE" && uri.contains(".sst"))
            .then(|| (403, "<Error><Code>AccessDenied</Code></Error>".to_owned()))
    });
    assert!(keep_one(&repository).await.is_err());
    assert_eq!((repository.list().await.unwrap().len(), left(&repository).await.len()), (1, 3));
    bucket.intercept(|_, _| None);
    keep_one(&repository).await.unwrap();
    assert_eq!(left(&repository).await, IDS[2..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manifest_that_outlives_its_deletion_keeps_its_files() {
    let (repository, bucket, _dir) = scheduled().await;
    bucket.intercept(|method, uri| {
        (method == "DELETE" && uri.contains("manifest.json")).then(|| (204, String::new()))
    });
    assert!(keep_one(&repository).await.is_err());
    for id in IDS {
        repository.check_presence(&repository.manifest(id).await.unwrap()).await.unwrap();
    }
    bucket.intercept(|_, _| None);
    keep_one(&repository).await.unwrap();
    assert_eq!(left(&repository).await, IDS[2..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_complete_backup_and_a_parent_without_its_manifest_stay() {
    let (repository, _bucket, _dir) = scheduled().await;
    let child = "20260101T000004Z-00000004";
    make(&repository, &Wish::incremental(child, 200, (IDS[0], 100))).await.unwrap();
    repository.target().delete(&[format!("backups/{}/manifest.json", IDS[0])]).await.unwrap();
    repository.delete(&repository.prove_unfinished(IDS[1]).await.unwrap()).await.unwrap();
    prune(&repository).await.unwrap();
    assert_eq!(left(&repository).await, [IDS[0], IDS[1], IDS[2], child]);
}
