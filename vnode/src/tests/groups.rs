use model::{Code, Version};

use super::*;

fn commit(consumer: ConsumerId, epoch: u64, sequence: u64, offset: u64) -> CommitRequest {
    let (topic, group) = (T, "g".into());
    CommitRequest {
        topic,
        group,
        consumer,
        epoch: Epoch(epoch),
        offset: Version(offset),
        sequence,
        keep: false,
        snapshot: None,
        ack: crate::Ack::Durable,
    }
}

/// Writes until the log ends at `end` at least.
async fn grow(vnode: &Arc<Vnode>, end: u64) {
    with_meter(vnode).await;
    for n in 0.. {
        if vnode.positions().end() >= Version(end) {
            return;
        }
        vnode.write(rows(&[("a", n, 1)], Some(1))).await.unwrap();
    }
}

fn committed(vnode: &Vnode) -> Option<u64> {
    vnode.offsets(T, "g").committed.map(|version| version.0)
}

#[tokio::test]
async fn commits_are_fenced_ordered_and_survive() {
    let dir = tempfile::tempdir().unwrap();
    let time = clock();
    let vnode = open(dir.path(), &time).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    grow(&vnode, 60).await;
    // Three commits at once, then a late retry of the second.
    let (one, two, three) = tokio::join!(
        vnode.commit(commit(ME, 1, 1, 10)),
        vnode.commit(commit(ME, 1, 2, 16)),
        vnode.commit(commit(ME, 1, 3, 13)),
    );
    one.and(two).and(three).unwrap();
    assert_eq!(committed(&vnode), Some(13));
    vnode.commit(commit(ME, 1, 2, 16)).await.unwrap();
    assert_eq!(committed(&vnode), Some(13));

    // The vgroup moves on.
    let other = ConsumerId(12);
    own(&vnode, "g", other, 2).await;
    let zombie = vnode.commit(commit(ME, 1, 9, 9_000)).await.unwrap_err();
    assert_eq!(zombie.code(), Code::ConsumerMismatch);
    vnode.commit(commit(other, 2, 1, 50)).await.unwrap();

    crash(vnode).await;
    let vnode = open(dir.path(), &time).await;
    assert_eq!(committed(&vnode), Some(50));
    assert_eq!(vnode.commit(commit(ME, 1, 10, 12)).await.unwrap_err().code(), Code::ConsumerMismatch);
    vnode.flush().await.unwrap();
    crash(vnode).await;
    let vnode = open(dir.path(), &time).await;
    assert_eq!(committed(&vnode), Some(50), "from the checkpoint");
    vnode.commit(commit(other, 2, 1, 1)).await.unwrap();
    assert_eq!(committed(&vnode), Some(50), "a retry from before the restart");
    vnode.drop_group(T, "g").await.unwrap();
    assert_eq!(committed(&vnode), None);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn only_a_group_without_a_position_or_a_later_owner_is_forgotten() {
    let dir = tempfile::tempdir().unwrap();
    let time = clock();
    let vnode = open(dir.path(), &time).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    drop(subscribe(&vnode, OffsetReset::Latest).await);
    for (group, epoch) in [("read", 1), ("snapshot", 1), ("rejoined", 2)] {
        own(&vnode, group, ME, epoch).await;
    }
    let of = |group: &str| CommitRequest { group: group.into(), ..commit(ME, 1, 1, 1) };
    vnode.commit(of("read")).await.unwrap();
    vnode.commit(CommitRequest { snapshot: Some(SnapshotCommit::Begin), ..of("snapshot") }).await.unwrap();

    let asked = ["g", "read", "snapshot", "rejoined", "unknown"].map(|group| (T, group.to_owned(), Epoch(1)));
    let forgotten = vnode.forget_groups(&asked, None).await.unwrap();
    assert_eq!(forgotten, ["g", "unknown"].map(|group| (T, group.to_owned())));
    crash(vnode).await;
    let vnode = open(dir.path(), &time).await;
    assert_eq!(vnode.commit(of("g")).await.unwrap_err().code(), Code::ConsumerMismatch, "a zombie");
    assert_eq!(vnode.offsets(T, "g").start, None);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_snapshot_keeps_its_group_only_once_a_consumer_has_committed() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    vnode.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    let mut snapshot = request(OffsetReset::Earliest);
    snapshot.options.snapshot = true;
    let asked = [(T, "g".to_owned(), Epoch(2))];
    let begun_at = || vnode.offsets(T, "g").snapshot.map(|snapshot| snapshot.version.0);

    drop(vnode.subscribe(snapshot.clone()).await.unwrap());
    assert_eq!(vnode.empty_groups(&asked).await.unwrap().len(), 1);
    assert!(begun_at().is_some(), "asking changes nothing");
    assert_eq!(vnode.forget_groups(&asked, None).await.unwrap().len(), 1);
    assert_eq!(begun_at(), None);

    own(&vnode, "g", ME, 2).await;
    drop(vnode.subscribe(SubscribeRequest { epoch: Epoch(2), ..snapshot }).await.unwrap());
    vnode.commit(commit(ME, 2, 1, begun_at().unwrap())).await.unwrap();
    assert!(vnode.empty_groups(&asked).await.unwrap().is_empty());
    assert!(vnode.forget_groups(&asked, None).await.unwrap().is_empty());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_checkpoint_tells_whether_a_consumer_has_committed_in_a_snapshot() {
    for has_committed in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let time = clock();
        let vnode = open(dir.path(), &time).await;
        with_meter(&vnode).await;
        vnode.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
        with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
        let mut snapshot = request(OffsetReset::Earliest);
        snapshot.options.snapshot = true;
        drop(vnode.subscribe(snapshot).await.unwrap());
        if has_committed {
            let begin = CommitRequest { snapshot: Some(SnapshotCommit::Begin), ..commit(ME, 1, 1, 1) };
            vnode.commit(begin).await.unwrap();
        }
        vnode.flush().await.unwrap();
        crash(vnode).await;

        let vnode = open(dir.path(), &time).await;
        let asked = [(T, "g".to_owned(), Epoch(1))];
        assert_eq!(vnode.forget_groups(&asked, None).await.unwrap().is_empty(), has_committed);
        assert_eq!(vnode.offsets(T, "g").snapshot.is_some(), has_committed);
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn an_empty_snapshot_is_no_commit_and_begins_again_after_expiry() {
    for (has_committed, is_restarted) in [(false, false), (false, true), (true, false), (true, true)] {
        let (dir, time) = (tempfile::tempdir().unwrap(), clock());
        let mut vnode = open(dir.path(), &time).await;
        with_meter(&vnode).await;
        with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
        let mut snapshot = request(OffsetReset::Earliest);
        snapshot.options.snapshot = true;
        let mut reader = vnode.subscribe(snapshot.clone()).await.unwrap();
        while matches!(reader.next_read(i64::MAX).await.unwrap(), Read::Timeout(_)) {}
        drop(reader);
        // The reader releases the hold in the background.
        while vnode.replica.state.read().retain_from(START_NS).is_some() {
            tokio::task::yield_now().await;
        }
        if has_committed {
            vnode.commit(commit(ME, 1, 1, committed(&vnode).unwrap())).await.unwrap();
        }
        vnode.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
        let mut expiring = database(1);
        expiring.options.wal.retention_period_s = 0;
        vnode.alter(Arc::new(expiring));
        vnode.flush().await.unwrap();
        vnode.tick().await.unwrap();
        assert!(vnode.positions().retained >= vnode.shown_end());
        if is_restarted {
            crash(vnode).await;
            vnode = open(dir.path(), &time).await;
        }
        let asked = [(T, "g".to_owned(), Epoch(1))];
        assert_eq!(vnode.empty_groups(&asked).await.unwrap().is_empty(), has_committed);
        drop(vnode.subscribe(snapshot).await.unwrap());
        assert_eq!(vnode.offsets(T, "g").snapshot.is_none(), has_committed);
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_commit_in_flight_keeps_its_group_or_is_refused() {
    for is_commit_first in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let vnode = open(dir.path(), &clock()).await;
        with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
        let asked = [(T, "g".to_owned(), Epoch(1))];
        let (storing, forgetting) = (vnode.commit(commit(ME, 1, 1, 1)), vnode.forget_groups(&asked, None));
        let (stored, forgotten) = if is_commit_first {
            tokio::join!(storing, forgetting)
        } else {
            let (forgotten, stored) = tokio::join!(forgetting, storing);
            (stored, forgotten)
        };
        assert_eq!([forgotten.unwrap().is_empty(), committed(&vnode).is_some()], [stored.is_ok(); 2]);
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn equal_commits_make_no_records() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    vnode.commit(commit(ME, 1, 1, 3)).await.unwrap();
    let end = vnode.positions().appended;
    vnode.commit(commit(ME, 1, 2, 3)).await.unwrap();
    assert_eq!(vnode.positions().appended, end);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_commit_beyond_the_end_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let time = clock();
    let vnode = open(dir.path(), &time).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    grow(&vnode, 20).await;
    let end = vnode.positions().end().0;
    let beyond = vnode.commit(commit(ME, 1, 1, end + 1)).await.unwrap_err();
    assert_eq!((beyond.code(), committed(&vnode)), (Code::OffsetOutOfRange, None));
    assert!(beyond.to_string().contains(&format!("end={end}")), "{beyond}");
    let zombie = vnode.commit(commit(ConsumerId(12), 1, 1, end + 1)).await.unwrap_err();
    assert_eq!(zombie.code(), Code::ConsumerMismatch, "who is not the owner learns nothing of the log");
    vnode.commit(commit(ME, 1, 1, end)).await.unwrap();
    assert_eq!(committed(&vnode), Some(end), "the end itself is what a reader that has read all commits");
    // A late retry is a success whatever it names, as it changes nothing.
    vnode.commit(commit(ME, 1, 1, end + 100)).await.unwrap();
    assert_eq!(committed(&vnode), Some(end));
    vnode.close().await.unwrap();
}

/// The machine has lost the end of the log, and with it rows and commits; the consumer lives and tries again.
#[tokio::test]
async fn a_retry_after_the_log_was_cut_stores_what_is_left_and_nothing_beyond() {
    let (dir, synced) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let time = clock();
    let vnode = open(dir.path(), &time).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    grow(&vnode, 20).await;
    vnode.commit(commit(ME, 1, 1, 15)).await.unwrap();
    crash(vnode).await;
    copy(dir.path(), synced.path());
    let vnode = open(dir.path(), &time).await;
    grow(&vnode, 40).await;
    vnode.commit(commit(ME, 1, 2, 38)).await.unwrap();
    crash(vnode).await;

    let vnode = open(synced.path(), &time).await;
    assert_eq!(committed(&vnode), Some(15));
    vnode.commit(commit(ME, 1, 1, 15)).await.unwrap();
    assert_eq!(vnode.commit(commit(ME, 1, 2, 38)).await.unwrap_err().code(), Code::OffsetOutOfRange);
    assert_eq!(committed(&vnode), Some(15), "rows that get these versions now are not skipped");
    vnode.commit(commit(ME, 1, 2, 18)).await.unwrap();
    assert_eq!(committed(&vnode), Some(18));
    vnode.close().await.unwrap();
}

fn copy(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).unwrap() {
        let from = entry.unwrap().path();
        let to = to.join(from.file_name().unwrap());
        if from.is_dir() {
            std::fs::create_dir(&to).unwrap();
            copy(&from, &to);
        } else {
            std::fs::copy(&from, &to).unwrap();
        }
    }
}

#[tokio::test]
async fn a_stale_owner_reads_nothing_and_a_parked_one_is_released() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    let mut parked = subscribe(&vnode, OffsetReset::Earliest).await;
    assert!(drain(&mut parked).is_empty());
    let waiting = park(parked).await;
    own(&vnode, "g", ConsumerId(12), 2).await;
    assert_eq!(waiting.await.unwrap(), Code::ConsumerMismatch);
    assert_eq!(
        vnode.subscribe(request(OffsetReset::Earliest)).await.unwrap_err().code(),
        Code::ConsumerMismatch
    );
    // An overtaken switch is no error and changes nothing.
    let late = OwnerChange { topic: T, group: "g".into(), epoch: Epoch(1), owner: Some(ME) };
    assert_eq!(vnode.set_owner(late).await.unwrap(), None);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn latest_is_remembered_through_a_hand_over_and_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let time = clock();
    let vnode = open(dir.path(), &time).await;
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    vnode.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    let mut first = subscribe(&vnode, OffsetReset::Latest).await;
    assert!(drain(&mut first).is_empty());
    drop(first);
    vnode.write(rows(&[("a", 2, 2)], Some(1))).await.unwrap();
    own(&vnode, "g", ConsumerId(12), 2).await;
    crash(vnode).await;
    let vnode = open(dir.path(), &time).await;
    let taken_over =
        SubscribeRequest { consumer: ConsumerId(12), epoch: Epoch(2), ..request(OffsetReset::Latest) };
    let mut second = vnode.subscribe(taken_over).await.unwrap();
    assert_eq!(drain(&mut second), [(String::new(), vec![row("a", 2, 2)])]);
    drop(second);
    // The last member leaves.
    let nobody = OwnerChange { topic: T, group: "g".into(), epoch: Epoch(3), owner: None };
    vnode.set_owner(nobody).await.unwrap();
    assert_eq!(vnode.offsets(T, "g").start, None);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn none_without_an_offset_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    assert_eq!(
        vnode.subscribe(request(OffsetReset::None)).await.unwrap_err().code(),
        Code::NoCommittedOffset
    );
    vnode.commit(commit(ME, 1, 1, 3)).await.unwrap();
    assert_eq!(subscribe(&vnode, OffsetReset::None).await.position(), Version(3));
    vnode.close().await.unwrap();
}
