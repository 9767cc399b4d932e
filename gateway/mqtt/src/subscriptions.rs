//! The subscriptions of one connection, and the messages that wait for it.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use model::mqtt::{Filter, Message};
use model::{Code, Error, ErrorKind, Result, Version};
use services::MqttClient;
use tokio::time::{Instant, timeout_at};

use super::devices::DeviceSubscription;
use super::mailbox::{Delivery, Mailbox, UNCOUNTED_BYTES_MAX};
use super::memberships::{Memberships, is_shared};
use super::packet::{Options, Reason, Refusal};
use super::peer::Peer;
use super::persistent::{Dequeued, Persistent};
use super::session::{Sent, Session};
use super::state::State;

/// Dropping it unsubscribes the connection. It leaves the catalog of persistent sessions alone.
pub(super) struct Subscriptions {
    state: Arc<State>,
    mailbox: Arc<Mailbox>,
    client_id: Arc<str>,
    live: BTreeMap<Filter, Live>,
    memberships: Memberships,
    /// The length of the filters in `live` and `memberships`.
    filter_bytes: usize,
    /// Those that are not in the session's queue. They are sent before it and the mailbox, whose messages may be newer.
    retained: VecDeque<Delivery>,
    retained_bytes: usize,
    /// The metadata with which all of `live` was last authorized.
    authorized_at: Option<Version>,
}

struct Live {
    options: Options,
    /// Whether the filter is for the device API. It then needs no grant, and the hub does not know it.
    is_private: bool,
    _device: Option<DeviceSubscription>,
}

impl Subscriptions {
    /// `window` is the most messages that the client takes without acknowledging.
    pub fn new(state: Arc<State>, mailbox: Arc<Mailbox>, client_id: Arc<str>, window: u16) -> Self {
        Self {
            memberships: Memberships::new(Arc::clone(&state), Arc::clone(&mailbox), window),
            state,
            mailbox,
            client_id,
            live: BTreeMap::new(),
            filter_bytes: 0,
            retained: VecDeque::new(),
            retained_bytes: 0,
            authorized_at: None,
        }
    }

    /// Checks a filter from SUBSCRIBE against the limits. `queued_bytes` of retained messages wait in the session's queue.
    pub fn admit(&self, filter: String, queued_bytes: usize) -> Result<Filter> {
        let (settings, filter) = (&self.state.settings, Filter::try_from(filter)?);
        settings.check_levels(filter.as_str())?;
        if !self.contains(&filter) {
            let max = settings.subscriptions_per_client;
            if self.live.len() + self.memberships.len() >= max {
                return Err(Error::with(Code::MqttLimit, format_args!("subscriptions_per_client={max}")));
            }
            let max = settings.subscription_bytes_per_client;
            if self.filter_bytes + filter.as_str().len() > max {
                return Err(Error::with(
                    Code::MqttLimit,
                    format_args!("subscription_bytes_per_client={max}"),
                ));
            }
        }
        if self.retained_bytes + queued_bytes >= settings.outbound_bytes() {
            return Err(Error::with(Code::MqttLimit, "too many retained messages wait for this client")
                .hint("receive them before subscribing again"));
        }
        Ok(filter)
    }

    /// Adds or replaces a subscription, and returns its QoS. After an error, there is none with this filter.
    pub async fn add(
        &mut self,
        peer: &Peer,
        filter: &Filter,
        options: Options,
        deadline: Instant,
    ) -> Result<u8> {
        if !self.contains(filter) {
            self.filter_bytes += filter.as_str().len();
        }
        let result = if is_shared(filter.as_str()) {
            let joined = self.memberships.add(&peer.client, &self.client_id, filter, options, deadline).await;
            joined.map(|()| self.memberships.granted_qos(filter).unwrap_or_default())
        } else {
            let listening = timeout_at(deadline, self.listen(peer, filter, options)).await;
            listening.unwrap_or_else(|_| Err(self.state.timed_out()))
        };
        result.map_err(|error| {
            self.forget(filter);
            self.state.engine.retry_if_stale(error)
        })
    }

