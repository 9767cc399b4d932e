//! Tracks which rows the client has received.
//!
//! A poll reply only announces a part of a message. The client has received it once it fetches the part, commits it by
//! id, or polls past it. Only then is the part confirmed to the consumer, which commits nothing beyond that.

use client::{Consumer, Message, MessageKind};
use engine::{ClientAccount, Reservation};
use model::Result;
use serde_json::json;

use super::split::{Format, Part, Splitter};
use crate::ws::reply::Reply;
use crate::ws::request::protocol_error;

const IDLE_BYTES_MAX: usize = 16 << 10;

pub(super) struct Delivery {
    format: Format,
    account: ClientAccount,
    last_id: u64,
    /// The last announced part.
    held: Option<Held>,
    /// The consumer's current message, until the client has polled past all of it.
    rest: Option<Splitter>,
}

pub(super) struct Held {
    pub part: Part,
    pub is_received: bool,
    /// How many blocks `fetch` has announced.
    pub blocks_announced: usize,
    /// The client has polled past it.
    is_passed: bool,
    was_repeated: bool,
    _memory: Reservation,
}

impl Delivery {
    pub fn new(format: Format, account: ClientAccount) -> Self {
        Self { format, account, last_id: 0, held: None, rest: None }
    }

    /// Answers a poll from the current message, or returns `None` if the consumer has to be polled. `seen` is the last
    /// id that the client received, if it says so.
    pub fn poll(&mut self, consumer: &Consumer, seen: Option<u64>) -> Result<Option<Reply>> {
        self.rest.take_if(|rest| !consumer.is_relaying(&rest.message));
        if let Some(held) = self.held.as_mut().filter(|held| !held.is_passed) {
            if self.rest.is_some() && seen.is_some_and(|seen| held.was_lost(self.last_id, seen)) {
                (held.was_repeated, held.is_received, held.blocks_announced) = (true, false, 0);
                consumer.keep_polling();
                return Ok(Some(announcement(self.last_id, &held.part)));
            }
            consumer.confirm(&held.part.message, held.part.next);
            held.is_passed = true;
        }
        if self.rest.is_some() {
            consumer.keep_polling();
        }
        if self.account.is_scarce() {
            self.trim();
        }
        self.announce_next()
    }

    /// Announces the first part of a message, unless the message is empty.
    pub fn start(&mut self, consumer: &Consumer, message: Message) -> Result<Option<Reply>> {
        self.keep(consumer, message);
        self.announce_next()
    }

    /// Keeps a message for the next poll.
    pub fn keep(&mut self, consumer: &Consumer, message: Message) {
        // A seek may have overtaken the message.
        self.rest = consumer.is_relaying(&message).then(|| Splitter::new(message, self.format));
    }

    fn announce_next(&mut self) -> Result<Option<Reply>> {
        let Some(part) = self.rest.as_mut().map_or(Ok(None), Splitter::next_part)? else {
            self.rest = None;
            return Ok(None);
        };
        self.last_id += 1;
        let reply = announcement(self.last_id, &part);
        self.held = Some(Held {
            _memory: self.account.charge(part.payload.len()),
            part,
            is_received: false,
            blocks_announced: 0,
            is_passed: false,
            was_repeated: false,
        });
        Ok(Some(reply))
    }

    /// Calls `access` with the part `id`, and confirms the part if that marks it as received.
    pub fn with_part<T>(
        &mut self,
        consumer: &Consumer,
        id: u64,
        access: impl FnOnce(&mut Held) -> T,
    ) -> Result<T> {
        let held = self.held.as_mut().ok_or_else(|| protocol_error("message has been freed"))?;
        if id != self.last_id {
            let message = format!("message ID is not equal: message_id={id} current={}", self.last_id);
            return Err(protocol_error(message).hint("read a message before polling the next one"));
        }
        let result = access(held);
        if held.is_received && !held.is_passed {
            consumer.confirm(&held.part.message, held.part.next);
        }
        Ok(result)
    }

    /// The client's position, which trails the consumer's while parts of a message are undelivered.
    pub fn position(&self, consumer: &Consumer, topic: &str, vgroup: u32) -> Result<i64> {
        let is_current = |message: &Message| {
            (message.topic(), message.vgroup()) == (topic, vgroup) && consumer.is_relaying(message)
        };
        let position = consumer.position(topic, vgroup)?;
        let rest = self.rest.as_ref().filter(|rest| is_current(&rest.message));
        Ok(rest.and_then(Splitter::resume_at).unwrap_or(position))
    }

    /// Frees a large part that the client has fetched and polled past, so that idle consumers hold little memory.
    ///
    /// While memory is scarce, it frees any passed part, because the reader waits until the part's message is freed.
    pub fn trim(&mut self) {
        let is_spent = |held: &Held| held.is_received && held.part.payload.len() > IDLE_BYTES_MAX;
        self.held.take_if(|held| held.is_passed && (is_spent(held) || self.account.is_scarce()));
    }

    pub fn clear(&mut self) {
        (self.held, self.rest) = (None, None);
    }
}

impl Held {
    /// The Node connector never records the id of a metadata message, so only unfetched data is repeated indefinitely.
    fn was_lost(&self, id: u64, seen: u64) -> bool {
        let is_unfetched_data = !self.is_received && self.part.kind() == MessageKind::Data;
        seen != id && (is_unfetched_data || (seen == id - 1 && !self.was_repeated))
    }
}

fn announcement(id: u64, part: &Part) -> Reply {
    Reply::from(json!({
        "have_message": true,
        "topic": part.message.topic(),
        "database": part.message.database(),
        "vgroup_id": part.message.vgroup(),
        "message_type": part.kind().number(),
        "message_id": id,
        "offset": if part.message.is_snapshot() { part.message.offset() } else { part.next },
    }))
}

pub(super) fn no_message() -> Reply {
    Reply::from(json!({
        "have_message": false, "topic": "", "database": "", "vgroup_id": 0,
        "message_type": 0, "message_id": 0, "offset": 0,
    }))
}
