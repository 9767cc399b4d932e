//! Checks a vnode with remote files against a map of its rows.

use std::assert_matches;
use std::collections::BTreeMap;

use model::Code;
use query::engine::{Engine, EngineSettings};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use store::cold::StoreFault;
use wal_sim::{Op, SimDisk, SimFault};

use super::aggregates::answer;
use super::table_keep::set_keep;
use super::tiering::{DAY_MS, Site};
use super::*;

const SEEDS: u64 = 3;
const STEPS: usize = 50;
/// The tables and their KEEP in days. The last is the database's.
const TABLES: [(&str, i64); 3] = [("a", 40), ("b", 70), ("c", 70)];
const DIRECTIONS: [Direction; 2] = [Direction::ToCold, Direction::ToLocal];
const FAULTS: [StoreFault; 3] = [StoreFault::Fail, StoreFault::Cut, StoreFault::Corrupt];
/// The disk operations of a move.
const MOVE_OPS: [Op; 6] = [Op::Create, Op::Write, Op::Sync, Op::Rename, Op::SyncDir, Op::Remove];

struct World {
    site: Site,
    disk: SimDisk,
    chance: ChaCha8Rng,
    /// Days since the start.
    today: i64,
    rows: BTreeMap<(&'static str, i64), i32>,
}

impl World {
    async fn start(seed: u64) -> (Self, Arc<Vnode>) {
        let disk = SimDisk::new();
        let mut site = Site::new(Arc::new(disk.clone()), 0);
        site.database.options.keep_minutes = [70 * 1_440; 3];
        let vnode = site.create("v").await;
        let chance = ChaCha8Rng::seed_from_u64(seed);
        let mut world = Self { site, disk, chance, today: 0, rows: BTreeMap::new() };
        world.write(&vnode, "a", -30, 600).await;
        set_keep(&mut world.site.database, &vnode, "a", 40);
        (world, vnode)
    }

    /// A few hundred rows make a file that is larger than its stub.
    async fn write(&mut self, vnode: &Arc<Vnode>, table: &'static str, day: i64, count: i64) {
        let value = |chance: &mut ChaCha8Rng| chance.random_range(0..9_999_999_i32);
        let written = Vec::from_iter((1..=count).map(|n| (table, day * DAY_MS + n, value(&mut self.chance))));
        let mut request = rows(&written, Some(1));
        // An older row then supplies the note.
        if count == 1 {
            request.blocks[0].columns.truncate(2);
        }
        vnode.write(request).await.unwrap();
        self.rows.extend(written.into_iter().map(|(table, tick, v)| ((table, tick), v)));
    }

    async fn step(&mut self, vnode: Arc<Vnode>) -> Arc<Vnode> {
        let (table, keep_days) = TABLES[self.chance.random_range(0..TABLES.len())];
        let age: i64 = self.chance.random_range(0..keep_days / 10);
        let day = self.today - 10 * age;
        let direction = DIRECTIONS[usize::from(self.chance.random_ratio(1, 3))];
        match self.chance.random_range(0..20) {
            0..=2 => self.write(&vnode, table, day, 600).await,
            3..=5 => self.write(&vnode, table, day, 1).await,
            6..=7 => {
                let length: i64 = self.chance.random_range(0..900);
                // The head of a table's rows, all of them, their tail, or none.
                let first = day * DAY_MS + length % 3 * 350;
                let last = first + length;
                let range = TimeRange { first: START_MS + first, last_inclusive: START_MS + last };
                let is_of_one = length % 2 == 0 && self.rows.keys().any(|(name, _)| *name == table);
                let target =
                    if is_of_one { DeleteTarget::Table(table.into()) } else { DeleteTarget::Stable(METER) };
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
                self.rows.retain(|(name, tick), _| {
                    (is_of_one && *name != table) || !(first..=last).contains(tick)
                });
            }
            8 => {
                vnode.drop_tables(vec![DropTable { name: "c".into(), if_exists: true }]).await.unwrap();
                self.rows.retain(|(name, _), _| *name != "c");
            }
            9 => {
                vnode.flush().await.unwrap();
                self.site.store.set_fault(Some(StoreFault::Fail));
                vnode.compactor.compact_automatically().await.unwrap();
                self.site.store.set_fault(None);
            }
            10..=13 => {
                vnode.migrate(direction).await.unwrap();
                assert!(direction == Direction::ToCold || vnode.counts().remote_files == 0);
            }
            14 => vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap(),
            15 => self.pass_ten_days(&vnode).await,
            16 => {
                vnode.discard().await;
                drop(vnode);
                return self.site.open("v", 2).await;
            }
            17 => {
                let op = MOVE_OPS[self.chance.random_range(0..MOVE_OPS.len())];
                return self.crash_in_move(vnode, direction, op).await;
            }
            _ => self.move_with_fault(&vnode, direction).await,
        }
        vnode
    }

    async fn pass_ten_days(&mut self, vnode: &Vnode) {
        self.today += 10;
        self.site.clock.advance_ns(10 * DAY_MS * 1_000_000);
        vnode.tick().await.unwrap();
        for (table, keep_days) in TABLES {
            let first_kept = (self.today - keep_days) * DAY_MS;
            self.rows.retain(|(name, tick), _| *name != table || *tick >= first_kept);
        }
    }

