//! Sends messages as e-mail, with one digest for a burst. The `send email` node shares `message` and `smtp`.

mod config;
mod digest;
pub(crate) mod message;
pub(crate) mod smtp;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use lettre::message::SinglePart;
use model::{Code, Error, Result};
use parking_lot::Mutex;

pub(crate) use self::config::EmailConfig;
use self::config::{BODY_KEY, SUBJECT_KEY};
use self::digest::{Entry, digest};
use self::message::Email;
use self::smtp::{Failure, Mailer};
use super::interface::Sink;
use crate::item::Item;
use crate::pack::{Batching, Results};
use crate::sink_context::OpenContext;
use crate::template::Renderer;
use crate::work::PartitionId;

const DIGEST_MESSAGES_MAX: usize = 1000;

pub(super) struct EmailSink {
    config: EmailConfig,
    renderer: Renderer,
    mailer: Arc<Mailer>,
    /// One e-mail is sent at a time, because mail servers limit the connections of a client.
    turn: tokio::sync::Mutex<()>,
    /// Names the recipients who have missed an e-mail that the others got.
    loss: Mutex<Option<Error>>,
}

impl EmailSink {
    pub(super) fn open(config: &EmailConfig, context: &OpenContext<'_>) -> Result<Self> {
        Ok(Self {
            config: config.clone(),
            renderer: Renderer::new(config.is_missing_empty, context),
            mailer: Arc::new(Mailer::open(config.server.clone(), context.settings)?),
            turn: tokio::sync::Mutex::default(),
            loss: Mutex::default(),
        })
    }

    /// Sends one e-mail for the items that fit the templates. The others fail by themselves.
    async fn deliver(&self, items: &[Item], results: &Results) -> Result<(), Failure> {
        let entries = items.iter().enumerate().filter_map(|(index, item)| {
            self.entry(item).map_err(|error| results.set(index, Err(error))).ok()
        });
        let Some(digest) = digest(&Vec::from_iter(entries)) else { return Ok(()) };
        let rejected = Arc::clone(&self.mailer).send(self.email(&digest.subject, digest.text)?).await?;
        if let Some(problem) = refused_recipients(&rejected) {
            *self.loss.lock() =
                Some(self.config.server.failed(problem).hint("correct the addresses in recipients"));
        }
        Ok(())
    }

    fn entry(&self, item: &Item) -> Result<Entry> {
        let scope = self.renderer.scope(Some(item));
        Ok(Entry {
            subject: scope.render(&SUBJECT_KEY, &self.config.subject)?,
            text: scope.render(&BODY_KEY, &self.config.body)?,
        })
    }

    fn email(&self, subject: &str, text: String) -> Result<Email> {
        #[expect(clippy::disallowed_methods, reason = "an e-mail has the time of its sending")]
        let now = chrono::Utc::now();
        let id = format!("{:032x}", rand::random_range(0..=u128::MAX));
        let builder = message::builder(id, now.into(), self.config.sender.clone(), subject);
        let builder =
            self.config.recipients.iter().fold(builder, |builder, mailbox| builder.to(mailbox.clone()));
        builder.singlepart(SinglePart::plain(text)).map(|built| Email::of(&built)).map_err(Error::internal)
    }
}

#[async_trait]
impl Sink for EmailSink {
    fn batching(&self) -> Batching {
        Batching::Requests(if self.config.digest_gap.is_zero() { 1 } else { DIGEST_MESSAGES_MAX })
    }

    fn burst_gap(&self) -> Duration {
        self.config.digest_gap
    }

    async fn send(&self, items: &[Item], results: &Results) {
        let _turn = results.queued(self.turn.lock()).await;
        let result = self.deliver(items, results).await;
        // Another attempt cannot help a message that does not fit the templates either.
        if result.as_ref().err().is_none_or(|failure| failure.is_permanent) {
            results.refuse();
        }
        results.set_rest(&result.map_err(|failure| failure.error));
    }

    fn take_loss(&self, _partition: &PartitionId) -> Option<Error> {
        self.loss.lock().take()
    }

    /// Logs in and names the sender and the recipients, but sends nothing.
    async fn check(&self) -> Result<Vec<String>> {
        let envelope = self.email("", String::new())?.envelope;
        let rejected =
            Arc::clone(&self.mailer).check(envelope).await.map_err(|Failure { error, .. }| {
                let detail =
                    error.message().strip_prefix(Code::DeliveryFailed.message()).unwrap_or(error.message());
                Error::with(Code::ConnectionCheck, detail.trim_start_matches([':', ' ']))
                    .hint(error.help().to_owned())
            })?;
        Ok(Vec::from_iter(refused_recipients(&rejected)))
    }
}

fn refused_recipients(rejected: &[String]) -> Option<String> {
    (!rejected.is_empty()).then(|| format!("the mail server refuses the recipients {}", rejected.join(", ")))
}
