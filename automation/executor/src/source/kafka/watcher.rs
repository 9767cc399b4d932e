//! The threads that commit and measure the lag. The requests for the lag also show whether the brokers can be reached.

use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use rdkafka::consumer::Consumer as _;
use tokio::sync::oneshot;

use super::blocking::wait;
use super::cluster::{self, TIMEOUT};
use super::member::Consumer;

const INTERVAL: Duration = Duration::from_secs(2);

/// Runs until the sender of `ended` is dropped.
pub(super) fn run(consumer: &Consumer, ended: oneshot::Receiver<()>) {
    let (member, ended) = (consumer.context(), ended.map(drop).shared());
    let is_ended = || wait(INTERVAL, ended.clone()).is_some();
    thread::scope(|scope| {
        // A commit has no time limit, so it would hide an outage that begins while it is under way.
        let committer = thread::Builder::new().name("kafka-commit".into()).spawn_scoped(scope, || {
            while !is_ended() {
                member.commit(consumer);
            }
        });
        match committer {
            Ok(_) => watch(consumer, is_ended),
            Err(error) => member.end(Err(member.failed(format_args!("cannot start a thread: {error}")))),
        }
    });
}

fn watch(consumer: &Consumer, is_ended: impl Fn() -> bool) {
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
        if is_ended() {
            return;
        }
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
