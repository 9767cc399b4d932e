//! Long polls and byte limits, on partitions in memory and with paused time.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::BoxFuture;
use model::{Code, Error, Result};
use tokio::sync::watch;
use tokio::time::sleep;

use super::source::{Chunk, Source};
use super::*;
use crate::batch::write::tests::parse;
use crate::batch::write::{Records, write_backdated_marker};

const WAIT: Duration = Duration::from_millis(800);
const MIB: usize = 1 << 20;

#[derive(Default)]
struct Log {
    /// The number and the size of each row that is not hidden.
    rows: Vec<(u64, usize)>,
    next: u64,
    /// Reads from this number on fail.
    broken_from: Option<u64>,
    read_time: Duration,
    is_memory_short: bool,
}

/// A partition, and a client's position in it.
#[derive(Default)]
struct Fake {
    log: watch::Sender<Log>,
    reads: Arc<AtomicUsize>,
    partition: Partition,
    offset: u64,
    definition: u32,
}

struct FakeSource {
    log: watch::Receiver<Log>,
    reads: Arc<AtomicUsize>,
    next: u64,
}

impl Source for FakeSource {
    fn read(&mut self, from: u64, size: usize) -> BoxFuture<'_, Result<Chunk>> {
        Box::pin(async move {
            self.reads.fetch_add(1, Ordering::Relaxed);
            let read_time = self.log.borrow().read_time;
            if !read_time.is_zero() {
                sleep(read_time).await;
            }
            let (log, mut records) = (self.log.borrow(), Records::default());
            if log.broken_from.is_some_and(|broken| from >= broken) {
                return Err(Error::of(Code::OffsetOutOfRange));
            }
            let mut rows = log.rows.iter().filter(|(number, _)| *number >= from);
            let left_out = rows.find(|(number, bytes)| {
                !records.push((*number, 0), b"", |out| out.extend(vec![0; *bytes]), size)
            });
            self.next = left_out.map_or(log.next, |(number, _)| *number);
            let bounds = RowBounds { first: 0, next: log.next };
            Ok(Chunk { records, next: self.next, bounds, is_reduced: log.is_memory_short, _memory: None })
        })
    }

    fn ready(&mut self) -> BoxFuture<'_, ()> {
        let next = self.next;
        Box::pin(async move { drop(self.log.wait_for(|log| log.next > next).await) })
    }
}

fn append(log: &watch::Sender<Log>, count: u64, bytes: usize) {
    log.send_modify(|log| {
        log.rows.extend((log.next..log.next + count).map(|number| (number, bytes)));
        log.next += count;
    });
}

fn hide(log: &watch::Sender<Log>, count: u64) {
    log.send_modify(|log| log.next += count);
}

fn with_rows(count: u64, bytes: usize) -> Fake {
    let fake = Fake::default();
    append(&fake.log, count, bytes);
    fake
}

#[derive(Clone, Copy)]
struct Limits {
    wait: Duration,
    min_bytes: usize,
    max_bytes: usize,
    partition_bytes: usize,
}

const DEFAULT: Limits = Limits { wait: WAIT, min_bytes: 1, max_bytes: MIB, partition_bytes: MIB };

#[derive(Debug, Default, PartialEq, Eq)]
struct Answer {
    rows: Vec<u64>,
    marker: Option<u64>,
    has_failed: bool,
}

fn rows(numbers: impl IntoIterator<Item = u64>) -> Answer {
    Answer { rows: numbers.into_iter().collect(), ..Answer::default() }
}

fn marker(offset: u64) -> Answer {
    Answer { marker: Some(offset), ..Answer::default() }
}

