//! The connected clients of this node and their subscriptions.

use std::collections::HashMap;
use std::sync::Arc;
use std::task::Waker;

use model::mqtt::{Filter, Message};
use parking_lot::{Mutex, RwLock};
use routing::relay::{MqttRelay, RelayReceiver, Relayed};
use services::MqttGroups;
use tokio::sync::oneshot;

use super::balancer::Balancer;
use super::mailbox::Mailbox;
use super::packet::{Options, Reason, Refusal};
use super::settings::MqttSettings;
use super::subscribers::Subscribers;

/// Identifies a client. The id is scoped by the owner, so that nobody can disconnect another's client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ClientKey {
    /// `device:NAME`, `user:NAME`, or empty for an anonymous client.
    pub owner: String,
    pub id: Arc<str>,
}

pub(super) struct Hub {
    /// Shared subscriptions to ordinary filters.
    pub balancer: Arc<Balancer>,
    subscribers: RwLock<Subscribers>,
    clients: Mutex<Clients>,
    groups: Arc<MqttGroups>,
}

#[derive(Default)]
struct Clients {
    by_key: HashMap<ClientKey, Client>,
    is_stopping: bool,
}

struct Client {
    mailbox: Arc<Mailbox>,
    connected_ns: i64,
    resumes: bool,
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
    Waiting {
        /// Whether it asks for the older connection's session.
        resumes: bool,
    },
    /// On another node.
    Elsewhere,
}

impl Hub {
    /// A hub that gets what the other nodes send through `relay`.
    pub fn new(groups: Arc<MqttGroups>, relay: &Arc<MqttRelay>, settings: &MqttSettings) -> Arc<Self> {
        let balancer = Arc::new(Balancer::new(relay, settings));
        let hub =
            Arc::new(Self { balancer, subscribers: RwLock::default(), clients: Mutex::default(), groups });
        relay.attach(Arc::clone(&hub) as _, Arc::clone(&hub.balancer) as _);
        hub
    }

    /// Registers a connection and closes the one that had its key. The channel closes once that one has finished.
    pub fn register(
        self: &Arc<Self>,
        key: ClientKey,
        mailbox: Arc<Mailbox>,
        connected_ns: i64,
        resumes: bool,
    ) -> (Registration, Option<oneshot::Receiver<()>>) {
        let ((_finished, finished), (_current, current)) = (oneshot::channel(), oneshot::channel());
        let mut clients = self.clients.lock();
        if clients.is_stopping {
            mailbox.close(shutting_down());
        }
        let client = Client { mailbox: Arc::clone(&mailbox), connected_ns, resumes, finished, _current };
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
        self.subscribers.write().change(mailbox, filter, old, new);
    }

    /// Passes messages that were published on this node to the subscribers and shared subscriptions of all nodes.
    pub fn forward<'a>(
        &self,
        relay: &MqttRelay,
        mut messages: impl Iterator<Item = &'a Arc<Message>> + Clone,
        from: Option<&Arc<Mailbox>>,
    ) {
        self.publish(messages.clone(), from);
        let claims = self.balancer.route(&mut messages.clone());
        relay.publish(&mut messages, &claims);
    }

    fn publish<'a>(&self, messages: impl Iterator<Item = &'a Arc<Message>>, from: Option<&Arc<Mailbox>>) {
        let wakers = self.subscribers.read().publish(messages, from);
        wakers.into_iter().for_each(Waker::wake);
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
        let refusal = Reason::Failed.because("messages from another node were lost: connect again");
        self.subscribers.read().reliable().for_each(|mailbox| mailbox.close(refusal.clone()));
        self.balancer.close_reliable(&refusal);
    }
}

impl Registration {
    /// `None` while this is the client's newest connection.
    pub fn successor(&self) -> Option<Successor> {
        match self.hub.clients.lock().by_key.get(&self.key) {
            Some(client) if Arc::ptr_eq(&client.mailbox, &self.mailbox) => None,
            Some(client) => Some(Successor::Waiting { resumes: client.resumes }),
            None => Some(Successor::Elsewhere),
        }
    }

    /// Returns once there is a successor. Do not call it again after it has returned.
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
    use super::*;

    fn hub() -> Arc<Hub> {
        Hub::new(Arc::default(), &Arc::default(), &MqttSettings::default())
    }

    fn mailbox() -> Arc<Mailbox> {
        Arc::new(Mailbox::new(&MqttSettings::default()))
    }

    fn closed(mailbox: &Mailbox) -> Option<Reason> {
        mailbox.watch(Waker::noop()).map(|refusal| refusal.reason)
    }

    #[test]
    fn a_gap_closes_only_subscribers_above_qos_0_without_a_session() {
        let (hub, filter) = (hub(), "a".parse().unwrap());
        let qos = |qos| Some(Options { qos, ..Options::default() });
        let mailboxes = [qos(1), qos(2), qos(0), None, qos(1)].map(|last| {
            let mailbox = mailbox();
            hub.change(&mailbox, &filter, None, qos(2));
            hub.change(&mailbox, &filter, qos(2), last);
            mailbox
        });
        mailboxes[4].set_session(1);
        hub.gap();
        let failed = Some(Reason::Failed);
        assert_eq!(mailboxes.map(|mailbox| closed(&mailbox)), [failed, failed, None, None, None]);
    }

    #[test]
    fn only_a_newer_connection_of_the_same_owner_takes_over_from_another_node() {
        let hub = hub();
        let (registration, _) =
            hub.register(ClientKey { owner: "user:a".into(), id: "c".into() }, mailbox(), 10, false);
        let connected =
            |owner: &str, at_ns| Relayed::Connected { client_id: "c".into(), owner: owner.into(), at_ns };
        hub.receive(vec![connected("user:a", 9), connected("user:b", 11)]);
        assert_eq!((closed(&registration.mailbox), registration.successor()), (None, None));
        hub.receive(vec![connected("user:a", 11)]);
        assert_eq!(closed(&registration.mailbox), Some(Reason::TakenOver));
        assert_eq!(registration.successor(), Some(Successor::Elsewhere));
    }
}
