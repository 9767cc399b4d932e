//! Reading from a consumer without taking silence for the end. Timeouts here only catch a hang.

use std::time::{Duration, Instant};

use client::{Connection, Consumer, Error, Message};

use super::{PATIENCE, query};

/// How long one poll waits in a loop that ends on a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Idle polls before [`read_to_the_end`] restarts a reader. The wait lets the running reader deliver first, so that tests
/// normally cover that one.
const POLLS_BEFORE_RESTART: u32 = 15;

/// The next message, which must come.
pub async fn next_message(consumer: &Consumer) -> Message {
    consumer.poll(PATIENCE).await.expect("poll").expect("a message")
}

/// The error that must come next, with no message before it.
pub async fn refusal(consumer: &Consumer) -> Error {
    consumer.poll(PATIENCE).await.expect_err("an error")
}

/// Every message for what was written before this call. The server's caught-up notice is the sentinel: it follows a
/// vgroup's last message on the same stream.
pub async fn read_to_the_end(consumer: &Consumer) -> Result<Vec<Message>, Error> {
    let mut behind = Vec::new();
    for topic in consumer.subscription() {
        match consumer.assignment(&topic).await {
            Err(error) if error.code() == client::Code::SnapshotMode => {
                return read_after_restart(consumer, consumer.membership().vgroups, Vec::new()).await;
            }
            parts => behind.extend(parts?.into_iter().map(|part| (topic.clone(), part))),
        }
    }
    let mut messages = Vec::new();
    for _ in 0..POLLS_BEFORE_RESTART {
        poll_until_caught_up(consumer, &mut messages).await?;
        behind.retain(|(topic, part)| consumer.position(topic, part.vgroup).is_ok_and(|at| at < part.end));
        if behind.is_empty() {
            return Ok(messages);
        }
    }
    // The last notice may be stale, or the position may have stopped for good, as it does after a commit.
    let behind: Vec<_> = behind.into_iter().map(|(topic, part)| (topic, part.vgroup)).collect();
    read_after_restart(consumer, behind, messages).await
}

/// A restarted reader always sends a new caught-up notice.
async fn read_after_restart(
    consumer: &Consumer,
    vgroups: impl IntoIterator<Item = (String, u32)>,
    mut messages: Vec<Message>,
) -> Result<Vec<Message>, Error> {
    for (topic, vgroup) in vgroups {
        consumer.pause(&topic, vgroup)?;
        consumer.resume(&topic, vgroup)?;
    }
    poll_until_caught_up(consumer, &mut messages).await?;
    Ok(messages)
}

async fn poll_until_caught_up(consumer: &Consumer, messages: &mut Vec<Message>) -> Result<(), Error> {
    let mut last_progress = Instant::now();
    loop {
        // Checked before the poll, because only a poll on a connected consumer starts its readers.
        let was_connected = is_connected(consumer);
        match consumer.poll(POLL_INTERVAL).await? {
            Some(message) => {
                messages.push(message);
                last_progress = Instant::now();
            }
            None if was_connected && !consumer.is_reading() && is_connected(consumer) => return Ok(()),
            None => {
                assert!(last_progress.elapsed() < PATIENCE, "never caught up: {:?}", consumer.membership())
            }
        }
    }
}

/// Also true for a consumer without vgroups, which needs no connection.
fn is_connected(consumer: &Consumer) -> bool {
    let membership = consumer.membership();
    membership.vgroups.is_empty() || (membership.connections > 0 && membership.lost.is_none())
}

/// An extra topic that shows that a consumer's other topics are held back: a row written to it now is the next message.
pub struct Sentinel<'a> {
    connection: &'a Connection,
    pub topic: String,
}

impl<'a> Sentinel<'a> {
    /// Creates the topic and its table in the database `d`.
    pub async fn create(connection: &'a Connection, group: &str) -> Self {
        let topic = format!("sentinel_{group}");
        query(connection, &format!("CREATE TABLE d.{topic} (ts TIMESTAMP, v INT)")).await;
        query(connection, &format!("CREATE TOPIC {topic} AS SELECT ts, v FROM d.{topic}")).await;
        Self { connection, topic }
    }

    /// Writes a row and asserts that nothing arrives before it.
    pub async fn assert_is_next(&self, consumer: &Consumer) {
        query(self.connection, &format!("INSERT INTO d.{} VALUES (now, 0)", self.topic)).await;
        let message = next_message(consumer).await;
        assert_eq!(message.topic(), self.topic, "arrived before the sentinel: {message:?}");
    }
}