    async fn listen(&mut self, peer: &Peer, filter: &Filter, mut options: Options) -> Result<u8> {
        if filter.as_str() == "#" && !self.state.settings.allow_root_wildcard {
            return Err(
                Error::with(Code::MqttDenied, "allow_root_wildcard=false").hint("use a narrower filter")
            );
        }
        let is_private = self.state.mqtt.is_private_filter(&peer.client, filter)?;
        if is_private {
            options.qos = options.qos.min(1);
        }
        let _device = self.state.devices.subscribe(&peer.publisher, &self.mailbox, filter, options).await;
        let old = self.live.insert(filter.clone(), Live { options, is_private, _device });
        let old = old.filter(|old| !old.is_private).map(|old| old.options);
        let new = (!is_private).then_some(options);
        if old != new {
            self.state.hub.change(&self.mailbox, filter, old, new);
        }
        Ok(options.qos)
    }

    /// Takes the retained messages of a subscription with these options.
    pub fn push_retained(&mut self, messages: Vec<Arc<Message>>, options: Options) {
        for message in messages {
            let qos = options.qos.min(message.qos);
            let mut delivery = Delivery { message, qos, retain: true, ids: options.id.into() };
            self.retained_bytes += delivery.bytes();
            if self.retained_bytes > UNCOUNTED_BYTES_MAX {
                self.state.count_loaded(&mut delivery.message);
            }
            self.retained.push_back(delivery);
        }
    }

    /// See [`Mailbox::rely_on_queue`].
    pub fn rely_on_queue(&self) {
        self.mailbox.rely_on_queue();
    }

    /// Completes once the connection has to close.
    pub fn closed(&self) -> impl Future<Output = Refusal> + Send + use<> {
        let mailbox = Arc::clone(&self.mailbox);
        poll_fn(move |cx| mailbox.watch(cx.waker()).map_or(Poll::Pending, Poll::Ready))
    }

    pub fn contains(&self, filter: &Filter) -> bool {
        self.live.contains_key(filter) || self.memberships.contains(filter)
    }

    /// Whether a persistent session would queue the messages of this subscription.
    pub fn is_queued(&self, filter: &Filter) -> bool {
        self.live.get(filter).is_some_and(|live| !live.is_private)
    }

    /// Returns whether the subscription existed.
    pub fn remove(&mut self, filter: &Filter) -> bool {
        let exists = self.contains(filter);
        if exists {
            self.forget(filter);
        }
        exists
    }

    /// Removes a filter that `filter_bytes` includes.
    fn forget(&mut self, filter: &Filter) {
        self.filter_bytes = self.filter_bytes.saturating_sub(filter.as_str().len());
        match self.live.remove(filter) {
            Some(live) => self.unlisten(filter, &live),
            None => _ = self.memberships.remove(filter),
        }
    }

    fn unlisten(&self, filter: &Filter, live: &Live) {
        if !live.is_private {
            self.state.hub.change(&self.mailbox, filter, Some(live.options), None);
        }
    }

    /// How many retained messages wait to be sent.
    pub fn retained_count(&self) -> usize {
        self.retained.len()
    }

    /// Takes those of the retained messages after the first `count` that have QoS 1 or 2.
    pub fn take_reliable_retained(&mut self, count: usize) -> Vec<Delivery> {
        let later = self.retained.drain(count.min(self.retained.len())..);
        let (reliable, others): (Vec<_>, Vec<_>) = later.partition(|delivery| delivery.qos > 0);
        self.retained.extend(others);
        self.retained_bytes -= reliable.iter().map(Delivery::bytes).sum::<usize>();
        reliable
    }

    /// The memory of the retained messages that wait.
    pub const fn retained_bytes(&self) -> usize {
        self.retained_bytes
    }

    /// Discards the retained messages after the first `count`.
    pub fn truncate_retained(&mut self, count: usize) {
        self.retained.truncate(count);
        self.retained_bytes = self.retained.iter().map(Delivery::bytes).sum();
    }

    /// Checks that the client's credentials and grants still hold.
    pub fn authorize(&mut self, client: &MqttClient) -> Result<(), Refusal> {
        let (engine, mqtt) = (&self.state.engine, &self.state.mqtt);
        let denied = |error| Reason::NotAuthorized.of(&error);
        mqtt.check_client(client).map_err(denied)?;
        self.memberships.authorize(client).map_err(denied)?;
        if self.live.is_empty() {
            return Ok(());
        }
        // A filter that was added since then has passed its check with this metadata, or the version differs.
        let version = Some(engine.metadata().version());
        if self.authorized_at != version {
            let mut granted = self.live.iter().filter(|(_, live)| !live.is_private);
            granted.try_for_each(|(filter, _)| mqtt.may_subscribe(client, filter)).map_err(denied)?;
            self.authorized_at = version;
        }
        Ok(())
    }

