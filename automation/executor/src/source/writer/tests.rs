use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::timeout;

use super::*;
use crate::source::testing::{Server, reading};

/// The receipt is the payloads.
fn add(writer: &mut Writer<Vec<&'static str>>, payloads: &[&'static str]) -> bool {
    for payload in payloads {
        writer.batch.add(Message { topic: "t", payload: payload.as_bytes(), record: None }, &[]);
        writer.batch.receipt.push(payload);
    }
    writer.submit()
}

async fn is_held_back(writer: &mut Writer<Vec<&'static str>>) -> bool {
    timeout(Duration::from_mins(10), writer.stored()).await.is_err()
}

#[tokio::test(start_paused = true)]
async fn a_failed_message_alone_is_retried_and_holds_back_later_packs() {
    let server = Arc::new(Server::default());
    let (reading, _running) = reading(&server, 2);
    let mut writer = Writer::new(&reading);
    server.0.lock().is_disk_full = true;
    assert!(add(&mut writer, &["a", "late"]) && !add(&mut writer, &["b", "c"]));
    assert!(is_held_back(&mut writer).await);
    assert!(!writer.submit() && writer.batch.is_full(), "reading pauses");
    assert_eq!(server.0.lock().problem.as_ref().map(Error::code), Some(Code::NoDiskSpace));

    server.0.lock().is_disk_full = false;
    assert_eq!(writer.stored().await.unwrap(), ["a", "late"]);
    assert!(writer.submit());
    assert_eq!(writer.stored().await.unwrap(), ["b", "c"]);
    let state = server.0.lock();
    assert_eq!(state.stored, ["a", "late", "b", "c"]);
    assert!(state.problem.is_none() && writer.is_idle());
}

#[tokio::test(start_paused = true)]
async fn a_slow_pack_is_reported_and_not_sent_again() {
    let server = Arc::new(Server::default());
    let (reading, _running) = reading(&server, 2);
    let mut writer = Writer::new(&reading);
    assert!(add(&mut writer, &["slow"]));
    assert!(is_held_back(&mut writer).await && writer.is_failing());
    assert_eq!(server.0.lock().problem.as_ref().map(Error::code), Some(Code::Unreachable));

    assert!(!is_held_back(&mut writer).await);
    let state = server.0.lock();
    assert_eq!(state.stored, ["slow"]);
    assert!(state.problem.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_pack_is_acknowledged_only_after_its_dead_letters_are_stored() {
    let server = Arc::new(Server::default());
    let (reading, _running) = reading(&server, 10);
    let mut writer = Writer::new(&reading);
    server.0.lock().refuses_letters = true;
    assert!(add(&mut writer, &["a", "bad", "b"]));
    assert!(is_held_back(&mut writer).await);

    server.0.lock().refuses_letters = false;
    assert_eq!(writer.stored().await.unwrap(), ["a", "bad", "b"]);
    let state = server.0.lock();
    assert_eq!((state.stored.len(), state.letters), (2, 1));
}

#[tokio::test]
async fn a_pack_waits_for_the_one_before_it_but_not_for_more_messages() {
    let (reading, _running) = reading(&Arc::default(), 2);
    let mut writer = Writer::new(&reading);
    assert!(!writer.submit() && add(&mut writer, &["a"]));
    assert!(!add(&mut writer, &["b", "c"]));
    assert_eq!(writer.pending(), 3);
    assert_eq!(writer.stored().await.unwrap(), ["a"]);
    assert!(writer.submit());
}

#[tokio::test(start_paused = true)]
async fn packs_are_stored_once_and_in_order_through_random_failures() {
    const FAULTY_STEPS: usize = 30;
    const PAYLOADS: [&str; 5] = ["a", "b", "c", "late", "bad"];
    for seed in 0..20 {
        let (mut rng, server) = (StdRng::seed_from_u64(seed), Arc::new(Server::default()));
        let (reading, _running) = reading(&server, 3);
        let mut writer = Writer::new(&reading);
        let (mut sent, mut acknowledged) = (Vec::<&str>::new(), Vec::<&str>::new());
        // The longest wait only has to outlast the pause before a retry.
        for (step, wait_s) in [2; FAULTY_STEPS].into_iter().chain([600; 3]).enumerate() {
            let is_faulty = step < FAULTY_STEPS;
            server.0.lock().is_disk_full = is_faulty && rng.random_bool(0.5);
            server.0.lock().refuses_letters = is_faulty && rng.random_bool(0.3);
            while is_faulty && !writer.batch.is_full() && rng.random_bool(0.7) {
                let payload = PAYLOADS[rng.random_range(0..PAYLOADS.len())];
                sent.push(payload);
                add(&mut writer, &[payload]);
            }
            writer.submit();
            let Ok(receipt) = timeout(Duration::from_secs(wait_s), writer.stored()).await else { continue };

            // The server has got this pack since the last receipt, and nothing of a later one.
            let receipt = receipt.unwrap();
            let (bad, mut good): (Vec<&str>, Vec<&str>) =
                receipt.iter().copied().partition(|it| *it == "bad");
            let mut stored = std::mem::take(&mut server.0.lock().stored);
            let letters = std::mem::take(&mut server.0.lock().letters);
            stored.sort_unstable();
            good.sort_unstable();
            assert_eq!(stored, good, "seed={seed} step={step}");
            assert_eq!(letters, bad.len(), "seed={seed} step={step}");
            acknowledged.extend(receipt);
        }
        assert_eq!(acknowledged, sent, "seed={seed}");
    }
}
