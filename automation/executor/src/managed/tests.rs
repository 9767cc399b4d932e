use model::Code;
use parking_lot::Mutex;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tokio::sync::watch;
use tokio::time::Instant;

use super::delivery::{Outcome, deliver};
use super::partition::{Cut, Partition};
use super::*;
use crate::pack::{Attempt, Attempts, Policy, Results, Sender};

const LIMITS: Limits = Limits { pack_items_max: 3, pack_bytes_max: 100_000, is_whole_records: false };

/// A table and a version.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Row(&'static str, u64);

impl Work for Row {
    fn originator(&self) -> Option<&str> {
        Some(self.0)
    }

    fn version(&self) -> u64 {
        self.1
    }

    fn bytes(&self) -> usize {
        10
    }

    fn count(&self) -> usize {
        1
    }

    fn split_first(&mut self) -> Option<Self> {
        None
    }
}

fn push(partition: &mut Partition<Row>, rows: &[Row], next: u64) {
    partition.push(Items { runs: rows.to_vec(), bytes: 10 * rows.len() }, next);
}

fn cut(partition: &mut Partition<Row>) -> Option<(usize, u64)> {
    partition.cut(false).map(|cut| (cut.items.len(), cut.offset))
}

#[test]
fn a_pack_that_ends_inside_a_record_does_not_commit_it() {
    let mut partition = Partition::new(LIMITS);
    push(&mut partition, &[Row("a", 4), Row("a", 7), Row("b", 7), Row("c", 7)], 9);
    assert_eq!(cut(&mut partition), Some((3, 7)));
    assert_eq!(cut(&mut partition), None, "one pack at a time");
    partition.finish_pack();
    assert_eq!(cut(&mut partition), Some((1, 9)));
}

#[test]
fn records_without_items_move_the_offset_once() {
    let mut partition = Partition::new(LIMITS);
    push(&mut partition, &[], 20);
    assert_eq!(cut(&mut partition), Some((0, 20)));
    partition.finish_pack();
    partition.pass(20);
    assert_eq!(cut(&mut partition), None);
}

#[test]
fn a_transactional_pack_ends_with_a_whole_record() {
    let mut partition = Partition::new(Limits { is_whole_records: true, ..LIMITS });
    push(&mut partition, &[Row("a", 4), Row("a", 7), Row("b", 7), Row("c", 7), Row("a", 8)], 9);
    assert_eq!(cut(&mut partition), Some((4, 8)));
}

#[test]
fn an_ending_partition_finishes_only_its_current_record() {
    let mut partition = Partition::new(LIMITS);
    push(&mut partition, &[Row("a", 1); 7], 2);
    push(&mut partition, &[Row("a", 2)], 3);
    for (is_ending, expected) in [(false, (3, 1, None)), (true, (3, 1, Some(1))), (true, (1, 2, Some(1)))] {
        let cut = partition.cut(is_ending).unwrap();
        assert_eq!((cut.items.len(), cut.offset, cut.committed), expected);
        partition.finish_pack();
    }
    assert!(partition.cut(true).is_none());
}

#[test]
fn a_message_counts_with_all_its_bytes_until_its_last_item_is_cut() {
    let mut partition = Partition::new(LIMITS);
    push(&mut partition, &[Row("a", 1)], 2);
    assert!(!partition.is_full());
    partition.push(Items { runs: vec![Row("a", 2); 3], bytes: LIMITS.pack_bytes_max }, 3);
    cut(&mut partition);
    partition.finish_pack();
    assert!(partition.is_full() && !partition.has_room());
    cut(&mut partition);
    partition.finish_pack();
    assert!(!partition.is_full() && partition.has_room() && partition.is_idle());
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

    /// A step is a message, given as the tables in each of its records, or else a whole pack.
    #[test]
    fn no_offset_passes_an_undelivered_row(
        steps in prop::collection::vec(prop::option::of(prop::collection::vec(
            prop::collection::vec(prop::sample::select(vec!["a", "b", "c", "d", "e"]), 0..5), 1..3)), 0..30),
    ) {
        let mut partition = Partition::new(LIMITS);
        let (mut undelivered, mut next, mut committed) = (Vec::new(), 0, 0);
        for step in steps.into_iter().chain(std::iter::repeat_n(None, 100)) {
            if let Some(records) = step {
                let before = undelivered.len();
                for tables in records {
                    undelivered.extend(tables.into_iter().map(|table| Row(table, next)));
                    next += 1;
                }
                push(&mut partition, &undelivered[before..], next);
            } else if let Some(Cut { items, offset, .. }) = partition.cut(false) {
                prop_assert_eq!(&items, &undelivered.drain(..items.len()).collect::<Vec<_>>());
                prop_assert!(offset >= committed);
                committed = offset;
                partition.finish_pack();
            }
            prop_assert!(undelivered.iter().all(|row| row.1 >= committed));
        }
        prop_assert_eq!((undelivered.len(), committed), (0, next));
    }
}

