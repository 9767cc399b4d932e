//! Maps the MQTT sessions to `base/stored-types/proto/mnode.proto`.

use model::Result;
use stored_types::pb::mnode as pb;
use stored_types::{FromStored, ToStored, enumeration, message, oneof};

use crate::state::{
    MqttAppliedBatch, MqttOwner, MqttSession, MqttSessionBatch, MqttSessionChange, MqttSessionId,
    MqttSessionKey, MqttSessionOutcome, MqttSessions, MqttSubscribe, MqttSubscription,
};

oneof!(MqttOwner = pb::MqttOwner in mqtt_owner { Device(value), User(value), Anonymous {} });
message!(MqttSessionKey = pb::MqttSessionKey { owner, client_id });
message!(MqttSubscription = pb::MqttSubscription { qos, no_local, retain_as_published, id, is_queued });
message!(MqttSubscribe = pb::MqttSubscribe { filter, options });
message!(MqttSessionBatch = pb::MqttSessionBatch { sender, previous, random, sessions_max, changes });
message!(MqttAppliedBatch = pb::MqttAppliedBatch { version, random, outcomes });
oneof!(MqttSessionChange = pb::MqttSessionChange in mqtt_session_change {
    Open { key, is_clean, expiry_sec },
    Subscribe { id, subscriptions },
    Unsubscribe { id, filters },
    End { ids },
});
enumeration!(
    MqttSessionOutcome =
        pb::MqttSessionOutcome { Done, Created, NoSession, NoOwner, TooManySessions, TooManySubscriptions }
);

impl ToStored<u64> for MqttSessionId {
    fn to_stored(&self) -> u64 {
        self.0
    }
}

impl FromStored<u64> for MqttSessionId {
    fn from_stored(stored: u64) -> Result<Self> {
        Ok(Self(stored))
    }
}

impl ToStored<pb::MqttSession> for MqttSession {
    fn to_stored(&self) -> pb::MqttSession {
        let mut subscriptions = Vec::with_capacity(self.subscription_count());
        for (filter, options) in self.subscriptions() {
            subscriptions
                .push(pb::MqttSubscribe { filter: filter.to_stored(), options: options.to_stored() });
        }
        pb::MqttSession {
            id: self.id.0,
            key: self.key.to_stored(),
            created_ms: self.created_ms,
            expiry_sec: self.expiry_sec,
            subscriptions,
        }
    }
}

/// Nothing is written before the first batch. The indexes are rebuilt on reading.
impl ToStored<Option<pb::MqttSessions>> for MqttSessions {
    fn to_stored(&self) -> Option<pb::MqttSessions> {
        (*self != Self::default()).then(|| pb::MqttSessions {
            version: self.version.0,
            last_id: self.last_id.0,
            batches: self.batches.to_stored(),
            sessions: self.iter().map(ToStored::<pb::MqttSession>::to_stored).collect(),
        })
    }
}

impl FromStored<Option<pb::MqttSessions>> for MqttSessions {
    fn from_stored(stored: Option<pb::MqttSessions>) -> Result<Self> {
        let pb::MqttSessions { version, last_id, batches, sessions } = stored.unwrap_or_default();
        let mut all = Self::default();
        for pb::MqttSession { id, key, created_ms, expiry_sec, subscriptions } in sessions {
            let id = MqttSessionId(id);
            all.insert(MqttSession::new(id, MqttSessionKey::from_stored(key)?, created_ms, expiry_sec));
            all.subscribe(id, &Vec::<MqttSubscribe>::from_stored(subscriptions)?);
        }
        all.version = model::Version(version);
        all.last_id = MqttSessionId(last_id);
        all.batches = FromStored::from_stored(batches)?;
        Ok(all)
    }
}
