//! Abandoned and partly failed batches. A record is one letter.

use std::pin::pin;

use futures::FutureExt as _;
use model::source_pack::{KafkaRecord, Message};
use model::{Code, Error};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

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
    link.deliver("t", "app", records(letters, 1)).await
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

fn answer(link: &Link, mut delivery: Delivery) -> String {
    let rows = store(&mut delivery, |_| false);
    link.answered([delivery]);
    rows
}

async fn write(link: &Link, letters: &str) -> String {
    answer(link, send(link, letters).await)
}

#[tokio::test]
async fn a_resend_waits_for_the_abandoned_writes_and_stores_only_the_rest() {
    let resends = Arc::default();
    let (old, new) = (link(&resends), link(&resends));
    let slow = send(&old, "aab").await;
    old.close();
    let mut resend = pin!(write(&new, "a"));
    assert!(resend.as_mut().now_or_never().is_none());
    assert_eq!(answer(&new, new.deliver("other", "app", records("a", 1)).await), "a");

    assert_eq!(answer(&old, slow), "aab");
    assert_eq!(write(&old, "bd").await, "bd");
    assert!(resend.as_mut().now_or_never().is_none());
    drop(old);
    assert_eq!(resend.await, "");
    assert_eq!(write(&new, "abbdac").await, "ac");
    assert_eq!(write(&new, "abbdac").await, "abbdac");
}

#[tokio::test(start_paused = true)]
async fn a_client_has_given_up_only_if_it_leaves_while_a_response_is_overdue() {
    for (waited_s, answers, has_given_up) in [(1, 0, false), (6, 0, true), (6, 1, false)] {
        let own = link(&Arc::default());
        for patience_s in [5, 10] {
            own.received(Some(Instant::now() + Duration::from_secs(patience_s)));
        }
        tokio::time::advance(Duration::from_secs(waited_s)).await;
        for _ in 0..answers {
            own.answered([]);
        }
        own.close();
        assert_eq!(own.given_up().now_or_never().is_some(), has_given_up, "{waited_s} {answers}");
    }
}

#[tokio::test]
async fn closed_connections_do_not_wait_for_each_other() {
    let resends = Arc::default();
    let (first, second) = (link(&resends), link(&resends));
    first.close();
    second.close();
    assert_eq!(write(&second, "a").await, "a");
    assert_eq!(write(&first, "b").now_or_never().unwrap(), "b");
    assert!(write(&second, "c").now_or_never().is_none());
}

#[tokio::test(start_paused = true)]
async fn only_the_same_record_of_the_same_sender_is_a_resend_and_only_for_a_while() {
    let resends = Arc::default();
    let own = link(&resends);
    assert_eq!(store(&mut send(&own, "abc").await, |letter| letter == 'c'), "ab");
    let other_user = resends.link("v".into(), own.host);
    assert_eq!(write(&other_user, "a").await, "a");
    assert_eq!(answer(&own, own.deliver("t", "other", records("a", 1)).await), "a");
    assert_eq!(answer(&own, own.deliver("t", "app", records("a", 2)).await), "a");
    assert_eq!(write(&own, "ac").await, "c");

    assert_eq!(store(&mut own.deliver("t", "app", records("d", 0)).await, |_| false), "d");
    assert_eq!(answer(&own, own.deliver("t", "app", records("d", 0)).await), "d");

    tokio::time::advance(KEPT).await;
    assert_eq!(write(&own, "b").await, "b");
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
                connection.answered([delivery]);
                connection = link(&resends);
            } else if stored.len() == delivery.messages().len() {
                connection.answered([delivery]);
                rest = later;
            }
        }
        let [mut sent, mut rows] = [sent, rows].map(String::into_bytes);
        sent.sort_unstable();
        rows.sort_unstable();
        assert_eq!(rows, sent, "seed {seed}");
    }
}
