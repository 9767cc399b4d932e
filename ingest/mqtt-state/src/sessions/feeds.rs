//! Passes the owners' news to this node's connections.
//!
//! One task for each vgroup keeps a watch open for all connections whose sessions are there. After a failover, a split or
//! a lost answer, it starts again with the list of those connections.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use mnode::MqttSessionId;
use model::{Backoff, DatabaseInfo, VgroupId};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::format::ConnectionId;
use super::node::Node;
use super::protocol::{Call, Closed, Event, Held, News, Roster, Since, Watch};
use super::table::{locate, vgroup_of};

const RETRY_PAUSES: RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_millis(500);

pub(super) struct Feeds {
    node: Arc<Node>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By the number of the connection.
    entries: BTreeMap<u64, Entry>,
    next_number: u64,
    /// The vgroups that have a task.
    watched: BTreeSet<VgroupId>,
    /// The vgroups whose owner may have missed the end of a connection. Their next watch sends the list of connections.
    needs_resync: BTreeSet<VgroupId>,
}

struct Entry {
    session: MqttSessionId,
    is_attached: bool,
    signal: watch::Sender<Signal>,
}

/// All news for one connection so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Signal {
    /// The messages below this sequence can be read.
    pub end: u64,
    pub closed: Option<Closed>,
}

/// Lists a connection as alive until it is dropped.
pub(super) struct Registration {
    feeds: Arc<Feeds>,
    pub session: MqttSessionId,
    pub connection: ConnectionId,
    pub signal: watch::Receiver<Signal>,
}

impl Feeds {
    pub fn new(node: Arc<Node>) -> Self {
        Self { node, state: Mutex::default() }
    }

    /// Registers a connection before it attaches. `vgroup` holds the session.
    pub fn register(self: &Arc<Self>, session: MqttSessionId, vgroup: VgroupId) -> Registration {
        let ((sender, signal), mut state) = (watch::channel(Signal::default()), self.state.lock());
        let connection = ConnectionId { process: self.node.process, number: state.next_number };
        state.next_number += 1;
        state.entries.insert(connection.number, Entry { session, is_attached: false, signal: sender });
        self.ensure_task(&mut state, vgroup);
        Registration { feeds: Arc::clone(self), session, connection, signal }
    }

    /// Sends the list of connections again with the next watch of each vgroup.
    pub fn resync_all(&self) {
        let state = &mut *self.state.lock();
        state.needs_resync.clone_from(&state.watched);
    }

    fn ensure_task(self: &Arc<Self>, state: &mut State, vgroup: VgroupId) {
        if state.watched.insert(vgroup) {
            let feeds = Arc::clone(self);
            tokio::spawn(async move {
                tokio::select! {
                    () = feeds.follow(vgroup) => {}
                    () = feeds.node.engine.shutting_down() => {}
                }
            });
        }
    }

    /// Runs for as long as a connection has its session in `vgroup`.
    async fn follow(self: &Arc<Self>, vgroup: VgroupId) {
        let (process, mut cursor, mut is_idle) = (self.node.process, None, false);
        let mut backoff = Backoff::new(RETRY_PAUSES, process);
        while let Some(since) = self.next_watch(vgroup, cursor.take(), is_idle) {
            match self.node.call(vgroup, &Call::Watch(Watch { process, since })).await {
                Ok(News::Events { cursor: next, events }) => {
                    (cursor, is_idle) = (Some(next), events.is_empty());
                    backoff.reset();
                    let state = self.state.lock();
                    for (number, event) in events {
                        state.entries.get(&number).into_iter().for_each(|entry| entry.notify(event));
                    }
                }
                Ok(News::Restart) => {}
                Err(error) => {
                    tracing::debug!(%vgroup, %error, "cannot watch MQTT sessions, will retry");
                    self.close_ended();
                    tokio::time::sleep(backoff.next_pause()).await;
                }
            }
        }
    }

    /// `None` ends the task.
    fn next_watch(self: &Arc<Self>, vgroup: VgroupId, cursor: Option<u64>, is_idle: bool) -> Option<Since> {
        let state = &mut *self.state.lock();
        let cursor = if state.needs_resync.remove(&vgroup) { None } else { cursor };
        if let Some(cursor) = cursor.filter(|_| !is_idle) {
            return Some(Since::Cursor(cursor));
        }
        let Ok(layout) = locate(&self.node.engine).map(|table| table.database) else {
            state.entries.values().for_each(|entry| entry.notify(Event::Closed(Closed::Ended)));
            state.watched.remove(&vgroup);
            return None;
        };
        if state.held_in(&layout, vgroup).next().is_some() {
            let roster = || Roster {
                held: Vec::from_iter(state.held_in(&layout, vgroup)),
                next_number: state.next_number,
            };
            return Some(cursor.map_or_else(|| Since::Start(roster()), Since::Cursor));
        }
        state.watched.remove(&vgroup);
        if !layout.vgroups.contains(&vgroup) {
            let sessions = state.entries.values().map(|entry| entry.session);
            for vgroup in BTreeSet::from_iter(sessions.filter_map(|id| vgroup_of(&layout, id).ok())) {
                // A task that was running may have begun before these connections were in its vgroup.
                state.needs_resync.insert(vgroup);
                self.ensure_task(state, vgroup);
            }
        }
        None
    }

    /// Closes the connections whose sessions have ended in the catalog. The owner cannot report that if `_mqtt.sessions`
    /// was dropped.
    fn close_ended(&self) {
        let (catalog, state) = (self.node.engine.cache().mqtt_sessions(), self.state.lock());
        let ended = state.entries.values().filter(|entry| catalog.has_ended(entry.session));
        ended.for_each(|entry| entry.notify(Event::Closed(Closed::Ended)));
    }
}

impl State {
    fn held_in(&self, layout: &DatabaseInfo, vgroup: VgroupId) -> impl Iterator<Item = Held> {
        let is_here =
            move |entry: &Entry| vgroup_of(layout, entry.session).is_ok_and(|found| found == vgroup);
        let held = self.entries.iter().filter(move |(_, entry)| is_here(entry));
        held.map(|(number, entry)| Held {
            session: entry.session,
            number: *number,
            is_attached: entry.is_attached,
        })
    }
}

impl Entry {
    fn notify(&self, event: Event) {
        self.signal.send_modify(|signal| match event {
            Event::Messages(end) => signal.end = signal.end.max(end),
            Event::Closed(closed) => signal.closed = signal.closed.or(Some(closed)),
        });
    }
}

impl Registration {
    /// Notes that the owner knows the connection, and has messages below `end`.
    pub fn attached(&self, end: u64) {
        if let Some(entry) = self.feeds.state.lock().entries.get_mut(&self.connection.number) {
            entry.is_attached = true;
            entry.notify(Event::Messages(end));
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.feeds.state.lock().entries.remove(&self.connection.number);
    }
}
