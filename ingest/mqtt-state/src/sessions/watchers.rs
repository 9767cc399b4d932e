//! The processes whose connections hold sessions of a vgroup, and the news that wait for each.

use std::collections::BTreeMap;
use std::time::Duration;

use super::format::ConnectionId;
use super::protocol::{Event, News, WATCH_TIMEOUT};

/// The period of [`Watchers::tick`]. Silence is counted in ticks, so that neither a clock nor a stall ends connections.
pub(super) const TICK: Duration = Duration::from_millis(500);
/// The longest silence of a process that is alive.
const ALIVE_TICKS: u128 = WATCH_TIMEOUT.as_millis() / TICK.as_millis() + 2;
/// After this many silent ticks, a process's connections count as ended. It is longer than a search for the leader.
const LOST_TICKS: u128 = ALIVE_TICKS + 30;

#[derive(Debug)]
pub(super) struct Watchers {
    by_process: BTreeMap<u64, Watcher>,
    last_cursor: u64,
}

#[derive(Debug, Default)]
struct Watcher {
    /// The cursor of the last answer. A watch with another cursor has missed that answer.
    cursor: Option<u64>,
    /// The latest undelivered event, by the number of the connection.
    events: BTreeMap<u64, Event>,
    silent_ticks: u128,
}

impl Watchers {
    /// `seed` is random, so that the cursors of an earlier owner do not match.
    pub const fn new(seed: u64) -> Self {
        Self { by_process: BTreeMap::new(), last_cursor: seed }
    }

    /// Waits for a process that had connections under the previous owner.
    pub fn expect(&mut self, process: u64) {
        let silent = || Watcher { silent_ticks: ALIVE_TICKS + 1, ..Watcher::default() };
        self.by_process.entry(process).or_insert_with(silent);
    }

    pub fn mark_alive(&mut self, process: u64) {
        self.by_process.entry(process).or_default().silent_ticks = 0;
    }

    pub fn is_alive(&self, process: u64) -> bool {
        self.by_process.get(&process).is_some_and(|watcher| watcher.silent_ticks <= ALIVE_TICKS)
    }

    pub fn notify(&mut self, connection: ConnectionId, event: Event) {
        let Some(watcher) = self.by_process.get_mut(&connection.process) else { return };
        let known = watcher.events.entry(connection.number).or_insert(event);
        if let Event::Messages(_) = known {
            *known = event;
        }
    }

    /// Returns the cursor of a new series of watches.
    pub fn restart(&mut self, process: u64) -> u64 {
        self.last_cursor = self.last_cursor.wrapping_add(1);
        let watcher = self.by_process.entry(process).or_default();
        (watcher.cursor, watcher.silent_ticks) = (Some(self.last_cursor), 0);
        self.last_cursor
    }

    /// Takes the events for the connections of `process`. `None` while there are none.
    pub fn take_news(&mut self, process: u64, cursor: u64) -> Option<News> {
        let watcher = self.by_process.get_mut(&process).filter(|watcher| watcher.cursor == Some(cursor));
        let Some(watcher) = watcher else { return Some(News::Restart) };
        watcher.silent_ticks = 0;
        if watcher.events.is_empty() {
            return None;
        }
        let events = Vec::from_iter(std::mem::take(&mut watcher.events));
        Some(News::Events { cursor: self.restart(process), events })
    }

    /// Forgets the processes that have been silent for too long, and returns them.
    pub fn tick(&mut self) -> Vec<u64> {
        self.by_process.values_mut().for_each(|watcher| watcher.silent_ticks += 1);
        let lost = self.by_process.extract_if(.., |_, watcher| watcher.silent_ticks > LOST_TICKS);
        Vec::from_iter(lost.map(|(process, _)| process))
    }
}
