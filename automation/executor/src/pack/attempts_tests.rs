//! The timing of attempts, on a paused clock.

use std::time::Duration;

use async_trait::async_trait;
use model::{Code, Error};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep};

use super::{Attempt, Attempts, Policy, Results, Sender};
use crate::item::Item;
use crate::item::testing::reading;
use crate::stop::Stop;
use crate::work::PartitionId;

/// Takes one call at a time.
struct Webhook {
    began: Instant,
    slot: Semaphore,
    /// For each message.
    latency: Duration,
    /// Whether the request with this number is refused, with a pause of 40 s.
    is_throttled: fn(usize) -> bool,
    /// The second of each request.
    requests: Mutex<Vec<u64>>,
}

#[async_trait]
impl Sender for Webhook {
    type Item = Item;

    async fn send(&self, items: &[Item], results: &Results) {
        let _slot = results.queued(self.slot.acquire()).await;
        for index in 0..items.len() {
            let number = self.requests.lock().len();
            self.requests.lock().push(self.began.elapsed().as_secs());
            sleep(self.latency).await;
            if (self.is_throttled)(number) {
                results.set(index, Err(Error::of(Code::DeliveryFailed)));
                return results.defer(Instant::now() + Duration::from_secs(40));
            }
            results.set(index, Ok(()));
        }
    }

    fn attempted(&self, _: &PartitionId, _: &Attempt) {}
}

impl Webhook {
    fn new(latency_ms: u64, is_throttled: fn(usize) -> bool) -> Self {
        let (began, latency) = (Instant::now(), Duration::from_millis(latency_ms));
        Self { began, slot: Semaphore::new(1), latency, is_throttled, requests: Mutex::default() }
    }

    /// Delivers rows of one table with a pack timeout of 30 s, and returns the positions of those that are given up.
    async fn deliver(&self, rows: usize, batch_size: usize, attempts_max: u32) -> Vec<usize> {
        let attempts = Attempts {
            policy: Policy { attempts_max: Some(attempts_max), is_ordered: true, batch_size },
            pack_timeout: Duration::from_secs(30),
            retry_pause: Duration::from_secs(1),
            retry_pause_max: Duration::from_secs(30),
            outage: None,
        };
        let (_sender, stop) = watch::channel(None);
        let partition = PartitionId { topic: "t".to_owned(), vgroup: 2 };
        let settled = attempts.run(self, &partition, &vec![reading(None); rows], &Stop(stop)).await;
        assert_eq!(settled.first_unsettled, None);
        settled.given_up.iter().map(|given_up| given_up.index).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_pack_that_makes_progress_or_waits_for_its_turn_does_not_time_out() {
    for batch_size in [1, usize::MAX] {
        let webhook = Webhook::new(800, |_| false);
        let (first, second) =
            tokio::join!(webhook.deliver(50, batch_size, 1), webhook.deliver(50, batch_size, 1));
        assert_eq!((first.len(), second.len(), webhook.requests.lock().len()), (0, 0, 100));
    }
    let stalled = Webhook::new(31_000, |_| false);
    assert_eq!(stalled.deliver(2, 1, 1).await, [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_rate_limit_sets_the_pause_and_uses_no_retry_while_rows_get_through() {
    let webhook = Webhook::new(0, |number| number % 2 == 1);
    assert_eq!(webhook.deliver(4, 1, 2).await.len(), 0);
    assert_eq!(*webhook.requests.lock(), [0, 0, 40, 40, 80, 80, 120]);
}

#[tokio::test(start_paused = true)]
async fn a_row_that_is_always_throttled_is_given_up_and_its_followers_wait() {
    for (attempts_max, expected) in [(1, &[0, 40][..]), (3, &[0, 40, 80, 120][..])] {
        let webhook = Webhook::new(0, |_| true);
        assert_eq!(webhook.deliver(2, 1, attempts_max).await, [0, 1]);
        assert_eq!(*webhook.requests.lock(), expected);
    }
}
