//! A reader by row number fails, and an offset is out of range, exactly if retention has deleted a message from its position on.

use model::{Code, Version};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::cluster::{Cluster, NODES, eventually};
use super::holds::{NS_PER_S, RETENTION_S, above, holding};
use super::row_offsets::{resumes_at, row_commit};
use super::*;
use crate::subscribe::{RowRequest, RowSearch};

const SEEDS: u64 = 6;
const STEPS: usize = 80;

/// The numbers of the messages from `from` on. `None` if that is out of range.
async fn read(vnode: &Vnode, mut from: u64) -> Option<Vec<u64>> {
    let (mut reader, mut numbers) = (vnode.row_reader(T), Vec::new());
    loop {
        let batch = match reader.read(RowRequest { from, rows_max: 1 << 20, bytes_max: 1 << 20 }).await {
            Ok(batch) => batch,
            Err(error) => {
                assert_eq!(error.code(), Code::OffsetOutOfRange);
                return None;
            }
        };
        numbers.extend(batch.blocks.iter().flat_map(|block| &block.numbers));
        if batch.next == batch.bounds.next {
            return Some(numbers);
        }
        from = batch.next;
    }
}

/// One record. The topic shows the positive values.
async fn write(vnode: &Arc<Vnode>, values: &[i32]) -> Version {
    let written = Vec::from_iter((0..).zip(values).map(|(tick, v)| ("a", tick, *v)));
    vnode.write(rows(&written, Some(1))).await.unwrap().version
}

struct Server {
    dir: tempfile::TempDir,
    time: Arc<ManualClock>,
    database: DatabaseInfo,
}

impl Server {
    /// Its topic has the groups `g` and `native`.
    async fn start(unread_s: i64) -> (Self, Arc<Vnode>) {
        let server = Self { dir: tempfile::tempdir().unwrap(), time: clock(), database: holding(unread_s) };
        let vnode = server.open().await;
        with_meter(&vnode).await;
        vnode.apply_topic(TopicDdl::Create(above(0, 1))).await.unwrap();
        for group in ["g", "native"] {
            own(&vnode, group, ME, 1).await;
        }
        (server, vnode)
    }

    async fn open(&self) -> Arc<Vnode> {
        let options = options(self.dir.path(), self.database.clone());
        Vnode::open(options, Arc::new(StdDisk), Arc::clone(&self.time) as _).await.unwrap()
    }

    /// Deletes all rows.
    async fn expire(&self, vnode: &Vnode) {
        vnode.flush().await.unwrap();
        self.time.advance_ns((RETENTION_S + 1) * NS_PER_S);
        vnode.tick().await.unwrap();
        assert_eq!(vnode.find_row(RowSearch::First).await.unwrap().received_ns, None);
    }
}

#[derive(Clone, Copy)]
struct Message {
    version: Version,
    row: u64,
}

/// The messages, and the commits of both groups.
#[derive(Default)]
struct Model {
    messages: Vec<Message>,
    row: u64,
    offset: Version,
}

impl Model {
    /// What a reader gets that wants the messages which `is_unread` accepts.
    fn expected(&self, first: Version, is_unread: impl Fn(&Message) -> bool) -> Option<Vec<u64>> {
        let unread = self.messages.iter().copied().filter(is_unread);
        unread.map(|message| (message.version >= first).then_some(message.row)).collect()
    }

    async fn check(&self, vnode: &Vnode, any_row: u64) {
        // A deletion can uncover hidden records behind a lost message.
        for _ in 0..3 {
            vnode.tick().await.unwrap();
        }
        let first = vnode.positions().retained;
        let last_lost = self.messages.iter().rfind(|message| message.version < first).map_or(0, |it| it.row);
        for from in [last_lost, vnode.next_row().min(last_lost + 1), any_row] {
            assert_eq!(read(vnode, from).await, self.expected(first, |it| it.row >= from), "from={from}");
        }
        let last_deleted = self.messages.iter().rfind(|message| message.version < first);
        let intact_from = vnode.intact_from(T);
        assert!(last_deleted.is_none_or(|last| intact_from == last.version.next()), "{intact_from}");
        let first_row = vnode.find_row(RowSearch::First).await.unwrap().number;
        for (group, expected) in [
            ("g", self.expected(first, |it| it.row >= self.row)),
            ("native", self.expected(first, |it| it.version >= self.offset)),
        ] {
            let from = vnode.row_offset(T, group).await.unwrap().unwrap().row;
            assert_eq!(from >= first_row, expected.is_some(), "group={group} from={from}");
            assert_eq!(read(vnode, from).await, expected, "group={group} from={from}");
        }
    }
}

