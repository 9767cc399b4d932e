//! The connected clients of this node and their subscriptions.

use std::collections::HashMap;
use std::sync::Arc;

use model::mqtt::{Filter, Message};
use parking_lot::{Mutex, RwLock};
use routing::relay::{RelayReceiver, Relayed};
use services::{FilterTrie, MqttGroups};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::mailbox::{Delivery, Mailbox};
use super::packet::{Options, Reason, Refusal};

/// Identifies a client. The id is scoped by the owner, so that nobody can disconnect another's client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ClientKey {
    /// `device:NAME`, `user:NAME`, or empty for an anonymous client.
    pub owner: String,
    pub id: Arc<str>,
}

#[derive(Default)]
pub(super) struct Hub {
    subscriptions: RwLock<Subscriptions>,
    clients: Mutex<Clients>,
    groups: Arc<MqttGroups>,
}

#[derive(Default)]
struct Subscriptions {
    trie: FilterTrie<Subscriber>,
    /// The connections with QoS 1 subscriptions, by the address of their mailbox, and how many each has.
    reliable: HashMap<usize, (Arc<Mailbox>, usize)>,
}

struct Subscriber {
    mailbox: Arc<Mailbox>,
    options: Options,
}

#[derive(Default)]
struct Clients {
    by_key: HashMap<ClientKey, Client>,
    is_stopping: bool,
}

struct Client {
    mailbox: Arc<Mailbox>,
    connected_ns: i64,
    /// Closes when its [`Registration`] is dropped.
    finished: oneshot::Receiver<()>,
    /// Dropped when it is taken over.
    _current: oneshot::Sender<()>,
}

/// Holds a client id until it is dropped or taken over.
pub(super) struct Registration {
    hub: Arc<Hub>,
    pub key: ClientKey,
    pub mailbox: Arc<Mailbox>,
    current: oneshot::Receiver<()>,
    _finished: oneshot::Sender<()>,
}

/// Where a newer connection of the same client is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Successor {
    /// On this node. It waits until the older connection has finished.
    Waiting,
    /// On another node.
    Elsewhere,
}

impl Hub {
    pub fn new(groups: Arc<MqttGroups>) -> Self {
        Self { groups, ..Self::default() }
    }

    /// Registers a connection and closes the one that had its key. The channel closes once that one has finished.
    pub fn register(
        self: &Arc<Self>,
        key: ClientKey,
        mailbox: Arc<Mailbox>,
        connected_ns: i64,
    ) -> (Registration, Option<oneshot::Receiver<()>>) {
        let ((_finished, finished), (_current, current)) = (oneshot::channel(), oneshot::channel());
        let mut clients = self.clients.lock();
        if clients.is_stopping {
            mailbox.close(shutting_down());
        }
        let client = Client { mailbox: Arc::clone(&mailbox), connected_ns, finished, _current };
        let previous = clients.by_key.insert(key.clone(), client).map(|previous| {
            previous.mailbox.close(taken_over());
            previous.finished
        });
        (Registration { hub: Arc::clone(self), key, mailbox, current, _finished }, previous)
    }

    /// Closes all connections, also those that register later.
    pub fn stop(&self) {
        let mut clients = self.clients.lock();
        clients.is_stopping = true;
        clients.by_key.values().for_each(|client| client.mailbox.close(shutting_down()));
    }

    /// Changes a subscription from `old` to `new` in one step. `None` is no subscription.
    pub fn change(
        &self,
        mailbox: &Arc<Mailbox>,
        filter: &Filter,
        old: Option<Options>,
        new: Option<Options>,
    ) {
        let Subscriptions { trie, reliable } = &mut *self.subscriptions.write();
        if old.is_some() {
            trie.remove(filter, |subscriber| Arc::ptr_eq(&subscriber.mailbox, mailbox));
        }
        if let Some(options) = new {
            trie.insert(filter, Subscriber { mailbox: Arc::clone(mailbox), options });
        }
        let qos = |options: Option<Options>| options.map_or(0, |options| usize::from(options.qos));
        let address = Arc::as_ptr(mailbox).addr();
        let count = reliable.remove(&address).map_or(0, |(_, count)| count);
        if let count @ 1.. = (count + qos(new)).saturating_sub(qos(old)) {
            reliable.insert(address, (Arc::clone(mailbox), count));
        }
    }

