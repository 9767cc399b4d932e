//! Produce and InitProducerId. A topic that can be written is a mapping, which turns records into rows.
//!
//! A batch that Kafka would refuse is refused whole, before anything is stored. A record that gives no row goes to the rejected
//! log. Its batch is still acknowledged, because no client sends the rest of a refused batch again. If no record of a batch
//! gives a row, a refusal costs no other, so the producer is told.
//!
//! A request whose write cannot begin within its timeout is not stored, and ends the connection. An error would not keep the
//! order, because the client has already sent later batches. A write that has begun goes on, and `sequences` or `resends`
//! recognizes its resend.

mod decoding;
mod message;
mod resends;
mod sequences;

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use engine::RequestMemory;
use futures::future::BoxFuture;
use mnode::KafkaMapping;
use model::Error;
use model::source_pack::Outcome;
use parking_lot::Mutex;
use rand::RngExt as _;
use services::Services;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};

use self::decoding::{Content, Fault, content, failure};
pub(crate) use self::message::Produce;
use self::message::{ByPartition, has_transactional_id, write_response};
pub(crate) use self::resends::Link;
use self::resends::{Delivery, Resends};
use self::sequences::{Arrival, Attempt, Key, Sequences};
#[cfg(test)]
pub(crate) use crate::batch::read::tests::sample_batches;
use crate::batch::read::{Batch, Refusal, Sequence};
use crate::codec::{Decoded, Reader, Writer};
use crate::errors::ErrorCode;
use crate::request::{Client, Request};
use crate::topics;

/// The most that the records of one request have without compression. It is also the limit of the request itself.
const RECORDS_BYTES_MAX: usize = 32 << 20;
/// Producer ids are random, so that nodes need not agree on them. JavaScript's numbers hold them up to here.
const PRODUCER_ID_MAX: i64 = 1 << 53;
/// An overdue response waits this long, so that the connection first notices a client that has left during a pause of the
/// server. Otherwise the response would count as delivered, and the resend would be stored again.
const OVERDUE_DELAY: Duration = Duration::from_millis(100);

/// The write of one batch. It is a task, so that it ends for the batches that wait for it, whatever its connection does.
type Write = JoinHandle<Result<Option<Kept>, Refusal>>;
/// A stored batch without sequence numbers, and the memory of its records.
type Kept = (Delivery, RequestMemory);

/// The end of a request.
pub(crate) struct Answer {
    /// Empty for `acks=0`. `None` if such a request has failed, because closing the connection is the only way to tell its
    /// producer.
    pub response: Option<Writer>,
    /// To be acknowledged once the response is sent.
    pub deliveries: Vec<Kept>,
}

/// What the batches of a request share.
#[derive(Clone, Copy)]
struct Origin<'a> {
    request: &'a Request,
    /// `None` for `acks=0`, which is never resent.
    link: Option<&'a Link>,
    /// Set once a row may be stored.
    has_begun: &'a AtomicBool,
}

/// The producers of one port.
pub(crate) struct Producers {
    services: Arc<Services>,
    sequences: Mutex<Sequences>,
    resends: Arc<Resends>,
}

impl Producers {
    pub fn new(services: &Arc<Services>) -> Arc<Self> {
        Arc::new(Self {
            services: Arc::clone(services),
            sequences: Mutex::default(),
            resends: Arc::default(),
        })
    }

    /// The state of a new connection.
    pub fn link(&self, client: &Client) -> Link {
        self.resends.link(Arc::clone(&client.session.user), client.peer.ip())
    }

