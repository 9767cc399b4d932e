//! Format 1 of the values in a checkpoint.
//!
//! Frozen: postcard identifies fields and variants by position, so any change here misreads existing files.

use std::collections::BTreeMap;

use stored_types::frozen;
use stored_types::v1::{Checkpoint, StableInfo, TableInfo, Value};

use crate::{checkpoint, record, state};

frozen!(struct Header => checkpoint::Header {
    vgroup: u32,
    raft: Checkpoint,
    manifest: Manifest,
    received_ns: i64,
    next_table: u64,
});
frozen!(struct Manifest => store::Manifest {
    files: Vec<FileMeta>,
    tombstones: Vec<Tombstone>,
    dropped: BTreeMap<u64, BTreeMap<u64, u64>>,
    next_generation: u64,
});
frozen!(struct FileMeta => store::FileMeta {
    name: String,
    owner: u64,
    bucket: i64,
    generation: u64,
    rows: u64,
    tables: u64,
    first_table: u64,
    last_table: u64,
    first_version: u64,
    last_version: u64,
    first_tick: i64,
    last_tick_inclusive: i64,
    partial: bool,
    bytes: u64,
    checksum: u32,
    footer_bytes: u32,
    footer_checksum: u32,
} with { remote: None });
frozen!(enum DeleteScope => store::DeleteScope { All, Tables(value: Vec<u64>) });
frozen!(struct Tombstone => store::Tombstone {
    owner: u64,
    version: u64,
    scope: DeleteScope,
    first_tick: i64,
    last_tick_inclusive: i64,
} with { forces_compaction: false });
frozen!(struct KeepVersion => state::KeepVersion { from: u64, set_ns: i64 });
frozen!(struct GroupState => state::GroupState {
    owner: Option<u64>,
    epoch: u64,
    committed: Option<Committed>,
    start: Option<u64>,
} with { snapshot: None, hold_ns: None, was_new_at_split: false, pass: None, had_only_empty_snapshot: false });
frozen!(struct Committed => state::Committed { offset: u64, consumer: u64, sequence: u64 } with { rows: None });
frozen!(struct StableEntry => state::StableEntry {
    info: StableInfo,
    tags_since: u32,
    dropped_at: Option<u64>,
});
frozen!(struct TableEntry => state::TableEntry {
    info: TableInfo,
    tags_schema: u32,
    since: u64,
    older: Vec<OlderTags>,
    dropped_at: Option<u64>,
});
frozen!(struct OlderTags => state::OlderTags { since: u64, tags: Vec<Value>, tags_schema: u32 });
frozen!(struct TopicDefinition => record::TopicDefinition {
    id: u64,
    name: String,
    kind: TopicKind,
    meta: TopicMeta,
    definition: String,
    definition_version: u32,
});
frozen!(enum TopicKind => record::TopicKind { Query, Stable { stable: u64 }, Database });
frozen!(enum TopicMeta => record::TopicMeta { Without, With, Only });
