//! The unread rows that groups lose when a table is dropped.

use super::lag::{commit, foreign, with_two_stables};
use super::reading::select_topic;
use super::row_offsets::row_commit;
use super::*;
use crate::subscribe::{DropLosses, LossSearch};

/// Each group with its rows, and whether it may lose more.
fn tallies(losses: &DropLosses) -> Vec<(&str, u64, bool)> {
    Vec::from_iter(losses.groups.iter().map(|loss| (loss.group.as_str(), loss.rows, loss.may_lose_more)))
}

async fn losses_of(vnode: &Vnode, name: &str) -> DropLosses {
    vnode.drop_losses(&[name.to_owned()]).await.unwrap()
}

/// Three rows of `a` in zone 1, and one of `b` in zone 2.
async fn write_both(vnode: &Arc<Vnode>, tick: i64) {
    vnode.write(rows(&[("a", tick, 1), ("a", tick + 1, 2), ("a", tick + 2, 3)], Some(1))).await.unwrap();
    vnode.write(rows(&[("b", tick, 4)], Some(2))).await.unwrap();
}

#[tokio::test]
async fn only_unread_rows_that_the_topic_shows_are_lost() {
    // The rows lost with `a`, `b`, their super table, and a child of another super table.
    for (definition, expected) in [
        (topic(TopicKind::Database, TopicMeta::With), [3, 1, 4, 1]),
        (topic(TopicKind::Database, TopicMeta::Only), [0; 4]),
        (select_topic("CREATE TOPIC t AS STABLE meter WHERE zone = 2", 1), [0, 1, 1, 0]),
        (select_topic("CREATE TOPIC t AS SELECT ts FROM meter WHERE v > 1", 1), [2, 1, 3, 0]),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let vnode = open(dir.path(), &clock()).await;
        with_two_stables(&vnode).await;
        vnode
            .apply_topic(TopicDdl::Reload(TopicDefinition { definition_version: 2, ..definition }))
            .await
            .unwrap();
        write_both(&vnode, 0).await;
        commit(&vnode, "g", 1, vnode.positions().end()).await;
        write_both(&vnode, 10).await;
        vnode.write(foreign(1)).await.unwrap();
        for (name, lost) in ["a", "b", "meter", "o"].into_iter().zip(expected) {
            let expected = Vec::from_iter((lost > 0).then_some(("g", lost, false)));
            assert_eq!(tallies(&losses_of(&vnode, name).await), expected, "{name}");
        }
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn rows_are_skipped_only_once_their_table_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_two_stables(&vnode).await;
    write_both(&vnode, 0).await;
    // The commit is inside the write of `a`.
    let row = vnode.replica.state.read().rows.next() - 3;
    vnode.commit_row(row_commit(1, row)).await.unwrap();
    assert_eq!(tallies(&losses_of(&vnode, "a").await), [("g", 0, true)], "its member may have read on");
    let left = crate::OwnerChange { topic: T, group: "g".into(), epoch: model::Epoch(2), owner: None };
    vnode.set_owner(left).await.unwrap();
    let losses = losses_of(&vnode, "a").await;
    assert_eq!(tallies(&losses), [("g", 2, false)]);

    assert!(!vnode.confirm_drop(&losses));
    assert_eq!(vnode.behind(T, "g", None).skipped, 0);
    vnode.drop_tables(vec![DropTable { name: "a".into(), if_exists: false }]).await.unwrap();
    // A device that still sends creates another table of that name.
    write_both(&vnode, 10).await;
    assert!(vnode.confirm_drop(&losses));
    assert!(vnode.confirm_drop(&losses), "the call is resent");
    assert_eq!(vnode.behind(T, "g", None).skipped, 2);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn delivered_rows_are_not_lost_and_an_unsettled_group_may_lose_some() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_two_stables(&vnode).await;
    write_both(&vnode, 0).await;
    assert_eq!(tallies(&losses_of(&vnode, "a").await), [("g", 0, true)], "it has no position");

    drain(&mut subscribe(&vnode, OffsetReset::Earliest).await);
    assert_eq!(losses_of(&vnode, "a").await.groups, []);

    write_both(&vnode, 10).await;
    assert_eq!(tallies(&losses_of(&vnode, "a").await), [("g", 3, false)]);
    let search = LossSearch::new(&vnode.replica, &vnode.topics, &vnode.tracker, &["a".to_owned()]);
    assert_eq!(tallies(&search.run(0)), [("g", 0, true)], "the search has no time");
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn only_a_topic_with_meta_delivers_or_loses_the_rows_of_a_copy() {
    for (meta, expected) in [(TopicMeta::Without, 0), (TopicMeta::With, 1)] {
        let dir = tempfile::tempdir().unwrap();
        let vnode = open(dir.path(), &clock()).await;
        with_topic(&vnode, TopicKind::Database, meta).await;
        let mut schema = (*meter().schema).clone();
        schema.tags.clear();
        let (kind, comment) = (CreateTableKind::Normal(schema), Some(crate::subscribe::COPY_COMMENT.into()));
        let copy = CreateTable { name: "copy".into(), if_not_exists: false, kind, ttl_days: 0, comment };
        vnode.create_tables(vec![copy]).await.unwrap();
        commit(&vnode, "g", 1, vnode.positions().end()).await;
        let mut write = rows(&[("copy", 1, 1)], None);
        write.blocks[0].stable = None;
        vnode.write(write).await.unwrap();

        assert_eq!(losses_of(&vnode, "copy").await.groups.len(), expected);
        assert_eq!(drain(&mut subscribe(&vnode, OffsetReset::Earliest).await).len(), expected);
        vnode.close().await.unwrap();
    }
}
