//! Maps the values in a checkpoint to `formats/proto/vnode.proto`.

use formats::pb::vnode as pb;
use formats::{enumeration, message, oneof};

use crate::{checkpoint, record, state, store};

message!(checkpoint::Header = pb::Header { vgroup, raft, manifest, received_ns, next_table });
message!(store::Manifest = pb::Manifest { files, tombstones, dropped, next_generation });
message!(
    store::FileMeta = pb::FileMeta {
        name,
        owner,
        bucket,
        generation,
        rows,
        tables,
        first_table,
        last_table,
        first_version,
        last_version,
        first_tick,
        last_tick_inclusive,
        partial,
        bytes,
        checksum,
        footer_bytes,
        footer_checksum,
    }
);
oneof!(store::DeleteScope = pb::DeleteScope in delete_scope { All {}, Tables(value) });
message!(store::Tombstone = pb::Tombstone { owner, version, scope, first_tick, last_tick_inclusive });
message!(state::KeepVersion = pb::KeepVersion { from, set_ns });
message!(state::SplitState = pb::SplitState { origin, seal });
message!(state::Seal = pb::Seal { at, topics, groups, has_keep_version, rows_released });
message!(state::SealedGroup = pb::SealedGroup { topic, group });
message!(state::GroupState = pb::GroupState { owner, epoch, committed, start });
message!(state::Committed = pb::Committed { offset, consumer, sequence });
message!(state::StableEntry = pb::StableEntry { info, tags_since, dropped_at });
message!(state::TableEntry = pb::TableEntry { info, tags_schema, since, older, dropped_at });
message!(state::OlderTags = pb::OlderTags { since, tags, tags_schema });
message!(
    record::TopicDefinition = pb::TopicDefinition { id, name, kind, meta, definition, definition_version }
);
oneof!(record::TopicKind = pb::TopicKind in topic_kind { Query {}, Stable { stable }, Database {} });
enumeration!(record::TopicMeta = pb::TopicMeta { Without, With, Only });
