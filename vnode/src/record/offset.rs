//! Offset records: the commits of consumer groups, and the other internal records that topics do not show.

use bytes::Bytes;
use model::{ConsumerId, Epoch, TableUid, TopicId, TypeCheck, Version};
use serde::{Deserialize, Serialize};
use store::Discard;
use stored_types::Protobuf;

use super::fence::Fence;
use super::owner::OwnerLost;
use super::{ChangeAttempt, RecordError, SnapshotRecord, small};
use crate::expired::ExpiredOwner;

/// Body of an Offset record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OffsetRecord {
    /// A commit.
    Commit {
        /// Topic.
        topic: TopicId,
        /// Group.
        group: String,
        /// Next version to deliver.
        offset: Version,
        /// Who commits.
        consumer: ConsumerId,
        /// The consumer's fencing epoch.
        epoch: Epoch,
        /// Increases with each commit of the consumer. A commit whose sequence is not above the last one is ignored.
        sequence: u64,
    },
    /// `latest` was resolved for a group that had no offset: it starts here, also after a restart.
    Start {
        /// Topic.
        topic: TopicId,
        /// Group.
        group: String,
        /// The start position.
        at: Version,
    },
    /// The group is forgotten: offset, owner and start.
    DropGroup {
        /// Topic.
        topic: TopicId,
        /// Group.
        group: String,
    },
    /// The log is to be kept from here on: the vgroup's keep version.
    Keep {
        /// First version to keep.
        from: Version,
    },
    /// The vgroup is being split. No Data, Meta or Delete record follows.
    Seal {
        /// The Raft term of this record. The children's logs continue from it.
        term: u64,
    },
    /// A stream's changes are refused from here on if they carry a lower epoch.
    Fence(Fence),
    /// A group in snapshot mode begins, commits or ends its snapshot.
    Snapshot(SnapshotRecord),
    /// Expiry: deletes the rows of all tables that earlier records wrote with a timestamp before the cut-off.
    Expire {
        /// The cut-off, in ticks.
        first_kept: i64,
    },
    /// Changes nothing. Each replica keeps a view of its tables and rows at this version, for a digest.
    Check,
    /// This attempt of a resent change was answered without changing anything. Earlier attempts are refused from here on.
    Superseded(ChangeAttempt),
    /// Timestamps were generated for rows that will be written later.
    Reserved(Vec<ReservedTime>),
    /// Only releases up to 0.4.0 log it. The committed offset of a group without an owner moves past deleted records.
    Pass {
        /// Topic.
        topic: TopicId,
        /// Group.
        group: String,
        /// The committed offset. If the group has another one by now, or an owner, nothing changes.
        from: Version,
        /// The new one.
        to: Version,
    },
    /// The stored values fit these changes of super tables. Writes must too, until each change is applied or the next such
    /// record replaces the list.
    TypeGuards(Vec<TypeCheck>),
    /// A commit of a client whose offsets are row numbers.
    CommitRow {
        /// Topic.
        topic: TopicId,
        /// Group.
        group: String,
        /// The version that holds the row, or the end of the WAL if it is not written yet.
        offset: Version,
        /// Who commits.
        consumer: ConsumerId,
        /// The consumer's fencing epoch.
        epoch: Epoch,
        /// As in [`Self::Commit`].
        sequence: u64,
        /// The number of the next row to deliver.
        row: u64,
        /// Text that the client stores with the offset.
        metadata: String,
    },
    /// Like [`Self::Fence`], but it never evicts the fence of the mnode's orders.
    StreamFence(Fence),
    /// Retention deletes records that hold nothing for services which resume before them. The next such record
    /// replaces the list.
    Passed(Vec<PassedRange>),
    /// Retention need not keep these records for these groups.
    PassGroups(Vec<PassedGroup>),
    /// A damaged data file is given up. Topics and streams do not see it.
    Discard(Discard),
    /// Expiry of some super tables and normal tables, with what they have lost.
    ExpireTables(Vec<ExpiredOwner>),
    /// The last member of a group has timed out or lost its connection.
    OwnerLost(Protobuf<OwnerLost>),
}

/// Records that have no message for a group. Unlike with [`OffsetRecord::Pass`], its committed offset stays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassedGroup {
    /// Topic.
    pub topic: TopicId,
    /// Group.
    pub group: String,
    /// The definition of the topic that hides them.
    pub definition_version: u32,
    /// The first of them.
    pub from: Version,
    /// For a group that commits rows, the row at which they begin. That can be inside the first record.
    pub row: Option<u64>,
    /// The version after them.
    pub to: Version,
}

/// Versions that hold nothing for a reader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassedRange {
    /// What it reads.
    pub interest: Interest,
    /// The first version.
    pub first: Version,
    /// The version after the last.
    pub next: Version,
}

/// Decides which records hold something for a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Interest {
    /// A stream or an alert reads the change feed.
    Changes {
        /// The super table or normal table.
        relation: TableUid,
        /// Restricts a super table to one child.
        child: Option<TableUid>,
    },
    /// An integration or a queue reads a topic.
    Group {
        /// Topic.
        topic: TopicId,
        /// Group.
        group: String,
    },
}

/// Timestamps that were generated for a table, or that its only replica may generate without another record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservedTime {
    /// The 64-bit FNV-1a hash of the table's name. `None` stands for all tables.
    pub table: Option<u64>,
    /// The first, in nanoseconds since the epoch.
    pub first_ns: i64,
    /// The last, in nanoseconds since the epoch.
    pub last_ns: i64,
}

impl OffsetRecord {
    /// The body.
    ///
    /// # Errors
    /// Never in practice.
    pub fn encode(&self) -> Result<Bytes, RecordError> {
        small::encode(self)
    }

    /// Reads a body.
    ///
    /// # Errors
    /// The bytes are not a valid body.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        small::decode(bytes)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn comes_back_as_it_was() {
        let (topic, group) = (TopicId(4), String::from("bake"));
        let commit = OffsetRecord::Commit {
            topic,
            group: group.clone(),
            offset: Version(106),
            consumer: ConsumerId(u64::MAX),
            epoch: Epoch(3),
            sequence: 17,
        };
        let start = OffsetRecord::Start { topic, group: group.clone(), at: Version(9) };
        let keep = OffsetRecord::Keep { from: Version(300) };
        for record in [commit, start, OffsetRecord::DropGroup { topic, group }, keep] {
            assert_eq!(OffsetRecord::decode(&record.encode().unwrap()).unwrap(), record);
        }
    }

    #[test]
    fn bytes_on_disk_stay() {
        let record = OffsetRecord::Start { topic: TopicId(4), group: "g".into(), at: Version(9) };
        assert_eq!(&record.encode().unwrap()[..], [1, 1, 4, 1, b'g', 9]);
        assert_eq!(&OffsetRecord::Keep { from: Version(9) }.encode().unwrap()[..], [1, 3, 9]);
        assert_eq!(&OffsetRecord::Seal { term: 5 }.encode().unwrap()[..], [1, 4, 5]);
        assert_eq!(&OffsetRecord::Expire { first_kept: -3 }.encode().unwrap()[..], [1, 7, 5]);
        assert_eq!(&OffsetRecord::Check.encode().unwrap()[..], [1, 8]);
        assert_eq!(&OffsetRecord::Fence(Fence::of_stream(7, 3)).encode().unwrap()[..], [1, 5, 7, 3]);
    }

    proptest! {
        #[test]
        fn never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            let _ = OffsetRecord::decode(&bytes);
        }
    }
}
