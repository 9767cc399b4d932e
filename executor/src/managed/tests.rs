use model::Code;
use parking_lot::Mutex;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::delivery::{Outcome, deliver};
use super::partition::{Cut, Partition};
use super::*;

const LIMITS: Limits = Limits { pack_items_max: 3, pack_bytes_max: 1_000 };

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
}

fn push(partition: &mut Partition<Row>, rows: &[Row], next: u64) {
    partition.push(|| Box::new(Vec::from(rows).into_iter()), next);
}

fn cut(partition: &mut Partition<Row>) -> Option<(usize, u64)> {
    partition.cut(|_| false).map(|cut| (cut.items.len(), cut.offset))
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
fn a_waiting_item_holds_back_the_offset() {
    let mut partition = Partition::new(LIMITS);
    push(&mut partition, &[Row("a", 1), Row("b", 2), Row("a", 3)], 4);
    let first = partition.cut(|row| row.0 == "b").unwrap();
    assert_eq!((first.items, first.offset), (vec![Row("a", 1)], 2));
    partition.finish_pack();
    assert!(partition.cut(|row| row.0 == "b").is_none());
}

#[test]
fn a_full_partition_has_room_again_after_draining() {
    let mut partition = Partition::new(LIMITS);
    push(&mut partition, &[Row("a", 1); 99], 2);
    assert!(!partition.is_full());
    push(&mut partition, &[Row("a", 2)], 3);
    assert!(partition.is_full() && !partition.has_room());
    while cut(&mut partition).is_some() {
        partition.finish_pack();
    }
    assert!(partition.has_room() && partition.is_idle() && !partition.holds("a"));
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
            } else if let Some(Cut { items, offset }) = partition.cut(|_| false) {
                prop_assert_eq!(&items, &undelivered.drain(..items.len()).collect::<Vec<_>>());
                prop_assert!(offset >= committed);
                committed = offset;
                partition.finish_pack();
            }
            prop_assert!(undelivered.iter().all(|row| row.1 >= committed && partition.holds(row.0)));
        }
        prop_assert_eq!((undelivered.len(), committed), (0, next));
    }
}

/// Refuses the table `bad`, never answers for `hang`, and takes everything else.
#[derive(Default)]
struct FakeSink {
    sent: Mutex<Vec<u64>>,
}

#[async_trait]
impl Handler for FakeSink {
    type Item = Row;

    fn items(&self, _: Arc<Message>) -> Items<Row> {
        Box::new(std::iter::empty())
    }

    async fn process(&self, rows: &[Row]) -> Result<()> {
        self.sent.lock().push(rows[0].1);
        match rows[0].0 {
            "bad" => Err(Error::of(Code::DeliveryFailed)),
            "hang" => std::future::pending().await,
            _ => Ok(()),
        }
    }

    async fn dead_letters(&self, _: &PartitionId, _: &[(Row, GivenUp)]) -> Result<()> {
        Ok(())
    }

    fn attempted(&self, _: &Attempt) {}

    fn backlog_lost(&self, _: Error) {}

    fn set_problem(&self, _: Option<&PartitionId>, _: Option<Error>) {}
}

/// Delivers one pack whose offset is 100. Also returns the versions that were sent.
async fn run(attempts_max: Option<u32>, stop_in: Option<Duration>, rows: &[Row]) -> (Outcome<Row>, Vec<u64>) {
    let options = Options {
        group: "g".to_owned(),
        client_id: String::new(),
        session_timeout_ms: 0,
        topics: Vec::new(),
        start: BTreeMap::new(),
        limits: LIMITS,
        policy: Policy { attempts_max, is_ordered: true, batch_size: 1 },
        pack_timeout: Duration::from_secs(30),
        retry_pause: Duration::from_secs(1),
    };
    let (_sender, stop) = watch::channel(stop_in.map(|grace| Instant::now() + grace));
    let (handler, workers) = (FakeSink::default(), Handle::current());
    let managed = Arc::new(Managed { handler, options, workers, stop: Stop(stop) });
    let id = PartitionId { topic: "t".to_owned(), vgroup: 2 };
    let outcome = deliver(Arc::clone(&managed), id, Cut { items: rows.to_vec(), offset: 100 }).await;
    (outcome, managed.handler.sent.lock().clone())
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
