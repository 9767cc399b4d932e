//! Messages for shapes that Protocol Buffers cannot express directly, such as a map of maps.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{ConsumerId, DnodeId, Result, TableUid, Version, VgroupId};

use crate::pb::common::Keep;
use crate::pb::mnode::{
    DnodeList, Group, GroupEntry, GroupKey, KafkaPartition, KafkaPartitionList, OptionalConsumer,
};
use crate::pb::vnode::{DroppedTables, TableList};
use crate::{FromStored, ToStored, invalid, required};

required!([u64; 3] = Keep);

impl ToStored<Keep> for [u64; 3] {
    fn to_stored(&self) -> Keep {
        Keep { minutes: self.to_vec() }
    }
}

impl FromStored<Keep> for [u64; 3] {
    fn from_stored(stored: Keep) -> Result<Self> {
        stored.minutes.try_into().map_err(|_| invalid("KEEP must have three values"))
    }
}

impl ToStored<OptionalConsumer> for Option<ConsumerId> {
    fn to_stored(&self) -> OptionalConsumer {
        OptionalConsumer { id: self.to_stored() }
    }
}

impl FromStored<OptionalConsumer> for Option<ConsumerId> {
    fn from_stored(stored: OptionalConsumer) -> Result<Self> {
        Self::from_stored(stored.id)
    }
}

impl ToStored<DnodeList> for Vec<DnodeId> {
    fn to_stored(&self) -> DnodeList {
        DnodeList { ids: self.to_stored() }
    }
}

impl FromStored<DnodeList> for Vec<DnodeId> {
    fn from_stored(stored: DnodeList) -> Result<Self> {
        Self::from_stored(stored.ids)
    }
}

impl<T: ToStored<KafkaPartition>> ToStored<KafkaPartitionList> for Vec<T> {
    fn to_stored(&self) -> KafkaPartitionList {
        KafkaPartitionList { partitions: self.iter().map(T::to_stored).collect() }
    }
}

impl<T: FromStored<KafkaPartition>> FromStored<KafkaPartitionList> for Vec<T> {
    fn from_stored(stored: KafkaPartitionList) -> Result<Self> {
        stored.partitions.into_iter().map(T::from_stored).collect()
    }
}

impl ToStored<Vec<u32>> for [VgroupId; 2] {
    fn to_stored(&self) -> Vec<u32> {
        self.to_vec().to_stored()
    }
}

impl FromStored<Vec<u32>> for [VgroupId; 2] {
    fn from_stored(stored: Vec<u32>) -> Result<Self> {
        let ids: [u32; 2] = stored.try_into().map_err(|_| invalid("a split must have two children"))?;
        Ok(ids.map(VgroupId))
    }
}

impl ToStored<DroppedTables> for BTreeMap<TableUid, Version> {
    fn to_stored(&self) -> DroppedTables {
        DroppedTables { versions: self.to_stored() }
    }
}

impl FromStored<DroppedTables> for BTreeMap<TableUid, Version> {
    fn from_stored(stored: DroppedTables) -> Result<Self> {
        Self::from_stored(stored.versions)
    }
}

impl ToStored<TableList> for Arc<[TableUid]> {
    fn to_stored(&self) -> TableList {
        TableList { uids: self.to_stored() }
    }
}

impl FromStored<TableList> for Arc<[TableUid]> {
    fn from_stored(stored: TableList) -> Result<Self> {
        Self::from_stored(stored.uids)
    }
}

impl<K: ToStored<Option<GroupKey>>, V: ToStored<Option<Group>>> ToStored<Vec<GroupEntry>> for BTreeMap<K, V> {
    fn to_stored(&self) -> Vec<GroupEntry> {
        self.iter()
            .map(|(key, group)| GroupEntry { key: key.to_stored(), group: group.to_stored() })
            .collect()
    }
}

impl<K: FromStored<Option<GroupKey>> + Ord, V: FromStored<Option<Group>>> FromStored<Vec<GroupEntry>>
    for BTreeMap<K, V>
{
    fn from_stored(stored: Vec<GroupEntry>) -> Result<Self> {
        stored
            .into_iter()
            .map(|entry| Ok((K::from_stored(entry.key)?, V::from_stored(entry.group)?)))
            .collect()
    }
}
