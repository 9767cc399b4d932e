//! Consumers that relay messages to a remote client, possibly in several parts.
//!
//! `poll` returning a message does not mean that the client has it. Until the next `poll`, manual, automatic and
//! hand-over commits of its vgroup stop at the offset that the relay has confirmed.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::Result;
use proto::subscription::SubscriptionService;
use proto::v1;

use super::settings::ConsumerSettings;
use super::state::State;
use super::{Consumer, Message};

/// For the server's protocol adapters. Not part of the SDK's stable interface.
#[doc(hidden)]
impl Consumer {
    /// Like [`Self::in_process`], for a client on `host`. Poll only when the client has all of the last message.
    pub fn for_relay(
        service: Arc<dyn SubscriptionService>,
        settings: ConsumerSettings,
        host: String,
    ) -> Result<Self> {
        let consumer = Self::in_process(service, settings)?;
        consumer.shared.state.lock().relay_host = Some(host);
        Ok(consumer)
    }

    /// Records that the client has received the versions before `offset` of `message`, the last one polled.
    pub fn confirm(&self, message: &Message, offset: i64) {
        if let Some(limit) = self.shared.state.lock().commit_limit(message) {
            // The position may be past the message, after records that the topic filters out.
            *limit = if offset < message.next() { offset } else { i64::MAX };
        }
    }

    /// Whether the last polled message should still be delivered. False after a seek, or the loss of its vgroup.
    #[must_use]
    pub fn is_relaying(&self, message: &Message) -> bool {
        self.shared.state.lock().commit_limit(message).is_some()
    }

    /// Counts as a poll for `max.poll.interval.ms` and automatic commits, but stays with the current message.
    pub fn keep_polling(&self) {
        let due = self.shared.state.lock().count_poll(self.shared.now());
        self.commit_automatically(due);
    }

    /// For a client that commits automatically by itself: the group's start becomes its offset. Call it before subscribing.
    pub fn keep_start(&self) {
        self.shared.state.lock().settings.commits_start = true;
    }

    /// Closes the consumer and leaves the group without a commit, because the client is gone. The group keeps its start.
    pub fn abandon(&self) -> BoxFuture<'_, Result<()>> {
        self.leave_without_commit(true)
    }

    /// Like [`Self::abandon`], for a client that has closed its connection in an orderly way. That is like [`Self::close`].
    pub fn abandon_in_order(&self) -> BoxFuture<'_, Result<()>> {
        self.leave_without_commit(false)
    }

    #[inline(never)]
    fn leave_without_commit(&self, is_abandoned: bool) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let _one_at_a_time = self.membership.lock().await;
            self.shared.state.lock().leaving();
            if let Some(driver) = self.stop_driver() {
                let _ = driver.await;
            }
            self.shared.send_last_heartbeat().await;
            self.shared.state.lock().close();
            self.shared.changed.notify_waiters();
            let request = v1::SubscribeRequest { is_abandoned, ..self.shared.subscription(Vec::new()) };
            self.shared.retrying(|| self.shared.service.subscribe(request.clone())).await
        })
    }
}

impl State {
    fn commit_limit(&mut self, message: &Message) -> Option<&mut i64> {
        self.vgroups.get_mut(&message.key).filter(|entry| entry.epoch == message.epoch)?.commit_limit.as_mut()
    }
}
