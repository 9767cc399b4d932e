//! The append-only list of each database's partitions.
//!
//! The lists begin at the record that registers the first address. Replicas that were upgraded from different snapshots
//! have the same vgroups there, although they have not replayed the same splits.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{DatabaseId, DatabaseInfo, VgroupId};

use super::KafkaCatalog;
use crate::spec::GroupKey;
use crate::state::MnodeState;
use crate::vnode_control::FinalState;

/// A vgroup that a database has or once had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaPartition {
    /// The vgroup.
    pub vgroup: VgroupId,
    /// The vgroup that it was split from, or the lost one that it replaces.
    pub parent: Option<VgroupId>,
    /// Whether it still has a vnode.
    pub state: KafkaPartitionState,
    /// The groups that existed when it got children, or that had a commit in it when its vnode was removed.
    pub groups: BTreeSet<GroupKey>,
}

/// Whether a partition still has a vnode. Without one it is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KafkaPartitionState {
    /// The vgroup is live or retired.
    Served,
    /// The vnode was removed after a split.
    Ended {
        /// The number after its last row.
        next_row: u64,
    },
    /// The vnode is gone, and the number of its last row is unknown.
    Lost,
}

impl KafkaPartition {
    const fn new(vgroup: VgroupId, parent: Option<VgroupId>) -> Self {
        Self { vgroup, parent, state: KafkaPartitionState::Served, groups: BTreeSet::new() }
    }
}

impl KafkaCatalog {
    /// The partitions of every topic of a database. The index is the partition's number, and never changes. Empty until
    /// a dnode has advertised an address.
    #[must_use]
    pub fn partitions(&self, database: DatabaseId) -> &[KafkaPartition] {
        self.partitions.get(&database).map_or(&[], Vec::as_slice)
    }

    /// The parent of `vgroup`, then its parent, and so on.
    pub fn ancestors(&self, database: DatabaseId, vgroup: VgroupId) -> impl Iterator<Item = &KafkaPartition> {
        let partitions = self.partitions(database);
        let mut wanted =
            partitions.iter().find(|found| found.vgroup == vgroup).and_then(|found| found.parent);
        // A parent precedes its children.
        partitions.iter().rev().filter(move |partition| {
            let is_next = wanted == Some(partition.vgroup);
            if is_next {
                wanted = partition.parent;
            }
            is_next
        })
    }

    /// Whether a group is known to have read an ancestor of `vgroup`. Without a commit it must start at the first row
    /// there, or a consumer with the policy `latest` would skip the rows written before it noticed the partition.
    #[must_use]
    pub fn has_followed(&self, database: DatabaseId, vgroup: VgroupId, group: &GroupKey) -> bool {
        self.ancestors(database, vgroup).any(|ancestor| ancestor.groups.contains(group))
    }

    fn partition_mut(&mut self, database: DatabaseId, vgroup: VgroupId) -> Option<&mut KafkaPartition> {
        self.partitions.get_mut(&database)?.iter_mut().find(|partition| partition.vgroup == vgroup)
    }

    fn list(&mut self, database: &DatabaseInfo) {
        let listed = database.log_vgroups().into_iter();
        let partitions = listed.map(|vgroup| KafkaPartition::new(vgroup, database.parent_of(vgroup)));
        self.partitions.insert(database.id, partitions.collect());
    }
}

impl MnodeState {
    /// Whether the partitions of the databases are listed.
    pub(crate) fn has_kafka_partitions(&self) -> bool {
        self.kafka.has_partitions
    }

    /// Lists the partitions of all databases, unless that was done before.
    pub(super) fn begin_kafka_partitions(&mut self) {
        if !self.kafka.has_partitions {
            let kafka = Arc::make_mut(&mut self.kafka);
            kafka.has_partitions = true;
            self.catalog.databases().for_each(|database| kafka.list(&database.info));
        }
    }

    /// Lists the partitions of a new database.
    pub(in crate::state) fn list_kafka_partitions(&mut self, database: &DatabaseInfo) {
        if self.kafka.has_partitions {
            Arc::make_mut(&mut self.kafka).list(database);
        }
    }

    /// Appends the vgroups that take over the tables of `parent`.
    pub(in crate::state) fn append_kafka_partitions(
        &mut self,
        database: DatabaseId,
        parent: VgroupId,
        children: &[VgroupId],
    ) {
        if !self.kafka.has_partitions {
            return;
        }
        // Not only those with a commit: clients commit nothing in a partition from which they have received no row.
        let groups = self.kafka_groups(database, self.groups.keys());
        let kafka = Arc::make_mut(&mut self.kafka);
        if let Some(partition) = kafka.partition_mut(database, parent) {
            partition.groups.extend(groups);
        }
        if let Some(partitions) = kafka.partitions.get_mut(&database) {
            partitions.extend(children.iter().map(|child| KafkaPartition::new(*child, Some(parent))));
        }
    }

    /// Keeps what is known of a vgroup whose vnode is being removed.
    pub(in crate::state) fn end_kafka_partition(
        &mut self,
        database: DatabaseId,
        vgroup: VgroupId,
        last: Option<&FinalState>,
    ) {
        if !self.kafka.has_partitions {
            return;
        }
        let groups = self.kafka_groups(database, last.into_iter().flat_map(|last| &last.groups));
        if let Some(partition) = Arc::make_mut(&mut self.kafka).partition_mut(database, vgroup) {
            partition.groups.extend(groups);
            partition.state = match last {
                Some(last) => KafkaPartitionState::Ended { next_row: last.next_row },
                None => KafkaPartitionState::Lost,
            };
        }
    }

    /// Keeps a later group of the same name from inheriting the history of dropped ones. Returns whether any had one.
    pub(in crate::state) fn forget_kafka_groups(&mut self, is_dropped: impl Fn(&GroupKey) -> bool) -> bool {
        let is_listed = self.kafka.partitions.values().flatten().flat_map(|it| &it.groups).any(&is_dropped);
        if is_listed {
            for partition in Arc::make_mut(&mut self.kafka).partitions.values_mut().flatten() {
                partition.groups.retain(|key| !is_dropped(key));
            }
        }
        is_listed
    }

    /// Those of `keys` that exist on a topic of `database`, and that Kafka clients may join.
    fn kafka_groups<'a>(
        &self,
        database: DatabaseId,
        keys: impl Iterator<Item = &'a GroupKey>,
    ) -> Vec<GroupKey> {
        let is_joinable = |key: &&GroupKey| {
            self.catalog.topic_by_id(key.topic).is_some_and(|topic| topic.database == database)
                && self.groups.contains_key(*key)
                && !self.is_managed_group(&key.group)
        };
        keys.filter(is_joinable).cloned().collect()
    }
}
