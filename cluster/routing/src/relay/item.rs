//! What an outbox holds and a batch carries.

use std::sync::Arc;

use model::mqtt::Message;
use serde::{Deserialize, Serialize};

use super::shares::Parcel;

/// The memory of an item apart from its text and payload.
const ITEM_BYTES: usize = 320;

/// What one node tells the others.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Relayed {
    /// A message for their subscribers.
    Publish(Arc<Message>),
    /// A client has connected, and takes over older connections with its id.
    Connected {
        /// The client identifier.
        client_id: Arc<str>,
        /// `device:NAME`, `user:NAME`, or empty for an anonymous client.
        owner: String,
        /// When it connected, in nanoseconds since the epoch.
        at_ns: i64,
    },
    /// A consumer group with this name was dropped.
    GroupDropped(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Item {
    /// A message for the peer's subscribers.
    Publish {
        message: Arc<Message>,
        /// [`Message::queued_for`], which is not serialized with the message.
        queued_for: Option<Arc<[u64]>>,
        /// The shared subscriptions for which this peer delivers it.
        shares: Vec<Arc<str>>,
    },
    /// A message that only a shared subscription gets. `None` keeps the sequence number of one that was taken back.
    Parcel(Option<Parcel>),
    /// Anything that is not a message.
    Event(Relayed),
}

impl Item {
    pub fn publish(message: &Arc<Message>, shares: Vec<Arc<str>>) -> Self {
        Self::Publish { message: Arc::clone(message), queued_for: message.queued_for.get().cloned(), shares }
    }

    /// Moves the deliveries to the shared subscriptions that `is_taken` selects into `parcels`.
    pub fn take_parcels(&mut self, is_taken: impl Fn(&str) -> bool, parcels: &mut Vec<Parcel>) {
        match self {
            Self::Publish { message, shares, .. } => {
                let taken = shares.extract_if(.., |share| is_taken(share));
                parcels.extend(taken.map(|share| Parcel { share, message: Arc::clone(message), hops: 0 }));
            }
            Self::Parcel(parcel) => parcels.extend(parcel.take_if(|parcel| is_taken(&parcel.share))),
            Self::Event(_) => {}
        }
    }

    /// What it holds for all subscribers of the peer.
    pub fn into_relayed(self) -> Option<Relayed> {
        match self {
            Self::Publish { message, queued_for, .. } => {
                if let Some(sessions) = queued_for {
                    message.queued_for.get_or_init(|| sessions);
                }
                Some(Relayed::Publish(message))
            }
            Self::Parcel(_) => None,
            Self::Event(event) => Some(event),
        }
    }

    /// An estimate of its memory, and of its size in a batch.
    pub fn bytes(&self) -> usize {
        let variable = match self {
            Self::Publish { message, queued_for, shares } => {
                let shares = shares.iter().map(|share| size_of_val(share) + share.len());
                message_bytes(message) + queued_for.as_deref().map_or(0, size_of_val) + shares.sum::<usize>()
            }
            Self::Parcel(Some(Parcel { share, message, .. })) => share.len() + message_bytes(message),
            Self::Parcel(None) => 0,
            Self::Event(Relayed::Publish(message)) => message_bytes(message),
            Self::Event(Relayed::Connected { client_id, owner, .. }) => client_id.len() + owner.len(),
            Self::Event(Relayed::GroupDropped(group)) => group.len(),
        };
        ITEM_BYTES + variable
    }
}

impl From<Relayed> for Item {
    fn from(relayed: Relayed) -> Self {
        match relayed {
            Relayed::Publish(message) => Self::publish(&message, Vec::new()),
            event => Self::Event(event),
        }
    }
}

fn message_bytes(message: &Message) -> usize {
    let properties = &message.properties;
    let pair = |(name, value): &(String, String)| size_of::<[String; 2]>() + name.len() + value.len();
    let texts = [&properties.content_type, &properties.response_topic, &properties.client_cert_cn];
    message.topic.len()
        + message.payload.len()
        + message.client_id.len()
        + properties.user.iter().map(pair).sum::<usize>()
        + texts.into_iter().flatten().map(String::len).sum::<usize>()
        + properties.correlation_data.as_ref().map_or(0, Vec::len)
}
