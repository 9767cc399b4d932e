//! The `$share/GROUP/X` subscriptions of one connection.
//!
//! If X names a Tidemark topic, the connection is a member of a consumer group in `shared`. Otherwise X is an ordinary
//! filter, and the connection has a seat in the `balancer`, until a topic with that name is created.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::mqtt::Filter;
use model::{Code, Error, ErrorKind, Result, Version};
use services::{MqttClient, is_device_api};
use tokio::time::{Instant, timeout_at};

use super::balancer::Seat;
use super::mailbox::{Delivery, Mailbox};
use super::packet::{Options, Reason, Refusal};
use super::session::{Sent, Session};
use super::shared::{GroupNames, Member, Ticket};
use super::state::State;

const PREFIX: &str = "$share/";

/// Whether a filter asks for a shared subscription.
pub(super) fn is_shared(filter: &str) -> bool {
    filter.starts_with(PREFIX)
}

/// Dropping it leaves all groups.
pub(super) struct Memberships {
    state: Arc<State>,
    mailbox: Arc<Mailbox>,
    window: u16,
    groups: VecDeque<Group>,
    /// `None` until the first subscription to an ordinary filter.
    shares: Option<Box<Shares>>,
    /// Whether the groups come before the shares at the next delivery.
    is_groups_turn: bool,
}

/// A membership in a consumer group.
struct Group {
    filter: Filter,
    options: Options,
    member: Member,
    /// By packet id.
    tickets: BTreeMap<u16, Ticket>,
}

/// The shared subscriptions to ordinary filters.
struct Shares {
    seat: Seat,
    client: MqttClient,
    client_id: String,
    /// By the whole filter: X and the granted options.
    joined: BTreeMap<Filter, (Filter, Options)>,
    /// The metadata with which all of `joined` was last authorized.
    authorized_at: Option<Version>,
    /// Finishes when the metadata changes. `None` if no X could be the name of a topic.
    metadata_changed: Option<BoxFuture<'static, ()>>,
}

impl Memberships {
    /// `window` is the most messages that the client takes without acknowledging.
    pub const fn new(state: Arc<State>, mailbox: Arc<Mailbox>, window: u16) -> Self {
        Self { state, mailbox, window, groups: VecDeque::new(), shares: None, is_groups_turn: false }
    }

    /// Adds or replaces a subscription. In a cluster, the online nodes know it afterwards.
    pub async fn add(
        &mut self,
        client: &MqttClient,
        client_id: &str,
        filter: &Filter,
        options: Options,
        deadline: Instant,
    ) -> Result<()> {
        let (group, inner) = parse(filter)?;
        let metadata = self.state.engine.metadata();
        if is_name(&inner) && metadata.catalog().topic(inner.as_str()).is_ok() {
            let Some(member) = self.join_group(client, client_id, filter, (group, &inner), options)? else {
                return Ok(());
            };
            let joined = timeout_at(deadline, member.joined()).await;
            return joined.unwrap_or_else(|_| Err(self.state.timed_out()));
        }
        self.join_share(client, client_id, filter, inner, options, metadata.version())?;
        let _ = timeout_at(deadline, self.state.mqtt.relay().shares_announced()).await;
        Ok(())
    }

    /// Returns the member if it is new.
    fn join_group(
        &mut self,
        client: &MqttClient,
        client_id: &str,
        filter: &Filter,
        (group, topic): (&str, &Filter),
        options: Options,
    ) -> Result<Option<&mut Member>> {
        let options = Options { qos: options.qos.min(1), ..options };
        let is_same = |known: &&mut Group| known.filter == *filter && known.options.qos == options.qos;
        if let Some(known) = self.groups.iter_mut().find(is_same) {
            known.options = options;
            return Ok(None);
        }
        self.remove(filter);
        let names = GroupNames { filter, group, topic: topic.as_str(), client_id };
        let member =
            Member::start(&self.state.engine, &self.state.mqtt, client, &self.mailbox, names, options.qos)?;
        self.groups.push_back(Group { filter: filter.clone(), options, member, tickets: BTreeMap::new() });
        Ok(self.groups.back_mut().map(|group| &mut group.member))
    }

