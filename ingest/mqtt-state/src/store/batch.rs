//! Queues the messages of one socket read, in order.
//!
//! The content of a message never fails it: what cannot be stored goes to the rejected log, and the rest is queued.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use engine::RequestMemory;
use futures::FutureExt as _;
use futures::future::poll_immediate;
use ingest::RejectedValue;
use ingest::messages::Rejections;
use mappings::{Claims, decoded_bytes};
use mnode::MqttDevice;
use model::mqtt::Message;
use model::{Code, Error, Result};
use row_writer::{Bound, Receipt, is_bad_content};
use tokio::sync::Notify;

use super::attributes::client_attributes;
use super::decode::{Decoder, document, series_bytes};
use super::gateway::Position;
use super::publisher::Publisher;
use super::routes::{Routes, Target, unawaited_response};
use super::state::Store;
use super::topic_limit::Checked;
use super::unstored::may_skip_row;

/// A payload of up to this length takes no more memory than the buffers of its connection.
const UNRESERVED_BYTES_MAX: usize = 128;
/// Smaller series of a mapping need no reservation of their own.
const UNRESERVED_SERIES_BYTES: usize = 64 << 10;
/// The most payload bytes, and about the most values, of the messages that share one schema change.
const LOOK_AHEAD_MAX: usize = 64 << 10;

pub(super) struct Batch<'a> {
    store: &'a Store,
    publisher: &'a Publisher,
    messages: &'a [Arc<Message>],
    receipt: Arc<Receipt>,
    /// Covers the message that is being decoded, with its size in bytes.
    memory: Option<(usize, RequestMemory)>,
    /// The messages before this index have been considered for a shared schema change.
    looked_ahead: usize,
    /// The messages before this index have been searched for a gateway's new sub-devices.
    added_ahead: usize,
}

impl<'a> Batch<'a> {
    pub const fn new(
        store: &'a Store,
        publisher: &'a Publisher,
        messages: &'a [Arc<Message>],
        receipt: Arc<Receipt>,
    ) -> Self {
        Self { store, publisher, messages, receipt, memory: None, looked_ahead: 0, added_ahead: 0 }
    }

    /// `is_refusable` says whether the publisher takes reason codes. After `stop`, only a message that has queued some of
    /// its rows goes on, because its resend would double those.
    pub async fn queue(mut self, is_refusable: bool, stop: &Notify) {
        let (cache, publisher, messages) = (self.store.engine.cache(), self.publisher, self.messages);
        let (mut first, mut routes) = (0, self.store.routes());
        while let Some(rest @ [message, ..]) = messages.get(first..) {
            let run = self.store.queued_run(self.publisher, &routes, rest);
            let indexes = first..first + run.len().max(1);
            let is_begun = AtomicBool::new(false);
            let step = async {
                match publisher.device.as_deref().filter(|_| !run.is_empty()) {
                    Some(device) => self.queue_run(&routes, device, run, first, &is_begun).await,
                    None => {
                        let is_refusable = is_refusable && message.qos > 0;
                        self.queue_message(&routes, message, first, is_refusable, &is_begun).await
                    }
                }
            };
            let (queued, has_waited, is_stopped) = {
                let mut step = pin!(step);
                let immediate = poll_immediate(step.as_mut()).await;
                if let Some(queued) = immediate {
                    (queued, false, false)
                } else {
                    tokio::select! {
                        biased;
                        queued = &mut step => (queued, true, false),
                        () = stop.notified() => {
                            let is_begun = is_begun.load(Ordering::Relaxed);
                            (if is_begun { step.await } else { Err(stopped()) }, true, true)
                        }
                    }
                }
            };
            // The metadata may have changed while the step waited, also through the step itself.
            if has_waited {
                routes = self.store.routes();
            }
            first = indexes.end;
            match queued.map_err(|error| cache.explain_now(error)) {
                Ok(()) => self.publisher.note_progress(),
                Err(error) => indexes.for_each(|index| self.receipt.fail(index, error.clone())),
            }
            if is_stopped {
                (first..messages.len()).for_each(|index| self.receipt.fail(index, stopped()));
                return;
            }
        }
    }