    /// Queues each message once for every connection with a matching subscription.
    pub fn publish<'a>(&self, messages: impl Iterator<Item = &'a Arc<Message>>, from: Option<&Arc<Mailbox>>) {
        let subscriptions = self.subscriptions.read();
        if subscriptions.trie.is_empty() {
            return;
        }
        let (now, mut matches) = (Instant::now(), Vec::new());
        for message in messages {
            subscriptions.trie.for_each_match(&message.topic, |Subscriber { mailbox, options }| {
                if !(options.no_local && from.is_some_and(|from| Arc::ptr_eq(from, mailbox))) {
                    matches.push((Arc::clone(mailbox), *options));
                }
            });
            // Of overlapping subscriptions, the one with the highest QoS applies.
            matches.sort_unstable_by_key(|(mailbox, options)| (Arc::as_ptr(mailbox), !options.qos));
            matches.dedup_by_key(|(mailbox, _)| Arc::as_ptr(mailbox));
            for (mailbox, options) in matches.drain(..) {
                let (qos, retain) =
                    (options.qos.min(message.qos), options.retain_as_published && message.retain);
                mailbox.push(Delivery { message: Arc::clone(message), qos, retain }, now);
            }
        }
    }

    fn connected_elsewhere(&self, key: &ClientKey, at_ns: i64) {
        let mut clients = self.clients.lock();
        if clients.by_key.get(key).is_some_and(|client| client.connected_ns <= at_ns)
            && let Some(client) = clients.by_key.remove(key)
        {
            client.mailbox.close(taken_over());
        }
    }
}

impl RelayReceiver for Hub {
    fn receive(&self, items: Vec<Relayed>) {
        let mut messages = Vec::with_capacity(items.len());
        for item in items {
            match item {
                Relayed::Publish(message) => messages.push(message),
                Relayed::Connected { client_id: id, owner, at_ns } => {
                    self.connected_elsewhere(&ClientKey { owner, id }, at_ns);
                }
                Relayed::GroupDropped(group) => self.groups.forget_group(Some(&group)),
            }
        }
        self.publish(messages.iter(), None);
    }

    fn gap(&self) {
        self.groups.forget_group(None);
        for (mailbox, _) in self.subscriptions.read().reliable.values() {
            mailbox.close(Reason::Failed.because("messages from another node were lost: connect again"));
        }
    }
}

impl Registration {
    /// `None` while this is the client's newest connection.
    pub fn successor(&self) -> Option<Successor> {
        match self.hub.clients.lock().by_key.get(&self.key) {
            Some(client) if Arc::ptr_eq(&client.mailbox, &self.mailbox) => None,
            Some(_) => Some(Successor::Waiting),
            None => Some(Successor::Elsewhere),
        }
    }

    /// Returns once there is a successor. Call it at most once.
    pub async fn taken_over(&mut self) {
        let _ = (&mut self.current).await;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut clients = self.hub.clients.lock();
        if clients.by_key.get(&self.key).is_some_and(|client| Arc::ptr_eq(&client.mailbox, &self.mailbox)) {
            clients.by_key.remove(&self.key);
        }
    }
}

fn taken_over() -> Refusal {
    Reason::TakenOver.because("another connection uses this client id")
}

fn shutting_down() -> Refusal {
    Reason::ShuttingDown.because("the server is shutting down")
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;
    use crate::mqtt::MqttSettings;

    fn mailbox() -> Arc<Mailbox> {
        Arc::new(Mailbox::new(&MqttSettings::default()))
    }

    fn closed(mailbox: &Mailbox) -> Option<Reason> {
        mailbox.watch(Waker::noop()).map(|refusal| refusal.reason)
    }

    #[test]
    fn a_gap_closes_only_current_qos_1_subscribers() {
        let (hub, filter) = (Hub::default(), "a".parse().unwrap());
        let qos = |qos| Some(Options { qos, ..Options::default() });
        let mailboxes = [qos(1), qos(0), None].map(|last| {
            let mailbox = mailbox();
            hub.change(&mailbox, &filter, None, qos(1));
            hub.change(&mailbox, &filter, qos(1), last);
            mailbox
        });
        hub.gap();
        assert_eq!(mailboxes.map(|mailbox| closed(&mailbox)), [Some(Reason::Failed), None, None]);
    }

    #[test]
    fn only_a_newer_connection_of_the_same_owner_takes_over_from_another_node() {
        let hub = Arc::new(Hub::default());
        let (registration, _) =
            hub.register(ClientKey { owner: "user:a".into(), id: "c".into() }, mailbox(), 10);
        let connected =
            |owner: &str, at_ns| Relayed::Connected { client_id: "c".into(), owner: owner.into(), at_ns };
        hub.receive(vec![connected("user:a", 9), connected("user:b", 11)]);
        assert_eq!((closed(&registration.mailbox), registration.successor()), (None, None));
        hub.receive(vec![connected("user:a", 11)]);
        assert_eq!(closed(&registration.mailbox), Some(Reason::TakenOver));
        assert_eq!(registration.successor(), Some(Successor::Elsewhere));
    }
}