    /// `version` is that of the metadata in which `inner` names no topic.
    fn join_share(
        &mut self,
        client: &MqttClient,
        client_id: &str,
        filter: &Filter,
        inner: Filter,
        options: Options,
        version: Version,
    ) -> Result<()> {
        check_share(&self.state, client, &inner)?;
        self.groups.retain(|group| group.filter != *filter);
        // A session does not send these messages again, and a client that still waits for the PUBREL of one would take
        // a later message with its packet id for a duplicate.
        let qos_max = if self.mailbox.session().is_some() { 1 } else { 2 };
        let options = Options { qos: options.qos.min(qos_max), ..options };
        let shares = self.shares.get_or_insert_with(|| {
            Box::new(Shares {
                seat: self.state.hub.balancer.seat(Arc::clone(&self.mailbox), self.window),
                client: client.clone(),
                client_id: client_id.to_owned(),
                joined: BTreeMap::new(),
                authorized_at: None,
                metadata_changed: None,
            })
        });
        shares.seat.join(filter, options)?;
        if is_name(&inner) {
            shares.metadata_changed.get_or_insert_with(|| metadata_changed(&self.state, version));
        }
        shares.joined.insert(filter.clone(), (inner, options));
        Ok(())
    }

    /// Returns whether the subscription existed.
    pub fn remove(&mut self, filter: &Filter) -> bool {
        if let Some(shares) = &mut self.shares
            && shares.joined.remove(filter).is_some()
        {
            shares.seat.leave(filter);
            return true;
        }
        let position = self.groups.iter().position(|group| group.filter == *filter);
        position.and_then(|position| self.groups.remove(position)).is_some()
    }

    /// `None` if there is no such subscription.
    pub fn granted_qos(&self, filter: &Filter) -> Option<u8> {
        let share = self.shares.as_ref().and_then(|shares| shares.joined.get(filter));
        let group =
            || self.groups.iter().find(|group| group.filter == *filter).map(|group| group.options.qos);
        share.map(|(_, options)| options.qos).or_else(group)
    }

    pub fn contains(&self, filter: &Filter) -> bool {
        self.granted_qos(filter).is_some()
    }

    pub fn len(&self) -> usize {
        self.groups.len() + self.shares.as_ref().map_or(0, |shares| shares.joined.len())
    }

    /// Checks that the client's grants still cover the ordinary filters. A group's member checks its own.
    pub fn authorize(&mut self, client: &MqttClient) -> Result<()> {
        let Some(Shares { joined, authorized_at, .. }) = self.shares.as_deref_mut() else { return Ok(()) };
        authorize(&self.state, client, joined, authorized_at)
    }

    /// The client has acknowledged the delivery with this packet id.
    pub fn acknowledge(&mut self, id: u16) {
        if let Some(shares) = &mut self.shares {
            shares.seat.acknowledge(id);
        }
        for group in &mut self.groups {
            if let Some(ticket) = group.tickets.remove(&id) {
                group.member.acknowledge(ticket);
            }
        }
    }

    /// Sends one message if there is one, and room for it.
    pub fn deliver(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut Session,
        now_ns: i64,
    ) -> Result<Option<Sent>, Refusal> {
        if self.shares.is_none() && self.groups.is_empty() {
            return Ok(None);
        }
        self.follow_topics(cx).map_err(|error| refusal_of(&error))?;
        for _ in 0..2 {
            self.is_groups_turn = !self.is_groups_turn;
            let sent = if self.is_groups_turn {
                self.deliver_row(cx, session, now_ns)?
            } else {
                self.deliver_message(session, now_ns)?
            };
            if sent.is_some() {
                return Ok(sent);
            }
        }
        Ok(None)
    }

    fn deliver_message(&mut self, session: &mut Session, now_ns: i64) -> Result<Option<Sent>, Refusal> {
        let Some(Shares { seat, client, joined, authorized_at, .. }) = self.shares.as_deref_mut() else {
            return Ok(None);
        };
        // Checked first, so that a member without a grant leaves all its messages to the others.
        authorize(&self.state, client, joined, authorized_at).map_err(|error| refusal_of(&error))?;
        let Some((delivery, assigned)) = seat.next(|qos| session.has_room(qos)) else { return Ok(None) };
        let sent = session.deliver(&delivery, now_ns);
        seat.sent(assigned, sent);
        Ok(Some(sent))
    }

    /// Sends one row of the first group that has one, and moves that group to the back.
    fn deliver_row(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut Session,
        now_ns: i64,
    ) -> Result<Option<Sent>, Refusal> {
        for (index, group) in self.groups.iter_mut().enumerate() {
            if !session.has_room(group.options.qos) {
                continue;
            }
            let Poll::Ready(next) = group.member.poll_next(cx) else { continue };
            let (ticket, message) = next.map_err(|error| refusal_of(&error))?;
            let delivery =
                Delivery { ids: group.options.id.into(), ..Delivery::new(message, group.options.qos) };
            // Skipping the row would lose it for the whole group.
            let Sent::Yes(id) = session.deliver(&delivery, now_ns) else {
                return Err(
                    Reason::PacketTooLarge.because("a row is larger than the client's Maximum Packet Size")
                );
            };
            group.tickets.extend(id.map(|id| (id, ticket)));
            self.groups.rotate_left(index + 1);
            return Ok(Some(Sent::Yes(id)));
        }
        Ok(None)
    }

