//! The readers of a vnode that are not queries, on remote files and while the cold store fails.

use model::Code;

use super::*;
use crate::cold::{ColdTier, MemoryStore, StoreFault, TierOptions};

const DAY_MS: i64 = 86_400_000;

#[tokio::test]
async fn snapshots_digests_and_deletes_report_a_fault_and_continue_after_it() {
    let (dir, cache, objects) =
        (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), MemoryStore::default());
    let settings = TierOptions { file_bytes_min: 0, ..TierOptions::new(Some(1), cache.path().join("cache")) };
    let tier = ColdTier::open(settings, Arc::new(objects.clone()), Arc::new(StdDisk), None).unwrap();
    let mut database = database(1);
    database.options.ss_keep_local_minutes = Some(1_440);
    let options = VnodeOptions { cold: Some(tier), ..options(dir.path(), database) };
    let vnode = Vnode::open(options, Arc::new(StdDisk), clock()).await.unwrap();
    with_meter(&vnode).await;
    // A file within one piece would be all stub.
    let old = (0..5_000_i32)
        .map(|at| ("a", i64::from(at) - 40 * DAY_MS, at.wrapping_mul(at).wrapping_mul(7_919) % 999_983));
    vnode.write(rows(&Vec::from_iter(old.chain([("b", 0, 1)])), Some(1))).await.unwrap();
    let digest = async || vnode.digest(vnode.begin_check().await.unwrap()).await.map(|it| (it.rows, it.hash));
    let expected = digest().await.unwrap();
    vnode.migrate(Direction::ToCold).await.unwrap();
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    let options = ReadOptions { snapshot: true, ..ReadOptions::default() };
    let request = SubscribeRequest { options, ..request(OffsetReset::Earliest) };
    let delete = || {
        let target = DeleteTarget::Stable(METER);
        vnode.delete(DeleteRequest { target, range: TimeRange::ALL, origin: Origin::Client, fence: None })
    };

    objects.set_fault(Some(StoreFault::Fail));
    let mut reader = vnode.subscribe(request).await.unwrap();
    let failed = loop {
        match reader.next_read(i64::MAX).await {
            Ok(read) => assert!(matches!(read, Read::Timeout(_))),
            Err(error) => break error,
        }
    };
    assert_eq!(failed.code(), Code::ColdStoreUnavailable);
    assert_eq!(digest().await.unwrap_err().code(), Code::ColdStoreUnavailable);
    assert_eq!(delete().await.unwrap_err().code(), Code::ColdStoreUnavailable);

    objects.set_fault(None);
    let mut found = 0;
    loop {
        match reader.next_read(i64::MAX).await.unwrap() {
            Read::Batch(batch) => found += batch.rows(),
            Read::Timeout(_) => {}
            Read::CaughtUp(_) | Read::NoTable(_) => break,
        }
    }
    assert_eq!(found, 5_001);
    assert_eq!(digest().await.unwrap(), expected);
    assert_eq!(delete().await.unwrap().affected_rows, 5_001);
    drop(reader);
    vnode.close().await.unwrap();
}
