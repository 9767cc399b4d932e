//! Groups that commit row numbers, and the lag of every group in rows.

use model::{Code, Version};

use super::lag::{commit, foreign, with_two_stables};
use super::power_loss::write_each;
use super::row_numbers::{kill_untracked, values_from};
use super::*;
use crate::record::{DataRecord, SnapshotCursor};

pub(super) fn row_commit(sequence: u64, row: u64) -> RowCommit {
    RowCommit {
        topic: T,
        group: "g".into(),
        consumer: ME,
        epoch: Epoch(1),
        sequence,
        row,
        metadata: "m".into(),
    }
}

pub(super) async fn resumes_at(vnode: &Vnode) -> Option<u64> {
    vnode.row_offset(T, "g").await.unwrap().map(|offset| offset.row)
}

async fn backlog(vnode: &Vnode) -> Backlog {
    let position = vnode.offsets(T, "g").committed;
    let request = BacklogRequest { topic: T, group: "g".into(), position, is_in_snapshot: false };
    vnode.backlogs(vec![request]).await.unwrap()[0]
}

async fn start(dir: &Path) -> Arc<Vnode> {
    let vnode = open(dir, &clock()).await;
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    vnode
}

/// One write of `values`. The first 100 go to the table `a`.
async fn write_all(vnode: &Arc<Vnode>, values: std::ops::Range<i32>) -> Version {
    let table = |v| if v < values.start + 100 { "a" } else { "b" };
    let written = Vec::from_iter(values.clone().map(|v| (table(v), i64::from(v), v)));
    vnode.write(rows(&written, Some(1))).await.unwrap().version
}

#[tokio::test]
async fn a_commit_inside_a_write_outlives_a_dropped_table_a_crash_and_a_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let mut vnode = start(dir.path()).await;
    let version = write_all(&vnode, 0..10_000).await;
    assert_eq!(vnode.commit_row(row_commit(1, 4_000)).await.unwrap(), version);
    vnode.drop_tables(vec![DropTable { name: "a".into(), if_exists: false }]).await.unwrap();
    for is_flushed in [false, true] {
        if is_flushed {
            vnode.flush().await.unwrap();
        }
        kill_untracked(vnode, dir.path()).await;
        vnode = open(dir.path(), &clock()).await;
        let offset = vnode.row_offset(T, "g").await.unwrap();
        assert_eq!(offset, Some(RowOffset { row: 4_000, metadata: "m".into() }));
        assert_eq!(values_from(&vnode, 4_000).await.0, Vec::from_iter(4_000..10_000));
        assert_eq!(backlog(&vnode).await.rows, Some(6_000), "jumps are no lag");
    }
    vnode.drop_group(T, "g").await.unwrap();
    assert_eq!(resumes_at(&vnode).await, None);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn row_commits_are_fenced_ordered_and_bounded() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    write_all(&vnode, 0..10).await;
    vnode.commit_row(row_commit(2, 5)).await.unwrap();
    let end = vnode.positions().end();
    vnode.commit_row(row_commit(1, 3)).await.unwrap();
    vnode.commit_row(row_commit(3, 5)).await.unwrap();
    assert_eq!((resumes_at(&vnode).await, vnode.positions().end()), (Some(5), end), "late, and unchanged");

    let with_text = |bytes| RowCommit { metadata: "x".repeat(bytes), ..row_commit(4, 5) };
    let refused = vnode.commit_row(with_text(ROW_METADATA_BYTES_MAX + 1)).await.unwrap_err();
    assert_eq!(refused.code(), Code::BadRequest);
    vnode.commit_row(with_text(ROW_METADATA_BYTES_MAX)).await.unwrap();
    assert_eq!(vnode.row_offset(T, "g").await.unwrap().unwrap().metadata.len(), ROW_METADATA_BYTES_MAX);

    // A row beyond the end is stored, but the version is never beyond the end.
    let end = vnode.positions().end();
    assert_eq!(vnode.commit_row(row_commit(5, 99)).await.unwrap(), end);
    own(&vnode, "g", ConsumerId(12), 2).await;
    assert_eq!(vnode.commit_row(row_commit(6, 7)).await.unwrap_err().code(), Code::ConsumerMismatch);
    assert_eq!(resumes_at(&vnode).await, Some(99));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn versions_and_rows_take_over_from_each_other() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    assert_eq!(resumes_at(&vnode).await, None);
    write_all(&vnode, 0..10).await;
    let second = write_all(&vnode, 10..20).await;
    write_all(&vnode, 20..30).await;
    vnode.commit_row(row_commit(1, 15)).await.unwrap();
    let delivered = drain(&mut subscribe(&vnode, OffsetReset::Latest).await);
    let values = delivered.into_iter().flat_map(|(_, rows)| rows).filter_map(|row| row.2);
    assert_eq!(Vec::from_iter(values), Vec::from_iter(10..30));

    for (sequence, offset, row) in [(2, second, 10), (3, second.next(), 20), (4, vnode.positions().end(), 30)]
    {
        commit(&vnode, "g", sequence, offset).await;
        assert_eq!(vnode.row_offset(T, "g").await.unwrap(), Some(RowOffset { row, metadata: String::new() }));
        assert_eq!(backlog(&vnode).await.rows, Some(30 - row));
    }
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn lag_counts_rows_from_the_first_unread_message_and_commits_add_none() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_two_stables(&vnode).await;
    assert_eq!(backlog(&vnode).await.rows, None);
    vnode.commit_row(row_commit(1, 0)).await.unwrap();
    vnode.write(foreign(1)).await.unwrap();
    assert_eq!(backlog(&vnode).await.rows, Some(0));
    let first = vnode.next_row();
    write_all(&vnode, 0..1_000).await;
    assert_eq!(backlog(&vnode).await.rows, Some(1_000));
    for (sequence, read) in [(2, 400), (3, 1_000)] {
        vnode.commit_row(row_commit(sequence, first + read)).await.unwrap();
        assert_eq!((backlog(&vnode).await.rows, vnode.next_row()), (Some(1_000 - read), first + 1_000));
    }
    assert_eq!(backlog(&vnode).await.behind.lag, Some(0));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn rows_of_an_earlier_release_have_no_numbers_and_no_lag_in_rows() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    commit(&vnode, "g", 1, vnode.positions().end()).await;
    let other_dir = tempfile::tempdir().unwrap();
    let other = start(other_dir.path()).await;
    let version = write_all(&other, 0..5).await;
    let record = DataRecord::decode(&other.replica.group.log().get(version).unwrap().unwrap().body).unwrap();
    let old = propose::Checked::new(wal::Kind::Data, DataRecord { first_row: None, ..record }.encode());
    let version = vnode.replica.proposer.pipelined(|_, _, _| old.map(Some)).await.unwrap().unwrap();
    write_each(&vnode, 7..9).await;
    assert_eq!((backlog(&vnode).await.rows, resumes_at(&vnode).await), (None, Some(0)));
    assert_eq!(values_from(&vnode, 0).await, (vec![7, 8], 2));
    commit(&vnode, "g", 2, version.next()).await;
    assert_eq!(backlog(&vnode).await.rows, Some(2));
    vnode.close().await.unwrap();
    other.close().await.unwrap();
}

