//! What becomes of a message and of its integration after each kind of answer from a webhook.

use super::receiver::{Answer, OK, Receiver};
use super::{Fixture, RETRY_FOR_EVER};
use crate::support::{console_page, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_302_or_303_is_sent_once_and_is_a_dead_letter_unless_it_is_listed() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    receiver.answer(|request| Answer::Status(if request.value() == 0 { 302 } else { 303 }));
    fixture.create("hook", &receiver, &format!("{RETRY_FOR_EVER}, 'successStatuses' = 302")).await;
    fixture.write(0..2).await;
    fixture.await_count("hook", "processed", 1).await;
    wait_for("a dead letter", || async {
        let errors = fixture.column::<String>("SHOW DEAD LETTERS FROM hook", "error").await;
        matches!(&errors[..], [error] if error.contains("status=303 location=/login"))
    })
    .await;
    assert_eq!(receiver.requests().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_that_blocks_an_integration_shows_as_a_problem() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let keys = format!("{RETRY_FOR_EVER}, 'packProcessingTimeoutMs' = 2000, 'maxPauseBetweenRetriesSec' = 1");
    fixture.create("hook", &receiver, &keys).await;
    let statuses = [101, 301, 304, 307, 401, 429, 503]
        .map(|status| (Answer::Status(status), format!("status={status}")));
    let others = [(Answer::Status(102), "timed out"), (Answer::Hang, "timed out"), (Answer::Close, "closed")];
    for (v, (answer, reason)) in
        (0..).zip(statuses.into_iter().chain(others.map(|(it, text)| (it, text.to_owned()))))
    {
        receiver.answer(move |_| answer);
        fixture.write(v..v + 1).await;
        wait_for(&reason, || async {
            fixture.shown::<String>("hook", "reason").await.is_some_and(|shown| shown.contains(&reason))
                && console_page(&fixture.server, "").contains("has delivery errors")
        })
        .await;
        fixture.await_shown("hook", "health", "degraded").await;
        receiver.answer(|_| OK);
        fixture.await_count("hook", "processed", v + 1).await;
        fixture.await_shown("hook", "health", "ok").await;
    }
}
