//! Format 1 of the types that the mnode and the vnodes share.
//!
//! Frozen: postcard identifies fields and variants by position, so any change here misreads existing files.

use model::Result;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::{FromStored, frozen, invalid};

/// Reads `bytes` as the frozen type `S` and converts it.
///
/// # Errors
/// [`model::Code::Damaged`] unless the bytes are exactly one `S`.
pub fn decode<S: DeserializeOwned, T: FromStored<S>>(bytes: &[u8]) -> Result<T> {
    match postcard::take_from_bytes(bytes).map_err(invalid)? {
        (stored, []) => T::from_stored(stored),
        (_, rest) => Err(invalid(format_args!("trailing_bytes={}", rest.len()))),
    }
}

frozen!(struct DatabaseInfo => model::DatabaseInfo {
    id: u32,
    name: String,
    options: DatabaseOptions,
    vgroups: Vec<u32>,
    create_time_ns: i64,
} with { splits: model::Splits::default() });
frozen!(struct StableInfo => model::StableInfo {
    uid: u64,
    name: String,
    schema: TableSchema,
    create_time_ns: i64,
    comment: Option<String>,
});
frozen!(struct TableInfo => model::TableInfo {
    uid: u64,
    name: String,
    kind: TableKind,
    create_time_ns: i64,
    created_at: u64,
    ttl_days: u32,
    comment: Option<String>,
});
frozen!(enum TableKind => model::TableKind {
    Child { stable: u64, tags: Vec<Value> },
    Normal { schema: TableSchema },
});
frozen!(struct DatabaseOptions => model::DatabaseOptions {
    vgroups: u32,
    precision: Precision,
    replica: u8,
    buffer_mib: u32,
    pages: u32,
    pagesize_kib: u32,
    tsdb_pagesize_kib: u32,
    cache_model: CacheModel,
    cachesize_mib: u32,
    comp: u8,
    duration_minutes: u64,
    keep_minutes: [u64; 3],
    keep_time_offset_hours: u8,
    minrows: u32,
    maxrows: u32,
    stt_trigger: u8,
    single_stable: bool,
    table_prefix: i16,
    table_suffix: i16,
    wal: WalOptions,
} with {
    table_keeps: std::sync::Arc::default(),
    default_policy: None,
    ss_keep_local_minutes: None,
    policies: std::sync::Arc::default()
});
frozen!(enum DatabaseChange => model::DatabaseChange {
    Replica(value: u8),
    BufferMib(value: u32),
    Pages(value: u32),
    CacheModel(value: CacheModel),
    CachesizeMib(value: u32),
    KeepMinutes(value: [u64; 3]),
    KeepTimeOffsetHours(value: u8),
    Minrows(value: u32),
    SttTrigger(value: u8),
    WalLevel(value: u8),
    WalFsyncPeriodMs(value: u32),
    WalRetentionPeriodS(value: i64),
    WalRetentionSizeKib(value: i64),
    WalRollPeriodS(value: u64),
    WalSegmentSizeKib(value: u64),
});
frozen!(struct WalOptions => model::WalOptions {
    level: u8,
    fsync_period_ms: u32,
    retention_period_s: i64,
    retention_size_kib: i64,
    roll_period_s: u64,
    segment_size_kib: u64,
} with { unread_period_s: 0 });
frozen!(enum CacheModel => model::CacheModel { None, LastRow, LastValue, Both });
frozen!(enum Precision => model::Precision { Ms, Us, Ns });
frozen!(struct ColumnStorage => model::ColumnStorage {
    encoding: Option<Encoding>,
    compression: Option<Compression>,
    level: Option<Level>,
});
frozen!(struct TableSchema => model::TableSchema {
    version: u32,
    columns: Vec<ColumnDef>,
    tags: Vec<ColumnDef>,
    next_column_id: u16,
});
frozen!(enum DataType => model::DataType {
    Bool,
    TinyInt,
    SmallInt,
    Int,
    BigInt,
    Float,
    Double,
    Varchar(value: u16),
    Timestamp,
    NChar(value: u16),
    UTinyInt,
    USmallInt,
    UInt,
    UBigInt,
    Varbinary(value: u16),
    Geometry(value: u16),
    Json,
});
frozen!(enum Value => model::Value {
    Null,
    Bool(value: bool),
    Int(value: i64),
    UInt(value: u64),
    Float(value: f32),
    Double(value: f64),
    Timestamp(value: i64),
    Text(value: String),
    Bytes(value: Vec<u8>),
});
frozen!(struct Checkpoint => raft::Checkpoint { applied: Option<LogPosition>, membership: Vec<u8> });
frozen!(struct LogPosition => raft::LogPosition { version: u64, term: u64 });
frozen!(enum Encoding => model::Encoding { Simple8b, BitPacking, DeltaI, DeltaD, Disabled });
frozen!(enum Compression => model::Compression { Lz4, Zlib, Zstd, Tsz, Xz, Disabled });
frozen!(enum Level => model::Level { High, Medium, Low });

/// Format 1 of [`model::ColumnDef`].
#[derive(Debug, Deserialize)]
pub struct ColumnDef {
    id: u16,
    name: String,
    data_type: DataType,
    encoding: Option<Encoding>,
    compression: Option<Compression>,
    level: LevelAndKey,
}

impl FromStored<ColumnDef> for model::ColumnDef {
    fn from_stored(stored: ColumnDef) -> Result<Self> {
        Ok(Self {
            id: FromStored::from_stored(stored.id)?,
            name: stored.name,
            data_type: FromStored::from_stored(stored.data_type)?,
            encoding: FromStored::from_stored(stored.encoding)?,
            compression: FromStored::from_stored(stored.compression)?,
            is_key: matches!(stored.level, LevelAndKey::Key(_)),
            was_text: false,
            level: FromStored::from_stored(stored.level.into_level())?,
        })
    }
}

/// The last field of a column: its compression level, and whether it is part of the key.
#[derive(Debug, Deserialize)]
pub enum LevelAndKey {
    /// No level, not part of the key.
    None,
    /// Not part of the key.
    Column(Level),
    /// Part of the key.
    Key(Option<Level>),
}

impl LevelAndKey {
    /// The compression level.
    #[must_use]
    pub const fn into_level(self) -> Option<Level> {
        match self {
            Self::None => None,
            Self::Column(level) => Some(level),
            Self::Key(level) => level,
        }
    }
}
