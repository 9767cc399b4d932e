//! Stores the packs that executors have read from brokers, and the batches of Kafka producers (`producers`).
//!
//! Packs are decoded in parallel, and queue their rows in the `order` in which they were read. Messages with a mapping go
//! through the [`RowWriter`] (`mapped`), and line protocol through the engine's writer of points (`lines`).

mod durable;
mod lines;
mod mapped;
mod order;
mod producers;
mod sender;
mod slice;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use engine::Engine;
use engine::service::{Backfill, writable};
use futures::future::BoxFuture;
use mnode::{Metadata, User};
use model::integration::{Integration, IntegrationId};
use model::mqtt::Filter;
use model::source::{Inbound, list};
use model::source_pack::{Messages, Outcome, Pack};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use row_writer::RowWriter;
use serde_json::Value as Json;

use self::lines::write_lines;
use self::mapped::MappedPack;
use self::order::{Readers, Turn};
pub use self::producers::{PendingOutcomes, ProducerWriter};
use self::sender::Sender;
use crate::check::check_source_database;
use crate::mapping::{Mapping, time_rules};

/// Writes for all sources on one node, with the privileges of their owners. Its callers check who may send packs.
pub struct SourceWriter {
    engine: Arc<Engine>,
    writer: Arc<RowWriter>,
    /// Each with the revision of its source.
    mappings: Mutex<BTreeMap<IntegrationId, (u64, Arc<Mapping>)>>,
    readers: Readers,
}

impl SourceWriter {
    /// `writer` is the node's only one.
    #[must_use]
    pub fn new(engine: Arc<Engine>, writer: Arc<RowWriter>) -> Self {
        Self { engine, writer, mappings: Mutex::default(), readers: Readers::default() }
    }

    /// Stores a pack by the current mapping of its source, and returns one outcome for each message.
    ///
    /// # Errors
    /// The source is gone, its owner may not write, or the write has failed. Some rows may have been stored then.
    #[inline(never)]
    pub fn write(&self, pack: Pack) -> BoxFuture<'_, Result<Vec<Outcome>>> {
        let turn = self.readers.turn(pack.reader, pack.sequence);
        Box::pin(self.store(pack.source, pack.revision, pack.messages, turn, None))
    }

    /// Like [`Self::write`], for messages that were given up before. A row without a timestamp gets the first free one from
    /// its message's time in `backfill`. The rows are durable when it returns.
    ///
    /// # Errors
    /// As [`Self::write`] and [`Self::make_durable`].
    #[inline(never)]
    pub fn write_again(
        &self,
        source: IntegrationId,
        messages: Messages,
        backfill: Backfill,
    ) -> BoxFuture<'_, Result<Vec<Outcome>>> {
        Box::pin(async move {
            let epoch = self.make_durable(source).await?;
            // The retries of two sources could choose the same free tick.
            let lock_key = format!("retries into {}", find(&self.engine.metadata(), source)?.1.database);
            let _ddl_lock = self.engine.lock_ddl(&lock_key).await;
            let outcomes =
                self.store(source, 0, Arc::new(messages), Turn::unordered(), Some(backfill)).await?;
            if self.make_durable(source).await? != epoch {
                return Err(Error::text(Code::OutcomeUnknown, "a node has restarted during the write"));
            }
            Ok(outcomes)
        })
    }

    async fn store(
        &self,
        id: IntegrationId,
        revision: u64,
        messages: Arc<Messages>,
        turn: Turn,
        backfill: Option<Backfill>,
    ) -> Result<Vec<Outcome>> {
        let admission = self.engine.cache().admit().await?;
        let metadata = self.engine.metadata();
        let (source, inbound, owner) = match authorize(&metadata, id, revision) {
            Ok(found) => found,
            Err(error) => return Err(admission.explain(error).await),
        };
        let sender = Sender { user: source.owner.clone(), client: source.name.clone(), is_producer: false };
        let Some(mapping) = self.mapping(&metadata, source, inbound)? else {
            let session = self.engine.owner_session(&source.owner, owner.credential_version);
            let target = (inbound.database.as_str(), inbound.options.as_slice());
            turn.wait().await;
            let backfill = backfill.as_ref();
            return write_lines((&self.engine, &self.writer), &session, sender, target, messages, backfill)
                .await;
        };
        let (engine, writer) = (Arc::clone(&self.engine), Arc::clone(&self.writer));
        let mut pack = MappedPack::new(engine, writer, mapping, sender, messages, backfill);
        pack.queue_all(turn, &AtomicBool::default()).await;
        Ok(pack.outcomes().await)
    }

    /// The parsed mapping of a source. `None` for line protocol.
    fn mapping(
        &self,
        metadata: &Metadata,
        source: &Integration,
        inbound: &Inbound,
    ) -> Result<Option<Arc<Mapping>>> {
        let Some(definition) = &inbound.mapping else { return Ok(None) };
        let mut all = self.mappings.lock();
        if let Some((_, known)) = all.get(&source.id).filter(|(revision, _)| *revision == source.revision) {
            return Ok(Some(Arc::clone(known)));
        }
        // This node may lack the time zone, which is not the fault of the messages.
        let time = time_rules(&inbound.options, self.engine.time_zone())?;
        let mapping = Mapping::new(
            inbound.database.clone(),
            definition.clone(),
            filters(source),
            Ok(time),
            &inbound.options,
        );
        let mapping = Arc::new(mapping);
        all.retain(|id, _| metadata.integration_by_id(*id).is_some());
        all.insert(source.id, (source.revision, Arc::clone(&mapping)));
        Ok(Some(mapping))
    }
}

impl fmt::Debug for SourceWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SourceWriter").finish_non_exhaustive()
    }
}

fn find(metadata: &Metadata, id: IntegrationId) -> Result<(&Arc<Integration>, &Inbound)> {
    let found = metadata.integration_by_id(id).and_then(|source| Some((source, source.inbound.as_ref()?)));
    found.ok_or_else(|| {
        Error::text(Code::IntegrationNotExist, format!("source does not exist: id={id}"))
            .hint("SHOW SOURCES lists them")
    })
}

/// The source, if it has at least this `revision` and its owner may write to its database.
fn authorize(
    metadata: &Metadata,
    id: IntegrationId,
    revision: u64,
) -> Result<(&Arc<Integration>, &Inbound, &User)> {
    let (source, inbound) = find(metadata, id)?;
    if source.revision < revision {
        return Err(Error::text(
            Code::Conflict,
            "this node has not received the source's latest settings yet",
        ));
    }
    check_source_database(&inbound.database)?;
    let owner = metadata.user(&source.owner).ok_or_else(|| Error::with(Code::UserNotExist, &source.owner))?;
    if !owner.enable {
        return Err(Error::with(Code::UserDisabled, &source.owner));
    }
    writable(metadata, &source.owner, &inbound.database)?;
    Ok((source, inbound, owner))
}

/// The topic filters of an MQTT source, without the prefix of a shared subscription.
fn filters(source: &Integration) -> Vec<Filter> {
    let configuration: Json = serde_json::from_str(&source.configuration.0).unwrap_or_default();
    let texts = configuration.pointer("/clientConfiguration/filters").and_then(list).unwrap_or_default();
    let parse = |text: &String| {
        let shared = text.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
        shared.map_or(text.as_str(), |(_, filter)| filter).parse().ok()
    };
    texts.iter().filter_map(parse).collect()
}
