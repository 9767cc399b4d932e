//! Resends, failures and gaps, with batches of ten records.

use std::pin::pin;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

const RETRY: ErrorCode = ErrorCode::NotLeaderOrFollower;
const OUT_OF_ORDER: ErrorCode = ErrorCode::OutOfOrderSequenceNumber;

fn key(producer: i64) -> Key {
    Key { user: "u".into(), topic: "t".into(), partition: 0, producer }
}

fn peer(connection: u16) -> SocketAddr {
    ([127, 0, 0, 1], connection).into()
}

fn sequence(first: i32) -> Sequence {
    Sequence { producer: 1, epoch: 0, first, next: first.wrapping_add(10) & i32::MAX }
}

impl Sequences {
    fn send(&mut self, connection: u16, first: i32) -> Arrival {
        self.arrive(key(1), peer(connection), sequence(first), false).unwrap()
    }

    /// Whether the batch had to be stored.
    fn store(&mut self, connection: u16, first: i32) -> Result<bool, ErrorCode> {
        complete(self.arrive(key(1), peer(connection), sequence(first), false), 0)
    }
}

fn complete(arrival: Result<Arrival, Refusal>, fingerprint: u64) -> Result<bool, ErrorCode> {
    let attempt = arrival.and_then(|arrival| arrival.attempt(fingerprint).now_or_never().unwrap());
    let attempt = attempt.map_err(|refusal| refusal.code)?;
    let is_new = attempt.unstored().is_none_or(|records| !records.is_empty());
    attempt.finish(Vec::new());
    Ok(is_new)
}

#[tokio::test]
async fn the_last_five_batches_are_repeats_and_a_gap_is_refused() {
    let mut all = Sequences::default();
    // An unknown producer starts anywhere, and the numbers wrap.
    let firsts = [i32::MAX - 24, i32::MAX - 14, i32::MAX - 4, 5, 15, 25];
    assert_eq!(firsts.map(|first| all.store(1, first)), [Ok(true); 6]);
    assert_eq!(all.store(2, firsts[0]), Err(OUT_OF_ORDER));
    assert_eq!(Vec::from_iter(firsts[1..].iter().map(|first| all.store(3, *first))), [Ok(false); 5]);
    assert_eq!([all.store(3, 36), all.store(3, 35)], [Err(OUT_OF_ORDER), Ok(true)]);

    // In a cluster, the batches between went to another node.
    assert_eq!(complete(all.arrive(key(1), peer(3), sequence(900), true), 0), Ok(true));
    assert_eq!(all.store(3, 910), Ok(true));
}

#[tokio::test]
async fn other_records_or_a_new_epoch_are_no_repeat() {
    let mut all = Sequences::default();
    assert_eq!(all.store(1, 0), Ok(true));
    assert_eq!(complete(Ok(all.send(1, 0)), 77), Ok(true));
    assert_eq!(
        complete(all.arrive(key(1), peer(1), Sequence { epoch: 1, ..sequence(0) }, false), 0),
        Ok(true)
    );
    assert_eq!(all.store(1, 10), Err(ErrorCode::InvalidProducerEpoch));
}

#[tokio::test]
async fn a_resend_waits_for_the_running_attempt_and_gets_only_what_that_has_left() {
    let mut all = Sequences::default();
    let first = all.send(1, 0).attempt(0).await.unwrap();
    let mut second = pin!(all.send(2, 0).attempt(0));
    assert!(second.as_mut().now_or_never().is_none());
    first.finish(vec![2, 5, 7]);
    let second = second.await.unwrap();
    assert_eq!(second.unstored(), Some([2, 5, 7].as_slice()));
    second.finish(vec![1]);
    assert_eq!(all.send(2, 0).attempt(0).await.unwrap().unstored(), Some([5].as_slice()));
}

