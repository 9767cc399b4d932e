//! A damaged, missing or stale checkpoint never causes data files or log segments to be deleted.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use model::Code;

use super::*;
use crate::checkpoint::FILE;

/// A database whose log is deleted as soon as a checkpoint covers it.
fn trimming() -> DatabaseInfo {
    let mut database = database(1);
    database.options.wal.retention_period_s = 0;
    database
}

/// A vnode with one data file for each of the tables `a` and `b`, and the checkpoint from between the two flushes.
async fn flushed_twice(dir: &Path, database: DatabaseInfo) -> (Arc<Vnode>, Vec<u8>) {
    let vnode = try_open(dir, &clock(), database).await.unwrap();
    with_meter(&vnode).await;
    vnode.write(rows(&[("a", 1, 1)], Some(4711))).await.unwrap();
    vnode.flush().await.unwrap();
    let first = fs::read(dir.join(FILE)).unwrap();
    vnode.write(rows(&[("b", 2, 2)], Some(2))).await.unwrap();
    vnode.flush().await.unwrap();
    (vnode, first)
}

fn files(dir: &Path, folder: &str) -> BTreeSet<PathBuf> {
    fs::read_dir(dir.join(folder)).unwrap().map(|entry| entry.unwrap().path()).collect()
}

async fn assert_refused(dir: &Path, cause: &str) {
    let before = files(dir, "data");
    let verified = verify_files(&(Arc::new(StdDisk) as _), dir).unwrap_err();
    for error in [verified, try_open(dir, &clock(), trimming()).await.unwrap_err()] {
        assert_eq!(error.code(), Code::Damaged);
        assert!(error.message().contains(FILE) && error.message().contains(cause), "{error}");
    }
    assert_eq!(files(dir, "data"), before);
}

async fn assert_complete(dir: &Path) {
    let vnode = open(dir, &clock()).await;
    assert_eq!(scan(&vnode).await, [row("a", 1, 1), row("b", 2, 2)]);
    assert_eq!(
        vnode.table("a").unwrap().kind,
        model::TableKind::Child { stable: METER, tags: tags(4711).into() }
    );
    crash(vnode).await;
}

#[tokio::test]
async fn checkpoint_from_before_a_flush_or_compaction_is_refused() {
    let temp = tempfile::tempdir().unwrap();
    let (dir, path) = (temp.path(), temp.path().join(FILE));
    let (vnode, before_flush) = flushed_twice(dir, trimming()).await;
    let before_compaction = fs::read(&path).unwrap();
    vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
    crash(vnode).await;
    let current = fs::read(&path).unwrap();
    for (stale, cause) in [(before_flush, "stale: recovery needs"), (before_compaction, "compacted into")] {
        fs::write(&path, stale).unwrap();
        assert_refused(dir, cause).await;
    }
    fs::write(&path, current).unwrap();
    assert_complete(dir).await;
}

#[tokio::test]
async fn missing_checkpoint_is_refused_if_the_log_lost_its_end() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    crash(flushed_twice(dir, database(1)).await.0).await;
    fs::remove_file(dir.join(FILE)).unwrap();
    let segments = files(dir, "wal").into_iter().filter(|path| path.extension().is_some_and(|e| e == "log"));
    segments.skip(1).for_each(|segment| fs::remove_file(segment).unwrap());
    assert_refused(dir, "cannot be rebuilt").await;
}

#[tokio::test]
async fn retention_waits_for_a_new_checkpoint_after_a_rebuild() {
    for (is_missing, is_trim) in [(true, false), (true, true), (false, false), (false, true)] {
        let temp = tempfile::tempdir().unwrap();
        let (dir, path) = (temp.path(), temp.path().join(FILE));
        let (vnode, stale) = flushed_twice(dir, database(1)).await;
        crash(vnode).await;
        if is_missing { fs::remove_file(&path) } else { fs::write(&path, stale) }.unwrap();
        let before = files(dir, "data");
        let vnode = try_open(dir, &clock(), trimming()).await.unwrap();
        assert!(files(dir, "data").is_superset(&before));
        if is_trim { vnode.trim_wal().await } else { vnode.tick().await }.unwrap();
        assert!(vnode.positions().retained.0 > 1);
        crash(vnode).await;
        assert_complete(dir).await;
    }
}

#[tokio::test]
async fn flush_rewrites_a_checkpoint_that_changed_while_running() {
    for change in ["flipped", "stale", "empty", "removed"] {
        let temp = tempfile::tempdir().unwrap();
        let (dir, path) = (temp.path(), temp.path().join(FILE));
        let (vnode, stale) = flushed_twice(dir, trimming()).await;
        match change {
            "flipped" => fs::write(&path, flip_tag(fs::read(&path).unwrap())),
            "stale" => fs::write(&path, stale),
            "empty" => fs::write(&path, []),
            _ => fs::remove_file(&path),
        }
        .unwrap();
        with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
        vnode.flush().await.expect(change);
        crash(vnode).await;
        assert_complete(dir).await;
    }
}

fn flip_tag(mut bytes: Vec<u8>) -> Vec<u8> {
    let places: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"z4711")).collect();
    assert!(!places.is_empty());
    places.into_iter().for_each(|at| bytes[at] ^= 1);
    bytes
}

#[tokio::test]
async fn orphans_are_removed_only_if_every_named_file_is_present() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    crash(flushed_twice(dir, trimming()).await.0).await;
    let (named, orphan) = (files(dir, "data").pop_first().unwrap(), dir.join("data/9_9_9.parquet"));
    fs::rename(&named, &orphan).unwrap();
    crash(open(dir, &clock()).await).await;
    fs::copy(&orphan, &named).expect("the only copy was kept");
    assert_complete(dir).await;
    assert!(!orphan.exists());
}
