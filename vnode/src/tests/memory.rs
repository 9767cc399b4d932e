//! Vnodes that share memory.

use super::lag::Watched;
use super::*;

const BYTES_MAX: usize = 1 << 20;
const ROWS: i64 = 1_000;

/// Writes rows until all vnodes together hold so many bytes.
async fn fill(vnode: &Arc<Vnode>, memory: &VnodeMemory, bytes: usize) {
    for batch in 0.. {
        if memory.memtable_bytes() > bytes {
            return;
        }
        let batch: Vec<_> = (0..ROWS).map(|row| ("a", batch * ROWS + row, 7)).collect();
        vnode.write(rows(&batch, Some(1))).await.unwrap();
    }
}

#[tokio::test]
async fn the_vnode_with_the_most_rows_makes_room_for_others() {
    let (dirs, clock, watched) =
        ([(); 2].map(|()| tempfile::tempdir().unwrap()), clock(), Watched::default());
    let memory = watched.watch(|| Arc::new(VnodeMemory::new(BYTES_MAX)));
    let [idle, busy] = dirs.each_ref().map(|dir| dir.path());
    let open = async |dir| {
        let options = VnodeOptions { memory: Arc::clone(&memory), ..options(dir, database(1)) };
        Vnode::open(options, Arc::new(StdDisk), clock.clone()).await.unwrap()
    };
    let (idle, busy) = (open(idle).await, open(busy).await);
    with_meter(&idle).await;
    with_meter(&busy).await;
    fill(&idle, &memory, BYTES_MAX * 2 / 5).await;
    let shown = watched.gauge("tidemark_memory_bytes holder=memtables").unwrap();
    assert_eq!(shown.to_bits(), f64::from(u32::try_from(memory.memtable_bytes()).unwrap()).to_bits());

    fill(&busy, &memory, BYTES_MAX / 2).await;
    assert_eq!(idle.counts().files, 0, "BUFFER is far away");
    // Nobody writes to it any more: its timer looks.
    let mut flushes = memory.flushes.subscribe();
    idle.maintenance.wake();
    flushes.changed().await.unwrap();
    assert_eq!((idle.counts().memtable_bytes, busy.counts().files), (0, 0));
    assert_eq!(memory.memtable_bytes(), busy.counts().memtable_bytes);

    // However much comes, the bound holds: writers wait for flushes.
    for _ in 0..20 {
        fill(&busy, &memory, BYTES_MAX / 4).await;
        let batch: Vec<_> = (0..5 * ROWS).map(|row| ("b", row, 7)).collect();
        busy.write(rows(&batch, Some(1))).await.unwrap();
        assert!(memory.memtable_bytes() <= 2 * BYTES_MAX, "{}", memory.memtable_bytes());
    }
    for vnode in [idle, busy] {
        vnode.close().await.unwrap();
    }
    assert_eq!(memory.memtable_bytes(), 0, "all is given back");
}

/// Raft delays a follower's records while its state is full.
#[tokio::test]
async fn a_full_state_requests_the_flush_that_frees_it() {
    use raft::StateMachine as _;

    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    vnode.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    assert!(!vnode.replica.state.read().is_full());
    let mut flushes = vnode.replica.memory.flushes.subscribe();
    {
        let mut state = vnode.replica.state.write();
        state.store.set_options(&DatabaseOptions { buffer_mib: 0, ..DatabaseOptions::default() });
        assert!(state.is_full() && state.flush_trigger.is_requested());
    }
    flushes.changed().await.unwrap();
    assert!(!vnode.replica.state.read().is_full());
    vnode.close().await.unwrap();
}