#[tokio::test]
async fn retention_moves_a_row_commit_only_past_hidden_rows() {
    for has_message in [false, true] {
        let (dir, time) = (tempfile::tempdir().unwrap(), clock());
        let mut short = database(1);
        short.options.wal.retention_period_s = 10;
        let vnode = try_open(dir.path(), &time, short).await.unwrap();
        with_two_stables(&vnode).await;
        vnode.commit_row(row_commit(1, 0)).await.unwrap();
        vnode.write(foreign(1)).await.unwrap();
        if has_message {
            write_each(&vnode, 0..1).await;
        }
        let expired = vnode.next_row();
        vnode.flush().await.unwrap();
        time.advance_ns(60_000_000_000);
        write_each(&vnode, 1..3).await;
        vnode.flush().await.unwrap();
        vnode.tick().await.unwrap();

        let row = if has_message { 0 } else { expired };
        assert_eq!(vnode.row_offset(T, "g").await.unwrap(), Some(RowOffset { row, metadata: "m".into() }));
        let Backlog { behind, rows, .. } = backlog(&vnode).await;
        assert_eq!((rows, behind.skipped > 0), (Some(2), has_message));
        let offset =
            vnode.commit_row(RowCommit { metadata: String::new(), ..row_commit(2, 0) }).await.unwrap();
        assert_eq!(offset < vnode.positions().retained, has_message, "only a lost message is a gap");
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_partly_read_snapshot_has_no_row_and_its_hold_ends_at_the_last_row() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    let step = |sequence, offset, step| CommitRequest {
        topic: T,
        group: "g".into(),
        consumer: ME,
        epoch: Epoch(1),
        offset,
        sequence,
        keep: false,
        snapshot: Some(step),
        ack: crate::Ack::Durable,
    };
    vnode.commit(step(1, Version::ZERO, SnapshotCommit::Begin)).await.unwrap();
    assert_eq!(resumes_at(&vnode).await, None);
    let version = vnode.offsets(T, "g").snapshot.unwrap().version;
    vnode.commit(step(2, version, SnapshotCommit::At(SnapshotCursor::Stable(METER)))).await.unwrap();
    assert_eq!(vnode.row_offset(T, "g").await.unwrap_err().code(), Code::SnapshotUnfinished);
    vnode.commit(step(3, version, SnapshotCommit::At(SnapshotCursor::End))).await.unwrap();
    write_all(&vnode, 0..10).await;
    assert_eq!(resumes_at(&vnode).await, Some(0));
    for (sequence, row, is_held) in [(4, 5, true), (5, 10, false)] {
        vnode.commit_row(row_commit(sequence, row)).await.unwrap();
        assert_eq!(vnode.replica.state.read().retain_from(START_NS).is_some(), is_held);
    }
    vnode.close().await.unwrap();
}