    /// Turns the shares whose X has become the name of a topic into memberships of consumer groups.
    fn follow_topics(&mut self, cx: &mut Context<'_>) -> Result<()> {
        while let Some(shares) = &mut self.shares
            && shares.metadata_changed.as_mut().is_some_and(|changed| changed.poll_unpin(cx).is_ready())
        {
            let metadata = self.state.engine.metadata();
            let names = shares.joined.iter().filter(|(_, (inner, _))| is_name(inner));
            let (created, missing): (Vec<_>, Vec<_>) =
                names.partition(|(_, (inner, _))| metadata.catalog().topic(inner.as_str()).is_ok());
            shares.metadata_changed =
                (!missing.is_empty()).then(|| metadata_changed(&self.state, metadata.version()));
            let created =
                Vec::from_iter(created.into_iter().map(|(filter, (_, options))| (filter.clone(), *options)));
            let (client, client_id) = (shares.client.clone(), shares.client_id.clone());
            for (filter, options) in created {
                let (group, topic) = parse(&filter)?;
                self.join_group(&client, &client_id, &filter, (group, &topic), options)?;
            }
        }
        Ok(())
    }
}

/// GROUP and X.
fn parse(filter: &Filter) -> Result<(&str, Filter)> {
    let parts = filter.as_str().strip_prefix(PREFIX).and_then(|rest| rest.split_once('/'));
    match parts {
        Some((group, inner)) if !matches!(group, "" | "+") && !inner.is_empty() => {
            Ok((group, inner.parse()?))
        }
        _ => Err(Error::with(Code::MqttTopic, "a shared subscription must be $share/GROUP/FILTER")
            .hint("GROUP is a name without wildcards, and FILTER an MQTT filter or a name from SHOW TOPICS")),
    }
}

/// Whether X could be the name of a topic.
fn is_name(inner: &Filter) -> bool {
    !inner.as_str().contains(['/', '+', '#'])
}

fn check_share(state: &State, client: &MqttClient, inner: &Filter) -> Result<()> {
    if is_device_api(inner.as_str()) {
        return Err(
            Error::with(Code::MqttTopic, "the device API cannot be shared").hint("subscribe without $share")
        );
    }
    if inner.as_str() == "#" && !state.settings.allow_root_wildcard {
        return Err(Error::with(Code::MqttDenied, "allow_root_wildcard=false").hint("use a narrower filter"));
    }
    state.mqtt.may_subscribe(client, inner).map_err(|error| {
        if is_name(inner) {
            error.hint("check the name with SHOW TOPICS, or ask root for GRANT MQTT SUBSCRIBE on the filter")
        } else {
            error
        }
    })
}

fn authorize(
    state: &State,
    client: &MqttClient,
    joined: &BTreeMap<Filter, (Filter, Options)>,
    authorized_at: &mut Option<Version>,
) -> Result<()> {
    let version = Some(state.engine.metadata().version());
    if *authorized_at != version {
        joined.values().try_for_each(|(inner, _)| state.mqtt.may_subscribe(client, inner))?;
        *authorized_at = version;
    }
    Ok(())
}

/// Finishes once the metadata is no longer at `version`.
fn metadata_changed(state: &State, version: Version) -> BoxFuture<'static, ()> {
    let mut cache = state.engine.cache().clone();
    Box::pin(async move {
        while cache.metadata().version() == version {
            if cache.changed().await.is_err() {
                // The server is shutting down.
                std::future::pending::<()>().await;
            }
        }
    })
}

/// How a client is told that a membership has failed.
fn refusal_of(error: &Error) -> Refusal {
    if error.code().kind() == ErrorKind::Denied { Reason::NotAuthorized } else { Reason::Failed }.of(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_filter_has_a_group_and_a_filter() {
        for (text, inner, could_be_topic) in [
            ("$share/g/t", "t", true),
            ("$share/g/#", "#", false),
            ("$share/g//", "/", false),
            ("$share/g/a/+", "a/+", false),
        ] {
            let filter = text.parse().unwrap();
            let (group, parsed) = parse(&filter).unwrap();
            assert_eq!((group, parsed.as_str(), is_name(&parsed)), ("g", inner, could_be_topic));
        }
        for bad in ["$share/", "$share/g", "$share/#", "$share//t", "$share/g/", "$share/+/t"] {
            assert_eq!(parse(&bad.parse().unwrap()).unwrap_err().code(), Code::MqttTopic, "{bad}");
        }
    }
}
