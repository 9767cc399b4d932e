//! Format 2: Protocol Buffers. Maps the types that the mnode and the vnodes share to `proto/common.proto`.

use model::{ClusterLevel, Code, DataType, Error, Result};
use prost::Message;

use crate::pb::common as pb;
use crate::{FromStored, ToStored, enumeration, invalid, message, oneof, required};

/// Writes `value` as the message `S`.
pub fn encode<S: Message, T: ToStored<S>>(value: &T) -> Vec<u8> {
    value.to_stored().encode_to_vec()
}

/// Reads `bytes` as the message `S` and converts it.
///
/// # Errors
/// [`model::Code::Damaged`] if the bytes are no such message, a required field is missing or a number is out of range.
pub fn decode<S: Message + Default, T: FromStored<S>>(bytes: &[u8]) -> Result<T> {
    T::from_stored(S::decode(bytes).map_err(invalid)?)
}

required!(model::DatabaseInfo = pb::DatabaseInfo);

impl ToStored<pb::DatabaseInfo> for model::DatabaseInfo {
    fn to_stored(&self) -> pb::DatabaseInfo {
        let Self { id, name, options, vgroups, create_time_ns, splits: model::Splits { slots, retired } } =
            self;
        let retired = retired.iter().map(|&model::RetiredVgroup { vgroup, children: [first, second] }| {
            pb::RetiredVgroup { vgroup: vgroup.0, first_child: first.0, second_child: second.0 }
        });
        pb::DatabaseInfo {
            id: id.0,
            name: name.clone(),
            options: Some(options.to_stored()),
            vgroups: vgroups.to_stored(),
            create_time_ns: *create_time_ns,
            slots: slots.to_stored(),
            retired: retired.collect(),
        }
    }
}

impl FromStored<pb::DatabaseInfo> for model::DatabaseInfo {
    fn from_stored(stored: pb::DatabaseInfo) -> Result<Self> {
        let retired = stored.retired.into_iter().map(|retired| model::RetiredVgroup {
            vgroup: model::VgroupId(retired.vgroup),
            children: [retired.first_child, retired.second_child].map(model::VgroupId),
        });
        Ok(Self {
            id: model::DatabaseId(stored.id),
            name: stored.name,
            options: FromStored::from_stored(
                stored.options.ok_or_else(|| invalid("database without options"))?,
            )?,
            vgroups: FromStored::from_stored(stored.vgroups)?,
            create_time_ns: stored.create_time_ns,
            splits: model::Splits {
                slots: FromStored::from_stored(stored.slots)?,
                retired: retired.collect(),
            },
        })
    }
}

