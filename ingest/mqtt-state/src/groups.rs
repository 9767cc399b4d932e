//! The progress of MQTT group members within WAL records.

use std::collections::BTreeMap;

use model::TopicId;
use parking_lot::Mutex;
use tokio::sync::watch;

/// Beyond this, some progress is forgotten, and its rows are delivered again.
const PARTITIONS_MAX: usize = 16_384;

/// For some WAL versions, whether each row of the record is acknowledged.
pub type AcknowledgedRows = BTreeMap<i64, Vec<bool>>;

/// One vgroup of a topic, as one consumer group reads it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupPartition {
    /// The topic.
    pub topic: TopicId,
    /// The consumer group.
    pub group: String,
    /// The vgroup.
    pub vgroup: u32,
}

/// The state that this node's MQTT group members share.
///
/// An offset names a whole WAL record, but MQTT acknowledges single rows. The acknowledged rows past the committed
/// offset are kept here, in memory, so that the next member on this node skips them.
#[derive(Debug, Default)]
pub struct MqttGroups {
    acknowledged: Mutex<BTreeMap<GroupPartition, AcknowledgedRows>>,
    /// Each member holds a receiver.
    members: watch::Sender<()>,
}

impl MqttGroups {
    /// The acknowledged rows of the records from version `first` on.
    pub fn acknowledged_from(&self, partition: &GroupPartition, first: i64) -> AcknowledgedRows {
        let all = self.acknowledged.lock();
        let records = all.get(partition).into_iter().flat_map(|records| records.range(first..));
        records.map(|(version, rows)| (*version, rows.clone())).collect()
    }

    /// Adds acknowledged rows to those that are known.
    pub fn remember(&self, partition: &GroupPartition, records: AcknowledgedRows) {
        if records.is_empty() {
            return;
        }
        let mut all = self.acknowledged.lock();
        if all.len() >= PARTITIONS_MAX && !all.contains_key(partition) {
            all.pop_first();
        }
        let known = all.entry(partition.clone()).or_default();
        for (version, mut rows) in records {
            if let Some(earlier) = known.get(&version).filter(|earlier| earlier.len() == rows.len()) {
                rows.iter_mut().zip(earlier).for_each(|(row, earlier)| *row |= earlier);
            }
            known.insert(version, rows);
        }
    }

    /// Forgets the records before `offset`.
    pub fn forget_before(&self, partition: &GroupPartition, offset: i64) {
        let mut all = self.acknowledged.lock();
        let Some(records) = all.get_mut(partition) else { return };
        *records = records.split_off(&offset);
        if records.is_empty() {
            all.remove(partition);
        }
    }

    /// Forgets the groups with this name, or with `None` all groups. That can only repeat rows.
    pub fn forget_group(&self, group: Option<&str>) {
        self.acknowledged.lock().retain(|partition, _| group.is_some_and(|group| partition.group != group));
    }

    /// Counts a member until the result is dropped.
    pub fn track_member(&self) -> impl Send + use<> {
        self.members.subscribe()
    }

    /// Waits until every member has committed and left its group.
    pub async fn members_left(&self) {
        self.members.closed().await;
    }
}
