//! The subscriptions of one connection, and the messages that wait for it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};

use model::mqtt::{Filter, Message};
use model::{Code, Error, ErrorKind, Result, Version};
use services::{MqttClient, is_device_api};
use tokio::time::{Instant, timeout_at};

use super::attributes::WatchGuard;
use super::device_api;
use super::devices::DeviceGuard;
use super::mailbox::{Delivery, Mailbox};
use super::packet::{Options, Reason, Refusal, SendRetained};
use super::session::{Sent, Session};
use super::shared::{Member, Ticket};
use super::state::State;

const SHARE_PREFIX: &str = "$share/";

/// Dropping it unsubscribes.
pub(super) struct Subscriptions {
    state: Arc<State>,
    mailbox: Arc<Mailbox>,
    live: BTreeMap<Filter, Live>,
    groups: VecDeque<Group>,
    /// Retained messages. They are sent before the mailbox, whose messages may be newer.
    backlog: VecDeque<Delivery>,
    backlog_bytes: usize,
    /// The metadata with which all of `live` was last authorized.
    authorized_at: Option<Version>,
}

struct Live {
    options: Options,
    _attributes: Option<WatchGuard>,
    _rpc: Option<DeviceGuard>,
}

/// A membership in a consumer group.
struct Group {
    filter: Filter,
    qos: u8,
    member: Member,
    /// By packet id.
    tickets: BTreeMap<u16, Ticket>,
}

impl Subscriptions {
    pub fn new(state: Arc<State>, mailbox: Arc<Mailbox>) -> Self {
        let (live, groups, backlog) = (BTreeMap::new(), VecDeque::new(), VecDeque::new());
        Self { state, mailbox, live, groups, backlog, backlog_bytes: 0, authorized_at: None }
    }

    /// Adds or replaces a subscription, and returns its QoS.
    pub async fn add(
        &mut self,
        client: &MqttClient,
        client_id: &str,
        (filter, options): (String, Options),
        deadline: Instant,
    ) -> Result<u8, Refusal> {
        let filter = self.admit(filter).map_err(|error| refusal_of(&error))?;
        let subscribe = async {
            if filter.as_str().starts_with(SHARE_PREFIX) {
                self.join(client, client_id, &filter, options.qos).await
            } else {
                self.listen(client, &filter, options).await
            }
        };
        let result = timeout_at(deadline, subscribe).await.unwrap_or_else(|_| Err(self.state.timed_out()));
        result.map(|()| options.qos).map_err(|error| {
            self.remove(&filter);
            refusal_of(&error)
        })
    }

    fn admit(&self, filter: String) -> Result<Filter> {
        let (settings, filter) = (&self.state.settings, Filter::try_from(filter)?);
        settings.check_levels(filter.as_str())?;
        if filter.as_str() == "#" && !settings.allow_root_wildcard {
            return Err(
                Error::with(Code::MqttDenied, "allow_root_wildcard=false").hint("use a narrower filter")
            );
        }
        let is_new =
            !self.live.contains_key(&filter) && !self.groups.iter().any(|group| group.filter == filter);
        let max = settings.subscriptions_per_client;
        if is_new && self.live.len() + self.groups.len() >= max {
            return Err(Error::with(Code::MqttLimit, format_args!("subscriptions_per_client={max}")));
        }
        if self.backlog_bytes >= settings.outbound_bytes() {
            return Err(Error::with(Code::MqttLimit, "too many retained messages wait for this client")
                .hint("receive them before subscribing again"));
        }
        Ok(filter)
    }

    async fn join(&mut self, client: &MqttClient, client_id: &str, filter: &Filter, qos: u8) -> Result<()> {
        if !self.groups.iter().any(|group| group.filter == *filter && group.qos == qos) {
            self.remove(filter);
            let member =
                Member::join(&self.state.engine, &self.state.mqtt, client, client_id, filter.as_str(), qos)
                    .await?;
            self.groups.push_back(Group { filter: filter.clone(), qos, member, tickets: BTreeMap::new() });
        }
        Ok(())
    }

    async fn listen(&mut self, client: &MqttClient, filter: &Filter, options: Options) -> Result<()> {
        self.state.mqtt.may_subscribe(client, filter)?;
        let _attributes = self.watch_attributes(client, filter, options.qos).await;
        let _rpc = match client {
            MqttClient::Device(device) if is_device_api(filter.as_str()) => {
                Some(self.state.devices.subscribe(
                    &device.name,
                    Arc::clone(&self.mailbox),
                    filter.clone(),
                    options.qos,
                ))
            }
            _ => None,
        };
        let old =
            self.live.insert(filter.clone(), Live { options, _attributes, _rpc }).map(|old| old.options);
        self.authorized_at = None;
        if is_device_api(filter.as_str()) {
            return Ok(());
        }
        // Subscribed first, so that a message is either retained by now or still to be forwarded.
        self.state.hub.change(&self.mailbox, filter, old, Some(options));
        match options.send_retained {
            SendRetained::Never => return Ok(()),
            SendRetained::IfNew if old.is_some() => return Ok(()),
            SendRetained::Always | SendRetained::IfNew => {}
        }
        for message in self.state.store.retained(filter).await? {
            let delivery = Delivery { qos: options.qos.min(message.qos), retain: true, message };
            self.backlog_bytes += delivery.bytes();
            self.backlog.push_back(delivery);
        }
        Ok(())
    }

