//! A group without a reader is behind only if its topic has a message for it.

use model::Version;

use super::lag::{commit, foreign, with_two_stables};
use super::reading::select_topic;
use super::*;
use crate::subscribe::Behind;
use crate::{Backlog, BacklogRequest};

const NOTHING: Backlog =
    Backlog { behind: Behind { lag: Some(0), skipped: 0 }, rows: Some(0), oldest_ns: None };
const MINUTE_NS: i64 = 60_000_000_000;

async fn backlog(vnode: &Vnode, position: Version) -> Backlog {
    let request =
        BacklogRequest { topic: T, group: "g".into(), position: Some(position), is_in_snapshot: false };
    vnode.backlogs(vec![request]).await.unwrap()[0]
}

async fn reload(vnode: &Vnode, filter: &str, version: u32) {
    let sql = format!("CREATE TOPIC t AS SELECT ts FROM meter WHERE {filter}");
    vnode.apply_topic(TopicDdl::Reload(select_topic(&sql, version))).await.unwrap();
}

#[tokio::test]
async fn other_tables_and_filtered_rows_are_no_backlog() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let vnode = open(dir.path(), &time).await;
    with_two_stables(&vnode).await;
    let position = vnode.positions().end();
    vnode.write(foreign(1)).await.unwrap();
    assert_eq!(backlog(&vnode, position).await, NOTHING);

    reload(&vnode, "v > 5", 2).await;
    time.advance_ns(MINUTE_NS);
    vnode.write(rows(&[("a", 1, 5)], Some(1))).await.unwrap();
    assert_eq!(backlog(&vnode, position).await, NOTHING);

    // The lag and the age begin at the first message.
    time.advance_ns(MINUTE_NS);
    vnode.write(rows(&[("b", 2, 6)], Some(1))).await.unwrap();
    let Backlog { behind, rows: unread_rows, oldest_ns } = backlog(&vnode, position).await;
    assert_eq!(unread_rows, Some(1));
    assert_eq!((behind.lag, oldest_ns.map(|ns| (ns - START_NS) / MINUTE_NS)), (Some(1), Some(2)));

    // Rows of a dropped table are not delivered, and a new filter applies to old rows.
    vnode.drop_tables(vec![DropTable { name: "b".into(), if_exists: false }]).await.unwrap();
    assert_eq!(backlog(&vnode, position).await, NOTHING);
    reload(&vnode, "v > 4", 3).await;
    assert_eq!(backlog(&vnode, position).await.oldest_ns.map(|ns| (ns - START_NS) / MINUTE_NS), Some(1));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_search_without_time_checks_one_record_and_all_groups_share_its_result() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_two_stables(&vnode).await;
    let position = vnode.positions().end();
    for tick in 0..4 {
        vnode.write(foreign(tick)).await.unwrap();
    }
    let search = |group: &str| {
        let found =
            vnode.unread_search().find_all(&[((T, group.to_owned()), position..vnode.shown_end())], 0);
        (found[0].next.0 - position.0, found[0].oldest_ns)
    };
    assert_eq!(["g", "h", "g"].map(search), [(1, None), (2, None), (3, None)]);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn retention_of_other_tables_is_no_gap_even_after_a_restart() {
    for has_message in [false, true] {
        let (dir, time) = (tempfile::tempdir().unwrap(), clock());
        let mut short = database(1);
        short.options.wal.retention_period_s = 10;
        let vnode = try_open(dir.path(), &time, short.clone()).await.unwrap();
        with_two_stables(&vnode).await;
        let committed = vnode.positions().end();
        commit(&vnode, "g", 1, committed).await;
        vnode
            .set_owner(OwnerChange { topic: T, group: "g".into(), epoch: Epoch(2), owner: None })
            .await
            .unwrap();
        vnode.write(foreign(1)).await.unwrap();
        if has_message {
            vnode.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
        }
        vnode.flush().await.unwrap();
        time.advance_ns(MINUTE_NS);
        vnode.write(foreign(2)).await.unwrap();
        vnode.flush().await.unwrap();
        vnode.tick().await.unwrap();
        assert!(vnode.positions().retained > committed);
        vnode.close().await.unwrap();
        drop(vnode);

        let vnode = try_open(dir.path(), &time, short).await.unwrap();
        let resumes = vnode.offsets(T, "g").committed.unwrap();
        let Backlog { behind, .. } = backlog(&vnode, resumes).await;
        assert_eq!(
            (resumes == committed, behind.skipped > 0, behind.lag),
            (has_message, has_message, Some(0))
        );
        vnode.close().await.unwrap();
    }
}
