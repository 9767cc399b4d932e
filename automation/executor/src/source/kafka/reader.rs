//! The thread that joins the group, polls and fills packs.

use std::sync::Arc;
use std::time::Duration;

use model::source_pack::WalEpoch;
use model::{Error, Result};
use rdkafka::consumer::Consumer as _;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::blocking::wait;
use super::client::KafkaSource;
use super::cluster::{self, Offsets};
use super::member::{Consumer, Ended, Member, WAIT_STEP};
use super::watcher;
use crate::sink::kafka::bootstrap;
use crate::source::reading::Reading;

/// How long a poll waits while a pack is being stored, because its end cannot wake the poll.
const BUSY_POLL: Duration = Duration::from_millis(5);
/// A pause discards what librdkafka has fetched, so the thread first waits this long for the writer.
const PAUSE_DELAY: Duration = Duration::from_secs(1);
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Returns after it has left the group.
pub(super) fn run(source: Arc<KafkaSource>, reading: Arc<Reading>, epoch: WalEpoch) -> Result<Ended> {
    let consumer: Consumer =
        source.options.create(|callbacks| Member::new(Arc::clone(&source), reading, callbacks, epoch))?;
    bootstrap(consumer.client(), &source.servers);
    let member = consumer.context();
    if let Some(start_ms) = source.start_ms {
        fix_start(&consumer, start_ms);
    }
    if !member.is_ending() {
        let topics: Vec<_> = source.topics.iter().map(String::as_str).collect();
        consumer.subscribe(&topics).map_err(|error| member.failed(error))?;
        std::thread::scope(|scope| -> Result<()> {
            let ((_running, ended), consumer) = (oneshot::channel(), &consumer);
            let thread = std::thread::Builder::new().name("kafka-watcher".to_owned());
            thread.spawn_scoped(scope, move || watcher::run(consumer, ended)).map_err(no_thread)?;
            read(consumer);
            member.finish(consumer);
            Ok(())
        })?;
    }
    let end = member.progress.lock().end.take();
    end.unwrap_or(Ok(Ended::Stopped))
}

/// Applies `from` latest. The offsets are committed, so that a stop before the first record skips nothing.
fn fix_start(consumer: &Consumer, start_ms: i64) {
    let member = consumer.context();
    let (problem, mut start) = (member.reading.health.problem(), Offsets::new());
    for topic in &member.source.topics {
        while !member.is_ending() {
            match cluster::start_offsets(consumer, topic, start_ms) {
                Ok(offsets) => {
                    start.extend(offsets);
                    break;
                }
                Err(cause) => {
                    cluster::read_log(consumer);
                    problem.report(&member.failed(cause));
                    wait(RETRY_PAUSE, member.reading.stop.requested());
                }
            }
        }
    }
    // A group that has members accepts only their commits. Then it is done at the first assignment.
    if cluster::commit(consumer, &start).is_err() {
        member.progress.lock().start = start;
    }
}

fn read(consumer: &Consumer) {
    let (member, mut full_since) = (consumer.context(), None);
    while !member.is_ending() {
        let mut intake = member.intake.lock();
        let is_waiting = full_since.is_some() && intake.paused.is_none();
        member.advance(&mut intake.writer, if is_waiting { WAIT_STEP } else { Duration::ZERO });
        let is_busy = !intake.writer.is_idle() && !intake.writer.is_failing();
        if intake.writer.batch.is_full() {
            if full_since.get_or_insert_with(Instant::now).elapsed() < PAUSE_DELAY {
                continue;
            }
            // The polls go on, or the broker would remove the member.
            if intake.paused.is_none() {
                match consumer.assignment().and_then(|all| consumer.pause(&all).map(|()| all)) {
                    Ok(partitions) => intake.paused = Some(partitions),
                    Err(error) => return member.end(Err(member.failed(error))),
                }
            }
            drop(intake);
        } else {
            drop(intake);
            full_since = None;
            member.resume(consumer);
        }
        poll(consumer, if is_busy { BUSY_POLL } else { WAIT_STEP });
    }
}

/// Waits for a record, and then takes those that are there until the pack is full.
fn poll(consumer: &Consumer, mut timeout: Duration) {
    let member = consumer.context();
    while let Some(polled) = consumer.poll(timeout) {
        match polled {
            Ok(record) => {
                if !timeout.is_zero() {
                    member.polling.clear();
                }
                if member.add(&record) {
                    return;
                }
            }
            Err(error) => return handle(consumer, &error),
        }
        timeout = Duration::ZERO;
    }
}

fn handle(consumer: &Consumer, error: &KafkaError) {
    use RDKafkaErrorCode as Code;
    let member = consumer.context();
    if let Some((code, _)) = consumer.client().fatal_error() {
        return member.end(Err(member.failed(code)));
    }
    match error.rdkafka_error_code() {
        // The watcher reports these, and knows when they have ended.
        Some(
            Code::BrokerTransportFailure
            | Code::AllBrokersDown
            | Code::Resolve
            | Code::Authentication
            | Code::SSL
            | Code::OperationTimedOut
            | Code::UnknownTopicOrPartition
            | Code::UnknownTopic,
        ) => {}
        Some(code) => member.polling.report(&member.failed(code)),
        None => member.polling.report(&member.failed(error)),
    }
}

pub(super) fn no_thread(error: std::io::Error) -> Error {
    Error::internal(format_args!("cannot start the source's thread: {error}"))
}
