//! The readers of a vnode that are not queries, on remote files and while the cold store fails.

use std::assert_matches;

use model::Code;
use store::cold::{ColdTier, MemoryStore, StoreFault, TierOptions};

use super::*;

const DAY_MS: i64 = 86_400_000;

/// A vnode with a super table, whose files may move after a day.
async fn with_tier(dir: &Path, cache: &Path, objects: &MemoryStore) -> Arc<Vnode> {
    let settings = TierOptions { file_bytes_min: 0, ..TierOptions::new(Some(1), cache.join("cache")) };
    let tier = ColdTier::open(settings, Arc::new(objects.clone()), Arc::new(StdDisk), None).unwrap();
    let mut database = database(1);
    database.options.ss_keep_local_minutes = Some(1_440);
    let options = VnodeOptions { cold: Some(tier), ..options(dir, database) };
    let vnode = Vnode::open(options, Arc::new(StdDisk), clock()).await.unwrap();
    with_meter(&vnode).await;
    vnode
}

#[tokio::test]
async fn snapshots_digests_and_deletes_report_a_fault_and_continue_after_it() {
    let (dir, cache, objects) =
        (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), MemoryStore::default());
    let vnode = with_tier(dir.path(), cache.path(), &objects).await;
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
        vnode.delete(DeleteRequest {
            target,
            range: TimeRange::ALL,
            origin: Origin::Client,
            fence: None,
            ack: crate::Ack::Durable,
        })
    };

    objects.set_fault(Some(StoreFault::Fail));
    let mut reader = vnode.subscribe(request).await.unwrap();
    let failed = loop {
        match reader.next_read(i64::MAX).await {
            Ok(read) => assert_matches!(read, Read::Timeout(_)),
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

/// The table and tick of some rows.
type Keys = Vec<(String, i64)>;

/// The rows of each message of a snapshot, and the request that resumes after it.
async fn snapshot_messages(reader: &mut Subscription) -> Vec<(Keys, SubscribeRequest)> {
    let mut messages = Vec::new();
    loop {
        let batch = match reader.next_read(i64::MAX).await.unwrap() {
            Read::Batch(batch) => batch,
            Read::Timeout(_) => continue,
            Read::CaughtUp(_) | Read::NoTable(_) => return messages,
        };
        let mut found = Vec::new();
        for block in &batch.blocks {
            let columns = block.columns().unwrap();
            let ticks = crate::propose::ticks(&columns[0]).unwrap();
            let tables =
                block.tables.iter().flat_map(|(name, rows)| std::iter::repeat_n(name, rows as usize));
            found.extend(tables.zip(ticks.iter()).map(|(name, tick)| (name.to_owned(), tick - START_MS)));
        }
        let (position, snapshot) = (Some(batch.next), batch.snapshot.clone());
        messages.push((found, SubscribeRequest { position, snapshot, ..in_small_messages() }));
    }
}

fn in_small_messages() -> SubscribeRequest {
    let options = ReadOptions { snapshot: true, min_poll_rows: 2, ..ReadOptions::default() };
    SubscribeRequest { options, ..request(OffsetReset::Earliest) }
}

#[tokio::test]
async fn a_snapshot_reads_one_remote_bucket_after_the_other_and_resumes_anywhere() {
    let (dir, cache) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let vnode = with_tier(dir.path(), cache.path(), &MemoryStore::default()).await;
    let mut expected: Keys = Vec::new();
    for days in [80, 60, 40, 0] {
        for table in ["a", "b", "c"] {
            let written = [0, 1, 2].map(|at: i64| (table, at - days * DAY_MS, 1));
            vnode.write(rows(&written, Some(1))).await.unwrap();
            expected.extend(written.map(|(table, tick, _)| (table.to_owned(), tick)));
        }
    }
    assert_eq!(vnode.migrate(Direction::ToCold).await.unwrap().files, 3);
    // A late row follows those of its table in its bucket.
    vnode.write(rows(&[("a", 3 - 60 * DAY_MS, 2)], Some(1))).await.unwrap();
    expected.insert(12, ("a".to_owned(), 3 - 60 * DAY_MS));
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;

    let mut reader = vnode.subscribe(in_small_messages()).await.unwrap();
    let messages = snapshot_messages(&mut reader).await;
    drop(reader);
    let all: Keys = messages.iter().flat_map(|(found, _)| found.clone()).collect();
    assert_eq!(all, expected);
    assert!(messages.len() > 12);
    let mut delivered = 0;
    for (found, resumed) in messages {
        delivered += found.len();
        let mut reader = vnode.subscribe(resumed).await.unwrap();
        let rest = snapshot_messages(&mut reader).await;
        let rest: Keys = rest.into_iter().flat_map(|(found, _)| found).collect();
        assert_eq!(rest, &expected[delivered..]);
    }
    vnode.close().await.unwrap();
}
