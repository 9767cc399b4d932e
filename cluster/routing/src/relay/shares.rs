//! Tells each node where the members of shared subscriptions are.
//!
//! A node sends its whole list with the next batch after a change. Its first batch asks for the peer's list in return.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use model::DnodeId;
use model::mqtt::Message;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The members that one node has for a shared subscription.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareMembers {
    /// `$share/GROUP/FILTER`.
    pub share: Arc<str>,
    /// At least 1.
    pub count: usize,
    /// Whether they are behind, so that other nodes should get the messages.
    pub is_congested: bool,
}

/// A message for one member of a shared subscription.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parcel {
    /// `$share/GROUP/FILTER`.
    pub share: Arc<str>,
    /// The message.
    pub message: Arc<Message>,
    /// How often a node without a member has passed it on.
    pub hops: u8,
}

/// Names the node that delivers one message of a batch to a shared subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The position of the message in the batch.
    pub index: usize,
    /// The node.
    pub node: DnodeId,
    /// `$share/GROUP/FILTER`.
    pub share: Arc<str>,
}

/// A node's shared subscriptions, as the relay sees them. No method may block.
pub trait ShareHost: Send + Sync {
    /// The shares that have members on this node.
    fn members(&self) -> Vec<ShareMembers>;
    /// Replaces what is known of the members on `node`.
    fn set_members(&self, node: DnodeId, members: Vec<ShareMembers>);
    /// The shares of `node` that also have a member on another online node.
    fn served_without(&self, node: DnodeId) -> BTreeSet<Arc<str>>;
    /// Takes the messages that `from` has sent here.
    fn take(&self, from: DnodeId, parcels: Vec<Parcel>);
    /// Takes back the messages that `node` has not confirmed.
    fn take_back(&self, node: DnodeId, parcels: Vec<Parcel>);
}

/// All shares of one node.
#[derive(Debug, Serialize, Deserialize)]
pub struct ShareList {
    process: u64,
    pub(super) version: u64,
    members: Vec<ShareMembers>,
}

#[derive(Default)]
pub(super) struct Directory {
    pub host: OnceLock<Arc<dyn ShareHost>>,
    process: u64,
    /// Of this node's list. It is 0 without a listener.
    version: AtomicU64,
    /// The process and the version of each peer's list.
    known: Mutex<BTreeMap<DnodeId, (u64, u64)>>,
}

impl Directory {
    pub fn new(process: u64) -> Self {
        Self { process, ..Self::default() }
    }

    pub fn version(&self) -> u64 {
        self.version.load(Ordering::SeqCst)
    }

    pub fn raise_version(&self) {
        self.version.fetch_add(1, Ordering::SeqCst);
    }

    pub fn list(&self) -> ShareList {
        // Read first, so that a concurrent change gets a higher version than this list.
        let version = self.version();
        let members = self.host.get().map(|host| host.members()).unwrap_or_default();
        ShareList { process: self.process, version, members }
    }

    /// Ignores a list that a newer one has overtaken.
    pub fn learn(&self, from: DnodeId, list: ShareList) {
        let Some(host) = self.host.get() else { return };
        let mut known = self.known.lock();
        if known
            .get(&from)
            .is_none_or(|&(process, version)| process != list.process || version < list.version)
        {
            known.insert(from, (list.process, list.version));
            host.set_members(from, list.members);
        }
    }
}
