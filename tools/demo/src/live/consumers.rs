//! The consumer groups of the live demo.

use std::time::Duration;

use client::{AutoOffsetReset, Connection, Consumer, ConsumerSettings};
use model::Result;

use super::retry::Retry;
use crate::screen::Screen;

const POLL_TIMEOUT: Duration = Duration::from_millis(500);
const COMMIT_INTERVAL_MS: u32 = 1_000;
/// A slow member handles one message a second, and gets two.
const SLOW_MESSAGE_TIME: Duration = Duration::from_secs(1);
/// A slow member catches up at the end of each cycle, before retention deletes what it has not read.
const SLOW_CYCLE_SECONDS: f64 = 1_200.0;
const CATCH_UP_SECONDS: f64 = 30.0;
const PAUSE_BETWEEN_RUNS: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, PartialEq)]
enum Pace {
    Fast,
    Slow,
    /// Reads to the end and leaves the group for a while, so that its offsets can be reset.
    Periodic,
}

struct Group {
    name: &'static str,
    topic: &'static str,
    members: u32,
    pace: Pace,
}

static GROUPS: [Group; 3] = [
    Group { name: "billing", topic: "readings", members: 2, pace: Pace::Fast },
    Group { name: "analytics", topic: "readings", members: 2, pace: Pace::Slow },
    Group { name: "report", topic: "boilers", members: 1, pace: Pace::Periodic },
];

/// Runs all members until the future is dropped.
pub(super) async fn run(connection: &Connection, screen: &Screen) {
    let members = GROUPS.iter().flat_map(|group| {
        (1..=group.members).map(move |number| {
            Member { group, name: format!("{}-{number}", group.name), connection, screen }.run()
        })
    });
    futures::future::join_all(members).await;
}

struct Member<'a> {
    group: &'static Group,
    name: String,
    connection: &'a Connection,
    screen: &'a Screen,
}

impl Member<'_> {
    async fn run(self) {
        let mut retry = Retry::new(format!("consumer {}", self.name), self.screen);
        loop {
            match self.session(&mut retry).await {
                Ok(()) => tokio::time::sleep(PAUSE_BETWEEN_RUNS).await,
                Err(error) if retry.pause_after(&error).await => {}
                Err(_) => return,
            }
        }
    }

    /// Joins the group, reads and leaves.
    async fn session(&self, retry: &mut Retry<'_>) -> Result<()> {
        let mut config = ConsumerSettings::new(self.group.name);
        config.client_id.clone_from(&self.name);
        config.auto_offset_reset = AutoOffsetReset::Earliest;
        config.auto_commit_interval_ms = COMMIT_INTERVAL_MS;
        // One WAL record at a time, so that the offsets of a slow member advance steadily.
        config.min_poll_rows = 1;
        let consumer = self.connection.consumer_with(config)?;
        let read = self.read(&consumer, retry).await;
        read.and(consumer.close().await)
    }

    async fn read(&self, consumer: &Consumer, retry: &mut Retry<'_>) -> Result<()> {
        consumer.subscribe([self.group.topic]).await?;
        let mut has_read = false;
        loop {
            let has_message = consumer.poll(POLL_TIMEOUT).await?.is_some();
            if has_message {
                has_read = true;
                retry.succeeded();
            }
            match self.group.pace {
                Pace::Slow if has_message && !is_catching_up(self.screen.seconds()) => {
                    tokio::time::sleep(SLOW_MESSAGE_TIME).await
                }
                Pace::Periodic if has_read && !has_message => return consumer.commit_all_sync().await,
                _ => {}
            }
        }
    }
}

fn is_catching_up(seconds: f64) -> bool {
    seconds % SLOW_CYCLE_SECONDS > SLOW_CYCLE_SECONDS - CATCH_UP_SECONDS
}
