//! A vnode with many super tables.

use super::*;

#[tokio::test]
async fn a_write_during_a_long_flush_is_not_in_the_segment_that_it_closes() {
    let (dir, time) = (tempfile::tempdir().unwrap(), clock());
    let vnode = open(dir.path(), &time).await;
    with_meter(&vnode).await;
    for owner in 100..164 {
        let stable = StableInfo { uid: TableUid(owner), name: format!("m{owner}"), ..meter() };
        vnode.apply_stable(StableDdl::Create(stable), Origin::Client).await.unwrap();
        let table = format!("t{owner}");
        let mut request = rows(&[(table.as_str(), 0, 1)], Some(1));
        request.blocks[0].stable = Some(TableUid(owner));
        vnode.write(request).await.unwrap();
    }
    let is_frozen = || vnode.replica.state.read().store.memtable_rows() == 0;
    let write = async {
        while !is_frozen() {
            tokio::task::yield_now().await;
        }
        vnode.write(rows(&[("a", 0, 1)], Some(1))).await
    };
    let ((), written) = tokio::try_join!(vnode.flush(), write).unwrap();
    let closed = vnode.replica.group.segment_ages().pop().unwrap();
    assert!(closed.next <= written.version);
    assert_eq!(vnode.counts().files, 64);
    vnode.close().await.unwrap();
}