    async fn watch_attributes(&self, client: &MqttClient, filter: &Filter, qos: u8) -> Option<WatchGuard> {
        let MqttClient::Device(device) = client else { return None };
        if !filter.matches(device_api::ATTRIBUTES) {
            return None;
        }
        let mailbox = Arc::clone(&self.mailbox);
        let notify = move |payload| {
            let message =
                Arc::new(Message { topic: device_api::ATTRIBUTES.into(), payload, ..Message::default() });
            mailbox.push(Delivery { message, qos, retain: false }, Instant::now());
        };
        Some(self.state.attributes.watch(Arc::clone(device), Box::new(notify)).await)
    }

    /// Returns whether the subscription existed.
    pub fn remove(&mut self, filter: &Filter) -> bool {
        if let Some(live) = self.live.remove(filter) {
            self.unlisten(filter, &live);
            return true;
        }
        let position = self.groups.iter().position(|group| group.filter == *filter);
        position.and_then(|position| self.groups.remove(position)).is_some()
    }

    fn unlisten(&self, filter: &Filter, live: &Live) {
        if !is_device_api(filter.as_str()) {
            self.state.hub.change(&self.mailbox, filter, Some(live.options), None);
        }
    }

    /// Queues a message for this client alone, if it has subscribed to the topic.
    pub fn reply(&self, message: Message) {
        let matching = self.live.iter().filter(|(filter, _)| filter.matches(&message.topic));
        if let Some(qos) = matching.map(|(_, live)| live.options.qos).max() {
            self.mailbox.push(Delivery { message: Arc::new(message), qos, retain: false }, Instant::now());
        }
    }

    /// Checks that the client's credentials and grants still hold.
    pub fn authorize(&mut self, client: &MqttClient) -> Result<(), Refusal> {
        let (engine, mqtt) = (&self.state.engine, &self.state.mqtt);
        let denied = |error| Reason::NotAuthorized.of(&error);
        mqtt.check_client(client).map_err(denied)?;
        if self.live.is_empty() {
            return Ok(());
        }
        let version = Some(engine.metadata().version());
        if self.authorized_at != version {
            self.live.keys().try_for_each(|filter| mqtt.may_subscribe(client, filter)).map_err(denied)?;
            self.authorized_at = version;
        }
        Ok(())
    }

    /// The client has acknowledged the delivery with this packet id.
    pub fn acknowledge(&mut self, id: u16) {
        for group in &mut self.groups {
            if let Some(ticket) = group.tickets.remove(&id) {
                group.member.acknowledge(ticket);
            }
        }
    }

    /// Sends messages while the session has room, from each source in turn. Returns how many it has sent.
    pub fn deliver(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut Session,
        now_ns: i64,
    ) -> Result<u64, Refusal> {
        let mut count = 0;
        loop {
            let has_row = self.deliver_row(cx, session, now_ns)?;
            count += u64::from(has_row);
            let reason = match self.next(session).map(|delivery| session.deliver(&delivery, now_ns)) {
                None if has_row => continue,
                None => return Ok(count),
                Some(Sent::Yes(_)) => {
                    count += 1;
                    continue;
                }
                Some(Sent::Expired) => "expired",
                Some(Sent::TooLarge) => "too_large",
            };
            metrics::counter!("tidemark_mqtt_dropped_total", "reason" => reason).increment(1);
        }
    }

    fn next(&mut self, session: &Session) -> Option<Delivery> {
        if self.backlog.is_empty() {
            self.backlog.shrink_to_fit();
            return self.mailbox.pop(|qos| session.has_room(qos));
        }
        let delivery = self.backlog.pop_front_if(|delivery| session.has_room(delivery.qos))?;
        self.backlog_bytes -= delivery.bytes();
        Some(delivery)
    }

    /// Sends one row of the first group that has one, and moves that group to the back.
    fn deliver_row(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut Session,
        now_ns: i64,
    ) -> Result<bool, Refusal> {
        for (index, group) in self.groups.iter_mut().enumerate() {
            if !session.has_room(group.qos) {
                continue;
            }
            let Poll::Ready(next) = group.member.poll_next(cx) else { continue };
            let (ticket, message) = next.map_err(|error| match refusal_of(&error) {
                refusal if refusal.reason == Reason::NotAuthorized => refusal,
                _ => Reason::Failed.of(&error),
            })?;
            // Skipping the row would lose it for the whole group.
            let Sent::Yes(id) = session.deliver(&Delivery { message, qos: group.qos, retain: false }, now_ns)
            else {
                return Err(
                    Reason::PacketTooLarge.because("a row is larger than the client's Maximum Packet Size")
                );
            };
            group.tickets.extend(id.map(|id| (id, ticket)));
            self.groups.rotate_left(index + 1);
            return Ok(true);
        }
        Ok(false)
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        self.live.iter().for_each(|(filter, live)| self.unlisten(filter, live));
    }
}

/// How a client is told that its subscription has failed.
fn refusal_of(error: &Error) -> Refusal {
    match error.code().kind() {
        ErrorKind::Denied => Reason::NotAuthorized.of(error),
        ErrorKind::Invalid | ErrorKind::NotFound => Reason::InvalidFilter.of(error),
        ErrorKind::Limit => Reason::QuotaExceeded.of(error),
        _ => Reason::Failed.of(error),
    }
}