/// Fetches as a client does, and checks the limits. Returns the answers and the time that they took.
async fn fetch<const N: usize>(fakes: &mut [Fake; N], limits: Limits) -> ([Answer; N], Duration) {
    let started = Instant::now();
    let turn = fakes.iter().map(|fake| fake.partition.asked_turn).max().unwrap() + 1;
    for Fake { log, reads, partition, offset, definition } in fakes.iter_mut() {
        let (size_max, read_size) = (limits.partition_bytes, READ_BYTES_MIN);
        let wanted =
            Wanted { offset: *offset, definition: *definition, size_max, read_size, ..Wanted::default() };
        partition.asked_turn = turn;
        let source = FakeSource { log: log.subscribe(), reads: Arc::clone(reads), next: 0 };
        partition.cursor.seek(wanted, started, || Box::new(source));
    }
    let mut partitions = Vec::from_iter(fakes.iter_mut().map(|fake| &mut fake.partition));
    LongPoll { started, wait: limits.wait, min_bytes: limits.min_bytes, has_error: false }
        .run(&mut partitions)
        .await;
    poll::divide(&mut partitions, limits.max_bytes);
    let (mut bytes, mut records) = (0, 0);
    let answers = fakes.each_mut().map(|fake| {
        let (mut out, has_failed) = (Writer::default(), fake.partition.cursor.error().is_some());
        send(&mut fake.partition, 0, &mut out);
        let seen = parse(&out.buffer);
        assert!(out.buffer.len() <= limits.partition_bytes || seen.len() == 1);
        (bytes, records) = (bytes + out.buffer.len(), records + seen.len());
        fake.offset = seen.last().map_or(fake.offset, |last| last.offset + 1);
        let offsets =
            |is_marker| seen.iter().filter(move |seen| seen.is_marker == is_marker).map(|seen| seen.offset);
        Answer { rows: offsets(false).collect(), marker: offsets(true).next_back(), has_failed }
    });
    assert!(bytes <= limits.max_bytes || records == 1);
    (answers, started.elapsed())
}

/// Changes the log of `fake` after each of the first `times` tenths of a second.
fn later(fake: &Fake, times: usize, change: fn(&watch::Sender<Log>)) {
    let log = fake.log.clone();
    tokio::spawn(async move {
        for _ in 0..times {
            sleep(Duration::from_millis(100)).await;
            change(&log);
        }
    });
}

#[tokio::test(start_paused = true)]
async fn idle_fetch_reads_nothing_and_wakes_on_a_write() {
    let mut fakes = [Fake::default()];
    for _ in 0..3 {
        assert_eq!(fetch(&mut fakes, DEFAULT).await, ([rows([])], WAIT));
    }
    assert_eq!(fakes[0].reads.load(Ordering::Relaxed), 1);
    later(&fakes[0], 1, |log| append(log, 2, 10));
    assert_eq!(fetch(&mut fakes, DEFAULT).await, ([rows([0, 1])], Duration::from_millis(100)));
}

#[tokio::test(start_paused = true)]
async fn fetch_of_only_empty_partitions_waits_too() {
    let started = Instant::now();
    LongPoll { started, wait: WAIT, min_bytes: 1, has_error: false }.run(&mut []).await;
    assert_eq!(started.elapsed(), WAIT);
}

#[tokio::test(start_paused = true)]
async fn fetch_waits_for_min_bytes_of_all_partitions() {
    let (mut fakes, limits) = ([with_rows(1, 400), Fake::default()], Limits { min_bytes: 1_000, ..DEFAULT });
    later(&fakes[1], 3, |log| append(log, 1, 400));
    assert_eq!(fetch(&mut fakes, limits).await, ([rows([0]), rows([0, 1])], Duration::from_millis(200)));
    assert_eq!(fetch(&mut fakes, limits).await, ([rows([]), rows([2])], WAIT));
}

#[tokio::test(start_paused = true)]
async fn fetch_that_does_not_wait_still_reads() {
    let mut fakes = [with_rows(1, 10)];
    fakes[0].log.send_modify(|log| log.read_time = Duration::from_millis(20));
    for (number, limits) in
        (0..).zip([Limits { wait: Duration::ZERO, ..DEFAULT }, Limits { min_bytes: 0, ..DEFAULT }])
    {
        assert_eq!(fetch(&mut fakes, limits).await, ([rows([number])], Duration::from_millis(20)));
        append(&fakes[0].log, 1, 10);
    }
}

#[tokio::test(start_paused = true)]
async fn marker_alone_is_sent_only_after_the_wait() {
    let mut fakes = [Fake::default()];
    later(&fakes[0], 3, |log| hide(log, 5));
    assert_eq!(fetch(&mut fakes, Limits { partition_bytes: 1, ..DEFAULT }).await, ([marker(14)], WAIT));
    assert_eq!(fetch(&mut fakes, DEFAULT).await, ([rows([])], WAIT));
}