    /// Fixes the order of a request's rows, and returns the future of its answer. Returns `None`, and stores nothing, if the
    /// `deadline` passes or the client gives up before the first row is queued. `acks=0` has no deadline.
    pub async fn begin(
        &self,
        (request, produce): (Request, Produce),
        mut out: Writer,
        link: &Link,
        deadline: Option<Instant>,
    ) -> Decoded<Option<BoxFuture<'static, Answer>>> {
        let has_begun = AtomicBool::new(false);
        let writes = {
            let origin = Origin { request: &request, link: deadline.map(|_| link), has_begun: &has_begun };
            let mut writes = pin!(self.start_all(origin, produce));
            tokio::select! {
                biased;
                () = given_up(link, deadline) => {
                    // Not every client's resend can be recognized, so a request is not stopped halfway.
                    if !has_begun.load(Ordering::Relaxed) {
                        return Ok(None);
                    }
                    writes.await?
                }
                started = &mut writes => started?,
            }
        };
        Ok(Some(Box::pin(async move {
            let mut deliveries = Vec::new();
            let results = finish(&request, writes, &mut deliveries).await;
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                sleep(OVERDUE_DELAY).await;
            }
            let response = if deadline.is_some() {
                write_response(&mut out, request.version, &results);
                Some(out)
            } else {
                results
                    .iter()
                    .flat_map(|(_, all)| all)
                    .all(|(_, result)| result.is_ok())
                    .then(Writer::default)
            };
            Answer { response, deliveries }
        })))
    }

    pub fn init_producer_id(&self, request: &Request, out: &mut Writer) -> Decoded<()> {
        let is_transactional = read_init_producer_id(&mut request.reader())?;
        out.i32(0); // throttle time
        if is_transactional {
            out.error(ErrorCode::TransactionalIdAuthorizationFailed).i64(-1).i16(-1);
        } else {
            out.error(ErrorCode::None).i64(rand::rng().random_range(0..PRODUCER_ID_MAX)).i16(0);
        }
        out.tags();
        Ok(())
    }

    async fn start_all(
        &self,
        origin: Origin<'_>,
        produce: Produce,
    ) -> Decoded<ByPartition<Result<Write, Refusal>>> {
        let (mut writes, mut bytes_left) = (Vec::new(), RECORDS_BYTES_MAX);
        for (topic, partitions) in produce.batches {
            let mut started = Vec::new();
            for (partition, bytes) in partitions {
                let write = match &produce.refusal {
                    Some(refusal) => Err(Fault::Refused(refusal.clone())),
                    None => self.start(origin, &topic, partition, &bytes, &mut bytes_left).await,
                };
                match write {
                    Ok(write) => started.push((partition, Ok(write))),
                    Err(Fault::Refused(refusal)) => started.push((partition, Err(refusal))),
                    Err(Fault::Fatal(malformed)) => return Err(malformed),
                }
            }
            writes.push((topic, started));
        }
        Ok(writes)
    }

    async fn start(
        &self,
        origin: Origin<'_>,
        topic: &str,
        partition: i32,
        bytes: &Bytes,
        bytes_left: &mut usize,
    ) -> Result<Write, Fault> {
        let Origin { request, link, has_begun } = origin;
        let client = &*request.client;
        let (mapping, batch, arrival) = self.admit(client, topic, partition, bytes)?;
        let Content { mut messages, fingerprint, memory } =
            content(&client.engine, batch, topic, bytes_left).await?;
        let attempt = match arrival {
            Some(arrival) => Some(arrival.attempt(fingerprint).await?),
            None => None,
        };
        if let Some(unstored) = attempt.as_ref().and_then(Attempt::unstored) {
            messages = messages.select(unstored.iter().copied());
        }
        let (messages, mut delivery) = match link.filter(|_| attempt.is_none()) {
            Some(link) => {
                let delivery = link.deliver(topic, &request.client_id, messages).await;
                (Arc::clone(delivery.messages()), Some(delivery))
            }
            None => (Arc::new(messages), None),
        };
        let outcomes = match messages.is_empty() {
            true => None,
            false => {
                let writer = &self.services.producers;
                Some(writer.begin(&client.session, &request.client_id, &mapping, messages, has_begun).await?)
            }
        };
        Ok(tokio::spawn(async move {
            let outcomes = match outcomes {
                Some(outcomes) => outcomes.await,
                None => Vec::new(),
            };
            let settled = settle(&outcomes, attempt, delivery.as_ref());
            if let Some(delivery) = &mut delivery {
                delivery.set_outcomes(outcomes);
            }
            let kept = delivery.map(|delivery| (delivery, memory));
            settled.map(|()| kept)
        }))
    }

    /// Checks the topic, WRITE, the batch's header and its sequence.
    fn admit(
        &self,
        client: &Client,
        topic: &str,
        partition: i32,
        bytes: &Bytes,
    ) -> Result<(Arc<KafkaMapping>, Batch, Option<Arrival>), Refusal> {
        let mapping = topics::writable(client, topic);
        // A topic of the same name lends the mapping its partitions. A producer may still use them after it is dropped.
        if partition < 0 {
            return Err(unwritable(mapping.err().unwrap_or(ErrorCode::UnknownTopicOrPartition)));
        }
        // A batch that is refused for its topic still takes its place, or the next one would be acknowledged before it.
        let is_denied = matches!(mapping, Err(ErrorCode::TopicAuthorizationFailed | ErrorCode::InvalidTopic));
        let arrived = Batch::parse(bytes).and_then(|batch| {
            let arrival = batch.sequence.and_then(|it| self.arrive(client, topic, partition, it, is_denied));
            Ok((batch, arrival.transpose()?))
        });
        let (mapping, (batch, arrival)) = (mapping.map_err(unwritable)?, arrived?);
        Ok((mapping, batch, arrival))
    }

    /// `None` for a new producer that `is_denied`, which must not push others out.
    fn arrive(
        &self,
        client: &Client,
        topic: &str,
        partition: i32,
        sequence: Sequence,
        is_denied: bool,
    ) -> Option<Result<Arrival, Refusal>> {
        let user = Arc::clone(&client.session.user);
        let key = Key { user, topic: topic.to_owned(), partition, producer: sequence.producer };
        let is_cluster = client.engine.metadata().dnodes().count() > 1;
        let mut sequences = self.sequences.lock();
        (!is_denied || sequences.knows(&key))
            .then(|| sequences.arrive(key, client.peer, sequence, is_cluster))
    }
}