    /// Queues telemetry for the queue Main, as one job for each device. Its messages have one topic, and the first has the
    /// index `first`.
    async fn queue_run(
        &mut self,
        routes: &Routes,
        device: &MqttDevice,
        run: &[Arc<Message>],
        first: usize,
        is_begun: &AtomicBool,
    ) -> Result<()> {
        let (store, mut rejected) = (self.store, Rejections::default());
        let Some(message) = run.first() else { return Ok(()) };
        let all = if let Target::Gateway(_) = routes.target(Some(device), &message.topic) {
            self.reserve(run.iter().map(|message| decoded_bytes(&message.payload)).sum()).await?;
            Box::pin(store.bind_gateway_run(self.publisher, run, &mut rejected)).await?
        } else {
            Vec::from_iter(store.bind_run(device, run, &mut rejected).await?)
        };
        for bound in all {
            let (table, ticket) =
                (store.table(&bound).await?, self.receipt.shared_ticket(first..first + run.len()));
            store.writer.queue(table, bound, message.received_ns, ticket).await?;
            is_begun.store(true, Ordering::Relaxed);
        }
        self.record(Target::Telemetry, message, &rejected);
        Ok(())
    }

    /// Queues the rows of the only message again, without its copies in `_mqtt`.
    pub async fn queue_rows_again(mut self) -> Result<()> {
        let (routes, mut rejected) = (self.store.routes(), Rejections::default());
        let Some(message) = self.messages.first() else { return Ok(()) };
        let target = routes.target(self.publisher.device.as_deref(), &message.topic);
        for (table, rows) in self.target_rows(&routes, target, message, 0, &mut rejected).await? {
            self.store.writer.queue(table, rows, message.received_ns, self.receipt.ticket(0)).await?;
        }
        self.record(target, message, &rejected);
        Ok(())
    }

    /// Queues nothing if a table cannot be reached.
    async fn queue_message(
        &mut self,
        routes: &Routes,
        message: &Message,
        index: usize,
        is_refusable: bool,
        is_begun: &AtomicBool,
    ) -> Result<()> {
        let (store, device) = (self.store, self.publisher.device.as_deref());
        let target = routes.target(device, &message.topic);
        let mut unused = target.unused(&store.settings);
        match (target, device) {
            (Target::RpcRequest(form, _), _) => *self.publisher.rpc_form.lock() = form,
            (Target::RpcResponse(id), Some(device)) => {
                let is_taken = store.relay.pass_response(&device.name, id, &message.payload).await;
                unused = (!is_taken).then(unawaited_response);
            }
            _ => {}
        }
        let (mut rejected, mut uncopied) = (Rejections::default(), Rejections::default());
        let mut all = self.target_rows(routes, target, message, index, &mut rejected).await?;
        let is_unmatched = match target {
            Target::Telemetry | Target::Attributes | Target::Gateway(_) => false,
            Target::RpcRequest(..) | Target::RpcResponse(_) => !store.settings.ingests_into_queue,
            Target::Mapping(route) => {
                route.activity.count(message, !all.is_empty(), &rejected);
                all.is_empty()
            }
            Target::Unsupported(_) | Target::Private | Target::None => true,
        };
        let is_read = routes.has_integration(&message.topic);
        if let Some(reason) = unused.filter(|_| !is_read) {
            rejected.payload(&message.payload, reason);
        }
        let mut unstored = None;
        if is_read || (is_unmatched && store.settings.store_unmatched) {
            match store.logged_row(routes, self.publisher, message, &mut uncopied).await {
                Ok(row) => all.push(row),
                // The topic needs a table in `_mqtt` only because of this payload.
                Err(error)
                    if may_skip_row(&error, false) && !is_read && matches!(target, Target::Mapping(_)) =>
                {
                    store.note_unstored(message, error, &mut rejected);
                }
                Err(error) if may_skip_row(&error, is_refusable) => unstored = Some(error),
                Err(error) => return Err(error),
            }
            self.publisher.note_progress();
        }
        if message.retain && !target.is_private() {
            match Box::pin(store.retained_row(message, &mut uncopied)).await {
                Err(error) if may_skip_row(&error, is_refusable) => unstored = unstored.or(Some(error)),
                row => all.extend(row?),
            }
        }
        if let Some(error) = unstored {
            store.note_unstored(message, error, &mut uncopied);
        }
        for (table, rows) in all {
            store.writer.queue(table, rows, message.received_ns, self.receipt.ticket(index)).await?;
            is_begun.store(true, Ordering::Relaxed);
        }
        self.record(target, message, &rejected);
        self.record(Target::None, message, &uncopied);
        Ok(())
    }