async fn run(seed: u64) {
    let mut chance = ChaCha8Rng::seed_from_u64(seed);
    let (server, mut vnode) = Server::start(if seed < SEEDS / 2 { 0 } else { 100 }).await;
    let mut model = Model { offset: vnode.positions().end(), ..Model::default() };
    vnode.commit_row(row_commit(1, 0)).await.unwrap();
    super::lag::commit(&vnode, "native", 1, model.offset).await;
    for sequence in (2..).take(STEPS) {
        let (step, back) = (chance.random_range(0..20), chance.random_range(0..2_usize));
        println!("seed={seed} sequence={sequence} step={step}");
        let message = model.messages.iter().rev().nth(back).copied();
        match step {
            0..6 => {
                // Several records, so that a segment needs more than one window.
                for _ in 0..chance.random_range(1..5) {
                    let values = [(); 3].map(|()| if chance.random_range(0..12) == 0 { 1 } else { -1 });
                    let (first, version) = (vnode.next_row(), write(&vnode, &values).await);
                    let shown = (first..).zip(values).filter(|(_, v)| *v > 0);
                    model.messages.extend(shown.map(|(row, _)| Message { version, row }));
                }
            }
            6..9 => vnode.flush().await.unwrap(),
            9..12 => server.time.advance_ns([4, 11, 101][chance.random_range(0..3_usize)] * NS_PER_S),
            // Clients commit the row after a message, their position, or the same number again.
            12..16 => {
                model.row = match step {
                    12 => model.row,
                    13 => vnode.next_row(),
                    _ => message.map_or(0, |message| message.row + 1),
                };
                vnode.commit_row(row_commit(sequence, model.row)).await.unwrap();
            }
            16 => {
                model.offset = message.map_or(model.offset, |message| message.version.next());
                super::lag::commit(&vnode, "native", sequence, model.offset).await;
            }
            17 => vnode.trim_wal().await.unwrap(),
            18 => {
                crash(vnode).await;
                vnode = server.open().await;
            }
            _ => {
                vnode.close().await.unwrap();
                drop(vnode);
                vnode = server.open().await;
            }
        }
        let any_row = chance.random_range(0..=vnode.next_row());
        model.check(&vnode, any_row).await;
    }
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_position_is_out_of_range_exactly_if_a_message_was_deleted() {
    for seed in 0..SEEDS {
        Box::pin(run(seed)).await;
    }
}

#[tokio::test]
async fn a_crash_right_after_the_deletion_keeps_the_place() {
    let (server, vnode) = Server::start(0).await;
    write(&vnode, &[1, -1, -1]).await;
    server.expire(&vnode).await;
    crash(vnode).await;
    let vnode = server.open().await;
    assert!(!vnode.replica.state.read().tails.topics.is_empty());
    assert_eq!((read(&vnode, 0).await, read(&vnode, 1).await), (None, Some(vec![])));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_size_limit_keeps_the_place() {
    let (mut server, vnode) = Server::start(0).await;
    vnode.close().await.unwrap();
    drop(vnode);
    server.database.options.wal.retention_size_kib = 1;
    let vnode = server.open().await;
    write(&vnode, &[1, -1, -1]).await;
    for _ in 0..50 {
        write(&vnode, &[-1]).await;
    }
    vnode.flush().await.unwrap();
    vnode.tick().await.unwrap();
    assert_eq!(vnode.find_row(RowSearch::First).await.unwrap().received_ns, None);
    assert_eq!((read(&vnode, 0).await, read(&vnode, 1).await), (None, Some(vec![])));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn nothing_is_searched_until_it_is_due_and_a_reload_and_a_crash_keep_the_result() {
    let (server, vnode) = Server::start(0).await;
    write(&vnode, &[1, -1]).await;
    vnode.flush().await.unwrap();
    vnode.tick().await.unwrap();
    assert!(vnode.replica.state.read().tails.topics.is_empty());
    server.expire(&vnode).await;
    vnode.apply_topic(TopicDdl::Reload(above(-5, 2))).await.unwrap();
    crash(vnode).await;
    let vnode = server.open().await;
    assert_eq!((read(&vnode, 0).await, read(&vnode, 1).await), (None, Some(vec![])));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_reload_applies_only_to_the_rows_that_are_still_there() {
    let (server, vnode) = Server::start(0).await;
    write(&vnode, &[1, -1]).await;
    server.expire(&vnode).await;
    write(&vnode, &[-1, -9]).await;
    vnode.flush().await.unwrap();
    vnode.apply_topic(TopicDdl::Reload(above(-5, 2))).await.unwrap();
    assert_eq!(read(&vnode, 1).await, Some(vec![2]));
    vnode.tick().await.unwrap();
    assert_eq!(read(&vnode, 1).await, Some(vec![2]));
    server.expire(&vnode).await;
    assert_eq!((read(&vnode, 2).await, read(&vnode, 3).await), (None, Some(vec![])));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_parent_of_a_split_waits_only_for_a_group_that_has_lost_a_message() {
    for (row, has_lost) in [(0, true), (1, false)] {
        let (server, vnode) = Server::start(0).await;
        write(&vnode, &[1, -1, -1]).await;
        vnode.commit_row(row_commit(1, row)).await.unwrap();
        vnode.seal().await.unwrap();
        server.expire(&vnode).await;
        assert_eq!(vnode.has_backlog(T, "g"), has_lost);
        assert_eq!(resumes_at(&vnode).await, Some(if has_lost { 0 } else { 3 }));
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_new_leader_knows_the_last_message_of_its_own_segments() {
    let mut cluster = Cluster::start(holding(0)).await;
    let (node, leader) = cluster.leader().await;
    leader.apply_topic(TopicDdl::Reload(above(0, 2))).await.unwrap();
    let (shown, written) = (leader.next_row(), write(&leader, &[1, -1, -1]).await);
    drop(leader);
    // Each replica ends its segment at another record.
    for flushed in NODES {
        cluster.converge().await;
        cluster.vnodes[&flushed].flush().await.unwrap();
        write(&cluster.vnodes[&node], &[-1]).await;
    }
    cluster.converge().await;
    cluster.clock.advance_ns((RETENTION_S + 1) * NS_PER_S);
    let is_deleted = || cluster.vnodes.values().all(|vnode| vnode.positions().retained > written);
    eventually("every replica to delete the message", || is_deleted().then_some(())).await;

    cluster.close(node).await;
    let (_, leader) = cluster.leader().await;
    let row = leader.next_row();
    write(&leader, &[1]).await;
    assert_eq!((read(&leader, shown).await, read(&leader, shown + 1).await), (None, Some(vec![row])));
    drop(leader);
    cluster.stop().await;
}
