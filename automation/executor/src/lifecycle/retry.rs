//! Sends the dead letters that a user has marked for a retry, beside the integration's new messages.
//!
//! It looks for them once, at each start. A letter stays marked until its verdict is stored, so after a crash the next
//! start sends it again.

use std::sync::Arc;
use std::time::Duration;

use model::cold::ColdSort as _;
use model::dead_letter::{Content, DeadLetter, RetryCall, RetryPage, TopicShape, Verdict};
use model::integration::Integration;
use model::mqtt::MESSAGES_TOPIC;
use model::{Code, Error, Result};
use serde_json::Value as Json;
use tokio::time::timeout;

use super::context::Context;
use crate::backoff::backoff;
use crate::item::Item;
use crate::managed::{Handler, Managed, on_workers};
use crate::pack::Settled;
use crate::work::PartitionId;

const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before a failed call is repeated doubles between these.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How often it checks whether another executor's retry has become its own.
const ELSEWHERE_PAUSE: Duration = Duration::from_secs(2);

pub(super) struct Retry<'a, H> {
    pub(super) context: &'a Context,
    pub(super) integration: &'a Integration,
    pub(super) managed: Arc<Managed<H>>,
}

impl<H: Handler<Item = Item>> Retry<'_, H> {
    /// Returns when no marked letter is left, or after a stop.
    ///
    /// # Errors
    /// The sink has panicked.
    pub(super) async fn run(self) -> Result<()> {
        let (stop, mut after) = (&self.managed.stop, None);
        loop {
            let service_id = self.context.settings.service_id.clone();
            let take = RetryCall::Take { integration: self.integration.id, service_id, after };
            let page = tokio::select! {
                biased;
                () = stop.requested() => None,
                page = self.call(take) => page,
            };
            let Some(page) = page else { return Ok(()) };
            // The other executor may have left earlier letters unfinished.
            after = page.letters.last().map(|letter| letter.id);
            if page.is_elsewhere {
                let _ = timeout(ELSEWHERE_PAUSE, stop.requested()).await;
            } else if after.is_some() {
                self.send_page(&page).await?;
            } else {
                self.managed.handler.set_problem(Some(&partition()), None);
                return Ok(());
            }
        }
    }

    async fn send_page(&self, page: &RetryPage) -> Result<()> {
        let (mut items, mut unusable) = (Vec::new(), Vec::new());
        for letter in &page.letters {
            match item_of(self.integration, letter, &page.topics) {
                Ok(item) => items.push((letter, item)),
                Err(verdict) => unusable.push((letter.id, verdict)),
            }
        }
        self.settle(unusable).await;
        // A sink takes the items of one partition. The children of a split have higher ids than their parent.
        items.cold_sort_by_key(|&(letter, _)| (&letter.topic, letter.vgroup));
        let partitions = items.chunk_by(|(a, _), (b, _)| a.topic == b.topic && a.vgroup == b.vgroup);
        let size = self.managed.options.limits.pack_items_max.max(1);
        let packs = Vec::from_iter(partitions.flat_map(|items| items.chunks(size)));
        for pack in packs {
            if self.managed.stop.is_requested() {
                break;
            }
            let managed = Arc::clone(&self.managed);
            let items = Arc::new(Vec::from_iter(pack.iter().map(|(_, item)| item.clone())));
            let send = async move { managed.handler.settle(&partition(), &items, &managed.stop).await };
            let settled = on_workers(&self.managed.workers, send).await?;
            self.settle(verdicts(pack, &settled)).await;
        }
        Ok(())
    }

    async fn settle(&self, verdicts: Vec<(i64, Verdict)>) {
        if !verdicts.is_empty() {
            self.call(RetryCall::Settle { integration: self.integration.id, verdicts }).await;
        }
    }

    /// Repeats the call until it succeeds. Returns `None` if a stop comes first.
    async fn call(&self, call: RetryCall) -> Option<RetryPage> {
        let mut backoff = backoff(PAUSE_MIN..=PAUSE_MAX);
        loop {
            let error = match timeout(CALL_TIMEOUT, self.context.host.retry_dead_letters(call.clone())).await
            {
                Ok(Ok(page)) => return Some(page),
                Ok(Err(error)) => error,
                Err(_) => Error::with(Code::Unreachable, "timed out"),
            };
            // Most starts have nothing to retry, and are not degraded if they cannot ask.
            if !matches!(call, RetryCall::Take { after: None, .. }) {
                self.managed
                    .handler
                    .set_problem(Some(&partition()), Some(error.about("retrying dead letters")));
            }
            if timeout(backoff.next_pause(), self.managed.stop.requested()).await.is_ok() {
                return None;
            }
        }
    }
}

