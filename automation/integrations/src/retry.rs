//! RETRY DEAD LETTERS for integrations and sources, and the executors' part in it.

use std::collections::BTreeSet;

use engine::Session;
use engine::service::Backfill;
use futures::future::BoxFuture;
use mnode::IntegrationChange;
use model::dead_letter::{Content, DeadLetter, RetryCall, RetryPage, TopicShape, Verdict, push_source};
use model::integration::{Integration, IntegrationId};
use model::source_pack::{Messages, Outcome};
use model::{Code, Result};
use system_logs::{Progress, Redelivered, Retry};

use crate::service::Integrations;

/// How often the restart is tried while other statements change the integration.
const RESTARTS_MAX: u32 = 5;

impl Integrations {
    /// Sends the dead letters of an integration or a source again. A source's are written before this returns.
    ///
    /// # Errors
    /// If it is missing or another user's, or the storage fails. No letter is lost then.
    #[inline(never)]
    pub fn retry_dead_letters<'a>(
        &'a self,
        session: &'a Session,
        id: IntegrationId,
    ) -> BoxFuture<'a, Result<Retry>> {
        Box::pin(async move {
            session.check_open()?;
            if self.own_integration_by_id(session, id)?.inbound.is_some() {
                let backfill = Backfill::default();
                let write = |letters| self.write_letters(id, letters, backfill.clone());
                return self.logs.redeliver_dead_letters(id, Progress::Stored, &write).await;
            }
            let retry = self.logs.mark_dead_letters(id, Progress::Sending).await?;
            let is_enabled = retry.retried == 0 || self.restart_for_retry(session, id).await?;
            Ok(if is_enabled { retry } else { Retry { progress: Progress::Waiting, ..retry } })
        })
    }

    /// An executor looks for marked letters whenever it starts an integration. Returns false if it is disabled.
    async fn restart_for_retry(&self, session: &Session, id: IntegrationId) -> Result<bool> {
        let mut attempts = 1;
        loop {
            let stored = self.own_integration_by_id(session, id)?;
            if stored.disabled_ms.is_some() {
                return Ok(false);
            }
            let unchanged = IntegrationChange::Update(Box::new(Integration::clone(&stored)));
            match self.change_integration(session, id, unchanged, "RETRY").await {
                Err(error) if error.code() == Code::Conflict && attempts < RESTARTS_MAX => attempts += 1,
                restarted => return restarted.map(|()| true),
            }
        }
    }

    fn write_letters(
        &self,
        id: IntegrationId,
        letters: Vec<DeadLetter>,
        backfill: Backfill,
    ) -> BoxFuture<'_, Result<Redelivered>> {
        Box::pin(async move {
            let (mut messages, mut verdicts) = (Messages::default(), Vec::new());
            let mut sent: Vec<&DeadLetter> = Vec::new();
            for letter in &letters {
                match &letter.content {
                    Content::Body(body) if push_source(body, &mut messages).is_ok() => sent.push(letter),
                    _ => verdicts.push((letter.id, Verdict::Incomplete)),
                }
            }
            let backfill = backfill.next_page(sent.iter().map(|letter| letter.id).collect());
            let outcomes = self.sources_writer.write_again(id, messages, backfill).await?;
            let mut failure = None;
            for (letter, outcome) in sent.into_iter().zip(outcomes) {
                match outcome {
                    Outcome::Stored => verdicts.push((letter.id, Verdict::Delivered)),
                    Outcome::Refused(error) => verdicts.push((letter.id, letter.failed(1, &error))),
                    Outcome::Failed(error) => failure = Some(error),
                }
            }
            Ok(Redelivered { verdicts, failure })
        })
    }

    /// Answers an executor, whose session has been checked.
    pub(crate) async fn answer_retry(&self, call: RetryCall) -> Result<RetryPage> {
        match call {
            RetryCall::Settle { integration, verdicts } => {
                self.logs.settle_dead_letters(integration, &verdicts).await.map(|()| RetryPage::default())
            }
            RetryCall::Take { integration, service_id, after } => {
                if !self.is_retried_by(integration, &service_id).await? {
                    let is_elsewhere = self.logs.count_retrying_letters(integration).await? > 0;
                    return Ok(RetryPage { is_elsewhere, ..RetryPage::default() });
                }
                let letters = self.logs.marked_dead_letters(integration, after).await?;
                Ok(RetryPage { topics: self.topic_shapes(&letters), letters, is_elsewhere: false })
            }
        }
    }

    /// Of the executors that share a spread integration, the first one sends its letters.
    async fn is_retried_by(&self, id: IntegrationId, service_id: &str) -> Result<bool> {
        let spread = self.engine.metadata().integration_by_id(id).filter(|it| it.is_spread).map(|it| it.sink);
        let Some(sink) = spread else { return Ok(true) };
        let executors = self.engine.mnode().executors().await?;
        let first = executors.executors.iter().find(|executor| executor.types.contains(&sink));
        Ok(first.is_some_and(|first| first.service_id == service_id))
    }

    fn topic_shapes(&self, letters: &[DeadLetter]) -> Vec<TopicShape> {
        let metadata = self.engine.metadata();
        let shape = |name: &String| {
            let topic = metadata.catalog().topic(name).ok()?;
            Some(TopicShape {
                name: name.clone(),
                database: topic.database_name.clone(),
                precision: metadata.catalog().database(&topic.database_name).ok()?.info.options.precision,
                schema_json: topic.schema_json.clone(),
            })
        };
        let texts = letters.iter().filter(|letter| matches!(letter.content, Content::Text(_)));
        BTreeSet::from_iter(texts.map(|letter| &letter.topic)).into_iter().filter_map(shape).collect()
    }
}
