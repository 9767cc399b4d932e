//! Maps commands and snapshots to `base/stored-types/proto/mnode.proto`.

use stored_types::pb::mnode as pb;
use stored_types::{HasMessage, enumeration, message, oneof};

use crate::{rebalance, spec, state, vnode_control};

message!(state::Snapshot = pb::Snapshot { checkpoint, state });
message!(state::Counters = pb::Counters { database, vgroup, stable, topic, intent });
message!(
    state::MnodeState = pb::MnodeState {
        applied,
        counters,
        settings,
        users,
        tokens,
        catalog,
        intents,
        groups,
        consumers,
        cluster,
        metadata_version,
        integrations,
        dropped_integrations,
        mqtt,
        rules,
        streams,
        changes,
        mqtt_sessions,
        kafka,
        documents,
        alert_offsets,
        removed_groups,
        kafka_generations,
        sweep_token,
        table_grants,
        continuous,
        saved_copies
    }
);
message!(state::SweepToken = pb::SweepToken { current, previous } or default);
message!(state::AlertOffsets = pb::AlertOffsets { by_vgroup });
message!(state::changes::Changes = pb::Changes { recent, forgotten } or default);
message!(state::changes::Change = pb::Change { random, attempt, version, is_applied, is_unchanged, intent });
message!(state::ChangeId = pb::ChangeId { random, after, attempt });
message!(state::Identified = pb::Identified { id, command });
message!(state::Database = pb::Database { info, creator, stables, views, first_exact_stable, retagged });
message!(
    state::View = pb::View { definition, creator, create_time_ns, reads_default_policy, has_local_days }
);
message!(state::ViewDefinition = pb::ViewDefinition { sql, dialect, sources });
message!(state::ViewSource = pb::ViewSource { database, name });
message!(state::ViewSpec = pb::ViewSpec { database, name, or_replace, definition });
message!(state::Catalog = pb::Catalog { databases, topics, topic_names });
oneof!(state::Command = pb::Command in command {
    Bootstrap { root_hash },
    Set { by, name, value },
    CreateUser { by, name, hash, sysinfo, createdb },
    AlterUser { by, name, hash, enable, sysinfo, createdb },
    DropUser { by, name, if_exists },
    Grant { by, user, grant },
    Revoke { by, user, grant },
    TableGrant { by, change },
    CreateDatabase { by, spec, replicas },
    AlterDatabase { by, name, changes },
    DropDatabase { by, name, if_exists },
    CreateStable { by, spec, has_exact_names },
    ExtendStables { by, database, tables },
    AlterStable { by, database, name, change },
    MarkRetagged { by, database, stable },
    SetTableKeeps { by, database, changes },
    DropStable { by, database, name, if_exists },
    CreateTopic { by, spec },
    ReloadTopic { by, spec },
    DropTopic { by, spec },
    DropAlert { by, topic, definition_version },
    DropGroup { by, spec },
    FinishIntent { id },
    UndoIntent { id },
    Subscribe { consumer, topics },
    Expire { consumers },
    Delete { consumers },
    Rebalance(value),
    Activate { key, epoch, settled },
    Replicated(value),
    CreateToken { by, spec },
    AlterToken { by, name, options },
    DropToken { by, name, if_exists },
    Cluster(value),
    Integration { by, change },
    Mqtt { by, change },
    Rules { by, change },
    CreateView { by, spec },
    DropView { by, database, name, if_exists },
    Stream { by, change },
    ClaimStream { id, from_epoch },
    CheckpointStream { id, epoch, progress },
    CheckpointAlerts { offsets },
    Identified(value),
    MqttSessions(value),
    Kafka { by, change },
    Document { by, change },
    RemoveGroups { database, vgroups, groups },
    StoreKafkaGeneration { group, generation },
    ReplaceSweepToken { expected, next },
    Continuous { by, change },
    StoreContinuousStatuses { statuses },
    SavedCopies(value),
    ReplaceStream { by, replacement },
});
message!(state::StreamReplacement = pb::StreamReplacement { id, old_sql, sql, source_columns });
impl HasMessage for state::StreamReplacement {
    type Message = pb::StreamReplacement;
}
message!(state::streams::Streams = pb::Streams { last_id, by_name } or default);
oneof!(state::StreamChange = pb::StreamChange in stream_change {
    Create { stream, if_not_exists },
    Drop { id },
    Pause { id },
    Resume { id, skip_to },
});
oneof!(state::IntegrationChange = pb::IntegrationChange in integration_change {
    Create { integration, if_not_exists, limit },
    Update(value),
    Drop { id },
    DropBacklog { id, revision },
    AddSession { id, name },
});
oneof!(state::ClusterCommand = pb::ClusterCommand in cluster_command {
    Init { id, endpoint },
    Register { known, endpoint },
    AddMnodes { dnodes },
    DropMnode { dnode },
    DrainDnode { dnode, successor, lost },
    RemoveDnode { dnode },
    PlanMoves { targets },
    StartMoves { ids },
    FinishMove { vgroup, id },
    Split { vgroup },
    ForgetRetired { vgroup, drained, final_state },
    BalanceLeaders { vgroup, database },
    FinishLeaderBalance { id },
    CancelDrain { dnode },
    AbandonVgroup { vgroup, host },
    RaiseLevel { level },
});
message!(
    state::Cluster = pb::Cluster { id, dnodes, last_dnode, mnodes_formed, replicas, moves, leader_balance, level } or default
);
message!(state::LeaderBalance = pb::LeaderBalance { id, vgroup, database, create_time_ns });
message!(state::Dnode = pb::Dnode { id, endpoint, create_time_ns, is_mnode, leaving });
message!(state::Move = pb::Move { id, target, abandoned, started, create_time_ns });
message!(state::Rebalance = pb::Rebalance { key, from_epoch, members, next });
message!(
    state::Consumer = pb::Consumer {
        id,
        group,
        client_id,
        user,
        host,
        end_point,
        parameters,
        epoch,
        topics,
        target,
        shown,
        subscription,
        expired,
        up_time_ns,
        subscribe_time_ns,
        rebalance_time_ns,
    }
);
message!(state::GroupKey = pb::GroupKey { topic, group });
message!(vnode_control::IdleGroup = pb::IdleGroup { key, epoch });
message!(state::Owner = pb::Owner { consumer, epoch, settled });
oneof!(state::ReportedOffset = pb::ReportedOffset in reported_offset { Policy(value), Log(value) });
message!(state::Place = pb::Place { offset, end });
message!(state::Settled = pb::Settled { rows, place });
message!(state::Pending = pb::Pending { epoch, members, next, moved });
message!(state::Group = pb::Group { epoch, members, owners, pending, settled, had_timeout });
message!(state::Intent = pb::Intent { id, database, kind, undo, create_time_ns });
oneof!(state::IntentKind = pb::IntentKind in intent_kind {
    CreateDatabase { database, creator },
    AlterDatabase { database },
    DropDatabase { database },
    Stable(value),
    Topic(value),
    DropGroup { key },
    ReplicatedStable(value),
    SplitVgroup { parent, children },
    ReplaceVgroup { lost, vgroup },
    DropVgroups { database_name, vgroups },
});
message!(
    state::User = pb::User {
        name,
        hash,
        super_user,
        enable,
        sysinfo,
        createdb,
        create_time_ns,
        topics,
        databases,
        everywhere,
        credential_version,
        create_integration
    }
);
message!(
    state::Token = pb::Token {
        name,
        user,
        hash,
        enable,
        provider,
        extra_info,
        create_time_ns,
        expire_time_ns,
        credential_version
    }
);
message!(state::TokenSpec = pb::TokenSpec { name, if_not_exists, user, hash, options });
message!(state::TokenOptions = pb::TokenOptions { enable, ttl_days, provider, extra_info });
message!(rebalance::Assignment = pb::Assignment { owners });
message!(
    vnode_control::TopicInfo = pb::TopicInfo {
        id,
        name,
        database,
        database_name,
        kind,
        stable,
        meta,
        sql,
        schema_json,
        definition,
        definition_version,
        creator,
        create_time_ns,
    }
);
oneof!(vnode_control::StableDdl = pb::StableDdl in stable_ddl {
    Create(value),
    Alter { stable, change },
    Drop { uid, name },
    Define { stables },
});
oneof!(vnode_control::TopicDdl = pb::TopicDdl in topic_ddl { Create(value), Reload(value), Drop(value) });
message!(spec::DatabaseSpec = pb::DatabaseSpec { name, if_not_exists, options });
message!(spec::ColumnSpec = pb::ColumnSpec { name, data_type, encoding, compression, level, is_key });
message!(spec::StableSpec = pb::StableSpec { database, name, if_not_exists, columns, tags, comment });
oneof!(spec::StableChange = pb::StableChange in stable_change {
    AddColumn(value),
    DropColumn(value),
    ModifyColumn { name, data_type },
    RenameColumn { name, new_name },
    AddTag(value),
    DropTag(value),
    ModifyTag { name, data_type },
    RenameTag { name, new_name },
    Comment(value),
    ModifyStorage { name, storage },
});
oneof!(spec::TopicKind = pb::TopicKind in topic_kind { Query { of_stable }, Stable(value), Database {} });
enumeration!(spec::TopicMeta = pb::TopicMeta { Without, With, Only });
message!(
    spec::TopicSpec =
        pb::TopicSpec { name, if_not_exists, database, kind, meta, sql, schema_json, definition }
);
message!(
    spec::ReloadSpec = pb::ReloadSpec { name, if_exists, database, of_stable, sql, schema_json, definition }
);
message!(spec::DropTopicSpec = pb::DropTopicSpec { name, if_exists, force, keeps_other_topics });
message!(spec::DropGroupSpec = pb::DropGroupSpec { group, topic, if_exists, force, keeps_other_topics });
oneof!(spec::Grant = pb::Grant in grant { Subscribe(value), Database { name, access }, CreateIntegration {} });
message!(spec::Access = pb::Access { read, write });
enumeration!(spec::OffsetReset = pb::OffsetReset { Earliest, Latest, None });
message!(
    spec::ConsumerParameters = pb::ConsumerParameters {
        session_timeout_ms,
        max_poll_interval_ms,
        auto_commit,
        auto_commit_interval_ms,
        offset_reset,
        with_table_name,
        replay,
    }
);
message!(spec::ConsumerSpec = pb::ConsumerSpec { id, group, client_id, user, host, end_point, parameters });
