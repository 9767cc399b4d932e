//! Admits the messages that a client publishes, and answers them.

use std::sync::Arc;

use model::mqtt::{Message, check_client_topic, is_system_topic};
use model::{Code, Error, Result};
use services::is_thingsboard_topic;

use super::{Effects, End, Now, Request, Session, Step, Unacknowledged, refusal_of};
use crate::device_api;
use crate::packet::{Ack, Alias, Publish, Reason, Refusal, Version};

impl Session {
    /// An error closes the connection.
    pub(super) fn publish(
        &mut self,
        Publish { ack, is_dup, alias, mut message, oversized_bytes }: Publish,
        now: Now,
        may_publish: &dyn Fn(&str) -> Result<()>,
        effects: &mut Effects,
    ) -> Result<Step, Refusal> {
        self.resolve_alias(alias, &mut message.topic)?;
        if matches!(ack, Ack::Pubrec(id) if self.unreleased.contains(&id)) {
            return Ok(Step::Answer(ack, None));
        }
        // This message had already arrived when the topic of the previous one was checked.
        let is_checked = effects.to_store.last().is_some_and(|previous| previous.topic == message.topic);
        if let Err(refusal) = self.admit(&message.topic, is_checked, now, may_publish) {
            effects.refuse(&message.topic, &refusal);
            if refusal.reason == Reason::NotAuthorized && is_thingsboard_topic(&message.topic) {
                effects.denied.push(message);
            }
            return if self.closes(ack, &refusal) {
                Err(refusal)
            } else {
                Ok(Step::Answer(ack, Some(refusal)))
            };
        }
        if is_system_topic(&message.topic) {
            self.await_release(ack)?;
            effects.ignored += 1;
            return Ok(Step::Answer(ack, None));
        }
        // Closing would make the client send it again for ever, ahead of all its other messages.
        if let Some(bytes) = oversized_bytes {
            let detail = format!("bytes={bytes} max_packet_bytes={}", self.settings.max_packet_bytes);
            let error = Error::with(Code::MqttTooLarge, detail).hint("send less, or raise max_packet_bytes");
            let refusal = Reason::PacketTooLarge.of(&error);
            effects.refuse(&message.topic, &refusal);
            effects.oversized.push((message, error));
            return Ok(Step::Answer(ack, Some(refusal)));
        }
        self.await_release(ack)?;
        device_api::keep_private(&mut message);
        let message = Arc::new(message);
        if device_api::is_request(&message, self.is_gateway) {
            return Ok(Step::Request(Request::Device { ack, message }));
        }
        if is_dup && let Some(id) = ack.id() {
            effects.resent.push((effects.to_store.len(), id));
        }
        effects.to_store.push(Arc::clone(&message));
        Ok(Step::Store(ack, message))
    }

    fn resolve_alias(&mut self, alias: Alias, topic: &mut String) -> Result<(), Refusal> {
        let alias = match alias {
            Alias::None => return Ok(()),
            Alias::Some(alias) => alias,
            // The packet may have changed any of them, and later messages must not go to the old topic.
            Alias::Unknown => {
                self.aliases.clear();
                return Ok(());
            }
        };
        let max = self.settings.topic_alias_max;
        if !(1..=max).contains(&alias) {
            return Err(Reason::InvalidAlias.because(format!("topic alias {alias}: topic_alias_max={max}")));
        }
        if topic.is_empty() {
            let unknown = || Reason::ProtocolError.because(format!("topic alias {alias} is not set"));
            topic.clone_from(self.aliases.get(&alias).ok_or_else(unknown)?);
        } else {
            self.aliases.insert(alias, topic.clone());
        }
        Ok(())
    }

    fn admit(
        &mut self,
        topic: &str,
        is_checked: bool,
        now: Now,
        may_publish: &dyn Fn(&str) -> Result<()>,
    ) -> Result<(), Refusal> {
        if self.rate.blocked_until(now.instant).is_some() {
            let text = format!("publishing too fast: client_rate={}", self.settings.client_rate);
            return Err(Reason::QuotaExceeded.of(&Error::with(Code::MqttLimit, text)));
        }
        self.rate.take(now.instant);
        if is_checked {
            return Ok(());
        }
        let valid = check_client_topic(topic).and_then(|()| self.settings.check_levels(topic));
        valid.map_err(|error| Reason::InvalidTopic.of(&error))?;
        if is_system_topic(topic) {
            return Ok(());
        }
        may_publish(topic).map_err(|error| {
            if error.may_retry() { Reason::Failed } else { Reason::NotAuthorized }.of(&error)
        })
    }

    /// Remembers the id of a QoS 2 message until its PUBREL.
    fn await_release(&mut self, ack: Ack) -> Result<(), Refusal> {
        let (Ack::Pubrec(id), max) = (ack, self.settings.receive_maximum) else { return Ok(()) };
        if self.output.version == Version::V5 && self.unreleased.len() >= max.into() {
            let text = format!("too many messages without PUBREL: receive_maximum={max}");
            return Err(Reason::ReceiveMaximumExceeded.because(text));
        }
        self.unreleased.insert(id);
        Ok(())
    }

    /// Whether a refused message closes the connection: no acknowledgement can report the refusal, or the client should
    /// send the message again. MQTT 5 clients discard a message after any acknowledgement, whatever its reason code.
    fn closes(&self, ack: Ack, refusal: &Refusal) -> bool {
        match refusal.reason {
            _ if self.output.version == Version::V5 && ack != Ack::None => refusal.is_transient,
            Reason::NotAuthorized => false,
            Reason::InvalidTopic => true,
            _ => ack != Ack::None,
        }
    }

    /// Answers a PUBLISH with the result of storing or executing it.
    pub fn answer(&mut self, ack: Ack, topic: &str, result: &Result<()>, effects: &mut Effects) {
        let refusal = result.as_ref().err().map(refusal_of);
        if let Some(refusal) = &refusal {
            effects.refuse(topic, refusal);
            self.forget(ack, refusal);
            if self.closes(ack, refusal) {
                self.abort(refusal.clone());
            }
        } else if let Ack::Pubrec(id) = ack
            && self.is_persistent
        {
            // Also without a PUBREC, because the client then sends the message again.
            effects.must_save |= self.received.insert(id);
        }
        if !self.is_silent {
            self.output.acknowledge(ack, refusal.as_ref());
        }
    }

    /// Notes a message that has just been answered, if the client will not learn of that and so may send it again.
    pub(super) fn note_unacknowledged(&mut self, ack: Ack, message: &Arc<Message>, is_stored: bool) {
        let has_left = match &self.end {
            Some(End::Lost) => true,
            Some(End::Closed(refusal)) => refusal.reason == Reason::TakenOver,
            Some(End::Disconnected) | None => false,
        };
        // The persistent session recognizes this one by its packet id.
        let is_saved = is_stored && self.is_persistent && matches!(ack, Ack::Pubrec(_));
        if let Some(id) = ack.id().filter(|_| (self.is_silent || has_left) && !is_saved) {
            self.unacknowledged.push(Unacknowledged { id, message: Arc::clone(message), is_stored });
        }
    }

    /// A failed QoS 2 message may be sent again, and its queued duplicates must not be confirmed.
    fn forget(&mut self, ack: Ack, refusal: &Refusal) {
        let Ack::Pubrec(id) = ack else { return };
        self.unreleased.remove(&id);
        for (step, _) in &mut self.steps {
            if matches!(step, Step::Answer(other, None) if *other == ack) {
                *step = Step::Answer(ack, Some(refusal.clone()));
            }
        }
    }
}
