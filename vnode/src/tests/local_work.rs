//! What a vnode answers from the stubs of its remote files, without a request to the cold store.

use query::engine::{Engine, EngineSettings};

use super::aggregates::answer;
use super::tiering::{DAY_MS, Site};
use super::*;

const OLD_MS: i64 = -30 * DAY_MS;

async fn start() -> (Site, Arc<Vnode>) {
    let site = Site::new(Arc::new(StdDisk), 0);
    let vnode = site.create("v").await;
    (site, vnode)
}

/// Writes `count` rows from the tick `first` on.
async fn write(vnode: &Arc<Vnode>, table: &str, first: i64, count: i64, v: i32) {
    let written = Vec::from_iter((first..first + count).map(|tick| (table, tick, v)));
    vnode.write(rows(&written, Some(1))).await.unwrap();
}

async fn delete(vnode: &Arc<Vnode>, target: DeleteTarget, first: i64, count: i64) {
    let range = TimeRange { first: START_MS + first, last_inclusive: START_MS + first + count - 1 };
    vnode.delete(DeleteRequest { target, range, origin: Origin::Client, fence: None }).await.unwrap();
}

/// The rows of a query, and whether it has downloaded anything. It starts with empty caches.
async fn ask(site: &Site, vnode: Arc<Vnode>, sql: &str) -> (Arc<Vnode>, String, bool) {
    let vnode = site.restart("v", vnode).await;
    let engine = Engine::new(&EngineSettings { parallelism: 2, memory_bytes: 1 << 26 }).unwrap();
    let gets = site.store.requests().gets;
    let rows = Vec::from_iter(answer(&engine, &vnode, sql).await.iter().map(|row| row.join(" ")));
    (vnode, rows.join(", "), site.store.requests().gets > gets)
}

#[tokio::test]
async fn a_delete_leaves_the_block_sums_that_it_does_not_overlap() {
    let (site, mut vnode) = start().await;
    // Three blocks, one block, and too few rows for a block.
    for (table, count) in [("a", 20_000), ("b", 600), ("c", 2), ("d", 600)] {
        write(&vnode, table, OLD_MS, count, 1).await;
    }
    write(&vnode, "a", 0, 10, 1).await;
    vnode.migrate(Direction::ToCold).await.unwrap();
    let of = |table: &str| DeleteTarget::Table(table.into());
    // Local rows, all remote rows of a table, and some rows of one block.
    for (target, first, count, left, downloads) in [
        (DeleteTarget::Stable(METER), 0, 6, 21_206, false),
        (of("b"), OLD_MS, 600, 20_606, false),
        (of("a"), OLD_MS + 10_000, 5, 20_601, true),
    ] {
        delete(&vnode, target, first, count).await;
        for (sql, expected) in
            [("SELECT COUNT(*) FROM meter", left), ("SELECT SUM(v) FROM meter WHERE tbname <> 'c'", left - 2)]
        {
            let (reopened, found, has_downloaded) = ask(&site, vnode, sql).await;
            assert_eq!((found, has_downloaded), (expected.to_string(), downloads), "{sql}");
            vnode = reopened;
        }
    }
    let (vnode, found, has_downloaded) =
        ask(&site, vnode, "SELECT SUM(v) FROM meter WHERE tbname = 'd'").await;
    assert_eq!((found.as_str(), has_downloaded), ("600", false));
    vnode.close().await.unwrap();
}
