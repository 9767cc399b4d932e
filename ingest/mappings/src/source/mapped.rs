//! Writes a pack by a mapping.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use engine::service::Backfill;
use engine::{Engine, IngestProtocol, RejectedSource, RequestMemory};
use ingest::messages::{Rejections, bad_payload};
use model::invariant::Invariant as _;
use model::source_pack::{Messages, Outcome};
use model::{Clock as _, Code, Error, Result};
use row_writer::{Binding, Bound, Receipt, RowWriter, Stored, is_bad_content};

use super::order::Turn;
use super::sender::Sender;
use super::slice::{Link, Loss, Slice};
use crate::mapping::{Mapping, decoded_bytes};

/// A longer payload is a slice by itself, and reserves memory for its decoding.
const UNRESERVED_BYTES_MAX: usize = 64 << 10;
/// Messages up to this size together are decoded in less time than a switch of threads takes.
const INLINE_BYTES_MAX: usize = 2 << 10;

pub(super) struct MappedPack {
    engine: Arc<Engine>,
    writer: Arc<RowWriter>,
    mapping: Arc<Mapping>,
    sender: Arc<Sender>,
    messages: Arc<Messages>,
    received_ns: i64,
    backfill: Option<Backfill>,
    outcomes: Vec<Outcome>,
    /// For each queued slice, the results of its tables.
    writes: Vec<(Vec<Link>, Stored)>,
}

impl MappedPack {
    pub fn new(
        engine: Arc<Engine>,
        writer: Arc<RowWriter>,
        mapping: Arc<Mapping>,
        sender: Sender,
        messages: Arc<Messages>,
        backfill: Option<Backfill>,
    ) -> Self {
        let (outcomes, received_ns) = (vec![Outcome::Stored; messages.len()], engine.clock().now_ns());
        let sender = Arc::new(sender);
        Self {
            engine,
            writer,
            mapping,
            sender,
            messages,
            received_ns,
            backfill,
            outcomes,
            writes: Vec::new(),
        }
    }

    /// Queues the rows of all messages, once it is their `turn`. Sets `has_begun` when it has queued the first.
    pub async fn queue_all(&mut self, turn: Turn, has_begun: &AtomicBool) {
        let (mut first, mut count_max) = (0, usize::MAX);
        while first < self.messages.len() {
            let range = self.next_range(first, count_max);
            let error = match self.bind(range.clone()).await {
                Ok((slice, mut tables)) => {
                    turn.wait().await;
                    if let Some(error) = self.earlier_failure().await {
                        error
                    } else if let Err(error) = self.choose_tables(&slice, &mut tables).await {
                        error
                    } else {
                        (first, count_max) = (slice.end, count_max.saturating_mul(2));
                        let Err(error) = self.queue(slice, tables, has_begun).await else { continue };
                        error
                    }
                }
                // A schema change was refused. Smaller slices find the messages that need it.
                Err(error) if is_bad_content(&error) => {
                    if range.len() == 1 {
                        self.reject(first, &error);
                        self.set(first, Outcome::Refused(reworded(&error)));
                        first += 1;
                    }
                    count_max = 1;
                    continue;
                }
                Err(error) => error,
            };
            let error = self.engine.cache().explain_now(error);
            self.outcomes.get_mut(first..).unwrap_or_default().fill(Outcome::Failed(error));
            break;
        }
    }

    /// Waits for the rows that [`Self::queue_all`] has queued.
    pub async fn outcomes(mut self) -> Vec<Outcome> {
        self.await_writes().await;
        self.outcomes
    }

    async fn await_writes(&mut self) {
        for (links, stored) in std::mem::take(&mut self.writes) {
            self.settle(&links, &stored.await);
        }
    }

