//! Who is woken by what. Called while the state is locked, so it takes short locks of its own only; nothing here ever
//! locks the state.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{ConsumerId, Error, Result};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::coordinator::Coordinator;
use crate::state::Event;

/// Errors of statements kept for those that wait for them.
const ERRORS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Notices {
    is_replicated: bool,
    /// The term that `coordinator` belongs to, or `None` on a replica that does not lead. Locked before it.
    term: Mutex<Option<u64>>,
    pub(super) coordinator: Mutex<Coordinator>,
    /// Work for the driver: an intent, a pending assignment, changed membership.
    pub(super) wake: Notify,
    membership: AtomicBool,
    /// Raised when a statement, a removal of groups or a term ends, or the catalogue, users or settings change.
    changed: watch::Sender<u64>,
    consumers: Mutex<BTreeMap<ConsumerId, watch::Sender<()>>>,
    errors: Mutex<BTreeMap<u64, Error>>,
}

impl Notices {
    pub(super) fn new(is_replicated: bool) -> Self {
        Self {
            is_replicated,
            term: Mutex::default(),
            coordinator: Mutex::default(),
            wake: Notify::new(),
            membership: AtomicBool::new(false),
            changed: watch::Sender::new(0),
            consumers: Mutex::default(),
            errors: Mutex::default(),
        }
    }

    /// Reads the term in which this node leads, and replaces the coordinator if that has changed. A new coordinator gives
    /// every consumer a full session timeout.
    pub(super) fn follow_term(&self, serving_term: impl FnOnce() -> Result<u64>) -> Result<u64> {
        let mut current = self.term.lock();
        let serving = serving_term();
        let term = serving.as_ref().ok().copied();
        if std::mem::replace(&mut *current, term) != term {
            *self.coordinator.lock() =
                if self.is_replicated { Coordinator::after_failover() } else { Coordinator::default() };
            self.bump();
        }
        serving
    }

    /// Changes the coordinator, unless `term` is over.
    pub(super) fn in_term(&self, term: u64, change: impl FnOnce(&mut Coordinator)) {
        let current = self.term.lock();
        if *current == Some(term) {
            change(&mut self.coordinator.lock());
        }
    }

    pub(super) fn publish(&self, events: Vec<Event>) {
        if self.term.lock().is_none() {
            // A follower has no waiters, and nothing would clean up its coordinator.
            return;
        }
        for event in events {
            match event {
                Event::Refused(_) | Event::Unchanged | Event::Repeated { .. } => {}
                Event::Settings | Event::IntentDone { .. } => self.bump(),
                Event::Catalog | Event::Users => {
                    self.bump();
                    // Assignments depend on the vgroups of a topic, and on who may read it.
                    self.look_at_membership();
                }
                Event::Intent(_) => self.wake.notify_one(),
                Event::Subscribed(consumer) => {
                    self.coordinator.lock().subscribed(consumer);
                    self.wake_consumers([consumer]);
                }
                Event::Membership => self.look_at_membership(),
                Event::Pending(key) => {
                    self.coordinator.lock().switch_replaced(&key);
                    self.wake.notify_one();
                }
                Event::Assigned(consumers) => self.wake_consumers(consumers),
                Event::Dropped(consumers) => {
                    let mut coordinator = self.coordinator.lock();
                    consumers.into_iter().for_each(|(id, reason)| coordinator.removed(id, reason));
                }
                Event::Gone(consumers) => {
                    let mut senders = self.consumers.lock();
                    // Dropping a sender wakes its receivers, who then find the consumer gone.
                    senders.retain(|id, _| !consumers.contains(id));
                }
            }
        }
    }

    pub(super) fn look_at_membership(&self) {
        self.membership.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    pub(super) fn take_membership(&self) -> bool {
        self.membership.swap(false, Ordering::AcqRel)
    }

    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    pub(super) fn bump(&self) {
        self.changed.send_modify(|n| *n = n.wrapping_add(1));
        self.wake.notify_one();
    }

    /// Passes a vgroup's answer or failure to the coordinator. If `update` returns true, wakes all consumers and plans
    /// the groups again.
    pub(super) fn update_availability(&self, update: impl FnOnce(&mut Coordinator) -> bool) {
        let has_changed = update(&mut self.coordinator.lock());
        if has_changed {
            self.look_at_membership();
            self.consumers.lock().values().for_each(|sender| {
                sender.send_replace(());
            });
        }
    }

    fn wake_consumers(&self, ids: impl IntoIterator<Item = ConsumerId>) {
        let senders = self.consumers.lock();
        for sender in ids.into_iter().filter_map(|id| senders.get(&id)) {
            sender.send_replace(());
        }
    }

    /// Wakes at each change of this consumer's assignment. Ask for it before looking at the state.
    pub(super) fn of_consumer(&self, id: ConsumerId) -> watch::Receiver<()> {
        let mut senders = self.consumers.lock();
        // Nobody listens to these any more: without this, consumers that never come back would pile up.
        senders.retain(|other, sender| *other == id || sender.receiver_count() > 0);
        senders.entry(id).or_insert_with(|| watch::Sender::new(())).subscribe()
    }

    pub(super) fn statement_failed(&self, intent: u64, error: Error) {
        let mut errors = self.errors.lock();
        errors.insert(intent, error);
        while errors.len() > ERRORS_MAX {
            errors.pop_first();
        }
        drop(errors);
        self.bump();
    }

    pub(super) fn take_error(&self, intent: u64) -> Option<Error> {
        self.errors.lock().remove(&intent)
    }
}