message!(model::StableInfo = pb::StableInfo { uid, name, schema, create_time_ns, comment });
message!(model::NeededTable = pb::NeededTable { name, is_new, columns, tags });
message!(model::NeededColumn = pb::NeededColumn { name, data_type, replaces });
message!(model::DefinedStable = pb::DefinedStable { stable, edits });
message!(model::ColumnEdit = pb::ColumnEdit { column, is_tag, is_new });
message!(model::TableInfo = pb::TableInfo { uid, name, kind, create_time_ns, created_at, ttl_days, comment });
oneof!(model::TableKind = pb::TableKind in table_kind { Child { stable, tags }, Normal { schema } });
message!(
    model::DatabaseOptions = pb::DatabaseOptions {
        vgroups,
        precision,
        replica,
        buffer_mib,
        pages,
        pagesize_kib,
        tsdb_pagesize_kib,
        cache_model,
        cachesize_mib,
        comp,
        duration_minutes,
        keep_minutes,
        keep_time_offset_hours,
        minrows,
        maxrows,
        stt_trigger,
        single_stable,
        table_prefix,
        table_suffix,
        wal,
        table_keeps,
        default_policy,
        ss_keep_local_minutes,
        policies,
    }
);
message!(model::Policies = pb::Policies { list, default } or default);
message!(model::RetentionPolicy = pb::RetentionPolicy { name, duration_ns, shard_duration_ns, replication });
message!(model::TableKeeps = pb::TableKeeps { stables, normal } or default);
message!(model::StableKeep = pb::StableKeep { minutes, children });
message!(model::TableKeep = pb::TableKeep { uid, minutes });
message!(model::KeepChange = pb::KeepChange { uid, name, stable, minutes });
oneof!(model::DatabaseChange = pb::DatabaseChange in database_change {
    Replica(value),
    BufferMib(value),
    Pages(value),
    CacheModel(value),
    CachesizeMib(value),
    KeepMinutes(value),
    KeepTimeOffsetHours(value),
    Minrows(value),
    SttTrigger(value),
    WalLevel(value),
    WalFsyncPeriodMs(value),
    WalRetentionPeriodS(value),
    WalRetentionSizeKib(value),
    WalRollPeriodS(value),
    WalSegmentSizeKib(value),
    WalUnreadPeriodS(value),
    DefaultPolicy(value),
    SsKeepLocalMinutes(value),
    SetPolicy(value),
    DropPolicy(value),
    UsePolicy(value),
});
message!(
    model::WalOptions = pb::WalOptions {
        level,
        fsync_period_ms,
        retention_period_s,
        retention_size_kib,
        roll_period_s,
        segment_size_kib,
        unread_period_s,
    }
);
enumeration!(model::CacheModel = pb::CacheModel { None, LastRow, LastValue, Both });
enumeration!(model::SqlDialect = pb::SqlDialect { Tdengine, Standard });
enumeration!(model::Precision = pb::Precision { Ms, Us, Ns });
message!(model::ColumnStorage = pb::ColumnStorage { encoding, compression, level });
message!(
    model::ColumnDef = pb::ColumnDef { id, name, data_type, encoding, compression, level, is_key, was_text }
);
message!(model::TableSchema = pb::TableSchema { version, columns, tags, next_column_id });
message!(model::TypeCheck = pb::TypeCheck { owner, columns });
oneof!(model::Value = pb::Value in value {
    Null {},
    Bool(value),
    Int(value),
    UInt(value),
    Float(value),
    Double(value),
    Timestamp(value),
    Text(value),
    Bytes(value),
});
message!(raft::Checkpoint = pb::Checkpoint { applied, membership });
message!(raft::LogPosition = pb::LogPosition { version, term });
enumeration!(model::Encoding = pb::Encoding { Simple8b, BitPacking, DeltaI, DeltaD, Disabled });
enumeration!(model::Compression = pb::Compression { Lz4, Zlib, Zstd, Tsz, Xz, Disabled });
enumeration!(model::Level = pb::Level { High, Medium, Low });

required!(DataType = pb::DataType);

impl ToStored<pb::DataType> for DataType {
    fn to_stored(&self) -> pb::DataType {
        pb::DataType { id: self.wire_id().into(), length: self.wire_parameter().unwrap_or(0) }
    }
}

impl FromStored<pb::DataType> for DataType {
    fn from_stored(stored: pb::DataType) -> Result<Self> {
        proto::convert::type_from_wire(stored.id, stored.length)
            .map_err(|_| invalid(format_args!("{stored:?}")))
    }
}

impl ToStored<u32> for ClusterLevel {
    fn to_stored(&self) -> u32 {
        self.number()
    }
}

impl FromStored<u32> for ClusterLevel {
    fn from_stored(stored: u32) -> Result<Self> {
        Self::from_number(stored)
            .ok_or_else(|| Error::with(Code::NewerFormat, format_args!("level={stored}")))
    }
}

impl ToStored<u32> for Option<ClusterLevel> {
    fn to_stored(&self) -> u32 {
        self.map_or(0, ClusterLevel::number)
    }
}

impl FromStored<u32> for Option<ClusterLevel> {
    fn from_stored(stored: u32) -> Result<Self> {
        (stored != 0).then(|| ClusterLevel::from_stored(stored)).transpose()
    }
}
