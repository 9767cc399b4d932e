//! Format 1 of commands and snapshots.
//!
//! Frozen: postcard identifies fields and variants by position, so any change here misreads existing files.

use std::collections::BTreeMap;

use model::Result;
use serde::Deserialize;
use stored_types::v1::{
    Checkpoint, ColumnStorage, Compression, DataType, DatabaseChange, DatabaseInfo, DatabaseOptions,
    Encoding, LevelAndKey, StableInfo,
};
use stored_types::{FromStored, frozen};

use crate::{rebalance, spec, state, vnode_control};

frozen!(struct Snapshot => state::Snapshot { checkpoint: Checkpoint, state: MnodeState });
frozen!(struct Counters => state::Counters {
    database: u32,
    vgroup: u32,
    stable: u64,
    topic: u64,
    intent: u64,
});
frozen!(struct MnodeState => state::MnodeState {
    applied: u64,
    counters: Counters,
    settings: BTreeMap<String, i64>,
    users: BTreeMap<String, User>,
    catalog: Catalog,
    intents: BTreeMap<u64, Intent>,
    groups: BTreeMap<GroupKey, Group>,
    consumers: BTreeMap<u64, Consumer>,
} with {
    tokens: BTreeMap::new(),
    cluster: state::Cluster::default(),
    metadata_version: model::Version(0),
    integrations: Vec::new(),
    dropped_integrations: Vec::new(),
    mqtt: std::sync::Arc::default(),
    rules: None,
    streams: state::streams::Streams::default(),
    changes: state::changes::Changes::default(),
    mqtt_sessions: std::sync::Arc::default(),
    kafka: std::sync::Arc::default(),
    documents: std::sync::Arc::default(),
    alert_offsets: BTreeMap::new(),
    removed_groups: Vec::new(),
    kafka_generations: BTreeMap::new(),
    sweep_token: state::SweepToken::default(),
    table_grants: state::grant_list::TableGrants::default(),
    continuous: state::continuous::ContinuousQueries::default(),
    saved_copies: std::sync::Arc::default(),
});
frozen!(struct Database => state::Database {
    info: DatabaseInfo,
    creator: String,
    stables: BTreeMap<String, StableInfo>,
} with { views: BTreeMap::new(), first_exact_stable: None, retagged: std::collections::BTreeSet::new() });
frozen!(struct Catalog => state::Catalog {
    databases: BTreeMap<String, Database>,
    topics: BTreeMap<u64, TopicInfo>,
    topic_names: BTreeMap<String, u64>,
});
frozen!(enum Command => state::Command {
    Bootstrap { root_hash: String },
    Set { by: String, name: String, value: i64 },
    CreateUser { by: String, name: String, hash: String, sysinfo: bool, createdb: bool },
    AlterUser {
        by: String,
        name: String,
        hash: Option<String>,
        enable: Option<bool>,
        sysinfo: Option<bool>,
        createdb: Option<bool>,
    },
    DropUser { by: String, name: String, if_exists: bool },
    Grant { by: String, user: String, grant: Grant },
    Revoke { by: String, user: String, grant: Grant },
    CreateDatabase { by: String, spec: DatabaseSpec } with { replicas: Vec::new() },
    AlterDatabase { by: String, name: String, changes: Vec<DatabaseChange> },
    DropDatabase { by: String, name: String, if_exists: bool },
    CreateStable { by: String, spec: StableSpec } with { has_exact_names: false },
    AlterStable { by: String, database: String, name: String, change: StableChange },
    DropStable { by: String, database: String, name: String, if_exists: bool },
    CreateTopic { by: String, spec: TopicSpec },
    ReloadTopic { by: String, spec: ReloadSpec },
    DropTopic { by: String, spec: DropTopicSpec },
    DropGroup { by: String, spec: DropGroupSpec },
    FinishIntent { id: u64 },
    UndoIntent { id: u64 },
    Subscribe { consumer: ConsumerSpec, topics: Vec<String> },
    Expire { consumers: BTreeMap<u64, u64> },
    Delete { consumers: Vec<u64> },
    Rebalance(value: Rebalance),
    Activate { key: GroupKey, epoch: u64, settled: BTreeMap<u32, Settled> },
    Replicated(value: Box<Command>),
});
frozen!(struct Rebalance => state::Rebalance {
    key: GroupKey,
    from_epoch: u64,
    members: Vec<u64>,
    next: Assignment,
});
frozen!(struct Consumer => state::Consumer {
    id: u64,
    group: String,
    client_id: String,
    user: String,
    host: String,
    end_point: String,
    parameters: ConsumerParameters,
    epoch: u64,
    topics: Vec<u64>,
    target: Vec<u64>,
    shown: Vec<u64>,
    subscription: u64,
    expired: bool,
    up_time_ns: i64,
    subscribe_time_ns: i64,
    rebalance_time_ns: Option<i64>,
});
frozen!(
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    struct GroupKey => state::GroupKey { topic: u64, group: String }
);
frozen!(struct Owner => state::Owner { consumer: Option<u64>, epoch: u64, settled: bool });
frozen!(enum ReportedOffset => state::ReportedOffset { Policy(value: OffsetReset), Log(value: u64) });
frozen!(struct Place => state::Place { offset: ReportedOffset, end: u64 });
frozen!(struct Settled => state::Settled { rows: u64, place: Option<Place> });
frozen!(struct Pending => state::Pending {
    epoch: u64,
    members: Vec<u64>,
    next: Assignment,
    moved: Vec<u32>,
});
frozen!(struct Group => state::Group {
    epoch: u64,
    members: Vec<u64>,
    owners: BTreeMap<u32, Owner>,
    pending: Option<Pending>,
    settled: BTreeMap<u32, Settled>,
} with { had_timeout: false });
frozen!(struct Intent => state::Intent {
    id: u64,
    database: u32,
    kind: IntentKind,
    undo: bool,
    create_time_ns: i64,
});
frozen!(enum IntentKind => state::IntentKind {
    CreateDatabase { database: DatabaseInfo, creator: String },
    AlterDatabase { database: DatabaseInfo },
    DropDatabase { database: DatabaseInfo },
    Stable(value: StableDdl),
    Topic(value: TopicDdl),
    DropGroup { key: GroupKey },
    ReplicatedStable(value: StableDdl),
});
frozen!(struct User => state::User {
    name: String,
    hash: String,
    super_user: bool,
    enable: bool,
    sysinfo: bool,
    createdb: bool,
    create_time_ns: i64,
    topics: Vec<u64>,
    databases: BTreeMap<u32, Access>,
    everywhere: Access,
} with { credential_version: model::Version(0), create_integration: false });
frozen!(struct Assignment => rebalance::Assignment { owners: BTreeMap<u32, Option<u64>> });
frozen!(struct TopicInfo => vnode_control::TopicInfo {
    id: u64,
    name: String,
    database: u32,
    database_name: String,
    kind: TopicKind,
    stable: Option<u64>,
    meta: TopicMeta,
    sql: String,
    schema_json: Option<String>,
    definition: String,
    definition_version: u32,
    creator: String,
    create_time_ns: i64,
});
frozen!(enum StableDdl => vnode_control::StableDdl {
    Create(value: StableInfo),
    Alter { stable: StableInfo, change: StableChange },
    Drop { uid: u64, name: String },
});
frozen!(enum TopicDdl => vnode_control::TopicDdl {
    Create(value: TopicInfo),
    Reload(value: TopicInfo),
    Drop(value: u64),
});
frozen!(struct DatabaseSpec => spec::DatabaseSpec {
    name: String,
    if_not_exists: bool,
    options: DatabaseOptions,
});
frozen!(struct StableSpec => spec::StableSpec {
    database: String,
    name: String,
    if_not_exists: bool,
    columns: Vec<ColumnSpec>,
    tags: Vec<ColumnSpec>,
    comment: Option<String>,
});
frozen!(enum StableChange => spec::StableChange {
    AddColumn(value: ColumnSpec),
    DropColumn(value: String),
    ModifyColumn { name: String, data_type: DataType },
    RenameColumn { name: String, new_name: String },
    AddTag(value: ColumnSpec),
    DropTag(value: String),
    ModifyTag { name: String, data_type: DataType },
    RenameTag { name: String, new_name: String },
    Comment(value: String),
    ModifyStorage { name: String, storage: ColumnStorage },
});
frozen!(enum TopicKind => spec::TopicKind { Query { of_stable: bool }, Stable(value: String), Database });
frozen!(enum TopicMeta => spec::TopicMeta { Without, With, Only });
frozen!(struct TopicSpec => spec::TopicSpec {
    name: String,
    if_not_exists: bool,
    database: String,
    kind: TopicKind,
    meta: TopicMeta,
    sql: String,
    schema_json: Option<String>,
    definition: String,
});
frozen!(struct ReloadSpec => spec::ReloadSpec {
    name: String,
    if_exists: bool,
    database: String,
    of_stable: bool,
    sql: String,
    schema_json: Option<String>,
    definition: String,
});
frozen!(struct DropTopicSpec => spec::DropTopicSpec {
    name: String,
    if_exists: bool,
    force: bool,
} with { keeps_other_topics: false });
frozen!(struct DropGroupSpec => spec::DropGroupSpec {
    group: String,
    topic: String,
    if_exists: bool,
    force: bool,
} with { keeps_other_topics: false });
frozen!(enum Grant => spec::Grant {
    Subscribe(value: String),
    Database { name: Option<String>, access: Access },
});
frozen!(struct Access => spec::Access { read: bool, write: bool });
frozen!(enum OffsetReset => spec::OffsetReset { Earliest, Latest, None });
frozen!(struct ConsumerParameters => spec::ConsumerParameters {
    session_timeout_ms: u32,
    max_poll_interval_ms: u32,
    auto_commit: bool,
    auto_commit_interval_ms: u32,
    offset_reset: OffsetReset,
    with_table_name: bool,
    replay: bool,
});
frozen!(struct ConsumerSpec => spec::ConsumerSpec {
    id: u64,
    group: String,
    client_id: String,
    user: String,
    host: String,
    end_point: String,
    parameters: ConsumerParameters,
});

/// Format 1 of [`spec::ColumnSpec`].
#[derive(Debug, Deserialize)]
pub struct ColumnSpec {
    name: String,
    data_type: DataType,
    encoding: Option<Encoding>,
    compression: Option<Compression>,
    level: LevelAndKey,
}

impl FromStored<ColumnSpec> for spec::ColumnSpec {
    fn from_stored(stored: ColumnSpec) -> Result<Self> {
        Ok(Self {
            name: stored.name,
            data_type: FromStored::from_stored(stored.data_type)?,
            encoding: FromStored::from_stored(stored.encoding)?,
            compression: FromStored::from_stored(stored.compression)?,
            is_key: matches!(stored.level, LevelAndKey::Key(_)),
            level: FromStored::from_stored(stored.level.into_level())?,
        })
    }
}
