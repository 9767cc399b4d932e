//! Random writes, commits, restarts and shortages against a list of messages.
//!
//! After each step: no unread message was deleted before its time, no segment is kept for nobody, and a group is told of a
//! gap exactly if it has lost a message.

use model::{Clock as _, Code, Version};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::full_disk::FullDisk;
use super::holds::{NS_PER_S, RETENTION_S, above, consume, holding};
use super::row_numbers::values_from;
use super::row_offsets::row_commit;
use super::*;
use crate::subscribe::{RowRequest, RowSearch};

const SEEDS: u64 = 6;
const STEPS: usize = 90;
const GROUPS: [&str; 3] = ["a", "b", "by row"];
const BY_ROW: usize = 2;

/// A shown row. Two hidden ones follow it in its record.
#[derive(Clone, Copy, Debug)]
struct Message {
    version: Version,
    row: u64,
    v: i32,
    written_ns: i64,
}

#[derive(Clone, Copy, Default)]
struct Group {
    /// The index of its first unread message.
    unread: usize,
    epoch: u64,
    /// Its last committed row.
    row: u64,
}

struct World {
    dir: tempfile::TempDir,
    disk: FullDisk,
    time: Arc<ManualClock>,
    vnode: Arc<Vnode>,
    unread_s: i64,
    messages: Vec<Message>,
    groups: [Group; 3],
    /// Numbers commits and rows.
    sequence: i32,
    /// The first retained version after the last step.
    first: Version,
}

async fn open_on(disk: &FullDisk, dir: &Path, time: &Arc<ManualClock>, unread_s: i64) -> Arc<Vnode> {
    Vnode::open(options(dir, holding(unread_s)), Arc::new(disk.clone()), Arc::clone(time) as _).await.unwrap()
}

impl World {
    async fn start() -> Self {
        let (dir, disk, time, unread_s) = (tempfile::tempdir().unwrap(), FullDisk::default(), clock(), 1_000);
        let vnode = open_on(&disk, dir.path(), &time, unread_s).await;
        with_meter(&vnode).await;
        vnode.apply_topic(TopicDdl::Create(above(0, 1))).await.unwrap();
        let (messages, groups, first) = (Vec::new(), [Group::default(); 3], Version::ZERO);
        let mut world = Self { dir, disk, time, vnode, unread_s, messages, groups, sequence: 0, first };
        for at in 0..GROUPS.len() {
            world.set_owner(at, Some(ME)).await;
            let end = world.vnode.positions().end();
            world.commit(at, end, 0).await;
        }
        world
    }

    async fn restart(mut self, crashes: bool) -> Self {
        if crashes {
            crash(self.vnode).await;
        } else {
            self.vnode.close().await.unwrap();
            drop(self.vnode);
        }
        self.vnode = open_on(&self.disk, self.dir.path(), &self.time, self.unread_s).await;
        self
    }

    async fn set_owner(&mut self, at: usize, owner: Option<ConsumerId>) {
        self.groups[at].epoch += 1;
        let change =
            OwnerChange { topic: T, group: GROUPS[at].into(), epoch: Epoch(self.groups[at].epoch), owner };
        self.vnode.set_owner(change).await.unwrap();
    }

    /// Commits `offset` or `row`, whichever the group uses.
    async fn commit(&mut self, at: usize, offset: Version, row: u64) {
        self.sequence += 1;
        let (group, epoch) = (GROUPS[at].to_owned(), Epoch(self.groups[at].epoch));
        let sequence = u64::from(self.sequence.cast_unsigned());
        if at == BY_ROW {
            self.groups[at].row = row;
            self.vnode.commit_row(RowCommit { group, epoch, ..row_commit(sequence, row) }).await.unwrap();
        } else {
            let commit = CommitRequest {
                topic: T,
                group,
                consumer: ME,
                epoch,
                offset,
                sequence,
                keep: false,
                snapshot: None,
                ack: crate::Ack::Durable,
            };
            self.vnode.commit(commit).await.unwrap();
        }
    }

    async fn write(&mut self, is_shown: bool) {
        self.sequence += 1;
        let (v, tick, row) = (self.sequence, i64::from(self.sequence) * 3, self.vnode.next_row());
        let written = [("a", tick, if is_shown { v } else { -v }), ("a", tick + 1, -1), ("a", tick + 2, -1)];
        let version = self.vnode.write(rows(&written, Some(1))).await.unwrap().version;
        if is_shown {
            self.messages.push(Message { version, row, v, written_ns: self.time.now_ns() });
        }
    }

    /// Like a real consumer, it commits only up to its last message.
    async fn consume(&mut self, at: usize) {
        self.set_owner(at, Some(ME)).await;
        let (lost, left): (Vec<Message>, Vec<Message>) = self.messages[self.groups[at].unread..]
            .iter()
            .copied()
            .partition(|message| message.version < self.first);
        let expected = (Vec::from_iter(left.iter().map(|message| message.v)), !lost.is_empty());
        if at == BY_ROW {
            let (from, has_gap) = self.resume_row().await;
            assert_eq!((values_from(&self.vnode, from).await.0, has_gap), expected);
            // Without a message, applications commit their old offset again when they close.
            let unchanged = if has_gap { from } else { self.groups[at].row };
            self.commit(at, Version::ZERO, left.last().map_or(unchanged, |last| last.row + 1)).await;
        } else {
            let consumed = consume(&self.vnode, GROUPS[at], self.groups[at].epoch).await;
            assert_eq!((consumed.values, consumed.has_gap), expected, "group {}", GROUPS[at]);
            if let Some(next) = consumed.next {
                self.commit(at, next, 0).await;
            }
        }
        self.groups[at].unread = self.messages.len();
    }