/// Refuses the table `bad`, never answers for `hang`, disconnects for 100 s at the first `cut`, and takes everything else.
struct FakeSink {
    sent: Mutex<Vec<(u64, Instant)>>,
    outage: watch::Sender<Option<Error>>,
    attempts: Attempts,
}

#[async_trait]
impl Sender for FakeSink {
    type Item = Row;

    async fn send(&self, rows: &[Row], results: &Results) {
        let refused = Error::of(Code::DeliveryFailed);
        for (index, row) in rows.iter().enumerate() {
            let is_repeat = self.sent.lock().iter().any(|(version, _)| *version == row.1);
            self.sent.lock().push((row.1, Instant::now()));
            match row.0 {
                "bad" => results.set(index, Err(refused.clone())),
                "panic" => panic!("a secret"),
                "hang" => std::future::pending().await,
                "cut" if !is_repeat => {
                    let outage = self.outage.clone();
                    outage.send_replace(Some(refused.clone()));
                    tokio::spawn(async move {
                        sleep(Duration::from_secs(100)).await;
                        outage.send_replace(None);
                    });
                    return results.set_rest(&Err(refused));
                }
                _ => results.set(index, Ok(())),
            }
        }
    }

    fn attempted(&self, _: &PartitionId, _: &Attempt) {}
}

#[async_trait]
impl Handler for FakeSink {
    type Item = Row;

    fn items(&self, _: &Message) -> Items<Row> {
        Items { runs: Vec::new(), bytes: 0 }
    }

    async fn settle(&self, partition: &PartitionId, rows: &Arc<Vec<Row>>, stop: &Stop) -> Settled {
        self.attempts.run(self, partition, rows, stop).await
    }

    async fn dead_letters(&self, _: &PartitionId, _: &[(Row, GivenUp)]) -> Result<()> {
        Ok(())
    }

    fn backlog_lost(&self, _: Error) {}

    fn set_problem(&self, _: Option<&PartitionId>, _: Option<Error>) {}
}

/// Delivers one pack whose offset is 100, a row at a time. Also returns the versions that were sent.
async fn run(attempts_max: Option<u32>, stop_in: Option<Duration>, rows: &[Row]) -> (Outcome<Row>, Vec<u64>) {
    let (outcome, sent) =
        run_with(Policy { attempts_max, is_ordered: true, batch_size: 1 }, stop_in, rows).await;
    (outcome, sent.into_iter().map(|(version, _)| version).collect())
}

/// Also returns the versions that were sent, each with its second on the paused clock.
async fn run_with(
    policy: Policy,
    stop_in: Option<Duration>,
    rows: &[Row],
) -> (Outcome<Row>, Vec<(u64, u64)>) {
    let outage = watch::Sender::new(None);
    let attempts = Attempts {
        policy,
        pack_timeout: Duration::from_secs(30),
        retry_pause: Duration::from_secs(1),
        retry_pause_max: Duration::from_secs(8),
        outage: Some(outage.subscribe()),
    };
    let (handler, began) = (FakeSink { sent: Mutex::default(), outage, attempts }, Instant::now());
    let options = Options {
        burst_gap: Duration::ZERO,
        group: "g".to_owned(),
        client_id: String::new(),
        session_timeout_ms: 0,
        topics: Vec::new(),
        start: BTreeMap::new(),
        limits: LIMITS,
        excluded_mark: 0,
    };
    let (_sender, stop) = watch::channel(stop_in.map(|grace| Instant::now() + grace));
    let workers = Handle::current();
    let managed = Arc::new(Managed { handler, options, workers, stop: Stop(stop) });
    let id = PartitionId { topic: "t".to_owned(), vgroup: 2 };
    let outcome =
        deliver(Arc::clone(&managed), id, Cut { items: rows.to_vec(), offset: 100, committed: None }).await;
    let sent = managed.handler.sent.lock();
    (outcome, sent.iter().map(|(version, at)| (*version, (*at - began).as_secs())).collect())
}

