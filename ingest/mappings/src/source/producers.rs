//! Writes the batches of Kafka producers, by the mapping that their topic names.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use engine::{Engine, Session};
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use mnode::KafkaMapping;
use model::Result;
use model::source_pack::{Messages, Outcome};
use parking_lot::Mutex;
use row_writer::RowWriter;

use super::lines::write_lines;
use super::mapped::MappedPack;
use super::order::Turn;
use super::sender::Sender;
use crate::mapping::{Mapping, time_rules};

/// One outcome for each message, once its rows are stored or have failed. A refused message is in the rejected log.
pub type PendingOutcomes = BoxFuture<'static, Vec<Outcome>>;

/// Writes for all Kafka producers on one node.
pub struct ProducerWriter {
    engine: Arc<Engine>,
    writer: Arc<RowWriter>,
    parsed: Mutex<BTreeMap<String, Parsed>>,
}

struct Parsed {
    stored: Arc<KafkaMapping>,
    mapping: Arc<Mapping>,
}

impl ProducerWriter {
    /// `writer` is the node's only one.
    #[must_use]
    pub fn new(engine: Arc<Engine>, writer: Arc<RowWriter>) -> Self {
        Self { engine, writer, parsed: Mutex::default() }
    }

    /// Starts to store `messages`. The rows of a call that is made after this one has returned are stored behind them.
    ///
    /// It sets `has_begun` once a row may be stored. If it is dropped before that, it stores none.
    ///
    /// # Errors
    /// The session's user may not write to the mapping's database. With line protocol, the write has failed, and some rows
    /// may have been stored.
    #[inline(never)]
    pub fn begin<'a>(
        &'a self,
        session: &'a Session,
        client_id: &'a str,
        stored: &'a Arc<KafkaMapping>,
        messages: Arc<Messages>,
        has_begun: &'a AtomicBool,
    ) -> BoxFuture<'a, Result<PendingOutcomes>> {
        Box::pin(async move {
            let (engine, writer) = (&self.engine, &self.writer);
            engine.cache().guard(async { engine.require_write(session, &stored.database) }).await?;
            let sender =
                Sender { user: session.user.to_string(), client: client_id.to_owned(), is_producer: true };
            let Some(mapping) = self.mapping(stored)? else {
                let target = (stored.database.as_str(), stored.options.as_slice());
                has_begun.store(true, Ordering::Relaxed);
                return Ok(ready(
                    write_lines((engine, writer), session, sender, target, messages, None).await?,
                )
                .boxed());
            };
            let mut pack =
                MappedPack::new(Arc::clone(engine), Arc::clone(writer), mapping, sender, messages, None);
            pack.queue_all(Turn::unordered(), has_begun).await;
            Ok(pack.outcomes().boxed())
        })
    }

    /// `None` for line protocol.
    fn mapping(&self, stored: &Arc<KafkaMapping>) -> Result<Option<Arc<Mapping>>> {
        let Some(definition) = &stored.mapping else { return Ok(None) };
        let mut all = self.parsed.lock();
        if let Some(known) = all.get(&stored.name).filter(|known| known.stored == *stored) {
            return Ok(Some(Arc::clone(&known.mapping)));
        }
        // This node may lack the time zone, which is not the fault of the messages.
        let time = time_rules(&stored.options, self.engine.time_zone())?;
        let mapping = Arc::new(Mapping::new(
            stored.database.clone(),
            definition.clone(),
            Vec::new(),
            Ok(time),
            &stored.options,
        ));
        let metadata = self.engine.metadata();
        all.retain(|name, _| metadata.kafka().mapping(name).is_some());
        all.insert(stored.name.clone(), Parsed { stored: Arc::clone(stored), mapping: Arc::clone(&mapping) });
        Ok(Some(mapping))
    }
}

impl fmt::Debug for ProducerWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProducerWriter").finish_non_exhaustive()
    }
}