    /// Where a Kafka client resumes, and whether it was reset to the first row.
    async fn resume_row(&self) -> (u64, bool) {
        let from = self.vnode.row_offset(T, GROUPS[BY_ROW]).await.unwrap().unwrap().row;
        let mut reader = self.vnode.row_reader(T);
        let Err(error) = reader.read(RowRequest { from, rows_max: 1, bytes_max: 1 }).await else {
            return (from, false);
        };
        assert_eq!(error.code(), Code::OffsetOutOfRange);
        (self.vnode.find_row(RowSearch::First).await.unwrap().number, true)
    }

    async fn seek_back(&mut self, at: usize, by: usize) {
        let to = self.groups[at].unread.saturating_sub(by);
        let Some(message) = self.messages.get(to).copied().filter(|message| message.version >= self.first)
        else {
            return;
        };
        self.set_owner(at, Some(ME)).await;
        self.commit(at, message.version, message.row).await;
        self.groups[at].unread = to;
    }

    async fn write_to_a_full_disk(&mut self) {
        if self.vnode.unread_holds().await.unwrap().iter().any(|hold| hold.bytes > 0) {
            self.disk.fill(1);
            self.write(true).await;
        }
    }

    fn is_past(&self, time_ns: i64, period_s: i64) -> bool {
        period_s >= 0 && time_ns + period_s * NS_PER_S < self.time.now_ns()
    }

    /// `may_yield` if the step may delete unread messages that are past the retention period.
    async fn check(&mut self, may_yield: bool) {
        // A deletion can uncover hidden records behind a lost message.
        for _ in 0..3 {
            self.vnode.tick().await.unwrap();
        }
        let first = self.vnode.positions().retained;
        let unread = &self.messages[self.groups.iter().map(|group| group.unread).min().unwrap()..];
        let period_s = if may_yield { RETENTION_S } else { self.unread_s };
        for message in unread.iter().filter(|message| (self.first..first).contains(&message.version)) {
            assert!(self.is_past(message.written_ns, period_s), "deleted too early: {message:?}");
        }
        if let Some(oldest) = self.vnode.replica.group.segment_ages().first() {
            let is_unread = unread.iter().any(|message| (first..oldest.next).contains(&message.version));
            let period_s = if is_unread { self.unread_s } else { RETENTION_S };
            assert!(!self.is_past(oldest.closed_ns, period_s), "kept too long: {oldest:?}");
        }
        let has_unread =
            |group: &&Group| self.messages[group.unread..].iter().any(|message| message.version >= first);
        let listed = self.vnode.unread_holds().await.unwrap().len();
        assert_eq!(listed, self.groups.iter().filter(has_unread).count());
        self.first = first;
    }

    /// Closes the segment and lets it expire. Returns the end of the WAL.
    async fn idle(&mut self) -> Version {
        for _ in 0..3 {
            self.vnode.flush().await.unwrap();
            self.time.advance_ns(6_000 * NS_PER_S);
            self.check(false).await;
        }
        self.vnode.positions().end()
    }
}

async fn run(seed: u64) {
    let (mut chance, mut world) = (ChaCha8Rng::seed_from_u64(seed), World::start().await);
    for number in 0..STEPS {
        let (step, at) = (chance.random_range(0..24), chance.random_range(0..GROUPS.len()));
        println!("seed={seed} number={number} step={step} group={at}");
        match step {
            0..4 => world.write(false).await,
            4..7 => world.write(true).await,
            7..11 => world.vnode.flush().await.unwrap(),
            11..14 => world.consume(at).await,
            14..17 => {
                world.time.advance_ns([4, 11, 11, 700, 1_100][chance.random_range(0..5_usize)] * NS_PER_S)
            }
            17 => world.seek_back(at, chance.random_range(1..4)).await,
            18 => world.set_owner(at, None).await,
            19 | 20 => world = world.restart(step == 19).await,
            21 => {
                world.unread_s = [1_000, 5_000, -1][at];
                world.vnode.alter(Arc::new(holding(world.unread_s)));
            }
            22 => world.vnode.trim_wal().await.unwrap(),
            _ => world.write_to_a_full_disk().await,
        }
        world.check(step >= 22).await;
    }
    let end = world.idle().await;
    assert_eq!(world.idle().await, end, "an idle vnode logs nothing");
    world = world.restart(false).await;
    world.write(true).await;
    world.check(false).await;
    for at in 0..GROUPS.len() {
        world.consume(at).await;
    }
    world.vnode.close().await.unwrap();
}

#[tokio::test]
async fn retention_keeps_exactly_what_is_unread() {
    for seed in 0..SEEDS {
        Box::pin(run(seed)).await;
    }
}
