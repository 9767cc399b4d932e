//! Maps the values in a checkpoint to `base/stored-types/proto/vnode.proto`.

use std::collections::VecDeque;

use model::cold::ColdCollect as _;
use stored_types::pb::vnode as pb;
use stored_types::{FromStored, ToStored, enumeration, message, oneof};

use crate::{checkpoint, expired, record, retention, state};

message!(checkpoint::Header = pb::Header { vgroup, raft, manifest, received_ns, next_table });
message!(state::KeepVersion = pb::KeepVersion { from, set_ns });
message!(state::SplitState = pb::SplitState { origin, seal });
message!(state::Seal = pb::Seal { at, topics, groups, has_keep_version, rows_released });
message!(state::SealedGroup = pb::SealedGroup { topic, group, is_new, hold_ns });
message!(state::TimeSpan = pb::TimeSpan { first_ns, last_ns });
message!(state::Fences = pb::Fences { fences });
message!(state::TypeGuards = pb::TypeGuards { checks });
message!(state::TailList = pb::TopicTails { definition_version, first, tails });
message!(state::Tail = pb::Tail { row, from, to });
message!(state::ExpiredRows = pb::ExpiredRows { owners, unrecorded });
message!(state::OwnerLoss = pb::OwnerLoss { version, lost });
message!(expired::LostRanges = pb::LostRanges { first_tick, last_tick_inclusive, runs });
message!(expired::LostRun = pb::LostRun { first_table, last_table, first_tick, last_tick_inclusive });
message!(retention::Unrecorded = pb::Unrecorded { before, likely_before });
message!(state::Passed = pb::Passed { ranges });
message!(record::PassedRange = pb::PassedRange { interest, first, next });
oneof!(record::Interest = pb::Interest in interest { Changes { relation, child }, Group { topic, group } });
message!(record::WriteId = pb::WriteId { producer, sequence });
message!(state::ForgottenIds = pb::ForgottenIds { last } or default);
message!(state::ChangeIds = pb::ChangeIds { recent, forgotten });
message!(state::KnownChange = pb::KnownChange { id, outcome });
oneof!(state::ChangeOutcome = pb::ChangeOutcome in change_outcome {
    Applied { version, affected_rows },
    Superseded { by },
});
message!(state::AppliedWrite = pb::AppliedWrite { sequence, version });
message!(
    state::GroupState = pb::GroupState {
        owner,
        epoch,
        committed,
        start,
        snapshot,
        hold_ns,
        was_new_at_split,
        pass,
        had_only_empty_snapshot
    }
);
message!(state::GroupPass = pb::GroupPass { from, row, to, definition_version });
message!(state::SnapshotState = pb::SnapshotState { version, cursor, schemas });
message!(state::Committed = pb::Committed { offset, consumer, sequence, rows });
message!(state::RowMark = pb::RowMark { row, metadata });
message!(state::RowNumbers = pb::RowNumbers { next, numbered_from, data_end, gaps });
message!(state::RowGap = pb::RowGap { first, next });
message!(state::StableEntry = pb::StableEntry { info, tags_since, dropped_at });
message!(state::TableEntry = pb::TableEntry { info, tags_schema, since, older, dropped_at });
message!(state::OlderTags = pb::OlderTags { since, tags, tags_schema });
message!(
    record::TopicDefinition = pb::TopicDefinition { id, name, kind, meta, definition, definition_version }
);
oneof!(record::TopicKind = pb::TopicKind in topic_kind { Query {}, Stable { stable }, Database {} });
enumeration!(record::TopicMeta = pb::TopicMeta { Without, With, Only });

impl ToStored<Vec<u8>> for record::SnapshotCursor {
    fn to_stored(&self) -> Vec<u8> {
        self.to_bytes().to_vec()
    }
}

impl FromStored<Vec<u8>> for record::SnapshotCursor {
    fn from_stored(stored: Vec<u8>) -> model::Result<Self> {
        Self::from_bytes(&stored).map_err(|error| model::Error::with(model::Code::Damaged, error.message()))
    }
}

impl ToStored<pb::Producers> for state::Producers {
    fn to_stored(&self) -> pb::Producers {
        let Self { writes, forgotten } = self;
        let stored = |writes: &VecDeque<state::AppliedWrite>| pb::AppliedWrites {
            writes: writes.iter().map(ToStored::to_stored).collect(),
        };
        pb::Producers {
            writes: writes.iter().map(|(producer, writes)| (*producer, stored(writes))).cold_collect(),
            forgotten: forgotten.to_stored(),
        }
    }
}

impl FromStored<pb::Producers> for state::Producers {
    fn from_stored(stored: pb::Producers) -> model::Result<Self> {
        let live = |(producer, stored): (u64, pb::AppliedWrites)| {
            Ok((producer, Vec::from_stored(stored.writes)?.into()))
        };
        let writes = stored.writes.into_iter().map(live).collect::<model::Result<_>>()?;
        Ok(Self { writes, forgotten: FromStored::from_stored(stored.forgotten)? })
    }
}

impl ToStored<pb::GeneratedTimes> for state::GeneratedTimes {
    fn to_stored(&self) -> pb::GeneratedTimes {
        let Self { ref last_ns, others_ns, swept_to, ref used, ref ahead } = *self;
        pb::GeneratedTimes {
            last_ns: last_ns.iter().map(|(table, ns)| (*table, *ns)).collect(),
            others_ns,
            swept_to,
            used: used.to_stored(),
            ahead: ahead.to_stored(),
        }
    }
}

impl FromStored<pb::GeneratedTimes> for state::GeneratedTimes {
    fn from_stored(stored: pb::GeneratedTimes) -> model::Result<Self> {
        let pb::GeneratedTimes { last_ns, others_ns, swept_to, used, ahead } = stored;
        let (used, ahead) = (Vec::from_stored(used)?, Vec::from_stored(ahead)?);
        Ok(Self { last_ns: last_ns.into_iter().collect(), others_ns, swept_to, used, ahead })
    }
}

impl ToStored<pb::Fence> for record::Fence {
    fn to_stored(&self) -> pb::Fence {
        pb::Fence { stream: self.owner.into(), epoch: self.epoch }
    }
}

impl FromStored<pb::Fence> for record::Fence {
    fn from_stored(stored: pb::Fence) -> model::Result<Self> {
        Ok(Self { owner: stored.stream.into(), epoch: stored.epoch })
    }
}

impl ToStored<pb::Tails> for state::Tails {
    fn to_stored(&self) -> pb::Tails {
        let feed = |(feed, tails): (&state::Feed, &state::TailList)| pb::FeedTails {
            relation: feed.relation.to_stored(),
            child: feed.child.to_stored(),
            tails: tails.to_stored(),
        };
        let feeds = self.feeds.iter().map(feed).collect();
        pb::Tails { topics: self.topics.to_stored(), feeds, is_complete: self.is_complete }
    }
}

impl FromStored<pb::Tails> for state::Tails {
    fn from_stored(stored: pb::Tails) -> model::Result<Self> {
        let mut tails = Self {
            topics: FromStored::from_stored(stored.topics)?,
            is_complete: stored.is_complete,
            ..Self::default()
        };
        for feed in stored.feeds {
            let (relation, child) =
                (FromStored::from_stored(feed.relation)?, FromStored::from_stored(feed.child)?);
            tails.feeds.insert(state::Feed { relation, child }, FromStored::from_stored(feed.tails)?);
        }
        Ok(tails)
    }
}