#[tokio::test]
async fn a_failure_fails_the_batches_behind_it_but_blocks_no_resend() {
    let mut all = Sequences::default();
    // Even the first batch of a producer, before it could be read.
    drop(all.send(1, 0));
    assert_eq!([10, 20].map(|first| all.store(1, first)), [Err(RETRY); 2]);
    assert_eq!([0, 10, 20].map(|first| all.store(1, first)), [Ok(true); 3]);

    // The producer gives this one up, and keeps its numbering.
    drop(all.send(1, 30));
    assert_eq!([40, 40, 50].map(|first| all.store(1, first)), [Err(RETRY), Ok(true), Ok(true)]);
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_an_earlier_batch_is_bounded() {
    let mut all = Sequences::default();
    let _running = all.send(1, 0).attempt(0).await.unwrap();
    for arrival in [all.send(1, 10), all.send(2, 0)] {
        assert_eq!(arrival.attempt(0).await.err().map(|refusal| refusal.code), Some(RETRY));
    }
}

#[tokio::test]
async fn only_idle_producers_are_forgotten() {
    let mut all = Sequences::default();
    assert_eq!(all.store(1, 0), Ok(true));
    for other in 2..i64::try_from(3 * PRODUCERS_KEPT).unwrap() {
        drop(all.arrive(key(other), peer(2), sequence(0), false));
        if other % 9_000 == 0 {
            assert_eq!(all.store(1, 0), Ok(false));
        }
    }
    assert!(all.knows(&key(1)) && !all.knows(&key(2)));
    assert!(all.recent.len() + all.older.len() <= 2 * PRODUCERS_KEPT + 1);
}

/// What the server does for one connection: it takes up a request once the one before is being stored.
#[derive(Default)]
struct Connection {
    unread: VecDeque<i32>,
    waiting: Option<(i32, BoxFuture<'static, Result<Attempt, Refusal>>)>,
    storing: Option<(i32, Attempt)>,
    answers: VecDeque<(i32, bool)>,
}

impl Connection {
    fn step(&mut self, all: &mut Sequences, id: u16, fails: bool, rows: &mut Vec<i32>) {
        if let Some((first, attempt)) = self.storing.take() {
            let is_new = attempt.unstored().is_none();
            self.answers.push_back((first, !(fails && is_new)));
            if !(fails && is_new) {
                rows.extend(is_new.then_some(first));
                attempt.finish(Vec::new());
            }
        } else if let Some((first, mut waiting)) = self.waiting.take() {
            match tokio::task::unconstrained(&mut waiting).now_or_never() {
                None => self.waiting = Some((first, waiting)),
                Some(Ok(attempt)) => self.storing = Some((first, attempt)),
                Some(Err(_)) => self.answers.push_back((first, false)),
            }
        }
        if self.waiting.is_none()
            && let Some(first) = self.unread.pop_front()
        {
            self.waiting = Some((first, all.send(id, first).attempt(0).boxed()));
        }
    }
}

#[tokio::test]
async fn failures_and_cut_connections_store_each_batch_once_and_in_order() {
    const END: i32 = 300;
    for seed in 0..200 {
        let (mut random, mut all, mut rows) = (StdRng::seed_from_u64(seed), Sequences::default(), Vec::new());
        let mut connections = vec![Connection::default()];
        // Like librdkafka: five in flight, a success covers all earlier batches, and a failure drains before the resend.
        let (mut acknowledged, mut sent, mut in_flight, mut is_draining) = (0, 0, 0, false);
        for _ in 0..20_000 {
            let newest = connections.len() - 1;
            let id = newest.saturating_sub(random.random_range(0..3));
            connections[id].step(&mut all, u16::try_from(id).unwrap(), random.random_bool(0.1), &mut rows);
            let current = &mut connections[newest];
            while let Some((first, is_stored)) = current.answers.pop_front() {
                in_flight -= 1;
                is_draining |= !is_stored;
                acknowledged = if is_stored { first + 10 } else { acknowledged };
                assert!(
                    !is_stored || rows.len() * 10 >= usize::try_from(acknowledged).unwrap(),
                    "seed {seed}"
                );
            }
            if is_draining && in_flight == 0 {
                (sent, is_draining) = (acknowledged, false);
            }
            while !is_draining && in_flight < 5 && sent < END {
                current.unread.push_back(sent);
                (sent, in_flight) = (sent + 10, in_flight + 1);
            }
            let is_idle =
                |old: &Connection| old.storing.is_none() && old.waiting.is_none() && old.unread.is_empty();
            if acknowledged == END {
                break;
            } else if random.random_bool(0.03) && (newest < 2 || is_idle(&connections[newest - 2])) {
                connections.push(Connection::default());
                (sent, in_flight, is_draining) = (acknowledged, 0, false);
            }
        }
        assert_eq!((acknowledged, rows), (END, Vec::from_iter((0..END).step_by(10))), "seed {seed}");
    }
}