    /// The rows of a message outside `_mqtt`. Attributes are written at once, and give none.
    async fn target_rows(
        &mut self,
        routes: &Routes,
        target: Target<'_>,
        message: &Message,
        index: usize,
        rejected: &mut Rejections,
    ) -> Result<Vec<Checked>> {
        let bound = match self.bind_target(routes, target, message, index, rejected).await {
            Err(error) if is_bad_content(&error) => {
                rejected.payload(&message.payload, error);
                Vec::new()
            }
            bound => bound?,
        };
        let mut all = Vec::with_capacity(bound.len());
        for rows in bound {
            match self.store.table(&rows).await {
                Err(error) if is_bad_content(&error) => {
                    rejected.push(&rows.child.name, RejectedValue::new("", &message.payload, error));
                }
                table => all.push((table?, rows)),
            }
            self.publisher.note_progress();
        }
        Ok(all)
    }

    async fn bind_target(
        &mut self,
        routes: &Routes,
        target: Target<'_>,
        message: &Message,
        index: usize,
        rejected: &mut Rejections,
    ) -> Result<Vec<Bound>> {
        let (store, publisher) = (self.store, self.publisher);
        let is_queued = store.settings.ingests_into_queue;
        let is_decoded = match target {
            Target::Telemetry | Target::Attributes | Target::Gateway(_) | Target::Mapping(_) => true,
            Target::RpcRequest(..) => is_queued,
            Target::RpcResponse(_) | Target::Unsupported(_) | Target::Private | Target::None => false,
        };
        if !is_decoded {
            return Ok(Vec::new());
        }
        if message.payload.len() > UNRESERVED_BYTES_MAX {
            self.reserve(decoded_bytes(&message.payload)).await?;
        }
        let decoder = match (target, publisher.device.as_deref()) {
            (Target::Mapping(route), _) => Decoder::Mapping(&route.mapping),
            (Target::Gateway(topic), _) => {
                let position =
                    Position { messages: self.messages, index, added_ahead: &mut self.added_ahead };
                return Box::pin(store.bind_gateway(publisher, topic, position, rejected)).await;
            }
            (_, Some(device)) if is_queued => {
                return Box::pin(store.bind_queued(target, device, message, rejected))
                    .await
                    .map(Vec::from_iter);
            }
            (Target::Telemetry, Some(device)) => Decoder::Telemetry(device),
            (_, Some(device)) => {
                let members =
                    client_attributes(document(&message.payload, rejected), rejected).unwrap_or_default();
                return Box::pin(store.set_attributes(device, &members, rejected)).await.map(|()| Vec::new());
            }
            (_, None) => return Ok(Vec::new()),
        };
        let (parsed, mut claims) = (decoder.parse(message, rejected), Claims::default());
        let mut series = parsed.series(&mut claims, rejected);
        if let Decoder::Mapping(_) = decoder
            && let bytes @ UNRESERVED_SERIES_BYTES.. = series_bytes(&series)
        {
            // They are built again, so that they take no memory during the wait.
            drop(series);
            self.reserve(decoded_bytes(&message.payload) + bytes).await?;
            series = parsed.series(&mut claims, &mut Rejections::default());
        }
        let to = decoder.destination(store.settings.auto_columns);
        let mut bound = match store.writer.bind_unchanged(&to, &series, rejected)? {
            Some(bound) => bound,
            None => {
                // Without `auto_columns`, only one message may add columns.
                if to.adds_columns && index >= self.looked_ahead {
                    Box::pin(self.extend_ahead(routes, decoder, index)).await?;
                }
                store.writer.bind(&to, &series, rejected).await?
            }
        };
        if let Decoder::Mapping(mapping) = decoder
            && !claims.is_empty()
        {
            mapping.settle_names(&store.engine, &claims, &mut bound).await?;
            mapping.rename_tables(&claims, rejected);
        }
        store.writer.choose_tables_of_message(&to, &mut bound, rejected).await?;
        Ok(bound)
    }

