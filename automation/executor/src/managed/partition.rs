//! The undelivered items of one partition: cuts them into packs and derives the offset to commit. It does no I/O.

use std::collections::VecDeque;

use crate::work::{Items, Work};

/// A partition is paused when it holds this many bytes and two packs. It is always paused at the bytes of one pack.
const QUEUED_BYTES_ENOUGH: usize = 4 << 20;
/// What a queued message takes besides its values and runs.
const MESSAGE_OVERHEAD_BYTES: usize = 2 << 10;

/// The size of a pack.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) pack_items_max: usize,
    pub(crate) pack_bytes_max: usize,
    /// Whether a pack exceeds both limits to end with a whole WAL record.
    pub(crate) is_whole_records: bool,
}

/// A pack's items, and the offset to commit once all are settled.
#[derive(Debug)]
pub(super) struct Cut<I> {
    pub(super) items: Vec<I>,
    pub(super) offset: u64,
    /// The offset of the previous pack, which need not be committed again.
    pub(super) committed: Option<u64>,
}

struct Queued<I> {
    /// Never empty.
    runs: VecDeque<I>,
    bytes: usize,
}

/// One partition's queue. At most one of its packs is running.
pub(super) struct Partition<I> {
    limits: Limits,
    messages: VecDeque<Queued<I>>,
    items: usize,
    bytes: usize,
    /// The position after the last message.
    received: u64,
    /// The offset of the last pack.
    offset: u64,
    /// The version of the last item that went into a pack.
    last_version: Option<u64>,
    /// Whether the last pack had items. The commit of one without is not retried.
    is_committed: bool,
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
            is_committed: false,
            is_running: false,
        }
    }

    /// Queues a message that ends at `next`.
    pub(super) fn push(&mut self, Items { runs, bytes }: Items<I>, next: u64) {
        if !runs.is_empty() {
            let bytes = bytes + runs.len() * size_of::<I>() + MESSAGE_OVERHEAD_BYTES;
            self.items += runs.iter().map(Work::count).sum::<usize>();
            self.bytes += bytes;
            self.messages.push_back(Queued { runs: runs.into(), bytes });
        }
        self.pass(next);
    }

    /// Notes that there is nothing more to deliver before `next`.
    pub(super) fn pass(&mut self, next: u64) {
        self.received = self.received.max(next);
    }

    /// Starts the next pack, unless one is running or there is nothing to do. A pack without items only moves the offset.
    ///
    /// With `is_ending`, it only finishes the current record, because an offset cannot point into one.
    pub(super) fn cut(&mut self, is_ending: bool) -> Option<Cut<I>> {
        if self.is_running {
            return None;
        }
        let (mut items, mut bytes) = (Vec::with_capacity(self.items.min(self.limits.pack_items_max)), 0);
        while let Some(version) = self.next_version() {
            let is_in_record = Some(version) == self.last_version;
            let is_full = items.len() >= self.limits.pack_items_max || bytes >= self.limits.pack_bytes_max;
            let ends =
                if is_in_record { is_full && !self.limits.is_whole_records } else { is_full || is_ending };
            if ends {
                break;
            }
            let Some(item) = self.pop() else { break };
            bytes += item.bytes();
            self.last_version = Some(version);
            items.push(item);
        }
        // If the pack ends inside a record, this is that record's version, so a restart reads the whole record again.
        let offset = self.next_version().unwrap_or(self.received);
        if items.is_empty() && (offset <= self.offset || !self.messages.is_empty()) {
            return None;
        }
        let committed = self.is_committed.then_some(self.offset);
        (self.offset, self.is_committed, self.is_running) = (offset, !items.is_empty(), true);
        Some(Cut { items, offset, committed })
    }

    /// The running pack is settled.
    pub(super) const fn finish_pack(&mut self) {
        self.is_running = false;
    }

    pub(super) const fn received(&self) -> u64 {
        self.received
    }

    pub(super) const fn is_running(&self) -> bool {
        self.is_running
    }

    pub(super) fn is_idle(&self) -> bool {
        !self.is_running && self.messages.is_empty()
    }

    /// Whether it has items, and the next pack could take more.
    pub(super) const fn has_partial_pack(&self) -> bool {
        self.items > 0 && self.items < self.limits.pack_items_max && !self.is_full()
    }

    pub(super) const fn has_items(&self) -> bool {
        self.items > 0
    }

    /// Whether reading must pause.
    pub(super) const fn is_full(&self) -> bool {
        self.exceeds(1)
    }

    /// Whether reading may resume.
    pub(super) fn has_room(&self) -> bool {
        self.messages.is_empty() || !self.exceeds(4)
    }

    const fn exceeds(&self, divisor: usize) -> bool {
        self.bytes >= self.limits.pack_bytes_max / divisor
            || (self.bytes >= QUEUED_BYTES_ENOUGH / divisor && self.items / 2 >= self.limits.pack_items_max)
    }

    fn next_version(&self) -> Option<u64> {
        self.messages.front()?.runs.front().map(Work::version)
    }

    fn pop(&mut self) -> Option<I> {
        let message = self.messages.front_mut()?;
        let item = message.runs.front_mut()?.split_first().or_else(|| message.runs.pop_front())?;
        self.items -= 1;
        if message.runs.is_empty() {
            self.bytes -= message.bytes;
            self.messages.pop_front();
        }
        Some(item)
    }
}
