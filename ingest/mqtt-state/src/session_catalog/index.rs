//! Finds the sessions whose subscriptions match a message.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use mnode::{MqttSessionId, MqttSessionKey, MqttSessions, MqttSubscription};
use model::Version;
use model::mqtt::Message;

use crate::trie::FilterMap;

/// How one session gets a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionMatch {
    /// The session.
    pub id: MqttSessionId,
    /// 1 or 2: that of the message, or of the highest matching subscription if that is lower.
    pub qos: u8,
    /// Whether the message keeps its retain flag.
    pub retain: bool,
    /// The identifiers of all matching subscriptions, ascending and without repeats.
    pub subscription_ids: Vec<u32>,
}

/// The queued subscriptions of one snapshot of the sessions.
#[derive(Debug, Default)]
pub(super) struct SessionIndex {
    sessions: Arc<MqttSessions>,
    filters: FilterMap<Subscribers>,
}

/// The sessions that have one filter. Most filters have one, and a whole fleet can share a filter.
#[derive(Debug)]
enum Subscribers {
    One(MqttSessionId, MqttSubscription),
    Many(BTreeMap<MqttSessionId, MqttSubscription>),
}

impl SessionIndex {
    pub fn version(&self) -> Version {
        self.sessions.version()
    }

    /// Applies the differences to a snapshot, unless it is older.
    pub fn advance(&mut self, sessions: Arc<MqttSessions>) {
        if sessions.version() <= self.version() {
            return;
        }
        let filters = &mut self.filters;
        sessions.diff_subscriptions(&self.sessions, &mut |id, filter, options| {
            filters.update(filter, |subscribers| match options.filter(|options| options.is_queued) {
                Some(options) => Some(Subscribers::with(subscribers, id, options)),
                None => subscribers?.without(id),
            });
        });
        self.sessions = sessions;
    }

    pub fn matches(
        &self,
        message: &Message,
        is_publisher: &dyn Fn(&MqttSessionKey) -> bool,
    ) -> Vec<SessionMatch> {
        let mut found = Vec::new();
        let mut add = |id: MqttSessionId, options: MqttSubscription| {
            if !(options.no_local && self.sessions.get(id).is_some_and(|session| is_publisher(&session.key)))
            {
                found.push((id, options));
            }
        };
        self.filters.for_each_match(&message.topic, |subscribers| match subscribers {
            Subscribers::One(id, options) => add(*id, *options),
            Subscribers::Many(all) => all.iter().for_each(|(id, options)| add(*id, *options)),
        });
        found.sort_unstable_by_key(|(id, options)| (*id, options.id));
        found.chunk_by(|one, other| one.0 == other.0).filter_map(|same| merge(message, same)).collect()
    }
}

/// Combines the matching subscriptions of one session. `None` if it gets the message with QoS 0.
fn merge(message: &Message, subscriptions: &[(MqttSessionId, MqttSubscription)]) -> Option<SessionMatch> {
    let all = || subscriptions.iter().map(|(_, options)| options);
    let qos = all().map(|options| options.qos.min(message.qos)).max().filter(|qos| *qos > 0)?;
    let retain = message.retain && all().any(|options| options.retain_as_published);
    let mut subscription_ids = Vec::from_iter(all().filter_map(|options| options.id).map(NonZeroU32::get));
    subscription_ids.dedup();
    Some(SessionMatch { id: subscriptions.first()?.0, qos, retain, subscription_ids })
}

impl Subscribers {
    fn with(others: Option<Self>, id: MqttSessionId, options: MqttSubscription) -> Self {
        let mut all = match others {
            Some(Self::Many(all)) => all,
            Some(Self::One(other, its_options)) if other != id => BTreeMap::from([(other, its_options)]),
            _ => return Self::One(id, options),
        };
        all.insert(id, options);
        Self::Many(all)
    }