    /// Makes one schema change for the message at `first` and those behind it that have the same decoder.
    async fn extend_ahead(&mut self, routes: &Routes, decoder: Decoder<'_>, first: usize) -> Result<()> {
        let (mut messages, mut bytes) = (Vec::new(), 0);
        for (index, message) in self.messages.iter().enumerate().skip(first) {
            bytes += message.payload.len();
            if bytes > LOOK_AHEAD_MAX {
                break;
            }
            self.looked_ahead = index + 1;
            let is_same = match (routes.target(self.publisher.device.as_deref(), &message.topic), decoder) {
                (Target::Mapping(route), Decoder::Mapping(other)) => std::ptr::eq(&route.mapping, other),
                (target, decoder) => matches!((target, decoder), (Target::Telemetry, Decoder::Telemetry(_))),
            };
            messages.extend(is_same.then_some(message));
        }
        let bytes = messages.iter().map(|message| decoded_bytes(&message.payload)).sum();
        // This batch already holds memory, so it must not wait for more.
        let memory = (messages.len() > 1).then(|| self.store.engine.reserve_request(bytes).now_or_never());
        let Some(Ok(_memory)) = memory.flatten() else { return Ok(()) };
        let (mut ignored, mut claims) = (Rejections::default(), Claims::default());
        let parsed = Vec::from_iter(messages.into_iter().map(|message| decoder.parse(message, &mut ignored)));
        let (mut all, mut values) = (Vec::new(), 0);
        for parsed in &parsed {
            // Templates can make many values of a short payload.
            if values > LOOK_AHEAD_MAX {
                break;
            }
            let series = parsed.series(&mut claims, &mut ignored);
            values += series
                .iter()
                .flat_map(|series| &series.points)
                .map(|point| point.fields.len())
                .sum::<usize>();
            all.extend(series);
        }
        match self.store.writer.bind(&decoder.destination(true), &all, &mut ignored).await {
            Err(error) if !is_bad_content(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Waits until the memory budget has room for a decoded message.
    async fn reserve(&mut self, bytes: usize) -> Result<()> {
        if self.memory.as_ref().is_none_or(|(held, _)| *held < bytes) {
            // Released first, so that batches never wait for each other's memory.
            self.memory = None;
            let memory =
                self.store.engine.reserve_request(bytes).await.map_err(|error| match error.code() {
                    Code::RequestTooLarge => {
                        Error::text(Code::MqttTooLarge, error.message()).hint(error.help())
                    }
                    _ => error,
                })?;
            self.memory = Some((bytes, memory));
        }
        Ok(())
    }

    fn record(&self, target: Target<'_>, message: &Message, rejected: &Rejections) {
        if !rejected.is_empty() || rejected.dropped_keys > 0 {
            self.store.writer.record(&self.publisher.source(target, message), rejected);
        }
    }
}

/// The outcome of a message that was still waiting when its batch was stopped. Nothing of it is stored.
pub(super) fn stopped() -> Error {
    Error::of(Code::Overloaded)
}
