//! The undelivered items of one partition: cuts them into packs and derives the offset to commit. It does no I/O.

use std::collections::{BTreeMap, VecDeque};
use std::iter::Peekable;

use super::{Items, Work};

/// A partition is paused when it holds this many items, this many messages, or the bytes of one pack.
const QUEUED_ITEMS_MAX: usize = 8_192;
const QUEUED_MESSAGES_MAX: usize = 1_024;

/// The size of a pack.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) pack_items_max: usize,
    pub(crate) pack_bytes_max: usize,
}

/// A pack's items, and the offset to commit once all are settled.
#[derive(Debug)]
pub(super) struct Cut<I> {
    pub(super) items: Vec<I>,
    pub(super) offset: u64,
}

/// One partition's queue. At most one of its packs is running.
pub(super) struct Partition<I> {
    limits: Limits,
    /// The remaining items of each message.
    messages: VecDeque<Peekable<Items<I>>>,
    items: usize,
    bytes: usize,
    /// The position after the last message.
    received: u64,
    /// The offset of the last pack.
    offset: u64,
    /// The version of the last item that went into a pack.
    last_version: Option<u64>,
    /// The highest version of each originator that has unsettled items. It may hold some settled ones too.
    originators: BTreeMap<String, u64>,
    is_running: bool,
}

impl<I: Work> Partition<I> {
    pub(super) const fn new(limits: Limits) -> Self {
        Self {
            limits,
            messages: VecDeque::new(),
            items: 0,
            bytes: 0,
            received: 0,
            offset: 0,
            last_version: None,
            originators: BTreeMap::new(),
            is_running: false,
        }
    }

    /// Queues a message that ends at `next`. `items` is called twice, so that the items need not be kept in memory.
    pub(super) fn push(&mut self, items: impl Fn() -> Items<I>, next: u64) {
        let before = self.items;
        for item in items() {
            self.items += 1;
            self.bytes = self.bytes.saturating_add(item.bytes());
            let Some(originator) = item.originator() else { continue };
            match self.originators.get_mut(originator) {
                Some(version) => *version = item.version(),
                None => drop(self.originators.insert(originator.to_owned(), item.version())),
            }
        }
        if self.items > before {
            self.messages.push_back(items().peekable());
        }
        self.pass(next);
    }

    /// Notes that there is nothing more to deliver before `next`.
    pub(super) fn pass(&mut self, next: u64) {
        self.received = self.received.max(next);
    }

    /// Starts the next pack, unless one is running or there is nothing to do. It ends before the first item for which
    /// `must_wait` is true. A pack without items only moves the offset.
    pub(super) fn cut(&mut self, must_wait: impl Fn(&I) -> bool) -> Option<Cut<I>> {
        if self.is_running {
            return None;
        }
        let (mut items, mut bytes) = (Vec::new(), 0_usize);
        while items.len() < self.limits.pack_items_max && bytes < self.limits.pack_bytes_max {
            let Some(message) = self.messages.front_mut() else { break };
            let Some(item) = message.next_if(|item| !must_wait(item)) else { break };
            if message.peek().is_none() {
                self.messages.pop_front();
            }
            bytes = bytes.saturating_add(item.bytes());
            self.last_version = Some(item.version());
            items.push(item);
        }
        self.items = self.items.saturating_sub(items.len());
        self.bytes = self.bytes.saturating_sub(bytes);
        // If the pack ends inside a record, this is that record's version, so a restart reads the whole record again.
        let offset = self.messages.front_mut().and_then(Peekable::peek).map_or(self.received, Work::version);
        if items.is_empty() && (offset <= self.offset || !self.messages.is_empty()) {
            return None;
        }
        self.offset = offset;
        self.is_running = true;
        Some(Cut { items, offset })
    }

    /// The running pack is settled and committed.
    pub(super) fn finish_pack(&mut self) {
        self.is_running = false;
        if self.messages.is_empty() {
            self.originators.clear();
        } else if self.originators.len() > 2 * self.items {
            self.originators.retain(|_, version| *version >= self.offset);
        }
    }

    /// Whether an item of `originator` may be unsettled.
    pub(super) fn holds(&self, originator: &str) -> bool {
        self.originators.contains_key(originator)
    }

    pub(super) const fn received(&self) -> u64 {
        self.received
    }

    pub(super) const fn last_version(&self) -> Option<u64> {
        self.last_version
    }

    pub(super) fn is_idle(&self) -> bool {
        !self.is_running && self.messages.is_empty()
    }

    /// Whether reading must pause.
    pub(super) fn is_full(&self) -> bool {
        self.exceeds(1)
    }

    /// Whether reading may resume.
    pub(super) fn has_room(&self) -> bool {
        self.messages.is_empty() || !self.exceeds(4)
    }

    fn exceeds(&self, divisor: usize) -> bool {
        self.items >= QUEUED_ITEMS_MAX / divisor
            || self.messages.len() >= QUEUED_MESSAGES_MAX / divisor
            || self.bytes >= self.limits.pack_bytes_max / divisor
    }
}