    /// Waits for a source's earlier slices. The next one must not overtake messages that will be sent again, and a search for
    /// free ticks must see their rows.
    async fn earlier_failure(&mut self) -> Option<Error> {
        if self.sender.is_producer || self.writes.is_empty() {
            return None;
        }
        self.await_writes().await;
        self.outcomes.iter().find_map(|outcome| match outcome {
            Outcome::Failed(error) => Some(error.clone()),
            Outcome::Stored | Outcome::Refused(_) => None,
        })
    }

    fn next_range(&self, first: usize, count_max: usize) -> Range<usize> {
        let is_short = |index: &usize| self.payload(*index).len() <= UNRESERVED_BYTES_MAX;
        first..first + (first..self.messages.len()).take(count_max).take_while(is_short).count().max(1)
    }

    /// Decodes the messages of `range`, or the first ones, and makes the schema change that they need.
    async fn bind(&self, range: Range<usize>) -> Result<(Slice, Vec<Bound>)> {
        let _memory = self.reserve(range.start).await?;
        let (mapping, mut attempt) = (&self.mapping, 0);
        loop {
            match self.decode(range.clone()).await? {
                (slice, Binding::Ready(mut tables)) => {
                    if !slice.claims.is_empty() {
                        mapping.settle_names(&self.engine, &slice.claims, &mut tables).await?;
                    }
                    return Ok((slice, tables));
                }
                (_, Binding::Extend(needed)) => {
                    self.writer.extend(mapping.destination().database, &needed, attempt).await?;
                    attempt += 1;
                }
            }
        }
    }

    async fn reserve(&self, index: usize) -> Result<Option<RequestMemory>> {
        let payload = self.payload(index);
        if payload.len() <= UNRESERVED_BYTES_MAX {
            return Ok(None);
        }
        self.engine.reserve_request(decoded_bytes(payload)).await.map(Some).map_err(|error| {
            match error.code() {
                Code::RequestTooLarge => Error::text(Code::MqttTooLarge, error.message()).hint(error.help()),
                _ => error,
            }
        })
    }

    async fn decode(&self, range: Range<usize>) -> Result<(Slice, Binding)> {
        let (writer, mapping, messages) =
            (Arc::clone(&self.writer), Arc::clone(&self.mapping), Arc::clone(&self.messages));
        let (sender, received_ns) = (Arc::clone(&self.sender), self.received_ns);
        let earlier_ns = self.backfill.as_ref().map(|backfill| Arc::clone(backfill.received_ns()));
        let work = move || -> Result<(Slice, Binding)> {
            let times = (received_ns, earlier_ns.as_deref().unwrap_or_default());
            let mut slice = Slice::default();
            let binding = writer.try_bind(&mapping.destination(), &mut |binder| {
                slice.bind(binder, &mapping, &messages, range.clone(), sender.client_id(), times)
            })?;
            Ok((slice, binding))
        };
        if self.messages.bytes() <= INLINE_BYTES_MAX { work() } else { self.engine.compute(work).await? }
    }

    /// It must be the slice's turn, because its rows may change tags.
    async fn choose_tables(&self, slice: &Slice, tables: &mut [Bound]) -> Result<()> {
        for (table, note) in self.writer.choose_tables(&self.mapping.destination(), tables).await? {
            let link = slice.links.iter().find(|link| link.table == table);
            let (link, rows) =
                link.zip(tables.get(table)).invariant("a note has its rows and their message")?;
            let mut rejected = Rejections::default();
            rejected.push(&rows.child.name, note);
            self.log(link.message, rejected);
        }
        Ok(())
    }