    async fn move_with_fault(&mut self, vnode: &Vnode, direction: Direction) {
        let fault = FAULTS[self.chance.random_range(0..FAULTS.len())];
        self.site.store.set_fault(Some(fault));
        if let Err(error) = vnode.migrate(direction).await {
            assert_matches!(error.code(), Code::ColdStoreUnavailable | Code::ColdObjectLost, "{error}");
        }
        self.site.store.set_fault(None);
        vnode.check_objects(false).await.unwrap();
        assert!(vnode.damaged_files().is_empty() && vnode.damage().is_none());
    }

    /// Ends a move at its first `op`, without cleaning up, and loses power.
    async fn crash_in_move(&mut self, vnode: Arc<Vnode>, direction: Direction, op: Op) -> Arc<Vnode> {
        vnode.flush().await.unwrap();
        self.disk.fail_nth(op, 0, SimFault::Errno(5));
        (0..16).for_each(|nth| self.disk.fail_nth(Op::Remove, nth, SimFault::Errno(5)));
        drop(vnode.migrate(direction).await);
        self.lose_power(vnode).await
    }

    async fn lose_power(&mut self, vnode: Arc<Vnode>) -> Arc<Vnode> {
        vnode.discard().await;
        drop(vnode);
        self.disk.clear_faults();
        self.disk.crash(self.chance.random());
        let vnode = self.site.open("v", 2).await;
        vnode.flush().await.unwrap();
        self.site.assert_tidy("v", &vnode).await;
        vnode
    }

    async fn check(&self, vnode: &Vnode, what: &str) {
        let expected = Vec::from_iter(self.rows.iter().map(|((table, tick), v)| row(table, *tick, *v)));
        let found = scan(vnode).await;
        assert!(found == expected, "{what}: {} rows instead of {}", found.len(), expected.len());
    }

    /// Compares what block sums and table indexes can answer.
    async fn check_aggregates(&self, vnode: &Arc<Vnode>, what: &str) {
        let engine = Engine::new(&EngineSettings { parallelism: 2, memory_bytes: 1 << 26 }).unwrap();
        let (mut sums, mut lasts, mut times) = (Vec::new(), Vec::new(), Vec::new());
        for (table, _) in TABLES {
            let rows = Vec::from_iter(self.rows.range((table, i64::MIN)..=(table, i64::MAX)));
            let Some(((_, tick), last)) = rows.last().copied() else { continue };
            let sum: i64 = rows.iter().map(|(_, v)| i64::from(**v)).sum();
            sums.push(format!("{table} {} {sum}", rows.len()));
            lasts.push(format!("{table} {last}"));
            times.push(format!("{table} {}", START_MS + tick));
        }
        for (items, expected) in [("COUNT(*), SUM(v)", sums), ("LAST(v)", lasts), ("LAST_ROW(ts)", times)] {
            let mut found =
                answer(&engine, vnode, &format!("SELECT tbname, {items} FROM meter GROUP BY tbname")).await;
            // A table without rows has NULL.
            found.retain(|row| !row.contains(&String::new()));
            assert_eq!(Vec::from_iter(found.iter().map(|row| row.join(" "))), expected, "{what}: {items}");
        }
    }
}

#[tokio::test]
async fn rows_are_the_same_wherever_their_files_are() {
    let mut steps_with_remote_files = 0;
    for seed in 0..SEEDS {
        let (mut world, mut vnode) = World::start(seed).await;
        for step in 0..STEPS {
            vnode = world.step(vnode).await;
            let what = format!("seed {seed}, step {step}");
            world.check(&vnode, &what).await;
            world.check_aggregates(&vnode, &what).await;
            steps_with_remote_files += usize::from(vnode.counts().remote_files > 0);
        }
        assert_eq!(world.site.store.requests().deletes, 0);
        vnode.close().await.unwrap();
    }
    assert!(steps_with_remote_files >= 20, "{steps_with_remote_files}");
}

#[tokio::test]
async fn a_crash_at_each_step_of_a_move_loses_no_row_and_leaves_no_file_behind() {
    let (mut world, mut vnode) = World::start(0).await;
    let mut outcomes = [0, 0];
    // `None` crashes when the new file is durable, and the manifest is not.
    for op in MOVE_OPS.map(Some).into_iter().chain([None]) {
        for direction in DIRECTIONS {
            let was_remote = vnode.counts().remote_files;
            vnode = if let Some(op) = op {
                world.crash_in_move(vnode, direction, op).await
            } else {
                let name = vnode.data_files().remove(0).name;
                let file = vnode.replica.state.read().store.pin_file(&name).unwrap();
                let moving = if file.is_remote() {
                    file.download()
                } else {
                    file.upload_paced(|_| std::time::Duration::ZERO)
                };
                std::mem::forget(moving.await.unwrap());
                drop(file);
                world.lose_power(vnode).await
            };
            let what = format!("{direction:?} {op:?}");
            world.check(&vnode, &what).await;
            let has_moved = vnode.counts().remote_files != was_remote;
            outcomes[usize::from(has_moved)] += 1;
            assert_eq!(vnode.migrate(direction).await.unwrap().files, u64::from(!has_moved), "{what}");
        }
    }
    assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
    vnode.close().await.unwrap();
}