#[tokio::test(start_paused = true)]
async fn marker_follows_rows_and_is_repeated_for_a_client_that_ignores_it() {
    let mut fakes = [with_rows(1, 10)];
    hide(&fakes[0].log, 1 << 32);
    append(&fakes[0].log, 1, 10);
    hide(&fakes[0].log, 3);
    let last_row = (1 << 32) + 1;
    let expected = Answer { marker: Some(last_row + 3), ..rows([0, last_row]) };
    assert_eq!(fetch(&mut fakes, DEFAULT).await, ([expected], Duration::ZERO));
    fakes[0].offset = last_row + 1;
    assert_eq!(fetch(&mut fakes, DEFAULT).await, ([marker(last_row + 3)], WAIT));
    assert_eq!(fakes[0].reads.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn client_that_delivers_markers_gets_a_backdated_one_alone_and_early() {
    let Fake { log, reads, mut partition, .. } = with_rows(2, 10);
    hide(&log, 3);
    let mut respond = async |offset| {
        let (started, mut out) = (Instant::now(), Writer::default());
        let wanted =
            Wanted { offset, size_max: MIB, read_size: MIB, delivers_markers: true, ..Wanted::default() };
        let source = FakeSource { log: log.subscribe(), reads: Arc::clone(&reads), next: 0 };
        partition.cursor.seek(wanted, started, || Box::new(source));
        LongPoll { started, wait: WAIT, min_bytes: 1, has_error: false }.run(&mut [&mut partition]).await;
        partition.cursor.write(MIB, 0, &mut out);
        (out.buffer, started.elapsed())
    };
    let (batches, _) = respond(0).await;
    assert_eq!(Vec::from_iter(parse(&batches).iter().map(|seen| seen.offset)), [0, 1]);
    let mut expected = Writer::default();
    write_backdated_marker(2..5, 0, &mut expected);
    assert_eq!(respond(2).await, (expected.buffer, WAIT / 2));
    assert_eq!(respond(5).await, (Vec::new(), WAIT));
}

#[test]
fn only_kafka_go_and_old_kafka_python_count_as_delivering_markers() {
    let delivers = |version, client_id: &str, partition_bytes| {
        let topics = vec![("t", vec![Asked { index: 0, offset: 0, max_bytes: partition_bytes }])];
        let fetch = Fetch { max_wait_ms: 0, min_bytes: 1, max_bytes: 50 * MIB, session: 0, topics };
        fetch.delivers_markers(version, client_id)
    };
    assert!(delivers(10, "billing", 50 * MIB) && delivers(4, "kafka-python-2.0.2", MIB));
    assert!(
        !delivers(10, "sarama", MIB) && !delivers(4, "sarama", MIB) && !delivers(11, "kafkajs", 50 * MIB)
    );
}

#[tokio::test(start_paused = true)]
async fn partitions_take_turns_and_lose_no_row_under_any_limits() {
    for (max_bytes, partition_bytes) in [(0, MIB), (MIB, 1), (700, 500), (5_000, 3_000), (20_000, MIB)] {
        let mut fakes = [with_rows(100, 300), with_rows(100, 10), with_rows(100, 4_000)];
        hide(&fakes[0].log, 1);
        let (mut read, mut passed_over) = ([const { Vec::<u64>::new() }; 3], [0; 3]);
        while fakes.iter().any(|fake| fake.offset < fake.log.borrow().next) {
            let (answers, _) = fetch(&mut fakes, Limits { max_bytes, partition_bytes, ..DEFAULT }).await;
            assert!(answers.iter().any(|answer| *answer != Answer::default()));
            for (at, answer) in answers.into_iter().enumerate() {
                passed_over[at] =
                    if answer.rows.is_empty() && read[at].len() < 100 { passed_over[at] + 1 } else { 0 };
                assert!(passed_over[at] < 3, "partition {at} starves at {max_bytes}, {partition_bytes}");
                read[at].extend(answer.rows);
            }
            // The way to the client and back.
            sleep(Duration::from_millis(1)).await;
        }
        assert!(read.iter().all(|read| read.iter().copied().eq(0..100)));
    }
}

#[tokio::test(start_paused = true)]
async fn leftover_of_a_response_does_not_cost_a_partition_its_turn() {
    let mut fakes = [with_rows(100, 100), with_rows(100, 100)];
    let limits = Limits { max_bytes: 1_400, partition_bytes: 1_200, ..DEFAULT };
    assert_eq!(fetch(&mut fakes, limits).await.0, [rows(0..10), rows([0])]);
    assert_eq!(fetch(&mut fakes, limits).await.0, [rows([10]), rows(1..11)]);
}

#[tokio::test(start_paused = true)]
async fn rest_of_a_read_serves_the_next_fetches_until_it_is_outdated() {
    let (mut fakes, one) = ([with_rows(20, 10)], Limits { max_bytes: 1, ..DEFAULT });
    let mut expect = async |change: fn(&mut Fake), row, reads| {
        change(&mut fakes[0]);
        assert_eq!(fetch(&mut fakes, one).await.0, [rows([row])]);
        assert_eq!(fakes[0].reads.load(Ordering::Relaxed), reads);
    };
    expect(|_| {}, 0, 1).await;
    expect(|_| {}, 1, 1).await;
    expect(|fake| fake.offset = 10, 10, 1).await;
    expect(|fake| fake.offset = 10, 10, 2).await;
    expect(|fake| fake.definition += 1, 11, 3).await;
    sleep(Duration::from_secs(2)).await;
    expect(|_| {}, 12, 4).await;
}

#[tokio::test(start_paused = true)]
async fn reading_ahead_is_bounded_and_stops_when_memory_is_short() {
    for (is_memory_short, reads) in [(false, 2), (true, 1)] {
        let mut fakes = [with_rows(1_000, 1_000)];
        fakes[0].log.send_modify(|log| log.is_memory_short = is_memory_short);
        let limits = Limits { min_bytes: MIB, partition_bytes: 1, ..DEFAULT };
        assert_eq!(fetch(&mut fakes, limits).await, ([rows([0])], Duration::ZERO));
        sleep(WAIT).await;
        assert_eq!(fakes[0].reads.load(Ordering::Relaxed), reads);
    }
}

#[tokio::test(start_paused = true)]
async fn error_follows_the_rows_before_it_and_is_not_kept() {
    let mut fakes = [with_rows(2, 10_000)];
    fakes[0].log.send_modify(|log| log.broken_from = Some(1));
    assert_eq!(fetch(&mut fakes, DEFAULT).await.0, [rows([0])]);
    let failed = Answer { has_failed: true, ..Answer::default() };
    assert_eq!(fetch(&mut fakes, DEFAULT).await, ([failed], Duration::from_millis(100)));
    fakes[0].log.send_modify(|log| log.broken_from = None);
    assert_eq!(fetch(&mut fakes, DEFAULT).await.0, [rows([1])]);
}

#[tokio::test(start_paused = true)]
async fn slow_partition_delays_the_others_once_and_its_read_outlives_the_fetch() {
    let mut fakes = [with_rows(1, 10), with_rows(1, 10)];
    fakes[0].log.send_modify(|log| log.read_time = Duration::from_secs(1));
    assert_eq!(fetch(&mut fakes, DEFAULT).await, ([rows([]), rows([0])], Duration::from_millis(500)));
    append(&fakes[1].log, 1, 10);
    assert_eq!(fetch(&mut fakes, DEFAULT).await, ([rows([]), rows([1])], Duration::ZERO));
    assert_eq!(fetch(&mut fakes, DEFAULT).await, ([rows([0]), rows([])], Duration::from_millis(500)));
}

#[test]
fn waits_end_on_a_grid_and_never_early() {
    let end_ns = |now_ns: u32| poll::aligned_wait(480, now_ns.into()).as_nanos() + u128::from(now_ns);
    assert_eq!(
        [0, 1, 30_000_000, 30_000_001].map(end_ns),
        [480_000_000, 510_000_000, 510_000_000, 540_000_000]
    );
    assert_eq!([-5, 0].map(|wait_ms| poll::aligned_wait(wait_ms, 123)), [Duration::ZERO; 2]);
}

#[test]
fn no_module_imports_a_higher_layer() {
    assert_eq!(layers::module_violations(env!("CARGO_MANIFEST_DIR"), "fetch").unwrap(), [""; 0]);
}

#[test]
fn a_partition_without_a_vnode_refuses_every_offset_but_its_end() {
    assert!(without_vnode(KafkaPartitionState::Served, 7).is_none());
    for (state, end) in [(KafkaPartitionState::Lost, 0), (KafkaPartitionState::Ended { next_row: 9 }, 9)] {
        assert!(matches!(without_vnode(state, 7), Some(Slot::Refused(ErrorCode::OffsetOutOfRange))));
        assert!(matches!(without_vnode(state, end), Some(Slot::Ended(at)) if at == end));
    }
}