fn given_up(outcome: &Outcome<Row>) -> Vec<(u64, u32)> {
    outcome.given_up.iter().map(|(row, given_up)| (row.1, given_up.attempts)).collect()
}

#[tokio::test(start_paused = true)]
async fn only_failed_and_timed_out_rows_are_retried() {
    let (outcome, sent) = run(Some(3), None, &[Row("bad", 1), Row("a", 2), Row("hang", 3)]).await;
    assert_eq!(sent, [1, 2, 3, 1, 3, 1, 3]);
    assert_eq!((given_up(&outcome), outcome.offset, outcome.is_complete), (vec![(1, 3), (3, 3)], 100, true));
}

#[tokio::test(start_paused = true)]
async fn a_stop_ends_the_retries_before_the_first_undelivered_row() {
    let grace = Some(Duration::from_secs(10));
    let (outcome, sent) = run(None, grace, &[Row("a", 1), Row("bad", 2), Row("a", 3)]).await;
    assert_eq!(sent, [1, 2, 3]);
    assert_eq!((given_up(&outcome), outcome.offset, outcome.is_complete), (vec![], 2, false));
}

#[tokio::test(start_paused = true)]
async fn a_stop_gives_up_no_row_that_will_be_read_again() {
    let grace = Some(Duration::from_secs(10));
    let (outcome, _) = run(Some(1), grace, &[Row("bad", 1), Row("bad", 2), Row("hang", 2)]).await;
    assert_eq!((given_up(&outcome), outcome.offset, outcome.is_complete), (vec![(1, 1)], 2, false));
}

const PIPELINED: Policy = Policy { attempts_max: Some(1), is_ordered: false, batch_size: usize::MAX };

#[tokio::test(start_paused = true)]
async fn the_pause_doubles_up_to_its_limit() {
    let (_, sent) = run_with(Policy { attempts_max: Some(6), ..PIPELINED }, None, &[Row("bad", 1)]).await;
    assert_eq!(sent, [0, 1, 3, 7, 15, 23].map(|second| (1, second)));
}

#[tokio::test(start_paused = true)]
async fn a_timeout_keeps_the_results_that_the_sink_has_set() {
    let (outcome, _) = run_with(PIPELINED, None, &[Row("a", 1), Row("hang", 2), Row("a", 3)]).await;
    assert_eq!(given_up(&outcome), [(2, 1), (3, 1)]);
}

#[tokio::test(start_paused = true)]
async fn an_outage_uses_up_no_attempt_and_delays_the_next() {
    let (outcome, sent) = run_with(PIPELINED, None, &[Row("a", 1), Row("cut", 2), Row("a", 3)]).await;
    assert_eq!(sent, [(1, 0), (2, 0), (2, 100), (3, 100)]);
    assert_eq!((given_up(&outcome), outcome.is_complete), (vec![], true));

    let grace = Some(Duration::from_secs(10));
    let (outcome, _) = run_with(PIPELINED, grace, &[Row("a", 1), Row("cut", 2)]).await;
    assert_eq!((given_up(&outcome), outcome.offset, outcome.is_complete), (vec![], 2, false));
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_the_sink_becomes_an_error_without_its_text() {
    let error = on_workers(&Handle::current(), run(None, None, &[Row("panic", 1)])).await.err().unwrap();
    assert!(
        error.message().contains("the sink panicked") && !format!("{error:?}").contains("secret"),
        "{error}"
    );
}

#[test]
fn hidden_rows_are_lost_unless_delivery_had_passed_them() {
    let id = PartitionId { topic: "t".to_owned(), vgroup: 2 };
    let hidden = std::collections::BTreeMap::from([(4, 1), (7, 2), (9, 3)]);
    let loss = |start| super::delivery::hidden_loss(&id, &hidden, start);
    let error = loss(7).unwrap();
    assert!(error.message().contains("rows=5 topic=t vgroup=2 first_version=7 last_version=9"), "{error}");
    assert!(loss(10).is_none());
}
