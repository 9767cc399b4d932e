//! What a vnode answers from the stubs of its remote files, without a request to the cold store.

use std::collections::BTreeMap;

use model::TypeCheck;
use query::engine::{Engine, EngineSettings};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::aggregates::answer;
use super::tiering::{DAY_MS, Site};
use super::*;

const OLD_MS: i64 = -30 * DAY_MS;
const NOISE_ROWS: i64 = 20_000;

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

/// Adds the table `z`, whose values add up to 0, and moves the old rows. A stub has all of a file that is only a few KiB long.
async fn move_with_noise(vnode: &Arc<Vnode>) {
    let mut chance = ChaCha8Rng::seed_from_u64(1);
    let values = (0..NOISE_ROWS / 2).map(|_| chance.random_range(0..100)).flat_map(|v| [v, -v]);
    let written = Vec::from_iter((OLD_MS..).zip(values).map(|(tick, v)| ("z", tick, v)));
    vnode.write(rows(&written, Some(1))).await.unwrap();
    vnode.migrate(Direction::ToCold).await.unwrap();
}

async fn delete(vnode: &Arc<Vnode>, target: DeleteTarget, first: i64, count: i64) {
    let range = TimeRange { first: START_MS + first, last_inclusive: START_MS + first + count - 1 };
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
    // Three blocks, and one block.
    for (table, count) in [("a", 20_000), ("b", 600), ("d", 600)] {
        write(&vnode, table, OLD_MS, count, 1).await;
    }
    write(&vnode, "a", 0, 10, 1).await;
    move_with_noise(&vnode).await;
    let of = |table: &str| DeleteTarget::Table(table.into());
    // Local rows, all remote rows of a table, and some rows of one block.
    for (target, first, count, left, downloads) in [
        (DeleteTarget::Stable(METER), 0, 6, 21_204, false),
        (of("b"), OLD_MS, 600, 20_604, false),
        (of("a"), OLD_MS + 10_000, 5, 20_599, true),
    ] {
        delete(&vnode, target, first, count).await;
        for (sql, expected) in
            [("SELECT COUNT(*) FROM meter", left + NOISE_ROWS), ("SELECT SUM(v) FROM meter", left)]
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

/// The least value that fails [`has_misfit`].
const LARGE: i32 = 1_000;

async fn has_misfit(vnode: &Vnode) -> bool {
    let check = TypeCheck { owner: METER, columns: [(ColumnId(2), DataType::Varchar(3))].into() };
    !vnode.misfits(&check).await.unwrap().is_empty()
}

#[tokio::test]
async fn stubs_decide_a_change_of_type_although_late_rows_overlap_them() {
    for v in [LARGE - 1, LARGE] {
        let (site, vnode) = start().await;
        write(&vnode, "a", OLD_MS, 20_000, v).await;
        move_with_noise(&vnode).await;
        write(&vnode, "a", OLD_MS + 5, 1, 1).await;
        for _ in 0..2 {
            assert_eq!(has_misfit(&vnode).await, v == LARGE);
            vnode.flush().await.unwrap();
        }
        write(&vnode, "a", OLD_MS + 6, 1, LARGE).await;
        assert!(has_misfit(&vnode).await);
        assert_eq!(site.store.requests().gets, 0);
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn only_visible_values_forbid_a_change_of_type_wherever_they_are() {
    let ((_site, vnode), mut chance) = (start().await, ChaCha8Rng::seed_from_u64(1));
    let (mut values, mut outcomes) = (BTreeMap::<(&str, i64), i32>::new(), [0, 0]);
    for step in 0..150 {
        let (table, first) =
            (["a", "b"][chance.random_range(0..2_usize)], OLD_MS + chance.random_range(0..4_i64));
        match chance.random_range(0..10) {
            0..=4 => {
                let v = if chance.random_ratio(1, 4) { LARGE } else { 1 };
                write(&vnode, table, first, 2, v).await;
                values.extend([((table, first), v), ((table, first + 1), v)]);
            }
            5 => {
                delete(&vnode, DeleteTarget::Stable(METER), first, 2).await;
                values.retain(|(_, tick), _| !(first..first + 2).contains(tick));
            }
            6 => {
                vnode.drop_tables(vec![DropTable { name: table.into(), if_exists: true }]).await.unwrap();
                values.retain(|(name, _), _| *name != table);
            }
            7 | 8 => vnode.flush().await.unwrap(),
            _ => {
                vnode.migrate(Direction::ToCold).await.unwrap();
            }
        }
        let expected = values.values().any(|v| *v == LARGE);
        assert_eq!(has_misfit(&vnode).await, expected, "step {step}");
        outcomes[usize::from(expected)] += 1;
    }
    assert!(outcomes.iter().all(|count| *count >= 10), "{outcomes:?}");
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_last_time_of_a_table_is_in_its_stub() {
    let (site, vnode) = start().await;
    // Too few rows for a block, and rows that a late one overlaps.
    for (table, count) in [("a", 2), ("b", 600)] {
        write(&vnode, table, OLD_MS, count, 1).await;
    }
    move_with_noise(&vnode).await;
    write(&vnode, "b", OLD_MS + 5, 1, 2).await;
    delete(&vnode, DeleteTarget::Stable(METER), OLD_MS, 1).await;
    let (vnode, found, has_downloaded) =
        ask(&site, vnode, "SELECT tbname, LAST_ROW(ts) FROM meter WHERE tbname <> 'z' GROUP BY tbname").await;
    let first = START_MS + OLD_MS;
    assert_eq!((found, has_downloaded), (format!("a {}, b {}", first + 1, first + 599), false));
    vnode.close().await.unwrap();
}
