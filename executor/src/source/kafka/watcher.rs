//! The thread that commits and measures the lag. Its requests also show whether the brokers can be reached.

use std::time::Duration;

use rdkafka::consumer::Consumer as _;
use tokio::sync::oneshot;

use super::blocking::wait;
use super::cluster::{self, TIMEOUT};
use super::member::Consumer;

const INTERVAL: Duration = Duration::from_secs(2);

/// Runs until the sender of `ended` is dropped.
pub(super) fn run(consumer: &Consumer, mut ended: oneshot::Receiver<()>) {
    let member = consumer.context();
    let outage = member.reading.health.problem();
    loop {
        match measure_lag(consumer) {
            Ok(()) => {
                member.callbacks.clear_connection_error();
                outage.clear();
            }
            Err(cause) => outage.report(&member.failed(cause)),
        }
        if wait(INTERVAL, &mut ended).is_some() {
            return;
        }
        member.commit(consumer);
    }
}

fn measure_lag(consumer: &Consumer) -> Result<(), String> {
    let member = consumer.context();
    let assigned = member.progress.lock().assigned.clone();
    if let Some(assigned) = &assigned {
        let unread = cluster::unread(consumer, assigned)?;
        let pending = member.progress.lock().pending as u64;
        member.reading.health.set_lag(unread.saturating_add(pending));
    }
    let mut others =
        member.source.topics.iter().filter(|topic| assigned.iter().flatten().all(|(name, _)| name != *topic));
    others.try_for_each(|topic| cluster::require_topic(consumer, topic, TIMEOUT))
}