/// Returns when the client is about to resend. Never for `acks=0`.
async fn given_up(link: &Link, deadline: Option<Instant>) {
    let Some(deadline) = deadline else { return pending().await };
    if Instant::now() < deadline && !link.has_given_up() {
        // Both results mean the same.
        let _ = timeout_at(deadline, link.given_up()).await;
    }
}

/// Adds the remedy to the error for a name or partition that takes no records.
fn unwritable(code: ErrorCode) -> Refusal {
    let text = match code {
        ErrorCode::InvalidTopic => {
            "cannot produce to a topic: run CREATE KAFKA MAPPING, which may have the same name"
        }
        ErrorCode::UnknownTopicOrPartition => {
            "no such mapping or partition: SHOW KAFKA MAPPINGS lists the mappings"
        }
        ErrorCode::TopicAuthorizationFailed => {
            "producing needs a mapping with this name, and WRITE on its database"
        }
        _ => return Refusal { code, text: None },
    };
    Refusal::new(code, text)
}

/// Records what an attempt has stored, and gives the answer. A refused record is in the rejected log, and counts as stored.
fn settle(
    outcomes: &[Outcome],
    attempt: Option<Attempt>,
    delivery: Option<&Delivery>,
) -> Result<(), Refusal> {
    let is_whole_batch = attempt.as_ref().and_then(Attempt::unstored).is_none()
        && delivery.is_none_or(Delivery::is_whole_batch);
    if let [Outcome::Refused(error), rest @ ..] = outcomes
        && is_whole_batch
        && rest.iter().all(|outcome| matches!(outcome, Outcome::Refused(_)))
    {
        let text = format!("no record gives a row (SHOW REJECTED VALUES lists them): {error}");
        return Err(Refusal::new(ErrorCode::InvalidRecord, text));
    }
    let failures = || {
        outcomes.iter().enumerate().filter_map(|(index, outcome)| match outcome {
            Outcome::Failed(error) => Some((index, error)),
            Outcome::Stored | Outcome::Refused(_) => None,
        })
    };
    let failed = Vec::from_iter(failures().map(|(index, _)| index));
    let has_progress = failed.is_empty() || failed.len() < outcomes.len();
    if let Some(attempt) = attempt.filter(|_| has_progress) {
        attempt.finish(failed);
    }
    failures().next().map_or(Ok(()), |(_, error)| Err(failure(error)))
}