/// Under this, the retry reports its problems. No vgroup has the id 0.
fn partition() -> PartitionId {
    PartitionId { topic: String::new(), vgroup: 0 }
}

/// The verdicts of the letters that are delivered or given up. The others stay marked.
fn verdicts(pack: &[(&DeadLetter, Item)], settled: &Settled) -> Vec<(i64, Verdict)> {
    let mut given_up = settled.given_up.iter().peekable();
    let is_delivered = |index: usize| {
        settled.first_unsettled.is_none_or(|first| index < first)
            || settled.delivered_later.binary_search(&index).is_ok()
    };
    let letters = pack.iter().enumerate();
    let verdicts =
        letters.filter_map(|(index, (letter, _))| match given_up.next_if(|next| next.index == index) {
            Some(given_up) => Some((letter.id, letter.failed(given_up.attempts, &given_up.error))),
            None => is_delivered(index).then_some((letter.id, Verdict::Delivered)),
        });
    verdicts.collect()
}

fn item_of(integration: &Integration, letter: &DeadLetter, topics: &[TopicShape]) -> Result<Item, Verdict> {
    let text = match &letter.content {
        Content::Body(body) => return Item::of_body(body).ok_or(Verdict::Incomplete),
        Content::Text(text) => text,
    };
    let topic = topics.iter().find(|topic| topic.name == letter.topic).ok_or(Verdict::Incomplete)?;
    let is_mqtt = letter.topic == MESSAGES_TOPIC && text.starts_with(r#"{"topicName":"#);
    let item = Item::of_text(letter, text, topic, is_mqtt).ok_or(Verdict::Incomplete)?;
    // The receiver could not tell whose row it is.
    if topic.schema_json.is_none() && item.rows().len() > 0 && !is_payload_only(integration) {
        let error = Error::text(
            Code::DeliveryFailed,
            "this dead letter is from an earlier release, and does not name its table",
        );
        return Err(letter.failed(0, &error.hint("to send it without an envelope, set sendOnlyMsgPayload")));
    }
    Ok(item)
}

fn is_payload_only(integration: &Integration) -> bool {
    let configuration: Json = serde_json::from_str(&integration.configuration.0).unwrap_or_default();
    let value = configuration.pointer("/clientConfiguration/sendOnlyMsgPayload");
    value.is_some_and(|value| {
        *value == true || value.as_str().is_some_and(|text| text.eq_ignore_ascii_case("true"))
    })
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use parking_lot::Mutex;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};
    use tokio::sync::watch;
    use tokio::time::sleep;

    use super::*;
    use crate::item::testing::reading;
    use crate::pack::{Attempt, Attempts, GivenUp, Policy, Results, Sender};
    use crate::stop::{Stop, request_stop};
    use crate::work::Work;

    fn letter(id: i64) -> DeadLetter {
        let (topic, content) = ("t".to_owned(), Content::Body(Vec::new()));
        DeadLetter { id, topic, vgroup: 2, version: 7, attempts: 3, retries: 1, content }
    }

    #[test]
    fn an_interrupted_pack_settles_all_letters_but_the_open_ones() {
        let (letters, error) = ([10, 11, 12, 13, 14, 15].map(letter), Error::of(Code::DeliveryFailed));
        let pack = Vec::from_iter(letters.iter().map(|letter| (letter, reading(None))));
        let given_up =
            [1, 3].map(|index| GivenUp { index, attempts: 2, error: error.clone(), results: None }).into();
        let settled = Settled { given_up, first_unsettled: Some(2), delivered_later: vec![5], problem: None };
        let failed = || Verdict::Failed { attempts: 5, retries: 2, error: error.to_string() };
        assert_eq!(
            verdicts(&pack, &settled),
            [(10, Verdict::Delivered), (11, failed()), (13, failed()), (15, Verdict::Delivered)]
        );
    }

    /// The id of a letter, and its table.
    #[derive(Clone)]
    struct Sent(i64, &'static str);

    impl Work for Sent {
        fn originator(&self) -> Option<&str> {
            Some(self.1)
        }

        fn version(&self) -> u64 {
            7
        }

        fn bytes(&self) -> usize {
            1
        }

        fn count(&self) -> usize {
            1
        }

        fn split_first(&mut self) -> Option<Self> {
            None
        }
    }

    /// It takes or fails a letter at the moment of its answer, so a request that is cut off has no effect.
    struct Webhook {
        rng: Mutex<StdRng>,
        taken: Mutex<Vec<i64>>,
    }

    #[async_trait]
    impl Sender for Webhook {
        type Item = Sent;

        async fn send(&self, items: &[Sent], results: &Results) {
            for (index, Sent(id, _)) in items.iter().enumerate() {
                let latency_ms = self.rng.lock().random_range(1..100_u64);
                sleep(Duration::from_millis(latency_ms)).await;
                let is_taken = self.rng.lock().random_bool(0.7);
                self.taken.lock().extend(is_taken.then_some(*id));
                results.set(index, if is_taken { Ok(()) } else { Err(Error::of(Code::DeliveryFailed)) });
            }
        }

        fn attempted(&self, _: &PartitionId, _: &Attempt) {}
    }

    #[tokio::test(start_paused = true)]
    async fn a_letter_is_delivered_once_or_kept_however_often_its_retry_is_interrupted() {
        let item = reading(None);
        for seed in 0..100 {
            let mut rng = StdRng::seed_from_u64(seed);
            let webhook = Webhook { rng: Mutex::new(StdRng::seed_from_u64(!seed)), taken: Mutex::default() };
            let attempts = Attempts {
                policy: Policy {
                    attempts_max: Some(rng.random_range(1..4_u32)),
                    is_ordered: rng.random_bool(0.7),
                    batch_size: rng.random_range(1..4_usize),
                },
                pack_timeout: Duration::from_secs(30),
                retry_pause: Duration::from_millis(50),
                retry_pause_max: Duration::from_millis(200),
                outage: None,
            };
            let mut marked =
                Vec::from_iter((0..12).map(|id| Sent(id, ["a", "b", "c"][rng.random_range(0..3_usize)])));
            let mut delivered = Vec::<i64>::new();
            // The last run has enough time.
            for limit_ms in [200_u64, 300, 400, 0] {
                let stop_ms = if limit_ms == 0 { 60_000 } else { rng.random_range(0..limit_ms) };
                let grace = Duration::from_millis(rng.random_range(0..100_u64));
                let (sender, receiver) = watch::channel(None);
                let (stop, partition) = (Stop(receiver), partition());
                let interrupt = async {
                    sleep(Duration::from_millis(stop_ms)).await;
                    request_stop(&sender, grace);
                };
                let (settled, ()) =
                    tokio::join!(attempts.run(&webhook, &partition, &marked, &stop), interrupt);
                let letters = Vec::from_iter(marked.iter().map(|sent| letter(sent.0)));
                let pack = Vec::from_iter(letters.iter().map(|letter| (letter, item.clone())));
                for (id, verdict) in verdicts(&pack, &settled) {
                    marked.retain(|sent| sent.0 != id);
                    delivered.extend((verdict == Verdict::Delivered).then_some(id));
                }
            }
            let mut taken = webhook.taken.into_inner();
            taken.sort_unstable();
            delivered.sort_unstable();
            assert_eq!((taken, marked.len()), (delivered, 0), "seed={seed}");
        }
    }
}
