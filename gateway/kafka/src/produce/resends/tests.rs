//! Abandoned and partly failed batches. A record is one letter.

use std::pin::pin;

use futures::FutureExt as _;
use model::source_pack::{KafkaRecord, Message};
use model::{Code, Error};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;

fn link(resends: &Arc<Resends>) -> Link {
    resends.link("u".into(), [127, 0, 0, 1].into())
}

fn records(letters: &str, timestamp_ms: i64) -> Messages {
    let mut messages = Messages::default();
    let record = Some(KafkaRecord { key: None, partition: 0, offset: -1, timestamp_ms: Some(timestamp_ms) });
    letters.as_bytes().chunks(1).for_each(|payload| messages.push(Message { topic: "t", payload, record }));
    messages
}

async fn send(link: &Link, letters: &str) -> Delivery {
    link.deliver("t", "app", records(letters, 0)).await.unwrap()
}

/// Stores the records that do not fail, and returns them.
fn store(delivery: &mut Delivery, mut fails: impl FnMut(char) -> bool) -> String {
    let (mut rows, mut outcomes) = (String::new(), Vec::new());
    for letter in delivery.messages().iter().map(|message| char::from(message.payload[0])) {
        if fails(letter) {
            outcomes.push(Outcome::Failed(Error::of(Code::NotLeader)));
        } else {
            outcomes.push(Outcome::Stored);
            rows.push(letter);
        }
    }
    delivery.set_outcomes(outcomes);
    rows
}

fn complete(mut delivery: Delivery) -> String {
    let rows = store(&mut delivery, |_| false);
    delivery.acknowledge();
    rows
}

#[tokio::test]
async fn a_resend_waits_for_the_abandoned_write_and_stores_only_the_rest() {
    let resends = Arc::default();
    let (old, new) = (link(&resends), link(&resends));
    let mut slow = send(&old, "aab").await;
    old.close();
    assert!(old.deliver("t", "app", records("c", 0)).await.is_none());
    let mut resend = pin!(send(&new, "a"));
    assert!(resend.as_mut().now_or_never().is_none());
    assert_eq!(complete(new.deliver("other", "app", records("a", 0)).await.unwrap()), "a");

    assert_eq!(store(&mut slow, |_| false), "aab");
    drop(slow);
    assert_eq!(complete(resend.await), "");
    assert_eq!(complete(send(&new, "abac").await), "ac");
    assert_eq!(complete(send(&new, "abac").await), "abac");
}

#[tokio::test(start_paused = true)]
async fn only_the_same_record_of_the_same_sender_is_a_resend_and_only_for_a_while() {
    let resends = Arc::default();
    let own = link(&resends);
    assert_eq!(store(&mut send(&own, "abc").await, |letter| letter == 'c'), "ab");
    let other_user = resends.link("v".into(), own.host);
    assert_eq!(complete(send(&other_user, "a").await), "a");
    assert_eq!(complete(own.deliver("t", "other", records("a", 0)).await.unwrap()), "a");
    assert_eq!(complete(own.deliver("t", "app", records("a", 1)).await.unwrap()), "a");
    assert_eq!(complete(send(&own, "ac").await), "c");

    tokio::time::advance(KEPT).await;
    assert_eq!(complete(send(&own, "b").await), "b");
    assert!(resends.state.lock().senders.is_empty());
}

#[tokio::test(start_paused = true)]
async fn failures_and_cut_connections_store_each_record_once() {
    for seed in 0..200 {
        let (mut random, resends) = (StdRng::seed_from_u64(seed), Arc::default());
        // Many records are equal, and a resend has other batches than the first attempt.
        let sent = String::from_iter((0..60).map(|_| char::from(random.random_range(b'a'..=b'f'))));
        let (mut connection, mut rest, mut rows) = (link(&resends), sent.as_str(), String::new());
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(random.random_range(1..=rest.len().min(8)));
            let mut delivery = send(&connection, batch).await;
            let stored = store(&mut delivery, |_| random.random_bool(0.1));
            rows.push_str(&stored);
            if random.random_bool(0.2) {
                connection.close();
                connection = link(&resends);
            } else if stored.len() == delivery.messages().len() {
                delivery.acknowledge();
                rest = later;
            }
        }
        let [mut sent, mut rows] = [sent, rows].map(String::into_bytes);
        sent.sort_unstable();
        rows.sort_unstable();
        assert_eq!(rows, sent, "seed {seed}");
    }
}
