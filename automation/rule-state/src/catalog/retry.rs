//! A queue's dead letters. A retry stores them in the queue's log, so they are processed like any other message.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::Session;
use futures::future::BoxFuture;
use model::dead_letter::{Content, DeadLetter, Verdict};
use model::integration::IntegrationId;
use model::rules::{EntityType, Message, Metadata, Originator, POST_TELEMETRY, Queue, Queued, Route, Uuid};
use model::{Code, Result};
use query::ast::Limit;
use serde::Deserialize;
use system_logs::{EventPage, Progress, Redelivered, Retry, read_queued};

use crate::service::RuleState;

/// The listed text of a letter.
#[derive(Deserialize)]
struct Listed {
    id: String,
    ts: i64,
    #[serde(rename = "type")]
    kind: String,
    originator: ListedOriginator,
    metadata: Metadata,
    data: String,
}

#[derive(Deserialize)]
struct ListedOriginator {
    #[serde(rename = "entityType")]
    entity: String,
    db: String,
    name: String,
}

impl RuleState {
    /// Puts the dead letters of a queue back into it.
    ///
    /// # Errors
    /// If the user is not root, the queue is missing, or the storage fails. No letter is lost then.
    #[inline(never)]
    pub fn retry_dead_letters<'a>(
        &'a self,
        session: &'a Session,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Retry>> {
        Box::pin(async move {
            let queue = self.administered_queue(session, name)?;
            let requeue = |letters| self.requeue(&queue, letters);
            self.logs.redeliver_dead_letters(IntegrationId(queue.id.0), Progress::Queued, &requeue).await
        })
    }

    /// A page of a queue's dead letters as JSON, newest first.
    ///
    /// # Errors
    /// If the user is not root, or the queue is missing.
    #[inline(never)]
    pub fn dead_letter_page<'a>(
        &'a self,
        session: &'a Session,
        name: &'a str,
        page: Limit,
    ) -> BoxFuture<'a, Result<EventPage>> {
        Box::pin(async move {
            let id = self.administered_queue(session, name)?.id;
            self.logs.dead_letter_page(IntegrationId(id.0), page).await
        })
    }

    fn requeue<'a>(
        &'a self,
        queue: &'a Queue,
        letters: Vec<DeadLetter>,
    ) -> BoxFuture<'a, Result<Redelivered>> {
        Box::pin(async move {
            let mut logged = self.find_in_log(queue, &letters).await?;
            let (mut writes, mut done) = (Vec::with_capacity(letters.len()), Redelivered::default());
            for letter in &letters {
                let queued = match &letter.content {
                    Content::Body(body) => Queued::decode(body).ok(),
                    Content::Text(_) if letter.topic == queue.log() => logged.remove(&letter.id),
                    Content::Text(text) => of_topic(queue, &letter.topic, text),
                };
                let Some(queued) = queued else {
                    done.verdicts.push((letter.id, Verdict::Incomplete));
                    continue;
                };
                match self.start_requeue(&queue.name, &queued).await {
                    Err(error) if error.code() == Code::RuleLimit => {
                        let error =
                            error.hint("an earlier release created this queue's log with a lower size limit");
                        done.verdicts.push((letter.id, letter.failed(0, &error)));
                    }
                    write => writes.push((letter.id, write?)),
                }
            }
            for (id, write) in writes {
                match write.finish(self).await {
                    Ok(()) => done.verdicts.push((id, Verdict::Delivered)),
                    Err(error) => done.failure = Some(error),
                }
            }
            self.sync_log(queue).await.map(|()| done)
        })
    }

    /// Otherwise a power loss could remove the messages, and keep the removal of their letters.
    async fn sync_log(&self, queue: &Queue) -> Result<()> {
        let (_, log) = self.logs.ensure_queue_log(&queue.name).await?;
        self.engine.sync_database(log.database).await.map(drop)
    }

    /// The text of a letter does not say at which node its message goes on, but the log still has the original. Returns
    /// them by the ids of their letters.
    async fn find_in_log(&self, queue: &Queue, letters: &[DeadLetter]) -> Result<BTreeMap<i64, Queued>> {
        let mut wanted: BTreeMap<Uuid, Vec<(i64, Message)>> = BTreeMap::new();
        for letter in letters {
            if let Content::Text(text) = &letter.content
                && letter.topic == queue.log()
                && let Some(message) = parse(text)
            {
                wanted.entry(message.id).or_default().push((letter.id, message));
            }
        }
        let mut found = BTreeMap::new();
        if wanted.is_empty() {
            return Ok(found);
        }
        let keys = Vec::from_iter(wanted.values().flatten().map(|(_, message)| message.originator.id()));
        let (_, log) = self.logs.ensure_queue_log(&queue.name).await?;
        read_queued(&self.engine, &log, &keys, 0, &mut |queued| {
            for (id, message) in wanted.get(&queued.message.id).into_iter().flatten() {
                // A message that passes several checkpoints is stored at each. The last one has not led further.
                if message.data == queued.message.data && message.metadata == queued.message.metadata {
                    found.insert(*id, queued.clone());
                }
            }
        })
        .await?;
        Ok(found)
    }
}

/// The message of a bound topic, from the text of its letter.
fn of_topic(queue: &Queue, topic: &str, text: &str) -> Option<Queued> {
    let message = parse(text)?;
    let binding = queue.bindings.iter().find(|binding| binding.topic == topic);
    let is_row = *message.kind == *binding.map_or(POST_TELEMETRY, |binding| &binding.kind);
    let is_stored = is_row && message.originator.entity == EntityType::Device;
    Some(Queued { message: Message { is_stored, ..message }, route: Route::default() })
}

/// `None` if the text was cut, or holds only the data of a message.
fn parse(text: &str) -> Option<Message> {
    let Listed { id, ts, kind, originator, metadata, data } = serde_json::from_str(text).ok()?;
    let originator = Originator {
        entity: EntityType::ALL.into_iter().find(|entity| entity.name() == originator.entity)?,
        database: originator.db,
        name: originator.name,
        stable: metadata.get("deviceType").unwrap_or_default().to_owned(),
    };
    Some(Message {
        id: id.parse().ok()?,
        ts_ns: ts.checked_mul(1_000_000)?,
        kind: kind.into(),
        originator: Arc::new(originator),
        data: data.into(),
        metadata,
        is_stored: false,
    })
}