async fn finish(
    request: &Request,
    writes: ByPartition<Result<Write, Refusal>>,
    deliveries: &mut Vec<Kept>,
) -> ByPartition<Result<(), Refusal>> {
    let mut results = Vec::new();
    for (topic, partitions) in writes {
        let mut finished = Vec::new();
        for (partition, write) in partitions {
            let result = match write {
                Ok(write) => write.await.unwrap_or_else(|error| Err(failure(&Error::internal(error)))),
                Err(refusal) => Err(refusal),
            };
            if let Err(Refusal { code, text }) = &result {
                let (peer, reason) = (request.client.peer, text.as_deref().unwrap_or_default());
                tracing::debug!(%peer, topic = topic.as_str(), ?code, reason, "a Kafka batch is not stored");
            }
            finished.push((partition, result.map(|kept| deliveries.extend(kept))));
        }
        results.push((topic, finished));
    }
    results
}

/// Whether the producer is transactional. From version 3, its old id follows. As in Kafka, it still gets a new one.
fn read_init_producer_id(input: &mut Reader<'_>) -> Decoded<bool> {
    let (is_transactional, _timeout_ms) = (has_transactional_id(input)?, input.i32()?);
    Ok(is_transactional)
}

/// Runs all decoders on a request, for the fuzz test.
#[cfg(test)]
pub(crate) fn decode(api: crate::api::Api, version: i16, body: &[u8]) -> Decoded<()> {
    if api == crate::api::Api::InitProducerId {
        return read_init_producer_id(&mut Reader::with_layout(body, api.is_flexible(version))).map(drop);
    }
    let produce = Produce::read(version, &Bytes::copy_from_slice(body))?;
    for (_, bytes) in produce.batches.iter().flat_map(|(_, partitions)| partitions) {
        if let Ok(Some(records)) = Batch::parse(bytes).and_then(|batch| batch.records(64 << 10)) {
            assert!(!records.messages("t").unwrap().is_empty());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use model::Code;

    use super::*;

    #[tokio::test]
    async fn a_batch_is_acknowledged_once_no_record_has_failed_unless_all_are_refused() {
        let mut sequences = Sequences::default();
        // `+` is stored, `-` refused and `!` failed. Returns what was left to store, and the answer.
        let mut send = async |marks: &str| {
            let key = Key { user: "u".into(), topic: "t".into(), partition: 0, producer: 1 };
            let sequence = Sequence { producer: 1, epoch: 0, first: 0, next: 3 };
            let arrival = sequences.arrive(key, ([127, 0, 0, 1], 1).into(), sequence, false).unwrap();
            let attempt = arrival.attempt(0).await.unwrap();
            let unstored = attempt.unstored().map(<[usize]>::to_vec);
            let outcomes = Vec::from_iter(marks.chars().map(|mark| match mark {
                '+' => Outcome::Stored,
                '-' => Outcome::Refused(Error::of(Code::MqttPayload)),
                _ => Outcome::Failed(Error::of(Code::NoDiskSpace)),
            }));
            (unstored, settle(&outcomes, Some(attempt), None).map_err(|refusal| refusal.code))
        };
        assert_eq!(send("!!!").await, (None, Err(ErrorCode::NotLeaderOrFollower)));
        assert_eq!(send("---").await, (None, Err(ErrorCode::InvalidRecord)));
        assert_eq!(send("-+!").await, (None, Err(ErrorCode::NotLeaderOrFollower)));
        assert_eq!(send("-").await, (Some(vec![2]), Ok(())));
        assert_eq!(send("").await, (Some(Vec::new()), Ok(())));
    }
}
