//! A scrub finds damage that no reader has met.

use std::fs;

use super::*;

/// A vnode with a checkpoint, two data files and closed segments, and the names of those.
async fn flushed(dir: &Path) -> (Arc<Vnode>, Vec<String>) {
    let vnode = open(dir, &clock()).await;
    with_meter(&vnode).await;
    for tick in 0..2 {
        vnode.write(rows(&[("a", tick, 1)], Some(1))).await.unwrap();
        vnode.flush().await.unwrap();
    }
    vnode.scrub_now().await.unwrap();
    assert!(vnode.damage().is_none());
    let names = vnode.files_to_scrub().await.unwrap().into_keys().collect();
    (vnode, names)
}

#[tokio::test]
async fn a_flipped_bit_in_a_data_file_or_a_closed_segment_is_recorded() {
    for folder in ["data/", "wal/"] {
        let dir = tempfile::tempdir().unwrap();
        let (vnode, names) = flushed(dir.path()).await;
        let name = names.into_iter().find(|name| name.starts_with(folder)).unwrap();
        let mut bytes = fs::read(dir.path().join(&name)).unwrap();
        bytes[20] ^= 1;
        fs::write(dir.path().join(&name), bytes).unwrap();

        vnode.scrub_now().await.unwrap();
        assert!(vnode.damage().unwrap().message().contains(&name));
        assert_eq!(vnode.damaged_paths(), [name]);
        assert_eq!(vnode.damaged_files().len(), usize::from(folder == "data/"));
        crash(vnode).await;
    }
}

#[tokio::test]
async fn a_damaged_checkpoint_is_rewritten() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, _) = flushed(dir.path()).await;
    fs::write(dir.path().join(crate::checkpoint::FILE), []).unwrap();
    vnode.scrub_now().await.unwrap();
    assert!(vnode.damage().is_none());
    assert!(!verify_files(&(Arc::new(StdDisk) as _), dir.path()).unwrap().is_empty());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn files_that_were_compacted_meanwhile_are_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, names) = flushed(dir.path()).await;
    let time = query::source::TimeRange { first: i64::MIN, last_inclusive: i64::MAX };
    vnode.compact(time, &Arc::default()).await.unwrap();
    assert_eq!(vnode.data_files().len(), 1);
    for name in names {
        vnode.scrub_file(&name, None).await.unwrap();
    }
    assert!(vnode.damage().is_none());
    vnode.close().await.unwrap();
}
