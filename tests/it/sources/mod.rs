//! Sources that read from mosquitto and from librdkafka's mock cluster. The extended suite adds volume and Tansu.

mod brokers;
mod delivery;
mod deployments;
mod failures;
mod kafka;
mod mqtt;

use std::ops::Range;
use std::time::{Duration, Instant};

use client::FromValue;

use crate::integrations::{Fixture, Session};
use crate::support::PATIENCE;

/// The target of [`reading`].
const INTO: &str = "INTO d.s TABLE 's_$[id]' TAGS (id = '$[id]') COLUMNS (*)";

/// A message with its own timestamp, so that a repeat overwrites its row.
fn reading(v: i64) -> String {
    format!(r#"{{"ts":{},"id":"m{}","v":{v}}}"#, 1_700_000_000_000 + v, v % 4)
}

/// A message without a timestamp, so that a repeat is a second row.
fn untimed(v: i64) -> String {
    format!(r#"{{"id":"m{}","v":{v}}}"#, v % 4)
}

/// Joining a Kafka group takes seconds, so this looks less often than `wait_for`. The error is what was found instead.
async fn eventually(mut look: impl AsyncFnMut() -> Result<(), String>) {
    let (started, mut pause) = (Instant::now(), Duration::from_millis(20));
    while let Err(found) = look().await {
        assert!(started.elapsed() < PATIENCE, "waited in vain: {found}");
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(Duration::from_millis(250));
    }
}

/// Creates the source `src` with the words from TYPE on, and waits until it is active.
async fn create(fixture: &Fixture, definition: &str) {
    fixture.run(&format!("CREATE SOURCE src {definition}")).await;
    await_shown(fixture, "state", "Active").await;
}

/// A column of the row of `src` in SHOW SOURCES.
async fn shown<T: FromValue>(session: &Session, column: &str) -> Option<T> {
    session.column("SHOW SOURCES LIKE 'src'", column).await.pop().flatten()
}

/// Waits until a column of `src` contains `text`.
async fn await_shown(session: &Session, column: &str, text: &str) {
    eventually(async || match shown::<String>(session, column).await {
        Some(found) if found.contains(text) => Ok(()),
        found => {
            Err(format!("{column} is {found:?} for {text:?}: {:?}", shown::<String>(session, "reason").await))
        }
    })
    .await;
}

async fn await_count(session: &Session, column: &str, expected: Option<i64>) {
    eventually(async || match shown::<i64>(session, column).await {
        found if found == expected => Ok(()),
        found => Err(format!("{column} is {found:?} instead of {expected:?}")),
    })
    .await;
}

async fn await_error_event(session: &Session, text: &str) {
    eventually(async || {
        let errors = session.column::<Option<String>>("SHOW SOURCE src EVENTS TYPE ERROR", "error").await;
        errors.iter().flatten().any(|error| error.contains(text)).then_some(()).ok_or(format!("{errors:?}"))
    })
    .await;
}

/// Disables `src`, and waits until no executor runs it.
async fn disable(session: &Session) {
    session.run("DISABLE SOURCE src").await;
    await_stopped(session).await;
}

async fn await_stopped(session: &Session) {
    eventually(async || {
        let counts = session.column::<i64>("SHOW EXECUTORS", "integrations").await;
        counts.iter().all(|count| *count == 0).then_some(()).ok_or(format!("the executors run {counts:?}"))
    })
    .await;
}

/// The sorted column `v` of a super table. It is empty until that exists.
async fn values(session: &Session, stable: &str) -> Vec<i64> {
    let Ok(result) = session.0.sql(&format!("SELECT CAST(v AS BIGINT) AS n FROM {stable} ORDER BY n")).await
    else {
        return Vec::new();
    };
    result.rows().await.unwrap().iter().map(|row| row.get(0).unwrap()).collect()
}

/// Waits until `stable` has each value once, and no other.
async fn await_values(session: &Session, stable: &str, expected: Range<i64>) {
    eventually(async || {
        let found = values(session, stable).await;
        if found.iter().copied().eq(expected.clone()) {
            return Ok(());
        }
        let reason = shown::<String>(session, "reason").await;
        Err(format!(
            "{stable} has {} rows up to {:?} for {expected:?}: {reason:?}",
            found.len(),
            found.last()
        ))
    })
    .await;
}
