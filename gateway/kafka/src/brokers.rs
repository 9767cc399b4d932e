//! The dnodes to which a client is sent.

use engine::Engine;
use mnode::KafkaAddress;
use model::cold::ColdSort as _;
use model::{DnodeId, Result, VgroupId};
use routing::MNODE_GROUP;

use crate::request::Client;

/// A dnode with the listener.
pub(crate) struct Broker {
    /// The id of the dnode.
    pub id: i32,
    pub address: KafkaAddress,
}

/// The online dnodes with the listener, in id order. This node is always one of them.
pub(crate) struct Brokers<'a> {
    client: &'a Client,
    pub list: Vec<Broker>,
}

impl<'a> Brokers<'a> {
    pub fn new(client: &'a Client) -> Self {
        let (cluster, metadata) = (client.engine.cluster(), client.engine.metadata());
        let others =
            metadata.kafka().addresses().filter(|(id, _)| *id != cluster.id() && cluster.is_online(*id));
        let all = others.chain([(cluster.id(), &client.address)]);
        let mut list =
            Vec::from_iter(all.map(|(id, address)| Broker { id: number(id), address: address.clone() }));
        list.cold_sort_by_key(|broker| broker.id);
        Self { client, list }
    }

    /// The vgroup's leader. Every node can serve every vgroup, so another broker stands in for a leader that is missing or
    /// has no listener. All nodes choose the same one.
    pub fn leader(&self, vgroup: VgroupId) -> i32 {
        let stand_in = || self.list.get((vgroup.0 as usize).checked_rem(self.list.len())?);
        self.leader_of(vgroup.0).or_else(stand_in).map_or(-1, |broker| broker.id)
    }

    /// The leader of a mapping's partition, which remembers the producers' sequences. Rendezvous hashing keeps it in place
    /// when other brokers fail.
    pub fn mapping_leader(&self, name: &str) -> i32 {
        let weight =
            |id: &i32| crc32c::crc32c_append(id.cast_unsigned(), name.as_bytes()).wrapping_mul(0x9e37_79b9);
        self.list.iter().map(|broker| broker.id).max_by_key(weight).unwrap_or(-1)
    }

    /// The mnode's leader, which coordinates all groups. If it has no listener, the first broker stands in for it.
    pub fn coordinator(&self) -> Option<&Broker> {
        let stand_in = || self.list.first().filter(|_| forwards_groups(&self.client.engine));
        self.leader_of(MNODE_GROUP).or_else(stand_in)
    }

    /// Whether this node is the [coordinator](Self::coordinator).
    pub fn is_coordinator(&self) -> bool {
        self.coordinator().is_some_and(|broker| broker.id == number(self.client.engine.cluster().id()))
    }

    /// Where admin clients send their requests. Every broker answers those alike.
    pub fn controller(&self) -> i32 {
        self.coordinator().or(self.list.first()).map_or(-1, |broker| broker.id)
    }

    fn leader_of(&self, group: u32) -> Option<&Broker> {
        let leader = number(self.client.engine.cluster().leader(group)?);
        self.list.iter().find(|broker| broker.id == leader)
    }
}

/// Whether another node leads the mnode and has no listener, so that the brokers forward the requests of groups to it.
pub(crate) fn forwards_groups(engine: &Engine) -> bool {
    let cluster = engine.cluster();
    cluster
        .leader(MNODE_GROUP)
        .filter(|leader| *leader != cluster.id())
        .is_some_and(|leader| engine.metadata().kafka().address(leader).is_none())
}

/// The node at which clients reach the groups of this node, which leads the mnode. `None` while all brokers are offline.
pub(crate) fn serving_groups(engine: &Engine) -> Option<DnodeId> {
    let (cluster, metadata) = (engine.cluster(), engine.metadata());
    let kafka = metadata.kafka();
    if kafka.address(cluster.id()).is_some() || kafka.addresses().next().is_none() {
        return Some(cluster.id());
    }
    kafka.addresses().map(|(id, _)| id).find(|id| cluster.is_online(*id))
}

/// Fails on a node that is cut off from all other brokers and cannot serve alone. If it listed itself as the only broker,
/// its clients would forget the others.
pub(crate) fn check_in_contact(engine: &Engine) -> Result<()> {
    let (cluster, metadata) = (engine.cluster(), engine.metadata());
    let mut others =
        metadata.kafka().addresses().map(|(id, _)| id).filter(|id| *id != cluster.id()).peekable();
    if others.peek().is_none() || others.any(|id| cluster.is_online(id)) {
        Ok(())
    } else {
        cluster.check_ready()
    }
}

fn number(dnode: DnodeId) -> i32 {
    i32::try_from(dnode.0).unwrap_or(i32::MAX)
}
