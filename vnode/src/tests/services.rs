//! The WAL is kept for the services that the metadata lists.

use model::horizon::ExpiryWait;
use model::{ServiceReader, Version, WalHolder};
use parking_lot::Mutex;

use super::lag::{commit, foreign, with_two_stables};
use super::reading::select_topic;
use super::*;
use crate::changes::{ChangeBatch, ChangesRequest};
use crate::holds::services;

const MINUTE_NS: i64 = 60_000_000_000;

#[derive(Debug)]
struct Listed(Mutex<Vec<ServiceReader>>);

impl ReaderSource for Listed {
    fn readers(&self, _: VgroupId) -> Vec<ServiceReader> {
        self.0.lock().clone()
    }
}

/// A vnode that keeps its WAL for ten seconds, and for a day if it is unread.
struct Fixture {
    dir: tempfile::TempDir,
    time: Arc<ManualClock>,
    listed: Arc<Listed>,
}

impl Fixture {
    /// Also returns the end of the new WAL.
    async fn start() -> (Self, Arc<Vnode>, Version) {
        let listed = Arc::new(Listed(Mutex::default()));
        let fixture = Self { dir: tempfile::tempdir().unwrap(), time: clock(), listed };
        let vnode = fixture.open().await;
        with_two_stables(&vnode).await;
        let end = vnode.positions().end();
        (fixture, vnode, end)
    }

    async fn open(&self) -> Arc<Vnode> {
        let mut short = database(1);
        (short.options.wal.retention_period_s, short.options.wal.unread_period_s) = (10, 86_400);
        let readers = Some(Arc::clone(&self.listed) as Arc<dyn ReaderSource>);
        let options = VnodeOptions { readers, ..options(self.dir.path(), short) };
        Vnode::open(options, Arc::new(StdDisk), Arc::clone(&self.time) as _).await.unwrap()
    }

    async fn reopen(&self, vnode: Arc<Vnode>) -> Arc<Vnode> {
        vnode.close().await.unwrap();
        drop(vnode);
        self.open().await
    }

    fn list(&self, readers: Vec<ServiceReader>) {
        *self.listed.0.lock() = readers;
    }

    /// Closes the segment, and applies retention a minute later.
    async fn age(&self, vnode: &Vnode) {
        vnode.flush().await.unwrap();
        self.time.advance_ns(MINUTE_NS);
        vnode.tick().await.unwrap();
    }
}

const fn stream(from: Version) -> ServiceReader {
    ServiceReader::Stream {
        id: 1,
        relation: METER,
        child: None,
        from,
        wait: ExpiryWait { hold: None, is_running: true, since_ns: 0 },
    }
}

fn group(start: Version) -> ServiceReader {
    ServiceReader::Group { topic: T, group: "g".into(), start }
}

fn positions(vnode: &Vnode) -> Vec<(WalHolder, Version)> {
    services(&vnode.replica).into_iter().map(|service| (service.holder, service.unread_from)).collect()
}

async fn read(vnode: &Vnode, from: Version) -> ChangeBatch {
    vnode.read_changes(ChangesRequest { relation: METER, child: None, from, gap_ticks: 0 }).await.unwrap()
}

async fn write(vnode: &Arc<Vnode>, tick: i64) -> Version {
    vnode.write(rows(&[("a", tick, 1)], Some(1))).await.unwrap().version
}