    /// Whether a grant covers a queued message, which may stem from a subscription that no longer exists.
    fn may_receive(&mut self, client: &MqttClient, topic: &str) -> Result<bool, Refusal> {
        let Err(error) =
            topic.parse::<Filter>().and_then(|topic| self.state.mqtt.may_subscribe(client, &topic))
        else {
            return Ok(true);
        };
        // The message stays in the queue if the login has ended, or if this node may not know the grant yet.
        self.authorize(client)?;
        let error = self.state.engine.retry_if_stale(error);
        if error.may_retry() { Err(Reason::Failed.of(&error)) } else { Ok(false) }
    }

    /// The client has acknowledged the delivery with this packet id.
    pub fn acknowledge(&mut self, id: u16) {
        self.memberships.acknowledge(id);
    }

    /// Sends messages while the session has room, from each source in turn. Returns how many it has sent.
    pub fn deliver(
        &mut self,
        cx: &mut Context<'_>,
        client: &MqttClient,
        session: &mut Session,
        mut queue: Option<&mut Persistent>,
        now_ns: i64,
    ) -> Result<u64, Refusal> {
        let mut count = 0;
        loop {
            let mut has_progressed = tally(self.memberships.deliver(cx, session, now_ns)?, &mut count);
            // A retained message is no older than what was queued for its topic before this connection.
            let has_backlog = queue.as_ref().is_some_and(|queue| queue.has_backlog());
            // The mailbox also waits for the retained messages in the queue, because its own may be newer.
            let has_retained = queue.as_ref().is_some_and(|queue| queue.has_retained());
            let is_held = if self.retained.is_empty() { has_retained } else { has_backlog };
            let own = if is_held { None } else { self.next(session) };
            // With QoS 1 or 2, these were published before the session had their subscription.
            let is_queues_turn = own.as_ref().is_none_or(|own| own.qos == 0) && self.retained.is_empty();
            has_progressed |= tally(own.map(|delivery| session.deliver(&delivery, now_ns)), &mut count);
            if let Some(queue) = queue.as_deref_mut().filter(|_| has_backlog || is_queues_turn) {
                match queue.deliver(cx, session, now_ns, &mut |topic| self.may_receive(client, topic))? {
                    Some(Dequeued::Delivered(sent)) => has_progressed |= tally(Some(sent), &mut count),
                    Some(Dequeued::Denied) => {
                        count_dropped("denied");
                        has_progressed = true;
                    }
                    Some(Dequeued::Withdrawn) => has_progressed = true,
                    None => {
                        has_progressed |=
                            (has_backlog, has_retained) != (queue.has_backlog(), queue.has_retained())
                    }
                }
            }
            if !has_progressed {
                return Ok(count);
            }
        }
    }

    fn next(&mut self, session: &Session) -> Option<Delivery> {
        if self.retained.is_empty() {
            self.retained.shrink_to_fit();
            return self.mailbox.pop(|qos| session.has_room(qos));
        }
        let delivery = self.retained.pop_front_if(|delivery| session.has_room(delivery.qos))?;
        self.retained_bytes -= delivery.bytes();
        Some(delivery)
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        self.live.iter().for_each(|(filter, live)| self.unlisten(filter, live));
    }
}

/// Counts the outcome of a delivery. Returns whether there was one.
fn tally(sent: Option<Sent>, count: &mut u64) -> bool {
    match sent {
        None => return false,
        Some(Sent::Yes(_)) => *count += 1,
        Some(Sent::Expired) => count_dropped("expired"),
        Some(Sent::TooLarge) => count_dropped("too_large"),
    }
    true
}

fn count_dropped(reason: &'static str) {
    metrics::counter!("tidemark_mqtt_dropped_total", "reason" => reason).increment(1);
}

/// How a client is told that its subscription has failed.
pub(super) fn refusal_of(error: &Error) -> Refusal {
    match error.code().kind() {
        ErrorKind::Denied => Reason::NotAuthorized.of(error),
        ErrorKind::Invalid | ErrorKind::NotFound => Reason::InvalidFilter.of(error),
        ErrorKind::Limit => Reason::QuotaExceeded.of(error),
        _ => Reason::Failed.of(error),
    }
}
