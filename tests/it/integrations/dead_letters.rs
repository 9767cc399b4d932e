//! RETRY DEAD LETTERS for a sink: what arrives, what stays, and what a crash does.

use std::collections::BTreeSet;

use super::executors::{Executor, await_executors, without_executor};
use super::receiver::{Answer, OK, Receiver};
use super::rest::Api;
use super::{Fixture, Session};
use crate::support::{connect, wait_for};

const SHOW: &str = "SHOW DEAD LETTERS FROM hook";
const RETRY: &str = "RETRY DEAD LETTERS FROM hook";
const REFUSED: Answer = Answer::Status(500);

/// Waits until the integration `hook` has these letters and no others.
pub(super) async fn await_letters(session: &Session, state: &str, count: usize) {
    wait_for(&format!("{count} letters are {state}"), || async {
        session.column::<String>(SHOW, "state").await == vec![state; count]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_outage_under_the_defaults_a_retry_delivers_every_row() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::closed());
    fixture.create("hook", &receiver, "").await;
    fixture.write(0..1_200).await;
    await_letters(&fixture, "failed", 1_200).await;

    receiver.answer(|request| if request.value() == 7 { REFUSED } else { OK });
    receiver.open();
    fixture.run(RETRY).await;
    await_letters(&fixture, "failed", 1).await;
    receiver.await_values((0..1_200).filter(|v| *v != 7)).await;
    assert_eq!(receiver.requests().len(), 1_200);

    // The letter that has failed again shows its new error.
    let api = Api::of_root(&fixture);
    let id: String = fixture.shown("hook", "id").await.unwrap();
    let page = api.ok(&format!("GET /api/integration/{id}/deadLetters"), "");
    let letter = &page["data"][0];
    assert_eq!(
        [&page["totalElements"], &letter["attempts"], &letter["retries"]].map(|n| n.as_i64().unwrap()),
        [1, 2, 1]
    );
    assert!(letter["error"].as_str().unwrap().contains("500"), "{letter}");

    // A retry uses the current configuration, and waits while the integration is disabled.
    let other = Receiver::start();
    fixture.run("DISABLE INTEGRATION hook").await;
    assert_eq!(api.ok(&format!("POST /api/integration/{id}/deadLetters/retry"), "")["retried"], 1);
    await_letters(&fixture, "retrying", 1).await;
    fixture.run(&format!("ALTER INTEGRATION hook SET ('restEndpointUrl' = '{}')", other.url())).await;
    fixture.run("ENABLE INTEGRATION hook").await;
    await_letters(&fixture, "failed", 0).await;
    let refused = receiver.requests().into_iter().find(|request| request.value() == 7).unwrap();
    assert_eq!(Vec::from_iter(other.requests().into_iter().map(|request| request.body)), [refused.body]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_goes_on_after_a_crash() {
    let (mut fixture, receiver) = (Fixture::start().await, Receiver::start());
    receiver.answer(|_| REFUSED);
    fixture.create("hook", &receiver, "'packMaxMessages' = 10").await;
    fixture.write(0..200).await;
    await_letters(&fixture, "failed", 200).await;
    let mut count = 0..100;
    receiver.answer(move |_| count.next().map_or(Answer::Hang, |_| OK));
    fixture.run(RETRY).await;
    wait_for("half of the rows arrive", || async { receiver.values().len() == 100 }).await;

    fixture.server.kill();
    receiver.answer(|_| OK);
    fixture.server.kill_and_restart_on_the_same_port();
    fixture.session = Session(connect(&fixture.server).await);
    receiver.await_values(0..200).await;
    await_letters(&fixture, "failed", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_executor_retries_a_spread_integration_and_another_takes_over() {
    let (fixture, receiver) = (without_executor("").await, Receiver::start());
    let [first, _second] = ["a", "b"].map(|name| Executor::start(&fixture.server, name, ""));
    await_executors(&fixture, &["a", "b"]).await;
    receiver.answer(|_| REFUSED);
    fixture.create("hook", &receiver, "'spread' = true").await;
    fixture.write(0..40).await;
    fixture.await_count("hook", "lag_versions", 0).await;
    receiver.answer(|_| Answer::Hang);
    let before = receiver.requests().len();
    fixture.run(RETRY).await;
    wait_for("the retry has begun", || async { receiver.requests().len() > before }).await;

    drop(first);
    receiver.answer(|_| OK);
    await_letters(&fixture, "failed", 0).await;
    assert_eq!(BTreeSet::from_iter(receiver.values()), BTreeSet::from_iter(0..40));
}

#[tokio::test(flavor = "multi_thread")]
async fn large_messages_are_kept_whole_and_the_oldest_give_way_at_the_size_limit() {
    let fixture = Fixture::start_with("integrations.dead_letters_max_bytes = 500000").await;
    let receiver = Receiver::start();
    receiver.answer(|_| REFUSED);
    fixture.run("ALTER STABLE d.m ADD COLUMN large BLOB").await;
    fixture.create("hook", &receiver, "").await;
    for v in 0..5 {
        let large = v.to_string().repeat(100_000);
        fixture.run(&format!("INSERT INTO d.t0 (ts, v, large) VALUES (NOW + {v}s, {v}, '{large}')")).await;
    }
    fixture.await_count("hook", "lag_versions", 0).await;
    // Each takes 160 KB with its text.
    await_letters(&fixture, "failed", 3).await;
    fixture.await_event("hook", "ERROR", "error", "0x711f").await;

    receiver.answer(|_| OK);
    fixture.run(RETRY).await;
    await_letters(&fixture, "failed", 0).await;
    let bodies = Vec::from_iter(receiver.requests().into_iter().map(|request| request.body));
    assert!(bodies[2..5] == bodies[5..]);
    assert_eq!(receiver.values(), [2, 3, 4]);
}