    /// Queues the rows of a slice. After an error, the slice's remaining tables have failed with it.
    async fn queue(&mut self, slice: Slice, tables: Vec<Bound>, has_begun: &AtomicBool) -> Result<()> {
        let (receipt, stored) = Receipt::new(tables.len());
        self.writes.push((slice.links, stored));
        for mut loss in slice.losses {
            self.mapping.rename_tables(&slice.claims, &mut loss.rejected);
            self.report(loss);
        }
        let count = tables.len();
        for (index, mut rows) in tables.into_iter().enumerate() {
            let mut table = self.writer.table(&rows).await;
            if let Some(backfill) = self.backfill.as_ref().filter(|_| table.is_ok()) {
                table = self.writer.backfill(backfill, &mut rows).await.and(table);
            }
            let queued = match table {
                Ok(table) => {
                    self.writer.queue((table, None), rows, self.received_ns, receipt.ticket(index)).await
                }
                Err(error) => Err(error),
            };
            match queued {
                Ok(()) => has_begun.store(true, Ordering::Relaxed),
                Err(error) if is_bad_content(&error) => receipt.fail(index, error),
                // Each further table could wait as long for the same error.
                Err(error) => {
                    (index..count).for_each(|index| receipt.fail(index, error.clone()));
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    fn report(&mut self, Loss { message, has_rows, mut rejected }: Loss) {
        if !has_rows {
            let values = || rejected.entries().iter().map(|(_, value)| value);
            let cause = values().find(|value| value.key.is_empty()).or_else(|| values().next());
            let error = cause.map_or_else(no_value, |value| value.reason.clone());
            self.set(message, Outcome::Refused(reworded(&error)));
            if self.sender.is_producer && rejected.is_empty() {
                rejected.payload(self.payload(message), error);
            }
        }
        self.log(message, rejected);
    }

    /// A message fails if any of its tables has failed, and is refused if all of them have refused it.
    fn settle(&mut self, links: &[Link], results: &[Result<()>]) {
        if results.iter().all(Result::is_ok) {
            return;
        }
        for links in links.chunk_by(|a, b| a.message == b.message) {
            let errors =
                Vec::from_iter(links.iter().filter_map(|link| results.get(link.table)?.as_ref().err()));
            let (Some(&Link { message, .. }), Some(first)) = (links.first(), errors.first()) else {
                continue;
            };
            if let Some(&error) = errors.iter().find(|error| !is_bad_content(error)) {
                self.set(message, Outcome::Failed(error.clone()));
                continue;
            }
            self.reject(message, first);
            if errors.len() == links.len() {
                self.set(message, Outcome::Refused(reworded(first)));
            }
        }
    }

    fn reject(&self, index: usize, error: &Error) {
        let mut rejected = Rejections::default();
        rejected.payload(self.payload(index), error.clone());
        self.log(index, rejected);
    }

    fn log(&self, index: usize, mut rejected: Rejections) {
        let (to, sender) = (self.mapping.destination(), &self.sender);
        let protocol = if sender.is_producer { IngestProtocol::Kafka } else { IngestProtocol::Source };
        let source = RejectedSource {
            table: to.stable,
            user: &sender.user,
            client: &sender.client,
            topic: self.messages.get(index).map_or("", |message| message.topic),
            ..RejectedSource::new(protocol, to.database)
        };
        rejected.map_reasons(&reworded);
        self.writer.record(&source, &rejected);
    }

    fn payload(&self, index: usize) -> &[u8] {
        self.messages.get(index).map(|message| message.payload).unwrap_or_default()
    }

    fn set(&mut self, index: usize, outcome: Outcome) {
        if let Some(slot) = self.outcomes.get_mut(index) {
            *slot = outcome;
        }
    }
}

fn no_value() -> Error {
    bad_payload("no column of the mapping has a value")
        .hint("compare the payload with the mapping's COLUMNS and FORMAT")
}

/// The shared errors of payloads speak of MQTT, which is wrong for Kafka.
fn reworded(error: &Error) -> Error {
    let summary = match error.code() {
        Code::MqttPayload => "malformed payload",
        Code::MqttTooLarge => "message is too large",
        _ => return error.clone(),
    };
    match error.message().strip_prefix(error.code().message()) {
        Some(detail) => Error::text(error.code(), format!("{summary}{detail}")).hint(error.help()),
        None => error.clone(),
    }
}