#[tokio::test]
async fn each_service_holds_from_its_first_record_for_as_long_as_it_is_listed() {
    let (fixture, vnode, from) = Fixture::start().await;
    let topic = TopicId(2);
    let verdicts = select_topic("CREATE TOPIC t AS SELECT ts FROM meter WHERE v > 5", 1);
    vnode.apply_topic(TopicDdl::Create(TopicDefinition { id: topic, ..verdicts })).await.unwrap();
    fixture.list(vec![stream(from), ServiceReader::Alert { topic, from }, group(from)]);
    vnode.write(foreign(1)).await.unwrap();
    fixture.age(&vnode).await;
    let (first, second) = (write(&vnode, 1).await, write(&vnode, 2).await);
    let holders =
        [WalHolder::Stream(1), WalHolder::Alert(topic), WalHolder::Group { topic: T, group: "g".into() }];
    assert_eq!(positions(&vnode), holders.map(|holder| (holder, first)));

    // A committed offset takes the place of the start.
    commit(&vnode, "g", 1, second).await;
    fixture.list(vec![stream(second), group(from)]);
    assert_eq!(positions(&vnode), [(WalHolder::Stream(1), second)]);
    fixture.list(Vec::new());
    assert!(positions(&vnode).is_empty());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_stream_keeps_its_records_and_misses_nothing_in_the_others_after_a_restart() {
    let (fixture, vnode, from) = Fixture::start().await;
    fixture.list(vec![stream(from)]);
    vnode.write(foreign(1)).await.unwrap();
    fixture.age(&vnode).await;
    let unread = write(&vnode, 1).await;
    fixture.age(&vnode).await;
    assert!((from.next()..=unread).contains(&vnode.positions().retained));

    let vnode = fixture.reopen(vnode).await;
    let batch = read(&vnode, from).await;
    assert_eq!((batch.lost, batch.records.len()), (false, 1));

    // The unread period ends the hold, and that is a loss.
    fixture.time.advance_ns(2 * 1_440 * MINUTE_NS);
    fixture.age(&vnode).await;
    assert!(read(&vnode, from).await.lost);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn an_idle_vnode_logs_nothing_for_a_stream_without_changes() {
    let (fixture, vnode, from) = Fixture::start().await;
    fixture.list(vec![stream(from)]);
    let written = vnode.write(foreign(1)).await.unwrap().version;
    for _ in 0..4 {
        fixture.age(&vnode).await;
    }
    assert!(vnode.positions().retained > written);
    assert_eq!(vnode.positions().end(), written.next());
    write(&vnode, 1).await;
    assert!(!read(&vnode, from).await.lost);
    let vnode = fixture.reopen(vnode).await;
    assert!(!read(&vnode, from).await.lost, "the result outlives a restart");
    assert!(!vnode.replica.state.read().tails.feeds.is_empty());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_managed_group_holds_and_has_no_gap_before_its_first_commit() {
    let (fixture, vnode, start) = Fixture::start().await;
    fixture.list(vec![group(start)]);
    vnode.write(foreign(1)).await.unwrap();
    fixture.age(&vnode).await;
    write(&vnode, 1).await;
    fixture.age(&vnode).await;
    assert!(vnode.positions().retained > start);

    let vnode = fixture.reopen(vnode).await;
    assert_eq!(vnode.behind(T, "g", Some(start)).skipped, 0);
    let mut reader = subscribe(&vnode, OffsetReset::Earliest).await;
    let Read::Batch(batch) = reader.read(i64::MAX).unwrap() else { panic!("the row was not kept") };
    assert_eq!((batch.rows(), batch.skipped), (1, None));
    drop(reader);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn an_empty_parent_waits_for_a_stream_that_has_lost_nothing_until_the_period_is_over() {
    let (fixture, vnode, from) = Fixture::start().await;
    vnode.apply_topic(TopicDdl::Drop(T)).await.unwrap();
    fixture.list(vec![stream(from)]);
    vnode.write(foreign(1)).await.unwrap();
    vnode.seal().await.unwrap();
    fixture.age(&vnode).await;
    assert!(vnode.positions().retained >= vnode.shown_end() && !vnode.is_drained());
    let batch = read(&vnode, from).await;
    assert!(!batch.lost && batch.sealed && batch.is_caught_up());
    fixture.list(Vec::new());
    assert!(vnode.is_drained());
    fixture.list(vec![stream(from)]);
    assert!(!vnode.is_drained());
    fixture.time.advance_ns(1_441 * MINUTE_NS);
    assert!(vnode.is_drained());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn an_expired_parent_waits_to_report_the_loss_to_a_managed_group_that_has_never_run() {
    let (fixture, vnode, from) = Fixture::start().await;
    let topic = TopicId(2);
    let all = select_topic("CREATE TOPIC t AS SELECT ts FROM meter", 1);
    vnode.apply_topic(TopicDdl::Drop(T)).await.unwrap();
    vnode.apply_topic(TopicDdl::Create(TopicDefinition { id: topic, ..all })).await.unwrap();
    let queue = |start| vec![ServiceReader::Group { topic, group: "queue".into(), start }];
    fixture.list(queue(from));
    write(&vnode, 1).await;
    vnode.seal().await.unwrap();
    fixture.age(&vnode).await;
    assert!(vnode.positions().retained < vnode.shown_end());
    fixture.time.advance_ns(1_441 * MINUTE_NS);
    fixture.age(&vnode).await;
    assert!(vnode.positions().retained >= vnode.shown_end() && !vnode.is_drained());
    fixture.list(queue(vnode.shown_end()));
    assert!(vnode.is_drained(), "it has skipped the lost row");
    vnode.close().await.unwrap();
}