    fn without(self, id: MqttSessionId) -> Option<Self> {
        match self {
            Self::One(only, options) => (only != id).then_some(Self::One(only, options)),
            Self::Many(mut all) => {
                all.remove(&id);
                match all.len() {
                    0 | 1 => all.pop_first().map(|(only, options)| Self::One(only, options)),
                    _ => Some(Self::Many(all)),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use mnode::{Command, MnodeState, MqttOwner, MqttSessionBatch, MqttSessionChange, MqttSubscribe};
    use model::DnodeId;
    use model::mqtt::Filter;
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom as _;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    const FILTERS: [&str; 6] = ["a", "a/b", "a/+", "a/#", "#", "+/c"];

    fn random_change(sessions: &MqttSessions, random: &mut StdRng) -> MqttSessionChange {
        let client_id = random.random_range(0..6_u8).to_string().into();
        let key = MqttSessionKey { owner: MqttOwner::Anonymous, client_id };
        let filter: Filter = FILTERS.choose(random).unwrap().parse().unwrap();
        let options = MqttSubscription {
            qos: random.random_range(0..3),
            no_local: random.random(),
            retain_as_published: random.random(),
            id: NonZeroU32::new(random.random_range(0..3)),
            is_queued: random.random_ratio(4, 5),
        };
        match (sessions.find(&key).map(|session| session.id), random.random_range(0..12)) {
            (None, _) | (_, 0) => MqttSessionChange::Open { key, is_clean: true, expiry_sec: 1 },
            (Some(id), 1) => MqttSessionChange::End { ids: vec![id] },
            (Some(id), 2..5) => MqttSessionChange::Unsubscribe { id, filters: vec![filter] },
            (Some(id), _) => {
                MqttSessionChange::Subscribe { id, subscriptions: vec![MqttSubscribe { filter, options }] }
            }
        }
    }

    /// Tests each subscription by itself. The client "0" has published.
    fn expected(sessions: &MqttSessions, message: &Message) -> Vec<SessionMatch> {
        let mut matches = Vec::new();
        for session in sessions.iter() {
            let mut found =
                SessionMatch { id: session.id, qos: 0, retain: false, subscription_ids: Vec::new() };
            for (filter, options) in session.subscriptions() {
                let is_own = options.no_local && &*session.key.client_id == "0";
                if options.is_queued && !is_own && filter.matches(&message.topic) {
                    found.qos = found.qos.max(options.qos).min(message.qos);
                    found.retain |= message.retain && options.retain_as_published;
                    found.subscription_ids.extend(options.id.map(NonZeroU32::get));
                }
            }
            found.subscription_ids.sort_unstable();
            found.subscription_ids.dedup();
            matches.extend(Some(found).filter(|found| found.qos > 0));
        }
        matches
    }

    #[test]
    fn the_index_follows_the_sessions_also_if_it_skips_versions() {
        let mut random = StdRng::seed_from_u64(3);
        let (mut state, mut index, mut matched) = (MnodeState::default(), SessionIndex::default(), 0);
        for _ in 0..1_500 {
            let older = Arc::clone(state.mqtt_sessions());
            let (sender, previous) = (DnodeId::FIRST, older.version());
            let changes = vec![random_change(&older, &mut random)];
            let batch = MqttSessionBatch { sender, previous, random: 0, sessions_max: 10, changes };
            state.apply(previous.next(), &Command::MqttSessions(batch), 0);
            if random.random() {
                continue;
            }
            index.advance(Arc::clone(state.mqtt_sessions()));
            index.advance(older);
            for topic in ["a", "a/b", "a/c", "x"] {
                let (qos, retain) = (random.random_range(1..3), random.random());
                let message = Message { topic: topic.into(), qos, retain, ..Message::default() };
                let found = index.matches(&message, &|key| &*key.client_id == "0");
                assert_eq!(found, expected(state.mqtt_sessions(), &message));
                matched += found.len();
            }
        }
        assert!(matched > 1_000, "{matched}");
    }
}
