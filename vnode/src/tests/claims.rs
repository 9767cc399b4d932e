//! Claims on table names.

use model::Code;

use super::*;
use crate::ClaimMode;

const HOLDER: u64 = 7;

async fn claim(vnode: &Vnode, mode: ClaimMode) {
    let ddl = TableDdl::Claim { name: "a".into(), holder: HOLDER, mode };
    vnode.define(ddl, Origin::Client).await.unwrap();
}

async fn drop_claimed(vnode: &Vnode) -> Option<Code> {
    let ddl = TableDdl::Drop(vec![DropTable { name: "a".into(), if_exists: false }]);
    let dropped = vnode.define(ddl.under(Some(Fence::of_claim(HOLDER))), Origin::Client).await;
    dropped.err().map(|error| error.code())
}

async fn refusal(vnode: &Arc<Vnode>, table: &str, fence: Option<Fence>) -> Option<Code> {
    let written = vnode.write(WriteRequest { fence, ..rows(&[(table, 1, 1)], Some(1)) }).await;
    written.err().map(|error| error.code())
}

#[tokio::test]
async fn a_watched_table_is_dropped_only_if_nobody_has_changed_it() {
    let (dir, clock) = (tempfile::tempdir().unwrap(), clock());
    let vnode = open(dir.path(), &clock).await;
    with_meter(&vnode).await;
    claim(&vnode, ClaimMode::Watch).await;
    assert_eq!(refusal(&vnode, "a", None).await, None);
    assert_eq!(drop_claimed(&vnode).await, Some(Code::StreamFenced));

    claim(&vnode, ClaimMode::Watch).await;
    let range = TimeRange { first: START_MS, last_inclusive: START_MS + 9 };
    let target = DeleteTarget::Stable(METER);
    vnode
        .delete(DeleteRequest {
            target,
            range,
            origin: Origin::Client,
            fence: None,
            ack: crate::Ack::Durable,
        })
        .await
        .unwrap();
    assert_eq!(drop_claimed(&vnode).await, Some(Code::StreamFenced));

    claim(&vnode, ClaimMode::Watch).await;
    crash(vnode).await;
    let vnode = open(dir.path(), &clock).await;
    assert_eq!(drop_claimed(&vnode).await, Some(Code::StreamFenced));

    claim(&vnode, ClaimMode::Watch).await;
    assert_eq!(refusal(&vnode, "b", None).await, None);
    assert_eq!(drop_claimed(&vnode).await, None);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_held_table_refuses_others_until_it_is_released_or_abandoned() {
    let (dir, clock, fence) = (tempfile::tempdir().unwrap(), clock(), Some(Fence::of_claim(HOLDER)));
    let vnode = open(dir.path(), &clock).await;
    with_meter(&vnode).await;
    claim(&vnode, ClaimMode::Hold).await;
    assert_eq!(refusal(&vnode, "b", None).await, None);
    for _ in 0..2 {
        clock.advance_ns(20_000_000_000);
        assert_eq!(refusal(&vnode, "a", None).await, Some(Code::Overloaded));
        assert_eq!(refusal(&vnode, "a", fence).await, None);
    }
    let shared = vnode.write(rows(&[("b", 2, 1), ("a", 2, 1)], Some(1))).await;
    assert!(shared.is_err_and(|error| error.reason() == Some(model::ErrorReason::TableHeld)));
    claim(&vnode, ClaimMode::Release).await;
    assert_eq!(refusal(&vnode, "a", None).await, None);

    claim(&vnode, ClaimMode::Hold).await;
    clock.advance_ns(31_000_000_000);
    assert_eq!(refusal(&vnode, "a", None).await, None);
    assert_eq!(refusal(&vnode, "a", fence).await, Some(Code::StreamFenced));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_turn_ends_with_another_claim_but_not_with_an_unclaimed_write() {
    let (dir, clock, fence) = (tempfile::tempdir().unwrap(), clock(), Some(Fence::of_claim(HOLDER)));
    let vnode = open(dir.path(), &clock).await;
    with_meter(&vnode).await;
    claim(&vnode, ClaimMode::Turn).await;
    assert_eq!(refusal(&vnode, "a", None).await, None);
    assert_eq!(refusal(&vnode, "a", fence).await, None);

    let other = TableDdl::Claim { name: "a".into(), holder: HOLDER + 1, mode: ClaimMode::Turn };
    vnode.define(other, Origin::Client).await.unwrap();
    assert_eq!(refusal(&vnode, "a", fence).await, Some(Code::StreamFenced));
    assert_eq!(refusal(&vnode, "a", Some(Fence::of_claim(HOLDER + 1))).await, None);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_replacement_needs_its_claim_and_ends_it() {
    let (dir, clock) = (tempfile::tempdir().unwrap(), clock());
    let vnode = open(dir.path(), &clock).await;
    with_meter(&vnode).await;
    let replace = async |first| {
        let columns = vec![("ts".into(), first), ("v".into(), model::DataType::Int)];
        let schema = model::TableSchema::new(columns, Vec::new());
        let table =
            crate::ReplaceTable { name: "a".into(), holder: HOLDER, schema, ttl_days: 0, comment: None };
        vnode.define(table.into(), Origin::Client).await.err().map(|error| error.code())
    };
    assert_eq!(refusal(&vnode, "a", None).await, None);
    assert_eq!(replace(model::DataType::Timestamp).await, Some(Code::StreamFenced));
    claim(&vnode, ClaimMode::Hold).await;
    assert_eq!(replace(model::DataType::Int).await, Some(Code::FirstColumn));
    // The invalid one has dropped nothing.
    claim(&vnode, ClaimMode::Hold).await;
    assert_eq!(replace(model::DataType::Timestamp).await, None);
    assert_eq!(refusal(&vnode, "a", None).await, Some(Code::OtherStable));
    vnode.close().await.unwrap();
}
